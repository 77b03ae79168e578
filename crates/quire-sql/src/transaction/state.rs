//! A transaction on its way: the snapshot it reads, and what it will ask the log to commit.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use imbl::{OrdMap, Vector};
use parking_lot::Mutex;
use quire_client::{PastPoint, SessionLocks, View};
use quire_error::sqlstate;
use quire_node::notifications::ListenCommand;
use quire_settings::transaction_modes::Modes;
use quire_table::execution::errors::scan_error;
use quire_table::execution::held_rows::HeldRows;
use quire_table::indexes::stored_keys::KeyRows;
use quire_table::page_reader::PageColumns;
use quire_table::permits::Permit;
use quire_table::read_set::Reads;
use quire_types::{
    AccessChange, Catalog, CatalogChange, CommentTarget, EarlierVersions, FIRST_ROLE, Grant, Isolation, KeyAssert, LockMode, Lsn, Need,
    Notification, Outcome, PUBLIC, Rights, RightsTarget, RoleId, SchemaDef, SequenceDef, Share, TableDef, TableId, TableView, TxnId,
};
use sqlparser::ast::OnCommit;

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::base::errors::outcome_error;
use crate::transaction::access::default_privileges::first_rights;
use crate::transaction::deferred_checks::{Deferred, Key, Waiting};
use crate::transaction::locks::transaction_locks::{Locks, OwnedLocks};
use crate::transaction::own_sequences::OwnSequences;
use crate::transaction::pending_write::{PILED_BYTES_MAX, PendingWrite, Writes};
use crate::transaction::pinned_ids::IdPin;
use crate::transaction::scope::Scope;
use crate::transaction::temporary_tables::{TempObjects, is_temporary};

/// Rows and keys that make a commit in no time.
const SMALL_MAX: u64 = 4096;

/// One transaction. A copy is cheap: rows and what was read are shared.
#[derive(Clone)]
pub(crate) struct Transaction {
    pub(crate) id: TxnId,
    pub(crate) isolation: Isolation,
    pub(crate) read_only: bool,
    /// It reads the database as it was, and changes nothing.
    pub(crate) as_of: Option<PastPoint>,
    /// In a database that has nothing of its own: roles are all that can change.
    pub(crate) roles_only: bool,
    /// READ COMMITTED, by the name of READ UNCOMMITTED.
    pub(crate) uncommitted: bool,
    /// DEFERRABLE, which makes no difference.
    pub(crate) deferrable: bool,
    /// It has run a statement: its modes stand, and so does its snapshot, if it has one for all of them.
    pub(crate) queried: bool,
    /// The statement under way may begin again on a newer view: the transaction is at READ COMMITTED, or this is its first statement.
    pub(crate) may_restart: bool,
    /// A function has the transaction. Its statements take no snapshots, and move on only to the views that locks bring.
    pub(crate) is_within_statement: bool,
    /// When it began, in microseconds since 1970: what now() says in it.
    began: i64,
    view: Arc<View>,
    catalog: Arc<Catalog>,
    pub(super) changes: Arc<Vec<CatalogChange>>,
    pub(super) writes: Writes,
    /// The snapshot of the first statement that wrote: what its commit is certified against, but for checks with LSNs of their own.
    pub(super) write_snapshot: Option<Lsn>,
    /// The statement under way reuses a cached snapshot, so it may read only what COMMIT certifies.
    at_hand: bool,
    locks: Locks,
    /// Keeps them until its last copy is gone.
    _owned_locks: Option<Arc<OwnedLocks>>,
    /// Relations that the statement under way has redefined or dropped, and the mode in which that needs them locked.
    redefined: Vec<(TableId, LockMode)>,
    /// Tables that LOCK TABLE keeps writers out of, each with the LSN of the view that came with its lock.
    pub(super) locked_tables: BTreeMap<TableId, Lsn>,
    /// What foreign keys and exclusion constraints have looked at, in case that has to be checked again.
    pub(crate) checked: OrdMap<Key, Waiting>,
    /// It has decided by ON CONFLICT whether to insert a row.
    pub(crate) has_upserted: bool,
    /// What it read, when it is SERIALIZABLE.
    reads: Arc<Reads>,
    /// Where a function that only reads notes what it reads, if its caller is SERIALIZABLE.
    caller_reads: Option<Arc<Reads>>,
    /// What becomes of temporary tables when it commits.
    on_commit: BTreeMap<TableId, OnCommit>,
    /// Checks of foreign keys that wait for its end.
    pub(crate) deferred: Deferred,
    /// Who the statement under way runs as: what it makes is theirs.
    role: RoleId,
    /// What its changes were allowed by.
    pub(super) needs: Vec<Need>,
    /// What it tells others.
    pub(crate) notifications: Vector<Notification>,
    /// What it says of channels to listen to.
    pub(crate) said: Vec<ListenCommand>,
    /// The locks that stand for the snapshots which it has exported. They end with the transaction.
    pub(crate) exported: Vec<Arc<Mutex<SessionLocks>>>,
}

impl Transaction {
    /// A table's newest rows, the transaction's own included, for a look at their keys.
    pub(crate) async fn key_rows(&self, table: &Arc<TableDef>, source: &PageColumns) -> Result<KeyRows, SqlError> {
        let view = self.scope().newest_view([table.id])?;
        self.key_rows_in(&view, table, source).await
    }

    /// Likewise its rows in a view.
    pub(crate) async fn key_rows_in(&self, view: &View, table: &Arc<TableDef>, source: &PageColumns) -> Result<KeyRows, SqlError> {
        let committed = source.rows(view, Permit::for_constraint(table)).await.map_err(scan_error)?;
        let own = self.writes.get(&table.id).cloned().unwrap_or_default();
        Ok(KeyRows { table: table.clone(), committed, own, lsn: view.lsn })
    }

    /// What settings tell of it.
    pub(crate) fn modes(&self) -> Modes {
        Modes::new(self.isolation, self.uncommitted, self.read_only, self.deferrable)
    }

    /// Those of another transaction, to which it is chained.
    pub(crate) fn take_modes(&mut self, modes: &Modes) {
        (self.isolation, self.uncommitted, self.read_only, self.deferrable) =
            (modes.isolation, modes.uncommitted, modes.read_only, modes.deferrable);
    }

    /// `began` is when, in microseconds since 1970.
    pub(crate) fn begin(view: Arc<View>, isolation: Isolation, read_only: bool, began: i64) -> Transaction {
        Transaction {
            id: TxnId(quire_kit::random::u128()),
            isolation,
            read_only,
            as_of: None,
            roles_only: false,
            uncommitted: false,
            deferrable: false,
            queried: false,
            may_restart: false,
            is_within_statement: false,
            began,
            catalog: view.catalog.clone(),
            view,
            changes: Arc::default(),
            writes: Writes::default(),
            write_snapshot: None,
            at_hand: false,
            locks: Locks::default(),
            _owned_locks: None,
            redefined: vec![],
            locked_tables: BTreeMap::new(),
            checked: OrdMap::new(),
            has_upserted: false,
            reads: Arc::default(),
            caller_reads: None,
            on_commit: BTreeMap::new(),
            deferred: Deferred::default(),
            role: FIRST_ROLE.0,
            needs: vec![],
            notifications: Vector::new(),
            said: vec![],
            exported: vec![],
        }
    }

    /// The transaction, for who gives it back. What stays here meanwhile has no rows.
    pub(crate) fn lend(&mut self) -> Transaction {
        Transaction { writes: std::mem::take(&mut self.writes), notifications: std::mem::take(&mut self.notifications), ..self.clone() }
    }

    /// What changes with every change of a table's rows.
    pub(crate) fn write_mark(&self, table: TableId) -> (u64, usize, usize, u64, bool) {
        self.writes
            .get(&table)
            .map(|own| (own.used_up, own.batches.rows(), own.segments.len(), own.deleted.len(), own.truncated))
            .unwrap_or_default()
    }

    /// Pins the ids of its own rows: in one table, or in all.
    pub(crate) fn pin_ids(&self, only: Option<TableId>) -> IdPin {
        let mut pin = IdPin::default();
        self.writes.iter().filter(|(id, _)| only.is_none_or(|only| only == **id)).for_each(|(_, write)| write.pin_ids(&mut pin));
        pin
    }

    /// Frees the own rows that it has deleted, where that is worth a copy and no statement has pinned their ids.
    pub(crate) fn drop_dead_rows(&mut self, held_rows: &Arc<HeldRows>) -> Result<(), SqlError> {
        let wasteful: Vec<TableId> = self.writes.iter().filter(|(_, write)| write.has_much_waste()).map(|(id, _)| *id).collect();
        for table in wasteful {
            let is_temporary = self.is_temp(table);
            if let Some(write) = self.writes.get_mut(table) {
                write.drop_dead_rows((is_temporary || write.batch_bytes > PILED_BYTES_MAX).then_some(held_rows))?;
            }
        }
        Ok(())
    }

    /// What it has written so far.
    #[inline]
    pub(crate) fn own(&self) -> &Writes {
        &self.writes
    }

    /// Gives a table a new version: whoever planned a change of its rows must plan it again.
    pub(crate) fn touch(&mut self, what: &str, table: TableId) -> Result<(), SqlError> {
        let Some(table) = self.catalog.tables.get(&table).cloned() else { return Ok(()) };
        let ordinals: Vec<Option<u32>> = (0..table.constraints.len() as u32).map(Some).collect();
        self.redefine(what, TableDef { version: table.version + 1, ..table.as_ref().clone() }, &ordinals)
    }

    /// One that sees what a statement sees, and changes nothing.
    pub(crate) fn reading(scope: &Scope) -> Transaction {
        let mut transaction = Transaction::begin(scope.view.clone(), Isolation::RepeatableRead, true, scope.began);
        transaction.writes = scope.own.clone();
        transaction.caller_reads = scope.reads.clone();
        transaction.catalog = scope.catalog.clone();
        transaction.queried = true;
        transaction.as_of = scope.as_of;
        transaction.locks = scope.locks.clone();
        transaction
    }

    /// When it began, in microseconds since 1970.
    pub(crate) fn began(&self) -> i64 {
        self.began
    }

    /// It begins later than the statement that it is of.
    pub(crate) fn begin_at(&mut self, began: i64) {
        self.began = began;
    }

    /// As the owner of these locks.
    pub(crate) fn with_locks(self, locks: Arc<OwnedLocks>) -> Transaction {
        Transaction { locks: locks.0.clone(), _owned_locks: Some(locks), ..self }
    }

    #[inline]
    pub(crate) fn locks(&self) -> &Locks {
        &self.locks
    }

    /// Whether it has one snapshot for all its statements.
    #[inline]
    pub(crate) fn is_repeatable(&self) -> bool {
        self.isolation != Isolation::ReadCommitted
    }

    /// Whether the statement has redefined, dropped, emptied or checked a table as a whole.
    pub(crate) fn has_redefined(&self) -> bool {
        !self.redefined.is_empty() || !self.read_only && self.writes.iter().any(|(_, write)| write.is_newly_checked())
    }

    /// Those tables, the mode in which each has to be locked, and whether the statement depends on its rows. Their checks count as made
    /// on the view at this LSN.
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

    /// With the session's temporary tables.
    pub(crate) fn with_temp(mut self, temp: &TempObjects) -> Transaction {
        if temp.schema.is_some() {
            temp.add_to(Arc::make_mut(&mut self.catalog));
            self.writes.tables_mut().extend(temp.rows.iter().map(|(id, write)| (*id, Arc::new(write.clone()))));
            self.on_commit = temp.on_commit.clone();
        }
        self
    }

    /// What the session is to keep of temporary tables, once the transaction has committed.
    pub(crate) fn temp(&self) -> TempObjects {
        let mut temp = TempObjects::of(&self.catalog);
        if temp.schema.is_some() {
            temp.rows = self.writes.iter().filter(|(id, _)| temp.tables.contains_key(id)).map(|(id, write)| (*id, write.clone())).collect();
            temp.on_commit = self.on_commit.clone();
        }
        temp.committed()
    }

    /// The schema of temporary tables, made when there is none.
    pub(crate) fn temp_schema(&mut self, backend_pid: i32) -> Arc<SchemaDef> {
        let database = self.catalog.database;
        if !self.catalog.schemas.contains_key(&TEMP_SCHEMA) {
            let schema = SchemaDef { id: TEMP_SCHEMA, name: format!("pg_temp_{backend_pid}"), database };
            Arc::make_mut(&mut self.catalog).schemas.insert(TEMP_SCHEMA, Arc::new(schema));
        }
        self.catalog.schemas[&TEMP_SCHEMA].clone()
    }

    /// Takes the temporary table of a name out of sight. Its rows stay.
    pub(crate) fn put_aside(&mut self, name: &str) -> Option<Arc<TableDef>> {
        let known = self.catalog.table_by_name(TEMP_SCHEMA, name)?.clone();
        Arc::make_mut(&mut self.catalog).tables.remove(&known.id);
        Some(known)
    }

    /// A temporary table with its rows, which every role may read.
    pub(crate) fn put_temporary(&mut self, def: TableDef, rows: PendingWrite) {
        self.writes.tables_mut().insert(def.id, Arc::new(rows));
        let catalog = Arc::make_mut(&mut self.catalog);
        let to_all = Grant { to: PUBLIC, by: FIRST_ROLE.0, rights: Rights::SELECT, grantable: Rights::NONE };
        catalog.access.grants.insert(RightsTarget::Relation(def.id), Arc::new([to_all]));
        catalog.tables.insert(def.id, Arc::new(def));
    }

    /// Takes such tables away, for others that were put aside.
    pub(crate) fn take_temporary(&mut self, tables: &[TableId], back: Vec<Arc<TableDef>>, and_schema: bool) {
        self.writes.tables_mut().retain(|id, _| !tables.contains(id));
        let catalog = Arc::make_mut(&mut self.catalog);
        catalog.tables.retain(|id, _| !tables.contains(id));
        catalog.access.grants.retain(|on, _| !matches!(on, RightsTarget::Relation(id) if tables.contains(id)));
        catalog.tables.extend(back.into_iter().map(|table| (table.id, table)));
        if and_schema && !catalog.tables.values().any(|table| table.schema == TEMP_SCHEMA) {
            catalog.schemas.remove(&TEMP_SCHEMA);
        }
    }

    /// ON COMMIT of a temporary table.
    pub(crate) fn on_commit(&mut self, table: TableId, what: OnCommit) {
        self.on_commit.insert(table, what);
    }

    /// DISCARD TEMP.
    pub(crate) fn discard_temp(&mut self) {
        let temp = TempObjects::of(&self.catalog);
        let catalog = Arc::make_mut(&mut self.catalog);
        catalog.tables.retain(|id, _| !temp.tables.contains_key(id));
        catalog.views.retain(|id, _| !temp.views.contains_key(id));
        catalog.sequences.retain(|id, _| !temp.sequences.contains_key(id));
        catalog.access.owners.retain(|of, _| !temp.owners.contains_key(of));
        catalog.access.grants.retain(|on, _| !temp.grants.contains_key(on));
        self.writes.tables_mut().retain(|id, _| !temp.tables.contains_key(id));
    }

    pub(super) fn is_temp(&self, table: TableId) -> bool {
        self.catalog.tables.get(&table).is_some_and(|table| table.schema == TEMP_SCHEMA)
    }

    /// READ COMMITTED: the next statement sees what has been committed since. 40001 when a table that the transaction has written to was
    /// altered: its rows were made for the old definition.
    pub(crate) fn refresh(&mut self, view: Arc<View>) -> Result<(), SqlError> {
        if !Arc::ptr_eq(&view.catalog, &self.view.catalog) {
            self.catalog = self.defined_over(view.catalog.clone())?;
            // What it has written is good for the new versions, and what it writes from now on is made for those.
            self.writes
                .iter_mut()
                .for_each(|(id, write)| write.version = self.catalog.tables.get(id).map_or(write.version, |table| table.version));
        }
        self.view = view;
        self.at_hand = false;
        Ok(())
    }

    /// What is defined, with the transaction's own changes.
    fn defined_over(&self, mut catalog: Arc<Catalog>) -> Result<Arc<Catalog>, SqlError> {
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

    /// Likewise with a view that was at hand.
    pub(crate) fn borrow(&mut self, view: Arc<View>) -> Result<(), SqlError> {
        self.refresh(view)?;
        self.at_hand = true;
        Ok(())
    }

    /// Whether the statement under way runs on a view that was at hand.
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

    /// What the next statement sees.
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
            locks: self.locks.clone(),
            is_repeatable: self.is_repeatable(),
            may_restart: self.may_restart,
        }
    }

    /// Where to say what is read; `None` when that is not certified. A transaction that writes nothing is serializable by its snapshot.
    pub(crate) fn certified_reads(&self) -> Option<Arc<Reads>> {
        (self.isolation == Isolation::Serializable && !self.read_only).then(|| self.reads.clone())
    }

    /// True when there is something to commit.
    pub(crate) fn has_changes(&self) -> bool {
        self.has_effects() || self.locks.are_certified()
    }

    /// Whether others will see something of it after its commit. Locks are no such thing.
    pub(super) fn has_effects(&self) -> bool {
        let writes = self.writes.iter().any(|(id, write)| !write.is_empty() && !self.is_temp(*id));
        !self.changes.is_empty() || writes || !self.notifications.is_empty()
    }

    pub(crate) fn check_writable(&self, what: &str) -> Result<(), SqlError> {
        if self.read_only || self.roles_only || self.as_of.is_some() {
            return Err(SqlError::new(sqlstate::READ_ONLY_SQL_TRANSACTION, format!("cannot execute {what} in a read-only transaction")));
        }
        Ok(())
    }

    /// Records a catalog change that was found valid against [`Transaction::catalog`].
    pub(crate) fn change(&mut self, what: &str, mut change: CatalogChange) -> Result<(), SqlError> {
        if is_temporary(&change, &self.catalog) {
            if let CatalogChange::DropTable { id, .. } = &change {
                self.writes.tables_mut().remove(id);
                self.on_commit.remove(id);
            }
            let rights = first_rights(&change, &self.catalog, self.role);
            let catalog = Arc::make_mut(&mut self.catalog);
            std::iter::once(&change).chain(&rights).for_each(|change| catalog.apply(change));
            return Ok(());
        }
        if self.read_only || !is_of_all_databases(&change) {
            self.check_writable(what)?;
        }
        self.write_snapshot.get_or_insert(self.view.lsn);
        match &mut change {
            CatalogChange::CreateTable(new) => new.earlier = EarlierVersions::default(),
            CatalogChange::ReplaceTable(new) => {
                let old = self.catalog.tables.get(&new.id);
                new.earlier = old.map(|old| old.earlier_versions_after(new)).unwrap_or_default();
                // The weakest mode that keeps out those whose commits the new version would fail, and others who define the table.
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
            self.writes.tables_mut().remove(id);
            if self.changes.iter().any(|c| matches!(c, CatalogChange::CreateTable(def) if def.id == *id)) {
                // Created and dropped by the same transaction: the log need not hear of it.
                Arc::make_mut(&mut self.changes).retain(|c| c.relation() != Some(*id));
                Arc::make_mut(&mut self.catalog).apply(&change);
                return Ok(());
            }
        }
        if let CatalogChange::DropSequence(id) = &change
            && self.changes.iter().any(|c| matches!(c, CatalogChange::CreateSequence(def) if def.id == *id))
        {
            Arc::make_mut(&mut self.changes).retain(|c| c.relation() != Some(*id));
            Arc::make_mut(&mut self.catalog).apply(&change);
            return Ok(());
        }
        let rights = first_rights(&change, &self.catalog, self.role);
        for change in std::iter::once(change).chain(rights) {
            Arc::make_mut(&mut self.catalog).apply(&change);
            Arc::make_mut(&mut self.changes).push(change);
        }
        Ok(())
    }

    /// Records changes that make copies of objects, which bring their own owners and rights.
    pub(crate) fn copy(&mut self, what: &str, changes: Vec<CatalogChange>) -> Result<(), SqlError> {
        self.check_writable(what)?;
        self.write_snapshot.get_or_insert(self.view.lsn);
        changes.iter().for_each(|change| Arc::make_mut(&mut self.catalog).apply(change));
        Arc::make_mut(&mut self.changes).extend(changes);
        Ok(())
    }

    /// The tables that the transaction drops.
    pub(crate) fn dropped_tables(&self) -> HashSet<TableId> {
        self.changes.iter().filter(|change| matches!(change, CatalogChange::DropTable { .. })).filter_map(CatalogChange::relation).collect()
    }

    /// Gives a new table the segments of a table in `source`. Only the statement under way sees their rows, so it must be the last one.
    pub(crate) fn share(&mut self, what: &str, table: &TableDef, share: Share, source: &View) -> Result<(), SqlError> {
        let segments = source.tables.get(&share.from).map(|rows| rows.segments.clone()).unwrap_or_default();
        let rows = TableView { next_row_id: share.next_row_id, segments, deleted: share.deleted.clone(), ..TableView::default() };
        Arc::make_mut(&mut self.view).tables.insert(table.id, Arc::new(rows));
        self.write(what, table.id, table.version)?.share = Some(Arc::new(share));
        Ok(())
    }

    /// Statements run as this role from now on, and have been allowed by that.
    pub(crate) fn acts_as(&mut self, role: RoleId, needs: impl IntoIterator<Item = Need>) {
        self.role = role;
        for need in needs {
            if !self.needs.contains(&need) {
                self.needs.push(need);
            }
        }
    }

    /// The pending write of a table, made when there is none.
    pub(crate) fn write(&mut self, what: &str, table: TableId, version: u64) -> Result<&mut PendingWrite, SqlError> {
        if !self.is_temp(table) {
            self.check_writable(what)?;
            // What reads nothing has nothing to be certified against: it leaves that to the first that does.
            if !self.at_hand {
                self.write_snapshot.get_or_insert(self.view.lsn);
            }
        }
        let unseen_from = || self.view.tables.get(&table).map(|rows| rows.next_row_id).unwrap_or_default();
        Ok(Arc::make_mut(self.writes.tables_mut().entry(table).or_insert_with(|| Arc::new(PendingWrite::new(version, unseen_from())))))
    }

    /// The pending write of a table, if there is one.
    pub(crate) fn written_to(&mut self, table: TableId) -> Option<&mut PendingWrite> {
        self.writes.get_mut(table)
    }

    /// The permanent tables of which more rows, or more bytes, wait in memory.
    pub(crate) fn tables_above(&self, (rows_max, bytes_max): (usize, usize)) -> impl Iterator<Item = &Arc<TableDef>> {
        let above = self.writes.iter().filter(move |(_, write)| write.batch_bytes > bytes_max || write.batch_rows() > rows_max);
        above.filter_map(|(id, _)| self.catalog.tables.get(id)).filter(|table| table.schema != TEMP_SCHEMA)
    }

    /// Removes all rows of a table.
    pub(crate) fn truncate(&mut self, what: &str, permit: Permit<'_>) -> Result<(), SqlError> {
        let table = permit.table();
        // Under its lock all rows go, also those that the transaction's snapshot does not have.
        let is_locked = self.locks.holds(quire_types::LockName::Table(table.id), LockMode::Exclusive);
        let table_checked_at = is_locked.then(|| self.locks.newest(self.view.lsn).map_or(self.view.lsn, |newest| newest.lsn));
        let write = self.write(what, table.id, table.version)?;
        *write = PendingWrite::emptied(write.version);
        write.table_checked_at = table_checked_at;
        Ok(())
    }

    /// What a statement would see if the table were defined so.
    pub(crate) fn scope_with(&self, def: &TableDef) -> Result<Scope, SqlError> {
        let mut scope = self.scope();
        Arc::make_mut(&mut scope.catalog).tables.insert(def.id, Arc::new(def.clone()));
        if let Some(write) = scope.own.get_mut(def.id) {
            write.widen(def)?;
        }
        Ok(scope)
    }

    /// Defines a table anew. `ordinals` tells, for each constraint, which one it was: the transaction's own rows stay, under the new
    /// definition, and so do comments on what is called otherwise now.
    pub(crate) fn redefine(&mut self, what: &str, def: TableDef, ordinals: &[Option<u32>]) -> Result<(), SqlError> {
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
        self.say_again(what, moved)
    }

    /// Comments on constraints and indexes that get another name, on what they are called then.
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
        moved
    }

    /// Comments that a change took along, although what they are about is there again.
    pub(crate) fn say_again(&mut self, what: &str, comments: Vec<(CommentTarget, Arc<str>)>) -> Result<(), SqlError> {
        for (target, text) in comments {
            self.change(what, CatalogChange::SetComment { target, text: Some(text) })?;
        }
        Ok(())
    }

    /// Defines a sequence anew. What the transaction itself has made goes to the log once, as it is at the end.
    pub(crate) fn redefine_sequence(&mut self, old: &SequenceDef, new: SequenceDef) -> Result<(), SqlError> {
        self.check_writable("ALTER SEQUENCE")?;
        let own = Arc::make_mut(&mut self.changes).iter_mut().find_map(|change| match change {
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

    /// Where the session has brought sequences that the transaction defines.
    pub(crate) fn settle_sequences(&mut self, own: &OwnSequences) {
        if self.changes.is_empty() {
            return;
        }
        for change in Arc::make_mut(&mut self.changes) {
            if let CatalogChange::CreateSequence(sequence) | CatalogChange::ReplaceSequence { sequence, .. } = change
                && let Some(position) = own.uncommitted(sequence.id)
            {
                sequence.position = position;
            }
        }
    }

    /// Whether it can be committed, or change a row more, in no time.
    pub(crate) fn is_small(&self) -> bool {
        let size = |write: &PendingWrite| {
            write.batch_rows() as u64 + write.own.deleted.len() + (write.keys.named.len() + write.key_reads.named.len()) as u64
        };
        self.changes.is_empty() && !self.deferred.is_waiting() && self.writes.iter().map(|(_, write)| size(write)).sum::<u64>() <= SMALL_MAX
    }

    /// Whether any session could go on with it, and commit it: it is small, and has nothing but rows, none of them temporary.
    pub(crate) fn changes_few_rows_only(&self) -> bool {
        let says_nothing = self.notifications.is_empty() && self.said.is_empty() && !self.locks.are_certified();
        let has_loaded = self.writes.iter().any(|(_, write)| !write.own.segments.is_empty());
        self.is_small() && Arc::ptr_eq(&self.catalog, &self.view.catalog) && says_nothing && !has_loaded
    }

    /// What it tells others, once each.
    pub(crate) fn tell(&mut self) -> Vec<Notification> {
        let mut seen = HashSet::new();
        self.notifications.retain(|told| seen.insert(told.clone()));
        self.notifications.iter().cloned().collect()
    }
}

/// Whether a new version adds a partition or puts the partitions in order. Writers may go on meanwhile: a partitioned table has no rows of
/// its own, and its default partition gets a new version too.
fn gains_partition(old: &TableDef, new: &TableDef) -> bool {
    let (before, after) = (&old.inheritance.children, &new.inheritance.children);
    old.is_partitioned() && before != after && before.len() <= after.len()
}

/// Databases share roles and memberships.
fn is_of_all_databases(change: &CatalogChange) -> bool {
    matches!(change, CatalogChange::Access(AccessChange::Role { .. } | AccessChange::Member { .. }) | CatalogChange::Database(_))
}
