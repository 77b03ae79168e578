use std::sync::Arc;

use arrow::array::{ArrayRef, Int32Array, Int64Array, ListArray, RecordBatch};
use arrow::datatypes::{DataType, Field, Int32Type, Schema};
use parquet::file::metadata::ParquetMetaDataReader;
use parquet::schema::types::Type;
use quire_types::{ColumnId, ROW_ID_FIELD, SegmentId, SqlType};

use super::{decoded, table};
use crate::{EncodeOptions, encode};

/// Names and ids of the fields below `group` that have an id, depth first.
fn ids_below(group: &Type) -> Vec<(&str, i32)> {
    let mut ids = vec![];
    for field in group.get_fields() {
        if field.get_basic_info().has_id() {
            ids.push((field.name(), field.get_basic_info().id()));
        }
        if field.is_group() {
            ids.extend(ids_below(field));
        }
    }
    ids
}

#[test]
fn columns_elements_and_row_ids_have_positive_field_ids() {
    let table = table(&[SqlType::Int4, SqlType::Int4.array()]);
    let mut fields = table.arrow_schema().fields().to_vec();
    fields.push(Arc::new(Field::new(ROW_ID_FIELD, DataType::Int64, true)));
    let lists: ArrayRef = Arc::new(ListArray::from_iter_primitive::<Int32Type, _, _>([Some([Some(7), None])]));
    let columns: Vec<ArrayRef> = vec![Arc::new(Int32Array::from(vec![1])), lists.clone(), Arc::new(Int64Array::from(vec![5]))];
    let rows = RecordBatch::try_new(Arc::new(Schema::new(fields)), columns).unwrap();
    let segment = encode(&table, &rows, SegmentId(1), EncodeOptions { row_ids: true, ..EncodeOptions::default() }).unwrap();

    let footer = ParquetMetaDataReader::decode_metadata(&segment.meta.footer).unwrap();
    let expected = [("c0", 10), ("c1", 11), ("element", (1 << 20) + 11), (ROW_ID_FIELD, (1 << 30) - 1)];
    assert_eq!(ids_below(footer.file_metadata().schema()), expected);
    // The element's id stays in the file: in memory it would make the array's type another than the column's.
    assert_eq!(&decoded(&segment, 0, ColumnId(11), SqlType::Int4.array()), &lists);
}
