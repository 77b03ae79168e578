//! Lowers constants, and folds the calls of constants whose values lowering needs.

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs};
use quire_binder::tree::Constant;
use quire_binder::{Result, Type};
use quire_operators::errors::datafusion_error;
use quire_types::SqlType;
use quire_values::parse_text;

use crate::lower::Lowering;
use crate::lower::numeric::narrowed;
use crate::lower::value::{Value, plain_field, sql_type_of};

impl Lowering<'_> {
    /// Lowers a constant to a literal without metadata: DataFusion would treat literals that differ in metadata as different values.
    pub(crate) fn constant(&self, constant: &Constant, ty: Type) -> Result<Value> {
        let field = self.field_of(ty)?;
        let read = |text: &str| match sql_type_of(&field) {
            SqlType::Text | SqlType::Bpchar => Ok(ScalarValue::Utf8View(Some(text.into()))),
            sql => ScalarValue::try_from_array(&parse_text(sql, text, &self.time_context)?, 0).map_err(datafusion_error),
        };
        let literal = match (constant, field.data_type()) {
            (Constant::Null, _) => return Value::null(ty, field),
            (Constant::Boolean(truth), _) => ScalarValue::from(*truth),
            (Constant::Integer(number), DataType::Int64) => ScalarValue::from(*number),
            (Constant::Integer(number), DataType::Int32) if let Ok(number) = i32::try_from(*number) => ScalarValue::from(number),
            (Constant::Integer(number), _) => read(&number.to_string())?,
            (Constant::Text(text), _) => read(text)?,
        };
        let value = Value::new(Expr::Literal(literal, None), ty, field);
        if ty == Type::NUMERIC { Ok(narrowed(value)) } else { self.within_domains(value) }
    }

    /// Folds an immutable call of literals into a literal. A call that fails is left in place, and fails only if a row needs it.
    pub(in crate::lower) fn folded(&self, value: Value) -> Value {
        let Expr::ScalarFunction(call) = &value.expr else { return value };
        let Some(literals) = call.args.iter().map(Expr::as_literal).collect::<Option<Vec<_>>>() else { return value };
        let result = call.func.inner().invoke_with_args(ScalarFunctionArgs {
            arg_fields: literals.iter().map(|literal| plain_field(literal.data_type())).collect(),
            args: literals.into_iter().cloned().map(ColumnarValue::Scalar).collect(),
            number_rows: 1,
            return_field: value.field.clone(),
            config_options: self.state.config_options().clone(),
        });
        match result {
            Ok(ColumnarValue::Scalar(literal)) => value.with_expr(Expr::Literal(literal, None)),
            _ => value,
        }
    }
}
