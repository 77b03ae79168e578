//! Runs a function.
//!
//! Statements that await nothing run one after the other as plain calls ([`Frame::quickly`]); the first that has to await, and what encloses it,
//! becomes a future. So a loop that counts costs no allocation for each of its steps.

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
use crate::tree::{Function, Kind, Special, Statement, Step};
use crate::value::{Datum, RowType, Type, Value};

/// So many statements run before others get their turn: well below a millisecond.
const STEPS_AT_ONCE: u32 = 2048;

/// What a function is called with.
#[derive(Clone, Debug, Default)]
pub struct Call<'a> {
    /// Those that callers give, in order, each of its declared type.
    pub arguments: Vec<Value>,
    /// For a trigger.
    pub trigger: Option<&'a TriggerCall<'a>>,
}

/// What a trigger's function is told.
#[derive(Clone, Debug)]
pub struct TriggerCall<'a> {
    /// The new row, where there is one.
    pub new: Option<Value>,
    /// The old one.
    pub old: Option<Value>,
    /// The type of the table's rows.
    pub rows: Arc<RowType>,
    /// TG_NAME
    pub name: &'a str,
    /// TG_WHEN: BEFORE, AFTER, INSTEAD OF
    pub when: &'a str,
    /// TG_LEVEL: ROW, STATEMENT
    pub level: &'a str,
    /// TG_OP: INSERT, UPDATE, DELETE, TRUNCATE
    pub operation: &'a str,
    /// TG_RELID
    pub relation: i64,
    /// TG_TABLE_NAME
    pub table: &'a str,
    /// TG_TABLE_SCHEMA
    pub schema: &'a str,
    /// TG_ARGV, as an array that begins with 0, if [`Function::reads_trigger_arguments`].
    pub arguments: Value,
    /// TG_NARGS
    pub argument_count: i32,
}

/// What a function gives.
#[derive(Clone, Debug)]
pub enum Returned {
    /// One value; several OUT arguments are a row, and nothing is NULL.
    Value(Value),
    /// Those of a set.
    Rows(Vec<Value>),
    /// A trigger's row; `None` for NULL.
    Row(Option<Value>),
}

/// Runs a function.
pub async fn run(host: &mut dyn Host, function: &Function, call: Call<'_>) -> Result<Returned, Error> {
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
        held: 0,
        told: 0,
        is_located: false,
    };
    frame.enter(call)?;
    let flow = frame.block(&function.body).await?;
    frame.leave(&flow)
}

type Pinned<'a, T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send + 'a>>;

/// Where to go on after a statement.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Flow {
    Next,
    Exit(Option<Arc<str>>),
    Continue(Option<Arc<str>>),
    Return,
}

/// One call under way.
struct Frame<'f, 'h> {
    host: &'h mut dyn Host,
    function: &'f Function,
    /// Of all its variables.
    values: Vec<Value>,
    /// In a trigger: the type of its table's rows.
    trigger_rows: Option<&'f Arc<RowType>>,
    /// The branch at which [`Frame::quickly`] has left an IF. The conditions before it must not be computed again.
    next_branch: usize,
    /// ROW_COUNT
    row_count: u64,
    /// What RETURN NEXT and RETURN QUERY gave.
    rows: Vec<Value>,
    result: Option<Value>,
    /// Those that handlers under way handle, innermost last.
    errors: Vec<Error>,
    /// Statements since others had their turn.
    steps: u32,
    /// Bytes of variables and rows.
    held: usize,
    /// What the host knows of that.
    told: usize,
    /// The error under way says where it was.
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
            self.tell(trigger);
        }
        Ok(())
    }

    fn leave(&mut self, flow: &Flow) -> Result<Returned, Error> {
        if *flow != Flow::Return {
            let what = if matches!(self.function.kind, Kind::Trigger | Kind::EventTrigger) { "trigger procedure" } else { "function" };
            let error =
                Error::new(sqlstate::FUNCTION_EXECUTED_NO_RETURN_STATEMENT, format!("control reached end of {what} without RETURN"));
            return Err(self.located(error, None, Some("")));
        }
        let finished = self.finished();
        finished.map_err(|error| self.located(error, None, Some("while casting return value to function's return type")))
    }

    fn tell(&mut self, trigger: &TriggerCall<'_>) {
        // The row that a trigger lacks is NULL, and yet of the table's type.
        let no_row = || Value::null(SqlType::Composite(trigger.rows.id));
        for (what, id) in &self.function.special {
            self.values[id.0] = match what {
                Special::New => trigger.new.clone().unwrap_or_else(no_row),
                Special::Old => trigger.old.clone().unwrap_or_else(no_row),
                Special::Name => Value::text(trigger.name),
                Special::When => Value::text(trigger.when),
                Special::Level => Value::text(trigger.level),
                Special::Operation | Special::Event | Special::Tag => Value::text(trigger.operation),
                Special::RelationId => Value::int8(trigger.relation),
                Special::RelationName | Special::TableName => Value::text(trigger.table),
                Special::SchemaName => Value::text(trigger.schema),
                Special::ArgumentCount => Value::int4(trigger.argument_count),
                Special::Arguments => trigger.arguments.clone(),
            };
        }
    }

    /// What the caller gets.
    fn finished(&mut self) -> Result<Returned, Error> {
        match self.function.kind {
            Kind::SetOf => Ok(Returned::Rows(std::mem::take(&mut self.rows))),
            Kind::Trigger | Kind::EventTrigger => match self.result.take().map(|row| self.expanded(row)).transpose()? {
                Some(row) if matches!(row.datum, Datum::Row(_)) => Ok(Returned::Row(Some(row))),
                Some(Value { datum: Datum::Null, .. }) | None => Ok(Returned::Row(None)),
                Some(_) => Err(store::no_composite()),
            },
            _ if !self.function.returned.is_empty() => Ok(Returned::Value(self.returned_arguments())),
            _ => {
                let result = self.result.take().unwrap_or(store::unset(&Type::Record));
                self.converted(result, &self.function.returns).map(Returned::Value)
            }
        }
    }

    /// The values of the OUT arguments: a row, unless there is only one.
    fn returned_arguments(&self) -> Value {
        let named = |id: &crate::scope::VariableId| (self.function.variables[id.0].name.clone(), self.values[id.0].clone());
        match self.function.returned.as_slice() {
            [one] if self.function.kind != Kind::Procedure => self.values[one.0].clone(),
            all => Value::record(all.iter().map(named).collect()),
        }
    }

    /// An error with the line of this function. `text` says what it was at if it was at no statement.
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

    /// Runs statements one after the other.
    async fn body(&mut self, statements: &'f [Statement]) -> Result<Flow, Error> {
        let mut rest = vec![];
        let flow = self.quickly(statements, &mut rest)?;
        if self.steps >= STEPS_AT_ONCE {
            self.steps = 0;
            self.host.pause().await;
        }
        if rest.is_empty() { Ok(flow) } else { self.slowly(rest).await }
    }

    /// Runs statements that await nothing. What is left then, innermost first, begins with one that does.
    fn quickly(&mut self, statements: &'f [Statement], rest: &mut Vec<&'f [Statement]>) -> Result<Flow, Error> {
        for (at, statement) in statements.iter().enumerate() {
            self.steps += 1;
            let flow = match self.quick(&statement.step, rest) {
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

    /// A statement that awaits nothing, or `None`.
    fn quick(&mut self, step: &'f Step, rest: &mut Vec<&'f [Statement]>) -> Result<Option<Flow>, Error> {
        match step {
            Step::Assign { place, parts, value } if parts.is_empty() => Ok(self.assign_quickly(place, value)?.then_some(Flow::Next)),
            Step::If { branches, otherwise } => {
                for (at, (condition, body)) in branches.iter().enumerate() {
                    match self.computed_truth(condition)? {
                        Some(true) => return self.quickly(body, rest).map(Some),
                        Some(false) => {}
                        None => {
                            self.next_branch = at;
                            return Ok(None);
                        }
                    }
                }
                self.quickly(otherwise, rest).map(Some)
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

    /// Runs what [`Frame::quickly`] has left.
    fn slowly<'s>(&'s mut self, mut rest: Vec<&'f [Statement]>) -> Pinned<'s, Flow>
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
                let flow = self.quickly(others, &mut more)?;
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

    /// Any statement.
    fn step<'s>(&'s mut self, statement: &'f Statement) -> Pinned<'s, Flow>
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
