//! [`call`]: wraps each gRPC call of a client. It limits the memory of all calls together, and corrects the
//! status of requests that cannot be decoded, as `proto/esker.proto` specifies.

use crate::serving::Answering;
use bytes::Bytes;
use http_body::Frame;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http;

/// A memory limit that calls share with other clients.
pub trait Memory: Send + Sync {
    /// Reserves `bytes` bytes. Returns `false`, and reserves nothing, if the limit is reached.
    fn take(&self, bytes: usize) -> bool;
    /// Releases `bytes` bytes that `take` reserved.
    fn give_back(&self, bytes: usize);
}

/// Parts of a body up to this length are not counted, and pass even if the limit is reached. Otherwise a
/// client might not learn the result of its write.
const SHORT: usize = 4 << 10;

/// The memory that the request or the reply of one call has taken.
struct CallMemory {
    memory: Option<Arc<dyn Memory>>,
    bytes: AtomicUsize,
}

impl CallMemory {
    fn add(&self, bytes: usize) -> Result<(), Status> {
        let Some(memory) = self.memory.as_ref().filter(|_| bytes > SHORT) else { return Ok(()) };
        if !memory.take(bytes) {
            return Err(Status::resource_exhausted(
                "clients hold as much memory as `client-memory` allows: ask later, or another node",
            ));
        }
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }

    fn clear(&self) {
        let bytes = self.bytes.swap(0, Ordering::Relaxed);
        if let Some(memory) = self.memory.as_ref()
            && bytes > 0
        {
            memory.give_back(bytes);
        }
    }
}

impl Drop for CallMemory {
    fn drop(&mut self) {
        self.clear();
    }
}

/// The body of a request or reply, with its bytes counted.
struct CountedBody {
    body: Body,
    held: Arc<CallMemory>,
    /// Whether this is a reply. Only one part of a reply is in memory at a time, but a request is in memory
    /// as a whole.
    is_reply: bool,
}

impl http_body::Body for CountedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.is_reply {
            self.held.clear();
        }
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
            && let Err(full) = self.held.add(data.len())
        {
            return Poll::Ready(Some(Err(full)));
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> http_body::SizeHint {
        self.body.size_hint()
    }
}

/// Passes `request` to `service`, and counts the bytes of the request and of its reply in `memory`.
pub(super) fn call(
    memory: Option<&Arc<dyn Memory>>,
    request: http::Request<Body>,
    service: impl FnOnce(http::Request<Body>) -> Answering,
) -> Answering {
    let empty = || Arc::new(CallMemory { memory: memory.cloned(), bytes: AtomicUsize::new(0) });
    let (request_memory, reply_memory) = (empty(), empty());
    let held = request_memory.clone();
    let answering = service(request.map(|body| Body::new(CountedBody { body, held, is_reply: false })));
    Box::pin(async move {
        let mut response = answering.await?;
        // The request counts until it is answered.
        drop(request_memory);
        correct_status(response.headers_mut());
        Ok(response.map(|body| Body::new(CountedBody { body, held: reply_memory, is_reply: true })))
    })
}

/// Replaces the status INTERNAL by INVALID_ARGUMENT. `tonic` gives INTERNAL to a request that it cannot
/// decode, and the service itself never returns INTERNAL.
fn correct_status(headers: &mut http::HeaderMap) {
    if let Some(status) = headers.get_mut("grpc-status").filter(|status| *status == "13") {
        *status = http::HeaderValue::from_static("3");
    }
}
