//! Subqueries in expressions. Each becomes a subplan, or, for IN and EXISTS in a WHERE, a relation of a semi-join.

use quire_binder::Type;
use quire_binder::tree::walk::NodeMut;
use quire_binder::tree::{Body, Column, Expr, ExprKind, Function, HiddenColumn, Id, Quantifier, Query, Relation, Source, SubqueryKind};
use quire_types::function_properties::Property;

use super::credit::with_run_credit;
use super::{Goal, Planner, is_volatile};
use crate::program::conditions::{conjuncts, equality, has_column, is_anonymous, is_leakproof};
use crate::program::plan::{Fold, Operator, Plan, SubPlan};

/// A subquery converted to the inner relation of a semi-join, with the join's conditions.
pub(super) struct SemiJoin {
    pub(super) relation: Relation,
    pub(super) conditions: Vec<Expr>,
    /// The subquery's side of each condition of a semi-join.
    pub(super) keys: Vec<Expr>,
}

impl Planner<'_> {
    /// Replaces the subqueries in an expression by the columns that stand for their subplans.
    pub(super) fn plan_subqueries(&mut self, expr: &mut Expr) -> Option<()> {
        let mut planned = Some(());
        expr.walk_mut(&mut |node| {
            if let NodeMut::Expr(expr) = node
                && matches!(expr.kind, ExprKind::Subquery(..))
                && planned.is_some()
            {
                planned = self.subplan(expr.take()).map(|subplan| self.replace(expr, subplan));
            }
            planned.is_some()
        });
        planned
    }

    /// Turns stable calls that read no column into subplans that are evaluated once. Policies call such functions for every row.
    ///
    /// If the query may change a setting, each row sees the setting's current value. As in PostgreSQL, that does not hold for a condition
    /// that is stable as a whole and reads no column.
    pub(super) fn plan_stable_calls(&mut self, condition: &mut Expr) {
        if self.survey.changes_settings && (has_column(condition) || condition.is_volatile()) {
            return;
        }
        condition.walk_mut(&mut |node| {
            if let NodeMut::Expr(expr) = node
                && let ExprKind::Call(call) = &expr.kind
                && (matches!(call.function, Function::User(_)) || expr.calls(Property::ReadsSetting))
                && !(has_column(expr) || expr.is_volatile() || is_anonymous(expr.ty))
            {
                let (plan, value) = (Plan::one_row(), expr.take());
                self.replace(expr, SubPlan { plan, fold: Fold::Only, value, reads: vec![], is_constant: true, is_volatile: false });
            }
            true
        });
    }

    fn replace(&mut self, expr: &mut Expr, subplan: SubPlan) {
        let id = self.new_id();
        self.subplans.insert(id, subplan);
        expr.kind = ExprKind::Column(id);
    }

    fn subplan(&mut self, expr: Expr) -> Option<SubPlan> {
        let (reads, is_volatile) = (self.outer_columns(&|visit| expr.walk(visit)), is_volatile(&|visit| expr.walk(visit)));
        let ExprKind::Subquery(mut query, kind) = expr.kind else { return None };
        let is_constant = reads.is_empty() && !matches!(&kind, SubqueryKind::Compared(_, test) if test.is_volatile());
        let (columns, mut operands) = (query.columns.clone(), vec![]);
        let ids: Vec<Id> = columns.iter().map(|column| column.id).collect();
        let keeps_rows =
            !is_constant && matches!(kind, SubqueryKind::Compared(..)) && self.outer_columns(&|visit| query.walk(visit)).is_empty();
        // EXISTS and comparisons become joins in DataFusion.
        let is_repeated =
            self.expects_credit && !matches!(kind, SubqueryKind::Exists | SubqueryKind::Compared(..)) && self.is_repeated(&query);
        let (fold, value) = match kind {
            SubqueryKind::Exists => {
                drop_targets(&mut query);
                query.limit.get_or_insert_with(|| Expr::integer(1, Type::INT8));
                (Fold::Quantified(Quantifier::Any), Expr::boolean(true))
            }
            SubqueryKind::Scalar => (Fold::Only, columns.first()?.expr()),
            SubqueryKind::Array => {
                let is_element = |ty: Type| ty.element(self.catalog).is_none() && !is_anonymous(ty) && !ty.is(Type::BPCHAR);
                (Fold::Array, columns.first().filter(|column| is_element(column.ty.base(self.catalog)))?.expr())
            }
            SubqueryKind::Row => {
                let fields = columns.iter().map(|column| (column.name.clone(), column.expr())).collect();
                (Fold::Only, Expr::new(ExprKind::Row(fields), expr.ty))
            }
            SubqueryKind::Compared(quantifier, mut test) => {
                self.plan_subqueries(&mut test)?;
                self.hoist_operands(&mut test, &ids, &mut operands);
                (quantifier.map_or(Fold::Only, Fold::Quantified), *test)
            }
        };
        let mut plan = self.query(*query, &ids, Goal::ALL).filter(|plan| self.is_small(plan, Goal::ALL))?;
        if is_repeated {
            plan = with_run_credit(plan);
        }
        if keeps_rows {
            plan = plan.then(Operator::Hash(vec![])).estimated(|estimate| (estimate.startup, estimate.cost) = (0.0, estimate.rows));
        }
        Some(SubPlan { plan: self.compute(Plan::one_row(), operands).join(plan, false), fold, value, reads, is_constant, is_volatile })
    }

    /// Hoists the operands of a subquery comparison that do not read the subquery's columns, so that they are computed once and not for
    /// each of its rows.
    fn hoist_operands(&mut self, test: &mut Expr, ids: &[Id], operands: &mut Vec<(Id, Expr)>) {
        test.walk_mut(&mut |node| {
            let NodeMut::Expr(expr) = node else { return false };
            let reads_rows = self.reads_any(expr, &|id| ids.contains(&id));
            if !reads_rows {
                self.hoist(expr, operands);
            }
            reads_rows
        });
    }

    /// Converts an IN or EXISTS condition to a semi-join, if only equalities tie its subquery to the outer columns. Either side can then
    /// drive the join.
    pub(super) fn semi_join(&mut self, condition: &Expr, is_outer: &dyn Fn(Id) -> bool) -> Option<SemiJoin> {
        let (query, conditions) = match &condition.kind {
            ExprKind::Subquery(query, SubqueryKind::Compared(Some(Quantifier::Any), test)) => {
                (query.clone(), conjuncts(Some((**test).clone())))
            }
            ExprKind::Subquery(query, SubqueryKind::Exists) if !is_volatile(&|visit| query.walk(visit)) => {
                self.decorrelated(query.clone(), is_outer)?
            }
            _ => return None,
        };
        let is_inner = |id: Id| query.columns.iter().any(|column| column.id == id);
        let key_of = |condition: &Expr| {
            let [left, right] = equality(condition).filter(|_| !condition.has_subquery() && !self.varies(condition))?;
            let is_apart = |[inner, outer]: &[&Expr; 2]| {
                !self.reads_any(inner, is_outer) && self.reads_any(outer, is_outer) && !self.reads_any(outer, &is_inner)
            };
            [[left, right], [right, left]].into_iter().find(is_apart).map(|[inner, _]| inner.clone())
        };
        let keys: Vec<Expr> = conditions.iter().map(key_of).collect::<Option<_>>()?;
        if keys.is_empty() || self.outer_columns(&|visit| query.walk(visit)).into_iter().any(is_outer) {
            return None;
        }
        let (id, columns) = (self.new_ids(1 + HiddenColumn::ALL.len())[0], query.columns.clone());
        let relation =
            Relation { id, name: String::new(), columns, row_type: Type::RECORD, is_lateral: false, source: Source::Subquery(query) };
        Some(SemiJoin { relation, conditions, keys })
    }

    /// Moves the correlated equalities out of the query of an EXISTS. Their inner columns become its result.
    fn decorrelated(&mut self, mut query: Box<Query>, is_outer: &dyn Fn(Id) -> bool) -> Option<(Box<Query>, Vec<Expr>)> {
        let is_plain = drop_targets(&mut query) && query.limit.is_none();
        let Body::Select(select) = &mut query.body else { return None };
        if !is_plain || select.grouping.is_some() || select.having.is_some() {
            return None;
        }
        let (mut correlated, own): (Vec<_>, Vec<_>) =
            conjuncts(select.filter.take()).into_iter().partition(|part| self.reads_any(part, is_outer));
        // The other conditions may then see rows of no outer row. After a side effect, DataFusion could not take over if one fails.
        if self.survey.has_effects && !own.iter().all(|condition| is_leakproof(condition, self.catalog)) {
            return None;
        }
        select.filter = Some(Expr::and(own));
        for condition in &mut correlated {
            let ExprKind::Operator(_, operands) = &mut condition.kind else { return None };
            let inner = operands.iter().position(|operand| operand.without_implicit_casts().as_column().is_some_and(|id| !is_outer(id)))?;
            if self.reads_any(operands.get(inner ^ 1)?, &|id| !is_outer(id)) {
                return None;
            }
            let column = Column { id: self.new_id(), name: String::new(), ty: operands[inner].ty, origin: None, collation: None };
            select.targets.push(std::mem::replace(&mut operands[inner], column.expr()));
            query.columns.push(column);
        }
        Some((query, correlated))
    }
}

/// Drops a query's targets, DISTINCT and ORDER BY if they do not affect whether it has a row. Returns whether no targets, order or offset
/// remain.
fn drop_targets(query: &mut Query) -> bool {
    crate::lower::query::survey::drop_targets(query);
    query.columns.is_empty() && query.offset.is_none() && query.order.is_empty()
}
