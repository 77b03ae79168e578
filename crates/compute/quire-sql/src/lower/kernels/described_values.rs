//! Lowers the functions that describe a value of any type, or rows of the catalogs. Each function here gets the SQL function's name,
//! arguments and result type.

use arrow::datatypes::DataType;
use quire_binder::tree::CastContext;
use quire_binder::{Result, SqlError, Type};
use quire_error::sqlstate;

use crate::lower::value::pinned;
use crate::lower::{Lowering, Value};
use crate::postgres::builtin_types;

/// Lowers `pg_column_size` for the types whose size follows from the value: those of a fixed length, and strings and vectors with their
/// headers. For other types it is refused when a row needs the size, because that would describe PostgreSQL's formats and not Quire's.
pub(super) fn column_size(lowering: &mut Lowering<'_>, _: &str, mut args: Vec<Value>, ty: Type) -> Result<Value> {
    let value = args.remove(0);
    let base = value.ty.base(&lowering.catalog).plain();
    let length = if base.is_enum(&lowering.catalog) { 4 } else { builtin_types::by_oid(i64::from(base.oid)).map_or(-1, |info| info.len) };
    if length > 0 {
        return lowering.template(&format!("CASE WHEN $1 IS NOT NULL THEN {length} END"), vec![value], ty);
    }
    if [Type::VECTOR, Type::HALFVEC, Type::SPARSEVEC].into_iter().any(|vector| base.is(vector)) {
        let sent = lowering.kernel("quire_vector_send", vec![value], Type::BYTEA)?;
        return lowering.template("octet_length($1) + 4", vec![sent], ty);
    }
    if ![Type::TEXT, Type::VARCHAR, Type::BPCHAR, Type::BYTEA, Type::JSON].into_iter().any(|string| base.is(string)) {
        let refused = Value::text(format!("the function pg_column_size({})", base.name(&lowering.catalog)));
        return Ok(pinned("quire_missing", vec![refused], ty, lowering.field_of(ty)?));
    }
    let measured = if base.is(Type::JSON) { lowering.cast(value, Type::TEXT, CastContext::Explicit)? } else { value };
    lowering.template("octet_length($1) + 4", vec![measured], ty)
}

/// Lowers `_pg_truetypid` and `_pg_truetypmod`, which take a column's rows of `pg_attribute` and `pg_type`. For a domain they return the
/// base type and its modifier.
pub(super) fn type_below_domain(lowering: &mut Lowering<'_>, name: &str, mut args: Vec<Value>, ty: Type) -> Result<Value> {
    let (of_column, of_domain) = if name == "_pg_truetypid" { ("atttypid", "typbasetype") } else { ("atttypmod", "typtypmod") };
    let attribute = args.remove(0);
    let declared = lowering.once(args.remove(0))?;
    let field = |row: &Value, catalog: &str, wanted: &str, field_type: Type| {
        let place = match row.data_type() {
            DataType::Struct(fields) => fields.iter().position(|field| field.name() == wanted),
            _ => None,
        };
        let wrong = || SqlError::new(sqlstate::CANNOT_COERCE, format!("cannot cast type record to {catalog}"));
        lowering.field(row.clone(), place.ok_or_else(wrong)?, field_type)
    };
    let own = field(&attribute, "pg_attribute", of_column, ty)?;
    let fields = vec![field(&declared, "pg_type", "typtype", Type::CHAR)?, field(&declared, "pg_type", of_domain, ty)?, own];
    lowering.template("CASE WHEN $1 = 'd' THEN $2 WHEN $1 IS NOT NULL THEN $3 END", fields, ty)
}
