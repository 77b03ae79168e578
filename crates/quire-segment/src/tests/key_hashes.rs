use arrow::array::Array;
use quire_types::{ConstraintDef, ConstraintKind, Deferrable};

use super::strips::{ROWS, bytes_of, scattered};
use super::*;
use crate::SoughtHash;

fn with_keys(types: &[SqlType], keys: &[&[u32]]) -> TableDef {
    let unique = |key: &&[u32]| ConstraintDef {
        name: format!("{key:?}"),
        kind: ConstraintKind::Unique(ids(key)),
        deferrable: Deferrable::Not,
        not_valid: false,
    };
    TableDef { constraints: keys.iter().map(unique).collect(), ..table(types) }
}

fn ids(key: &[u32]) -> Vec<ColumnId> {
    key.iter().map(|position| ColumnId(position + 10)).collect()
}

fn opened(table: &TableDef, columns: &[ArrayRef]) -> (EncodedSegment, Footer) {
    let segment = encode(table, &rows(table, columns.to_vec()), SegmentId(7), EncodeOptions::default()).unwrap();
    let footer = Footer::parse(&segment.meta).unwrap();
    (segment, footer)
}

/// Positions in the segment.
fn candidates((segment, footer): &(EncodedSegment, Footer), key: &[u32], values: &[ArrayRef]) -> Option<Vec<usize>> {
    let sought = SoughtHash::new(footer, &segment.meta, &ids(key), values)?;
    let Some(block) = sought.block(&bytes_of(segment, sought.list())).unwrap() else { return Some(vec![]) };
    let block = bytes_of(segment, block);
    assert!(block.len() < 20 << 10, "{}", block.len());
    let of_group = |group: usize| sought.positions(&block, group).into_iter().map(move |position| group * ROW_GROUP_ROWS + position);
    Some((0..segment.meta.row_groups.len()).flat_map(of_group).collect())
}

#[test]
fn hashes_find_the_row_of_each_key_and_hardly_another() {
    let types = [SqlType::Int8, SqlType::Text, SqlType::Timestamptz, SqlType::Numeric { precision: 30, scale: 2 }, SqlType::Int2];
    let keys: [&[u32]; 4] = [&[1], &[2], &[3], &[4, 1]];
    // As slices, whose values begin anywhere in their buffers.
    let all = || 0..ROWS + 3;
    let columns: [ArrayRef; 5] = [
        Arc::new(Int64Array::from_iter_values(all().map(|i| i as i64))),
        Arc::new(all().map(|i| (!i.is_multiple_of(7)).then(|| format!("{:x}", scattered(i)))).collect::<StringViewArray>()),
        Arc::new(TimestampMicrosecondArray::from_iter_values(all().map(scattered)).with_timezone("UTC")),
        Arc::new(Decimal128Array::from_iter_values(all().map(|i| scattered(i).into())).with_precision_and_scale(30, 2).unwrap()),
        Arc::new(Int16Array::from_iter_values(all().map(|i| (i % 5) as i16))),
    ];
    let columns = columns.map(|column| column.slice(3, ROWS));
    let opened = opened(&with_keys(&types, &keys), &columns);
    for key in keys {
        let mut others = 0;
        for row in (0..ROWS).step_by(499).chain([ROW_GROUP_ROWS - 1, ROW_GROUP_ROWS, ROWS - 1]) {
            let values: Vec<ArrayRef> = key.iter().map(|&position| columns[position as usize].slice(row, 1)).collect();
            let found = candidates(&opened, key, &values);
            assert_eq!(found.as_ref().map(|found| found.contains(&row)), values.iter().all(|value| value.is_valid(0)).then_some(true));
            others += found.map_or(0, |found| found.len() - 1);
        }
        assert!(others < 3, "{key:?}: {others}");
    }
    assert_eq!(candidates(&opened, &[1], &[Arc::new(StringViewArray::from(vec!["no such text"]))]), Some(vec![]));
    assert_eq!(candidates(&opened, &[2], &[columns[0].slice(0, 1)]), None, "of another type");
}

#[test]
fn only_large_keys_in_no_order_have_hashes() {
    let types = [SqlType::Int8, SqlType::Int8, SqlType::Citext, SqlType::Float8];
    let table = with_keys(&types, &[&[0], &[1], &[2], &[3], &[1, 77]]);
    let columns: [ArrayRef; 4] = [
        Arc::new(Int64Array::from_iter_values((0..ROWS as i64).map(|i| i * 1_000_003))),
        Arc::new(Int64Array::from_iter_values((0..ROWS).map(scattered))),
        Arc::new(StringViewArray::from_iter_values((0..ROWS).map(|i| format!("{:x}", scattered(i))))),
        Arc::new(Float64Array::from_iter_values((0..ROWS).map(|i| scattered(i) as f64))),
    ];
    let hashed = |rows: usize| {
        let (_, footer) = opened(&table, &columns.clone().map(|column| column.slice(0, rows)));
        [0, 1, 2, 3].map(|position| footer.has_hashes(&ids(&[position])))
    };
    assert_eq!((hashed(ROWS), hashed(10_000)), ([false, true, false, false], [false; 4]));
}

/// Stored segments have them, so they are for ever.
#[test]
fn the_hash_of_a_key_is_that_of_its_documented_bytes() {
    let rows = 50_000;
    let columns: [ArrayRef; 3] = [
        Arc::new(Int64Array::from_iter_values(0..rows as i64)),
        Arc::new(Int32Array::from(vec![258; rows])),
        Arc::new(StringViewArray::from_iter_values((0..rows).map(|i| if i == 5 { "ab".into() } else { format!("{:x}", scattered(i)) }))),
    ];
    let (segment, footer) = opened(&with_keys(&[SqlType::Int8, SqlType::Int4, SqlType::Text], &[&[1, 2]]), &columns);
    let sought = SoughtHash::new(&footer, &segment.meta, &ids(&[1, 2]), &[columns[1].slice(5, 1), columns[2].slice(5, 1)]).unwrap();
    let block = bytes_of(&segment, sought.block(&bytes_of(&segment, sought.list())).unwrap().unwrap());
    let entry = (page_checksum(b"\x02\x01\0\0\x02\0\0\0ab") >> 32 << 32) + 5;
    assert!(block.as_chunks::<8>().0.contains(&entry.to_le_bytes()));
    assert!(sought.block(&[]).is_err());
}
