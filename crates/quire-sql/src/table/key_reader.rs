//! Where in a row group a key is whose pages are not in memory, by the segment's marks or hashes; and the same for scans.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use arrow::datatypes::{Field, Schema};
use arrow::record_batch::RecordBatch;
use async_trait::async_trait;
use datafusion::common::DataFusionError;
use futures::future::{try_join, try_join_all};
use quire_scan::{KeyRead, KeyReader, ScanError};
use quire_segment::{Footer, SoughtHash};
use quire_types::{ColumnDef, ColumnId, ROW_ID_COLUMN, SegmentMeta, SqlType};

use crate::SqlError;
use crate::table::lookup::matching;
use crate::table::page_reader::{PageColumns, decode_error};
use crate::table::strip_reader::RowGroup;
use crate::table::unique_key::UniqueKey;

impl RowGroup<'_> {
    /// Of the rows among which all with a key are, the position of the first and the key's columns. `None` where strips are of no use.
    /// `next`: columns that will be read of a row that is found; their strips come into memory with the key's.
    pub(super) async fn around(
        self,
        columns: &[&ColumnDef],
        key: &[ArrayRef],
        next: &[&ColumnDef],
    ) -> Result<Option<(usize, Vec<ArrayRef>)>, ScanError> {
        let no_rows = || Ok(Some((0, key.iter().map(|value| value.slice(0, 0)).collect())));
        let footer = self.source.footer(self.segment)?;
        let ids: Vec<ColumnId> = columns.iter().map(|column| column.id).collect();
        let by_hash = self.rows_by_hash(&footer, &ids, key).await?;
        match &by_hash {
            Some(rows) if rows.is_empty() => return no_rows(),
            None if !footer.sorted_by().first().is_some_and(|first| ids.contains(first)) => return Ok(None),
            _ => {}
        }
        let typed: Vec<_> = columns.iter().map(|column| (column.id, column.ty)).collect();
        let Some(directory) = self.directory(&footer, &typed).await? else { return Ok(None) };
        let by_marks = || {
            let values: Vec<_> = ids.iter().copied().zip(key).collect();
            let rows = directory.rows_with(&footer, self.segment, self.number, &values, self.source.row_decoder());
            rows.map_err(|e| decode_error(format!("marks of segment {}", self.segment.id), e))
        };
        let rows = by_hash.map_or_else(by_marks, Ok)?;
        if rows.is_empty() {
            return no_rows();
        }
        let row_ids = (!next.is_empty()).then_some((ROW_ID_COLUMN, SqlType::Int8));
        let ahead = next.iter().map(|column| (column.id, column.ty)).chain(row_ids);
        let ahead = ahead.filter(|(column, _)| !ids.contains(column) && !self.source.cache().has(&self.page_id(*column)));
        let ahead: Vec<_> = ahead.map(|(column, ty)| self.in_strips(&footer, &directory, column, ty, &rows)).collect();
        let read: Vec<_> = columns.iter().map(|column| self.range(&footer, &directory, column, &rows)).collect();
        Ok(Some((rows.start, try_join(try_join_all(read), try_join_all(ahead)).await?.0)))
    }

    /// The rows outside of which none has a key's hash; `None` if the segment has no such hashes.
    async fn rows_by_hash(self, footer: &Footer, columns: &[ColumnId], key: &[ArrayRef]) -> Result<Option<Range<usize>>, ScanError> {
        let Some(sought) = SoughtHash::new(footer, self.segment, columns, key) else { return Ok(None) };
        let block = sought.block(&self.kept(sought.list()).await?);
        let Some(block) = block.map_err(|e| decode_error(format!("hashes of segment {}", self.segment.id), e))? else {
            return Ok(Some(0..0));
        };
        let positions = sought.positions(&self.kept(block).await?, self.number);
        Ok(Some(positions.first().zip(positions.last()).map_or(0..0, |(first, last)| *first..last + 1)))
    }
}

#[async_trait]
impl KeyReader for PageColumns {
    fn finds(&self, segment: &SegmentMeta, key: ColumnId) -> Result<bool, ScanError> {
        let footer = self.footer(segment)?;
        Ok(footer.has_hashes(&[key]) || footer.sorted_by().first() == Some(&key) && footer.directory(segment).is_some())
    }

    async fn read(&self, read: KeyRead<'_>) -> Result<(Vec<u64>, Vec<ArrayRef>), ScanError> {
        let KeyRead { table, segment, row_group, first_row, key, values, columns, counters } = read;
        let failed = |error: SqlError| DataFusionError::External(Box::new(error));
        let group = RowGroup { source: self, segment, number: row_group, counters: Some(counters) };
        let key = UniqueKey::over(table, 0, "", &[key]).map_err(failed)?;
        let schema = Schema::new(vec![Field::new("", values.data_type().clone(), true)]);
        let values = RecordBatch::try_new(Arc::new(schema), vec![values.clone()])?;
        let mut positions = vec![];
        for wanted in (0..values.num_rows()).map(|row| values.slice(row, 1)) {
            if key.within_bounds(table, &wanted, segment, row_group).map_err(failed)?.is_some() {
                positions.extend(matching(table, &key, &wanted, group, columns).await.map_err(failed)?);
            }
        }
        if positions.is_empty() {
            return Ok((vec![], vec![]));
        }
        positions.sort_unstable();
        positions.dedup();
        let columns: Vec<_> = columns.iter().map(|&position| &table.columns[position]).collect();
        try_join(group.row_ids(first_row, &positions), group.rows(&columns, &positions)).await
    }
}
