//! The network between simulated processes: calls take time, wait for each other on slow links, and get lost.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::net::SocketAddr;
use std::panic::resume_unwind;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::channel::{mpsc, oneshot};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use http::{HeaderMap, Request, Response};
use http_body_util::{BodyExt, BodyStream, Full, StreamBody};
use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_kit::simulation::Process;
use quire_kit::{Shutdown, random, task};
use quire_storage::simulation::{Connector, PeerChannel, Port};
use quire_types::page_checksum;
use tonic::body::Body;
use tonic::service::Routes;
use tonic::{Status, TimeoutExpired};
use tower::Service;

use super::cures::Cure;

/// The maximum latency of a message on the simulated network, except for the few messages that are made slow.
const USUAL: Duration = Duration::from_micros(800);
/// In the simulated network, one message in this many takes up to a hundred times the usual latency.
const SLOW: u64 = 300;
/// The silence after which a connection counts as dead.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// The interval for polling whether a cut link of the simulated network has been restored.
const LOOK: Duration = Duration::from_millis(20);
/// The size from which a message queues behind earlier large messages on a simulated network link. Smaller messages do not queue.
const BULK_BYTES: usize = 64 << 10;

/// The longest time for which a job stalls on its way, which is well beyond the leader's deadline.
const STALL_MAX: Duration = Duration::from_secs(50);

/// The calls that stay open, whose messages travel one by one.
const STREAMS: [&str; 8] = ["Appends", "Snapshots", "Commits", "Attach", "Hold", "Listen", "Follow", "WatchLeadership"];

/// The address of a node or client.
pub(super) type Name = u8;

/// A directed link: sender and receiver.
type Way = (Name, Name);

/// The simulated network. Clones share it.
#[derive(Clone)]
pub(super) struct Network(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// Every node that has ever existed in the simulated network.
    nodes: BTreeSet<Name>,
    ports: BTreeMap<Name, Open>,
    cut: BTreeSet<Way>,
    /// The processes whose calls are refused at once.
    refused: BTreeSet<Name>,
    /// For each process, the signal that resets its open streams.
    resets: BTreeMap<Name, Shutdown>,
    /// The bandwidth of each link.
    bytes_per_second: u64,
    /// The added latency of each message between simulated nodes. See [`Network::delay`].
    delay: Duration,
    without: Option<Cure>,
    /// The time at which each link's large messages in flight will have arrived.
    busy: BTreeMap<Way, Instant>,
    /// Whether calls of jobs stall, arrive twice or get an earlier job's answer.
    has_faulty_jobs: bool,
    /// The last answer of a page server that has run a job.
    last_report: Option<(http::response::Parts, Message)>,
    /// The events of the simulation so far, by which two runs are compared.
    trace: Vec<String>,
}

/// An open port of a simulated process.
#[derive(Clone)]
struct Open {
    process: Process,
    routes: Routes,
    /// A reference count of the calls in progress on this simulated port. Each call holds a clone.
    calls: Arc<()>,
}

pub(super) fn address(of: Name) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, of], 5434))
}

impl Network {
    /// Creates an intact network with the given link bandwidth, optionally with one safeguard disabled.
    pub(super) fn new(bytes_per_second: u64, without: Option<Cure>) -> Network {
        Network(Arc::new(Mutex::new(State { bytes_per_second, without, ..State::default() })))
    }

    pub(super) fn is_without(&self, cure: Cure) -> bool {
        self.0.lock().without == Some(cure)
    }

    /// Makes each message between nodes take from `by` to ten times as long.
    pub(super) fn delay(&self, by: Duration) {
        self.0.lock().delay = by;
    }

    /// Makes some jobs stall, run twice, or be answered with the report of an earlier job.
    pub(super) fn trouble_jobs(&self, has_faulty_jobs: bool) {
        self.0.lock().has_faulty_jobs = has_faulty_jobs;
    }

    /// Cuts the link from one node to another.
    pub(super) fn cut(&self, from: Name, to: Name) {
        self.0.lock().cut.insert((from, to));
    }

    pub(super) fn mend(&self) {
        let mut state = self.0.lock();
        state.cut.clear();
        state.refused.clear();
    }

    /// Resets a process's open streams and refuses its calls, as a firewall or a proxy does.
    pub(super) fn refuse(&self, from: Name) {
        let mut state = self.0.lock();
        state.refused.insert(from);
        state.resets.remove(&from).into_iter().for_each(|reset| reset.trigger());
    }

    /// Records an event, so that two runs can be compared.
    pub(super) fn note(&self, what: std::fmt::Arguments<'_>) {
        let event = format!("{} {what}", clock::wall().as_micros());
        tracing::debug!("{event}");
        self.0.lock().trace.push(event);
    }

    pub(super) fn trace(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().trace)
    }

    /// Returns every storage node that has ever been started.
    pub(super) fn nodes(&self) -> Vec<Name> {
        self.0.lock().nodes.iter().copied().collect()
    }

    /// Cuts the links between a process and each of `others`, in both directions.
    pub(super) fn isolate(&self, name: Name, others: &[Name]) {
        for other in others {
            self.cut(name, *other);
            self.cut(*other, name);
        }
    }

    /// Opens the port of a process.
    pub(super) fn port(&self, of: Name, process: Process) -> Port {
        self.0.lock().nodes.insert(of);
        let network = self.clone();
        let serve = move |routes: Routes, leaving: BoxFuture<'static, ()>| {
            async move {
                let calls = Arc::new(());
                network.0.lock().ports.insert(of, Open { process, routes: routes.prepare(), calls: calls.clone() });
                leaving.await;
                network.close(of);
                while Arc::strong_count(&calls) > 1 {
                    clock::sleep(LOOK).await;
                }
                Ok(())
            }
            .boxed()
        };
        Port { address: address(of), serve: Box::new(serve) }
    }

    /// Closes the port of a process that has ended.
    pub(super) fn close(&self, of: Name) {
        let closed = self.0.lock().ports.remove(&of);
        drop(closed);
    }

    /// Returns the connector by which a process reaches the others.
    pub(super) fn connector(&self, from: Name) -> Connector {
        let network = self.clone();
        Connector::by(move |address| network.dial(from, address))
    }

    /// Returns a channel from a process to an address; `None` if the address is invalid.
    pub(super) fn dial(&self, from: Name, address: &str) -> Option<PeerChannel> {
        let (network, SocketAddr::V4(address)) = (self.clone(), address.parse().ok()?) else { return None };
        let to = address.ip().octets()[3];
        Some(PeerChannel::new(tower::service_fn(move |request| network.clone().call((from, to), request))))
    }

    async fn call(self, way: Way, request: Request<Body>) -> Result<Response<Body>, Status> {
        if self.0.lock().refused.contains(&way.0) {
            return Err(Status::unavailable("connection refused"));
        }
        let without = self.0.lock().without;
        let most = without.map_or(Ok(None), |cure| cure.without(name_of(&request)))?;
        if STREAMS.contains(&name_of(&request)) {
            return self.carry_stream(way, request).await;
        }
        if name_of(&request) == "Run" && self.0.lock().has_faulty_jobs {
            return Box::pin(self.carry_job(way, request)).await;
        }
        match time_limit(request.headers()).into_iter().chain(most).min() {
            Some(limit) => {
                clock::timeout(limit, self.carry(way, request)).await.unwrap_or_else(|_| Err(Status::from_error(TimeoutExpired(()).into())))
            }
            None => self.carry(way, request).await,
        }
    }

    async fn carry(&self, (from, to): Way, request: Request<Body>) -> Result<Response<Body>, Status> {
        let call = name_of(&request).to_string();
        let (head, body) = request.into_parts();
        let message = Message::of(body).await?;
        self.travel((from, to), &message).await?;
        self.note(format_args!("{from}>{to} {call} {message}"));
        let port = self.0.lock().ports.get(&to).cloned();
        let Open { process, mut routes, calls } = port.ok_or_else(|| Status::unavailable("connection refused"))?;
        let answer = process.spawn(async move {
            let _under_way = calls;
            let answer = routes.call(Request::from_parts(head, message.into_body())).await;
            let (head, body) = answer.unwrap_or_else(|never| match never {}).into_parts();
            Ok::<_, Status>((head, Message::of(body).await?))
        });
        let answer = Asked { answer, gives_up: random::below(2) == 0 };
        let (head, message) = answer.await?;
        self.travel((to, from), &message).await?;
        self.note(format_args!("{from}<{to} {call} {message}"));
        Ok(Response::from_parts(head, message.into_body()))
    }

    /// Carries a job to a page server, which may stall, run the job twice, or report an earlier job's result once more.
    async fn carry_job(&self, way: Way, request: Request<Body>) -> Result<Response<Body>, Status> {
        let (head, body) = request.into_parts();
        let (job, fault) = (Message::of(body).await?, random::below(8));
        self.note(format_args!("job fault {fault}"));
        let earlier = self.0.lock().last_report.clone();
        if let (0, Some((head, report))) = (fault, earlier) {
            return Ok(Response::from_parts(head, report.into_body()));
        }
        if fault == 1 {
            self.carry(way, Request::from_parts(head.clone(), job.clone().into_body())).await?;
        }
        let (head, body) = self.carry(way, Request::from_parts(head, job.into_body())).await?.into_parts();
        let report = Message::of(body).await?;
        self.0.lock().last_report = Some((head.clone(), report.clone()));
        if fault == 2 {
            clock::sleep(Duration::from_millis(random::below(STALL_MAX.as_millis() as u64))).await;
        }
        Ok(Response::from_parts(head, report.into_body()))
    }

    /// Carries a streaming gRPC call over the simulated network.
    async fn carry_stream(&self, (from, to): Way, request: Request<Body>) -> Result<Response<Body>, Status> {
        let headers = Message { bytes: Bytes::new(), trailers: None };
        self.travel((from, to), &headers).await?;
        let port = self.0.lock().ports.get(&to).cloned();
        let Open { process, mut routes, calls } = port.ok_or_else(|| Status::unavailable("connection refused"))?;
        // The first message has travelled with the headers.
        let request = request.map(|body| self.relayed((from, to), body, true));
        let ((answered, head), (sent, frames)) = (oneshot::channel(), mpsc::unbounded());
        let (network, (is_read, is_dropped)) = (self.clone(), oneshot::channel::<()>());
        let refusal = self.0.lock().resets.entry(from).or_default().clone();
        process.spawn(async move {
            let _under_way = calls;
            let served = async {
                let (head, body) = routes.call(request).await.unwrap_or_else(|never| match never {}).into_parts();
                if answered.send(head).is_ok() {
                    let _caller_is_gone = BodyStream::new(body).map(Ok).forward(sent).await;
                }
            };
            // The server learns that the caller has dropped the call when the reset arrives, or the connection counts as dead.
            let reset = async {
                let _dropped = is_dropped.await;
                let _either = network.travel((from, to), &headers).await;
            };
            tokio::select! {
                biased;
                () = served => {}
                () = reset => {}
                () = refusal.triggered() => {}
            }
        });
        let reset = || Status::unavailable("connection reset");
        let head = head.await.map_err(|_| reset())?;
        // A caller reads no further than the trailers, so only the call of a killed process ends with this error.
        let body = Body::new(StreamBody::new(frames.chain(stream::once(async move {
            drop(is_read);
            Err(reset())
        }))));
        Ok(Response::from_parts(head, self.relayed((to, from), body, false)))
    }

    /// Returns a body that yields each message after its simulated transit.
    fn relayed(&self, (from, to): Way, body: Body, mut has_arrived: bool) -> Body {
        let network = self.clone();
        Body::new(StreamBody::new(BodyStream::new(body).and_then(move |frame| {
            let (network, has_arrived) = (network.clone(), std::mem::take(&mut has_arrived));
            async move {
                let message = Message { bytes: frame.data_ref().cloned().unwrap_or_default(), trailers: None };
                if !has_arrived {
                    network.travel((from, to), &message).await?;
                }
                network.note(format_args!("{from}>{to} stream {message}"));
                Ok(frame)
            }
        })))
    }

    /// Waits for a message's simulated transit over a link. Fails if the message is lost.
    async fn travel(&self, way: Way, message: &Message) -> Result<(), Status> {
        let usual = USUAL.as_micros() as u64;
        let latency = random::below(if random::below(SLOW) == 0 { 100 * usual } else { usual });
        let on_the_line = self.occupy(way, message.bytes.len());
        clock::sleep(Duration::from_micros(latency) + self.delayed(way) + on_the_line).await;
        let began = clock::now();
        while self.0.lock().cut.contains(&way) {
            if clock::since(began) > SILENCE_MAX {
                return Err(Status::unavailable("the connection fell silent"));
            }
            clock::sleep(LOOK).await;
        }
        Ok(())
    }

    fn delayed(&self, (from, to): Way) -> Duration {
        let state = self.0.lock();
        let between_nodes = state.nodes.contains(&from) && state.nodes.contains(&to);
        if state.delay.is_zero() || !between_nodes {
            return Duration::ZERO;
        }
        state.delay + Duration::from_micros(random::below(9 * state.delay.as_micros() as u64))
    }

    /// Reserves a simulated network link for a message of `bytes`, and returns the time until the message has been transmitted. A large
    /// message waits for the large messages before it.
    fn occupy(&self, way: Way, bytes: usize) -> Duration {
        let mut state = self.0.lock();
        let takes = Duration::from_micros(bytes as u64 * 1_000_000 / state.bytes_per_second);
        if bytes < BULK_BYTES {
            return takes;
        }
        let now = clock::now();
        let free = state.busy.get(&way).map_or(now, |busy| now.max(*busy));
        state.busy.insert(way, free + takes);
        free + takes - now
    }
}

/// Returns the name of the called method.
fn name_of(request: &Request<Body>) -> &str {
    request.uri().path().rsplit('/').next().unwrap_or_default()
}

/// Returns the caller's timeout for a call.
fn time_limit(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get("grpc-timeout")?.to_str().unwrap();
    let (number, unit) = text.split_at(text.len() - 1);
    let number: u64 = number.parse().unwrap();
    Some(match unit {
        "H" => Duration::from_secs(3600 * number),
        "M" => Duration::from_secs(60 * number),
        "S" => Duration::from_secs(number),
        "m" => Duration::from_millis(number),
        "u" => Duration::from_micros(number),
        _ => Duration::from_nanos(number),
    })
}

/// A fully buffered gRPC request or response on the simulated network.
#[derive(Clone)]
struct Message {
    bytes: Bytes,
    trailers: Option<HeaderMap>,
}

impl Message {
    async fn of(body: Body) -> Result<Message, Status> {
        let whole = body.collect().await?;
        let trailers = whole.trailers().cloned();
        Ok(Message { bytes: whole.to_bytes(), trailers })
    }

    fn into_body(self) -> Body {
        let body = Full::new(self.bytes);
        match self.trailers {
            Some(trailers) => Body::new(body.with_trailers(ready(Some(Ok(trailers))))),
            None => Body::new(body),
        }
    }
}

impl std::fmt::Display for Message {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {:x}", self.bytes.len(), page_checksum(&self.bytes))
    }
}

/// A pending response from another process.
struct Asked<T> {
    answer: task::JoinHandle<Result<T, Status>>,
    /// Whether dropping this future of a simulated remote call also cancels the call in the process that serves it.
    gives_up: bool,
}

impl<T> Future for Asked<T> {
    type Output = Result<T, Status>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.answer.poll_unpin(context).map(|answer| match answer.map_err(|error| error.try_into_panic()) {
            Ok(answer) => answer,
            Err(Ok(panic)) => resume_unwind(panic),
            Err(Err(_killed)) => Err(Status::unavailable("connection reset")),
        })
    }
}

impl<T> Drop for Asked<T> {
    fn drop(&mut self) {
        if self.gives_up {
            self.answer.abort();
        }
    }
}
