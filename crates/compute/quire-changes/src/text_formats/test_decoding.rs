//! The options and the lines of PostgreSQL's plugin `test_decoding`.

use quire_binder::Type;
use quire_error::{SqlError, quoted};
use quire_types::{Actions, LogicalMessage};

use super::changes::{RowChange, TextColumn, TextTable, Transaction};
use super::json::{NUMBERS, put};
use super::option_values::Given;

/// The options of `test_decoding` that change what is sent.
#[derive(Debug, Default)]
pub(super) struct TestDecoding {
    has_xids: bool,
    has_times: bool,
    pub(super) is_binary: bool,
    pub(super) skips_empty_transactions: bool,
}

impl TestDecoding {
    pub(super) fn parse(given: &[(String, Option<String>)]) -> Result<TestDecoding, SqlError> {
        let mut options = TestDecoding { has_xids: true, ..TestDecoding::default() };
        for (name, value) in given {
            let option = Given { name, value: value.as_deref() };
            match option.name {
                "include-xids" => options.has_xids = option.flag()?,
                "include-timestamp" => options.has_times = option.flag()?,
                "skip-empty-xacts" => options.skips_empty_transactions = option.flag()?,
                "force-binary" => options.is_binary |= value.is_some() && option.flag()?,
                "include-rewrites" if value.is_some() && option.flag()? => {
                    return Err(SqlError::unsupported("the option \"include-rewrites\""));
                }
                // No change has an origin, and a server may omit unfinished transactions, so both values give the same stream.
                "only-local" | "stream-changes" | "include-rewrites" => {
                    option.flag()?;
                }
                _ => return Err(option.unknown()),
            }
        }
        Ok(options)
    }

    pub(super) fn write_begin(&self, transaction: &Transaction, out: &mut Vec<u8>) {
        self.write_bound("BEGIN", transaction, out);
    }

    pub(super) fn write_commit(&self, transaction: &Transaction, out: &mut Vec<u8>) {
        self.write_bound("COMMIT", transaction, out);
        if self.has_times {
            put(&format!(" (at {})", transaction.time), out);
        }
    }

    fn write_bound(&self, word: &str, transaction: &Transaction, out: &mut Vec<u8>) {
        put(word, out);
        if self.has_xids {
            put(&format!(" {}", transaction.xid), out);
        }
    }
}

pub(super) fn write_row(change: &RowChange<'_>, out: &mut Vec<u8>) {
    write_tables(&[change.table], out);
    let word = match change.action {
        Actions::INSERT => " INSERT:",
        Actions::UPDATE => " UPDATE:",
        _ => " DELETE:",
    };
    put(word, out);
    let (before_old, before_new) = match (&change.old, &change.new) {
        (None, None) => return put(" (no-tuple-data)", out),
        (Some(_), Some(_)) => (" old-key:", " new-tuple:"),
        _ => ("", ""),
    };
    put(before_old, out);
    for (column, value) in change.old.iter().flat_map(|old| change.fields(old)).filter(|(_, value)| value.is_some()) {
        write_field(column, value, out);
    }
    put(before_new, out);
    for (column, value) in change.new.iter().flat_map(|new| change.fields(new)) {
        write_field(column, value, out);
    }
}

pub(super) fn write_truncation(tables: &[&TextTable], out: &mut Vec<u8>) {
    write_tables(tables, out);
    put(" TRUNCATE: (no-flags)", out);
}

pub(super) fn write_message(message: &LogicalMessage, out: &mut Vec<u8>) {
    let LogicalMessage { prefix, content, is_transactional, .. } = message;
    put(&format!("message: transactional: {} prefix: {prefix}, sz: {} content:", u8::from(*is_transactional), content.len()), out);
    out.extend_from_slice(content);
}

fn write_tables(tables: &[&TextTable], out: &mut Vec<u8>) {
    let names: Vec<String> = tables.iter().map(|table| format!("{}.{}", quoted(&table.schema), quoted(&table.name))).collect();
    put(&format!("table {}:", names.join(", ")), out);
}

fn write_field(column: &TextColumn, value: Option<&[u8]>, out: &mut Vec<u8>) {
    put(&format!(" {}[{}]:", quoted(&column.name), column.declared.plain_name), out);
    let Some(text) = value else { return put("null", out) };
    match column.declared.ty {
        Type::BOOL => put(if text == b"t" { "true" } else { "false" }, out),
        ty if NUMBERS.contains(&ty) => out.extend_from_slice(text),
        ty => {
            put(if ty == Type::BIT || ty == Type::VARBIT { "B'" } else { "'" }, out);
            for byte in text {
                out.extend(std::iter::repeat_n(*byte, if *byte == b'\'' { 2 } else { 1 }));
            }
            out.push(b'\'');
        }
    }
}
