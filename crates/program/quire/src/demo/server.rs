//! The cluster of the demo: `quire dev` as a child process on free ports.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail};
use bytesize::ByteSize;
use quire_kit::{clock, random};
use tokio::process::Child;

use crate::ports;

/// The ports that the demo chooses from: away from those of `quire dev`, and below those of outgoing connections.
const PORTS: std::ops::Range<u16> = 15_000..20_000;
/// The number of ports that the demo needs: for three storage nodes, the compute node and HTTP.
const PORT_COUNT: u16 = 5;
/// The time that a cluster has to elect a leader, also on a very busy machine.
const READY_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The number of lines from the end of the demo cluster's log that an error message shows.
const LOG_LINES_SHOWN: usize = 10;
/// The signal with which the kernel ends a process when memory runs out.
const SIGKILL: i32 = 9;

/// A `quire dev` process that the demo has started.
pub(super) struct Server {
    child: Child,
    postgres: SocketAddr,
    http: SocketAddr,
    log_path: PathBuf,
}

impl Server {
    /// Starts the cluster without waiting for it. Its output goes to `log`, the open file at `log_path`.
    pub(super) fn start(
        program: &Path,
        data_dir: &Path,
        memory_limit: Option<ByteSize>,
        log: File,
        log_path: PathBuf,
    ) -> anyhow::Result<Server> {
        // Random, so that demos that start at the same moment choose different ports.
        let candidates = PORTS.map(|_| PORTS.start + random::below(u64::from(PORTS.end - PORTS.start - PORT_COUNT)) as u16);
        let first = ports::first_free(candidates, PORT_COUNT, ports::is_free).context("cannot find free ports on 127.0.0.1")?;
        let [postgres, http, storage] = [first, first + 1, first + 2].map(ports::loopback);
        let mut command = super::command(program);
        command.args(["dev", "--storage-nodes", "3", "--compute-nodes", "1", "--data-dir"]).arg(data_dir);
        for (flag, address) in [("--listen", postgres), ("--http", http), ("--storage-listen", storage)] {
            command.arg(flag).arg(address.to_string());
        }
        if let Some(limit) = memory_limit {
            command.arg("--memory-limit").arg(limit.as_u64().to_string());
        }
        // Spill files are then removed with the data.
        command.env("TMPDIR", data_dir);
        // The demo must not write into the object store of a real cluster.
        command.env_remove("QUIRE_OBJECT_STORE");
        // Nor may it take the port of one.
        command.env_remove("QUIRE_SQL_HTTP");
        let child = command.stdout(log.try_clone()?).stderr(log).spawn().context("cannot start quire dev")?;
        Ok(Server { child, postgres, http, log_path })
    }

    /// The Postgres URL of the compute node.
    pub(super) fn url(&self) -> String {
        format!("postgres://quire@{}/quire", self.postgres)
    }

    /// Waits until `/readyz` reports that the cluster serves. Fails if the process ends or takes too long.
    pub(super) async fn wait_until_ready(&mut self) -> anyhow::Result<()> {
        let client = reqwest::Client::builder().tls_built_in_root_certs(false).no_proxy().timeout(READY_TIMEOUT).build()?;
        let (url, deadline) = (format!("http://{}/readyz", self.http), clock::now() + READY_TIMEOUT);
        while !client.get(&url).send().await.is_ok_and(|response| response.status().is_success()) {
            self.check_running()?;
            if clock::now() > deadline {
                bail!("the cluster is not ready after {} s. {}", READY_TIMEOUT.as_secs(), self.log_tail());
            }
            clock::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Fails with the likely cause if the demo's server process has ended.
    pub(super) fn check_running(&mut self) -> anyhow::Result<()> {
        match self.child.try_wait().context("cannot tell whether the cluster runs")? {
            None => Ok(()),
            Some(status) if status.signal() == Some(SIGKILL) => {
                bail!("the cluster was killed, most likely for lack of memory: close other programs, or try a smaller --scale")
            }
            Some(status) => bail!("the cluster has ended ({status}). {}", self.log_tail()),
        }
    }

    /// Kills the demo's server process and waits for its end. Data that is kept stays whole: every commit is durable.
    pub(super) async fn kill(mut self) {
        if self.child.id().is_some()
            && let Err(error) = self.child.kill().await
        {
            quire_kit::note!("quire: cannot stop the cluster: {error}");
        }
    }

    /// The last lines of the cluster's log, for an error message.
    fn log_tail(&self) -> String {
        let log = fs::read_to_string(&self.log_path).unwrap_or_else(|error| format!("(cannot be read: {error})"));
        let lines: Vec<&str> = log.lines().collect();
        format!("The end of {}:\n{}", self.log_path.display(), lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..].join("\n"))
    }
}
