//! Functions that statements call: their own statements run here, in a session within the session.

use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, Weak};

use arrow::array::{Array, ArrayRef, AsArray, ListArray, StructArray, new_null_array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::concat;
use arrow::datatypes::{DataType, Field, FieldRef};
use arrow::record_batch::RecordBatch;
use datafusion::sql::sqlparser::ast::Expr;
use futures::future::BoxFuture;
use futures::{FutureExt, TryStreamExt};
use parking_lot::Mutex;
use quire_binder::{FunctionArguments, Type};
use quire_types::{
    ColumnDef, ColumnId, FunctionDef, FunctionType, Need, Rights, RightsTarget, RoleId, SqlType, TypeId, concatenated, is_range,
    with_few_buffers,
};

use crate::base::result::{Notice, OutputColumn};
use crate::base::settings::Settings;
use crate::base::wire_values::field_of;
use crate::dml::call_statement::Procedure;
use crate::dml::response::Response;
use crate::lower::domain_checks::DomainChecks;
use crate::names::user_function::FunctionCall;
use crate::planner::engine::Engine;
use crate::planner::function_bodies::{NO_FINAL_ROWS, statements_of};
use crate::planner::function_service::{FiredTrigger, RunFunctions, Triggered};
use crate::planner::parameters::{Parameters, Sender};
use crate::planner::statement_context::StatementContext;
use crate::session::connection::Session;
use crate::session::prepared::Repeated;
use crate::session::procedural::block::Work;
use crate::session::procedural::function_cache::ReadBody;
use crate::session::procedural::functions::read;
use crate::session::transaction_block::{Block, is_transaction_control};
use crate::syntax::parse::TextSource;
use crate::table::unique_key::arrow_error;
use crate::transaction::scope::{Scope, ScopeCell};
use crate::transaction::state::Transaction;
use crate::{SqlError, values};

/// Functions that call each other may be so many deep: each has a planner of its own.
const DEPTH_MAX: usize = 200;

/// What a session had before a function's own role and parameters.
struct Before {
    acting: Option<RoleId>,
    settings: Option<Settings>,
}

/// Counts for `pg_trigger_depth` until it is dropped, also by a cancel.
struct WithinTrigger(Arc<AtomicI32>);

impl WithinTrigger {
    fn of(cell: &ScopeCell) -> WithinTrigger {
        cell.trigger_depth.fetch_add(1, Ordering::Relaxed);
        WithinTrigger(cell.trigger_depth.clone())
    }
}

impl Drop for WithinTrigger {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The last statement's result: its columns, and its rows.
struct Given {
    columns: Arc<Vec<OutputColumn>>,
    batches: Vec<RecordBatch>,
}

impl Session {
    /// Runs the functions that a session's statements call.
    pub(crate) fn callee(caller: &StatementContext) -> Result<Box<dyn RunFunctions>, SqlError> {
        Ok(Box::new(Session::within(caller)?))
    }

    /// Says who runs functions that change nothing: sessions like the first ones, as many as are needed at once.
    pub(crate) fn run_functions_apart(&self) {
        let (engine, caller) = (Arc::downgrade(&self.statement.engine), Arc::downgrade(&self.statement.cell));
        let (options, settings) = (self.statement.options.clone(), self.statement.settings.clone());
        let free: Arc<Mutex<Vec<Session>>> = Arc::default();
        let depth = self.statement.depth;
        self.statement.cell.calls.run_apart(Arc::new(move |call: FunctionCall| {
            let (engine, caller): (Weak<Engine>, Weak<ScopeCell>) = (engine.clone(), caller.clone());
            let (options, settings, free) = (options.clone(), settings.clone(), free.clone());
            async move {
                let gone = || SqlError::internal("the session of this function is gone");
                let (engine, caller) = (engine.upgrade().ok_or_else(gone)?, caller.upgrade().ok_or_else(gone)?);
                // Several of these run at once, so each has parameters and cursors of its own.
                let (known, given) = (free.lock().pop(), settings.lock().clone());
                let mut session = match known {
                    Some(session) => session,
                    None => Session::below(
                        StatementContext::called_from(engine, options, Arc::new(Mutex::new(given.clone())), &caller)?,
                        depth + 1,
                    )?,
                };
                *session.statement.settings.lock() = given.clone();
                let transaction = Transaction::reading(&caller.get());
                let acting = *caller.acting.lock();
                let ran = session.run_function(call, acting, transaction).await;
                session.close_cursors();
                let left = Some(session.statement.settings.lock()).filter(|left| !left.sets_same(&given)).map(|left| left.clone());
                left.into_iter().for_each(|left| settings.lock().restore(left));
                let (given, _) = ran?;
                free.lock().push(session);
                Ok(given)
            }
            .boxed()
        }));
    }

    fn within(caller: &StatementContext) -> Result<Session, SqlError> {
        let (engine, options, settings) = (caller.engine.clone(), caller.options.clone(), caller.settings.clone());
        let mut statement = StatementContext::called_from(engine, options, settings, &caller.cell)?;
        statement.cursors = caller.cursors.clone();
        Session::below(statement, caller.depth + 1)
    }

    fn below(mut statement: StatementContext, depth: usize) -> Result<Session, SqlError> {
        if depth > DEPTH_MAX {
            return Err(SqlError::new("54001", "stack depth limit exceeded")
                .with_hint(format!("Functions may call each other up to {DEPTH_MAX} deep.")));
        }
        statement.depth = depth;
        Ok(Session::of(statement))
    }

    /// A function's rows of arguments, one after the other.
    async fn run_rows(&mut self, call: &FunctionCall) -> Result<ArrayRef, SqlError> {
        let internal = |error: arrow::error::ArrowError| SqlError::internal(error.to_string());
        let given = call.arguments.iter().map(with_few_buffers).collect::<Result<Vec<_>, _>>().map_err(internal)?;
        let mut out = Vec::with_capacity(call.rows);
        for row in 0..call.rows {
            let arguments: Vec<ArrayRef> = given.iter().map(|array| array.slice(row, 1)).collect();
            out.push(self.run_once(&call.function, &arguments, &call.gives).await?);
        }
        let values = concatenated(&out).map_err(internal)?;
        // PL/pgSQL checks the domain of its result itself.
        if let (FunctionType::Value(_, Some(domain)), "sql") = (call.function.returns, call.function.language.as_str())
            && !call.function.is_procedure()
        {
            let checks = DomainChecks::of(&self.statement.context.state_ref().read(), &self.statement.cell, Type::new(domain.0))?;
            checks.check(if call.function.returns_set { values.as_list::<i32>().values() } else { &values })?;
        }
        Ok(values)
    }

    /// CALL of a procedure that may end the transaction: it runs here, where that is.
    pub(crate) fn run_call(&mut self, call: Expr, parameters: Arc<Parameters>) -> BoxFuture<'_, Result<Response, SqlError>> {
        let call = Arc::new(call);
        let work: Work<'_> = Box::new(move |session| {
            let (call, parameters) = (call.clone(), parameters.clone());
            async move {
                let (call, procedure) = session.evaluated_in_block(&call, &parameters).await?;
                session.check_execute(&call.function)?;
                session.statement.check_still_defined(&call.function)?;
                let given = session.run_plpgsql(&call.function, &call.arguments, &call.gives).await?;
                session.statement.called(procedure, &given)
            }
            .boxed()
        });
        self.with_transaction(work)
    }

    async fn evaluated_in_block(&mut self, call: &Expr, parameters: &Parameters) -> Result<(FunctionCall, Procedure), SqlError> {
        self.enter_scope().await?;
        let Block::Open(mut transaction) = std::mem::replace(&mut self.block, Block::Failed) else { return Err(SqlError::aborted_block()) };
        transaction.queried = true;
        let planned = self.statement.evaluated_call(call, parameters, &mut transaction).await?;
        self.block = Block::Open(transaction);
        Ok(planned)
    }

    /// Runs a function as whom and with what parameters it says.
    async fn run_once(&mut self, function: &Arc<FunctionDef>, arguments: &[ArrayRef], gives: &FieldRef) -> Result<ArrayRef, SqlError> {
        self.check_execute(function)?;
        let (before, set) = self.assume(function);
        let ran = match (set, function.language.as_str()) {
            (Err(error), _) => Err(error),
            (Ok(()), "sql") => self.run_sql(function, arguments, gives).boxed().await,
            (Ok(()), "plpgsql") => self.run_plpgsql(function, arguments, gives).boxed().await,
            (Ok(()), other) => Err(SqlError::unsupported(format!("a function in language \"{other}\""))),
        };
        self.resume(function, before);
        ran
    }

    /// Takes the role and the parameters that a function runs with. Gives those of before.
    fn assume(&mut self, function: &FunctionDef) -> (Before, Result<(), SqlError>) {
        let (settings, acting) = (self.statement.settings.clone(), *self.statement.cell.acting.lock());
        let before = Before { acting, settings: (!function.settings.is_empty()).then(|| settings.lock().clone()) };
        // `function` may have the types of a call in the places of polymorphic ones.
        let defined =
            self.statement.check_still_defined(self.statement.cell.catalog().functions.get(function.id).map_or(function, AsRef::as_ref));
        let set = defined.and_then(|()| function.settings.iter().try_for_each(|(name, value)| settings.lock().set(name, value)));
        if function.security_definer {
            let owner = self.statement.cell.catalog().owner_of(RightsTarget::Function(function.id));
            *self.statement.cell.acting.lock() = Some(owner);
        }
        if before.settings.is_some() {
            self.apply_settings();
        }
        (before, set)
    }

    fn resume(&mut self, function: &FunctionDef, before: Before) {
        *self.statement.cell.acting.lock() = before.acting;
        if let Some(settings) = before.settings {
            function.settings.iter().for_each(|(name, _)| self.statement.settings.lock().take_back(name, &settings));
            self.apply_settings();
        }
    }

    /// Has a transaction for as long as a function runs in it. Gives whether another function had it before.
    fn enter_call(&mut self, acting: Option<RoleId>, mut transaction: Transaction, is_procedure: bool) -> bool {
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

    /// The transaction with what the function did in it.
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

    /// 42501 unless the session's role may call it.
    fn check_execute(&self, function: &FunctionDef) -> Result<(), SqlError> {
        let catalog = self.statement.cell.catalog();
        let role = self.statement.cell.identity()?.current;
        let need = Need { role, on: RightsTarget::Function(function.id), any_of: Rights::EXECUTE };
        match !catalog.has_target(need.on) || catalog.allows(&need) {
            true => Ok(()),
            false => Err(SqlError::new("42501", catalog.denial(&need))),
        }
    }

    fn read_body(&mut self, function: &Arc<FunctionDef>) -> Result<Arc<ReadBody>, SqlError> {
        let is_as_then = |body: &Arc<ReadBody>| Arc::ptr_eq(&body.function, function) || body.function.body == function.body;
        if let Some(known) = self.procedural.bodies.get(&function.id).filter(|body| is_as_then(body)) {
            return Ok(known.clone());
        }
        let statements =
            statements_of(function, TextSource::Stored)?.into_iter().map(|parsed| (Arc::new(parsed), Repeated::default())).collect();
        let read = Arc::new(ReadBody { function: function.clone(), statements });
        self.procedural.bodies.insert(function.id, read.clone());
        Ok(read)
    }

    /// Runs the statements of a function in SQL. Its value is that of the last one.
    async fn run_sql(&mut self, function: &Arc<FunctionDef>, arguments: &[ArrayRef], gives: &FieldRef) -> Result<ArrayRef, SqlError> {
        let (types, mut last) = (FunctionArguments(function).types(), None);
        let body = self.read_body(function)?;
        for (parsed, repeated) in &body.statements {
            if let Some(statement) = parsed.command.sql().filter(|statement| is_transaction_control(statement)) {
                let word = statement.to_string().split_whitespace().next().unwrap_or_default().to_string();
                return Err(SqlError::new("0A000", format!("{word} is not allowed in an SQL function")));
            }
            let job =
                self.repeated(repeated, parsed, Parameters::new(types.clone(), arguments.to_vec(), Sender::Function(function.clone())));
            last = Session::rows_of(self.dispatch(job).await.map_err(SqlError::without_place)?).await?;
        }
        self.value_of(function, last, gives)
    }

    async fn rows_of(response: Response) -> Result<Option<Given>, SqlError> {
        match response {
            Response::Rows(rows) => {
                let (columns, batches) = (rows.columns.clone(), rows.stream.try_collect::<Vec<_>>().await?);
                Ok(Some(Given { columns, batches }))
            }
            _ => Ok(None),
        }
    }

    /// What a function gives, of its last statement's rows: the first, or all of them where it gives rows.
    fn value_of(&self, function: &FunctionDef, given: Option<Given>, gives: &FieldRef) -> Result<ArrayRef, SqlError> {
        if function.returns == FunctionType::VOID && function.results().next().is_none() {
            return Ok(new_null_array(gives.data_type(), 1));
        }
        let mismatch = |detail: &str| self.statement.return_type_mismatch(function, detail);
        let given = given.ok_or_else(|| mismatch(NO_FINAL_ROWS))?;
        let one = match gives.data_type() {
            DataType::List(item) if function.returns_set => item.clone(),
            _ => gives.clone(),
        };
        let mut parts = vec![];
        for batch in &given.batches {
            if batch.num_rows() > 0 && (function.returns_set || parts.is_empty()) {
                let batch = if function.returns_set { batch.clone() } else { batch.slice(0, 1) };
                let made = self.rows_as(&given.columns, &batch, &one)?;
                parts.push(made.ok_or_else(|| mismatch("Final statement returns a wrong number of columns."))?);
            }
        }
        let internal = |error: arrow::error::ArrowError| SqlError::internal(error.to_string());
        let empty = new_null_array(one.data_type(), usize::from(!function.returns_set));
        let parts: Vec<&dyn Array> = if parts.is_empty() { vec![&empty] } else { parts.iter().map(AsRef::as_ref).collect() };
        let rows = concat(&parts).map_err(internal)?;
        match gives.data_type() {
            DataType::List(item) if function.returns_set => {
                let list = ListArray::try_new(item.clone(), OffsetBuffer::from_lengths([rows.len()]), rows, None);
                Ok(Arc::new(list.map_err(internal)?))
            }
            _ => Ok(rows),
        }
    }

    /// A result's rows as values of one type; `None` if the result has too many columns, or too few.
    fn rows_as(&self, columns: &[OutputColumn], batch: &RecordBatch, wanted: &Field) -> Result<Option<ArrayRef>, SqlError> {
        let home = self.statement.statement_home();
        let assigned = |values: &ArrayRef, from: &Field, to: &Field| {
            // A record without a column definition list is held as its text.
            let ty = SqlType::of_field(to).filter(|ty| *ty != SqlType::Composite(TypeId::RECORD)).unwrap_or(SqlType::Text);
            values::coerce(values.clone(), from, &ColumnDef::new(ColumnId(0), from.name(), ty), "", &home)
        };
        let fields =
            columns.iter().zip(batch.columns()).map(|(column, values)| field_of(values, column.ty.stored()).with_name(&column.name));
        let all =
            StructArray::try_new_with_length(fields.collect(), batch.columns().to_vec(), None, batch.num_rows()).map_err(arrow_error)?;
        let is_one_row = matches!(columns, [only] if matches!(only.ty.stored(), SqlType::Composite(_)));
        Ok(match wanted.data_type() {
            DataType::Struct(fields) if !is_range(wanted.data_type()) => {
                let rows =
                    all.columns().first().filter(|_| is_one_row && fields.len() > 1).and_then(|only| only.as_struct_opt()).unwrap_or(&all);
                if rows.num_columns() != fields.len() {
                    return Ok(None);
                }
                let parts = rows.columns().iter().zip(rows.fields()).zip(fields).map(|((values, from), to)| assigned(values, from, to));
                Some(Arc::new(
                    StructArray::try_new(fields.clone(), parts.collect::<Result<_, _>>()?, rows.nulls().cloned()).map_err(arrow_error)?,
                ))
            }
            _ if !is_one_row && matches!(SqlType::of_field(wanted), Some(SqlType::Composite(_))) => {
                let rows: ArrayRef = Arc::new(all);
                Some(assigned(&rows, &field_of(&rows, SqlType::Composite(TypeId::RECORD)), wanted)?)
            }
            _ if columns.len() == 1 => Some(assigned(all.column(0), &all.fields()[0], wanted)?),
            _ => None,
        })
    }
}

impl RunFunctions for Session {
    fn take_notices(&mut self) -> Vec<Notice> {
        Session::take_notices(self)
    }

    fn run_function(
        &mut self,
        call: FunctionCall,
        acting: Option<RoleId>,
        transaction: Transaction,
    ) -> BoxFuture<'_, Result<(ArrayRef, Transaction), SqlError>> {
        async move {
            let was_within = self.enter_call(acting, transaction, call.function.is_procedure());
            let given = self.run_rows(&call).await;
            self.leave_call(was_within, given)
        }
        .boxed()
    }

    fn run_trigger(
        &mut self,
        fired: FiredTrigger,
        acting: Option<RoleId>,
        transaction: Transaction,
    ) -> BoxFuture<'_, Result<(Triggered, Transaction), SqlError>> {
        async move {
            let was_within = self.enter_call(acting, transaction, false);
            let _within = WithinTrigger::of(&self.statement.cell);
            let (before, set) = self.assume(&fired.function);
            let ran = match set {
                Ok(()) => self.run_fired(&fired).await,
                Err(error) => Err(error),
            };
            self.resume(&fired.function, before);
            self.leave_call(was_within, ran)
        }
        .boxed()
    }

    fn check_function(&mut self, function: &FunctionDef, scope: Scope) -> Result<(), SqlError> {
        self.statement.cell.set(scope);
        self.apply_settings();
        read(&self.statement, function, true).map(|_| ())
    }
}
