//! Groups and aggregates. `min` and `max` read the ends of an index where that is cheaper.

use quire_binder::Type;
use quire_binder::collations::collated_key;
use quire_binder::tree::{Expr, ExprKind, Grouping, SortKey, Test};

use super::from_list::FromList;
use super::{Goal, HELD_ROW_COST, Planner};
use crate::lower::kernels::{Builtin, RowForm};
use crate::program::conditions::{bare, is_anonymous};
use crate::program::plan::{Operator, Plan};

impl Planner<'_> {
    pub(super) fn group(&mut self, list: FromList, mut grouping: Grouping) -> Option<Plan> {
        let extremes = self.extreme_rows(&list, &grouping);
        let inputs = extremes.into_iter().chain(self.join(&list, vec![], Goal::ALL));
        let mut plan = inputs.min_by(|one, other| one.estimate.cost.total_cmp(&other.estimate.cost))?;
        let mut operands = vec![];
        for (_, key) in grouping.keys.iter_mut().chain(&mut grouping.determined) {
            self.plan_subqueries(key)?;
            self.hoist(key, &mut operands);
        }
        for (_, aggregate) in &mut grouping.aggregates {
            // Operands that are computed apart can be computed for many rows at once. An argument may be a sort key too.
            let is_plain =
                aggregate.filter.is_none() && !aggregate.distinct && !aggregate.order.iter().any(|order| order.key.is_volatile());
            let order = aggregate.order.iter_mut().map(|order| &mut order.key);
            for operand in aggregate.call.args.iter_mut().chain(order).chain(&mut aggregate.filter) {
                self.plan_subqueries(operand)?;
                if is_plain && !is_anonymous(operand.ty) && self.reads_any(operand, &|id| list.has(id)) {
                    self.hoist(operand, &mut operands);
                }
                self.charge(&mut plan.estimate, operand);
            }
        }
        let has_keys = !grouping.keys.is_empty();
        Some(self.compute(plan, operands).then(Operator::Group(Box::new(grouping))).estimated(|estimate| {
            estimate.cost += estimate.rows * HELD_ROW_COST;
            (estimate.startup, estimate.sorted) = (estimate.cost, 0);
            estimate.rows = if has_keys { estimate.rows / 2.0 } else { 1.0 };
            estimate.is_single |= !has_keys;
        }))
    }

    /// If all aggregates are `min` or `max`, builds a plan that reads only the deciding row for each from an index.
    fn extreme_rows(&mut self, list: &FromList, grouping: &Grouping) -> Option<Plan> {
        let varies = list.conditions.iter().any(|condition| self.varies(condition));
        if !grouping.keys.is_empty() || grouping.aggregates.is_empty() || varies || !matches!(&list.items[..], [only] if !only.is_volatile)
        {
            return None;
        }
        let mut ends = vec![];
        for (_, aggregate) in &grouping.aggregates {
            let ([value, ..], None) = (&aggregate.call.args[..], &aggregate.filter) else { return None };
            let (value, descending) = match Builtin::row_form(&aggregate.call.function)? {
                RowForm::Extreme(better) => (value.clone(), better.is_gt()),
                RowForm::CollatedExtreme(better) => (collated_key(aggregate)?, better.is_gt()),
                _ => return None,
            };
            if value.has_subquery() || value.is_volatile() || !aggregate.order.is_empty() {
                return None;
            }
            let order = [SortKey { key: bare(&value, self.catalog).clone(), descending, nulls_first: descending }];
            let is_known = Expr::new(ExprKind::Is(Box::new(value), Test::NotNull), Type::BOOL);
            let plan = self.join(list, vec![is_known], Goal { order: &order, ..Goal::FIRST }).filter(|plan| plan.estimate.sorted > 0)?;
            ends.push(self.first_row(plan));
        }
        Some(Plan::append(ends))
    }
}
