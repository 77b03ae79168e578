//! Decides which message a row gives under a table's publications, and writes the message's tuples.

use std::convert::Infallible;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::{Field, Schema};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use quire_error::SqlError;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::{Actions, Lsn, ReplicaIdentity, SqlType};
use quire_values::{Output, Printer, Shape};

use crate::messages::Messages;
use crate::pairing::Link;
use crate::routes::{ROW_ACTIONS, Route, RowFilter};
use crate::setup::{DecodeError, Setup, TextSetup};
use crate::stored_rows::Columns;
use crate::text_formats::{RowChange, TextTable, Tuple};

/// Rows of a table with their values as a client sees them, and the results of the row filters.
pub(crate) struct ShownRows {
    /// The values of each column of the messages; `None` for a column that was not read.
    columns: Vec<Option<ArrayRef>>,
    /// For INSERT, UPDATE and DELETE, the rows that pass the filters; `None` for all.
    passing: [Option<BooleanBuffer>; 3],
}

impl ShownRows {
    pub(crate) fn new(setup: &Setup, route: &Route, rows: &Columns) -> Result<ShownRows, SqlError> {
        let shown = |position: usize| {
            rows.get(position).map(|values| setup.host.shown(&route.catalog, values, route.table.columns[position].ty)).transpose()
        };
        let mut passing = [None, None, None];
        for (passing, filters) in passing.iter_mut().zip(&route.filters).filter(|_| rows.count > 0) {
            for filter in filters {
                let own = passed(route, filter, rows)?;
                *passing = Some(passing.as_ref().map_or_else(|| own.clone(), |earlier| earlier | &own));
            }
        }
        Ok(ShownRows { columns: route.columns.iter().map(|column| shown(column.position)).collect::<Result<_, _>>()?, passing })
    }

    pub(crate) fn printers<'a>(&'a self, setup: &Setup, route: &Route) -> Printers<'a> {
        let columns = self.columns.iter().zip(&route.columns).map(|(values, column)| {
            values.as_ref().map(|values| (values, Printer::new(values, route.table.columns[column.position].ty, setup.style)))
        });
        Printers { columns: columns.collect(), passing: &self.passing, is_binary: setup.is_binary }
    }
}

fn passed(route: &Route, filter: &RowFilter, rows: &Columns) -> Result<BooleanBuffer, SqlError> {
    let field = |position: &usize| route.table.columns[*position].ty.field(&route.table.columns[*position].name, true);
    let schema = Arc::new(Schema::new(filter.positions.iter().map(field).collect::<Vec<Field>>()));
    let columns = filter.positions.iter().map(|position| rows.column(*position).clone()).collect();
    let options = RecordBatchOptions::new().with_row_count(Some(rows.count));
    (filter.test)(&RecordBatch::try_new_with_options(schema, columns, &options).map_err(arrow_error)?)
}

/// Writes the values of some [`ShownRows`].
pub(crate) struct Printers<'a> {
    columns: Vec<Option<(&'a ArrayRef, Printer<'a>)>>,
    passing: &'a [Option<BooleanBuffer>; 3],
    is_binary: bool,
}

/// One row: the printers of its batch, and its position there.
#[derive(Clone, Copy)]
pub(crate) struct Row<'a>(pub(crate) &'a Printers<'a>, pub(crate) usize);

impl Row<'_> {
    fn passes(self, action: Actions) -> bool {
        let passing = ROW_ACTIONS.iter().position(|known| *known == action).and_then(|at| self.0.passing[at].as_ref());
        passing.is_none_or(|passing| passing.value(self.1))
    }
}

/// Writes the messages of one write.
pub(crate) struct RowMessages<'a> {
    pub(crate) route: &'a Route,
    pub(crate) lsn: Lsn,
    /// The kinds of statements that may have changed the rows.
    pub(crate) actions: Actions,
    /// Whether old rows are named by a replica identity.
    pub(crate) has_identity: bool,
    pub(crate) text: Option<&'a TextSetup>,
}

impl RowMessages<'_> {
    /// Writes the DELETE of a deleted row, unless its successor is sent as UPDATE.
    pub(crate) fn deleted(&self, messages: &mut Messages, row: Row<'_>, successor: Link) -> Result<(), DecodeError> {
        match self.cause(successor, Actions::DELETE) {
            Some(Actions::UPDATE) if self.omits_old_rows() => Ok(()),
            Some(cause) if row.passes(cause) => self.write(messages, Some(row), None),
            _ => Ok(()),
        }
    }

    /// Writes the INSERT of a new row without a predecessor.
    pub(crate) fn inserted(&self, messages: &mut Messages, row: Row<'_>, predecessor: Link) -> Result<(), DecodeError> {
        match self.cause(predecessor, Actions::INSERT) {
            Some(Actions::UPDATE) if self.omits_old_rows() => self.write_kind(messages, b'U', None, Some(row)),
            Some(cause) if row.passes(cause) => self.write(messages, None, Some(row)),
            _ => Ok(()),
        }
    }

    /// Writes an UPDATE, or the INSERT or DELETE that a row filter makes of it. `old` may be `None` if the replica identity is unchanged
    /// and not FULL: a filter then gives the same for both rows.
    pub(crate) fn updated(&self, messages: &mut Messages, old: Option<Row<'_>>, new: Row<'_>) -> Result<(), DecodeError> {
        if !self.route.actions.contains(Actions::UPDATE) {
            return Ok(());
        }
        match (old.unwrap_or(new).passes(Actions::UPDATE), new.passes(Actions::UPDATE)) {
            (true, true) => self.write_kind(messages, b'U', old, Some(new)),
            (true, false) => self.write(messages, old, None),
            (false, true) => self.write(messages, None, Some(new)),
            (false, false) => Ok(()),
        }
    }

    /// Whether the plugin shows no old rows of this write, so that an UPDATE needs no pairing.
    fn omits_old_rows(&self) -> bool {
        self.text.is_some() && !self.has_identity
    }

    /// Returns the published action for which a row with this link is sent as `plain`, which is DELETE or INSERT.
    fn cause(&self, link: Link, plain: Actions) -> Option<Actions> {
        let cause = match link {
            Link::To(_) => return None,
            Link::None if self.actions.contains(plain) => plain,
            Link::None | Link::Split => Actions::UPDATE,
        };
        self.route.actions.contains(cause).then_some(cause)
    }

    fn write(&self, messages: &mut Messages, old: Option<Row<'_>>, new: Option<Row<'_>>) -> Result<(), DecodeError> {
        self.write_kind(messages, if old.is_some() { b'D' } else { b'I' }, old, new)
    }

    fn write_kind(&self, messages: &mut Messages, kind: u8, old: Option<Row<'_>>, new: Option<Row<'_>>) -> Result<(), DecodeError> {
        if let Some((setup, table)) = self.text.zip(self.route.text.as_ref()) {
            return Ok(self.write_text(messages, setup, table, old, new, kind)?);
        }
        if kind != b'I' && !self.has_identity {
            let detail = format!("Rows of table \"{}\" were updated or deleted while it had no replica identity.", self.route.table.name);
            return Err(DecodeError::unstreamable(self.lsn, detail));
        }
        let frame = messages.open_change(self.route, kind)?;
        if let Some(old) = old {
            self.tuple(messages, if self.route.sent_as.replica_identity == ReplicaIdentity::Full { b'O' } else { b'K' }, old)?;
        }
        if let Some(new) = new {
            self.tuple(messages, b'N', new)?;
        }
        Ok(messages.close_change(frame)?)
    }

    fn write_text(
        &self,
        messages: &mut Messages,
        setup: &TextSetup,
        table: &TextTable,
        old: Option<Row<'_>>,
        new: Option<Row<'_>>,
        kind: u8,
    ) -> Result<(), SqlError> {
        let action = match kind {
            b'I' => Actions::INSERT,
            _ if !self.has_identity && !setup.format.sends_unidentified_rows() => return Ok(()),
            b'U' => Actions::UPDATE,
            _ => Actions::DELETE,
        };
        let old = if self.has_identity { old.map(|old| self.texts(old, true)) } else { None };
        messages.write_text_row(setup, &RowChange { table, action, old, new: new.map(|new| self.texts(new, false)) })
    }

    /// Returns the texts of a row's values. An old row has values only in the columns of the replica identity.
    fn texts(&self, Row(printers, row): Row<'_>, is_old: bool) -> Tuple {
        let mut out = Output::default();
        let mut places = Vec::with_capacity(printers.columns.len());
        for (values, column) in printers.columns.iter().zip(&self.route.columns) {
            let shown = values.as_ref().filter(|(_, printer)| (!is_old || column.is_identity) && !printer.is_null(row));
            places.push(shown.map(|(_, printer)| {
                let start = out.end();
                printer.write_text(row, &mut out);
                start..out.end()
            }));
        }
        Tuple { bytes: out.into_bytes(), places }
    }

    /// Writes a tuple of this kind. An old tuple has values only in the columns of the replica identity.
    fn tuple(&self, messages: &mut Messages, kind: u8, Row(printers, row): Row<'_>) -> Result<(), SqlError> {
        let out = &mut messages.out;
        out.put([kind]);
        out.put((printers.columns.len() as u16).to_be_bytes());
        for (values, column) in printers.columns.iter().zip(&self.route.columns) {
            let Some((values, printer)) =
                values.as_ref().filter(|(_, printer)| (kind == b'N' || column.is_identity) && !printer.is_null(row))
            else {
                out.put(*b"n");
                continue;
            };
            out.put([if printers.is_binary { b'b' } else { b't' }]);
            let start = out.begin_value();
            if !printers.is_binary {
                let is_numeral = printer.write_text(row, out);
                if let Some(encoding) = messages.encoding.as_ref().filter(|_| !is_numeral) {
                    out.append(|out| {
                        let text = out.split_off(start);
                        encoding.encode(&String::from_utf8_lossy(&text), out)
                    })?;
                }
            } else if let SqlType::Array(item) = self.route.table.columns[column.position].ty {
                out.append(|out| binary_array(&values.as_list::<i32>().value(row), item.ty(), column.element_oid, out));
            } else {
                printer.write_binary(row, out);
            }
            out.end_value(start);
        }
        Ok(())
    }
}

/// Writes an array in binary format, with the oid of its declared element type.
fn binary_array(items: &ArrayRef, ty: SqlType, element_oid: u32, out: &mut Vec<u8>) {
    let (shape, items) = Shape::split(items);
    let Ok(()) = quire_values::write_binary_items(&shape, &items, element_oid, out, |at, out| {
        quire_values::write_binary(&items, at, ty, out);
        Ok::<(), Infallible>(())
    });
}
