//! Whether several nodes would run a query sooner than one, judged by its plan for one node: to plan it for several takes milliseconds.
//!
//! Costs are in rows that a scan reads, about 5 ns each. They are fitted to `make bench-scaling`.

use std::sync::Arc;

use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateMode;
use datafusion::physical_plan::execution_plan::EmissionType;
use datafusion::physical_plan::sorts::sort::SortExec;
use quire_optimizer::aggregate_of;

use crate::planner::query_size::expected_rows;
use crate::table::scan_exec::ScanExec;

type Plan = Arc<dyn ExecutionPlan>;

/// Of planning again and starting the tasks, and of each stage. More processors do not shorten these.
const START: f64 = 800_000.0;
const STAGE: f64 = 500_000.0;
/// Of a row that is aggregated or sorted, and of one that a hash table keeps.
const AGGREGATED: f64 = 6.0;
const KEPT: f64 = 12.0;
/// Of a row that each node gets, and of one that goes to one node.
const BROADCAST: f64 = 4.0;
const MOVED: f64 = 8.0;
/// Shares are not quite even, and some rules of the optimizer hold only on one node.
const SHARED_WORK: f64 = 1.2;
/// Estimates are rough, and the other nodes have queries of their own.
const TIME_SHARE_MAX: f64 = 0.9;

/// Whether a plan reads so few rows that nothing more need be asked.
pub(super) fn is_small(plan: &Plan) -> bool {
    (rows_read(plan, false) as f64) < START
}

/// Whether so many nodes would take less time, each with so many partitions.
pub(super) fn pays(plan: &Plan, nodes: usize, partitions: usize) -> bool {
    let mut rows = Rows { moved: rows(plan), ..Rows::default() };
    rows.add(plan);
    let alone = rows_read(plan, false) as f64 + rows.aggregated * AGGREGATED + (rows.joined + rows.groups) * KEPT;
    let shared = (alone * SHARED_WORK + rows.groups * MOVED) / nodes as f64;
    let unshared = (START + rows.stages * STAGE) * partitions as f64 + rows.joined * BROADCAST + rows.moved * MOVED;
    shared + unshared < alone * TIME_SHARE_MAX
}

/// What a plan is expected to do beside its scans.
#[derive(Default)]
struct Rows {
    stages: f64,
    aggregated: f64,
    groups: f64,
    /// In the hash tables of joins.
    joined: f64,
    /// To the coordinator.
    moved: f64,
}

impl Rows {
    fn add(&mut self, plan: &Plan) {
        let inputs = plan.children();
        let is_first_step = |mode: &AggregateMode| !matches!(mode, AggregateMode::Final | AggregateMode::FinalPartitioned);
        if aggregate_of(plan.as_ref()).is_some_and(|aggregate| is_first_step(aggregate.mode())) {
            (self.stages, self.aggregated, self.groups) = (self.stages + 1.0, self.aggregated + rows(inputs[0]), self.groups + rows(plan));
        } else if plan.is::<SortExec>() {
            self.aggregated += rows(inputs[0]);
        } else if plan.name().ends_with("JoinExec") {
            (self.stages, self.joined) = (self.stages + 1.0, self.joined + rows(inputs[0]));
        } else if plan.name().ends_with("WindowAggExec") {
            self.moved += rows(inputs[0]);
        }
        inputs.into_iter().for_each(|input| self.add(input));
    }
}

fn rows(plan: &Plan) -> f64 {
    expected_rows(plan).unwrap_or(0) as f64
}

/// About how many rows the scans of a plan look at. `is_limited` says that only the first rows of the plan are taken.
fn rows_read(plan: &Plan, is_limited: bool) -> usize {
    let is_limited = plan.properties().emission_type == EmissionType::Incremental && (is_limited || plan.fetch().is_some());
    match plan.downcast_ref::<ScanExec>() {
        Some(_) if is_limited => 0,
        Some(scan) => scan.rows_read(),
        None => plan.children().into_iter().map(|input| rows_read(input, is_limited)).sum(),
    }
}
