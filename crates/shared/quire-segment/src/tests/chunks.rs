//! The Parquet library reads the chunks that are written here, and the shortcuts to sketches and bounds change neither.

use arrow::array::{Array, AsArray};
use arrow::compute::cast;
use parquet::basic::Encoding;
use parquet::file::statistics::Statistics;

use super::strips::scattered;
use super::*;
use crate::strips::StripSize;
use crate::{Encoder, bounds, sketch};

/// Generates a column with at most `distinct` values, in runs of `run` rows. Of every four runs, `nulls` are NULL.
fn column(ty: SqlType, rows: usize, distinct: i64, run: usize, nulls: i64) -> ArrayRef {
    let number = |row: usize| scattered(row / run).rem_euclid(distinct) - distinct / 2;
    let numbers = (0..rows).map(|row| (scattered(!(row / run)).rem_euclid(4) >= nulls).then(|| number(row)));
    match ty {
        SqlType::Text => {
            Arc::new(numbers.map(|n| n.map(|n| format!("{n}é").repeat(n.rem_euclid(5) as usize))).collect::<StringViewArray>())
        }
        ty => cast(&numbers.collect::<Int64Array>(), &ty.arrow()).unwrap(),
    }
}

fn check(ty: SqlType, array: ArrayRef) -> Footer {
    let segment = check_round_trip(&[ty], vec![array.clone()]);
    assert_eq!(segment.meta.columns[0].sketch, sketch(&array));
    let page = &segment.meta.row_groups[0].pages[0];
    assert_eq!((page.min.clone(), page.max.clone()), bounds(&array, ty));
    let footer = Footer::parse(&segment.meta).unwrap();
    let statistics = footer.reader.metadata().row_group(0).column(0).statistics().unwrap();
    assert_eq!(statistics.null_count_opt(), Some(array.null_count() as u64));
    if let Some(texts) = array.as_string_view_opt() {
        assert_eq!(statistics.min_bytes_opt(), texts.iter().flatten().min().map(str::as_bytes));
        assert_eq!(statistics.max_bytes_opt(), texts.iter().flatten().max().map(str::as_bytes));
    } else {
        let numbers = match statistics {
            Statistics::Int32(said) => [said.min_opt(), said.max_opt()].map(|bound| bound.copied().map(i64::from)),
            Statistics::Int64(said) => [said.min_opt().copied(), said.max_opt().copied()],
            other => panic!("{other:?} are not of integers"),
        };
        let datum = |n: i64| if matches!(ty, SqlType::Numeric { .. }) { Datum::Decimal(n.into()) } else { Datum::Int(n) };
        assert_eq!(numbers.map(|bound| bound.map(datum)), [page.min.clone(), page.max.clone()]);
    }
    footer
}

#[test]
fn runs_nulls_and_slices_of_each_type_are_read_back() {
    let digits = |precision| SqlType::Numeric { precision, scale: 0 };
    for ty in [SqlType::Int2, SqlType::Int4, SqlType::Int8, SqlType::Timestamp, digits(1), digits(9), MONEY, SqlType::Text] {
        for (distinct, run, nulls) in [(1, 1, 0), (2, 1, 1), (3, 13, 0), (17, 9, 2), (33, 70, 1), (900, 1, 0), (900, 2, 3), (5, 1, 4)] {
            check(ty, column(ty, 1100, distinct, run, nulls).slice(3, 1093));
        }
    }
}

#[test]
fn integers_without_a_small_dictionary_are_differences_unless_those_could_overflow() {
    let rows = 2 * StripSize::LARGE.rows_max + 5;
    let encoded = |ty: SqlType, array: ArrayRef| {
        let footer = check(ty, array);
        let chunk = footer.reader.metadata().row_group(0).column(0);
        (chunk.encodings().any(|encoding| encoding == Encoding::DELTA_BINARY_PACKED), 8 * chunk.compressed_size() as usize / rows)
    };
    assert_eq!(encoded(SqlType::Int8, Arc::new(Int64Array::from_iter_values(0..rows as i64))), (true, 0));
    assert_eq!(encoded(SqlType::Int4, column(SqlType::Int4, rows, 200_000, 1, 0)), (true, 19));
    assert_eq!(encoded(SqlType::Timestamp, column(SqlType::Timestamp, rows, 1 << 44, 1, 0)), (true, 45));
    assert_eq!(encoded(MONEY, column(MONEY, rows, 1000, 1, 0)), (false, 11));
    assert!(!encoded(SqlType::Int4, column(SqlType::Int4, rows, 1 << 31, 1, 0)).0);
    assert!(!encoded(SqlType::Int8, column(SqlType::Int8, rows, i64::MAX, 1, 1)).0);
    // Whole data pages are NULL, and the last one has a single value.
    let sparse = (0..rows).map(|row| (row < 8000 || row == rows - 1).then(|| scattered(row) >> 40));
    assert!(encoded(SqlType::Int8, Arc::new(sparse.collect::<Int64Array>())).0);
}

#[test]
fn one_dictionary_serves_several_data_pages() {
    for (ty, run) in [(SqlType::Int4, 11), (SqlType::Text, 1)] {
        let footer = check(ty, column(ty, 2 * StripSize::LARGE.rows_max + 5, 1200, run, 1));
        assert!(footer.reader.metadata().row_group(0).column(0).dictionary_page_offset().is_some());
    }
}

#[test]
fn several_threads_make_the_same_file_as_one() {
    let types = [SqlType::Int4, SqlType::Text, SqlType::Float8, MONEY];
    let table = table(&types);
    let rows = rows(&table, types.iter().map(|ty| column(*ty, 3000, 90, 2, 1)).collect());
    let encoder = Encoder::new(&table, rows.clone(), EncodeOptions::default()).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| encoder.encode_columns().unwrap());
        encoder.encode_columns().unwrap();
    });
    let alone = encode(&table, &rows, SegmentId(1), EncodeOptions::default()).unwrap();
    assert_eq!(encoder.finish(SegmentId(1)).unwrap().bytes, alone.bytes);
}
