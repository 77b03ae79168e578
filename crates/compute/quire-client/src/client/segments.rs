//! The client's calls for a table's segments, which fetch the descriptions that a read view lacks.

use std::sync::Arc;

use quire_types::{Lsn, SegmentId, Segments, TableId, TableView};

use crate::client::StorageClient;
use crate::error::ClientError;
use crate::snapshots::manifest::{Manifest, View};

impl StorageClient {
    /// Returns a table's segments and deltas in a snapshot, fetching descriptions if needed. Returns `None` if the snapshot is so old that
    /// storage has forgotten its segments; the caller then needs a new one.
    pub async fn table(&self, view: &View, table: TableId) -> Result<Option<Arc<TableView>>, ClientError> {
        if let Some(rows) = view.tables.get(&table).filter(|rows| rows.segments.at_hand().is_none()) {
            Box::pin(rows.segments.describe(&self.inner.leader, self.inner.deadlines.deltas, view.lsn, table)).await?;
        }
        Ok(self.table_at_hand(view, table))
    }

    /// Returns a table's segments and deltas like [`StorageClient::table`], or `None` if that would need a request to storage.
    pub fn table_at_hand(&self, view: &View, table: TableId) -> Option<Arc<TableView>> {
        let Some(rows) = view.tables.get(&table) else { return Some(Arc::default()) };
        let (next_row_id, segments) = (rows.next_row_id, rows.segments.at_hand()?.clone());
        Some(Arc::new(TableView { next_row_id, segments, delta: rows.delta.clone(), deleted: rows.deleted.clone() }))
    }

    /// Returns the descriptions of segments from another compute node's snapshot, or `None` if storage has forgotten one of them.
    pub async fn segments(&self, table: TableId, ids: &[SegmentId], lsn: Lsn) -> Result<Option<Arc<Segments>>, ClientError> {
        let has_these = |view: &View| view.tables.get(&table).is_some_and(|rows| rows.segments.ids().eq(ids.iter().copied()));
        let view = match self.known_view().filter(|view| view.lsn >= lsn || has_these(view)) {
            Some(view) => view,
            None => self.snapshot().await?,
        };
        let own = self.table(&view, table).await?.map(|rows| rows.segments.clone()).unwrap_or_default();
        if own.iter().map(|segment| segment.id).eq(ids.iter().copied()) {
            return Ok(Some(own));
        }
        let manifest = Manifest::of_ids(ids, &own);
        Ok(manifest.describe(&self.inner.leader, self.inner.deadlines.deltas, lsn, table).await?.cloned())
    }
}
