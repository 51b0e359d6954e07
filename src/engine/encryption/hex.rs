//! Bytes as hexadecimal digits, for files of text.

pub(crate) fn encode(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Takes both cases.
pub(crate) fn decode(digits: &[u8]) -> Option<Vec<u8>> {
    digits.chunks(2).map(byte_of).collect()
}

/// The byte that two digits stand for.
pub(super) fn byte_of(pair: &[u8]) -> Option<u8> {
    let value = |digit: &u8| char::from(*digit).to_digit(16);
    Some((value(pair.first()?)? << 4 | value(pair.get(1)?)?) as u8)
}
