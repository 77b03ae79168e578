//! `FROM t, unnest(t.a) x JOIN u ON …`: the planner lets a lateral relation read only the left side of its own join. So a join with one that
//! may read more is joined with all that stands before it, which gives the same rows unless it is a RIGHT or FULL JOIN.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, Join, JoinConstraint, JoinOperator, Select, TableFactor, TableWithJoins};
use quire_walk::{Visit, visit_expressions};

use crate::syntax::ast::constraint;
use crate::syntax::outer_columns;
use crate::syntax::set_returning::is_constant_value;

pub(crate) fn with_those_before(select: &mut Select) {
    for at in 1..select.from.len() {
        let (before, rest) = select.from.split_at_mut(at);
        in_parentheses(&mut rest[0], before);
    }
    let reads_back: Vec<bool> = select.from.iter().enumerate().map(|(at, item)| at > 0 && may_read(item, &select.from[..at])).collect();
    let Some(last) = reads_back.iter().rposition(|reads| *reads) else { return };
    let mut items = select.from.drain(..=last).collect::<Vec<_>>().into_iter();
    let Some(mut all) = items.next() else { return };
    for (item, reads_back) in items.zip(reads_back.into_iter().skip(1)) {
        let cross = |relation| Join { relation, global: false, join_operator: JoinOperator::CrossJoin(JoinConstraint::None) };
        if item.joins.is_empty() || reads_back {
            all.joins.push(cross(item.relation));
            all.joins.extend(item.joins);
        } else {
            all.joins.push(cross(TableFactor::NestedJoin { table_with_joins: Box::new(item), alias: None }));
        }
    }
    select.from.insert(0, all);
}

/// `t, u FULL JOIN v ON … JOIN LATERAL (… t …)` as `t, (u FULL JOIN v ON …) JOIN LATERAL (…)`.
fn in_parentheses(item: &mut TableWithJoins, before: &[TableWithJoins]) {
    let Some(last) = item.joins.iter().rposition(|join| !keeps_its_meaning(join)) else { return };
    if item.joins[last + 1..].iter().any(|join| reads(join, before)) {
        let first = TableWithJoins { relation: item.relation.clone(), joins: item.joins.drain(..=last).collect() };
        item.relation = TableFactor::NestedJoin { table_with_joins: Box::new(first), alias: None };
    }
}

fn may_read(item: &TableWithJoins, before: &[TableWithJoins]) -> bool {
    // A name by itself may be of any relation before it. In ON it would find more of them.
    let is_open = |join: &Join| is_lateral(&join.relation) && has_bare_name(&join.relation);
    let is_plain = |join: &Join| !matches!(constraint(&join.join_operator), Some(JoinConstraint::On(on)) if has_bare_name(on));
    let reads_them = is_lateral(&item.relation)
        || item.joins.iter().any(|join| reads(join, before))
        || item.joins.iter().any(is_open) && item.joins.iter().all(is_plain);
    reads_them && !item.joins.is_empty() && item.joins.iter().all(keeps_its_meaning)
}

fn reads(join: &Join, before: &[TableWithJoins]) -> bool {
    is_lateral(&join.relation) && outer_columns::names_any(&join.relation, before)
}

pub(crate) fn has_bare_name(within: &impl Visit) -> bool {
    let found = |expr: &Expr| if matches!(expr, Expr::Identifier(_)) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) };
    visit_expressions(within, found).is_break()
}

pub(super) fn is_lateral(relation: &TableFactor) -> bool {
    match relation {
        TableFactor::Derived { lateral, .. } => *lateral,
        TableFactor::UNNEST { array_exprs, .. } => !array_exprs.iter().all(is_constant_value),
        _ => false,
    }
}

/// Whether a join gives the same with more relations on its left side.
fn keeps_its_meaning(join: &Join) -> bool {
    use JoinOperator::{CrossJoin, Inner, Left, LeftOuter};
    matches!(join.join_operator, JoinOperator::Join(_) | Inner(_) | Left(_) | LeftOuter(_) | CrossJoin(_))
        && matches!(constraint(&join.join_operator), Some(JoinConstraint::On(_) | JoinConstraint::None))
}
