//! The plans of a node's latest slow queries, with what each operator did: `quire_profiles`.

use std::collections::VecDeque;
use std::sync::Arc;

use datafusion::physical_plan::ExecutionPlan;
use parking_lot::Mutex;
use quire_distributed::{StageExec, TaskFigures};
use quire_table::scan_exec::ScanExec;
use quire_types::{DatabaseId, RoleId};
use serde::{Deserialize, Serialize};

/// The duration from which a query gets a profile. A faster one is not worth the microseconds that profiling takes.
pub const SLOW_MILLISECONDS: f64 = 100.0;
const PROFILES_MAX: usize = 100;
/// The most operators in a profile: more than a person reads. The depth is limited too, since JSON parsers accept about 128 levels and an
/// operator takes two.
const OPERATORS_MAX: usize = 500;
pub const DEPTH_MAX: usize = 60;

#[derive(Default)]
pub struct Profiles(Mutex<VecDeque<Profile>>);

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Profile {
    pub id: i64,
    pub node: String,
    pub pid: i32,
    pub database: DatabaseId,
    pub role: RoleId,
    pub shape_id: i64,
    /// The statement's text without its constants.
    pub text: String,
    /// When the query ended, in microseconds since 1970.
    pub ended: i64,
    pub milliseconds: f64,
    pub queued_milliseconds: f64,
    pub rows: u64,
    /// The SQLSTATE with which the query has failed, if it has.
    pub sqlstate: Option<String>,
    /// The query's peak memory, which is known only for large queries.
    pub peak_bytes: Option<u64>,
    pub spilled_bytes: u64,
    pub bytes_memory: u64,
    pub bytes_disk: u64,
    pub bytes_remote: u64,
    /// The executed plan, as the JSON of its root [`Operator`].
    pub plan: String,
}

impl Profile {
    /// Returns the query profile for a role from which rows are hidden: only the operators' names and tables, and the metrics that the
    /// client saw anyway.
    pub fn without_figures(self) -> Profile {
        // A plan that cannot be read is shown as an empty one.
        let root: Operator = serde_json::from_str(&self.plan).unwrap_or_default();
        let plan = serde_json::to_string(&root).expect("an operator is plain data");
        Profile { plan, peak_bytes: None, spilled_bytes: 0, bytes_memory: 0, bytes_disk: 0, bytes_remote: 0, ..self }
    }
}

/// An operator in a query's profile, with its metrics. Deserializing omits the metrics and the details, which
/// [`Profile::without_figures`] relies on.
#[derive(Default, Serialize, Deserialize)]
pub struct Operator {
    pub name: String,
    pub table: Option<String>,
    #[serde(skip_deserializing)]
    pub rows: Option<usize>,
    /// The operator's compute time in milliseconds over all partitions, without that of its inputs.
    #[serde(skip_deserializing)]
    pub ms: f64,
    #[serde(skip_deserializing)]
    pub spilled_bytes: usize,
    /// The metrics of each node's task, if the operator is a stage of a distributed query.
    #[serde(skip_deserializing, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<TaskFigures>,
    /// The operator's conditions and keys, each as a line of EXPLAIN.
    #[serde(skip_deserializing, skip_serializing_if = "Vec::is_empty")]
    pub details: Vec<String>,
    pub inputs: Vec<Operator>,
}

impl Operator {
    fn of(plan: &Arc<dyn ExecutionPlan>, depth: usize, left: &mut usize) -> Operator {
        let (metrics, mut inputs) = (plan.metrics().unwrap_or_default(), vec![]);
        for input in plan.children() {
            if depth < DEPTH_MAX && *left > 0 {
                *left -= 1;
                inputs.push(Operator::of(input, depth + 1, left));
            }
        }
        let count = |name| Some(metrics.sum_by_name(name)?.as_usize());
        let stage = plan.downcast_ref::<StageExec>();
        Operator {
            name: stage.map_or(plan.name().trim_end_matches("Exec"), |stage| stage.exchange).to_string(),
            nodes: stage.map(|stage| stage.tasks.clone()).unwrap_or_default(),
            table: plan.downcast_ref::<ScanExec>().map(|scan| scan.table_name().to_string()),
            rows: metrics.output_rows().or_else(|| Some(count("rows_scanned")?.saturating_sub(count("rows_filtered")?))),
            ms: metrics.elapsed_compute().unwrap_or(0) as f64 / 1e6,
            spilled_bytes: metrics.spilled_bytes().unwrap_or(0),
            details: vec![],
            inputs,
        }
    }

    fn depth(&self) -> usize {
        self.inputs.iter().map(|input| 1 + input.depth()).max().unwrap_or(0)
    }

    fn all_spilled_bytes(&self) -> u64 {
        self.spilled_bytes as u64 + self.inputs.iter().map(Operator::all_spilled_bytes).sum::<u64>()
    }
}

impl Profiles {
    /// Stores a query's profile, with a new id and the metrics of its executed plan. `explained` describes the plan in EXPLAIN's terms.
    /// That would take long for a plan beyond the limits, so such a plan is shown as the first of the engine's operators.
    pub fn add(&self, profile: Profile, plan: &Arc<dyn ExecutionPlan>, explained: fn(&Arc<dyn ExecutionPlan>) -> Operator) {
        let mut left = OPERATORS_MAX;
        let operators = Operator::of(plan, 0, &mut left);
        let root = if left > 0 && operators.depth() < DEPTH_MAX { explained(plan) } else { operators };
        let plan = serde_json::to_string(&root).expect("an operator is plain data");
        // JavaScript counts exactly up to 2 to the 53rd.
        let id = quire_kit::random::below(1 << 53) as i64;
        let mut profiles = self.0.lock();
        profiles.truncate(PROFILES_MAX - 1);
        profiles.push_front(Profile { id, plan, spilled_bytes: root.all_spilled_bytes(), ..profile });
    }

    pub fn all(&self) -> Vec<Profile> {
        self.0.lock().iter().cloned().collect()
    }
}
