//! CASE, `coalesce`, `greatest`, `least` and `nullif`.

use arrow::datatypes::DataType;
use datafusion::functions::core::{greatest, least};
use datafusion::logical_expr::{BinaryExpr, Case, Expr, Operator};
use quire_binder::tree::{self, Choice};
use quire_binder::{Result, Type, builtins};
use quire_functions::functions::{WITH_SCALE, coalesce_as_case, operator_call};
use quire_operators::errors::datafusion_error;
use quire_optimizer::{expression_size, is_deep_choice, sealed};
use quire_types::KeyKind;
use quire_walk::Walk;

use super::comparisons::comparison_of;
use crate::lower::Lowering;
use crate::lower::numeric::ScaledNumerics;
use crate::lower::value::{Value, is_repeatable, pinned};

/// The largest operand of `coalesce`, in expression nodes, for which the call may be rewritten as a CASE, which duplicates the operand.
const DOUBLED_SIZE_MAX: usize = 32;
/// The largest total size of the conditions or operands that a CASE or similar expression over numerics repeats to compute its result's
/// scale.
const SCALED_SIZE_MAX: usize = 1000;

impl Lowering<'_> {
    pub(super) fn case(&mut self, case: &tree::Case, ty: Type) -> Result<Value> {
        let mut has_operand = false;
        if let Some((id, operand)) = &case.operand {
            let operand = self.expr(operand)?;
            let operand = self.shared(operand, case.branches.len())?;
            // DataFusion's lookup of constants panics on bytes of a fixed length.
            has_operand = !operand.data_type().is_nested() && !matches!(operand.data_type(), DataType::FixedSizeBinary(_));
            self.define(*id, operand);
        }
        let (mut conditions, mut results) = (vec![], vec![]);
        for [condition, result] in &case.branches {
            conditions.push(self.condition(condition)?);
            results.push(self.expr(result)?);
        }
        results.push(self.expr(&case.otherwise)?);
        match has_operand.then(|| with_one_operand(&conditions)).flatten() {
            Some((operand, values)) => self.chosen(Some(operand), values, results, ty),
            None => self.chosen(None, conditions, results, ty),
        }
    }

    /// Builds a CASE from lowered conditions and results. The last result, which has no condition, is the ELSE.
    fn chosen(&self, operand: Option<Expr>, conditions: Vec<Expr>, results: Vec<Value>, ty: Type) -> Result<Value> {
        if let Some(scaled) = ScaledNumerics::of(&results, ty).filter(|_| can_choose_scale(operand.iter().chain(&conditions))) {
            let scale = case_of(operand.clone(), conditions.clone(), scaled.scales.clone(), &DataType::Int32)?;
            return Ok(scaled.chosen(case_of(operand, conditions, scaled.decimals.clone(), &scaled.data_type)?, scale));
        }
        let results = self.unify(results, ty)?;
        let field = results[0].field.clone();
        let results = results.into_iter().map(|result| result.expr).collect();
        Ok(Value::new(case_of(operand, conditions, results, field.data_type())?, ty, field))
    }

    pub(super) fn choice(&mut self, choice: Choice, arguments: &[tree::Expr], ty: Type) -> Result<Value> {
        let mut values = vec![];
        for (at, argument) in arguments.iter().enumerate() {
            let value = self.expr(argument)?;
            // A value that is hoisted out of a later operand is guarded by this one.
            values.push(if choice == Choice::Coalesce && at + 1 < arguments.len() { self.shared(value, 1)? } else { value });
        }
        let call = |arguments: Vec<Expr>| match choice {
            Choice::Coalesce => coalesce_of(arguments),
            Choice::Greatest => greatest().call(arguments),
            Choice::Least => least().call(arguments),
        };
        if let Some(scaled) = ScaledNumerics::of(&values, ty).filter(|scaled| values.len() > 1 && can_choose_scale(&scaled.decimals)) {
            let (decimal, before_last) = (call(scaled.decimals.clone()), scaled.decimals[..values.len() - 1].to_vec());
            let (operand, conditions) = match choice {
                Choice::Coalesce => (None, before_last.into_iter().map(Expr::is_not_null).collect()),
                _ => (Some(decimal.clone()), before_last),
            };
            let scale = case_of(operand, conditions, scaled.scales.clone(), &DataType::Int32)?;
            return Ok(scaled.chosen(decimal, scale));
        }
        let values = self.unify(values, ty)?;
        let field = values[0].field.clone();
        if choice == Choice::Coalesce || field.data_type().is_primitive() && self.key(&values[0], KeyKind::Order)?.is_none() {
            return Ok(Value::new(call(values.into_iter().map(|value| value.expr).collect()), ty, field));
        }
        Ok(pinned(if choice == Choice::Greatest { "quire_greatest" } else { "quire_least" }, values, ty, field))
    }

    pub(super) fn null_if(&mut self, equals: &'static builtins::Operator, pair: &[tree::Expr; 2], ty: Type) -> Result<Value> {
        let [value, other] = self.pair(pair)?;
        let value = self.unify(vec![value], ty)?.remove(0);
        if comparison_of(equals).is_some() {
            let [own, other] = self.in_one_type(Operator::Eq, value.clone(), other.clone())?;
            if own.data_type() == value.data_type() {
                return Ok(pinned("quire_nullif", vec![own, other], ty, value.field));
            }
        }
        let value = self.once(value)?;
        let is_equal = self.operator(equals, vec![value.clone(), other], Type::BOOL)?.expr;
        self.chosen(None, vec![is_equal], vec![Value::null(ty, value.field.clone())?, value], ty)
    }
}

/// Returns the common left side and the right sides if all conditions are equalities on one operand. DataFusion evaluates such an operand
/// once, and looks up constants.
fn with_one_operand(conditions: &[Expr]) -> Option<(Expr, Vec<Expr>)> {
    let Expr::BinaryExpr(BinaryExpr { left: operand, .. }) = conditions.first()? else { return None };
    let value = |condition: &Expr| match condition {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) if left == operand => Some(right.as_ref().clone()),
        _ => None,
    };
    Some((operand.as_ref().clone(), conditions.iter().map(value).collect::<Option<_>>()?))
}

/// Whether expressions may be duplicated to compute a numeric result's scale: they must be repeatable and small. None may itself compute
/// such a scale, since it would contain duplicates already.
fn can_choose_scale<'e>(repeated: impl IntoIterator<Item = &'e Expr>) -> bool {
    let is_scaled = |part: &Expr| matches!(part, Expr::ScalarFunction(call) if call.name() == WITH_SCALE);
    let is_plain = |expr: &Expr| is_repeatable(expr) && !expr.exists(|part| Ok(is_scaled(part))).unwrap_or(true);
    let sizes = repeated.into_iter().map(|expr| is_plain(expr).then(|| expression_size(expr)));
    sizes.sum::<Option<usize>>().is_some_and(|size| size <= SCALED_SIZE_MAX)
}

/// Builds `coalesce`: as a CASE for the optimizer if duplicating the operands is cheap, otherwise as a call that evaluates each operand at
/// most once.
pub(super) fn coalesce_of(operands: Vec<Expr>) -> Expr {
    let is_cheap = |operand: &Expr| is_repeatable(operand) && expression_size(operand) <= DOUBLED_SIZE_MAX;
    let may_copy = operands.iter().rev().skip(1).all(is_cheap);
    let call = operator_call("coalesce", operands);
    match (may_copy && !is_deep_choice(&call), call) {
        (true, Expr::ScalarFunction(call)) => coalesce_as_case(call.args),
        (_, call) => call,
    }
}

/// Builds a CASE expression whose last result is the ELSE. `data_type` is the type of the results.
fn case_of(operand: Option<Expr>, conditions: Vec<Expr>, mut results: Vec<Expr>, data_type: &DataType) -> Result<Expr> {
    let otherwise = results.pop().filter(|otherwise| !otherwise.as_literal().is_some_and(|literal| literal.is_null()));
    let branches = conditions.into_iter().map(Box::new).zip(results.into_iter().map(Box::new)).collect();
    let case = Expr::Case(Case::new(operand.map(Box::new), branches, otherwise.map(Box::new)));
    match (is_deep_choice(&case), case) {
        (true, Expr::Case(case)) => sealed(case, data_type).map_err(datafusion_error),
        (_, case) => Ok(case),
    }
}
