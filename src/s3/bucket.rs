//! [`S3Bucket`]: the engine's blocking calls, as requests of `object_store`.

use crate::failure::{explain, without};
use crate::settings::Settings;
use esker::tools::{Bucket, BucketEntry};
use object_store::aws::{AmazonS3, AmazonS3Builder, S3ConditionalPut};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::multipart::MultipartStore;
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, ObjectStoreExt, PutMode, PutPayload, RetryConfig};
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use std::ops::Range;
use std::sync::mpsc;
use std::time::Duration;
use std::{fmt, io};
use tokio::runtime::Runtime;

/// A longer object goes up in parts. S3 takes at most [`MOST_PARTS`] of at least 5 MiB, and R2 only equal ones.
const PART_BYTES: u64 = 8 << 20;
const MOST_PARTS: u64 = 10_000;

/// A request may take this long with its retries, and longer by its bytes at the slowest rate.
const LEAST_PATIENCE: Duration = Duration::from_secs(30);
const SLOWEST_BYTES_A_SECOND: u64 = 16 << 10;

const RETRIES: usize = 5;

/// They sign requests, which hashes their bytes.
const THREADS: usize = 2;

pub(crate) struct S3Bucket {
    url: String,
    prefix: Path,
    secrets: Vec<String>,
    retrying: AmazonS3,
    /// Also names the type of the bytes. Without one, a server may guess it: SeaweedFS then packs and unpacks a table with text in it.
    uploading: AmazonS3,
    /// For the requests that must be sent only once.
    once: AmazonS3,
    /// `None` only during the drop.
    runtime: Option<Runtime>,
}

impl S3Bucket {
    pub(crate) fn new(Settings { url, prefix, builder, http, secrets }: Settings) -> io::Result<S3Bucket> {
        // It fails if the program has chosen already.
        #[allow(deprecated, reason = "deprecated only because it has no post-quantum key exchange")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        // Not every server has the request that deletes several objects.
        let builder =
            builder.with_conditional_put(S3ConditionalPut::ETagMatch).with_disable_bulk_delete(true);
        let build = |builder: &AmazonS3Builder, headers, max_retries| {
            // Each call has its own limit of time.
            let http = http.clone().with_timeout_disabled().with_default_headers(headers);
            let retry = RetryConfig { max_retries, ..RetryConfig::default() };
            builder.clone().with_client_options(http).with_retry(retry).build().map_err(|error| {
                let what = format!("the AWS_ variables cannot be used: {error}");
                io::Error::new(io::ErrorKind::InvalidInput, without(&secrets, &what))
            })
        };
        let retrying = build(&builder, HeaderMap::new(), RETRIES)?;
        let builder = builder.with_credentials(retrying.credentials().clone());
        let binary =
            HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"))]);
        let (uploading, once) = (build(&builder, binary, RETRIES)?, build(&builder, HeaderMap::new(), 0)?);
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(THREADS).thread_name("esker-s3").enable_all().build()?;
        Ok(S3Bucket { url, prefix, secrets, retrying, uploading, once, runtime: Some(runtime) })
    }

    fn path(&self, name: &str) -> io::Result<Path> {
        let whole = format!("{}/{name}", self.prefix);
        Path::parse(whole).map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))
    }

    /// Runs a request of about `bytes` on the bucket's own threads. Waiting by a channel also works inside another runtime.
    fn call<T: Send + 'static>(
        &self,
        bytes: u64,
        request: impl Future<Output = object_store::Result<T>> + Send + 'static,
    ) -> io::Result<T> {
        let patience = LEAST_PATIENCE + Duration::from_secs(bytes / SLOWEST_BYTES_A_SECOND);
        let (sender, receiver) = mpsc::sync_channel(1);
        if let Some(runtime) = &self.runtime {
            runtime.spawn(async move { sender.send(tokio::time::timeout(patience, request).await) });
        }
        match receiver.recv() {
            Ok(Ok(outcome)) => outcome.map_err(|error| explain(&error, &self.secrets)),
            Ok(Err(_)) => {
                let what = format!(
                    "the server has not answered in {} s; check it and the network",
                    patience.as_secs()
                );
                Err(io::Error::new(io::ErrorKind::TimedOut, what))
            }
            Err(_) => Err(io::Error::other("the request has ended without an answer")),
        }
    }

    fn put_in_parts(&self, path: &Path, len: u64, content: &mut dyn io::Read) -> io::Result<()> {
        let (store, at) = (self.retrying.clone(), path.clone());
        let id = self.call(0, async move { store.create_multipart(&at).await })?;
        let parts_by = |store: &AmazonS3| (store.clone(), path.clone(), id.clone());
        let mut send =
            || {
                let (part_len, mut parts) = (PART_BYTES.max(len.div_ceil(MOST_PARTS)), Vec::new());
                for number in 0..len.div_ceil(part_len) {
                    let ((store, at, id), bytes) =
                        (parts_by(&self.uploading), read(content, part_len.min(len - number * part_len))?);
                    parts.push(self.call(part_len, async move {
                        store.put_part(&at, &id, number as usize, bytes).await
                    })?);
                }
                let (store, at, id) = parts_by(&self.retrying);
                // Joining the parts may take minutes.
                self.call(PART_BYTES, async move { store.complete_multipart(&at, &id, parts).await })
            };
        send().map(drop).inspect_err(|_| {
            // The parts would be billed for ever.
            let (store, at, id) = parts_by(&self.retrying);
            let _ = self.call(0, async move { store.abort_multipart(&at, &id).await });
        })
    }
}

fn read(content: &mut dyn io::Read, len: u64) -> io::Result<PutPayload> {
    let mut bytes = vec![0; usize::try_from(len).map_err(io::Error::other)?];
    content.read_exact(&mut bytes).map(|()| bytes.into())
}

impl Bucket for S3Bucket {
    fn url(&self) -> String {
        self.url.clone()
    }

    fn put(&self, name: &str, len: u64, content: &mut dyn io::Read) -> io::Result<()> {
        let (store, path) = (self.uploading.clone(), self.path(name)?);
        if len > PART_BYTES {
            return self.put_in_parts(&path, len, content);
        }
        let bytes = read(content, len)?;
        self.call(len, async move { store.put(&path, bytes).await }).map(drop)
    }

    fn put_if_absent(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let (store, path, payload) = (self.once.clone(), self.path(name)?, bytes.to_vec().into());
        self.call(
            bytes.len() as u64,
            async move { store.put_opts(&path, payload, PutMode::Create.into()).await },
        )
        .map(drop)
    }

    fn get(&self, name: &str, range: Option<Range<u64>>) -> io::Result<Vec<u8>> {
        let (store, path) = (self.retrying.clone(), self.path(name)?);
        let len = range.as_ref().map_or(PART_BYTES, |range| range.end.saturating_sub(range.start));
        let options = GetOptions::new().with_range(range);
        match self.call(len, async move { store.get_opts(&path, options).await?.bytes().await }) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(Vec::new()),
            read => read.map(Vec::from),
        }
    }

    fn list(&self, folder: &str) -> io::Result<Vec<BucketEntry>> {
        let own = self.path(folder)?;
        let prefix = (!own.as_ref().is_empty()).then(|| format!("{own}/"));
        let name = |path: &Path| path.filename().unwrap_or_default().to_owned();
        let (mut entries, mut page_token) = (Vec::new(), None);
        loop {
            let (store, prefix) = (self.retrying.clone(), prefix.clone());
            let options = PaginatedListOptions {
                delimiter: Some("/".into()),
                page_token,
                ..PaginatedListOptions::default()
            };
            let page = self.call(0, async move { store.list_paginated(prefix.as_deref(), options).await })?;
            let folders = page.result.common_prefixes.iter();
            entries.extend(folders.map(|path| BucketEntry { name: name(path), ..BucketEntry::default() }));
            // A console makes a folder as an empty object of its name.
            for object in page.result.objects.iter().filter(|object| object.location != own) {
                let modified_millis = object.last_modified.timestamp_millis().try_into().unwrap_or(0);
                entries.push(BucketEntry { name: name(&object.location), len: object.size, modified_millis });
            }
            page_token = page.page_token;
            if page_token.is_none() {
                return Ok(entries);
            }
        }
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        let (store, path) = (self.once.clone(), self.path(name)?);
        match self.call(0, async move { store.delete(&path).await }) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            deleted => deleted,
        }
    }
}

impl Drop for S3Bucket {
    fn drop(&mut self) {
        // An ordinary drop waits, and so panics inside another runtime.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl fmt::Debug for S3Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("S3Bucket").field(&self.url).finish()
    }
}
