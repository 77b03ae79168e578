//! The condition that a hash join gives to the scans on its probe side, once its build side is read.
//!
//! It has the form that DataFusion's join gives it, which the scans know: the bounds of each key, and a list of the keys or a lookup in the
//! join's table. A partitioned join has a CASE over the hash of the keys, with such a condition for each partition.
//!
//! A CASE copies the rows of each branch, and scans can neither list nor cache keys of several columns. So a partitioned join on such keys
//! has the bounds of all partitions and a lookup in their Bloom filters, unless those are denied memory.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray, RecordBatch, UInt32Array};
use arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::logical_expr::{ColumnarValue, Operator};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, CaseExpr, DynamicFilterPhysicalExpr, InListExpr, lit};
use datafusion::physical_expr::utils::conjunction;
use datafusion::physical_plan::joins::{HashExpr, HashJoinExec};
use datafusion::physical_plan::repartition::REPARTITION_RANDOM_STATE;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, Partitioning};
use futures::FutureExt;
use futures::channel::oneshot::{self, Receiver, Sender};
use parking_lot::Mutex;
use quire_simd::gather;
use quire_walk::Walk;

use super::hash_filter::{HashFilter, may_match};
use super::probe::present;
use super::table::{Codes, Table};
use super::{Join, SharedResult, evaluated};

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
    /// The lowest and the highest value of each key column. It is empty if every key of the part has a NULL.
    bounds: Vec<(i64, i64)>,
    hashes: Option<HashFilter>,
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
        let publishing = publish(filter, join.probe_keys.clone(), probe_schema.clone(), receivers);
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
    /// Reports the keys of a part of the build side. A Bloom filter of them is added to `memory`.
    pub(super) fn send(self, probe_keys: &[Expr], build_keys: &[ArrayRef], table: &Arc<Table>, memory: &MemoryReservation) -> Result<()> {
        let bounds: Vec<(i64, i64)> = match table.distinct() {
            0 => vec![],
            _ => build_keys.iter().map(|key| Codes::of(std::slice::from_ref(key)).bounds().expect("a key has no NULL")).collect(),
        };
        let condition = if bounds.is_empty() { lit(false) } else { self.condition(probe_keys, build_keys, &bounds, table)? };
        let hashes = if self.has_hash_filter { HashFilter::new(build_keys, table.distinct(), memory)? } else { None };
        // The receiver is gone only if another part was dropped, and then the filter stays as it is.
        drop(self.sender.send(PartKeys { condition, bounds, hashes }));
        Ok(())
    }

    fn condition(&self, probe_keys: &[Expr], build_keys: &[ArrayRef], bounds: &[(i64, i64)], table: &Arc<Table>) -> Result<Expr> {
        let mut conditions = within(probe_keys, bounds, &self.probe_schema)?;
        if let ([key], [values]) = (probe_keys, build_keys)
            && table.distinct() <= self.listed_max
        {
            let list = gather(values.as_ref(), &UInt32Array::from(table.distinct_rows()))?;
            conditions.push(Arc::new(InListExpr::try_new_from_array(key.clone(), list, false, &self.probe_schema)?));
        } else {
            conditions.push(Arc::new(KeyLookup { keys: probe_keys.to_vec(), among: Arc::new(KeySet::Table(table.clone())) }));
        }
        Ok(conjunction(conditions))
    }
}

/// Returns the conditions that each key lies within its bounds.
fn within(keys: &[Expr], bounds: &[(i64, i64)], schema: &Schema) -> Result<Vec<Expr>> {
    let mut conditions: Vec<Expr> = vec![];
    for (key, &(min, max)) in keys.iter().zip(bounds) {
        let data_type = key.data_type(schema)?;
        conditions.push(Arc::new(BinaryExpr::new(key.clone(), Operator::GtEq, constant(min, &data_type)?)));
        conditions.push(Arc::new(BinaryExpr::new(key.clone(), Operator::LtEq, constant(max, &data_type)?)));
    }
    Ok(conditions)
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
async fn publish(filter: Expr, probe_keys: Vec<Expr>, probe_schema: SchemaRef, receivers: Vec<Receiver<PartKeys>>) -> Result<()> {
    let Some(filter) = filter.downcast_ref::<DynamicFilterPhysicalExpr>() else { return internal_err!("{filter} is no runtime filter") };
    let mut parts = vec![];
    for receiver in receivers {
        // A part that failed or was dropped has unknown keys. Its own partition reports the error.
        let Ok(part) = receiver.await else { return Ok(()) };
        parts.push(part);
    }
    filter.update(of_all_parts(parts, probe_keys, &probe_schema)?)?;
    filter.mark_complete();
    Ok(())
}

/// Returns the condition for the whole build side.
fn of_all_parts(parts: Vec<PartKeys>, probe_keys: Vec<Expr>, probe_schema: &Schema) -> Result<Expr> {
    if let [only] = parts.as_slice() {
        return Ok(only.condition.clone());
    }
    if parts.iter().any(|part| part.hashes.is_none()) {
        let hash = Arc::new(HashExpr::new(probe_keys, REPARTITION_RANDOM_STATE, "hash_repartition".into()));
        let number: Expr = Arc::new(BinaryExpr::new(hash, Operator::Modulo, lit(parts.len() as u64)));
        let branches = parts.into_iter().enumerate().map(|(at, part)| (lit(at as u64), part.condition)).collect();
        return Ok(Arc::new(CaseExpr::try_new(Some(number), branches, Some(lit(false)))?));
    }
    if parts.iter().all(|part| part.bounds.is_empty()) {
        return Ok(lit(false));
    }
    let mut bounds = vec![(i64::MAX, i64::MIN); probe_keys.len()];
    for part in &parts {
        for (all, &(min, max)) in bounds.iter_mut().zip(&part.bounds) {
            *all = (all.0.min(min), all.1.max(max));
        }
    }
    let mut conditions = within(&probe_keys, &bounds, probe_schema)?;
    let among = Arc::new(KeySet::Hashes(parts.into_iter().filter_map(|part| part.hashes).collect()));
    conditions.push(Arc::new(KeyLookup { keys: probe_keys, among }));
    Ok(conjunction(conditions))
}

/// Returns a key's value as a constant of the key's type.
fn constant(value: i64, data_type: &DataType) -> Result<Expr> {
    Ok(lit(match data_type {
        DataType::Int16 => ScalarValue::Int16(Some(value as i16)),
        DataType::Int32 => ScalarValue::Int32(Some(value as i32)),
        DataType::Int64 => ScalarValue::Int64(Some(value)),
        DataType::Date32 => ScalarValue::Date32(Some(value as i32)),
        DataType::Timestamp(_, zone) => ScalarValue::TimestampMicrosecond(Some(value), zone.clone()),
        other => return internal_err!("a join key of type {other} is no integer"),
    }))
}

/// A condition that is true if a join's build side has the keys, and for few other keys.
pub struct KeyLookup {
    keys: Vec<Expr>,
    among: Arc<KeySet>,
}

/// The keys of a build side, as a [`KeyLookup`] tests them.
enum KeySet {
    Table(Arc<Table>),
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
            KeySet::Table(table) => present(&table.look_up(&keys)),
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
