//! `FROM t, unnest(t.a) x JOIN u ON …`: the planner lets a lateral relation read only the left side of its own join. So one that begins a
//! join is joined with all that stands before it, which gives the same rows unless a RIGHT or FULL JOIN follows.

use datafusion::sql::sqlparser::ast::{Join, JoinConstraint, JoinOperator, Select, TableFactor, TableWithJoins};

use crate::syntax::ast::constraint;
use crate::syntax::set_returning::is_constant_value;

pub(crate) fn with_those_before(select: &mut Select) {
    let Some(last) = select.from.iter().rposition(begins_with_lateral).filter(|at| *at > 0) else { return };
    let mut items = select.from.drain(..=last).collect::<Vec<_>>().into_iter();
    let Some(mut all) = items.next() else { return };
    for item in items {
        let cross = |relation| Join { relation, global: false, join_operator: JoinOperator::CrossJoin(JoinConstraint::None) };
        if item.joins.is_empty() || begins_with_lateral(&item) {
            all.joins.push(cross(item.relation));
            all.joins.extend(item.joins);
        } else {
            all.joins.push(cross(TableFactor::NestedJoin { table_with_joins: Box::new(item), alias: None }));
        }
    }
    select.from.insert(0, all);
}

fn begins_with_lateral(item: &TableWithJoins) -> bool {
    let is_lateral = match &item.relation {
        TableFactor::Derived { lateral, .. } => *lateral,
        TableFactor::UNNEST { array_exprs, .. } => !array_exprs.iter().all(is_constant_value),
        _ => false,
    };
    let keeps_its_meaning = |join: &Join| {
        use JoinOperator::{CrossJoin, Inner, Left, LeftOuter};
        matches!(join.join_operator, JoinOperator::Join(_) | Inner(_) | Left(_) | LeftOuter(_) | CrossJoin(_))
            && matches!(constraint(&join.join_operator), Some(JoinConstraint::On(_) | JoinConstraint::None))
    };
    is_lateral && !item.joins.is_empty() && item.joins.iter().all(keeps_its_meaning)
}
