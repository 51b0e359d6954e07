//! [`warnings`]: warns about settings that are probably mistakes, such as a node that anybody can reach.

use crate::addresses::Addresses;
use crate::addresses::is_local;
use crate::config::Config;
use crate::tls::Port;

/// Returns one warning for each risky setting. The server logs the warnings at startup and shows them in
/// `/status`.
pub(crate) fn warnings(config: &Config, addresses: &Addresses) -> Vec<String> {
    let mut warnings = config.unknown_variables.clone();
    if !config.is_cache() && config.maxmemory_policy != esker::memory::Eviction::None {
        warnings.push("`maxmemory-policy` has no effect without `maxmemory`: nothing is evicted".to_owned());
    }
    if config.tls_optional.contains(&Port::Peer) {
        warnings.push(format!(
            "nodes may talk to {} without TLS; remove `peer` from `tls-optional` once all nodes have certificates",
            addresses.peer
        ));
    }
    let open = [addresses.resp, addresses.peer, addresses.http].into_iter().filter(|at| !is_local(at.ip()));
    let open: Vec<String> = open.map(|address| address.to_string()).collect();
    if !open.is_empty() && config.password.is_none() && config.users.is_empty() {
        let open = open.join(", ");
        warnings.push(if config.protected_mode { format!(
                "there is no password, and `protected-mode` refuses clients of other machines at {open}; set `password` \
                 (ESKER_PASSWORD) to let them in"
            ) } else { format!(
                "there is no password: whoever reaches {open} may read and change everything; set `password` \
                 (ESKER_PASSWORD), or `protected-mode` to refuse clients of other machines"
            ) });
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(resp: &str, config: &Config) -> String {
        let (resp, local) = (resp.parse().unwrap(), "127.0.0.1:2".parse().unwrap());
        warnings(config, &Addresses { resp, peer: local, http: local }).join("\n")
    }

    #[test]
    fn warnings_name_the_open_address() {
        let open = Config { protected_mode: false, ..Config::default() };
        for local in ["127.0.0.1:1", "127.8.8.8:1", "[::1]:1", "[::ffff:127.0.0.1]:1"] {
            assert_eq!(text(local, &open), "", "{local}");
        }
        let sentence = text("0.0.0.0:6379", &open);
        assert!(sentence.contains("reaches 0.0.0.0:6379 may read and change everything"), "{sentence}");
        let protected = Config::default();
        assert!(text("[::]:6379", &protected).contains("refuses clients of other machines at [::]:6379"));
        let guarded = Config { password: Some("p".to_owned()), ..Config::default() };
        assert_eq!(text("0.0.0.0:6379", &guarded), "");
    }
}
