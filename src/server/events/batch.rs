//! A batch of events, as one node sends it to all others: `EventBatch` of `proto/peer.proto`.
//!
//! Protobuf merges messages that follow each other. So a batch grows by appending one that has one event.

use super::census::Step;
use super::channels::{Family, Wanted};
use crate::config::Classes;
use crate::proto::peer::{self as proto, Empty, EventBatch, count_step, event};
use bytes::Bytes;
use esker_redis::Event;
use prost::Message;

/// A sender ends a batch once it is this long, so a batch has a bounded number of events.
pub(super) const FULL_BYTES: usize = 64 << 10;

/// A value of `notify-keyspace-events`. The greatest one holds in the whole cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Setting {
    pub(super) set_at: u64,
    pub(super) classes: Classes,
}

/// What a node says about itself in each batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Stance {
    pub(super) wants_changes: bool,
    pub(super) sends_changes: bool,
    pub(super) takes_restore: bool,
    /// Whether it has the mark of a restore, also if another node takes the pairs.
    pub(super) has_mark: bool,
    pub(super) setting: Setting,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) cluster: u128,
    pub(super) sender: u64,
    pub(super) run: u64,
    pub(super) sequence: u64,
    pub(super) stance: Stance,
}

impl Header {
    /// Begins a batch.
    pub(super) fn encode(&self) -> Vec<u8> {
        let Stance { wants_changes, sends_changes, takes_restore, has_mark, setting } = self.stance;
        let header = proto::Header {
            cluster_high: (self.cluster >> 64) as u64,
            cluster_low: self.cluster as u64,
            sender: self.sender,
            run: self.run,
            sequence: self.sequence,
            wants_changes,
            sends_changes,
            takes_restore,
            has_mark,
            classes_set_at: setting.set_at,
            classes: setting.classes.0.into(),
        };
        EventBatch { header: Some(header), ..EventBatch::default() }.encode_to_vec()
    }

    fn unpack(header: proto::Header) -> Header {
        let proto::Header {
            sender,
            run,
            sequence,
            wants_changes,
            sends_changes,
            takes_restore,
            has_mark,
            ..
        } = header;
        let setting = Setting { set_at: header.classes_set_at, classes: Classes(header.classes as u16) };
        let stance = Stance { wants_changes, sends_changes, takes_restore, has_mark, setting };
        let cluster = u128::from(header.cluster_high) << 64 | u128::from(header.cluster_low);
        Header { cluster, sender, run, sequence, stance }
    }
}

/// Appends an event to a batch.
pub(super) fn append(out: &mut Vec<u8>, event: &Event) {
    let copy = |bytes: &[u8]| Bytes::copy_from_slice(bytes);
    let kind = match event {
        Event::Changed { database, key, class, name, expires_at } => event::Kind::Changed(event::Changed {
            database: *database as u32,
            key: copy(key),
            class: u32::from(*class),
            name: name.to_string(),
            expires_at: *expires_at,
        }),
        Event::Cleared { database } => event::Kind::Cleared(*database as u32),
        Event::Ready { database, key } => {
            event::Kind::Ready(event::Ready { database: *database as u32, key: copy(key) })
        }
        Event::Published { channel, message, is_sharded } => event::Kind::Published(event::Published {
            channel: copy(channel),
            message: copy(message),
            is_sharded: *is_sharded,
        }),
    };
    EventBatch { events: vec![proto::Event { kind: Some(kind) }], ..EventBatch::default() }.encode_raw(out);
}

fn unpack_event(event: proto::Event) -> Option<Event> {
    Some(match event.kind? {
        event::Kind::Changed(changed) => Event::Changed {
            database: changed.database as usize,
            key: changed.key.into(),
            class: u8::try_from(changed.class).ok()?,
            name: changed.name.into(),
            expires_at: changed.expires_at,
        },
        event::Kind::Cleared(database) => Event::Cleared { database: database as usize },
        event::Kind::Ready(ready) => {
            Event::Ready { database: ready.database as usize, key: ready.key.into() }
        }
        event::Kind::Published(event::Published { channel, message, is_sharded }) => {
            Event::Published { channel: channel.into(), message: message.into(), is_sharded }
        }
    })
}

/// Appends a step of the count `id` to a batch.
pub(super) fn append_step(out: &mut Vec<u8>, (id, step): (u64, Step)) {
    let kind = match step {
        Step::Ask(family, wanted) => {
            let family = match family {
                Family::Plain => count_step::Family::Plain,
                Family::Pattern => count_step::Family::Pattern,
                Family::Shard => count_step::Family::Shard,
            };
            let wanted = match wanted {
                Wanted::All => count_step::ask::Wanted::All(Empty {}),
                Wanted::Matching(pattern) => count_step::ask::Wanted::Matching(pattern.into()),
                Wanted::Named(name) => count_step::ask::Wanted::Named(name.into()),
            };
            count_step::Kind::Ask(count_step::Ask { family: family.into(), wanted: Some(wanted) })
        }
        Step::Asked => count_step::Kind::Asked(Empty {}),
        Step::Count(channel, subscribers) => count_step::Kind::Count(count_step::Count {
            channel: channel.into(),
            subscribers: subscribers as u64,
        }),
        Step::Counted => count_step::Kind::Counted(Empty {}),
    };
    EventBatch { steps: vec![proto::CountStep { id, kind: Some(kind) }], ..EventBatch::default() }
        .encode_raw(out);
}

fn unpack_step(step: proto::CountStep) -> Option<(u64, Step)> {
    let unpacked = match step.kind? {
        count_step::Kind::Ask(ask) => {
            let family = match count_step::Family::try_from(ask.family).ok()? {
                count_step::Family::Plain => Family::Plain,
                count_step::Family::Pattern => Family::Pattern,
                count_step::Family::Shard => Family::Shard,
            };
            let wanted = match ask.wanted? {
                count_step::ask::Wanted::All(_) => Wanted::All,
                count_step::ask::Wanted::Matching(pattern) => Wanted::Matching(pattern.into()),
                count_step::ask::Wanted::Named(name) => Wanted::Named(name.into()),
            };
            Step::Ask(family, wanted)
        }
        count_step::Kind::Asked(_) => Step::Asked,
        count_step::Kind::Count(count) => Step::Count(count.channel.into(), count.subscribers as usize),
        count_step::Kind::Counted(_) => Step::Counted,
    };
    Some((step.id, unpacked))
}

/// A batch: its header, its events, and its steps with the ids of their counts.
type Batch = (Header, Vec<Event>, Vec<(u64, Step)>);

/// Decodes a batch. Leaves out events and steps of kinds that only a later release knows.
pub(super) fn decode(bytes: &[u8]) -> Result<Batch, prost::DecodeError> {
    let EventBatch { header, events, steps } = EventBatch::decode(bytes)?;
    let events = events.into_iter().filter_map(unpack_event).collect();
    let steps = steps.into_iter().filter_map(unpack_step).collect();
    Ok((Header::unpack(header.unwrap_or_default()), events, steps))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_round_trips_beside_what_a_later_release_adds() {
        let setting = Setting { set_at: 5, classes: Classes(0x0801) };
        let stance = Stance { sends_changes: true, has_mark: true, setting, ..Stance::default() };
        let header = Header { cluster: 6 << 64 | 1, sender: 2, run: 3, sequence: 4, stance };
        let events = [
            Event::Changed {
                database: 1,
                key: b"k".into(),
                class: b'g',
                name: "n".into(),
                expires_at: Some(9),
            },
            Event::Cleared { database: 0 },
            Event::Ready { database: 3, key: b"q".into() },
            Event::Published { channel: b"c".into(), message: Vec::new(), is_sharded: true },
        ];
        let steps = || {
            [
                (7, Step::Ask(Family::Shard, Wanted::Named(b"c".into()))),
                (7, Step::Ask(Family::Plain, Wanted::Matching(b"*".into()))),
                (7, Step::Ask(Family::Pattern, Wanted::All)),
                (7, Step::Asked),
                (8, Step::Count(b"c".into(), 2)),
                (8, Step::Counted),
            ]
        };
        let mut bytes = header.encode();
        // An event whose kind has the number 9, and a field 9 of the batch.
        bytes.extend([0x12, 2, 0x48, 1, 0x48, 1]);
        events.iter().for_each(|event| append(&mut bytes, event));
        steps().into_iter().for_each(|step| append_step(&mut bytes, step));
        assert_eq!(format!("{:?}", decode(&bytes).unwrap()), format!("{:?}", (header, events, steps())));
        assert!(decode(&bytes[..bytes.len() - 1]).is_err());
    }
}
