//! Random messages from a seed, and the body of the fuzz target `peer_message`. Used by the tests of this
//! module, by the fuzzer's seeds, and by tests of transports.

use super::frame::{CHECKSUM_LEN, seal};
use super::{MalformedMessage, decode, encode};
use crate::Random;
use crate::causality::{
    Actor, Body, ConflictMode, Content, Context, Dot, Period, PeriodReport, Purpose, Shift, Sibling,
    SiblingSet, Unseen, VectorClock,
};
use crate::consensus::Ballot;
use crate::id::NodeId;
use crate::membership::{
    self, ClockNote, CopyProgress, Echo, Entry, Gossip, MemberInfo, Note, Status, Suspicion,
};
use crate::message::{
    EarlyPromise, Envelope, JoinAnswer, JoinRefusal, Message, QuestionId, Refusal, WantedChange,
};
use crate::request::{AtomicKey, Condition, Level, Operation, Rejection, Request, Response, Version};
use crate::ring::{Ring, RingMember, Token};
use crate::state::{ClusterState, FormerMembers, MemberRecord, Resize};
use crate::store::{
    Change, CopiedLeaves, DigestRange, GapList, KeyDigest, KeyList, KeyspaceDefinition, KeyspaceId,
    LAST_DEPTH, Page, Proposed, Record, StoreFailure, Vote,
};
use esker::{Durability, Slice};
use std::sync::Arc;
use std::time::Duration;

/// The number of kinds of messages.
pub const KINDS: u64 = 37;

/// The number of a field that no release will use.
const UNUSED_NUMBER: u32 = 9999;

/// The body of the fuzz target. Calls [`hold`] with the input as it is, and again with a correct checksum,
/// which a fuzzer would not find.
///
/// # Panics
/// If [`hold`] does.
pub fn fuzz_message(bytes: &[u8]) {
    let _ = hold(bytes);
    if let Some((covered, _)) = bytes.split_last_chunk::<CHECKSUM_LEN>() {
        let mut sealed = covered.to_vec();
        seal(&mut sealed, 0);
        let _ = hold(&sealed);
    }
}

/// Decodes `bytes`, and checks that the message survives being sent on.
///
/// # Errors
/// If the bytes are not a message.
///
/// # Panics
/// If the message changes when it is encoded and decoded again.
pub fn hold(bytes: &[u8]) -> Result<Envelope, MalformedMessage> {
    let envelope = decode(bytes)?;
    let mut written = Vec::new();
    encode(&envelope, &mut written);
    assert_eq!(decode(&written).as_ref(), Ok(&envelope), "it is not read as it was written");
    Ok(envelope)
}

/// Adds a field that no release knows to an encoded message, as a later release may.
pub fn add_unknown_field(frame: &mut Vec<u8>) {
    frame.truncate(frame.len() - CHECKSUM_LEN);
    prost::encoding::string::encode(UNUSED_NUMBER, &"from a later release".to_owned(), frame);
    seal(frame, 0);
}

/// Encodes a message of a kind that no release knows.
pub fn unknown_message() -> Vec<u8> {
    let mut frame = Vec::new();
    prost::encoding::bytes::encode(UNUSED_NUMBER, &Vec::new(), &mut frame);
    seal(&mut frame, 0);
    frame
}

/// Generates a random cluster state from `seed`.
pub fn cluster_state(seed: u64) -> ClusterState {
    Maker(Random::new(seed)).state()
}

/// Generates a random message from `seed`. `kind` selects the type of message, and must be below [`KINDS`].
pub fn envelope(kind: u64, seed: u64) -> Envelope {
    let mut maker = Maker(Random::new(seed.wrapping_mul(KINDS).wrapping_add(kind)));
    Envelope {
        sent_millis: maker.number(),
        cluster: maker.wide(),
        from: maker.node(),
        reply_to: maker.text().into(),
        message: maker.message(kind),
    }
}

/// Generates random values of all sizes.
struct Maker(Random);

impl Maker {
    fn below(&mut self, n: usize) -> usize {
        self.0.below(n as u64) as usize
    }

    fn yes(&mut self) -> bool {
        self.0.chance(500)
    }

    fn option<T>(&mut self, make: impl FnOnce(&mut Maker) -> T) -> Option<T> {
        self.yes().then(|| make(self))
    }

    fn list<T>(&mut self, below: usize, mut make: impl FnMut(&mut Maker) -> T) -> Vec<T> {
        (0..self.below(below)).map(|_| make(self)).collect()
    }

    /// A random number with a random length in bits.
    fn number(&mut self) -> u64 {
        let bits = self.0.below(65) as u32;
        self.0.next_u64().checked_shr(64 - bits).unwrap_or(0)
    }

    fn small(&mut self) -> u32 {
        (self.number() >> 32) as u32
    }

    fn wide(&mut self) -> u128 {
        u128::from(self.number()) << 64 | u128::from(self.number())
    }

    fn node(&mut self) -> NodeId {
        NodeId(self.number())
    }

    fn bytes(&mut self, below: usize) -> Vec<u8> {
        self.list(below, |maker| maker.0.next_u64() as u8)
    }

    fn key(&mut self) -> Slice {
        self.bytes(24).into()
    }

    fn value(&mut self) -> Slice {
        let below = if self.0.chance(100) { 300 } else { 20 };
        self.bytes(below).into()
    }

    fn text(&mut self) -> String {
        let letters = ['a', 'z', '0', ':', '.', '\u{e4}', '\u{4e2d}', '\u{1f980}'];
        self.list(12, |maker| letters[maker.below(letters.len())]).into_iter().collect()
    }

    fn durability(&mut self) -> Durability {
        if self.yes() { Durability::Synced } else { Durability::Buffered }
    }

    fn keyspace(&mut self) -> KeyspaceId {
        KeyspaceId(self.small())
    }

    /// A dot of one of a few actors, so that many dots share their actor.
    fn dot(&mut self) -> Dot {
        Dot {
            actor: Actor(self.0.below(6).wrapping_mul(0x0123_4567_89ab_cdef)),
            counter: self.number().max(1),
        }
    }

    fn clock(&mut self) -> VectorClock {
        self.list(6, Maker::dot).into_iter().collect()
    }

    fn context(&mut self) -> Context {
        let clock = self.clock();
        let below = clock.entries().iter().map(|dot| Dot { counter: dot.counter.div_ceil(2), ..*dot });
        let exceptions = below.filter(|_| self.below(2) == 0).collect();
        let purpose = [Purpose::Update, Purpose::Rewrite, Purpose::Overwrite][self.below(3)];
        Context::new(clock, exceptions).with_purpose(purpose)
    }

    fn sibling(&mut self) -> Sibling {
        let dot = self.dot();
        match self.below(3) {
            0 => Sibling::tombstone(dot),
            1 => {
                let content =
                    Content::Value { hash: self.number(), len: self.small() >> 7, body: Body::Elsewhere };
                Sibling {
                    dot,
                    content,
                    expires_at: self.option(Maker::number),
                    origin: self.option(Maker::dot),
                }
            }
            _ => Sibling::value(dot, self.value(), self.option(Maker::number)),
        }
    }

    fn set(&mut self) -> SiblingSet {
        SiblingSet::from_parts(self.clock(), self.list(5, Maker::sibling))
    }

    fn version(&mut self) -> Version {
        Version { value: self.value(), dot: self.dot(), expires_at: self.option(Maker::number) }
    }

    fn outcome<T>(&mut self, make: impl FnOnce(&mut Maker) -> T) -> Result<T, Refusal> {
        if self.0.chance(600) {
            return Ok(make(self));
        }
        Err(match self.below(6) {
            0 => Refusal::NotReady,
            1 => Refusal::NotReplica,
            2 => Refusal::Overloaded,
            _ => Refusal::Store(self.failure()),
        })
    }

    fn failure(&mut self) -> StoreFailure {
        match self.below(9) {
            0 => StoreFailure::Unreadable(self.text()),
            1 => StoreFailure::ReadOnly(self.text()),
            2 => StoreFailure::TooManySiblings { siblings: self.small() as usize },
            3 => StoreFailure::ClockTooFarAhead { lead_millis: self.number() },
            4 => StoreFailure::NoSuchKeyspace(self.keyspace()),
            5 => StoreFailure::TooLong(self.text()),
            6 => StoreFailure::BehindContext { missing: self.dot() },
            7 if self.yes() => StoreFailure::Outvoted(Ballot(self.number())),
            7 => StoreFailure::Busy(self.text()),
            _ => StoreFailure::Engine(self.text()),
        }
    }

    fn message(&mut self, kind: u64) -> Message {
        let question = QuestionId(self.number());
        match kind {
            0 => Message::Gossip(Box::new(self.gossip())),
            1 => Message::Join(Box::new(self.info())),
            2 => Message::Joined(if self.yes() {
                Ok(Box::new(self.join_answer()))
            } else {
                Err(JoinRefusal { why: self.text(), may_pass: self.yes() })
            }),
            3 => Message::SealWanted,
            4 => Message::State(Box::new(self.state())),
            5 => Message::StateKept { epoch: self.number() },
            6 if self.yes() => Message::StateRefused(Box::new(self.state())),
            6 => Message::StateWanted,
            7 => Message::Read { question, keyspace: self.keyspace(), key: self.key(), bodies: self.yes() },
            8 => Message::ReadAnswer { question, result: self.outcome(Maker::set) },
            9 => Message::Write {
                question,
                keyspace: self.keyspace(),
                key: self.key(),
                set: self.set(),
                durability: self.durability(),
                stands_in_for: self.option(Maker::node),
                heals: self.yes(),
                wants_report: self.yes(),
            },
            32 => {
                let unseen = self.option(|maker| Unseen { clock: maker.clock(), is_overtaken: maker.yes() });
                Message::WriteReport { question, ready: self.yes(), unseen }
            }
            10 => Message::WriteAnswer { question, result: self.outcome(|_| ()) },
            11 => Message::Forward { question, life: self.number(), request: Box::new(self.request()) },
            12 => Message::ForwardAnswer { question, response: self.response() },
            13 => Message::Page {
                question,
                keyspace: self.keyspace(),
                from: self.bytes(30),
                records: self.small(),
                bodies: self.yes(),
                replica: self.option(Maker::node),
            },
            14 => Message::SealProbe { probe: self.number() },
            15 => Message::NotSealed { probe: self.number() },
            17 => Message::Known { question, keyspace: self.keyspace() },
            18 => Message::Clear { question, keyspace: self.keyspace(), clock: self.clock() },
            19 => {
                let ranges = self.list(5, |maker| {
                    let depth = maker.below(LAST_DEPTH as usize + 1) as u8;
                    DigestRange { depth, index: maker.below(1 << (4 * depth)) as u16 }
                });
                let (keyspace, settled) = (self.keyspace(), Period(self.small()));
                Message::Compare { question, keyspace, ranges, settled }
            }
            20 => {
                let parts = |maker: &mut Maker| std::array::from_fn(|_| maker.number());
                Message::CompareAnswer { question, result: self.outcome(|maker| maker.list(5, parts)) }
            }
            21 => Message::ListKeys {
                question,
                keyspace: self.keyspace(),
                leaves: self.list(5, |maker| maker.small() as u16),
                from: Token(self.number()),
            },
            26 => {
                let leaves = self.list(5, |maker| CopiedLeaves {
                    leaves: maker.small()..maker.small(),
                    digest: maker.number(),
                });
                let (keyspace, from, records) = (self.keyspace(), self.bytes(30), self.small());
                Message::CopyLeaves { question, keyspace, leaves, from, records }
            }
            23 => Message::Claim { epoch: self.number(), state: self.option(Maker::state).map(Box::new) },
            24 => Message::ClaimAnswer {
                epoch: self.number(),
                granted: self.yes(),
                promised: self.number(),
                state: Box::new(self.state()),
            },
            25 => Message::Wanted(self.wanted()),
            27 => {
                Message::Vote { question, keyspace: self.keyspace(), epoch: self.number(), vote: self.vote() }
            }
            28 => Message::PromiseWanted { question },
            29 => Message::Promised { question, ballot: Ballot(self.number()) },
            30 => Message::EarlyPromise(EarlyPromise {
                quoted: question,
                keyspace: self.keyspace(),
                epoch: self.number(),
                ballot: Ballot(self.number()),
                records: self.page().records,
            }),
            31 => Message::Notice { why: self.text() },
            33 => Message::ListGaps { question, keyspace: self.keyspace(), leaves: self.leaves() },
            34 => Message::GapList { question, result: self.outcome(Maker::gap_list) },
            35 => Message::TimeProbe { probe: self.number() },
            36 => Message::TimeAnswer { probe: self.number() },
            22 => Message::KeyList { question, result: self.outcome(Maker::key_list) },
            _ => Message::PageAnswer { question, ready: self.yes(), result: self.outcome(Maker::page) },
        }
    }

    fn vote(&mut self) -> Vote {
        let ballot = Ballot(self.number());
        if self.yes() {
            Vote::Prepare { ballot: self.yes().then_some(ballot), keys: self.list(3, Maker::key) }
        } else {
            Vote::Accept {
                ballot,
                writes: self.list(3, |maker| Proposed {
                    key: maker.key(),
                    change: maker.change(),
                    origin: maker.option(Maker::dot),
                }),
                expected: None,
            }
        }
    }

    fn change(&mut self) -> Change {
        let put = self
            .option(|maker| Change::Put { value: maker.value(), expires_at: maker.option(Maker::number) });
        put.unwrap_or(Change::Delete)
    }

    fn atomic_key(&mut self) -> AtomicKey {
        let condition =
            self.option(|maker| maker.option(Maker::dot)).map_or(Condition::Any, Condition::Holds);
        AtomicKey { key: self.key(), condition, change: self.option(Maker::change) }
    }

    fn wanted(&mut self) -> WantedChange {
        match self.below(5) {
            0 => WantedChange::DefineKeyspace {
                name: self.text(),
                mode: if self.yes() { ConflictMode::Causal } else { ConflictMode::LastWriteWins },
                replicas: self.small() as u8,
            },
            1 => WantedChange::Forget(self.node()),
            2 => WantedChange::AllowMove(self.node()),
            3 => WantedChange::Replace { member: self.node(), address: self.text() },
            _ => WantedChange::ChangeKeyspace {
                name: self.text(),
                mode: if self.yes() { Some(ConflictMode::LastWriteWins) } else { None },
                replicas: if self.yes() { Some(3) } else { None },
            },
        }
    }

    fn key_list(&mut self) -> KeyList {
        let key = |maker: &mut Maker| KeyDigest {
            token: Token(maker.number()),
            digest: maker.number(),
            newest: maker.number(),
            oldest: maker.number(),
        };
        KeyList { keys: self.list(5, key), next: self.option(|maker| Token(maker.number())) }
    }

    fn leaves(&mut self) -> Vec<u16> {
        self.list(5, |maker| maker.small() as u16)
    }

    fn gap_list(&mut self) -> GapList {
        GapList { gaps: self.leaves(), next: self.option(|maker| maker.small() as u16) }
    }

    fn page(&mut self) -> Page {
        Page {
            records: self.list(4, |maker| Record { key: maker.key(), set: maker.set() }),
            unreadable: self.list(3, Maker::key),
            gap: self.yes(),
            gap_leaves: self.leaves(),
            next: self.option(|maker| maker.bytes(30)),
            lone: self.number(),
        }
    }

    fn level(&mut self) -> Level {
        let named = [
            Level::Any,
            Level::One,
            Level::Two,
            Level::Three,
            Level::Quorum,
            Level::All,
            Level::LocalOne,
            Level::LocalQuorum,
            Level::EachQuorum,
        ];
        let at = self.below(named.len() + 1);
        named.get(at).copied().unwrap_or_else(|| Level::Count(self.small() as u8))
    }

    fn request(&mut self) -> Request {
        let operation = match self.below(5) {
            0 => Operation::Get { key: self.key(), context: self.option(Maker::context) },
            1 => Operation::Scan { from: self.bytes(30), limit: self.small() as usize, values: self.yes() },
            4 => Operation::Clear,
            3 => Operation::Atomic { keys: self.list(3, Maker::atomic_key), losses: self.small() as u8 },
            _ => Operation::Write {
                key: self.key(),
                change: self.change(),
                context: self.option(Maker::context),
            },
        };
        Request {
            keyspace: self.keyspace(),
            operation,
            level: self.level(),
            sloppy: self.yes(),
            durability: self.durability(),
            timeout: Duration::from_nanos(self.number()),
        }
    }

    fn response(&mut self) -> Response {
        match self.below(5) {
            0 => Response::Found {
                versions: self.list(4, Maker::version),
                context: self.context(),
                replied: self.small(),
            },
            1 => Response::Written { context: self.context(), acks: self.small(), fallbacks: self.small() },
            2 => Response::Scanned {
                pairs: self.list(4, |maker| (maker.key(), maker.list(3, Maker::version))),
                next: self.option(|maker| maker.bytes(30)),
            },
            3 => Response::Rejected(self.rejection()),
            _ => Response::Unknown { acks: self.small(), why: self.text() },
        }
    }

    fn rejection(&mut self) -> Rejection {
        let (have, need) = (self.small(), self.small());
        match self.below(7) {
            0 => Rejection::Unavailable { have, need, why: self.text() },
            1 => Rejection::Timeout { have, need },
            2 => Rejection::Overloaded,
            3 => Rejection::PairTooLarge { bytes: have as usize, limit: need as usize },
            4 if self.yes() => Rejection::Conflict,
            4 => Rejection::TooManySiblings { siblings: have },
            5 => Rejection::Invalid(self.text()),
            _ => Rejection::NotReady(self.text()),
        }
    }

    fn info(&mut self) -> MemberInfo {
        MemberInfo {
            id: self.node(),
            generation: self.number(),
            incarnation: self.number(),
            peer: self.text(),
            resp: self.text(),
            http: self.text(),
            zone: self.text(),
            dc: self.text(),
            weight: self.small(),
            status: Status {
                ready: self.yes(),
                writable: self.yes(),
                sealed: self.yes(),
                ring_epoch: self.number(),
                ring_digest: self.number(),
                hints_waiting: self.number(),
            },
            wall_ms: self.number(),
        }
    }

    fn gossip(&mut self) -> Gossip {
        Gossip {
            cluster: self.wide(),
            answer: self.yes(),
            from: self.entry(),
            members: self.list(4, Maker::entry),
            suspicions: self.list(4, |maker| Suspicion {
                suspect: maker.node(),
                version: (maker.number(), maker.number()),
                observers: maker.list(4, Maker::node),
            }),
            marks: self.list(4, |maker| (maker.node(), maker.number())),
            note: self.note(),
            clocks: self.clock_note(),
            clear_digest: self.number(),
        }
    }

    fn period(&mut self) -> Period {
        Period(self.small())
    }

    fn note(&mut self) -> Note {
        let votes = [membership::Vote::Lost, membership::Vote::Promised, membership::Vote::Follows];
        Note {
            empty: self.yes(),
            periods: PeriodReport {
                prepared: self.period(),
                verified: self.period(),
                settled: self.period(),
                lone: self.number(),
            },
            leaves: self.yes(),
            drained: self.yes(),
            compared: self.number(),
            vote: votes[self.below(votes.len())],
            copying: self.option(|maker| CopyProgress {
                per_mille: maker.below(1001) as u16,
                seconds_left: maker.option(Maker::small),
            }),
            copy_rate: self.number(),
            awaits_loss: self.yes(),
            keyspaces_decided: self.yes(),
            delays_clients: self.yes(),
            vote_millis: self.number(),
            announced: self.number(),
            steps: self.number(),
            room_bytes: Some(self.number()).filter(|bytes| bytes % 2 == 0),
        }
    }

    fn clock_note(&mut self) -> ClockNote {
        ClockNote {
            shift: Shift { since: self.period(), periods: self.small() },
            floor_millis: self.number(),
            monotonic_millis: self.number(),
            agreed_millis: self.option(Maker::number),
            echo: self.option(|maker| Echo { monotonic_millis: maker.number(), wall_millis: maker.number() }),
        }
    }

    fn entry(&mut self) -> Entry {
        let silent = Duration::from_nanos(self.number());
        Entry { info: Arc::new(self.info()), heartbeat: self.number(), silent }
    }

    fn join_answer(&mut self) -> JoinAnswer {
        JoinAnswer { you: self.node(), generation: self.number(), state: self.state() }
    }

    fn state(&mut self) -> ClusterState {
        let mut members = self.list(5, |maker| MemberRecord {
            id: maker.node(),
            peer_address: maker.text(),
            weight: maker.small(),
            zone: maker.text(),
            dc: maker.text(),
        });
        members.sort_by_key(|member| member.id);
        members.dedup_by_key(|member| member.id);
        let mut keyspaces = self.list(4, |maker| KeyspaceDefinition {
            id: maker.keyspace(),
            name: maker.text(),
            mode: if maker.yes() { ConflictMode::Causal } else { ConflictMode::LastWriteWins },
            replicas: maker.small() as u8,
        });
        keyspaces.sort_by_key(|definition| definition.id);
        keyspaces.dedup_by_key(|definition| definition.id);
        let ring = if self.yes() { placed(&members) } else { None };
        let other_ring = if self.yes() { ring.clone() } else { None };
        let keyspace = keyspaces.first().map(|definition| definition.id).filter(|_| self.yes());
        let resize = keyspace.map(|keyspace| Resize {
            keyspace,
            other_replicas: self.small() as u8,
            is_copying: self.yes(),
            next_mode: self.yes().then_some(ConflictMode::Linearizable),
        });
        ClusterState {
            former: FormerMembers {
                since: self.number(),
                left: vec![self.node()],
                forgotten: vec![self.node()],
            },
            cluster: self.wide(),
            founder: self.node(),
            epoch: self.number(),
            replicas: self.small() as u8,
            partitions: self.small(),
            ring,
            other_ring,
            resize,
            members,
            keyspaces,
        }
    }
}

/// A small ring with these members; `None` if there are none.
fn placed(members: &[MemberRecord]) -> Option<Ring> {
    let members: Vec<RingMember> = members
        .iter()
        .map(|member| RingMember {
            id: member.id,
            weight: member.weight.max(1),
            zone: member.zone.clone(),
            dc: member.dc.clone(),
        })
        .collect();
    Ring::place(8, 3, &members, None).ok()
}
