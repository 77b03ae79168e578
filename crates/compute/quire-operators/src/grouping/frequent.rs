//! `GROUP BY … ORDER BY count(…) DESC LIMIT n`: groups that cannot be among the most frequent are dropped between the two steps.
//!
//! The partial groups wait until all inputs have ended. Meanwhile the largest of each batch are added up by key, which shows a count that
//! `n` groups reach for certain. Then the counts of all partial groups are added up in an array, by some bits of their hashes. No group
//! has more rows than its cell, so only the groups of cells that reach that count are merged, each with all its parts. Ties stay, so the
//! sort may have more keys.
//!
//! While the `n` groups repeat within a batch, the first step makes small tables: merging rare groups in large ones would be wasted work.
//! If the counts are too even, or memory is short, the groups pass on at once.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use arrow::array::{AsArray, UInt32Array};
use arrow::buffer::{BooleanBuffer, Buffer};
use arrow::datatypes::Int64Type;
use async_stream::try_stream;
use datafusion::common::Result;
use datafusion::execution::memory_pool::{MemoryLimit, MemoryReservation};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{Column, Literal};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_plan::aggregates::AggregateOutputMode;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use foldhash::HashSet;
use futures::TryStreamExt;
use parking_lot::Mutex;
use quire_optimizer::is_less_known;
use quire_simd::Integers;
use tokio::sync::Barrier;

use super::aggregation::Aggregation;
use super::partial::{Demand, GroupStream, Groups, Reason};
use super::table::Table;
use super::totals::is_total;
use super::{GroupingExec, GroupingOptions, Kind, Wanted};
use crate::expressions::{Expressions, only_adds_constants};
use crate::sort::check_cancelled;

/// The largest LIMIT for which groups are dropped. Twice as many groups of each batch are added up under a lock.
const WANTED_MAX: usize = 2048;
/// The preferred and the least ratio of the count that a group must reach to the average count of a cell, so that few cells reach it by
/// chance.
const CELL_MARGIN: u64 = 8;
const CELL_MARGIN_MIN: u64 = 3;
/// The fewest and the most cells in the array that adds up counts by hash. The most take 2 MiB.
const CELLS_MIN: u64 = 1 << 12;
const CELLS_MAX: u64 = 1 << 18;
/// The fewest rows that each wanted group has in an average batch if small tables are to find it among their largest groups.
const ROWS_PER_BATCH_MIN: u64 = 4;

/// The groups that a sort needs from an aggregation: those with the highest counts.
#[derive(Clone, Debug)]
pub(super) struct MostFrequent {
    pub(super) wanted: usize,
    /// The index of the count among the aggregate functions.
    function: usize,
    /// Expressions of the keys that a projection computes for all groups before the sort. They must fail for dropped groups too.
    checked: Vec<Arc<dyn PhysicalExpr>>,
}

/// Returns a copy of a sort whose aggregation drops rare groups, if the sort keeps only the groups with the highest counts.
pub(super) fn below_sort(node: &Arc<dyn ExecutionPlan>, options: GroupingOptions) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let Some(sort) = node.downcast_ref::<SortExec>() else { return Ok(None) };
    let first = &sort.expr()[0];
    match (sort.fetch(), first.expr.downcast_ref::<Column>()) {
        (Some(wanted @ 1..=WANTED_MAX), Some(column)) if first.options.descending => below(node, column.index(), wanted, vec![], options),
        _ => Ok(None),
    }
}

/// Rebuilds `parent` and the projections below it over an aggregation that drops rare groups, if `column` of its input is a count.
fn below(
    parent: &Arc<dyn ExecutionPlan>,
    column: usize,
    wanted: usize,
    checked: Vec<Arc<dyn PhysicalExpr>>,
    options: GroupingOptions,
) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let plan = parent.children()[0];
    let input = if let Some(grouping) = plan.downcast_ref::<GroupingExec>() {
        let aggregate = grouping.definition();
        let is_count = |at: &usize| is_total(&aggregate.aggr_expr()[*at]) && aggregate.aggr_expr()[*at].fun().name() == "count";
        let reads_keys = checked.iter().flat_map(collect_columns).all(|read| read.index() < aggregate.group_expr().num_group_exprs());
        if aggregate.group_expr().is_empty() {
            return Ok(None);
        }
        if !reads_keys || grouping.kind != Kind::Hash || aggregate.mode().output_mode() != AggregateOutputMode::Final {
            return Ok(None);
        }
        let Some(function) = column.checked_sub(aggregate.group_expr().num_group_exprs()).filter(is_count) else { return Ok(None) };
        let top = Wanted::MostFrequent(MostFrequent { wanted, function, checked });
        Some(GroupingExec::in_place_of(grouping.aggregate.clone(), options, Some(top))?.data)
    } else if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        let columns = projection.expr();
        // An expression may fail for a rare group, so it must be cheap to check. Those that cannot fail are computed after the limit.
        let mut computed: Vec<Arc<dyn PhysicalExpr>> = columns.iter().map(|any| any.expr.clone()).collect();
        computed.retain(|expr| !expr.is::<Column>() && !expr.is::<Literal>());
        match columns[column].expr.downcast_ref::<Column>() {
            Some(source) if checked.is_empty() && computed.iter().all(only_adds_constants) => {
                below(plan, source.index(), wanted, computed, options)?
            }
            _ => None,
        }
    } else if is_less_known(plan.as_ref()) {
        below(plan, column, wanted, checked, options)?
    } else {
        None
    };
    input.map(|input| replace_children_if_necessary(parent.clone(), vec![input])).transpose()
}

/// Drops rare groups from all inputs of a final step. The streams wait for each other, so they must be read concurrently.
pub(super) fn without_rare(
    step: &Arc<Aggregation>,
    demand: &Arc<Demand>,
    top: &MostFrequent,
    inputs: Vec<GroupStream>,
) -> Result<Vec<GroupStream>> {
    let keys = step.definition.group_expr().num_group_exprs();
    let mut column = keys;
    for function in &step.definition.aggr_expr()[..top.function] {
        column += function.state_fields()?.len();
    }
    let table = Table::new(step.states.fields()[..keys].iter().map(|key| key.data_type().clone()).collect());
    let sieve = Arc::new(Sieve {
        demand: demand.clone(),
        step: step.clone(),
        wanted: top.wanted,
        checked: top.checked.clone(),
        column,
        leaders: Mutex::new(Some(Leaders { table, counts: vec![], reached: 0, groups: 0, rows: 0 })),
        cells: Mutex::default(),
        full_cells: OnceLock::new(),
        barrier: Barrier::new(inputs.len()),
    });
    Ok(inputs.into_iter().map(|input| sifted(sieve.clone(), input)).collect())
}

fn sifted(sieve: Arc<Sieve>, mut input: GroupStream) -> GroupStream {
    Box::pin(try_stream! {
        let (memory, mut held) = (sieve.step.reservation(), Vec::<(Groups, usize)>::new());
        let mut counted = HashSet::<usize>::default();
        while let Some(groups) = input.try_next().await? {
            let bytes = bytes_of(&groups, &mut counted);
            let waits = sieve.admit(&groups, bytes, &memory)?;
            sieve.demand.prefers_small_tables.store(sieve.prefers_small_tables(), Ordering::Relaxed);
            held.push((groups, bytes));
            if !waits {
                counted.clear();
                for (groups, bytes) in std::mem::take(&mut held) {
                    release(bytes, &memory)?;
                    yield groups;
                }
                memory.free();
            }
        }
        drop(input);
        sieve.barrier.wait().await;
        // No input changes the leaders any more, so all inputs decide alike.
        let bound = sieve.bound();
        if let Some((_, cells)) = bound {
            memory.grow(cells * size_of::<i64>());
            sieve.check(&held)?;
            sieve.add_to_cells(&held, cells)?;
            sieve.barrier.wait().await;
        }
        for (groups, bytes) in held {
            release(bytes, &memory)?;
            let kept = match bound {
                Some((reached, _)) => sieve.in_full_cells(&groups, reached)?,
                None => groups,
            };
            yield kept;
        }
    })
}

/// Returns the memory that groups add to those already waiting. `counted` has the addresses of the text buffers of all of them, because the
/// groups of small tables share their input's.
fn bytes_of(groups: &Groups, counted: &mut HashSet<usize>) -> usize {
    let mut bytes = groups.batch.get_array_memory_size() + 8 * groups.hashes.capacity();
    for column in groups.batch.columns() {
        let buffers: &[Buffer] = match (column.as_string_view_opt(), column.as_binary_view_opt()) {
            (Some(texts), _) => texts.data_buffers(),
            (_, Some(binaries)) => binaries.data_buffers(),
            _ => continue,
        };
        for buffer in buffers {
            if !counted.insert(buffer.data_ptr().as_ptr().addr()) {
                bytes -= buffer.capacity();
            }
        }
    }
    bytes
}

/// Frees the reservation of groups that stop waiting, and fails if the statement was cancelled.
fn release(bytes: usize, memory: &MemoryReservation) -> Result<()> {
    memory.resize(memory.size().saturating_sub(bytes));
    check_cancelled()
}

/// The state that all inputs of a final step share while they drop rare groups.
struct Sieve {
    demand: Arc<Demand>,
    step: Arc<Aggregation>,
    wanted: usize,
    checked: Vec<Arc<dyn PhysicalExpr>>,
    /// The index of the count among the columns of partial groups.
    column: usize,
    /// `None` once any input has passed groups on, after which no group may be dropped.
    leaders: Mutex<Option<Leaders>>,
    /// The sums of the counts of all partial groups, by hash.
    cells: Mutex<Vec<i64>>,
    /// For each cell, whether it may have one of the most frequent groups.
    full_cells: OnceLock<Vec<bool>>,
    barrier: Barrier,
}

/// The largest partial groups of each batch, added up by key.
struct Leaders {
    table: Table,
    /// A lower bound of the count of each group in the table.
    counts: Vec<i64>,
    /// A count that the wanted number of groups reach.
    reached: i64,
    /// The number of all partial groups, and the sum of their counts.
    groups: usize,
    rows: u64,
}

impl Leaders {
    /// Returns the number of cells that tells rare groups from frequent ones, or `None` if the counts are too even for that.
    fn cells(&self) -> Option<usize> {
        let cells = |margin: u64| self.rows.saturating_mul(margin).checked_div(self.reached as u64);
        let (least, preferred) = (cells(CELL_MARGIN_MIN)?, cells(CELL_MARGIN)?);
        (least <= CELLS_MAX).then(|| preferred.clamp(CELLS_MIN, CELLS_MAX).next_power_of_two() as usize)
    }
}

impl Sieve {
    fn counts<'a>(&self, groups: &'a Groups) -> &'a [i64] {
        groups.batch.column(self.column).as_primitive::<Int64Type>().values()
    }

    /// Adds a batch's largest groups to the leaders and reserves its memory. Returns `false` if groups must not wait any longer.
    fn admit(&self, groups: &Groups, bytes: usize, memory: &MemoryReservation) -> Result<bool> {
        // The final step needs room for its copies of the waiting groups if they pass on after all.
        let pool = self.step.context.memory_pool();
        let is_short = matches!(pool.memory_limit(), MemoryLimit::Finite(limit) if pool.reserved() > limit / 2);
        if is_short || matches!(groups.reason, Reason::NoMemory | Reason::Finished) || self.leaders.lock().is_none() {
            *self.leaders.lock() = None;
            return Ok(false);
        }
        let (_timer, counts) = (self.step.time.timer(), self.counts(groups));
        // A frequent group need not be among the most frequent of every batch, so more are taken than wanted.
        let rows = UInt32Array::from(largest(counts, 0, 2 * self.wanted));
        let (taken, sum) = (groups.at(&rows)?, counts.iter().sum::<i64>());
        let mut shared = self.leaders.lock();
        let Some(leaders) = shared.as_mut() else { return Ok(false) };
        let (keys, bytes_before) = (&taken.batch.columns()[..leaders.table.types().len()], leaders.table.bytes());
        let numbers = leaders.table.find_or_insert(keys, &taken.hashes)?;
        leaders.counts.resize(leaders.table.len(), 0);
        for (number, count) in numbers.iter().zip(self.counts(&taken)) {
            leaders.counts[*number] += count;
        }
        let best = largest(&leaders.counts, leaders.reached, self.wanted);
        if best.len() == self.wanted {
            leaders.reached = best.iter().map(|at| leaders.counts[*at as usize]).fold(i64::MAX, i64::min);
        }
        leaders.groups += counts.len();
        leaders.rows += sum as u64;
        let bytes = bytes + leaders.table.bytes().saturating_sub(bytes_before);
        let is_too_even = groups.reason == Reason::FullTable && leaders.cells().is_none();
        if is_too_even || memory.try_grow(bytes).is_err() {
            *shared = None;
        }
        Ok(shared.is_some())
    }

    /// Whether small tables would find the wanted groups, and there is ample memory for the additional partial groups that they make.
    fn prefers_small_tables(&self) -> bool {
        let (pool, batch_rows) = (self.step.context.memory_pool(), self.step.batch_rows as u64);
        let is_short = matches!(pool.memory_limit(), MemoryLimit::Finite(limit) if pool.reserved() > limit / 4);
        let is_steep = |leaders: &Leaders| (leaders.reached as u64).saturating_mul(batch_rows) / ROWS_PER_BATCH_MIN > leaders.rows;
        !is_short && self.leaders.lock().as_ref().is_some_and(is_steep)
    }

    /// Returns the count that a cell must reach, and the number of cells. Returns `None` if all groups are to be merged.
    fn bound(&self) -> Option<(i64, usize)> {
        let shared = self.leaders.lock();
        let leaders = shared.as_ref().filter(|leaders| leaders.groups > self.step.batch_rows)?;
        Some((leaders.reached, leaders.cells()?))
    }

    /// Fails if the projection above would fail for any of the groups. The bounds of a batch's keys usually show that it would not.
    fn check(&self, held: &[(Groups, usize)]) -> Result<()> {
        let mut expressions = Expressions::over(self.step.states.clone(), self.step.options.narrow);
        let nodes = self.checked.iter().map(|expr| expressions.add(expr)).collect::<Result<Vec<_>>>()?;
        for (groups, _) in held {
            check_cancelled()?;
            let values = expressions.of(&groups.batch);
            for node in &nodes {
                values.numbers(*node)?;
            }
        }
        Ok(())
    }

    fn add_to_cells(&self, held: &[(Groups, usize)], cells: usize) -> Result<()> {
        let (_timer, mut own) = (self.step.time.timer(), vec![0_i64; cells]);
        for (groups, _) in held {
            check_cancelled()?;
            for (hash, count) in groups.hashes.iter().zip(self.counts(groups)) {
                own[cell(*hash, cells)] += count;
            }
        }
        let mut all = self.cells.lock();
        all.resize(cells, 0);
        all.iter_mut().zip(own).for_each(|(all, own)| *all += own);
        Ok(())
    }

    /// Returns the groups whose cells have at least the count `reached`. All inputs must have been added to the cells.
    fn in_full_cells(&self, groups: &Groups, reached: i64) -> Result<Groups> {
        let (_timer, hashes) = (self.step.time.timer(), &groups.hashes);
        let full = self.full_cells.get_or_init(|| self.cells.lock().iter().map(|sum| *sum >= reached).collect());
        let kept = BooleanBuffer::collect_bool(hashes.len(), |row| full[cell(hashes[row], full.len())]);
        groups.at(&quire_simd::positions(&kept))
    }
}

/// Returns a hash's cell, of a power of two. The lowest bits of a hash may be those that chose its partition, so they are not used.
#[inline]
fn cell(hash: u64, cells: usize) -> usize {
    (hash >> 24) as usize & (cells - 1)
}

/// Returns the positions of the highest counts that are above 1 and reach `count_min`, at most `most` of them, in any order.
fn largest(counts: &[i64], count_min: i64, most: usize) -> Vec<u32> {
    let mut rows = quire_simd::positions(&Integers::Int64(counts).between(count_min.max(2).into(), i64::MAX.into())).values().to_vec();
    if rows.len() > most {
        rows.select_nth_unstable_by_key(most, |row| -counts[*row as usize]);
        rows.truncate(most);
    }
    rows
}
