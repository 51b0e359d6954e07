//! Makes the HTTP client from the options of `object_store`, whose own client hides the progress of uploads.

use crate::settings::is_yes;
use object_store::{ClientConfigKey as Key, ClientOptions};
use reqwest::{Certificate, Client, ClientBuilder, NoProxy, Proxy};
use std::time::Duration;

const USER_AGENT: &str = concat!("esker/", env!("CARGO_PKG_VERSION"));

/// `object_store` has checked all of `options`. `authorities` has certificates in PEM, or nothing.
pub(crate) fn http_client(options: &ClientOptions, authorities: &[u8]) -> reqwest::Result<Client> {
    let text = |key| options.get_config_value(&key);
    let mut authorities = Certificate::from_pem_bundle(authorities)?;
    let mut builder = tuned(options)
        .user_agent(text(Key::UserAgent).as_deref().unwrap_or(USER_AGENT))
        .https_only(!is_on(options, Key::AllowHttp))
        .tls_danger_accept_invalid_certs(is_on(options, Key::AllowInvalidCertificates));
    if let Some(url) = text(Key::ProxyUrl) {
        let excluded = text(Key::ProxyExcludes).and_then(|hosts| NoProxy::from_string(&hosts));
        builder = builder.proxy(Proxy::all(url)?.no_proxy(excluded));
        let pem = text(Key::ProxyCaCertificate).unwrap_or_default();
        authorities.extend(Certificate::from_pem_bundle(pem.as_bytes())?);
    }
    if is_on(options, Key::NoSystemCertificates) {
        builder.tls_certs_only(authorities).build()
    } else {
        builder.tls_certs_merge(authorities).build()
    }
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

fn is_on(options: &ClientOptions, key: Key) -> bool {
    options.get_config_value(&key).is_some_and(|value| is_yes(&value))
}

fn duration(options: &ClientOptions, key: Key) -> Option<Duration> {
    humantime::parse_duration(&options.get_config_value(&key)?).ok()
}
