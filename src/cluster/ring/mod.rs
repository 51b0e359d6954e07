//! The ring: which nodes store which part of the token space. All functions are pure.
//!
//! The [`Token`] of a key determines its partition. The [`Ring`] has a row for each partition: its preference
//! list, the nodes that store it. A *place* is one position in a row. [`Ring::place`] makes a ring from a
//! list of members. It guarantees these rules, in order of priority:
//!
//! 1. **Distinct nodes.** The replicas of a partition are on different nodes. There are as many as requested,
//!    or as many as there are members.
//! 2. **Data centres, then zones.** The replicas of a row are spread over the data centres as evenly as their
//!    node counts allow. A data centre has two more replicas than another only if all nodes of the other are
//!    already in the row. Within a data centre, the replicas are spread over its zones by the same rule. So a
//!    row uses all data centres if it has enough replicas, and all its replicas are in different zones if
//!    each data centre has enough zones. Balance never overrides this rule: a small node that is alone in its
//!    zone can be in every row.
//! 3. **Balance.** A member's *share* is its number of places. The *best shares* minimise the sum of
//!    `places² / weight` under rules 1 and 2. Every member has its best share within 5 %, or within one place
//!    if that is more. The best shares are normally proportional to the weights. But if rules 1 and 2 limit a
//!    member, zone or data centre, the others divide the rest in proportion to their weights. Reads prefer
//!    the first place of a row. Each member's number of first places is proportional to its weight, within 10
//!    %.
//! 4. **Little movement.** Few replicas move when members join, leave or change their weight, provided that
//!    the caller passes the previous ring. No placement can move fewer replicas than the number of places
//!    that members gain. This placement moves at most 1.05 times that number. If the previous rows and rules
//!    1 to 3 force more moves, it moves at most 1.05 times the forced minimum. That minimum is for shares
//!    within 4.5 %, because the placement keeps a margin to rule 3. Nothing moves if nothing has changed, or
//!    if partitions are only split.
//!
//! The rules can force extra moves if a zone or a node is in nearly every row. Such a zone or node can gain
//! places only in the few rows that lack it. If the leaving member was not in those rows either, another
//! member must give up its place there. This happens only with few zones of different weights. It does not
//! happen if zones have similar weights and at least three nodes each. If a member changes its zone or data
//! centre, rule 2 has priority, and as many replicas move as that rule needs.
//!
//! Shares are whole places, so rules 3 and 4 are meaningful only for members with at least about twenty
//! places. With [`Ring::DEFAULT_PARTITIONS`], members have more places than that.
//!
//! | file | holds |
//! |---|---|
//! | `token` | the token of a key, with the slots of Redis Cluster |
//! | `table` | the ring and its queries |
//! | `encoding` | its encoding |
//! | `spread` | rules 1 and 2 as bounds, and filling rows within them |
//! | `shares` | rule 3: the number of places of each member |
//! | `placement` | the steps from members to a ring |
//! | `balancer` | rule 4: trading places along cheapest paths |
//! | `order` | the order of the replicas within a row |

mod balancer;
mod changes;
mod encoding;
mod error;
mod order;
mod placement;
mod previous_rows;
mod shares;
mod spread;
mod table;
#[cfg(test)]
mod tests;
mod token;

pub use error::RingError;
pub use table::{Ring, RingMember};
pub(crate) use token::hash_tag;
pub use token::{Partition, Token, slot_of_key};

/// The largest number of partitions.
pub const MAX_PARTITIONS: u32 = 1 << 16;

/// The largest number of replicas of a partition.
pub const MAX_REPLICAS: usize = 16;

/// The largest number of members.
pub const MAX_MEMBERS: usize = 1024;

/// The largest size of the name of a zone or data centre, in bytes.
pub const MAX_NAME_LEN: usize = 255;

/// Returns a pseudo-random number that depends only on `a` and `b`. It applies the mixer of SplitMix64 once
/// for each argument. The results must never change, because placements depend on them.
fn scatter(a: u64, b: u64) -> u64 {
    fn mix(seed: u64) -> u64 {
        let seed = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let seed = (seed ^ (seed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let seed = (seed ^ (seed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        seed ^ (seed >> 31)
    }
    mix(mix(a) ^ b)
}
