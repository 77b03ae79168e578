//! Reads files through the child's functions, within this process.
#![allow(clippy::unwrap_used)]

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Date32Array, Decimal128Array, DurationMillisecondArray, Int32Array, Int64Array, ListArray,
    RecordBatch, StringArray, StringViewArray, StructArray,
};
use arrow::compute::{cast, concat};
use arrow::datatypes::{DataType, Field, Int32Type, IntervalMonthDayNanoType};
use bytes::Bytes;
use parquet::arrow::ArrowWriter;
use parquet::basic::Compression;
use parquet::file::properties::{EnabledStatistics, WriterProperties, WriterPropertiesBuilder, WriterVersion};
use quire_files::footers::footer_range;
use quire_segment::unpack;
use quire_types::{ColumnDef, ColumnId, Datum, SqlType};

use super::arrays::from_parts;
use super::decode::ChunkRequest;
use super::{FileFooter, decode_chunk, describe_footer};
use crate::readers::{JobError, Pull};

const ROWS: usize = 6000;

struct TestFile {
    bytes: Bytes,
    footer: FileFooter,
}

fn small_pages() -> WriterPropertiesBuilder {
    WriterProperties::builder().set_compression(Compression::SNAPPY).set_data_page_row_count_limit(700).set_write_batch_size(100)
}

impl TestFile {
    fn of(values: &ArrayRef, properties: WriterPropertiesBuilder) -> TestFile {
        let batch = RecordBatch::try_from_iter([("a", values.clone())]).unwrap();
        let mut writer = ArrowWriter::try_new(vec![], batch.schema(), Some(properties.build())).unwrap();
        writer.write(&batch).unwrap();
        let bytes = Bytes::from(writer.into_inner().unwrap());
        let footer = FileFooter::received(&described(&bytes), bytes.len() as u64).unwrap();
        TestFile { bytes, footer }
    }

    /// Reads the rows between neighbouring `cuts`. The first block is so short that the rest has to be pulled.
    fn read(&self, ty: SqlType, cuts: &[u64]) -> Result<Vec<ArrayRef>, JobError> {
        let slices: Vec<Range<u64>> = cuts.windows(2).map(|pair| pair[0]..pair[1]).collect();
        let request = ChunkRequest::of(&self.footer, 0, 0, &slices, &ColumnDef::new(ColumnId(1), "a", ty))?;
        let chunk = &self.footer.row_groups[0].chunks[0].range;
        let first_block = self.bytes.slice(chunk.start as usize..chunk.end.min(chunk.start + 40) as usize);
        let file = self.bytes.clone();
        let pull: Pull = Arc::new(move |range: Range<u64>| Ok(file.slice(range.start as usize..range.end as usize)));
        let parts = decode_chunk(&request, first_block, pull)?.iter().map(|part| part.as_slice().to_vec()).collect();
        from_parts(parts, &ty.arrow(), &slices.iter().map(|slice| (slice.end - slice.start) as usize).collect::<Vec<_>>())
    }
}

fn described(file: &[u8]) -> Vec<u8> {
    let range = footer_range(file, file.len() as u64).unwrap();
    describe_footer(&file[range.start as usize..range.end as usize]).unwrap()
}

/// Checks that values come back from files with any encoding. Returns the type of the first page from the usual file.
fn same_again(values: ArrayRef, ty: SqlType) -> DataType {
    let writers = [
        small_pages(),
        small_pages().set_dictionary_enabled(false),
        small_pages().set_dictionary_page_size_limit(100),
        small_pages().set_statistics_enabled(EnabledStatistics::None),
        small_pages().set_writer_version(WriterVersion::PARQUET_2_0),
        small_pages().set_writer_version(WriterVersion::PARQUET_2_0).set_dictionary_enabled(false),
    ];
    let expected = cast(&values.slice(1501, 4110), &ty.arrow()).unwrap();
    let mut types = vec![];
    for (at, writer) in writers.into_iter().enumerate() {
        let pages = TestFile::of(&values, writer).read(ty, &[1501, 3600, 5601, 5611]).unwrap();
        let unpacked: Vec<ArrayRef> = pages.iter().map(|page| unpack(page, &ty.arrow()).unwrap()).collect();
        let joined = concat(&unpacked.iter().map(|page| page.as_ref()).collect::<Vec<&dyn Array>>()).unwrap();
        assert_eq!(&joined, &expected, "writer {at}");
        types.push(pages[0].data_type().clone());
    }
    types.swap_remove(0)
}

fn some<T>(value: impl Fn(i32) -> T) -> Vec<Option<T>> {
    (0..ROWS as i32).map(|row| (row % 7 != 3).then(|| value(row))).collect()
}

fn decimals(precision: u8) -> ArrayRef {
    Arc::new(Decimal128Array::from(some(|row| i128::from(row) - 3000)).with_precision_and_scale(precision, 2).unwrap())
}

#[test]
fn numbers_are_as_narrow_as_in_segments() {
    assert_eq!(same_again(Arc::new(Int64Array::from(some(|row| i64::from(row % 50) - 9))), SqlType::Int8), DataType::Int8);
    assert_eq!(same_again(Arc::new(Int64Array::from_iter_values(0..ROWS as i64)), SqlType::Int4), DataType::Int16);
    assert_eq!(same_again(Arc::new(Int64Array::from(some(|row| i64::from(row) << 40))), SqlType::Int8), DataType::Int64);
    assert_eq!(same_again(Arc::new(Date32Array::from(some(|row| 9000 + row))), SqlType::Date), DataType::Int16);
    for precision in [9, 15, 30] {
        assert_eq!(same_again(decimals(precision), SqlType::Numeric { precision, scale: 2 }), DataType::Int16);
    }
    assert_eq!(same_again(decimals(9), SqlType::Numeric { precision: 12, scale: 4 }), DataType::Int32);
}

#[test]
fn texts_that_repeat_keep_their_dictionary() {
    let texts =
        |distinct: i32| -> ArrayRef { Arc::new(StringArray::from(some(|row| format!("a text with the number {}", row % distinct)))) };
    let coded = DataType::Dictionary(Box::new(DataType::UInt8), Box::new(DataType::Utf8View));
    assert_eq!(same_again(texts(20), SqlType::Text), coded);
    assert_eq!(same_again(texts(1), SqlType::Char(40)), coded);
    assert_eq!(same_again(texts(5000), SqlType::Varchar(Some(40))), DataType::Utf8View);
}

#[test]
fn other_values_keep_their_type() {
    assert_eq!(same_again(Arc::new(BooleanArray::from(some(|row| row % 3 == 0))), SqlType::Bool), DataType::Boolean);
    assert_eq!(same_again(Arc::new(Int32Array::from(some(|row| row))), SqlType::Float8), DataType::Float64);
    let lists: ArrayRef = Arc::new(ListArray::from_iter_primitive::<Int32Type, _, _>(some(|row| vec![Some(row), None])));
    assert_eq!(TestFile::of(&lists, small_pages()).footer.columns[0].inferred, SqlType::Int4.array());
    same_again(lists, SqlType::Int4.array());
}

#[test]
fn a_struct_is_a_document() {
    let numbers: ArrayRef = Arc::new(Int32Array::from(vec![1, 2]));
    let field = |name: &str| Arc::new(Field::new(name, DataType::Int32, false));
    let rows: ArrayRef = Arc::new(StructArray::from(vec![(field("x"), numbers.clone()), (field("y"), numbers)]));
    let file = TestFile::of(&rows, small_pages());
    assert_eq!(file.footer.columns[0].inferred, SqlType::Jsonb);
    assert_eq!(file.read(SqlType::Jsonb, &[1, 2]).unwrap()[0].as_string_view(), &StringViewArray::from(vec![r#"{"x": 2, "y": 2}"#]));
}

#[test]
fn a_type_that_only_the_arrow_schema_has_is_kept() {
    let durations: ArrayRef = Arc::new(DurationMillisecondArray::from(vec![1500]));
    let file = TestFile::of(&durations, small_pages());
    assert_eq!(file.footer.columns[0].inferred, SqlType::Interval);
    let pages = file.read(SqlType::Interval, &[0, 1]).unwrap();
    assert_eq!(pages[0].as_primitive::<IntervalMonthDayNanoType>().value(0).nanoseconds, 1_500_000_000);
}

#[test]
fn the_footer_has_counts_and_bounds() {
    let ty = SqlType::Numeric { precision: 30, scale: 2 };
    let file = TestFile::of(&decimals(30), small_pages());
    let group = &file.footer.row_groups[0];
    assert_eq!((group.rows, group.chunks[0].nulls, file.footer.columns[0].inferred), (6000, Some(857), ty));
    let bounds = file.footer.bounds(0, 0, &ColumnDef::new(ColumnId(1), "a", ty));
    assert_eq!(bounds, (Some(Datum::Decimal(-3000)), Some(Datum::Decimal(2999))));
    let cut_off = FileFooter::received(&described(&file.bytes), 100).unwrap_err();
    assert_eq!(cut_off, "a column chunk is empty, or lies outside the file");
}

#[test]
fn a_footer_that_lies_changes_no_value() {
    let values: ArrayRef = Arc::new(Int32Array::from(vec![1, 70_000]));
    let mut file = TestFile::of(&values, small_pages());
    file.footer.row_groups[0].chunks[0].bounds = (Some(Datum::Int(0)), Some(Datum::Int(1)));
    assert_eq!(&file.read(SqlType::Int4, &[0, 2]).unwrap()[0], &values);
    file.footer.row_groups[0].rows = 3;
    let error = file.read(SqlType::Int4, &[0, 3]).unwrap_err();
    assert!(matches!(&error, JobError::Damaged(reason) if reason.contains("expected 3, got 2")), "{error}");
}

#[test]
fn a_value_that_does_not_convert_is_an_error() {
    let values: ArrayRef = Arc::new(Int32Array::from(vec![1, 70_000]));
    assert_eq!(TestFile::of(&values, small_pages()).read(SqlType::Int2, &[0, 2]).unwrap_err(), JobError::damaged("smallint out of range"));
    let texts: ArrayRef = Arc::new(StringArray::from_iter_values((0..ROWS).map(|row| if row == 5000 { "too long" } else { "ok" })));
    let file = TestFile::of(&texts, small_pages());
    assert_eq!(file.read(SqlType::Char(2), &[0, 5000]).unwrap()[0].len(), 5000);
    assert!(file.read(SqlType::Char(2), &[0, 5001]).unwrap_err().to_string().contains("too long for type character(2)"));
}
