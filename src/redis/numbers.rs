//! Numbers as text, as the `%g` of C writes them.

/// Writes a number with this many significant digits, as `%.{digits}g` does.
pub(crate) fn general(number: f64, digits: usize) -> String {
    if !number.is_finite() {
        let text = if number.is_nan() { "nan" } else { "inf" };
        return format!("{}{text}", if number.is_sign_negative() { "-" } else { "" });
    }
    let scientific = format!("{number:.*e}", digits.saturating_sub(1));
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let digits = i32::try_from(digits).unwrap_or(i32::MAX);
    if (-4..digits).contains(&exponent) {
        let decimals = usize::try_from(digits - 1 - exponent).unwrap_or(0);
        return without_zeros(&format!("{number:.decimals$}")).to_owned();
    }
    let sign = if exponent < 0 { '-' } else { '+' };
    format!("{}e{sign}{:02}", without_zeros(mantissa), exponent.abs())
}

/// Removes zeros at the end of a decimal fraction.
fn without_zeros(number: &str) -> &str {
    if number.contains('.') { number.trim_end_matches('0').trim_end_matches('.') } else { number }
}

#[cfg(test)]
mod tests {
    use super::general;

    #[test]
    fn numbers_look_as_in_c() {
        for (number, digits, text) in [
            (0.0, 17, "0"),
            (1.5, 17, "1.5"),
            (0.1, 17, "0.10000000000000001"),
            (0.1, 14, "0.1"),
            (100.0, 14, "100"),
            (1e15, 17, "1000000000000000"),
            (1e17, 17, "1e+17"),
            (1e-5, 17, "1.0000000000000001e-05"),
            (0.0001, 14, "0.0001"),
            (12_345_678_901_234_567_890.0, 17, "1.2345678901234567e+19"),
            (-2.5e-300, 14, "-2.5e-300"),
            (9.999_999_999_999_999, 14, "10"),
            (f64::INFINITY, 17, "inf"),
            (f64::NEG_INFINITY, 17, "-inf"),
        ] {
            assert_eq!(general(number, digits), text);
        }
    }
}
