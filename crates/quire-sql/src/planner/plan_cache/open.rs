//! A plan with its literals left open: optimized once, it holds for any of them.
//!
//! DataFusion computes with literals while it plans. To find out which constant of the plan comes from which literal, the statement is
//! planned once more with other literals of the same kind. The plan is kept only if putting the original literals back gives the original
//! plan, both before and after optimization. The latter shows that the optimizer made no use of their values; otherwise a plan for any
//! values would be a worse one.

use std::collections::HashMap;
use std::slice;
use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, ExprSchema, Result, ScalarValue, plan_err};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, lit};
use datafusion::logical_expr_common::casts::try_cast_literal_to_type;
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::prelude::SessionContext;
use quire_binder::{Type, tree};
use quire_optimizer::open_constant;
use quire_types::SqlType;
use quire_values::{TimeContext, parse_text};
use quire_walk::{PlanWalk, Walk};

use crate::planner::plan_cache::literals::{self, Class, Literal};
use crate::planner::plan_cache::statement_key::PlanKey;

/// A plan with more is made for its own literals.
const LITERALS_MAX: usize = 64;

/// An optimized plan for any value of a statement's literals, or for its own.
pub(super) struct OpenPlan {
    pub(super) plan: LogicalPlan,
    /// What its placeholders stand for, by number. None in a plan for a statement's own literals.
    pub(super) constants: Vec<Constant>,
    items: Items,
}

/// What a plan with IN lists compares with by them and by equalities. The optimizer merges those of a column by the items that they have in common,
/// and takes one that is open for unlike any other: no two of these may be the same. Without a list there are none.
#[derive(Default)]
struct Items {
    /// Open constants, by number.
    open: Vec<usize>,
    /// Others, as values of the constants' types.
    others: Vec<ScalarValue>,
}

/// A statement's literals.
#[derive(Clone, Copy)]
struct Given<'a> {
    literals: &'a [Literal],
    /// Where the session is: so a moment's text is read. None of them is one that says `now`.
    time_context: &'a TimeContext<'a>,
}

/// A constant of a plan: what the planner makes of literals, which are placeholders in it.
#[derive(PartialEq)]
pub(super) struct Constant {
    expr: Expr,
    /// As a value of this type, of which it has to be one.
    data_type: DataType,
}

/// A statement with other literals of the same kinds, and these; `None` if its plan is not to be opened.
pub(super) fn stand_in(asked: &PlanKey) -> Option<(tree::Query, Vec<Literal>)> {
    if !(1..=LITERALS_MAX).contains(&asked.literals.len()) {
        return None;
    }
    let others = literals::stand_ins(&asked.literals)?;
    Some((literals::put(&asked.shape, &others), others))
}

/// Opens the plan that was made of a statement, `resolved` and then `optimized`, by that of its [`stand_in`]; `None` if it holds for the statement's
/// own literals only.
pub(super) fn opened(
    context: &SessionContext,
    asked: &PlanKey,
    (stand_in, others): (LogicalPlan, &[Literal]),
    resolved: &LogicalPlan,
    optimized: &LogicalPlan,
) -> Option<OpenPlan> {
    let time_context = TimeContext::new(&*asked.planning.time_zone, 0).styled(asked.planning.style);
    let given = Given { literals: &asked.literals, time_context: &time_context };
    let plan = with_literals_open(stand_in, others, given).ok()??;
    let own = |placeholder: &Placeholder| read_literal(placeholder, given);
    if plan.clone().transform_up_throughout(|node| with_values(node, &own)).ok()?.data != *resolved {
        return None;
    }
    let state = context.state();
    let config = state.config_options();
    let mut open = Constants { given, config, found: vec![] };
    let plan = open.in_plan(plan).ok()?;
    let constants = open.found;
    let items = Items::of(&plan, &constants, config).ok()?;
    let plan = state.optimizer().optimize(plan, &state, |_, _| {}).ok()?;
    let open = OpenPlan { plan, constants, items };
    let values = open.values(given.literals, config)?;
    let is_alike = open.plan.clone().transform_up_throughout(|node| filled(node, &values)).ok()?.data == *optimized;
    is_alike.then_some(open)
}

impl OpenPlan {
    /// A plan for a statement's own literals.
    pub(super) fn fixed(plan: LogicalPlan) -> OpenPlan {
        OpenPlan { plan, constants: vec![], items: Items::default() }
    }

    /// The values of its constants for a statement's literals; `None` if one of them is none of its type, or two of them would make another plan.
    pub(super) fn values(&self, literals: &[Literal], config: &Arc<ConfigOptions>) -> Option<Vec<Expr>> {
        let time_context = TimeContext::new(config.execution.time_zone.as_deref().unwrap_or("UTC"), 0);
        let given = Given { literals, time_context: &time_context };
        let values = self.constants.iter().map(|constant| constant.value(given, config)).collect::<Option<Vec<Expr>>>()?;
        self.items.are_unlike(&values).then_some(values)
    }
}

impl Items {
    fn of(plan: &LogicalPlan, constants: &[Constant], config: &Arc<ConfigOptions>) -> Result<Items> {
        let (mut has_list, mut items) = (false, Items::default());
        for_each_expr(plan, |expr| has_list |= matches!(expr, Expr::InList(_)))?;
        let mut add = |expr: &Expr| {
            if let Expr::Placeholder(placeholder) = expr {
                items.open.extend(number(placeholder).filter(|number| !items.open.contains(number)));
            } else if let Some(Expr::Literal(value, _)) =
                computed(expr, Given { literals: &[], time_context: &TimeContext::unknown() }, config)
            {
                items.others.extend(constants.iter().filter_map(|constant| value.cast_to(&constant.data_type).ok()));
            }
        };
        if has_list {
            for_each_expr(plan, |expr| match expr {
                Expr::InList(list) => list.list.iter().for_each(&mut add),
                Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq | Operator::NotEq, right }) => {
                    add(left);
                    add(right);
                }
                _ => {}
            })?;
        }
        Ok(items)
    }

    fn are_unlike(&self, values: &[Expr]) -> bool {
        self.open.iter().enumerate().all(|(at, number)| {
            let value = &values[*number];
            let is_other = matches!(value, Expr::Literal(value, _) if self.others.contains(value));
            !is_other && self.open[..at].iter().all(|before| values[*before] != *value)
        })
    }
}

fn for_each_expr(plan: &LogicalPlan, mut see: impl FnMut(&Expr)) -> Result<()> {
    let mut see = |expr: &Expr| {
        see(expr);
        Ok(TreeNodeRecursion::Continue)
    };
    plan.apply_throughout(|node| node.apply_own_expressions(|expr| expr.apply(&mut see)))?;
    Ok(())
}

/// A node of an optimized plan with values in the places of its placeholders.
pub(super) fn filled(node: LogicalPlan, values: &[Expr]) -> Result<Transformed<LogicalPlan>> {
    with_values(node, &|placeholder| values.get(number(placeholder)?).cloned())
}

fn with_values(node: LogicalPlan, value: &impl Fn(&Placeholder) -> Option<Expr>) -> Result<Transformed<LogicalPlan>> {
    node.map_own_expressions(|expr| with_values_in(expr, value))
}

fn with_values_in(expr: Expr, value: &impl Fn(&Placeholder) -> Option<Expr>) -> Result<Transformed<Expr>> {
    expr.transform_up(|expr| {
        let found = if let Expr::Placeholder(placeholder) = &expr { value(placeholder) } else { None };
        Ok(found.map_or_else(|| Transformed::no(expr), Transformed::yes))
    })
}

/// Which constant a placeholder stands for.
pub(super) fn number(placeholder: &Placeholder) -> Option<usize> {
    placeholder.id.strip_prefix('$')?.parse().ok()
}

fn read_literal(placeholder: &Placeholder, given: Given<'_>) -> Option<Expr> {
    read(given.literals.get(number(placeholder)?)?, placeholder.field.as_ref()?.data_type(), given.time_context).map(lit)
}

/// A literal as a value of an Arrow type, if that type holds it without loss.
fn read(literal: &Literal, data_type: &DataType, time_context: &TimeContext<'_>) -> Option<ScalarValue> {
    let text = match &literal.value {
        tree::Constant::Integer(number) => number.to_string(),
        tree::Constant::Text(text) => text.to_string(),
        _ => return None,
    };
    let ty = SqlType::of_arrow(data_type)?;
    let is_lossless = match (&literal.class, ty) {
        (Class::Text | Class::Pattern { .. } | Class::Uuid, ty) => ty == SqlType::Text,
        (Class::Whole, SqlType::Int2 | SqlType::Int4 | SqlType::Int8 | SqlType::Numeric { .. }) => true,
        (Class::Whole | Class::Fraction(_), SqlType::Float8 | SqlType::NUMERIC) => true,
        (Class::Whole | Class::Fraction(_), SqlType::Float4) => text.parse::<f32>().map(f64::from) == text.parse(),
        (Class::Fraction(_), SqlType::Numeric { scale, .. }) => text.split_once('.')?.1.len() <= scale as usize,
        (Class::Date | Class::Midnight, SqlType::Date) | (Class::Date | Class::Midnight | Class::Moment, SqlType::Timestamptz) => true,
        (Class::Date | Class::Midnight | Class::Moment, SqlType::Timestamp) => {
            literal.ty != Type::TIMESTAMPTZ || time_context.zone() == "UTC"
        }
        _ => false,
    };
    let value = is_lossless.then(|| ScalarValue::try_from_array(&parse_text(ty, &text, time_context).ok()?, 0).ok())?;
    value.filter(|value| !value.is_null() && value.data_type() == *data_type)
}

/// A resolved plan with placeholders for the constants that `others` have become; `None` if one of them has become nothing that could be found.
fn with_literals_open(plan: LogicalPlan, others: &[Literal], given: Given<'_>) -> Result<Option<LogicalPlan>> {
    let mut read_as: HashMap<DataType, Vec<Option<ScalarValue>>> = HashMap::new();
    let mut found = vec![false; others.len()];
    let mut open = |expr: Expr| {
        let Expr::Literal(value, _) = &expr else { return Ok(Transformed::no(expr)) };
        let data_type = value.data_type();
        let known = read_as
            .entry(data_type.clone())
            .or_insert_with(|| others.iter().map(|other| read(other, &data_type, given.time_context)).collect());
        let Some(number) = known.iter().position(|other| other.as_ref() == Some(value)) else { return Ok(Transformed::no(expr)) };
        let Some(own) = read(&given.literals[number], &data_type, given.time_context) else { return Ok(Transformed::no(expr)) };
        found[number] = true;
        open_constant(format!("${number}"), &own).map(Transformed::yes)
    };
    let plan = plan.transform_up_throughout(|node| node.map_own_expressions(|expr| expr.transform_up(&mut open)))?;
    Ok(found.iter().all(|found| *found).then_some(plan.data))
}

/// Puts a placeholder in the place of each constant that has open literals in it, as a whole: `CAST($1 AS numeric)`, `$1 + $2`.
struct Constants<'a> {
    given: Given<'a>,
    config: &'a Arc<ConfigOptions>,
    found: Vec<Constant>,
}

impl Constants<'_> {
    fn in_plan(&mut self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let plan = plan.transform_up_throughout(|node| {
            let schema = merge_schema(&node.inputs());
            node.map_own_expressions(|expr| expr.transform_down(|expr| self.in_expr(expr, &schema)))
        })?;
        Ok(plan.data)
    }

    fn in_expr(&mut self, mut expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
        use Operator as Op;
        if is_constant(&expr) {
            return Ok(Transformed::new(self.open(expr, None)?, true, TreeNodeRecursion::Jump));
        }
        let is_compared = match &mut expr {
            Expr::BinaryExpr(BinaryExpr { left, op: Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq, right }) => {
                self.compare(left, slice::from_mut(right.as_mut()), schema)?
                    || self.compare(right, slice::from_mut(left.as_mut()), schema)?
            }
            Expr::InList(list) => self.compare(&mut list.expr, &mut list.list, schema)?,
            _ => false,
        };
        Ok(Transformed::new(expr, is_compared, if is_compared { TreeNodeRecursion::Jump } else { TreeNodeRecursion::Continue }))
    }

    /// Compares a whole or decimal number, cast to a wider one, as it is: the optimizer does so where it is compared with literals only.
    fn compare(&mut self, column: &mut Expr, others: &mut [Expr], schema: &DFSchema) -> Result<bool> {
        let Expr::Cast(cast) = column else { return Ok(false) };
        let Expr::Column(own) = cast.expr.as_ref() else { return Ok(false) };
        let data_type = schema.field_from_column(own)?.data_type();
        let are_alike = match (data_type, cast.field.data_type()) {
            (DataType::Decimal128(..), DataType::Decimal128(..)) => true,
            (column, compared) => column.is_integer() && compared.is_integer(),
        };
        let are_known = others.iter().all(|other| matches!(other, Expr::Literal(..)) || is_constant(other));
        if !are_alike || !are_known || !others.iter().any(is_constant) {
            return Ok(false);
        }
        for other in others {
            *other = self.open(std::mem::take(other), Some(data_type))?;
        }
        *column = Expr::Column(own.clone());
        Ok(true)
    }

    /// The placeholder of a constant, as a value of a type or else of its own.
    fn open(&mut self, expr: Expr, data_type: Option<&DataType>) -> Result<Expr> {
        let Some(Expr::Literal(value, _)) = computed(&expr, self.given, self.config) else {
            return plan_err!("a constant of no known value");
        };
        let constant = Constant { expr, data_type: data_type.cloned().unwrap_or_else(|| value.data_type()) };
        let number = self.found.iter().position(|found| *found == constant).unwrap_or(self.found.len());
        if number == self.found.len() {
            self.found.push(constant);
        }
        open_constant(format!("${number}"), &value.cast_to(&self.found[number].data_type)?)
    }
}

/// Whether an expression is computed of open literals and nothing else that could change.
fn is_constant(expr: &Expr) -> bool {
    let is_plain = |expr: &Expr| {
        matches!(
            expr,
            Expr::Literal(..) | Expr::Placeholder(_) | Expr::Cast(_) | Expr::BinaryExpr(_) | Expr::Negative(_) | Expr::ScalarFunction(_)
        )
    };
    let has = |test: &dyn Fn(&Expr) -> bool| expr.exists(|expr| Ok(test(expr))).unwrap_or(false);
    has(&|expr| matches!(expr, Expr::Placeholder(_))) && !has(&|expr| !is_plain(expr))
}

/// The literal that an expression over literals comes to; `None` also if it fails, which running it as it is will report.
fn computed(expr: &Expr, given: Given<'_>, config: &Arc<ConfigOptions>) -> Option<Expr> {
    let filled = with_values_in(expr.clone(), &|placeholder| read_literal(placeholder, given)).ok()?.data;
    if let Expr::Literal(..) = filled {
        return Some(filled);
    }
    let context = SimplifyContext::builder().with_config_options(config.clone()).build();
    let value = ExprSimplifier::new(context).simplify(filled).ok()?;
    matches!(&value, Expr::Literal(value, _) if !value.is_null()).then_some(value)
}

impl Constant {
    fn value(&self, given: Given<'_>, config: &Arc<ConfigOptions>) -> Option<Expr> {
        let computed = computed(&self.expr, given, config)?;
        match &computed {
            Expr::Literal(value, _) if value.data_type() == self.data_type => Some(computed),
            Expr::Literal(value, _) => Some(lit(try_cast_literal_to_type(value, &self.data_type)?)),
            _ => None,
        }
    }
}
