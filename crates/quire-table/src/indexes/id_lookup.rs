//! Finds the rows of a row group from a filter that lists their ids, so that a scan need not test the id of each row.

use std::sync::Arc;

use arrow::array::AsArray;
use arrow::datatypes::Int64Type;
use async_trait::async_trait;
use datafusion::common::ScalarValue;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{Column, InListExpr, Literal};
use quire_scan::{ColumnSource, IndexSearch, RowFinder, ScanError, ScanSpec};
use quire_types::RowIds;

pub(crate) struct IdLookup {
    /// The listed row ids, ascending and distinct.
    ids: Vec<i64>,
    source: Arc<dyn ColumnSource>,
}

impl IdLookup {
    /// Returns a lookup for the first filter of the form `row id IN (constants)`, if there is one.
    pub(crate) fn of(spec: &ScanSpec, source: &Arc<dyn ColumnSource>, filters: &[Arc<dyn PhysicalExpr>]) -> Option<IdLookup> {
        // The row id follows the table's own columns. A filter that an operator has pushed down numbers its columns differently.
        let position = |expr: &Arc<dyn PhysicalExpr>| spec.schema.index_of(expr.downcast_ref::<Column>()?.name()).ok();
        let mut lists = filters.iter().filter_map(|filter| filter.downcast_ref::<InListExpr>());
        let list = lists.find(|list| !list.negated() && position(list.expr()) == Some(spec.table.columns.len()))?;
        let id = |item: &Arc<dyn PhysicalExpr>| match item.downcast_ref::<Literal>()?.value() {
            ScalarValue::Int64(id) => *id,
            _ => None,
        };
        let mut ids: Vec<i64> = list.list().iter().map(id).collect::<Option<_>>()?;
        ids.sort_unstable();
        ids.dedup();
        (!ids.is_empty()).then(|| IdLookup { ids, source: source.clone() })
    }

    /// Returns the listed ids from `least` to `most`.
    fn within(&self, least: i64, most: i64) -> &[i64] {
        let rest = &self.ids[self.ids.partition_point(|id| *id < least)..];
        &rest[..rest.partition_point(|id| *id <= most)]
    }
}

#[async_trait]
impl RowFinder for IdLookup {
    fn index(&self) -> Option<&str> {
        None
    }

    async fn positions(&self, search: IndexSearch<'_>) -> Result<Option<Vec<u32>>, ScanError> {
        let IndexSearch { segment, row_group, most, .. } = search;
        if let RowIds::Base(base) = segment.row_ids {
            let before: i64 = segment.row_groups[..row_group].iter().map(|group| i64::from(group.rows)).sum();
            let first = base.0 as i64 + before;
            let wanted = self.within(first, first + i64::from(segment.row_groups[row_group].rows) - 1);
            return Ok((wanted.len() <= most).then(|| wanted.iter().map(|id| (id - first) as u32).collect()));
        }
        let stored = self.source.row_ids(segment, row_group).await?;
        let stored: &[i64] = stored.as_primitive::<Int64Type>().values();
        let (Some(first), Some(last)) = (stored.first(), stored.last()) else { return Ok(Some(vec![])) };
        let wanted = self.within(*first, *last);
        let positions = || wanted.iter().filter_map(|id| stored.binary_search(id).ok()).map(|position| position as u32).collect();
        Ok((wanted.len() <= most && stored.is_sorted()).then(positions))
    }
}
