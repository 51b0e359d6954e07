//! The library `bit`: operations on the lowest 32 bits of numbers. Results are signed.

use super::arguments::{Arguments, function};
use super::limits::Running;
use mlua::{Lua, Table};
use std::rc::Rc;

/// The lowest 32 bits of a number, which is rounded first.
fn bits_of(number: f64) -> i32 {
    // A float has only 53 significant bits. `rem_euclid` returns those that are among the lowest 32 bits of the number.
    number.round_ties_even().rem_euclid(4_294_967_296.0) as u32 as i32
}

fn bits(args: &Arguments<'_>, at: usize) -> mlua::Result<i32> {
    args.number(at).map(bits_of)
}

pub(super) fn library(lua: &Lua, running: &Rc<Running>) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    for (name, operation) in
        [("tobit", (|a| a) as fn(i32) -> i32), ("bnot", |a| !a), ("bswap", |a| a.swap_bytes())]
    {
        table.set(name, function(lua, running, move |args| bits(args, 0).map(operation))?)?;
    }
    for (name, operation) in
        [("band", (|a, b| a & b) as fn(i32, i32) -> i32), ("bor", |a, b| a | b), ("bxor", |a, b| a ^ b)]
    {
        let fold = move |args: &Arguments<'_>| {
            (1..args.len()).try_fold(bits(args, 0)?, |result, at| Ok(operation(result, bits(args, at)?)))
        };
        table.set(name, function(lua, running, fold)?)?;
    }
    for (name, operation) in [
        ("lshift", (|a, by| a << by) as fn(i32, u32) -> i32),
        ("rshift", |a, by| (a as u32 >> by) as i32),
        ("arshift", |a, by| a >> by),
        ("rol", |a, by| a.rotate_left(by)),
        ("ror", |a, by| a.rotate_right(by)),
    ] {
        let shift = move |args: &Arguments<'_>| Ok(operation(bits(args, 0)?, bits(args, 1)? as u32 & 31));
        table.set(name, function(lua, running, shift)?)?;
    }
    table.set(
        "tohex",
        function(lua, running, |args| Ok(hexadecimal(args.number(0)?, args.optional_number(1)?)))?,
    )?;
    Ok(table)
}

/// Formats `number` in hexadecimal, and returns the last `digits` digits (8 by default). A negative `digits` selects upper case.
fn hexadecimal(number: f64, digits: Option<f64>) -> String {
    let count = digits.map_or(8, bits_of);
    let text = format!("{:08x}", bits_of(number));
    let text = text.get(text.len() - count.unsigned_abs().min(8) as usize..).unwrap_or_default();
    if count < 0 { text.to_uppercase() } else { text.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use mlua::Value;

    #[test]
    fn the_lowest_bits_count() {
        for (number, bits) in [
            (0.0, 0),
            (4_294_967_295.0, -1),
            (-1.0, -1),
            (4_294_967_296.5, 0),
            (2_147_483_648.0, i32::MIN),
            (f64::NAN, 0),
            (f64::INFINITY, 0),
        ] {
            assert_eq!(bits_of(number), bits, "{number}");
        }
        assert_eq!(hexadecimal(255.0, None), "000000ff");
        assert_eq!(hexadecimal(255.0, Some(-4.0)), "00FF");
        assert_eq!(hexadecimal(255.0, Some(-2_147_483_648.0)), "000000FF");
    }

    #[test]
    fn shifts_take_the_lowest_five_bits_of_their_distance() {
        let lua = Lua::new();
        lua.globals().set("bit", library(&lua, &Rc::default()).unwrap()).unwrap();
        for (expression, result) in [
            ("bit.lshift(1, 31)", -2_147_483_648.0),
            ("bit.lshift(1, 32)", 1.0),
            ("bit.rshift(-1, 28)", 15.0),
            ("bit.arshift(-256, 4)", -16.0),
            ("bit.rol(0x12345678, 12)", 1_164_411_171.0),
            ("bit.bxor(1, 2, 4)", 7.0),
            ("bit.bswap(0x12345678)", 2_018_915_346.0),
        ] {
            let value: Value = lua.load(expression).eval().unwrap();
            assert_eq!(
                value.as_number().or(value.as_integer().map(|n| n as f64)),
                Some(result),
                "{expression}"
            );
        }
    }
}
