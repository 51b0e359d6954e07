//! Tests that engine options apply to both engine keyspaces of a replicated keyspace, and survive a restart.

use super::*;
use esker::KeyspaceOptions;
use esker::options::ByLevel;
use std::collections::BTreeMap;

fn said(store: &Store) -> Vec<String> {
    let names = ["causal.heads", "causal.bodies", "lww.heads"];
    names.map(|name| store.db().keyspace(name).unwrap().options().to_string()).to_vec()
}

#[test]
fn options_apply_to_existing_and_later_keyspaces() {
    let plain = || KeyspaceOptions::new().format(ByLevel::all("plain".to_owned()));
    let by_name = || BTreeMap::from([("causal".to_owned(), plain())]);
    for is_created_first in [false, true] {
        let env = SimEnv::new();
        let store = if is_created_first {
            open(&env, 1)
        } else {
            Store::open("node", config(&env), HERE, 1, NOW).unwrap()
        };
        store.set_keyspace_options(by_name()).unwrap();
        let keyspaces = definitions();
        store.execute(StoreOperation::KeepClusterState { bytes: b"state".to_vec(), keyspaces, gained: None });
        assert_eq!(said(&store), ["format plain", "format plain", ""]);
        store.db().clone().close().unwrap();
        drop(store);
        assert_eq!(said(&open(&env, 2)), ["format plain", "format plain", ""], "as recorded");
    }
}
