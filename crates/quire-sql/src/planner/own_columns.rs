//! Columns for volatile values that a node would ask for twice, computed below it.
//!
//! What CASE, coalesce, AND and OR hold back stays held back: such a column has a value only for the rows that would have asked for it.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::{FieldMetadata, ScalarFunction};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{BinaryExpr, Case, Expr, ExprSchemable, Filter, LogicalPlan, LogicalPlanBuilder, Operator, Projection, lit};
use quire_optimizer::{once, varies};
use quire_walk::Walk;

use crate::planner::node_expressions::{expr_has_subquery, lasting_columns};

/// A node gets so many columns that are for some rows only: each repeats the conditions before it, and may be a step of its own. Further operands
/// stay where they are, held back and asked twice.
const CONDITIONAL_MAX: usize = 16;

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
                    *expr = name.restore(own.read(std::mem::take(expr))?);
                }
                own.rows()?.project(expr)?
            }
            LogicalPlan::Filter(Filter { predicate, input, .. }) if self.is_needed(&predicate) => {
                let (columns, mut own) = (columns_of(input.schema()), self.below(input));
                let predicate = own.read(predicate)?;
                own.rows()?.filter(predicate)?.project(columns)?
            }
            other => return Ok(Transformed::no(other)),
        };
        plan.build().map(Transformed::yes)
    }

    /// No columns yet, beside those of a node's input.
    pub(super) fn below(&self, input: Arc<LogicalPlan>) -> OwnColumns<'_> {
        OwnColumns { maker: self, input, values: vec![], spared: vec![], conditional: 0 }
    }
}

pub(super) fn columns_of(schema: &DFSchema) -> Vec<Expr> {
    lasting_columns(schema).map(Expr::Column).collect()
}

/// Those of one node.
pub(super) struct OwnColumns<'m> {
    maker: &'m Maker,
    input: Arc<LogicalPlan>,
    /// Each may read those before it, and has the conditions that spare a row of it.
    values: Vec<(Expr, Vec<Expr>)>,
    /// Those of the operand that is being read, in the order in which they are asked.
    spared: Vec<Expr>,
    /// How many values have some.
    conditional: usize,
}

impl OwnColumns<'_> {
    /// One more.
    pub(super) fn column(&mut self, value: Expr) -> Expr {
        self.conditional += usize::from(!self.spared.is_empty());
        self.values.push((value, self.spared.clone()));
        Expr::Column(self.name(self.values.len() - 1))
    }

    fn name(&self, number: usize) -> Column {
        Column::new_unqualified(format!("{}{number}", self.maker.name))
    }

    fn has_room(&self) -> bool {
        self.spared.is_empty() || self.conditional < CONDITIONAL_MAX
    }

    /// What follows is not for the rows that meet a condition. One with a subquery is not asked again.
    fn spare(&mut self, condition: Expr) {
        if !expr_has_subquery(&condition, &|_| true) {
            self.spared.push(condition);
        }
    }

    /// An operand that gives the same whenever it is asked.
    pub(super) fn settled(&mut self, operand: Expr) -> Result<Expr> {
        let operand = self.read(operand)?;
        Ok(if self.has_room() && varies(&operand) { self.column(operand) } else { operand })
    }

    /// The expression with columns for what it would ask for twice.
    fn read(&mut self, expr: Expr) -> Result<Expr> {
        if !self.has_room() || !self.maker.is_needed(&expr) {
            return Ok(expr);
        }
        let (around, asks_twice) = (self.spared.len(), !(self.maker.asked_twice)(&expr).is_empty());
        let read = match expr {
            Expr::ScalarFunction(ScalarFunction { func, mut args }) if func.name() == "coalesce" => {
                let count = args.len();
                for (at, arg) in args.iter_mut().enumerate() {
                    let given = std::mem::take(arg);
                    *arg = if at + 1 < count { self.settled(given)? } else { self.read(given)? };
                    self.spare(arg.clone().is_not_null());
                }
                Expr::ScalarFunction(ScalarFunction { func, args })
            }
            Expr::Case(case) => Expr::Case(self.case(case)?),
            Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::And | Operator::Or), right }) if self.maker.is_needed(&right) => {
                let left = self.settled(*left)?;
                self.spare(if op == Operator::And { left.clone().is_false() } else { left.clone() });
                Expr::BinaryExpr(BinaryExpr::new(Box::new(left), op, Box::new(self.read(*right)?)))
            }
            other => {
                other
                    .map_children(|operand| if asks_twice { self.settled(operand) } else { self.read(operand) }.map(Transformed::yes))?
                    .data
            }
        };
        self.spared.truncate(around);
        Ok(read)
    }

    fn case(&mut self, case: Case) -> Result<Case> {
        let operand = case.expr.map(|operand| self.settled(*operand).map(Box::new)).transpose()?;
        let mut branches = vec![];
        for (when, then) in case.when_then_expr {
            let when = Box::new(self.settled(*when)?);
            let is_chosen = match &operand {
                Some(_) => Expr::Case(Case::new(operand.clone(), vec![(when.clone(), Box::new(lit(true)))], None)),
                None => when.as_ref().clone(),
            };
            let before = self.spared.len();
            self.spare(is_chosen.clone().is_not_true());
            branches.push((when, Box::new(self.read(*then)?)));
            self.spared.truncate(before);
            self.spare(is_chosen);
        }
        let otherwise = case.else_expr.map(|otherwise| self.read(*otherwise).map(Box::new)).transpose()?;
        Ok(Case::new(operand, branches, otherwise))
    }

    /// The input's rows with these columns besides: in one step, and one more for each that reads another of its step.
    pub(super) fn rows(self) -> Result<LogicalPlanBuilder> {
        let (mut plan, mut step) = (self.input.as_ref().clone(), vec![]);
        for (number, (value, spared)) in self.values.iter().enumerate() {
            let read: HashSet<&Column> = spared.iter().chain([value]).flat_map(Expr::column_refs).collect();
            if step.iter().any(|(name, _)| read.contains(name)) {
                plan = self.with_step(plan, std::mem::take(&mut step))?;
            }
            let name = self.name(number);
            let computed =
                if spared.is_empty() { value.clone().alias(&name.name) } else { unless(spared, value, plan.schema(), &name.name)? };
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

/// A value under a name; NULL for the rows that meet one of the conditions.
fn unless(conditions: &[Expr], value: &Expr, schema: &DFSchema, name: &str) -> Result<Expr> {
    let (_, field) = value.to_field(schema)?;
    let null = Box::new(Expr::Literal(ScalarValue::try_from(field.data_type())?, None));
    let branches = conditions.iter().map(|condition| (Box::new(condition.clone()), null.clone())).collect();
    // A CASE forgets what is noted of its result's type.
    let noted = Some(FieldMetadata::from(field.as_ref())).filter(|noted| !noted.is_empty());
    Ok(Expr::Case(Case::new(None, branches, Some(Box::new(value.clone())))).alias_with_metadata(name, noted))
}
