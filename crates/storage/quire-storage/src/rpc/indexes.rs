//! The index service: validates requests and passes them to the picker, the seeker and the compactor.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use quire_kit::task;
use quire_proto::v1;
use quire_segment::{KEY_BYTES_MAX, KeyHash, RunId};
use quire_types::{ColumnId, PICKED_ROWS_MAX, SegmentId, SegmentMeta, SqlType, TableId, page_checksum};
use tonic::{Request, Response, Status};

use super::job_messages::{check_run_limits, checked_runs};
use super::{MESSAGE_BYTES_MAX, propose_status};
use crate::compact::{CompactError, Compactor};
use crate::pages::PageStore;
use crate::picks::{PickError, Picker};
use crate::replica::Replica;
use crate::rpc::known_segments::KnownSegments;
use crate::seeks::{Found, Search, Seek, Seeker};

/// The maximum number of columns in a request for rows by position. A table has fewer, even with its row ids.
const COLUMNS_MAX: usize = 2048;

pub(crate) struct IndexService {
    segments: Arc<KnownSegments>,
    seeker: Seeker,
    /// The log and the compactor of a storage node; `None` on a page server.
    log: Option<(Arc<Replica>, Arc<Compactor>)>,
}

impl IndexService {
    pub(crate) fn server(
        store: Arc<PageStore>,
        segments: Arc<KnownSegments>,
        log: Option<(Arc<Replica>, Arc<Compactor>)>,
    ) -> v1::indexes_server::IndexesServer<IndexService> {
        let service = IndexService { segments, seeker: Seeker::new(Picker::new(store)), log };
        v1::indexes_server::IndexesServer::new(service).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Returns the leader's compactor, and a segment if the newest manifest has it.
    fn leading(&self, table: u32, segment: u64) -> Result<(&Compactor, Option<Arc<SegmentMeta>>), Status> {
        let (replica, compactor) = self.log.as_ref().ok_or_else(|| Status::unimplemented("a page server has no log"))?;
        replica.check_leads().map_err(propose_status)?;
        let view = replica.view();
        let mut segments = view.tables.get(&TableId(table)).into_iter().flat_map(|rows| rows.segments.iter());
        Ok((compactor, segments.find(|known| known.id == SegmentId(segment)).cloned()))
    }
}

#[tonic::async_trait]
impl v1::indexes_server::Indexes for IndexService {
    async fn pick(&self, request: Request<v1::PickRequest>) -> Result<Response<v1::PickReply>, Status> {
        let v1::PickRequest { table, segments, columns, descriptions } = request.into_inner();
        let count: usize = segments.iter().map(|rows| rows.positions.len().max(1)).sum();
        if count > PICKED_ROWS_MAX || columns.len() > COLUMNS_MAX || !segments.iter().all(|rows| rows.positions.is_sorted()) {
            return Err(Status::invalid_argument(format!("a pick has at most {PICKED_ROWS_MAX} ascending rows and {COLUMNS_MAX} columns")));
        }
        let columns = typed(columns)?;
        self.segments.learn(descriptions).map_err(invalid)?;
        let rows = match self.segments.find(table, segments.iter().map(|rows| rows.segment)) {
            Ok(found) => found.into_iter().zip(segments).map(|(segment, rows)| (segment, rows.positions)).collect(),
            Err(undescribed) => return Ok(Response::new(v1::PickReply { checksum: page_checksum(&[]), undescribed, rows: Bytes::new() })),
        };
        let picked = Box::pin(self.seeker.picker.pick(rows, columns)).await.map_err(|error| pick_status(&error))?;
        metrics::counter!("quire_storage_picks_total", "outcome" => if picked.is_some() { "found" } else { "declined" }).increment(1);
        let rows = picked.unwrap_or_default();
        Ok(Response::new(v1::PickReply { checksum: page_checksum(&rows), rows, undescribed: vec![] }))
    }

    async fn seek(&self, request: Request<v1::SeekRequest>) -> Result<Response<v1::SeekReply>, Status> {
        let v1::SeekRequest { table, run, keys, searches, columns, descriptions } = request.into_inner();
        if searches.len() > PICKED_ROWS_MAX || keys.len().max(columns.len()) > COLUMNS_MAX {
            return Err(Status::invalid_argument(format!("a seek has at most {PICKED_ROWS_MAX} searches and {COLUMNS_MAX} columns")));
        }
        if !searches.iter().all(|search| (1..=KEY_BYTES_MAX).contains(&search.prefix.len())) {
            return Err(Status::invalid_argument(format!("a searched key has 1 to {KEY_BYTES_MAX} bytes")));
        }
        self.segments.learn(descriptions).map_err(invalid)?;
        let segments = match self.segments.find(table, searches.iter().map(|search| search.segment)) {
            Ok(found) => found,
            Err(undescribed) => {
                return Ok(Response::new(v1::SeekReply { checksum: page_checksum(&[]), undescribed, answer: Bytes::new() }));
            }
        };
        let search = |(search, segment): (v1::KeySearch, Arc<SegmentMeta>)| Search {
            segment,
            row_group: search.row_group.map(|number| number as usize),
            filter: search.filter.map(|id| (RunId(id), KeyHash(search.hash))),
            prefix: search.prefix,
            wants_values: search.wants_values,
        };
        let searches = searches.into_iter().zip(segments).map(search).collect();
        let seek = Seek { run: RunId(run), keys: typed(keys)?, searches, columns: typed(columns)? };
        let found = Box::pin(self.seeker.seek(seek)).await.map_err(|error| pick_status(&error))?;
        metrics::counter!("quire_storage_seeks_total", "outcome" => if found.is_some() { "found" } else { "declined" }).increment(1);
        let keys = |Found { ranks, leaf, positions }| v1::FoundKeys {
            start: ranks.start,
            count: ranks.end - ranks.start,
            leaf: leaf.into(),
            has_values: !positions.is_empty(),
        };
        let answer = found.map(|(found, rows)| v1::SeekAnswer { found: found.into_iter().map(keys).collect(), rows }.encode_to_vec());
        let answer = Bytes::from(answer.unwrap_or_default());
        Ok(Response::new(v1::SeekReply { checksum: page_checksum(&answer), answer, undescribed: vec![] }))
    }

    async fn claim_segment(&self, request: Request<v1::ClaimSegmentRequest>) -> Result<Response<v1::ClaimSegmentReply>, Status> {
        let request = request.into_inner();
        let (compactor, segment) = self.leading(request.table, request.segment)?;
        let granted = segment.is_some_and(|segment| compactor.claim(TableId(request.table), segment.id));
        Ok(Response::new(v1::ClaimSegmentReply { granted }))
    }

    async fn add_runs(&self, request: Request<v1::AddRunsRequest>) -> Result<Response<v1::AddRunsReply>, Status> {
        let (v1::AddRunsRequest { table, segment, runs, used }, done) = (request.into_inner(), Response::new(v1::AddRunsReply {}));
        let (compactor, segment) = self.leading(table, segment)?;
        let new = v1::NewRuns { runs, used };
        check_run_limits(&new).map_err(invalid)?;
        let Some(segment) = segment else { return Ok(done) };
        let rows = segment.rows;
        let new = task::blocking(move || checked_runs(new, rows)).await.map_err(invalid)?;
        match Box::pin(compactor.add_runs(TableId(table), segment, new)).await {
            Ok(()) | Err(CompactError::Gone(_)) => Ok(done),
            Err(CompactError::Propose(error)) => Err(propose_status(error)),
            // The caller backs off for longer than its client would between two attempts.
            Err(error) => Err(Status::failed_precondition(error.to_string())),
        }
    }
}

fn typed(columns: Vec<v1::ScanColumn>) -> Result<Vec<(ColumnId, SqlType)>, Status> {
    let column = |column: v1::ScanColumn| Some((ColumnId(column.id), SqlType::try_from(column.r#type?).ok()?));
    columns.into_iter().map(column).collect::<Option<_>>().ok_or_else(|| invalid("a column has no known type"))
}

fn invalid(reason: impl ToString) -> Status {
    Status::invalid_argument(reason.to_string())
}

fn pick_status(error: &PickError) -> Status {
    match error {
        PickError::Page(_) => Status::unavailable(error.to_string()),
        PickError::Segment(_) => invalid(error),
    }
}
