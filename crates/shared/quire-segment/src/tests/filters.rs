use super::runs::with_indexes;
use super::strips::bytes_of;
use super::*;
use crate::{KeyFilter, KeyHash, KeyOrder, PlainRun, RUN_ROWS_MIN};

const TYPES: [SqlType; 3] = [SqlType::Int8, SqlType::Text, SqlType::Float8];

fn segment_of(table: &TableDef, columns: Vec<ArrayRef>) -> (RecordBatch, EncodedSegment) {
    let (rows, _) = sort_by_clustering(table, rows(table, columns)).unwrap();
    let segment = encode(table, &rows, SegmentId(7), EncodeOptions::default()).unwrap();
    (rows, segment)
}

fn filter_of(segment: &EncodedSegment, index: &PlainRun) -> Option<KeyFilter> {
    let stored = Footer::parse(&segment.meta).unwrap().filter(&segment.meta, index.id)?;
    Some(KeyFilter::open(&bytes_of(segment, stored.read)).unwrap())
}

/// Hashes a row's leading key parts as a lookup does, one value at a time.
fn hash_of(rows: &RecordBatch, index: &PlainRun, parts: usize, row: usize) -> KeyHash {
    let mut key = vec![];
    for (column, order) in &index.columns[..parts] {
        order.value(rows.column_by_name(&column.name).unwrap().as_ref(), row, &mut key).unwrap();
    }
    KeyHash::of(&key)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    #[test]
    fn a_filter_has_every_key_and_every_first_part(
        values in prop::collection::vec((any::<i64>(), prop::option::of(".{0,5}"), prop::option::of(any::<f64>())), RUN_ROWS_MIN as usize),
        long in 0..RUN_ROWS_MIN as usize,
    ) {
        let table = with_indexes(&TYPES, &[&[0], &[1], &[2], &[1, 2], &[2, 1, 0]]);
        let text = |(at, row): (usize, &(_, Option<String>, _))| row.1.as_ref().map(|text| text.repeat(if at % 97 == long % 97 { 400 } else { 1 }));
        let (rows, segment) = segment_of(&table, vec![
            Arc::new(values.iter().map(|row| row.0).collect::<Int64Array>()),
            Arc::new(values.iter().enumerate().map(text).collect::<StringViewArray>()),
            Arc::new(values.iter().map(|row| row.2).collect::<Float64Array>()),
        ]);
        for index in PlainRun::of_indexes(&table).flatten() {
            let filter = filter_of(&segment, &index).unwrap();
            for parts in [1, index.columns.len()] {
                prop_assert!((0..rows.num_rows()).all(|row| filter.may_have(hash_of(&rows, &index, parts, row))), "{parts} of {index:?}");
            }
        }
    }
}

#[test]
fn dense_integers_get_no_filter_and_few_absent_keys_pass_one() {
    let table = with_indexes(&[SqlType::Int8, SqlType::Int8], &[&[0], &[1]]);
    let numbers = |step: i64| Arc::new((0..50_000).map(|number| number * step).collect::<Int64Array>()) as ArrayRef;
    let (_, segment) = segment_of(&table, vec![numbers(1), numbers(1000)]);
    let filters: Vec<_> = PlainRun::of_indexes(&table).flatten().map(|index| filter_of(&segment, &index)).collect();
    let [None, Some(filter)] = filters.as_slice() else { panic!("only the second index needs a filter") };
    let absent = KeyHash::of_rows(&[(numbers(-1000).slice(1, 49_999), KeyOrder::default())]).unwrap();
    assert!(absent.into_iter().filter(|hash| filter.may_have(*hash)).count() < 50);
}
