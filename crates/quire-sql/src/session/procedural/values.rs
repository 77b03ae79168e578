//! Values of the engine as the interpreter has them, and back.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Float64Array, Int16Array, Int32Array, Int64Array, StringViewArray, StructArray, new_null_array,
};
use arrow::datatypes::{DataType, Float64Type, Int16Type, Int32Type, Int64Type};
use quire_binder::Type;
use quire_plpgsql::{Datum, Row, Scalar, Value};
use quire_types::SqlType;

use crate::SqlError;
use crate::base::wire_values::field_of;

/// A value of a column.
pub(crate) fn from_array(array: &ArrayRef, row: usize, ty: SqlType) -> Value {
    if array.is_null(row) {
        return Value::null(ty);
    }
    let datum = match array.data_type() {
        DataType::Boolean => Datum::Bool(array.as_boolean().value(row)),
        DataType::Int16 => Datum::Int(array.as_primitive::<Int16Type>().value(row).into()),
        DataType::Int32 => Datum::Int(array.as_primitive::<Int32Type>().value(row).into()),
        DataType::Int64 if matches!(ty, SqlType::Int8) => Datum::Int(array.as_primitive::<Int64Type>().value(row)),
        DataType::Float64 => Datum::Float(array.as_primitive::<Float64Type>().value(row)),
        DataType::Utf8View if matches!(ty, SqlType::Reg(_)) => return from_array(array, row, SqlType::Text),
        DataType::Utf8View => Datum::Text(array.as_string_view().value(row).into()),
        DataType::Struct(fields) if matches!(ty, SqlType::Composite(_)) => {
            let columns = array.as_struct().columns();
            let parts = fields.iter().zip(columns).map(|(field, column)| {
                let ty = SqlType::of_rows(field).or_else(|| SqlType::of_field(field)).unwrap_or(SqlType::Text);
                (Arc::from(field.name().as_str()), from_array(column, row, ty))
            });
            Datum::Row(Arc::new(Row { ty: None, fields: parts.collect() }))
        }
        _ => Datum::Other(array.slice(row, 1)),
    };
    Value { ty, datum }
}

/// The type that a variable is declared with.
pub(crate) fn declared_type(scalar: &Scalar) -> Type {
    scalar.declared.map_or_else(|| Type::of(scalar.ty), |(oid, modifier)| Type { oid, modifier })
}

/// An array of one item, of the type's Arrow type. A row is a struct.
pub(crate) fn to_array(value: &Value) -> Result<ArrayRef, SqlError> {
    let arrow = value.ty.arrow();
    let mismatch = || SqlError::internal("a variable has a value of another type");
    Ok(match (&value.datum, &arrow) {
        (Datum::Null, _) => new_null_array(&arrow, 1),
        (Datum::Bool(truth), _) => Arc::new(BooleanArray::from(vec![*truth])),
        (Datum::Int(number), DataType::Int16) => Arc::new(Int16Array::from(vec![i16::try_from(*number).map_err(|_| mismatch())?])),
        (Datum::Int(number), DataType::Int32) => Arc::new(Int32Array::from(vec![i32::try_from(*number).map_err(|_| mismatch())?])),
        (Datum::Int(number), _) => Arc::new(Int64Array::from(vec![*number])),
        (Datum::Float(number), _) => Arc::new(Float64Array::from(vec![*number])),
        (Datum::Text(text), _) => Arc::new(StringViewArray::from(vec![&**text])),
        (Datum::Other(array), _) => array.clone(),
        (Datum::Row(row), _) => {
            let columns = row.fields.iter().map(|(_, value)| to_array(value)).collect::<Result<Vec<_>, _>>()?;
            let fields =
                row.fields.iter().zip(&columns).map(|((name, value), column)| field_of(column, value.ty).with_name(&**name)).collect();
            Arc::new(StructArray::try_new_with_length(fields, columns, None, 1).map_err(|_| mismatch())?)
        }
    })
}
