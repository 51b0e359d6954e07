//! Floating-point numbers for `INCRBYFLOAT`, with the precision of Redis on x86-64: `long double` of C.
//!
//! Such a number has a mantissa of 64 bits, eleven more than an `f64`. So 0.1 + 0.2 is shown as 0.3 with 17
//! decimal places. Clients compare and store these texts, so the results must be the same on every machine.
//! Parsing and addition round to the nearest number, and ties to even.

use rustc_apfloat::ieee::X87DoubleExtended;
use rustc_apfloat::{Float, Round, Status};

/// Bits of the mantissa.
const MANTISSA_BITS: i32 = 64;
/// `parse` rejects a text of this length or longer. No finite number has so many digits before its point.
const LONGEST: usize = 5 << 10;
/// Decimal places that are shown.
const PLACES: usize = 17;

/// A number, or an infinity.
#[derive(Clone, Copy, Debug)]
pub(super) struct LongDouble(X87DoubleExtended);

impl LongDouble {
    pub(super) const ZERO: LongDouble = LongDouble(X87DoubleExtended::ZERO);

    /// Parses all of a text as `strtold` does. `None` if it is not a number, if the number is too large, or
    /// if it is not 0 but rounds to 0.
    pub(super) fn parse(text: &[u8]) -> Option<LongDouble> {
        if text.len() >= LONGEST {
            return None;
        }
        let text = std::str::from_utf8(text).ok()?.to_ascii_lowercase();
        let magnitude = match without_sign(&text) {
            "inf" | "infinity" => X87DoubleExtended::INFINITY,
            finite => parse_finite(finite)?,
        };
        Some(LongDouble(if text.starts_with('-') { -magnitude } else { magnitude }))
    }

    /// Also true for the sum of opposite infinities.
    pub(super) fn is_infinite(&self) -> bool {
        !self.0.is_finite()
    }

    /// The sum, which is infinite on overflow.
    pub(super) fn plus(self, other: LongDouble) -> LongDouble {
        LongDouble((self.0 + other.0).value)
    }

    /// Formats a finite number with 17 decimal places, without zeros at the end.
    pub(super) fn show(&self) -> String {
        let (magnitude, mut exponent) = (self.0.abs(), 0);
        let mantissa = magnitude.frexp(&mut exponent).scalbn(MANTISSA_BITS).to_u128(128).value;
        let text = if exponent >= MANTISSA_BITS {
            // An integer. This width and precision ask for all its digits, without an exponent.
            format!("{magnitude:LONGEST$.LONGEST$}")
        } else {
            show_fraction(mantissa, MANTISSA_BITS.abs_diff(exponent))
        };
        if self.0.is_negative() && text != "0" { format!("-{text}") } else { text }
    }
}

fn without_sign(text: &str) -> &str {
    text.strip_prefix(['+', '-']).unwrap_or(text)
}

/// Parses a number in lower case without a sign. Checks the grammar itself, because that of the library is
/// not that of C.
fn parse_finite(text: &str) -> Option<X87DoubleExtended> {
    let (prefix, radix, marker) = if text.starts_with("0x") { ("0x", 16, 'p') } else { ("", 10, 'e') };
    let (mantissa, exponent) = text.split_once(marker).unwrap_or((text, "0"));
    let are_digits = |text: &str, radix| !text.is_empty() && text.chars().all(|c| c.is_digit(radix));
    if !are_digits(&mantissa[prefix.len()..].replacen('.', "", 1), radix)
        || !are_digits(without_sign(exponent), 10)
    {
        return None;
    }
    let complete = format!("{mantissa}{marker}{exponent}");
    let parsed = X87DoubleExtended::from_str_r(&complete, Round::NearestTiesToEven).ok()?;
    let has_vanished = parsed.value.is_zero() && parsed.status != Status::OK;
    (parsed.value.is_finite() && !has_vanished).then_some(parsed.value)
}

/// Formats `mantissa / 2^shift`. The library rounds only to significant digits, and not to decimal places.
fn show_fraction(mantissa: u128, shift: u32) -> String {
    // This has at most 64 + 57 bits.
    let scaled = mantissa * 10u128.pow(PLACES as u32);
    let Some(truncated) = scaled.checked_shr(shift) else { return "0".to_owned() };
    let (rest, half) = (scaled - (truncated << shift), 1 << (shift - 1));
    let rounds_up = rest > half || rest == half && truncated % 2 == 1;
    let digits = format!("{:0width$}", truncated + u128::from(rounds_up), width = PLACES + 1);
    let (whole, places) = digits.split_at(digits.len() - PLACES);
    let places = places.trim_end_matches('0');
    if places.is_empty() { whole.to_owned() } else { format!("{whole}.{places}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sum(a: &str, b: &str) -> Option<String> {
        let sum = LongDouble::parse(a.as_bytes())?.plus(LongDouble::parse(b.as_bytes())?);
        Some(if sum.is_infinite() { "infinite".to_owned() } else { sum.show() })
    }

    /// The results of redis-server 7.0.15 on x86-64.
    #[test]
    fn sums_are_those_of_redis() {
        for (a, b, expected) in SUMS {
            assert_eq!(sum(a, b).as_deref(), *expected, "{a} + {b}");
        }
    }

    #[test]
    fn half_of_the_smallest_number_rounds_to_zero_and_is_refused() {
        assert_eq!(sum("0x1p-16446", "1"), None);
        assert_eq!(sum("0x1.1p-16446", "1").as_deref(), Some("1"));
    }

    const SUMS: &[(&str, &str, Option<&str>)] = &[
        ("0.1", "0.2", Some("0.3")),
        ("9007199254740993", "0", Some("9007199254740993")),
        ("10.5", "0.1", Some("10.6")),
        ("5.0e3", "200", Some("5200")),
        ("3", "-5", Some("-2")),
        ("1", "1e-17", Some("1.00000000000000001")),
        ("1", "1e-18", Some("1")),
        ("0", "1e-17", Some("0.00000000000000001")),
        ("0", "4e-18", Some("0")),
        ("0", "6e-18", Some("0.00000000000000001")),
        ("-0.0", "0", Some("0")),
        ("1.1", "-1.1", Some("0")),
        ("18446744073709551615", "1", Some("18446744073709551616")),
        ("18446744073709551616", "1", Some("18446744073709551616")),
        ("123456789012345678901234567890", "0", Some("123456789012345678899921813504")),
        ("1e22", "1", Some("10000000000000000000000")),
        ("9.9999999999999999999", "0", Some("10")),
        ("0.3", "-0.1", Some("0.2")),
        ("1234567.8901234567", "0.0000000000000001", Some("1234567.89012345670005288")),
        ("0x1p3", "0x.8", Some("8.5")),
        ("0x1.fffffffffffffffffff", "0", Some("2")),
        ("inf", "1", Some("infinite")),
        ("1e4932", "1e4932", Some("infinite")),
        ("1e4933", "0", None),
        ("1e-4960", "0", None),
        ("1e-4940", "0", Some("0")),
        ("nan", "0", None),
        ("", "0", None),
        (".5", "5.", Some("5.5")),
        (".", "0", None),
        ("1e", "0", None),
        ("+7", "0", Some("7")),
        ("0.00000000000000000000000000000000000001e38", "0", Some("1")),
        ("3.0000000000000000000000000001", "0", Some("3")),
        ("5e-324", "1", Some("1")),
        ("1e19", "-1", Some("9999999999999999999")),
        ("0.5", "2.5e-1", Some("0.75")),
        ("79228162514264337593543950336.5", "0.5", Some("79228162514264337593543950336")),
        ("0.1000000000000000055511151231257827", "0", Some("0.10000000000000001")),
        ("-1e-30", "1e-5", Some("0.00001")),
    ];
}
