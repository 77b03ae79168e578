//! A hash join whose build side does not fit in memory.
//!
//! Both inputs are divided into spilled parts by their keys, and each pair of parts is joined alone. If a build part does not fit but its
//! probe rows do, the two swap roles, so a frequent key's rows are read once and never indexed. Otherwise the pair is divided again. If
//! most build rows stay together, they are loaded in blocks, and each block meets all probe rows of the part.
//!
//! Partitions with the same build side share a part while it is in memory. Each joins its own probe rows, since an operator above may rely
//! on their partitioning, unless the join ends with build rows.
//!
//! Where an operator above may rely on the order of the probe rows, these rows are numbered, and the output is sorted by that number.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};

use arrow::array::{ArrayRef, RecordBatch, UInt64Array};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use async_stream::try_stream;
use datafusion::common::{DataFusionError, JoinSide, Result};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation, UnboundedMemoryPool};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{LexOrdering, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::joins::utils::ColumnIndex;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, SpillMetrics};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{FutureExt, StreamExt, TryStreamExt};
use parking_lot::{Mutex, RwLock};

use super::build::{BuildSide, concatenated};
use super::keys::{Bounds, Codes, evaluated};
use super::probe::{EarlierMatches, Probe};
use super::runtime_filter::Report;
use super::{Join, Partition, SharedResult};
use crate::sort::Sort;
use crate::spill::parts::{Part, PartWriter};
use crate::spill::{Spill, SpilledBatch, count_rows, read_in_order};

/// The most bytes that the index of a build side takes for a row.
const INDEX_BYTES_PER_ROW: usize = 64;

/// A join's build side in spill files.
pub(super) struct SpilledSide {
    layout: Layout,
    parts: Vec<Arc<BuildPart>>,
    /// The probe rows of the partitions that have read their input, and the number of the other partitions. If a join ends with build rows,
    /// the last partition joins the probe rows of all.
    probed: Mutex<(Vec<Part>, usize)>,
}

/// The columns in which the rows of one input are spilled: the input's, the keys that are computed, and a row's number if it needs one.
#[derive(Clone)]
struct Layout {
    schema: SchemaRef,
    /// The keys, over the input's columns.
    keys: Vec<Arc<dyn PhysicalExpr>>,
    /// The spilled column of each key. A key is computed only once, since it may be volatile.
    spilled_keys: Vec<Arc<dyn PhysicalExpr>>,
    is_numbered: bool,
}

impl Layout {
    fn new(input: &Schema, keys: &[Arc<dyn PhysicalExpr>], is_numbered: bool) -> Result<Layout> {
        let mut fields = input.fields().to_vec();
        let mut spilled_keys = keys.to_vec();
        for key in spilled_keys.iter_mut().filter(|key| !key.is::<Column>()) {
            fields.push(Arc::new(Field::new("key", key.data_type(input)?, true)));
            *key = Arc::new(Column::new("key", fields.len() - 1));
        }
        fields.extend(is_numbered.then(number_field));
        Ok(Layout { schema: Arc::new(Schema::new(fields)), keys: keys.to_vec(), spilled_keys, is_numbered })
    }

    /// Returns input rows in this layout. `first` is the number of the first row.
    fn arrange(&self, batch: &RecordBatch, first: usize) -> Result<RecordBatch> {
        let mut columns = batch.columns().to_vec();
        for key in self.keys.iter().filter(|key| !key.is::<Column>()) {
            columns.push(key.evaluate(batch)?.into_array(batch.num_rows())?);
        }
        if self.is_numbered {
            columns.push(Arc::new(UInt64Array::from_iter_values(first as u64..(first + batch.num_rows()) as u64)));
        }
        Ok(RecordBatch::try_new(self.schema.clone(), columns)?)
    }

    /// Arranges an input in this layout, and divides it into the parts of the first level. `note` sees the keys of each batch.
    async fn spill(
        &self,
        partition: &Partition,
        input: SendableRecordBatchStream,
        note: &mut (dyn FnMut(&[ArrayRef]) -> Result<()> + Send),
    ) -> Result<Vec<Part>> {
        let layout = self.clone();
        let mut rows = 0;
        let arranged = input.map(move |batch| {
            let batch = layout.arrange(&batch?, rows)?;
            rows += batch.num_rows();
            Ok(batch)
        });
        self.divide(partition, Box::pin(RecordBatchStreamAdapter::new(self.schema.clone(), arranged)), 0, note).await
    }

    async fn divide_again(&self, partition: &Partition, part: Part, level: u64) -> Result<Vec<Part>> {
        self.divide(partition, read_in_order(self.schema.clone(), part), level, &mut |_| Ok(())).await
    }

    async fn divide(
        &self,
        partition: &Partition,
        mut rows: SendableRecordBatchStream,
        level: u64,
        note: &mut (dyn FnMut(&[ArrayRef]) -> Result<()> + Send),
    ) -> Result<Vec<Part>> {
        let spill = Spill::new(&partition.context, SpillMetrics::new(&partition.metrics, partition.number));
        let mut parts = PartWriter::new(Arc::new(spill), level, partition.reservation());
        let mut nulls = 0;
        while let Some(batch) = rows.try_next().await? {
            {
                let _timer = partition.time.timer();
                let keys = evaluated(&self.spilled_keys, &batch)?;
                note(&keys)?;
                let codes = Codes::of(&keys, partition.join.equality)?;
                let mut values: Vec<u64> = codes.values.iter().map(|code| *code as u64).collect();
                // A row that matches nothing may be in any part, so these rows are spread.
                for row in codes.nulls.iter().flat_map(|valid| (0..valid.len()).filter(|row| valid.is_null(*row))) {
                    nulls += 1;
                    values[row] = nulls;
                }
                parts.push(batch, &values)?;
            }
            tokio::task::yield_now().await;
        }
        parts.finish()
    }
}

fn number_field() -> Arc<Field> {
    Arc::new(Field::new("number", DataType::UInt64, false))
}

impl SpilledSide {
    /// Spills a join's left input for so many probing partitions, and reports the bounds of its keys.
    pub(super) async fn new(
        partition: &Partition,
        input: SendableRecordBatchStream,
        probing: usize,
        report: Option<Report>,
    ) -> Result<SpilledSide> {
        let join = &partition.join;
        if !join.has_spilled.swap(true, Ordering::Relaxed) {
            metrics::counter!("quire_sql_merged_joins_total").increment(1);
        }
        let layout = Layout::new(&input.schema(), &join.build_keys, false)?;
        let mut bounds = Bounds(vec![None; join.build_keys.len()]);
        let mut matches_null = false;
        let is_reported = report.is_some();
        let mut note = |keys: &[ArrayRef]| {
            if is_reported {
                matches_null |= join.matches_null(keys);
                bounds.add(&Bounds::of(keys)?);
            }
            Ok(())
        };
        let parts = layout.spill(partition, input, &mut note).await?;
        if let Some(report) = report {
            report.send_bounds(join, (!matches_null).then_some(bounds));
        }
        let memory = Arc::new(partition.reservation());
        let parts: Vec<_> = parts.into_iter().map(|part| Arc::new(BuildPart::new(part, 0, true, memory.clone()))).collect();
        Ok(SpilledSide { probed: Mutex::new((vec![vec![]; parts.len()], probing)), layout, parts })
    }

    /// Spills a partition of the right input, and returns that partition's output.
    pub(super) async fn join(&self, mut partition: Partition, input: SendableRecordBatchStream) -> Result<SendableRecordBatchStream> {
        let join = partition.join.clone();
        let layout = Layout::new(&input.schema(), &join.probe_keys, join.keeps_order)?;
        let mut note = |keys: &[ArrayRef]| {
            join.note_probed(keys);
            Ok(())
        };
        let probed = layout.spill(&partition, input, &mut note).await?;
        let probed = if join.ends_with_build_rows() { self.leave_to_last(probed) } else { probed };
        let pairs = self.parts.iter().cloned().zip(probed).map(|(build, probe)| Pair { build, probe });

        let mut of_parts =
            Join { build_keys: self.layout.spilled_keys.clone(), probe_keys: layout.spilled_keys.clone(), ..Join::clone(&join) };
        if join.keeps_order {
            of_parts.columns.push(ColumnIndex { index: layout.schema.fields().len() - 1, side: JoinSide::Right });
            of_parts.schema = Arc::new(Schema::new([join.schema.fields().to_vec(), vec![number_field()]].concat()));
        }
        partition.join = Arc::new(of_parts);
        let rows = join_pairs(partition.clone(), [self.layout.clone(), layout], pairs.collect());
        Ok(if join.keeps_order { in_probe_order(&partition, rows, join.schema.clone()) } else { rows })
    }

    /// Adds a partition's probe rows to those of the others. Returns them all to the last partition, and no parts to the others. Waiting for
    /// the others could take for ever, since the operator above may read one partition after another.
    fn leave_to_last(&self, own: Vec<Part>) -> Vec<Part> {
        let (all, probing) = &mut *self.probed.lock();
        all.iter_mut().zip(own).for_each(|(all, own)| all.extend(own));
        *probing -= 1;
        if *probing == 0 { std::mem::take(all) } else { vec![] }
    }
}

/// A spilled part of the build side. The partitions that probe it share the work on it, but none depends on another to be polled.
struct BuildPart {
    batches: Part,
    level: u64,
    may_divide: bool,
    /// The one reservation of all loaded parts of the build side.
    memory: Arc<MemoryReservation>,
    /// The part in memory, while some partition probes it. The partition that loads it holds the lock.
    loaded: RwLock<Weak<LoadedPart>>,
    /// The parts of the next level. Whichever partition awaits them goes on dividing.
    divided: OnceLock<SharedResult<Vec<Arc<BuildPart>>>>,
}

/// A build part in memory. It gives its bytes back to the reservation when the last partition has left it.
struct LoadedPart {
    side: Arc<BuildSide>,
    memory: Arc<MemoryReservation>,
    bytes: usize,
}

impl Drop for LoadedPart {
    fn drop(&mut self) {
        self.memory.shrink(self.bytes);
    }
}

impl BuildPart {
    fn new(batches: Part, level: u64, may_divide: bool, memory: Arc<MemoryReservation>) -> BuildPart {
        BuildPart { batches, level, may_divide, memory, loaded: RwLock::new(Weak::new()), divided: OnceLock::new() }
    }

    /// Whether some partition loads or probes the part.
    fn is_in_use(&self) -> bool {
        self.loaded.try_read().is_none_or(|loaded| loaded.strong_count() > 0)
    }

    /// Returns the whole part in memory, or `None` if it does not fit. It is read only if no other partition has it.
    fn load(&self, partition: &Partition, schema: &SchemaRef) -> Result<Option<Arc<LoadedPart>>> {
        let mut slot = self.loaded.write();
        if let Some(loaded) = slot.upgrade() {
            return Ok(Some(loaded));
        }
        let bytes = bytes_to_load(&self.batches);
        if bytes > 0 && self.memory.try_grow(bytes).is_err() {
            return Ok(None);
        }
        let side = load(partition, schema, &self.batches).inspect_err(|_| self.memory.shrink(bytes))?;
        let loaded = Arc::new(LoadedPart { side: Arc::new(side), memory: self.memory.clone(), bytes });
        *slot = Arc::downgrade(&loaded);
        Ok(Some(loaded))
    }

    /// Returns the parts of the next level, which are written only once for all partitions.
    fn divide(&self, partition: &Partition, layout: &Layout) -> SharedResult<Vec<Arc<BuildPart>>> {
        let start = || {
            let partition = partition.clone();
            let layout = layout.clone();
            let batches = self.batches.clone();
            let memory = self.memory.clone();
            let level = self.level + 1;
            let divided = async move {
                let rows = count_rows(&batches);
                let parts = layout.divide_again(&partition, batches, level).await.map_err(Arc::new)?;
                let parts = parts.into_iter().map(|part| {
                    let may_divide = 2 * count_rows(&part) <= rows;
                    Arc::new(BuildPart::new(part, level, may_divide, memory.clone()))
                });
                Ok::<Vec<Arc<BuildPart>>, Arc<DataFusionError>>(parts.collect())
            };
            divided.boxed().shared()
        };
        self.divided.get_or_init(start).clone()
    }
}

/// A part of the build side, with the probe rows that may match it.
struct Pair {
    build: Arc<BuildPart>,
    probe: Part,
}

impl Pair {
    fn may_give_rows(&self, join: &Join) -> bool {
        let has_build_rows = !self.build.batches.is_empty();
        if self.probe.is_empty() {
            has_build_rows && join.ends_with_build_rows()
        } else {
            has_build_rows || join.keeps_unmatched_probe_rows()
        }
    }
}

/// Takes the pair to join next. One whose build part is in use comes first, so a partition that is behind catches up with the others.
fn take_next(pairs: &mut Vec<Pair>) -> Option<Pair> {
    let position = pairs.iter().rposition(|pair| pair.build.is_in_use());
    position.map(|position| pairs.remove(position)).or_else(|| pairs.pop())
}

fn join_pairs(partition: Partition, layouts: [Layout; 2], mut pairs: Vec<Pair>) -> SendableRecordBatchStream {
    let [build_layout, probe_layout] = layouts;
    let schema = partition.join.schema.clone();
    let rows = try_stream! {
        while let Some(pair) = take_next(&mut pairs) {
            if !pair.may_give_rows(&partition.join) {
                continue;
            }
            let Pair { build, probe } = pair;
            let loaded = build.load(&partition, &build_layout.schema)?;
            if let Some(loaded) = loaded {
                let mut probing = Probe::new(&partition, loaded.side.clone(), read_in_order(probe_layout.schema.clone(), probe), None);
                while let Some(batch) = probing.next().await? {
                    yield batch;
                }
                continue;
            }
            let memory = partition.reservation();
            if partition.join.may_swap() && memory.try_grow(bytes_to_load(&probe)).is_ok() {
                let swapped = Partition { join: Arc::new(partition.join.swapped()), ..partition.clone() };
                let side = load(&swapped, &probe_layout.schema, &probe)?;
                let input = read_in_order(build_layout.schema.clone(), build.batches.clone());
                let mut probing = Probe::new(&swapped, Arc::new(side), input, None);
                while let Some(batch) = probing.next().await? {
                    yield batch;
                }
                continue;
            }
            if build.may_divide && build.batches.len() > 1 {
                let builds = build.divide(&partition, &build_layout).await.map_err(DataFusionError::Shared)?;
                let probes = probe_layout.divide_again(&partition, probe, build.level + 1).await?;
                pairs.extend(builds.into_iter().zip(probes).map(|(build, probe)| Pair { build, probe }));
                continue;
            }
            let mut count = reserve_block(&build.batches, &memory);
            let mut earlier = (count < build.batches.len()).then(|| EarlierMatches::new(count_rows(&probe)));
            let mut rest = build.batches.as_slice();
            loop {
                let (block, later) = rest.split_at(count);
                let side = load(&partition, &build_layout.schema, block)?;
                let input = read_in_order(probe_layout.schema.clone(), probe.clone());
                let mut probing = Probe::new(&partition, Arc::new(side), input, earlier.map(|earlier| earlier.for_block(later.is_empty())));
                while let Some(batch) = probing.next().await? {
                    yield batch;
                }
                if later.is_empty() {
                    break;
                }
                earlier = probing.into_matches();
                rest = later;
                count = reserve_block(rest, &memory);
            }
        }
    };
    Box::pin(RecordBatchStreamAdapter::new(schema, rows))
}

/// Returns the most memory that it takes to concatenate and index batches.
fn bytes_to_load(batches: &[SpilledBatch]) -> usize {
    batches.iter().map(|batch| 2 * batch.bytes + INDEX_BYTES_PER_ROW * batch.rows).sum()
}

/// Reserves the memory to concatenate and index the first of some build batches, and returns how many these are: at least one.
fn reserve_block(batches: &[SpilledBatch], memory: &MemoryReservation) -> usize {
    memory.resize(bytes_to_load(&batches[..1]));
    1 + batches[1..].chunks(1).take_while(|batch| memory.try_grow(bytes_to_load(batch)).is_ok()).count()
}

/// Reads and indexes batches whose memory is reserved.
fn load(partition: &Partition, schema: &SchemaRef, batches: &[SpilledBatch]) -> Result<BuildSide> {
    let _timer = partition.time.timer();
    let rows = concatenated(schema, batches.iter().map(SpilledBatch::read).collect::<Result<_>>()?)?;
    let unbounded: Arc<dyn MemoryPool> = Arc::new(UnboundedMemoryPool::default());
    BuildSide::new(&partition.join, rows, 1, &mut MemoryConsumer::new("HashJoinInput").register(&unbounded))
}

/// Sorts joined rows by their last column, the number of their probe row, and drops that column. The sort is stable, so the partners of a
/// probe row stay in the order of the left input.
fn in_probe_order(partition: &Partition, rows: SendableRecordBatchStream, schema: SchemaRef) -> SendableRecordBatchStream {
    let columns = schema.fields().len();
    let order = LexOrdering::from([PhysicalSortExpr::new_default(Arc::new(Column::new("number", columns)))]);
    let sorted =
        Sort::by(order, partition.partitions).run(rows, partition.number, partition.context.clone(), &ExecutionPlanMetricsSet::new());
    let output = schema.clone();
    let rows = sorted.map(move |batch| Ok(batch?.project(&Vec::from_iter(0..columns))?.with_schema(output.clone())?));
    Box::pin(RecordBatchStreamAdapter::new(schema, rows))
}
