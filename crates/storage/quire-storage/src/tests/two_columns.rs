//! The table of the model test and of the simulation, and how its rows are read out of segments and deltas. The simulation includes this file.

use std::collections::{BTreeMap, HashMap};

use arrow::array::{AsArray, Int64Array, StringViewArray};
use arrow::datatypes::Int64Type;
use bytes::Bytes;
use quire_segment::{Footer, decode};
use quire_types::{ColumnDef, ColumnId, ROW_ID_COLUMN, RowId, RowIds, SchemaId, SegmentId, SqlType, TableDef, TableId, View};

pub(super) const T: TableId = TableId(20_000);

pub(super) type Rows = BTreeMap<u64, (i64, String)>;

pub(super) fn table() -> TableDef {
    let column = |id, name: &str, ty| ColumnDef::new(ColumnId(id), name, ty);
    TableDef {
        id: T,
        schema: SchemaId(2200),
        name: "t".to_string(),
        version: 1,
        columns: vec![column(1, "k", SqlType::Int8), column(2, "v", SqlType::Text)],
        next_column_id: ColumnId(3),
        earlier: Default::default(),
        constraints: vec![],
        clustering: vec![ColumnId(1)],
        row_security: Default::default(),
        inheritance: Default::default(),
        replica_identity: Default::default(),
        foreign: None,
        arrow: Default::default(),
    }
}

/// The rows that a view shows, by their ids.
pub(super) fn read(view: &View, table: TableId, objects: &HashMap<SegmentId, Bytes>, deltas: &HashMap<RowId, Bytes>) -> Rows {
    let rows = &view.tables[&table];
    let mut found = vec![];
    for segment in rows.segments.iter() {
        let footer = Footer::parse(segment).unwrap();
        let mut position = 0;
        for group in 0..segment.row_groups.len() {
            let column = |column, ty| {
                let read = segment.page_read(group, column).unwrap();
                let bytes = objects[&segment.id].slice(read.offset as usize..(read.offset + u64::from(read.length)) as usize);
                decode(&footer, segment, group, column, ty, bytes).unwrap()
            };
            let (keys, values) = (column(ColumnId(1), SqlType::Int8), column(ColumnId(2), SqlType::Text));
            let ids: Vec<u64> = match segment.row_ids {
                RowIds::Base(base) => (base.0 + position..).take(keys.len()).collect(),
                RowIds::Column => {
                    column(ROW_ID_COLUMN, SqlType::Int8).as_primitive::<Int64Type>().values().iter().map(|id| *id as u64).collect()
                }
            };
            position += keys.len() as u64;
            assert!(keys.as_primitive::<Int64Type>().values().is_sorted(), "segments are sorted");
            found.extend(ids.into_iter().zip(pairs(keys.as_primitive(), values.as_string_view())));
        }
    }
    for batch in rows.delta.iter() {
        let part = quire_segment::RowDecoder::default().decode(&deltas[&batch.first]).unwrap();
        let new = pairs(part.column(0).as_primitive(), part.column(1).as_string_view());
        found.extend((batch.first.0..).zip(new));
    }
    let stored = found.len() as u64;
    let live: Rows = found.into_iter().filter(|(id, _)| !rows.deleted.contains(RowId(*id))).collect();
    assert_eq!(stored - live.len() as u64, rows.deleted.len(), "the delete set names stored rows, each of them once");
    assert_eq!(rows.row_count(), live.len() as u64);
    live
}

fn pairs(keys: &Int64Array, values: &StringViewArray) -> Vec<(i64, String)> {
    keys.values().iter().zip(values).map(|(k, v)| (*k, v.unwrap().to_string())).collect()
}
