//! The library `bit`: operations on the lowest 32 bits of numbers. Results are signed.

use super::arguments::{Arguments, function};
use super::limits::Running;
use mlua::{Lua, Table};
use std::rc::Rc;

/// Numbers wrap around at 2^32.
const MODULUS: f64 = (1u64 << 32) as f64;

/// The hexadecimal digits of 32 bits.
const HEX_DIGITS: usize = 8;

/// A function of the library that returns bits.
type Operation = fn(&Arguments<'_>) -> mlua::Result<i32>;

const OPERATIONS: &[(&str, Operation)] = &[
    ("tobit", operand),
    ("bnot", |args| Ok(!operand(args)?)),
    ("bswap", |args| Ok(operand(args)?.swap_bytes())),
    ("band", |args| combine_all(args, |a, b| a & b)),
    ("bor", |args| combine_all(args, |a, b| a | b)),
    ("bxor", |args| combine_all(args, |a, b| a ^ b)),
    ("lshift", |args| Ok(operand(args)? << distance(args)?)),
    ("rshift", shift_right_with_zeros),
    ("arshift", |args| Ok(operand(args)? >> distance(args)?)),
    ("rol", |args| Ok(operand(args)?.rotate_left(distance(args)?))),
    ("ror", |args| Ok(operand(args)?.rotate_right(distance(args)?))),
];

pub(super) fn library(lua: &Lua, running: &Rc<Running>) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    for &(name, operation) in OPERATIONS {
        table.set(name, function(lua, running, operation)?)?;
    }
    table.set("tohex", function(lua, running, to_hex)?)?;
    Ok(table)
}

/// The lowest 32 bits of a number, which is rounded first. Infinities and NaN give 0.
fn bits_of(number: f64) -> i32 {
    // A cast alone would saturate instead of wrapping around.
    let wrapped = number.round_ties_even().rem_euclid(MODULUS) as u32;
    wrapped.cast_signed()
}

/// The bits of the first argument.
fn operand(args: &Arguments<'_>) -> mlua::Result<i32> {
    Ok(bits_of(args.number(0)?))
}

/// The second argument of a shift or a rotation, modulo 32.
fn distance(args: &Arguments<'_>) -> mlua::Result<u32> {
    Ok(bits_of(args.number(1)?).cast_unsigned() % u32::BITS)
}

/// Combines the bits of one or more arguments.
fn combine_all(args: &Arguments<'_>, combine: fn(i32, i32) -> i32) -> mlua::Result<i32> {
    let mut result = operand(args)?;
    for at in 1..args.len() {
        result = combine(result, bits_of(args.number(at)?));
    }
    Ok(result)
}

fn shift_right_with_zeros(args: &Arguments<'_>) -> mlua::Result<i32> {
    let shifted = operand(args)?.cast_unsigned() >> distance(args)?;
    Ok(shifted.cast_signed())
}

fn to_hex(args: &Arguments<'_>) -> mlua::Result<String> {
    Ok(hexadecimal(args.number(0)?, args.optional_number(1)?))
}

/// The last `digits` hexadecimal digits of `number`, or all. A negative `digits` selects upper case.
fn hexadecimal(number: f64, digits: Option<f64>) -> String {
    let all = format!("{:0HEX_DIGITS$x}", bits_of(number));
    let Some(digits) = digits.map(bits_of) else { return all };
    let skipped = HEX_DIGITS.saturating_sub(digits.unsigned_abs() as usize);
    let last = &all[skipped..];
    if digits < 0 { last.to_uppercase() } else { last.to_owned() }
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
