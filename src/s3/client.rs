//! [`Client`]: runs every request by the [`Policy`]. `object_store` signs and parses, and repeats nothing.

use crate::connection::{ForCredentials, http_client};
use crate::failure::{Failure, root_cause};
use crate::policy::Policy;
use crate::settings::Settings;
use crate::tls;
use crate::transport::{STALL_TIMEOUT, Transport};
use http::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use object_store::RetryConfig;
use object_store::aws::{AmazonS3, Checksum, S3ConditionalPut};
use std::error::Error;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError, mpsc};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

/// They sign requests, which hashes their bytes.
const THREADS: usize = 2;

const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// After which of the failures that may pass a request is sent again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Repeat {
    Always,
    /// The engine has to know of each such request that may still arrive, so it repeats those itself.
    UnlessInDoubt,
    Never,
}

pub(crate) struct Client {
    url: String,
    policy: Policy,
    secrets: Vec<String>,
    is_signed: bool,
    stores: Stores,
    /// Not every server takes checksums, so they are sent only once it has asked for them.
    needs_checksums: AtomicBool,
    logged_at: Mutex<Option<Instant>>,
    /// `None` only during the drop.
    runtime: Option<Runtime>,
}

/// They share their connections and credentials.
struct Stores {
    transport: Transport,
    plain: AmazonS3,
    with_checksums: AmazonS3,
}

impl Stores {
    fn new(settings: &Settings) -> Result<Stores, Box<dyn Error>> {
        let builder =
            settings.builder.clone().with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() });
        // Not every server has the request that deletes several objects.
        let builder =
            builder.with_conditional_put(S3ConditionalPut::ETagMatch).with_disable_bulk_delete(true);

        let options = settings.http.clone();
        let tls = tls::config(&options, &settings.authorities)?;
        let transport = Transport::new(http_client(&options, &tls)?.build()?);
        let connector = ForCredentials { tls, timeout: settings.policy.stall_timeout };
        let for_credentials =
            builder.clone().with_client_options(options.clone()).with_http_connector(connector).build()?;

        // A server may guess a missing type: SeaweedFS then packs and unpacks a table with text in it.
        let binary =
            HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"))]);
        let builder = builder
            .with_client_options(options.with_default_headers(binary))
            .with_credentials(for_credentials.credentials().clone())
            .with_http_connector(transport.clone());
        Ok(Stores {
            transport,
            plain: builder.clone().build()?,
            with_checksums: builder.with_checksum_algorithm(Checksum::SHA256).build()?,
        })
    }
}

impl Client {
    pub(crate) fn new(settings: Settings) -> io::Result<Client> {
        let stores = Stores::new(&settings).map_err(|error| {
            let advice = "the AWS_ variables cannot be used; correct them";
            Failure::new(io::ErrorKind::InvalidInput, advice, root_cause(&*error)).hide(&settings.secrets)
        })?;
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(THREADS).thread_name("esker-s3").enable_all().build()?;
        Ok(Client {
            url: settings.url,
            policy: settings.policy,
            secrets: settings.secrets,
            is_signed: settings.is_signed,
            stores,
            needs_checksums: AtomicBool::new(false),
            logged_at: Mutex::new(None),
            runtime: Some(runtime),
        })
    }

    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    /// Sends a request until it succeeds, fails for good, or the policy gives up. Each attempt has its own
    /// copy of `request`, and is signed anew.
    pub(crate) fn send<T: Send + 'static, F: Future<Output = object_store::Result<T>> + Send + 'static>(
        &self,
        repeat: Repeat,
        request: impl FnOnce(AmazonS3) -> F + Clone,
    ) -> Result<T, Failure> {
        let mut failures = 0;
        // The engine repeats a request that is in doubt, so its timeout cannot grow here.
        let mut stalls = if repeat == Repeat::UnlessInDoubt { u32::MAX } else { 0 };
        // Counted from the first failure, so that a long transfer which breaks at its end is repeated too.
        let mut failing_since = None;
        loop {
            let has_checksum = self.needs_checksums.load(Relaxed);
            let store = if has_checksum { &self.stores.with_checksums } else { &self.stores.plain };
            let failure = match self.attempt(stalls, request.clone()(store.clone())) {
                Ok(answer) => return Ok(answer),
                Err(failure) => failure,
            };
            if failure.asks_for_checksum() && !has_checksum {
                self.needs_checksums.store(true, Relaxed);
                continue;
            }
            if !failure.may_pass() || repeat == Repeat::Never {
                return Err(failure);
            }
            self.log(&failure);
            if repeat == Repeat::UnlessInDoubt && failure.is_in_doubt() {
                return Err(failure);
            }
            failures += 1;
            stalls = stalls.saturating_add(u32::from(failure.kind == io::ErrorKind::TimedOut));
            if !self.wait_to_retry(failures, *failing_since.get_or_insert_with(Instant::now)) {
                return Err(failure);
            }
        }
    }

    /// The engine's time includes that of [`send`](Client::send). So it does not repeat what that gave up.
    pub(crate) fn wait_to_retry(&self, failures: u32, since: Instant) -> bool {
        let Some(pause) = self.policy.pause(failures, since.elapsed(), self.stores.transport.has_answered())
        else {
            return false;
        };
        std::thread::sleep(pause);
        true
    }

    /// Runs on the client's own threads. Waiting by a channel also works inside another runtime.
    fn attempt<T: Send + 'static>(
        &self,
        stalls: u32,
        request: impl Future<Output = object_store::Result<T>> + Send + 'static,
    ) -> Result<T, Failure> {
        let provider = self.stores.plain.credentials().clone();
        let is_signed = self.is_signed;
        let mut secrets = self.secrets.clone();
        let attempt = STALL_TIMEOUT.scope(self.policy.timeout_after(stalls), async move {
            if is_signed {
                // The request finds them cached. Those of a role are in no variable, and must be hidden too.
                let keys = provider
                    .get_credential()
                    .await
                    .map_err(|error| Failure::of_credentials(&error).hide(&secrets))?;
                secrets.extend([&keys.key_id, &keys.secret_key].into_iter().chain(&keys.token).cloned());
            }
            request.await.map_err(|error| Failure::from(error).hide(&secrets))
        });
        let (sender, receiver) = mpsc::sync_channel(1);
        if let Some(runtime) = &self.runtime {
            runtime.spawn(async move { sender.send(attempt.await) });
        }
        let ended =
            |error| Failure::new(io::ErrorKind::Other, "the request has ended without an answer", error);
        receiver.recv().map_err(ended)?
    }

    fn log(&self, failure: &Failure) {
        let mut logged_at = self.logged_at.lock().unwrap_or_else(PoisonError::into_inner);
        if logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            *logged_at = Some(Instant::now());
            tracing::warn!("a request for the backups in {} is repeated: {failure}", self.url);
        }
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        // An ordinary drop waits, and so panics inside another runtime.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
