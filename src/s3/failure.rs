//! [`Failure`]: why an attempt has failed, whether another may help, and the sentence for the user.

use reqwest::StatusCode;
use std::cmp::Reverse;
use std::error::Error;
use std::io::ErrorKind::{
    AlreadyExists, InvalidInput, NotFound, Other, PermissionDenied, ResourceBusy, StorageFull, TimedOut,
    UnexpectedEof, Unsupported,
};
use std::time::Duration;
use std::{fmt, io};

const HIDDEN: &str = "***";

/// A longer word may be a token that this crate has never seen, such as that of a web identity.
const MAX_WORD_BYTES: usize = 200;
const MAX_DETAIL_CHARS: usize = 600;

const BUSY: &str = "the server is busy; try again later";
const SERVER_FAILS: &str = "the server fails; check it, and try again";
const SERVER_LACKS: &str =
    "the server lacks a request that backups need; the manual's page on buckets names the servers that work";

/// Codes of S3's reference "Error responses" and of other servers, and statuses. A code counts first.
const KNOWN: &[(&[&str], io::ErrorKind, &str)] = &[
    (&["NoSuchKey"], NotFound, "the object does not exist"),
    // The status alone may come from a proxy. As `NotFound`, it would let a removal take the files of a
    // generation that only seems to be gone.
    (&["404"], InvalidInput, "the server does not know the address; check AWS_ENDPOINT_URL"),
    (
        &["NoSuchBucket"],
        InvalidInput,
        "the bucket does not exist; create it, or check its name and AWS_ENDPOINT_URL",
    ),
    (&["NoSuchUpload"], InvalidInput, "the upload was aborted; check the lifecycle rules, and try again"),
    (&["304", "409", "412"], AlreadyExists, "the object exists"),
    (&["InvalidRange", "416"], UnexpectedEof, "the object is shorter"),
    (&["SlowDown", "OperationAborted", "429"], ResourceBusy, BUSY),
    // These may come with the status 400, as from the service that holds a bucket's keys.
    (
        &["Throttling", "ThrottlingException", "KMS.ThrottlingException", "RequestThrottled"],
        ResourceBusy,
        BUSY,
    ),
    (
        &["RequestTimeout", "IncompleteBody", "BadDigest", "XAmzContentSHA256Mismatch", "408", "499"],
        Other,
        "the request has not arrived whole; check the network",
    ),
    (
        &["InvalidAccessKeyId", "SignatureDoesNotMatch"],
        PermissionDenied,
        "the server refuses the credentials; check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
    ),
    (
        &["ExpiredToken", "InvalidToken"],
        PermissionDenied,
        "the server refuses AWS_SESSION_TOKEN; restart with a new one, or use a role, which renews itself",
    ),
    (
        &["AccessDenied", "403", "401"],
        PermissionDenied,
        "the server denies access; check that the bucket exists, and that the credentials may list, read, \
         write and delete there",
    ),
    (
        &["InvalidObjectState"],
        PermissionDenied,
        "the object is archived; restore it in the bucket, and remove the lifecycle rule that did it",
    ),
    (
        &["RequestTimeTooSkewed"],
        PermissionDenied,
        "the clock of this machine differs too much from the server's; set it",
    ),
    (
        &["301", "AuthorizationHeaderMalformed", "IllegalLocationConstraintException"],
        InvalidInput,
        "the bucket is in another region; set AWS_REGION",
    ),
    (&["NotImplemented", "501"], Unsupported, SERVER_LACKS),
    (
        &["QuotaExceeded", "XMinioStorageFull", "XMinioAdminBucketQuotaExceeded", "507"],
        StorageFull,
        "the bucket is full; raise its quota, because even a removal writes first",
    ),
];

/// The end of one attempt.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    /// `ResourceBusy` may pass, and has had no effect. `TimedOut` and `Other` may pass, and may have had an
    /// effect. All other kinds are final.
    pub(crate) kind: io::ErrorKind,
    /// The server's code, or nothing.
    pub(crate) code: String,
    advice: &'static str,
    /// The words of the server or of a library, which may repeat a secret.
    detail: String,
}

impl Failure {
    pub(crate) fn new(kind: io::ErrorKind, advice: &'static str, detail: impl ToString) -> Failure {
        Failure { kind, code: String::new(), advice, detail: detail.to_string() }
    }

    /// The server has answered with an error. It may do so with the status 200.
    pub(crate) fn of_server(status: StatusCode, code: &str, message: &str) -> Failure {
        let known = |word: &str| KNOWN.iter().find(|(words, ..)| words.contains(&word));
        let detail = format!("{} {code}: {message}", status.as_str());
        let detail = detail.trim_end_matches([':', ' ']);
        let failure = match known(code).or_else(|| known(status.as_str())) {
            Some(&(_, kind, advice)) => Failure::new(kind, advice, detail),
            None if status.is_success() || status.is_server_error() => {
                Failure::new(Other, SERVER_FAILS, detail)
            }
            None => {
                let advice =
                    "the server refuses the request; check the bucket's settings and AWS_ENDPOINT_URL";
                Failure::new(InvalidInput, advice, detail)
            }
        };
        Failure { code: code.to_owned(), ..failure }
    }

    pub(crate) fn of_network(error: reqwest::Error) -> Failure {
        let error = error.without_url();
        let detail = root_cause(&error);
        match causes(&error).find_map(|cause| cause.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(_)) => {
                let advice = "the server's certificate is not trusted; check AWS_ENDPOINT_URL, and name its \
                              authority's file in AWS_CA_BUNDLE, or install root certificates";
                Failure::new(InvalidInput, advice, detail)
            }
            _ if error.is_connect() => {
                let advice =
                    "the server cannot be reached; check the network, AWS_ENDPOINT_URL and AWS_REGION";
                Failure::new(ResourceBusy, advice, detail)
            }
            _ => {
                Failure::new(Other, "the request has failed; check the network and AWS_ENDPOINT_URL", detail)
            }
        }
    }

    pub(crate) fn of_credentials(error: &object_store::Error) -> Failure {
        let advice = "the role or the machine gives no credentials; check it and the AWS_ variables";
        Failure::new(ResourceBusy, advice, root_cause(error))
    }

    pub(crate) fn stalled(timeout: Duration) -> Failure {
        let advice = "the server does not answer; check it and the network, or raise AWS_READ_TIMEOUT";
        Failure::new(TimedOut, advice, format!("no progress in {timeout:.0?}"))
    }

    pub(crate) fn malformed(detail: impl ToString) -> Failure {
        Failure::new(Other, "the server's answer is malformed; check the server and AWS_ENDPOINT_URL", detail)
    }

    pub(crate) fn unsupported(detail: &str) -> Failure {
        Failure::new(Unsupported, SERVER_LACKS, detail)
    }

    pub(crate) fn is_in_doubt(&self) -> bool {
        matches!(self.kind, TimedOut | Other)
    }

    pub(crate) fn may_pass(&self) -> bool {
        self.kind == ResourceBusy || self.is_in_doubt()
    }

    /// A bucket of S3 with Object Lock says so, and has no code of its own for it.
    pub(crate) fn asks_for_checksum(&self) -> bool {
        self.kind == InvalidInput && self.detail.to_ascii_lowercase().contains("content-md5")
    }

    pub(crate) fn is_upload_gone(&self) -> bool {
        self.code == "NoSuchUpload"
    }

    /// Takes the secrets out of what others have said.
    pub(crate) fn hide(self, secrets: &[String]) -> Failure {
        // One may be a part of another, whose rest must not be left.
        let mut secrets = Vec::from_iter(secrets);
        secrets.sort_by_key(|secret| Reverse(secret.len()));
        let detail = secrets.into_iter().fold(self.detail, |text, secret| text.replace(secret, HIDDEN));
        Failure { detail, ..self }
    }
}

impl fmt::Display for Failure {
    /// One line of limited length, whatever the server has sent.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = self.detail.split(|character: char| character.is_whitespace() || character.is_control());
        let words = words.filter(|word| !word.is_empty());
        let words = Vec::from_iter(words.map(|word| if word.len() > MAX_WORD_BYTES { HIDDEN } else { word }));
        write!(f, "{} ({:.MAX_DETAIL_CHARS$})", self.advice, words.join(" "))
    }
}

impl Error for Failure {}

impl From<object_store::Error> for Failure {
    fn from(error: object_store::Error) -> Failure {
        if let Some(failure) = causes(&error).find_map(|cause| cause.downcast_ref::<Failure>()) {
            return failure.clone();
        }
        if matches!(error, object_store::Error::InvalidPath { .. }) {
            return Failure::new(InvalidInput, "an object has a name that no backup has; remove it", error);
        }
        Failure::malformed(root_cause(&error))
    }
}

impl From<Failure> for io::Error {
    fn from(failure: Failure) -> io::Error {
        io::Error::new(failure.kind, failure.to_string())
    }
}

fn causes<'e>(error: &'e (dyn Error + 'static)) -> impl Iterator<Item = &'e (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&cause| match cause.downcast_ref::<io::Error>() {
        // Its `source` skips the error that it wraps.
        Some(wrapper) => wrapper.get_ref().map(|inner| inner as &(dyn Error + 'static)),
        None => cause.source(),
    })
}

pub(crate) fn root_cause(error: &(dyn Error + 'static)) -> String {
    causes(error).last().unwrap_or(error).to_string()
}
