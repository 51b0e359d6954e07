//! Parses scores. Redis reads them with `strtod` of C, and checks more or less of what that reports,
//! depending on the command.

/// Parses a score or a weight. `None` also for a number that is too large, or that is not 0 but rounds to 0.
pub(super) fn parse_score(text: &[u8]) -> Option<f64> {
    parse_double(text).and_then(|(number, is_in_range)| is_in_range.then_some(number))
}

/// Parses as `strtod` parses a C string: it may begin with spaces, ends at a zero byte, and counts as 0 if it
/// is empty. Also returns whether the number is within the range of an `f64`.
pub(crate) fn parse_leniently(text: &[u8]) -> Option<(f64, bool)> {
    match text.split(|byte| *byte == 0).next()? {
        [] => Some((0.0, true)),
        text => parse_double(&text[text.iter().position(|byte| !matches!(byte, b' ' | b'\t'..=b'\r'))?..]),
    }
}

/// Parses all of a text, but not NaN. Also returns whether the number is within the range of an `f64`.
fn parse_double(text: &[u8]) -> Option<(f64, bool)> {
    let text = std::str::from_utf8(text).ok()?;
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (number, digits, exponent_mark) = match unsigned.strip_prefix("0x").or(unsigned.strip_prefix("0X")) {
        Some(digits) => {
            (parse_hexadecimal(digits)? * if text.starts_with('-') { -1.0 } else { 1.0 }, digits, b'p')
        }
        None => (text.parse::<f64>().ok().filter(|number| !number.is_nan())?, unsigned, b'e'),
    };
    // Infinity and 0 are in range only if they were written as such, which takes no other digit than 0.
    let mut mantissa =
        digits.bytes().take_while(|byte| ![exponent_mark, b'i'].contains(&byte.to_ascii_lowercase()));
    Some((number, number.is_finite() && number != 0.0 || mantissa.all(|byte| matches!(byte, b'0' | b'.'))))
}

/// Parses what follows `0x`: digits with an optional point, and an optional power of two after `p`.
fn parse_hexadecimal(text: &str) -> Option<f64> {
    let (digits, power) = text.split_once(['p', 'P']).unwrap_or((text, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    if whole.len() + fraction.len() == 0 {
        return None;
    }
    let (mut mantissa, mut power) = (0u64, i64::from(power.parse::<i32>().ok()?) - 4 * fraction.len() as i64);
    for digit in whole.chars().chain(fraction.chars()) {
        let digit = u64::from(digit.to_digit(16)?);
        if mantissa >> 60 == 0 {
            mantissa = mantissa << 4 | digit;
        } else {
            // Digits that do not fit matter only for the rounding of a tie.
            mantissa |= u64::from(digit != 0);
            power += 4;
        }
    }
    // Two factors, since one alone may be out of range when the product is not.
    let power = power.clamp(-2000, 2000) as i32;
    Some(mantissa as f64 * 2f64.powi(power / 2) * 2f64.powi(power - power / 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scores_are_read_as_redis_reads_them() {
        let valid = [("1.5", 1.5), ("+.5e1", 5.0), ("0e999", 0.0), ("5e-324", 5e-324), ("-0x1.8p1", -3.0)];
        for (text, score) in valid.into_iter().chain([("-Infinity", f64::NEG_INFINITY), ("0XfF", 255.0)]) {
            assert_eq!(parse_score(text.as_bytes()), Some(score), "{text}");
        }
        for text in ["", " 1", "1 ", "1\0", "nan", "1e999", "1e-999", "0x", "0x1p", "0xep9999", "--1", "1e"] {
            assert_eq!(parse_score(text.as_bytes()), None, "{text}");
        }
    }

    #[test]
    fn bounds_may_be_empty_or_out_of_range() {
        assert_eq!(parse_leniently(b""), Some((0.0, true)));
        assert_eq!(parse_leniently(b" \t2\0x"), Some((2.0, true)));
        assert_eq!(parse_leniently(b"1e999"), Some((f64::INFINITY, false)));
        assert_eq!(parse_leniently(b" "), None);
    }
}
