//! Builds generic plans, whose literals are left open: optimized once, such a plan is valid for any values.
//!
//! DataFusion computes with literals while it plans. To find out which constant of the plan comes from which literal, the statement is
//! planned once more with other literals of the same class. The plan is cached only if putting the original literals back gives the
//! original plan, both before and after optimization. The latter shows that the optimizer made no use of their values; otherwise a generic
//! plan would be a worse one.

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

/// The maximum number of literals in a generic plan. A statement with more is planned for its own values.
const LITERALS_MAX: usize = 64;

/// An optimized plan that is either generic, with placeholders for a statement's literals, or specific to their values.
pub(super) struct OpenPlan {
    pub(super) plan: LogicalPlan,
    /// The constants that the plan's placeholders stand for, by placeholder number. Empty if the plan is not generic.
    pub(super) constants: Vec<Constant>,
    items: ComparedValues,
}

/// The values that a plan compares with in IN lists and equalities; empty if the plan has no IN list. The optimizer merges a column's lists
/// by their common items, and assumes that a placeholder differs from every other item, so no two of these values may be equal.
#[derive(Default)]
struct ComparedValues {
    /// The numbers of a generic plan's placeholders that occur in IN lists and equalities.
    open: Vec<usize>,
    /// The fixed values in a generic plan's IN lists and equalities, cast to the types of the plan's placeholders.
    others: Vec<ScalarValue>,
}

/// A statement's literals, with the time context needed to parse them.
#[derive(Clone, Copy)]
struct QueryLiterals<'a> {
    literals: &'a [Literal],
    /// The session's time zone, for parsing timestamp literals. No literal is relative to the clock, as `now` would be.
    time_context: &'a TimeContext<'a>,
}

/// The definition of a placeholder in a generic plan: a constant expression over the statement's literals, which appear in it as
/// parameters.
#[derive(PartialEq)]
pub(super) struct Constant {
    expr: Expr,
    /// The type that the constant's value is converted to. The value must be representable in this type.
    data_type: DataType,
}

/// Returns a copy of the statement with dummy literals, and those literals. Returns `None` if the statement cannot have a generic plan.
pub(super) fn stand_in(asked: &PlanKey) -> Option<(tree::Query, Vec<Literal>)> {
    if !(1..=LITERALS_MAX).contains(&asked.literals.len()) {
        return None;
    }
    let others = literals::stand_ins(&asked.literals)?;
    Some((literals::put(&asked.shape, &others), others))
}

/// Builds a generic plan from the plan of the statement with dummy literals ([`stand_in`]), and checks it against the statement's own plan
/// before (`resolved`) and after (`optimized`) optimization. Returns `None` if no generic plan is valid.
pub(super) fn opened(
    context: &SessionContext,
    asked: &PlanKey,
    (stand_in, others): (LogicalPlan, &[Literal]),
    resolved: &LogicalPlan,
    optimized: &LogicalPlan,
) -> Option<OpenPlan> {
    let time_context = TimeContext::new(&*asked.planning.time_zone, 0).styled(asked.planning.style);
    let given = QueryLiterals { literals: &asked.literals, time_context: &time_context };
    let plan = with_literals_open(stand_in, others, given).ok()??;
    let own = |placeholder: &Placeholder| read_literal(placeholder, given);
    if plan.clone().transform_up_throughout(|node| with_values(node, &own)).ok()?.data != *resolved {
        return None;
    }
    let state = context.state();
    let config = state.config_options();
    let mut open = ConstantRewriter { given, config, found: vec![] };
    let plan = open.in_plan(plan).ok()?;
    let constants = open.found;
    let items = ComparedValues::of(&plan, &constants, config).ok()?;
    let plan = state.optimizer().optimize(plan, &state, |_, _| {}).ok()?;
    let open = OpenPlan { plan, constants, items };
    let values = open.values(given.literals, config)?;
    let is_alike = open.plan.clone().transform_up_throughout(|node| filled(node, &values)).ok()?.data == *optimized;
    is_alike.then_some(open)
}

impl OpenPlan {
    /// Wraps a plan that is valid only for a statement's own literals.
    pub(super) fn fixed(plan: LogicalPlan) -> OpenPlan {
        OpenPlan { plan, constants: vec![], items: ComparedValues::default() }
    }

    /// Computes the values of a generic plan's placeholders from a statement's literals. Returns `None` if a value does not fit its type,
    /// or if two equal values would need another plan.
    pub(super) fn values(&self, literals: &[Literal], config: &Arc<ConfigOptions>) -> Option<Vec<Expr>> {
        let time_context = TimeContext::new(config.execution.time_zone.as_deref().unwrap_or("UTC"), 0);
        let given = QueryLiterals { literals, time_context: &time_context };
        let values = self.constants.iter().map(|constant| constant.value(given, config)).collect::<Option<Vec<Expr>>>()?;
        self.items.are_unlike(&values).then_some(values)
    }
}

impl ComparedValues {
    fn of(plan: &LogicalPlan, constants: &[Constant], config: &Arc<ConfigOptions>) -> Result<ComparedValues> {
        let (mut has_list, mut items) = (false, ComparedValues::default());
        for_each_expr(plan, |expr| has_list |= matches!(expr, Expr::InList(_)))?;
        let mut add = |expr: &Expr| {
            if let Expr::Placeholder(placeholder) = expr {
                items.open.extend(number(placeholder).filter(|number| !items.open.contains(number)));
            } else if let Some(Expr::Literal(value, _)) =
                computed(expr, QueryLiterals { literals: &[], time_context: &TimeContext::unknown() }, config)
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

/// Replaces the placeholders in a node of an optimized plan with `values`.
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

/// Returns the number `n` of a generic plan's placeholder `$n`, which identifies the constant that it stands for.
pub(super) fn number(placeholder: &Placeholder) -> Option<usize> {
    placeholder.id.strip_prefix('$')?.parse().ok()
}

fn read_literal(placeholder: &Placeholder, given: QueryLiterals<'_>) -> Option<Expr> {
    read(given.literals.get(number(placeholder)?)?, placeholder.field.as_ref()?.data_type(), given.time_context).map(lit)
}

/// Converts a literal to a value of an Arrow type, if that type holds it without loss.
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

/// Replaces the dummy literals `others` in an unoptimized plan with placeholders. Returns `None` if any of them is not found in the plan.
fn with_literals_open(plan: LogicalPlan, others: &[Literal], given: QueryLiterals<'_>) -> Result<Option<LogicalPlan>> {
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

/// A rewriter that replaces each whole constant expression over a statement's parameterized literals, such as `CAST($1 AS numeric)` or
/// `$1 + $2`, with a placeholder.
struct ConstantRewriter<'a> {
    given: QueryLiterals<'a>,
    config: &'a Arc<ConfigOptions>,
    found: Vec<Constant>,
}

impl ConstantRewriter<'_> {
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

    /// Removes the widening cast from an integer or decimal column that is compared with constants, as the optimizer does for literals.
    /// Returns whether it did.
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

    /// Registers a constant expression and returns its placeholder, of type `data_type` or else of the expression's own type.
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

/// Whether an expression is computed from a statement's parameterized literals, and from nothing else that could change.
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

/// Evaluates an expression over literals to a literal. Returns `None` if evaluation fails; running the original expression will report the
/// error.
fn computed(expr: &Expr, given: QueryLiterals<'_>, config: &Arc<ConfigOptions>) -> Option<Expr> {
    let filled = with_values_in(expr.clone(), &|placeholder| read_literal(placeholder, given)).ok()?.data;
    if let Expr::Literal(..) = filled {
        return Some(filled);
    }
    let context = SimplifyContext::builder().with_config_options(config.clone()).build();
    let value = ExprSimplifier::new(context).simplify(filled).ok()?;
    matches!(&value, Expr::Literal(value, _) if !value.is_null()).then_some(value)
}

impl Constant {
    fn value(&self, given: QueryLiterals<'_>, config: &Arc<ConfigOptions>) -> Option<Expr> {
        let computed = computed(&self.expr, given, config)?;
        match &computed {
            Expr::Literal(value, _) if value.data_type() == self.data_type => Some(computed),
            Expr::Literal(value, _) => Some(lit(try_cast_literal_to_type(value, &self.data_type)?)),
            _ => None,
        }
    }
}
