//! The scope of a statement: committed rows at a snapshot, its transaction's changes, and the session state that functions need.

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::sync::atomic::AtomicI32;
use std::sync::{Arc, Weak};

use arrow::array::ArrayRef;
use datafusion::common::Result;
use datafusion::error::DataFusionError;
use datafusion::execution::SessionState;
use futures::FutureExt;
use futures::future::try_join_all;
use parking_lot::{Mutex, RwLock};
use quire_client::{PastPoint, StorageClient, View};
use quire_events::EventState;
use quire_functions::functions::{SessionRandom, SessionTypes, StartTimes, sql_error};
use quire_lake::{Lake, ListedTables, PresumedFiles};
use quire_node::cluster::{ClusterReply, ClusterRequest};
use quire_node::notifications::Inbox;
use quire_node::open_sessions::{OpenSession, OpenSessions};
use quire_node::progress::Progress;
use quire_settings::definer::Acting;
use quire_settings::options::SessionOptions;
use quire_settings::settings::SharedSettings;
use quire_settings::settings::definitions::SavedPath;
use quire_syntax::source_text::WeakSourceText;
use quire_table::page_reader::{PageColumns, widen};
use quire_table::permits::{Permits, Purpose};
use quire_table::provider::QuireTable;
use quire_table::read_set::{Reads, TableReadSet};
use quire_types::{Catalog, DatabaseId, FIRST_DATABASE, Notification, RoleId, TableDef, TableId, TxnId};

use crate::SqlError;
use crate::names::user_function::Calls;
use crate::transaction::ephemeral_relations::EphemeralRelations;
use crate::transaction::locks::advisory_locks::AdvisoryLocks;
use crate::transaction::locks::transaction_locks::Locks;
use crate::transaction::logical_messages::LogicalMessages;
use crate::transaction::named_statements::StatementsAndCursors;
use crate::transaction::own_sequences::OwnSequences;
use crate::transaction::pending_write::Writes;
use crate::transaction::sequences::Sequences;

/// The data that a statement sees: committed rows at a snapshot, and its transaction's own changes.
#[derive(Clone)]
pub(crate) struct Scope {
    /// The read view with the committed state.
    pub(crate) view: Arc<View>,
    /// A newer read view in which the statement finds the rows that it changes, if there is one.
    pub(crate) target_view: Option<Arc<View>>,
    /// The catalog, including the transaction's uncommitted definitions.
    pub(crate) catalog: Arc<Catalog>,
    /// The transaction's uncommitted rows.
    pub(crate) own: Writes,
    pub(crate) txn_id: TxnId,
    /// When the transaction began, in microseconds since 1970.
    pub(crate) began: i64,
    /// The read set in which a SERIALIZABLE transaction records its reads for the conflict check at commit.
    pub(crate) reads: Option<Arc<Reads>>,
    /// The point in the database's history that the statement reads; `None` if it reads the present.
    pub(crate) as_of: Option<PastPoint>,
    /// Whether `quire.as_of` names that point, so that the statement takes no locks.
    pub(crate) reads_history: bool,
    /// The transaction's locks.
    pub(crate) locks: Locks,
    /// Whether the transaction uses one snapshot for all its statements.
    pub(crate) is_repeatable: bool,
    /// Whether the statement may be restarted on a newer read view.
    pub(crate) may_restart: bool,
    /// Whether the statement belongs to a function or a trigger.
    pub(crate) is_within_statement: bool,
}

impl Scope {
    /// Returns the statement's view of the data without the transaction's own rows, for a holder that needs only the read view and the
    /// locks.
    pub(crate) fn without_own_rows(self) -> Scope {
        Scope { own: Writes::default(), ..self }
    }

    /// Whether writes to a table record their footprint: at SERIALIZABLE, and if SERIALIZABLE transactions have read the table lately.
    pub(crate) fn needs_footprint(&self, table: TableId, client: &StorageClient) -> bool {
        (self.reads.is_some() || client.is_watched(table)) && self.is_shared(table)
    }

    /// Returns the read set in which to record reads of a table. Returns `None` if reads are not checked at commit, or the transaction
    /// created the table.
    pub(crate) fn reads_of(&self, table: TableId) -> Option<TableReadSet> {
        let reads = self.reads.clone()?;
        Some(TableReadSet::new(reads, table, self.view.catalog.tables.get(&table)?.version))
    }
}

/// The role override and the search path that applied before a switch of roles. The path is `None` if the switch has not changed it.
#[derive(Clone)]
pub(super) struct RoleAndPath {
    pub(super) acting: Option<Acting>,
    pub(super) path: Option<SavedPath>,
}

/// The encoded weights of BM25 queries, by table, ordinal of the index, and query text.
pub(crate) type WeightsMemo = Mutex<HashMap<(TableId, u32, String), ArrayRef>>;

/// Holds the snapshot, catalog and uncommitted rows that a session's current statement sees, and the session state that table providers and
/// functions read.
pub(crate) struct ScopeCell {
    scope: RwLock<Scope>,
    /// The start times of the current statement and transaction.
    pub(crate) moments: StartTimes,
    /// The random numbers of the client's session, also inside functions.
    pub(crate) random: SessionRandom,
    /// The user-defined types that the current statement sees.
    pub(crate) types: SessionTypes,
    source: Arc<PageColumns>,
    lake: Arc<Lake>,
    /// The files of the foreign tables that the transaction has read.
    foreign_tables: Arc<ListedTables>,
    state: RwLock<Weak<RwLock<SessionState>>>,
    /// The newest catalog. Set when the statement's snapshot may be outdated.
    newest: RwLock<Option<Arc<Catalog>>>,
    /// The ephemeral relations that the current statement provides to its own queries.
    pub(crate) ephemeral: Arc<EphemeralRelations>,
    /// The session's settings, for the functions that read them.
    settings: SharedSettings,
    /// The role that logged in; `None` for the template that sessions are cloned from.
    login: Option<RoleId>,
    database: DatabaseId,
    backend_pid: i32,
    /// Prepared statements and cursors of the session.
    pub(crate) listed: StatementsAndCursors,
    /// The advisory locks of the client's session, also inside functions.
    pub(crate) advisory_locks: AdvisoryLocks,
    /// The queue in which the session receives notifications.
    pub(crate) inbox: Arc<Inbox>,
    /// The notifications that the current statement has raised with `pg_notify`.
    pub(crate) pending_notifications: Mutex<Vec<Notification>>,
    /// The messages that the current statement has emitted with `pg_logical_emit_message`; `None` if there are none.
    pub(crate) pending_messages: Mutex<Option<LogicalMessages>>,
    /// The open sessions of the compute node.
    open_sessions: Arc<OpenSessions>,
    /// The node's allocator of sequence values; `None` for the template that sessions are cloned from.
    sequences: Option<Arc<Sequences>>,
    own_sequences: Arc<Mutex<OwnSequences>>,
    /// The role whose privileges apply instead of the session's, such as the owner of a SECURITY DEFINER function.
    pub(crate) acting: Mutex<Option<Acting>>,
    /// While a foreign key's action runs as a table's owner: the role override and search path of the statement that caused it.
    pub(super) before_action: Mutex<Option<RoleAndPath>>,
    /// The verified privileges by which the current statement may open tables.
    pub(crate) permits: Permits,
    /// The last snapshot that the session has imported from an open transaction.
    pub(crate) imported: Arc<Mutex<Option<PastPoint>>>,
    /// The nesting depth of the running triggers.
    pub(crate) trigger_depth: Arc<AtomicI32>,
    /// The running DDL statement and the events whose triggers are running.
    pub(crate) events: EventState,
    /// The query string of the client's current statement, also inside functions.
    pub(crate) client_text: Arc<Mutex<WeakSourceText>>,
    /// The executor of the user-defined functions that expressions call.
    pub(crate) calls: Arc<Calls>,
    /// The weights of BM25 queries in the current scope; `None` until one is needed.
    text_weights: Mutex<Option<Arc<WeightsMemo>>>,
}

impl ScopeCell {
    pub(crate) fn new(source: Arc<PageColumns>, lake: Arc<Lake>) -> ScopeCell {
        let view = Arc::new(View::default());
        let moments = StartTimes::default();
        let began = moments.transaction();
        let scope = Scope {
            catalog: view.catalog.clone(),
            view,
            target_view: None,
            own: Writes::default(),
            txn_id: TxnId(0),
            began,
            reads: None,
            as_of: None,
            reads_history: false,
            locks: Locks::default(),
            is_repeatable: false,
            may_restart: false,
            is_within_statement: false,
        };
        ScopeCell {
            moments,
            random: SessionRandom::default(),
            types: SessionTypes::default(),
            scope: RwLock::new(scope),
            source,
            lake,
            foreign_tables: Arc::default(),
            state: RwLock::default(),
            newest: RwLock::default(),
            ephemeral: Arc::default(),
            settings: SharedSettings::default(),
            login: None,
            database: FIRST_DATABASE.0,
            backend_pid: 0,
            listed: StatementsAndCursors::default(),
            advisory_locks: AdvisoryLocks::default(),
            inbox: Arc::default(),
            pending_notifications: Mutex::default(),
            pending_messages: Mutex::default(),
            open_sessions: Arc::default(),
            sequences: None,
            own_sequences: Arc::default(),
            acting: Mutex::default(),
            before_action: Mutex::default(),
            permits: Permits::default(),
            imported: Arc::default(),
            trigger_depth: Arc::default(),
            events: EventState::default(),
            client_text: Arc::default(),
            calls: Arc::default(),
            text_weights: Mutex::default(),
        }
    }

    pub(crate) fn source(&self) -> &Arc<PageColumns> {
        &self.source
    }

    pub(crate) fn lake(&self) -> &Arc<Lake> {
        &self.lake
    }

    /// Sets the allocator from which the session gets sequence values.
    pub(crate) fn with_sequences(self, sequences: Arc<Sequences>) -> ScopeCell {
        ScopeCell { sequences: Some(sequences), ..self }
    }

    pub(crate) fn sequences(&self) -> Result<&Arc<Sequences>, SqlError> {
        self.sequences.as_ref().ok_or_else(|| SqlError::internal("sequences are a session's"))
    }

    pub(crate) fn own_sequences(&self) -> &Mutex<OwnSequences> {
        &self.own_sequences
    }

    /// Sets the session's settings, login role and process id, which functions can read.
    pub(crate) fn of_session(self, settings: SharedSettings, options: &SessionOptions) -> ScopeCell {
        let login = options.login.as_ref().and_then(|login| login.role.as_ref()).map(|role| role.id);
        ScopeCell { settings, login, backend_pid: options.backend_pid, ..self }
    }

    /// Sets the session's database.
    pub(crate) fn in_database(self, database: DatabaseId) -> ScopeCell {
        ScopeCell { database, ..self }
    }

    pub(crate) fn database(&self) -> DatabaseId {
        self.database
    }

    /// Sets the list of the node's open sessions.
    pub(crate) fn among(self, open_sessions: Arc<OpenSessions>) -> ScopeCell {
        ScopeCell { open_sessions, ..self }
    }

    pub(crate) fn open_sessions(&self) -> &Arc<OpenSessions> {
        &self.open_sessions
    }

    /// Returns this session's entry in the node's list of open sessions.
    pub(crate) fn own_session(&self) -> Option<Arc<OpenSession>> {
        self.open_sessions.find(self.backend_pid)
    }

    /// Publishes a statement's progress to other sessions for as long as the returned value is alive.
    pub(crate) fn show_progress(&self, progress: Arc<Progress>) -> Arc<Progress> {
        if let Some(session) = self.own_session() {
            session.show(&progress);
        }
        progress
    }

    pub(crate) fn settings(&self) -> &SharedSettings {
        &self.settings
    }

    pub(crate) fn login(&self) -> Option<RoleId> {
        self.login
    }

    pub(crate) fn backend_pid(&self) -> i32 {
        self.backend_pid
    }

    pub(crate) fn set(&self, scope: Scope) {
        self.moments.begin_transaction(scope.began);
        self.types.set(scope.catalog.clone());
        self.follow_rename(&scope.catalog.access);
        *self.scope.write() = scope;
        *self.text_weights.lock() = None;
    }

    /// Returns the weights of the BM25 queries that have been computed in the current scope.
    pub(crate) fn text_weights(&self) -> Arc<WeightsMemo> {
        self.text_weights.lock().get_or_insert_default().clone()
    }

    /// Drops the session's references to the uncommitted rows and the rows of temporary tables that the last statement saw.
    pub(crate) fn forget_own_rows(&self) {
        let mut scope = self.scope.write();
        if !scope.own.is_empty() {
            scope.own = Writes::default();
        }
    }

    /// Makes a function's nested session share its caller's state: start times, sequences, advisory locks, notifications and cursors.
    /// A session that begins a security-restricted operation does not see its caller's cursors.
    pub(crate) fn called_from(self, caller: &ScopeCell) -> ScopeCell {
        let begins_restricted = self.is_in_restricted_operation() && !caller.is_in_restricted_operation();
        let cursors = if begins_restricted { Arc::default() } else { caller.listed.cursors.clone() };
        let of_client = caller.listed.statements_of_client.as_ref().unwrap_or(&caller.listed.statements);
        let statements_of_client = Some(if begins_restricted { Arc::default() } else { of_client.clone() });
        ScopeCell {
            moments: caller.moments.clone(),
            random: caller.random.clone(),
            own_sequences: caller.own_sequences.clone(),
            advisory_locks: caller.advisory_locks.for_callee(),
            inbox: caller.inbox.clone(),
            listed: StatementsAndCursors { statements: Arc::default(), statements_of_client, cursors },
            imported: caller.imported.clone(),
            foreign_tables: caller.foreign_tables.clone(),
            trigger_depth: caller.trigger_depth.clone(),
            events: caller.events.for_callee(),
            client_text: caller.client_text.clone(),
            ..self
        }
    }

    pub(crate) fn get(&self) -> Scope {
        self.scope.read().clone()
    }

    /// Calls `look` on the current statement's snapshot, catalog and uncommitted rows, without cloning them.
    pub(crate) fn with<T>(&self, look: impl FnOnce(&Scope) -> T) -> T {
        look(&self.scope.read())
    }

    /// Returns the catalog that the current statement sees, including the transaction's uncommitted definitions.
    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        self.scope.read().catalog.clone()
    }

    /// Returns the point in the database's history that the statement reads; `None` if it reads the present.
    pub(crate) fn point(&self) -> Option<PastPoint> {
        self.scope.read().as_of
    }

    /// Returns the newest catalog, which is set when the statement's snapshot may be outdated.
    pub(crate) fn newest_catalog(&self) -> Option<Arc<Catalog>> {
        self.newest.read().clone()
    }

    pub(crate) fn set_newest_catalog(&self, newest: Option<Arc<Catalog>>) {
        *self.newest.write() = newest;
    }

    /// Sets the session's DataFusion state, with which views are planned.
    pub(crate) fn set_state(&self, state: Weak<RwLock<SessionState>>) {
        *self.state.write() = state;
    }

    /// Returns the session's DataFusion state, if it still exists.
    pub(crate) fn state(&self) -> Option<Arc<RwLock<SessionState>>> {
        self.state.read().upgrade()
    }

    /// Creates the planner's table provider for a table. Without a permit for the purpose, the provider has no rows, and scanning it fails
    /// with 42501.
    pub(crate) async fn new_table(&self, id: TableId, purpose: Purpose) -> Result<Option<QuireTable>> {
        let scope = self.get();
        let Some(def) = scope.catalog.tables.get(&id).cloned() else { return Ok(None) };
        let permit = match self.permits.table(&def, purpose, &scope.catalog) {
            Ok(permit) => permit,
            Err(refusal) => return Ok(Some(QuireTable::refused(def, self.source.clone(), refusal))),
        };
        if def.is_foreign() {
            return self.foreign_table(def, &scope).await.map(Some);
        }
        let view = scope.target_view.as_ref().filter(|_| purpose == Purpose::Find).unwrap_or(&scope.view);
        let rows = self.source.rows(view, permit).await.map_err(|e| DataFusionError::External(Box::new(e)))?;
        let own = scope.own.get(&id).cloned().unwrap_or_default();
        scope.note_read(id);
        let reads = scope.reads_of(id);
        Ok(Some(QuireTable::new(def, rows, view.lsn, own, self.source.clone()).certified(reads)))
    }

    /// Creates a table provider for a table's rows under the definition that a view or policy uses.
    pub(crate) async fn table_as(&self, def: TableDef) -> Result<QuireTable> {
        let scope = self.get();
        let permit = match self.permits.table(&def, Purpose::Find, &scope.catalog) {
            Ok(permit) => permit,
            Err(refusal) => return Ok(QuireTable::refused(Arc::new(def), self.source.clone(), refusal)),
        };
        if def.is_foreign() {
            return self.foreign_table(Arc::new(def), &scope).await;
        }
        let rows = self.source.rows(&scope.view, permit).await.map_err(|e| DataFusionError::External(Box::new(e)))?;
        let mut own = scope.own.get(&def.id).cloned().unwrap_or_default();
        let widened = own.batches.iter().map(|batch| widen(&def, batch.clone()));
        own.batches = widened.collect::<Result<_, _>>().map_err(|e| DataFusionError::External(Box::new(e)))?;
        scope.note_read(def.id);
        let reads = scope.reads_of(def.id);
        Ok(QuireTable::new(Arc::new(def), rows, scope.view.lsn, own, self.source.clone()).certified(reads))
    }

    async fn foreign_table(&self, def: Arc<TableDef>, scope: &Scope) -> Result<QuireTable> {
        Box::pin(self.lake.table(def, &scope.catalog, &self.foreign_tables, scope.txn_id)).await.map_err(sql_error)
    }

    /// Lists the files of the foreign tables among these all at once, so that opening the tables does not wait for each in turn.
    pub(crate) async fn list_foreign(&self, tables: &[Arc<TableDef>]) -> Result<()> {
        let ids: BTreeSet<TableId> = tables.iter().filter(|table| table.is_foreign()).map(|table| table.id).collect();
        if ids.len() > 1 {
            try_join_all(ids.into_iter().map(|id| self.new_table(id, Purpose::Find).boxed()).collect::<Vec<_>>()).await?;
        }
        Ok(())
    }

    /// Lets the statement begin on the files that the node has listed last for those foreign tables that it may read.
    pub(crate) fn presume_files(&self, mut tables: Vec<Arc<TableDef>>) -> Result<Option<PresumedFiles>, SqlError> {
        let scope = self.get();
        tables.retain(|table| self.permits.table(table, Purpose::Find, &scope.catalog).is_ok());
        self.lake.presume(&tables, &scope.catalog, &self.foreign_tables, scope.txn_id)
    }

    /// Sends a request to all compute nodes and merges their replies. The client gets a warning for each node that does not answer.
    pub(crate) async fn ask_all(&self, question: ClusterRequest) -> ClusterReply {
        Box::pin(self.open_sessions().ask_all(&question, |warning| self.settings().lock().warn(warning))).await
    }
}

impl fmt::Debug for ScopeCell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ScopeCell")
    }
}
