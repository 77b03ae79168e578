//! Functions and operators of network addresses.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, FixedSizeBinaryBuilder};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_types::{CIDR_BYTES, INET_BYTES};
use quire_values::{Address, write_address, write_host};

use crate::functions::base::column_builders::{Row, bools, int4s, int8s, wanted};
use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::{Function, Kind, ResultType, form};

use Kind::{Cidr, Inet, Int4, Int8, Text};

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    vec![
        Function::udf("host", vec![form(&[Inet], ResultType::Is(Text), |call| texts(call, write_host))]),
        Function::udf(
            "abbrev",
            vec![
                form(&[Cidr], ResultType::Is(Text), |call| texts(call, write_short)),
                form(&[Inet], ResultType::Is(Text), |call| texts(call, |a, out| write_address(a, false, out))),
            ],
        ),
        Function::udf(
            "family",
            vec![form(&[Inet], ResultType::Is(Int4), |call| int4s(each(call, 0, |a| Ok(Some(if a.is_6 { 6 } else { 4 })))))],
        ),
        Function::udf("masklen", vec![form(&[Inet], ResultType::Is(Int4), |call| int4s(each(call, 0, |a| Ok(Some(a.prefix.into())))))]),
        Function::udf("network", vec![form(&[Inet], ResultType::Is(Cidr), |call| cidrs(each(call, 0, |a| Ok(Some(a.network())))))]),
        Function::udf(
            "broadcast",
            vec![form(&[Inet], ResultType::Is(Inet), |call| inets(each(call, 0, |a| Ok(Some(a.with(a.bits | !a.mask()))))))],
        ),
        Function::udf(
            "netmask",
            vec![form(&[Inet], ResultType::Is(Inet), |call| inets(each(call, 0, |a| Ok(Some(a.with(a.mask()).alone())))))],
        ),
        Function::udf(
            "hostmask",
            vec![form(&[Inet], ResultType::Is(Inet), |call| inets(each(call, 0, |a| Ok(Some(a.with(!a.mask()).alone())))))],
        ),
        Function::udf(
            "inet_same_family",
            vec![form(&[Inet, Inet], ResultType::Is(Kind::Bool), |call| bools(both(call, |a, b| Ok(Some(a.is_6 == b.is_6)))))],
        ),
        Function::udf("inet_merge", vec![form(&[Inet, Inet], ResultType::Is(Cidr), |call| cidrs(both(call, merged)))]),
        Function::udf(
            "set_masklen",
            vec![
                form(&[Cidr, Int4], ResultType::Is(Cidr), |call| cidrs(with_prefix(call).map(|row| row.map(|a| a.map(Address::network))))),
                form(&[Inet, Int4], ResultType::Is(Inet), |call| inets(with_prefix(call))),
            ],
        ),
    ]
}

/// Returns the kernels of the operators `<<`, `<<=`, `>>`, `>>=`, `&&`, `+`, `-`, `&` and `|` for network addresses.
pub(crate) fn operators() -> Vec<ScalarUDF> {
    let truth = ResultType::Is(Kind::Bool);
    vec![
        Function::udf(
            "quire_subnet",
            vec![form(&[Inet, Inet], truth, |call| bools(both(call, |a, b| Ok(Some(b.holds(a) && a.prefix > b.prefix)))))],
        ),
        Function::udf("quire_subnet_or_equal", vec![form(&[Inet, Inet], truth, |call| bools(both(call, |a, b| Ok(Some(b.holds(a))))))]),
        Function::udf(
            "quire_networks_meet",
            vec![form(&[Inet, Inet], truth, |call| bools(both(call, |a, b| Ok(Some(a.holds(b) || b.holds(a))))))],
        ),
        Function::udf("quire_address_plus", vec![form(&[Inet, Int8], ResultType::Is(Inet), |call| moved(call, 1))]),
        Function::udf(
            "quire_address_minus",
            vec![
                form(&[Inet, Int8], ResultType::Is(Inet), |call| moved(call, -1)),
                form(&[Inet, Inet], ResultType::Is(Int8), |call| int8s(both(call, difference))),
            ],
        ),
        Function::udf(
            "quire_address_and",
            vec![form(&[Inet, Inet], ResultType::Is(Inet), |call| inets(both(call, |a, b| bitwise(a, b, a.bits & b.bits))))],
        ),
        Function::udf(
            "quire_address_or",
            vec![form(&[Inet, Inet], ResultType::Is(Inet), |call| inets(both(call, |a, b| bitwise(a, b, a.bits | b.bits))))],
        ),
    ]
}

/// Computes the bitwise NOT (`~`) of network addresses.
pub(crate) fn opposite(call: &Call) -> Result<ArrayRef> {
    inets(each(call, 0, |a| Ok(Some(a.with(!a.bits)))))
}

/// Reads the network address in one row of an argument; `None` for NULL.
fn address(call: &Call, argument: usize, row: usize) -> Option<Address> {
    let bytes = call.arrays[argument].as_fixed_size_binary();
    bytes.is_valid(row).then(|| Address::of_bytes(bytes.value(row)))
}

fn each<'a, T: 'a>(call: &'a Call, argument: usize, of: impl Fn(Address) -> Row<T> + 'a) -> impl Iterator<Item = Row<T>> + 'a {
    (0..call.rows).map(move |row| address(call, argument, row).map_or(Ok(None), &of))
}

fn both<'a, T: 'a>(call: &'a Call, of: impl Fn(Address, Address) -> Row<T> + 'a) -> impl Iterator<Item = Row<T>> + 'a {
    (0..call.rows).map(move |row| address(call, 0, row).zip(address(call, 1, row)).map_or(Ok(None), |(a, b)| of(a, b)))
}

fn texts(call: &Call, write: impl Fn(Address, &mut Vec<u8>)) -> Result<ArrayRef> {
    call.texts(each(call, 0, |address| {
        let mut out = vec![];
        write(address, &mut out);
        Ok(Some(String::from_utf8_lossy(&out).into_owned()))
    }))
}

fn fixed<const N: usize>(rows: impl Iterator<Item = Row<[u8; N]>>) -> Result<ArrayRef> {
    let mut out = FixedSizeBinaryBuilder::new(N as i32);
    for row in wanted(rows) {
        match row.map_err(sql_error)? {
            Some(bytes) => out.append_value(bytes)?,
            None => out.append_null(),
        }
    }
    Ok(Arc::new(out.finish()))
}

fn inets(rows: impl Iterator<Item = Row<Address>>) -> Result<ArrayRef> {
    fixed::<{ INET_BYTES as usize }>(rows.map(|row| row.map(|address| address.map(Address::to_inet))))
}

fn cidrs(rows: impl Iterator<Item = Row<Address>>) -> Result<ArrayRef> {
    fixed::<{ CIDR_BYTES as usize }>(rows.map(|row| row.map(|address| address.map(Address::to_cidr))))
}

/// Writes a `cidr` in abbreviated form, such as `10.1/16`: without the trailing zero bytes that the prefix does not cover.
fn write_short(address: Address, out: &mut Vec<u8>) {
    if address.is_6 {
        return write_address(address, true, out);
    }
    let mut host = vec![];
    write_host(address, &mut host);
    let kept = usize::from(address.prefix.div_ceil(8).max(1));
    let octets: Vec<&[u8]> = host.split(|byte| *byte == b'.').take(kept).collect();
    out.extend_from_slice(&octets.join(&b'.'));
    out.extend_from_slice(format!("/{}", address.prefix).as_bytes());
}

fn with_prefix<'a>(call: &'a Call) -> impl Iterator<Item = Row<Address>> + 'a {
    let lengths = call.int4(1);
    (0..call.rows).map(move |row| {
        let Some(address) = address(call, 0, row).filter(|_| lengths.is_valid(row)) else { return Ok(None) };
        let wrong = || SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid mask length: {}", lengths.value(row)));
        let prefix = match lengths.value(row) {
            -1 => address.width(),
            length => u8::try_from(length).ok().filter(|length| *length <= address.width()).ok_or_else(wrong)?,
        };
        Ok(Some(Address { prefix, ..address }))
    })
}

fn one_family(a: Address, b: Address, what: &str) -> std::result::Result<(), SqlError> {
    if a.is_6 == b.is_6 { Ok(()) } else { Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, what)) }
}

/// Returns the smallest network that contains both networks (`inet_merge`).
fn merged(a: Address, b: Address) -> Row<Address> {
    one_family(a, b, "cannot merge addresses from different families")?;
    let common = (a.bits ^ b.bits).leading_zeros().min(a.prefix.min(b.prefix).into()) as u8;
    Ok(Some(Address { prefix: common, ..a }.network()))
}

fn bitwise(a: Address, b: Address, bits: u128) -> Row<Address> {
    let what =
        if bits == a.bits & b.bits { "cannot AND inet values of different sizes" } else { "cannot OR inet values of different sizes" };
    one_family(a, b, what)?;
    Ok(Some(Address { prefix: a.prefix.max(b.prefix), ..a }.with(bits)))
}

fn out_of_range() -> SqlError {
    SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "result is out of range")
}

/// Adds an integer to network addresses, or subtracts it if `sign` is -1.
fn moved(call: &Call, sign: i128) -> Result<ArrayRef> {
    let steps = call.int8(1);
    inets((0..call.rows).map(|row| {
        let Some(address) = address(call, 0, row).filter(|_| steps.is_valid(row)) else { return Ok(None) };
        let shift = 128 - u32::from(address.width());
        let step = sign * i128::from(steps.value(row));
        let moved = (address.bits >> shift).checked_add_signed(step).filter(|number| shift == 0 || *number >> (128 - shift) == 0);
        Ok(Some(address.with(moved.ok_or_else(out_of_range)? << shift)))
    }))
}

fn difference(a: Address, b: Address) -> Row<i64> {
    one_family(a, b, "cannot subtract inet values of different sizes")?;
    let shift = 128 - u32::from(a.width());
    let (a, b) = (a.bits >> shift, b.bits >> shift);
    let (distance, sign) = if a >= b { (a - b, 1) } else { (b - a, -1) };
    let distance = i128::try_from(distance).ok().and_then(|distance| i64::try_from(sign * distance).ok());
    distance.map(Some).ok_or_else(out_of_range)
}
