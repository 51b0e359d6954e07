//! The stored form of a *short list*: one that has no pages.
//!
//! ```text
//!   ┌───────────────┬────────────────┬───────┬────────────────┬───────┬──
//!   │ MARK 27 bytes │ length u32, LE │ bytes │ length u32, LE │ bytes │ ...     at least one element
//!   └───────────────┴────────────────┴───────┴────────────────┴───────┴──
//! ```
//!
//! A value is a short list only if it has exactly this form.

/// The prefix of every short list. It must never change.
pub(crate) const MARK: &[u8] =
    b"\xe8esker-list\x3b\xbb\xbd\x3f\xd3\x7d\x9f\xc1\x8c\x9a\xc0\xa3\x6e\x1c\x10\x97";

#[inline]
pub(super) fn is_list(value: &[u8]) -> bool {
    visit(value, |_| {}).is_some()
}

/// Passes each element to `visit`. Returns `None` if the value turns out to be no short list.
#[inline]
pub(crate) fn visit(value: &[u8], mut visit: impl FnMut(&[u8])) -> Option<()> {
    let mut rest = value.strip_prefix(MARK)?;
    loop {
        let (len, behind) = rest.split_first_chunk()?;
        let (element, behind) = behind.split_at_checked(u32::from_le_bytes(*len) as usize)?;
        visit(element);
        if behind.is_empty() {
            return Some(());
        }
        rest = behind;
    }
}

/// Appends an element, which must be within the limit for pairs.
pub(crate) fn append(value: &mut Vec<u8>, element: &[u8]) {
    value.extend_from_slice(&(element.len() as u32).to_le_bytes());
    value.extend_from_slice(element);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exact_form_is_a_list() {
        let mut value = MARK.to_vec();
        assert!(!is_list(&value));
        append(&mut value, b"one");
        append(&mut value, b"");
        assert_eq!(value[MARK.len()..], *b"\x03\0\0\0one\0\0\0\0");
        let mut elements = Vec::new();
        assert_eq!(visit(&value, |element| elements.push(element.to_vec())), Some(()));
        assert_eq!(elements, [&b"one"[..], b""]);
        assert!(!is_list(&value[..value.len() - 1]) && !is_list(&[&value[..], b"x"].concat()));
    }
}
