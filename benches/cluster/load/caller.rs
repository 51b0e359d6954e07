//! [`Caller`]: reads and writes keys through a connection to a member.

use crate::Failure;
use bytes::Bytes;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};

#[allow(missing_docs, clippy::all, unreachable_pub, dead_code, reason = "generated")]
mod esker {
    include!("../../../src/server/proto/esker.v1.rs");
}

#[allow(missing_docs, clippy::all, unreachable_pub, reason = "generated")]
mod etcd {
    include!("proto/etcdserverpb.rs");
}

use esker::esker_client::EskerClient;
use etcd::kv_client::KvClient;

/// The system and protocol.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum System {
    /// Esker by gRPC.
    Esker,
    /// Esker by RESP.
    EskerResp,
    /// etcd by gRPC.
    Etcd,
}

/// A connection to a member. Clones share it.
#[derive(Clone, Debug)]
pub(crate) enum Caller {
    /// To Esker.
    Esker(EskerClient<Channel>),
    /// To etcd.
    Etcd(KvClient<Channel>),
}

impl Caller {
    /// Connects by gRPC. Uses TLS if `authority` has a CA certificate, in PEM.
    pub(crate) async fn connect(
        system: System,
        address: &str,
        authority: Option<&[u8]>,
    ) -> Result<Caller, Failure> {
        let endpoint = match authority {
            Some(pem) => Endpoint::from_shared(format!("https://{address}"))?
                .tls_config(ClientTlsConfig::new().ca_certificate(Certificate::from_pem(pem)))?,
            None => Endpoint::from_shared(format!("http://{address}"))?,
        };
        let channel = endpoint.tcp_nodelay(true).connect().await?;
        Ok(match system {
            System::Esker => Caller::Esker(EskerClient::new(channel)),
            System::EskerResp => return Err("this protocol is spoken by a pipeline".into()),
            System::Etcd => Caller::Etcd(KvClient::new(channel)),
        })
    }

    pub(crate) async fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<(), String> {
        let (key, value) = (Bytes::from(key), Bytes::from(value));
        match self {
            Caller::Esker(client) => {
                let request = esker::PutRequest { key, value, ..Default::default() };
                client.put(request).await.map(drop).map_err(|status| status.to_string())
            }
            Caller::Etcd(client) => {
                let request = etcd::PutRequest { key, value };
                client.put(request).await.map(drop).map_err(|status| status.to_string())
            }
        }
    }

    /// Reads a key. It is no error if the key does not exist.
    pub(crate) async fn get(&mut self, key: Vec<u8>) -> Result<(), String> {
        let key = Bytes::from(key);
        match self {
            Caller::Esker(client) => {
                let request = esker::GetRequest { key, ..Default::default() };
                client.get(request).await.map(drop).map_err(|status| status.to_string())
            }
            Caller::Etcd(client) => {
                let request = etcd::RangeRequest { key };
                client.range(request).await.map(drop).map_err(|status| status.to_string())
            }
        }
    }
}
