//! Functions that statements call: their own statements run here, in a session within the session.

use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, Weak};

use arrow::array::{Array, ArrayRef, ListArray, StructArray, new_null_array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::concat;
use arrow::datatypes::{DataType, Field, FieldRef, Fields};
use arrow::record_batch::RecordBatch;
use datafusion::sql::sqlparser::ast::Expr;
use futures::future::BoxFuture;
use futures::{FutureExt, TryStreamExt};
use parking_lot::Mutex;
use quire_types::{
    ArgumentDef, ColumnDef, ColumnId, FIELD_SQL_TYPE, FunctionDef, FunctionType, Need, Rights, RightsTarget, RoleId, SqlType, TypeId,
    concatenated, is_range, with_few_buffers,
};

use crate::base::result::{Notice, OutputColumn, WireType};
use crate::base::settings::Settings;
use crate::dml::response::Response;
use crate::names::functions::{is_polymorphic, shown_type, value_type};
use crate::names::user_function::FunctionCall;
use crate::planner::engine::Engine;
use crate::planner::function_service::{FiredTrigger, RunFunctions, Triggered};
use crate::planner::statement_context::StatementContext;
use crate::session::connection::Session;
use crate::session::prepared::Repeated;
use crate::session::procedural::block::Work;
use crate::session::procedural::function_cache::ReadBody;
use crate::session::procedural::functions::{defines_same, read};
use crate::session::transaction_block::{Block, is_transaction_control};
use crate::syntax::bound_parameters;
use crate::syntax::pg_statement::Command;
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
        concatenated(&out).map_err(internal)
    }

    /// CALL of a procedure that may end the transaction: it runs here, where that is.
    pub(crate) fn run_call(&mut self, call: Expr) -> BoxFuture<'_, Result<Response, SqlError>> {
        let call = Arc::new(call);
        let work: Work<'_> = Box::new(move |session| {
            let call = call.clone();
            async move {
                let (call, columns) = session.planned_in_block(&call).await?;
                session.check_execute(&call.function)?;
                session.statement.check_still_defined(&call.function)?;
                let given = session.run_plpgsql(&call.function, &call.arguments, &call.gives).await?;
                session.statement.called(columns, &given)
            }
            .boxed()
        });
        self.with_transaction(work)
    }

    async fn planned_in_block(&mut self, call: &Expr) -> Result<(FunctionCall, Arc<Vec<OutputColumn>>), SqlError> {
        self.enter_scope().await?;
        let Block::Open(mut transaction) = std::mem::replace(&mut self.block, Block::Failed) else { return Err(SqlError::aborted_block()) };
        transaction.queried = true;
        let planned = self.statement.planned_call(call, &mut transaction).await?;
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
        let defined = self.statement.check_still_defined(function);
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
        let (catalog, search_path) = (self.statement.cell.catalog(), self.statement.search_path());
        let is_as_then = |body: &Arc<ReadBody>| {
            Arc::ptr_eq(&body.function, function) && body.search_path == search_path && defines_same(&body.catalog, &catalog)
        };
        if let Some(known) = self.procedural.bodies.get(&function.id).filter(|body| is_as_then(body)) {
            return Ok(known.clone());
        }
        let statements = self.statement.statements_of(function)?.into_iter().map(|parsed| (parsed, Repeated::default())).collect();
        let read = Arc::new(ReadBody { function: function.clone(), catalog, search_path, statements });
        self.procedural.bodies.insert(function.id, read.clone());
        Ok(read)
    }

    /// Runs the statements of a function in SQL. Its value is that of the last one.
    async fn run_sql(&mut self, function: &Arc<FunctionDef>, arguments: &[ArrayRef], gives: &FieldRef) -> Result<ArrayRef, SqlError> {
        // What may be of any type, the value tells.
        let of = |(argument, value): (&ArgumentDef, &ArrayRef)| match is_polymorphic(argument.ty) {
            true => SqlType::of_arrow(value.data_type()).unwrap_or(SqlType::Text),
            false => value_type(argument.ty),
        };
        let types: Vec<WireType> = function.given().zip(arguments).map(|given| WireType::of(of(given))).collect();
        let mut last = None;
        let body = self.read_body(function)?;
        for (parsed, repeated) in &body.statements {
            last = match &parsed.command {
                Command::Sql(statement) if is_transaction_control(statement) => {
                    let word = statement.to_string().split_whitespace().next().unwrap_or_default().to_string();
                    return Err(SqlError::new("0A000", format!("{word} is not allowed in an SQL function")));
                }
                Command::Sql(statement) => {
                    let response = match self.ready_again(repeated, parsed, types.clone()).await {
                        Some(ready) => self.run_again(ready, arguments.to_vec()).await?,
                        None => self.dispatch(bound_parameters::with_values(statement.as_ref().clone(), &types, arguments)?).await?,
                    };
                    Session::rows_of(response).await?
                }
                Command::Pg(statement) => Session::rows_of(self.dispatch_pg(statement.clone()).await?).await?,
            };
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
        if function.returns == FunctionType::VOID {
            return Ok(new_null_array(gives.data_type(), 1));
        }
        let (catalog, path) = (self.statement.cell.catalog(), self.statement.search_path());
        let mismatch = |detail: &str| {
            let returns = shown_type(&catalog, &path, function.returns);
            SqlError::new("42P13", format!("return type mismatch in function declared to return {returns}")).with_detail(detail)
        };
        let given = given.ok_or_else(|| mismatch("Function's final statement must be SELECT or INSERT/UPDATE/DELETE RETURNING."))?;
        let one = match gives.data_type() {
            DataType::List(item) if function.returns_set => {
                let noted = gives.metadata().get(FIELD_SQL_TYPE).map(|ty| ty.trim_end_matches("[]").to_string());
                let noted = noted.map(|ty| (FIELD_SQL_TYPE.to_string(), ty)).into_iter().collect();
                Arc::new(item.as_ref().clone().with_metadata(noted))
            }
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

    /// A result's rows as values of one type; `None` where there are more columns, or fewer.
    pub(crate) fn rows_as(&self, columns: &[OutputColumn], batch: &RecordBatch, wanted: &Field) -> Result<Option<ArrayRef>, SqlError> {
        let home = self.statement.statement_home();
        let field = |column: &OutputColumn, array: &ArrayRef| {
            let noted = [(FIELD_SQL_TYPE.to_string(), column.ty.stored().name())].into();
            Field::new(&column.name, array.data_type().clone(), true).with_metadata(noted)
        };
        let assigned = |at: usize, ty: SqlType| {
            let to = ColumnDef::new(ColumnId(0), &columns[at].name, ty);
            values::coerce(batch.column(at).clone(), &field(&columns[at], batch.column(at)), &to, "", &home).map_err(SqlError::from)
        };
        if let DataType::Struct(fields) = wanted.data_type()
            && !is_range(wanted.data_type())
        {
            if fields.len() != columns.len() {
                return Ok(None);
            }
            let parts = fields.iter().enumerate().map(|(at, field)| assigned(at, SqlType::of_field(field).unwrap_or(SqlType::Text)));
            let parts = parts.collect::<Result<Vec<_>, _>>()?;
            let made = StructArray::try_new(fields.clone(), parts, None).map_err(|error| SqlError::internal(error.to_string()))?;
            return Ok(Some(Arc::new(made)));
        }
        let ty = SqlType::of_field(wanted).unwrap_or(SqlType::Text);
        let is_row = matches!(columns, [only] if matches!(only.ty, WireType::Scalar(SqlType::Composite(_))));
        if !matches!(ty, SqlType::Composite(_)) || is_row {
            return if columns.len() == 1 { assigned(0, ty).map(Some) } else { Ok(None) };
        }
        // The columns are the parts of a row.
        let fields: Fields = columns.iter().zip(batch.columns()).map(|(column, array)| field(column, array)).collect();
        let parts = StructArray::try_new(fields, batch.columns().to_vec(), None).map_err(|error| SqlError::internal(error.to_string()))?;
        let noted = [(FIELD_SQL_TYPE.to_string(), SqlType::Composite(TypeId::RECORD).name())].into();
        let from = Field::new("row", parts.data_type().clone(), true).with_metadata(noted);
        let to = ColumnDef::new(ColumnId(0), "row", ty);
        Ok(Some(values::coerce(Arc::new(parts), &from, &to, "", &home)?))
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
