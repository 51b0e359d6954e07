//! `POST /checkpoint?name=NAME` copies the node's store into the directory `checkpoints/NAME` of its data directory, while the node
//! runs. Tables are hard links, so this takes little time and space.

use super::command::{Caller, Refused, check_operator};
use super::operator::{parameter, respond};
use crate::server::Server;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The directory for checkpoints, in the data directory.
pub(super) const DIRECTORY: &str = "checkpoints";

pub(super) async fn checkpoint(State(server): State<Arc<Server>>, uri: Uri, caller: Caller) -> Response {
    respond(create(&server, uri.query().unwrap_or_default(), &caller).await)
}

async fn create(server: &Server, query: &str, caller: &Caller) -> Result<String, Refused> {
    check_operator(&server.access, caller)?;
    let name = parameter(query, "name");
    if !is_plain_name(&name) {
        let why = "name the checkpoint with letters, digits, `-`, `_` and `.`: /checkpoint?name=monday";
        return Err((StatusCode::BAD_REQUEST, why.to_owned()));
    }
    let (db, data) = (server.db.clone(), server.config.data.clone());
    let work = move || write_checkpoint(&db, &data, &name);
    let failed = |why: String| (StatusCode::CONFLICT, why);
    let path = tokio::task::spawn_blocking(work).await.map_err(|error| failed(error.to_string()))?;
    path.map(|path| format!("the checkpoint is in {}", path.display())).map_err(|why| failed(why.to_string()))
}

fn write_checkpoint(
    db: &esker::Db,
    data: &Path,
    name: &str,
) -> Result<PathBuf, Box<dyn std::error::Error + Send + Sync>> {
    let directory = std::path::absolute(data)?.join(DIRECTORY);
    std::fs::create_dir_all(&directory)
        .map_err(|error| format!("cannot create the directory {}: {error}", directory.display()))?;
    let path = directory.join(name);
    db.checkpoint(&path)?;
    Ok(path)
}

/// Whether `name` is a simple file name, which cannot point outside its parent directory on any operating system.
pub(crate) fn is_plain_name(name: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    (1..=100).contains(&name.len()) && name.chars().all(is_plain) && !name.starts_with('.')
}

#[cfg(test)]
mod tests {
    use super::is_plain_name;

    #[test]
    fn a_name_is_no_path() {
        assert!(["monday", "2026-12-24_01.bak", "A"].into_iter().all(is_plain_name));
        let long = "a".repeat(101);
        for bad in ["", ".", "..", ".hidden", "a/b", "/a", "a\\b", "a b", "c:", "ü", &long] {
            assert!(!is_plain_name(bad), "{bad}");
        }
    }
}
