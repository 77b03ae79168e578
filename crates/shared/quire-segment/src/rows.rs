//! Delta rows as bytes: what one commit inserted into one table.
//!
//! An Arrow IPC stream begins with its schema, for one row as for a million. Here columns are named by their ids and SQL types, and the
//! rows follow as one IPC message. docs/internals/formats.md has it byte by byte.

use std::cell::RefCell;
use std::collections::{HashMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::buffer::Buffer;
use arrow::datatypes::{Field, Schema, SchemaRef};
use arrow::ipc::writer::{DictionaryTracker, IpcDataGenerator, IpcWriteOptions};
use arrow::ipc::{MetadataVersion, reader, root_as_message};
use bytes::{Buf, BufMut, Bytes};
use parking_lot::Mutex;
use quire_types::{FIELD_COLUMN_ID, SqlType, compact};

use self::fixed_layout::{Layout, Message};
use crate::SegmentError;

mod bounds;
mod fixed_layout;

/// The format version of encoded delta rows, stored in their first byte.
const FORMAT: u8 = 1;
const ALIGNMENT: usize = 8;
/// The capacity of a row decoder's schema cache. A table has one schema, and one more for each column change while rows were in the delta.
const SCHEMAS_MAX: usize = 1024;
/// The capacity of a thread's schema cache for encoding rows: more tables than an application's usual transactions write.
const WRITTEN_MAX: usize = 32;
/// The maximum number of Arrow IPC messages decoded into one batch: at most 64 MiB, well within the offsets of Arrow's view arrays.
const JOINED_MAX: usize = 1024;

thread_local! {
    /// The schemas in which this thread has last encoded rows, each with its header.
    static WRITTEN: RefCell<VecDeque<(RowSchema, Vec<u8>)>> = const { RefCell::new(VecDeque::new()) };
}

/// The Arrow schema of a commit's inserted rows, with the fixed-offset IPC message layout for small batches if the schema allows one.
#[derive(Debug)]
struct RowSchema {
    schema: SchemaRef,
    layout: Option<Layout>,
}

impl RowSchema {
    fn of(schema: SchemaRef) -> RowSchema {
        RowSchema { layout: Layout::of(&schema), schema }
    }
}

/// Encodes a table's rows, which must have the schema from `TableDef::arrow_schema`. Fails for a field without a column id or with an
/// unsupported type. Writes only the rows' own bytes of shared buffers.
pub fn encode_rows(rows: &RecordBatch) -> Result<Bytes, SegmentError> {
    WRITTEN.with_borrow_mut(|written| {
        let known = written.iter().position(|(shape, _)| Arc::ptr_eq(&shape.schema, rows.schema_ref()));
        if known.is_none() {
            written.truncate(WRITTEN_MAX - 1);
            written.push_front((RowSchema::of(rows.schema()), encode_header(rows.schema_ref())?));
        }
        let (shape, header) = &written[known.unwrap_or(0)];
        match shape.layout.as_ref().and_then(|layout| encode_few(header, layout, rows)) {
            Some(bytes) => Ok(bytes),
            None => encode_any(header, rows),
        }
    })
}

fn encode_few(header: &[u8], layout: &Layout, rows: &RecordBatch) -> Option<Bytes> {
    /// The estimated size of one encoded value, which saves most rows a second allocation.
    const VALUE_BYTES: usize = 48;
    if !(1..=fixed_layout::ROWS_MAX).contains(&rows.num_rows()) {
        return None;
    }
    let body_bytes = (rows.num_rows() * rows.num_columns() * VALUE_BYTES).min(fixed_layout::BODY_BYTES_MAX);
    let mut out = begin(header, layout.message_bytes(), body_bytes);
    layout.write(rows, &mut out)?;
    Some(out.into())
}

fn encode_any(header: &[u8], rows: &RecordBatch) -> Result<Bytes, SegmentError> {
    let options = IpcWriteOptions::try_new(ALIGNMENT, false, MetadataVersion::V5)?;
    let mut dictionaries = DictionaryTracker::new(true);
    let (_, encoded) = IpcDataGenerator {}.encode(&compact(rows)?, &mut dictionaries, &options, &mut Default::default())?;
    let mut out = begin(header, encoded.ipc_message.len(), encoded.arrow_data.len());
    out.put_slice(&encoded.ipc_message);
    out.resize(out.len().next_multiple_of(ALIGNMENT), 0);
    out.put_slice(&encoded.arrow_data);
    Ok(out.into())
}

/// Allocates the output buffer for encoded rows, and writes the header and message length.
fn begin(header: &[u8], message_bytes: usize, body_bytes: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(header.len() + 4 + 2 * ALIGNMENT + message_bytes + body_bytes);
    out.put_slice(header);
    out.put_u32_le(message_bytes as u32);
    out.resize(out.len().next_multiple_of(ALIGNMENT), 0);
    out
}

fn encode_header(schema: &Schema) -> Result<Vec<u8>, SegmentError> {
    let columns = schema.fields().len();
    let mut out = Vec::with_capacity(3 + columns * 32);
    out.put_u8(FORMAT);
    out.put_u16_le(u16::try_from(columns).map_err(|_| inconsistent("too many columns"))?);
    for field in schema.fields() {
        let id: Option<u32> = field.metadata().get(FIELD_COLUMN_ID).and_then(|id| id.parse().ok());
        let ty = SqlType::of_field(field).filter(|ty| ty.arrow() == *field.data_type());
        let (Some(id), Some(ty)) = (id, ty) else { return Err(inconsistent("a field that is no column of a table")) };
        let name = ty.stored_name();
        out.put_u32_le(id);
        out.put_u8(name.len() as u8);
        out.put_slice(name.as_bytes());
    }
    Ok(out)
}

/// Decodes delta rows, caching their schemas, which most batches share.
#[derive(Debug, Default)]
pub struct RowDecoder {
    schemas: Mutex<HashMap<Bytes, Arc<RowSchema>, foldhash::fast::RandomState>>,
}

impl RowDecoder {
    /// Decodes rows from [`encode_rows`]. The fields have column ids and SQL types but no names. Large batches share the input bytes if
    /// aligned. Every length is validated.
    pub fn decode(&self, bytes: &Bytes) -> Result<RecordBatch, SegmentError> {
        let parts = Parts::of(bytes)?;
        let shape = self.shape(parts.header)?;
        match shape.recognize(&parts) {
            Some(message) => shape.read_few(&[message]),
            None => shape.read_any(bytes, &parts),
        }
    }

    /// The rows of several commits, in order. Small neighbours of one schema become one batch, at little more than the cost of one.
    pub fn decode_all(&self, encoded: &[Bytes]) -> Result<Vec<RecordBatch>, SegmentError> {
        if let [bytes] = encoded {
            return Ok(vec![self.decode(bytes)?]);
        }
        let all = encoded.iter().map(|bytes| Ok((bytes, Parts::of(bytes)?))).collect::<Result<Vec<_>, SegmentError>>()?;
        let mut batches = vec![];
        for mut alike in all.chunk_by(|(_, a), (_, b)| a.header == b.header) {
            let shape = self.shape(alike[0].1.header)?;
            while let Some((bytes, first)) = alike.first() {
                let few: Vec<_> = alike.iter().take(JOINED_MAX).map_while(|(_, parts)| shape.recognize(parts)).collect();
                batches.push(if few.is_empty() { shape.read_any(bytes, first)? } else { shape.read_few(&few)? });
                alike = &alike[few.len().max(1)..];
            }
        }
        Ok(batches)
    }

    fn shape(&self, header: &[u8]) -> Result<Arc<RowSchema>, SegmentError> {
        let mut schemas = self.schemas.lock();
        if let Some(shape) = schemas.get(header) {
            return Ok(shape.clone());
        }
        let header = Bytes::copy_from_slice(header);
        let shape = Arc::new(RowSchema::of(Arc::new(schema_of(header.clone())?)));
        if schemas.len() >= SCHEMAS_MAX {
            schemas.clear();
        }
        schemas.insert(header, shape.clone());
        Ok(shape)
    }
}

/// The header, Arrow IPC message and body of the encoded rows that one commit inserted into a table.
struct Parts<'a> {
    header: &'a [u8],
    message: &'a [u8],
    body: &'a [u8],
}

impl Parts<'_> {
    fn of(bytes: &Bytes) -> Result<Parts<'_>, SegmentError> {
        let (header, length) = header(bytes)?;
        let start = (header + 4).next_multiple_of(ALIGNMENT);
        let end = start.checked_add(length).filter(|end| *end <= bytes.len()).ok_or_else(|| inconsistent("it ends too early"))?;
        Ok(Parts {
            header: &bytes[..header],
            message: &bytes[start..end],
            body: &bytes[end.next_multiple_of(ALIGNMENT).min(bytes.len())..],
        })
    }
}

impl RowSchema {
    fn recognize<'a>(&self, parts: &Parts<'a>) -> Option<Message<'a>> {
        self.layout.as_ref()?.recognize(parts.message, parts.body)
    }

    fn read_few(&self, messages: &[Message<'_>]) -> Result<RecordBatch, SegmentError> {
        let (mut columns, body) = (Vec::with_capacity(self.schema.fields().len()), fixed_layout::shared_body(messages));
        for (place, field) in self.schema.fields().iter().enumerate() {
            let column = self.layout.as_ref().and_then(|layout| layout.read(place, field.data_type(), messages, body.as_ref()));
            columns.push(column.ok_or_else(|| inconsistent("a column is damaged"))?);
        }
        Ok(RecordBatch::try_new(self.schema.clone(), columns)?)
    }

    fn read_any(&self, bytes: &Bytes, parts: &Parts<'_>) -> Result<RecordBatch, SegmentError> {
        let message = root_as_message(parts.message).map_err(|e| inconsistent(&e.to_string()))?;
        let batch = message.header_as_record_batch().ok_or_else(|| inconsistent("no rows"))?;
        if !bounds::hold(&batch, &self.schema, parts.body.len()) {
            return Err(inconsistent("a buffer is too short, or lies beyond their end"));
        }
        let body = Buffer::from(bytes.slice_ref(parts.body));
        let read = || reader::read_record_batch(&body, batch, self.schema.clone(), &HashMap::new(), None, &message.version());
        // Arrow's reader panics on some malformed messages.
        let rows = catch_unwind(AssertUnwindSafe(read)).map_err(|_| inconsistent("the decoder panicked"))?;
        Ok(rows?)
    }
}

/// Returns the length of the column header of encoded rows, and the length of the IPC message after it.
fn header(bytes: &Bytes) -> Result<(usize, usize), SegmentError> {
    let short = || inconsistent("it ends too early");
    let mut rest = bytes.as_ref();
    if rest.try_get_u8().map_err(|_| short())? != FORMAT {
        return Err(inconsistent("they are of another format"));
    }
    let columns = rest.try_get_u16_le().map_err(|_| short())?;
    for _ in 0..columns {
        rest.try_get_u32_le().map_err(|_| short())?;
        let name = usize::from(rest.try_get_u8().map_err(|_| short())?);
        rest = rest.get(name..).ok_or_else(short)?;
    }
    let header = bytes.len() - rest.len();
    Ok((header, rest.try_get_u32_le().map_err(|_| short())? as usize))
}

/// Builds the schema from a column header whose lengths have already been validated.
fn schema_of(mut header: Bytes) -> Result<Schema, SegmentError> {
    header.advance(1);
    let columns = header.get_u16_le();
    let field = |_: u16| -> Result<Field, SegmentError> {
        let id = header.get_u32_le();
        let length = usize::from(header.get_u8());
        let name = header.split_to(length);
        let ty = std::str::from_utf8(&name).ok().and_then(SqlType::parse_stored_name).ok_or_else(|| inconsistent("a type that is none"))?;
        let field = ty.field("", true);
        let mut metadata = field.metadata().clone();
        metadata.insert(FIELD_COLUMN_ID.to_string(), id.to_string());
        Ok(field.with_metadata(metadata))
    };
    Ok(Schema::new((0..columns).map(field).collect::<Result<Vec<_>, SegmentError>>()?))
}

fn inconsistent(reason: &str) -> SegmentError {
    SegmentError::Inconsistent(format!("delta rows: {reason}"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use arrow::array::{
        ArrayRef, BinaryViewArray, BooleanArray, Decimal128Array, FixedSizeBinaryArray, Int32Array, LargeBinaryArray, StringViewArray,
    };
    use proptest::prelude::*;

    use super::*;

    fn rows(count: usize) -> RecordBatch {
        let types =
            [SqlType::Int4, SqlType::Varchar(Some(20)), SqlType::Numeric { precision: 15, scale: 2 }, SqlType::Bool, SqlType::Bytea];
        let field = |(i, ty): (usize, &SqlType)| {
            let field = ty.field("c", true);
            let mut metadata = field.metadata().clone();
            metadata.insert(FIELD_COLUMN_ID.to_string(), (i + 7).to_string());
            field.with_metadata(metadata)
        };
        let schema = Schema::new(types.iter().enumerate().map(field).collect::<Vec<_>>());
        let null = |i: usize| i % 5 != 3;
        let columns: Vec<ArrayRef> = vec![
            Arc::new((0..count).map(|i| null(i).then_some(i as i32)).collect::<Int32Array>()),
            Arc::new((0..count).map(|i| null(i).then(|| format!("the value of number {i}"))).collect::<StringViewArray>()),
            Arc::new((0..count).map(|i| Some(i as i128)).collect::<Decimal128Array>().with_precision_and_scale(15, 2).unwrap()),
            Arc::new((0..count).map(|i| null(i).then_some(i % 2 == 0)).collect::<BooleanArray>()),
            Arc::new((0..count).map(|i| Some(vec![i as u8; i % 30])).collect::<BinaryViewArray>()),
        ];
        RecordBatch::try_new(Arc::new(schema), columns).unwrap()
    }

    #[test]
    fn rows_come_back_and_one_is_small() {
        let decoder = RowDecoder::default();
        for count in [1, 2, 100, 5000] {
            let (rows, bytes) = (rows(count), encode_rows(&rows(count)).unwrap());
            let decoded = decoder.decode(&bytes).unwrap();
            assert_eq!(decoded.columns(), rows.columns());
            let ids = |batch: &RecordBatch| batch.schema().fields().iter().map(|f| f.metadata().clone()).collect::<Vec<_>>();
            assert_eq!(ids(&decoded), ids(&rows));
        }
        assert_eq!(decoder.schemas.lock().len(), 1);
        assert!(encode_rows(&rows(1)).unwrap().len() < 900, "{}", encode_rows(&rows(1)).unwrap().len());
    }

    /// Checks that Arrow's IPC reader, the only one that earlier versions have, reads messages written in the fixed layout.
    #[test]
    fn arrow_reads_the_fixed_layout() {
        let field = |ty: SqlType| {
            let mut field = ty.field("c", true);
            field.metadata_mut().insert(FIELD_COLUMN_ID.to_string(), "1".to_string());
            field
        };
        let addresses =
            FixedSizeBinaryArray::try_from_sparse_iter_with_size((0..200).map(|i| (i % 3 > 0).then_some([i as u8; 6])), 6).unwrap();
        let numbers: LargeBinaryArray = (0..200).map(|i| (i % 4 > 0).then(|| vec![i as u8; i % 7])).collect();
        let schema = Schema::new(vec![field(SqlType::Macaddr), field(SqlType::Exact(None))]);
        let others = RecordBatch::try_new(Arc::new(schema), vec![Arc::new(addresses), Arc::new(numbers)]).unwrap();
        for all in [rows(200), others] {
            for rows in [all.slice(0, 1), all.slice(3, 1), all.slice(5, 64), all.slice(9, 150)] {
                let (bytes, decoder) = (encode_rows(&rows).unwrap(), RowDecoder::default());
                let parts = Parts::of(&bytes).unwrap();
                let shape = decoder.shape(parts.header).unwrap();
                assert!(shape.recognize(&parts).is_some());
                assert_eq!(shape.read_any(&bytes, &parts).unwrap().columns(), rows.columns());
                assert_eq!(decoder.decode(&bytes).unwrap().columns(), rows.columns());
            }
        }
    }

    #[test]
    fn small_neighbours_become_one_batch() {
        let all = rows(1000);
        let encoded = [(0, 1), (1, 20), (21, 2), (23, 900), (923, 77)].map(|(from, count)| encode_rows(&all.slice(from, count)).unwrap());
        let batches = RowDecoder::default().decode_all(&encoded).unwrap();
        let expected = [all.slice(0, 23), all.slice(23, 900), all.slice(923, 77)];
        assert!(batches.iter().map(RecordBatch::columns).eq(expected.iter().map(RecordBatch::columns)));
    }

    #[test]
    fn fields_that_are_no_columns_are_refused() {
        let schema = Schema::new(vec![SqlType::Int4.field("a", true)]);
        let batch = RecordBatch::try_new(Arc::new(schema), vec![Arc::new(Int32Array::from(vec![1]))]).unwrap();
        assert!(encode_rows(&batch).is_err());
    }

    proptest! {
        /// Checks that decoding corrupted or truncated bytes terminates, with rows or an error.
        #[test]
        fn damaged_bytes_are_an_error_or_rows(flips in prop::collection::vec((0usize..2000, any::<u8>()), 1..8), cut in 0usize..2000) {
            for count in [1, 9] {
                let mut bytes = encode_rows(&rows(count)).unwrap().to_vec();
                for &(at, with) in &flips {
                    let at = at % bytes.len();
                    bytes[at] ^= with;
                }
                bytes.truncate(cut);
                let _either = RowDecoder::default().decode(&Bytes::from(bytes));
            }
        }
    }
}
