//! `math.random` and `math.randomseed`, with the generator of Redis: `rand48` of POSIX. Lua's own functions
//! use `rand` of C, whose state all threads share.

use super::arguments::{Arguments, function};
use super::limits::Running;
use mlua::{Lua, Table};
use std::cell::Cell;
use std::hash::{BuildHasher as _, RandomState};
use std::rc::Rc;

/// The state of the generator. `None` until a script uses it, so that no script knows the numbers of another.
pub(super) type Generator = Cell<Option<u64>>;

/// Returns a number from 0 up to, but without, 1.
fn fraction(generator: &Generator) -> f64 {
    let state = generator.get().unwrap_or_else(|| RandomState::new().hash_one(0));
    let state = state.wrapping_mul(0x5_deec_e66d).wrapping_add(0xb) % (1 << 48);
    generator.set(Some(state));
    f64::from((state >> 17) as i32 % i32::MAX) / f64::from(i32::MAX)
}

fn random(generator: &Generator, args: &Arguments<'_>) -> mlua::Result<f64> {
    let fraction = fraction(generator);
    let (least, most) = match args.len() {
        0 => return Ok(fraction),
        1 => (1, args.int(0)?),
        2 => (args.int(0)?, args.int(1)?),
        _ => return Err(mlua::Error::runtime("wrong number of arguments")),
    };
    if least > most {
        return Err(args.bad(args.len() - 1, "interval is empty"));
    }
    Ok((fraction * (f64::from(most) - f64::from(least) + 1.0)).floor() + f64::from(least))
}

/// Adds both functions to `table`.
pub(super) fn add_to(
    table: &Table,
    lua: &Lua,
    running: &Rc<Running>,
    generator: &Rc<Generator>,
) -> mlua::Result<()> {
    let (of_random, of_seed) = (generator.clone(), generator.clone());
    table.set("random", function(lua, running, move |args| random(&of_random, args))?)?;
    let seed = move |args: &Arguments<'_>| {
        args.int(0).map(|seed| of_seed.set(Some(u64::from(seed as u32) << 16 | 0x330e)))
    };
    table.set("randomseed", function(lua, running, seed)?)
}
