//! `Transaction`: the snapshot that an open transaction reads, and the changes that it will commit to the log.

mod counted_memory;
pub(crate) mod log_limits;
mod own_changes;

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use imbl::{OrdMap, Vector};
use parking_lot::Mutex;
use quire_binder::names::transition_grant;
use quire_client::{PastPoint, SessionLocks, View};
use quire_error::sqlstate;
use quire_node::notifications::ListenCommand;
use quire_operators::errors::scan_error;
use quire_operators::held_rows::HeldRows;
use quire_operators::tally::Tally;
use quire_settings::transaction_modes::Modes;
use quire_table::indexes::stored_keys::KeyRows;
use quire_table::page_reader::PageColumns;
use quire_table::permits::Permit;
use quire_table::read_set::Reads;
use quire_types::{
    AccessChange, Actions, Catalog, CatalogChange, CommentTarget, EarlierVersions, FIRST_ROLE, FunctionChange, Isolation, KeyAssert,
    LockMode, Lsn, Notification, Outcome, RequiredPrivilege, RightsTarget, RoleId, SchemaDef, SequenceDef, Share, StreamRequest, TableDef,
    TableId, TableView, TxnId,
};
use sqlparser::ast::OnCommit;

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::base::errors::outcome_error;
use crate::transaction::access::default_privileges::initial_privileges;
use crate::transaction::deferred_checks::{DeferredChecks, Key, PendingKeys};
use crate::transaction::locks::transaction_locks::{Locks, OwnedLocks};
use crate::transaction::logical_messages::LogicalMessages;
use crate::transaction::own_sequences::OwnSequences;
use crate::transaction::pending_write::{PendingWrite, UNCOUNTED_WRITE_BYTES_MAX, Writes};
use crate::transaction::pinned_ids::IdPin;
use crate::transaction::scope::Scope;
use crate::transaction::state::own_changes::OwnChanges;
use crate::transaction::temporary_tables::{TempObjects, is_temporary};

/// The maximum number of rows and keys in a transaction that counts as cheap to commit.
const SMALL_MAX: u64 = 4096;

/// An open transaction: its snapshot, locks and uncommitted changes. Cloning is cheap, because rows and the read set are shared.
#[derive(Clone)]
pub(crate) struct Transaction {
    pub(crate) id: TxnId,
    pub(crate) isolation: Isolation,
    pub(crate) read_only: bool,
    /// The point in the database's history that the transaction reads, if not the present.
    pub(crate) as_of: Option<PastPoint>,
    /// Whether `quire.as_of` names that point. The transaction then takes no locks and is read-only, unlike one with an imported snapshot.
    pub(crate) reads_history: bool,
    /// Whether the transaction runs in the template database, where only roles can be changed.
    pub(crate) roles_only: bool,
    /// Whether the isolation level was requested as READ UNCOMMITTED, which behaves as READ COMMITTED.
    pub(crate) uncommitted: bool,
    /// Whether the transaction was declared DEFERRABLE, which has no effect.
    pub(crate) deferrable: bool,
    /// Whether the transaction has run a statement. That fixes its modes and, at REPEATABLE READ or above, its snapshot.
    pub(crate) queried: bool,
    /// Whether the current statement may be restarted on a newer read view: at READ COMMITTED, or as the transaction's first statement.
    pub(crate) may_restart: bool,
    /// Whether a function is running in the transaction. Its statements take no snapshots, and advance only to the read views that come
    /// with locks.
    pub(crate) is_within_statement: bool,
    /// When the transaction began, in microseconds since 1970: the value of `now()`.
    began: i64,
    view: Arc<View>,
    catalog: Arc<Catalog>,
    /// A number that grows whenever the catalog's tables or publications may have changed. No pending write starts with the first value.
    pub(super) catalog_epoch: u64,
    pub(super) changes: OwnChanges,
    pub(super) writes: Writes,
    /// Counts the buffered rows and the events of deferred triggers against the memory limit.
    row_memory: Tally,
    /// The snapshot of the transaction's first statement that wrote. The log checks the commit for conflicts since this snapshot, except
    /// for checks that have their own LSN.
    pub(super) write_snapshot: Option<Lsn>,
    /// Whether the current statement reuses a cached read view instead of a new snapshot, and so may read only what the log validates at
    /// COMMIT.
    at_hand: bool,
    /// Whether that view may be older than the transaction, because the statement is its first.
    pub(crate) lacks_snapshot: bool,
    locks: Locks,
    /// Holds the transaction's locks until its last copy is dropped.
    _owned_locks: Option<Arc<OwnedLocks>>,
    /// The relations that the current statement has redefined or dropped, each with the lock mode that the change requires.
    redefined: Vec<(TableId, LockMode)>,
    /// The tables that LOCK TABLE protects from writers, each with the LSN of the read view that came with its lock.
    pub(super) locked_tables: BTreeMap<TableId, Lsn>,
    /// The keys that foreign keys and exclusion constraints have checked, in case the commit must check them again.
    pub(crate) checked: OrdMap<Key, PendingKeys>,
    /// The size of the keys in `checked`, and of those that singly written rows reference.
    pub(crate) checked_bytes: usize,
    /// Counts the checked and the deferred keys against the memory limit.
    key_memory: Tally,
    /// Whether the transaction has used ON CONFLICT to decide whether to insert a row.
    pub(crate) has_upserted: bool,
    /// The transaction's read set, which is recorded at SERIALIZABLE.
    reads: Arc<Reads>,
    /// At SERIALIZABLE, how many keys each table's write had claimed when they were last counted. A rollback does not restore the counts.
    pub(super) claim_counts: Arc<Mutex<Vec<(TableId, usize)>>>,
    /// The read set of a SERIALIZABLE caller, in which a read-only function records its reads.
    caller_reads: Option<Arc<Reads>>,
    /// The ON COMMIT action of each temporary table.
    on_commit: BTreeMap<TableId, OnCommit>,
    /// The constraint checks and triggers that are deferred to the end of the transaction.
    pub(crate) deferred: DeferredChecks,
    /// The role that the current statement runs as, which owns the objects that the statement creates.
    role: RoleId,
    /// The privileges that the transaction's changes required, which the commit carries to the log.
    pub(super) needs: Vec<RequiredPrivilege>,
    /// The notifications that the transaction sends when it commits.
    pub(crate) notifications: Vector<Notification>,
    /// The changes of replication slots that the commit asks for.
    pub(crate) stream: StreamRequest,
    /// The transaction's logical messages. They are kept apart from `stream`, since each statement copies the transaction.
    pub(crate) messages: LogicalMessages,
    /// The current statement's warnings about changes that subscribers will not get.
    pub(crate) stream_warnings: Vec<String>,
    /// The transaction's LISTEN and UNLISTEN commands, which take effect when it commits.
    pub(crate) said: Vec<ListenCommand>,
    /// The locks that represent the snapshots which the transaction has exported. They are released when it ends.
    pub(crate) exported: Vec<Arc<Mutex<SessionLocks>>>,
}

impl Transaction {
    /// Returns a table's newest rows, including the transaction's own, for checking keys.
    pub(crate) async fn key_rows(&self, table: &Arc<TableDef>, source: &PageColumns) -> Result<KeyRows, SqlError> {
        let view = self.scope().newest_view([table.id])?;
        self.key_rows_in(&view, table, source).await
    }

    /// Returns a table's rows in the given read view, including the transaction's own, for checking keys.
    pub(crate) async fn key_rows_in(&self, view: &View, table: &Arc<TableDef>, source: &PageColumns) -> Result<KeyRows, SqlError> {
        let committed = source.rows(view, Permit::for_constraint(table)).await.map_err(scan_error)?;
        let own = self.writes.get(&table.id).cloned().unwrap_or_default();
        Ok(KeyRows { table: table.clone(), committed, own, lsn: view.lsn })
    }

    /// Returns the transaction's isolation level and other modes, as the settings show them.
    pub(crate) fn modes(&self) -> Modes {
        Modes::new(self.isolation, self.uncommitted, self.read_only, self.deferrable)
    }

    /// Adopts the modes of the previous transaction, for AND CHAIN.
    pub(crate) fn take_modes(&mut self, modes: &Modes) {
        (self.isolation, self.uncommitted, self.read_only, self.deferrable) =
            (modes.isolation, modes.uncommitted, modes.read_only, modes.deferrable);
    }

    /// Begins a transaction on a read view. `began` is its start time, in microseconds since 1970.
    pub(crate) fn begin(view: Arc<View>, isolation: Isolation, read_only: bool, began: i64) -> Transaction {
        Transaction {
            id: TxnId(quire_kit::random::u128()),
            isolation,
            read_only,
            as_of: None,
            reads_history: false,
            roles_only: false,
            uncommitted: false,
            deferrable: false,
            queried: false,
            may_restart: false,
            is_within_statement: false,
            began,
            catalog: view.catalog.clone(),
            catalog_epoch: 1,
            view,
            changes: OwnChanges::default(),
            writes: Writes::default(),
            row_memory: Tally::default(),
            write_snapshot: None,
            at_hand: false,
            lacks_snapshot: false,
            locks: Locks::default(),
            _owned_locks: None,
            redefined: vec![],
            locked_tables: BTreeMap::new(),
            checked: OrdMap::new(),
            checked_bytes: 0,
            key_memory: Tally::default(),
            has_upserted: false,
            reads: Arc::default(),
            claim_counts: Arc::default(),
            caller_reads: None,
            on_commit: BTreeMap::new(),
            deferred: DeferredChecks::default(),
            role: FIRST_ROLE.0,
            needs: vec![],
            notifications: Vector::new(),
            stream: StreamRequest::default(),
            messages: LogicalMessages::default(),
            stream_warnings: vec![],
            said: vec![],
            exported: vec![],
        }
    }

    /// Moves the transaction out for a callee that will return it. The copy left behind has no rows or notifications.
    pub(crate) fn lend(&mut self) -> Transaction {
        Transaction { writes: std::mem::take(&mut self.writes), notifications: std::mem::take(&mut self.notifications), ..self.clone() }
    }

    /// Returns a fingerprint that changes whenever the transaction changes the table's rows.
    pub(crate) fn write_mark(&self, table: TableId) -> (u64, usize, usize, u64, bool) {
        self.writes
            .get(&table)
            .map(|own| (own.used_up, own.batches.rows(), own.segments.len(), own.deleted.len(), own.truncated))
            .unwrap_or_default()
    }

    /// Pins the ids of the transaction's own rows, in one table or in all, so that they are not renumbered. A partitioned table stands
    /// for all tables.
    pub(crate) fn pin_ids(&self, only: Option<TableId>) -> IdPin {
        let only = only.filter(|id| self.catalog.tables.get(id).is_none_or(|table| !table.is_partitioned()));
        let mut pin = IdPin::default();
        self.writes.iter().filter(|(id, _)| only.is_none_or(|only| only == **id)).for_each(|(_, write)| write.pin_ids(&mut pin));
        pin
    }

    /// Frees the rows that the transaction has inserted and deleted again, where that is worth a copy and no statement has pinned their
    /// ids.
    pub(crate) fn drop_dead_rows(&mut self, held_rows: &Arc<HeldRows>) -> Result<(), SqlError> {
        let wasteful: Vec<TableId> = self.writes.iter().filter(|(_, write)| write.should_drop_dead_rows()).map(|(id, _)| *id).collect();
        for table in wasteful {
            let is_temporary = self.is_temp(table);
            if let Some(write) = self.writes.get_mut(table) {
                write.drop_dead_rows((is_temporary || write.held_bytes() > UNCOUNTED_WRITE_BYTES_MAX).then_some(held_rows))?;
            }
        }
        Ok(())
    }

    /// Returns the transaction's uncommitted writes.
    #[inline]
    pub(crate) fn own(&self) -> &Writes {
        &self.writes
    }

    /// Increments a table's version, so that statements which change its rows must be planned again.
    pub(crate) fn touch(&mut self, what: &str, table: TableId) -> Result<(), SqlError> {
        let Some(table) = self.catalog.tables.get(&table).cloned() else { return Ok(()) };
        let ordinals: Vec<Option<u32>> = (0..table.constraints.len() as u32).map(Some).collect();
        self.redefine(what, TableDef { version: table.version + 1, ..table.as_ref().clone() }, &ordinals)
    }

    /// Creates a read-only transaction that sees the same data as a statement's scope.
    pub(crate) fn reading(scope: &Scope) -> Transaction {
        let mut transaction = Transaction::begin(scope.view.clone(), Isolation::RepeatableRead, true, scope.began);
        transaction.writes = scope.own.clone();
        transaction.caller_reads = scope.reads.clone();
        transaction.catalog = scope.catalog.clone();
        transaction.queried = true;
        transaction.as_of = scope.as_of;
        transaction.reads_history = scope.reads_history;
        transaction.locks = scope.locks.clone();
        transaction
    }

    /// Returns when the transaction began, in microseconds since 1970.
    pub(crate) fn began(&self) -> i64 {
        self.began
    }

    /// Sets the transaction's start time, for a transaction that begins later than its enclosing statement.
    pub(crate) fn begin_at(&mut self, began: i64) {
        self.began = began;
    }

    /// Makes the transaction the owner of a lock set.
    pub(crate) fn with_locks(self, locks: Arc<OwnedLocks>) -> Transaction {
        Transaction { locks: locks.0.clone(), _owned_locks: Some(locks), ..self }
    }

    #[inline]
    pub(crate) fn locks(&self) -> &Locks {
        &self.locks
    }

    /// Whether the transaction uses one snapshot for all its statements: REPEATABLE READ or SERIALIZABLE.
    #[inline]
    pub(crate) fn is_repeatable(&self) -> bool {
        self.isolation != Isolation::ReadCommitted
    }

    /// Whether the current statement has redefined, dropped or truncated a table, or checked one as a whole.
    pub(crate) fn has_redefined(&self) -> bool {
        !self.redefined.is_empty() || !self.read_only && self.writes.iter().any(|(_, write)| write.is_newly_checked())
    }

    /// Takes the tables that the statement has redefined, dropped, truncated or checked, each with its lock mode and whether the statement
    /// depends on its rows. Their checks count as made at the LSN `checked_at`.
    pub(crate) fn take_redefined(&mut self, checked_at: Lsn) -> Vec<(TableId, LockMode, bool)> {
        let mut tables: Vec<_> = self.redefined.drain(..).map(|(table, mode)| (table, mode, false)).collect();
        for (id, write) in self.writes.iter_mut().filter(|(_, write)| write.is_newly_checked()) {
            write.table_checked_at = Some(checked_at);
            tables.push((*id, if write.own.truncated { LockMode::AccessExclusive } else { LockMode::Share }, true));
        }
        // The strongest first: two transactions that each upgrade a lock would wait for each other.
        tables.sort_by_key(|(_, mode, _)| std::cmp::Reverse(*mode));
        tables
    }

    /// Adds the session's temporary objects and their rows to the transaction.
    pub(crate) fn with_temp(mut self, temp: &TempObjects) -> Transaction {
        if temp.schema.is_some() {
            temp.add_to(Arc::make_mut(&mut self.catalog));
            temp.rows.iter().for_each(|(id, write)| self.writes.insert(*id, write.clone()));
            self.on_commit = temp.on_commit.clone();
        }
        self
    }

    /// Returns the temporary objects that the session keeps once the transaction has committed.
    pub(crate) fn temp(&self) -> TempObjects {
        let mut temp = TempObjects::of(&self.catalog);
        if temp.schema.is_some() {
            temp.rows = self.writes.iter().filter(|(id, _)| temp.tables.contains_key(id)).map(|(id, write)| (*id, write.clone())).collect();
            temp.on_commit = self.on_commit.clone();
        }
        temp.committed()
    }

    /// Returns the schema of temporary tables, creating it if needed.
    pub(crate) fn temp_schema(&mut self, backend_pid: i32) -> Arc<SchemaDef> {
        let database = self.catalog.database;
        if !self.catalog.schemas.contains_key(&TEMP_SCHEMA) {
            let schema = SchemaDef { id: TEMP_SCHEMA, name: format!("pg_temp_{backend_pid}"), database };
            Arc::make_mut(&mut self.catalog).schemas.insert(TEMP_SCHEMA, Arc::new(schema));
        }
        self.catalog.schemas[&TEMP_SCHEMA].clone()
    }

    /// Removes the temporary table with this name from the catalog, and returns its definition. Its rows stay.
    pub(crate) fn hide_temporary(&mut self, name: &str) -> Option<Arc<TableDef>> {
        let known = self.catalog.table_by_name(TEMP_SCHEMA, name)?.clone();
        Arc::make_mut(&mut self.catalog).tables.remove(&known.id);
        Some(known)
    }

    /// Adds a transition table with the given rows, which every role may read. The trigger's function runs as `role`.
    pub(crate) fn add_temporary(&mut self, def: TableDef, rows: PendingWrite, role: RoleId) {
        self.writes.insert(def.id, rows);
        let catalog = Arc::make_mut(&mut self.catalog);
        catalog.access.grants.insert(RightsTarget::Relation(def.id), Arc::new([transition_grant(role)]));
        catalog.tables.insert(def.id, Arc::new(def));
    }

    /// Removes the given temporary tables, and restores those in `back` that they had hidden. With `and_schema`, also removes the temporary
    /// schema if no table is left.
    pub(crate) fn remove_temporary(&mut self, tables: &[TableId], back: Vec<Arc<TableDef>>, and_schema: bool) {
        self.writes.retain(|id| !tables.contains(id));
        let catalog = Arc::make_mut(&mut self.catalog);
        catalog.tables.retain(|id, _| !tables.contains(id));
        for id in tables {
            catalog.access.grants.remove(&RightsTarget::Relation(*id));
        }
        catalog.tables.extend(back.into_iter().map(|table| (table.id, table)));
        if and_schema && !catalog.tables.values().any(|table| table.schema == TEMP_SCHEMA) {
            catalog.schemas.remove(&TEMP_SCHEMA);
        }
    }

    /// Sets the ON COMMIT action of a temporary table.
    pub(crate) fn on_commit(&mut self, table: TableId, what: OnCommit) {
        self.on_commit.insert(table, what);
    }

    /// Drops all temporary objects, for DISCARD TEMP.
    pub(crate) fn discard_temp(&mut self) {
        let temp = TempObjects::of(&self.catalog);
        let catalog = Arc::make_mut(&mut self.catalog);
        catalog.tables.retain(|id, _| !temp.tables.contains_key(id));
        catalog.views.retain(|id, _| !temp.views.contains_key(id));
        catalog.sequences.retain(|id, _| !temp.sequences.contains_key(id));
        if !temp.functions.is_empty() {
            Arc::make_mut(&mut catalog.functions).0.retain(|id, _| !temp.functions.contains_key(id));
        }
        for of in temp.owners.keys() {
            catalog.access.owners.remove(of);
        }
        for on in temp.grants.keys() {
            catalog.access.grants.remove(on);
        }
        self.writes.retain(|id| !temp.tables.contains_key(id));
    }

    pub(super) fn is_temp(&self, table: TableId) -> bool {
        self.catalog.tables.get(&table).is_some_and(|table| table.schema == TEMP_SCHEMA)
    }

    /// Moves the transaction to a newer read view, as READ COMMITTED does for each statement. Fails with 40001 if a table that the
    /// transaction has written was altered, because its rows were built for the old definition.
    pub(crate) fn refresh(&mut self, mut view: Arc<View>) -> Result<(), SqlError> {
        // The log does not have the rows of a new clone yet.
        for (id, _) in self.writes.iter().filter(|(_, write)| write.share.is_some()) {
            if let Some(rows) = self.view.tables.get(id) {
                Arc::make_mut(&mut view).tables.insert(*id, rows.clone());
            }
        }
        if !Arc::ptr_eq(&view.catalog, &self.view.catalog) {
            self.catalog = self.apply_own_changes(view.catalog.clone())?;
            self.catalog_epoch += 1;
            // The rows written so far are valid for the new table versions, and further rows are built for those versions.
            self.writes
                .iter_mut()
                .for_each(|(id, write)| write.version = self.catalog.tables.get(id).map_or(write.version, |table| table.version));
        }
        // A slot that sends all tables changes what writes must keep, as a publication does.
        if view.stream.sends_all_tables(self.catalog.database) != self.view.stream.sends_all_tables(self.catalog.database) {
            self.catalog_epoch += 1;
        }
        self.view = view;
        self.at_hand = false;
        self.lacks_snapshot = false;
        Ok(())
    }

    /// Applies the transaction's own catalog changes to a newer catalog. Fails if a table that the transaction has written was altered
    /// incompatibly.
    fn apply_own_changes(&self, mut catalog: Arc<Catalog>) -> Result<Arc<Catalog>, SqlError> {
        if !self.changes.is_empty() || self.catalog.schemas.contains_key(&TEMP_SCHEMA) {
            let own = Arc::make_mut(&mut catalog);
            self.changes.iter().for_each(|change| own.apply(change));
            TempObjects::of(&self.catalog).add_to(own);
        }
        let is_good = |table: &Arc<TableDef>, write: &PendingWrite| {
            table.accepts_writes_of(write.version) || write.only_references() && table.accepts_reads_of(write.version)
        };
        let altered = self.writes.iter().find(|(id, write)| !catalog.tables.get(*id).is_some_and(|table| is_good(table, write)));
        if let Some((id, _)) = altered {
            let old = self.catalog.clone();
            return Err(outcome_error(&Outcome::SchemaConflict { table: *id }, |id| old.tables.get(&id).cloned()));
        }
        Ok(catalog)
    }

    /// Moves the transaction to a cached read view instead of a new snapshot. The statement may then read only what the log validates at
    /// COMMIT.
    pub(crate) fn borrow(&mut self, view: Arc<View>) -> Result<(), SqlError> {
        self.refresh(view)?;
        self.at_hand = true;
        Ok(())
    }

    /// Whether the current statement runs on a cached read view instead of a new snapshot.
    pub(crate) fn is_at_hand(&self) -> bool {
        self.at_hand
    }

    #[inline]
    pub(crate) fn view(&self) -> &Arc<View> {
        &self.view
    }

    #[inline]
    pub(crate) fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    /// Returns the scope for the transaction's next statement: its read view, catalog and own rows.
    pub(crate) fn scope(&self) -> Scope {
        Scope {
            view: self.view.clone(),
            catalog: self.catalog.clone(),
            target_view: None,
            own: self.writes.clone(),
            is_within_statement: self.is_within_statement,
            txn_id: self.id,
            began: self.began,
            reads: self.certified_reads().or_else(|| self.caller_reads.clone()),
            as_of: self.as_of,
            reads_history: self.reads_history,
            locks: self.locks.clone(),
            is_repeatable: self.is_repeatable(),
            may_restart: self.may_restart,
        }
    }

    /// Returns the read set in which to record reads; `None` if they are not checked at commit. A read-only transaction is serializable by
    /// its snapshot.
    pub(crate) fn certified_reads(&self) -> Option<Arc<Reads>> {
        (self.isolation == Isolation::Serializable && !self.only_reads()).then(|| self.reads.clone())
    }

    /// Whether the transaction has anything to commit to the log.
    pub(crate) fn has_changes(&self) -> bool {
        self.has_effects() || self.locks.are_certified()
    }

    /// Whether the transaction's commit has effects that other sessions will see. Locks do not count.
    pub(super) fn has_effects(&self) -> bool {
        let writes = self.writes.iter().any(|(id, write)| !write.is_empty() && !self.is_temp(*id));
        !self.changes.is_empty() || writes || !self.notifications.is_empty() || self.has_stream_request()
    }

    fn has_stream_request(&self) -> bool {
        !self.stream.slots.is_empty() || !self.stream.messages.is_empty() || !self.messages.is_empty()
    }

    /// Whether the transaction is read-only: by its mode, or because its read view is of a standby or a demoted database.
    pub(crate) fn only_reads(&self) -> bool {
        self.read_only || self.view.standby_at.is_some()
    }

    pub(crate) fn check_writable(&self, what: &str) -> Result<(), SqlError> {
        if self.only_reads() || self.roles_only || self.reads_history {
            return Err(SqlError::new(sqlstate::READ_ONLY_SQL_TRANSACTION, format!("cannot execute {what} in a read-only transaction")));
        }
        Ok(())
    }

    /// Whether a change drops a function of the session, after the temporary relation whose rows it used has been dropped.
    fn drops_temporary_function(&self, change: &CatalogChange) -> bool {
        let CatalogChange::Function(FunctionChange { was: Some(was), now: None }) = change else { return false };
        let is_of_it = |change: &CatalogChange| matches!(change, CatalogChange::Function(made) if made.id() == Some(was.id));
        // DROP DATABASE drops functions that neither catalog has.
        self.catalog.functions.get(was.id).is_some()
            && self.view.catalog.functions.get(was.id).is_none()
            && !self.changes.iter().any(is_of_it)
    }

    /// Records a catalog change that was found valid against [`Transaction::catalog`].
    pub(crate) fn change(&mut self, what: &str, mut change: CatalogChange) -> Result<(), SqlError> {
        if is_temporary(&change, &self.catalog) || self.drops_temporary_function(&change) {
            if let CatalogChange::DropTable { id, .. } = &change {
                self.writes.retain(|table| table != id);
                self.on_commit.remove(id);
            }
            let rights = initial_privileges(&change, &self.catalog, self.role);
            let catalog = Arc::make_mut(&mut self.catalog);
            std::iter::once(&change).chain(&rights).for_each(|change| catalog.apply(change));
            return Ok(());
        }
        if self.only_reads() || !is_of_all_databases(&change) {
            self.check_writable(what)?;
        }
        self.write_snapshot.get_or_insert(self.view.lsn);
        self.catalog_epoch += 1;
        match &mut change {
            CatalogChange::CreateTable(new) => new.earlier = EarlierVersions::default(),
            CatalogChange::ReplaceTable(new) => {
                let old = self.catalog.tables.get(&new.id);
                new.earlier = old.map(|old| old.earlier_versions_after(new)).unwrap_or_default();
                // The weakest mode that blocks transactions whose commits the new version would fail, and other DDL on the table.
                let mode = match new.earlier {
                    EarlierVersions { reads: 0, .. } => LockMode::AccessExclusive,
                    _ if old.is_some_and(|old| gains_partition(old, new)) => LockMode::ShareUpdateExclusive,
                    EarlierVersions { writes: 0, .. } => LockMode::ShareRowExclusive,
                    _ => LockMode::ShareUpdateExclusive,
                };
                self.redefined.push((new.id, mode));
            }
            CatalogChange::DropTable { id, .. } | CatalogChange::DropView(id) => self.redefined.push((*id, LockMode::AccessExclusive)),
            CatalogChange::CreateView { view, replace: true } => self.redefined.push((view.id, LockMode::AccessExclusive)),
            _ => {}
        }
        if let CatalogChange::DropTable { id, .. } = &change {
            self.warn_of_lost_changes(*id, "dropped");
            self.writes.retain(|table| table != id);
            if self.changes.iter().any(|c| matches!(c, CatalogChange::CreateTable(def) if def.id == *id)) {
                // Created and dropped by the same transaction: nothing goes to the log.
                self.changes.retain(|c| c.relation() != Some(*id));
                Arc::make_mut(&mut self.catalog).apply(&change);
                return Ok(());
            }
        }
        if let CatalogChange::DropSequence(id) = &change
            && self.changes.iter().any(|c| matches!(c, CatalogChange::CreateSequence(def) if def.id == *id))
        {
            self.changes.retain(|c| c.relation() != Some(*id));
            Arc::make_mut(&mut self.catalog).apply(&change);
            return Ok(());
        }
        let rights = initial_privileges(&change, &self.catalog, self.role);
        let earlier = self.catalog_if_coverage_matters(&change);
        for change in std::iter::once(change).chain(rights) {
            Arc::make_mut(&mut self.catalog).apply(&change);
            self.changes.push(change);
        }
        if let Some(earlier) = earlier {
            self.warn_of_lost_coverage(&earlier);
        }
        Ok(())
    }

    /// Records catalog changes that create copies of objects, with their own owners and privileges.
    pub(crate) fn copy(&mut self, what: &str, changes: Vec<CatalogChange>) -> Result<(), SqlError> {
        self.check_writable(what)?;
        self.write_snapshot.get_or_insert(self.view.lsn);
        self.catalog_epoch += 1;
        changes.iter().for_each(|change| Arc::make_mut(&mut self.catalog).apply(change));
        changes.into_iter().for_each(|change| self.changes.push(change));
        Ok(())
    }

    /// Returns the tables that the transaction drops.
    pub(crate) fn dropped_tables(&self) -> HashSet<TableId> {
        self.changes.iter().filter(|change| matches!(change, CatalogChange::DropTable { .. })).filter_map(CatalogChange::relation).collect()
    }

    /// Makes a new table a clone that shares the segments of a table in `source`. The log checks no other changes of its rows, so the
    /// statement must be the transaction's last.
    pub(crate) fn share(&mut self, what: &str, table: &TableDef, share: Share, source: &View) -> Result<(), SqlError> {
        let segments = source.tables.get(&share.from).map(|rows| rows.segments.clone()).unwrap_or_default();
        let rows = TableView { next_row_id: share.next_row_id, segments, deleted: share.deleted.clone(), ..TableView::default() };
        Arc::make_mut(&mut self.view).tables.insert(table.id, Arc::new(rows));
        self.write(what, table.id, table.version)?.share = Some(Arc::new(share));
        Ok(())
    }

    /// Sets the role that statements run as, and records the privileges that they required.
    pub(crate) fn set_role_and_needs(&mut self, role: RoleId, needs: impl IntoIterator<Item = RequiredPrivilege>) {
        self.role = role;
        for need in needs {
            if !self.needs.contains(&need) {
                self.needs.push(need);
            }
        }
    }

    /// Returns the pending write of a table, creating it if needed.
    pub(crate) fn write(&mut self, what: &str, table: TableId, version: u64) -> Result<&mut PendingWrite, SqlError> {
        let def = self.catalog.tables.get(&table);
        let is_temporary = def.is_some_and(|def| def.schema == TEMP_SCHEMA);
        if !is_temporary {
            self.check_writable(what)?;
            // A statement on a cached view reads nothing to certify, so the first statement that does read sets the snapshot.
            if !self.at_hand {
                self.write_snapshot.get_or_insert(self.view.lsn);
            }
        }
        let unseen_from = || self.view.tables.get(&table).map(|rows| rows.next_row_id).unwrap_or_default();
        let write = self.writes.get_or_insert_with(table, || PendingWrite::new(version, unseen_from()));
        if write.streaming.epoch != self.catalog_epoch
            && let Some(def) = def
        {
            let is_listed = !is_temporary && !self.catalog.published_actions(table).is_empty();
            write.set_streamed(is_listed, !is_temporary && self.view.stream.sends_table(&self.catalog, table), def);
            (write.streaming.epoch, write.streaming.checked) = (self.catalog_epoch, Actions::NONE);
        }
        Ok(write)
    }

    /// Returns the pending write of a table, if there is one.
    pub(crate) fn existing_write(&mut self, table: TableId) -> Option<&mut PendingWrite> {
        self.writes.get_mut(table)
    }

    /// Removes all rows of a table.
    pub(crate) fn truncate(&mut self, what: &str, permit: Permit<'_>) -> Result<(), SqlError> {
        let table = permit.table();
        // Under its lock all rows go, also those that the transaction's snapshot does not have.
        let is_locked = self.locks.holds(quire_types::LockName::Table(table.id), LockMode::Exclusive);
        let table_checked_at = is_locked.then(|| self.locks.newest(self.view.lsn).map_or(self.view.lsn, |newest| newest.lsn));
        if self.writes.of(table.id).is_some_and(PendingWrite::is_rewrite) {
            self.warn_of_lost_changes(table.id, "rewritten and truncated");
        }
        let write = self.write(what, table.id, table.version)?;
        write.truncate()?;
        write.table_checked_at = table_checked_at;
        Ok(())
    }

    /// Returns the catalog and rows that a statement would see if the table had the definition `def`.
    pub(crate) fn scope_with(&self, def: &TableDef) -> Result<Scope, SqlError> {
        let mut scope = self.scope();
        Arc::make_mut(&mut scope.catalog).tables.insert(def.id, Arc::new(def.clone()));
        if let Some(write) = scope.own.get_mut(def.id) {
            write.widen(def)?;
        }
        Ok(scope)
    }

    /// Replaces a table's definition. `ordinals` has the previous ordinal of each constraint. The transaction's own rows are converted to
    /// the new definition, and comments follow renamed constraints.
    pub(crate) fn redefine(&mut self, what: &str, mut def: TableDef, ordinals: &[Option<u32>]) -> Result<(), SqlError> {
        // The index that has ordered the table may be gone.
        def.clustering = def.chosen_clustering();
        if let Some(write) = self.writes.get_mut(def.id) {
            write.version = def.version;
            write.widen(&def)?;
            let moved = |(key, lsn): &(KeyAssert, Lsn)| {
                let constraint = ordinals.iter().position(|old| *old == Some(key.constraint))?;
                Some((KeyAssert { constraint: constraint as u32, ..*key }, *lsn))
            };
            for keys in [&mut write.keys.named, &mut write.key_reads.named] {
                *keys = keys.iter().filter_map(moved).collect();
            }
        }
        let moved = self.moved_comments(&def, ordinals);
        self.change(what, CatalogChange::ReplaceTable(def))?;
        self.restore_comments(what, moved)
    }

    /// Returns the comments on the constraints and indexes that a new table definition renames, attached to the new names.
    fn moved_comments(&self, def: &TableDef, ordinals: &[Option<u32>]) -> Vec<(CommentTarget, Arc<str>)> {
        let Some(old) = self.catalog.tables.get(&def.id) else { return vec![] };
        let of_kind: [fn(TableId, String) -> CommentTarget; 2] = [CommentTarget::Constraint, CommentTarget::Index];
        let mut moved = vec![];
        for (constraint, ordinal) in def.constraints.iter().zip(ordinals) {
            let Some(before) = ordinal.and_then(|n| old.constraints.get(n as usize)) else { continue };
            if before.name == constraint.name {
                continue;
            }
            for target in of_kind {
                if let Some(text) = self.catalog.comments.get(&target(def.id, before.name.clone())) {
                    moved.push((target(def.id, constraint.name.clone()), text.clone()));
                }
            }
        }
        for column in &def.columns {
            if let Some(before) = old.column(column.id).and_then(|before| before.not_null.name.clone())
                && let Some(name) = column.not_null.name.clone().filter(|name| *name != before)
                && let Some(text) = self.catalog.comments.get(&CommentTarget::Constraint(def.id, before))
            {
                moved.push((CommentTarget::Constraint(def.id, name), text.clone()));
            }
        }
        moved
    }

    /// Restores comments that a catalog change removed, although their objects exist again.
    pub(crate) fn restore_comments(&mut self, what: &str, comments: Vec<(CommentTarget, Arc<str>)>) -> Result<(), SqlError> {
        for (target, text) in comments {
            self.change(what, CatalogChange::SetComment { target, text: Some(text) })?;
        }
        Ok(())
    }

    /// Replaces a sequence's definition. A sequence that the transaction has already created or altered goes to the log once, in its final
    /// state.
    pub(crate) fn redefine_sequence(&mut self, old: &SequenceDef, new: SequenceDef) -> Result<(), SqlError> {
        self.check_writable("ALTER SEQUENCE")?;
        let own = self.changes.iter_mut().find_map(|change| match change {
            CatalogChange::CreateSequence(sequence) | CatalogChange::ReplaceSequence { sequence, .. } if sequence.id == new.id => {
                Some(sequence)
            }
            _ => None,
        });
        match own {
            Some(sequence) => {
                *sequence = SequenceDef { epoch: sequence.epoch, ..new };
                let sequence = Arc::new(sequence.clone());
                Arc::make_mut(&mut self.catalog).sequences.insert(sequence.id, sequence);
                Ok(())
            }
            None => self.change("ALTER SEQUENCE", CatalogChange::ReplaceSequence { sequence: new, from: old.position }),
        }
    }

    /// Copies the session's current positions into the sequences that the transaction has created or altered, before the commit.
    pub(crate) fn settle_sequences(&mut self, own: &OwnSequences) {
        if self.changes.is_empty() {
            return;
        }
        for change in self.changes.iter_mut() {
            if let CatalogChange::CreateSequence(sequence) | CatalogChange::ReplaceSequence { sequence, .. } = change
                && let Some(position) = own.uncommitted(sequence.id)
            {
                sequence.position = position;
            }
        }
    }

    /// Whether the transaction is so small that committing it, or changing one more row, is cheap.
    pub(crate) fn is_small(&self) -> bool {
        let size = |write: &PendingWrite| {
            write.batch_rows() as u64 + write.own.deleted.len() + (write.keys.named.len() + write.key_reads.named.len()) as u64
        };
        self.changes.is_empty() && !self.deferred.is_waiting() && self.writes.iter().map(|(_, write)| size(write)).sum::<u64>() <= SMALL_MAX
    }

    /// Whether any session could continue and commit the transaction: it is small, and has only changed rows of permanent tables.
    pub(crate) fn changes_few_rows_only(&self) -> bool {
        let says_nothing = self.notifications.is_empty() && self.said.is_empty() && !self.locks.are_certified();
        let has_loaded = self.writes.iter().any(|(_, write)| write.has_segments());
        self.is_small() && Arc::ptr_eq(&self.catalog, &self.view.catalog) && says_nothing && !has_loaded && !self.has_stream_request()
    }

    /// Removes duplicates from the transaction's notifications, and returns them.
    pub(crate) fn distinct_notifications(&mut self) -> Vec<Notification> {
        let mut seen = HashSet::new();
        self.notifications.retain(|told| seen.insert(told.clone()));
        self.notifications.iter().cloned().collect()
    }
}

/// Whether a table's new definition adds a partition or reorders the partitions. Such a change need not conflict with concurrent writers: a
/// partitioned table has no rows of its own, and its default partition gets a new version too.
fn gains_partition(old: &TableDef, new: &TableDef) -> bool {
    let (before, after) = (&old.inheritance.children, &new.inheritance.children);
    old.is_partitioned() && before != after && before.len() <= after.len()
}

/// Whether a catalog change concerns objects that all databases share: roles, memberships and the databases themselves.
fn is_of_all_databases(change: &CatalogChange) -> bool {
    matches!(change, CatalogChange::Access(AccessChange::Role { .. } | AccessChange::Member { .. }) | CatalogChange::Database(_))
}
