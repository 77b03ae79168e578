//! What a scan needs of a foreign table, whose files quire-lake describes as segments.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use async_trait::async_trait;
use datafusion::common::Statistics;
use datafusion::physical_expr::PhysicalExpr;
use quire_error::SqlError;
use quire_scan::ColumnSource;
use quire_types::{SegmentId, TableDef, TableView};

/// The files that a transaction sees of a foreign table.
#[async_trait]
pub trait ForeignRows: Send + Sync {
    /// Returns all files as segments, if their footers have been read.
    fn whole(&self) -> Option<ForeignView>;

    /// Returns those files as segments whose paths or manifests allow rows that pass the filters, and reads only their footers.
    async fn matching(&self, schema: &SchemaRef, filters: &[Arc<dyn PhysicalExpr>]) -> Result<ForeignView, SqlError>;

    /// Counts the distinct values in a sample of the columns at these positions, for [`ForeignRows::statistics`].
    async fn sample(&self, columns: &[usize]) -> Result<(), SqlError>;

    /// Returns estimates for the table's rows and columns.
    fn statistics(&self) -> Arc<Statistics>;
}

/// Files of a foreign table as segments, and the source of their pages.
#[derive(Clone)]
pub struct ForeignView {
    /// The table's definition, with the clustering that the files have shown.
    pub table: Arc<TableDef>,
    pub view: Arc<TableView>,
    pub pages: Arc<dyn ForeignPages>,
    /// The positions of the columns that the files have shown to be unique and without NULLs.
    pub unique: Vec<usize>,
}

/// The source of the pages of foreign files.
pub trait ForeignPages: ColumnSource {
    /// Returns the row groups of a segment that are decoded together with this one, and so belong on one node.
    fn read_together(&self, segment: SegmentId, row_group: usize) -> Range<usize>;

    /// Serializes what another node needs to read these segments.
    fn encode_files(&self, segments: &HashSet<SegmentId>) -> Vec<u8>;
}
