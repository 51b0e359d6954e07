//! [`Progress`]: ends an exchange in which no byte moves. The read timeout of `reqwest` cannot do that: it
//! runs during the whole upload.

use crate::failure::Failure;
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::Notify;

/// The connection takes an upload in such pieces, each when it has room for it.
const PIECE_BYTES: usize = 16 << 10;

/// Bytes in the buffers of the connection move unseen. So an upload gets one more timeout for each so many
/// bytes, up to [`BUFFERED_BYTES`].
const BYTES_PER_TIMEOUT: usize = 256 << 10;
const BUFFERED_BYTES: usize = 512 << 10;

/// Learns when the bytes of one exchange move.
#[derive(Clone, Default)]
pub(crate) struct Progress(Arc<Notify>);

impl Progress {
    pub(crate) fn report(&self) {
        self.0.notify_one();
    }

    /// A body that reports as it is sent.
    pub(crate) fn upload(&self, bytes: Bytes) -> reqwest::Body {
        if bytes.len() <= PIECE_BYTES {
            // Only a plain body can follow a redirect.
            return bytes.into();
        }
        reqwest::Body::wrap(Upload { rest: bytes, progress: self.clone() })
    }

    /// Runs an exchange that sends `upload_len` bytes, until it ends or stops reporting.
    pub(crate) async fn watch<T>(
        &self,
        timeout: Duration,
        upload_len: usize,
        exchange: impl Future<Output = reqwest::Result<T>>,
    ) -> Result<T, Failure> {
        let timeout = timeout.mul_f64(1.0 + upload_len.min(BUFFERED_BYTES) as f64 / BYTES_PER_TIMEOUT as f64);
        let mut exchange = pin!(exchange);
        loop {
            tokio::select! {
                biased;
                outcome = &mut exchange => return outcome.map_err(Failure::of_network),
                () = self.0.notified() => {}
                () = tokio::time::sleep(timeout) => return Err(Failure::stalled(timeout)),
            }
        }
    }
}

struct Upload {
    rest: Bytes,
    progress: Progress,
}

impl Body for Upload {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.progress.report();
        let len = self.rest.len().min(PIECE_BYTES);
        Poll::Ready((len > 0).then(|| Ok(Frame::data(self.rest.split_to(len)))))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.rest.len() as u64)
    }
}
