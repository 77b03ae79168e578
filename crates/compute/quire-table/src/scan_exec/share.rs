//! A scan that several compute nodes share: each reads some row groups.

use std::collections::HashSet;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;

use arrow::datatypes::Schema;
use bytes::Bytes;
use datafusion::common::{Result, internal_datafusion_err};
use datafusion::physical_expr::PhysicalExpr;
use futures::FutureExt;
use quire_client::{ScanShare, StorageClient};
use quire_kit::threads;
use quire_scan::{ColumnSource, KeyRanges, OwnRows, Pushdown, ScanError, ScanSpec, row_id_field};
use quire_types::{Lsn, SegmentId, Segments, TableDef, TableView};
use serde::{Deserialize, Serialize};

use super::{ScanEstimate, ScanExec, external};
use crate::foreign::ForeignView;
use crate::indexes::computed_indexes::ComputedIndexes;
use crate::page_reader::PageColumns;

type Filter = Arc<dyn PhysicalExpr>;

/// The limit on the batch size and the partition count of a scan received from another node. No setting allows more.
const SIZE_MAX: usize = 8192;

/// The serialized form of one node's share of a distributed scan.
#[derive(Serialize, Deserialize)]
struct Encoded {
    /// The encoded [`ScanShare`], which names the rows that one node reads of a distributed scan.
    rows: Bytes,
    /// The name of the column of row ids, if there is one.
    row_id: Option<String>,
    projection: Vec<usize>,
    filters: Vec<Bytes>,
    selectivity: f64,
    limit: Option<usize>,
    partitions: usize,
    batch_rows: usize,
    tabulated: bool,
    is_ordered: bool,
    /// The scan's pushdown to storage: `None` for off, false for automatic, true for always.
    pushdown: Option<bool>,
    /// The files of a foreign table that have the share's row groups.
    files: Option<Bytes>,
}

impl ScanExec {
    /// Returns the row groups that a distributed query can divide among nodes, each with its segment and its number of rows. Of those that
    /// are read together, the first stands for all. Returns `None` for an ordered scan with the transaction's own segments, which would give
    /// this node other key ranges than the others.
    pub fn shared_row_groups(&self) -> Option<Vec<(SegmentId, usize, u32)>> {
        if self.spec.ordered.is_some() && !self.spec.own.segments.is_empty() {
            return None;
        }
        let mut shared = vec![];
        for segment in if self.spec.own.truncated { &[] } else { self.spec.view.segments.as_slice() } {
            let mut first = 0;
            while first < segment.row_groups.len() {
                let together = self.read_together(segment.id, first);
                shared.push((segment.id, first, segment.row_groups[together.clone()].iter().map(|group| group.rows).sum()));
                first = together.end;
            }
        }
        Some(shared)
    }

    fn read_together(&self, segment: SegmentId, row_group: usize) -> Range<usize> {
        self.foreign.as_ref().map_or(row_group..row_group + 1, |foreign| foreign.read_together(segment, row_group))
    }

    /// Returns one node's part of a distributed scan, which reads only these row groups. The coordinator's part also reads the committed
    /// rows not yet in segments and the transaction's own rows; in an ordered scan, the whole key ranges that have such rows.
    pub fn share(&self, firsts: impl Iterator<Item = (SegmentId, usize)>, is_coordinators: bool) -> ScanExec {
        let together = |(segment, first): (SegmentId, usize)| self.read_together(segment, first).map(move |row_group| (segment, row_group));
        let mut row_groups: HashSet<(SegmentId, usize)> = firsts.flat_map(together).collect();
        let mut share = self.anew();
        match &self.spec.ordered {
            Some(ranges) if is_coordinators => share.spec.ordered = Some(Arc::new(ranges.share(&row_groups))),
            Some(ranges) => row_groups = &row_groups & &ranges.portable(),
            None => {}
        }
        share.spec.share = Some(Arc::new(row_groups));
        if !is_coordinators {
            (share.spec.delta, share.spec.own.batches, share.spec.own.segments) = Default::default();
        }
        share
    }

    /// Serializes a share of a scan for another node. `lsn` is the scan's snapshot or a later one.
    pub fn encode(&self, lsn: Lsn, filter: &dyn Fn(&Filter) -> Result<Vec<u8>>) -> Result<Vec<u8>> {
        let spec = &self.spec;
        let row_groups = spec.share.clone().ok_or_else(|| internal_datafusion_err!("only a share of a scan travels"))?;
        let mut deleted = spec.view.deleted.clone();
        deleted.add(&spec.own.deleted);
        let segments: Vec<SegmentId> = spec.view.segments.iter().map(|segment| segment.id).collect();
        // All segments together decide where the key ranges of an ordered scan begin.
        let needed = || {
            if spec.ordered.is_some() {
                segments.iter().copied().collect()
            } else {
                row_groups.iter().map(|(segment, _)| *segment).collect()
            }
        };
        let files = self.foreign.as_ref().map(|foreign| foreign.encode_files(&needed()));
        let encoded = Encoded {
            files: files.map(Bytes::from),
            rows: ScanShare { table: spec.table.clone(), lsn, segments, row_groups, deleted }.encode().into(),
            row_id: spec.schema.fields().get(spec.table.columns.len()).map(|field| field.name().clone()),
            projection: spec.projection.clone(),
            filters: self.filters.iter().map(|expr| filter(expr).map(Bytes::from)).collect::<Result<_>>()?,
            selectivity: self.expected.selectivity,
            limit: spec.limit,
            partitions: self.properties.partitioning.partition_count(),
            batch_rows: spec.batch_rows,
            tabulated: spec.tabulated,
            is_ordered: spec.ordered.is_some(),
            pushdown: (spec.pushdown != Pushdown::Off).then_some(spec.pushdown == Pushdown::Always),
        };
        Ok(rmp_serde::to_vec(&encoded).expect("a share is plain data"))
    }

    /// Deserializes a share of a scan. `files` describes the files of a foreign table.
    pub fn decode(
        bytes: &[u8],
        filter: &dyn Fn(&[u8], &Schema) -> Result<Filter>,
        source: &Arc<PageColumns>,
        files: &dyn Fn(&Arc<TableDef>, &[u8]) -> Result<ForeignView>,
    ) -> Result<ScanExec> {
        let encoded: Encoded = rmp_serde::from_slice(bytes).map_err(|error| internal_datafusion_err!("a malformed scan: {error}"))?;
        let ScanShare { table, lsn, segments, row_groups, deleted } =
            ScanShare::decode(&encoded.rows).map_err(|error| internal_datafusion_err!("{error}"))?;
        if !(1..=SIZE_MAX).contains(&encoded.batch_rows) || !(1..=SIZE_MAX).contains(&encoded.partitions) {
            return Err(internal_datafusion_err!("a scan has too many rows in a batch, or too many partitions"));
        }
        let foreign = encoded.files.as_ref().map(|encoded| files(&table, encoded)).transpose()?;
        let segments = match &foreign {
            Some(foreign) => foreign.view.segments.clone(),
            None => described(&source.client, &table, &segments, lsn)?,
        };
        let view = Arc::new(TableView { segments, deleted, ..TableView::default() });
        let row_id = encoded.row_id.map(|name| Arc::new(row_id_field().with_name(name)));
        let schema = Arc::new(Schema::new(table.arrow_schema().fields().iter().cloned().chain(row_id).collect::<Vec<_>>()));
        let filters = encoded.filters.iter().map(|bytes| filter(bytes, &schema)).collect::<Result<_>>()?;
        let statistics = source.statistics.of(&table, &schema, &view, &OwnRows::default(), || None);
        let expected = ScanEstimate { table: Arc::new(statistics.to_inexact()), selectivity: encoded.selectivity };
        let mut spec = ScanSpec {
            table,
            schema,
            view,
            delta: vec![],
            own: OwnRows::default(),
            projection: encoded.projection,
            parts: vec![],
            predicates: vec![],
            batch_rows: encoded.batch_rows,
            limit: encoded.limit,
            tabulated: encoded.tabulated,
            ordered: None,
            first: None,
            top: None,
            pushdown: encoded.pushdown.map_or(Pushdown::Off, |always| if always { Pushdown::Always } else { Pushdown::Auto }),
            share: None,
        };
        if encoded.is_ordered {
            let pages: &dyn ColumnSource = if let Some(foreign) = &foreign { foreign.pages.as_ref() } else { source.as_ref() };
            let ranges = KeyRanges::of(&spec, pages).map_err(external)?;
            let ranges = ranges.ok_or_else(|| internal_datafusion_err!("a scan in order has no ranges of its key"))?;
            spec.ordered = Some(Arc::new(ranges.share(&row_groups)));
        }
        spec.share = Some(row_groups);
        let computed = ComputedIndexes::of_worker(source, &spec.table);
        let scan = ScanExec::try_new(spec, filters, source.clone(), encoded.partitions, expected)?;
        Ok(scan.reading(foreign.map(|foreign| foreign.pages)).searching(computed))
    }
}

/// Returns the descriptions of a table's segments.
fn described(client: &StorageClient, table: &TableDef, segments: &[SegmentId], lsn: Lsn) -> Result<Arc<Segments>> {
    // Mostly they are known, and waiting would hand this thread's tasks to another thread.
    let mut described = pin!(client.segments(table.id, segments, lsn));
    let segments = described.as_mut().now_or_never().unwrap_or_else(|| threads::wait(described));
    let segments = segments.map_err(|error| external(ScanError::Manifest { table: table.name.clone(), reason: error.to_string() }))?;
    segments.ok_or_else(|| external(ScanError::SnapshotTooOld { table: table.name.clone() }))
}
