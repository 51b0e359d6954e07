//! Tells whether an answer is a success. The status 200 does not prove it, and `object_store` would take any
//! XML for an empty listing.

use crate::failure::Failure;
use http::header::{CONTENT_RANGE, RANGE};
use http::{Method, StatusCode, request, response};
use serde::Deserialize;

/// What a request asks for.
#[derive(Clone, Copy)]
pub(crate) enum Expected {
    Listing,
    Object,
    Range,
    Receipt,
}

/// The root element chooses the variant.
#[derive(Deserialize)]
#[serde(rename_all_fields = "PascalCase")]
enum Document {
    Error {
        #[serde(default)]
        code: String,
        #[serde(default)]
        message: String,
    },
    ListBucketResult {
        is_truncated: bool,
        #[serde(default)]
        next_continuation_token: String,
    },
}

impl Expected {
    pub(crate) fn of(request: &request::Parts) -> Expected {
        let mut query = request.uri.query().unwrap_or_default().split('&');
        if request.method != Method::GET {
            Expected::Receipt
        } else if query.any(|pair| pair == "list-type=2") {
            Expected::Listing
        } else if request.headers.contains_key(RANGE) {
            Expected::Range
        } else {
            Expected::Object
        }
    }

    pub(crate) fn check(self, head: &mut response::Parts, body: &[u8]) -> Result<(), Failure> {
        match self {
            Expected::Object if head.status.is_success() => Ok(()),
            Expected::Range if head.status.is_success() => {
                if !head.headers.contains_key(CONTENT_RANGE) {
                    return Err(Failure::unsupported("it ignores the range of a get"));
                }
                // `rclone serve s3` sends the range with the status 200. `object_store` checks the header.
                head.status = StatusCode::PARTIAL_CONTENT;
                Ok(())
            }
            _ => self.check_document(head.status, body),
        }
    }

    fn check_document(self, status: StatusCode, body: &[u8]) -> Result<(), Failure> {
        match quick_xml::de::from_reader(body) {
            Ok(Document::Error { code, message }) => Err(Failure::of_server(status, &code, &message)),
            _ if !status.is_success() => Err(Failure::of_server(status, "", "")),
            Ok(Document::ListBucketResult { is_truncated: true, next_continuation_token: token })
                if token.is_empty() =>
            {
                Err(Failure::malformed("a listing is truncated, and has no token for its next page"))
            }
            Err(error) if matches!(self, Expected::Listing) => {
                Err(Failure::malformed(format!("it is no whole listing: {error}")))
            }
            _ => Ok(()),
        }
    }
}
