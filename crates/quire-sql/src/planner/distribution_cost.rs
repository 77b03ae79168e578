//! Whether several nodes would run a query sooner than one, judged by its plan for one node: to plan it for several takes milliseconds.
//!
//! Costs are in rows that a scan reads, about 5 ns each. They are fitted to `make bench-scaling`.

use std::sync::Arc;

use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateMode;
use datafusion::physical_plan::execution_plan::EmissionType;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::statistics::{StatisticsArgs, StatisticsContext};
use quire_optimizer::{aggregate_of, is_shared};

use crate::table::scan_exec::ScanExec;

type Plan = Arc<dyn ExecutionPlan>;

/// Of planning again and starting the tasks, of each stage, and of each of its tasks. More processors do not shorten these.
const START: f64 = 1_500_000.0;
const STAGE: f64 = 500_000.0;
const TASK: f64 = 100_000.0;
/// Of a row that is aggregated or sorted, and of one that a hash table keeps.
const AGGREGATED: f64 = 6.0;
const KEPT: f64 = 12.0;
/// Of a row that each node gets, of a group that is shuffled, and of a row that goes to the coordinator.
const BROADCAST: f64 = 4.0;
const SHUFFLED: f64 = 8.0;
const GATHERED: f64 = 3.0;
/// Shares are not quite even, and some rules of the optimizer hold only on one node.
const SHARED_WORK: f64 = 1.1;
/// Estimates are rough, and the other nodes have queries of their own.
const TIME_SHARE_MAX: f64 = 0.9;

/// Whether a plan reads so few rows that nothing more need be asked.
pub(super) fn is_small(plan: &Plan) -> bool {
    rows_read(plan, false, 1.0) < START
}

/// Whether so many nodes would take less time, each with so many partitions.
pub(super) fn pays(plan: &Plan, nodes: usize, partitions: usize) -> bool {
    let statistics = StatisticsContext::new();
    let rows = |plan: &Plan| {
        let statistics = statistics.compute(plan.as_ref(), &StatisticsArgs::new()).ok();
        statistics.and_then(|statistics| statistics.num_rows.get_value().copied()).unwrap_or(0) as f64
    };
    let mut work = Work { gathered: rows(plan), ..Work::default() };
    work.add(plan, &rows);
    let computed = work.aggregated * AGGREGATED + (work.joined + work.groups) * KEPT;
    // One node computes a part once that occurs twice. Several compute it twice.
    let (alone, together) = (rows_read(plan, false, 0.5) + computed, rows_read(plan, false, 1.0) + computed);
    let shared = (together * SHARED_WORK + work.groups * SHUFFLED) / nodes as f64;
    let fixed = (START + work.stages * (STAGE + TASK * nodes as f64)) * partitions as f64;
    shared + fixed + work.joined * BROADCAST + work.gathered * GATHERED < alone * TIME_SHARE_MAX
}

/// What a plan is expected to do beside its scans.
#[derive(Default)]
struct Work {
    stages: f64,
    aggregated: f64,
    groups: f64,
    /// In the hash tables of joins.
    joined: f64,
    /// The result, and the input of windows.
    gathered: f64,
}

impl Work {
    fn add(&mut self, plan: &Plan, rows: &dyn Fn(&Plan) -> f64) {
        let inputs = plan.children();
        let is_first_step = |mode: &AggregateMode| !matches!(mode, AggregateMode::Final | AggregateMode::FinalPartitioned);
        if aggregate_of(plan.as_ref()).is_some_and(|aggregate| is_first_step(aggregate.mode())) {
            (self.stages, self.aggregated, self.groups) = (self.stages + 1.0, self.aggregated + rows(inputs[0]), self.groups + rows(plan));
        } else if plan.is::<SortExec>() {
            self.aggregated += rows(inputs[0]);
        } else if plan.name().ends_with("JoinExec") {
            (self.stages, self.joined) = (self.stages + 1.0, self.joined + rows(inputs[0]));
        } else if plan.name().ends_with("WindowAggExec") {
            self.gathered += rows(inputs[0]);
        }
        inputs.into_iter().for_each(|input| self.add(input, rows));
    }
}

/// About how many rows the scans of a plan look at. `is_limited` says that only the first rows of the plan are taken. Each copy of a shared part
/// counts with `shared_weight`.
fn rows_read(plan: &Plan, is_limited: bool, shared_weight: f64) -> f64 {
    let is_limited = plan.properties().emission_type == EmissionType::Incremental && (is_limited || plan.fetch().is_some());
    let weight = if is_shared(plan.as_ref()) { shared_weight } else { 1.0 };
    match plan.downcast_ref::<ScanExec>() {
        Some(_) if is_limited => 0.0,
        Some(scan) => scan.rows_read() as f64,
        None => weight * plan.children().into_iter().map(|input| rows_read(input, is_limited, shared_weight)).sum::<f64>(),
    }
}
