//! The rows that a statement identifies by their keys. The statement locks them in the request for its snapshot, and needs no snapshot if
//! it already holds the locks.

use quire_binder::tree::{Action, LockWait};
use quire_types::{LockMode, LockName, TableId};
use smallvec::SmallVec;

use crate::base::row_value::RowValue;
use crate::dml::rows::row_change::{RowChange, RowSource};
use crate::dml::rules::unique_key::update_lock_mode;
use crate::planner::statement_context::StatementContext;
use crate::program::expr::{Frame, RowExpr};
use crate::program::prepared_query::PreparedQuery;
use crate::transaction::locks::transaction_locks::Locks;
use crate::transaction::row_keys::{KeyParts, RowKey};

/// The lock names of rows that a statement identifies by key, and the lock mode that it needs.
pub(crate) struct NamedRows {
    pub(crate) table: TableId,
    /// The partitioned tables through which the statement reaches `table`, which it locks first.
    pub(crate) above: SmallVec<TableId, 2>,
    /// The lock name of each row, in the statement's order. Never empty.
    pub(crate) names: SmallVec<LockName, 1>,
    pub(crate) mode: LockMode,
}

impl NamedRows {
    /// Returns the mode of the table lock that goes with the row locks.
    pub(crate) fn table_mode(&self) -> LockMode {
        if matches!(self.mode, LockMode::Update | LockMode::Delete) { LockMode::RowExclusive } else { LockMode::RowShare }
    }

    /// Whether the transaction has locked all the rows strongly enough that no other transaction can have changed them.
    pub(crate) fn are_held(&self, locks: &Locks) -> bool {
        self.names.iter().all(|name| locks.holds(*name, self.mode.max(LockMode::ForShare)))
    }
}

/// Computes the lock name of the single row that a query reads by key.
pub(crate) struct RowNamer {
    key: RowKey,
    /// Whether the row can be locked before the query runs: its locking clause waits for the lock, and it has no filter besides the key.
    pub(crate) locks_ahead: bool,
}

impl RowNamer {
    pub(crate) fn of(query: &PreparedQuery) -> Option<RowNamer> {
        let row = query.keyed_row().filter(|row| !row.table.row_security.enabled)?;
        let locks_ahead = !row.has_filter && row.lock.is_some_and(|lock| lock.wait == LockWait::Wait);
        Some(RowNamer { key: RowKey::locking(&row.table).ok()??, locks_ahead })
    }

    /// Returns the lock for the row that the query reads with these parameters. Returns `None` for a NULL or invalid key, which the query
    /// handles when it runs.
    pub(crate) fn rows(&self, query: &PreparedQuery, cx: &StatementContext, parameters: &[RowValue]) -> Option<NamedRows> {
        let row = query.keyed_row()?;
        let name = self.key.lock_name(row.table.id, &row.key(cx, parameters)?).ok()?;
        Some(NamedRows {
            table: row.table.id,
            above: SmallVec::new(),
            names: [name].into(),
            mode: row.lock.map_or(LockMode::ForShare, |lock| lock.mode),
        })
    }
}

impl RowChange {
    /// Returns the mode in which a DML statement locks rows that it identifies by key, if the mode is known in advance. It is unknown for
    /// an UPDATE of a unique column, where only the row shows whether the key changes and the stronger mode is needed.
    pub(crate) fn naming_mode(&self) -> Option<LockMode> {
        let key = self.table.row_key.as_ref().filter(|_| !self.table.def.row_security.enabled && self.partitions.is_none())?.key();
        match (&self.change.action, &self.source) {
            (Action::Update(set), _) => {
                Some(update_lock_mode(&self.table.def, set.columns.iter().copied(), |_, _| true)).filter(|mode| *mode == LockMode::Update)
            }
            (Action::Delete, _) => Some(LockMode::Delete),
            (Action::Insert(insert, Some(conflict)), RowSource::Values(rows)) => {
                let is_fixed =
                    |at: usize| insert.rows.iter().zip(rows).all(|(row, compiled)| !row[at].is_volatile() && compiled[at].is_pure());
                let is_given = |position: &usize| insert.columns.iter().position(|given| given == position).is_some_and(is_fixed);
                let updates_by_key = conflict.update.is_some() && conflict.arbiter == Some(key.ordinal as usize);
                (updates_by_key && self.trigger_access.is_none() && key.positions.iter().all(is_given)).then_some(LockMode::Update)
            }
            _ => None,
        }
    }

    /// Returns the locks of the rows that a DML statement identifies by key. `mode` comes from [`RowChange::naming_mode`].
    pub(crate) fn named_rows(&self, cx: &StatementContext, parameters: &[RowValue], mode: LockMode) -> Option<NamedRows> {
        let (table, key) = (self.table.def.id, &self.table.row_key.as_ref()?.of_rows);
        let (Action::Insert(insert, _), RowSource::Values(rows)) = (&self.change.action, &self.source) else {
            let parts = self.query()?.keyed_row().filter(|row| !row.has_filter)?.key(cx, parameters)?;
            return Some(NamedRows { table, above: SmallVec::new(), names: [key.lock_name(table, &parts).ok()?].into(), mode });
        };
        let frame = Frame::new(&cx.cell, &[], parameters);
        let name = |row: &Vec<RowExpr>| {
            let part = |position: &usize| {
                row[insert.columns.iter().position(|given| given == position)?].evaluate(&frame).ok().filter(|part| !part.is_null())
            };
            key.lock_name(table, &key.key.positions.iter().map(part).collect::<Option<KeyParts>>()?).ok()
        };
        Some(NamedRows { table, above: SmallVec::new(), names: rows.iter().map(name).collect::<Option<_>>()?, mode })
    }
}
