//! Asynchronous evaluation: of subqueries, users' functions, `nextval`, BM25 weights and advisory locks, and of the nodes above them.

use futures::future::BoxFuture;
use quire_binder::Result;
use quire_client::AdvisoryLock;
use quire_types::{Rights, RightsTarget, SqlType, TableId};
use smallvec::SmallVec;

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::lower::user_functions::UserCall;
use crate::names::functions::value_type;
use crate::names::user_function::FunctionCall;
use crate::planner::indexes::text_weights::text_weights;
use crate::planner::statement_context::StatementContext;
use crate::program::expr::node::{Case, Kind, Node, Operation, Traits, truth};
use crate::program::expr::{Frame, RowExpr};
use crate::transaction::locks::advisory_calls::{LockFunction, pair};
use crate::transaction::scope::ScopeCell;
use crate::transaction::state::Transaction;

/// Evaluates subqueries and calls user-defined functions on behalf of a compiled expression.
pub(crate) trait Runtime: Send {
    fn frame(&self) -> Frame<'_>;

    /// Evaluates the subquery that was given the number `index` when its enclosing expression was compiled.
    fn subquery(&mut self, _index: usize) -> BoxFuture<'_, Result<RowValue>> {
        Box::pin(std::future::ready(Err(SqlError::internal("a subquery is evaluated without its program"))))
    }

    fn call<'a>(&'a mut self, call: &'a UserCall, arguments: Vec<RowValue>) -> BoxFuture<'a, Result<RowValue>>;
}

/// The context in which a compiled expression without subqueries calls user-defined functions.
struct InStatement<'a> {
    statement: &'a mut StatementContext,
    transaction: &'a mut Transaction,
    slots: &'a [RowValue],
    parameters: &'a [RowValue],
}

impl Runtime for InStatement<'_> {
    fn frame(&self) -> Frame<'_> {
        Frame::new(&self.statement.cell, self.slots, self.parameters)
    }

    fn call<'a>(&'a mut self, call: &'a UserCall, arguments: Vec<RowValue>) -> BoxFuture<'a, Result<RowValue>> {
        Box::pin(async move { self.statement.call_row(call, &arguments, self.transaction).await })
    }
}

impl RowExpr {
    /// Evaluates the expression, awaiting its subqueries and function calls through `runtime`.
    pub(crate) async fn evaluate_in(&self, runtime: &mut dyn Runtime) -> Result<RowValue> {
        self.0.value_in(runtime, &RowValue::Null).await
    }

    /// Evaluates an expression without subqueries. Its user-defined functions run in `transaction`.
    pub(crate) async fn evaluate_with(
        &self,
        statement: &mut StatementContext,
        transaction: &mut Transaction,
        slots: &[RowValue],
        parameters: &[RowValue],
    ) -> Result<RowValue> {
        self.evaluate_in(&mut InStatement { statement, transaction, slots, parameters }).await
    }
}

impl Node {
    pub(crate) async fn value_in(&self, runtime: &mut dyn Runtime, operand: &RowValue) -> Result<RowValue> {
        match self.kind {
            Kind::Subquery(index) => runtime.subquery(index).await,
            _ if self.traits.has(Traits::AWAITS) => self.awaited(runtime, operand).await,
            _ => self.computed(&Frame { operand, ..runtime.frame() }),
        }
    }

    fn awaited<'a>(&'a self, runtime: &'a mut dyn Runtime, operand: &'a RowValue) -> BoxFuture<'a, Result<RowValue>> {
        match &self.kind {
            Kind::Apply(operation, arguments) => Box::pin(applied(operation, arguments, runtime, operand)),
            Kind::Connective(decisive, terms) => Box::pin(connected(*decisive, terms, runtime, operand)),
            Kind::Coalesce(values) => Box::pin(first_given(values, runtime, operand)),
            Kind::Case(case) => Box::pin(chosen(case, runtime, operand)),
            Kind::Constant(_) | Kind::Slot(_) | Kind::Parameter(_) | Kind::Operand | Kind::Subquery(_) => {
                unreachable!("leaves need no future")
            }
        }
    }
}

pub(super) async fn values_in(nodes: &[Node], runtime: &mut dyn Runtime, operand: &RowValue) -> Result<Vec<RowValue>> {
    let mut values = Vec::with_capacity(nodes.len());
    for node in nodes {
        values.push(node.value_in(runtime, operand).await?);
    }
    Ok(values)
}

async fn applied(operation: &Operation, arguments: &[Node], runtime: &mut dyn Runtime, operand: &RowValue) -> Result<RowValue> {
    let values = values_in(arguments, runtime, operand).await?;
    match operation {
        Operation::Call(call) => runtime.call(call, values).await,
        Operation::NextValue { is_identity } => {
            let cell = runtime.frame().cell;
            next_value(&values[0], *is_identity, cell).await
        }
        Operation::TextWeights => {
            let cell = runtime.frame().cell;
            weights_value(&values[0], &values[1], &values[2], cell).await
        }
        Operation::AdvisoryLock(function) => {
            let cell = runtime.frame().cell;
            advisory_lock(*function, &values[0], values.get(1), cell).await
        }
        _ => operation.apply(&values.iter().collect::<SmallVec<_, 4>>(), runtime.frame().cell),
    }
}

async fn connected(decisive: bool, terms: &[Node], runtime: &mut dyn Runtime, operand: &RowValue) -> Result<RowValue> {
    let mut result = Some(!decisive);
    for term in terms {
        match term.value_in(runtime, operand).await?.as_bool() {
            Some(truth) if truth == decisive => return Ok(RowValue::Bool(decisive)),
            Some(_) => {}
            None => result = None,
        }
    }
    Ok(truth(result))
}

async fn first_given(nodes: &[Node], runtime: &mut dyn Runtime, operand: &RowValue) -> Result<RowValue> {
    for node in nodes {
        let value = node.value_in(runtime, operand).await?;
        if !value.is_null() {
            return Ok(value);
        }
    }
    Ok(RowValue::Null)
}

async fn chosen(case: &Case, runtime: &mut dyn Runtime, outer: &RowValue) -> Result<RowValue> {
    let operand = match &case.operand {
        Some(operand) => operand.value_in(runtime, outer).await?,
        None => outer.clone(),
    };
    for [condition, result] in &case.branches {
        if condition.value_in(runtime, &operand).await?.is_true() {
            return result.value_in(runtime, &operand).await;
        }
    }
    case.otherwise.value_in(runtime, &operand).await
}

/// Implements `nextval` for one row. An identity column needs no privilege on its sequence.
pub(super) fn next_value<'a>(sequence: &'a RowValue, is_identity: bool, cell: &'a ScopeCell) -> BoxFuture<'a, Result<RowValue>> {
    Box::pin(async move {
        let Some(id) = sequence.as_int().and_then(|oid| u32::try_from(oid).ok()).map(TableId) else { return Ok(RowValue::Null) };
        cell.check_movable(id, "nextval")?;
        if !is_identity {
            cell.check_right(RightsTarget::Relation(id), Rights::USAGE | Rights::UPDATE)?;
        }
        Ok(RowValue::Int(cell.next_values(id, 1).await?[0]))
    })
}

/// Implements `quire_bm25_weights` for one row.
pub(super) fn weights_value<'a>(
    table: &'a RowValue,
    ordinal: &'a RowValue,
    query: &'a RowValue,
    cell: &'a ScopeCell,
) -> BoxFuture<'a, Result<RowValue>> {
    let number = |value: &RowValue| value.as_int().and_then(|number| u32::try_from(number).ok());
    let arguments = number(table).zip(number(ordinal)).zip(query.as_str());
    Box::pin(async move {
        let Some(((table, ordinal), query)) = arguments else { return Ok(RowValue::Null) };
        let weights = text_weights(cell, TableId(table), ordinal, query).await?;
        Ok(RowValue::from_array(&weights, 0, SqlType::Bytea))
    })
}

/// Takes an advisory lock whose key is one `bigint` or two integers.
pub(super) fn advisory_lock<'a>(
    function: LockFunction,
    first: &RowValue,
    second: Option<&RowValue>,
    cell: &'a ScopeCell,
) -> BoxFuture<'a, Result<RowValue>> {
    let key = second.map_or(first.as_int(), |second| pair(first.as_int()?, second.as_int()?));
    let lock = key.map(|key| AdvisoryLock { key, is_pair: second.is_some(), is_shared: function.is_shared, database: cell.database() });
    Box::pin(async move {
        let is_taken = function.take(cell, vec![lock]).await?[0];
        Ok(if function.waits && is_taken.is_some() { RowValue::text("") } else { truth(is_taken) })
    })
}

/// Calls a user-defined function synchronously, as DataFusion's plans do: the thread blocks while a session runs the function.
pub(super) fn call_blocking(call: &UserCall, values: &[&RowValue], cell: &ScopeCell) -> Result<RowValue> {
    let arguments = values.iter().zip(call.function.given()).map(|(value, declared)| value.to_array(value_type(declared.ty)));
    let arguments = arguments.collect::<Result<_>>()?;
    let result = cell.calls.run(FunctionCall { function: call.function.clone(), arguments, gives: call.gives.clone(), rows: 1 })?;
    Ok(RowValue::from_array(&result, 0, SqlType::of_field(&call.gives).unwrap_or(SqlType::Text)))
}
