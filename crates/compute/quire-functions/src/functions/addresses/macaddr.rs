//! Functions and operators of hardware addresses.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, FixedSizeBinaryBuilder};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;

use crate::functions::base::column_builders::{Row, wanted};
use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::{Form, Function, Kind, ResultType, form};

use Kind::{Macaddr, Macaddr8};

/// Builds a `macaddr` or `macaddr8` column, of the first argument's type, from the bytes of each row.
fn addresses(call: &Call, value: impl Fn(usize) -> Row<Vec<u8>>) -> Result<ArrayRef> {
    let width = call.arrays[0].as_fixed_size_binary().value_length();
    let mut out = FixedSizeBinaryBuilder::with_capacity(call.rows, width);
    for row in wanted((0..call.rows).map(value)) {
        match row.map_err(sql_error)? {
            Some(bytes) => out.append_value(bytes)?,
            None => out.append_null(),
        }
    }
    Ok(Arc::new(out.finish()))
}

/// Maps each byte of a MAC address column through `of`, which also receives the byte's position.
fn changed(call: &Call, of: fn(usize, u8) -> u8) -> Result<ArrayRef> {
    let given = call.arrays[0].as_fixed_size_binary();
    let value = |row| given.is_valid(row).then(|| given.value(row).iter().enumerate().map(|(at, byte)| of(at, *byte)).collect());
    addresses(call, |row| Ok(value(row)))
}

/// Combines two MAC address columns byte by byte.
fn paired(call: &Call, of: fn(u8, u8) -> u8) -> Result<ArrayRef> {
    let [one, other] = [0, 1].map(|side| call.arrays[side].as_fixed_size_binary());
    addresses(call, |row| {
        let are_valid = one.is_valid(row) && other.is_valid(row);
        Ok(are_valid.then(|| one.value(row).iter().zip(other.value(row)).map(|(one, other)| of(*one, *other)).collect()))
    })
}

/// Returns the overloads of bitwise NOT (`~`) for MAC addresses.
pub(crate) fn opposites() -> [Form; 2] {
    let run = |call: &Call| changed(call, |_, byte| !byte);
    [form(&[Macaddr], ResultType::Is(Macaddr), run), form(&[Macaddr8], ResultType::Is(Macaddr8), run)]
}

/// Returns the overloads of bitwise AND (`&`) for MAC addresses.
pub(crate) fn and() -> [Form; 2] {
    let run = |call: &Call| paired(call, |one, other| one & other);
    [form(&[Macaddr, Macaddr], ResultType::Is(Macaddr), run), form(&[Macaddr8, Macaddr8], ResultType::Is(Macaddr8), run)]
}

/// Returns the overloads of bitwise OR (`|`) for MAC addresses.
pub(crate) fn or() -> [Form; 2] {
    let run = |call: &Call| paired(call, |one, other| one | other);
    [form(&[Macaddr, Macaddr], ResultType::Is(Macaddr), run), form(&[Macaddr8, Macaddr8], ResultType::Is(Macaddr8), run)]
}

/// Returns the overloads of `trunc` for MAC addresses, which keeps only the manufacturer's prefix.
pub(crate) fn manufacturers() -> [Form; 2] {
    let run = |call: &Call| changed(call, |at, byte| if at < 3 { byte } else { 0 });
    [form(&[Macaddr], ResultType::Is(Macaddr), run), form(&[Macaddr8], ResultType::Is(Macaddr8), run)]
}

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    let local = |call: &Call| changed(call, |at, byte| if at == 0 { byte | 2 } else { byte });
    vec![Function::udf("macaddr8_set7bit", vec![form(&[Macaddr8], ResultType::Is(Macaddr8), local)])]
}
