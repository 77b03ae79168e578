//! Columns to an Arrow IPC stream.
//!
//! Each CopyData message is one message of the stream: the schema, a record batch, or the end marker. So a client can keep a batch in the
//! buffer in which its driver has received it.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, RecordBatch, UInt32Array};
use arrow::compute::{concat_batches, take};
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use arrow::ipc::writer::StreamWriter;
use quire_error::SqlError;
use quire_types::{SqlType, bytes_of_rows};
use quire_values::Output;

use crate::file_columns::{FileColumns, arrow_error};
use crate::options::CopyFormat;
use crate::part::{COPY_DATA, CopyPart, part};

/// The size up to which small batches are gathered. Each batch costs its reader some microseconds a column, and is a chunk of its frame.
const BATCH_BYTES_MIN: usize = 256 << 10;
/// The size above which a batch of several rows is split. The server and the client's driver hold a few messages at once.
const BATCH_BYTES_MAX: usize = 4 << 20;
/// The most batches that are gathered, since a few rows may keep the buffers of a whole batch in memory.
const GATHERED_BATCHES_MAX: usize = 64;
/// A generous estimate of what a column adds to a message beside its values: its description, and the padding of its buffers.
const COLUMN_OVERHEAD_BYTES: usize = 512;

pub(crate) struct ArrowEncoder {
    /// The writer's buffer has the schema until that is sent, and is empty between later messages.
    writer: StreamWriter<Vec<u8>>,
    columns: FileColumns,
    /// The most blanks that the `char(n)` columns add to a row.
    padding_bytes: usize,
    /// Converted rows that have not been sent.
    gathered: Vec<RecordBatch>,
    gathered_bytes: usize,
}

impl ArrowEncoder {
    pub(crate) fn new(names: &[String], types: &[SqlType]) -> Result<ArrowEncoder, SqlError> {
        let columns = FileColumns::new(names, types, CopyFormat::Arrow)?;
        let writer = StreamWriter::try_new(vec![], &columns.schema).map_err(arrow_error)?;
        let padding_bytes = types.iter().map(|ty| if let SqlType::Char(length) = ty { *length as usize } else { 0 }).sum();
        Ok(ArrowEncoder { writer, columns, padding_bytes, gathered: vec![], gathered_bytes: 0 })
    }

    /// Returns the message with the schema, which begins the stream.
    pub(crate) fn header(&mut self) -> Result<CopyPart, SqlError> {
        let mut out = Output::default();
        let body = out.begin_message(COPY_DATA);
        out.put_slice(&std::mem::take(self.writer.get_mut()));
        out.end_message(body)?;
        Ok(part(out, 1, 0))
    }

    /// Consumes the first rows of a batch. Returns no message while too few rows are gathered.
    pub(crate) fn encode(&mut self, batch: &RecordBatch) -> Result<CopyPart, SqlError> {
        let mut count = batch.num_rows();
        while count > 1 && bytes_of_rows(&batch.slice(0, count)) + count * self.padding_bytes > BATCH_BYTES_MAX {
            count /= 2;
        }
        if count > 0 {
            let rows = self.columns.convert(&batch.slice(0, count))?;
            self.gathered_bytes += bytes_of_rows(&rows);
            self.gathered.push(rows);
        }
        if self.gathered_bytes < BATCH_BYTES_MIN && self.gathered.len() < GATHERED_BATCHES_MAX {
            return Ok(part(Output::default(), 0, count));
        }
        Ok(part(self.write_gathered()?, 1, count))
    }

    /// Returns the gathered rows and the end marker.
    pub(crate) fn finish(mut self) -> Result<CopyPart, SqlError> {
        let has_rows = !self.gathered.is_empty();
        let mut out = if has_rows { self.write_gathered()? } else { Output::default() };
        self.write_message(&mut out, |writer| writer.finish())?;
        Ok(part(out, 1 + usize::from(has_rows), 0))
    }

    /// Writes the gathered rows as one message.
    fn write_gathered(&mut self) -> Result<Output, SqlError> {
        let schema = self.columns.schema.clone();
        let rows = concat_batches(&schema, &std::mem::take(&mut self.gathered)).map_err(arrow_error)?;
        let columns = rows.columns().iter().map(without_hidden_values).collect::<Result<Vec<_>, _>>().map_err(arrow_error)?;
        let rows = RecordBatch::try_new(schema, columns).map_err(arrow_error)?;
        let overhead_bytes = rows.num_columns() * (rows.num_rows() / 8 + COLUMN_OVERHEAD_BYTES);
        let mut out = Output::with_capacity(std::mem::take(&mut self.gathered_bytes) + overhead_bytes);
        self.write_message(&mut out, |writer| writer.write(&rows))?;
        Ok(out)
    }

    /// Appends what `write` writes as a CopyData message. The writer borrows the output's buffer, so that the values are copied once.
    fn write_message(
        &mut self,
        out: &mut Output,
        write: impl FnOnce(&mut StreamWriter<Vec<u8>>) -> Result<(), ArrowError>,
    ) -> Result<(), SqlError> {
        assert!(self.writer.get_ref().is_empty(), "the schema is sent first");
        let body = out.begin_message(COPY_DATA);
        let written = out.append(|bytes| {
            std::mem::swap(bytes, self.writer.get_mut());
            let written = write(&mut self.writer);
            std::mem::swap(bytes, self.writer.get_mut());
            written
        });
        written.map_err(arrow_error)?;
        Ok(out.end_message(body)?)
    }
}

/// Clears what a column's buffers hold beside its values: the values below NULLs, and the bits behind the last row. The stream would carry
/// them, and they may be what a view or a policy hides from the client.
fn without_hidden_values(values: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    let values = match values.data_type() {
        // Their conversion has copied only the values.
        DataType::Utf8 | DataType::Binary => values.clone(),
        DataType::Boolean => copy_valid_rows(values)?,
        _ if values.null_count() > 0 => copy_valid_rows(values)?,
        _ => values.clone(),
    };
    let Some(lists) = values.as_list_opt::<i32>().cloned() else { return Ok(values) };
    let (field, offsets, items, nulls) = lists.into_parts();
    Ok(Arc::new(ListArray::try_new(field, offsets, without_hidden_values(&items)?, nulls)?))
}

fn copy_valid_rows(values: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    let count = values.len() as u32;
    let rows: Vec<u32> = match values.nulls() {
        // `take` gives zero for an index that is NULL and out of bounds.
        Some(nulls) => (0..count).zip(nulls).map(|(row, is_valid)| if is_valid { row } else { count }).collect(),
        None => (0..count).collect(),
    };
    take(values, &UInt32Array::new(rows.into(), values.nulls().cloned()), None)
}

#[cfg(test)]
mod tests;
