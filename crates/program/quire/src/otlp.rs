//! Sends the traces of a compute node's statements to a collector, by OTLP over HTTP.

use std::sync::Arc;
use std::time::Duration;

use quire_client::Peer;
use quire_kit::clock::{self, Instant};
use quire_kit::{Backoff, Shutdown, task};
use quire_sql::statement_events::{Sampling, TraceQueue, TracedStatement, span_count};
use reqwest::StatusCode;
use serde_json::Value;

use crate::cli::{LoggedStatements, StatementEvents};
use crate::otlp::collector::{Collector, Failure, Taken};

mod collector;
mod spans;

const PAGE: &str = "docs/operating/traces.md";
/// The most statements in one request.
const BATCH_MAX: usize = 256;
/// How long statements gather after a request that was not full.
const GATHER_TIME: Duration = Duration::from_millis(500);
/// The least time between two warnings about requests that the collector has taken only in part.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// The longest wait between two attempts to send a batch, unless the collector asks for more.
const RETRY_MAX: Duration = Duration::from_secs(10);
/// How long a node that stops keeps sending what is in its queue.
const FLUSH_TIME: Duration = Duration::from_secs(5);

/// The checked settings for a node's statement events. The default logs all statements and sends nothing.
#[derive(Clone, Default)]
pub(crate) struct EventSettings {
    sampling: Sampling,
    collector: Option<Collector>,
}

impl EventSettings {
    pub(crate) fn of(flags: &StatementEvents) -> anyhow::Result<EventSettings> {
        let limits_log = flags.log_statements == LoggedStatements::Sampled;
        let sampling = Sampling { slow: Some(flags.slow_statement), one_in: flags.sample_one_in, limits_log, traces: None };
        Ok(EventSettings { sampling, collector: flags.otlp_endpoint.as_deref().map(Collector::new).transpose()? })
    }

    /// Starts to send a node's traces if there is a collector, and returns the sampling for the node's connections.
    pub(crate) fn start(self, node: &Peer) -> (Sampling, Option<Exporter>) {
        let Some(collector) = self.collector else { return (self.sampling, None) };
        let service = std::env::var("OTEL_SERVICE_NAME").ok().filter(|name| !name.is_empty());
        let resource = Arc::new(spans::resource(service.as_deref().unwrap_or("quire"), &node.name, &node.group));
        let (queue, stop) = (Arc::new(TraceQueue::default()), Shutdown::new());
        let sender = Sender { collector, resource, queue: queue.clone(), stop: stop.clone(), failing: None, warned: None };
        (Sampling { traces: Some(queue), ..self.sampling }, Some(Exporter { stop, task: task::spawn("send traces", sender.run()) }))
    }
}

/// The handle of the task that sends a node's traces.
pub(crate) struct Exporter {
    stop: Shutdown,
    task: task::JoinHandle<bool>,
}

impl Exporter {
    /// Sends what is still in the queue, and ends the task.
    pub(crate) async fn flush(mut self) {
        self.stop.trigger();
        if !matches!(clock::timeout(FLUSH_TIME, &mut self.task).await, Ok(Ok(true))) {
            self.task.abort();
            tracing::warn!("the node stops with traces that the collector has not taken");
        }
    }
}

struct Sender {
    collector: Collector,
    resource: Arc<Value>,
    queue: Arc<TraceQueue>,
    stop: Shutdown,
    /// If the last request has failed, the status of its answer. Only a change of this is logged.
    failing: Option<Option<StatusCode>>,
    /// When a partial success was last logged.
    warned: Option<Instant>,
}

impl Sender {
    /// Sends batches until the node stops. Returns whether the queue was emptied.
    async fn run(mut self) -> bool {
        loop {
            let is_last = self.stop.is_triggered();
            let batch = self.queue.take(BATCH_MAX);
            let is_full = batch.len() == BATCH_MAX;
            if !batch.is_empty() && !self.deliver(batch).await {
                return false;
            }
            match (is_full, is_last) {
                (true, _) => {}
                (false, true) => return true,
                (false, false) => self.pause(GATHER_TIME).await,
            }
        }
    }

    /// Sends a batch until the collector takes or refuses it. Returns false if the node stops and a last attempt has failed.
    async fn deliver(&mut self, batch: Vec<TracedStatement>) -> bool {
        let (count, resource) = (batch.iter().map(|statement| span_count(&statement.times)).sum::<u64>(), self.resource.clone());
        let body = task::blocking(move || spans::request(&resource, &batch)).await;
        let mut backoff = Backoff::new(GATHER_TIME, RETRY_MAX);
        let refused = loop {
            let is_last = self.stop.is_triggered();
            let failure = match Box::pin(self.collector.post(body.clone())).await {
                Ok(taken) => {
                    self.note_success(&taken);
                    break taken.rejected_spans.min(count);
                }
                Err(failure) => failure,
            };
            self.note_failure(&failure);
            if !failure.may_retry() {
                break count;
            }
            if is_last {
                return false;
            }
            // The wait that the collector has asked for also holds when the node stops.
            let delay = backoff.next_delay().saturating_sub(failure.retry_after);
            clock::sleep(failure.retry_after).await;
            self.pause(delay).await;
        };
        metrics::counter!("quire_trace_spans_sent_total").increment(count - refused);
        metrics::counter!("quire_trace_spans_dropped_total", "cause" => "refused").increment(refused);
        true
    }

    fn note_failure(&mut self, failure: &Failure) {
        metrics::counter!("quire_trace_requests_failed_total").increment(1);
        if self.failing.replace(failure.status) != Some(failure.status) {
            tracing::warn!(reason = failure.reason, answer = failure.message, page = PAGE, "the collector does not take traces");
        }
    }

    fn note_success(&mut self, taken: &Taken) {
        metrics::counter!("quire_trace_requests_failed_total").increment(0);
        if self.failing.take().is_some() {
            tracing::info!("the collector takes traces again");
        }
        let is_partial = taken.rejected_spans > 0 || taken.message.is_some();
        if is_partial && self.warned.is_none_or(|warned| clock::since(warned) >= WARNING_INTERVAL) {
            self.warned = Some(clock::now());
            tracing::warn!(
                rejected_spans = taken.rejected_spans,
                answer = taken.message,
                page = PAGE,
                "the collector objects to some spans"
            );
        }
    }

    /// Waits for `time`, or until the node stops.
    async fn pause(&self, time: Duration) {
        let _running = clock::timeout(time, self.stop.triggered()).await;
    }
}
