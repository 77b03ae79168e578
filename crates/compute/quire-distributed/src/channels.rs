//! Channels to the tasks of a query: in-process for this node's tasks, and through the peer port for another node's.

use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::task::Poll;

use arrow::record_batch::RecordBatch;
use async_trait::async_trait;
use datafusion::common::{DataFusionError, Result, internal_datafusion_err, not_impl_err};
use datafusion::execution::TaskContext;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use datafusion_distributed::grpc::{BoxCloneSyncChannel, create_worker_client};
use datafusion_distributed::{
    ChannelResolver, CoordinatorToWorkerMsg, DistributedTaskContext, ExecuteTaskRequest, GetWorkerInfoRequest, GetWorkerInfoResponse,
    MaybeEncoded, ProducerHead, SetPlanRequest, TaskKey, WorkerChannel, WorkerToCoordinatorMsg,
};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use http::{HeaderMap, HeaderValue};
use quire_client::Peer;
use url::Url;

use crate::coordinator::Progress;
use crate::errors::Failure;
use crate::settings::Settings;
use crate::task::{Report, TaskExec};
use crate::work::Work;
use crate::{Arc, waiting_tasks};

pub(crate) const TOKEN_HEADER: &str = "quire-token";
pub(crate) const VERSION_HEADER: &str = "quire-version";
pub(crate) const QUERY_HEADER: &str = "quire-query";
pub(crate) const SETTINGS_HEADER: &str = "quire-settings";

/// Builds the URL by which a node can be called, even by a node that does not list it yet. The URL contains the node's token and is secret.
pub(crate) fn url_of(peer: &Peer) -> Result<Url> {
    let url = Url::parse(&format!("quire://{}@{}/{}", peer.token, peer.address, peer.id));
    url.map_err(|error| internal_datafusion_err!("the address {} of a node is wrong: {error}", peer.address))
}

/// Resolves a node's URL to a channel for a query's tasks.
pub(crate) struct Channels {
    pub(crate) work: Weak<Work>,
    /// The query's progress tracker, set only on the coordinator, which starts tasks.
    pub(crate) coordinator: Option<Arc<Progress>>,
}

#[async_trait]
impl ChannelResolver for Channels {
    async fn get_worker_client_for_url(&self, url: &Url) -> Result<Box<dyn WorkerChannel>> {
        let malformed = || internal_datafusion_err!("a task's node is malformed");
        let node = url.path().trim_start_matches('/').parse().map_err(|_| malformed())?;
        let address = format!("{}:{}", url.host_str().ok_or_else(malformed)?, url.port().ok_or_else(malformed)?);
        let (work, coordinator) = (self.work.clone(), self.coordinator.clone());
        Ok(Box::new(Channel { work, coordinator, node, address, token: url.username().to_string() }))
    }
}

struct Channel {
    work: Weak<Work>,
    coordinator: Option<Arc<Progress>>,
    node: u64,
    address: String,
    token: String,
}

type Messages = BoxStream<'static, Result<WorkerToCoordinatorMsg>>;

impl Channel {
    fn work(&self) -> Result<Arc<Work>> {
        self.work.upgrade().ok_or_else(|| internal_datafusion_err!("the query is over"))
    }

    /// Returns a client for the remote node, and the headers for a call about `task`.
    fn remote(&self, work: &Work, task: TaskKey) -> Result<(Box<dyn WorkerChannel>, HeaderMap)> {
        let channel = work.node.peers.task_channel(self.node, &self.address).map_err(DataFusionError::Execution)?;
        let query = format!("{:x}", task.query_id.as_u128());
        let mut headers = HeaderMap::new();
        for (name, value) in [(TOKEN_HEADER, &self.token), (VERSION_HEADER, &work.node.version), (QUERY_HEADER, &query)] {
            headers.insert(name, HeaderValue::from_str(value).map_err(|_| internal_datafusion_err!("{name} cannot be sent"))?);
        }
        Ok((create_worker_client(BoxCloneSyncChannel::new(channel)), headers))
    }

    async fn start(
        &self,
        mut request: SetPlanRequest,
        messages: BoxStream<'static, CoordinatorToWorkerMsg>,
        context: &Arc<TaskContext>,
    ) -> Result<Messages> {
        // Our tasks have no work feeds, so they need not be woken by the message that the feeds have ended.
        let messages = messages.filter(|message| std::future::ready(!matches!(message, CoordinatorToWorkerMsg::WorkUnitEos))).boxed();
        let work = self.work()?;
        if self.node == work.node.own.id {
            let task = request.task_key;
            let answers = work.worker.coordinator_channel(HeaderMap::new(), request, messages.map(Ok).boxed()).await?;
            waiting_tasks::keep(&work, task);
            return Ok(answers);
        }
        if let MaybeEncoded::Decoded(plan) = &mut request.plan {
            *plan = TaskExec::over(plan.clone(), work.node.clone());
        }
        let (mut client, mut headers) = self.remote(&work, request.task_key)?;
        headers.insert(SETTINGS_HEADER, Settings::header(context)?);
        client.coordinator_channel(headers, request, messages, ExecutionPlanMetricsSet::new(), context).await
    }
}

#[async_trait]
impl WorkerChannel for Channel {
    /// Starts a distributed query's task on the node. Errors go to the coordinator at once, because `datafusion-distributed` would check
    /// them only after the last row.
    async fn coordinator_channel(
        &mut self,
        _: HeaderMap,
        request: SetPlanRequest,
        messages: BoxStream<'static, CoordinatorToWorkerMsg>,
        _: ExecutionPlanMetricsSet,
        context: &Arc<TaskContext>,
    ) -> Result<Messages> {
        let progress = self.coordinator.clone().ok_or_else(|| internal_datafusion_err!("only a coordinator starts tasks"))?;
        let (node, task) = (self.node, request.task_key);
        let answers = stream::iter([self.start(request, messages, context).await]).try_flatten();
        Ok(Box::pin(answers.filter_map(move |answer| {
            match answer {
                Ok(WorkerToCoordinatorMsg::TaskMetrics(metrics)) => progress.note_report(task, Report::among(&metrics).unwrap_or_default()),
                Ok(_) => {}
                Err(error) => progress.note_failure(Failure::of_call(node, &error)),
            }
            std::future::ready(None)
        })))
    }

    async fn execute_task(
        &mut self,
        _: HeaderMap,
        request: ExecuteTaskRequest,
        metrics: ExecutionPlanMetricsSet,
        context: &Arc<TaskContext>,
    ) -> Result<Vec<BoxStream<'static, Result<RecordBatch>>>> {
        let (work, node) = (self.work()?, self.node);
        if node == work.node.own.id {
            let of_query = self.coordinator.clone().filter(|progress| progress.last_stage == request.task_key.stage_id);
            let end = || {
                let progress = of_query.clone();
                stream::poll_fn(move |_| {
                    progress.iter().for_each(|progress| progress.is_complete.store(true, Ordering::Release));
                    Poll::Ready(None)
                })
            };
            return Ok(work.worker.execute_task(request).await?.0.into_iter().map(|rows| rows.chain(end()).boxed()).collect());
        }
        let failed = move |error: DataFusionError| DataFusionError::from(Failure::of_call(node, &error));
        let (mut client, headers) = self.remote(&work, request.task_key).map_err(failed)?;
        let ExecuteTaskRequest { task_key, target_partition_start: start, target_partition_end: end, producer_head } = request;
        // The coordinator's operators, such as a merge, may wait for one partition while another fills the buffer of a shared call.
        let reads_all = matches!(producer_head, ProducerHead::BroadcastExec { .. })
            || DistributedTaskContext::from_ctx(context).task_count > 1
            || work.coalesced.contains(&task_key.stage_id);
        let (step, mut partitions) = (if reads_all { (end - start).max(1) } else { 1 }, vec![]);
        for first in (start..end).step_by(step) {
            let producer_head = producer_head.clone();
            let call = ExecuteTaskRequest { task_key, target_partition_start: first, target_partition_end: first + step, producer_head };
            let rows = client.execute_task(headers.clone(), call, metrics.clone(), context).await.map_err(failed)?;
            partitions.extend(rows.into_iter().map(|rows| rows.map_err(failed).boxed()));
        }
        Ok(partitions)
    }

    async fn get_worker_info(&mut self, _: GetWorkerInfoRequest) -> Result<GetWorkerInfoResponse> {
        not_impl_err!("the list of nodes has their versions")
    }
}
