//! Nodes that a test starts one by one over one object store, with other flags at each start.

use std::path::PathBuf;

use anyhow::Result;
use tempfile::TempDir;

use crate::cluster::arguments;
use crate::dev::{file_url, temporary_dir};
use crate::ports::Ports;
use crate::{Process, S3};

/// The directory, ports and object store that the nodes of a test share. It has to outlive them.
pub struct Site {
    /// The URL of the object store.
    pub store: String,
    environment: Vec<(String, String)>,
    dir: TempDir,
    ports: Ports,
}

/// A node of a [`Site`]. It is killed when dropped, and an unexpected warning or error in its log fails the test.
pub struct Node {
    /// The node's process, which does not run before [`Node::start`].
    pub process: Process,
    /// The `host:port` at which the node listens.
    pub address: String,
    /// The node's data directory, or a compute node's cache.
    pub dir: PathBuf,
    command: &'static str,
    flags: Vec<(&'static str, String)>,
    /// The length of the log at the last start.
    logged_bytes: usize,
}

impl Site {
    /// Makes a site whose object store is its folder `objects`.
    pub fn on_files() -> Result<Site> {
        let dir = temporary_dir()?;
        Ok(Site { store: file_url(&dir.path().join("objects")), environment: vec![], dir, ports: Ports::claim()? })
    }

    /// Makes a site whose object store is on this S3 server.
    pub fn on_s3(s3: &S3) -> Result<Site> {
        let environment = s3.environment().into_iter().map(|(name, value)| (name.to_string(), value)).collect();
        Ok(Site { store: s3.url(), environment, dir: temporary_dir()?, ports: Ports::claim()? })
    }

    /// Returns the path of this name in the site's directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Returns the `file://` URL of this name in the site's directory.
    pub fn url(&self, name: &str) -> String {
        file_url(&self.path(name))
    }

    /// Prepares a storage node that has only itself in `--peers`.
    pub fn storage(&mut self, node_id: u64) -> Result<Node> {
        let mut node = self.node("storage", &format!("storage-{node_id}"), "--data-dir")?;
        node.flags.push(("--node-id", node_id.to_string()));
        node.flags.push(("--peers", format!("{node_id}={}", node.address)));
        node.flags.push(("--object-store", self.store.clone()));
        Ok(node)
    }

    /// Prepares a `quire serve`.
    pub fn serve(&mut self, name: &str) -> Result<Node> {
        let mut node = self.node("serve", name, "--data-dir")?;
        node.flags.push(("--object-store", self.store.clone()));
        node.flags.push(("--memory-limit", "1GiB".into()));
        Ok(node)
    }

    /// Starts a compute node that knows these storage nodes, and waits until it is ready. It may warn, since they come and go.
    pub async fn start_compute(&mut self, name: &str, storage: &[&Node]) -> Result<Node> {
        let mut node = self.node("compute", name, "--cache-dir")?;
        node.process.allow_log("\"level\":\"WARN\"");
        let addresses: Vec<&str> = storage.iter().map(|node| node.address.as_str()).collect();
        node.run(&["--storage", &addresses.join(","), "--cache-memory", "256MiB", "--memory-limit", "1GiB"]).await?;
        Ok(node)
    }

    fn node(&mut self, command: &'static str, name: &str, dir_flag: &'static str) -> Result<Node> {
        let address = self.ports.take(1)?.to_string();
        let http = self.ports.take(1)?;
        let dir = self.path(name);
        let flags = vec![
            ("--listen", address.clone()),
            ("--http", http.to_string()),
            (dir_flag, dir.display().to_string()),
            ("--cache-disk", "1GiB".into()),
        ];
        let process = Process::new(name, vec![], &self.environment, http, self.dir.path());
        Ok(Node { process, address, dir, command, flags, logged_bytes: 0 })
    }
}

impl Node {
    /// Starts the node without waiting. These flags hold for this start only, and replace the site's flags of the same names.
    pub fn start(&mut self, flags: &[&str]) -> Result<()> {
        let given: Vec<String> = flags.iter().map(|flag| flag.to_string()).collect();
        self.process.set_arguments(arguments(self.command, self.flags.clone(), &given));
        self.logged_bytes = self.process.log().map_or(0, |log| log.len());
        self.process.start()
    }

    /// Starts the node with these flags, and waits until it is ready.
    pub async fn run(&mut self, flags: &[&str]) -> Result<()> {
        self.start(flags)?;
        self.process.ready().await
    }

    /// Waits until the node has logged this text since its last start.
    pub async fn logs(&self, text: &str) -> Result<()> {
        self.process.logs_after(self.logged_bytes, text).await
    }

    /// Returns what the node has logged since its last start.
    pub fn last_log(&self) -> Result<String> {
        Ok(self.process.log()?.split_off(self.logged_bytes))
    }

    /// Kills the node with SIGKILL, and deletes its directory.
    pub fn destroy(&mut self) -> Result<()> {
        self.process.kill9()?;
        Ok(std::fs::remove_dir_all(&self.dir)?)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.process.finish();
    }
}
