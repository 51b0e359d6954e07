//! [`S3Bucket`]: the engine's blocking calls, as requests of `object_store`.

use crate::client::{Client, Repeat};
use crate::failure::Failure;
use crate::multipart::{PART_BYTES, Uploads, read_payload};
use crate::settings::Settings;
use esker::tools::{Bucket, BucketEntry};
use object_store::list::{PaginatedListOptions, PaginatedListResult, PaginatedListStore};
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, ObjectStoreExt, PutMode, PutPayload};
use std::collections::HashSet;
use std::ops::Range;
use std::time::Instant;
use std::{fmt, io};

pub(crate) struct S3Bucket {
    prefix: Path,
    client: Client,
    uploads: Uploads,
}

impl S3Bucket {
    pub(crate) fn new(settings: Settings) -> io::Result<S3Bucket> {
        Ok(S3Bucket {
            prefix: settings.prefix.clone(),
            client: Client::new(settings)?,
            uploads: Uploads::default(),
        })
    }

    fn path(&self, name: &str) -> io::Result<Path> {
        let whole = format!("{}/{name}", self.prefix);
        Path::parse(whole).map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))
    }

    fn page(&self, folder: &Path, page_token: Option<String>) -> Result<PaginatedListResult, Failure> {
        let prefix = (!folder.as_ref().is_empty()).then(|| format!("{folder}/"));
        let options = PaginatedListOptions {
            delimiter: Some("/".into()),
            page_token,
            ..PaginatedListOptions::default()
        };
        self.client.send(Repeat::Always, |store| async move {
            store.list_paginated(prefix.as_deref(), options).await
        })
    }
}

impl Bucket for S3Bucket {
    fn url(&self) -> String {
        self.client.url().to_owned()
    }

    fn put(&self, name: &str, len: u64, content: &mut dyn io::Read) -> io::Result<()> {
        let path = self.path(name)?;
        if len > PART_BYTES {
            self.uploads.put(&self.client, path, len, content)?;
        } else {
            let bytes = read_payload(content, len)?;
            self.client.send(Repeat::Always, |store| async move { store.put(&path, bytes).await })?;
        }
        self.uploads.abort_one_abandoned(&self.client);
        Ok(())
    }

    fn put_if_absent(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let path = self.path(name)?;
        let payload = PutPayload::from(bytes.to_vec());
        self.client.send(Repeat::UnlessInDoubt, |store| async move {
            store.put_opts(&path, payload, PutMode::Create.into()).await
        })?;
        Ok(())
    }

    fn get(&self, name: &str, range: Option<Range<u64>>) -> io::Result<Vec<u8>> {
        let path = self.path(name)?;
        let options = GetOptions::new().with_range(range);
        let read = self
            .client
            .send(Repeat::Always, |store| async move { store.get_opts(&path, options).await?.bytes().await });
        match read {
            Err(failure) if failure.kind == io::ErrorKind::UnexpectedEof => Ok(Vec::new()),
            read => Ok(read?.into()),
        }
    }

    fn list(&self, folder: &str) -> io::Result<Vec<BucketEntry>> {
        let own = self.path(folder)?;
        let name = |path: &Path| path.filename().unwrap_or_default().to_owned();
        let mut entries = Vec::new();
        let mut tokens = HashSet::new();
        let mut page = self.page(&own, None)?;
        loop {
            let folders = page.result.common_prefixes.iter();
            entries.extend(folders.map(|path| BucketEntry { name: name(path), ..BucketEntry::default() }));
            // A console makes a folder as an empty object of its name.
            for object in page.result.objects.iter().filter(|object| object.location != own) {
                let modified_millis = object.last_modified.timestamp_millis().try_into().unwrap_or(0);
                entries.push(BucketEntry { name: name(&object.location), len: object.size, modified_millis });
            }
            let Some(token) = page.page_token.filter(|token| !token.is_empty()) else { return Ok(entries) };
            if !tokens.insert(token.clone()) {
                return Err(Failure::malformed("the pages of a listing go round in a circle").into());
            }
            page = self.page(&own, Some(token))?;
        }
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        let path = self.path(name)?;
        match self.client.send(Repeat::UnlessInDoubt, |store| async move { store.delete(&path).await }) {
            Err(failure) if failure.kind == io::ErrorKind::NotFound => Ok(()),
            deleted => Ok(deleted?),
        }
    }

    fn wait_to_retry(&self, failures: u32, began: Instant) -> bool {
        self.client.wait_to_retry(failures, began)
    }
}

impl fmt::Debug for S3Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("S3Bucket").field(&self.client.url()).finish()
    }
}
