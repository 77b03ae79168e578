//! Pushdown: a node filters a row group for a compute node, with processor time that commits can spare. A page server has no commits.

use std::collections::HashMap;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::{ArrayRef, RecordBatch, UInt32Array};
use arrow::compute::take;
use arrow::datatypes::{Field, Schema};
use bytes::Bytes;
use futures::future::try_join_all;
use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_kit::task;
use quire_proto::v1;
use quire_proto::v1::scan_reply::Outcome;
use quire_segment::{Footer, SegmentError, decode, decode_packed, encode_rows, selected_rows, unpack};
use quire_types::{ColumnId, FIELD_COLUMN_ID, Lsn, READ_BYTES_MAX, RowFilter, SegmentMeta, SqlType, bytes_of, compact};
use tokio::sync::Semaphore;
use tonic::Status;

use crate::pages::PageStore;
use crate::rpc::known_segments::KnownSegments;

/// The maximum number of concurrent pushdown scans, including those waiting for a processor. Each holds at most [`READ_BYTES_MAX`] of
/// pages.
const OPEN_MAX: usize = 64;
/// The number of log entries per [`SAMPLE`], 200 a second, above which the node declines all pushdown scans.
const ENTRIES_MAX: u64 = 50;
const SAMPLE: Duration = Duration::from_millis(250);

/// Executes and throttles a storage node's pushdown scans.
pub(crate) struct Scans {
    segments: Arc<KnownSegments>,
    /// Returns the LSN of the node's log; `None` on a page server.
    lsn: Option<Box<dyn Fn() -> Lsn + Send + Sync>>,
    open: Semaphore,
    /// Limits the decoding of pushdown scans to half of the processors, on a node with a log.
    decoders: Arc<Semaphore>,
    /// The time and LSN of the last sample of the commit rate, and whether the rate was high.
    sample: Mutex<(Instant, Lsn, bool)>,
}

/// A row group that is being filtered.
struct FilteredRowGroup {
    filter: RowFilter,
    segment: Arc<SegmentMeta>,
    footer: Footer,
}

impl Scans {
    pub(crate) fn new(segments: Arc<KnownSegments>, lsn: Option<Box<dyn Fn() -> Lsn + Send + Sync>>) -> Scans {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let decoders = Arc::new(Semaphore::new(if lsn.is_some() { (processors / 2).max(1) } else { processors }));
        let sample = Mutex::new((clock::now(), lsn.as_ref().map_or(Lsn(0), |lsn| lsn()), false));
        Scans { segments, lsn, open: Semaphore::new(OPEN_MAX), decoders, sample }
    }

    pub(super) async fn answer(&self, store: &PageStore, mut request: v1::ScanRequest) -> Result<v1::ScanReply, Status> {
        self.segments.learn(std::mem::take(&mut request.descriptions)).map_err(Status::invalid_argument)?;
        let filter = RowFilter::try_from(request).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let segment = match self.segments.find(filter.table.0, std::iter::once(filter.segment.0)) {
            Ok(mut found) => found.swap_remove(0),
            Err(undescribed) => return Ok(v1::ScanReply { undescribed, ..without_rows(Outcome::Declined) }),
        };
        let is_warm_up = filter.is_warm_up();
        let mut reply = match self.open.try_acquire() {
            Ok(_open) if !self.lsn.as_ref().is_some_and(|lsn| self.has_many_commits(lsn())) => self.scan(store, filter, segment).await?,
            _ => without_rows(Outcome::Declined),
        };
        reply.checksum = reply.checksum_of_rows();
        let outcome = match reply.outcome() {
            Outcome::Declined => "declined",
            Outcome::TooMany if is_warm_up => "warm_up",
            Outcome::TooMany => "too_many",
            Outcome::Found => "found",
        };
        metrics::counter!("quire_storage_scans_total", "outcome" => outcome).increment(1);
        metrics::counter!("quire_storage_scan_bytes_total").increment(reply.rows.len() as u64);
        Ok(reply)
    }

    fn has_many_commits(&self, lsn: Lsn) -> bool {
        let mut sample = self.sample.lock();
        let (then, lsn_then, _) = *sample;
        let samples = clock::since(then).div_duration_f64(SAMPLE);
        let are_many = lsn.0.saturating_sub(lsn_then.0) as f64 > ENTRIES_MAX as f64 * samples.max(1.0);
        if samples >= 1.0 {
            *sample = (clock::now(), lsn, are_many);
        }
        sample.2 || are_many
    }

    async fn scan(&self, store: &PageStore, filter: RowFilter, segment: Arc<SegmentMeta>) -> Result<v1::ScanReply, Status> {
        let reads = filter.columns.iter().map(|(id, _)| segment.page_read(filter.row_group as usize, *id)).collect::<Option<Vec<_>>>();
        let reads = reads.ok_or_else(|| Status::invalid_argument("the segment has no such page"))?;
        if reads.iter().map(|read| read.length as usize).sum::<usize>() > READ_BYTES_MAX {
            return Ok(without_rows(Outcome::Declined));
        }
        let pages = |columns: Vec<usize>| {
            try_join_all(columns.into_iter().map(|at| {
                let read = reads[at];
                async move { store.read(read).await.map(|(page, _)| (at, page)).map_err(|error| Status::unavailable(error.to_string())) }
            }))
        };
        if filter.is_warm_up() {
            return pages((0..reads.len()).collect()).await.map(|_| without_rows(Outcome::TooMany));
        }
        // Pages that must come from the object store are read together, or the scan would wait for the store twice.
        let is_cached = |at: &usize| store.objects().is_local() || store.has_cached(&reads[*at]);
        let first = if filter.selection.columns().iter().all(is_cached) { filter.selection.columns() } else { (0..reads.len()).collect() };
        let tested: HashMap<usize, Bytes> = pages(first).await?.into_iter().collect();
        let others = (0..reads.len()).filter(|at| !tested.contains_key(at)).collect();
        let (filtered, positions, mut all) = self
            .compute(move || {
                let filtered = FilteredRowGroup { footer: Footer::parse(&segment)?, filter, segment };
                let positions = filtered.positions(&tested)?;
                Ok((filtered, positions, tested))
            })
            .await?;
        if positions.is_empty() || positions.len() > filtered.filter.rows_max as usize {
            return Ok(without_rows(if positions.is_empty() { Outcome::Found } else { Outcome::TooMany }));
        }
        all.extend(pages(others).await?);
        self.compute(move || filtered.reply(&positions, &all)).await
    }

    async fn compute<T: Send + 'static>(&self, work: impl FnOnce() -> Result<T, SegmentError> + Send + 'static) -> Result<T, Status> {
        let turn = self.decoders.clone().acquire_owned().await.map_err(|_| Status::unavailable("shutting down"))?;
        // The work continues if the caller disconnects, and keeps its permit.
        let (done, _turn) = task::blocking(move || (work(), turn)).await;
        done.map_err(|error| Status::invalid_argument(error.to_string()))
    }
}

impl FilteredRowGroup {
    fn positions(&self, pages: &HashMap<usize, Bytes>) -> Result<UInt32Array, SegmentError> {
        let row_group = self.filter.row_group as usize;
        // The two ends of a range are two conditions on one column.
        let mut last: Option<(usize, ArrayRef)> = None;
        selected_rows(&self.filter.selection, self.segment.row_groups[row_group].rows as usize, |at| {
            let (id, ty) = self.filter.columns[at];
            let values = match last.take().filter(|(decoded, _)| *decoded == at) {
                Some((_, values)) => values,
                None => decode(&self.footer, &self.segment, row_group, id, ty, pages[&at].clone())?,
            };
            last = Some((at, values.clone()));
            Ok(values)
        })
    }

    fn reply(&self, positions: &UInt32Array, pages: &HashMap<usize, Bytes>) -> Result<v1::ScanReply, SegmentError> {
        let (mut fields, mut columns, mut bytes) = (vec![], vec![], 0);
        for (at, &(id, ty)) in self.filter.columns.iter().enumerate() {
            let page = decode_packed(&self.footer, &self.segment, self.filter.row_group as usize, id, ty, pages[&at].clone())?;
            let values = unpack(&take(&page, positions, None)?, &ty.arrow())?;
            bytes += bytes_of(&values);
            if bytes > READ_BYTES_MAX / 2 {
                return Ok(without_rows(Outcome::TooMany));
            }
            columns.push(compact(&RecordBatch::try_from_iter([("", values)])?)?.column(0).clone());
            fields.push(field(id, ty));
        }
        let rows = encode_rows(&RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)?)?;
        if rows.len() > READ_BYTES_MAX {
            return Ok(without_rows(Outcome::TooMany));
        }
        let mut frame = lz4_flex::frame::FrameEncoder::new(vec![]);
        frame.write_all(&rows).expect("writing to a vector does not fail");
        let rows = frame.finish().expect("writing to a vector does not fail").into();
        Ok(v1::ScanReply { outcome: Outcome::Found as i32, positions: positions.values().to_vec(), rows, ..Default::default() })
    }
}

pub(crate) fn field(id: ColumnId, ty: SqlType) -> Field {
    let mut field = ty.field("", true);
    field.metadata_mut().insert(FIELD_COLUMN_ID.to_string(), id.0.to_string());
    field
}

fn without_rows(outcome: Outcome) -> v1::ScanReply {
    v1::ScanReply { outcome: outcome as i32, ..Default::default() }
}
