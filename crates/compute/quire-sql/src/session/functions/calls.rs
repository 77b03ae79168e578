//! Calls of user-defined functions, whose statements run in a session nested within the caller's.

use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, Weak};

use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::FieldRef;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quire_binder::Type;
use quire_error::{Notice, sqlstate};
use quire_kit::cancel;
use quire_settings::definer::Acting;
use quire_settings::options::SessionOptions;
use quire_settings::settings::{Settings, SharedSettings};
use quire_types::{FIRST_ROLE, FunctionDef, FunctionType, RequiredPrivilege, Rights, RightsTarget};
use sqlparser::ast::Expr;

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::dml::call_statement::{Procedure, call_response, evaluated_call};
use crate::dml::response::Response;
use crate::lower::domain_checks::DomainChecks;
use crate::lower::user_functions::UserCall;
use crate::names::functions::value_type;
use crate::names::user_function::{FunctionCall, ReadOnlyRunner};
use crate::planner::engine::Engine;
use crate::planner::function_service::{FiredEvent, FiredTrigger, NestedSessions, RunFunctions, TriggerResult};
use crate::planner::parameters::Parameters;
use crate::planner::statement_context::StatementContext;
use crate::session::connection::Session;
use crate::session::engine::contexts::nested_context;
use crate::session::procedural::block::Work;
use crate::session::procedural::functions::read;
use crate::session::transactions::transaction_block::Block;
use crate::transaction::scope::{Scope, ScopeCell};
use crate::transaction::state::Transaction;

/// The maximum nesting depth of user-defined function calls, each of which has its own planner. A deeper call fails with 54001.
const DEPTH_MAX: usize = 200;

/// The role and settings that a session had before a function switched to its own.
struct SavedRoleAndSettings {
    acting: Option<Acting>,
    settings: Option<Box<Settings>>,
}

/// A guard that adds one to `pg_trigger_depth` until it is dropped, also on cancellation.
struct TriggerDepthGuard(Arc<AtomicI32>);

impl TriggerDepthGuard {
    fn of(cell: &ScopeCell) -> TriggerDepthGuard {
        cell.trigger_depth.fetch_add(1, Ordering::Relaxed);
        TriggerDepthGuard(cell.trigger_depth.clone())
    }
}

impl Drop for TriggerDepthGuard {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Opens the sessions in which functions and security-restricted operations run.
pub(crate) struct FunctionSessions;

impl NestedSessions for FunctionSessions {
    fn function_runner(&self, caller: &StatementContext) -> Result<Box<dyn RunFunctions>, SqlError> {
        Ok(Box::new(Session::within(caller)?))
    }

    fn restricted_context(&self, caller: &StatementContext, settings: SharedSettings) -> Result<Box<StatementContext>, SqlError> {
        let statement = nested_context(caller.engine.clone(), caller.options.clone(), settings, &caller.cell);
        Ok(Box::new(Session::below(statement, caller.depth + 1)?.statement.into_statement()))
    }
}

/// A pool of sessions that run the read-only functions of one calling session. It grows to as many as run at once.
struct ReadOnlySessions {
    engine: Weak<Engine>,
    caller: Weak<ScopeCell>,
    options: SessionOptions,
    settings: SharedSettings,
    depth: usize,
    free: Mutex<Vec<Session>>,
}

impl ReadOnlySessions {
    async fn run(self: Arc<Self>, call: FunctionCall) -> Result<ArrayRef, SqlError> {
        let gone = || SqlError::internal("the session of this function is gone");
        let (engine, caller) = (self.engine.upgrade().ok_or_else(gone)?, self.caller.upgrade().ok_or_else(gone)?);
        // Several calls run at once, so each has its own settings and cursors.
        let (known, given) = (self.free.lock().pop(), self.settings.lock().clone());
        let mut session = match known {
            Some(session) => session,
            None => {
                Session::below(nested_context(engine, self.options.clone(), Arc::new(Mutex::new(given.clone())), &caller), self.depth + 1)?
            }
        };
        *session.statement.settings.lock() = given.clone();
        let transaction = Transaction::reading(&caller.get());
        let acting = *caller.acting.lock();
        let ran = session.run_function(call, acting, transaction).await;
        session.close_cursors();
        let left = Some(session.statement.settings.lock()).filter(|left| !left.has_equal_values(&given)).map(|left| left.clone());
        left.into_iter().for_each(|left| self.settings.lock().restore(left));
        let (given, _) = ran?;
        self.free.lock().push(session);
        Ok(given)
    }
}

impl ReadOnlyRunner for ReadOnlySessions {
    fn call(self: Arc<Self>, call: FunctionCall) -> BoxFuture<'static, Result<ArrayRef, SqlError>> {
        self.run(call).boxed()
    }
}

impl Session {
    /// Sets up the pool of nested sessions in which this session's expressions run read-only user-defined functions.
    pub(crate) fn attach_read_only_runner(&self) {
        let StatementContext { engine, cell, options, settings, depth, .. } = &*self.statement;
        cell.calls.set_read_only_runner(Arc::new(ReadOnlySessions {
            engine: Arc::downgrade(engine),
            caller: Arc::downgrade(cell),
            options: options.clone(),
            settings: settings.clone(),
            depth: *depth,
            free: Mutex::default(),
        }));
    }

    fn within(caller: &StatementContext) -> Result<Session, SqlError> {
        let (engine, options, settings) = (caller.engine.clone(), caller.options.clone(), caller.settings.clone());
        let mut statement = nested_context(engine, options, settings, &caller.cell);
        statement.cursors = caller.cursors.clone();
        Session::below(statement, caller.depth + 1)
    }

    fn below(mut statement: StatementContext, depth: usize) -> Result<Session, SqlError> {
        if depth > DEPTH_MAX {
            return Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
                .with_hint(format!("Functions may call each other up to {DEPTH_MAX} deep.")));
        }
        statement.depth = depth;
        Ok(Session::of(statement))
    }

    /// Calls a function once for each row of arguments, in order, and returns the results as an array.
    async fn run_rows(&mut self, call: &FunctionCall) -> Result<ArrayRef, SqlError> {
        let mut values = Vec::with_capacity(call.rows);
        for row in 0..call.rows {
            cancel::check()?;
            values.push(self.run_once(&call.function, &arguments_of(call, row), &call.gives).await?);
        }
        self.results(&call.function, &values, &call.gives)
    }

    /// Collects a function's results into an array, and checks them against the domain that the function returns.
    fn results(&self, function: &FunctionDef, values: &[RowValue], gives: &FieldRef) -> Result<ArrayRef, SqlError> {
        let array = RowValue::array_for(values.iter(), gives, &self.statement.cell.catalog())?;
        if let Some(domain) = unchecked_domain(function) {
            let checks = DomainChecks::of(&self.statement.context.state_ref().read(), &self.statement.cell, domain)?;
            checks.check(if function.returns_set { array.as_list::<i32>().values() } else { &array })?;
        }
        Ok(array)
    }

    /// Runs CALL of a procedure that may commit or roll back. The procedure runs in this session, which owns the transaction.
    pub(crate) fn run_call(&mut self, call: Expr, parameters: Arc<Parameters>) -> BoxFuture<'_, Result<Response, SqlError>> {
        let call = Arc::new(call);
        let work: Work<'_> = Box::new(move |session| {
            let (call, parameters) = (call.clone(), parameters.clone());
            async move {
                let (call, procedure) = session.evaluated_in_block(&call, &parameters).await?;
                session.check_execute(&call.function)?;
                session.check_still_defined(&call.function)?;
                let given = session.run_plpgsql(&call.function, &arguments_of(&call, 0), &call.gives).await?;
                call_response(&session.statement, procedure, &session.results(&call.function, &[given], &call.gives)?)
            }
            .boxed()
        });
        self.with_transaction(work)
    }

    async fn evaluated_in_block(&mut self, call: &Expr, parameters: &Parameters) -> Result<(FunctionCall, Procedure), SqlError> {
        self.enter_scope().await?;
        let Block::Open(mut transaction) = std::mem::replace(&mut self.block, Block::Failed) else { return Err(SqlError::aborted_block()) };
        transaction.queried = true;
        let planned = evaluated_call(&mut self.statement, call, parameters, &mut transaction).await?;
        self.block = Block::Open(transaction);
        Ok(planned)
    }

    /// Calls a function once, under the function's own role and settings.
    async fn run_once(&mut self, function: &Arc<FunctionDef>, arguments: &[RowValue], gives: &FieldRef) -> Result<RowValue, SqlError> {
        self.check_execute(function)?;
        let (before, set) = self.enter_function_context(function);
        let ran = match (set, function.language.as_str()) {
            (Err(error), _) => Err(error),
            (Ok(()), "sql") => self.run_sql(function, arguments, gives).await,
            (Ok(()), "plpgsql") => self.run_plpgsql(function, arguments, gives).await,
            (Ok(()), quire_binder::TABLEFUNC) => self.run_tablefunc(arguments, gives).boxed().await,
            (Ok(()), quire_binder::REPLICATION) => self.run_slot_function(&function.name, arguments, gives).boxed().await,
            (Ok(()), other) => Err(SqlError::unsupported(format!("a function in language \"{other}\""))),
        };
        self.resume(function, before);
        ran
    }

    /// Switches to the role and settings that a function runs with, and returns the previous ones.
    fn enter_function_context(&mut self, function: &FunctionDef) -> (SavedRoleAndSettings, Result<(), SqlError>) {
        let (settings, acting) = (&self.statement.settings, *self.statement.cell.acting.lock());
        let before = SavedRoleAndSettings { acting, settings: (!function.settings.is_empty()).then(|| Box::new(settings.lock().clone())) };
        let defined = self.statement.cell.point().map_or(Ok(()), |_| self.check_still_defined(function));
        if let Some(owner) = self.statement.cell.with(|scope| Acting::of_function(function, &scope.catalog)) {
            *self.statement.cell.acting.lock() = Some(owner);
        }
        let set = defined.and_then(|()| self.statement.cell.set_for_function(function));
        if before.settings.is_some() {
            self.statement.cell.bind_roles(&self.statement.cell.catalog().access);
            self.apply_settings();
        }
        (before, set)
    }

    fn resume(&mut self, function: &FunctionDef, before: SavedRoleAndSettings) {
        *self.statement.cell.acting.lock() = before.acting;
        if let Some(settings) = before.settings {
            function.settings.iter().for_each(|(name, _)| self.statement.settings.lock().restore_parameter(name, &settings));
            self.apply_settings();
        }
    }

    /// Takes over the caller's transaction for the duration of a function call. Returns whether the transaction was already inside a
    /// statement's call.
    fn enter_call(&mut self, acting: Option<Acting>, mut transaction: Transaction, is_procedure: bool) -> bool {
        *self.statement.cell.acting.lock() = acting;
        let was_within = transaction.is_within_statement;
        if !is_procedure {
            (transaction.is_within_statement, transaction.queried) = (true, true);
        }
        self.statement.cell.set(transaction.scope());
        self.block = Block::Open(Box::new(transaction));
        self.apply_settings();
        was_within
    }

    /// Ends a function call, and returns its result together with the transaction, which includes the function's changes.
    fn leave_call<T>(&mut self, was_within: bool, ran: Result<T, SqlError>) -> Result<(T, Transaction), SqlError> {
        self.release_rows();
        match std::mem::replace(&mut self.block, Block::None) {
            Block::Open(mut transaction) => {
                transaction.is_within_statement = was_within;
                ran.map(|ran| (ran, *transaction))
            }
            Block::None | Block::Failed => Err(ran.err().unwrap_or_else(|| SqlError::internal("a function lost its transaction"))),
        }
    }

    /// Checks that a function is still defined as in the scope's catalog. The catalog's definition is used, because `function` may be a
    /// copy with the types and collation of one call.
    fn check_still_defined(&self, function: &FunctionDef) -> Result<(), SqlError> {
        self.statement.check_still_defined(self.statement.cell.catalog().functions.get(function.id).map_or(function, AsRef::as_ref))
    }

    /// Fails with 42501 unless the current role may execute the function.
    fn check_execute(&self, function: &FunctionDef) -> Result<(), SqlError> {
        let role = self.statement.cell.identity()?.current;
        if role == FIRST_ROLE.0 {
            return Ok(());
        }
        let catalog = self.statement.cell.catalog();
        let need = RequiredPrivilege { role, on: RightsTarget::Function(function.id), any_of: Rights::EXECUTE };
        match !catalog.has_target(need.on) || catalog.allows(&need) {
            true => Ok(()),
            false => Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, catalog.denial(&need))),
        }
    }
}

fn arguments_of(call: &FunctionCall, row: usize) -> Vec<RowValue> {
    call.arguments
        .iter()
        .zip(call.function.given())
        .map(|(array, declared)| RowValue::from_array(array, row, value_type(declared.ty)))
        .collect()
}

/// Returns the domain that a SQL function's result must still be checked against. PL/pgSQL checks the domain of its result itself.
fn unchecked_domain(function: &FunctionDef) -> Option<Type> {
    let FunctionType::Value(_, Some(domain)) = function.returns else { return None };
    (function.language == "sql" && !function.is_procedure()).then(|| Type::new(domain.0))
}

impl RunFunctions for Session {
    fn take_notices(&mut self) -> Vec<Notice> {
        Session::take_notices(self)
    }

    fn run_function(
        &mut self,
        call: FunctionCall,
        acting: Option<Acting>,
        transaction: Transaction,
    ) -> BoxFuture<'_, Result<(ArrayRef, Transaction), SqlError>> {
        async move {
            let was_within = self.enter_call(acting, transaction, call.function.is_procedure());
            let given = self.run_rows(&call).await;
            self.leave_call(was_within, given)
        }
        .boxed()
    }

    fn run_values<'a>(
        &'a mut self,
        call: &'a UserCall,
        arguments: &'a [RowValue],
        acting: Option<Acting>,
        transaction: Transaction,
    ) -> BoxFuture<'a, Result<(RowValue, Transaction), SqlError>> {
        let was_within = self.enter_call(acting, transaction, false);
        async move {
            let value =
                self.run_once(&call.function, arguments, &call.gives).await.and_then(|value| match unchecked_domain(&call.function) {
                    Some(_) => self.results(&call.function, std::slice::from_ref(&value), &call.gives).map(|_| value),
                    None => Ok(value),
                });
            self.leave_call(was_within, value)
        }
        .boxed()
    }

    fn run_trigger(
        &mut self,
        fired: FiredTrigger,
        acting: Option<Acting>,
        transaction: Transaction,
    ) -> BoxFuture<'_, Result<(TriggerResult, Transaction), SqlError>> {
        async move {
            let was_within = self.enter_call(acting, transaction, false);
            let _within = TriggerDepthGuard::of(&self.statement.cell);
            let (before, set) = self.enter_function_context(&fired.function);
            let ran = match set {
                Ok(()) => self.run_fired(&fired).await,
                Err(error) => Err(error),
            };
            self.resume(&fired.function, before);
            self.leave_call(was_within, ran)
        }
        .boxed()
    }

    fn run_event_trigger(
        &mut self,
        fired: FiredEvent,
        acting: Option<Acting>,
        transaction: Transaction,
    ) -> BoxFuture<'_, Result<Transaction, SqlError>> {
        async move {
            let was_within = self.enter_call(acting, transaction, false);
            let (before, set) = self.enter_function_context(&fired.function);
            let ran = match set {
                Ok(()) => self.run_fired_event(&fired).await,
                Err(error) => Err(error),
            };
            self.resume(&fired.function, before);
            self.leave_call(was_within, ran).map(|((), transaction)| transaction)
        }
        .boxed()
    }

    fn check_function(&mut self, function: &FunctionDef, scope: Scope) -> Result<(), SqlError> {
        self.statement.cell.set(scope);
        self.apply_settings();
        read(&self.statement, function, true).map(|_| ())
    }
}
