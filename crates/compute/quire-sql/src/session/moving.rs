//! Moves a session that a proxy relays to another node between transactions, also when its node has died.
//!
//! The session reports each change of its state to the proxy, as entries of a map. The proxy does not read the entries, and hands the whole
//! map to the next node. Values are JSON that other versions of Quire read: a new field needs a default. Prepared statements arrive
//! *dormant*, and are analysed on first use, so that a move costs the same however many there are.

use std::collections::HashMap;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use quire_binder::Type;
use quire_error::sqlstate;
use quire_node::open_sessions;
use quire_settings::options::{Login, SessionOptions};
use quire_settings::settings::SettingsState;
use quire_syntax::identifiers::split;
use quire_syntax::marks::executed_in;
use quire_syntax::parse::ParsedStatement;
use quire_types::{DatabaseId, RoleId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sqlparser::ast::Statement;

use crate::SqlError;
use crate::base::result::CHANGED_RESULT;
use crate::base::wire_type::WireType;
use crate::planner::engine::Engine;
use crate::session::connection::Session;
use crate::session::prepared::{Prepared, prepared_in};
use crate::session::transactions::transaction_block::Block;
use crate::transaction::named_statements::ListedStatement;
use crate::transaction::own_sequences::SequencesState;

const IDENTITY: &str = "identity";
const SETTINGS: &str = "settings";
const SEQUENCES: &str = "sequences";
/// The prefix that, followed by a prepared statement's name, forms that statement's key in a relayed session's state.
pub const STATEMENT_KEY: &str = "statement ";

/// A key and value of the session state that a proxy stores. An empty value removes the key.
pub type StateEntry = (String, Vec<u8>);

/// The session state that has been reported to the proxy, and the changes still to be reported.
#[derive(Default)]
pub(crate) struct RelayState {
    changes: Vec<StateEntry>,
    has_reported_identity: bool,
    settings: Option<SettingsState>,
    sequences: SequencesState,
    dormant: HashMap<String, StatementState>,
    /// Whether the transaction block has failed because its node was lost, and the client has not been told yet.
    pub(super) is_lost: bool,
}

/// The role, database and start time of a relayed session. Ids are stored because a name may come to mean another role or database during
/// the session.
#[derive(Serialize, Deserialize)]
struct IdentityState {
    role: RoleId,
    database: DatabaseId,
    began: i64,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct StatementState {
    /// A prepared statement's text as the client sent it.
    text: String,
    /// The statement's text with its passwords masked, if it has any.
    shown: Option<String>,
    /// Whether the statement was created by SQL's PREPARE, which the text then contains.
    is_by_sql: bool,
    made: i64,
    /// The parameter type oids that the client specified. `parameters` and `columns` are the oids that were reported to the client.
    given: Vec<u32>,
    parameters: Vec<u32>,
    columns: Option<Vec<u32>>,
}

/// Extracts the SQL text from a prepared statement's state entry. Returns `None` for a statement created by PREPARE, which is always a
/// query or DML.
pub fn statement_text(value: &[u8]) -> Option<String> {
    serde_json::from_slice::<StatementState>(value).ok().filter(|state| !state.is_by_sql).map(|state| state.text)
}

/// Returns the error 40001 for a transaction that was rolled back because its compute node was lost.
pub fn lost_transaction() -> SqlError {
    SqlError::new(sqlstate::SERIALIZATION_FAILURE, "the transaction was rolled back because its compute node was lost")
        .with_hint("The transaction might succeed if retried.")
}

pub(super) fn encoded(key: &str, value: &impl Serialize) -> StateEntry {
    (key.to_string(), serde_json::to_vec(value).expect("a session's state is plain data"))
}

pub(super) fn decoded<T: DeserializeOwned>((key, value): &StateEntry) -> Result<T, SqlError> {
    serde_json::from_slice(value)
        .map_err(|error| SqlError::new(sqlstate::PROTOCOL_VIOLATION, format!("the session's {key} cannot be read: {error}")))
}

fn oids(prepared: &Prepared) -> (Vec<u32>, Option<Vec<u32>>) {
    let columns = prepared.columns.as_ref().map(|columns| columns.iter().map(|column| column.ty.oid).collect());
    (prepared.parameters.iter().map(|ty| ty.bound.oid).collect(), columns)
}

impl Session {
    fn restore(&mut self, entry: &StateEntry) -> Result<(), SqlError> {
        let mobility = self.mobility.get_or_insert_default();
        match (entry.0.as_str(), entry.0.strip_prefix(STATEMENT_KEY)) {
            (IDENTITY, _) => mobility.has_reported_identity = true,
            (SETTINGS, _) => {
                let state = mobility.settings.insert(decoded(entry)?);
                self.reported_standby = state.is_standby;
                self.statement.settings.lock().adopt(state, self.statement.options.is_superuser())?;
            }
            (SEQUENCES, _) => {
                mobility.sequences = decoded(entry)?;
                self.statement.cell.own_sequences().lock().adopt(&mobility.sequences);
            }
            (_, Some(name)) => {
                let state: StatementState = decoded(entry)?;
                let listed = ListedStatement {
                    text: Arc::<str>::from(state.shown.as_deref().unwrap_or(&state.text)).into(),
                    parameters: state.parameters.iter().map(|oid| WireType::new(Type::new(*oid), &self.statement.cell.catalog())).collect(),
                    is_by_sql: state.is_by_sql,
                    made: state.made,
                };
                self.statement.cell.listed.statements.lock().extend((!name.is_empty()).then(|| (name.to_string(), listed)));
                mobility.dormant.insert(name.to_string(), state);
            }
            (other, None) => {
                return Err(SqlError::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    format!("this version of Quire cannot take over a session's {other}"),
                ));
            }
        }
        Ok(())
    }

    /// Marks the transaction block as failed because its node was lost. If `is_untold`, the next statement reports the loss to the client.
    pub fn lose_block(&mut self, is_untold: bool) {
        self.block = Block::Failed;
        self.mobility.get_or_insert_default().is_lost = is_untold;
    }

    /// Returns whether the client has yet to be told that its transaction was lost with a node, and clears that flag.
    pub fn take_lost_flag(&mut self) -> bool {
        self.mobility.as_mut().is_some_and(|mobility| std::mem::take(&mut mobility.is_lost))
    }

    /// Returns and records the reason, other than a transaction, why the session cannot move to another node. `of_connection` is a reason
    /// that only the connection knows.
    pub fn pin(&self, of_connection: Option<&'static str>) -> Option<&'static str> {
        let pins = [
            (self.is_replication(), "replication connection"),
            (self.temp.schema.is_some(), "temporary objects"),
            (!self.advisory_locks.temporary_slots().is_empty(), "temporary replication slots"),
            (self.advisory_locks.outlast_transaction(), "advisory locks"),
            (self.statement.cell.inbox.listens(), "LISTEN"),
            (self.statement.cursors.lock().values().any(|cursor| cursor.is_kept), "held cursors"),
        ];
        let pin = pins.into_iter().find_map(|(applies, pin)| applies.then_some(pin)).or(of_connection);
        self.listed.pin(pin);
        pin
    }

    /// Returns the entries of the session's state that have changed since the last call, for the proxy. Inside a transaction block, the
    /// settings are those that a rollback would restore.
    pub fn take_state_changes(&mut self) -> Vec<StateEntry> {
        let Some(mobility) = &mut self.mobility else { return vec![] };
        let cell = &self.statement.cell;
        if !std::mem::replace(&mut mobility.has_reported_identity, true) {
            let identity = IdentityState { role: cell.login().unwrap_or_default(), database: cell.database(), began: self.listed.began };
            mobility.changes.push(encoded(IDENTITY, &identity));
        }
        let mut current = self.statement.settings.lock();
        if matches!(self.block, Block::None) && self.settings_before_block.is_none() {
            current.end_local();
        }
        let settings = self.settings_before_block.as_ref().unwrap_or(&current);
        if mobility.settings.as_ref().is_none_or(|told| !settings.is_in(told)) {
            mobility.changes.push(encoded(SETTINGS, mobility.settings.insert(settings.state())));
        }
        drop(current);
        let sequences = cell.own_sequences().lock().state();
        if sequences != mobility.sequences {
            mobility.changes.push(encoded(SEQUENCES, &sequences));
            mobility.sequences = sequences;
        }
        std::mem::take(&mut mobility.changes)
    }

    /// Records a new prepared statement in the state for the proxy. `sent` is the text and the type oids of a Parse message.
    pub(super) fn note_prepared(&mut self, name: &str, prepared: Option<&Prepared>, sent: Option<(String, Vec<u32>)>) {
        let Some(mobility) = &mut self.mobility else { return };
        let (source, is_by_sql) = (prepared.map_or("", |prepared| &prepared.statement.parsed.source), sent.is_none());
        let (text, given) = sent.unwrap_or_else(|| (source.to_string(), vec![]));
        let (parameters, columns) = prepared.map(oids).unwrap_or_default();
        let shown = (source != text).then(|| source.to_string());
        let state = StatementState { text, shown, is_by_sql, made: open_sessions::now(), given, parameters, columns };
        mobility.dormant.remove(name);
        mobility.changes.push(encoded(&format!("{STATEMENT_KEY}{name}"), &state));
    }

    /// Records that a prepared statement, if it exists, is about to be closed, so that the proxy removes it from its copy of the session's
    /// state.
    pub(super) fn note_closed(&mut self, name: &str) {
        if let Some(mobility) = &mut self.mobility
            && (mobility.dormant.remove(name).is_some() || self.statements.contains_key(name))
        {
            mobility.changes.push((format!("{STATEMENT_KEY}{name}"), vec![]));
        }
    }

    pub(super) fn dormant_names(&self) -> impl ExactSizeIterator<Item = &String> {
        self.mobility.as_ref().map(|mobility| mobility.dormant.keys()).unwrap_or_default()
    }

    /// Whether a prepared statement came from another node and must be [analysed again](Session::revive) before use.
    pub fn is_dormant(&self, name: &str) -> bool {
        self.mobility.as_ref().is_some_and(|mobility| mobility.dormant.contains_key(name))
    }

    /// Analyses a prepared statement that came from another node. Fails with 0A000 if its result columns differ from those reported to the
    /// client.
    pub fn revive<'a>(&'a mut self, name: &'a str) -> BoxFuture<'a, Result<(), SqlError>> {
        async move {
            let Some(state) = self.mobility.as_ref().and_then(|mobility| mobility.dormant.get(name)).cloned() else { return Ok(()) };
            let mut prepared = None;
            if let Some((statement, given)) = self.statement_of(name, &state).await? {
                let statement = Arc::new(statement);
                let mut made = Box::pin(self.analyse(name, statement.clone(), given)).await?;
                if oids(&made).0 != state.parameters {
                    // As in PostgreSQL, parameters keep their types when a table changes.
                    let given = state.parameters.iter().copied().map(Type::new).collect();
                    made = Box::pin(self.analyse(name, statement, given)).await?;
                }
                if oids(&made).1 != state.columns && !state.is_by_sql {
                    return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, CHANGED_RESULT));
                }
                prepared = Some(made);
            }
            self.mobility.iter_mut().for_each(|mobility| drop(mobility.dormant.remove(name)));
            self.statements.insert(name.to_string(), prepared);
            Ok(())
        }
        .boxed()
    }

    /// Parses a prepared statement from its saved state, and returns it with its declared parameter types. Returns `None` for an empty
    /// statement.
    async fn statement_of(&mut self, name: &str, state: &StatementState) -> Result<Option<(ParsedStatement, Vec<Type>)>, SqlError> {
        let mut statements = self.parse(state.text.as_str().into()).await?;
        if !state.is_by_sql {
            return Ok(statements.pop().map(|statement| (statement, state.given.iter().copied().map(Type::new).collect())));
        }
        let (statement, types) = prepared_in(statements, name)?;
        self.enter_scope().await?;
        Ok(Some((statement, self.parameter_types(&types)?)))
    }

    /// Returns the name of the prepared statement that an EXECUTE refers to, if that statement came from another node and is not analysed
    /// yet.
    pub(super) fn dormant_in(&self, statement: &Statement) -> Option<String> {
        match statement {
            Statement::Execute { name: Some(name), .. } => split(name).ok().map(|(_, name)| name).filter(|name| self.is_dormant(name)),
            Statement::Explain { statement, .. } => self.dormant_in(statement),
            Statement::CreateTable(create) => {
                Some(split(&executed_in(create.query.as_deref()?)?.0).ok()?.1).filter(|name| self.is_dormant(name))
            }
            _ => None,
        }
    }
}

/// Opens a session with the state that its proxy keeps. Its role has already logged in, so connection limits and the CONNECT privilege are
/// not checked again.
pub(super) async fn restore_session(engine: &Arc<Engine>, options: SessionOptions, state: &[&StateEntry]) -> Result<Session, SqlError> {
    let identity = state.iter().copied().find(|(key, _)| key == IDENTITY);
    let IdentityState { role, database, began } =
        decoded(identity.ok_or_else(|| SqlError::new(sqlstate::PROTOCOL_VIOLATION, "the session has no role"))?)?;
    let catalog = engine.newest_view().await?.catalog.clone();
    let dropped = || SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("role with OID {role} was concurrently dropped"));
    let user = catalog.access.roles.get(&role).ok_or_else(dropped)?.name.clone();
    let database = catalog
        .databases
        .get(&database)
        .ok_or_else(|| SqlError::new(sqlstate::INVALID_CATALOG_NAME, "the session's database has been dropped"))?;
    let login = Some(Login::new(&user, &catalog.access));
    let options = SessionOptions { login, user, database: database.name.clone(), began: Some(began), ..options };
    let mut session = Session::open(engine.clone(), options).await?;
    state.iter().try_for_each(|entry| session.restore(entry))?;
    // An earlier version hands over only the names of roles.
    session.statement.cell.bind_roles(&catalog.access);
    session.reported_superuser = session.statement.settings.lock().is_superuser();
    session.apply_settings();
    Ok(session)
}
