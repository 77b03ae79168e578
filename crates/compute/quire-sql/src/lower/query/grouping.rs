//! GROUP BY, grouping sets, aggregates and DISTINCT.
//!
//! Values that can be equal with different bytes are grouped by their keys, and an aggregate picks the value that a group shows.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Column;
use datafusion::functions_aggregate::min_max::min_udaf;
use datafusion::logical_expr::{Aggregate, Case, Distinct, Expr, GroupingSet, LogicalPlan, Projection, SortExpr, cast, lit};
use quire_binder::Type;
use quire_binder::tree::{self, Grouping, Id};
use quire_functions::functions::{extreme_by_key, first_value};
use quire_operators::errors::datafusion_error;
use quire_types::KeyKind;
use quire_values::keys::has_blanks;

use super::Rows;
use super::hoisting::needs_projection;
use super::nodes::{self, List, from_scaled_parts, named, scaled_parts};
use crate::SqlError;
use crate::lower::{Lowering, Result, Value};

/// The most keys of grouping sets. DataFusion identifies a set by a 64-bit number with a bit for each key.
const SET_KEYS_MAX: usize = 64;

/// The distinct aggregate or window function calls of one plan node.
pub(super) struct Calls {
    /// The suffix that makes the column names of aggregate or window calls unique in the plan.
    suffix: String,
    pub(super) exprs: Vec<Expr>,
    columns: HashMap<Expr, (Column, FieldRef)>,
}

impl Calls {
    /// Adds an aggregate or window call unless the node has it already, and returns its column.
    pub(super) fn add(&mut self, call: Expr, field: FieldRef) -> Expr {
        let (column, _) = self.columns.entry(call).or_insert_with_key(|call| {
            let label = match call {
                Expr::AggregateFunction(call) => call.func.name(),
                Expr::WindowFunction(call) => call.fun.name(),
                _ => "call",
            };
            let name = format!("{label}{}#{}", self.suffix, self.exprs.len());
            self.exprs.push(call.clone().alias(&name));
            (Column::new_unqualified(name), field)
        });
        Expr::Column(column.clone())
    }
}

/// An aggregate plan node under construction: its group keys and calls.
struct Groups {
    /// The group keys, as columns and aliases. With grouping sets each key has its own entry, even if two keys lower to the same
    /// expression.
    keys: Vec<Expr>,
    columns: HashMap<Expr, Column>,
    calls: Calls,
    has_sets: bool,
}

impl Lowering<'_> {
    pub(super) fn new_calls(&mut self) -> Calls {
        Calls { suffix: self.unique_name(""), exprs: vec![], columns: HashMap::new() }
    }

    /// Returns the input of an aggregate or window node, extended with the precomputed values that its calls need, and the aliased calls.
    pub(super) fn finish_calls(&mut self, input: LogicalPlan, mut calls: Calls) -> Result<(LogicalPlan, Vec<Expr>)> {
        self.context.fields.extend(calls.columns.into_values());
        Ok((self.with_hoisted(input, &mut calls.exprs)?, calls.exprs))
    }

    pub(super) fn grouped(&mut self, plan: LogicalPlan, grouping: &Grouping) -> Result<LogicalPlan> {
        let (ids, mut keys): (Vec<Id>, Vec<tree::Expr>) = grouping.keys.iter().chain(&grouping.determined).cloned().unzip();
        let plan = self.expand_sets(plan, &mut keys)?;

        let Rows { plan, values } = self.key_values(plan, &keys.iter().collect::<Vec<_>>())?;
        let mut groups = Groups { keys: vec![], columns: HashMap::new(), calls: self.new_calls(), has_sets: grouping.sets.len() > 1 };
        for (at, (id, value)) in ids.iter().zip(values).enumerate() {
            let shown = if at < grouping.keys.len() { self.group_by(&mut groups, value)? } else { self.group_by_bytes(&mut groups, value) };
            self.define(*id, shown);
        }
        for (id, call) in &grouping.aggregates {
            let value = self.aggregate_among(&mut groups.calls, call, &[])?;
            self.define(*id, value);
        }
        if groups.has_sets { self.grouping_sets(plan, groups, grouping) } else { self.aggregate_node(plan, groups.keys, groups.calls) }
    }

    /// Lowers group or window keys. Keys that only a projection can compute are added to the plan as columns.
    pub(super) fn key_values(&mut self, plan: LogicalPlan, keys: &[&tree::Expr]) -> Result<Rows> {
        if !keys.iter().any(|key| needs_projection(key)) {
            return Ok(Rows { plan, values: self.without_hoisting(|this| keys.iter().map(|key| this.expr(key)).collect::<Result<_>>())? });
        }
        let (mut list, mut values) = (List::keeping(plan), vec![]);
        for key in keys {
            let value = self.expr(key)?;
            values.push(self.provide(&mut list, value, "key"));
        }
        Ok(Rows { plan: self.project(list)?, values })
    }

    /// Lowers an aggregate call and adds it to `calls`. `order` is the order of the input rows, for a call without ORDER BY.
    pub(super) fn aggregate_among(&mut self, calls: &mut Calls, call: &tree::Aggregate, order: &[SortExpr]) -> Result<Value> {
        self.context.features.aggregates = true;
        let call = self.with_plain_operands(call)?;
        self.without_hoisting(|this| {
            this.aggregate(&call, &mut |mut function, field| {
                function.params.order_by.extend_from_slice(order);
                Ok(calls.add(Expr::AggregateFunction(function), field))
            })
        })
    }

    pub(super) fn aggregate_node(&mut self, input: LogicalPlan, keys: Vec<Expr>, calls: Calls) -> Result<LogicalPlan> {
        let (input, calls) = self.finish_calls(input, calls)?;
        if keys.is_empty() && calls.is_empty() {
            return Ok(nodes::one_row());
        }
        Aggregate::try_new(Arc::new(input), keys, calls).map(LogicalPlan::Aggregate).map_err(datafusion_error)
    }

    /// Removes duplicates from rows whose values are all fields of the plan.
    pub(super) fn distinct_rows(&mut self, rows: Rows, rank: Option<&Value>) -> Result<Rows> {
        let mut groups = Groups { keys: vec![], columns: HashMap::new(), calls: self.new_calls(), has_sets: false };
        let mut values = vec![];
        for value in rows.values {
            values.push(match rank {
                // The row with the lowest rank decides the padding.
                Some(rank) if has_blanks(&value.field) => {
                    let key = self.trimmed(value.clone())?;
                    self.group_by_bytes(&mut groups, key);
                    let first = extreme_by_key(false).call(vec![value.expr.clone(), rank.expr.clone()]);
                    value.with_expr(groups.calls.add(first, value.field.clone()))
                }
                _ => self.group_by(&mut groups, value)?,
            });
        }
        let plan = match groups.calls.exprs.is_empty() && groups.keys.iter().all(|key| key.try_as_col().is_some()) {
            true => LogicalPlan::Distinct(Distinct::All(Arc::new(rows.plan))),
            false => self.aggregate_node(rows.plan, groups.keys, groups.calls)?,
        };
        Ok(Rows { plan, values })
    }

    /// Adds a group key, and returns the value that each group outputs for it.
    fn group_by(&mut self, groups: &mut Groups, value: Value) -> Result<Value> {
        if let Some([number, scale]) = scaled_parts(&value) {
            return Ok(from_scaled_parts(self.group_by_bytes(groups, number), one_of(&mut groups.calls, scale)));
        }
        let Some(key) = self.key_value(&value, KeyKind::Equality)? else { return Ok(self.group_by_bytes(groups, value)) };
        let key = self.group_by_bytes(groups, key);
        // A float's key is one of the equal floats.
        if value.data_type().is_floating() {
            return Ok(value.with_expr(key.expr));
        }
        let mut shown = one_of(&mut groups.calls, value);
        if groups.has_sets {
            shown.expr = Expr::Case(Case::new(None, vec![(Box::new(key.expr.is_not_null()), Box::new(shown.expr))], None));
        }
        Ok(shown)
    }

    fn group_by_bytes(&mut self, groups: &mut Groups, value: Value) -> Value {
        let (column, key) = match (groups.columns.get(&value.expr), &value.expr) {
            (Some(known), _) if !groups.has_sets => return value.with_expr(Expr::Column(known.clone())),
            (None, Expr::Column(column)) => (column.clone(), value.expr.clone()),
            _ => {
                let name = self.unique_name("key");
                (Column::new_unqualified(&name), value.expr.clone().alias(name))
            }
        };
        groups.keys.push(key);
        groups.columns.insert(value.expr.clone(), column.clone());
        self.reference(column, &value)
    }

    /// Builds the aggregate node for grouping sets, whose keys must be columns. A projection above it replaces DataFusion's grouping id
    /// with uniquely named columns.
    fn grouping_sets(&mut self, mut plan: LogicalPlan, groups: Groups, grouping: &Grouping) -> Result<LogicalPlan> {
        if groups.keys.len() > SET_KEYS_MAX {
            return Err(SqlError::unsupported(format!("GROUPING SETS over more than {SET_KEYS_MAX} columns")));
        }
        let columns: Vec<Expr> =
            groups.keys.iter().map(|key| if let Expr::Alias(alias) = key { named(&alias.name) } else { key.clone() }).collect();
        if columns != groups.keys {
            let computed = groups.keys.into_iter().filter(|key| key.try_as_col().is_none());
            let items = plan.schema().columns().into_iter().map(Expr::Column).chain(computed).collect();
            plan = LogicalPlan::Projection(Projection::try_new(items, Arc::new(plan)).map_err(datafusion_error)?);
        }
        let is_in = |set: &[Id], at: usize| grouping.keys.get(at).is_none_or(|(id, _)| set.contains(id));
        let sets = grouping.sets.iter().map(|set| (0..columns.len()).filter(|at| is_in(set, *at)).map(|at| columns[at].clone()).collect());
        let plan = self.aggregate_node(plan, vec![Expr::GroupingSet(GroupingSet::GroupingSets(sets.collect()))], groups.calls)?;
        let (schema, mut list) = (plan.schema().clone(), List::new(plan));
        for (column, field) in
            schema.columns().into_iter().zip(schema.fields()).filter(|(own, _)| own.name != Aggregate::INTERNAL_GROUPING_ID)
        {
            list.pass(column, field);
        }
        for ((key, _), column) in grouping.keys.iter().zip(&columns) {
            let place = column.try_as_col().and_then(|column| schema.maybe_index_of_column(column)).expect("each key is in a set");
            let number = cast(named(Aggregate::INTERNAL_GROUPING_ID), DataType::UInt64);
            let bit = cast((number >> lit((columns.len() - 1 - place) as u64)) & lit(1u64), DataType::Int32);
            let (id, bit) = (self.temporary_id(), self.append(&mut list, Value::plain(bit, Type::INT4, DataType::Int32), "grouping"));
            self.define(id, bit);
            self.context.grouping_bits.insert(*key, id);
        }
        self.project(list)
    }

    /// Lowers `grouping(…)`: a bit for each key, which is 1 if the row's grouping set lacks the key.
    pub(crate) fn grouping(&self, keys: &[Id]) -> Result<Value> {
        let bits = keys.iter().filter_map(|key| self.context.grouping_bits.get(key)).map(|bit| Ok(self.column(*bit)?.expr));
        let number = bits.collect::<Result<Vec<Expr>>>()?.into_iter().reduce(|number, bit| number * lit(2i32) + bit);
        Ok(Value::plain(number.unwrap_or_else(|| lit(0i32)), Type::INT4, DataType::Int32))
    }
}

/// Adds an aggregate that picks one of a group's equal values, and returns its result.
fn one_of(calls: &mut Calls, value: Value) -> Value {
    let function = if value.data_type().is_nested() { first_value() } else { min_udaf() };
    value.with_expr(calls.add(function.call(vec![value.expr.clone()]), value.field.clone()))
}
