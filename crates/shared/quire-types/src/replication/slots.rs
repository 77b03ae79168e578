//! Replication slots, which are state of the log.

use crate::{Catalog, DatabaseId, LogTime, Lsn, Stream, StreamPosition, TableId, ViewDef};

/// The most replication slots of a cluster. Every commit that changes rows looks at each.
pub const SLOTS_MAX: usize = 100;

/// A logical replication slot: how far a consumer has confirmed the changes of a database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slot {
    /// The slot's name, unique in the cluster.
    pub name: String,
    /// A random number that tells the slot from an earlier one of the same name.
    pub id: u64,
    pub database: DatabaseId,
    pub plugin: Plugin,
    /// Whether the slot ends with the session that created it.
    pub is_temporary: bool,
    /// The option `failover`, for the catalogs. Every slot survives a failover.
    pub has_failover: bool,
    /// The consumer has confirmed every commit that ends at or before this position.
    pub confirmed: StreamPosition,
    /// The LSN after which a sender reads the log. Every commit up to this LSN is confirmed. Only a slot that
    /// [is behind](crate::Stream::is_behind) keeps this LSN readable.
    pub restart: Lsn,
    /// The log's time at `restart`.
    pub restart_at: LogTime,
    /// Set once the slot can no longer be read.
    pub loss: Option<SlotLoss>,
}

/// The output plugin of a slot, which decides the format of its messages. The numbers are stored. All but the first need feature level 11.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Plugin {
    #[default]
    Pgoutput = 0,
    Wal2json = 1,
    TestDecoding = 2,
}

impl Plugin {
    pub const ALL: [Plugin; 3] = [Plugin::Pgoutput, Plugin::Wal2json, Plugin::TestDecoding];

    pub fn name(self) -> &'static str {
        match self {
            Plugin::Pgoutput => "pgoutput",
            Plugin::Wal2json => "wal2json",
            Plugin::TestDecoding => "test_decoding",
        }
    }

    pub fn named(name: &str) -> Option<Plugin> {
        Plugin::ALL.into_iter().find(|plugin| plugin.name() == name)
    }
}

impl Stream {
    /// Whether a database has a valid slot whose plugin needs no publication.
    pub fn sends_all_tables(&self, database: DatabaseId) -> bool {
        self.slots.values().any(|slot| slot.database == database && slot.plugin != Plugin::Pgoutput && slot.loss.is_none())
    }

    /// Whether a slot sends a table of the catalog's database without a publication. The caller excludes temporary tables.
    pub fn sends_table(&self, catalog: &Catalog, table: TableId) -> bool {
        self.sends_all_tables(catalog.database)
            && catalog.tables.get(&table).is_some_and(|def| catalog.view_by_name(def.schema, &ViewDef::name_of_query(table)).is_none())
    }
}

/// The reason why a slot can no longer be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotLoss {
    /// Whether the log's history is gone. Otherwise a change could not be streamed.
    pub is_removed: bool,
    /// A sentence for the error's detail.
    pub detail: String,
}

/// A change of a slot, as a commit asks for it. A change that names an `id` has no effect on a slot with another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SlotChange {
    /// Creates a slot at the commit's own LSN, or at the position of the slot `copy_of`. Rejected if the name is taken.
    Create {
        name: String,
        id: u64,
        database: DatabaseId,
        plugin: Plugin,
        is_temporary: bool,
        has_failover: bool,
        copy_of: Option<String>,
    },
    /// Moves a slot forward. `restart` is an LSN whose position is at or before `confirmed`, and `restart_at` its time.
    Confirm {
        name: String,
        id: u64,
        confirmed: StreamPosition,
        restart: Lsn,
        restart_at: LogTime,
    },
    /// Invalidates a slot. With `if_needs`, only a slot that still has to read the entry at that LSN is invalidated.
    Lose {
        name: String,
        id: u64,
        if_needs: Option<Lsn>,
        loss: SlotLoss,
    },
    Drop {
        name: String,
        id: u64,
    },
}
