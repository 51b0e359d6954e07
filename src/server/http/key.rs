//! `/key?keyspace=NAME&key=KEY`: the replicas of a key, and the beginnings of its values as text.
//! `/keyspaces`: the names that a user may give there.

use super::call::{Call, Refused, bad_request, not_found, unavailable};
use super::permission::{check_reader, named_user};
use crate::database::is_collection;
use crate::keyspaces::{Choice, Levels, Replicated, found};
use crate::server::Server;
use crate::tasks::HTTP_THREADS;
use esker_cluster::ring::Token;
use esker_redis::keyspace::{Keyspace, read};
use esker_redis::value::StoredValue;
use esker_redis::{ErrorReply, Export};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tonic::codegen::http::StatusCode;

/// How much of each value the answer has.
const SHOWN_BYTES: usize = 16 << 10;
const SHOWN_ELEMENTS: usize = 100;

/// How often a collection is read while it changes.
const TRIES: usize = 50;

/// The console asks this for a restricted user, who gets no `/status`.
pub(super) async fn keyspaces(Call { server, head, .. }: Call) -> Result<Value, Refused> {
    let user = named_user(&server.access, &head).filter(|_| server.access.unauthenticated_user().is_none());
    let user = user.ok_or((StatusCode::UNAUTHORIZED, "this needs a user and a password".to_owned()))?;
    let names = server.databases.existing().map(|(_, database)| database.name.clone());
    Ok(names.filter(|name| user.may_use(name)).collect())
}

/// If the read fails, the answer has `error` instead of `values`: the replicas matter most then.
pub(super) async fn look_up(Call { server, query, head, .. }: Call) -> Result<Value, Refused> {
    let name = query.bytes("keyspace").map(|name| text(&name));
    let name = name.or_else(|| Some(server.databases.get(0)?.name.clone())).unwrap_or_default();
    check_reader(&server, &head, &name)?;
    let key = query
        .bytes("key")
        .ok_or_else(|| bad_request("ask for /key?keyspace=NAME&key=KEY, both percent-encoded"))?;
    if server.is_restoring.load(Ordering::Relaxed) {
        return Err(unavailable("a restore of a backup has not finished; see `esker cluster status`"));
    }
    let levels = Levels { read: server.config.level, write: server.config.level };
    let database = server.databases.existing().find(|(_, database)| database.name == name);
    let keyspace = database
        .and_then(|(number, _)| Choice::of(&server, number, levels)?.keyspace(&server, &Arc::default()));
    let keyspace = keyspace
        .ok_or_else(|| not_found(format!("the keyspace `{name}` is not among this node's `databases`")))?;
    let replicas = match Replicated::requester(&*keyspace) {
        Some(_) => replicas(&server, &name, &key).unwrap_or_default(),
        None => vec![server.node.view().id.to_string()],
    };
    let mut answer = json!({ "keyspace": name, "key": text(&key), "slot": Token::of_key(&key).slot(), "replicas": replicas });
    match values(&keyspace, &key).await {
        Ok(values) => answer["values"] = values,
        Err(error) => answer["error"] = error.text().into(),
    }
    Ok(answer)
}

/// The ids of a key's replicas, in order of preference. `None` before the ring is sealed.
fn replicas(server: &Server, keyspace: &str, key: &[u8]) -> Option<Vec<String>> {
    let view = server.node.view();
    let (ring, copies) = (view.state.as_ref()?.ring.as_ref()?, view.keyspace(keyspace)?.replicas);
    let nodes = ring.preference_list(ring.partition_of(Token::of_key(key)));
    Some(nodes.take(copies.into()).map(|node| node.to_string()).collect())
}

/// The values as they are shown. A writer may replace the pages of a collection after its header was read, so
/// an error counts only if the header is still the same.
async fn values(keyspace: &Arc<dyn Keyspace>, key: &[u8]) -> Result<Value, ErrorReply> {
    let mut failed = Vec::new();
    for _ in 0..TRIES {
        let siblings = siblings(keyspace, key).await?;
        // The pages of a collection may be on other nodes.
        let show = || siblings.iter().map(|stored| shown(keyspace, key, stored)).collect();
        let result = HTTP_THREADS.run(show).await;
        let headers = Vec::from_iter(siblings.into_iter().map(|stored| stored.value));
        match result {
            Err(_) if headers != failed => failed = headers,
            result => return result,
        }
    }
    Err(ErrorReply::CONTENDED)
}

/// Reads the values of a key, the newest first.
async fn siblings(keyspace: &Arc<dyn Keyspace>, key: &[u8]) -> Result<Vec<StoredValue>, ErrorReply> {
    let Some(requester) = Replicated::requester(&**keyspace) else {
        return read(keyspace.clone(), key.to_vec()).await.map(Vec::from_iter);
    };
    let (mut versions, _) =
        found(requester.keyspace.get(requester.id()?, key.into(), requester.levels.read).await)?;
    versions.sort_by_key(|version| std::cmp::Reverse(version.dot.age()));
    Ok(versions
        .into_iter()
        .map(|version| StoredValue { value: version.value, expires_at: version.expires_at })
        .collect())
}

/// A value as rows of words. A string is one word, and its `length` counts bytes.
fn shown(keyspace: &Arc<dyn Keyspace>, key: &[u8], stored: &StoredValue) -> Result<Value, ErrorReply> {
    let (mut rows, mut bytes) = (Vec::new(), 0);
    let mut add = |words: &[&[u8]]| {
        rows.push(Vec::from_iter(words.iter().map_while(|word| {
            let room = SHOWN_BYTES.checked_sub(bytes)?;
            bytes += word.len().max(1);
            Some(text(beginning(word, room)))
        })));
        bytes < SHOWN_BYTES && rows.len() < SHOWN_ELEMENTS
    };
    let (kind, length) = if is_collection(&stored.value) {
        Export::new(keyspace.clone()).elements(key, &stored.value, &mut add)?
    } else {
        add(&[&stored.value]);
        ("string", stored.value.len())
    };
    let is_cut = bytes > SHOWN_BYTES || kind != "string" && rows.len() < length;
    Ok(
        json!({ "type": kind, "length": length, "expires_at": stored.expires_at, "rows": rows, "cut": is_cut }),
    )
}

/// At most `len` bytes from the beginning of `word`. It is not cut within a character of UTF-8.
fn beginning(word: &[u8], len: usize) -> &[u8] {
    let Some(most) = word.get(..len).filter(|most| most.len() < word.len()) else { return word };
    let is_within_character = |at: &usize| word[*at] & 0xc0 == 0x80;
    let start = (len.saturating_sub(3)..=len).rev().find(|at| !is_within_character(at));
    start.map_or(most, |start| &word[..start])
}

/// Writes control characters, and bytes that are not UTF-8, as `\xNN`. So it writes a backslash before an
/// `x`, which would look like that.
fn text(bytes: &[u8]) -> String {
    let escaped = |bytes: &[u8]| bytes.iter().map(|byte| format!("\\x{byte:02x}")).collect::<String>();
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        for (at, letter) in chunk.valid().char_indices() {
            let looks_escaped = chunk.valid()[at..].starts_with("\\x");
            if looks_escaped || letter.is_control() && !matches!(letter, '\n' | '\t') {
                text += &escaped(letter.to_string().as_bytes())
            } else {
                text.push(letter)
            }
        }
        text += &escaped(chunk.invalid());
    }
    text
}
