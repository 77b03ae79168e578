//! `quire demo`: starts a cluster, loads TPC-H, checks the answers of its 22 queries, writes a report, and removes the data.
//!
//! The cluster and each step are child processes that run the commands a user would type: `quire dev` and `quire tpch`.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};

use anyhow::{Context, bail, ensure};
use quire_kit::{note, random, say};
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};

use crate::cli::Demo;
use server::Server;

mod resources;
mod server;

/// The directory for the demo's data if neither a flag nor `TMPDIR` names one. `/tmp` is memory on many machines.
const TEMP_DIR: &str = "/var/tmp";
const LOAD_FILE: &str = "load.json";
const RUN_FILE: &str = "run.json";
const REPORT_FILE: &str = "report.html";
const LOG_FILE: &str = "server.log";

/// Runs the demo. The exit code is 0 only if no query fails and no answer is wrong; after a signal it is 128 plus the signal's number.
pub(crate) async fn run(args: Demo) -> anyhow::Result<ExitCode> {
    let interrupted = interruption().context("cannot listen for signals")?;
    let program = std::env::current_exe().context("cannot find this program's file")?;
    let out = std::path::absolute(&args.out).context("cannot tell where --out is")?;
    let memory_limit = resources::memory_limit()?;
    let log = prepare_output(&out).with_context(|| format!("cannot write to {}: give another directory with --out", out.display()))?;
    let data_dir = make_data_dir(&args)?;

    let mut server = None;
    let demo = async {
        resources::check_disk(&data_dir, args.scale)?;
        note!("starting three storage nodes and a compute node on {}", data_dir.display());
        let server = server.insert(Server::start(&program, &data_dir, memory_limit, log, out.join(LOG_FILE))?);
        server.wait_until_ready().await?;
        let result = load_and_query(&program, &server.url(), args.scale, &out).await;
        server.check_running()?;
        result.map_err(|error| anyhow::anyhow!("{error:#}; the log of the cluster is {}", out.join(LOG_FILE).display()))
    };
    let result = tokio::select! {
        // Ctrl-C also reaches the child processes. Their failure is then no error.
        biased;
        code = interrupted => Ok(code),
        result = demo => result.map(|()| ExitCode::SUCCESS),
    };

    let has_data = server.is_some();
    if let Some(server) = server {
        server.kill().await;
    }
    if args.keep && has_data {
        say!("data kept; to query it: {} dev --data-dir {}", program.display(), data_dir.display());
    } else if let Err(error) = fs::remove_dir_all(&data_dir) {
        note!("quire: cannot remove {}: {error}", data_dir.display());
    }
    if out.join(REPORT_FILE).exists() {
        say!("report: {}", out.join(REPORT_FILE).display());
    }
    result
}

/// Installs handlers for SIGINT, SIGTERM and SIGHUP. The future completes at the first signal, with the exit code that shells use for it.
fn interruption() -> io::Result<impl Future<Output = ExitCode>> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let mut hangup = signal(SignalKind::hangup())?;
    Ok(async move {
        tokio::select! {
            _ = hangup.recv() => ExitCode::from(129),
            _ = interrupt.recv() => ExitCode::from(130),
            _ = terminate.recv() => ExitCode::from(143),
        }
    })
}

/// Creates the output directory, removes the results of an earlier run, and returns the empty log file of the cluster.
fn prepare_output(out: &Path) -> io::Result<File> {
    fs::create_dir_all(out)?;
    for earlier in [LOAD_FILE, RUN_FILE, REPORT_FILE].map(|name| out.join(name)).iter().filter(|path| path.exists()) {
        fs::remove_file(earlier)?;
    }
    File::create(out.join(LOG_FILE))
}

/// Creates a new directory for the cluster's data, which only this user can read.
fn make_data_dir(args: &Demo) -> anyhow::Result<PathBuf> {
    let from_environment = || std::env::var_os("TMPDIR").filter(|dir| !dir.is_empty()).map(PathBuf::from);
    let parent = args.temp_dir.clone().or_else(from_environment).unwrap_or_else(|| TEMP_DIR.into());
    let data_dir = std::path::absolute(parent.join(format!("quire-demo.{:08x}", random::u64() >> 32)));
    let created = data_dir.and_then(|dir| DirBuilder::new().mode(0o700).create(&dir).map(|()| dir));
    created.with_context(|| format!("cannot write to {}: give another directory with --temp-dir", parent.display()))
}

/// Loads the TPC-H tables and runs the queries for `quire demo`. The report is written also if a query fails or an answer is wrong.
async fn load_and_query(program: &Path, url: &str, scale: f64, out: &Path) -> anyhow::Result<()> {
    let (load, run, scale) = (out.join(LOAD_FILE), out.join(RUN_FILE), scale.to_string());
    let measure = async |step: &str, json: &Path| {
        command(program).args(["tpch", step, "--url", url, "--scale", &scale, "--json"]).arg(json).status().await
    };
    let loaded = measure("load", &load).await.context("cannot start quire tpch load")?;
    ensure!(loaded.success(), "the data was not loaded ({loaded})");
    let queried = measure("run", &run).await.context("cannot start quire tpch run")?;
    if !run.exists() {
        bail!("the queries were not run ({queried})");
    }
    let mut report = command(program);
    report.args(["tpch", "report"]).args([&load, &run]).arg("--out").arg(out.join(REPORT_FILE)).stdout(Stdio::null());
    let reported = report.status().await.context("cannot start quire tpch report")?;
    ensure!(reported.success(), "the report was not written ({reported})");
    ensure!(queried.success(), "a query has failed or its answer is wrong");
    Ok(())
}

/// A command that runs this program as a child process. The child is killed when its handle is dropped.
fn command(program: &Path) -> Command {
    let mut command = Command::new(program);
    // A configuration file is for one command: the child would refuse the settings of `quire demo`.
    command.env_remove("QUIRE_CONFIG").stdin(Stdio::null()).kill_on_drop(true);
    command
}
