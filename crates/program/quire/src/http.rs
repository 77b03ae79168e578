//! The HTTP port: `/metrics`, `/healthz`, `/readyz`, the console and the Iceberg catalog.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Context;
use axum::Router;
use axum::extract::connect_info::Connected;
use axum::extract::{Request, State};
use axum::handler::Handler;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, any_service, get};
use axum::serve::{IncomingStream, Listener};
use metrics_exporter_prometheus::PrometheusHandle;
use quire_kit::{Shutdown, clock, task, telemetry};
use quire_link::Duplex;
use quire_pg::{Access, Browser};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

/// The interval at which metric histograms are compacted, whether or not they are scraped.
const UPKEEP: Duration = Duration::from_secs(5);
/// The time after which `/readyz` counts a readiness check as failed.
const READY_TIMEOUT: Duration = Duration::from_secs(3);

/// The time within which a client of the HTTP port must finish its TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// An asynchronous readiness check of one part of the process. Its error is the reason why that part cannot serve.
pub(crate) type ReadinessCheck = Arc<dyn Fn() -> Pin<Box<dyn Future<Output = Result<(), String>> + Send>> + Send + Sync>;

/// Wraps an asynchronous closure as a [`ReadinessCheck`].
pub(crate) fn ready<F, R>(check: F) -> ReadinessCheck
where
    F: Fn() -> R + Send + Sync + 'static,
    R: Future<Output = Result<(), String>> + Send + 'static,
{
    Arc::new(move || Box::pin(check()))
}

#[derive(Clone)]
struct Port {
    metrics: PrometheusHandle,
    parts: Arc<Vec<ReadinessCheck>>,
}

/// Installs the metrics recorder and starts its upkeep task. Call it once in a process, before any metric is recorded.
pub(crate) fn collect_metrics() -> anyhow::Result<PrometheusHandle> {
    let handle = telemetry::init_metrics().context("cannot collect metrics")?;
    let upkeep = handle.clone();
    task::spawn("metrics upkeep", async move {
        loop {
            clock::sleep(UPKEEP).await;
            upkeep.run_upkeep();
        }
    });
    Ok(handle)
}

/// Opens the HTTP port, and serves metrics, probes and the console in a background task until shutdown.
pub(crate) async fn serve(
    address: SocketAddr,
    metrics: PrometheusHandle,
    parts: Vec<ReadinessCheck>,
    console: Option<Console>,
    shutdown: Shutdown,
) -> anyhow::Result<()> {
    let listener = TcpListener::bind(address).await.with_context(|| format!("cannot listen on {address} (--http)"))?;
    tracing::info!(address = %listener.local_addr()?, "HTTP port is open");
    let port = Port { metrics, parts: Arc::new(parts) };
    let router = Router::new()
        .route("/metrics", get(render))
        .route("/healthz", get(|| async { "ok\n" }))
        .route("/readyz", get(readiness))
        .with_state(port);
    let (routes, access) = console.map(|console| (console.routes, console.access)).unzip();
    let router = router.merge(routes.unwrap_or_default()).into_make_service_with_connect_info::<Client>();
    let listener = Connections::of(listener, access)?;
    task::spawn("http", async move {
        let served = axum::serve(listener, router).with_graceful_shutdown(async move { shutdown.triggered().await });
        if let Err(error) = served.await {
            tracing::warn!(%error, "the HTTP port ended");
        }
    });
    Ok(())
}

/// The routes of the console and of the Iceberg catalog, with the access settings that hold their TLS certificate.
#[derive(Clone)]
pub(crate) struct Console {
    pub(crate) routes: Router,
    pub(crate) access: Arc<Access>,
}

/// The readiness checks and the routes of nodes that start after the HTTP port has opened. A spare may wait for days.
#[derive(Clone, Default)]
pub(crate) struct Pending(Arc<OnceLock<Started>>);

struct Started {
    parts: Vec<ReadinessCheck>,
    routes: MethodRouter,
}

impl Pending {
    /// Returns a readiness check that fails with `reason` until the nodes have started, and then asks them.
    pub(crate) fn readiness(&self, reason: &'static str) -> ReadinessCheck {
        let pending = self.clone();
        ready(move || {
            let parts = pending.0.get().map(|started| started.parts.clone());
            async move {
                let Some(parts) = parts else { return Err(reason.to_string()) };
                for part in parts {
                    part().await?;
                }
                Ok(())
            }
        })
    }

    /// Returns routes that answer 503 until the nodes have started, and then pass requests on to the compute node's console.
    pub(crate) fn console(&self, access: Arc<Access>) -> Console {
        Console { routes: Router::new().fallback(pass_on).with_state(self.clone()), access }
    }

    /// Hands over the readiness checks and the console of the nodes that have started.
    pub(crate) fn fill(&self, parts: Vec<ReadinessCheck>, console: Option<Console>) {
        let routes: Router = console.map(|console| console.routes).unwrap_or_default();
        let is_first = self.0.set(Started { parts, routes: any_service(routes) }).is_ok();
        assert!(is_first, "the nodes of a process start once");
    }
}

async fn pass_on(State(pending): State<Pending>, request: Request) -> Response {
    let Some(routes) = pending.0.get().map(|started| started.routes.clone()) else {
        return (StatusCode::SERVICE_UNAVAILABLE, "the node has not started yet: /readyz says why\n").into_response();
    };
    <MethodRouter as Handler<(), ()>>::call(routes, request, ()).await
}

/// The client of an HTTP connection: its addresses, and whether it uses TLS.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Client(pub(crate) Browser);

impl Connected<IncomingStream<'_, Connections>> for Client {
    fn connect_info(stream: IncomingStream<'_, Connections>) -> Client {
        *stream.remote_addr()
    }
}

/// A listener for the HTTP port. If the node has a certificate, it accepts both TLS and plain connections.
struct Connections {
    address: SocketAddr,
    accepted: mpsc::Receiver<(Box<dyn Duplex>, Client)>,
}

impl Connections {
    fn of(mut listener: TcpListener, access: Option<Arc<Access>>) -> io::Result<Connections> {
        let (address, (ready, accepted)) = (listener.local_addr()?, mpsc::channel(1));
        task::spawn("http port", async move {
            loop {
                let (stream, from) = tokio::select! {
                    accepted = Listener::accept(&mut listener) => accepted,
                    () = ready.closed() => return,
                };
                let (ready, access) = (ready.clone(), access.clone());
                task::spawn("http handshake", async move {
                    match clock::timeout(HANDSHAKE_TIMEOUT, shake_hands(stream, from, access)).await {
                        // The send fails only after the port has closed.
                        Ok(Ok(connection)) => drop(ready.send(connection).await),
                        Ok(Err(error)) => tracing::debug!(%from, %error, "a connection to the HTTP port has failed"),
                        Err(_) => tracing::debug!(%from, "a connection to the HTTP port has not begun in time"),
                    }
                });
            }
        });
        Ok(Connections { address, accepted })
    }
}

async fn shake_hands(stream: TcpStream, from: SocketAddr, access: Option<Arc<Access>>) -> io::Result<(Box<dyn Duplex>, Client)> {
    const TLS_HANDSHAKE: u8 = 0x16;
    let (browser, mut first) = (Browser { from, to: stream.local_addr()?, is_encrypted: false }, [0]);
    match access.and_then(|access| access.https()) {
        Some(https) if stream.peek(&mut first).await? == 1 && first == [TLS_HANDSHAKE] => {
            Ok((Box::new(https.accept(stream).await?), Client(Browser { is_encrypted: true, ..browser })))
        }
        _ => Ok((Box::new(stream), Client(browser))),
    }
}

impl Listener for Connections {
    type Io = Box<dyn Duplex>;
    type Addr = Client;

    async fn accept(&mut self) -> (Self::Io, Client) {
        match self.accepted.recv().await {
            Some(connection) => connection,
            // The process ends.
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> io::Result<Client> {
        Ok(Client(Browser { from: self.address, to: self.address, is_encrypted: false }))
    }
}

async fn render(State(port): State<Port>) -> Response {
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], port.metrics.render()).into_response()
}

async fn readiness(State(port): State<Port>) -> Response {
    for part in port.parts.iter() {
        let answer = clock::timeout(READY_TIMEOUT, part()).await;
        if let Err(reason) = answer.unwrap_or_else(|_| Err("no answer in time".to_string())) {
            return (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")).into_response();
        }
    }
    "ready\n".into_response()
}
