//! Random sequences of two clients that subscribe and publish.

use super::answers::{self, Connection, parts};
use super::pair::{Pair, describe, words};
use super::requests::{Request, expand};
use super::server::Redis;
use crate::process::Server;
use esker::layers::random::Random;

const STEPS: usize = 80;

/// `C` is a channel, and `P` a pattern.
pub(super) const SHAPES: &[&str] = &[
    "subscribe {C}*",
    "psubscribe {P}*",
    "ssubscribe {C}*",
    "unsubscribe {C}*",
    "punsubscribe {P}*",
    "sunsubscribe {C}*",
    "publish C {x|C}",
    "publish C {x|C}",
    "publish C {x|C}",
    "spublish C {x|C}",
    "pubsub {channels {P}?|numsub {C}*|numpat|shardchannels {P}?|shardnumsub {C}*}",
    "{ping {x}?|get C|lpush|bogus|reset|hello 4}",
];

const CHANNELS: &[&[u8]] = &[b"a", b"ab", b"b", b"\x00\r\n\xff", b"a*"];
const PATTERNS: &[&[u8]] = &[b"*", b"a*", b"?", b"[^a]*", b"a\\*", b"a"];

/// Runs the sequence of a seed. Returns a description of the first difference.
pub(super) fn sequence(redis: &Redis, esker: &Server, seed: u64) -> Result<(), String> {
    let (mut random, mut pair) = (Random::new(seed), Pair::new(redis, [esker; 2], seed % 2 == 1));
    let mut requests: Vec<_> = (0..STEPS).map(|_| (random.index(2), request(&mut random))).collect();
    // A server may notice a closed connection only after the next sequence has begun.
    requests.extend([0, 1].map(|client| (client, words("reset"))));
    let outcome = requests.iter().try_for_each(|(client, request)| play(&mut pair, *client, request));
    outcome.map_err(|difference| pair.report(seed, &difference))
}

fn request(random: &mut Random) -> Request {
    let (shape, mut request) = (random.pick(SHAPES), Request::new());
    expand(random, shape, &mut |random, word| {
        request.push(match word {
            "C" => random.pick(CHANNELS).to_vec(),
            "P" => random.pick(PATTERNS).to_vec(),
            word => word.into(),
        });
    });
    request
}

/// Sends a request, and compares what both clients then receive.
fn play(pair: &mut Pair, sender: usize, request: &Request) -> Result<(), String> {
    pair.note(sender, "", std::slice::from_ref(request));
    pair.connections(sender).into_iter().for_each(|server| server.send(std::slice::from_ref(request)));
    for client in [sender, 1 - sender] {
        let [redis, esker] = pair.connections(client);
        let expected = until_ping(redis);
        // A message may be on its way to the connection while that answers a `PING`.
        let mut received: Vec<_> = expected.iter().map(|_| esker.reply()).collect();
        received.extend(until_ping(esker));
        if comparable(request, &expected) != comparable(request, &received) {
            return Err(format!(
                "client {client}, {}",
                describe(request, &expected.concat(), &received.concat())
            ));
        }
    }
    Ok(())
}

/// Returns all that arrives before the reply to a `PING`.
fn until_ping(server: &mut Connection) -> Vec<Vec<u8>> {
    server.send(&[words("ping end")]);
    server.replies_before(b"end")
}

/// Redis promises no order of channels and patterns that the request does not name.
fn comparable<'a>(request: &Request, replies: &'a [Vec<u8>]) -> Vec<&'a [u8]> {
    let (name, mut all) = (answers::name(request), replies.iter().map(Vec::as_slice).collect::<Vec<_>>());
    if name.ends_with("unsubscribe") && request.len() == 1
        || name == "pubsub" && request[1].ends_with(b"channels")
    {
        all = replies.iter().flat_map(|reply| [vec![&reply[..2]], parts(reply)].concat()).collect();
        all.sort_unstable();
    } else if name.ends_with("publish") {
        all.sort_unstable();
    }
    all
}
