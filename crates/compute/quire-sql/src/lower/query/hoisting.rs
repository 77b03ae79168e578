//! Computes a value in a projection below the node that uses it: a volatile or large value that is used twice, or a subquery where
//! DataFusion allows none.
//!
//! CASE, `coalesce`, AND, OR and FILTER still guard such a value. It is NULL in the rows that would not have computed it.

use std::collections::HashSet;

use datafusion::common::Column;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{BinaryExpr, Case, Expr, LogicalPlan, Operator, lit};
use quire_binder::tree::{self, ExprKind};
use quire_operators::errors::datafusion_error;
use quire_optimizer::{expression_size, varies};
use quire_passes::correlation::{expr_has_subquery, plan_varies, subquery_of};
use quire_walk::Walk;

use super::nodes::List;
use crate::SqlError;
use crate::lower::{Lowering, Result, Value, too_many_copies};

/// The most values that [`Lowering::once`] moves into projections below one plan node, to compute them only once. Each repeats the
/// conditions before it, and may need its own projection.
const HOISTED_MAX: usize = 64;
/// The size in nodes up to which an expression is copied to each of its uses, however many, instead of being computed once in a projection.
const SMALL_SIZE_MAX: usize = 32;
/// The largest expression, in nodes, that is duplicated when it is used twice, instead of being computed once in a projection. The limit
/// keeps nested copies from multiplying.
const COPIED_SIZE_MAX: usize = 500;
/// The total size in nodes of all copies of one expression, beyond which it is computed once in a projection instead.
const COPIES_SIZE_MAX: usize = 20_000;
/// The total size in nodes of all copies of an expression that cannot be computed once in a projection, beyond which the statement fails.
const UNHOISTED_SIZE_MAX: usize = 200_000;
/// The deepest nesting of duplicated operands in a key or an aggregate's argument, where no operand can be moved into a projection below.
const NESTED_COPIES_MAX: usize = 3;

pub(super) struct HoistedValue {
    column: Column,
    value: Value,
    /// The conditions under which no use of a value that is precomputed in a projection is evaluated, in evaluation order; `None` until a
    /// use is found.
    skipped_if: Option<Vec<Expr>>,
}

impl Lowering<'_> {
    /// Prepares a value for being used several times: a volatile or large value is hoisted and computed once, where the context allows
    /// that.
    pub(crate) fn once(&mut self, value: Value) -> Result<Value> {
        self.shared(value, 2)
    }

    /// Prepares a value that the caller may use up to `uses` times. Like [`Lowering::once`], computes a volatile or large value once in a
    /// projection.
    pub(crate) fn shared(&mut self, value: Value, uses: usize) -> Result<Value> {
        let has_room = self.context.hoisted.as_ref().is_some_and(|hoisted| hoisted.len() < HOISTED_MAX);
        let is_volatile = || varies(&value.expr) || expr_has_subquery(&value.expr, &|query| plan_varies(&query.subquery).unwrap_or(true));
        let size = if uses > 1 { expression_size(&value.expr) } else { 0 };
        let copies_size = if size > SMALL_SIZE_MAX { size * uses } else { 0 };
        if has_room && (size > COPIED_SIZE_MAX || copies_size > COPIES_SIZE_MAX || is_volatile()) {
            return self.hoist(value);
        }
        if copies_size > UNHOISTED_SIZE_MAX { Err(too_many_copies("an expression")) } else { Ok(value) }
    }

    fn hoist(&mut self, value: Value) -> Result<Value> {
        let column = Column::new_unqualified(self.unique_name("operand"));
        let reference = self.reference(column.clone(), &value);
        let hoisted = self.context.hoisted.as_mut().ok_or_else(|| SqlError::internal("a value is hoisted outside a query"))?;
        hoisted.push(HoistedValue { column, value, skipped_if: None });
        Ok(reference)
    }

    /// Returns an aggregate call whose volatile operands and subqueries are moved into a projection below the aggregate. A sort key that
    /// repeats an argument shares the argument's values.
    pub(super) fn with_plain_operands(&mut self, call: &tree::Aggregate) -> Result<tree::Aggregate> {
        let mut plain = call.clone();
        let arguments = if has_direct_arguments(call) { 0 } else { call.call.args.len() };
        for operand in plain.filter.iter_mut().chain(&mut plain.call.args[..arguments]) {
            self.make_plain(operand)?;
        }
        for order in &mut plain.order {
            match call.call.args[..arguments].iter().position(|argument| argument.without_implicit_casts().is_same(&order.key)) {
                Some(at) if plain.call.args[at].ty.is(order.key.ty) => order.key = plain.call.args[at].clone(),
                _ => self.make_plain(&mut order.key)?,
            }
        }
        Ok(plain)
    }

    fn make_plain(&mut self, operand: &mut tree::Expr) -> Result<()> {
        if needs_projection(operand) {
            let value = self.expr(operand)?;
            let column = self.hoist(value)?;
            *operand = self.temporary(column);
        }
        Ok(())
    }

    /// Runs `lower` without moving any subexpression into a projection below the current plan node, for places where no projection can be
    /// added.
    pub(super) fn without_hoisting<T>(&mut self, lower: impl FnOnce(&mut Self) -> T) -> T {
        let hoisted = self.context.hoisted.take();
        let lowered = lower(self);
        self.context.hoisted = hoisted;
        lowered
    }

    pub(super) fn has_hoisted(&self) -> bool {
        self.context.hoisted.as_ref().is_some_and(|hoisted| !hoisted.is_empty())
    }

    /// Extends a node's input with projections that compute the values hoisted out of the node's expressions.
    pub(super) fn with_hoisted(&mut self, input: LogicalPlan, exprs: &mut [Expr]) -> Result<LogicalPlan> {
        if !self.has_hoisted() {
            return Ok(input);
        }
        let hoisted = self.context.hoisted.replace(vec![]).unwrap_or_default();
        let mut uses = UseFinder { hoisted, skipped_if: vec![], label: self.unique_name("condition") };
        uses.find_all(exprs).map_err(datafusion_error)?;
        computed(input, uses.hoisted)
    }
}

/// Whether an expression must be computed in a projection: it is volatile, has a subquery, or would be duplicated at too many levels.
pub(super) fn needs_projection(expr: &tree::Expr) -> bool {
    expr.is_volatile() || expr.has_subquery() || nests_copies(expr, NESTED_COPIES_MAX + 1)
}

/// Whether an expression has `levels` nested levels of operands that lowering may duplicate.
fn nests_copies(expr: &tree::Expr, levels: usize) -> bool {
    let Some(below) = levels.checked_sub(1) else { return true };
    expr.any(&mut |part| match &part.kind {
        ExprKind::Case(case) => case.operand.iter().any(|(_, operand)| nests_copies(operand, below)),
        ExprKind::Quantified(.., pair) | ExprKind::NullIf(_, pair) | ExprKind::Distinct(_, pair) => {
            pair.iter().any(|operand| nests_copies(operand, below))
        }
        ExprKind::RowComparison(pairs) => pairs.iter().flat_map(|(_, pair)| pair).any(|operand| nests_copies(operand, below)),
        _ => false,
    })
}

/// Whether a call has WITHIN GROUP, so that its arguments are computed once for a group.
fn has_direct_arguments(call: &tree::Aggregate) -> bool {
    use quire_binder::builtins::FunctionKind::{Hypothetical, OrderedSet};
    matches!(call.call.function, tree::Function::Builtin(signature) if matches!(signature.kind, OrderedSet | Hypothetical))
}

/// Adds projections above `plan` that compute the subexpressions hoisted out of a node, each after those that it reads. Unused ones are
/// skipped.
fn computed(mut plan: LogicalPlan, hoisted: Vec<HoistedValue>) -> Result<LogicalPlan> {
    let mut waiting = vec![];
    for HoistedValue { column, mut value, skipped_if } in hoisted {
        let Some(conditions) = skipped_if else { continue };
        if !conditions.is_empty() {
            let null = Box::new(Value::null(value.ty, value.field.clone())?.expr);
            let branches = conditions.into_iter().map(|condition| (Box::new(condition), null.clone())).collect();
            value.expr = Expr::Case(Case::new(None, branches, Some(Box::new(value.expr))));
        }
        waiting.push((column, value));
    }
    while !waiting.is_empty() {
        let missing: HashSet<Column> = waiting.iter().map(|(column, _)| column.clone()).collect();
        let mut list = List::keeping(plan);
        for (column, value) in waiting.extract_if(.., |(_, value)| !reads(&value.expr, &|column| missing.contains(column))) {
            list.push(value, &column.name);
        }
        assert!(waiting.len() < missing.len(), "a hoisted value reads only those that are evaluated before it");
        plan = LogicalPlan::Projection(list.build()?);
    }
    Ok(plan)
}

/// Returns the column if the expression is a column, or the outer columns that it reads if it is a subquery.
fn own_columns(expr: &Expr) -> impl Iterator<Item = &Column> {
    let outer = subquery_of(expr).into_iter().flat_map(|subquery| &subquery.outer_ref_columns);
    outer.filter_map(|outer| if let Expr::OuterReferenceColumn(_, column) = outer { Some(column) } else { None }).chain(expr.try_as_col())
}

fn reads(expr: &Expr, test: &dyn Fn(&Column) -> bool) -> bool {
    expr.exists(|part| Ok(own_columns(part).any(test))).unwrap_or(true)
}

/// A traversal of expressions that finds the conditions, as in CASE, under which they use the values that a projection below precomputes.
struct UseFinder {
    hoisted: Vec<HoistedValue>,
    /// The conditions under which the subexpression being visited is not evaluated.
    skipped_if: Vec<Expr>,
    label: String,
}

impl UseFinder {
    fn find_all(&mut self, exprs: &mut [Expr]) -> datafusion::common::Result<()> {
        let count = self.hoisted.len();
        exprs.iter_mut().try_for_each(|expr| self.find(expr))?;
        for at in (0..count).rev() {
            let Some(conditions) = self.hoisted[at].skipped_if.clone() else { continue };
            let mut value = std::mem::take(&mut self.hoisted[at].value.expr);
            self.skipped_if = conditions;
            self.find(&mut value)?;
            self.hoisted[at].value.expr = value;
        }
        Ok(())
    }

    fn has_use(&self, expr: &Expr) -> bool {
        reads(expr, &|column| self.hoisted.iter().any(|hoisted| hoisted.column == *column))
    }

    #[recursive::recursive]
    fn find(&mut self, expr: &mut Expr) -> datafusion::common::Result<()> {
        if !self.has_use(expr) {
            return Ok(());
        }
        own_columns(expr).for_each(|column| self.note(column));
        let around = self.skipped_if.len();
        match &mut *expr {
            Expr::Case(case) => self.find_in_case(case)?,
            Expr::ScalarFunction(call) if call.name() == "coalesce" => {
                for argument in &mut call.args {
                    self.find(argument)?;
                    self.skip_if(argument.clone().is_not_null());
                }
            }
            Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::And | Operator::Or), right }) if self.has_use(right) => {
                let left = self.settled(left)?;
                self.skip_if(if *op == Operator::And { left.is_false() } else { left });
                self.find(right)?;
            }
            other => self.find_in_operands(other)?,
        }
        self.skipped_if.truncate(around);
        Ok(())
    }

    fn find_in_operands(&mut self, expr: &mut Expr) -> datafusion::common::Result<()> {
        let filter = match &mut *expr {
            Expr::AggregateFunction(call) => call.params.filter.as_deref_mut(),
            Expr::WindowFunction(call) => call.params.filter.as_deref_mut(),
            _ => None,
        };
        if let Some(filter) = filter {
            let passes = self.settled(filter)?;
            self.skip_if(passes.is_not_true());
        }
        *expr = std::mem::take(expr).map_children(|mut operand| self.find(&mut operand).map(|()| Transformed::yes(operand)))?.data;
        Ok(())
    }

    fn find_in_case(&mut self, case: &mut Case) -> datafusion::common::Result<()> {
        case.expr.iter_mut().try_for_each(|operand| self.find(operand))?;
        for (when, then) in &mut case.when_then_expr {
            let is_chosen = match case.expr.as_deref().filter(|operand| **operand != lit(true)) {
                Some(operand) => self.find(when).map(|()| operand.clone().eq(when.as_ref().clone()))?,
                None => self.settled(when)?,
            };
            let before = self.skipped_if.len();
            self.skip_if(is_chosen.clone().is_not_true());
            self.find(then)?;
            self.skipped_if.truncate(before);
            self.skip_if(is_chosen);
        }
        case.else_expr.iter_mut().try_for_each(|otherwise| self.find(otherwise))
    }

    /// Returns a copy of a condition that always has the same value as the original. To ensure that, a volatile condition is computed once,
    /// in a projection below.
    fn settled(&mut self, condition: &mut Expr) -> datafusion::common::Result<Expr> {
        self.find(condition)?;
        if varies(condition) && self.hoisted.len() < 2 * HOISTED_MAX {
            let column = Column::new_unqualified(format!("{}#{}", self.label, self.hoisted.len()));
            let value = Value::boolean(std::mem::replace(condition, Expr::Column(column.clone())));
            self.hoisted.push(HoistedValue { column, value, skipped_if: Some(self.skipped_if.clone()) });
        }
        Ok(condition.clone())
    }

    /// Records that the following subexpressions are skipped if `condition` holds. A condition that cannot be evaluated twice is ignored.
    fn skip_if(&mut self, condition: Expr) {
        if !varies(&condition) && !expr_has_subquery(&condition, &|_| true) {
            self.skipped_if.push(condition);
        }
    }

    fn note(&mut self, column: &Column) {
        if let Some(hoisted) = self.hoisted.iter_mut().find(|hoisted| hoisted.column == *column) {
            let common = hoisted.skipped_if.get_or_insert_with(|| self.skipped_if.clone());
            common.truncate(common.iter().zip(&self.skipped_if).take_while(|(one, other)| one == other).count());
        }
    }
}
