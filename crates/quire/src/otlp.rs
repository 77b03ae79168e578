//! Sends the traces of a compute node's statements to a collector, by OTLP over HTTP.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use percent_encoding::percent_decode_str;
use quire_client::Peer;
use quire_kit::{Backoff, Shutdown, clock, task};
use quire_pg::{Sampling, TraceQueue, TracedStatement, span_count};
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use serde_json::Value;
use url::Url;

use crate::cli::{LoggedStatements, StatementEvents};

mod spans;

const HEADERS_VARIABLE: &str = "OTEL_EXPORTER_OTLP_HEADERS";
const TRACES_PATH: &str = "/v1/traces";
/// The most statements in one request.
const BATCH_MAX: usize = 256;
/// How long statements gather after a request that was not full.
const GATHER_TIME: Duration = Duration::from_millis(500);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest wait between two attempts to send a batch.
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
        let sender = Sender { collector, resource, queue: queue.clone(), stop: stop.clone(), is_failing: false };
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

#[derive(Clone)]
struct Collector {
    url: Url,
    client: reqwest::Client,
}

/// Why a collector has not taken a request.
struct Failure {
    reason: String,
    /// Whether OTLP allows the same request to be sent again.
    may_retry: bool,
}

impl Collector {
    fn new(endpoint: &str) -> anyhow::Result<Collector> {
        let url = traces_url(endpoint).context("--otlp-endpoint must be a URL such as http://collector:4318")?;
        let given = std::env::var_os(HEADERS_VARIABLE).unwrap_or_default();
        let headers = headers(&given.to_string_lossy()).with_context(|| format!("cannot read {HEADERS_VARIABLE}"))?;
        // A redirect would take the headers, which may be secrets, to another host.
        let builder = reqwest::Client::builder().default_headers(headers).redirect(reqwest::redirect::Policy::none());
        let client = builder.tls_built_in_root_certs(url.scheme() == "https").timeout(REQUEST_TIMEOUT).build();
        Ok(Collector { url, client: client.context("cannot set up the client for --otlp-endpoint")? })
    }

    /// Sends a request, and returns the number of its spans that the collector has rejected.
    async fn post(&self, body: String) -> Result<u64, Failure> {
        let unreached = |error: reqwest::Error| Failure { reason: format!("{:#}", anyhow!(error.without_url())), may_retry: true };
        let request = self.client.post(self.url.clone()).header(CONTENT_TYPE, "application/json").body(body);
        let mut response = request.send().await.map_err(unreached)?;
        let status = response.status();
        if !status.is_success() {
            return Err(Failure { reason: format!("it answers {status}"), may_retry: matches!(status.as_u16(), 429 | 502..=504) });
        }
        // The answer is short. Without one in JSON, the status alone says that all spans were taken.
        let answer = response.chunk().await.ok().flatten().unwrap_or_default();
        let answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
        let rejected = &answer["partialSuccess"]["rejectedSpans"];
        Ok(rejected.as_u64().or_else(|| rejected.as_str()?.parse().ok()).unwrap_or(0))
    }
}

/// Returns the URL to which traces are sent: the endpoint, with OTLP's path unless it has that already.
fn traces_url(endpoint: &str) -> anyhow::Result<Url> {
    let mut url = Url::parse(endpoint)?;
    ensure!(matches!(url.scheme(), "http" | "https"), "it begins with neither http:// nor https://");
    let path = format!("{}{TRACES_PATH}", url.path().trim_end_matches('/').trim_end_matches(TRACES_PATH));
    url.set_path(&path);
    Ok(url)
}

/// Parses a list such as `a=1,b=2` with percent-encoded values. An error does not quote the list, which may hold secrets.
fn headers(list: &str) -> anyhow::Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    for (entry, number) in list.split(',').zip(1usize..).filter(|(entry, _)| !entry.trim().is_empty()) {
        let invalid = || format!("its entry {number} is not NAME=VALUE with the name and value of an HTTP header");
        let (name, value) = entry.split_once('=').with_context(invalid)?;
        let mut value = HeaderValue::from_bytes(&percent_decode_str(value.trim()).collect::<Vec<u8>>()).with_context(invalid)?;
        value.set_sensitive(true);
        headers.insert(HeaderName::from_bytes(name.trim().as_bytes()).with_context(invalid)?, value);
    }
    Ok(headers)
}

struct Sender {
    collector: Collector,
    resource: Arc<Value>,
    queue: Arc<TraceQueue>,
    stop: Shutdown,
    /// Whether the last request failed. Only a change of this is logged.
    is_failing: bool,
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
            let answer = Box::pin(self.collector.post(body.clone())).await;
            self.note(answer.as_ref().err());
            match answer {
                Ok(rejected) => break rejected.min(count),
                Err(failure) if !failure.may_retry => break count,
                Err(_) if is_last => return false,
                Err(_) => self.pause(backoff.next_delay()).await,
            }
        };
        metrics::counter!("quire_trace_spans_sent_total").increment(count - refused);
        metrics::counter!("quire_trace_spans_dropped_total", "cause" => "refused").increment(refused);
        true
    }

    fn note(&mut self, failure: Option<&Failure>) {
        metrics::counter!("quire_trace_requests_failed_total").increment(u64::from(failure.is_some()));
        match (failure, std::mem::replace(&mut self.is_failing, failure.is_some())) {
            (Some(Failure { reason, .. }), false) => {
                tracing::warn!(reason, page = "docs/operating/traces.md", "the collector does not take traces");
            }
            (None, true) => tracing::info!("the collector takes traces again"),
            _ => {}
        }
    }

    /// Waits for `time`, or until the node stops.
    async fn pause(&self, time: Duration) {
        let _running = clock::timeout(time, self.stop.triggered()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::{headers, traces_url};

    #[test]
    fn an_endpoint_gets_the_path_once() {
        for endpoint in ["http://c:4318/otlp", "http://c:4318/otlp/", "http://c:4318/otlp/v1/traces"] {
            assert_eq!(traces_url(endpoint).expect("it is a URL").as_str(), "http://c:4318/otlp/v1/traces");
        }
        assert!(traces_url("collector:4318").is_err() && traces_url("").is_err());
    }

    #[test]
    fn headers_are_decoded_and_never_quoted() {
        let read = headers("Authorization=Basic%20a+b==, x-team = 7,").expect("the list is valid");
        assert!(read["authorization"] == "Basic a+b==" && read["x-team"] == "7");
        for list in ["secret", "a=secret%0Ab", "a secret=1"] {
            assert!(!format!("{:#}", headers(list).expect_err("the list is invalid")).contains("secret"));
        }
    }
}
