//! Functions that describe a type or try its input: `pg_basetype`, `to_regtypemod`, `pg_input_is_valid` and `pg_input_error_info`.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, Int32Array, Int64Array};
use arrow::datatypes::{DataType, Int64Type};
use datafusion::prelude::SessionContext;
use quire_binder::Type;
use quire_error::sqlstate;
use quire_types::SqlType;

use crate::SqlError;
use crate::lower::kernels::{input_errors, input_is_valid, named_type};
use crate::pg_catalog::functions::udf::{Body, argument, read_as, register_all, text_of};
use crate::postgres::builtin_types;
use crate::transaction::scope::ScopeCell;

pub(crate) fn register(context: &SessionContext, cell: &Arc<ScopeCell>) {
    let functions: Vec<(&'static str, DataType, Body)> = vec![
        ("pg_basetype", DataType::Int64, base_types),
        ("to_regtypemod", DataType::Int32, modifiers),
        ("pg_input_is_valid", DataType::Boolean, |cell, args, _| input_is_valid(cell, args)),
        ("quire_input_errors", DataType::Utf8View, |cell, args, _| input_errors(cell, args)),
    ];
    register_all(context, cell, functions);
}

/// Implements `pg_basetype`: the type below all domains, or NULL for an oid that is no type.
fn base_types(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let (catalog, oids) = (cell.catalog(), read_as(argument(args, 0)?, SqlType::Int8)?);
    let base = |oid: Option<i64>| -> Option<i64> {
        let oid = oid.filter(|oid| *oid != 0 && builtin_types::format_type(&catalog, &[], *oid, None) != "???")?;
        Some(i64::from(Type::new(u32::try_from(oid).ok()?).base(&catalog).oid))
    };
    Ok(Arc::new(oids.as_primitive::<Int64Type>().iter().map(base).collect::<Int64Array>()))
}

/// Implements `to_regtypemod`: the modifier in a type's name, -1 if it has none, or NULL if no type has that name.
fn modifiers(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let names = text_of(argument(args, 0)?)?;
    let modifiers = names.as_string::<i32>().iter().map(|name| match name.map(|name| named_type(cell, name)).transpose() {
        Err(error) if error.code == sqlstate::UNDEFINED_OBJECT || error.code == sqlstate::INVALID_SCHEMA_NAME => Ok(None),
        found => found.map(|ty| ty.map(|ty| ty.modifier)),
    });
    Ok(Arc::new(modifiers.collect::<Result<Int32Array, SqlError>>()?))
}
