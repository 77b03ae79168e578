//! Format 1 of `wal2json`: one object for each transaction, with an array of its changes. Each function writes one piece of that object.

use quire_types::{Actions, LogicalMessage};

use super::changes::{Field, NamedType, RowChange, TextColumn, Transaction};
use super::json::{put, put_bytes, put_flag, put_number, put_optional, put_string, put_type_name, put_value};
use super::json_options::JsonOptions;

/// The indentations of the members of a transaction, of its changes, and of their members.
const TRANSACTION_DEPTH: usize = 1;
const CHANGE_DEPTH: usize = 2;
const MEMBER_DEPTH: usize = 3;

pub(super) fn write_begin(options: &JsonOptions, transaction: &Transaction, out: &mut Vec<u8>) {
    let mut object = Object::open(options, TRANSACTION_DEPTH, out);
    if options.has_xids {
        put_number(transaction.xid, object.member("xid"));
    }
    if options.has_positions {
        put_string(&transaction.end.to_string(), object.member("nextlsn"));
    }
    if options.has_times {
        put_string(&transaction.time, object.member("timestamp"));
    }
    if options.has_origins {
        put("0", object.member("origin"));
    }
    put("[", object.member("change"));
}

pub(super) fn write_commit(options: &JsonOptions, out: &mut Vec<u8>) {
    begin_piece(options, TRANSACTION_DEPTH, out);
    out.push(b']');
    begin_line(options, 0, out);
    out.push(b'}');
}

pub(super) fn write_row(options: &JsonOptions, transaction: &Transaction, change: &RowChange<'_>, out: &mut Vec<u8>) {
    let kind = match change.action {
        Actions::INSERT => "insert",
        Actions::UPDATE => "update",
        _ => "delete",
    };
    let mut object = open_change(options, transaction, out);
    put_string(kind, object.member("kind"));
    if options.has_schemas {
        put_string(&change.table.schema, object.member("schema"));
    }
    put_string(&change.table.name, object.member("table"));
    if let Some(new) = &change.new {
        object.write_columns(&change.fields(new).collect::<Vec<_>>());
    }
    let key = change.table.columns.iter().filter(|column| options.has_primary_keys && column.is_in_primary_key);
    let key: Vec<Field<'_>> = key.map(|column| (column, None)).collect();
    if !key.is_empty() {
        let mut inner = Object::open(options, MEMBER_DEPTH + 1, object.member("pk"));
        inner.write_names("pknames", &key);
        inner.write_types("pktypes", if options.has_types { key.as_slice() } else { &[] });
        inner.close();
    }
    if let Some(identity) = change.identity() {
        let identity: Vec<Field<'_>> = identity.filter(|(_, value)| value.is_some()).collect();
        let mut inner = Object::open(options, MEMBER_DEPTH + 1, object.member("oldkeys"));
        inner.write_description("key", &identity);
        inner.write_values("keyvalues", &identity);
        inner.close();
    }
    object.close();
}

/// Writes a logical message. One that is not transactional is a whole object, as if it were a transaction.
pub(super) fn write_message(options: &JsonOptions, transaction: &Transaction, message: &LogicalMessage, out: &mut Vec<u8>) {
    let write_members = |mut object: Object<'_>| {
        put_string("message", object.member("kind"));
        put_flag(message.is_transactional, object.member("transactional"));
        put_string(&message.prefix, object.member("prefix"));
        put_bytes(&message.content, object.member("content"));
        object.close();
    };
    if message.is_transactional {
        return write_members(open_change(options, transaction, out));
    }
    let mut outer = Object::open(options, TRANSACTION_DEPTH, out);
    put("[", outer.member("change"));
    begin_line(options, CHANGE_DEPTH, outer.out);
    write_members(Object::open(options, MEMBER_DEPTH, outer.out));
    begin_line(options, TRANSACTION_DEPTH, outer.out);
    outer.out.push(b']');
    outer.close();
}

/// Begins the next item of a transaction's array.
fn open_change<'a>(options: &'a JsonOptions, transaction: &Transaction, out: &'a mut Vec<u8>) -> Object<'a> {
    begin_piece(options, CHANGE_DEPTH, out);
    if transaction.has_changes {
        out.push(b',');
    }
    Object::open(options, MEMBER_DEPTH, out)
}

/// Begins a piece on a line of its own. A piece that is a message of its own needs no line break for that.
fn begin_piece(options: &JsonOptions, depth: usize, out: &mut Vec<u8>) {
    if !options.is_in_chunks {
        begin_line(options, depth, out);
    } else if options.is_pretty {
        out.extend(std::iter::repeat_n(b'\t', depth));
    }
}

fn begin_line(options: &JsonOptions, depth: usize, out: &mut Vec<u8>) {
    if options.is_pretty {
        out.push(b'\n');
        out.extend(std::iter::repeat_n(b'\t', depth));
    }
}

/// An object that is being written.
struct Object<'a> {
    options: &'a JsonOptions,
    /// The indentation of the members.
    depth: usize,
    has_members: bool,
    out: &'a mut Vec<u8>,
}

impl<'a> Object<'a> {
    fn open(options: &'a JsonOptions, depth: usize, out: &'a mut Vec<u8>) -> Object<'a> {
        out.push(b'{');
        Object { options, depth, has_members: false, out }
    }

    fn close(self) {
        begin_line(self.options, self.depth - 1, self.out);
        self.out.push(b'}');
    }

    /// Begins a member, and returns the output for its value.
    fn member(&mut self, name: &str) -> &mut Vec<u8> {
        if std::mem::replace(&mut self.has_members, true) {
            self.out.push(b',');
        }
        begin_line(self.options, self.depth, self.out);
        put_string(name, self.out);
        put(if self.options.is_pretty { ": " } else { ":" }, self.out);
        self.out
    }

    /// Writes a member that is an array, with an item for each field.
    fn write_array(&mut self, name: &str, fields: &[Field<'_>], write: &dyn Fn(&TextColumn, Option<&[u8]>, &mut Vec<u8>)) {
        let comma = if self.options.is_pretty { ", " } else { "," };
        let out = self.member(name);
        out.push(b'[');
        for (place, (column, value)) in fields.iter().enumerate() {
            if place > 0 {
                put(comma, out);
            }
            write(column, *value, out);
        }
        out.push(b']');
    }

    fn write_columns(&mut self, fields: &[Field<'_>]) {
        self.write_description("column", fields);
        if self.options.has_column_numbers {
            self.write_array("columnpositions", fields, &|column, _, out| put_number(column.number, out));
        }
        if self.options.has_nullability {
            self.write_array("columnoptionals", fields, &|column, _, out| put_flag(column.is_nullable, out));
        }
        if self.options.has_defaults {
            self.write_array("columndefaults", fields, &|column, _, out| put_optional(column.default.as_deref(), out));
        }
        self.write_values("columnvalues", fields);
    }

    /// Writes the names and types of some columns, as members whose names begin with `prefix`.
    fn write_description(&mut self, prefix: &str, fields: &[Field<'_>]) {
        let options = self.options;
        self.write_names(&format!("{prefix}names"), fields);
        if options.has_types {
            self.write_types(&format!("{prefix}types"), fields);
        }
        if options.has_type_oids {
            self.write_array(&format!("{prefix}typeoids"), fields, &|column, _, out| put_number(shown_type(options, column).ty.oid, out));
        }
    }

    fn write_names(&mut self, name: &str, fields: &[Field<'_>]) {
        self.write_array(name, fields, &|column, _, out| put_string(&column.name, out));
    }

    fn write_types(&mut self, name: &str, fields: &[Field<'_>]) {
        let options = self.options;
        self.write_array(name, fields, &|column, _, out| {
            let ty = shown_type(options, column);
            put_type_name(if options.has_modifiers { &ty.full_name } else { &ty.catalog_name }, out);
        });
    }

    fn write_values(&mut self, name: &str, fields: &[Field<'_>]) {
        let options = self.options;
        self.write_array(name, fields, &|column, value, out| put_value(value, shown_type(options, column).ty, options.quotes_numbers, out));
    }
}

/// Returns the type that this format shows for a column, and by which it writes the column's values.
fn shown_type<'a>(options: &JsonOptions, column: &'a TextColumn) -> &'a NamedType {
    if options.has_types && options.has_base_types { &column.base } else { &column.declared }
}
