//! Values in their binary forms at the ends of their ranges: as results, as parameters and in COPY. The bytes are PostgreSQL's.

use std::fmt::Write;

use anyhow::{Context, Result, ensure};
use quire_tests::Quire;

use crate::raw::{Raw, field, message, query, sync, values};

/// Test values, each with its type, the type's oid, its text and its binary form in hex.
const VALUES: &[(&str, u32, &str, &str)] = &[
    ("date", 1082, "infinity", "7fffffff"),
    ("date", 1082, "-infinity", "80000000"),
    ("date", 1082, "1999-12-31", "ffffffff"),
    ("date", 1082, "0044-03-15 BC", "fff49d7b"),
    ("date", 1082, "5874897-12-31", "7fda970c"),
    ("timestamp", 1114, "infinity", "7fffffffffffffff"),
    ("timestamp", 1114, "-infinity", "8000000000000000"),
    ("timestamp", 1114, "1999-12-31 23:59:59.999999", "ffffffffffffffff"),
    ("timestamp", 1114, "0044-03-15 12:00:00 BC", "ff1af9e8fb46d000"),
    ("timestamptz", 1184, "infinity", "7fffffffffffffff"),
    ("timestamptz", 1184, "-infinity", "8000000000000000"),
    ("timestamptz", 1184, "1970-01-01 00:00:00+00", "fffca2fec4c82000"),
    ("time", 1083, "24:00:00", "000000141dd76000"),
    ("interval", 1186, "1 year -2 days +03:04:05.678", "00000002925fabb0fffffffe0000000c"),
    ("interval", 1186, "-2147483648 days", "00000000000000008000000000000000"),
    ("float8", 701, "NaN", "7ff8000000000000"),
    ("float8", 701, "-Infinity", "fff0000000000000"),
    ("float4", 700, "-0", "80000000"),
    ("int8", 20, "-9223372036854775808", "8000000000000000"),
    ("int4[]", 1007, "{1,NULL}", "00000001000000010000001700000002000000010000000400000001ffffffff"),
    ("int4[]", 1007, "{}", "000000000000000000000017"),
    ("text[]", 1009, "{ab,\"\"}", "000000010000000000000019000000020000000100000002616200000000"),
];

/// Binary parameters that PostgreSQL rejects, each with its type's oid, its bytes in hex and the error.
const REFUSED: &[(u32, &str, &str)] = &[
    (1082, "7ffffffe", "22008 date out of range"),
    (1082, "00", "08P01 insufficient data left in message"),
    (1082, "0000000000", "22P03 incorrect binary data format in bind parameter 1"),
    (1114, "8000000000000001", "22008 timestamp out of range"),
    (1083, "000000141dd76001", "22008 time out of range"),
    (1700, "0000000010000000", "22P03 invalid sign in external \"numeric\" value"),
    (1700, "00010000000000002711", "22P03 invalid digit in external \"numeric\" value"),
    (1007, "000000000000000000000019", "42804 binary data has array element type 25 (text) instead of expected 23 (integer)"),
];

fn bytes(hex: &str) -> Result<Vec<u8>> {
    (0..hex.len()).step_by(2).map(|at| Ok(u8::from_str_radix(&hex[at..at + 2], 16)?)).collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut out, byte| {
        let _ = write!(out, "{byte:02x}");
        out
    })
}

/// Runs a statement with an optional binary parameter. Returns its single value in the format `result`, or its error.
async fn ask(raw: &mut Raw, sql: &str, parameter: Option<(u32, &[u8])>, result: u8) -> Result<std::result::Result<Vec<u8>, String>> {
    let (count, oid, value) = match parameter {
        Some((oid, value)) => (1u8, oid.to_be_bytes().to_vec(), [&(value.len() as i32).to_be_bytes()[..], value].concat()),
        None => (0, vec![], vec![]),
    };
    let parse = message(b'P', &[b"\0", sql.as_bytes(), b"\0\0", &[count], &oid]);
    let bind = message(b'B', &[b"\0\0\0\x01\0\x01\0", &[count], &value, b"\0\x01\0", &[result]]);
    raw.write(&[parse, bind, message(b'E', &[b"\0\0\0\0\0"]), sync()].concat()).await?;
    let messages = raw.until(b'Z').await?;
    if let Some((_, error)) = messages.iter().find(|m| m.0 == b'E') {
        return Ok(Err(format!("{} {}", field(error, b'C'), field(error, b'M'))));
    }
    let (_, row) = messages.iter().find(|m| m.0 == b'D').context("no row")?;
    Ok(Ok(row[6..].to_vec()))
}

#[tokio::test]
async fn the_ends_of_ranges_go_both_ways() -> Result<()> {
    let quire = Quire::dev().await?;
    let mut raw = Raw::open(&quire).await?;
    for (ty, oid, text, expected) in VALUES {
        let result = ask(&mut raw, &format!("SELECT '{text}'::{ty}"), None, 1).await?.map(|value| hex(&value));
        ensure!(result.as_deref() == Ok(expected), "{ty} {text} as a result: {result:?}");
        let back = ask(&mut raw, "SELECT $1::text", Some((*oid, &bytes(expected)?)), 0).await?;
        ensure!(back.as_deref() == Ok(text.as_bytes()), "{ty} {text} as a parameter: {back:?}");
    }
    for (oid, value, expected) in REFUSED {
        let refused = ask(&mut raw, "SELECT $1::text", Some((*oid, &bytes(value)?)), 0).await?;
        ensure!(refused.as_ref().err().is_some_and(|error| error == expected), "{oid} {value}: {refused:?}");
    }
    Ok(())
}

#[tokio::test]
async fn binary_copy_brings_them_back() -> Result<()> {
    let quire = Quire::dev().await?;
    let mut raw = Raw::open(&quire).await?;
    let columns: Vec<String> = VALUES.iter().enumerate().map(|(i, (ty, ..))| format!("c{i} {ty}")).collect();
    let row: Vec<String> = VALUES.iter().map(|(.., text, _)| format!("'{text}'")).collect();
    for table in ["ends", "back"] {
        raw.ask(&query(&format!("CREATE TABLE {table} ({})", columns.join(", ")))).await?;
    }
    raw.ask(&query(&format!("INSERT INTO ends VALUES ({})", row.join(", ")))).await?;
    raw.write(&query("COPY ends TO STDOUT BINARY")).await?;
    let data: Vec<u8> = raw.until(b'Z').await?.into_iter().filter(|m| m.0 == b'd').flat_map(|m| m.1).collect();
    let (kinds, codes) = raw.ask(&[query("COPY back FROM STDIN BINARY"), message(b'd', &[&data]), message(b'c', &[])].concat()).await?;
    ensure!(kinds == "GCZ", "{kinds} {codes:?}");
    raw.write(&query("SELECT * FROM back")).await?;
    let rows = raw.until(b'Z').await?;
    let (_, row) = rows.iter().find(|m| m.0 == b'D').context("no row")?;
    let expected: Vec<&str> = VALUES.iter().map(|(.., text, _)| *text).collect();
    ensure!(values(row)? == expected, "{:?}", values(row)?);
    Ok(())
}
