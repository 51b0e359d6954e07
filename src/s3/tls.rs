//! The settings of TLS. They name their ciphers, because the default of the process is the program's to
//! choose.

use crate::settings::is_on;
use object_store::{ClientConfigKey as Key, ClientOptions};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use std::error::Error;
use std::sync::Arc;

/// `authorities` has certificates in PEM, or nothing. A system without root certificates can still use
/// http://.
pub(crate) fn config(options: &ClientOptions, authorities: &[u8]) -> Result<ClientConfig, Box<dyn Error>> {
    let mut roots = RootCertStore::empty();
    let of_proxy = options.get_config_value(&Key::ProxyCaCertificate).unwrap_or_default();
    for certificate in [authorities, of_proxy.as_bytes()].into_iter().flat_map(CertificateDer::pem_slice_iter)
    {
        roots.add(certificate?)?;
    }
    if !is_on(options, Key::NoSystemCertificates) {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    }
    #[allow(deprecated, reason = "deprecated only because it has no post-quantum key exchange")]
    let provider = rustls::crypto::ring::default_provider();
    let algorithms = provider.signature_verification_algorithms;
    let mut config = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    if is_on(options, Key::AllowInvalidCertificates) {
        config.dangerous().set_certificate_verifier(Arc::new(AnyCertificate(algorithms)));
    }
    let protocols: &[&str] = if is_on(options, Key::Http2Only) {
        &["h2"]
    } else if is_on(options, Key::Http1Only) {
        &["http/1.1"]
    } else {
        &["h2", "http/1.1"]
    };
    config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    Ok(config)
}

/// For `AWS_ALLOW_INVALID_CERTIFICATES`.
#[derive(Debug)]
struct AnyCertificate(WebPkiSupportedAlgorithms);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
