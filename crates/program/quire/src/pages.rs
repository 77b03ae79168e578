//! `quire pages`: runs one page server.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use bytesize::ByteSize;
use clap::Args;
use quire_kit::{Shutdown, telemetry};
use quire_storage::{PageServer, PageServerOptions};

use crate::cli::lake::{LakeFile, OwnPlaces};
use crate::cli::{NodeFiles, short_text, touched};
use crate::{allocator, certs, http, life};

#[derive(Debug, Args)]
pub(crate) struct Pages {
    /// Addresses of the storage nodes
    #[arg(long, env = "QUIRE_STORAGE", value_name = "ADDR", value_delimiter = ',', required = true)]
    storage: Vec<String>,
    /// Object store of the storage nodes
    #[arg(long, env = "QUIRE_OBJECT_STORE", value_name = "URL")]
    object_store: String,
    #[command(flatten)]
    lake_file: LakeFile,
    /// Address to listen on
    #[arg(long, env = "QUIRE_LISTEN", value_name = "ADDR", default_value = "127.0.0.1:7201")]
    listen: SocketAddr,
    /// Address that other nodes dial, if this one listens on another
    #[arg(long, env = "QUIRE_ADVERTISE", value_name = "ADDR", value_parser = short_text)]
    advertise: Option<String>,
    /// Name by which pages are assigned to this server; by default its host and port
    #[arg(long, env = "QUIRE_NODE_NAME", value_name = "NAME", value_parser = short_text)]
    node_name: Option<String>,
    /// HTTP port: /metrics, /healthz, /readyz
    #[arg(long, env = "QUIRE_HTTP", value_name = "ADDR")]
    http: Option<SocketAddr>,
    #[command(flatten)]
    node: NodeFiles,
    /// Serve any client that reaches the port, also from other machines, without certificates
    #[arg(long, env = "QUIRE_INSECURE", conflicts_with = "node_cert")]
    insecure: bool,
    /// Directory of the page cache; by default there is none
    #[arg(long, env = "QUIRE_CACHE_DIR", value_name = "DIR")]
    cache_dir: Option<PathBuf>,
    /// Page cache on this node's disk
    #[arg(long, env = "QUIRE_CACHE_DISK", value_name = "SIZE", default_value = "20GiB")]
    cache_disk: ByteSize,
    /// Memory allocated at start
    #[arg(long, env = "QUIRE_TOUCH_MEMORY", value_name = "SIZE", default_value = "128MiB", value_parser = touched)]
    touch_memory: ByteSize,
    /// Memory for merges, indexes and Iceberg's conversions together
    #[arg(long, env = "QUIRE_JOB_MEMORY", value_name = "SIZE", default_value = "2GiB")]
    job_memory: ByteSize,
    /// Large jobs at once; by default one for each processor
    #[arg(long, env = "QUIRE_JOBS", value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1024))]
    jobs: Option<u32>,
}

/// Runs `quire pages` until SIGINT or SIGTERM.
pub(crate) fn run(args: Pages) -> anyhow::Result<ExitCode> {
    telemetry::init_logging();
    allocator::start_purging(args.job_memory.max(args.touch_memory));
    allocator::touch(args.touch_memory);
    life::runtime("pages")?.block_on(serve(args))
}

async fn serve(args: Pages) -> anyhow::Result<ExitCode> {
    let (metrics, shutdown, trust) = (http::collect_metrics()?, Shutdown::new(), args.node.open()?);
    life::stop_at_signal(&shutdown)?;
    let certificate = trust.clone().map(|trust| certs::expiry::watch(trust, shutdown.clone()));
    let own = OwnPlaces::default()
        .store("--object-store", Some(&args.object_store))
        .directory("--cache-dir", args.cache_dir.as_ref())
        .secret(args.node.node_key.as_ref());
    let options = PageServerOptions {
        name: args.node_name,
        host: quire_client::host_name(),
        listen: args.listen,
        advertise: args.advertise,
        storage: args.storage,
        trust,
        insecure: args.insecure,
        object_store: args.object_store,
        lake: args.lake_file.open(&[], &own)?,
        cache_dir: args.cache_dir,
        cache_disk_bytes: args.cache_disk.as_u64(),
        job_memory_bytes: args.job_memory.as_u64(),
        job_slots: args.jobs.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, |count| count.get() as u32)),
    };
    let server = PageServer::start(options, shutdown.clone()).await?;
    tracing::info!(address = %server.local_addr(), "page server is listening");
    if let Some(address) = args.http {
        let readiness = server.readiness();
        let checks = certificate.into_iter().chain([http::ready(move || std::future::ready(readiness()))]).collect();
        http::serve(address, metrics, checks, None, shutdown).await?;
    }
    server.stopped().await?;
    Ok(ExitCode::SUCCESS)
}
