//! Constants of a cached plan that may have another value in each execution.
//!
//! Rules must not see the value, or the plan would be valid for that value alone. Estimates may use it, because the next value is likely to
//! select as many rows. So such a constant is a placeholder, with its value at planning time in its field's metadata.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

use arrow::datatypes::{DataType, Field};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::Placeholder;

const VALUE: &str = "quire:value";

/// Builds a placeholder of the type of the non-null `value`. Optimizer rules cannot see the value, but estimates use it.
pub fn open_constant(id: String, value: &ScalarValue) -> Result<Expr> {
    let text = value.cast_to(&DataType::Utf8)?.to_string();
    let field = Field::new("", value.data_type(), false).with_metadata(HashMap::from([(VALUE.to_string(), text)]));
    Ok(Expr::Placeholder(Placeholder::new_with_field(id, Some(Arc::new(field)))))
}

/// Returns the value of a literal, or the planning-time value of a cached plan's placeholder.
pub(crate) fn constant(expr: &Expr) -> Option<Cow<'_, ScalarValue>> {
    match expr {
        Expr::Literal(value, _) => Some(Cow::Borrowed(value)),
        Expr::Placeholder(Placeholder { field: Some(field), .. }) => {
            let text = ScalarValue::Utf8(Some(field.metadata().get(VALUE)?.clone()));
            text.cast_to(field.data_type()).ok().map(Cow::Owned)
        }
        Expr::Alias(alias) => constant(&alias.expr),
        Expr::Cast(cast) => constant(&cast.expr),
        Expr::TryCast(cast) => constant(&cast.expr),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use datafusion::common::ScalarValue;
    use datafusion::logical_expr::lit;

    use super::{constant, open_constant};

    #[test]
    fn estimates_know_what_an_open_constant_was() {
        let values = [
            ScalarValue::Int32(Some(-7)),
            ScalarValue::Date32(Some(9000)),
            ScalarValue::TimestampMicrosecond(Some(1_234_567_890_123_456), None),
            ScalarValue::Decimal128(Some(-105), 5, 2),
            ScalarValue::Utf8(Some("it's 'so' %".into())),
            ScalarValue::Float64(Some(0.1)),
        ];
        for value in values {
            let open = open_constant("$1".into(), &value).expect("it has a text");
            assert_eq!(constant(&open).as_deref(), Some(&value));
            assert_ne!(open, lit(value));
        }
    }
}
