//! Runs this program again with the same arguments, for one store.

use crate::confinement::Confinement;
use crate::named::Named as _;
use crate::peer::{PeerName, Result};
use serde::de::DeserializeOwned;
use std::process::{Command, Stdio};

/// Adds `--child` and `more` to the arguments, and returns what the child prints as JSON.
pub(crate) fn rerun<T: DeserializeOwned>(peer: PeerName, more: &[&str]) -> Result<T> {
    let child = Command::new(std::env::current_exe()?)
        .args(std::env::args_os().skip(1))
        .args(["--child", &peer.name()])
        .args(more)
        .stdout(Stdio::piped())
        .spawn()?;
    let process = child.id();
    let output = child.wait_with_output()?;
    if Confinement::clear_after(process) {
        return Err(format!("{} needed more memory than `--memory-limit`", peer.name()).into());
    }
    if !output.status.success() {
        return Err(format!("the child ended with {}", output.status).into());
    }
    Ok(serde_json::from_slice(&output.stdout)?)
}
