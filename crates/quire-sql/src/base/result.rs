//! What a statement gives: rows with their columns, notices, data for the client.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use arrow::array::{Array, ArrayRef};
use arrow::record_batch::RecordBatch;
use futures::stream::{BoxStream, StreamExt};
use quire_binder::tree::Column;
use quire_copy::CopyPart;
use quire_error::sqlstate;
use quire_node::cancel::Lifetime;
use quire_types::{Catalog, ColumnDef, ColumnId, SqlType, TypeId};
use quire_values::{Style, TimeContext, ValueError, coerce, named};

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::base::value_rows::ValueRows;
use crate::base::wire_type::WireType;

/// What is said of a prepared statement that would now give other columns.
pub const CHANGED_RESULT: &str = "cached plan must not change result type";

/// One column of a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutputColumn {
    /// Its name as Postgres would name it.
    pub name: String,
    /// Its type.
    pub ty: WireType,
    /// oid of the table it comes from, 0 when it is computed.
    pub table_oid: u32,
    /// Its number in that table from 1, or 0.
    pub column_number: i16,
    /// Its collation, unless that is the database's.
    pub collation: Option<quire_types::Collation>,
}

/// What clients are told of a result's columns. As in PostgreSQL, a domain appears as its base type.
pub(crate) fn output_columns(columns: &[Column], catalog: &Catalog) -> Arc<Vec<OutputColumn>> {
    let output = |column: &Column| {
        let (table_oid, column_number) = column.origin.unwrap_or_default();
        let ty = WireType::new(column.ty.base(catalog), catalog);
        OutputColumn { name: column.name.clone(), ty, table_oid, column_number, collation: column.collation.clone() }
    };
    Arc::new(columns.iter().map(output).collect())
}

impl OutputColumn {
    /// Whether values of `regclass` or its kind may be in it.
    pub(crate) fn may_name_objects(&self) -> bool {
        let ty = self.ty.stored();
        matches!(ty.element().unwrap_or(ty), SqlType::Reg(_) | SqlType::Composite(_))
    }

    /// Its values as a format wants them: those of `regclass` and its kind are names in text, and oids in binary.
    fn in_format(&self, values: &ArrayRef, is_binary: bool, time_context: &TimeContext<'_>) -> Result<ArrayRef, ValueError> {
        let (ty, is_named) = (self.ty.stored(), values.data_type().is_string());
        let field = |ty: SqlType| ty.field("", true).with_data_type(values.data_type().clone());
        if ty.element().unwrap_or(ty) == SqlType::Composite(TypeId::RECORD) && *values.data_type() == ty.arrow() {
            return match is_binary && values.null_count() < values.len() {
                true => Err(ValueError::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    "the binary format of a record without a column definition list is not supported",
                )),
                false => Ok(values.clone()),
            };
        }
        match (self.may_name_objects(), is_binary, is_named) {
            (true, false, false) => named(values, &field(ty), time_context),
            (true, true, true) => {
                coerce(values.clone(), &field(SqlType::Text), &ColumnDef::new(ColumnId(0), &self.name, ty), "", time_context)
            }
            _ => Ok(values.clone()),
        }
    }
}

/// A result with rows.
pub struct Rows {
    /// Columns; batches of the stream have exactly these, converted to the Arrow types that [`WireType`] documents.
    pub columns: Arc<Vec<OutputColumn>>,
    /// How values are written where the client wants text.
    pub style: Style,
    /// The rows. Ends with an error when the statement fails or is cancelled; tell the session by [`crate::session::connection::Session::fail`].
    pub stream: BoxStream<'static, Result<RecordBatch, SqlError>>,
    /// First word of the command tag; the door appends the number of rows: `SELECT 5`, `INSERT 0 5`, `FETCH 5`. For tags without a
    /// count (`SHOW`, `EXPLAIN`) see `counted`.
    pub tag: &'static str,
    /// Whether the tag carries the number of rows.
    pub counted: bool,
    pub(crate) run: Run,
}

/// A result whose rows are all there.
pub struct ValueResult {
    /// Columns.
    pub columns: Arc<Vec<OutputColumn>>,
    pub(crate) rows: ValueRows,
    /// First word of the command tag. The number of rows follows it.
    pub tag: &'static str,
}

impl ValueResult {
    /// The rows, each with a value for each column.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &[RowValue]> {
        (0..self.rows.len()).map(|row| self.rows.row(row))
    }
}

/// How a result's rows come.
#[derive(Default)]
pub(crate) struct Run {
    /// They are there, and few: to write them out takes no time.
    pub(crate) is_at_hand: bool,
    /// From a BINARY cursor.
    pub(crate) is_binary: bool,
    /// Who knows the names of things, if a column may need them.
    pub(crate) time_context: Option<Box<TimeContext<'static>>>,
    /// Of the statement that gives them.
    pub(crate) lifetime: Option<Lifetime>,
}

impl Rows {
    /// Whether they go in binary to a client that has not said how it wants them.
    pub fn is_binary(&self) -> bool {
        self.run.is_binary
    }

    /// The same rows for one who writes each column in binary, or else in text.
    pub fn in_formats(mut self, are_binary: &[bool]) -> Rows {
        let Some(time_context) = self.run.time_context.take() else { return self };
        let (columns, are_binary) = (self.columns.clone(), are_binary.to_vec());
        let converted = move |batch: RecordBatch| {
            let arrays = batch.columns().iter().zip(columns.iter().zip(&are_binary));
            let arrays = arrays.map(|(array, (column, is_binary))| Ok((&column.name, column.in_format(array, *is_binary, &time_context)?)));
            let arrays = arrays.collect::<Result<Vec<_>, SqlError>>()?;
            RecordBatch::try_from_iter(arrays).map_err(|error| SqlError::internal(error.to_string()))
        };
        Rows { stream: self.stream.map(move |batch| batch.and_then(&converted)).boxed(), ..self }
    }

    /// What `make` makes of the rows, and it does so where statements run. Ends with 57014 when the statement is stopped, whether or not it
    /// takes notice.
    pub fn made_into<T: Send + 'static>(
        self,
        make: impl FnOnce(BoxStream<'static, Result<RecordBatch, SqlError>>) -> BoxStream<'static, Result<T, SqlError>>,
    ) -> BoxStream<'static, Result<T, SqlError>> {
        self.run.lifetime.unwrap_or_default().give(make(self.stream), self.run.is_at_hand)
    }

    pub(crate) fn at_hand(mut self, is_at_hand: bool) -> Rows {
        self.run.is_at_hand = is_at_hand;
        self
    }
}

/// COPY TO STDOUT.
pub struct CopyOut {
    /// True for the binary format.
    pub binary: bool,
    /// Columns.
    pub columns: usize,
    /// Header and trailer included.
    pub stream: BoxStream<'static, Result<CopyPart, SqlError>>,
    /// Rows sent so far; after the stream's end, the number in the tag `COPY n`.
    pub rows: Arc<AtomicU64>,
}

/// A parameter's value: an array of one row in the Arrow type that the parameter's [`WireType`] documents.
pub(crate) type ParamValue = ArrayRef;
