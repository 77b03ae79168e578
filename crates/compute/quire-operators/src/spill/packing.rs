//! The form of a batch in a spill file, which never outlives its process.
//!
//! Numbers are distances from their least, in as few bytes as the greatest needs. Texts are their lengths, and their bytes in LZ4. Other
//! columns are Arrow IPC in LZ4.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayData, ArrayRef, AsArray, BinaryViewArray, BooleanArray, GenericByteViewArray, LargeBinaryArray, LargeStringArray,
    RecordBatch, RecordBatchOptions, StringViewArray, make_array,
};
use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer, OffsetBuffer};
use arrow::datatypes::{ArrowNativeType, ByteViewType, DataType, SchemaRef};
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::StreamWriter;
use datafusion::common::{DataFusionError, Result, internal_datafusion_err};
use quire_types::compact;

/// The first byte of a column that is Arrow IPC.
const IPC: u8 = 0;
/// The first byte of a packed column without NULLs.
const PACKED: u8 = 1;
/// The first byte of a packed column whose values follow a bitmap of NULLs.
const PACKED_WITH_NULLS: u8 = 2;

pub(super) fn pack(batch: &RecordBatch) -> Result<Vec<u8>> {
    let mut packed = vec![];
    for column in batch.columns() {
        pack_column(column, &mut packed)?;
    }
    Ok(packed)
}

pub(super) fn unpack(packed: &[u8], schema: &SchemaRef, rows: usize) -> Result<RecordBatch> {
    let mut reader = Reader { rest: packed, rows };
    let columns = schema.fields().iter().map(|field| reader.column(field.data_type())).collect::<Result<_>>()?;
    Ok(RecordBatch::try_new_with_options(schema.clone(), columns, &RecordBatchOptions::new().with_row_count(Some(rows)))?)
}

fn pack_column(column: &ArrayRef, packed: &mut Vec<u8>) -> Result<()> {
    if let Some(numbers) = as_numbers(column) {
        put_nulls(column.nulls(), packed);
        put_numbers(&numbers, packed);
        return Ok(());
    }
    match column.data_type() {
        DataType::Boolean => {
            put_nulls(column.nulls(), packed);
            put_bits(column.as_boolean().values(), packed);
            Ok(())
        }
        DataType::Utf8View => put_views(column.as_string_view(), packed),
        DataType::BinaryView => put_views(column.as_binary_view(), packed),
        _ => put_ipc(&compact(&alone(column.clone())?)?, packed),
    }
}

/// Returns the bits of a column's values as integers, if they fit in 64.
fn as_numbers(column: &ArrayRef) -> Option<Vec<i64>> {
    fn widened<T: ArrowNativeType + Into<i64>>(data: &ArrayData) -> Vec<i64> {
        data.buffer::<T>(0)[..data.len()].iter().map(|value| (*value).into()).collect()
    }
    let width = column.data_type().primitive_width()?;
    let data = column.to_data();
    match (width, column.data_type()) {
        (1, _) => Some(widened::<i8>(&data)),
        (2, _) => Some(widened::<i16>(&data)),
        (4, _) => Some(widened::<i32>(&data)),
        (_, DataType::Interval(_)) => None,
        (8, _) => Some(widened::<i64>(&data)),
        (_, DataType::Decimal128(..)) => {
            let values = &data.buffer::<i128>(0)[..data.len()];
            values.iter().all(|value| i64::try_from(*value).is_ok()).then(|| values.iter().map(|value| *value as i64).collect())
        }
        _ => None,
    }
}

fn put_nulls(nulls: Option<&NullBuffer>, packed: &mut Vec<u8>) {
    packed.push(if nulls.is_some() { PACKED_WITH_NULLS } else { PACKED });
    if let Some(nulls) = nulls {
        put_bits(nulls.inner(), packed);
    }
}

fn put_bits(bits: &BooleanBuffer, packed: &mut Vec<u8>) {
    packed.extend_from_slice(&bits.sliced()[..bits.len().div_ceil(8)]);
}

fn put_numbers(numbers: &[i64], packed: &mut Vec<u8>) {
    fn put<const WIDTH: usize>(numbers: &[i64], least: i64, packed: &mut Vec<u8>) {
        packed.push(WIDTH as u8);
        let start = packed.len();
        packed.resize(start + WIDTH * numbers.len(), 0);
        for (bytes, number) in packed[start..].as_chunks_mut::<WIDTH>().0.iter_mut().zip(numbers) {
            bytes.copy_from_slice(&number.wrapping_sub(least).to_le_bytes()[..WIDTH]);
        }
    }
    let (least, greatest) = numbers.iter().fold((i64::MAX, i64::MIN), |bounds, number| (bounds.0.min(*number), bounds.1.max(*number)));
    packed.extend_from_slice(&least.to_le_bytes());
    match greatest.abs_diff(least).bit_width().div_ceil(8) {
        0 => packed.push(0),
        1 => put::<1>(numbers, least, packed),
        2 => put::<2>(numbers, least, packed),
        3 => put::<3>(numbers, least, packed),
        4 => put::<4>(numbers, least, packed),
        _ => put::<8>(numbers, least, packed),
    }
}

fn put_views<T: ByteViewType>(values: &GenericByteViewArray<T>, packed: &mut Vec<u8>) -> Result<()> {
    // Views of one long constant, or of a dictionary, keep sharing their bytes.
    let held: usize = values.data_buffers().iter().map(Buffer::len).sum();
    if 2 * held < values.total_buffer_bytes_used() {
        return put_ipc(&alone(Arc::new(values.clone()))?, packed);
    }
    let lengths: Vec<i64> = values.lengths().map(i64::from).collect();
    let mut bytes = Vec::with_capacity(lengths.iter().sum::<i64>() as usize);
    values.bytes_iter().for_each(|value| bytes.extend_from_slice(value));
    put_nulls(values.nulls(), packed);
    put_numbers(&lengths, packed);
    put_compressed(&bytes, packed);
    Ok(())
}

fn alone(column: ArrayRef) -> Result<RecordBatch> {
    Ok(RecordBatch::try_from_iter_with_nullable([("", column, true)])?)
}

fn put_ipc(column: &RecordBatch, packed: &mut Vec<u8>) -> Result<()> {
    let mut writer = StreamWriter::try_new(vec![], column.schema_ref())?;
    writer.write(column)?;
    packed.push(IPC);
    put_compressed(&writer.into_inner()?, packed);
    Ok(())
}

fn put_compressed(bytes: &[u8], packed: &mut Vec<u8>) {
    let compressed = lz4_flex::block::compress(bytes);
    packed.extend_from_slice(&(bytes.len() as i64).to_le_bytes());
    packed.extend_from_slice(&(compressed.len() as i64).to_le_bytes());
    packed.extend_from_slice(&compressed);
}

struct Reader<'a> {
    rest: &'a [u8],
    rows: usize,
}

fn damaged() -> DataFusionError {
    internal_datafusion_err!("a spill file is damaged")
}

impl<'a> Reader<'a> {
    fn column(&mut self, data_type: &DataType) -> Result<ArrayRef> {
        let nulls = match self.take(1)?[0] {
            IPC => return self.ipc(),
            PACKED_WITH_NULLS => Some(NullBuffer::new(self.bits()?)),
            _ => None,
        };
        if *data_type == DataType::Boolean {
            return Ok(Arc::new(BooleanArray::new(self.bits()?, nulls)));
        }
        let numbers = self.numbers()?;
        let values = match data_type.primitive_width() {
            None => return self.views(data_type, &numbers, nulls),
            Some(1) => numbers.iter().map(|number| *number as i8).collect::<Vec<_>>().into(),
            Some(2) => numbers.iter().map(|number| *number as i16).collect::<Vec<_>>().into(),
            Some(4) => numbers.iter().map(|number| *number as i32).collect::<Vec<_>>().into(),
            Some(8) => Buffer::from_vec(numbers),
            Some(_) => numbers.iter().map(|number| i128::from(*number)).collect::<Vec<_>>().into(),
        };
        Ok(make_array(ArrayData::builder(data_type.clone()).len(self.rows).nulls(nulls).add_buffer(values).build()?))
    }

    fn views(&mut self, data_type: &DataType, lengths: &[i64], nulls: Option<NullBuffer>) -> Result<ArrayRef> {
        let offsets = OffsetBuffer::from_lengths(lengths.iter().map(|length| *length as usize));
        let bytes = Buffer::from_vec(self.decompressed()?);
        Ok(match data_type {
            DataType::Utf8View => Arc::new(StringViewArray::from(&LargeStringArray::try_new(offsets, bytes, nulls)?)),
            _ => Arc::new(BinaryViewArray::from(&LargeBinaryArray::try_new(offsets, bytes, nulls)?)),
        })
    }

    fn ipc(&mut self) -> Result<ArrayRef> {
        let bytes = self.decompressed()?;
        let batch = StreamReader::try_new(bytes.as_slice(), None)?.next().ok_or_else(damaged)??;
        Ok(batch.column(0).clone())
    }

    fn numbers(&mut self) -> Result<Vec<i64>> {
        fn get<const WIDTH: usize>(packed: &[u8], least: i64) -> Vec<i64> {
            let number = |bytes: &[u8; WIDTH]| {
                let mut whole = [0; 8];
                whole[..WIDTH].copy_from_slice(bytes);
                least.wrapping_add(i64::from_le_bytes(whole))
            };
            packed.as_chunks::<WIDTH>().0.iter().map(number).collect()
        }
        let least = self.number()?;
        let width = usize::from(self.take(1)?[0]);
        let packed = self.take(width * self.rows)?;
        Ok(match width {
            0 => vec![least; self.rows],
            1 => get::<1>(packed, least),
            2 => get::<2>(packed, least),
            3 => get::<3>(packed, least),
            4 => get::<4>(packed, least),
            _ => get::<8>(packed, least),
        })
    }

    fn bits(&mut self) -> Result<BooleanBuffer> {
        Ok(BooleanBuffer::new(Buffer::from(self.take(self.rows.div_ceil(8))?), 0, self.rows))
    }

    fn decompressed(&mut self) -> Result<Vec<u8>> {
        let length = self.number()? as usize;
        let compressed = self.number()? as usize;
        lz4_flex::block::decompress(self.take(compressed)?, length).map_err(|_| damaged())
    }

    fn number(&mut self) -> Result<i64> {
        self.take(8)?.first_chunk().map(|bytes| i64::from_le_bytes(*bytes)).ok_or_else(damaged)
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8]> {
        self.rest.split_off(..length).ok_or_else(damaged)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use arrow::array::{Decimal128Array, Int64Array, ListArray, NullArray, UInt32Array};
    use arrow::compute::{cast, take};
    use arrow::datatypes::Int64Type;
    use proptest::collection::vec;
    use proptest::prelude::any;

    use super::*;
    use crate::sort::tests::{cases, seeds, table};

    /// Checks that a batch and a slice of it come back, and returns the batch's packed size.
    fn packed_bytes(batch: &RecordBatch) -> usize {
        for batch in [batch.clone(), batch.slice(batch.num_rows() / 3, batch.num_rows() / 2)] {
            assert_eq!(unpack(&pack(&batch).unwrap(), batch.schema_ref(), batch.num_rows()).unwrap(), batch);
        }
        pack(batch).unwrap().len()
    }

    #[test]
    fn columns_of_any_type_and_range_come_back() {
        packed_bytes(&table(&seeds(500), 500)[0]);
        packed_bytes(&alone(Arc::new(NullArray::new(9))).unwrap());
        for (values, shift) in cases(200, (vec(any::<Option<i64>>(), 0..40), 0..64)) {
            let numbers: Int64Array = values.iter().map(|value| value.map(|value| value >> shift)).collect();
            let texts = cast(&numbers, &DataType::Utf8).unwrap();
            for data_type in [DataType::Boolean, DataType::Int8, DataType::Int32, DataType::Float32, DataType::Decimal128(30, 2)] {
                packed_bytes(&alone(cast(&numbers, &data_type).unwrap()).unwrap());
            }
            for data_type in [DataType::Utf8View, DataType::BinaryView, DataType::LargeUtf8] {
                packed_bytes(&alone(cast(&texts, &data_type).unwrap()).unwrap());
            }
            let lists = ListArray::from_iter_primitive::<Int64Type, _, _>(numbers.iter().map(|value| value.map(|_| [value, None])));
            packed_bytes(&alone(Arc::new(lists)).unwrap());
            packed_bytes(&alone(Arc::new(numbers)).unwrap());
        }
    }

    #[test]
    fn close_numbers_and_shared_texts_take_few_bytes() {
        let prices = Decimal128Array::from_iter_values((0..1000).map(|row| 1_000_000 + row));
        assert!(packed_bytes(&alone(Arc::new(prices)).unwrap()) < 2100);
        let long = StringViewArray::from_iter_values([format!("{:?}", seeds(5000))]);
        let repeated = take(&long, &UInt32Array::from(vec![0; 100]), None).unwrap();
        assert!(packed_bytes(&alone(repeated).unwrap()) < 2 * long.value(0).len());
    }
}
