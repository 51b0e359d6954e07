//! `esker certificates`: makes a private authority, and certificates for the nodes of a cluster.

use super::failure::{Outcome, RunResult};
use super::output::Output;
use crate::tls::Authority;
use clap::{Args, ValueHint};
use std::path::PathBuf;

/// Make certificates for the nodes of a cluster, and the authority that signs them.
///
/// A node's certificate lasts 823 days. Run the command again to renew it, or for a new node: it uses the
/// authority in the directory. A running node uses new files within seconds.
#[derive(Args)]
pub(crate) struct Certificates {
    /// The directory of the authority, created if it is missing. Each node gets a folder in it.
    #[arg(value_hint = ValueHint::AnyPath)]
    dir: PathBuf,
    /// The name or IP address under which others reach a node. Separate several of one node by commas.
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
}

impl Certificates {
    pub(crate) fn run(&self) -> RunResult {
        let authority = Authority::open(&self.dir)?;
        let dir = self.dir.display();
        let mut out = Output::new();
        if authority.is_new {
            out.line(format!(
                "{dir}/ca-key.pem  signs the certificates of nodes: keep it secret, and do not copy it to a node"
            ))?;
        }
        out.line(format!("{dir}/ca.pem  is for clients"))?;
        for node in &self.nodes {
            let folder = authority.certify(node)?;
            out.line(format!(
                "{}/  is for that node: copy it there, for example to /etc/esker/tls",
                folder.display()
            ))?;
        }
        out.line("\nStart each node with its own folder:")?;
        out.line("  esker serve --tls-cert /etc/esker/tls/cert.pem --tls-key /etc/esker/tls/key.pem --tls-ca /etc/esker/tls/ca.pem ...")?;
        out.line("Connect clients:")?;
        out.line(format!("  redis-cli --tls --cacert {dir}/ca.pem -h NODE"))?;
        out.line(format!("  esker cluster status --ca {dir}/ca.pem --at https://NODE:8379"))?;
        out.finish()?;
        Ok(Outcome::Done)
    }
}
