//! The scheduler's statements on the tables of pg_cron in one database. `session/pg_cron/install.sql` defines the tables.

use std::collections::HashMap;
use std::sync::Arc;

use chrono_tz::Tz;
use futures::TryStreamExt;
use quire_kit::clock;
use quire_types::{Catalog, DatabaseId, RightsTarget, SchemaId, SqlType, TableId};
use serde::{Deserialize, Serialize};

use crate::SqlError;
use crate::background::jobs::schedule::Schedule;
use crate::background::sessions::{background_options, bookkeeping_session, json_literal, rest, run_text};
use crate::base::builtin::{CRON_SCHEMA, PG_CRON};
use crate::base::row_value::RowValue;
use crate::dml::response::Response;
use crate::planner::engine::Engine;
use crate::session::connection::Session;

/// How many runs `cron.job_run_details` keeps: a day of one job a second, in some ten MiB.
const DETAILS_MAX: u64 = 100_000;

/// An installation of pg_cron. Rewinding the database or installing the extension again gives the tables other ids.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Installation {
    pub(super) database: DatabaseId,
    pub(super) jobs: TableId,
    pub(super) claims: TableId,
}

impl Installation {
    /// Lists the installations of all databases. One whose schema or tables belong to a role that is no superuser is left out, because
    /// that role could run commands as any other.
    pub(super) fn all(catalog: &Catalog) -> Vec<Installation> {
        let is_trusted = |object| catalog.access.is_superuser(catalog.owner_of(object));
        let installed = |database: DatabaseId, schema: SchemaId| {
            catalog.schemas.get(&schema).filter(|found| found.name == CRON_SCHEMA && is_trusted(RightsTarget::Schema(schema)))?;
            let table =
                |name| catalog.table_by_name(schema, name).map(|table| table.id).filter(|id| is_trusted(RightsTarget::Relation(*id)));
            table("job_run_details").and(table("job_home"))?;
            Some(Installation { database, jobs: table("job")?, claims: table("job_claim")? })
        };
        let schemas = catalog.extensions.iter().filter(|((_, name), _)| name == PG_CRON);
        schemas.filter_map(|((database, _), extension)| installed(*database, extension.schema)).collect()
    }
}

/// A job with its claim. Either may be missing.
#[derive(Deserialize)]
pub(super) struct JobRow {
    pub(super) jobid: i64,
    /// The job's schedule, if the job is active.
    pub(super) schedule: Option<String>,
    pub(super) username: Option<String>,
    pub(super) database: Option<String>,
    /// The job's command, if the scheduler that reads the row holds its claim.
    pub(super) command: Option<String>,
    /// The schedule under which `due` was counted.
    pub(super) counted: Option<String>,
    /// The latest due time that has been claimed.
    pub(super) due: Option<i64>,
    pub(super) holder: Option<i64>,
    pub(super) runid: Option<i64>,
}

/// The next run of a job.
pub(super) struct NextRun {
    pub(super) jobid: i64,
    pub(super) due: i64,
    /// The group of compute nodes that the job's role or database has chosen.
    pub(super) group: Option<String>,
    /// Whether the run can be claimed: the previous one has ended, and the claim is counted under the present schedule.
    pub(super) is_free: bool,
}

/// A request for the run that is `due`, in a session with this `pid`.
#[derive(Serialize)]
pub(super) struct Claim {
    pub(super) jobid: i64,
    pub(super) due: i64,
    pub(super) pid: i32,
}

/// How a run has ended.
#[derive(Serialize)]
pub(super) struct RunEnd {
    pub(super) runid: i64,
    pub(super) status: &'static str,
    pub(super) message: String,
    /// The time of the end, in seconds since 1970.
    pub(super) ended: f64,
    /// How long the run has taken, or 0 if that is unknown.
    #[serde(skip)]
    pub(super) seconds: f64,
}

impl RunEnd {
    pub(super) fn failed(runid: i64, message: &str) -> RunEnd {
        RunEnd { runid, status: "failed", message: message.into(), ended: clock::wall().as_secs_f64(), seconds: 0.0 }
    }
}

/// A hidden session of the bootstrap role, with the jobs that it has read last.
pub(super) struct JobTables {
    pub(super) session: Session,
    pub(super) rows: Vec<JobRow>,
    database: DatabaseId,
    schedules: HashMap<String, Option<Schedule>>,
}

impl JobTables {
    /// Opens the session. If the database is a new copy, this makes its jobs inactive.
    pub(super) async fn open(engine: &Arc<Engine>, database: DatabaseId) -> Result<JobTables, SqlError> {
        let mut session = bookkeeping_session(engine, database, "pg_cron scheduler").await?;
        run_text(&mut session, "SELECT cron.adopt_copy()").await?;
        Ok(JobTables { session, rows: vec![], database, schedules: HashMap::new() })
    }

    /// Reads all jobs and claims, and the commands of the jobs that `holder` has claimed.
    pub(super) async fn read(&mut self, holder: i64) -> Result<(), SqlError> {
        let sql = format!(
            "SELECT coalesce(json_agg(r), '[]')::text FROM (SELECT jobid, CASE WHEN j.active THEN j.schedule END AS schedule, j.username, \
             j.database, CASE WHEN c.holder = {holder} THEN j.command END AS command, c.schedule AS counted, c.due, c.holder, c.runid \
             FROM cron.job j FULL JOIN cron.job_claim c USING (jobid)) r"
        );
        let json = Box::pin(first_value(&mut self.session, &sql)).await;
        rest(&mut self.session);
        let json = json?;
        self.rows = serde_json::from_str(json.as_str().unwrap_or_default()).map_err(|error| SqlError::internal(error.to_string()))?;
        let mut known = std::mem::take(&mut self.schedules);
        for (jobid, text) in self.rows.iter().filter_map(|row| Some((row.jobid, row.schedule.as_ref()?))) {
            let parse = || {
                Schedule::parse(text).or_else(|| {
                    tracing::info!(jobid, schedule = text, "a job never runs: its schedule is invalid or never due");
                    None
                })
            };
            self.schedules.entry(text.clone()).or_insert_with(|| known.remove(text).unwrap_or_else(parse));
        }
        Ok(())
    }

    /// Returns the next run of each active job. Schedules are in the time zone `cron.timezone` of the database, or else in GMT.
    pub(super) fn next_runs(&self, engine: &Engine, now: i64) -> Vec<NextRun> {
        let catalog = engine.known_catalog();
        let mut settings = catalog.databases.get(&self.database).into_iter().flat_map(|database| &database.settings);
        let zone = settings.find(|(name, _)| name.eq_ignore_ascii_case("cron.timezone"));
        let zone = zone.and_then(|(_, name)| chrono_tz::TZ_VARIANTS.iter().find(|zone| zone.name().eq_ignore_ascii_case(name)));
        let (zone, mut groups, mut runs) = (zone.copied().unwrap_or(Tz::GMT), HashMap::new(), vec![]);
        for row in &self.rows {
            let (Some(text), Some(role), Some(database)) = (&row.schedule, &row.username, &row.database) else { continue };
            let claimed = row.due.filter(|_| row.counted == row.schedule);
            let schedule = self.schedules.get(text).and_then(Option::as_ref);
            let Some(due) = schedule.and_then(|schedule| schedule.next(claimed.unwrap_or(now - 1), now, zone)) else { continue };
            // Settings that cannot be applied fail the run, which records the error.
            let chosen = || engine.chosen_group(&background_options(engine, database, role, "")).ok().flatten();
            let group = groups.entry((role, database)).or_insert_with(chosen).clone();
            runs.push(NextRun { jobid: row.jobid, due, group, is_free: claimed.is_some() && row.holder.is_none() });
        }
        runs
    }

    /// Starts to count the due times of new and changed jobs at `now`, and drops the claims of jobs that are gone. Returns whether there
    /// were any.
    pub(super) async fn follow_changes(&mut self, now: i64) -> Result<bool, SqlError> {
        let is_stale = |row: &JobRow| match row.username {
            Some(_) => row.schedule != row.counted,
            None => row.holder.is_none() && row.due < Some(now),
        };
        if !self.rows.iter().any(is_stale) {
            return Ok(false);
        }
        let sql = format!(
            "INSERT INTO cron.job_claim AS c (jobid, schedule, due) SELECT jobid, CASE WHEN j.active THEN j.schedule END, {now} - 1 \
             FROM cron.job j LEFT JOIN cron.job_claim k USING (jobid) \
             WHERE k.schedule IS DISTINCT FROM CASE WHEN j.active THEN j.schedule END ORDER BY jobid \
             ON CONFLICT (jobid) DO UPDATE SET schedule = excluded.schedule, due = greatest(c.due, excluded.due) \
             WHERE c.schedule IS DISTINCT FROM excluded.schedule; \
             DELETE FROM cron.job_claim WHERE holder IS NULL AND due < {now} AND jobid NOT IN (SELECT jobid FROM cron.job)"
        );
        run_text(&mut self.session, &sql).await.map(|_| true)
    }

    /// Claims runs for `holder` in one commit. A claim fails if another scheduler has claimed that due time, or still runs the job.
    pub(super) async fn claim(&mut self, holder: i64, claims: &[Claim]) -> Result<(), SqlError> {
        let sql = format!(
            "WITH claimed AS (UPDATE cron.job_claim c SET due = w.due, holder = {holder}, runid = nextval('cron.runid_seq') \
             FROM json_to_recordset({}) w(jobid bigint, due bigint, pid integer) JOIN cron.job j USING (jobid) \
             WHERE c.jobid = w.jobid AND c.due < w.due AND c.holder IS NULL AND j.active AND j.schedule = c.schedule \
             RETURNING c.jobid, c.runid, w.pid, j.database, j.username, j.command) \
             INSERT INTO cron.job_run_details (jobid, runid, job_pid, database, username, command, status, start_time) \
             SELECT *, 'running', now() FROM claimed ON CONFLICT DO NOTHING",
            json_literal(serde_json::to_string(claims))
        );
        run_text(&mut self.session, &sql).await.map(drop)
    }

    /// Records the ends of runs and frees their jobs. It may be repeated. Details that their owner has locked are skipped, so that no role
    /// holds up the jobs of others.
    pub(super) async fn record(&mut self, ends: &[RunEnd]) -> Result<(), SqlError> {
        let runs = ends.iter().map(|end| end.runid.to_string()).collect::<Vec<_>>().join(", ");
        let skips: String = ends.iter().filter_map(|end| self.skip_after(end)).collect();
        let sql = format!(
            "{skips}UPDATE cron.job_claim SET holder = NULL WHERE holder IS NOT NULL AND runid IN ({runs}); \
             UPDATE cron.job_run_details d SET status = e.status, return_message = e.message, end_time = to_timestamp(e.ended) \
             FROM json_to_recordset({}) e(runid bigint, status text, message text, ended float8) \
             WHERE d.runid = e.runid AND d.runid IN ({runs}) \
             AND d.runid IN (SELECT runid FROM cron.job_run_details WHERE runid IN ({runs}) AND status = 'running' FOR UPDATE SKIP LOCKED)",
            json_literal(serde_json::to_string(ends))
        );
        run_text(&mut self.session, &sql).await.map(drop)
    }

    /// Returns the statement that skips the due times which a slow run has outlasted, if there are any.
    fn skip_after(&self, end: &RunEnd) -> Option<String> {
        let row = self.rows.iter().find(|row| row.runid == Some(end.runid))?;
        let due = self.schedules.get(row.schedule.as_ref()?)?.as_ref()?.skipped_after(end.seconds, end.ended)?;
        Some(format!("UPDATE cron.job_claim SET due = {due} WHERE jobid = {} AND runid = {} AND due < {due}; ", row.jobid, end.runid))
    }

    /// Deletes the details of the oldest runs.
    pub(super) async fn trim(&mut self) -> Result<(), SqlError> {
        let sql = format!(
            "DELETE FROM cron.job_run_details WHERE runid IN (SELECT runid FROM cron.job_run_details \
             WHERE runid <= (SELECT runid FROM cron.job_run_details ORDER BY runid DESC OFFSET {DETAILS_MAX} LIMIT 1) \
             FOR UPDATE SKIP LOCKED)"
        );
        run_text(&mut self.session, &sql).await.map(drop)
    }
}

/// Runs a query that returns one text.
async fn first_value(session: &mut Session, sql: &str) -> Result<RowValue, SqlError> {
    let statements = session.parse(sql.into()).await?;
    let request = session.requests(statements, sql.len()).pop().ok_or_else(|| SqlError::internal("the query is empty"))?;
    let value = match session.execute(request).await? {
        Response::Values(values) => values.iter().next().and_then(|row| row.first().cloned()),
        Response::Rows(rows) => {
            let batches: Vec<_> = rows.made_into(|batches| batches).try_collect().await?;
            batches.iter().find(|batch| batch.num_rows() > 0).map(|batch| RowValue::from_array(batch.column(0), 0, SqlType::Text))
        }
        _ => None,
    };
    value.ok_or_else(|| SqlError::internal("the query has returned no row"))
}
