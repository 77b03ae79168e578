//! Logs and metrics.

use std::io::IsTerminal;

use metrics_exporter_prometheus::{BuildError, PrometheusBuilder, PrometheusHandle};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::fmt::format;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use json_lines::JsonLines;

mod json_lines;

/// The default log filter. It silences libraries that repeat at every heartbeat what Quire logs once, or that log every NOTICE of a server.
/// In a clean stop each part of openraft logs an ERROR about the next one ending; the storage node itself reports an unexpected end of the
/// Raft core.
const DEFAULT_FILTER: &str = "info,openraft=error,openraft::core::heartbeat=off,openraft::raft=off,foyer=error,foyer_memory=error,foyer_storage=error,tokio_postgres=warn,rustls=error";

/// The libraries that never log, whatever the filter says. They print the frames of WebSockets, which hold passwords.
const SILENCED: [&str; 2] = ["tungstenite", "tokio_tungstenite"];

/// Starts logging to standard error: for people on a terminal, as JSON otherwise. `QUIRE_LOG` filters.
///
/// Does nothing when a subscriber is already there.
pub fn init_logging() {
    let filter = EnvFilter::try_from_env("QUIRE_LOG").unwrap_or_else(|_| EnvFilter::new(DEFAULT_FILTER));
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    // The subscriber would report a failed write on standard error itself, with a macro that then panics.
    let builder = builder.log_internal_errors(false);
    // A layer and not a directive, which a more specific one would override. It also sees the targets of records of the crate `log`.
    let silence = filter_fn(|metadata| !SILENCED.iter().any(|library| metadata.target().starts_with(*library)));
    let started = match std::io::stderr().is_terminal() {
        true => builder.finish().with(silence).try_init(),
        false => builder.json().event_format(JsonLines(format().json().flatten_event(true))).finish().with(silence).try_init(),
    };
    if started.is_err() {
        tracing::debug!("logging was already started");
    }
}

/// Installs the process-wide metrics recorder; the handle renders `/metrics`.
pub fn init_metrics() -> Result<PrometheusHandle, BuildError> {
    PrometheusBuilder::new().install_recorder()
}
