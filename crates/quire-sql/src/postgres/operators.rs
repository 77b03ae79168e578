//! `pg_operator`: which function an operator between two types calls.

use std::collections::HashMap;
use std::sync::LazyLock;

use arrow::array::AsArray;
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use quire_types::SqlType;

use crate::postgres::{fixed_rows, relations};
use crate::values;

/// An operator between two operands.
pub(crate) struct BuiltIn {
    oid: i64,
    pub(crate) name: String,
    left: i64,
    right: i64,
    /// As `pg_proc` names it.
    pub(crate) function: String,
}

static ALL: LazyLock<Vec<BuiltIn>> = LazyLock::new(|| read().unwrap_or_default());

fn read() -> Option<Vec<BuiltIn>> {
    let batch = fixed_rows::batch(relations::find("pg_catalog", "pg_operator")?).ok()??;
    let number = |name: &str| batch.column_by_name(name).and_then(|c| c.as_primitive_opt::<Int64Type>());
    let text = |name: &str| cast(batch.column_by_name(name)?, &DataType::Utf8).ok();
    let (left, right, names, functions) = (number("oprleft")?, number("oprright")?, text("oprname")?, text("oprcode")?);
    let (names, functions) = (names.as_string_opt::<i32>()?, functions.as_string_opt::<i32>()?);
    let oids = number("oid")?;
    let operator = |row: usize| BuiltIn {
        oid: oids.value(row),
        name: names.value(row).to_string(),
        left: left.value(row),
        right: right.value(row),
        function: functions.value(row).to_string(),
    };
    Some((0..batch.num_rows()).map(operator).filter(|operator| operator.left != 0 && operator.right != 0).collect())
}

impl BuiltIn {
    /// The types of its operands.
    pub(crate) fn operands(&self) -> Option<(SqlType, SqlType)> {
        let ty = |oid: i64| values::sql_type_of_oid(u32::try_from(oid).ok()?);
        ty(self.left).zip(ty(self.right))
    }
}

/// That of the operator between the types with these oids.
pub(super) fn oid(name: &str, left: i64, right: i64) -> Option<i64> {
    ALL.iter().find(|operator| operator.left == left && operator.right == right && operator.name == name).map(|operator| operator.oid)
}

/// The operator that a function serves, if it serves one.
pub(crate) fn served_by(function: &str) -> Option<&'static BuiltIn> {
    static SERVED: LazyLock<HashMap<&str, &BuiltIn>> =
        LazyLock::new(|| ALL.iter().rev().map(|operator| (operator.function.as_str(), operator)).collect());
    SERVED.get(function).copied()
}

/// Those of a name whose operands are of these types, where they are known.
pub(crate) fn taking(name: &str, left: Option<SqlType>, right: Option<SqlType>) -> impl Iterator<Item = &'static BuiltIn> {
    let [left, right] = [left, right].map(|ty| ty.map(|ty| i64::from(values::oid_of(ty))));
    let is = |ty: Option<i64>, oid: i64| ty.is_none_or(|ty| ty == oid);
    ALL.iter().filter(move |operator| operator.name == name && is(left, operator.left) && is(right, operator.right))
}
