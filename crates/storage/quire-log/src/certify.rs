//! Certification: decides whether a transaction commits, from the state and the commit alone.
//!
//! Assertions here are about the state only. A commit that is wrong is refused, since an assertion would stop every replica at each replay.

use std::collections::BTreeSet;
use std::sync::Arc;

use quire_types::{
    AccessChange, Catalog, CatalogChange, Commit, DatabaseChange, DatabaseId, FIRST_DATABASE, FIRST_ROLE, FunctionChange, Grant, KeyAssert,
    Lsn, Outcome, PUBLIC, RoleId, RowId, RowIds, SchemaId, TableDef, TableId, TableView, TableWrite, TextObjectChange, TriggerChange,
    TypeChange,
};

use crate::State;
use crate::event_triggers::certify_event_trigger_change;
use crate::foreign::{certify_server_change, certify_table_server, refuse_foreign_rows};
use crate::level::Level;
use crate::publications::certify_publication_change;
use crate::window::{Key, claim, read_claim};

impl State {
    /// Checks a commit for conflicts with earlier commits. Returns `None` if it may commit, otherwise the failure outcome.
    pub(crate) fn certify(&self, commit: &Commit) -> Option<Outcome> {
        assert!(self.window.floor().max(self.locks.floor()) <= self.view().lsn, "only keys and locks of past commits are evicted");
        if commit.incarnation.is_some_and(|incarnation| !self.incarnations.contains(&incarnation)) {
            return Some(Outcome::Expelled);
        }
        if let Some(outcome) = self.certify_xid(commit) {
            return Some(outcome);
        }
        if commit.lacks_locks {
            return Some(Outcome::LacksLocks);
        }
        if let Some(bytes_max) = commit.over_limit {
            return Some(Outcome::OverLimit { bytes_max });
        }
        let of_writes = commit.writes.iter().flat_map(|write| write.checked_at.lsns());
        let of_reads = commit.reads.iter().flat_map(|read| read.checked_at.lsns());
        if of_writes.chain(of_reads).fold(commit.snapshot, Lsn::max) > self.view().lsn {
            return Some(Outcome::FutureSnapshot);
        }
        let catalog = match self.catalog_after(commit) {
            Ok(catalog) => catalog,
            Err(outcome) => return Some(outcome),
        };
        let before = &self.view().catalog;
        let catalog = catalog.as_ref().unwrap_or(before);
        // A privilege counts if the commit itself grants it, or if the commit itself revokes it.
        if let Some(need) = commit.needs.iter().find(|need| !before.allows(need) && !catalog.allows(need)) {
            // Replicas remember each outcome, so below level 10 a dropped object is denied, as replicas of earlier versions decide.
            let is_dropped = self.level >= Level::TENTH && !before.has_target(need.on) && !catalog.has_target(need.on);
            return Some(match is_dropped {
                true => Outcome::CatalogConflict("an object that the transaction uses was dropped by another transaction".into()),
                false => Outcome::Denied(before.denial(need)),
            });
        }
        if let Some(outcome) = self.certify_reads(commit, catalog) {
            return Some(outcome);
        }
        if let Some(outcome) = self.certify_slots(&commit.stream.slots, catalog) {
            return Some(outcome);
        }
        let mut seen = BTreeSet::new();
        commit.writes.iter().find_map(|write| {
            if !seen.insert(write.table) {
                return Some(Outcome::Refused(format!("table {} is written twice", write.table)));
            }
            malformed(write).or_else(|| self.certify_write(commit, write, catalog))
        })
    }

    /// Validates the commit's catalog changes and returns the resulting catalog; `None` if the commit has no catalog changes.
    fn catalog_after(&self, commit: &Commit) -> Result<Option<Catalog>, Outcome> {
        if commit.catalog.is_empty() {
            return Ok(None);
        }
        let mut catalog = self.view().catalog.as_ref().clone();
        let mut databases = BTreeSet::new();
        for change in &commit.catalog {
            if let Some(outcome) = certify_catalog_change(&catalog, change, self.level) {
                return Err(outcome);
            }
            databases.extend(redefined_database(&catalog, change));
            catalog.apply(change);
        }
        // Replicas of earlier versions check all tables, and would reject a commit for a reference that was broken before.
        let changes = (self.level >= Level::TENTH).then_some(commit.catalog.as_slice());
        let broken = match self.level >= Level::EIGHTH {
            true => databases.into_iter().find_map(|database| broken_reference(&catalog.of_database(database), changes)),
            false => broken_reference(&catalog, changes),
        };
        broken.map_or(Ok(Some(catalog)), |why| Err(Outcome::CatalogConflict(why)))
    }

    fn certify_write(&self, commit: &Commit, write: &TableWrite, catalog: &Catalog) -> Option<Outcome> {
        let table = write.table;
        let def = match catalog.tables.get(&table) {
            Some(def) if def.accepts_writes_of(write.version) || write.only_references() && def.accepts_reads_of(write.version) => def,
            _ => return Some(Outcome::SchemaConflict { table }),
        };
        if let Some(outcome) = refuse_foreign_rows(def, write) {
            return Some(outcome);
        }
        // The table was published while the transaction ran. One that publishes the table itself is not refused for its earlier writes.
        if write.hints.is_unfit && [&*self.view().catalog, catalog].iter().all(|catalog| !catalog.published_actions(table).is_empty()) {
            return Some(Outcome::SchemaConflict { table });
        }
        if let Some(share) = &write.share {
            let is_truncated = commit.writes.iter().any(|other| other.truncate && other.table == share.from);
            return self.certify_share(write, share, catalog.tables.contains_key(&share.from) && !is_truncated);
        }
        let Some(rows) = self.view().tables.get(&table) else {
            // A table that this commit creates has no history to conflict with.
            assert!(!self.view().catalog.tables.contains_key(&table), "table {table} of the catalog has rows to certify against");
            return None;
        };
        let lsns = self.table_lsns(table);
        assert!(lsns.newest() <= self.view().lsn, "the last uses of table {table} are in the past: {lsns:?}");
        let is_written = lsns.write > write.checked_at.table.unwrap_or(commit.snapshot);
        if write.truncate && is_written {
            return Some(Outcome::SchemaConflict { table });
        }
        if let Some(outcome) = self.certify_deletes(commit, write, rows) {
            return Some(outcome);
        }
        if write.unwritten && is_written {
            return Some(Outcome::KeyConflict { table, constraint: None });
        }
        self.certify_keys(commit, write).or_else(|| self.certify_key_reads(commit, write))
    }

    fn certify_deletes(&self, commit: &Commit, write: &TableWrite, rows: &TableView) -> Option<Outcome> {
        let (table, set) = (write.table, &write.deleted_set);
        let of_set = || [Some(&rows.deleted), self.purged.of(table)].into_iter().flatten().filter_map(|gone| gone.first_common(set)).min();
        if let Some(row) = self.first_gone(table, rows, &write.deletes).or_else(of_set) {
            return Some(Outcome::RowConflict { table, row });
        }
        if write.deletes_rows() && commit.snapshot < self.table_lsns(table).purged {
            return Some(Outcome::SnapshotTooOld);
        }
        if let Some(row) =
            write.deletes.iter().copied().find(|row| *row >= rows.next_row_id).or_else(|| set.iter_from(rows.next_row_id).next())
        {
            return Some(Outcome::Refused(format!("row {row} of table {table} does not exist")));
        }
        // A delete conflicts with another commit's row lock, including FOR SHARE.
        let checked = (commit.snapshot, &write.checked_at.deletes);
        self.certify_lock(checked, table, &write.deletes, true).or_else(|| self.certify_set_lock(checked, table, set))
    }

    /// Returns the first of the ascending `ids` whose row is deleted, or was recently purged (deleted and then physically removed). See
    /// [`crate::record::TableLsns::purged`] for older purges.
    pub(crate) fn first_gone(&self, table: TableId, rows: &TableView, ids: &[RowId]) -> Option<RowId> {
        [Some(&rows.deleted), self.purged.of(table)].into_iter().flatten().filter_map(|gone| gone.first_among(ids)).min()
    }

    fn certify_keys(&self, commit: &Commit, write: &TableWrite) -> Option<Outcome> {
        let (table, at) = (write.table, &write.checked_at);
        let all_keys = write.all_keys.then(|| at.all_keys.unwrap_or(commit.snapshot));
        let keys = || with_lsns(&write.keys, &at.keys, commit.snapshot);
        let oldest = keys().map(|(_, lsn)| lsn).chain(all_keys).min()?;
        if oldest < self.window.floor() {
            return Some(Outcome::SnapshotTooOld);
        }
        let lsns = self.table_lsns(table);
        if lsns.all_keys.max(lsns.all_key_reads) > oldest || all_keys.is_some_and(|lsn| lsns.insert.max(lsns.key_read) > lsn) {
            return Some(Outcome::KeyConflict { table, constraint: None });
        }
        let (key, _) = keys()
            .find(|(key, lsn)| self.is_claimed_since(claim(table, key), *lsn) || self.is_claimed_since(read_claim(table, key), *lsn))?;
        Some(Outcome::KeyConflict { table, constraint: Some(key.constraint) })
    }

    /// Checks that the keys which the commit's foreign keys reference have not been written since they were checked. Returns the conflict,
    /// if any.
    fn certify_key_reads(&self, commit: &Commit, write: &TableWrite) -> Option<Outcome> {
        let (table, at) = (write.table, &write.checked_at);
        let all_keys = write.all_key_reads.then(|| at.all_key_reads.unwrap_or(commit.snapshot));
        let keys = || with_lsns(&write.key_reads, &at.key_reads, commit.snapshot);
        let oldest = keys().map(|(_, lsn)| lsn).chain(all_keys).min()?;
        if oldest < self.window.floor() {
            return Some(Outcome::SnapshotTooOld);
        }
        let lsns = self.table_lsns(table);
        if lsns.all_keys > oldest || all_keys.is_some_and(|lsn| lsns.write > lsn) {
            return Some(Outcome::KeyConflict { table, constraint: None });
        }
        let (key, _) = keys().find(|(key, lsn)| self.is_claimed_since(claim(table, key), *lsn))?;
        Some(Outcome::KeyConflict { table, constraint: Some(key.constraint) })
    }

    fn is_claimed_since(&self, key: Key, lsn: Lsn) -> bool {
        let Some(claimed) = self.window.claimed_at(&key) else { return false };
        assert!(claimed <= self.view().lsn, "a key was claimed by a past commit, not at LSN {claimed}");
        claimed > lsn
    }
}

/// The database in which a change may break a reference between definitions.
fn redefined_database(before: &Catalog, change: &CatalogChange) -> Option<DatabaseId> {
    let schema = match change {
        CatalogChange::CreateTable(table) => table.schema,
        CatalogChange::CreateView { view, .. } => view.schema,
        CatalogChange::TextObject(change) => return Some(change.key()?.0),
        CatalogChange::EventTrigger(change) => return Some(change.now.as_ref()?.database),
        CatalogChange::Type(change) => change.now.as_ref().or(change.was.as_ref())?.schema,
        CatalogChange::Function(change) => change.now.as_ref().or(change.was.as_ref())?.schema,
        CatalogChange::MoveSequence { .. } | CatalogChange::SetComment { .. } | CatalogChange::Access(_) => return None,
        CatalogChange::Publication(_) | CatalogChange::Server(_) => return None,
        other => before.schema_of(other.relation()?)?,
    };
    Some(before.schemas.get(&schema)?.database)
}

/// Returns an error message if a definition references an object that the catalog lacks. Concurrent DDL statements that are each valid can
/// cause this. With `changes`, only the tables that those can affect are checked.
fn broken_reference(catalog: &Catalog, changes: Option<&[CatalogChange]>) -> Option<String> {
    let tables = changes.map_or_else(|| catalog.tables.values().collect(), |changes| affected_tables(catalog, changes));
    if let Some((table, key)) = catalog.broken_foreign_key(&tables) {
        return Some(format!("the table or key that constraint \"{key}\" on table \"{}\" references is gone", table.name));
    }
    if let Some((relation, column)) = catalog.column_without_type(&tables) {
        return Some(format!("the type of column \"{column}\" of relation \"{relation}\" is gone"));
    }
    catalog.broken_function().or_else(|| catalog.missing_text_object(&tables))
}

/// Returns the tables in which the changes may have broken a reference, in the order of their ids.
fn affected_tables<'a>(catalog: &'a Catalog, changes: &[CatalogChange]) -> Vec<&'a Arc<TableDef>> {
    let mut ids = BTreeSet::new();
    for change in changes {
        match change {
            CatalogChange::Type(_) | CatalogChange::TextObject(_) => return catalog.tables.values().collect(),
            CatalogChange::CreateTable(TableDef { id, .. })
            | CatalogChange::ReplaceTable(TableDef { id, .. })
            | CatalogChange::DropTable { id, .. } => {
                ids.insert(*id);
                ids.extend(catalog.tables_using([*id]).into_iter().map(|table| table.id));
            }
            _ => {}
        }
    }
    ids.iter().filter_map(|id| catalog.tables.get(id)).collect()
}

/// Pairs each key with the LSN at which it was checked, which defaults to `snapshot`.
fn with_lsns<'a>(keys: &'a [KeyAssert], lsns: &'a [Lsn], snapshot: Lsn) -> impl Iterator<Item = (&'a KeyAssert, Lsn)> {
    keys.iter().zip(lsns.iter().copied().chain(std::iter::repeat(snapshot)))
}

/// Returns a `Refused` outcome if a table write is internally inconsistent.
fn malformed(write: &TableWrite) -> Option<Outcome> {
    let refuse = |why: String| Some(Outcome::Refused(why));
    let table = write.table;
    if write.rows.is_empty() != (write.row_count == 0) {
        return refuse(format!("table {table}: {} rows in {} bytes", write.row_count, write.rows.len()));
    }
    if let Some(segment) = write.segments.iter().find(|s| s.table != table || !matches!(s.row_ids, RowIds::Base(_))) {
        return refuse(format!("table {table}: segment {} does not belong there", segment.id));
    }
    if !write.deletes.is_sorted_by(|a, b| a < b) {
        return refuse(format!("table {table}: deleted rows are not ascending"));
    }
    if !write.dead_rows.is_sorted_by(|a, b| a < b) || write.dead_rows.last().is_some_and(|last| *last >= write.row_count) {
        return refuse(format!("table {table}: rows that were deleted again are not among its new rows"));
    }
    let at = &write.checked_at;
    let has_lsns = |lsns: &[Lsn], keys: &[KeyAssert]| lsns.is_empty() || lsns.len() == keys.len();
    if !has_lsns(&at.keys, &write.keys) || !has_lsns(&at.key_reads, &write.key_reads) || !at.deletes.listed.is_sorted_by(|a, b| a.0 < b.0) {
        return refuse(format!("table {table}: the LSNs of its checks do not fit its keys or rows"));
    }
    let in_segments: u64 = write.segments.iter().fold(0, |sum, s| sum.saturating_add(s.rows));
    let is_beyond = write.segment_deletes.last().is_some_and(|last| *last >= in_segments)
        || write.segment_deleted_set.iter_from(RowId(in_segments)).next().is_some();
    if !write.segment_deletes.is_sorted_by(|a, b| a < b) || is_beyond {
        return refuse(format!("table {table}: deleted rows are not among those of its segments"));
    }
    let rows = write.segments.iter().try_fold(write.row_count, |sum, s| sum.checked_add(s.rows));
    match rows {
        Some(rows) if rows < 1 << 48 => None,
        _ => refuse(format!("table {table}: too many rows")),
    }
}

/// Returns the conflict that prevents a catalog change, if any. The messages are PostgreSQL's, for a client that gives up retrying.
fn certify_catalog_change(catalog: &Catalog, change: &CatalogChange, level: Level) -> Option<Outcome> {
    let conflict = |why: String| Some(Outcome::CatalogConflict(why));
    let id_taken = |id: &TableId| catalog.id_taken(*id);
    // A new relation, or an old one under a new name.
    let certify_name = |schema: SchemaId, name: &str| {
        if !catalog.schemas.contains_key(&schema) {
            return conflict(format!("schema {schema} does not exist"));
        }
        if catalog.name_taken(schema, name) { conflict(format!("relation \"{name}\" already exists")) } else { None }
    };
    // Indexes share the namespace of relations, including the indexes of constraints.
    let certify_indexes = |table: &TableDef| {
        let taken = |name: &str| name == table.name || catalog.name_taken_beside(table.id, table.schema, name);
        let (_, name, _) = table.indexes().find(|(_, name, _)| taken(name))?;
        conflict(format!("relation \"{name}\" already exists"))
    };
    if let CatalogChange::CreateTable(table) | CatalogChange::ReplaceTable(table) = change
        && !table.row_security.roles().all(|role| catalog.access.roles.contains_key(&role))
    {
        return conflict(format!("a role that a policy of table \"{}\" names is gone", table.name));
    }
    if let CatalogChange::CreateTable(table) | CatalogChange::ReplaceTable(table) = change
        && let Some(outcome) = certify_table_server(catalog, table)
    {
        return Some(outcome);
    }
    match change {
        CatalogChange::CreateSchema(schema) => {
            if catalog.schemas.contains_key(&schema.id) || catalog.schema_in(schema.database, &schema.name).is_some() {
                return conflict(format!("schema \"{}\" already exists", schema.name));
            }
            if !catalog.databases.contains_key(&schema.database) {
                return conflict(format!("database {} does not exist", schema.database));
            }
            None
        }
        CatalogChange::RenameSchema { schema, from } => match catalog.schemas.get(&schema.id) {
            Some(known) if known.name == *from && known.database == schema.database => {
                let is_taken = catalog.schema_in(schema.database, &schema.name).is_some();
                if is_taken { conflict(format!("schema \"{}\" already exists", schema.name)) } else { None }
            }
            _ => conflict(format!("schema \"{from}\" was changed by another transaction")),
        },
        CatalogChange::DropSchema(id) => {
            if !catalog.schemas.contains_key(id) {
                return conflict(format!("schema {id} does not exist"));
            }
            let used = catalog.tables.of(*id).next().is_some()
                || catalog.views.of(*id).next().is_some()
                || catalog.sequences.of(*id).next().is_some()
                || catalog.types.0.of(*id).next().is_some()
                || catalog.functions.0.of(*id).next().is_some()
                || catalog.text_objects.values().any(|object| object.schema == *id)
                || catalog.extensions.values().any(|extension| extension.schema == *id);
            if used { conflict(format!("schema {id} is not empty")) } else { None }
        }
        CatalogChange::CreateTable(table) => {
            if !catalog.schemas.contains_key(&table.schema) {
                return conflict(format!("schema {} does not exist", table.schema));
            }
            if id_taken(&table.id) || catalog.name_taken(table.schema, &table.name) {
                return conflict(format!("relation \"{}\" already exists", table.name));
            }
            certify_indexes(table)
        }
        CatalogChange::ReplaceTable(table) => match catalog.tables.get(&table.id) {
            Some(old) if old.version + 1 == table.version => {
                let renamed = old.name != table.name || old.schema != table.schema;
                let rejected = if renamed { certify_name(table.schema, &table.name) } else { None };
                rejected.or_else(|| certify_indexes(table))
            }
            _ => Some(Outcome::SchemaConflict { table: table.id }),
        },
        CatalogChange::DropTable { id, version } => match catalog.tables.get(id) {
            Some(old) if old.version == *version => None,
            _ => Some(Outcome::SchemaConflict { table: *id }),
        },
        CatalogChange::CreateView { view, replace } => {
            if !catalog.schemas.contains_key(&view.schema) {
                return conflict(format!("schema {} does not exist", view.schema));
            }
            let existing = catalog.view_by_name(view.schema, &view.name);
            let replaces = *replace && existing.is_some_and(|old| old.id == view.id);
            if !replaces && (id_taken(&view.id) || catalog.name_taken(view.schema, &view.name)) {
                return conflict(format!("relation \"{}\" already exists", view.name));
            }
            None
        }
        CatalogChange::DropView(id) => {
            if catalog.views.contains_key(id) {
                None
            } else {
                conflict(format!("view {id} does not exist"))
            }
        }
        CatalogChange::CreateSequence(sequence) if id_taken(&sequence.id) => {
            conflict(format!("relation \"{}\" already exists", sequence.name))
        }
        CatalogChange::CreateSequence(sequence) => certify_name(sequence.schema, &sequence.name),
        CatalogChange::ReplaceSequence { sequence, from } => match catalog.sequences.get(&sequence.id) {
            Some(old) if old.epoch + 1 == sequence.epoch && old.position == *from => {
                let renamed = old.name != sequence.name || old.schema != sequence.schema;
                if renamed { certify_name(sequence.schema, &sequence.name) } else { None }
            }
            _ => conflict(format!("sequence \"{}\" was changed by another transaction", sequence.name)),
        },
        CatalogChange::MoveSequence { id, from, .. } => match catalog.sequences.get(id) {
            Some(old) if old.position == *from => None,
            _ => conflict(format!("sequence {id} was used by another transaction")),
        },
        CatalogChange::DropSequence(id) => {
            if catalog.sequences.contains_key(id) {
                None
            } else {
                conflict(format!("sequence {id} does not exist"))
            }
        }
        CatalogChange::SetComment { target, .. } if !catalog.has(target) => {
            conflict("what a comment is about does not exist any more".to_string())
        }
        CatalogChange::SetComment { .. } => None,
        CatalogChange::Access(change) => certify_access_change(catalog, change).map(Outcome::CatalogConflict),
        CatalogChange::Extension { database, name, was, now } => {
            let is_current = match (was, catalog.extensions.get(&(*database, name.clone()))) {
                (Some(was), Some(current)) => was.describes(*current),
                (was, current) => was.is_none() && current.is_none(),
            };
            match now {
                _ if !is_current => conflict(format!("extension \"{name}\" was changed by another transaction")),
                Some(now) if !catalog.schemas.contains_key(&now.schema) => conflict(format!("schema {} does not exist", now.schema)),
                Some(now) if now.owner.is_some_and(|owner| !catalog.access.roles.contains_key(&owner)) => {
                    conflict(format!("the owner of extension \"{name}\" is gone"))
                }
                _ => None,
            }
        }
        CatalogChange::TextObject(change) => certify_text_object_change(catalog, change).map(Outcome::CatalogConflict),
        CatalogChange::Publication(change) => certify_publication_change(catalog, change).map(Outcome::CatalogConflict),
        CatalogChange::Server(change) => certify_server_change(catalog, change),
        CatalogChange::EventTrigger(change) => certify_event_trigger_change(catalog, change).map(Outcome::CatalogConflict),
        CatalogChange::Type(change) => certify_type_change(catalog, change).map(Outcome::CatalogConflict),
        CatalogChange::Function(change) => certify_function_change(catalog, change).map(Outcome::CatalogConflict),
        CatalogChange::Trigger(TriggerChange { now: Some(trigger), .. }) if level >= Level::EIGHTH && !id_taken(&trigger.table) => {
            conflict(format!("what trigger {} needs is gone", trigger.name))
        }
        CatalogChange::Trigger(change) => certify_trigger_change(catalog, change).map(Outcome::CatalogConflict),
        CatalogChange::Database(change) => certify_database_change(catalog, change, level).map(Outcome::CatalogConflict),
    }
}

/// Returns the message of the conflict that prevents a database change, if any.
fn certify_database_change(catalog: &Catalog, change: &DatabaseChange, level: Level) -> Option<String> {
    let id = change.id()?;
    if catalog.databases.get(&id) != change.was.as_ref() {
        return Some("a database was changed by another transaction".to_string());
    }
    let is_fixed = id == FIRST_DATABASE.0 && level < Level::EIGHTH;
    let Some(now) = &change.now else {
        let is_used = is_fixed
            || catalog.schemas.of(id).next().is_some()
            || catalog.publications_in(id).next().is_some()
            || catalog.event_triggers_of(id).next().is_some()
            || catalog.servers_in(id).next().is_some();
        return is_used.then(|| format!("database \"{}\" is not empty", catalog.database_name(id)));
    };
    if is_fixed && now.name != FIRST_DATABASE.1 {
        return Some("the first database keeps its name".to_string());
    }
    let is_taken = catalog.database_named(&now.name).is_some_and(|other| other.id != id);
    is_taken.then(|| format!("database \"{}\" already exists", now.name))
}

/// Returns the message of the conflict that prevents a type change, if any.
fn certify_type_change(catalog: &Catalog, change: &TypeChange) -> Option<String> {
    let current = change.id().and_then(|id| catalog.types.get(id));
    if current != change.was.as_ref() {
        return Some("a type was changed by another transaction".to_string());
    }
    let now = change.now.as_ref()?;
    if !catalog.schemas.contains_key(&now.schema) {
        return Some(format!("schema {} does not exist", now.schema));
    }
    let is_taken = catalog.types.named(now.schema, &now.name).is_some_and(|other| other.id != now.id);
    is_taken.then(|| format!("type \"{}\" already exists", now.name))
}

/// Returns the message of the conflict that prevents a change of a collation or text search object, if any.
fn certify_text_object_change(catalog: &Catalog, change: &TextObjectChange) -> Option<String> {
    let object = change.now.as_ref().or(change.was.as_ref())?;
    let named = format!("{} \"{}\"", object.kind().name(), object.name);
    if catalog.text_objects.get(&change.key()?) != change.was.as_ref() {
        return Some(format!("{named} was changed by another transaction"));
    }
    let now = change.now.as_ref()?;
    if catalog.schemas.get(&now.schema).is_none_or(|schema| schema.database != now.database)
        || !catalog.access.roles.contains_key(&now.owner)
    {
        return Some(format!("the schema or the owner of {named} is gone"));
    }
    catalog
        .text_object_named(now.kind(), now.schema, &now.name)
        .filter(|other| other.oid != now.oid)
        .map(|_| format!("{named} already exists"))
}

/// Returns the message of the conflict that prevents a function change, if any.
fn certify_function_change(catalog: &Catalog, change: &FunctionChange) -> Option<String> {
    let current = change.id().and_then(|id| catalog.functions.get(id));
    if current != change.was.as_ref() {
        return Some("a function was changed by another transaction".to_string());
    }
    let now = change.now.as_ref()?;
    if !catalog.schemas.contains_key(&now.schema) {
        return Some(format!("schema {} does not exist", now.schema));
    }
    let other = catalog.functions.with_signature(now.schema, &now.name, &now.signature());
    other.is_some_and(|other| other.id != now.id).then(|| format!("function \"{}\" already exists with same argument types", now.name))
}

/// Returns the message of the conflict that prevents a trigger change, if any.
fn certify_trigger_change(catalog: &Catalog, change: &TriggerChange) -> Option<String> {
    let known = change.trigger().and_then(|trigger| catalog.triggers_on(trigger.table).find(|known| known.id == trigger.id));
    if known != change.was.as_ref() {
        return Some("a trigger was changed by another transaction".to_string());
    }
    let now = change.now.as_ref()?;
    let is_taken = catalog.triggers.get(&(now.table, now.name.clone())).is_some_and(|other| other.id != now.id);
    is_taken.then(|| format!("trigger \"{}\" already exists", now.name))
}

/// Returns the message of the conflict that prevents a change of roles or privileges, if any. Each change records its old value, so
/// concurrent changes cannot overwrite each other.
fn certify_access_change(catalog: &Catalog, change: &AccessChange) -> Option<String> {
    let access = &catalog.access;
    if !access.is_old_value_current(change) {
        return Some("roles or rights were changed by another transaction".to_string());
    }
    let is_role = |id: &RoleId| access.roles.contains_key(id);
    let are_roles = |grants: &Option<Arc<[Grant]>>| {
        let mut grants = grants.iter().flat_map(|grants| grants.iter());
        grants.all(|grant| (grant.to == PUBLIC || is_role(&grant.to)) && is_role(&grant.by))
    };
    let valid = match change {
        AccessChange::Role { was, now: Some(now) } => {
            let is_free = access.role_named(&now.name).is_none_or(|other| other.id == now.id);
            if !is_free {
                return Some(format!("role \"{}\" already exists", now.name));
            }
            now.id != PUBLIC && was.as_ref().is_none_or(|was| was.id == now.id) && (now.id != FIRST_ROLE.0 || now.superuser)
        }
        AccessChange::Role { was, now: None } => was.as_ref().is_some_and(|was| {
            let uses = access.uses(was.id);
            let is_used = uses.owned().next().is_some()
                || uses.granted().next().is_some()
                || uses.defaults().next().is_some()
                || uses.memberships().next().is_some()
                || catalog.text_objects.values().any(|object| object.owner == was.id)
                || catalog.event_triggers.values().any(|trigger| trigger.owner == was.id)
                || catalog.publications.values().any(|publication| publication.owner == was.id)
                || catalog.extensions.values().any(|extension| extension.owner == Some(was.id))
                || catalog.tables.values().any(|table| table.row_security.names(was.id));
            was.id != FIRST_ROLE.0 && !is_used
        }),
        AccessChange::Member { group, member, now, .. } => {
            let is_circle = now.is_some() && access.leads_to(*group, *member, |_| true);
            is_role(group) && is_role(member) && !is_circle && now.is_none_or(|now| is_role(&now.grantor))
        }
        AccessChange::Owner { of, now, .. } => catalog.has_target(*of) && is_role(now),
        AccessChange::Grants { on, now, .. } => catalog.has_target(*on) && are_roles(now),
        AccessChange::Defaults { of, now, .. } => {
            is_role(&of.owner) && are_roles(now) && of.database.is_none_or(|id| catalog.databases.contains_key(&id))
        }
    };
    (!valid).then(|| "a role, or what its rights are on, is gone or in use".to_string())
}
