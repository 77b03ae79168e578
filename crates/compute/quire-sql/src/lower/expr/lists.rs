//! IN lists, lists of rows, and ANY and ALL over arrays.

use std::collections::HashSet;

use arrow::array::Array;
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::utils::split_binary;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, binary_expr, lit};
use quire_binder::tree::{self, ExprKind, Quantifier};
use quire_binder::{Result, SqlError, Type, builtins};
use quire_functions::functions::{ELEMENT_KEYS, SET_COLUMNS_MAX, among_rows, element_field, operator_call};
use quire_operators::errors::datafusion_error;
use quire_values::Shape;
use quire_values::keys::has_equal_variants;

use super::chained;
use super::comparisons::{comparison_of, key_kind};
use super::representations::list_field;
use crate::lower::Lowering;
use crate::lower::numeric::without_scale;
use crate::lower::value::{Value, is_constant, is_repeatable, pinned};

/// The most items of an IN list that stay separate expressions, by which scans prune. A longer list becomes one array, because each
/// optimizer pass takes time for every item.
const LISTED_MAX: usize = 1024;
/// The fewest rows of a row-valued IN list that become a set lookup. Fewer rows are compared one by one.
const SET_ROWS_MIN: usize = 17;

impl Lowering<'_> {
    /// Lowers `x op ANY (array)` or `x op ALL (array)`.
    pub(super) fn over_array(
        &mut self,
        operator: &'static builtins::Operator,
        quantifier: Quantifier,
        [value, array]: &[tree::Expr; 2],
    ) -> Result<Expr> {
        let written = array.without_implicit_casts();
        // Constants become one list. Each other item is compared with a copy of the value.
        let is_computed = |item: &&tree::Expr| item.without_implicit_casts().as_constant().is_none();
        let copies = if let ExprKind::Array(items) = &written.kind { items.iter().filter(is_computed).count() } else { 0 };
        let value = self.expr(value)?;
        let (value, comparison) = (self.shared(value, 2 + copies.min(LISTED_MAX))?, comparison_of(operator));
        let is_pattern =
            matches!(operator.name.trim_matches(['!', '*']), "~" | "~~") && operator.operands[0].category(&self.catalog) == b'S';
        let has_kernel = comparison.is_some() || is_pattern;
        if let ExprKind::Array(items) = &written.kind
            && let Some(element) = array.ty.element(&self.catalog)
            && items.iter().all(|item| !item.ty.is(written.ty))
            && (!has_kernel || items.len() <= LISTED_MAX && is_repeatable(&value.expr))
        {
            let items = self.exprs(items)?.into_iter().map(|item| self.convert(item, element)).collect::<Result<_>>()?;
            return self.over_items(operator, quantifier, &value, items);
        }
        if !has_kernel {
            let Some(items) = self.constant_items(operator, array)? else { return Ok(lit(ScalarValue::Boolean(None))) };
            return self.over_items(operator, quantifier, &value, items);
        }
        let array = self.expr(array)?;
        let [value, array] = match comparison {
            Some(op) => self.keys_with_array(op, without_scale(value), array)?,
            None => [self.padded(value)?, array],
        };
        let ignores_case = is_pattern && operator.operands[0] == Type::CITEXT && !operator.name.ends_with('*');
        let symbol = if is_pattern { operator.name } else { operator.name.trim_matches('~') };
        let name = Value::text(format!("{symbol}{}", if ignores_case { "*" } else { "" }));
        Ok(operator_call(if quantifier == Quantifier::Any { "quire_any" } else { "quire_all" }, vec![name.expr, value.expr, array.expr]))
    }

    /// Returns the elements of a constant array; `None` if the array is NULL. Fails if the array is not constant.
    fn constant_items(&mut self, operator: &builtins::Operator, array: &tree::Expr) -> Result<Option<Vec<Value>>> {
        let (Some(ScalarValue::List(list)), Some(ty)) = (self.evaluate(array)?, array.ty.element(&self.catalog)) else {
            return Err(SqlError::unsupported(format!("{} with ANY or ALL of a computed array", operator.name)));
        };
        let (_, items) = Shape::split(&list.value(0));
        let item = |at: usize| self.value(lit(ScalarValue::try_from_array(&items, at).map_err(datafusion_error)?), ty);
        list.is_valid(0).then(|| (0..items.len()).map(item).collect()).transpose()
    }

    /// Lowers ANY or ALL over explicit items. The constants of IN and NOT IN become one list; DataFusion's rules for lists are wrong for
    /// other items, and for a NULL in NOT IN.
    fn over_items(
        &mut self,
        operator: &'static builtins::Operator,
        quantifier: Quantifier,
        value: &Value,
        items: Vec<Value>,
    ) -> Result<Expr> {
        let is_all = quantifier == Quantifier::All;
        let (listed_op, connective) = if is_all { (Operator::NotEq, Operator::And) } else { (Operator::Eq, Operator::Or) };
        let (mut subject, mut listed, mut terms) = (None::<Expr>, vec![], vec![]);
        for item in items {
            let is_plain = !item.data_type().is_nested() && is_constant(&item.expr) && !(is_all && item.is_null());
            if !is_plain || comparison_of(operator) != Some(listed_op) {
                terms.push(self.operator(operator, vec![value.clone(), item], Type::BOOL)?.expr);
                continue;
            }
            let [left, right] = self.comparable(value.clone(), item)?;
            match *subject.get_or_insert_with(|| left.clone()) == left {
                true => listed.push(right),
                false => terms.push(binary_expr(left, listed_op, right)),
            }
        }
        Ok(chained(subject.map(|subject| subject.in_list(listed, is_all)).into_iter().chain(terms).collect(), connective))
    }

    /// Converts a value and an array to keys that the ANY and ALL kernels can compare. The kernels themselves handle integers of different
    /// widths, both zeros of a float, and scales.
    fn keys_with_array(&self, op: Operator, value: Value, array: Value) -> Result<[Value; 2]> {
        let element = element_field(&array.field).ok_or_else(|| SqlError::internal("ANY or ALL has no array"))?;
        let (one, other) = (value.data_type().clone(), element.data_type());
        let [value, array] = match (&one, other) {
            _ if one == *other || one.is_integer() || one.is_floating() => [value, array],
            (DataType::Decimal128(..), _) | (DataType::Date32, DataType::Timestamp(_, None)) => {
                [value, self.bound(op, array, DataType::new_list(one, true))]
            }
            (_, DataType::Timestamp(_, Some(_))) => [self.convert(value, Type::TIMESTAMPTZ)?, array],
            (DataType::Timestamp(..), _) => [value, array],
            _ => {
                let field = self.merged(&value.field, &element)?;
                [self.represent(value, &field)?, self.represent(array, &list_field(&field))?]
            }
        };
        let (value, array) = (self.trimmed(value)?, self.trimmed(array)?);
        let Some(key) = self.shared_key(&value, key_kind(op))?.filter(|_| !has_equal_variants(value.data_type())) else {
            return Ok([value, array]);
        };
        let keys = pinned(ELEMENT_KEYS, vec![array], key.ty, list_field(&key.field));
        Ok([key, keys])
    }
}

/// Rewrites `a = 1 AND b = 2 OR a = 3 AND b = 4 OR …`, the bound form of a row-valued IN list, or its negation as one set lookup.
pub(super) fn as_row_set(terms: &[Expr], op: Operator) -> Result<Option<Expr>> {
    let Some((columns, rows)) = listed_rows(terms, op) else { return Ok(None) };
    // Scans prune by a list for each column. The longest list comes first.
    let list = |(at, column): (usize, &Expr)| {
        let mut seen = HashSet::new();
        (column.clone(), rows.iter().map(|row| &row[at]).filter(|value| seen.insert(*value)).cloned().map(lit).collect::<Vec<_>>())
    };
    let is_prunable = op == Operator::Or && !rows.iter().flatten().any(ScalarValue::is_null);
    let mut lists: Vec<_> = columns.iter().enumerate().filter(|_| is_prunable).map(list).collect();
    lists.sort_by_key(|(_, values)| std::cmp::Reverse(values.len()));
    let mut parts: Vec<Expr> = lists.into_iter().map(|(column, values)| column.in_list(values, false)).collect();
    if parts.len() != 1 {
        parts.push(among_rows(columns, &rows).map_err(datafusion_error)?);
    }
    let is_among = chained(parts, Operator::And);
    Ok(Some(if op == Operator::Or { is_among } else { !is_among }))
}

fn listed_rows(terms: &[Expr], op: Operator) -> Option<(Vec<Expr>, Vec<Vec<ScalarValue>>)> {
    let first = compared_columns(terms.first().filter(|_| terms.len() >= SET_ROWS_MIN)?, op)?;
    let columns: Vec<&Expr> = first.iter().map(|(column, _)| *column).collect();
    if columns.len() > SET_COLUMNS_MAX || columns.iter().collect::<HashSet<_>>().len() < columns.len() {
        return None;
    }
    let row = |term: &Expr| -> Option<Vec<ScalarValue>> {
        let pairs = compared_columns(term, op).filter(|pairs| pairs.len() == columns.len())?;
        columns.iter().map(|column| pairs.iter().find(|(other, _)| other == column).map(|(_, value)| (*value).clone())).collect()
    };
    let rows = terms.iter().map(row).collect::<Option<_>>()?;
    Some((columns.into_iter().cloned().collect(), rows))
}

/// Returns the columns and literals of `a = 1 AND b = 2` within an OR, or of `a <> 1 OR b <> 2` within an AND.
fn compared_columns(term: &Expr, within: Operator) -> Option<Vec<(&Expr, &ScalarValue)>> {
    let (connective, comparison) = if within == Operator::Or { (Operator::And, Operator::Eq) } else { (Operator::Or, Operator::NotEq) };
    let pairs = split_binary(term, connective).into_iter().map(|part| {
        let Expr::BinaryExpr(BinaryExpr { left, op, right }) = part else { return None };
        match (left.as_ref(), right.as_ref()) {
            (column @ Expr::Column(_), Expr::Literal(value, _)) | (Expr::Literal(value, _), column @ Expr::Column(_)) => {
                (*op == comparison && !value.data_type().is_nested()).then_some((column, value))
            }
            _ => None,
        }
    });
    pairs.collect()
}
