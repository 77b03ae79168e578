//! The interpreter.
//!
//! Statements that need no await run as plain calls ([`Frame::run_sync`]). Only a statement that must await, and the statements that enclose
//! it, become futures. So a counting loop does not allocate in each iteration.

mod control;
mod cursors;
mod evaluate;
mod messages;
mod rows;
mod store;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use quire_error::sqlstate;
use quire_types::SqlType;

use crate::error::Error;
use crate::host::Host;
use crate::tree::{Function, Kind, Statement, Step, TriggerVariable};
use crate::value::{Datum, RowType, Type, Value};

/// The number of statements that the interpreter runs before it yields to other tasks. They take well under a millisecond.
const STEPS_AT_ONCE: u32 = 2048;

/// The inputs of one call of a PL/pgSQL function.
#[derive(Clone, Debug, Default)]
pub struct Call<'a> {
    /// The values of the input arguments, in order, each of its declared type.
    pub arguments: Vec<Value>,
    /// The trigger data, if the function is called as a trigger.
    pub trigger: Option<&'a TriggerCall<'a>>,
    /// The event, if the function is called as an event trigger.
    pub event: Option<EventCall<'a>>,
}

/// The data that an event trigger function receives.
#[derive(Clone, Copy, Debug)]
pub struct EventCall<'a> {
    /// TG_EVENT: the name of the event, such as `ddl_command_start`.
    pub event: &'a str,
    /// TG_TAG: the command tag of the statement.
    pub tag: &'a str,
}

/// The data that a trigger function receives: NEW, OLD and the TG_ variables.
#[derive(Clone, Debug)]
pub struct TriggerCall<'a> {
    /// The trigger's NEW row, if the operation has one.
    pub new: Option<Value>,
    /// The trigger's OLD row, if the operation has one.
    pub old: Option<Value>,
    /// The row type of the trigger's table.
    pub rows: Arc<RowType>,
    /// TG_NAME: the name of the trigger.
    pub name: &'a str,
    /// TG_WHEN: when the trigger fires, which is BEFORE, AFTER or INSTEAD OF.
    pub when: &'a str,
    /// TG_LEVEL: the trigger's level, ROW or STATEMENT.
    pub level: &'a str,
    /// TG_OP: the operation that fired the trigger, which is INSERT, UPDATE, DELETE or TRUNCATE.
    pub operation: &'a str,
    /// TG_RELID: the OID of the trigger's table.
    pub relation: i64,
    /// TG_TABLE_NAME: the name of the trigger's table.
    pub table: &'a str,
    /// TG_TABLE_SCHEMA: the schema of the trigger's table.
    pub schema: &'a str,
    /// TG_ARGV: the trigger's arguments, as an array with lower bound 0. Needed only if [`Function::reads_trigger_arguments`].
    pub arguments: Value,
    /// TG_NARGS: the number of the trigger's arguments.
    pub argument_count: i32,
}

/// The result of a PL/pgSQL function.
#[derive(Clone, Debug)]
pub enum ReturnValue {
    /// A single result value. Several OUT arguments form one row, and a void function returns NULL.
    Value(Value),
    /// The rows of a set-returning function.
    Rows(Vec<Value>),
    /// The row that a trigger function returns. `None` stands for NULL.
    Row(Option<Value>),
}

/// Executes a parsed PL/pgSQL function.
pub async fn run(host: &mut dyn Host, function: &Function, call: Call<'_>) -> Result<ReturnValue, Error> {
    let values = function.variables.iter().map(|variable| store::unset(&variable.ty)).collect();
    let mut frame = Frame {
        host,
        function,
        values,
        trigger_rows: call.trigger.map(|trigger| &trigger.rows),
        next_branch: 0,
        row_count: 0,
        rows: vec![],
        result: None,
        errors: vec![],
        steps: 0,
        held_bytes: 0,
        reported_bytes: 0,
        is_located: false,
    };
    frame.enter(call)?;
    let flow = frame.block(&function.body).await?;
    frame.leave(&flow)
}

type RunFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send + 'a>>;

/// The control flow after a statement: the next statement, EXIT, CONTINUE or RETURN.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Flow {
    Next,
    Exit(Option<Arc<str>>),
    Continue(Option<Arc<str>>),
    Return,
}

/// The state of one running function call.
struct Frame<'f, 'h> {
    host: &'h mut dyn Host,
    function: &'f Function,
    /// The current values of all variables, indexed by `VariableId`.
    values: Vec<Value>,
    /// The row type of the table, if the function runs as a trigger.
    trigger_rows: Option<&'f Arc<RowType>>,
    /// The IF branch at which synchronous execution stopped. The conditions before that branch must not be evaluated again.
    next_branch: usize,
    /// ROW_COUNT: the number of rows that the last SQL statement processed.
    row_count: u64,
    /// The result rows collected by RETURN NEXT and RETURN QUERY.
    rows: Vec<Value>,
    result: Option<Value>,
    /// The errors that running exception handlers have caught, innermost last.
    errors: Vec<Error>,
    /// The number of statements executed since the interpreter last yielded.
    steps: u32,
    /// The bytes of memory that variables and result rows use.
    held_bytes: usize,
    /// The memory use of a PL/pgSQL call, in bytes, that was last reported to the SQL engine.
    reported_bytes: usize,
    /// Whether the error being propagated already has this function's CONTEXT line.
    is_located: bool,
}

impl<'f> Frame<'f, '_> {
    fn enter(&mut self, call: Call<'_>) -> Result<(), Error> {
        let function = self.function;
        for (id, value) in function.given.iter().zip(call.arguments) {
            let stored = self.store(*id, value);
            stored.map_err(|error| self.located(error, None, Some("while storing call arguments into local variables")))?;
        }
        self.values[function.found.0] = Value::bool(false);
        if let Some(trigger) = call.trigger {
            self.set_trigger_variables(trigger);
        }
        if let Some(event) = call.event {
            for (what, id) in &function.special {
                self.values[id.0] = Value::text(if *what == TriggerVariable::Tag { event.tag } else { event.event });
            }
        }
        Ok(())
    }

    fn leave(&mut self, flow: &Flow) -> Result<ReturnValue, Error> {
        if *flow != Flow::Return {
            let what = if self.function.kind == Kind::Trigger { "trigger procedure" } else { "function" };
            let error =
                Error::new(sqlstate::FUNCTION_EXECUTED_NO_RETURN_STATEMENT, format!("control reached end of {what} without RETURN"));
            return Err(self.located(error, None, Some("")));
        }
        let finished = self.finished();
        finished.map_err(|error| self.located(error, None, Some("while casting return value to function's return type")))
    }

    fn set_trigger_variables(&mut self, trigger: &TriggerCall<'_>) {
        // A missing NEW or OLD is NULL, but still has the table's row type.
        let no_row = || Value::null(SqlType::Composite(trigger.rows.id));
        for (what, id) in &self.function.special {
            self.values[id.0] = match what {
                TriggerVariable::New => trigger.new.clone().unwrap_or_else(no_row),
                TriggerVariable::Old => trigger.old.clone().unwrap_or_else(no_row),
                TriggerVariable::Name => Value::text(trigger.name),
                TriggerVariable::When => Value::text(trigger.when),
                TriggerVariable::Level => Value::text(trigger.level),
                TriggerVariable::Operation => Value::text(trigger.operation),
                TriggerVariable::Event | TriggerVariable::Tag => Value::null(SqlType::Text),
                TriggerVariable::RelationId => Value::int8(trigger.relation),
                TriggerVariable::RelationName | TriggerVariable::TableName => Value::text(trigger.table),
                TriggerVariable::SchemaName => Value::text(trigger.schema),
                TriggerVariable::ArgumentCount => Value::int4(trigger.argument_count),
                TriggerVariable::Arguments => trigger.arguments.clone(),
            };
        }
    }

    /// Builds the function's result after RETURN, cast to the return type.
    fn finished(&mut self) -> Result<ReturnValue, Error> {
        match self.function.kind {
            Kind::SetOf => Ok(ReturnValue::Rows(std::mem::take(&mut self.rows))),
            Kind::Trigger | Kind::EventTrigger => match self.result.take().map(|row| self.expanded(row)).transpose()? {
                Some(row) if matches!(row.datum, Datum::Row(_)) => Ok(ReturnValue::Row(Some(row))),
                Some(Value { datum: Datum::Null, .. }) | None => Ok(ReturnValue::Row(None)),
                Some(_) => Err(store::no_composite()),
            },
            _ if !self.function.returned.is_empty() => Ok(ReturnValue::Value(self.returned_arguments())),
            _ => {
                let result = self.result.take().unwrap_or(store::unset(&Type::Record));
                self.converted(result, &self.function.returns).map(ReturnValue::Value)
            }
        }
    }

    /// Returns the values of the OUT arguments as a row, or as a plain value if a function has only one.
    fn returned_arguments(&self) -> Value {
        let named = |id: &crate::scope::VariableId| (self.function.variables[id.0].name.clone(), self.values[id.0].clone());
        match self.function.returned.as_slice() {
            [one] if self.function.kind != Kind::Procedure => self.values[one.0].clone(),
            all => Value::record(all.iter().map(named).collect()),
        }
    }

    /// Adds this function's name and line to an error's CONTEXT, once. `text` describes what the function was doing.
    fn located(&mut self, error: Error, line: Option<usize>, text: Option<&str>) -> Error {
        if std::mem::replace(&mut self.is_located, true) {
            return error;
        }
        let name = &self.function.name;
        error.with_context(match (line, text) {
            (Some(line), Some(text)) => format!("PL/pgSQL function {name} line {line} {text}"),
            (Some(line), None) => format!("PL/pgSQL function {name} line {line}"),
            (None, Some(text)) => format!("PL/pgSQL function {name} {text}").trim_end().to_string(),
            (None, None) => format!("PL/pgSQL function {name}"),
        })
    }

    fn at(&mut self, statement: &Statement, error: Error) -> Error {
        self.located(error, Some(statement.line), Some(&format!("at {}", statement.step.name())))
    }

    /// Executes a list of statements in order.
    async fn body(&mut self, statements: &'f [Statement]) -> Result<Flow, Error> {
        let mut rest = vec![];
        let flow = self.run_sync(statements, &mut rest)?;
        if self.steps >= STEPS_AT_ONCE {
            self.steps = 0;
            self.host.pause().await;
        }
        if rest.is_empty() { Ok(flow) } else { self.run_async(rest).await }
    }

    /// Executes statements synchronously until one must await. Pushes the remaining statement lists to `rest`, innermost first.
    fn run_sync(&mut self, statements: &'f [Statement], rest: &mut Vec<&'f [Statement]>) -> Result<Flow, Error> {
        for (at, statement) in statements.iter().enumerate() {
            self.steps += 1;
            let flow = match self.try_step_sync(&statement.step, rest) {
                Ok(Some(flow)) => flow,
                Ok(None) => {
                    rest.push(&statements[at..]);
                    return Ok(Flow::Next);
                }
                Err(error) => return Err(self.at(statement, error)),
            };
            if !rest.is_empty() {
                rest.push(&statements[at + 1..]);
                return Ok(Flow::Next);
            }
            if flow != Flow::Next {
                return Ok(flow);
            }
        }
        Ok(Flow::Next)
    }

    /// Executes one statement synchronously. Returns `None` if the statement must await.
    fn try_step_sync(&mut self, step: &'f Step, rest: &mut Vec<&'f [Statement]>) -> Result<Option<Flow>, Error> {
        match step {
            Step::Assign { place, parts, value } if parts.is_empty() => Ok(self.assign_quickly(place, value)?.then_some(Flow::Next)),
            Step::If { branches, otherwise } => {
                for (at, (condition, body)) in branches.iter().enumerate() {
                    match self.computed_truth(condition)? {
                        Some(true) => return self.run_sync(body, rest).map(Some),
                        Some(false) => {}
                        None => {
                            self.next_branch = at;
                            return Ok(None);
                        }
                    }
                }
                self.run_sync(otherwise, rest).map(Some)
            }
            Step::Exit { is_exit, label, when } => {
                let Some(is_taken) = when.as_ref().map_or(Ok(Some(true)), |when| self.computed_truth(when))? else { return Ok(None) };
                let flow = if *is_exit { Flow::Exit } else { Flow::Continue };
                Ok(Some(if is_taken { flow(label.clone()) } else { Flow::Next }))
            }
            Step::Return(None) => Ok(Some(Flow::Return)),
            Step::Return(Some(value)) => {
                let Some(value) = self.computed(value)? else { return Ok(None) };
                self.result = Some(value);
                Ok(Some(Flow::Return))
            }
            Step::ReturnVariable(id) => {
                self.result = Some(self.values[id.0].clone());
                Ok(Some(Flow::Return))
            }
            _ => Ok(None),
        }
    }

    /// Executes, asynchronously, the statement lists that [`Frame::run_sync`] has left over.
    fn run_async<'s>(&'s mut self, mut rest: Vec<&'f [Statement]>) -> RunFuture<'s, Flow>
    where
        'f: 's,
    {
        Box::pin(async move {
            rest.reverse();
            while let Some(statements) = rest.pop() {
                let Some((first, others)) = statements.split_first() else { continue };
                let flow = self.step(first);
                let flow = flow.await.map_err(|error| self.at(first, error))?;
                if flow != Flow::Next {
                    return Ok(flow);
                }
                let mut more = vec![];
                let flow = self.run_sync(others, &mut more)?;
                if flow != Flow::Next {
                    return Ok(flow);
                }
                more.reverse();
                rest.extend(more);
                if self.steps >= STEPS_AT_ONCE {
                    self.steps = 0;
                    self.host.pause().await;
                }
            }
            Ok(Flow::Next)
        })
    }

    /// Executes one statement of any kind asynchronously.
    fn step<'s>(&'s mut self, statement: &'f Statement) -> RunFuture<'s, Flow>
    where
        'f: 's,
    {
        match &statement.step {
            Step::Block(block) => Box::pin(self.block(block)),
            Step::Assign { place, parts, value } => Box::pin(self.assign(place, parts, value)),
            Step::If { branches, otherwise } => Box::pin(self.conditional(branches, otherwise)),
            Step::Case(case) => Box::pin(self.case(case)),
            Step::Loop { label, body } => Box::pin(self.endless(label.as_deref(), body)),
            Step::While { label, condition, body } => Box::pin(self.while_true(label.as_deref(), condition, body)),
            Step::ForInteger(integers) => Box::pin(self.over_integers(integers)),
            Step::ForRows { label, target, source, body } => Box::pin(self.over_rows(label.as_deref(), target, source, body)),
            Step::ForEach { label, target, slice, array, body } => Box::pin(self.over_items(label.as_deref(), target, *slice, array, body)),
            Step::Exit { is_exit, label, when } => Box::pin(self.exit(*is_exit, label, when.as_ref())),
            Step::Return(value) => Box::pin(self.return_value(value.as_ref())),
            Step::ReturnVariable(id) => {
                self.result = Some(self.values[id.0].clone());
                Box::pin(async { Ok(Flow::Return) })
            }
            Step::ReturnNext(value) => Box::pin(self.return_next(value.as_ref())),
            Step::ReturnNextVariable(id) => Box::pin(std::future::ready(self.return_next_variable(*id))),
            Step::ReturnQuery(source) => Box::pin(self.return_query(source)),
            Step::Raise(raise) => Box::pin(self.raise(raise)),
            Step::Assert { condition, message } => Box::pin(self.assert(condition, message.as_ref())),
            Step::Sql { statement, into, changes_rows, sets_found } => {
                Box::pin(self.sql(statement, into.as_ref(), *changes_rows, *sets_found))
            }
            Step::Execute { text, into, using } => Box::pin(self.execute(text, into.as_ref(), using)),
            Step::Perform(query) => Box::pin(self.perform(query)),
            Step::Call { statement, .. } => Box::pin(self.call_statement(statement)),
            Step::Diagnostics { is_stacked, items } => Box::pin(std::future::ready(self.diagnostics(*is_stacked, items, statement.line))),
            Step::Open { cursor, scroll, source } => Box::pin(self.open(*cursor, *scroll, source)),
            Step::Fetch { cursor, direction, count, into } => Box::pin(self.fetch(*cursor, *direction, count.as_ref(), into.as_ref())),
            Step::Close(cursor) => Box::pin(self.close(*cursor)),
            Step::EndTransaction { commits, chains } => Box::pin(async move {
                self.host.end_transaction(*commits, *chains).await?;
                Ok(Flow::Next)
            }),
        }
    }
}
