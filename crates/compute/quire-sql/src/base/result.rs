//! The results of statements: rows with their columns, and the output of COPY.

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

/// The error message for a prepared statement whose result columns would now differ.
pub const CHANGED_RESULT: &str = "cached plan must not change result type";

/// One column of a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutputColumn {
    /// The column's name, as PostgreSQL would choose it.
    pub name: String,
    pub ty: WireType,
    /// The oid of the table that the column comes from, or 0 if it is computed.
    pub table_oid: u32,
    /// The result column's number in its source table, counting from 1, or 0 if it is computed.
    pub column_number: i16,
    /// The column's collation, or `None` for the database's default.
    pub collation: Option<quire_types::Collation>,
}

/// Describes a result's columns for clients. As in PostgreSQL, a domain appears as its base type.
pub(crate) fn output_columns(columns: &[Column], catalog: &Catalog) -> Arc<Vec<OutputColumn>> {
    let output = |column: &Column| {
        let (table_oid, column_number) = column.origin.unwrap_or_default();
        let ty = WireType::new(column.ty.base(catalog), catalog);
        OutputColumn { name: column.name.clone(), ty, table_oid, column_number, collation: column.collation.clone() }
    };
    Arc::new(columns.iter().map(output).collect())
}

impl OutputColumn {
    /// Whether the column may contain values of an object identifier type such as `regclass`.
    pub(crate) fn may_name_objects(&self) -> bool {
        let ty = self.ty.stored();
        matches!(ty.element().unwrap_or(ty), SqlType::Reg(_) | SqlType::Composite(_))
    }

    /// Converts a column's values for the text or binary format: values of `regclass` and similar types are names in text, and oids in
    /// binary.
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

/// A statement's result as a stream of row batches.
pub struct Rows {
    /// The result's columns. The stream's batches have exactly these, in the Arrow types that [`WireType`] documents.
    pub columns: Arc<Vec<OutputColumn>>,
    /// The styles in which values are printed in the text format.
    pub style: Style,
    /// The result's rows. The stream ends with an error when the statement fails or is cancelled; report that with
    /// [`crate::session::connection::Session::fail`].
    pub stream: BoxStream<'static, Result<RecordBatch, SqlError>>,
    /// The beginning of the command tag. quire-pg appends the number of rows if `counted`: `SELECT 5`, `INSERT 0 5`, `FETCH 5`, but `SHOW`.
    pub tag: &'static str,
    /// Whether the command tag includes the number of rows.
    pub counted: bool,
    pub(crate) run: Run,
}

/// A statement's result whose rows are all in memory as values.
pub struct ValueResult {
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

/// How the rows of a streamed result are delivered.
#[derive(Default)]
pub(crate) struct Run {
    /// Whether a result's rows are already computed and so few that serializing them takes negligible time.
    pub(crate) is_at_hand: bool,
    /// Whether the rows come from a BINARY cursor.
    pub(crate) is_binary: bool,
    /// The context that converts between oids and object names, if a column may need that.
    pub(crate) time_context: Option<Box<TimeContext<'static>>>,
    /// The lifetime of the statement that produces the rows, through which it is cancelled.
    pub(crate) lifetime: Option<Lifetime>,
}

impl Rows {
    /// Whether the rows are sent in binary when the client has not chosen a format, as from a BINARY cursor.
    pub fn is_binary(&self) -> bool {
        self.run.is_binary
    }

    /// Converts the rows for output in which each column is binary or text, as `are_binary` says.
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

    /// Transforms the stream of rows with `make`, on the threads that run statements. The result ends with 57014 when the statement is
    /// cancelled, whether or not the statement notices.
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

/// The result of COPY TO STDOUT: a stream of CopyData messages.
pub struct CopyOut {
    /// Whether the COPY data is in a binary format.
    pub binary: bool,
    /// The number of columns in each row that COPY TO sends.
    pub columns: usize,
    /// The COPY data in chunks, including header and trailer.
    pub stream: BoxStream<'static, Result<CopyPart, SqlError>>,
    /// Rows sent so far; after the stream's end, the number in the tag `COPY n`.
    pub rows: Arc<AtomicU64>,
}

/// A parameter's value: an array of one row in the Arrow type that the parameter's [`WireType`] documents.
pub(crate) type ParamValue = ArrayRef;
