//! Moves a partial aggregate below one operator, and rebuilds that operator above it.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, JoinType, Result};
use datafusion::logical_expr::{Aggregate, BinaryExpr, Expr, Filter, Join, LogicalPlan, Operator, Projection, SubqueryAlias};
use quire_walk::Walk;

use super::infallible::is_infallible;
use super::split::{Split, arguments, as_states, is_bytewise, is_repeatable, is_state, state, unaliased};
use crate::shape::name_of;

/// The group keys and calls of a partial aggregate over some plan node.
#[derive(Clone)]
pub(super) struct Partial {
    /// The partial aggregate's group keys: the positions of the input columns that the operators above it read.
    pub(super) keys: BTreeSet<usize>,
    pub(super) calls: Vec<Expr>,
}

impl Partial {
    /// Creates the partial aggregate directly below the final aggregate, which groups rows of `schema` by `keys`.
    pub(super) fn new(keys: &[&Expr], split: &Split, schema: &DFSchema) -> Partial {
        let keys = keys.iter().copied().chain(&split.finals).flat_map(|expr| columns_read(expr, schema)).collect();
        Partial { keys, calls: split.partials.clone() }
    }

    /// Pushes this partial aggregate through `node` to its input number `side`. Returns `None` if that would not be equivalent.
    pub(super) fn below(&self, node: &LogicalPlan, side: usize) -> Result<Option<Partial>> {
        let inputs = node.inputs();
        // The states of another partial aggregate have the same names.
        let has_states = |plan: &LogicalPlan| plan.schema().fields().iter().any(|field| is_state(field.name()));
        if has_states(node) || inputs.iter().copied().any(has_states) {
            return Ok(None);
        }
        let (output, input) = (node.schema().as_ref(), inputs[side].schema().as_ref());
        for call in &self.calls {
            if !is_infallible(call, output)? {
                return Ok(None);
            }
        }
        match node {
            LogicalPlan::Projection(projection) if projection.expr.iter().all(is_repeatable) => {
                let keys = self.keys.iter().flat_map(|key| columns_read(&projection.expr[*key], input)).collect();
                let calls = self.calls_reading(output, &|column| Some(unaliased(&projection.expr[column]).clone()))?;
                Ok(calls.map(|calls| Partial { keys, calls }))
            }
            LogicalPlan::SubqueryAlias(_) => self.shifted(output, input, 0, &[]),
            LogicalPlan::Filter(filter) => self.shifted(output, input, 0, &[&filter.predicate]),
            LogicalPlan::Join(join) => {
                let width = join.left.schema().fields().len();
                let (offset, is_padded) = match (join.join_type, side) {
                    (JoinType::Inner, _) | (JoinType::Left, 0) | (JoinType::Right, 1) => (side * width, false),
                    (JoinType::Left | JoinType::Right | JoinType::Full, _) => (side * width, true),
                    (JoinType::LeftSemi | JoinType::LeftAnti, 0) | (JoinType::RightSemi | JoinType::RightAnti, 1) => (0, false),
                    _ => return Ok(None),
                };
                // A row that an outer join pads has NULL for each state. That is right only if the row adds nothing to any call.
                if is_padded && !self.calls.iter().flat_map(arguments).all(is_strict) {
                    return Ok(None);
                }
                let keys = join.on.iter().map(|(left, right)| if side == 0 { left } else { right });
                self.shifted(output, input, offset, &keys.chain(&join.filter).collect::<Vec<_>>())
            }
            _ => Ok(None),
        }
    }

    /// Returns this partial aggregate as rewritten to run below a plan node, grouped also by the columns that the node's `conditions` read;
    /// `None` if it cannot move. The node's `output` has the columns of `input` from `offset` on.
    fn shifted(&self, output: &DFSchema, input: &DFSchema, offset: usize, conditions: &[&Expr]) -> Result<Option<Partial>> {
        if !conditions.iter().copied().all(is_repeatable) {
            return Ok(None);
        }
        let in_input = |column: usize| column.checked_sub(offset).filter(|column| *column < input.fields().len());
        let read = conditions.iter().flat_map(|condition| columns_read(condition, input));
        let keys = self.keys.iter().copied().filter_map(in_input).chain(read).collect();
        let calls = self.calls_reading(output, &|column| name_of(in_input(column)?, input).map(Expr::Column))?;
        Ok(calls.map(|calls| Partial { keys, calls }))
    }

    /// Returns the aggregate calls with each column of `schema` replaced by its `source`, or `None` if a column has no source.
    fn calls_reading(&self, schema: &DFSchema, source: &dyn Fn(usize) -> Option<Expr>) -> Result<Option<Vec<Expr>>> {
        let (mut calls, mut is_complete) = (vec![], true);
        for call in &self.calls {
            let call = call.clone().transform_up(|expr| {
                let Expr::Column(column) = &expr else { return Ok(Transformed::no(expr)) };
                let found = schema.maybe_index_of_column(column).and_then(source);
                is_complete &= found.is_some();
                Ok(found.map_or(Transformed::no(expr), Transformed::yes))
            })?;
            calls.push(call.data);
        }
        Ok(is_complete.then_some(calls))
    }

    /// Whether the partial aggregate can safely group rows of `schema`: its keys must compare bytewise and have usable names. It also needs
    /// at least one key, or it would return a row for empty input.
    pub(super) fn can_group(&self, schema: &DFSchema) -> bool {
        !self.keys.is_empty() && self.keys.iter().all(|key| is_bytewise(schema.field(*key)) && name_of(*key, schema).is_some())
    }

    /// Builds the plan node of the partial aggregate over `input`. Its keys keep their names, so that runtime filters of joins can pass it.
    pub(super) fn aggregate(&self, input: &LogicalPlan) -> Result<LogicalPlan> {
        let keys = self.keys.iter().map(|key| Expr::Column(Column::from(input.schema().qualified_field(*key)))).collect();
        Aggregate::try_new(Arc::new(input.clone()), keys, as_states(&self.calls)).map(LogicalPlan::Aggregate)
    }

    /// Rebuilds a plan node below which a partial aggregate was [pushed](Self::below), over the grouped `input`. The result has at least
    /// the group keys and the partial states.
    pub(super) fn rebuilt(&self, node: &LogicalPlan, side: usize, input: LogicalPlan) -> Result<LogicalPlan> {
        let input = Arc::new(input);
        match node {
            LogicalPlan::Projection(projection) => {
                let keys = self.keys.iter().map(|key| projection.expr[*key].clone());
                Projection::try_new(keys.chain((0..self.calls.len()).map(state)).collect(), input).map(LogicalPlan::Projection)
            }
            LogicalPlan::SubqueryAlias(alias) => SubqueryAlias::try_new(input, alias.alias.clone()).map(LogicalPlan::SubqueryAlias),
            LogicalPlan::Filter(filter) => Filter::try_new(filter.predicate.clone(), input).map(LogicalPlan::Filter),
            LogicalPlan::Join(join) => {
                let (left, right) = if side == 0 { (input, join.right.clone()) } else { (join.left.clone(), input) };
                let (on, filter) = (join.on.clone(), join.filter.clone());
                Join::try_new(left, right, on, filter, join.join_type, join.join_constraint, join.null_equality, join.null_aware)
                    .map(LogicalPlan::Join)
            }
            other => panic!("a partial aggregate does not pass {}", other.display()),
        }
    }
}

/// Returns the columns of `schema` that an expression reads. Its other columns, such as states or the other side of a join, are ignored.
fn columns_read(expr: &Expr, schema: &DFSchema) -> Vec<usize> {
    expr.column_refs().into_iter().filter_map(|column| schema.maybe_index_of_column(column)).collect()
}

/// Whether an expression is NULL if all its columns are.
fn is_strict(expr: &Expr) -> bool {
    match expr {
        Expr::Column(_) => true,
        Expr::Cast(cast) => is_strict(&cast.expr),
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Plus | Operator::Minus | Operator::Multiply, right }) => {
            is_strict(left) || is_strict(right)
        }
        _ => false,
    }
}
