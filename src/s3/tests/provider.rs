//! The default ciphers of a process belong to its program. No other test shares this process.

#[test]
fn a_place_chooses_no_provider_for_the_process() {
    let variables = [("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "secret")];
    esker_s3::place_with(
        "s3://backups/shop",
        variables.map(|(name, value)| (name.to_owned(), value.to_owned())),
    )
    .unwrap();
    assert!(rustls::crypto::CryptoProvider::get_default().is_none());
}
