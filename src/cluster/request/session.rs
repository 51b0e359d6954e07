//! [`SessionToken`]: read-your-writes and monotonic reads at weak levels, through any node.

use super::{Level, Operation, Request, Response};
use crate::causality::{Actor, Context, Dot, Purpose, VectorClock};
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A token with this many writes accepts no new keys. Its text is then 3 KiB long.
const FULL: usize = 64;

/// The keys of a full token still gain a write for each further coordinator. From this many writes on, their
/// requests use a quorum, so that the token can let go of them.
const CROWDED: usize = 96;

/// A token never grows beyond this many writes.
const MOST: usize = 128;

/// By default, gRPC clients refuse an answer whose headers have 8 KiB.
const _: () = assert!((2 + 3 * MOST) * DIGITS <= 7 << 10);

/// The longest text that is read. Earlier releases gave out tokens of this size.
const MAX_TEXT: usize = 256 << 10;

/// In the text, this actor stands for a key whose writes were too many. No write has it.
const TOO_MANY: u64 = 0;

/// The number of hexadecimal digits per number in a token's text.
const DIGITS: usize = 16;

/// Records the writes that a client has recently made or read. A read with the token returns nothing older,
/// at any level.
///
/// The token names the writes of about 64 keys, and forgets a write once all replicas have it, after some
/// minutes. Further keys are read and written at QUORUM, so the text stays below 7 KiB. Linearizable
/// keyspaces need no token.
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
    /// The keys whose writes did not fit into `seen`, although no quorum is known to have them. Each is read
    /// and written at ALL until this counter is settled.
    all_until: BTreeMap<u64, u64>,
}

/// A token whose request is under way.
#[derive(Debug)]
pub struct PendingToken {
    token: SessionToken,
    /// The hash of the request's key, and its level. `None` if the request does not use the token.
    asked: Option<(u64, Level)>,
}

impl SessionToken {
    /// Changes a get or a write so that it keeps the guarantees of the session. Other requests stay as they
    /// are.
    pub fn apply(self, request: &mut Request) -> PendingToken {
        let (Operation::Get { key, .. } | Operation::Write { key, .. }) = &request.operation else {
            return self.unused();
        };
        let key = xxh3_64_with_seed(key, request.keyspace.0.into());
        if self.all_until.contains_key(&key) {
            request.level = Level::All;
        } else if !self.has_room_for(key) || self.len() >= CROWDED {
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
                *context = Some(Context::from(seen).with_purpose(Purpose::Overwrite))
            }
            _ => {}
        }
        PendingToken { token: self, asked: Some((key, request.level)) }
    }

    /// Passes the token through unchanged, for a request that does not use it.
    pub fn unused(self) -> PendingToken {
        PendingToken { token: self, asked: None }
    }

    /// Whether the token can record the writes of this key. After an overflow it accepts no new key, because
    /// the session may already have used that key without recording it.
    fn has_room_for(&self, key: u64) -> bool {
        self.seen.contains_key(&key) || self.quorum_until == 0 && self.len() < FULL
    }

    /// The number of writes in the text.
    fn len(&self) -> usize {
        self.seen.values().map(VectorClock::len).sum::<usize>() + self.all_until.len()
    }

    /// Records the writes of `key` that a request at `level` has returned.
    fn record(&mut self, key: u64, clock: &VectorClock, level: Level) {
        if self.all_until.contains_key(&key) {
            // Every replica has them.
            return;
        }
        if !self.has_room_for(key) {
            self.quorum_until = self.quorum_until.max(clock.max_counter());
            return;
        }
        let mut seen = self.seen.remove(&key).unwrap_or_default();
        let is_at_quorum = level == with_majority(level) && clock.covers_all(&seen);
        seen.join(clock);
        seen.drop_up_to(clock.watermark());
        if self.len() + seen.len() <= MOST {
            self.seen.insert(key, seen);
        } else if is_at_quorum {
            self.quorum_until = self.quorum_until.max(seen.max_counter());
        } else {
            self.all_until.insert(key, seen.max_counter());
        }
    }

    /// Forgets the writes up to the counter `settled`, which all replicas have.
    fn forget_settled(&mut self, settled: u64) {
        self.seen.retain(|_, clock| {
            clock.drop_up_to(settled);
            !clock.is_empty()
        });
        self.all_until.retain(|_, until| *until > settled);
        if self.quorum_until <= settled {
            self.quorum_until = 0;
        }
    }
}

impl PendingToken {
    /// The token for the client's next request.
    pub fn after(self, response: &Response) -> SessionToken {
        let PendingToken { mut token, asked } = self;
        if let Some((key, level)) = asked
            && let Response::Found { context, .. } | Response::Written { context, .. } = response
        {
            token.record(key, context.clock(), level);
            token.forget_settled(context.clock().watermark());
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
        numbers.extend(self.all_until.iter().flat_map(|(key, until)| [*key, TOO_MANY, *until]));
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
            if actor == TOO_MANY {
                token.all_until.insert(key, counter);
            } else {
                token.seen.entry(key).or_default().insert(Dot { actor: Actor(actor), counter });
            }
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
        let mut clock = VectorClock::from_iter([Dot { actor: Actor(7), counter }]);
        clock.raise_watermark(watermark);
        let (level, demanded) = read_clock(token, key, clock);
        (level, demanded.max_counter())
    }

    /// Like [`read`], for a read that finds all writes of `clock`.
    fn read_clock(token: &mut SessionToken, key: u64, clock: VectorClock) -> (Level, VectorClock) {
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
        *token = pending.after(&Response::Found { versions: Vec::new(), context: clock.into(), replied: 1 });
        let Operation::Get { context, .. } = request.operation else { unreachable!() };
        (request.level, context.unwrap_or_default().clock().clone())
    }

    /// A clock with one write of each of so many coordinators.
    fn clock_of(coordinators: u64) -> VectorClock {
        (1..=coordinators).map(|actor| Dot { actor: Actor(actor), counter: 100 }).collect()
    }

    #[test]
    fn keys_that_gain_coordinators_leave_the_token_only_through_a_quorum() {
        let mut token = SessionToken::default();
        let mut last_levels = [Level::One; FULL];
        for coordinators in 1..=5 {
            for (key, last_level) in (0..).zip(&mut last_levels) {
                let (level, demanded) = read_clock(&mut token, key, clock_of(coordinators));
                let is_recorded = demanded == clock_of(coordinators - 1);
                assert!(is_recorded || (*last_level, level) == (Level::Quorum, Level::Quorum), "key {key}");
                assert!(level != Level::All && token.to_string().len() < 7 << 10);
                *last_level = level;
            }
        }
    }

    #[test]
    fn a_key_with_too_many_writes_for_the_token_is_read_from_all_replicas() {
        let mut token = SessionToken::default();
        assert_eq!(read_clock(&mut token, 1, clock_of(255)).0, Level::One);
        assert!(token.to_string().len() < 100);
        assert_eq!(read(&mut token, 2, 50, 0), (Level::One, 0));
        assert_eq!(read(&mut token, 1, 100, 99), (Level::All, 0));
        assert_eq!(read(&mut token, 1, 100, 100), (Level::All, 0));
        assert_eq!(token.to_string(), "0");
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
