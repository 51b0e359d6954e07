//! [`Channels`]: the subscriptions of this node's clients.

use super::post::{Post, encode};
use crate::clients::Client;
use esker_redis::keyspace::Glob;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// About how many bytes a subscription takes, besides the copies of its name.
const ENTRY_BYTES: usize = 512;

/// The three kinds of subscription. Their names are independent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Family {
    Plain,
    Pattern,
    Shard,
}

/// The channels of a family that are to be counted.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Wanted {
    All,
    Matching(Vec<u8>),
    Named(Vec<u8>),
}

/// The numbers of subscribers by channel, without zeros.
pub(crate) type Counts = BTreeMap<Vec<u8>, usize>;

#[derive(Debug)]
struct Channel {
    /// Only a pattern has one.
    glob: Option<Glob>,
    clients: BTreeMap<u64, Arc<Client>>,
}

/// The subscriptions of one client.
#[derive(Debug, Default)]
struct Subscriber {
    names: [BTreeSet<Vec<u8>>; 3],
    bytes: usize,
}

/// The subscriptions, by name and by client. Arrays are indexed by [`Family`].
#[derive(Debug, Default)]
pub(crate) struct Channels {
    by_name: [BTreeMap<Vec<u8>, Channel>; 3],
    by_client: HashMap<u64, Subscriber>,
}

impl Channels {
    /// Subscribes. The confirmation goes through the mailbox, so that it precedes the first message.
    pub(crate) fn subscribe(&mut self, post: &Post, client: &Arc<Client>, family: Family, name: &[u8]) {
        let subscriber = self.by_client.entry(client.id).or_default();
        if subscriber.names[family as usize].insert(name.to_vec()) {
            subscriber.bytes += 2 * name.len() + ENTRY_BYTES;
            let glob = (family == Family::Pattern).then(|| Glob::new(name));
            let channel = self.by_name[family as usize].entry(name.to_vec());
            channel
                .or_insert(Channel { glob, clients: BTreeMap::new() })
                .clients
                .insert(client.id, client.clone());
        }
        self.confirm(post, client, family, "subscribe", Some(name));
    }

    /// Ends these subscriptions, or all of the family if there are no names. A confirmation follows the last
    /// message.
    pub(crate) fn unsubscribe(
        &mut self,
        post: &Post,
        client: &Client,
        family: Family,
        mut names: Vec<Vec<u8>>,
    ) {
        if names.is_empty() {
            names = self.names_of(client.id, family);
        }
        if names.is_empty() {
            self.confirm(post, client, family, "unsubscribe", None);
        }
        for name in names {
            self.remove(client.id, family, &name);
            self.confirm(post, client, family, "unsubscribe", Some(&name));
        }
    }

    /// Ends all subscriptions of a client, without confirmations.
    pub(super) fn forget(&mut self, id: u64) {
        for family in [Family::Plain, Family::Pattern, Family::Shard] {
            self.names_of(id, family).iter().for_each(|name| self.remove(id, family, name));
        }
    }

    fn names_of(&self, id: u64, family: Family) -> Vec<Vec<u8>> {
        self.by_client
            .get(&id)
            .into_iter()
            .flat_map(|own| own.names[family as usize].iter().cloned())
            .collect()
    }

    fn remove(&mut self, id: u64, family: Family, name: &[u8]) {
        let channels = &mut self.by_name[family as usize];
        let (Some(subscriber), Some(channel)) = (self.by_client.get_mut(&id), channels.get_mut(name)) else {
            return;
        };
        if subscriber.names[family as usize].remove(name) {
            subscriber.bytes -= 2 * name.len() + ENTRY_BYTES;
            channel.clients.remove(&id);
        }
        if channel.clients.is_empty() {
            channels.remove(name);
        }
        if subscriber.bytes == 0 {
            self.by_client.remove(&id);
        }
    }

    fn confirm(&self, post: &Post, client: &Client, family: Family, what: &str, name: Option<&[u8]>) {
        let [plain, patterns, shard] = self.counts_of(client.id);
        let word = format!("{}{what}", ["", "p", "s"][family as usize]);
        let message = encode(client.speaks_resp3(), &[word.as_bytes()], 2, |reply| {
            reply.optional(name);
            reply.size(if family == Family::Shard { shard } else { plain + patterns });
        });
        post.send(client, &message);
    }

    /// How many subscriptions of each family a client has.
    pub(crate) fn counts_of(&self, id: u64) -> [usize; 3] {
        self.by_client.get(&id).map_or([0; 3], |own| own.names.each_ref().map(BTreeSet::len))
    }

    /// About how much memory the subscriptions of a client take. It is 0 only if there are none.
    pub(crate) fn bytes_of(&self, id: u64) -> usize {
        self.by_client.get(&id).map_or(0, |own| own.bytes)
    }

    /// How many clients have subscriptions.
    pub(crate) fn clients(&self) -> usize {
        self.by_client.len()
    }

    /// The names that have subscribers.
    pub(crate) fn names(&self, family: Family) -> impl ExactSizeIterator<Item = &Vec<u8>> {
        self.by_name[family as usize].keys()
    }

    pub(crate) fn count(&self, family: Family, wanted: &[Wanted]) -> Counts {
        let (all, mut found) = (&self.by_name[family as usize], Vec::new());
        for wanted in wanted {
            match wanted {
                Wanted::All => found.extend(all),
                Wanted::Matching(pattern) => {
                    let glob = Glob::new(pattern);
                    found.extend(all.iter().filter(|(name, _)| glob.matches(name)));
                }
                Wanted::Named(name) => found.extend(all.get_key_value(name)),
            }
        }
        found.into_iter().map(|(name, channel)| (name.clone(), channel.clients.len())).collect()
    }

    /// The channel of this name, and the patterns that match it.
    fn reached<'a>(
        &'a self,
        name: &'a [u8],
        is_sharded: bool,
    ) -> impl Iterator<Item = (&'a Vec<u8>, &'a Channel)> {
        let family = if is_sharded { Family::Shard } else { Family::Plain };
        let patterns = self.by_name[Family::Pattern as usize].iter().take_while(move |_| !is_sharded);
        let matching =
            patterns.filter(|(_, channel)| channel.glob.as_ref().is_some_and(|glob| glob.matches(name)));
        self.by_name[family as usize].get_key_value(name).into_iter().chain(matching)
    }

    /// How many copies of a message on this channel would be sent.
    pub(crate) fn receivers(&self, name: &[u8], is_sharded: bool) -> usize {
        self.reached(name, is_sharded).map(|(_, channel)| channel.clients.len()).sum()
    }

    /// Sends a message to the subscribers. If it tells of a database, they need the right to use that, and
    /// otherwise the right to use the channel.
    pub(super) fn publish(
        &self,
        post: &Post,
        name: &[u8],
        text: &[u8],
        is_sharded: bool,
        database: Option<usize>,
    ) {
        let may_hear = |client: &&Arc<Client>| match database {
            Some(_) => post.may_hear(client, database),
            None => post.may_hear_channel(client, name),
        };
        for (pattern, channel) in self.reached(name, is_sharded) {
            let words: &[&[u8]] = match channel.glob {
                Some(_) => &[b"pmessage", pattern, name, text],
                None if is_sharded => &[b"smessage", name, text],
                None => &[b"message", name, text],
            };
            let mut encoded = [None, None];
            for client in channel.clients.values().filter(may_hear) {
                let resp3 = client.speaks_resp3();
                post.send(
                    client,
                    encoded[usize::from(resp3)].get_or_insert_with(|| encode(resp3, words, 0, |_| {})),
                );
            }
        }
    }
}
