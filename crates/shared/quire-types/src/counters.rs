//! The cluster's cumulative statistics, which `pg_stat_database` and its kin show.
//!
//! The leader of the log keeps the sums in memory. Compute nodes send it what they have counted, in numbered batches, and each keeps a copy
//! of the sums, from which a new leader takes them over.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{DatabaseId, TableId};

/// What a set of counters is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Subject {
    /// The compute node with this id. Its last batch is kept with the sums, so that every copy says which batches it contains.
    Node(u64),
    /// A part of the server, by the name under which it is reset.
    Server(String),
    Database(DatabaseId),
    Table(DatabaseId, TableId),
    /// A table's index, by its name.
    Index(DatabaseId, TableId, String),
}

impl Subject {
    /// Returns the database that the subject is, or belongs to.
    pub fn database(&self) -> Option<DatabaseId> {
        match self {
            Subject::Node(_) | Subject::Server(_) => None,
            Subject::Database(database) | Subject::Table(database, _) | Subject::Index(database, ..) => Some(*database),
        }
    }

    /// Whether a reset of this subject also resets `other`. That of a database resets its tables and indexes.
    pub fn covers(&self, other: &Subject) -> bool {
        match self {
            Subject::Database(database) => other.database() == Some(*database),
            _ => self == other,
        }
    }
}

/// A counter that nodes add to. Its number is its place in messages between versions, so new ones go last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sum {
    SequentialScans,
    SequentialRows,
    IndexScans,
    IndexRows,
    Inserted,
    Updated,
    Deleted,
    PagesRead,
    PagesHit,
    Vacuums,
    Analyses,
    Compactions,
    Seals,
    Commits,
    Rollbacks,
    Deadlocks,
    SpillFiles,
    SpilledBytes,
    Sessions,
    SessionsAbandoned,
    SessionsFatal,
    SessionsKilled,
    SessionUs,
    ActiveUs,
    IdleInTransactionUs,
    /// How often a node has dropped its rarest statements from `pg_stat_statements`.
    Evictions,
}

/// A value of which the greatest counts: except for `Batch`, a time in microseconds since 1970. New ones go last, as in [`Sum`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Latest {
    SequentialScan,
    IndexScan,
    Vacuum,
    Analysis,
    Compaction,
    Seal,
    /// The number of a node's last batch that the sums contain.
    Batch,
    /// When the leader took that batch.
    BatchTaken,
}

/// The counters of one subject. A missing value is zero, and the values of a later version are added like the known ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The values by [`Sum`].
    pub sums: Vec<u64>,
    /// The values by [`Latest`].
    pub latest: Vec<u64>,
    /// When the counters were last reset, in microseconds since 1970; 0 if never.
    pub reset_us: u64,
}

impl Counts {
    pub fn sum(&self, sum: Sum) -> u64 {
        self.sums.get(sum as usize).copied().unwrap_or(0)
    }

    pub fn latest(&self, latest: Latest) -> u64 {
        self.latest.get(latest as usize).copied().unwrap_or(0)
    }

    pub fn count(&mut self, sum: Sum, amount: u64) {
        if amount > 0 {
            let value = value_at(&mut self.sums, sum as usize);
            *value = value.saturating_add(amount);
        }
    }

    pub fn raise(&mut self, latest: Latest, to: u64) {
        let value = value_at(&mut self.latest, latest as usize);
        *value = to.max(*value);
    }

    /// Adds counts that these do not contain yet.
    pub fn add(&mut self, other: &Counts) {
        combine(&mut self.sums, &other.sums, u64::saturating_add);
        combine(&mut self.latest, &other.latest, u64::max);
    }

    /// Merges another copy of the same counters. The later reset wins, and otherwise the greater values, so nothing counts twice.
    pub fn merge_copy(&mut self, copy: &Counts) {
        if copy.reset_us > self.reset_us {
            self.clone_from(copy);
        } else if copy.reset_us == self.reset_us {
            combine(&mut self.sums, &copy.sums, u64::max);
            combine(&mut self.latest, &copy.latest, u64::max);
        }
    }
}

fn value_at(values: &mut Vec<u64>, place: usize) -> &mut u64 {
    if values.len() <= place {
        values.resize(place + 1, 0);
    }
    &mut values[place]
}

fn combine(values: &mut Vec<u64>, others: &[u64], both: fn(u64, u64) -> u64) {
    values.resize(values.len().max(others.len()), 0);
    for (value, other) in values.iter_mut().zip(others) {
        *value = both(*value, *other);
    }
}

/// The counters of several subjects.
pub type Sheet = BTreeMap<Subject, Counts>;

/// Names a state of the leader's sums.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mark {
    /// A number that changes with the leader; 0 for no state.
    pub epoch: u64,
    /// The number of changes within the epoch.
    pub revision: u64,
    /// When counting began, in microseconds since 1970.
    pub since_us: u64,
}

/// What a compute node or proxy tells the leader. `proto/peers.proto` describes the fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CountReport {
    pub node: u64,
    pub known: Mark,
    pub batch: u64,
    pub added: Sheet,
    pub resets: Vec<Subject>,
    pub copy: Option<Sheet>,
}

/// The leader's answer to a [`CountReport`]. `proto/peers.proto` describes the fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CountAnswer {
    pub mark: Mark,
    pub changed: Sheet,
    pub is_whole: bool,
    pub wants_copy: bool,
    pub is_settling: bool,
}
