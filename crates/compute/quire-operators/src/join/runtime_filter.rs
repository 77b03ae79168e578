//! The condition that a hash join gives to the scans on its probe side, once its build side is read.
//!
//! It has the form that DataFusion's join gives it, which the scans know: the bounds of each key, and a list of the keys or a lookup in the
//! join's table. A partitioned join has a CASE over the hash of the keys, with such a condition for each partition.
//!
//! A CASE copies the rows of each branch, and scans can neither list nor cache keys of several columns. So a partitioned join on such keys
//! has the bounds of all partitions and a lookup in their Bloom filters, unless those are denied memory. A part that has spilled
//! has only its bounds.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, Weak};

use arrow::array::{ArrayRef, BooleanArray, RecordBatch, UInt32Array};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, internal_err};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::{ColumnarValue, Operator};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, CaseExpr, DynamicFilterPhysicalExpr, InListExpr, IsNullExpr, lit};
use datafusion::physical_expr::utils::conjunction;
use datafusion::physical_plan::joins::{HashExpr, HashJoinExec};
use datafusion::physical_plan::repartition::REPARTITION_RANDOM_STATE;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, Partitioning};
use futures::FutureExt;
use futures::channel::oneshot::{self, Receiver, Sender};
use parking_lot::Mutex;
use quire_simd::gather;
use quire_walk::Walk;

use super::build::BuildSide;
use super::hash_filter::{HashFilter, may_match};
use super::keys::{Bounds, are_equal, evaluated};
use super::probe::present;
use super::table::{NONE, Table};
use super::{Join, SharedResult};

type Expr = Arc<dyn PhysicalExpr>;

/// A join's runtime filter, which is set once every part of the build side has reported its keys.
pub(super) struct RuntimeFilter {
    /// The sender for the keys of each part, until that part starts.
    senders: Mutex<Vec<Option<Sender<PartKeys>>>>,
    has_hash_filters: bool,
    probe_schema: SchemaRef,
    published: SharedResult<()>,
}

/// The means for one part of a build side to report its keys. If it is dropped instead, the filter keeps passing all rows.
pub(super) struct Report {
    sender: Sender<PartKeys>,
    has_hash_filter: bool,
    probe_schema: SchemaRef,
    /// The most keys that the condition lists. Scans search indexes for listed keys.
    listed_max: usize,
}

/// What one part of a build side reports about its keys.
struct PartKeys {
    /// The condition that a probe row of this part meets if it has a match.
    condition: Expr,
    /// The bounds of the keys with their Bloom filter, if the part has one.
    hashes: Option<(Bounds, HashFilter)>,
}

impl RuntimeFilter {
    /// Returns the runtime filter of a join whose build side has `parts` parts, if the join has one and its right input uses it.
    pub(super) fn of(operator: &HashJoinExec, join: &Join, parts: usize) -> Result<Option<RuntimeFilter>> {
        let Some(filter) = operator.dynamic_expressions_produced().pop() else { return Ok(None) };
        let is_hashed = |side: &Arc<dyn ExecutionPlan>| matches!(side.output_partitioning(), Partitioning::Hash(..));
        let is_routed = parts == 1 || is_hashed(operator.left()) && is_hashed(operator.right());
        if join.keeps_unmatched_probe_rows() || !is_routed || !uses(operator.right(), &filter)? {
            return Ok(None);
        }
        let (senders, receivers): (Vec<_>, Vec<_>) = (0..parts).map(|_| oneshot::channel::<PartKeys>()).unzip();
        let (probe_schema, has_hash_filters) = (operator.right().schema(), parts > 1 && join.probe_keys.len() > 1);
        // NOT IN has to see a NULL among the probe keys.
        let passes_null = join.not_in.is_some() && join.probe_keys[0].nullable(&probe_schema)?;
        let publishing = publish(filter, join.probe_keys.clone(), passes_null, receivers);
        let published = publishing.map(|done| done.map_err(Arc::new)).boxed().shared();
        let senders = Mutex::new(senders.into_iter().map(Some).collect());
        Ok(Some(RuntimeFilter { senders, has_hash_filters, probe_schema, published }))
    }

    /// Returns the report of a part of the build side, or `None` if that part has been started before.
    pub(super) fn report(&self, part: usize, context: &TaskContext) -> Option<Report> {
        let sender = self.senders.lock()[part].take()?;
        let listed_max = context.session_config().options().optimizer.hash_join_inlist_pushdown_max_distinct_values;
        Some(Report { sender, has_hash_filter: self.has_hash_filters, probe_schema: self.probe_schema.clone(), listed_max })
    }

    /// Returns the future that sets the filter. Each partition awaits it before it reads the right input.
    pub(super) fn published(&self) -> SharedResult<()> {
        self.published.clone()
    }
}

impl Report {
    /// Reports the keys of a part of the build side. A Bloom filter of them is added to the part's memory.
    pub(super) fn send(self, join: &Join, build: &BuildSide) -> Result<()> {
        if join.matches_null(&build.keys) {
            self.send_bounds(join, None);
            return Ok(());
        }
        let bounds = Bounds::of(&build.keys)?;
        let condition = if build.table.distinct() == 0 { lit(false) } else { self.condition(join, build, &bounds)? };
        let filter = if self.has_hash_filter { HashFilter::new(&build.keys, build.table.distinct(), &build.memory)? } else { None };
        self.deliver(PartKeys { condition, hashes: filter.map(|filter| (bounds, filter)) });
        Ok(())
    }

    /// Reports only the bounds of a part's keys. Without bounds, every probe row of the part passes.
    pub(super) fn send_bounds(self, join: &Join, bounds: Option<Bounds>) {
        let condition = conjunction(bounds.map_or(vec![], |bounds| within(&join.probe_keys, &bounds)));
        self.deliver(PartKeys { condition, hashes: None });
    }

    fn deliver(self, keys: PartKeys) {
        // The receiver is gone only if another part was dropped, and then the filter stays as it is.
        drop(self.sender.send(keys));
    }

    fn condition(&self, join: &Join, build: &BuildSide, bounds: &Bounds) -> Result<Expr> {
        let mut conditions = within(&join.probe_keys, bounds);
        if let ([key], [values]) = (&join.probe_keys[..], &build.keys[..])
            && build.table.distinct() <= self.listed_max
            && is_listed(values.data_type())
            && (join.has_exact_codes || has_one_key_for_each_code(values, &build.table)?)
        {
            let list = gather(values.as_ref(), &UInt32Array::from(build.table.distinct_rows()))?;
            conditions.push(Arc::new(InListExpr::try_new_from_array(key.clone(), list, false, &self.probe_schema)?));
        } else {
            let among = Arc::new(KeySet::Table(Arc::downgrade(&build.table)));
            conditions.push(Arc::new(KeyLookup { keys: join.probe_keys.clone(), among }));
        }
        Ok(conjunction(conditions))
    }
}

/// Whether IN compares the values of a type as the join does.
fn is_listed(data_type: &DataType) -> bool {
    !data_type.is_nested() && !data_type.is_floating() && !data_type.is_null()
}

fn has_one_key_for_each_code(keys: &ArrayRef, table: &Table) -> Result<bool> {
    let rows = UInt32Array::from_iter_values((0..keys.len() as u32).filter(|row| table.next(*row) != NONE));
    let nexts: UInt32Array = rows.unary(|row| table.next(row));
    Ok(are_equal(&gather(keys, &rows)?, &gather(keys, &nexts)?)?.count_set_bits() == rows.len())
}

/// Returns the conditions that each key lies within its bounds.
fn within(keys: &[Expr], bounds: &Bounds) -> Vec<Expr> {
    let mut conditions: Vec<Expr> = vec![];
    for (key, bounds) in keys.iter().zip(&bounds.0) {
        let Some((min, max)) = bounds.clone() else { continue };
        conditions.push(Arc::new(BinaryExpr::new(key.clone(), Operator::GtEq, lit(min))));
        conditions.push(Arc::new(BinaryExpr::new(key.clone(), Operator::LtEq, lit(max))));
    }
    conditions
}

/// Whether an operator of the plan has this runtime filter among its expressions.
fn uses(plan: &Arc<dyn ExecutionPlan>, filter: &Expr) -> Result<bool> {
    let id = filter.expression_id();
    plan.exists(|node| {
        let mut is_used = false;
        node.apply_expressions(&mut |expr| {
            is_used = is_used || expr.exists(|part| Ok(part.expression_id() == id))?;
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(is_used)
    })
}

/// Waits for the keys of each part of the build side, and sets the filter.
async fn publish(filter: Expr, probe_keys: Vec<Expr>, passes_null: bool, receivers: Vec<Receiver<PartKeys>>) -> Result<()> {
    let Some(filter) = filter.downcast_ref::<DynamicFilterPhysicalExpr>() else { return internal_err!("{filter} is no runtime filter") };
    let mut parts = vec![];
    for receiver in receivers {
        // A part that failed or was dropped has unknown keys. Its own partition reports the error.
        let Ok(part) = receiver.await else { return Ok(()) };
        parts.push(part);
    }
    let is_null = Arc::new(IsNullExpr::new(probe_keys[0].clone()));
    let condition = of_all_parts(parts, probe_keys)?;
    filter.update(if passes_null { Arc::new(BinaryExpr::new(is_null, Operator::Or, condition)) } else { condition })?;
    filter.mark_complete();
    Ok(())
}

/// Returns the condition for the whole build side.
fn of_all_parts(parts: Vec<PartKeys>, probe_keys: Vec<Expr>) -> Result<Expr> {
    if let [only] = parts.as_slice() {
        return Ok(only.condition.clone());
    }
    if parts.iter().any(|part| part.hashes.is_none()) {
        let hash = Arc::new(HashExpr::new(probe_keys, REPARTITION_RANDOM_STATE, "hash_repartition".into()));
        let number: Expr = Arc::new(BinaryExpr::new(hash, Operator::Modulo, lit(parts.len() as u64)));
        let branches = parts.into_iter().enumerate().map(|(at, part)| (lit(at as u64), part.condition)).collect();
        return Ok(Arc::new(CaseExpr::try_new(Some(number), branches, Some(lit(false)))?));
    }
    if parts.iter().all(|part| *part.condition == *lit(false)) {
        return Ok(lit(false));
    }
    let (bounds, filters): (Vec<Bounds>, Vec<HashFilter>) = parts.into_iter().filter_map(|part| part.hashes).unzip();
    let mut all = Bounds(vec![None; probe_keys.len()]);
    bounds.iter().for_each(|part| all.add(part));
    let mut conditions = within(&probe_keys, &all);
    conditions.push(Arc::new(KeyLookup { keys: probe_keys, among: Arc::new(KeySet::Hashes(filters)) }));
    Ok(conjunction(conditions))
}

/// A condition that is true if a join's build side has the keys, and for few other keys.
pub struct KeyLookup {
    keys: Vec<Expr>,
    among: Arc<KeySet>,
}

/// The keys of a build side, as a [`KeyLookup`] tests them.
enum KeySet {
    /// The join's table. A plan outlives its run, and must not keep the table in memory; without the table every key passes.
    Table(Weak<Table>),
    /// The Bloom filter of each part.
    Hashes(Vec<HashFilter>),
}

impl PartialEq for KeyLookup {
    fn eq(&self, other: &KeyLookup) -> bool {
        self.keys == other.keys && Arc::ptr_eq(&self.among, &other.among)
    }
}

impl Eq for KeyLookup {}

impl Hash for KeyLookup {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.keys.hash(state);
    }
}

impl fmt::Display for KeyLookup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("hash_lookup")
    }
}

impl fmt::Debug for KeyLookup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyLookup").field("keys", &self.keys).finish_non_exhaustive()
    }
}

impl PhysicalExpr for KeyLookup {
    fn data_type(&self, _: &Schema) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn nullable(&self, _: &Schema) -> Result<bool> {
        Ok(false)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let keys = evaluated(&self.keys, batch)?;
        let found = match self.among.as_ref() {
            KeySet::Table(table) => match table.upgrade() {
                Some(table) => present(&table.look_up(&keys)?),
                None => BooleanBuffer::new_set(batch.num_rows()),
            },
            KeySet::Hashes(parts) => may_match(parts, &keys)?,
        };
        Ok(ColumnarValue::Array(Arc::new(BooleanArray::new(found, None))))
    }

    fn children(&self) -> Vec<&Expr> {
        self.keys.iter().collect()
    }

    fn with_new_children(self: Arc<Self>, keys: Vec<Expr>) -> Result<Expr> {
        Ok(Arc::new(KeyLookup { keys, among: self.among.clone() }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
