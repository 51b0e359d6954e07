//! The calls of a bucket, against a [server](Server) that throttles, hangs and gives bad answers.

use crate::bucket::S3Bucket;
use crate::multipart::PART_BYTES;
use crate::policy::Policy;
use crate::settings::Settings;
use crate::test_server::{Delivery, Reply, STEP, STEP_BYTES, Server};
use esker::tools::Bucket;
use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

const KEYS: [(&str, &str); 2] = [("AWS_ACCESS_KEY_ID", "hunter"), ("AWS_SECRET_ACCESS_KEY", "hunter2")];

const QUICK: Policy = Policy {
    first_pause: Duration::from_millis(1),
    max_pause: Duration::from_millis(10),
    retry_for: Duration::from_secs(20),
    retry_unknown_server_for: Duration::from_secs(20),
    ..Policy::DEFAULT
};
const WATCHFUL: Policy = Policy { stall_timeout: Duration::from_secs(1), ..QUICK };
const IMPATIENT: Policy = Policy { retry_for: Duration::from_millis(100), ..QUICK };

const LONG: u64 = PART_BYTES + 1;
const LAST_PAGE: &str = "<IsTruncated>false</IsTruncated>";
const MORE_PAGES: &str = "<IsTruncated>true</IsTruncated><NextContinuationToken>t</NextContinuationToken>";

fn bucket_with(endpoint: &str, policy: Policy, variables: &[(&str, &str)]) -> S3Bucket {
    let variables = variables.iter().copied().chain([("AWS_ENDPOINT_URL", endpoint)]);
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
    S3Bucket::new(Settings { policy, ..Settings::read("s3://b", variables).unwrap() }).unwrap()
}

fn bucket(server: &Server, policy: Policy) -> S3Bucket {
    bucket_with(&server.url, policy, &KEYS)
}

fn ok(body: &str) -> Reply {
    Reply { status: 200, headers: String::new(), body: body.to_owned(), delivery: Delivery::Whole }
}

fn error_with(status: u16, code: &str, message: &str) -> Reply {
    let body =
        format!("<?xml version=\"1.0\"?>\n<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    Reply { status, ..ok(&body) }
}

fn error(status: u16, code: &str) -> Reply {
    error_with(status, code, "")
}

fn page(ending: &str) -> Reply {
    ok(&format!(
        "<ListBucketResult>{ending}<CommonPrefixes><Prefix>a/</Prefix></CommonPrefixes></ListBucketResult>"
    ))
}

fn first_byte_of(len: u64) -> Reply {
    Reply { headers: format!("content-range: bytes 0-0/{len}\r\n"), ..ok("x") }
}

/// Suits each request of an upload.
fn receipt() -> Reply {
    ok("<Result><UploadId>7</UploadId><ETag>1</ETag></Result>")
}

fn put(bucket: &S3Bucket, len: u64) -> io::Result<()> {
    bucket.put("k", len, &mut io::repeat(0))
}

#[test]
fn every_call_waits_out_throttling() {
    type Call = fn(&S3Bucket) -> io::Result<()>;
    let calls: [Call; 5] = [
        |bucket| put(bucket, 1),
        |bucket| bucket.put_if_absent("k", b""),
        |bucket| bucket.get("k", None).map(drop),
        |bucket| bucket.list("").map(drop),
        |bucket| bucket.delete("k"),
    ];
    for call in calls {
        let server = Server::start(|number, _| match number {
            0..3 => error(503, "SlowDown"),
            3..6 => error(400, "ThrottlingException"),
            6..12 => Reply { status: 429, ..ok("") },
            _ => page(LAST_PAGE),
        });
        call(&bucket(&server, QUICK)).unwrap();
        assert_eq!(server.count(""), 13);
    }
}

#[test]
fn the_engine_learns_of_each_request_in_doubt() {
    for reply in
        [error(500, "InternalError"), Reply { status: 503, ..ok("") }, ok("").delivered(Delivery::Lost)]
    {
        let server = Server::replying(&[reply]);
        let bucket = bucket(&server, WATCHFUL);
        for outcome in [bucket.put_if_absent("k", b""), bucket.delete("k")] {
            assert!(matches!(outcome.unwrap_err().kind(), ErrorKind::Other | ErrorKind::TimedOut));
        }
        assert_eq!(server.count(""), 2);
        assert!(bucket.wait_to_retry(10, Instant::now()));
    }
}

#[test]
fn the_engine_does_not_repeat_what_the_bucket_gave_up() {
    let bucket = bucket(&Server::replying(&[error(503, "SlowDown")]), IMPATIENT);
    let began = Instant::now();
    assert_eq!(bucket.delete("k").unwrap_err().kind(), ErrorKind::ResourceBusy);
    assert!(!bucket.wait_to_retry(1, began));
}

#[test]
fn a_reply_that_does_not_arrive_is_asked_for_again() {
    let broken = [Delivery::Lost, Delivery::Stuck, Delivery::Cut].map(|how| ok("first").delivered(how));
    for reply in broken.into_iter().chain([error(400, "RequestTimeout")]) {
        let server = Server::replying(&[reply, ok("second")]);
        assert_eq!(bucket(&server, WATCHFUL).get("k", None).unwrap(), b"second");
    }
}

/// A slow transfer of so many steps takes so many timeouts.
fn steps_in(timeouts: u32) -> usize {
    (WATCHFUL.stall_timeout * timeouts).div_duration_f64(STEP) as usize
}

#[test]
fn a_slow_download_is_not_cut() {
    let server = Server::replying(&[ok(&"x".repeat(steps_in(2))).delivered(Delivery::Slow)]);
    assert_eq!(bucket(&server, WATCHFUL).get("k", None).unwrap().len(), steps_in(2));
    assert_eq!(server.count(""), 1);
}

#[test]
fn a_slow_upload_is_not_cut() {
    let server = Server::replying(&[ok("").delivered(Delivery::Slow)]);
    bucket(&server, WATCHFUL).put_if_absent("k", &vec![0; steps_in(4) * STEP_BYTES]).unwrap();
}

#[test]
fn a_bad_listing_is_repeated_or_fails() {
    for bad in [
        error(200, "InternalError"),
        ok(""),
        ok("<html><IsTruncated>false</IsTruncated></html>"),
        ok(&page(LAST_PAGE).body.replace("</ListBucketResult>", "")),
        page(LAST_PAGE).delivered(Delivery::Cut),
        page(""),
        page("<IsTruncated>true</IsTruncated>"),
        page("<IsTruncated>true</IsTruncated><NextContinuationToken/>"),
    ] {
        let once = Server::replying(&[bad.clone(), page(MORE_PAGES), bad.clone(), page(LAST_PAGE)]);
        assert_eq!(bucket(&once, QUICK).list("").unwrap().len(), 2, "{}", bad.body);
        assert_eq!(once.count("continuation-token=t"), 2);
        let always = Server::replying(&[page(MORE_PAGES), bad]);
        bucket(&always, IMPATIENT).list("").unwrap_err();
    }
    bucket(&Server::replying(&[page(MORE_PAGES)]), QUICK).list("").unwrap_err();
}

#[test]
fn an_object_may_look_like_an_error() {
    let object = error(200, "NoSuchKey");
    let body = object.body.clone();
    assert_eq!(bucket(&Server::replying(&[object]), QUICK).get("k", None).unwrap(), body.as_bytes());
}

#[test]
fn a_range_needs_its_header_but_not_its_status() {
    let bucket = bucket(&Server::replying(&[first_byte_of(3), ok("xyz")]), QUICK);
    assert_eq!(bucket.get("k", Some(0..1)).unwrap(), b"x");
    assert_eq!(bucket.get("k", Some(0..1)).unwrap_err().kind(), ErrorKind::Unsupported);
}

#[test]
fn a_refusal_is_final_and_has_the_words_of_the_server() {
    for (status, code, kind, advice) in [
        (403, "InvalidAccessKeyId", ErrorKind::PermissionDenied, "AWS_ACCESS_KEY_ID"),
        (403, "InvalidObjectState", ErrorKind::PermissionDenied, "archived"),
        (400, "KMS.DisabledException", ErrorKind::InvalidInput, "settings"),
        (400, "XMinioAdminBucketQuotaExceeded", ErrorKind::StorageFull, "full"),
        (301, "PermanentRedirect", ErrorKind::InvalidInput, "AWS_REGION"),
        (404, "NoSuchKey", ErrorKind::NotFound, "object does not exist"),
        (404, "NoSuchBucket", ErrorKind::InvalidInput, "bucket does not exist"),
        (404, "", ErrorKind::InvalidInput, "AWS_ENDPOINT_URL"),
        (412, "PreconditionFailed", ErrorKind::AlreadyExists, "exists"),
    ] {
        let server = Server::replying(&[error_with(status, code, "no hunter\n&amp; hunter2")]);
        let bucket = bucket(&server, QUICK);
        for outcome in
            [bucket.put_if_absent("k", b""), bucket.get("k", None).map(drop), bucket.list("").map(drop)]
        {
            let refusal = outcome.unwrap_err();
            let text = refusal.to_string();
            assert_eq!(refusal.kind(), kind, "{text}");
            assert!(text.contains(advice) && text.contains(&format!("{code}: no *** & ***")), "{text}");
        }
        assert_eq!(server.count(""), 3);
    }
}

#[test]
fn a_server_gets_patience_once_it_has_answered() {
    let server = Server::replying(&[ok("<html/>"), page(LAST_PAGE), ok("<html/>"), page(LAST_PAGE)]);
    let bucket = bucket(&server, Policy { retry_unknown_server_for: Duration::ZERO, ..QUICK });
    bucket.list("").unwrap_err();
    bucket.list("").unwrap();
    bucket.list("").unwrap();
}

#[test]
fn a_bucket_with_object_lock_gets_checksums() {
    let demand = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests";
    let server = Server::start(move |_, head| {
        if head.starts_with("PUT") && !head.contains("x-amz-checksum-sha256: ") {
            return error_with(400, "InvalidRequest", demand);
        }
        receipt()
    });
    let bucket = bucket(&server, QUICK);
    bucket.put_if_absent("k", b"").unwrap();
    put(&bucket, LONG).unwrap();
    assert_eq!(server.count("PUT /"), 4);
    assert_eq!(server.count("x-amz-checksum-algorithm: SHA256"), 1);
}

#[test]
fn an_upload_is_complete_only_if_the_object_is_there() {
    let cut = || receipt().delivered(Delivery::Cut);
    let gone = || error(404, "NoSuchUpload");
    for (ending, succeeds) in [
        (vec![error(200, "ServiceUnavailable"), receipt()], true),
        (vec![cut(), gone(), first_byte_of(LONG)], true),
        (vec![cut(), gone(), first_byte_of(LONG - 1)], false),
        (vec![cut(), gone(), error(404, "NoSuchKey")], false),
        (vec![gone(), first_byte_of(LONG)], false),
    ] {
        let server = Server::replying(&[vec![receipt(); 3], ending].concat());
        assert_eq!(put(&bucket(&server, QUICK), LONG).is_ok(), succeeds);
    }
}

#[test]
fn an_abort_is_repeated() {
    let server =
        Server::replying(&[receipt(), error(403, "AccessDenied"), error(500, "InternalError"), ok("")]);
    assert_eq!(put(&bucket(&server, QUICK), LONG).unwrap_err().kind(), ErrorKind::PermissionDenied);
    assert_eq!(server.count("DELETE /b/k?uploadId=7"), 2);
}

#[test]
fn an_abort_is_made_up_for_after_an_outage() {
    let server = Server::replying(&[receipt(), error(503, "SlowDown"), error(503, "SlowDown"), ok("")]);
    let bucket = bucket(&server, Policy { retry_for: Duration::ZERO, ..QUICK });
    put(&bucket, LONG).unwrap_err();
    assert_eq!(server.count("DELETE /b/k?uploadId=7"), 1);
    for _ in 0..2 {
        put(&bucket, 1).unwrap();
        assert_eq!(server.count("DELETE /b/k?uploadId=7"), 2);
    }
}

#[test]
fn the_variables_for_connections_count() {
    let server = Server::replying(&[ok("direct")]);
    let proxy = Server::replying(&[ok("by proxy")]);
    let variables = [KEYS[0], KEYS[1], ("AWS_PROXY_URL", &proxy.url), ("AWS_USER_AGENT", "shop")];
    assert_eq!(bucket_with(&server.url, QUICK, &variables).get("k", None).unwrap(), b"by proxy");
    assert_eq!(proxy.count("user-agent: shop"), 1);
}
