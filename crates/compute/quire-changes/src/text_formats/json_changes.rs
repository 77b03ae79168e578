//! Format 2 of `wal2json`: one object for each change, and for the beginning and the end of a transaction.

use quire_types::{Actions, LogicalMessage, StreamPosition};

use super::changes::{Field, RowChange, TextColumn, TextTable, Transaction};
use super::json::{put, put_bytes, put_flag, put_number, put_optional, put_string, put_type_name, put_value};
use super::json_options::JsonOptions;

/// The lists of columns that a row's object has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum List {
    Columns,
    Identity,
    PrimaryKey,
}

/// Writes the beginning or the end of a transaction, whose actions are `B` and `C`.
pub(super) fn write_bound(options: &JsonOptions, action: &str, transaction: &Transaction, out: &mut Vec<u8>) {
    open_object(options, action, Some(transaction), transaction.commit, out);
    if options.has_positions {
        put_string(&transaction.end.to_string(), member("nextlsn", out));
    }
    out.push(b'}');
}

pub(super) fn write_row(
    options: &JsonOptions,
    transaction: &Transaction,
    position: StreamPosition,
    change: &RowChange<'_>,
    out: &mut Vec<u8>,
) {
    let action = match change.action {
        Actions::INSERT => "I",
        Actions::UPDATE => "U",
        _ => "D",
    };
    open_object(options, action, Some(transaction), position, out);
    write_table(options, change.table, out);
    if let Some(new) = &change.new {
        write_list(options, List::Columns, &mut change.fields(new), member("columns", out));
    }
    if let Some(mut identity) = change.identity() {
        write_list(options, List::Identity, &mut identity, member("identity", out));
    }
    if options.has_primary_keys {
        let mut key = change.table.columns.iter().filter(|column| column.is_in_primary_key).map(|column| (column, None));
        write_list(options, List::PrimaryKey, &mut key, member("pk", out));
    }
    out.push(b'}');
}

pub(super) fn write_truncation(
    options: &JsonOptions,
    transaction: &Transaction,
    position: StreamPosition,
    table: &TextTable,
    out: &mut Vec<u8>,
) {
    open_object(options, "T", Some(transaction), position, out);
    write_table(options, table, out);
    out.push(b'}');
}

pub(super) fn write_message(
    options: &JsonOptions,
    transaction: &Transaction,
    position: StreamPosition,
    message: &LogicalMessage,
    out: &mut Vec<u8>,
) {
    open_object(options, "M", message.is_transactional.then_some(transaction), position, out);
    put_flag(message.is_transactional, member("transactional", out));
    put_string(&message.prefix, member("prefix", out));
    put_bytes(&message.content, member("content", out));
    out.push(b'}');
}

/// Writes the members with which every object begins.
fn open_object(options: &JsonOptions, action: &str, transaction: Option<&Transaction>, position: StreamPosition, out: &mut Vec<u8>) {
    put("{\"action\":", out);
    put_string(action, out);
    if options.has_xids {
        match transaction {
            Some(transaction) => put_number(transaction.xid, member("xid", out)),
            None => put("null", member("xid", out)),
        }
    }
    if options.has_times {
        put_optional(transaction.map(|transaction| transaction.time.as_str()), member("timestamp", out));
    }
    if options.has_origins {
        put(if transaction.is_some() { "0" } else { "null" }, member("origin", out));
    }
    if options.has_positions {
        put_string(&position.to_string(), member("lsn", out));
    }
}

fn write_table(options: &JsonOptions, table: &TextTable, out: &mut Vec<u8>) {
    if options.has_schemas {
        put_string(&table.schema, member("schema", out));
    }
    put_string(&table.name, member("table", out));
}

fn write_list<'a>(options: &JsonOptions, list: List, fields: &mut dyn Iterator<Item = Field<'a>>, out: &mut Vec<u8>) {
    out.push(b'[');
    for (place, (column, value)) in fields.enumerate() {
        put(if place == 0 { "{\"name\":" } else { ",{\"name\":" }, out);
        put_string(&column.name, out);
        if options.has_types {
            let ty = if options.has_base_types { &column.base } else { &column.declared };
            put_type_name(&ty.full_name, member("type", out));
        }
        if options.has_type_oids {
            put_number(column.declared.ty.oid, member("typeoid", out));
        }
        if list != List::PrimaryKey {
            put_value(value, column.declared.ty, options.quotes_numbers, member("value", out));
        }
        if list == List::Columns {
            write_definition(options, column, out);
        }
        out.push(b'}');
    }
    out.push(b']');
}

fn write_definition(options: &JsonOptions, column: &TextColumn, out: &mut Vec<u8>) {
    if options.has_nullability {
        put_flag(column.is_nullable, member("optional", out));
    }
    if options.has_column_numbers {
        put_number(column.number, member("position", out));
    }
    if options.has_defaults {
        put_optional(column.default.as_deref(), member("default", out));
    }
}

/// Begins a member that follows another, and returns the output for its value.
fn member<'a>(name: &str, out: &'a mut Vec<u8>) -> &'a mut Vec<u8> {
    put(",\"", out);
    put(name, out);
    put("\":", out);
    out
}
