//! Runs a function in the language SQL, and builds its result from the rows of its last statement.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, StructArray, new_null_array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::concat;
use arrow::datatypes::{DataType, Field, FieldRef};
use arrow::record_batch::RecordBatch;
use futures::TryStreamExt;
use quire_error::sqlstate;
use quire_table::indexes::unique_key::arrow_error;
use quire_types::{ColumnDef, ColumnId, FunctionDef, FunctionType, SqlType, TypeId, is_range};

use crate::SqlError;
use crate::base::result::{OutputColumn, ValueResult};
use crate::base::row_value::RowValue;
use crate::base::wire_values::field_of;
use crate::dml::response::Response;
use crate::names::functions::value_type;
use crate::session::connection::Session;
use crate::session::prepared::Job;
use crate::session::transactions::transaction_block::is_transaction_control;

/// The columns and rows that the last statement of a SQL function returned.
struct LastResult {
    columns: Arc<Vec<OutputColumn>>,
    batches: Vec<RecordBatch>,
}

impl Session {
    pub(super) async fn run_sql(
        &mut self,
        function: &Arc<FunctionDef>,
        arguments: &[RowValue],
        gives: &FieldRef,
    ) -> Result<RowValue, SqlError> {
        let (statements, mut last) = (self.sql_bodies.of(function, arguments, &self.statement.cell)?, None);
        let has_result = function.returns != FunctionType::VOID || function.results().next().is_some();
        for (place, statement) in statements.iter().enumerate() {
            if let Some(control) = statement.parsed.command.sql().filter(|sql| is_transaction_control(sql)) {
                let word = control.to_string().split_whitespace().next().unwrap_or_default().to_string();
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("{word} is not allowed in an SQL function")));
            }
            let is_result = has_result && place + 1 == statements.len();
            let job = Job { statement, values: arguments, rows_max: (is_result && !function.returns_set).then_some(1) };
            let rows = match self.run_nested(job).await.map_err(SqlError::without_place)? {
                Response::Values(values) if is_result && needs_no_cast(&values, function, gives) => {
                    return Ok(values.rows.into_values().into_iter().next().unwrap_or_default());
                }
                Response::Values(values) if is_result => self.statement.streamed(values)?,
                Response::Rows(rows) => rows,
                _ => continue,
            };
            last = is_result.then_some(LastResult { columns: rows.columns, batches: rows.stream.try_collect().await? });
        }
        let (array, ty) = (self.value_of(function, last, gives)?, value_type(function.returns));
        Ok(if array.is_valid(0) && array.data_type().is_nested() { RowValue::Other(array, 0) } else { RowValue::from_array(&array, 0, ty) })
    }

    /// Builds a SQL function's result from its last statement's rows: the first row, or all rows if the function returns a set.
    fn value_of(&self, function: &FunctionDef, given: Option<LastResult>, gives: &FieldRef) -> Result<ArrayRef, SqlError> {
        if function.returns == FunctionType::VOID && function.results().next().is_none() {
            return Ok(new_null_array(gives.data_type(), 1));
        }
        let mismatch = |detail: &str| self.statement.return_type_mismatch(function, detail);
        let given = given.ok_or_else(|| mismatch(self.statement.no_final_rows()))?;
        let one = match gives.data_type() {
            DataType::List(item) if function.returns_set => item.clone(),
            _ => gives.clone(),
        };
        let mut parts = vec![];
        for batch in &given.batches {
            if batch.num_rows() > 0 && (function.returns_set || parts.is_empty()) {
                let batch = if function.returns_set { batch.clone() } else { batch.slice(0, 1) };
                let made = self.rows_as(&given.columns, &batch, &one)?;
                parts.push(made.ok_or_else(|| mismatch("Final statement returns a wrong number of columns."))?);
            }
        }
        let internal = |error: arrow::error::ArrowError| SqlError::internal(error.to_string());
        let empty = new_null_array(one.data_type(), usize::from(!function.returns_set));
        let parts: Vec<&dyn Array> = if parts.is_empty() { vec![&empty] } else { parts.iter().map(AsRef::as_ref).collect() };
        let rows = concat(&parts).map_err(internal)?;
        match gives.data_type() {
            DataType::List(item) if function.returns_set => {
                let list = ListArray::try_new(item.clone(), OffsetBuffer::from_lengths([rows.len()]), rows, None);
                Ok(Arc::new(list.map_err(internal)?))
            }
            _ => Ok(rows),
        }
    }

    /// Casts each row of a result to one value of the wanted type. Returns `None` if the result has the wrong number of columns.
    fn rows_as(&self, columns: &[OutputColumn], batch: &RecordBatch, wanted: &Field) -> Result<Option<ArrayRef>, SqlError> {
        let time_context = self.statement.statement_time_context();
        let assigned = |values: &ArrayRef, from: &Field, to: &Field| {
            // A record without a column definition list is held as its text.
            let ty = SqlType::of_field(to).filter(|ty| *ty != SqlType::Composite(TypeId::RECORD)).unwrap_or(SqlType::Text);
            let loses_blanks = SqlType::of_field(from) == Some(SqlType::Bpchar) && ty != SqlType::Bpchar;
            let values = if loses_blanks { quire_values::keys::without_blanks(values.as_string_view()) } else { values.clone() };
            quire_values::coerce(values, from, &ColumnDef::new(ColumnId(0), from.name(), ty), "", &time_context)
        };
        let fields =
            columns.iter().zip(batch.columns()).map(|(column, values)| field_of(values, column.ty.stored()).with_name(&column.name));
        let all =
            StructArray::try_new_with_length(fields.collect(), batch.columns().to_vec(), None, batch.num_rows()).map_err(arrow_error)?;
        let is_one_row = matches!(columns, [only] if matches!(only.ty.stored(), SqlType::Composite(_)));
        Ok(match wanted.data_type() {
            DataType::Struct(fields) if !is_range(wanted.data_type()) => {
                let rows =
                    all.columns().first().filter(|_| is_one_row && fields.len() > 1).and_then(|only| only.as_struct_opt()).unwrap_or(&all);
                if rows.num_columns() != fields.len() {
                    return Ok(None);
                }
                let parts = rows.columns().iter().zip(rows.fields()).zip(fields).map(|((values, from), to)| assigned(values, from, to));
                Some(Arc::new(
                    StructArray::try_new(fields.clone(), parts.collect::<Result<_, _>>()?, rows.nulls().cloned()).map_err(arrow_error)?,
                ))
            }
            _ if !is_one_row && matches!(SqlType::of_field(wanted), Some(SqlType::Composite(_))) => {
                let rows: ArrayRef = Arc::new(all);
                Some(assigned(&rows, &field_of(&rows, SqlType::Composite(TypeId::RECORD)), wanted)?)
            }
            _ if columns.len() == 1 => Some(assigned(all.column(0), &all.fields()[0], wanted)?),
            _ => None,
        })
    }
}

/// Whether the first value of a statement's result can be returned as the function's result without a cast.
fn needs_no_cast(values: &ValueResult, function: &FunctionDef, gives: &Field) -> bool {
    let ([column], false) = (&values.columns[..], function.returns_set || function.is_procedure()) else { return false };
    let wanted = value_type(function.returns);
    let is_alike = match column.ty.stored() {
        SqlType::Composite(_) | SqlType::Array(_) => false,
        SqlType::Numeric { .. } => wanted == SqlType::NUMERIC,
        SqlType::Text | SqlType::Varchar(_) => matches!(wanted, SqlType::Text | SqlType::Varchar(None)),
        given => given == wanted,
    };
    is_alike && matches!(function.returns, FunctionType::Value(..)) && *gives.data_type() == wanted.arrow()
}
