//! Streams.
pub(super) fn export(
    _: &[u8],
    _: &super::header::Collection,
    _: super::export::Words<'_>,
) -> Result<(), crate::ErrorReply> {
    Ok(())
}
