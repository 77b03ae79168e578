//! Groups of values that are equal with different bytes: by keys that are computed from them, with one of the values shown for each.

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, Result};
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, LogicalPlanBuilder, when};
use quire_walk::Walk;

use crate::planner::sort_keys::SortKey;

/// How values of some types are grouped.
pub(super) struct GroupKey {
    /// What its columns' names begin with.
    pub(super) name: &'static str,
    pub(super) key: SortKey,
    /// The aggregate that gives one of a group's values; `None` where the key is one.
    pub(super) one_of: fn(Expr, &DFSchema) -> Option<Expr>,
    /// What has been chosen among the values of an expression, with what is noted of their type.
    pub(super) typed: fn(Expr, &Expr, &DFSchema) -> Expr,
}

impl GroupKey {
    /// The same columns, of groups or grouping sets by keys.
    pub(super) fn groups(&self, aggregate: Aggregate) -> Result<Transformed<LogicalPlan>> {
        let schema = aggregate.input.schema().clone();
        let (values, has_sets): (Vec<Expr>, bool) = match aggregate.group_expr.as_slice() {
            [Expr::GroupingSet(sets)] => (sets.distinct_expr().into_iter().cloned().collect(), true),
            values => (values.to_vec(), false),
        };
        let has_key = |value: &Expr| (self.key.is_for)(value, &schema);
        if !values.iter().any(has_key) {
            return Ok(Transformed::no(LogicalPlan::Aggregate(aggregate)));
        }
        let Aggregate { input, group_expr, mut aggr_expr, schema: columns, .. } = aggregate;
        let mut shown: Vec<Expr> = columns.columns().into_iter().map(Expr::Column).collect();
        let name = |what: &str, at: usize| format!("{} {what} {at}", self.name);
        for (at, value) in values.iter().enumerate().filter(|(_, value)| has_key(value)) {
            let [key, one] = ["key", "value"].map(|what| Expr::Column(Column::from_name(name(what, at))));
            let chosen = match (self.one_of)(value.clone().unalias(), &schema) {
                Some(function) => {
                    aggr_expr.push(function.alias(name("value", at)));
                    // Sets without the key have NULL for it.
                    if has_sets { when(key.is_not_null(), one).end()? } else { one }
                }
                None => key,
            };
            let (relation, field) = columns.qualified_field(at);
            shown[at] = (self.typed)(chosen, value, &schema).alias_qualified(relation.cloned(), field.name());
        }
        let by_key = |value: Expr| match values.iter().position(|known| *known == value).filter(|_| has_key(&value)) {
            Some(at) => (self.key.of)(value.unalias(), &schema).alias(name("key", at)),
            None => value,
        };
        let groups = group_expr.into_iter().map(|value| match value {
            Expr::GroupingSet(_) => value.map_children(|value| Ok(Transformed::yes(by_key(value)))).map(|sets| sets.data),
            value => Ok(by_key(value)),
        });
        let aggregate = LogicalPlan::Aggregate(Aggregate::try_new(input, groups.collect::<Result<_>>()?, aggr_expr)?);
        Ok(Transformed::yes(LogicalPlanBuilder::from(aggregate).project(shown)?.build()?))
    }
}
