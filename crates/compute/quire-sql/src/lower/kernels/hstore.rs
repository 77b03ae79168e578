//! Lowers the functions of `hstore` that need more than a kernel. Each function here gets the SQL function's name, arguments and result
//! type.

use arrow::datatypes::DataType;
use datafusion::logical_expr::Operator;
use quire_binder::{Result, SqlError, Type};
use quire_types::SqlType;

use crate::lower::{Lowering, Value};

/// Lowers `#<#` and the other operators that order two values as ORDER BY does.
pub(super) fn ordered(lowering: &mut Lowering<'_>, name: &str, mut args: Vec<Value>, _: Type) -> Result<Value> {
    let operator = match name {
        "hstore_lt" => Operator::Lt,
        "hstore_le" => Operator::LtEq,
        "hstore_gt" => Operator::Gt,
        _ => Operator::GtEq,
    };
    let (left, right) = (args.remove(0), args.remove(0));
    lowering.compare(operator, left, right).map(Value::boolean)
}

/// Lowers `hstore(record)`. A NULL row has all its keys, without values.
pub(super) fn of_row(lowering: &mut Lowering<'_>, _: &str, mut args: Vec<Value>, ty: Type) -> Result<Value> {
    let row = args.remove(0);
    let fields: Option<Vec<(String, Type)>> = match (row.ty.attributes(&lowering.catalog), row.data_type()) {
        (Some(attributes), _) => Some(attributes),
        (None, DataType::Struct(fields)) => {
            fields.iter().map(|field| Some((field.name().clone(), Type::of(SqlType::of_field(field)?)))).collect()
        }
        (None, _) => None,
    };
    let fields = fields.ok_or_else(|| SqlError::unsupported("hstore of a record whose fields are not known"))?;
    let (row, mut pairs) = (lowering.shared(row, fields.len())?, vec![]);
    for (place, (name, field_type)) in fields.into_iter().enumerate() {
        pairs.extend([Value::text(name), lowering.field(row.clone(), place, field_type)?]);
    }
    lowering.kernel("quire_hstore_of_fields", pairs, ty)
}
