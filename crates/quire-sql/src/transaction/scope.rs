//! What a statement sees: committed rows at a snapshot, the changes of its transaction, and what functions ask of the session.

use std::fmt;
use std::sync::atomic::AtomicI32;
use std::sync::{Arc, Weak};

use datafusion::common::Result;
use datafusion::error::DataFusionError;
use datafusion::execution::SessionState;
use parking_lot::{Mutex, RwLock};
use quire_client::{PastPoint, View};
use quire_functions::functions::{InTypes, Moments};
use quire_node::cluster::{ClusterReply, ClusterRequest};
use quire_node::notifications::Inbox;
use quire_node::open_sessions::{OpenSession, OpenSessions};
use quire_node::progress::Progress;
use quire_settings::options::SessionOptions;
use quire_settings::settings::SharedSettings;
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
use crate::transaction::named_statements::Listed;
use crate::transaction::own_sequences::OwnSequences;
use crate::transaction::pending_write::Writes;
use crate::transaction::sequences::Sequences;

/// What a statement sees: committed rows at a snapshot, and the transaction's own changes.
#[derive(Clone)]
pub(crate) struct Scope {
    /// Committed state.
    pub(crate) view: Arc<View>,
    /// The view in which a statement finds the rows that it changes, where that is a newer one.
    pub(crate) target_view: Option<Arc<View>>,
    /// Definitions, the transaction's own included.
    pub(crate) catalog: Arc<Catalog>,
    /// The transaction's own rows.
    pub(crate) own: Writes,
    /// The transaction.
    pub(crate) txn_id: TxnId,
    /// When it began, in microseconds since 1970.
    pub(crate) began: i64,
    /// Where to say what is read, when that is certified.
    pub(crate) reads: Option<Arc<Reads>>,
    /// The earlier point that `view` shows, if it is not of now.
    pub(crate) as_of: Option<PastPoint>,
    /// The transaction's locks.
    pub(crate) locks: Locks,
    /// The transaction has one snapshot for all its statements.
    pub(crate) is_repeatable: bool,
    /// The statement may begin again on a newer view.
    pub(crate) may_restart: bool,
    /// The statement belongs to a function or a trigger.
    pub(crate) is_within_statement: bool,
}

impl Scope {
    /// For who keeps the scope only for its view and its locks.
    pub(crate) fn without_own_rows(self) -> Scope {
        Scope { own: Writes::default(), ..self }
    }

    /// Where to say what is read of a table; `None` also for one that the transaction made itself.
    pub(crate) fn reads_of(&self, table: TableId) -> Option<TableReadSet> {
        let reads = self.reads.clone()?;
        Some(TableReadSet::new(reads, table, self.view.catalog.tables.get(&table)?.version))
    }
}

/// Where a session keeps its current scope; the providers below look here.
pub(crate) struct ScopeCell {
    scope: RwLock<Scope>,
    /// When the statement and the transaction under way began.
    pub(crate) moments: Moments,
    /// The types that the statement under way sees.
    pub(crate) types: InTypes,
    source: Arc<PageColumns>,
    state: RwLock<Weak<RwLock<SessionState>>>,
    /// Where the scope's snapshot may be old: what is defined now.
    newest: RwLock<Option<Arc<Catalog>>>,
    /// What the statement under way has its queries read.
    pub(crate) ephemeral: Arc<EphemeralRelations>,
    /// The session's, for functions that ask for them.
    settings: SharedSettings,
    /// Who has logged in; the template that sessions are cloned from has nobody.
    login: Option<RoleId>,
    database: DatabaseId,
    backend_pid: i32,
    /// Prepared statements and cursors of the session.
    pub(crate) listed: Listed,
    /// Those of the client's session, also within functions.
    pub(crate) advisory_locks: AdvisoryLocks,
    /// What others tell the session.
    pub(crate) inbox: Arc<Inbox>,
    /// What the statement under way has said by `pg_notify`.
    pub(crate) saying: Mutex<Vec<Notification>>,
    /// Of the node.
    open_sessions: Arc<OpenSessions>,
    /// The node's; the template that sessions are cloned from has none.
    sequences: Option<Arc<Sequences>>,
    own_sequences: Arc<Mutex<OwnSequences>>,
    /// Whose rights count, where it is not the session's role: within functions with their owners' rights.
    pub(crate) acting: Mutex<Option<RoleId>>,
    /// While the action of a foreign key runs as a table's owner: what `acting` was for the statement that caused the action.
    pub(super) acting_before_action: Mutex<Option<Option<RoleId>>>,
    /// The tables that the statement under way may open.
    pub(crate) permits: Permits,
    /// The last snapshot that the session has imported from an open transaction.
    pub(crate) imported: Arc<Mutex<Option<PastPoint>>>,
    /// How many triggers are under way, one within the other.
    pub(crate) trigger_depth: Arc<AtomicI32>,
    /// Who runs the functions that expressions call.
    pub(crate) calls: Arc<Calls>,
}

impl ScopeCell {
    pub(crate) fn new(source: Arc<PageColumns>) -> ScopeCell {
        let view = Arc::new(View::default());
        let moments = Moments::default();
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
            locks: Locks::default(),
            is_repeatable: false,
            may_restart: false,
            is_within_statement: false,
        };
        ScopeCell {
            moments,
            types: InTypes::default(),
            scope: RwLock::new(scope),
            source,
            state: RwLock::default(),
            newest: RwLock::default(),
            ephemeral: Arc::default(),
            settings: SharedSettings::default(),
            login: None,
            database: FIRST_DATABASE.0,
            backend_pid: 0,
            listed: Listed::default(),
            advisory_locks: AdvisoryLocks::default(),
            inbox: Arc::default(),
            saying: Mutex::default(),
            open_sessions: Arc::default(),
            sequences: None,
            own_sequences: Arc::default(),
            acting: Mutex::default(),
            acting_before_action: Mutex::default(),
            permits: Permits::default(),
            imported: Arc::default(),
            trigger_depth: Arc::default(),
            calls: Arc::default(),
        }
    }

    pub(crate) fn source(&self) -> &Arc<PageColumns> {
        &self.source
    }

    /// With where values of sequences come from.
    pub(crate) fn with_sequences(self, sequences: Arc<Sequences>) -> ScopeCell {
        ScopeCell { sequences: Some(sequences), ..self }
    }

    pub(crate) fn sequences(&self) -> Result<&Arc<Sequences>, SqlError> {
        self.sequences.as_ref().ok_or_else(|| SqlError::internal("sequences are a session's"))
    }

    pub(crate) fn own_sequences(&self) -> &Mutex<OwnSequences> {
        &self.own_sequences
    }

    /// With what functions may ask of the session.
    pub(crate) fn of_session(self, settings: SharedSettings, options: &SessionOptions) -> ScopeCell {
        let login = options.login.as_ref().and_then(|login| login.role.as_ref()).map(|role| role.id);
        ScopeCell { settings, login, backend_pid: options.backend_pid, ..self }
    }

    /// In which database the session is.
    pub(crate) fn in_database(self, database: DatabaseId) -> ScopeCell {
        ScopeCell { database, ..self }
    }

    pub(crate) fn database(&self) -> DatabaseId {
        self.database
    }

    /// With the sessions of its node.
    pub(crate) fn among(self, open_sessions: Arc<OpenSessions>) -> ScopeCell {
        ScopeCell { open_sessions, ..self }
    }

    pub(crate) fn open_sessions(&self) -> &OpenSessions {
        &self.open_sessions
    }

    /// The session as others see it.
    pub(crate) fn own_session(&self) -> Option<Arc<OpenSession>> {
        self.open_sessions.find(self.backend_pid)
    }

    /// Shows others how far the statement has come, for as long as what this gives is kept.
    pub(crate) fn showing(&self, progress: Arc<Progress>) -> Arc<Progress> {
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
    }

    /// Drops the scope's references to the transaction's own rows and to those of temporary tables.
    pub(crate) fn forget_own_rows(&self) {
        let mut scope = self.scope.write();
        if !scope.own.is_empty() {
            scope.own = Writes::default();
        }
    }

    /// With what statements of functions share with those that call them.
    pub(crate) fn called_from(self, caller: &ScopeCell) -> ScopeCell {
        let begins_restricted = self.is_in_restricted_operation() && !caller.is_in_restricted_operation();
        let cursors = if begins_restricted { Arc::default() } else { caller.listed.cursors.clone() };
        ScopeCell {
            moments: caller.moments.clone(),
            own_sequences: caller.own_sequences.clone(),
            advisory_locks: caller.advisory_locks.for_callee(),
            inbox: caller.inbox.clone(),
            listed: Listed { cursors, ..Listed::default() },
            imported: caller.imported.clone(),
            trigger_depth: caller.trigger_depth.clone(),
            ..self
        }
    }

    pub(crate) fn get(&self) -> Scope {
        self.scope.read().clone()
    }

    /// Looks at the scope without a copy of it.
    pub(crate) fn with<T>(&self, look: impl FnOnce(&Scope) -> T) -> T {
        look(&self.scope.read())
    }

    /// Definitions, the transaction's own included.
    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        self.scope.read().catalog.clone()
    }

    /// The earlier point that the statement reads, if any.
    pub(crate) fn point(&self) -> Option<PastPoint> {
        self.scope.read().as_of
    }

    /// What is defined now, where the scope may not tell.
    pub(crate) fn newest_catalog(&self) -> Option<Arc<Catalog>> {
        self.newest.read().clone()
    }

    pub(crate) fn set_newest_catalog(&self, newest: Option<Arc<Catalog>>) {
        *self.newest.write() = newest;
    }

    /// Views are planned with the session's own state.
    pub(crate) fn set_state(&self, state: Weak<RwLock<SessionState>>) {
        *self.state.write() = state;
    }

    /// The session's own state, while there is one.
    pub(crate) fn state(&self) -> Option<Arc<RwLock<SessionState>>> {
        self.state.read().upgrade()
    }

    /// A table for the planner. Without a permit for the purpose it has no rows, and a scan of it fails with 42501.
    pub(crate) async fn new_table(&self, id: TableId, purpose: Purpose) -> Result<Option<QuireTable>> {
        let scope = self.get();
        let Some(def) = scope.catalog.tables.get(&id).cloned() else { return Ok(None) };
        let permit = match self.permits.table(&def, purpose, &scope.catalog) {
            Ok(permit) => permit,
            Err(refusal) => return Ok(Some(QuireTable::refused(def, self.source.clone(), refusal))),
        };
        let view = scope.target_view.as_ref().filter(|_| purpose == Purpose::Find).unwrap_or(&scope.view);
        let rows = self.source.rows(view, permit).await.map_err(|e| DataFusionError::External(Box::new(e)))?;
        let own = scope.own.get(&id).cloned().unwrap_or_default();
        scope.note_read(id);
        let reads = scope.reads_of(id);
        Ok(Some(QuireTable::new(def, rows, view.lsn, own, self.source.clone()).certified(reads)))
    }

    /// A table's rows under the definition that a view or a policy knows.
    pub(crate) async fn table_as(&self, def: TableDef) -> Result<QuireTable> {
        let scope = self.get();
        let permit = match self.permits.table(&def, Purpose::Find, &scope.catalog) {
            Ok(permit) => permit,
            Err(refusal) => return Ok(QuireTable::refused(Arc::new(def), self.source.clone(), refusal)),
        };
        let rows = self.source.rows(&scope.view, permit).await.map_err(|e| DataFusionError::External(Box::new(e)))?;
        let mut own = scope.own.get(&def.id).cloned().unwrap_or_default();
        let widened = own.batches.iter().map(|batch| widen(&def, batch.clone()));
        own.batches = widened.collect::<Result<_, _>>().map_err(|e| DataFusionError::External(Box::new(e)))?;
        scope.note_read(def.id);
        let reads = scope.reads_of(def.id);
        Ok(QuireTable::new(Arc::new(def), rows, scope.view.lsn, own, self.source.clone()).certified(reads))
    }

    /// The answers of all nodes. The client gets a warning for each node that does not answer.
    pub(crate) async fn ask_all(&self, question: ClusterRequest) -> ClusterReply {
        Box::pin(self.open_sessions().ask_all(&question, |warning| self.settings().lock().warn(warning))).await
    }
}

impl fmt::Debug for ScopeCell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ScopeCell")
    }
}
