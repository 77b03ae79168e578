//! Encodes the few rows of a small commit as an Arrow IPC message in which every number has a fixed offset.
//!
//! Arrow's writer and reader spend several microseconds per row on flatbuffers and array descriptions. For non-nested columns, the message
//! here is a template with numbers filled in. Any IPC reader can read it; ours recognizes the template, and reads many messages into one
//! batch.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BinaryViewArray, BooleanArray, BooleanBufferBuilder, ByteView, FixedSizeBinaryArray, GenericByteViewArray,
    LargeBinaryBuilder, NullBufferBuilder, PrimitiveArray, RecordBatch, StringViewArray, downcast_primitive, downcast_primitive_array,
};
use arrow::buffer::{BooleanBuffer, Buffer, MutableBuffer, NullBuffer, ScalarBuffer};
use arrow::datatypes::{ByteViewType, DataType, Schema};
use arrow::util::bit_util::get_bit;
use bytes::BufMut;

use super::ALIGNMENT;

/// The maximum number of rows in an Arrow IPC message that is written from a fixed template. More rows, or a larger body, go through Arrow,
/// which shares the bytes instead of copying them.
pub(super) const ROWS_MAX: usize = 256;
pub(super) const BODY_BYTES_MAX: usize = 64 << 10;
/// The largest body of which the decoded columns share one copy. Memory accounting counts the whole copy for each of them.
const SHARED_BYTES_MAX: usize = 256;
/// The offset of the body length in the fixed template of an Arrow IPC message. The offsets of the row count and the first column's node
/// follow.
const BODY_LENGTH_AT: usize = 24;
const ROWS_AT: usize = 56;
const NODES_AT: usize = 80;
/// The byte ranges of the Arrow IPC message template, before its field nodes, that do not depend on the rows.
const CONSTANT: [Range<usize>; 3] = [0..BODY_LENGTH_AT, BODY_LENGTH_AT + 8..ROWS_AT, ROWS_AT + 8..NODES_AT];
/// The size of an IPC field node (row and NULL counts) or buffer entry (offset and length).
const PAIR_BYTES: usize = 16;
/// The maximum length of a value that an Arrow view stores inline.
const INLINE_BYTES_MAX: u32 = 12;

/// The fixed-layout IPC message template for one schema.
#[derive(Debug)]
pub(super) struct Layout {
    template: Vec<u8>,
    /// The offset of each column's first buffer entry in the message.
    buffers_at: Vec<usize>,
}

/// An Arrow IPC message in which every number has a fixed offset, with its body.
pub(super) struct Message<'a> {
    numbers: &'a [u8],
    body: &'a [u8],
    rows: usize,
}

impl Layout {
    /// Builds the message template for a schema; `None` if the schema has a nested type or no columns.
    pub(super) fn of(schema: &Schema) -> Option<Layout> {
        let columns = Some(schema.fields().len()).filter(|columns| *columns > 0)?;
        let first_buffer_at = NODES_AT + columns * PAIR_BYTES + 8;
        let (mut buffers_at, mut buffers, mut views) = (Vec::with_capacity(columns), 0, 0);
        for field in schema.fields() {
            buffers_at.push(first_buffer_at + buffers * PAIR_BYTES);
            match field.data_type() {
                DataType::Utf8View | DataType::BinaryView => (buffers, views) = (buffers + 3, views + 1),
                DataType::LargeBinary => buffers += 3,
                DataType::Boolean | DataType::FixedSizeBinary(_) => buffers += 2,
                other => buffers += other.primitive_width().map(|_| 2)?,
            }
        }
        Some(Layout { template: template(columns, buffers, views), buffers_at })
    }

    pub(super) fn message_bytes(&self) -> usize {
        self.template.len()
    }

    /// Appends the message and its body. `None` when the body would be too large.
    pub(super) fn write(&self, rows: &RecordBatch, out: &mut Vec<u8>) -> Option<()> {
        let message_at = out.len();
        out.put_slice(&self.template);
        let mut writer = Writer { message_at, body_at: out.len(), start: out.len(), next_buffer_at: *self.buffers_at.first()?, out };
        writer.set(ROWS_AT, rows.num_rows());
        for (place, column) in rows.columns().iter().enumerate() {
            writer.set(NODES_AT + place * PAIR_BYTES, rows.num_rows());
            writer.set(NODES_AT + place * PAIR_BYTES + 8, column.null_count());
            writer.column(column.as_ref())?;
        }
        writer.set(BODY_LENGTH_AT, writer.out.len() - writer.body_at);
        Some(())
    }

    /// Matches an IPC message against the template; `None` if another writer laid the message out.
    pub(super) fn recognize<'a>(&self, numbers: &'a [u8], body: &'a [u8]) -> Option<Message<'a>> {
        let fits = numbers.len() == self.template.len() && CONSTANT.into_iter().all(|part| numbers[part.clone()] == self.template[part]);
        let rows = number(numbers, ROWS_AT).filter(|rows| fits && *rows <= ROWS_MAX && body.len() <= BODY_BYTES_MAX)?;
        Some(Message { numbers, body, rows })
    }

    /// Reads one column from all the messages into one array; `None` if a message is damaged. `body` is from [`shared_body`].
    pub(super) fn read(&self, place: usize, ty: &DataType, messages: &[Message<'_>], body: Option<&Buffer>) -> Option<ArrayRef> {
        let column = Column { messages, body, at: *self.buffers_at.get(place)?, rows: messages.iter().map(|message| message.rows).sum() };
        let nulls = column.nulls(NODES_AT + place * PAIR_BYTES + 8)?.finish();
        macro_rules! primitive {
            ($t:ty) => {
                Arc::new(PrimitiveArray::<$t>::new(column.fixed(ty.primitive_width()?)?.into(), nulls).with_data_type(ty.clone()))
            };
        }
        let array: ArrayRef = downcast_primitive! {
            ty => (primitive),
            DataType::Boolean => Arc::new(BooleanArray::new(column.booleans()?, nulls)),
            DataType::FixedSizeBinary(width) => Arc::new(FixedSizeBinaryArray::try_new(*width, column.fixed(*width as usize)?, nulls).ok()?),
            DataType::Utf8View => Arc::new(column.views().and_then(|(views, data)| StringViewArray::try_new(views, data, nulls).ok())?),
            DataType::BinaryView => Arc::new(column.views().and_then(|(views, data)| BinaryViewArray::try_new(views, data, nulls).ok())?),
            _ => column.large_binaries(nulls.as_ref())?,
        };
        Some(array)
    }
}

/// Copies the body of a single small message, so that its columns need no buffers of their own.
pub(super) fn shared_body(messages: &[Message<'_>]) -> Option<Buffer> {
    let [Message { body, .. }] = messages else { return None };
    (body.len() <= SHARED_BYTES_MAX).then(|| {
        let mut copy = aligned(body.len());
        copy.extend_from_slice(body);
        copy.into()
    })
}

/// Allocates room for values with the alignment that the widest one needs. Arrow's own is far more, which makes small allocations slow.
fn aligned(bytes: usize) -> MutableBuffer {
    MutableBuffer::from(Vec::<u128>::with_capacity(bytes.div_ceil(size_of::<u128>())))
}

/// A flatbuffer of Arrow's `Message` with a `RecordBatch`, in which all numbers that depend on the rows are zero.
fn template(columns: usize, buffers: usize, views: usize) -> Vec<u8> {
    const VERSION_5: u16 = 4;
    const RECORD_BATCH: u16 = 3;
    let buffers_at = NODES_AT + columns * PAIR_BYTES + 4;
    let counts_at = buffers_at + buffers * PAIR_BYTES + 8;
    let mut out = Vec::with_capacity(counts_at + 4 + views * 8);
    // The root is at 16. A vtable has its own size, its table's, and the places of the fields: version, kind, header, length of the body.
    out.put_u32_le(16);
    [12, 20, 16, 18, 4, 8].into_iter().for_each(|entry| out.put_u16_le(entry));
    // A table begins with the distance back to its vtable. The header is 32 bytes on.
    [12, 32, 0, 0].into_iter().for_each(|entry| out.put_u32_le(entry));
    [VERSION_5, RECORD_BATCH].into_iter().for_each(|entry| out.put_u16_le(entry));
    // The header's vtable, with padding: rows, nodes, buffers, no compression, counts of data buffers.
    [14, 24, 4, 12, 16, 0, 20, 0].into_iter().for_each(|entry| out.put_u16_le(entry));
    [16, 0, 0].into_iter().for_each(|entry| out.put_u32_le(entry));
    for vector_at in [NODES_AT - 4, buffers_at, counts_at] {
        out.put_u32_le((vector_at - out.len()) as u32);
    }
    for pairs in [columns, buffers] {
        out.put_u32_le(pairs as u32);
        out.put_bytes(0, pairs * PAIR_BYTES + 4);
    }
    out.put_u32_le(views as u32);
    (0..views).for_each(|_| out.put_u64_le(1));
    out
}

fn number(bytes: &[u8], at: usize) -> Option<usize> {
    usize::try_from(u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?)).ok()
}

/// Appends buffers to an Arrow IPC body, and records their offsets and lengths in its message.
struct Writer<'a> {
    out: &'a mut Vec<u8>,
    message_at: usize,
    body_at: usize,
    /// The offset at which the buffer being written starts.
    start: usize,
    next_buffer_at: usize,
}

impl Writer<'_> {
    fn set(&mut self, at: usize, number: usize) {
        self.out[self.message_at + at..][..8].copy_from_slice(&(number as u64).to_le_bytes());
    }

    fn put(&mut self, bytes: &[u8]) -> Option<()> {
        (self.out.len() - self.body_at + bytes.len() <= BODY_BYTES_MAX).then(|| self.out.extend_from_slice(bytes))
    }

    fn end_buffer(&mut self) {
        self.set(self.next_buffer_at, self.start - self.body_at);
        self.set(self.next_buffer_at + 8, self.out.len() - self.start);
        self.next_buffer_at += PAIR_BYTES;
        self.start = self.out.len().next_multiple_of(ALIGNMENT);
        self.out.resize(self.start, 0);
    }

    fn bits(&mut self, bits: &BooleanBuffer) -> Option<()> {
        bits.bit_chunks().iter_padded().take(bits.len().div_ceil(64)).try_for_each(|word| self.put(&word.to_le_bytes()))
    }

    fn column(&mut self, column: &dyn Array) -> Option<()> {
        if let Some(nulls) = column.nulls().filter(|nulls| nulls.null_count() > 0) {
            self.bits(nulls.inner())?;
        }
        self.end_buffer();
        let written = downcast_primitive_array! {
            column => self.put(column.values().inner()),
            DataType::Boolean => self.bits(column.as_boolean().values()),
            DataType::FixedSizeBinary(_) => (0..column.len()).try_for_each(|row| self.put(column.as_fixed_size_binary().value(row))),
            DataType::Utf8View => self.views(column.as_string_view()),
            DataType::BinaryView => self.views(column.as_binary_view()),
            _ => self.large_binaries(column),
        };
        written.map(|()| self.end_buffer())
    }

    /// Writes the 16-byte views of an Arrow string or binary view column, and one data buffer with only the values that they reference.
    fn views<T: ByteViewType>(&mut self, column: &GenericByteViewArray<T>) -> Option<()> {
        let views = || column.views().iter().enumerate().map(|(row, view)| ByteView::from(if column.is_valid(row) { *view } else { 0 }));
        let mut offset = 0u32;
        for mut view in views() {
            if view.length > INLINE_BYTES_MAX {
                (view.buffer_index, view.offset) = (0, offset);
                offset = offset.checked_add(view.length)?;
            }
            self.put(&view.as_u128().to_le_bytes())?;
        }
        self.end_buffer();
        views().filter(|view| view.length > INLINE_BYTES_MAX).try_for_each(|view| {
            self.put(&column.data_buffers()[view.buffer_index as usize].as_slice()[view.offset as usize..][..view.length as usize])
        })
    }

    fn large_binaries(&mut self, column: &dyn Array) -> Option<()> {
        let column = column.as_binary_opt::<i64>()?;
        let (first, last) = (*column.value_offsets().first()?, *column.value_offsets().last()?);
        column.value_offsets().iter().try_for_each(|offset| self.put(&(offset - first).to_le_bytes()))?;
        self.end_buffer();
        self.put(&column.value_data()[first as usize..last as usize])
    }
}

/// A reader of one column across several IPC messages, which bounds-checks every number in them.
struct Column<'a> {
    messages: &'a [Message<'a>],
    /// The copy of the only message's body that all columns share, if there is one.
    body: Option<&'a Buffer>,
    /// The offset of the column's first buffer entry in each message.
    at: usize,
    rows: usize,
}

impl<'a> Column<'a> {
    fn buffer(&self, message: &Message<'a>, ordinal: usize) -> Option<&'a [u8]> {
        let at = self.at + ordinal * PAIR_BYTES;
        message.body.get(number(message.numbers, at)?..)?.get(..number(message.numbers, at + 8)?)
    }

    /// Returns the first `bytes` of a buffer as a slice of the shared body, if they lie there at a multiple of `alignment`.
    fn shared(&self, ordinal: usize, bytes: usize, alignment: usize) -> Option<Buffer> {
        let (body, message) = (self.body?, self.messages.first()?);
        let at = number(message.numbers, self.at + ordinal * PAIR_BYTES)?;
        (bytes <= self.buffer(message, ordinal)?.len() && at.is_multiple_of(alignment)).then(|| body.slice_with_length(at, bytes))
    }

    fn nulls(&self, count_at: usize) -> Option<NullBufferBuilder> {
        let mut nulls = NullBufferBuilder::new(self.rows);
        for message in self.messages {
            if number(message.numbers, count_at)? == 0 {
                nulls.append_n_non_nulls(message.rows);
            } else {
                let bits = self.buffer(message, 0)?.get(..message.rows.div_ceil(8))?;
                (0..message.rows).for_each(|row| nulls.append(get_bit(bits, row)));
            }
        }
        Some(nulls)
    }

    fn booleans(&self) -> Option<BooleanBuffer> {
        let mut values = BooleanBufferBuilder::new(self.rows);
        for message in self.messages {
            values.append_packed_range(0..message.rows, self.buffer(message, 1)?.get(..message.rows.div_ceil(8))?);
        }
        Some(values.finish())
    }

    fn fixed(&self, width: usize) -> Option<Buffer> {
        if let Some(values) = self.shared(1, self.rows * width, width.next_power_of_two()) {
            return Some(values);
        }
        let mut values = aligned(self.rows * width);
        for message in self.messages {
            values.extend_from_slice(self.buffer(message, 1)?.get(..message.rows * width)?);
        }
        Some(values.into())
    }

    fn views(&self) -> Option<(ScalarBuffer<u128>, Arc<[Buffer]>)> {
        let bytes = self.messages.iter().map(|message| self.buffer(message, 2).map(<[u8]>::len)).sum::<Option<usize>>()?;
        if bytes == 0 {
            return Some((self.fixed(size_of::<u128>())?.into(), Arc::default()));
        }
        if let Some(data) = self.shared(2, bytes, 1) {
            return Some((self.fixed(size_of::<u128>())?.into(), Arc::from([data])));
        }
        let (mut views, mut data) = (Vec::with_capacity(self.rows), Vec::<u8>::with_capacity(bytes));
        for message in self.messages {
            for view in self.buffer(message, 1)?.as_chunks().0.get(..message.rows)? {
                let mut view = ByteView::from(u128::from_le_bytes(*view));
                if view.length > INLINE_BYTES_MAX {
                    view.offset = view.offset.checked_add(u32::try_from(data.len()).ok()?)?;
                }
                views.push(view.as_u128());
            }
            data.extend_from_slice(self.buffer(message, 2)?);
        }
        Some((views.into(), Arc::from([Buffer::from_vec(data)])))
    }

    fn large_binaries(&self, nulls: Option<&NullBuffer>) -> Option<ArrayRef> {
        let mut values = LargeBinaryBuilder::with_capacity(self.rows, 0);
        let rows = self.messages.iter().flat_map(|message| (0..message.rows).map(move |row| (message, row)));
        for (place, (message, row)) in rows.enumerate() {
            let offsets = self.buffer(message, 1)?;
            let value = self.buffer(message, 2)?.get(number(offsets, row * 8)?..number(offsets, row * 8 + 8)?)?;
            values.append_option(nulls.is_none_or(|nulls| nulls.is_valid(place)).then_some(value));
        }
        Some(Arc::new(values.finish()))
    }
}
