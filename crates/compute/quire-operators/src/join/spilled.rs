//! A hash join whose build side does not fit in memory.
//!
//! Both inputs are divided into spilled parts by their keys, and each pair of parts is joined alone. A build part that does not fit is
//! divided again. If most of its rows stay together, as those of one frequent key do, the part is loaded in blocks, and each block meets
//! all probe rows of the part.
//!
//! Where an operator above may rely on the order of the probe rows, these rows are numbered, and the output is sorted by that number.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use arrow::array::{ArrayRef, RecordBatch, UInt64Array};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use async_stream::try_stream;
use datafusion::common::{JoinSide, Result};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation, UnboundedMemoryPool};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{LexOrdering, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::joins::utils::ColumnIndex;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, SpillMetrics};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;

use super::build::{BuildSide, concatenated};
use super::keys::{Bounds, Codes, evaluated};
use super::probe::{EarlierMatches, Probe};
use super::runtime_filter::Report;
use super::{Join, Partition};
use crate::sort::Sort;
use crate::spill::parts::{Part, PartWriter};
use crate::spill::{Spill, SpilledBatch, count_rows, read_in_order};

/// The most bytes that the index of a build side takes for a row.
const INDEX_BYTES_PER_ROW: usize = 64;

/// A join's build side in spill files.
pub(super) struct SpilledSide {
    layout: Layout,
    parts: Vec<Part>,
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
        let pairs = self.parts.iter().cloned().zip(probed).map(|(build, probe)| Pair { build, probe, level: 0, may_divide: true });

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

/// A part of the build side, with the probe rows that may match it.
struct Pair {
    build: Part,
    probe: Part,
    level: u64,
    may_divide: bool,
}

fn join_pairs(partition: Partition, layouts: [Layout; 2], mut pairs: Vec<Pair>) -> SendableRecordBatchStream {
    let [build_layout, probe_layout] = layouts;
    let join = partition.join.clone();
    let schema = join.schema.clone();
    let rows = try_stream! {
        while let Some(Pair { build, probe, level, may_divide }) = pairs.pop() {
            if (build.is_empty() || probe.is_empty() && !join.ends_with_build_rows()) && (probe.is_empty() || !join.keeps_unmatched_probe_rows()) {
                continue;
            }
            let memory = partition.reservation();
            let mut count = reserve_block(&build, &memory);
            if count < build.len() && may_divide {
                drop(memory);
                let rows = count_rows(&build);
                let builds = build_layout.divide_again(&partition, build, level + 1).await?;
                let probes = probe_layout.divide_again(&partition, probe, level + 1).await?;
                for (build, probe) in builds.into_iter().zip(probes) {
                    pairs.push(Pair { may_divide: 2 * count_rows(&build) <= rows, build, probe, level: level + 1 });
                }
                continue;
            }
            let mut earlier = (count < build.len()).then(|| EarlierMatches::new(count_rows(&probe)));
            let mut rest = build.as_slice();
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

/// Reserves the memory to concatenate and index the first of some build batches, and returns how many these are: at least one, if any.
fn reserve_block(batches: &[SpilledBatch], memory: &MemoryReservation) -> usize {
    let bytes = |batch: &SpilledBatch| 2 * batch.bytes + INDEX_BYTES_PER_ROW * batch.rows;
    if memory.try_resize(batches.iter().map(bytes).sum()).is_ok() {
        return batches.len();
    }
    memory.resize(bytes(&batches[0]));
    1 + batches[1..].iter().take_while(|batch| memory.try_grow(bytes(batch)).is_ok()).count()
}

/// Reads and indexes build batches whose memory is reserved.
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
