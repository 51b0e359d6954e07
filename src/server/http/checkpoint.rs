//! `POST /checkpoint?name=NAME` copies the node's store into the directory `checkpoints/NAME` of its data
//! directory, while the node runs. Tables are hard links, so this takes little time and space.

use super::call::{Call, Refused, bad_request, conflict};
use crate::tasks::HTTP_THREADS;
use std::path::{Path, PathBuf};

/// The directory for checkpoints, in the data directory.
pub(super) const DIRECTORY: &str = "checkpoints";

pub(super) async fn checkpoint(Call { server, query, .. }: Call) -> Result<String, Refused> {
    let name = query.get("name");
    if !is_plain_name(&name) {
        let why = "name the checkpoint with letters, digits, `-`, `_` and `.`: /checkpoint?name=monday";
        return Err(bad_request(why));
    }
    let path = HTTP_THREADS.run(|| write_checkpoint(&server.db, &server.config.data, &name)).await?;
    Ok(format!("the checkpoint is in {}", path.display()))
}

fn write_checkpoint(db: &esker::Db, data: &Path, name: &str) -> Result<PathBuf, Refused> {
    let directory = std::path::absolute(data).map_err(conflict)?.join(DIRECTORY);
    std::fs::create_dir_all(&directory)
        .map_err(|error| conflict(format!("cannot create the directory {}: {error}", directory.display())))?;
    let path = directory.join(name);
    db.checkpoint(&path).map_err(conflict)?;
    Ok(path)
}

/// Whether `name` is a simple file name, which cannot point outside its parent directory on any operating
/// system.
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
