//! Estimates whether a query would run faster on several nodes. The estimate uses the single-node plan, since distributed planning takes
//! milliseconds.
//!
//! The unit of cost is one row read by a scan, about 5 ns. The costs are fitted to `make bench-scaling`.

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

/// The fixed cost of distributing a query, in units of one scanned row: planning it again and starting its tasks. `STAGE` and `TASK` are
/// added for each stage and task. More processors do not reduce these costs.
const START: f64 = 1_500_000.0;
const STAGE: f64 = 500_000.0;
const TASK: f64 = 100_000.0;
/// The cost of aggregating or sorting one row.
const AGGREGATED: f64 = 6.0;
const KEPT: f64 = 12.0;
/// The cost of sending one row to every node, in units of one scanned row.
const BROADCAST: f64 = 4.0;
const SHUFFLED: f64 = 8.0;
const GATHERED: f64 = 3.0;
/// The overhead factor on work that is divided among nodes: shares are not quite even, and some optimizer rules apply only on one node.
const SHARED_WORK: f64 = 1.1;
/// A query is distributed only if that is estimated to take less than this fraction of the single-node time. Estimates are rough, and the
/// other nodes have queries of their own.
const TIME_SHARE_MAX: f64 = 0.9;
/// The maximum number of keys that a join passes to its scans as a list, which an index can look up.
const LISTED_KEYS_MAX: f64 = 150.0;

/// Whether a plan reads too few rows for distribution to be worth considering.
pub(super) fn is_small(plan: &Plan) -> bool {
    rows_read(plan, false, &ScanExec::rows_read).together < START
}

/// Whether the plan is estimated to run faster on `nodes` nodes, each with `partitions` partitions, than on one node.
pub(super) fn is_faster_distributed(plan: &Plan, nodes: usize, partitions: usize) -> bool {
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

/// The estimated work of a plan, apart from its scans.
#[derive(Default)]
struct Work {
    stages: f64,
    aggregated: f64,
    groups: f64,
    /// The estimated number of rows in the hash tables of joins.
    joined: f64,
    /// The estimated number of rows sent to the coordinator: the result, and the input of window functions.
    gathered: f64,
    /// The dynamic filter id and key count of each join with few keys. See [`ScanExec::rows_read_closely`].
    few_keys: Vec<(u64, usize)>,
}

impl Work {
    fn add(&mut self, plan: &Plan, rows: &dyn Fn(&Plan) -> f64) {
        let inputs = plan.children();
        let is_first_step = |mode: &AggregateMode| !matches!(mode, AggregateMode::Final | AggregateMode::FinalPartitioned);
        if let Some(aggregate) = aggregate_of(plan.as_ref()).filter(|aggregate| is_first_step(aggregate.mode())) {
            (self.stages, self.aggregated) = (self.stages + 1.0, self.aggregated + rows(inputs[0]));
            // Groups that arrive in order are neither hashed nor shuffled.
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

/// The estimated number of rows that a plan's scans read, on one node and on several. One node computes a repeated subplan once; several
/// nodes compute it twice.
#[derive(Default)]
struct RowsRead {
    alone: f64,
    together: f64,
}

/// Whether an aggregate is an unordered DISTINCT … LIMIT, which stops as soon as it has enough values.
fn is_limited_distinct(aggregate: &AggregateExec) -> bool {
    aggregate.limit_options().is_some() && aggregate.is_unordered_unfiltered_group_by_distinct()
}

/// Estimates how many rows a plan's scans read. `is_limited` means that only the plan's first rows are consumed.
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
