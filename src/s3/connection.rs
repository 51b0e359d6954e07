//! Makes the HTTP client from the options of `object_store`, whose own client hides the progress of uploads.

use crate::settings::is_on;
use object_store::client::{HttpClient, HttpConnector};
use object_store::{ClientConfigKey as Key, ClientOptions};
use reqwest::{Client, ClientBuilder, NoProxy, Proxy};
use rustls::ClientConfig;
use std::time::Duration;

const USER_AGENT: &str = concat!("esker/", env!("CARGO_PKG_VERSION"));

/// Connects to the services for credentials. They do not answer as S3 does, so their answers pass unchecked.
#[derive(Debug)]
pub(crate) struct ForCredentials {
    pub(crate) tls: ClientConfig,
    pub(crate) timeout: Duration,
}

impl HttpConnector for ForCredentials {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client =
            http_client(options, &self.tls).and_then(|builder| builder.timeout(self.timeout).build());
        client
            .map(HttpClient::new)
            .map_err(|error| object_store::Error::Generic { store: "S3", source: error.into() })
    }
}

pub(crate) fn http_client(options: &ClientOptions, tls: &ClientConfig) -> reqwest::Result<ClientBuilder> {
    let text = |key| options.get_config_value(&key);
    let builder = tuned(options)
        .user_agent(text(Key::UserAgent).as_deref().unwrap_or(USER_AGENT))
        .https_only(!is_on(options, Key::AllowHttp))
        .tls_backend_preconfigured(tls.clone());
    let Some(url) = text(Key::ProxyUrl) else { return Ok(builder) };
    let excluded = text(Key::ProxyExcludes).and_then(|hosts| NoProxy::from_string(&hosts));
    Ok(builder.proxy(Proxy::all(url)?.no_proxy(excluded)))
}

/// Sets the protocol and the pool of connections.
fn tuned(options: &ClientOptions) -> ClientBuilder {
    let number = |key| options.get_config_value(&key)?.parse::<u32>().ok();
    // Another crate of the program may switch on decompression, which would change lengths and ranges.
    let plain = Client::builder().no_gzip().no_brotli().no_zstd().no_deflate();
    let mut builder = plain
        .http2_keep_alive_interval(duration(options, Key::Http2KeepAliveInterval))
        .http2_keep_alive_while_idle(is_on(options, Key::Http2KeepAliveWhileIdle))
        .http2_max_frame_size(number(Key::Http2MaxFrameSize));
    if let Some(timeout) = duration(options, Key::Http2KeepAliveTimeout) {
        builder = builder.http2_keep_alive_timeout(timeout);
    }
    if let Some(timeout) = duration(options, Key::ConnectTimeout) {
        builder = builder.connect_timeout(timeout);
    }
    if let Some(timeout) = duration(options, Key::PoolIdleTimeout) {
        builder = builder.pool_idle_timeout(timeout);
    }
    if let Some(count) = number(Key::PoolMaxIdlePerHost) {
        builder = builder.pool_max_idle_per_host(count as usize);
    }
    if is_on(options, Key::Http2Only) {
        builder.http2_prior_knowledge()
    } else if is_on(options, Key::Http1Only) {
        builder.http1_only()
    } else {
        builder
    }
}

fn duration(options: &ClientOptions, key: Key) -> Option<Duration> {
    humantime::parse_duration(&options.get_config_value(&key)?).ok()
}
