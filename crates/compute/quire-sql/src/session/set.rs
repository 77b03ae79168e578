//! SET, RESET and DISCARD, and passing settings on to the planner.

use std::sync::Arc;
use std::time::Duration;

use quire_binder::text_objects::TextNames;
use quire_error::sqlstate;
use quire_functions::functions::SessionStyle;
use quire_kit::clock;
use quire_node::open_sessions::State;
use quire_passes::ChosenPartitions;
use quire_settings::keepalive::Keepalive;
use quire_settings::parameter::{Parameter, TEXT_SEARCH_CONFIG};
use quire_settings::parameters::{self, parameter};
use quire_settings::settings::{EffectiveSettings, IDENTITY};
use quire_settings::transaction_modes::Modes;
use quire_syntax::identifiers::{fold, object_name_in};
use quire_syntax::marks;
use quire_syntax::statements::access::Identity;
use quire_types::{Catalog, TextObjectKind};
use quire_values::TimeContext;
use quire_values::encodings::Encoding;
use sqlparser::ast::{
    ContextModifier, DiscardObject, Expr, Ident, ObjectName, Reset, Set, TransactionAccessMode, TransactionIsolationLevel, TransactionMode,
};

use crate::SqlError;
use crate::dml::response::Response;
use crate::planner::query_run;
use crate::session::connection::Session;
use crate::session::show;
use crate::session::text_cache::StatementCaches;
use crate::session::transactions::as_of::AS_OF;
use crate::session::transactions::transaction_block::Block;
use crate::transaction::access::restricted_settings::{is_restricted, needs_superuser};
use crate::transaction::temporary_tables::TempObjects;

impl Session {
    /// Returns the TCP keepalive settings for the client's socket.
    pub fn keepalive(&self) -> Keepalive {
        self.statement.in_force().keepalive
    }

    /// Returns the encoding of the text exchanged with the client; `None` for UTF-8.
    pub fn client_encoding(&self) -> Option<Arc<Encoding>> {
        self.statement.in_force().encoding.clone()
    }

    /// Returns the time zone and current time for parsing the client's values. Inside a transaction, the current time is the transaction's
    /// start.
    pub fn time_context(&self) -> TimeContext<'static> {
        self.statement.time_context_at(self.now())
    }

    /// Returns the time that `now` means between statements: the start of the open transaction, or else the wall clock.
    pub(super) fn now(&self) -> i64 {
        match &self.block {
            Block::Open(transaction) => transaction.began(),
            Block::None => {
                // SET LOCAL of the previous statement ends here, as it does when the next statement begins.
                self.statement.settings.lock().end_local();
                clock::wall().as_micros() as i64
            }
            Block::Failed => clock::wall().as_micros() as i64,
        }
    }

    /// Copies the session's settings into DataFusion's configuration if they have changed. Names are resolved before DataFusion sees them.
    pub(crate) fn apply_settings(&mut self) {
        let Some(now) = self.share_modes() else { return };
        let state = self.statement.context.state_ref();
        let mut state = state.write();
        state.config_mut().set_extension(Arc::new(now.planning.pushdown));
        state.config_mut().set_extension(now.temp_file_limit.clone());
        state.config_mut().set_extension(Arc::new(ChosenPartitions(now.planning.target_partitions.is_some())));
        let options = state.config_mut().options_mut();
        options.execution.time_zone = Some(now.planning.time_zone.to_string());
        options.extensions.insert(SessionStyle(now.planning.style));
        options.extensions.insert(now.planning.optimizer.clone());
        options.execution.target_partitions = now.planning.target_partitions.unwrap_or(self.statement.engine.target_partitions);
        options.execution.batch_size = now.planning.batch_rows.unwrap_or(options.execution.batch_size);
        options.optimizer.prefer_hash_join = true;
        if !now.planning.hash_joins {
            query_run::prefer_sorting_joins(options);
        }
        drop(state);
        self.statement.applied = Some(now);
    }

    /// Synchronizes the transaction modes between the transaction and the settings, which functions can read and change. Returns the
    /// current settings if the planner does not have them yet.
    fn share_modes(&mut self) -> Option<Arc<EffectiveSettings>> {
        let mut settings = self.statement.settings.lock();
        let modes = match &mut self.block {
            Block::Open(transaction) => {
                transaction.read_only |= settings.modes().is_some_and(Modes::makes_read_only);
                Some(transaction.modes())
            }
            // Another transaction may be chained to the failed one.
            Block::Failed => settings.modes().cloned(),
            Block::None => None,
        };
        // A nested session's modes only serve to keep it on its caller's snapshot.
        if self.statement.depth == 0 {
            settings.share_modes(modes);
        }
        Some(settings.in_force()).filter(|now| !self.statement.applied.as_ref().is_some_and(|applied| Arc::ptr_eq(applied, now))).cloned()
    }

    /// Returns all run-time parameters, for generating the manual.
    pub fn known_parameters() -> Vec<&'static Parameter> {
        parameters::all()
    }

    /// Marks the session as idle, when the client is told that it is ready. Returns the idle timeout, if any, and the error to send when it
    /// expires.
    pub fn silence(&self) -> Option<(Duration, SqlError)> {
        let state = match self.block {
            Block::None => State::Idle,
            Block::Open(_) => State::IdleInTransaction,
            Block::Failed => State::IdleInFailedTransaction,
        };
        self.listed.rests(state, self.oldest_cursor());
        match self.block {
            Block::None => self.listed.limit_transaction(None),
            Block::Open(_) | Block::Failed => self.time_transaction(),
        }
        // A cursor may have taken locks while its rows were sent.
        self.release_advisory_locks();
        if let Some(lost) = self.advisory_locks.lost() {
            return Some((Duration::ZERO, lost));
        }
        let set = self.statement.in_force();
        let (limit, code, what) = match self.block {
            Block::None => (set.idle_timeout, sqlstate::IDLE_SESSION_TIMEOUT, "idle-session"),
            Block::Open(_) | Block::Failed => {
                (set.idle_in_transaction_timeout, sqlstate::IDLE_IN_TRANSACTION_SESSION_TIMEOUT, "idle-in-transaction")
            }
        };
        Some((limit?, SqlError::new(code, format!("terminating connection due to {what} timeout"))))
    }

    /// Returns a catalog with the current roles, including those that the transaction has created.
    pub(super) async fn current_roles(&self) -> Result<Arc<Catalog>, SqlError> {
        match &self.block {
            Block::Open(transaction) if transaction.has_changes() => Ok(transaction.catalog().clone()),
            _ => Ok(self.snapshot().await?.catalog.clone()),
        }
    }

    /// Runs every form of SET except SET ROLE and SET SESSION AUTHORIZATION.
    pub(crate) async fn run_set(&mut self, set: &Set) -> Result<Response, SqlError> {
        if let Set::SingleAssignment { variable, .. } = set
            && !self.may_set(variable).await?
        {
            return Ok(Response::Complete("SET".into()));
        }
        if let Set::SetTransaction { snapshot: Some(name), .. } = set {
            Box::pin(self.import_snapshot(&name.clone().into_string().unwrap_or_default())).await?;
        }
        let roles = self.check_set(set).await?;
        let response = self.set(set.clone())?;
        roles.iter().for_each(|roles| self.statement.cell.bind_roles(&roles.access));
        Ok(response)
    }

    /// Whether the current role may change a parameter. If not, fails with 42501 or returns `false` with a warning.
    async fn may_set(&self, name: &ObjectName) -> Result<bool, SqlError> {
        let Some(parameter) = needs_superuser(&name_of(name)) else { return Ok(true) };
        let roles = self.current_roles().await?;
        self.statement.cell.may_set(parameter, &roles.access)
    }

    /// Rejects a SET for which the session's role lacks the privilege, or that names an object which does not exist. Returns the catalog in
    /// which a privilege was checked.
    async fn check_set(&self, set: &Set) -> Result<Option<Arc<Catalog>>, SqlError> {
        match set {
            Set::SingleAssignment { variable, values, .. } if is_restricted(&name_of(variable)) => {
                let name = name_of(variable);
                let Some(value) = show::setting_value(&name, values)? else { return Ok(None) };
                let roles = self.current_roles().await?;
                self.statement.cell.check_setting(&name, &value, &roles.access)?;
                Ok(Some(roles))
            }
            Set::SingleAssignment { variable, values, .. } if name_of(variable).eq_ignore_ascii_case(TEXT_SEARCH_CONFIG) => {
                let Some(value) = show::setting_value(TEXT_SEARCH_CONFIG, values)? else { return Ok(None) };
                let (catalog, path) = (self.current_roles().await?, self.statement.search_path());
                let found = object_name_in(&value, &catalog)
                    .and_then(|name| TextNames { catalog: &catalog, path: &path }.oid(TextObjectKind::Configuration, &name));
                found.map(|_| None).map_err(|_| {
                    SqlError::new(
                        sqlstate::INVALID_PARAMETER_VALUE,
                        format!("invalid value for parameter \"{TEXT_SEARCH_CONFIG}\": \"{value}\""),
                    )
                })
            }
            _ => Ok(None),
        }
    }

    pub(crate) fn set(&mut self, set: Set) -> Result<Response, SqlError> {
        match set {
            Set::SingleAssignment { scope, variable, values, .. } => {
                let local = scope == Some(ContextModifier::Local);
                let name = name_of(&variable);
                self.assign(&name, show::setting_value(&name, &values)?.as_deref(), local)?;
            }
            Set::SetTimeZone { local, value } => {
                let value = match &value {
                    Expr::Identifier(word) if word.value.eq_ignore_ascii_case("local") => None,
                    // INTERVAL '-08:30' HOUR TO MINUTE
                    Expr::Interval(interval) => Some(zone_of_interval(&show::setting_text(&interval.value))),
                    value => show::setting_value("timezone", std::slice::from_ref(value))?,
                };
                self.assign("timezone", value.as_deref(), local)?;
            }
            Set::SetNames { charset_name, .. } => self.assign("client_encoding", Some(&charset_name.value), false)?,
            Set::SetNamesDefault {} => self.assign("client_encoding", None, false)?,
            // `run_set` has imported the snapshot.
            Set::SetTransaction { snapshot: Some(_), .. } => {}
            Set::SetTransaction { modes, session, snapshot: None } => {
                if session {
                    for mode in &modes {
                        match mode {
                            _ if let Some(deferrable) = marks::deferrable(mode, &modes) => {
                                let on = if deferrable { "on" } else { "off" };
                                self.assign("default_transaction_deferrable", Some(on), false)?;
                            }
                            TransactionMode::IsolationLevel(level) => {
                                self.assign("default_transaction_isolation", Some(&level.to_string()), false)?;
                            }
                            TransactionMode::AccessMode(mode) => {
                                let on = if *mode == TransactionAccessMode::ReadOnly { "on" } else { "off" };
                                self.assign("default_transaction_read_only", Some(on), false)?;
                            }
                        }
                    }
                } else {
                    self.set_modes(&modes)?;
                }
            }
            other => return Err(SqlError::unsupported(format!("SET {other}"))),
        }
        self.apply_settings();
        Ok(Response::Complete("SET".into()))
    }

    /// Runs SET ROLE, SET SESSION AUTHORIZATION or their RESET.
    pub(crate) async fn set_role(&mut self, what: Identity, local: bool, role: Option<&Ident>) -> Result<(), SqlError> {
        let name = role.map(fold);
        let roles = if name.is_some() { Some(self.current_roles().await?) } else { None };
        if let Some((name, roles)) = name.as_ref().zip(roles.as_ref()) {
            self.statement.cell.check_setting(what.parameter(), name, &roles.access)?;
        }
        self.assign(what.parameter(), name.as_deref(), local)?;
        if what == Identity::SessionAuthorization {
            // A new session user starts without a SET ROLE.
            self.assign("role", None, local)?;
        }
        roles.iter().for_each(|roles| self.statement.cell.bind_roles(&roles.access));
        self.apply_settings();
        Ok(())
    }

    /// Sets a run-time parameter as `SET [LOCAL]` does. `None` means DEFAULT.
    pub(super) fn assign(&mut self, name: &str, value: Option<&str>, local: bool) -> Result<(), SqlError> {
        let in_block = matches!(self.block, Block::Open(_));
        if local && !self.is_in_block() {
            self.statement.notice("WARNING", sqlstate::NO_ACTIVE_SQL_TRANSACTION, "SET LOCAL can only be used in transaction blocks");
        }
        if local && !in_block {
            return Ok(());
        }
        if let Some(mode) = parameter(name).filter(|parameter| in_block && is_mode(parameter.name)) {
            // A transaction mode is stored in the transaction, not in the session's settings.
            let value = match value {
                Some(value) => mode.check(value)?,
                None => mode.default.to_string(),
            };
            if mode.name == "transaction_deferrable" {
                if let Block::Open(transaction) = &mut self.block {
                    transaction.deferrable = value == "on";
                }
                return Ok(());
            }
            return self.set_modes(&[transaction_mode(mode.name, &value)]);
        }
        let is_point = name.eq_ignore_ascii_case(AS_OF);
        if is_point {
            self.check_point()?;
        }
        let mut settings = self.statement.settings.lock();
        match (value, local) {
            (None, true) => settings.reset_local(name),
            (None, false) => settings.reset(Some(name)),
            (Some(value), true) => settings.set_local(name, value),
            (Some(value), false) => settings.set(name, value),
        }?;
        drop(settings);
        if is_point {
            self.apply_as_of();
        }
        Ok(())
    }

    pub(crate) async fn reset(&mut self, reset: &Reset) -> Result<Response, SqlError> {
        match reset {
            Reset::ALL => self.statement.settings.lock().reset(None)?,
            Reset::SessionAuthorization => return Err(SqlError::internal("RESET SESSION AUTHORIZATION was read as a setting")),
            Reset::ConfigurationParameter(name) => {
                if self.may_set(name).await? {
                    self.assign(&name_of(name), None, false)?;
                }
            }
        }
        self.apply_settings();
        Ok(Response::Complete("RESET".into()))
    }

    /// Runs DISCARD. DISCARD ALL resets the session to its initial state.
    pub(crate) fn discard(&mut self, what: &DiscardObject) -> Result<Response, SqlError> {
        if matches!(what, DiscardObject::ALL) {
            if !matches!(self.block, Block::None) {
                return Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, "DISCARD ALL cannot run inside a transaction block"));
            }
            self.close_statements();
            self.close_cursors();
            self.advisory_locks.discard();
            self.statement.cell.inbox.unlisten_all();
            let mut settings = self.statement.settings.lock();
            settings.reset(None)?;
            IDENTITY.iter().try_for_each(|name| settings.reset(Some(name)))?;
            drop(settings);
            self.apply_settings();
        }
        if matches!(what, DiscardObject::ALL | DiscardObject::SEQUENCES) {
            self.statement.cell.own_sequences().lock().discard();
        }
        if matches!(what, DiscardObject::ALL | DiscardObject::TEMP) {
            match &mut self.block {
                Block::Open(transaction) => transaction.discard_temp(),
                Block::None | Block::Failed => self.keep_temporary(TempObjects::default()),
            }
        }
        // DISCARD ALL keeps the plans: the cache is shared by the node, and pools send DISCARD ALL whenever they reuse a connection.
        if *what == DiscardObject::PLANS {
            self.statement.engine.plans.clear();
            self.texts = StatementCaches::default();
        }
        Ok(Response::Complete(format!("DISCARD {what}")))
    }
}

fn name_of(variable: &ObjectName) -> String {
    let parts: Vec<&str> = variable.0.iter().filter_map(|part| part.as_ident()).map(|ident| ident.value.as_str()).collect();
    parts.join(".")
}

fn is_mode(name: &str) -> bool {
    matches!(name, "transaction_isolation" | "transaction_read_only" | "transaction_deferrable")
}

/// Converts an already validated value of `transaction_read_only` or `transaction_isolation` to a transaction mode.
fn transaction_mode(name: &str, value: &str) -> TransactionMode {
    if name == "transaction_read_only" {
        return TransactionMode::AccessMode(if value == "on" { TransactionAccessMode::ReadOnly } else { TransactionAccessMode::ReadWrite });
    }
    TransactionMode::IsolationLevel(match value {
        "serializable" => TransactionIsolationLevel::Serializable,
        "repeatable read" => TransactionIsolationLevel::RepeatableRead,
        "read uncommitted" => TransactionIsolationLevel::ReadUncommitted,
        _ => TransactionIsolationLevel::ReadCommitted,
    })
}

/// The value of `timezone` for the text of an interval. A bare number counts hours, as in `INTERVAL '-8' HOUR`.
fn zone_of_interval(interval: &str) -> String {
    if interval.parse::<f64>().is_ok() { interval.to_string() } else { format!("interval '{interval}'") }
}
