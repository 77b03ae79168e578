#![allow(clippy::unwrap_used)]
//! What is kept of documents is what is in them, and spares reading them.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, Int32Array, StringViewArray};
use arrow::datatypes::{DataType, Int32Type};
use arrow::record_batch::RecordBatch;
use async_trait::async_trait;
use datafusion_expr_common::operator::Operator;
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_expr::expressions::{BinaryExpr, CastExpr, cast, col, lit};
use futures::TryStreamExt;
use futures::executor::block_on;
use parking_lot::Mutex;
use quire_types::{
    ColumnDef, ColumnId, ColumnStats, PageMeta, RowGroupMeta, RowId, RowIds, SchemaId, SegmentId, SegmentMeta, SqlType, TableDef, TableId,
    TableView, Term,
};

use super::Scan;
use crate::{ColumnSource, OwnRows, Predicate, ScanCounters, ScanError, ScanSpec, TakenMember, Tier};

/// A test source with two row groups of numbers as text, which stand in for documents. Their casts to numbers are cached.
#[derive(Default)]
struct Documents {
    groups: Vec<Vec<&'static str>>,
    kept: Mutex<HashMap<(usize, ColumnId), ArrayRef>>,
}

#[async_trait]
impl ColumnSource for Documents {
    fn resident(&self, _: &SegmentMeta, row_group: usize, column: &ColumnDef) -> Option<ArrayRef> {
        let documents = &self.groups[row_group];
        Some(match column.name.as_str() {
            "id" => Arc::new(Int32Array::from_iter_values(0..documents.len() as i32)),
            _ => Arc::new(StringViewArray::from_iter_values(documents)),
        })
    }

    async fn column(&self, _: &Arc<SegmentMeta>, _: usize, _: &ColumnDef) -> Result<(ArrayRef, Tier, u64), ScanError> {
        unreachable!("all are resident")
    }

    async fn row_ids(&self, _: &Arc<SegmentMeta>, _: usize) -> Result<ArrayRef, ScanError> {
        unreachable!("they are implicit")
    }

    fn part(&self, _: &ColumnDef, expr: &Arc<dyn PhysicalExpr>) -> Option<(ColumnId, Option<TakenMember>)> {
        expr.is::<CastExpr>().then_some((ColumnId(1 << 31), None))
    }

    fn kept(&self, _: &SegmentMeta, row_group: usize, part: ColumnId) -> Option<ArrayRef> {
        self.kept.lock().get(&(row_group, part)).cloned()
    }

    fn keep(&self, _: &SegmentMeta, row_group: usize, part: ColumnId, page: ArrayRef) {
        self.kept.lock().insert((row_group, part), page);
    }
}

fn table() -> TableDef {
    TableDef {
        id: TableId(1),
        schema: SchemaId(2200),
        name: "t".into(),
        version: 1,
        columns: vec![ColumnDef::new(ColumnId(0), "id", SqlType::Int4), ColumnDef::new(ColumnId(1), "data", SqlType::Jsonb)],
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

fn segment(groups: &[Vec<&str>]) -> SegmentMeta {
    let page = || PageMeta { offset: 0, length: 0, checksum: 0, nulls: 0, min: None, max: None };
    let rows = groups.iter().map(Vec::len).sum::<usize>() as u64;
    SegmentMeta {
        id: SegmentId(1),
        table: TableId(1),
        term: Term(1),
        rows,
        bytes: 0,
        row_ids: RowIds::Base(RowId(0)),
        row_id_min: RowId(0),
        row_id_max: RowId(rows - 1),
        footer: Default::default(),
        columns: (0..2).map(|id| ColumnStats { column: ColumnId(id), sketch: Default::default() }).collect(),
        row_groups: groups.iter().map(|group| RowGroupMeta { rows: group.len() as u32, pages: vec![page(), page()] }).collect(),
    }
}

/// Scans for the documents with `data::int > above` and an id below `ids_below`, and returns their numbers.
fn numbers(source: &Arc<Documents>, above: i32, ids_below: i32) -> Result<Vec<i32>, ScanError> {
    let schema = table().arrow_schema();
    let number = || cast(col("data", &schema).unwrap(), &schema, DataType::Int32).unwrap();
    let is_above: Arc<dyn PhysicalExpr> = Arc::new(BinaryExpr::new(number(), Operator::Gt, lit(above)));
    let is_below: Arc<dyn PhysicalExpr> = Arc::new(BinaryExpr::new(col("id", &schema).unwrap(), Operator::Lt, lit(ids_below)));
    let filters = vec![is_above, is_below];
    let spec = ScanSpec {
        table: Arc::new(table()),
        schema: schema.clone(),
        view: Arc::new(TableView { segments: Arc::new(vec![Arc::new(segment(&source.groups))]), ..TableView::default() }),
        delta: vec![],
        own: OwnRows::default(),
        projection: vec![1],
        parts: vec![],
        predicates: filters.iter().map(|filter| Predicate::new(filter.clone(), &schema).unwrap()).collect(),
        batch_rows: 64,
        limit: None,
        tabulated: true,
        ordered: None,
        first: None,
        top: None,
        pushdown: crate::Pushdown::Off,
        share: None,
    };
    let (spec, exprs) = spec.giving_parts(&[number()], source.as_ref()).unwrap().unwrap();
    let scan = Scan::new(spec, filters, vec![], source.clone(), Arc::new(ScanCounters::default()))?;
    let batches: Vec<RecordBatch> = block_on(scan.partition(crate::Output::Unpacked).try_collect())?;
    let numbers = batches.iter().map(|batch| exprs[0].evaluate(batch).unwrap().into_array(batch.num_rows()).unwrap());
    Ok(numbers.flat_map(|numbers| numbers.as_primitive::<Int32Type>().values().to_vec()).collect())
}

#[test]
fn documents_are_read_once() {
    let source = Arc::new(Documents { groups: vec![vec!["7", "5", "6"], vec!["1", "12", "9"]], ..Documents::default() });
    assert_eq!(numbers(&source, 5, 100).unwrap(), [7, 6, 12, 9]);
    // A scan that read these documents would return a different result.
    let unread = Documents { groups: vec![vec!["much"; 3]; 2], kept: Mutex::new(source.kept.lock().clone()) };
    assert_eq!(numbers(&Arc::new(unread), 6, 2).unwrap(), [7, 12]);
}

#[test]
fn a_document_without_a_number_fails_only_where_it_is_asked_for() {
    let source = Arc::new(Documents { groups: vec![vec!["7", "5", "much"]], ..Documents::default() });
    for _ in 0..3 {
        assert_eq!(numbers(&source, 4, 2).unwrap(), [7, 5]);
        let error = numbers(&source, 4, 3).unwrap_err().to_string();
        assert!(error.contains("much"), "{error}");
    }
}
