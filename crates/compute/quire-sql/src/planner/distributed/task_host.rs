//! Lets this node run the tasks of distributed queries: encodes, decodes and divides scans, and applies the last optimizer rules.

use std::pin::pin;
use std::sync::Arc;

use arrow::datatypes::Schema;
use datafusion::common::{DataFusionError, Result, extensions_options, internal_datafusion_err};
use datafusion::config::{ConfigExtension, ConfigOptions};
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::execution::{SendableRecordBatchStream, SessionState, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::prelude::SessionConfig;
use futures::FutureExt;
use quire_distributed::{Host, RowGroup, ScanRows};
use quire_functions::functions::{count_memory_in, sql_error};
use quire_kit::threads;
use quire_lake::Lake;
use quire_operators::errors::datafusion_error;
use quire_operators::fresh_operators;
use quire_operators::guarded_operators::union_order;
use quire_operators::spill_limits::with_session_limit;
use quire_optimizer::{PhysicalRule, rules_of_run};
use quire_table::page_reader::PageColumns;
use quire_table::scan_exec::{ScanExec, begin_scans};
use quire_types::TableDef;

use crate::SqlError;

type Plan = Arc<dyn ExecutionPlan>;
type Filter = Arc<dyn PhysicalExpr>;

/// Whether a physical optimizer rule must run before a distributed plan is cut into stages. Such rules add and remove exchanges, and a task
/// no longer knows the properties of its inputs.
fn runs_before_cut(rule: &PhysicalRule) -> bool {
    matches!(rule.name(), "SanityCheckPlan" | "OrderedGrouping")
}

extensions_options! {
    /// A planner option that marks a plan which will be split into the stages of a distributed query.
    pub(crate) struct Cutting {
        /// Whether the plan will be cut into the stages of a distributed query.
        pub(crate) follows: bool, default = true
    }
}

impl ConfigExtension for Cutting {
    const PREFIX: &'static str = "quire_cut";
}

/// Wraps the physical optimizer rules that run on each task of a distributed query, so that they skip a plan that is still to be split into
/// stages.
pub(crate) fn around_cut(rules: Vec<PhysicalRule>) -> Vec<PhysicalRule> {
    let (before, of_run) = rules_of_run(&rules);
    let of_run = of_run.iter().map(|rule| if runs_before_cut(rule) { rule.clone() } else { Arc::new(AfterCut(rule.clone())) });
    before.iter().cloned().chain(of_run).collect()
}

#[derive(Debug)]
struct AfterCut(PhysicalRule);

impl PhysicalOptimizerRule for AfterCut {
    fn optimize(&self, plan: Plan, options: &ConfigOptions) -> Result<Plan> {
        if options.extensions.get::<Cutting>().is_some_and(|cutting| cutting.follows) { Ok(plan) } else { self.0.optimize(plan, options) }
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}

pub(crate) struct TaskHost {
    source: Arc<PageColumns>,
    lake: Arc<Lake>,
    config: SessionConfig,
    rules: Vec<PhysicalRule>,
}

impl TaskHost {
    /// Creates the environment in which this node runs the tasks of distributed queries. `template` is the initial state of sessions.
    pub(crate) fn new(source: Arc<PageColumns>, lake: Arc<Lake>, template: &SessionState) -> TaskHost {
        let mut config = template.config().clone();
        count_memory_in(config.options_mut(), template.runtime_env().memory_pool.clone());
        let rules = rules_of_run(template.physical_optimizers()).1.iter().filter(|rule| !runs_before_cut(rule)).cloned().collect();
        TaskHost { source, lake, config, rules }
    }
}

fn scan(plan: &dyn ExecutionPlan) -> Result<&ScanExec> {
    plan.downcast_ref().ok_or_else(|| internal_datafusion_err!("{} does not travel to other nodes", plan.name()))
}

/// Copies a plan's operators. The coordinator's task must share no filter with the operators that are encoded for the other nodes.
fn copied(plan: &Plan) -> Result<Plan> {
    let inputs = plan.children().into_iter().map(copied).collect::<Result<Vec<_>>>()?;
    if inputs.is_empty() { Ok(plan.clone()) } else { fresh_operators::over(plan, inputs) }
}

impl Host for TaskHost {
    fn scan_rows(&self, leaf: &dyn ExecutionPlan) -> Option<ScanRows> {
        let scan = leaf.downcast_ref::<ScanExec>()?;
        let row_groups = scan.shared_row_groups()?.into_iter().map(|(segment, ordinal, rows)| RowGroup { segment, ordinal, rows });
        let (_, schema) = scan.filters();
        Some(ScanRows { schema: schema.clone(), row_groups: row_groups.collect() })
    }

    fn share(&self, whole: &dyn ExecutionPlan, row_groups: &[RowGroup], is_coordinators: bool) -> Result<Plan> {
        let row_groups = row_groups.iter().map(|group| (group.segment, group.ordinal));
        Ok(Arc::new(scan(whole)?.share(row_groups, is_coordinators)))
    }

    fn encode_scan(&self, share: &dyn ExecutionPlan, filter: &dyn Fn(&Filter) -> Result<Vec<u8>>) -> Result<Vec<u8>> {
        scan(share)?.encode(self.source.client.known_view().map(|view| view.lsn).unwrap_or_default(), filter)
    }

    fn decode_scan(&self, bytes: &[u8], filter: &dyn Fn(&[u8], &Schema) -> Result<Filter>) -> Result<Plan> {
        let files = |table: &Arc<TableDef>, encoded: &[u8]| {
            let mut described = pin!(self.lake.shared_files(table, encoded));
            described.as_mut().now_or_never().unwrap_or_else(|| threads::wait(described)).map_err(sql_error)
        };
        Ok(Arc::new(ScanExec::decode(bytes, filter, &self.source, &files)?))
    }

    fn config(&self) -> SessionConfig {
        self.config.clone()
    }

    fn with_temp_file_limit(&self, runtime: &RuntimeEnv, bytes_max: u64) -> RuntimeEnv {
        with_session_limit(runtime, bytes_max, Arc::default())
    }

    fn finish(&self, plan: Plan, options: &ConfigOptions) -> Result<Plan> {
        self.rules.iter().try_fold(copied(&plan)?, |plan, rule| rule.optimize(plan, options))
    }

    fn execute(&self, plan: Plan, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let rows = union_order::execute(plan.clone(), context)?;
        begin_scans(&plan).map(|()| rows)
    }

    fn sql_error(&self, error: DataFusionError) -> SqlError {
        datafusion_error(error)
    }
}
