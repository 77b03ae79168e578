use arrow::buffer::Buffer;
use quire_types::{ConstraintDef, ConstraintKind, IndexForm};

use super::strips::{bytes_of, scattered};
use super::*;
use crate::{Block, EncodedRun, KEY_BYTES_MAX, KeyOrder, Leaf, PlainRun, Run, RunBuilder, RunId, key_successor};

const ID: RunId = RunId(7);

pub(super) fn with_indexes(types: &[SqlType], indexes: &[&[u32]]) -> TableDef {
    let index = |columns: &&[u32]| ConstraintDef::new(format!("{columns:?}"), ConstraintKind::index(false, form(columns)));
    TableDef { constraints: indexes.iter().map(index).collect(), ..table(types) }
}

fn form(columns: &[u32]) -> IndexForm {
    IndexForm::over(&columns.iter().map(|position| ColumnId(position + 10)).collect::<Vec<_>>())
}

fn key(write: impl Fn(&mut Vec<u8>)) -> Vec<u8> {
    let mut key = vec![];
    write(&mut key);
    key
}

fn found(run: &Run, segment: Option<&EncodedSegment>, low: &[u8], high: &[u8]) -> Vec<u32> {
    let mut positions = vec![];
    for number in run.leaves(low, high) {
        let leaf = match run.leaf(number).unwrap() {
            Leaf::InMemory(leaf) => leaf,
            Leaf::Stored(read) => Block::new(bytes_of(segment.unwrap(), read).into()).unwrap(),
        };
        leaf.range(low, high).for_each(|at| leaf.write_positions(at, &mut positions));
    }
    positions
}

fn built(mut builder: RunBuilder, keys: &[Vec<u8>]) -> EncodedRun {
    keys.iter().zip(0..).for_each(|(key, position)| builder.push(key, &[position]));
    EncodedRun::checked(ID, Bytes::copy_from_slice(&builder.finish(ID).bytes), keys.len() as u64).unwrap()
}

#[test]
fn keys_sort_as_their_values_do_and_are_read_back() {
    for (descending, nulls_first) in [(false, false), (false, true), (true, false), (true, true)] {
        let order = KeyOrder { descending, nulls_first };
        let check = |keys: &[Vec<u8>]| {
            assert!(keys.windows(2).all(|pair| (pair[0] < pair[1]) != descending && !pair[1].starts_with(&pair[0])), "{keys:?}");
            assert!(keys.iter().all(|value| (key(|out| order.null(out)) < *value) == nulls_first));
        };
        let strings: [&[u8]; 8] = [b"", b"\0", b"\0\0", b"\x01", b"\x02", b"a", b"a\0", b"\xFF"];
        check(&strings.map(|value| key(|out| order.bytes(value, out))));
        check(&[i64::MIN, -1, 0, 256, i64::MAX].map(|value| key(|out| order.int(value, out))));
        check(&[i128::MIN, -1, 0, 1 << 70].map(|value| key(|out| order.decimal(value, out))));
        check(&[f64::NEG_INFINITY, -2.0, -1.0, 0.0, 1.0, f64::INFINITY, -f64::NAN].map(|value| key(|out| order.float(value, out))));
        assert_eq!(key(|out| order.float(-0.0, out)), key(|out| order.float(0.0, out)));
        let whole = key(|out| {
            order.null(out);
            order.int(-5, out);
        });
        let rest = &mut whole.as_slice();
        assert_eq!([order.read_int(rest).unwrap(), order.read_int(rest).unwrap()], [None, Some(-5)]);
        assert!(order.read_int(rest).is_err());
    }
}

#[test]
fn a_range_has_the_rows_that_a_sort_finds() {
    let makers: [fn(usize) -> Vec<u8>; 4] = [
        |row| key(|out| KeyOrder::default().int(scattered(row) % 1000, out)),
        |row| format!("{} is followed by a long common text {:x}", row % 3, scattered(row) as u16).into(),
        |row| vec![0; row % 40],
        |row| vec![(row % 2) as u8],
    ];
    for (make, rows) in makers.into_iter().flat_map(|make| [0, 1, 9000].map(|rows| (make, rows))) {
        let keys: Vec<Vec<u8>> = (0..rows).map(make).collect();
        let mut sorted: Vec<(&Vec<u8>, u32)> = keys.iter().zip(0..).collect();
        sorted.sort();
        for builder in [RunBuilder::of_keys(), RunBuilder::of_terms()] {
            let run = Run::in_memory(built(builder, &keys).bytes).unwrap();
            assert_eq!((run.entries(0..run.leaf_count()), run.leaf_of(0), run.leaf_of(rows)), (rows, 0, run.leaf_count()));
            for (low, high) in (0..20).map(|row| (make(row), make(row + 7))).chain([(vec![], vec![0xFF])]) {
                let expected: Vec<u32> = sorted.iter().filter(|(key, _)| low <= **key && **key < high).map(|(_, row)| *row).collect();
                assert_eq!(found(&run, None, &low, &high), expected);
            }
        }
    }
}

#[test]
fn a_long_key_finds_all_rows_that_begin_like_it() {
    let keys = [(1, 9), (2, 0), (1, 3)].map(|(byte, last)| [vec![byte; KEY_BYTES_MAX], vec![last]].concat());
    let (run, mut high) = (Run::in_memory(built(RunBuilder::of_keys(), &keys).bytes).unwrap(), keys[2].clone());
    key_successor(&mut high);
    assert_eq!(found(&run, None, &keys[2], &high), [0, 2]);
}

#[test]
fn terms_beyond_the_hash_table_are_merged() {
    let keys: Vec<Vec<u8>> = (0..210_000_u32).map(|row| (row % 205_000).to_be_bytes().into()).collect();
    let run = Run::in_memory(built(RunBuilder::of_terms(), &keys).bytes).unwrap();
    assert_eq!(found(&run, None, &keys[4999], &keys[5001]), [4999, 209_999, 5000]);
    assert_eq!(run.entries(0..run.leaf_count()), keys.len());
}

#[test]
fn entries_move_with_their_rows() {
    for new in [RunBuilder::of_keys, RunBuilder::of_terms] {
        let mut merged = new();
        merged.push_moved(&built(new(), &[vec![1], vec![2], vec![1]]), &[Some(3), None, Some(0)]).unwrap();
        merged.push_moved(&built(new(), &[vec![3], vec![1]]), &[Some(1), Some(2)]).unwrap();
        assert_eq!(merged.finish(ID).bytes, built(new(), &[vec![1], vec![3], vec![1], vec![1]]).bytes);
    }
}

#[test]
fn a_large_segment_has_a_run_for_each_index_that_it_is_not_sorted_by() {
    let table = with_indexes(&[SqlType::Int8, SqlType::Int4, SqlType::Citext], &[&[0], &[1], &[1], &[2]]);
    let columns: Vec<ArrayRef> = vec![
        Arc::new(Int64Array::from_iter_values(0..5000)),
        Arc::new((0..5000).map(|row| Some(row % 2000).filter(|value| *value != 7)).collect::<Int32Array>()),
        Arc::new(StringViewArray::from(vec!["a"; 5000])),
    ];
    let encoded = |count| encode(&table, &rows(&table, columns.clone()).slice(0, count), SegmentId(7), EncodeOptions::default()).unwrap();
    assert_eq!(Footer::parse(&encoded(100).meta).unwrap().run_ids().count(), 0);
    let (segment, id) = (encoded(5000), PlainRun::of(&table, &form(&[1])).unwrap().id);
    let footer = Footer::parse(&segment.meta).unwrap();
    assert_eq!(footer.run_ids().collect::<Vec<_>>(), [id]);
    assert_eq!(id.0, page_checksum(b"11 integer false false") << 1 >> 1);
    let stored = footer.run(&segment.meta, id).unwrap();
    let run = stored.open(bytes_of(&segment, stored.root()).into()).unwrap();
    assert_eq!(found(&run, Some(&segment), &key(|out| KeyOrder::default().int(1999, out)), &[0xFF]), [1999, 3999, 7, 2007, 4007]);
    assert!(stored.cut_from(&segment.bytes, 5000).is_ok() && stored.cut_from(&segment.bytes, 4999).is_err());
}

#[test]
fn a_run_is_added_without_moving_pages_or_other_runs() {
    let table = with_indexes(&[SqlType::Int8, SqlType::Int4], &[&[1]]);
    let columns: Vec<ArrayRef> =
        vec![Arc::new(Int64Array::from_iter_values(0..5000)), Arc::new(Int32Array::from_iter_values((0..5000).rev()))];
    let old = encode(&table, &rows(&table, columns.clone()), SegmentId(7), EncodeOptions::default()).unwrap();
    let new = crate::with_runs(&old.meta, &old.bytes, &[built(RunBuilder::of_keys(), &[vec![1], vec![2]])]).unwrap();
    let footer = Footer::parse(&new.meta).unwrap();
    assert_eq!(footer.run_ids().collect::<Vec<_>>(), [PlainRun::of(&table, &form(&[1])).unwrap().id, ID]);
    assert!(footer.run_ids().all(|id| footer.run(&new.meta, id).unwrap().cut_from(&new.bytes, 5000).is_ok()));
    assert!(footer.reader.metadata().row_group(0).columns().iter().all(|chunk| chunk.page_encoding_stats_mask().is_some()));
    assert!(footer.has_field_ids() && footer.knows_filters() && footer.sorted_by() == [ColumnId(10)]);
    assert_eq!((&decoded(&new, 0, ColumnId(11), SqlType::Int4), new.meta.bytes), (&columns[1], new.bytes.len() as u64));
    assert!(crate::with_runs(&old.meta, &old.bytes[..old.bytes.len() - 1], &[]).is_err());
}

#[test]
fn the_run_of_one_column_has_the_entries_of_its_keys() {
    let numbers = || (0..5000_usize).map(|row| (!row.is_multiple_of(9)).then(|| scattered(row)));
    let columns: [(SqlType, ArrayRef); 4] = [
        (SqlType::Int4, Arc::new(numbers().map(|n| Some(n? as i32 % 700)).collect::<Int32Array>())),
        (SqlType::Int8, Arc::new(numbers().map(|n| Some(n? >> (n? & 63))).collect::<Int64Array>())),
        (SqlType::Int8, Arc::new(Int64Array::new_null(5000))),
        (SqlType::Text, Arc::new(numbers().map(|n| Some(format!("{:b}\u{1}", n? >> (n? & 63)))).collect::<StringViewArray>())),
    ];
    for (ty, column) in columns {
        for order in [KeyOrder::default(), KeyOrder { descending: true, nulls_first: true }] {
            let plain = PlainRun { id: ID, columns: vec![(ColumnDef::new(ColumnId(1), "c", ty), order)] };
            let run = Run::in_memory(plain.encode(&[ColumnId(1)], std::slice::from_ref(&column)).unwrap().bytes).unwrap();
            let key_of = |row: u32| key(|out| order.value(column.as_ref(), row as usize, out).unwrap());
            let mut sorted: Vec<u32> = (0..5000).collect();
            sorted.sort_by_cached_key(|row| key_of(*row));
            assert_eq!(found(&run, None, &[], &[0xFF]), sorted);
            assert!((0..50).all(|row| found(&run, None, &key_of(row), &[key_of(row), vec![0]].concat()).contains(&row)));
        }
    }
}

/// Checks the bytes of an encoded index. Stored segments contain these bytes, so they must never change.
#[test]
fn a_run_has_its_documented_bytes() {
    let keys = [b"ab".as_slice(), b"a"].map(|text| key(|out| KeyOrder::default().bytes(text, out)));
    let counted_keys = b"\x02\0\x02\0\0\0\x01a\xFF\xFF\x01\0\x03\0\0b\0".as_slice();
    let leaf = [b"\0", counted_keys, b"\x03\0\x01\0\0\0\0\0"].concat();
    let root = [b"\x01", counted_keys, b"\x10\0", &[0; 16], b"\x02\0\0\0\x1A\0\0\0", &page_checksum(&leaf).to_le_bytes()].concat();
    assert_eq!(built(RunBuilder::of_keys(), &keys).bytes.to_vec(), [leaf, root, vec![52, 0, 0, 0]].concat());
}

proptest! {
    #[test]
    fn changed_bytes_are_refused_or_can_be_searched(has_terms: bool, changes in prop::collection::vec(any::<(usize, u8)>(), 1..4)) {
        let builder = if has_terms { RunBuilder::of_terms() } else { RunBuilder::of_keys() };
        let mut bytes = built(builder, &[vec![1], vec![1, 2], vec![1, 2], vec![1, 3, 4]]).bytes.to_vec();
        let length = bytes.len();
        changes.into_iter().for_each(|(at, byte)| bytes[at % length] = byte);
        for block in (0..length).map(|end| Buffer::from(&bytes[..end])).filter(|block| Block::check(block, 4).is_ok()) {
            let block = Block::new(block).unwrap();
            block.range(&[], &[0xFF]).for_each(|at| block.write_positions(at, &mut vec![]));
        }
        if let Ok(run) = EncodedRun::checked(ID, bytes.into(), 4) {
            prop_assert!(found(&Run::in_memory(run.bytes).unwrap(), None, &[], &[0xFF]).iter().all(|position| *position < 4));
        }
    }
}
