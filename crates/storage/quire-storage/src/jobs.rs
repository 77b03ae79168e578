//! Background work on segments that needs no log: merges and Iceberg's conversions. A page server runs these jobs, or else the leader.
//!
//! A job only reads and stores objects. It never deletes, and its outputs count only once the leader has committed them, so a worker may
//! die, stall or run a job twice. `budget` limits one worker's jobs, and `workers` is the leader's choice among the workers.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::{try_join, try_join_all};
use futures::{StreamExt, TryStreamExt, stream};
use quire_iceberg::{DataWriter, IcebergError, Scales, as_published};
use quire_kit::{random, task};
use quire_objects::{ObjectError, Objects};
use quire_segment::{CodeRun, EncodedRun, Footer};
use quire_types::{ColumnDef, ColumnId, RowSet, SegmentId, SegmentMeta, TableDef, Term};
use tokio::sync::OwnedSemaphorePermit;

use crate::compact::coding::Coding;
use crate::compact::key;
use crate::compact::merge::{Merge, MergeError};
use crate::compact::runs::NewRuns;
use crate::pages::{PageStore, StoreError};
use crate::picks::PickError;
use crate::put;

pub(crate) mod budget;
pub(crate) mod workers;

use budget::JobSize;

/// The number of row groups whose vectors one job encodes at once.
const CODING_THREADS: usize = 2;

/// The input of one job.
pub(crate) enum Work {
    Merge(MergeJob),
    Convert(ConvertJob),
}

/// Rewrites segments into sorted segments with all their indexes, and without deleted rows.
pub(crate) struct MergeJob {
    pub(crate) def: Arc<TableDef>,
    pub(crate) inputs: Vec<Arc<SegmentMeta>>,
    pub(crate) deleted: RowSet,
    /// The leader's term, which is part of the outputs' names.
    pub(crate) term: Term,
    /// The runs that a compute node has built for a single input.
    pub(crate) new: Option<NewRuns>,
    /// Whether the inputs are full segments that overlap, and become as many that do not.
    pub(crate) is_recluster: bool,
}

/// Copies a segment into a data file that Iceberg's readers understand, with the same rows in the same order.
#[derive(Clone)]
pub(crate) struct ConvertJob {
    pub(crate) segment: Arc<SegmentMeta>,
    pub(crate) columns: Vec<ColumnDef>,
    pub(crate) scales: Scales,
    /// The field ids of the columns that do not keep their own ids. A job that has any runs on the leader: its message lacks them.
    pub(crate) renumbered: BTreeMap<ColumnId, ColumnId>,
    /// The object key of the data file.
    pub(crate) key: String,
}

/// The segments that a job has stored, and the deleted rows that it has left out.
#[derive(Default)]
pub(crate) struct Stored {
    pub(crate) outputs: Vec<SegmentMeta>,
    pub(crate) dropped: RowSet,
}

/// The reason that a job failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JobError {
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error(transparent)]
    Read(#[from] PickError),
    #[error(transparent)]
    Merge(#[from] MergeError),
    #[error(transparent)]
    Iceberg(#[from] IcebergError),
    #[error(transparent)]
    Put(#[from] StoreError),
    /// A page server has reported a failure, or has not answered.
    #[error("page server {server}: {reason}")]
    Remote { server: String, reason: String },
}

impl Work {
    pub(crate) fn size(&self) -> JobSize {
        match self {
            Work::Merge(job) => JobSize::of_merge(&job.inputs, if job.is_recluster { job.inputs.len() } else { 1 }),
            Work::Convert(job) => JobSize::of_conversion(&job.segment),
        }
    }
}

/// Runs jobs in this process.
pub(crate) struct Executor {
    pub(crate) objects: Objects,
    pub(crate) pages: Arc<PageStore>,
}

/// A job's share of its worker's memory. Work on another thread holds a clone, since that work goes on if the job is given up.
type Room = Arc<OwnedSemaphorePermit>;

impl Executor {
    pub(crate) async fn run(&self, work: Work, room: OwnedSemaphorePermit) -> Result<Stored, JobError> {
        let (kind, result) = match work {
            Work::Merge(job) => ("merge", Box::pin(self.merge(job, Arc::new(room))).await),
            Work::Convert(job) => ("convert", Box::pin(self.convert(job, Arc::new(room))).await.map(|()| Stored::default())),
        };
        metrics::counter!("quire_storage_jobs_total", "kind" => kind, "outcome" => if result.is_ok() { "done" } else { "failed" })
            .increment(1);
        result
    }

    async fn merge(&self, MergeJob { def, inputs, deleted, term, new, is_recluster }: MergeJob, room: Room) -> Result<Stored, JobError> {
        let reads: Vec<_> = inputs.iter().map(|segment| self.object(segment)).collect();
        let objects: Vec<_> = inputs.iter().cloned().zip(try_join_all(reads).await?).collect();
        if let ([(segment, object)], None) = (&objects[..], &new)
            && let Some(coding) = Coding::plan(&def, segment, object, &deleted)
        {
            drop(objects);
            let copy = Box::pin(with_codes(coding, term, &room)).await?;
            return Ok(Stored { outputs: put::all(&self.pages, vec![copy], "compact").await?, dropped: RowSet::default() });
        }
        let table = def.clone();
        let merge = holding(&room, move || Merge::plan(table, objects, &deleted, (new.as_ref(), is_recluster))).await?;
        let mut outputs = vec![];
        for output in 0..merge.outputs() {
            let (merge, id) = (merge.clone(), SegmentId(random::u64()));
            let mut encoded = holding(&room, move || merge.encode(output, id, term)).await?;
            // The encoder builds no lists.
            if let Some(coding) = Coding::plan(&def, &Arc::new(encoded.0.clone()), &encoded.1, &RowSet::default()) {
                encoded = Box::pin(with_codes(coding, term, &room)).await?;
            }
            outputs.extend(put::all(&self.pages, vec![encoded], "compact").await?);
        }
        Ok(Stored { outputs, dropped: merge.dropped.clone() })
    }

    async fn object(&self, segment: &SegmentMeta) -> Result<Bytes, ObjectError> {
        self.objects.get_range(&key(segment), 0..segment.bytes).await
    }

    async fn convert(&self, ConvertJob { segment, columns, scales, renumbered, key }: ConvertJob, room: Room) -> Result<(), JobError> {
        let footer = Arc::new(Footer::parse(&segment).map_err(PickError::from)?);
        let field = |column: &ColumnDef| as_published(column, *renumbered.get(&column.id).unwrap_or(&column.id), &scales);
        let mut writer = DataWriter::new(&columns.iter().map(field).collect::<Vec<_>>())?;
        for row_group in 0..segment.row_groups.len() {
            let values = self.pages.decoded((&segment, &footer), row_group, &columns).await?;
            writer = holding(&room, move || writer.write(&values).map(|()| writer)).await?;
        }
        let bytes = writer.finish()?;
        metrics::counter!("quire_storage_written_bytes_total", "by" => "iceberg").increment(bytes.len() as u64);
        Ok(self.objects.put_if_absent(&key, bytes).await.map(drop)?)
    }
}

/// Returns the copy of a segment that has the codes and the lists which it lacks.
async fn with_codes(coding: Arc<Coding>, term: Term, room: &Room) -> Result<(SegmentMeta, Bytes), MergeError> {
    let checked = coding.clone();
    holding(room, move || checked.check()).await?;
    let codes = async {
        let mut runs = vec![];
        for run in coding.codes.clone() {
            runs.push(Box::pin(run_of_codes(&coding, run, room)).await?);
        }
        Ok(runs)
    };
    let reader = coding.clone();
    let lists = holding(room, move || reader.lists.iter().map(|run| reader.build_lists(run)).collect::<Result<Vec<_>, MergeError>>());
    let (mut runs, lists) = try_join(codes, lists).await?;
    runs.extend(lists);
    let id = SegmentId(random::u64());
    holding(room, move || coding.finish(&runs, id, term)).await
}

async fn run_of_codes(coding: &Arc<Coding>, run: CodeRun, room: &Room) -> Result<EncodedRun, MergeError> {
    let reader = coding.clone();
    let header = Arc::new(holding(room, move || reader.header(&run)).await?);
    let of_group = |row_group: usize| {
        let coding = coding.clone();
        let header = header.clone();
        holding(room, move || coding.codes(&run, &header, row_group))
    };
    let groups: Vec<_> = (0..coding.segment.row_groups.len()).map(of_group).collect();
    let codes: Vec<u8> = stream::iter(groups).buffered(CODING_THREADS).try_concat().await?;
    Ok(holding(room, move || run.assemble(&header, &codes)).await?)
}

/// Runs `work` off the runtime's threads.
async fn holding<T: Send + 'static>(room: &Room, work: impl FnOnce() -> T + Send + 'static) -> T {
    let room = room.clone();
    task::blocking(move || (work(), room)).await.0
}
