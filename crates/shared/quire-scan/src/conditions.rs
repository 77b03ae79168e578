//! Translates predicates into the conditions that storage nodes can evaluate.

use std::sync::Arc;

use datafusion_common::ScalarValue;
use datafusion_expr_common::operator::Operator;
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_expr::expressions::{BinaryExpr, Column, InListExpr, IsNotNullExpr, IsNullExpr, Literal};
use quire_types::{CONDITION_VALUES_MAX, Comparison, Condition, Datum, Test};

use crate::Predicate;
use crate::like::like_of;

type Expr = Arc<dyn PhysicalExpr>;

/// Translates a predicate into an exactly equivalent storage condition, with its column as a position in the table. Returns `None` if there
/// is none.
pub(crate) fn condition_of(predicate: &Predicate) -> Option<Condition> {
    let [column] = predicate.columns[..] else { return None };
    let (test, values) = test_of(&predicate.expr).filter(|(_, values)| values.len() <= CONDITION_VALUES_MAX)?;
    let value = |expr: &Expr| {
        let value = expr.downcast_ref::<Literal>()?.value();
        datum(value).filter(|_| value.data_type() == *predicate.schema.field(0).data_type())
    };
    Some(Condition { column, test, values: values.into_iter().map(value).collect::<Option<_>>()? })
}

/// Recognizes a test on a single column, and returns its kind and the values that the column is compared with.
fn test_of(expr: &Expr) -> Option<(Test, Vec<&Expr>)> {
    let (tested, test, values) = if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
        let test = match binary.op() {
            Operator::Eq => Test::Compare(Comparison::Equal),
            Operator::NotEq => Test::Compare(Comparison::NotEqual),
            Operator::Lt => Test::Compare(Comparison::Less),
            Operator::LtEq => Test::Compare(Comparison::LessOrEqual),
            Operator::Gt => Test::Compare(Comparison::Greater),
            Operator::GtEq => Test::Compare(Comparison::GreaterOrEqual),
            // The planner writes a short IN list as an OR.
            Operator::Or => {
                let ((test, one), (same, other)) = (test_of(binary.left())?, test_of(binary.right())?);
                return (test == same).then(|| (test, [one, other].concat()));
            }
            _ => return None,
        };
        (binary.left(), test, vec![binary.right()])
    } else if let Some(list) = expr.downcast_ref::<InListExpr>().filter(|list| !list.negated()) {
        (list.expr(), Test::Compare(Comparison::Equal), list.list().iter().collect())
    } else if let Some(like) = like_of(expr).filter(|like| !like.case_insensitive()) {
        (like.expr(), if like.negated() { Test::NotLike } else { Test::Like }, vec![like.pattern()])
    } else if let Some(null) = expr.downcast_ref::<IsNullExpr>() {
        (null.arg(), Test::Null, vec![])
    } else {
        (expr.downcast_ref::<IsNotNullExpr>()?.arg(), Test::NotNull, vec![])
    };
    tested.is::<Column>().then_some((test, values))
}

fn datum(value: &ScalarValue) -> Option<Datum> {
    Some(match value {
        ScalarValue::Boolean(value) => Datum::Bool((*value)?),
        ScalarValue::Int16(value) => Datum::Int((*value)?.into()),
        ScalarValue::Int32(value) | ScalarValue::Date32(value) => Datum::Int((*value)?.into()),
        ScalarValue::Int64(value) | ScalarValue::Time64Microsecond(value) | ScalarValue::TimestampMicrosecond(value, _) => {
            Datum::Int((*value)?)
        }
        ScalarValue::Decimal128(value, ..) => Datum::Decimal((*value)?),
        ScalarValue::Utf8View(value) => Datum::Text(value.clone()?),
        _ => return None,
    })
}
