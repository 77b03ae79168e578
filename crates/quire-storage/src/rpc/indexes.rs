//! The index service: validates requests and passes them to the picker and the compactor.

use std::sync::Arc;

use quire_kit::task;
use quire_proto::v1;
use quire_segment::{EncodedRun, RunId};
use quire_types::{ColumnId, PICKED_ROWS_MAX, SegmentId, SegmentMeta, SqlType, TableId, View, page_checksum};
use tonic::{Request, Response, Status};

use super::propose_status;
use crate::compact::runs::NewRuns;
use crate::compact::{CompactError, Compactor};
use crate::picks::{PickError, Picker};
use crate::replica::Replica;

/// The maximum number of columns in a request for rows by position. A table has fewer, even with its row ids.
const COLUMNS_MAX: usize = 2048;
/// The maximum number of index runs (one index's sorted keys for a segment) in one request; a larger request is rejected. Each stored run
/// takes an entry in the manifest.
const RUNS_MAX: usize = 4096;

pub(crate) struct IndexService {
    pub(crate) replica: Arc<Replica>,
    pub(crate) picker: Picker,
    pub(crate) compactor: Arc<Compactor>,
}

#[tonic::async_trait]
impl v1::indexes_server::Indexes for IndexService {
    async fn pick(&self, request: Request<v1::PickRequest>) -> Result<Response<v1::PickReply>, Status> {
        let v1::PickRequest { table, segments, columns } = request.into_inner();
        let count: usize = segments.iter().map(|rows| rows.positions.len().max(1)).sum();
        if count > PICKED_ROWS_MAX || columns.len() > COLUMNS_MAX || !segments.iter().all(|rows| rows.positions.is_sorted()) {
            return Err(Status::invalid_argument(format!("a pick has at most {PICKED_ROWS_MAX} ascending rows and {COLUMNS_MAX} columns")));
        }
        let column = |column: v1::ScanColumn| Some((ColumnId(column.id), SqlType::try_from(column.r#type?).ok()?));
        let columns: Option<Vec<_>> = columns.into_iter().map(column).collect();
        let columns = columns.ok_or_else(|| Status::invalid_argument("a column has no known type"))?;
        let view = self.replica.view();
        let rows: Option<Vec<_>> = segments.into_iter().map(|rows| Some((segment(&view, table, rows.segment)?, rows.positions))).collect();
        let picked = match rows {
            Some(rows) => Box::pin(self.picker.pick(rows, columns)).await.map_err(|error| pick_status(&error))?,
            None => None,
        };
        metrics::counter!("quire_storage_picks_total", "outcome" => if picked.is_some() { "found" } else { "declined" }).increment(1);
        let rows = picked.unwrap_or_default();
        Ok(Response::new(v1::PickReply { checksum: page_checksum(&rows), rows }))
    }

    async fn claim_segment(&self, request: Request<v1::ClaimSegmentRequest>) -> Result<Response<v1::ClaimSegmentReply>, Status> {
        self.replica.check_leads().map_err(propose_status)?;
        let request = request.into_inner();
        let segment = segment(&self.replica.view(), request.table, request.segment);
        let granted = segment.is_some_and(|segment| self.compactor.claim(TableId(request.table), segment.id));
        Ok(Response::new(v1::ClaimSegmentReply { granted }))
    }

    async fn add_runs(&self, request: Request<v1::AddRunsRequest>) -> Result<Response<v1::AddRunsReply>, Status> {
        self.replica.check_leads().map_err(propose_status)?;
        let (request, done) = (request.into_inner(), Response::new(v1::AddRunsReply {}));
        if request.runs.len().max(request.used.len()) > RUNS_MAX || !request.runs.iter().all(|run| RunId(run.id).is_computed()) {
            return Err(Status::invalid_argument(format!("a request has at most {RUNS_MAX} runs, and only computed ones")));
        }
        let Some(segment) = segment(&self.replica.view(), request.table, request.segment) else { return Ok(done) };
        let (rows, runs) = (segment.rows, request.runs);
        let check = move || runs.into_iter().map(|run| EncodedRun::checked(RunId(run.id), run.data, rows)).collect::<Result<Vec<_>, _>>();
        let runs = task::blocking(check).await.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let new = NewRuns { runs, used: request.used.into_iter().map(RunId).collect() };
        match Box::pin(self.compactor.add_runs(TableId(request.table), segment, Some(new))).await {
            Ok(()) | Err(CompactError::Gone(_)) => Ok(done),
            Err(CompactError::Propose(error)) => Err(propose_status(error)),
            // The caller backs off for longer than its client would between two attempts.
            Err(error) => Err(Status::failed_precondition(error.to_string())),
        }
    }
}

fn segment(view: &View, table: u32, id: u64) -> Option<Arc<SegmentMeta>> {
    view.tables.get(&TableId(table))?.segments.iter().find(|segment| segment.id == SegmentId(id)).cloned()
}

fn pick_status(error: &PickError) -> Status {
    match error {
        PickError::Page(_) => Status::unavailable(error.to_string()),
        PickError::Segment(_) => Status::invalid_argument(error.to_string()),
    }
}
