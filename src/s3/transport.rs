//! [`Transport`]: sends a request that `object_store` has signed, once. It hands back only an answer that is
//! whole and a success. All else is a [`Failure`], which `object_store` passes on as the cause of its error.

use crate::answer::Expected;
use crate::failure::Failure;
use crate::progress::Progress;
use http::{Request, Response, StatusCode};
use http_body_util::BodyExt;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// The length that a server announces is trusted up to here.
const MAX_RESERVED_BYTES: u64 = 64 << 20;

tokio::task_local! {
    /// The timeout of the attempt that this task makes. Not every call of `object_store` could pass it on.
    pub(crate) static STALL_TIMEOUT: Duration;
}

#[derive(Clone, Debug)]
pub(crate) struct Transport {
    http: reqwest::Client,
    has_answered: Arc<AtomicBool>,
}

impl Transport {
    pub(crate) fn new(http: reqwest::Client) -> Transport {
        Transport { http, has_answered: Arc::default() }
    }

    /// Whether the address has ever answered as a server for buckets does.
    pub(crate) fn has_answered(&self) -> bool {
        self.has_answered.load(Relaxed)
    }

    async fn send(&self, request: Request<bytes::Bytes>) -> Result<HttpResponse, Failure> {
        let (head, upload) = request.into_parts();
        let expected = Expected::of(&head);
        let progress = Progress::default();
        let upload_len = upload.len();
        let exchange = self.exchange(Request::from_parts(head, progress.upload(upload)), &progress);
        let (mut head, body) = progress.watch(STALL_TIMEOUT.get(), upload_len, exchange).await?.into_parts();

        let checked = expected.check(&mut head, &body);
        let is_throttled =
            matches!(head.status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE);
        if is_throttled || checked.as_ref().err().is_none_or(|failure| !failure.code.is_empty()) {
            self.has_answered.store(true, Relaxed);
        }
        checked.map(|()| Response::from_parts(head, body.into()))
    }

    async fn exchange(
        &self,
        request: Request<reqwest::Body>,
        progress: &Progress,
    ) -> reqwest::Result<Response<Vec<u8>>> {
        let mut response = self.http.execute(request.try_into()?).await?;
        progress.report();
        let mut body =
            Vec::with_capacity(response.content_length().unwrap_or(0).min(MAX_RESERVED_BYTES) as usize);
        while let Some(piece) = response.chunk().await? {
            body.extend_from_slice(&piece);
            progress.report();
        }
        Ok(Response::from(response).map(|_| body))
    }
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, body) = request.into_parts();
        let request = Request::from_parts(head, body.collect().await?.to_bytes());
        self.send(request).await.map_err(|failure| HttpError::new(HttpErrorKind::Unknown, failure))
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}
