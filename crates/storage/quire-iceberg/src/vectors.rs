//! Dense vectors as Iceberg's lists of floats, and sparse vectors as their text. `docs/internals/formats.md` has their stored bytes.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BinaryViewArray, Float32Array, ListArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::FieldRef;
use quire_types::VectorKind;

use crate::IcebergError;

/// Converts stored values of `vector` or `halfvec` to lists of floats.
pub(crate) fn float_lists(vectors: &BinaryViewArray, kind: VectorKind, element: &FieldRef) -> Result<ArrayRef, IcebergError> {
    let (mut floats, mut lengths) = (Vec::<f32>::new(), Vec::with_capacity(vectors.len()));
    for stored in vectors {
        let elements = stored.map(|stored| quire_nearest::floats(kind, stored)).unwrap_or_default();
        lengths.push(elements.len());
        floats.extend(elements);
    }
    let (offsets, floats) = (OffsetBuffer::from_lengths(lengths), Arc::new(Float32Array::from(floats)));
    Ok(Arc::new(ListArray::try_new(element.clone(), offsets, floats, vectors.nulls().cloned())?))
}

/// Prints a stored `sparsevec` as in `{1:0.5,3:2}/4`. Returns `None` for the empty items that record the shape of an array.
pub(crate) fn sparse_text(stored: &[u8]) -> Option<String> {
    let (dimensions, words) = stored.as_chunks::<4>().0.split_first()?;
    let (indices, values) = words.split_at(words.len() / 2);
    let elements: Vec<String> = indices
        .iter()
        .zip(values)
        .map(|(index, value)| format!("{}:{}", u64::from(u32::from_le_bytes(*index)) + 1, float_text(f32::from_le_bytes(*value))))
        .collect();
    Some(format!("{{{}}}/{}", elements.join(","), u32::from_le_bytes(*dimensions)))
}

/// Prints the shortest digits that identify a float, with an exponent where PostgreSQL has one.
fn float_text(value: f32) -> String {
    let scientific = format!("{value:e}");
    match scientific.split_once('e').and_then(|(digits, exponent)| Some((digits, exponent.parse::<i32>().ok()?))) {
        Some((digits, exponent)) if !(-4..6).contains(&exponent) => format!("{digits}e{exponent:+03}"),
        _ => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::AsArray;
    use arrow::datatypes::{DataType, Field, Float32Type};
    use parquet::arrow::arrow_reader::ParquetRecordBatchReader;
    use quire_types::{ColumnDef, ColumnId, SqlType};

    use super::*;
    use crate::{DataWriter, iceberg_type};

    fn sparse(dimensions: u32, indices: &[u32], values: &[f32]) -> Vec<u8> {
        let words = [dimensions].into_iter().chain(indices.iter().copied()).chain(values.iter().map(|value| value.to_bits()));
        words.flat_map(u32::to_le_bytes).collect()
    }

    /// Returns a column with this value and a NULL.
    fn stored(value: &[u8]) -> ArrayRef {
        Arc::new(BinaryViewArray::from(vec![Some(value), None]))
    }

    /// Writes a column as a data file, and reads it back.
    fn read_back(ty: SqlType, values: ArrayRef) -> Result<ArrayRef, IcebergError> {
        let mut writer = DataWriter::new(&[ColumnDef::new(ColumnId(1), "v", ty)])?;
        writer.write(&[values])?;
        let batch = ParquetRecordBatchReader::try_new(writer.finish()?, 10)?.next().expect("the file has rows")?;
        Ok(batch.column(0).clone())
    }

    fn floats(lists: &ArrayRef) -> Vec<Option<Vec<f32>>> {
        lists.as_list::<i32>().iter().map(|list| list.map(|list| list.as_primitive::<Float32Type>().values().to_vec())).collect()
    }

    #[test]
    fn dense_vectors_are_lists_of_floats() -> Result<(), IcebergError> {
        let (single, half) = (stored(&[0, 0, 0xc0, 0x3f, 0, 0, 0, 0xc0]), stored(&[0, 0x3e, 0, 0xc0]));
        for (kind, values) in [(VectorKind::Single, single), (VectorKind::Half, half)] {
            let (ty, expected) = (SqlType::Vector(kind, None), [Some(vec![1.5, -2.0]), None]);
            assert_eq!(floats(&read_back(ty, values.clone())?), expected);
            let item = Arc::new(Field::new_list_field(DataType::BinaryView, true));
            let arrays = ListArray::try_new(item, OffsetBuffer::from_lengths([2]), values, None)?;
            assert_eq!(floats(&read_back(ty.array(), Arc::new(arrays))?.as_list::<i32>().value(0)), expected);
        }
        Ok(())
    }

    #[test]
    fn each_list_in_an_array_of_vectors_has_its_own_element_id() {
        let column = ColumnDef::new(ColumnId(1), "v", SqlType::Vector(VectorKind::Half, None).array());
        let outer = iceberg_type(&column).expect("arrays of vectors are published");
        assert_eq!(outer["element"]["element"], "float");
        assert_ne!(outer["element"]["element-id"], outer["element-id"]);
    }

    #[test]
    fn sparse_vectors_are_their_text() -> Result<(), IcebergError> {
        let texts = read_back(SqlType::Vector(VectorKind::Sparse, None), stored(&sparse(4, &[0, 2], &[0.5, -2.0])))?;
        assert_eq!(texts.as_string::<i32>().iter().collect::<Vec<_>>(), [Some("{1:0.5,3:-2}/4"), None]);
        assert_eq!(sparse_text(&sparse(3, &[], &[])).as_deref(), Some("{}/3"));
        assert_eq!(sparse_text(&[]), None);
        assert_eq!([1e-5, 1e-4, 123_456.0, 1_234_567.0, -1e20].map(float_text), ["1e-05", "0.0001", "123456", "1.234567e+06", "-1e+20"]);
        Ok(())
    }
}
