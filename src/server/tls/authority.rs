//! [`Authority`]: a cluster's private certificate authority (CA), which signs the certificates of the nodes.
//!
//! The authority is stored in a directory that holds `ca.pem`, `ca-key.pem` and a folder for each node. A
//! node's folder holds `cert.pem`, `key.pem` and a copy of `ca.pem`.

use super::connect::host_of;
use super::credentials::Credentials;
use super::files::{Contents, TlsFiles};
use esker::env::{Env as _, LocalEnv};
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use rustls::pki_types::ServerName;
use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

const DAY: Duration = Duration::from_secs(24 * 3600);
const AUTHORITY_LIFE: Duration = Duration::from_secs(30 * 365 * 24 * 3600);
/// Apple's systems refuse a certificate that is valid for more than 825 days, counted from its start and
/// including its last second.
const NODE_LIFE: Duration = Duration::from_secs(823 * 24 * 3600);

/// Each certificate is also valid for these names, so that commands can reach a node from its own machine.
const LOCAL_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

const SECRET: u32 = 0o600;
const PUBLIC: u32 = 0o644;

/// The certificate authority of a cluster.
pub(crate) struct Authority {
    directory: PathBuf,
    certificate: String,
    issuer: Issuer<'static, KeyPair>,
    /// Whether [`open`](Authority::open) created the authority, and did not load an existing one.
    pub(crate) is_new: bool,
}

impl Authority {
    /// Opens the authority in a directory, or makes one.
    ///
    /// # Errors
    /// If a file cannot be read or written, or the directory has `ca.pem` without its key.
    pub(crate) fn open(directory: &Path) -> Result<Authority, String> {
        let (certificate_file, key_file) = (directory.join("ca.pem"), directory.join("ca-key.pem"));
        let is_new = !key_file.exists();
        if is_new && certificate_file.exists() {
            return Err(format!(
                "{} exists, but not its key {}, which signs certificates; put it there, or use another directory",
                certificate_file.display(),
                key_file.display()
            ));
        }
        let key = if is_new {
            KeyPair::generate().map_err(|e| format!("cannot make a key: {e}"))?
        } else {
            let text = fs::read_to_string(&key_file).map_err(|e| cannot("read", &key_file, &e))?;
            KeyPair::from_pem(&text)
                .map_err(|e| format!("{} is not a key of this command: {e}", key_file.display()))?
        };
        let params = authority_params(&key);
        if is_new {
            fs::create_dir_all(directory).map_err(|e| cannot("create", directory, &e))?;
            write(&key_file, &key.serialize_pem(), SECRET)?;
        }
        if !certificate_file.exists() {
            write(&certificate_file, &signed(params.self_signed(&key))?.pem(), PUBLIC)?;
        }
        let certificate =
            fs::read_to_string(&certificate_file).map_err(|e| cannot("read", &certificate_file, &e))?;
        let issuer = Issuer::new(params, key);
        Ok(Authority { directory: directory.to_owned(), certificate, issuer, is_new })
    }

    /// Makes a certificate for a node with these names, separated by commas. Returns its folder.
    ///
    /// # Errors
    /// If a name is invalid, a file cannot be written, or other nodes would refuse the certificate.
    pub(crate) fn certify(&self, names: &str) -> Result<PathBuf, String> {
        let mut all = names.split(',').map(name).collect::<Result<Vec<_>, _>>()?;
        let first = all.first().cloned().unwrap_or_default();
        all.extend(LOCAL_NAMES.map(str::to_owned));
        all.sort();
        all.dedup();
        let key = KeyPair::generate().map_err(|e| format!("cannot make a key: {e}"))?;
        let mut params =
            CertificateParams::new(all).map_err(|e| format!("`{first}` cannot be certified: {e}"))?;
        set_life(&mut params, NODE_LIFE);
        params.distinguished_name = named(&first);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let certificate = signed(params.signed_by(&key, &self.issuer))?.pem();
        let folder = self.directory.join(first.replace('*', "any"));
        let files = TlsFiles {
            certificate: folder.join("cert.pem"),
            key: folder.join("key.pem"),
            authority: self.directory.join("ca.pem"),
        };
        let contents = Contents {
            certificate: certificate.clone().into(),
            key: key.serialize_pem().into(),
            authority: self.certificate.clone().into(),
        };
        // Check the certificate as a node would. This fails if `ca.pem` was replaced by another authority's
        // certificate, or if a wildcard name is too broad.
        Credentials::new(&files, &contents, &first.replace('*', "any"))?;
        fs::create_dir_all(&folder).map_err(|e| cannot("create", &folder, &e))?;
        write(&files.key, &key.serialize_pem(), SECRET)?;
        write(&files.certificate, &certificate, PUBLIC)?;
        write(&folder.join("ca.pem"), &self.certificate, PUBLIC)?;
        Ok(folder)
    }
}

/// Extracts a node's host name or IP address from user input, which may include a port.
fn name(text: &str) -> Result<String, String> {
    let text = text.trim();
    let has_port = text.rsplit_once(':').is_some_and(|(host, port)| {
        port.parse::<u16>().is_ok() && (!host.contains(':') || host.ends_with(']'))
    });
    let host = if has_port { host_of(text) } else { text.trim_matches(['[', ']']) };
    match ServerName::try_from(host.strip_prefix("*.").unwrap_or(host)) {
        Ok(_) => Ok(host.to_owned()),
        Err(_) => Err(format!("`{text}` is not the name or IP address of a node")),
    }
}

/// Returns the parameters of the authority's certificate. The authority's name is derived from `key`, so the
/// key alone is enough to sign more certificates later.
fn authority_params(key: &KeyPair) -> CertificateParams {
    let mut params = CertificateParams::default();
    let id: String = params.key_identifier(key).iter().take(8).map(|byte| format!("{byte:02x}")).collect();
    params.distinguished_name = named(&format!("Esker authority {id}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    set_life(&mut params, AUTHORITY_LIFE);
    params
}

fn named(name: &str) -> rcgen::DistinguishedName {
    let mut distinguished = rcgen::DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

/// Makes a certificate valid until `life` from now. Its validity starts a day in the past, because the clocks
/// of other machines may be behind.
fn set_life(params: &mut CertificateParams, life: Duration) {
    let now = SystemTime::now();
    params.not_before = (now - DAY).into();
    params.not_after = (now + life).into();
}

fn signed(certificate: Result<Certificate, rcgen::Error>) -> Result<Certificate, String> {
    certificate.map_err(|e| format!("cannot sign the certificate: {e}"))
}

/// Replaces a file atomically, so that a node never reads a partly written file. Windows has no modes: there
/// the file inherits the permissions of its directory.
#[cfg_attr(windows, expect(unused_variables))]
fn write(path: &Path, text: &str, mode: u32) -> Result<(), String> {
    let unfinished = path.with_extension("tmp");
    let _ = fs::remove_file(&unfinished);
    let written = || {
        let mut options = OpenOptions::new();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, mode);
        let mut file = options.write(true).create_new(true).open(&unfinished)?;
        file.write_all(text.as_bytes())?;
        if cfg!(target_vendor = "apple") {
            // This keeps the length, and syncs the file also on volumes that lack `F_FULLFSYNC`.
            LocalEnv.truncate(&unfinished, text.len() as u64)?
        } else {
            file.sync_all()?
        }
        drop(file);
        LocalEnv.rename(&unfinished, path)
    };
    written().map_err(|e| cannot("write", path, &e))
}

fn cannot(action: &str, path: &Path, error: &std::io::Error) -> String {
    format!("cannot {action} {}: {error}", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::pki_types::UnixTime;
    use rustls::server::WebPkiClientVerifier;

    #[test]
    fn a_certificate_of_a_node_lasts_less_than_825_days() {
        let directory = tempfile::tempdir().unwrap();
        let folder = Authority::open(directory.path()).unwrap().certify("10.0.0.1").unwrap();
        let read = |name| fs::read(folder.join(name)).unwrap();
        let roots = super::super::credentials::authorities(&folder, &read("ca.pem")).unwrap();
        let chain = super::super::files::certificates(&folder, &read("cert.pem")).unwrap();
        let provider = super::super::credentials::provider();
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider).build().unwrap();
        let is_valid_in = |days: i64| {
            let then = UnixTime::now().as_secs().saturating_add_signed(days * 24 * 3600 + 60);
            verifier
                .verify_client_cert(&chain[0], &[], UnixTime::since_unix_epoch(Duration::from_secs(then)))
                .is_ok()
        };
        assert_eq!([-2, -1, 822, 823].map(is_valid_in), [false, true, true, false]);
    }

    #[test]
    fn names_are_accepted_as_people_write_them() {
        for (written, meant) in [
            ("10.0.0.1", "10.0.0.1"),
            ("10.0.0.1:7379", "10.0.0.1"),
            (" node2.example ", "node2.example"),
            ("node-2:7379", "node-2"),
            ("fd00::1", "fd00::1"),
            ("[fd00::1]:7379", "fd00::1"),
            ("[fd00::1]", "fd00::1"),
            ("*.esker.default.svc", "*.esker.default.svc"),
        ] {
            assert_eq!(name(written).as_deref(), Ok(meant), "{written}");
        }
        for wrong in ["", "..", "a/b", "../x", "https://a", "a b", "*", "*.*.a"] {
            assert!(name(wrong).is_err(), "{wrong}");
        }
    }
}
