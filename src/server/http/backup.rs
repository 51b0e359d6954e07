//! The routes of `esker cluster backup`:
//! - `POST /backup` makes a checkpoint, and returns its [`Listing`]. With `?force=true`, it does so even if
//!   the node lacks data. Status 423 means that no backup of this cluster would have its keys.
//! - `GET /backup/bytes?id=ID&file=NAME&offset=N&length=N` returns a piece of one of its files.
//! - `GET /backup/checksum` with the same parameters returns the checksum of that piece.
//! - `DELETE /backup?id=ID` removes the checkpoint.

use super::call::{Call, Refused, bad_request, conflict};
use super::node_state::status;
use super::port::Reply;
use crate::backup::protocol::{Listing, PIECE_BYTES, checksum, state_to_text};
use crate::backup::unfinished_restore;
use crate::tasks::HTTP_THREADS;
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use tonic::codegen::http::StatusCode;

pub(super) async fn begin(Call { server, checkpoints, query, .. }: Call) -> Result<Reply, Refused> {
    if let Some(why) = unfinished_restore(&server.db) {
        return Err((StatusCode::LOCKED, why));
    }
    if server.config.is_cache() {
        let why = "`maxmemory` makes this server a cache, whose keys no backup would have; back up a server without that option";
        return Err((StatusCode::LOCKED, why.to_owned()));
    }
    let state = server.node.cluster_state().ok_or_else(|| conflict("it is of no cluster yet"))?;
    let status = status(&server).await?;
    if !status.ready && query.get("force") != "true" {
        return Err(conflict("it does not have all its data yet"));
    }
    let (id, files) = HTTP_THREADS.run(|| checkpoints.create(&server.db)).await.map_err(conflict)?;
    // The cluster state determines which keys this node stores. If the state changed during the checkpoint,
    // the listing might not describe the checkpoint.
    let now = server.node.cluster_state();
    if now.is_none_or(|now| now.ring != state.ring || now.keyspaces != state.keyspaces) {
        HTTP_THREADS.run(|| checkpoints.release(&id)).await;
        return Err(conflict("the cluster changed during its checkpoint"));
    }
    let listing = Listing {
        id,
        node: status.id.to_string(),
        state: state_to_text(&state),
        files,
        lacks_data: !status.ready,
    };
    serde_json::to_string(&listing).map(Reply::text).map_err(conflict)
}

pub(super) async fn end(Call { checkpoints, query, .. }: Call) -> Result<Reply, Refused> {
    HTTP_THREADS.run(|| checkpoints.release(&query.get("id"))).await;
    Ok(Reply::default())
}

pub(super) async fn bytes(call: Call) -> Result<Reply, Refused> {
    Ok(Reply::of("application/octet-stream", piece(call).await?))
}

pub(super) async fn checksum_of_piece(call: Call) -> Result<Reply, Refused> {
    Ok(Reply::text(checksum(&piece(call).await?)))
}

async fn piece(Call { checkpoints, query, .. }: Call) -> Result<Vec<u8>, Refused> {
    let (offset, length) = (query.get("offset").parse(), query.get("length").parse::<u64>());
    let (Ok(offset), Ok(length @ 0..=PIECE_BYTES)) = (offset, length) else {
        return Err(bad_request(format!("give an offset, and a length of at most {PIECE_BYTES}")));
    };
    let path = checkpoints.path_of(&query.get("id"), &query.get("file")).ok_or_else(|| {
        let why = "the node keeps no such file for a backup: it was restarted, or the backup paused for two minutes";
        (StatusCode::GONE, why.to_owned())
    })?;
    let read = || {
        let mut bytes = vec![0; length as usize];
        let mut file = File::open(&path)?;
        file.seek(SeekFrom::Start(offset))?;
        file.read_exact(&mut bytes).map(|()| bytes)
    };
    let bytes = HTTP_THREADS.run(read).await;
    bytes.map_err(|error| conflict(format!("the node cannot read {}: {error}", path.display())))
}
