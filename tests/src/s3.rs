//! Runs a third-party S3 server as a separate process (see tests/s3/server.py).

use std::fs::OpenOptions;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use tempfile::TempDir;

use crate::dev::temporary_dir;
use crate::ports::Ports;
use crate::{ClusterBuilder, Link};

/// The timeout for the S3 server to start. It is long because the first start may install the server.
const READY_TIMEOUT: Duration = Duration::from_secs(180);
const POLL: Duration = Duration::from_millis(20);
/// The text that the S3 server prints once its bucket exists.
const READY: &str = "running and ready to use";

/// The bandwidth of the TCP proxy in front of the S3 server. Loopback is faster, which does not matter to these tests.
const LINK_BYTES_PER_SECOND: u64 = 1_000_000_000;

const BUCKET: &str = "quire";
const KEY: &str = "quire";
const SECRET: &str = "quirequire";
/// The access key that can only get and list.
const READER_KEY: &str = "reader";
const READER_SECRET: &str = "readerreader";

/// A running S3 server with one bucket. Killed when dropped.
pub struct S3 {
    port: u16,
    /// The port at which clusters reach the S3 server: its own, or that of a TCP proxy in front of it.
    endpoint: u16,
    child: Option<Child>,
    starts: usize,
    dir: TempDir,
    ports: Ports,
}

impl S3 {
    /// Starts an S3 server and waits until its bucket exists.
    pub async fn start() -> Result<S3> {
        let mut ports = Ports::claim()?;
        let port = ports.take(1)?.port();
        let mut server = S3 { port, endpoint: port, child: None, starts: 0, dir: temporary_dir()?, ports };
        server.restart().await?;
        Ok(server)
    }

    /// Starts the S3 server again with its existing objects.
    pub async fn restart(&mut self) -> Result<()> {
        self.starts += 1;
        let log = self.log();
        let file = OpenOptions::new().create(true).append(true).open(&log)?;
        let script = crate::paths::package().join("s3").join("server.py");
        let mut command = Command::new("python3");
        command.arg(script).args(["--port", &self.port.to_string(), "--bucket", BUCKET]).arg("--dir").arg(self.dir.path().join("objects"));
        command.env("AWS_ACCESS_KEY_ID", KEY).env("AWS_SECRET_ACCESS_KEY", SECRET);
        let credentials = serde_json::json!([{ "accessKey": READER_KEY, "secretKey": READER_SECRET }]);
        let reader = serde_json::json!({ "name": READER_KEY, "credentials": credentials, "actions": ["Read", "List"] });
        let config = self.dir.path().join("identities.json");
        std::fs::write(&config, serde_json::json!({ "identities": [reader] }).to_string())?;
        command.arg("--config").arg(config);
        let child = command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file).spawn().context("cannot start python3")?;
        self.child = Some(child);
        let ready = async {
            loop {
                let said = std::fs::read_to_string(&log).unwrap_or_default();
                if said.contains(READY) {
                    return Ok(());
                }
                if let Some(status) = self.child.as_mut().context("just started")?.try_wait()? {
                    bail!("the S3 server ended: {status}\n{said}");
                }
                tokio::time::sleep(POLL).await;
            }
        };
        tokio::time::timeout(READY_TIMEOUT, ready).await.context("the S3 server is not ready")?
    }

    /// Returns the S3 server's port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Kills the S3 server.
    pub fn kill(&mut self) -> Result<()> {
        if let Some(mut child) = self.child.take() {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }

    /// Puts a TCP proxy for network faults in front of the S3 server. Clusters that are configured afterwards connect through it.
    pub fn link(&mut self) -> Result<Link> {
        let (server, link) = (SocketAddr::from((Ipv4Addr::LOCALHOST, self.port)), self.ports.take(1)?);
        self.endpoint = link.port();
        Link::open(link, server, LINK_BYTES_PER_SECOND)
    }

    /// Configures a cluster to use this S3 server as its object store, under a key prefix.
    pub fn holds(&self, cluster: ClusterBuilder) -> ClusterBuilder {
        self.environment().iter().fold(cluster.object_store(&self.url()), |cluster, (name, value)| cluster.env(name, value))
    }

    /// Returns the `s3://` URL of the bucket and key prefix that clusters use.
    pub fn url(&self) -> String {
        format!("s3://{BUCKET}/tests/prefix")
    }

    /// Returns the environment variables with the S3 server's endpoint and credentials.
    pub fn environment(&self) -> [(&'static str, String); 5] {
        self.environment_with(KEY, SECRET)
    }

    /// Returns the environment variables with the S3 server's endpoint, and credentials that can only get and list.
    pub fn read_only_environment(&self) -> [(&'static str, String); 5] {
        self.environment_with(READER_KEY, READER_SECRET)
    }

    fn environment_with(&self, key: &str, secret: &str) -> [(&'static str, String); 5] {
        [
            ("AWS_ENDPOINT", format!("http://127.0.0.1:{}", self.endpoint)),
            ("AWS_ACCESS_KEY_ID", key.into()),
            ("AWS_SECRET_ACCESS_KEY", secret.into()),
            ("AWS_REGION", "us-east-1".into()),
            ("AWS_ALLOW_HTTP", "true".into()),
        ]
    }

    /// Returns the path of the S3 server's current log. Each start has its own file, so that an earlier start's output is not mistaken for
    /// readiness.
    fn log(&self) -> PathBuf {
        self.dir.path().join(format!("s3-{}.log", self.starts))
    }
}

impl Drop for S3 {
    fn drop(&mut self) {
        if let Err(error) = self.kill() {
            eprintln!("cannot kill the S3 server: {error:#}");
        }
    }
}
