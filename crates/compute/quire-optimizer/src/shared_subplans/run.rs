//! The execution of a shared subplan: one task per partition produces batches, and readers consume them.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use datafusion::common::runtime::SpawnedTask;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, SpillFile, TaskContext};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, SpillMetrics};
use datafusion::physical_plan::{ExecutionPlan, SpillManager};
use futures::StreamExt;
use parking_lot::Mutex;
use quire_types::bytes_of_rows;
use tokio::sync::watch;

use super::batches::{Batches, BufferedBatch};

/// One execution of a shared subplan.
///
/// A single consumer's input produces all partitions, because the distribution of rows over partitions may differ between executions.
pub(super) struct Run {
    /// The index of the consumer whose copy of a shared subplan is executed for all consumers.
    pub(super) owner: usize,
    input: Arc<dyn ExecutionPlan>,
    context: Arc<TaskContext>,
    partitions: Vec<Arc<Partition>>,
    /// The tasks that produce a shared subplan's partitions. They are aborted when the execution is dropped.
    tasks: Mutex<Vec<SpawnedTask<()>>>,
}

impl Run {
    /// Creates an execution of a shared subplan for `consumers` consumers. Nothing is produced until one of them reads.
    pub(super) fn new(
        id: usize,
        consumers: usize,
        owner: usize,
        input: &Arc<dyn ExecutionPlan>,
        context: &Arc<TaskContext>,
        metrics: &ExecutionPlanMetricsSet,
    ) -> Run {
        let memory = MemoryConsumer::new(format!("SharedExec[{id}]")).with_can_spill(true).register(context.memory_pool());
        let memory = Arc::new(memory);
        let partition = |index| {
            let spill = SpillManager::new(context.runtime_env(), SpillMetrics::new(metrics, index), input.schema());
            Arc::new(Partition { batches: watch::Sender::new(Batches::new(consumers)), memory: memory.clone(), spill })
        };
        let partitions = (0..input.properties().partitioning.partition_count()).map(partition).collect();
        Run { owner, input: input.clone(), context: context.clone(), partitions, tasks: Mutex::default() }
    }

    /// Registers a consumer as reading a partition of a shared subplan. Returns false if it has read that partition before.
    pub(super) fn begin(&self, consumer: usize, partition: usize) -> bool {
        let mut begun = false;
        self.partitions[partition].batches.send_modify(|batches| begun = batches.begin(consumer));
        begun
    }

    /// Starts producing all partitions of a shared subplan at once, because they may wait for each other inside the subplan.
    fn start(&self) {
        let mut tasks = self.tasks.lock();
        if tasks.is_empty() {
            for (index, partition) in self.partitions.iter().enumerate() {
                tasks.push(SpawnedTask::spawn(partition.clone().make(self.input.clone(), index, self.context.clone())));
            }
        }
    }
}

/// The buffer and spill state of one partition of a shared subplan's execution.
struct Partition {
    batches: watch::Sender<Batches>,
    /// The memory reservation for the buffered batches of a shared subplan.
    memory: Arc<MemoryReservation>,
    spill: SpillManager,
}

/// Waits until the buffer satisfies `holds`. Returns false if the sender is gone.
async fn until(receiver: &mut watch::Receiver<Batches>, holds: fn(&Batches) -> bool) -> bool {
    receiver.wait_for(holds).await.is_ok()
}

impl Partition {
    /// Applies `change` to the buffered batches, and releases the memory that it frees.
    fn change(&self, change: impl FnOnce(&mut Batches) -> usize) {
        let mut freed = 0;
        self.batches.send_modify(|batches| freed = change(batches));
        self.memory.shrink(freed);
    }

    async fn make(self: Arc<Self>, input: Arc<dyn ExecutionPlan>, index: usize, context: Arc<TaskContext>) {
        // Dropped last, so that readers do not wait forever if the task panics.
        let _ended = EarlyEndGuard(self.clone());
        let result = self.make_all(&input, index, context).await;
        self.batches.send_modify(|batches| batches.finish(result));
    }

    async fn make_all(&self, input: &Arc<dyn ExecutionPlan>, index: usize, context: Arc<TaskContext>) -> Result<()> {
        let mut receiver = self.batches.subscribe();
        let mut stream = input.execute(index, context)?;
        loop {
            until(&mut receiver, |batches| batches.is_wanted() || batches.is_abandoned()).await;
            if self.batches.borrow().is_abandoned() {
                return Ok(());
            }
            let batch = tokio::select! {
                batch = stream.next() => batch,
                // All active readers have left. Others may start later, or never.
                _ = until(&mut receiver, |batches| !batches.is_read()) => continue,
            };
            match batch {
                None => return Ok(()),
                Some(batch) => self.keep(batch?)?,
            }
        }
    }

    fn keep(&self, batch: RecordBatch) -> Result<()> {
        if batch.num_rows() == 0 {
            return Ok(());
        }
        let bytes = bytes_of_rows(&batch);
        if self.memory.try_grow(bytes).is_ok() {
            self.change(|batches| batches.push(BufferedBatch::Memory { batch, bytes }));
            return Ok(());
        }
        // Out of memory: spill this batch and those already in memory, to make room for the next ones.
        let (first, mut spilled) = self.batches.borrow().in_memory();
        spilled.push(batch);
        let file = self.spill.spill_record_batch_and_finish(&spilled, "SharedExec")?;
        let file = file.ok_or_else(|| DataFusionError::Internal("batches were spilled to no file".into()))?;
        self.change(|batches| batches.moved(first, &file));
        Ok(())
    }
}

struct EarlyEndGuard(Arc<Partition>);

impl Drop for EarlyEndGuard {
    fn drop(&mut self) {
        let error = DataFusionError::Execution("a shared part of the plan ended early".into());
        self.0.batches.send_modify(|batches| batches.finish(Err(error)));
    }
}

/// A consumer's cursor over one partition of a shared subplan. Dropping it releases the consumer's batches.
pub(super) struct Reader {
    run: Arc<Run>,
    partition: Arc<Partition>,
    consumer: usize,
    receiver: watch::Receiver<Batches>,
    position: usize,
    file: Option<OpenFile>,
}

/// An open spill file, positioned at the batch with index `place`.
struct OpenFile {
    file: Arc<dyn SpillFile>,
    place: usize,
    stream: SendableRecordBatchStream,
}

impl OpenFile {
    async fn next(&mut self) -> Result<RecordBatch> {
        self.place += 1;
        let batch = self.stream.next().await;
        batch.unwrap_or_else(|| Err(DataFusionError::Internal("a spilled batch is not in its file".into())))
    }
}

impl Reader {
    /// Creates a cursor over one partition of a shared subplan, for a consumer that is already registered with the execution `run`.
    pub(super) fn new(run: Arc<Run>, consumer: usize, partition: usize) -> Reader {
        let partition = run.partitions[partition].clone();
        let receiver = partition.batches.subscribe();
        Reader { run, partition, consumer, receiver, position: 0, file: None }
    }

    /// Returns the partition's next batch, or `None` after the last.
    pub(super) async fn next(&mut self) -> Result<Option<RecordBatch>> {
        self.run.start();
        let position = self.position;
        let kept = match self.receiver.wait_for(|batches| batches.ready(position)).await {
            Ok(batches) => batches.at(position)?,
            Err(_) => return Err(DataFusionError::Internal("a shared part of the plan is gone".into())),
        };
        let batch = match kept {
            None => return Ok(None),
            Some(BufferedBatch::Memory { batch, .. }) => batch,
            Some(BufferedBatch::File { file, place }) => self.spilled(file, place).await?,
        };
        self.position += 1;
        self.partition.change(|batches| batches.advance(self.consumer, self.position));
        Ok(Some(batch))
    }

    async fn spilled(&mut self, file: Arc<dyn SpillFile>, place: usize) -> Result<RecordBatch> {
        let open = self.file.take().filter(|open| Arc::ptr_eq(&open.file, &file) && open.place == place);
        let mut open = match open {
            Some(open) => open,
            None => OpenFile { stream: self.partition.spill.read_spill_as_stream(file.clone(), None)?, file, place: 0 },
        };
        // The earlier batches may have been read from memory.
        while open.place < place {
            open.next().await?;
        }
        let batch = open.next().await?;
        self.file = Some(open);
        Ok(batch)
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.partition.change(|batches| batches.leave(self.consumer));
    }
}
