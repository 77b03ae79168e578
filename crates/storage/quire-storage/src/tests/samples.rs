//! Definitions and segments for the tests that need no rows.

use bytes::Bytes;
use quire_types::{ColumnDef, ColumnId, RowId, RowIds, SchemaId, SegmentId, SegmentMeta, SqlType, TableDef, TableId, Term};

/// Returns the definition of a table with one column.
pub(crate) fn table(id: u32, schema: SchemaId) -> TableDef {
    TableDef {
        id: TableId(id),
        schema,
        name: format!("t{id}"),
        version: 1,
        columns: vec![ColumnDef::new(ColumnId(1), "a", SqlType::Int8)],
        next_column_id: ColumnId(2),
        earlier: Default::default(),
        constraints: vec![],
        clustering: vec![],
        row_security: Default::default(),
        inheritance: Default::default(),
        replica_identity: Default::default(),
        foreign: None,
        arrow: Default::default(),
    }
}

/// Returns the description of a segment with a table's first ten rows, without footer and pages.
pub(crate) fn segment(table: u32, id: u64, bytes: u64) -> SegmentMeta {
    SegmentMeta {
        id: SegmentId(id),
        table: TableId(table),
        term: Term(1),
        rows: 10,
        bytes,
        row_ids: RowIds::Column,
        row_id_min: RowId(0),
        row_id_max: RowId(9),
        footer: Bytes::new(),
        columns: vec![],
        row_groups: vec![],
    }
}
