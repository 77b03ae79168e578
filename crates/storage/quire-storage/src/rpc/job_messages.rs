//! Converts jobs and their results to protobuf, and validates them on the way back.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use quire_proto::{decode_rows, encode_rows, v1};
use quire_segment::{EncodedRun, RunId, SegmentError};
use quire_types::{ColumnDef, ColumnId, SegmentMeta, TableDef, Term};

use super::known_segments::checked_segment;
use crate::compact::choose::FANOUT;
use crate::compact::runs::NewRuns;
use crate::jobs::{ConvertJob, MergeJob, Stored, Work};

/// The maximum number of index runs (one index's sorted keys for a segment) in one request; a larger request is rejected. Each stored run
/// takes an entry in the manifest.
const RUNS_MAX: usize = 4096;

/// Rejects a message with too many runs, or with one that needs no SQL evaluation.
pub(super) fn check_run_limits(new: &v1::NewRuns) -> Result<(), String> {
    match new.runs.len().max(new.used.len()) <= RUNS_MAX && new.runs.iter().all(|run| RunId(run.id).is_computed()) {
        true => Ok(()),
        false => Err(format!("a request has at most {RUNS_MAX} runs, and only computed ones")),
    }
}

/// Validates each block of the runs in a message, for a segment of `rows` rows.
pub(super) fn checked_runs(new: v1::NewRuns, rows: u64) -> Result<NewRuns, SegmentError> {
    let runs = new.runs.into_iter().map(|run| EncodedRun::checked(RunId(run.id), run.data, rows)).collect::<Result<_, _>>()?;
    Ok(NewRuns { runs, used: new.used.into_iter().map(RunId).collect() })
}

impl From<&NewRuns> for v1::NewRuns {
    fn from(new: &NewRuns) -> v1::NewRuns {
        let run = |run: &EncodedRun| v1::ComputedRun { id: run.id.0, data: Bytes::from_owner(run.clone()) };
        v1::NewRuns { runs: new.runs.iter().map(run).collect(), used: new.used.iter().map(|id| id.0).collect() }
    }
}

impl From<&Work> for v1::job_request::Job {
    fn from(work: &Work) -> v1::job_request::Job {
        match work {
            Work::Merge(job) => v1::job_request::Job::Merge(v1::MergeJob {
                table: Some(job.def.as_ref().into()),
                inputs: job.inputs.iter().map(|input| input.as_ref().into()).collect(),
                deleted: encode_rows(&job.deleted),
                term: job.term.0,
                new_runs: job.new.as_ref().map(Into::into),
                is_recluster: job.is_recluster,
            }),
            Work::Convert(job) => v1::job_request::Job::Convert(v1::ConvertJob {
                segment: Some(job.segment.as_ref().into()),
                columns: job.columns.iter().map(Into::into).collect(),
                scales: job.scales.iter().map(|(column, scale)| (column.0, i32::from(*scale))).collect(),
                key: job.key.clone(),
            }),
        }
    }
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

impl Work {
    /// Validates a job that the leader of `log` has sent. This takes as long as reading the job's new runs.
    pub(crate) fn checked(job: v1::job_request::Job, log: &str) -> Result<Work, String> {
        match job {
            v1::job_request::Job::Merge(job) => checked_merge(job).map(Work::Merge),
            v1::job_request::Job::Convert(job) => checked_conversion(job, log).map(Work::Convert),
        }
    }
}

fn checked_merge(job: v1::MergeJob) -> Result<MergeJob, String> {
    if !(1..=if job.new_runs.is_some() { 1 } else { FANOUT }).contains(&job.inputs.len()) {
        return Err(format!("a merge has 1 to {FANOUT} inputs, and one if it adds runs"));
    }
    let inputs: Vec<_> = job.inputs.into_iter().map(|input| checked_segment(input).map(Arc::new)).collect::<Result<_, _>>()?;
    job.new_runs.iter().try_for_each(check_run_limits)?;
    Ok(MergeJob {
        def: Arc::new(TableDef::try_from(job.table.ok_or("a merge has no table")?).map_err(text)?),
        deleted: decode_rows(&job.deleted, "job.deleted").map_err(text)?,
        term: Term(job.term),
        new: job.new_runs.map(|new| checked_runs(new, inputs[0].rows)).transpose().map_err(text)?,
        is_recluster: job.is_recluster,
        inputs,
    })
}

fn checked_conversion(job: v1::ConvertJob, log: &str) -> Result<ConvertJob, String> {
    let name = job.key.strip_prefix(&crate::publish::folder(log)).and_then(|name| name.strip_prefix('/'));
    if name.is_none_or(|name| name.contains("..")) {
        return Err(format!("{:?} is not the key of an Iceberg file", job.key));
    }
    let scale = |(column, scale): (u32, i32)| Ok::<_, String>((ColumnId(column), i8::try_from(scale).map_err(text)?));
    Ok(ConvertJob {
        segment: Arc::new(checked_segment(job.segment.ok_or("a conversion has no segment")?)?),
        columns: job.columns.into_iter().map(ColumnDef::try_from).collect::<Result<_, _>>().map_err(text)?,
        scales: job.scales.into_iter().map(scale).collect::<Result<_, _>>()?,
        renumbered: BTreeMap::new(),
        key: job.key,
    })
}

impl From<&Stored> for v1::JobReply {
    fn from(stored: &Stored) -> v1::JobReply {
        v1::JobReply { outputs: stored.outputs.iter().map(Into::into).collect(), dropped: encode_rows(&stored.dropped) }
    }
}

impl Stored {
    /// Validates a worker's reply to a job.
    pub(super) fn checked(reply: v1::JobReply, work: &Work) -> Result<Stored, String> {
        let Work::Merge(job) = work else { return Ok(Stored::default()) };
        let outputs: Vec<SegmentMeta> = reply.outputs.into_iter().map(SegmentMeta::try_from).collect::<Result<_, _>>().map_err(text)?;
        let dropped = decode_rows(&reply.dropped, "job.dropped").map_err(text)?;
        let mut ids: HashSet<_> = job.inputs.iter().map(|input| input.id).collect();
        let are_new = outputs.iter().all(|output| (output.table, output.term) == (job.def.id, job.term) && ids.insert(output.id));
        let rows = outputs.iter().map(|output| output.rows).fold(dropped.len(), u64::saturating_add);
        match are_new && job.deleted.is_superset(&dropped) && rows == job.inputs.iter().map(|input| input.rows).sum::<u64>() {
            true => Ok(Stored { outputs, dropped }),
            false => Err("its reply does not fit the job".into()),
        }
    }
}
