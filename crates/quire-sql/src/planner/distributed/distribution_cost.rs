//! Whether several nodes would run a query sooner than one, judged by its plan for one node: to plan it for several takes milliseconds.
//!
//! Costs are in rows that a scan reads, about 5 ns each. They are fitted to `make bench-scaling`.

use std::sync::Arc;

use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::execution_plan::EmissionType;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::statistics::{StatisticsArgs, StatisticsContext};
use datafusion::physical_plan::{ExecutionPlan, InputOrderMode};
use quire_operators::aggregate_of;
use quire_optimizer::is_shared;
use quire_table::scan_exec::ScanExec;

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
/// A join hands up to so many keys to its scans as a list, which an index can look up.
const LISTED_KEYS_MAX: f64 = 150.0;

/// Whether a plan reads so few rows that nothing more need be asked.
pub(super) fn is_small(plan: &Plan) -> bool {
    rows_read(plan, false, &ScanExec::rows_read).together < START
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
    let read = rows_read(plan, false, &|scan| scan.rows_read_closely(&work.few_keys));
    let shared = ((read.together + computed) * SHARED_WORK + work.groups * SHUFFLED) / nodes as f64;
    let fixed = (START + work.stages * (STAGE + TASK * nodes as f64)) * partitions as f64;
    read.together >= START && shared + fixed + work.joined * BROADCAST + work.gathered * GATHERED < (read.alone + computed) * TIME_SHARE_MAX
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
    /// See [`ScanExec::rows_read_closely`].
    few_keys: Vec<(u64, usize)>,
}

impl Work {
    fn add(&mut self, plan: &Plan, rows: &dyn Fn(&Plan) -> f64) {
        let inputs = plan.children();
        let is_first_step = |mode: &AggregateMode| !matches!(mode, AggregateMode::Final | AggregateMode::FinalPartitioned);
        if let Some(aggregate) = aggregate_of(plan.as_ref()).filter(|aggregate| is_first_step(aggregate.mode())) {
            (self.stages, self.aggregated) = (self.stages + 1.0, self.aggregated + rows(inputs[0]));
            // Groups that come in order are neither kept nor shuffled.
            self.groups += if *aggregate.input_order_mode() == InputOrderMode::Linear { rows(plan) } else { 0.0 };
        } else if plan.is::<SortExec>() {
            self.aggregated += rows(inputs[0]);
        } else if plan.name().ends_with("JoinExec") {
            let kept = rows(inputs[0]);
            (self.stages, self.joined) = (self.stages + 1.0, self.joined + kept);
            let join = plan.downcast_ref::<HashJoinExec>().filter(|_| (1.0..=LISTED_KEYS_MAX).contains(&kept));
            self.few_keys
                .extend(join.and_then(|join| Some((join.dynamic_expressions_produced().first()?.expression_id()?, kept as usize))));
        } else if plan.name().ends_with("WindowAggExec") {
            self.gathered += rows(inputs[0]);
        }
        inputs.into_iter().for_each(|input| self.add(input, rows));
    }
}

/// About how many rows the scans of a plan look at. One node computes a part once that occurs twice, and several nodes compute it twice.
#[derive(Default)]
struct RowsRead {
    alone: f64,
    together: f64,
}

/// DISTINCT … LIMIT without an order ends when it has enough values.
fn is_limited_distinct(aggregate: &AggregateExec) -> bool {
    aggregate.limit_options().is_some() && aggregate.is_unordered_unfiltered_group_by_distinct()
}

/// `is_limited` says that only the first rows of the plan are taken.
fn rows_read(plan: &Plan, is_limited: bool, of_scan: &dyn Fn(&ScanExec) -> usize) -> RowsRead {
    let is_limited = plan.properties().emission_type == EmissionType::Incremental && (is_limited || plan.fetch().is_some())
        || aggregate_of(plan.as_ref()).is_some_and(is_limited_distinct);
    if let Some(scan) = plan.downcast_ref::<ScanExec>().filter(|_| !is_limited) {
        let rows = of_scan(scan) as f64;
        return RowsRead { alone: rows, together: rows };
    }
    let weight = if is_shared(plan.as_ref()) { 0.5 } else { 1.0 };
    plan.children()
        .into_iter()
        .map(|input| rows_read(input, is_limited, of_scan))
        .fold(RowsRead::default(), |sum, read| RowsRead { alone: sum.alone + weight * read.alone, together: sum.together + read.together })
}
