//! [`GossipConfig`]: the intervals and timeouts of gossip.

use super::info::MemberInfo;
use std::fmt;
use std::time::Duration;

/// The largest number of members that a node keeps and a message holds.
pub const MEMBERS_MAX: usize = 1024;
/// The largest length of an address, a zone or a data centre, in bytes.
pub const TEXT_MAX: usize = 256;

/// The intervals and timeouts of gossip.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GossipConfig {
    /// The interval between rounds. Each round is shifted by up to a tenth, so that the rounds of different
    /// nodes do not coincide. Default: 500 ms. A shorter interval detects failures sooner only if
    /// `suspect_after` is lowered too.
    pub interval: Duration,
    /// The number of members contacted in each round. Default: 3. News reaches n members in about log(n) /
    /// log(2 × fanout + 1) rounds.
    pub fanout: usize,
    /// How long a heartbeat may stay the same before its member is suspected. Default: 2 s. At least 3 ×
    /// `interval`, and longer than news takes to cross the cluster. Otherwise slow news looks like a failure.
    pub suspect_after: Duration,
    /// How long a member that is not in the cluster state may be silent before it is removed from the list.
    /// Default: 15 min. At least 4 × `suspect_after`.
    pub forget_after: Duration,
    /// The probability, in thousandths, that a round also contacts a seed or a member that is down.
    /// Default: 250. Without these probes, two halves of a cluster that consider each other down after a
    /// network partition would never talk again.
    pub probe_per_mille: u32,
    /// The peer addresses to contact first. A seed that is the address of a known member is not contacted
    /// separately.
    pub seeds: Vec<String>,
}

impl Default for GossipConfig {
    fn default() -> GossipConfig {
        GossipConfig {
            interval: Duration::from_millis(500),
            fanout: 3,
            suspect_after: Duration::from_secs(2),
            forget_after: Duration::from_secs(15 * 60),
            probe_per_mille: 250,
            seeds: Vec::new(),
        }
    }
}

impl GossipConfig {
    /// Checks that the settings fit together.
    ///
    /// # Errors
    /// Returns the first rule that is broken.
    pub(crate) fn check(&self) -> Result<(), SetupError> {
        let wrong = if self.interval.is_zero() {
            "the gossip interval must not be zero"
        } else if self.fanout == 0 {
            "the gossip fanout must be at least 1"
        } else if self.suspect_after < self.interval * 3 {
            "a member may be suspected after three gossip intervals at the soonest: raise suspect_after"
        } else if self.forget_after < self.suspect_after * 4 {
            "a member may be forgotten after four times suspect_after at the soonest: raise forget_after"
        } else if self.probe_per_mille == 0 || self.probe_per_mille > 1000 {
            "the share of rounds that try members which are down must be 1 to 1000 in 1000"
        } else {
            return Ok(());
        };
        Err(SetupError::Config(wrong))
    }
}

/// Why a membership cannot be created.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SetupError {
    /// The settings do not fit together. The text names the rule.
    Config(&'static str),
    /// A string in the node's own `MemberInfo` is longer than [`TEXT_MAX`].
    TooLong {
        /// The name of the field.
        what: &'static str,
        /// Its length in bytes.
        len: usize,
    },
}

impl fmt::Display for SetupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SetupError::Config(what) => f.write_str(what),
            SetupError::TooLong { what, len } => {
                write!(f, "the {what} has {len} bytes; the most is {TEXT_MAX}: choose a shorter one")
            }
        }
    }
}

impl std::error::Error for SetupError {}

/// Checks that other nodes will accept `info`.
pub(super) fn check_info(info: &MemberInfo) -> Result<(), SetupError> {
    let texts = [
        ("peer address", &info.peer),
        ("RESP address", &info.resp),
        ("HTTP address", &info.http),
        ("zone", &info.zone),
        ("data centre", &info.dc),
    ];
    match texts.into_iter().find(|(_, text)| text.len() > TEXT_MAX) {
        Some((what, text)) => Err(SetupError::TooLong { what, len: text.len() }),
        None => Ok(()),
    }
}
