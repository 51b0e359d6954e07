//! [`Pattern`]: what other stores do to their backend. Each loads its rows, and returns its step.

mod logs;
mod rows;
mod scattered;

use super::client::Client;
use crate::peer::Result;
use clap::ValueEnum;

/// Some reads and writes. It keeps a model of the store, to check the answers.
pub(super) type Step = Box<dyn FnMut(&mut Client) -> Result<()>>;

/// The pairs that most steps write or list.
const FEW: u64 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Pattern {
    /// Seek the newest version of 10 rows, and add a version of each.
    Versions,
    /// Rewrite a row, half of the time a hot one, move its index entry, and list 20 entries.
    Index,
    /// Overwrite 10 of the same 200 rows, and list 50 of them.
    HotRows,
    /// Get 2 rows, and overwrite 10.
    Batches,
    /// 10 operations as in db_bench's mixgraph: 83 % gets, 14 % puts and 3 % scans, in hot key ranges.
    Mixgraph,
    /// Take 10 jobs from the head of one of 16 queues, and add 10.
    Queues,
    /// Append 10 entries to one of 100 logs, read them, and now and then cut the log by a range delete.
    RaftLog,
    /// Add 2 posts, and list the 10 newest posts of 4 users.
    Posts,
    /// Add a point to 10 series, delete their oldest points, and list 20 points at each end of one.
    Series,
    /// Add 4 sessions under random keys, delete the 4 oldest, and get 10, mostly new ones.
    Sessions,
    /// Move an edge of a graph, and get the nodes at both of its ends, with their edges.
    Graph,
    /// Get and overwrite 2 accounts, add a posting to each, and list the 5 newest postings of one.
    Ledger,
}

impl Pattern {
    pub(super) fn load(self, client: &mut Client, rows: u64) -> Result<Step> {
        match self {
            Pattern::Versions => rows::versions(client, rows),
            Pattern::Index => rows::index(client, rows),
            Pattern::HotRows => rows::hot_rows(client, rows),
            Pattern::Batches => rows::batches(client, rows),
            Pattern::Mixgraph => rows::mixgraph(client, rows),
            Pattern::Queues => logs::queues(client, rows),
            Pattern::RaftLog => logs::raft_log(client, rows),
            Pattern::Posts => logs::posts(client, rows),
            Pattern::Series => logs::series(client, rows),
            Pattern::Sessions => scattered::sessions(client, rows),
            Pattern::Graph => scattered::graph(client, rows),
            Pattern::Ledger => scattered::ledger(client, rows),
        }
    }
}
