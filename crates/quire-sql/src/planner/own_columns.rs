//! Columns for volatile values that a node would ask for twice, computed below it.
//!
//! What CASE, coalesce, AND and OR hold back stays held back: such a column has a value only for the rows that would have asked for it.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, Result};
use datafusion::logical_expr::expr::{FieldMetadata, ScalarFunction};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{BinaryExpr, Case, Expr, ExprSchemable, Filter, LogicalPlan, LogicalPlanBuilder, Operator, Projection, lit};
use quire_optimizer::{once, varies};
use quire_walk::Walk;

use crate::planner::node_expressions::{expr_has_subquery, lasting_columns};

/// Who makes such columns.
pub(super) struct Maker {
    /// What they are called, with a number.
    pub(super) name: &'static str,
    /// The operands that an expression asks for twice.
    pub(super) asked_twice: fn(&Expr) -> &[Expr],
    /// Whether they need [`once`] above them, because no later pass puts it there.
    pub(super) holds: bool,
}

impl Maker {
    /// Whether something in an expression asks twice for a volatile value.
    pub(super) fn is_needed(&self, expr: &Expr) -> bool {
        expr.exists(|expr| Ok((self.asked_twice)(expr).iter().any(varies))).unwrap_or(false)
    }

    /// A select list or a filter that reads columns for those; any other node as it is.
    pub(super) fn with_columns(&self, node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
        let plan = match node {
            LogicalPlan::Projection(Projection { mut expr, input, .. }) if expr.iter().any(|expr| self.is_needed(expr)) => {
                let (names, mut own) = (NamePreserver::new_for_projection(), self.below(input));
                for expr in &mut expr {
                    let name = names.save(expr);
                    *expr = name.restore(own.read(std::mem::take(expr), &None)?);
                }
                own.rows()?.project(expr)?
            }
            LogicalPlan::Filter(Filter { predicate, input, .. }) if self.is_needed(&predicate) => {
                let (columns, mut own) = (columns_of(input.schema()), self.below(input));
                let predicate = own.read(predicate, &None)?;
                own.rows()?.filter(predicate)?.project(columns)?
            }
            other => return Ok(Transformed::no(other)),
        };
        plan.build().map(Transformed::yes)
    }

    /// No columns yet, beside those of a node's input.
    pub(super) fn below(&self, input: Arc<LogicalPlan>) -> OwnColumns<'_> {
        OwnColumns { maker: self, input, values: vec![] }
    }
}

pub(super) fn columns_of(schema: &DFSchema) -> Vec<Expr> {
    lasting_columns(schema).map(Expr::Column).collect()
}

/// Which rows ask for a value; `None` for all.
pub(super) type Asking = Option<Expr>;

/// Those of them that meet a condition. One with a subquery is not asked again.
fn among(rows: &Asking, condition: Expr) -> Asking {
    if expr_has_subquery(&condition, &|_| true) { rows.clone() } else { Some(only_for(rows, condition)) }
}

/// NULL for other rows.
fn only_for(rows: &Asking, value: Expr) -> Expr {
    match rows {
        Some(rows) => Expr::Case(Case::new(None, vec![(Box::new(rows.clone()), Box::new(value))], None)),
        None => value,
    }
}

/// Those of one node.
pub(super) struct OwnColumns<'m> {
    maker: &'m Maker,
    input: Arc<LogicalPlan>,
    /// Each may read those before it, and is for so many rows.
    values: Vec<(Expr, Asking)>,
}

impl OwnColumns<'_> {
    /// One more, for all rows.
    pub(super) fn column(&mut self, value: Expr) -> Expr {
        self.column_for(value, &None)
    }

    fn column_for(&mut self, value: Expr, rows: &Asking) -> Expr {
        self.values.push((value, rows.clone()));
        Expr::Column(self.name(self.values.len() - 1))
    }

    fn name(&self, number: usize) -> Column {
        Column::new_unqualified(format!("{}{number}", self.maker.name))
    }

    /// An operand that gives the same whenever it is asked.
    pub(super) fn settled(&mut self, operand: Expr, rows: &Asking) -> Result<Expr> {
        let operand = self.read(operand, rows)?;
        Ok(if varies(&operand) { self.column_for(operand, rows) } else { operand })
    }

    /// The expression with columns for what it would ask for twice.
    fn read(&mut self, expr: Expr, rows: &Asking) -> Result<Expr> {
        if !self.maker.is_needed(&expr) {
            return Ok(expr);
        }
        Ok(match expr {
            Expr::ScalarFunction(ScalarFunction { func, mut args }) if func.name() == "coalesce" => {
                let (mut rows, count) = (rows.clone(), args.len());
                for (at, arg) in args.iter_mut().enumerate() {
                    let given = std::mem::take(arg);
                    *arg = if at + 1 < count { self.settled(given, &rows)? } else { self.read(given, &rows)? };
                    rows = among(&rows, arg.clone().is_null());
                }
                Expr::ScalarFunction(ScalarFunction { func, args })
            }
            Expr::Case(case) => Expr::Case(self.case(case, rows.clone())?),
            Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::And | Operator::Or), right }) if self.maker.is_needed(&right) => {
                let left = self.settled(*left, rows)?;
                let is_open = if op == Operator::And { left.clone().is_not_false() } else { left.clone().is_not_true() };
                let right = self.read(*right, &among(rows, is_open))?;
                Expr::BinaryExpr(BinaryExpr::new(Box::new(left), op, Box::new(right)))
            }
            other => {
                let asks_twice = !(self.maker.asked_twice)(&other).is_empty();
                let read = |operand| if asks_twice { self.settled(operand, rows) } else { self.read(operand, rows) }.map(Transformed::yes);
                other.map_children(read)?.data
            }
        })
    }

    fn case(&mut self, case: Case, mut rows: Asking) -> Result<Case> {
        let operand = case.expr.map(|operand| self.settled(*operand, &rows).map(Box::new)).transpose()?;
        let mut branches = vec![];
        for (when, then) in case.when_then_expr {
            let when = Box::new(self.settled(*when, &rows)?);
            let is_chosen = match &operand {
                Some(_) => Expr::Case(Case::new(operand.clone(), vec![(when.clone(), Box::new(lit(true)))], None)),
                None => when.as_ref().clone(),
            };
            branches.push((when, Box::new(self.read(*then, &among(&rows, is_chosen.clone()))?)));
            rows = among(&rows, is_chosen.is_not_true());
        }
        let otherwise = case.else_expr.map(|otherwise| self.read(*otherwise, &rows).map(Box::new)).transpose()?;
        Ok(Case::new(operand, branches, otherwise))
    }

    /// The input's rows with these columns besides: in one step, and one more for each that reads another of its step.
    pub(super) fn rows(self) -> Result<LogicalPlanBuilder> {
        let (mut plan, mut step) = (self.input.as_ref().clone(), vec![]);
        for (number, (value, rows)) in self.values.iter().enumerate() {
            let computed = only_for(rows, value.clone());
            let read: HashSet<&Column> = computed.column_refs();
            if step.iter().any(|(name, _)| read.contains(name)) {
                plan = self.with_step(plan, std::mem::take(&mut step))?;
            }
            let name = self.name(number);
            // A CASE forgets what is noted of its result's type.
            let noted = FieldMetadata::from(value.to_field(plan.schema())?.1.as_ref());
            let computed = computed.alias_with_metadata(name.name.as_str(), (!noted.is_empty()).then_some(noted));
            step.push((name, computed));
        }
        self.with_step(plan, step).map(LogicalPlanBuilder::from)
    }

    fn with_step(&self, plan: LogicalPlan, step: Vec<(Column, Expr)>) -> Result<LogicalPlan> {
        let (names, values): (Vec<Column>, Vec<Expr>) = step.into_iter().unzip();
        let columns = columns_of(plan.schema());
        let plan = LogicalPlanBuilder::from(plan).project(columns.into_iter().chain(values))?.build()?;
        Ok(if self.maker.holds { once(plan, names) } else { plan })
    }
}
