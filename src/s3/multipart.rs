//! [`Uploads`]: puts a long object in parts, and aborts an upload that fails, because its parts are billed.

use crate::client::{Client, Repeat};
use crate::failure::Failure;
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{GetOptions, MultipartId, ObjectStore, PutPayload};
use std::cell::Cell;
use std::collections::VecDeque;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A longer object goes up in parts. S3 takes at most [`MAX_PARTS`] of at least 5 MiB, R2 only equal ones.
pub(crate) const PART_BYTES: u64 = 8 << 20;
const MAX_PARTS: u64 = 10_000;

#[derive(Default)]
pub(crate) struct Uploads {
    /// Those whose abort has failed too, as it does in an outage.
    abandoned: Mutex<VecDeque<Upload>>,
}

#[derive(Clone)]
struct Upload {
    path: Path,
    id: MultipartId,
}

impl Uploads {
    pub(crate) fn put(
        &self,
        client: &Client,
        path: Path,
        len: u64,
        content: &mut dyn io::Read,
    ) -> io::Result<()> {
        let upload = client.send(Repeat::Always, |store| async move {
            store.create_multipart(&path).await.map(|id| Upload { path, id })
        })?;
        let sent = upload.send(client, len, content);
        if sent.is_err() {
            self.abort(client, upload, Repeat::Always);
        }
        sent
    }

    /// For a moment at which the server works. It makes one attempt, so that it holds up no backup.
    pub(crate) fn abort_one_abandoned(&self, client: &Client) {
        let oldest = self.abandoned().pop_front();
        if let Some(upload) = oldest {
            self.abort(client, upload, Repeat::Never);
        }
    }

    fn abort(&self, client: &Client, upload: Upload, repeat: Repeat) {
        let Upload { path, id } = upload.clone();
        match client.send(repeat, |store| async move { store.abort_multipart(&path, &id).await }) {
            Err(failure) if failure.may_pass() => self.abandoned().push_back(upload),
            Err(failure) if !failure.is_upload_gone() => {
                tracing::warn!("parts of {} stay in {}: {failure}", upload.path, client.url());
            }
            _ => {}
        }
    }

    fn abandoned(&self) -> MutexGuard<'_, VecDeque<Upload>> {
        self.abandoned.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Upload {
    fn send(&self, client: &Client, len: u64, content: &mut dyn io::Read) -> io::Result<()> {
        let part_len = PART_BYTES.max(len.div_ceil(MAX_PARTS));
        let mut parts = Vec::new();
        for number in 0..len.div_ceil(part_len) {
            let bytes = read_payload(content, part_len.min(len - number * part_len))?;
            let Upload { path, id } = self.clone();
            parts.push(client.send(Repeat::Always, |store| async move {
                store.put_part(&path, &id, number as usize, bytes).await
            })?);
        }
        Ok(self.complete(client, parts, len)?)
    }

    fn complete(&self, client: &Client, parts: Vec<PartId>, len: u64) -> Result<(), Failure> {
        let Upload { path, id } = self.clone();
        let attempts = Cell::new(0);
        let completed = client.send(Repeat::Always, |store| {
            attempts.set(attempts.get() + 1);
            async move { store.complete_multipart(&path, &id, parts).await }
        });
        let is_repeated = attempts.get() > 1;
        match completed {
            // An earlier attempt has completed it, and the reply was lost.
            Err(failure) if failure.is_upload_gone() && is_repeated && self.has_arrived(client, len) => {
                Ok(())
            }
            completed => completed.map(drop),
        }
    }

    fn has_arrived(&self, client: &Client, len: u64) -> bool {
        let path = self.path.clone();
        let first_byte = GetOptions::new().with_range(Some(0..1));
        let object =
            client.send(Repeat::Always, |store| async move { store.get_opts(&path, first_byte).await });
        object.is_ok_and(|object| object.meta.size == len)
    }
}

pub(crate) fn read_payload(content: &mut dyn io::Read, len: u64) -> io::Result<PutPayload> {
    let mut bytes = vec![0; usize::try_from(len).map_err(io::Error::other)?];
    content.read_exact(&mut bytes).map(|()| bytes.into())
}
