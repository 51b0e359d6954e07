//! Runs single operations of Esker, so that `callgrind` can count their instructions. The script `run` in
//! this directory does that, and reports when a count has grown.
//!
//! ```text
//! esker-instructions build DIR            build the store that is read
//! esker-instructions list                 print the names of the operations
//! esker-instructions count NAME DIR       run one of them, and print how often it ran while it was counted
//! esker-instructions time NAME DIR        run one of them, and print its time in nanoseconds
//! esker-instructions lines                print how many cache lines two threads both write
//! ```
//!
//! Every operation runs in two passes. The first is not counted, because tables verify their blocks at the
//! first read, and caches fill. The second runs within [`counted`], the function in which callgrind counts.
//!
//! | file | content |
//! |---|---|
//! | [`record`] | keys and values |
//! | [`store`] | the store that is read, and an empty one for writes |
//! | [`operation`] | the operations by name |
//! | [`shared_lines`] | the count of cache lines |

mod operation;
mod record;
mod shared_lines;
mod store;

use operation::{Operation, Pass};
use std::error::Error;
use std::hint::black_box;
use std::path::Path;
use std::process::ExitCode;
use std::time::Instant;

/// The result type of this program.
pub(crate) type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// The command line.
const USAGE: &str = "esker-instructions build DIR | list | count NAME DIR | time NAME DIR | lines";

/// The number of passes that are timed. All of their puts fit into one memtable.
const TIMED_PASSES: usize = 8;

/// Instructions are counted within this function. It takes a trait object, so that the program has only one
/// function of this name. If a second one were called from the first, its return would stop the counting.
#[inline(never)]
fn counted(pass: &mut dyn FnMut() -> Result<u64>) -> Result<u64> {
    // Something must follow the call. Otherwise it becomes a jump, and callgrind does not see the return.
    black_box(pass())
}

/// Runs an operation in two passes. Returns how often it ran in the second.
fn count(operation: Operation, dir: &Path) -> Result<u64> {
    let stage = operation.stage(dir)?;
    let first = stage.prepare(Pass::Warm);
    stage.run(&first)?;
    let second = stage.prepare(Pass::Counted);
    counted(&mut || stage.run(&second))
}

/// Runs an operation in several passes. Returns its nanoseconds in the fastest pass, which other programs
/// disturbed least.
fn time(operation: Operation, dir: &Path) -> Result<f64> {
    let stage = operation.stage(dir)?;
    let records = stage.prepare(Pass::Counted);
    let mut fastest = f64::INFINITY;
    for _ in 0..TIMED_PASSES {
        let began = Instant::now();
        let times = stage.run(&records)?;
        fastest = fastest.min(began.elapsed().as_nanos() as f64 / times as f64);
    }
    Ok(fastest)
}

fn operation_named(name: &str) -> Result<Operation> {
    let operation = Operation::all().find(|operation| operation.to_string() == name);
    operation.ok_or_else(|| format!("there is no operation `{name}`").into())
}

/// Runs the command line.
fn run(arguments: &[&str]) -> Result<()> {
    match *arguments {
        ["build", dir] => store::build(Path::new(dir)),
        ["lines"] => shared_lines::count(),
        ["take-turns", dir] => shared_lines::take_turns(Path::new(dir)),
        ["list"] => {
            for operation in Operation::all() {
                println!("{operation}");
            }
            Ok(())
        }
        ["count", name, dir] => {
            println!("{}", count(operation_named(name)?, Path::new(dir))?);
            Ok(())
        }
        ["time", name, dir] => {
            println!("{:.1}", time(operation_named(name)?, Path::new(dir))?);
            Ok(())
        }
        _ => Err(USAGE.into()),
    }
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match run(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("esker-instructions: {error}");
            ExitCode::from(2)
        }
    }
}
