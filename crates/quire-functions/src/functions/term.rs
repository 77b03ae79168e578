//! `quire_term(x)`: x, as a value that is no column of a table and may be NULL.

use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Result;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};
use quire_types::{FIELD_COLUMN_ID, FIELD_SQL_TYPE, SqlType};

use super::cast::is_noted;
use super::exact::is_exact;
use super::native::sql_error;
use crate::values::{Home, cast_to};

/// The function's name.
pub const TERM: &str = "quire_term";

/// Likewise in the first term of a recursive query. A numeric whose digits nobody has declared has all that the steps may give it.
pub const FIRST_TERM: &str = "quire_first_term";

/// Likewise in the other term. A numeric has no type here, which the planner casts to any; `recursive_types` puts the right cast in its place.
pub const NEXT_TERM: &str = "quire_next_term";

/// `quire_domain(x, 'id')`: x, as a value of a domain. What the domain asks for is checked by what the planner puts in its place.
pub const DOMAIN: &str = "quire_domain";

pub(super) fn udfs() -> Vec<ScalarUDF> {
    vec![of(TERM, 1), of(FIRST_TERM, 1), of(NEXT_TERM, 1), of(DOMAIN, 2)]
}

fn of(name: &'static str, arguments: usize) -> ScalarUDF {
    ScalarUDF::from(Term { name, signature: Signature::any(arguments, Volatility::Immutable) })
}

/// A call of [`TERM`].
pub fn term(value: Expr) -> Expr {
    of(TERM, 1).call(vec![value])
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Term {
    name: &'static str,
    signature: Signature,
}

impl ScalarUDFImpl for Term {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        given.first().cloned().ok_or_else(|| DataFusionError::Internal("a term has a value".into()))
    }

    /// Of the field's notes on its SQL type only what its Arrow type does not say.
    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let from = &args.arg_fields[0];
        let is_declared = from.metadata().contains_key(FIELD_SQL_TYPE) && SqlType::of_field(from).is_some_and(is_noted);
        let field = match SqlType::of_field(from) {
            _ if self.name == FIRST_TERM
                && !is_declared
                && let Some(ty) = with_all_digits(from.data_type()) =>
            {
                Field::new(self.name, ty.arrow(), true)
            }
            _ if self.name == NEXT_TERM && with_all_digits(from.data_type()).is_some() => Field::new(self.name, DataType::Null, true),
            Some(ty) if is_noted(ty) && !matches!(ty, SqlType::Numeric { .. }) => ty.field(self.name, true),
            _ => {
                let is_other = |note: &&String| ![FIELD_SQL_TYPE, FIELD_COLUMN_ID].contains(&note.as_str());
                let notes = from.metadata().iter().filter(|(note, _)| is_other(note)).map(|(note, value)| (note.clone(), value.clone()));
                Field::new(self.name, from.data_type().clone(), true).with_metadata(notes.collect())
            }
        };
        Ok(field.into())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let value = args.args.into_iter().next().ok_or_else(|| DataFusionError::Internal("a term has a value".into()))?;
        if value.data_type() == *args.return_field.data_type() {
            return Ok(value);
        }
        let ty = with_all_digits(&value.data_type()).filter(|_| self.name == FIRST_TERM);
        let ty = ty.ok_or_else(|| DataFusionError::Internal(format!("{} has a value of another type", self.name)))?;
        let numbers = cast_to(&value.to_array(args.number_rows)?, &args.arg_fields[0], ty, &Home::unknown());
        numbers.map(ColumnarValue::Array).map_err(sql_error)
    }
}

/// `numeric` or `numeric[]`, of the types in which these are computed.
pub fn with_all_digits(ty: &DataType) -> Option<SqlType> {
    match ty {
        DataType::List(item) => with_all_digits(item.data_type()).map(SqlType::array),
        ty => (is_exact(ty) || matches!(ty, DataType::Decimal128(..))).then_some(SqlType::NUMERIC),
    }
}
