use arrow::array::{ListArray, UInt32Array};
use arrow::compute::{concat, take};
use quire_types::PageRead;

use super::*;
use crate::{Directory, MARK_ROWS, RowDecoder, WHOLE_BYTES_MAX, decode_strip};

pub(super) const ROWS: usize = ROW_GROUP_ROWS + 70_000;

pub(super) fn scattered(i: usize) -> i64 {
    page_checksum(&i.to_le_bytes()) as i64
}

pub(super) fn bytes_of(segment: &EncodedSegment, read: PageRead) -> Bytes {
    let bytes = segment.bytes.slice(read.offset as usize..).slice(..read.length as usize);
    assert_eq!(page_checksum(&bytes), read.checksum);
    bytes
}

fn opened(table: &TableDef, columns: Vec<ArrayRef>) -> (EncodedSegment, Footer, Directory) {
    let segment = encode(table, &rows(table, columns), SegmentId(7), EncodeOptions::default()).unwrap();
    let footer = Footer::parse(&segment.meta).unwrap();
    let directory = Directory::new(bytes_of(&segment, footer.directory(&segment.meta).unwrap())).unwrap();
    (segment, footer, directory)
}

#[test]
fn the_strips_of_a_page_are_small_and_have_all_its_rows() {
    let some = |i: usize| (!i.is_multiple_of(7)).then(|| scattered(i));
    let numbers = SqlType::Int8.array();
    let DataType::List(item) = numbers.arrow() else { panic!("an array is a list") };
    let lists = (0..ROWS).map(|i| some(i).map(|n| vec![Some(n), None, Some(!n)][..i % 4].to_vec()));
    let (_, offsets, items, nulls) = ListArray::from_iter_primitive::<arrow::datatypes::Int64Type, _, _>(lists).into_parts();
    let table = table(&[SqlType::Int8, SqlType::Text, SqlType::Interval, numbers]);
    let columns: Vec<ArrayRef> = vec![
        Arc::new((0..ROWS).map(some).collect::<Int64Array>()),
        Arc::new((0..ROWS).map(|i| some(i).map(|n| format!("{n:x}{:x}", !n))).collect::<StringViewArray>()),
        Arc::new((0..ROWS).map(|i| some(i).map(|n| IntervalMonthDayNano::new(1, n as i32, n))).collect::<IntervalMonthDayNanoArray>()),
        Arc::new(ListArray::new(item, offsets, items, nulls)),
    ];
    let (segment, footer, directory) = opened(&table, columns);
    let mut names = std::collections::HashSet::new();
    for (row_group, meta) in segment.meta.row_groups.iter().enumerate() {
        for column in &table.columns {
            let all = directory.strips(&segment.meta, row_group, column.id, &(0..meta.rows as usize));
            assert!(all.len() > 4 && all.iter().all(|strip| strip.read.length < WHOLE_BYTES_MAX && names.insert(strip.read.page)));
            let mut parts = vec![];
            for strip in &all {
                for row in [strip.rows.start, strip.rows.end - 1] {
                    let found = directory.strips(&segment.meta, row_group, column.id, &(row..row + 1));
                    assert_eq!(found.iter().map(|found| found.read.page).collect::<Vec<_>>(), [strip.read.page]);
                }
                parts.push(decode_strip(&footer, &segment.meta, row_group, strip, column.ty, bytes_of(&segment, strip.read)).unwrap());
            }
            let whole = concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<_>>()).unwrap();
            assert_eq!(&whole, &decoded(&segment, row_group, column.id, column.ty));
            let cut_short = bytes_of(&segment, all[0].read).slice(..1000);
            assert!(decode_strip(&footer, &segment.meta, row_group, &all[0], column.ty, cut_short).is_err());
        }
    }
}

#[test]
fn the_strips_of_vectors_are_small_without_any_run() {
    let table = table(&[SqlType::Vector(quire_types::VectorKind::Single, Some(128))]);
    let vector = |row: usize| (0..128).flat_map(|at| (scattered(128 * row + at) as f32).to_le_bytes()).collect::<Vec<u8>>();
    let (segment, _, directory) = opened(&table, vec![Arc::new(arrow::array::BinaryViewArray::from_iter_values((0..2000).map(vector)))]);
    let strips = directory.strips(&segment.meta, 0, table.columns[0].id, &(0..2000));
    assert!(strips.len() >= 2000 / 32 && strips.iter().all(|strip| strip.rows.len() <= 32), "{strips:?}");
}

#[test]
fn marks_are_the_keys_of_evenly_spaced_rows() {
    let table = TableDef { clustering: vec![ColumnId(10), ColumnId(11)], ..table(&[SqlType::Int4, SqlType::Text, SqlType::Int8]) };
    // Equal keys reach over marks, and over the end of a row group.
    let (tenant, name) = (|i: usize| (i / 3000) as i32, |i: usize| format!("name number {:06}", i % 3000 / 3));
    let columns: Vec<ArrayRef> = vec![
        Arc::new(Int32Array::from_iter_values((0..ROWS).map(tenant))),
        Arc::new(StringViewArray::from_iter_values((0..ROWS).map(name))),
        Arc::new(Int64Array::from_iter_values((0..ROWS).map(scattered))),
    ];
    let (_, _, directory) = opened(&table, columns.clone());
    let marks = directory.marks(&RowDecoder::default()).unwrap().unwrap();
    let marked = UInt32Array::from_iter_values((0..ROWS as u32).step_by(MARK_ROWS));
    assert_eq!(marks.columns(), [0, 1].map(|at| take(&columns[at], &marked, None).unwrap()));
}

#[test]
fn a_small_segment_has_no_directory_and_a_broken_one_is_an_error() {
    let segment = check_round_trip(&[SqlType::Int8], vec![Arc::new(Int64Array::from_iter_values((0..10_000).map(scattered)))]);
    assert!(Footer::parse(&segment.meta).unwrap().directory(&segment.meta).is_none());
    for bytes in [&[][..], &[1, 0, 0, 0, 0, 0, 0, 0, 9], &[255; 40]] {
        assert!(Directory::new(Bytes::copy_from_slice(bytes)).is_err());
    }
}
