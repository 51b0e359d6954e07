//! Compares Esker with similar stores by running the same workloads on all.
//!
//! Each pair of a store and a workload runs in its own process. Its directory is empty, or has a store that
//! was filled before. In each round the stores take turns, and the order changes from round to round.
//! Everything that is read is checked.
//!
//! | module | content |
//! |---|---|
//! | [`command`] | the command line |
//! | [`named`] | names of options, for the command line and tables |
//! | [`peer`] | the compared stores, called peers, behind one trait |
//! | [`data`] | the kinds of keys and values |
//! | [`memory`] | the size of a cache that holds them |
//! | [`workload`] | the workloads by name, and what each needs |
//! | [`ability`] | those that a store cannot run |
//! | [`work`] | runs a workload, with the operations and the runner of `esker_tools::bench` |
//! | [`pace`] | the workload with paced writes |
//! | [`series`] | measurements second by second |
//! | [`latency`] | quantiles |
//! | [`mod@child`] | the process that runs and measures a workload |
//! | [`confinement`] | the memory limit of that process |
//! | [`files`] | the files of its store |
//! | [`spent`] | its processor time |
//! | [`device`] | the reads and writes of its device |
//! | [`campaign`] | rounds, directories and child processes |
//! | [`large`] | the comparison on a store much larger than memory |
//! | [`mixed`] | the comparison on stores that are read and written at once |
//! | [`embedded`] | the comparison with many tenants, tiny stores and short runs |
//! | [`mod@rerun`] | the child processes of these three |
//! | [`sizes`] | the comparison of the tables for real data |
//! | [`header`] | time, settings and versions |
//! | [`machine`] | the machine |
//! | [`measured`] | the measurements |
//! | [`lines`] | headers and measurements as JSON |
//! | [`cells`] | groups for tables and plots, and medians |
//! | [`mod@table`] | tables in Markdown |
//! | [`mod@plot`] | plots in SVG |

mod ability;
mod campaign;
mod cells;
mod child;
mod command;
mod confinement;
mod data;
mod device;
mod embedded;
#[cfg(test)]
mod example;
mod files;
mod header;
mod large;
mod latency;
mod lines;
mod machine;
mod measured;
mod memory;
mod mixed;
mod named;
mod pace;
mod peer;
mod plot;
mod rerun;
mod series;
mod sizes;
mod spent;
mod table;
mod work;
mod workload;

use campaign::{Campaign, Outcome};
use clap::Parser as _;
use command::{Action, Child, Command, Plot, Run, Table, Task};
use confinement::Confinement;
use header::Header;
use lines::{Lines, Out};
use peer::{Result, Setup};
use std::process::ExitCode;
use workload::Start;

/// Runs a campaign for each kind of data, tree and size of values, and prints the tables of all.
fn run(run: &Run) -> Result<()> {
    let (peers, workloads) = (run.peers()?, run.workloads());
    if let Some(limit) = run.size.memory_limit {
        Confinement::try_out(limit << 20)?;
    }
    std::fs::create_dir_all(&run.dir)?;
    let header = Header::now(&run.dir, &peers, run.settings());
    let mut out = Out::create(run.out.as_deref())?;
    out.write(&header)?;
    let mut outcome = Outcome::default();
    for case in run.cases()? {
        eprintln!("{}", case.kind());
        let (dir, peers, workloads) = (run.dir.clone(), peers.clone(), workloads.clone());
        Campaign { case, dir, peers, workloads }.run(run.rounds, &mut out, &mut outcome)?;
    }
    print!("{}", table::of(&[header], &outcome.measured));
    if let Some(dir) = &run.plots {
        save(plot::of(&outcome.measured, &[]), dir)?;
    }
    match outcome.failed {
        0 => Ok(()),
        failed => Err(format!("{failed} measurements failed").into()),
    }
}

fn table(table: &Table) -> Result<()> {
    let lines = Lines::read(&table.files)?;
    if !lines.patterns.is_empty() {
        return Err("`table` takes the files of `run`; give those of `mixed` to `plot`".into());
    }
    print!("{}", table::of(&lines.headers, &lines.measured));
    Ok(())
}

fn plot(plot: &Plot) -> Result<()> {
    let lines = Lines::read(&plot.files)?;
    save(plot::of(&lines.measured, &lines.patterns), &plot.out)
}

fn save(plots: Vec<(&str, String)>, dir: &std::path::Path) -> Result<()> {
    std::fs::create_dir_all(dir)?;
    for (name, svg) in plots {
        let file = dir.join(name);
        std::fs::write(&file, svg)?;
        println!("{}", file.display());
    }
    Ok(())
}

fn child(child: &Child) -> Result<()> {
    let Child { task, peer, workload, dir, case } = child;
    let size = &case.size;
    let _confinement = size.memory_limit.map(|limit| Confinement::enter(limit << 20)).transpose()?;
    std::fs::create_dir_all(dir)?;
    let scale = case.scale();
    let cache_mib = match size.cache {
        Some(mib) => mib,
        None => memory::cache_mib(&scale.dataset()?, scale.keys),
    };
    let cores = std::thread::available_parallelism()?.get();
    let setup = Setup {
        background_threads: cores.min(case.threads.unwrap_or(1) as usize).clamp(2, 64),
        cache: cache_mib << 20,
        write_buffer: size.write_buffer << 20,
        writes: *task != Task::Measure || workload.start_in(case.tree) != Start::Loaded,
        synced: workload.is_synced() && *task == Task::Measure,
        limited: size.memory_limit.is_some(),
        large_values: case.data.is_sized() && case.value_size >= peer::LARGE_VALUE,
        longest: scale.longest()?,
        extra: workload.extra().filter(|_| *task == Task::Measure),
    };
    match task {
        Task::Load => child::load(*peer, dir, setup, scale),
        Task::Die => child::be_killed(*peer, dir, setup, scale),
        Task::Measure => {
            let measured = child::measure(*peer, *workload, dir, setup, scale, case.kind())?;
            println!("{}", serde_json::to_string(&measured)?);
            Ok(())
        }
    }
}

fn main() -> ExitCode {
    let result = match Command::parse().action {
        Action::Run(arguments) => run(&arguments),
        Action::Large(arguments) => large::run(&arguments),
        Action::Mixed(arguments) => mixed::run(&arguments),
        Action::Embedded(arguments) => embedded::run(&arguments),
        Action::Sizes(arguments) => sizes::run(&arguments),
        Action::Table(arguments) => table(&arguments),
        Action::Plot(arguments) => plot(&arguments),
        Action::Child(arguments) => child(&arguments),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("esker-peers: {error}");
            ExitCode::from(2)
        }
    }
}
