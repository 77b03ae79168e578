//! Builds the commit that a transaction sends to the log.

use std::collections::BTreeMap;
use std::sync::Arc;

use quire_client::View;
use quire_types::{CatalogChange, Commit, EarlierVersions, Isolation, TableDef, TableId, TableRead, TableWrite, TxnId, WriteCheckedAt};

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::transaction::deferred_checks::PendingKeys;
use crate::transaction::pending_write::PendingWrite;
use crate::transaction::state::Transaction;

impl Transaction {
    /// Returns the transaction's pending writes to permanent tables, ordered by table id.
    pub(crate) fn writes(&self) -> impl Iterator<Item = (&Arc<TableDef>, &PendingWrite)> {
        let permanent = self.writes.iter().filter(|(id, write)| !write.is_empty() && !self.is_temp(**id));
        permanent.filter_map(|(id, write)| Some((self.catalog().tables.get(id)?, write)))
    }

    /// Builds the transaction's commit to send to the log. Below feature level 7, a commit carries no LSN for each conflict check, so all
    /// count as made on the oldest snapshot that any of them used.
    pub(crate) fn to_commit(&self) -> Result<Commit, SqlError> {
        let has_locks = self.locks().owner().is_some();
        let mut writes = vec![];
        for (id, write) in self.writes.iter() {
            let table = self.catalog().tables.get(id);
            if write.is_empty() {
                // Rows that were all deleted again are not sent, so the log has to verify that their table is still unpublished.
                let hints =
                    table.filter(|table| table.schema != TEMP_SCHEMA).map(|table| write.hints(table)).filter(|hints| hints.is_unfit);
                writes.extend(hints.map(|hints| TableWrite { table: *id, version: write.version, hints, ..TableWrite::default() }));
                continue;
            }
            let table = table.ok_or_else(|| SqlError::internal("a transaction has rows for a table that is gone"))?;
            if table.schema != TEMP_SCHEMA {
                writes.push(write.to_write(table, has_locks)?);
            }
        }
        self.certify_locked_tables(&mut writes);
        let state = self.locks().state();
        let mut reads: BTreeMap<TableId, TableRead> = BTreeMap::new();
        state.iter().for_each(|state| state.rows.add_clauses(&mut reads, |id| self.writes.get(&id).map(|own| own.deleted.clone())));
        self.reads_to_certify().iter().for_each(|certified| certified.add_to(&mut reads));
        let found_at = state.as_ref().and_then(|state| state.rows.oldest());
        let checked_at = writes.iter().flat_map(|write| write.checked_at.lsns()).chain(found_at);
        let mut commit = Commit {
            txn_id: self.id,
            snapshot: checked_at.fold(self.write_snapshot.unwrap_or(self.view().lsn), Ord::min),
            isolation: self.isolation,
            catalog: super::publications::with_publications_settled(self.changes.iter().cloned().collect(), self.catalog()),
            writes,
            reads: reads.into_values().filter(|read| !read.is_empty()).collect(),
            needs: self.needs.clone(),
            notifications: self.notifications.iter().cloned().collect(),
            lacks_locks: false,
            over_limit: None,
            incarnation: self.locks().incarnation(),
            stream: self.stream.clone(),
        };
        commit.stream.xid = self.locks().own_xid().map(|own| own.request()).unwrap_or_default();
        commit.stream.messages.extend(self.messages.iter().cloned());
        for write in &mut commit.writes {
            if !has_locks || write.checked_at.lsns().all(|lsn| lsn == commit.snapshot) {
                write.checked_at = WriteCheckedAt::default();
            }
        }
        match state.filter(|_| has_locks) {
            Some(state) => state.rows.add_lsns(&mut commit),
            None => commit.catalog.iter_mut().for_each(|change| {
                if let CatalogChange::ReplaceTable(table) = change {
                    table.earlier = EarlierVersions::default();
                }
            }),
        }
        Ok(commit)
    }

    /// Records tables that LOCK TABLE protects from writers. A writer may have lost its locks, so the log also verifies at commit that the
    /// tables stayed unwritten.
    pub(crate) fn certify_unwritten(&mut self, tables: impl Iterator<Item = TableId>) {
        let granted_at = self.locks().newest(self.view().lsn).map_or(self.view().lsn, |newest| newest.lsn);
        for table in tables.filter(|_| !self.read_only) {
            self.locked_tables.entry(table).or_insert(granted_at);
        }
    }

    /// Adds to a commit's `writes`, which are ordered by table id, the condition that the tables locked by LOCK TABLE have not been written
    /// since.
    fn certify_locked_tables(&self, writes: &mut Vec<TableWrite>) {
        for (id, granted_at) in &self.locked_tables {
            let Some(table) = self.catalog().tables.get(id) else { continue };
            // A transaction with one snapshot may have taken it after the lock, and depends on nothing earlier.
            let since = if self.is_repeatable() { self.view().lsn.max(*granted_at) } else { *granted_at };
            let at = writes.partition_point(|write| write.table < *id);
            if writes.get(at).is_none_or(|write| write.table != *id) {
                writes.insert(at, TableWrite { table: *id, version: table.version, ..TableWrite::default() });
            }
            let write = &mut writes[at];
            write.unwritten = true;
            write.checked_at.table = Some(write.checked_at.table.map_or(since, |checked_at| checked_at.min(since)));
        }
    }

    /// Records the keys that a foreign key or exclusion constraint has checked, in case the commit must check them again.
    pub(crate) fn note_checked(&mut self, table: TableId, constraint: &str, keys: PendingKeys) {
        if !self.is_temp(table) {
            self.checked_bytes += keys.bytes();
            self.checked.entry((table, constraint.to_string())).or_default().add(keys);
        }
    }

    /// Whether the transaction can check its keys again on a newer snapshot and retry, after the log rejected its commit. The log must
    /// accept checks made after the snapshot, the transaction must be free to take a new id, and its constraints must be unchanged.
    pub(crate) fn can_recheck(&self) -> bool {
        self.locks().owner().is_some()
            && self.locks().may_change_id()
            && !self.changes.iter().any(|change| matches!(change, CatalogChange::ReplaceTable(_)))
    }

    /// Whether the transaction may have acted on the absence of a key, other than by inserting the key.
    pub(crate) fn depends_on_absent_keys(&self) -> bool {
        self.has_upserted || self.isolation == Isolation::Serializable
    }

    /// Records that all the transaction's keys have been rechecked on `view`. The transaction gets a new id, because the log remembers the
    /// rejection of the old one.
    pub(crate) fn rechecked(&mut self, view: &View) {
        self.id = TxnId(quire_kit::random::u128());
        for (id, write) in self.writes.iter_mut() {
            write.keys.rechecked(view.lsn);
            write.key_reads.rechecked(view.lsn);
            write.unseen_from = view.tables.get(id).map_or(write.unseen_from, |rows| rows.next_row_id);
        }
    }
}
