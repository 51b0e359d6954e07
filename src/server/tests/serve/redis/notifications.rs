//! [`Listeners`]: compares the keyspace notifications of the two servers.

use super::answers::{Connection, parts, show};
use super::forms::content;
use super::pair::{Pair, words};
use super::server::Redis;
use crate::process::Server;

/// A subscriber to all events of Redis, and one of Esker.
pub(super) struct Listeners([Connection; 2]);

impl Listeners {
    pub(super) fn new(redis: &Redis, esker: &Server) -> Listeners {
        Listeners([redis.connect(), Connection::tcp(esker.resp)].map(|mut server| {
            server.ask(&words("psubscribe __keyevent@*"));
            server
        }))
    }

    /// Compares the events since the last call. Returns a description if they differ.
    pub(super) fn compare(&mut self, pair: &mut Pair) -> Option<String> {
        pair.connections(0).into_iter().for_each(|server| _ = server.ask(&words("publish __keyevent@ end")));
        let [redis, esker] = self.0.each_mut().map(events);
        (redis != esker).then(|| {
            format!("events\n  redis  {}\n  esker  {}", show(redis.as_bytes()), show(esker.as_bytes()))
        })
    }
}

fn events(listener: &mut Connection) -> String {
    let describe = |message: &Vec<u8>| {
        let [channel, key] =
            [2, 3].map(|at| String::from_utf8_lossy(content(parts(message)[at])).into_owned());
        format!("{} {key}; ", channel.trim_start_matches("__keyevent@").replace("__:", " "))
    };
    let events: Vec<_> = listener.replies_before(b"end").iter().map(describe).collect();
    // `SET` does not read its key, so Esker does not know whether it is new.
    let is_set_next = |at: usize| events.get(at + 1) == Some(&events[at].replace(" new ", " set "));
    (0..events.len())
        .filter(|at| !(events[*at].contains(" new ") && is_set_next(*at)))
        .map(|at| &*events[at])
        .collect()
}
