//! [`SessionToken`]: read-your-writes and monotonic reads at weak levels, through any node.

use super::{Level, Operation, Request, Response};
use crate::causality::{Actor, Context, Dot, VectorClock};
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A token with this many writes accepts no new keys. Its text is then 3 KiB long.
const FULL: usize = 64;

/// The size limit of a token. It is generous, because the clocks in a full token can still grow.
const MAX_TEXT: usize = 256 << 10;

/// The number of hexadecimal digits per number in a token's text.
const DIGITS: usize = 16;

/// Records the writes that a client has recently made or read. A read with the token returns nothing older,
/// at any level.
///
/// The token names the writes of about 64 keys, and forgets a write once all replicas have it, after some
/// minutes. Further keys are read and written at QUORUM. Linearizable keyspaces need no token.
///
/// Its text consists of hexadecimal numbers of 16 digits: a checksum, `quorum_until`, and for each write a
/// hash of its key, its actor and its counter. The text of a new token is `0`.
///
/// ```
/// use esker_cluster::request::SessionToken;
///
/// assert_eq!("0".parse(), Ok(SessionToken::default()));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionToken {
    /// The session's writes that some replica may still lack, indexed by a hash of their key.
    seen: BTreeMap<u64, VectorClock>,
    /// The highest counter among the writes that did not fit into `seen`, or 0. A quorum has these writes.
    /// New keys use a quorum until this counter is settled.
    quorum_until: u64,
}

/// A token whose request is under way.
#[derive(Debug)]
pub struct PendingToken {
    token: SessionToken,
    key: Option<u64>,
}

impl SessionToken {
    /// Changes a get or a write so that it keeps the guarantees of the session. Other requests stay as they
    /// are.
    pub fn apply(self, request: &mut Request) -> PendingToken {
        let (Operation::Get { key, .. } | Operation::Write { key, .. }) = &request.operation else {
            return self.unused();
        };
        let key = xxh3_64_with_seed(key, request.keyspace.0.into());
        if !self.has_room_for(key) {
            request.level = with_majority(request.level);
        }
        // Reads do not ask fallbacks, so each write must reach a replica.
        request.sloppy = false;
        if request.level == Level::Any {
            request.level = Level::One;
        }
        match (&mut request.operation, self.seen.get(&key).cloned()) {
            (Operation::Get { context, .. }, Some(mut least)) => {
                context.iter().for_each(|context| least.join(context.clock()));
                *context = Some(Context::from(least));
            }
            // The write must replace the earlier ones of the session, even at a replica that lacks them.
            (Operation::Write { context: context @ None, .. }, Some(seen)) => {
                *context = Some(Context::from(seen))
            }
            _ => {}
        }
        PendingToken { token: self, key: Some(key) }
    }

    /// Passes the token through unchanged, for a request that does not use it.
    pub fn unused(self) -> PendingToken {
        PendingToken { token: self, key: None }
    }

    /// Whether the token can record the writes of this key. After an overflow it accepts no new key, because
    /// the session may already have used that key without recording it.
    fn has_room_for(&self, key: u64) -> bool {
        let writes = || self.seen.values().map(VectorClock::len).sum::<usize>();
        self.seen.contains_key(&key) || self.quorum_until == 0 && writes() < FULL
    }
}

impl PendingToken {
    /// The token for the client's next request.
    pub fn after(self, response: &Response) -> SessionToken {
        let PendingToken { mut token, key } = self;
        let (Some(key), Response::Found { context, .. } | Response::Written { context, .. }) =
            (key, response)
        else {
            return token;
        };
        let (clock, settled) = (context.clock(), context.clock().watermark());
        if token.has_room_for(key) {
            token.seen.entry(key).or_default().join(clock)
        } else {
            token.quorum_until = token.quorum_until.max(clock.max_counter())
        }
        token.seen.retain(|_, clock| {
            clock.drop_up_to(settled);
            !clock.is_empty()
        });
        if token.quorum_until <= settled {
            token.quorum_until = 0;
        }
        token
    }
}

/// Raises `level` so that it needs at least a majority of the replicas.
fn with_majority(level: Level) -> Level {
    match level {
        Level::All | Level::Three | Level::Count(3..) => Level::All,
        Level::LocalQuorum | Level::EachQuorum => Level::EachQuorum,
        _ => Level::Quorum,
    }
}

fn checksum(numbers: &[u64]) -> u64 {
    numbers.iter().fold(0, |sum, number| xxh3_64_with_seed(&number.to_le_bytes(), sum))
}

impl fmt::Display for SessionToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == SessionToken::default() {
            return f.write_str("0");
        }
        let mut numbers = vec![self.quorum_until];
        for (key, clock) in &self.seen {
            numbers.extend(clock.entries().iter().flat_map(|dot| [*key, dot.actor.0, dot.counter]));
        }
        [checksum(&numbers)].iter().chain(&numbers).try_for_each(|number| write!(f, "{number:0DIGITS$x}"))
    }
}

impl FromStr for SessionToken {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<SessionToken, &'static str> {
        const MALFORMED: &str =
            "this is no session token: begin with 0, and then send the token of the last answer";
        let text = text.trim();
        if text.is_empty() || text == "0" {
            return Ok(SessionToken::default());
        }
        if text.len() > MAX_TEXT {
            return Err(MALFORMED);
        }
        let number = |at| u64::from_str_radix(text.get(at..at + DIGITS)?, 16).ok();
        let numbers: Vec<u64> =
            (0..text.len()).step_by(DIGITS).map(number).collect::<Option<_>>().ok_or(MALFORMED)?;
        let [sum, quorum_until, writes @ ..] = &numbers[..] else { return Err(MALFORMED) };
        if *sum != checksum(&numbers[1..]) {
            return Err(MALFORMED);
        }
        let mut token = SessionToken { quorum_until: *quorum_until, ..SessionToken::default() };
        for &[key, actor, counter] in writes.as_chunks().0 {
            token.seen.entry(key).or_default().insert(Dot { actor: Actor(actor), counter });
        }
        Ok(token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::KeyspaceId;
    use esker::{Durability, Slice};
    use std::time::Duration;

    /// Simulates a read of `key` at ONE that finds the write `counter`. Returns the level that the session
    /// used, and the minimum counter that the read demanded.
    fn read(token: &mut SessionToken, key: u64, counter: u64, watermark: u64) -> (Level, u64) {
        let operation = Operation::Get { key: Slice::copy_from(&key.to_le_bytes()), context: None };
        let (durability, timeout) = (Durability::Synced, Duration::from_secs(1));
        let mut request = Request {
            keyspace: KeyspaceId(1),
            operation,
            level: Level::One,
            sloppy: false,
            durability,
            timeout,
        };
        let pending = token.to_string().parse::<SessionToken>().unwrap().apply(&mut request);
        let mut clock = VectorClock::from_iter([Dot { actor: Actor(7), counter }]);
        clock.raise_watermark(watermark);
        *token = pending.after(&Response::Found { versions: Vec::new(), context: clock.into(), replied: 1 });
        let Operation::Get { context, .. } = request.operation else { unreachable!() };
        (request.level, context.map_or(0, |context| context.clock().max_counter()))
    }

    #[test]
    fn a_full_token_uses_quorums_until_its_writes_are_settled() {
        let mut token = SessionToken::default();
        for key in 0..FULL as u64 {
            assert_eq!(read(&mut token, key, 100 + key, 0), (Level::One, 0));
        }
        assert_eq!(read(&mut token, 1000, 500, 0), (Level::Quorum, 0));
        assert_eq!(read(&mut token, 3, 103, 400), (Level::One, 103));
        assert_eq!(read(&mut token, 1000, 500, 600), (Level::Quorum, 0));
        assert_eq!(token.to_string(), "0");
    }

    #[test]
    fn a_token_that_was_cut_is_refused() {
        let mut token = SessionToken::default();
        read(&mut token, 1, 100, 0);
        let text = token.to_string();
        assert!((2..text.len()).all(|len| text[..len].parse::<SessionToken>().is_err()));
        assert_eq!(text.to_uppercase().parse(), Ok(token));
    }
}
