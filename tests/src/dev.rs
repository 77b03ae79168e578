//! `quire dev` as a process.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use tokio_postgres::{Client, NoTls};

use crate::ports::{self, Ports};
use crate::{Process, workers};

/// A `quire dev` server for one test, with its data in a temporary directory.
pub struct Quire {
    process: Process,
    /// The additional compute processes that `QUIRE_TEST_WORKERS` asks for, with their ports; see [`workers`].
    workers: Option<(Vec<Process>, Ports)>,
    compute: Vec<String>,
    storage: Vec<String>,
    // Dropped last: the process has open files in one and open ports in the other.
    dir: TempDir,
    _ports: Ports,
}

/// The configuration of a `quire dev` server for a test. The defaults are small.
pub struct QuireBuilder {
    archive: Option<PathBuf>,
    storage_nodes: u16,
    spare_storage_nodes: u16,
    compute_nodes: u16,
    flags: Vec<String>,
    environment: Vec<(String, String)>,
    allowed: Vec<String>,
}

impl QuireBuilder {
    /// Sets a `tar.gz` archive that is unpacked into the data directory before the server starts.
    pub fn data(mut self, archive: &Path) -> Self {
        self.archive = Some(archive.to_path_buf());
        self
    }

    /// Sets the number of storage nodes: 1 or 3.
    pub fn storage_nodes(mut self, count: u16) -> Self {
        self.storage_nodes = count;
        self
    }

    /// Reserves ports for additional storage nodes, so that the server can be restarted with more nodes.
    pub fn spare_storage_nodes(mut self, count: u16) -> Self {
        self.spare_storage_nodes = count;
        self
    }

    /// Sets the number of compute nodes. Each listens on its own port.
    pub fn compute_nodes(mut self, count: u16) -> Self {
        self.compute_nodes = count;
        self
    }

    /// Sets `--seal-age`: the time after which committed rows are written as a segment.
    pub fn seal_age(self, age: Duration) -> Self {
        self.flag("--seal-age", format!("{}ms", age.as_millis()))
    }

    /// Sets `--seal-rows`: the number of a table's committed rows at which they are written as a segment.
    pub fn seal_rows(self, rows: u64) -> Self {
        self.flag("--seal-rows", rows.to_string())
    }

    /// Adds a command-line flag for `quire dev`, replacing the test default of the same name.
    pub fn flag(mut self, name: &str, value: impl Into<String>) -> Self {
        self.flags.extend([name.to_string(), value.into()]);
        self
    }

    /// Sets an environment variable for the server process.
    pub fn env(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_string(), value.to_string()));
        self
    }

    /// Allows warnings and errors that contain this text in the server's log, which would otherwise fail the test.
    pub fn allow_log(mut self, text: &str) -> Self {
        self.allowed.push(text.to_string());
        self
    }

    /// Starts `quire dev` and waits until it is ready.
    pub async fn start(mut self) -> Result<Quire> {
        for (name, value) in workers::FLAGS.into_iter().filter(|_| workers::count() > 0) {
            if let Some(at) = self.flags.iter().position(|flag| flag == name) {
                self.flags.drain(at..at + 2);
            }
            self = self.flag(name, value);
        }
        let dir = temporary_dir()?;
        let mut ports = Ports::claim()?;
        let (listen, http, storage) =
            (ports.take(self.compute_nodes)?, ports.take(1)?, ports.take(self.storage_nodes + self.spare_storage_nodes)?);
        let data_dir = dir.path().join("data");
        if let Some(archive) = &self.archive {
            unpack(archive, &data_dir)?;
        }
        let mut arguments: Vec<String> = vec!["dev".into()];
        let ours = [
            ("--data-dir", data_dir.display().to_string()),
            ("--listen", listen.to_string()),
            ("--http", http.to_string()),
            ("--storage-nodes", self.storage_nodes.to_string()),
            ("--compute-nodes", self.compute_nodes.to_string()),
            ("--storage-listen", storage.to_string()),
            ("--cache-memory", "256MiB".into()),
            ("--cache-disk", "1GiB".into()),
            ("--touch-memory", "0".into()),
            ("--memory-limit", "1GiB".into()),
        ];
        // A flag that the test gives replaces ours.
        for (name, value) in ours.into_iter().filter(|(n, _)| !self.flags.iter().any(|f| f == n)) {
            arguments.extend([name.to_string(), value]);
        }
        arguments.extend(self.flags);
        let arguments = arguments.into_iter().map(Into::into).collect();
        let mut process = Process::new("dev", arguments, &self.environment, http, dir.path());
        self.allowed.iter().for_each(|text| process.allow_log(text));
        process.restart().await?;
        let workers = if workers::count() > 0 {
            Some(workers::start(storage, listen, self.compute_nodes, dir.path(), &self.allowed).await?)
        } else {
            None
        };
        let addresses = |first, count| (0..count).map(|i| ports::nth(first, i).to_string()).collect();
        let (compute, storage) = (addresses(listen, self.compute_nodes), addresses(storage, self.storage_nodes));
        Ok(Quire { process, workers, compute, storage, dir, _ports: ports })
    }
}

impl Quire {
    /// Starts `quire dev` with one storage node and one compute node.
    pub async fn dev() -> Result<Quire> {
        Quire::builder().start().await
    }

    /// Returns a configuration of `quire dev` with the test defaults, for tests that need other settings.
    pub fn builder() -> QuireBuilder {
        QuireBuilder {
            archive: None,
            storage_nodes: 1,
            spare_storage_nodes: 0,
            compute_nodes: 1,
            flags: vec![],
            environment: vec![],
            allowed: vec![],
        }
    }

    /// `host:port` of the first compute node.
    pub fn address(&self) -> &str {
        &self.compute[0]
    }

    /// Every compute node's `host:port`.
    pub fn addresses(&self) -> &[String] {
        &self.compute
    }

    /// Every storage node's `host:port`.
    pub fn storage_addresses(&self) -> &[String] {
        &self.storage
    }

    /// Returns the address of the server's HTTP port.
    pub fn http(&self) -> SocketAddr {
        self.process.http()
    }

    /// Returns the server's data directory (`--data-dir`).
    pub fn data_dir(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// Connects to the first compute node.
    pub async fn connect(&self) -> Result<Client> {
        connect(self.address()).await
    }

    /// Connects to the compute node at this zero-based index.
    pub async fn connect_to(&self, node: usize) -> Result<Client> {
        connect(self.compute.get(node).context("there is no such compute node")?).await
    }

    /// Connects to the named database on the compute node at this zero-based index.
    pub async fn connect_in(&self, node: usize, database: &str) -> Result<Client> {
        connect_with(self.compute.get(node).context("there is no such compute node")?, &format!("dbname={database}")).await
    }

    /// Returns the server's process, which gives access to its log and metrics.
    pub fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// Allows warnings and errors that contain this text in the server's log, which would otherwise fail the test.
    pub fn allow_log(&mut self, text: &str) {
        self.process.allow_log(text);
    }

    /// Kills the server with SIGKILL.
    pub fn kill9(&mut self) -> Result<()> {
        self.process.kill9()
    }

    /// Stops the server with SIGTERM. Fails unless it exits with 0 and has no unexpected warning or error in its log.
    pub async fn stop(&mut self) -> Result<()> {
        self.process.stop().await?;
        self.process.check_log()
    }

    /// Starts the stopped server again on the same directories and ports.
    pub async fn restart(&mut self) -> Result<()> {
        self.process.restart().await
    }
}

impl Drop for Quire {
    fn drop(&mut self) {
        self.workers.iter_mut().flat_map(|(workers, _)| workers).for_each(Process::finish);
        self.process.finish();
    }
}

fn unpack(archive: &Path, into: &Path) -> Result<()> {
    std::fs::create_dir(into)?;
    let unpacked = Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(into).status().context("cannot run tar")?;
    ensure!(unpacked.success(), "{} cannot be unpacked: {unpacked}", archive.display());
    Ok(())
}

/// Connects as the superuser to the database `quire`.
pub async fn connect(address: &str) -> Result<Client> {
    connect_with(address, "").await
}

/// Connects with additional connection parameters, such as `user=guest`. A background task drives the connection.
pub async fn connect_with(address: &str, settings: &str) -> Result<Client> {
    let (host, port) = address.rsplit_once(':').context("an address is host:port")?;
    let config = format!("host={host} port={port} user=quire dbname=quire {settings}");
    let (client, connection) = tokio_postgres::connect(&config, NoTls).await.with_context(|| format!("cannot connect to {address}"))?;
    tokio::spawn(async move {
        // Tests that kill the server see it in their own calls.
        if let Err(error) = connection.await {
            eprintln!("a connection ended: {error}");
        }
    });
    Ok(client)
}

/// A `file://` URL of a directory.
pub(crate) fn file_url(dir: &Path) -> String {
    format!("file://{}", dir.display())
}

/// Creates the temporary directory for the data and logs of a test's processes. With `QUIRE_TEST_KEEP=1` it is not deleted.
pub(crate) fn temporary_dir() -> Result<TempDir> {
    let keep = std::env::var_os("QUIRE_TEST_KEEP").is_some();
    let dir = tempfile::Builder::new().prefix("quire-test-").disable_cleanup(keep).tempdir()?;
    if keep {
        eprintln!("kept: {}", dir.path().display());
    }
    Ok(dir)
}
