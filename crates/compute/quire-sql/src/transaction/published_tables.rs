//! The rules for writers of published tables: the replica identity that UPDATE and DELETE need, and warnings about changes that are lost.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_types::{Actions, Catalog, CatalogChange, ColumnId, Coverage, ReplicaIdentity, TableDef, TableId};

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::transaction::pending_write::PendingWrite;
use crate::transaction::row_events::Operation;
use crate::transaction::state::Transaction;

impl Transaction {
    /// Checks that subscribers could find the rows that `operations` change in a table. Fails with 55000 or 42P10.
    #[inline]
    pub(crate) fn check_replica_identity(&mut self, table: &Arc<TableDef>, operations: &[Operation]) -> Result<(), SqlError> {
        if self.catalog().publications.is_empty() || table.schema == TEMP_SCHEMA || table.is_partitioned() {
            return Ok(());
        }
        for action in operations.iter().map(|operation| operation.action()).filter(|action| *action != Actions::INSERT) {
            let known = self.writes.of(table.id).map(|write| &write.streaming).filter(|known| known.epoch == self.catalog_epoch);
            if known.is_some_and(|known| known.checked.contains(action)) {
                continue;
            }
            check_action(self.catalog(), table, action)?;
            // A write of another epoch forgets the result before it is used.
            if let Some(write) = self.writes.get_mut(table.id) {
                write.streaming.checked |= action;
            }
        }
        Ok(())
    }

    /// Whether [`Transaction::check_replica_identity`] fails for any partition of a table.
    pub(crate) fn has_unidentified_partition(&mut self, table: &Arc<TableDef>, operations: &[Operation]) -> bool {
        if self.catalog().publications_in(self.catalog().database).next().is_none() {
            return false;
        }
        let partitions = self.catalog().with_rows(table);
        partitions.iter().any(|partition| self.check_replica_identity(partition, operations).is_err())
    }

    /// Prepares for a rewrite that stores a table's rows again, and returns the pending write that it will replace.
    pub(crate) fn begin_rewrite(&mut self, table: TableId) -> PendingWrite {
        self.warn_of_lost_changes(table, "rewritten");
        self.writes.get_mut(table).map(PendingWrite::begin_rewrite).unwrap_or_default()
    }

    /// Records a warning if the transaction has changed rows of a published table whose pending write is about to be discarded. `fate` says
    /// what happens to the table.
    pub(super) fn warn_of_lost_changes(&mut self, table: TableId, fate: &str) {
        if !self.writes.of(table).is_some_and(PendingWrite::has_events) || self.is_temp(table) {
            return;
        }
        // DROP TABLE may have removed the table from its publications already.
        let is_published = [self.catalog(), &self.view().catalog].iter().any(|catalog| !catalog.published_actions(table).is_empty());
        let is_sent = is_published || self.view().stream.sends_table(self.catalog(), table);
        let Some(name) = self.catalog().tables.get(&table).filter(|_| is_sent).map(|def| def.name.clone()) else { return };
        self.stream_warnings.push(lost_changes(&name, fate));
    }

    /// Returns the current catalog if `change` may take a table that the transaction has written out of a publication.
    pub(super) fn catalog_if_coverage_matters(&self, change: &CatalogChange) -> Option<Arc<Catalog>> {
        let is_moved = |new: &TableDef| {
            self.catalog()
                .tables
                .get(&new.id)
                .is_some_and(|old| old.schema != new.schema || old.inheritance.parents != new.inheritance.parents)
        };
        let matters = match change {
            CatalogChange::Publication(change) => change.was.is_some() && change.now.is_some(),
            CatalogChange::ReplaceTable(table) => !self.catalog().publications.is_empty() && is_moved(table),
            _ => false,
        };
        (matters && !self.writes.is_empty()).then(|| self.catalog().clone())
    }

    /// Records a warning for each written table that a publication sent under the `earlier` catalog, and no longer sends under the same
    /// name. A commit is decoded with the catalog that it leaves.
    pub(super) fn warn_of_lost_coverage(&mut self, earlier: &Catalog) {
        let names = |catalog: &Catalog, id: &TableId| -> Vec<(u32, TableId)> {
            let covering = catalog.tables.get(id).into_iter().flat_map(|table| catalog.publications_of(table));
            covering.map(|(publication, coverage)| (publication.oid, coverage.sent_as.id)).collect()
        };
        let lost = self.writes.iter().filter(|(_, write)| write.has_events()).filter_map(|(id, _)| {
            let (before, after) = (names(earlier, id), names(self.catalog(), id));
            earlier.tables.get(id).filter(|table| table.schema != TEMP_SCHEMA && before.iter().any(|name| !after.contains(name)))
        });
        let warnings: Vec<String> = lost.map(|table| lost_changes(&table.name, "taken out of a publication")).collect();
        self.stream_warnings.extend(warnings);
    }
}

fn lost_changes(table: &str, fate: &str) -> String {
    format!("subscribers will not get this transaction's earlier inserts, updates and deletes of table \"{table}\", because it is {fate}")
}

/// Checks a table's replica identity against the publications that send `action`, which is UPDATE or DELETE.
fn check_action(catalog: &Catalog, table: &Arc<TableDef>, action: Actions) -> Result<(), SqlError> {
    let (verb, doing, plural) =
        if action == Actions::UPDATE { ("update", "updating", "updates") } else { ("delete from", "deleting from", "deletes") };
    let (mut is_published, mut has_bad_filter, mut has_bad_list) = (false, false, false);
    for (_, coverage) in catalog.publications_of(table).filter(|(publication, _)| publication.actions.contains(action)) {
        is_published = true;
        has_bad_filter |= filters_beyond_identity(table, &coverage);
        has_bad_list |= omits_identity(table, &coverage);
    }
    if has_bad_filter || has_bad_list {
        let detail = match has_bad_filter {
            true => "Column used in the publication WHERE expression is not part of the replica identity.",
            false => "Column list used by the publication does not cover the replica identity.",
        };
        let message = format!("cannot {verb} table \"{}\"", table.name);
        return Err(SqlError::new(sqlstate::INVALID_COLUMN_REFERENCE, message).with_detail(detail));
    }
    if is_published && !table.has_replica_identity() {
        let message = format!("cannot {verb} table \"{}\" because it does not have a replica identity and publishes {plural}", table.name);
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_hint(format!("To enable {doing} the table, set REPLICA IDENTITY using ALTER TABLE.")));
    }
    Ok(())
}

/// Returns the id in `to` of a column of `from`. A partition and its ancestors have the same names, and may have other ids.
fn same_column(from: &TableDef, id: ColumnId, to: &TableDef) -> Option<ColumnId> {
    Some(to.columns[to.column_index(&from.column(id)?.name)?].id)
}

/// Whether a row filter reads a column that is not in the table's replica identity.
fn filters_beyond_identity(table: &TableDef, coverage: &Coverage<'_>) -> bool {
    let Some(filter) = coverage.listed.and_then(|listed| listed.filter.as_ref()) else { return false };
    !filter.columns.iter().all(|(id, _)| same_column(&coverage.sent_as, *id, table).is_some_and(|own| table.is_in_identity(own)))
}

/// Whether a column list lacks a column of the table's replica identity. As in PostgreSQL, no list covers REPLICA IDENTITY FULL.
fn omits_identity(table: &TableDef, coverage: &Coverage<'_>) -> bool {
    let Some(listed) = coverage.listed.and_then(|listed| listed.columns.as_ref()) else { return false };
    let is_listed = |id: &ColumnId| same_column(table, *id, &coverage.sent_as).is_some_and(|sent| listed.contains(&sent));
    table.replica_identity == ReplicaIdentity::Full || table.identity_key().is_some_and(|(_, key)| !key.iter().all(is_listed))
}
