//! Floating-point numbers for `INCRBYFLOAT`, with the precision of Redis on x86-64: `long double` of C.
//!
//! Such a number has a mantissa of 64 bits, eleven more than an `f64`. So 0.1 + 0.2 is shown as 0.3 with 17 decimal places.
//! Clients compare and store these texts, so the results must be the same on every machine. Parsing and addition round to the
//! nearest number, and ties to even.

use std::cmp::Ordering;

/// Bits of the mantissa.
const DIGITS: i32 = 64;
/// Numbers of `2^MOST` and more are infinite. Numbers below `2^LEAST` are zero.
const MOST: i32 = 16384;
const LEAST: i32 = -16446;
/// `parse` rejects a text of this length or longer.
const LONGEST: usize = 5 << 10;
/// Decimal places that are shown.
const PLACES: usize = 17;

/// A number: `digits · 2^exponent`. The highest bit of `digits` is set, unless the number is 0 or infinite.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LongDouble {
    negative: bool,
    digits: u64,
    exponent: i32,
    infinite: bool,
}

impl LongDouble {
    pub(super) const ZERO: LongDouble =
        LongDouble { negative: false, digits: 0, exponent: 0, infinite: false };

    /// Parses all of a text as `strtold` does. `None` if it is not a number, if the number is too large, or if it is not 0 but
    /// rounds to 0.
    pub(super) fn parse(text: &[u8]) -> Option<LongDouble> {
        if text.len() >= LONGEST {
            return None;
        }
        let (negative, rest) = match text {
            [b'-', rest @ ..] => (true, rest),
            [b'+', rest @ ..] => (false, rest),
            rest => (false, rest),
        };
        if rest.eq_ignore_ascii_case(b"inf") || rest.eq_ignore_ascii_case(b"infinity") {
            return Some(LongDouble { negative, infinite: true, ..LongDouble::ZERO });
        }
        let number = match rest {
            [b'0', b'x' | b'X', rest @ ..] => parse_hexadecimal(rest)?,
            rest => parse_decimal(rest)?,
        };
        Some(LongDouble { negative, ..number })
    }

    pub(super) fn is_infinite(&self) -> bool {
        self.infinite
    }

    /// The sum, which is infinite on overflow.
    pub(super) fn plus(self, other: LongDouble) -> LongDouble {
        if self.infinite || other.infinite {
            return LongDouble { infinite: true, ..self };
        }
        let (large, small) = if self.size() >= other.size() { (self, other) } else { (other, self) };
        if small.digits == 0 {
            return large;
        }
        // The sum has 62 more bits than the larger number. Lower bits of the smaller number are lost. Rounding only needs to know
        // whether any lost bit was set, so the lowest bit records that (a sticky bit).
        let distance = (large.exponent - small.exponent).unsigned_abs();
        let (high, low) = (u128::from(large.digits) << 62, u128::from(small.digits) << 62);
        let shifted = low.checked_shr(distance).unwrap_or(0);
        let lost = distance >= 128 || shifted << distance != low;
        let low = shifted | u128::from(lost);
        let sum = if large.negative == small.negative { high + low } else { high - low };
        LongDouble { negative: large.negative, ..nearest(sum, large.exponent - 62, false) }
    }

    fn size(&self) -> (bool, i32, u64) {
        (self.digits != 0, if self.digits == 0 { 0 } else { self.exponent }, self.digits)
    }

    /// Formats the number with 17 decimal places, without zeros at the end.
    pub(super) fn show(&self) -> String {
        let text = if self.exponent >= 0 {
            Natural::from(u128::from(self.digits)).shifted(self.exponent.unsigned_abs()).decimal()
        } else {
            // `scaled` has at most 64 + 57 bits. Shifting it by the exponent and rounding gives the number times 10^17, as an
            // integer.
            let scaled = u128::from(self.digits) * 10u128.pow(PLACES as u32);
            let down = self.exponent.unsigned_abs();
            let whole = match down {
                0..128 => {
                    let (whole, rest) = (scaled >> down, scaled & ((1 << down) - 1));
                    let half = 1 << (down - 1);
                    let up = rest > half || rest == half && whole & 1 == 1;
                    whole + u128::from(up)
                }
                _ => 0,
            };
            let digits = format!("{whole:0width$}", width = PLACES + 1);
            let (before, behind) = digits.split_at(digits.len() - PLACES);
            let behind = behind.trim_end_matches('0');
            if behind.is_empty() { before.to_owned() } else { format!("{before}.{behind}") }
        };
        if self.negative && text != "0" { format!("-{text}") } else { text }
    }
}

/// Rounds `bits · 2^exponent` to the nearest `LongDouble`. `more` means that nonzero digits below `bits` were dropped.
fn nearest(bits: u128, exponent: i32, more: bool) -> LongDouble {
    if bits == 0 {
        return LongDouble::ZERO;
    }
    let length = 128 - bits.leading_zeros() as i32;
    let surplus = length - DIGITS;
    if surplus <= 0 {
        return limited(LongDouble {
            digits: (bits as u64) << -surplus,
            exponent: exponent + surplus,
            ..LongDouble::ZERO
        });
    }
    let (kept, rest, half) = (bits >> surplus, bits & ((1 << surplus) - 1), 1 << (surplus - 1));
    let up = rest > half || rest == half && (more || kept & 1 == 1);
    let (kept, exponent) = (kept + u128::from(up), exponent + surplus);
    // Rounding up may have carried over to the next power of two, which needs one more bit.
    let (kept, exponent) = if kept >> DIGITS == 1 { (kept >> 1, exponent + 1) } else { (kept, exponent) };
    limited(LongDouble { digits: kept as u64, exponent, ..LongDouble::ZERO })
}

fn limited(number: LongDouble) -> LongDouble {
    match number.exponent + DIGITS {
        top if top > MOST => LongDouble { infinite: true, ..LongDouble::ZERO },
        top if top <= LEAST => LongDouble::ZERO,
        _ => number,
    }
}

/// Parses the exponent that follows `e` or `p`.
fn parse_exponent(text: &[u8]) -> Option<i64> {
    let (negative, digits) = match text {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        rest => (false, rest),
    };
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    // Larger exponents give infinity or zero anyway.
    let size = digits.iter().fold(0i64, |sum, digit| (sum * 10 + i64::from(digit - b'0')).min(1_000_000));
    Some(if negative { -size } else { size })
}

/// Parses the digits before an exponent. Also returns how many are after the point.
fn parse_digits(text: &[u8], radix: u32) -> Option<(Vec<u32>, i64)> {
    let (mut digits, mut places) = (Vec::with_capacity(text.len()), None);
    for &byte in text {
        match char::from(byte).to_digit(radix) {
            Some(digit) => {
                digits.push(digit);
                places = places.map(|places| places + 1);
            }
            None if byte == b'.' && places.is_none() => places = Some(0),
            None => return None,
        }
    }
    (!digits.is_empty()).then_some((digits, places.unwrap_or(0)))
}

/// `None` if the number overflowed, or was rounded to 0 although a digit is not 0.
fn or_none(number: LongDouble, digits: &[u32]) -> Option<LongDouble> {
    let vanished = number == LongDouble::ZERO && digits.iter().any(|digit| *digit != 0);
    (!vanished && !number.infinite).then_some(number)
}

fn parse_hexadecimal(text: &[u8]) -> Option<LongDouble> {
    let end = text.iter().position(|byte| byte.eq_ignore_ascii_case(&b'p'));
    let (digits, exponent) = match end {
        Some(end) => (text.get(..end)?, parse_exponent(text.get(end + 1..)?)?),
        None => (text, 0),
    };
    let (digits, places) = parse_digits(digits, 16)?;
    let start = digits.iter().position(|digit| *digit != 0).unwrap_or(digits.len());
    // 31 hexadecimal digits fit into 128 bits. For the digits after them, rounding needs to know only whether one is not 0.
    let (first, rest) = digits.get(start..)?.split_at((digits.len() - start).min(31));
    let bits = first.iter().fold(0u128, |bits, digit| bits << 4 | u128::from(*digit));
    let exponent = (exponent - 4 * places + 4 * rest.len() as i64).clamp(-2_000_000, 2_000_000);
    or_none(nearest(bits, exponent as i32, rest.iter().any(|digit| *digit != 0)), &digits)
}

fn parse_decimal(text: &[u8]) -> Option<LongDouble> {
    let end = text.iter().position(|byte| byte.eq_ignore_ascii_case(&b'e'));
    let (digits, exponent) = match end {
        Some(end) => (text.get(..end)?, parse_exponent(text.get(end + 1..)?)?),
        None => (text, 0),
    };
    let (digits, places) = parse_digits(digits, 10)?;
    let start = digits.iter().position(|digit| *digit != 0).unwrap_or(digits.len());
    let significant = digits.get(start..)?;
    let exponent = exponent - places;
    // How many decimal digits are before the point.
    let size = exponent + significant.len() as i64;
    if significant.is_empty() {
        return Some(LongDouble::ZERO);
    }
    if !(-5000..=5000).contains(&size) {
        return None;
    }
    if significant.len() <= 19 && (-18..=0).contains(&exponent) {
        // The common case: both parts fit into 128 bits.
        let number = significant.iter().fold(0u128, |number, digit| number * 10 + u128::from(*digit));
        let up = number.leading_zeros();
        let (number, divisor) = (number << up, 10u128.pow(exponent.unsigned_abs() as u32));
        return Some(nearest(number / divisor, -(up as i32), number % divisor != 0));
    }
    let mut number = Natural::default();
    significant.iter().for_each(|digit| number.append(10, *digit));
    if exponent >= 0 {
        (0..exponent).for_each(|_| number.append(10, 0));
        let (bits, down, more) = number.top();
        return or_none(nearest(bits, down, more), &digits);
    }
    let mut divisor = Natural::from(1);
    (exponent..0).for_each(|_| divisor.append(10, 0));
    or_none(quotient(number, divisor), &digits)
}

/// Divides `number` by `divisor`, and rounds to the nearest `LongDouble`.
fn quotient(number: Natural, divisor: Natural) -> LongDouble {
    // Shifted so that the quotient has 66 or 67 bits.
    let up = DIGITS + 2 - (number.length() as i32 - divisor.length() as i32);
    let (mut rest, divisor) = match up {
        0.. => (number.shifted(up.unsigned_abs()), divisor),
        _ => (number, divisor.shifted(up.unsigned_abs())),
    };
    let mut bits = 0u128;
    for place in (0..=DIGITS as u32 + 3).rev() {
        let part = divisor.clone().shifted(place);
        if rest.compare(&part) != Ordering::Less {
            rest.subtract(&part);
            bits |= 1 << place;
        }
    }
    nearest(bits, -up, rest.length() > 0)
}

/// An unsigned integer of any size: 32-bit digits, least significant first. The most significant digit is never 0.
#[derive(Clone, Debug, Default)]
struct Natural(Vec<u32>);

impl From<u128> for Natural {
    fn from(number: u128) -> Natural {
        let mut parts = Natural((0..4).map(|part| (number >> (32 * part)) as u32).collect());
        parts.trim();
        parts
    }
}

impl Natural {
    fn trim(&mut self) {
        while self.0.last() == Some(&0) {
            self.0.pop();
        }
    }

    /// Returns the number of significant bits.
    fn length(&self) -> usize {
        self.0.last().map_or(0, |last| self.0.len() * 32 - last.leading_zeros() as usize)
    }

    /// Multiplies by the radix and adds a digit.
    fn append(&mut self, radix: u32, digit: u32) {
        let mut carry = u64::from(digit);
        for part in &mut self.0 {
            carry += u64::from(*part) * u64::from(radix);
            *part = carry as u32;
            carry >>= 32;
        }
        if carry > 0 {
            self.0.push(carry as u32);
        }
    }

    /// Shifts left.
    fn shifted(mut self, by: u32) -> Natural {
        let (parts, bits) = (by as usize / 32, by % 32);
        if bits > 0 {
            self.append(1 << bits, 0);
        }
        if !self.0.is_empty() {
            self.0.splice(0..0, std::iter::repeat_n(0, parts));
        }
        self
    }

    fn compare(&self, other: &Natural) -> Ordering {
        self.0.len().cmp(&other.0.len()).then_with(|| self.0.iter().rev().cmp(other.0.iter().rev()))
    }

    /// Subtracts `other`, which must not be larger than `self`.
    fn subtract(&mut self, other: &Natural) {
        let mut borrow = 0i64;
        for (at, part) in self.0.iter_mut().enumerate() {
            let difference = i64::from(*part) - i64::from(other.0.get(at).copied().unwrap_or(0)) + borrow;
            *part = difference as u32;
            borrow = difference >> 32;
        }
        self.trim();
    }

    /// Returns the highest bits (at most 128), the exponent of the power of two that scales them, and whether any lower bit is
    /// set.
    fn top(&self) -> (u128, i32, bool) {
        let below = self.0.len().saturating_sub(4);
        let (low, high) = self.0.split_at(below);
        let bits = high.iter().rev().fold(0u128, |bits, part| bits << 32 | u128::from(*part));
        (bits, below as i32 * 32, low.iter().any(|part| *part != 0))
    }

    fn decimal(mut self) -> String {
        const NINE_DIGITS: u64 = 1_000_000_000;
        let mut groups = Vec::new();
        while !self.0.is_empty() {
            let mut rest = 0u64;
            for part in self.0.iter_mut().rev() {
                let number = rest << 32 | u64::from(*part);
                *part = (number / NINE_DIGITS) as u32;
                rest = number % NINE_DIGITS;
            }
            self.trim();
            groups.push(rest);
        }
        let mut text = groups.pop().unwrap_or(0).to_string();
        groups.iter().rev().for_each(|group| text += &format!("{group:09}"));
        text
    }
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
