//! Executes blocks, conditionals and loops.

use quire_error::sqlstate;
use quire_types::SqlType;

use super::{Flow, Frame};
use crate::error::{Error, Sqlstate};
use crate::host::Columns;
use crate::query::Query;
use crate::tree::{Block, Case, Condition, Expression, ForInteger, Handler, Source, Statement, Target};
use crate::value::{Datum, Type, Value};

/// Whether a loop repeats or ends after one run of its body.
enum LoopAction {
    Again,
    Leave(Flow),
}

fn turn(flow: Flow, label: Option<&str>) -> LoopAction {
    match flow {
        Flow::Next | Flow::Continue(None) => LoopAction::Again,
        Flow::Exit(None) => LoopAction::Leave(Flow::Next),
        Flow::Continue(Some(named)) if Some(&*named) == label => LoopAction::Again,
        Flow::Exit(Some(named)) if Some(&*named) == label => LoopAction::Leave(Flow::Next),
        other => LoopAction::Leave(other),
    }
}

impl Condition {
    /// Whether a handler with this condition catches the SQLSTATE. OTHERS catches neither query cancellation nor failed assertions.
    fn takes(&self, code: Sqlstate) -> bool {
        match self {
            Condition::Others => !matches!(code.as_str(), sqlstate::QUERY_CANCELED | sqlstate::ASSERT_FAILURE),
            Condition::Code(wanted) => wanted.covers(code),
        }
    }
}

impl<'f> Frame<'f, '_> {
    pub(super) async fn block(&mut self, block: &'f Block) -> Result<Flow, Error> {
        self.initialize(block).await?;
        let flow = match &block.handlers {
            None => self.body(&block.body).await?,
            Some(handlers) => {
                self.host.begin().await?;
                match self.body(&block.body).await {
                    Ok(flow) => {
                        self.host.end(true).await?;
                        flow
                    }
                    Err(error) => {
                        self.host.end(false).await?;
                        let takes = |handler: &&Handler| handler.conditions.iter().any(|condition| condition.takes(error.code));
                        let Some(handler) = handlers.handlers.iter().find(takes) else { return Err(error) };
                        self.is_located = false;
                        self.values[handlers.sqlstate.0] = Value::text(error.code.as_str());
                        self.values[handlers.sqlerrm.0] = Value::text(error.message.as_str());
                        self.errors.push(error);
                        let flow = self.body(&handler.body).await;
                        self.errors.pop();
                        flow?
                    }
                }
            }
        };
        Ok(match flow {
            Flow::Exit(Some(named)) if Some(&named) == block.label.as_ref() => Flow::Next,
            flow => flow,
        })
    }

    /// Initializes the variables of a block with their defaults, or with NULL.
    async fn initialize(&mut self, block: &'f Block) -> Result<(), Error> {
        for id in &block.variables {
            let variable = &self.function.variables[id.0];
            let freed = std::mem::replace(&mut self.values[id.0], super::store::unset(&variable.ty)).bytes();
            self.count_memory(0, freed)?;
            let Some(default) = &variable.default else { continue };
            let value = match self.value(default).await {
                Ok(value) => self.store(*id, value),
                Err(error) => Err(error),
            };
            value
                .map_err(|error| self.located(error, Some(variable.line), Some("during statement block local variable initialization")))?;
        }
        Ok(())
    }

    pub(super) async fn conditional(
        &mut self,
        branches: &'f [(Expression, Vec<Statement>)],
        otherwise: &'f [Statement],
    ) -> Result<Flow, Error> {
        for (condition, body) in &branches[std::mem::take(&mut self.next_branch)..] {
            if self.is_true(condition).await? {
                return self.body(body).await;
            }
        }
        self.body(otherwise).await
    }

    pub(super) async fn case(&mut self, case: &'f Case) -> Result<Flow, Error> {
        if let Some((id, value)) = &case.value {
            // The CASE variable takes the type of the value.
            self.values[id.0] = self.value(value).await?;
        }
        for (condition, body) in &case.branches {
            if self.is_true(condition).await? {
                return self.body(body).await;
            }
        }
        match &case.otherwise {
            Some(otherwise) => self.body(otherwise).await,
            None => Err(Error::new(sqlstate::CASE_NOT_FOUND, "case not found").with_hint("CASE statement is missing ELSE part.")),
        }
    }

    pub(super) async fn exit(
        &mut self,
        is_exit: bool,
        label: &'f Option<std::sync::Arc<str>>,
        when: Option<&'f Expression>,
    ) -> Result<Flow, Error> {
        if let Some(when) = when
            && !self.is_true(when).await?
        {
            return Ok(Flow::Next);
        }
        Ok(if is_exit { Flow::Exit(label.clone()) } else { Flow::Continue(label.clone()) })
    }

    pub(super) async fn endless(&mut self, label: Option<&'f str>, body: &'f [Statement]) -> Result<Flow, Error> {
        loop {
            // An iteration counts as a step, so that an empty loop can be cancelled.
            self.steps += 1;
            if let LoopAction::Leave(flow) = turn(self.body(body).await?, label) {
                return Ok(flow);
            }
        }
    }

    pub(super) async fn while_true(
        &mut self,
        label: Option<&'f str>,
        condition: &'f Expression,
        body: &'f [Statement],
    ) -> Result<Flow, Error> {
        while self.is_true(condition).await? {
            self.steps += 1;
            if let LoopAction::Leave(flow) = turn(self.body(body).await?, label) {
                return Ok(flow);
            }
        }
        Ok(Flow::Next)
    }

    /// Evaluates a bound or the step of an integer FOR loop. Fails if the value is NULL.
    async fn bound(&mut self, expression: &'f Expression, what: &str) -> Result<i32, Error> {
        let value = self.value(expression).await?;
        match self.cast_plain(value, SqlType::Int4)?.as_integer() {
            Some(number) => i32::try_from(number).map_err(|_| Error::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "integer out of range")),
            _ => Err(Error::new(sqlstate::NULL_VALUE_NOT_ALLOWED, format!("{what} of FOR loop cannot be null"))),
        }
    }

    pub(super) async fn over_integers(&mut self, integers: &'f ForInteger) -> Result<Flow, Error> {
        let mut at = self.bound(&integers.from, "lower bound").await?;
        let to = self.bound(&integers.to, "upper bound").await?;
        let by = match &integers.by {
            Some(by) => self.bound(by, "BY value").await?,
            None => 1,
        };
        if by <= 0 {
            return Err(Error::new(sqlstate::INVALID_PARAMETER_VALUE, "BY value of FOR loop must be greater than zero"));
        }
        let mut has_run = false;
        let mut left = Flow::Next;
        while if integers.is_reverse { at >= to } else { at <= to } {
            has_run = true;
            self.steps += 1;
            self.values[integers.variable.0] = Value::int4(at);
            if let LoopAction::Leave(flow) = turn(self.body(&integers.body).await?, integers.label.as_deref()) {
                left = flow;
                break;
            }
            let next = if integers.is_reverse { at.checked_sub(by) } else { at.checked_add(by) };
            let Some(next) = next else { break };
            at = next;
        }
        self.set_found(has_run);
        Ok(left)
    }

    pub(super) fn set_found(&mut self, found: bool) {
        self.values[self.function.found.0] = Value::bool(found);
    }

    pub(super) async fn over_rows(
        &mut self,
        label: Option<&'f str>,
        target: &'f Target,
        source: &'f Source,
        body: &'f [Statement],
    ) -> Result<Flow, Error> {
        let (mut rows, cursor) = match source {
            Source::Query(query) => {
                let prepared = self.prepared(query)?;
                let (host, sql) = self.with_arguments(prepared);
                let rows = host.rows(sql).await;
                (rows.map_err(|error| super::evaluate::with_sql_context(error, query))?, None)
            }
            Source::Text { text, using } => {
                let (text, values) = self.dynamic_sql(text, using).await?;
                let rows = self.host.rows(Query::Text(&text, &values)).await;
                (rows.map_err(|error| super::evaluate::with_dynamic_sql_context(error, &text))?, None)
            }
            Source::Cursor { variable, .. } => {
                let name = self.open_cursor(*variable, None, source).await?;
                (self.host.cursor_rows(&name)?, Some((*variable, name)))
            }
        };
        let columns = rows.columns();
        let mut has_run = false;
        let mut left = Flow::Next;
        'all: loop {
            let next = rows.next().await?;
            if next.is_empty() {
                break;
            }
            for row in next {
                has_run = true;
                self.steps += 1;
                self.store_row(target, &columns, Some(row))?;
                if let LoopAction::Leave(flow) = turn(self.body(body).await?, label) {
                    left = flow;
                    break 'all;
                }
            }
        }
        if !has_run {
            self.store_row(target, &columns, None)?;
        }
        drop(rows);
        if let Some((variable, name)) = cursor {
            if self.host.is_open(&name) {
                self.host.close(&name)?;
            }
            if self.function.variables[variable.0].default.is_none() {
                self.values[variable.0] = Value::null(SqlType::Text);
            }
        }
        self.set_found(has_run);
        Ok(left)
    }

    pub(super) async fn over_items(
        &mut self,
        label: Option<&'f str>,
        target: &'f Target,
        slice: usize,
        array: &'f Expression,
        body: &'f [Statement],
    ) -> Result<Flow, Error> {
        let array = self.value(array).await?;
        if array.is_null() {
            return Err(Error::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "FOREACH expression must not be null"));
        }
        let items = self.host.items(&array, slice)?;
        if let Target::List(places) = target
            && let [place] = places.as_slice()
            && let (Type::Scalar(scalar), None) = (&self.function.variables[place.variable.0].ty, &place.field)
        {
            match (scalar.ty.element().is_some(), slice) {
                (false, 1..) => {
                    return Err(Error::new(sqlstate::DATATYPE_MISMATCH, "FOREACH ... SLICE loop variable must be of an array type"));
                }
                (true, 0) => return Err(Error::new(sqlstate::DATATYPE_MISMATCH, "FOREACH loop variable must not be of an array type")),
                _ => {}
            }
        }
        let has_run = !items.is_empty();
        let mut left = Flow::Next;
        for item in items {
            self.steps += 1;
            match target {
                Target::Row(id) => self.store(*id, item)?,
                Target::List(places) if places.len() == 1 => self.store_at(&places[0], item)?,
                Target::List(_) => {
                    let Datum::Row(row) = self.expanded(item)?.datum else {
                        return Err(Error::new(sqlstate::DATATYPE_MISMATCH, "cannot assign non-composite value to a row variable"));
                    };
                    let values = row.fields.iter().map(|(_, value)| value.clone()).collect();
                    self.store_row(target, &Columns::default(), Some(values))?;
                }
            }
            if let LoopAction::Leave(flow) = turn(self.body(body).await?, label) {
                left = flow;
                break;
            }
        }
        self.set_found(has_run);
        Ok(left)
    }
}
