//! Builds the computed index runs that segments lack, in the background, and sends them to the leader, which cannot evaluate SQL.
//!
//! Each compute node inspects the read views that its sessions fetch anyway. The leader lets one node at a time work on a segment.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use quire_client::View;
use quire_kit::clock::{self, Instant};
use quire_kit::{Backoff, random, task, threads};
use quire_scan::ColumnSource;
use quire_segment::{CODE_ROWS_MIN, CodeRun, PlainRun, RUN_ROWS_MIN};
use quire_settings::definer::{Definer, Definition};
use quire_table::indexes::run_form::RunForm;
use quire_table::indexes::run_forms::{Forms, lacking};
use quire_types::{Catalog, Manifest, RightsTarget, SegmentId, SegmentMeta, TableDef, TableId};

use crate::background::sessions::{background_session, begin_maintenance, end_statement};
use crate::base::errors::client_error;
use crate::planner::indexes::index_forms::all_indexes;
use crate::session::engine::index_scopes::owner_session;
use crate::{Engine, SqlError};

/// The `application_name` of the sessions that build runs.
const APPLICATION: &str = "quire index";
/// How often a node looks for segments that lack index data (runs), in order to build it.
const TICK: Duration = Duration::from_millis(500);
/// How long index runs are built for one table before the other tables get their turn. A segment that has been started is finished.
const TURN: Duration = Duration::from_secs(2);
/// The first delay before a table's failed index build is retried. The cause may persist, such as a leader of an earlier version.
const BACKOFF_FIRST: Duration = Duration::from_secs(2);
const BACKOFF_MAX: Duration = Duration::from_secs(3600);
/// The timeout for one table's turn at building index runs, so that a function that never returns does not block the other tables.
const BUILD_TIMEOUT: Duration = Duration::from_secs(1800);

/// Starts the background task that builds the index data (runs) that segments lack. The task ends when the SQL engine closes.
pub(crate) fn start(engine: &Arc<Engine>) {
    let (building, closing) = (run(Arc::downgrade(engine)), engine.closing.clone());
    task::spawn("build runs", async move {
        // A build that went on would wait for the log's majority, and so hold up a storage group that stops as a whole.
        tokio::select! {
            biased;
            () = closing.triggered() => {}
            () = building => {}
        }
    });
}

/// The state of the background index build for one table.
enum Progress {
    /// The listed segments of a table have all index data that this table definition needs.
    Done(Arc<TableDef>, Vec<SegmentId>),
    Failed(Instant, Backoff),
}

/// What the builder knows from its last look. The next one visits only the tables that differ from `seen`, and the unfinished ones.
#[derive(Default)]
struct Watch {
    seen: Arc<View>,
    unfinished: BTreeSet<TableId>,
    tables: HashMap<TableId, Progress>,
}

async fn run(engine: Weak<Engine>) {
    let mut watch = Watch::default();
    loop {
        clock::sleep(TICK).await;
        let Some(engine) = engine.upgrade() else { return };
        look(&engine, &mut watch).boxed().await;
    }
}

async fn look(engine: &Arc<Engine>, watch: &mut Watch) {
    // A standby's segments come from its primary.
    if engine.client.standby_at().is_some() {
        return;
    }
    let missed = engine.source.runs.take_missed();
    let view = if missed.is_empty() { engine.client.known_view() } else { engine.newest_view().await.ok() };
    let Some(view) = view else { return };
    let Watch { seen, unfinished, tables } = watch;
    let mut visited = view.changed_tables(seen);
    visited.append(unfinished);
    visited.extend(&missed);
    *seen = view.clone();
    for id in visited {
        let is_missed = missed.contains(&id);
        let Some((table, rows)) = view.catalog.tables.get(&id).zip(view.tables.get(&id)) else {
            tables.remove(&id);
            continue;
        };
        let rows_min = if is_missed { CODE_ROWS_MIN } else { RUN_ROWS_MIN };
        if rows.segments.rows() < rows_min {
            continue;
        }
        match tables.get(&id) {
            Some(Progress::Failed(retry, _)) if clock::now() < *retry => {
                unfinished.insert(id);
                continue;
            }
            Some(Progress::Done(known, ids)) if !is_missed && Arc::ptr_eq(known, table) && rows.segments.ids().eq(ids.iter().copied()) => {
                continue;
            }
            _ => {}
        }
        let job = Job { engine: engine.clone(), table: id, is_missed };
        let outcome = if is_missed || has_computed_index(&view.catalog, table) { job.run_on_worker().await } else { Ok(true) };
        if !matches!(outcome, Ok(true)) {
            unfinished.insert(id);
        }
        let progress = match (outcome, tables.remove(&id)) {
            (Ok(true), _) => Progress::Done(table.clone(), rows.segments.ids().collect()),
            (Ok(false), _) => continue,
            (Err(error), before) => failed(table, &error, before),
        };
        tables.insert(id, progress);
    }
}

fn has_computed_index(catalog: &Catalog, table: &TableDef) -> bool {
    all_indexes(catalog, table).iter().any(|(_, index)| !index.method.is_for_vectors() && PlainRun::of(table, index).is_none())
}

fn failed(table: &TableDef, error: &SqlError, before: Option<Progress>) -> Progress {
    tracing::info!(table = table.name, %error, "an index is not stored yet, trying again later");
    metrics::counter!("quire_sql_index_builds_failed_total").increment(1);
    let mut backoff = match before {
        Some(Progress::Failed(_, backoff)) => backoff,
        _ => Backoff::new(BACKOFF_FIRST, BACKOFF_MAX),
    };
    Progress::Failed(clock::now() + backoff.next_delay(), backoff)
}

/// One time slice of the background work that builds the index data that a table's segments lack.
struct Job {
    engine: Arc<Engine>,
    table: TableId,
    /// Whether a scan has found segments of the table without their index data. Only then does a cloned table get its own copy of a shared
    /// segment.
    is_missed: bool,
}

impl Job {
    /// Builds the index data that a table's segments lack, on a worker thread and with a timeout. Returns whether none was missing. A panic
    /// fails only this build.
    async fn run_on_worker(self) -> Result<bool, SqlError> {
        let work = std::panic::AssertUnwindSafe(threads::spawn_on_workers("build a run", self.run().boxed())).catch_unwind();
        let ended = clock::timeout(BUILD_TIMEOUT, work).await.map_err(|_| SqlError::internal("the keys of a segment take too long"))?;
        ended.map_err(|_| SqlError::internal("the computation of the keys has panicked"))?
    }

    async fn run(self) -> Result<bool, SqlError> {
        let client = &self.engine.client;
        let view = client.snapshot().await.map_err(client_error)?;
        if view.standby_at.is_some() {
            return Ok(false);
        }
        let Some(table) = view.catalog.tables.get(&self.table) else { return Ok(true) };
        let Some(rows) = client.table(&view, table.id).await.map_err(client_error)? else { return Ok(false) };
        let (forms, mut is_done) = (self.forms(&view, table)?, true);
        // Nodes begin at different segments, because a long build outlasts its claim.
        let (start, count) = (clock::now(), rows.segments.len());
        for segment in rows.segments.iter().cycle().skip(random::u64() as usize % count.max(1)).take(count) {
            let is_own = segment.table == table.id;
            let footer = self.engine.source.footer(segment).map_err(read_error)?;
            let mut lacking = lacking(&forms, segment, &footer);
            let lacks_plain = lacking.extract_if(.., |form| !form.id.is_computed()).count() > 0
                || !CodeRun::lacking_codes(table, segment, &footer).is_empty();
            let is_wanted = if is_own { !lacking.is_empty() } else { self.is_missed && (lacks_plain || !lacking.is_empty()) };
            is_done &= !is_wanted;
            if is_wanted && client.claim_segment(table.id, segment.id).await.map_err(client_error)? {
                let runs =
                    if lacking.is_empty() { vec![] } else { Box::pin(self.build_all(&view.catalog, table, segment, &lacking)).await? };
                client.add_runs(table.id, segment.id, runs, forms.iter().map(|form| form.id.0).collect()).await.map_err(client_error)?;
                if clock::since(start) >= TURN {
                    break;
                }
            }
        }
        if self.is_missed && !is_done {
            self.engine.source.runs.missed(table.id);
        }
        Ok(is_done)
    }

    fn forms(&self, view: &View, table: &TableDef) -> Result<Forms, SqlError> {
        let schema = view.catalog.schemas.get(&table.schema).ok_or_else(|| SqlError::internal("a table is in no schema"))?;
        let catalog = self.engine.databases.view(schema.database, view)?.catalog.clone();
        let definer = Definer::unattended(Definition::Table(table), &catalog);
        owner_session(&self.engine, catalog, &definer)?.statement.run_forms(table)
    }

    /// Builds a segment's runs as one statement of the table's owner.
    async fn build_all(
        &self,
        catalog: &Catalog,
        table: &TableDef,
        segment: &Arc<SegmentMeta>,
        forms: &[Arc<RunForm>],
    ) -> Result<Vec<(u64, Bytes)>, SqlError> {
        let schema = catalog.schemas.get(&table.schema).ok_or_else(|| SqlError::internal("a table is in no schema"))?;
        let owner = catalog.access.name_of(catalog.owner_of(RightsTarget::Relation(table.id)));
        let mut session = background_session(&self.engine, &catalog.database_name(schema.database), &owner, APPLICATION).await?;
        let statement = begin_maintenance(&mut session, "REINDEX TABLE", table, catalog);
        let building = async {
            let mut runs = vec![];
            for form in forms {
                runs.push((form.id.0, self.build(table, segment, form).await?));
            }
            Ok(runs)
        };
        let runs = statement.run(building.boxed()).await;
        end_statement(&mut session, statement, runs.as_ref().map(|_| "REINDEX"));
        session.close();
        runs
    }

    async fn build(&self, table: &TableDef, segment: &Arc<SegmentMeta>, form: &RunForm) -> Result<Bytes, SqlError> {
        let (mut run, mut first) = (form.builder(), 0);
        for (row_group, meta) in segment.row_groups.iter().enumerate() {
            let mut columns = vec![];
            for id in &form.reads {
                let column = table.column(*id).expect("the form was made of this definition");
                columns.push(self.engine.source.column(segment, row_group, column).await.map_err(read_error)?.0);
            }
            quire_kit::task::block_in_place(|| form.add(&mut run, &columns, first..first + meta.rows))?;
            first += meta.rows;
        }
        Ok(quire_kit::task::block_in_place(|| Bytes::copy_from_slice(&run.finish(form.id).bytes)))
    }
}

fn read_error(error: quire_scan::ScanError) -> SqlError {
    SqlError::internal(error.to_string())
}
