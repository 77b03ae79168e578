//! The program's commands that end by themselves: `quire tpch`, `quire admin`, and those that refuse to start.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::process::{Child, Command};

use crate::binary;

/// The timeout for a command that a test runs.
const TIMEOUT: Duration = Duration::from_secs(240);

/// The exit code and output of a finished command.
#[derive(Clone, Debug)]
pub struct Ran {
    /// The exit code; `None` when a signal ended it.
    pub code: Option<i32>,
    /// The command's standard output.
    pub out: String,
    /// The command's standard error.
    pub err: String,
}

impl Ran {
    /// Fails unless the command exited with the code 0.
    pub fn ok(self) -> Result<Ran> {
        ensure!(self.code == Some(0), "ended with {:?}\n{}{}", self.code, self.out, self.err);
        Ok(self)
    }
}

/// Runs `quire` with these arguments to its end.
pub async fn run(arguments: &[&str]) -> Result<Ran> {
    finish(spawn(arguments)?).await
}

/// Starts `quire` with these arguments; [`finish`] waits for its end. It is killed when dropped.
pub fn spawn(arguments: &[&str]) -> Result<Child> {
    command(arguments)?.spawn().with_context(|| format!("cannot start quire {arguments:?}"))
}

/// Builds the command that [`spawn`] starts, for tests that change its directory or environment.
pub fn command(arguments: &[&str]) -> Result<Command> {
    let mut command = Command::new(std::path::absolute(binary::quire()?)?);
    for (name, _) in std::env::vars_os().filter(|(n, _)| n.to_string_lossy().starts_with("QUIRE_")) {
        command.env_remove(name);
    }
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    Ok(command)
}

/// Waits for a command from [`spawn`] to exit, and returns its exit code and output.
pub async fn finish(child: Child) -> Result<Ran> {
    let output = tokio::time::timeout(TIMEOUT, child.wait_with_output()).await.context("quire does not end")??;
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    Ok(Ran { code: output.status.code(), out: text(output.stdout), err: text(output.stderr) })
}

/// The sum of a metric over its series that have all these labels (`cache="compute"`); 0 when there is none.
pub fn metric(metrics: &str, name: &str, labels: &[&str]) -> u64 {
    let lines = metrics.lines().filter(|line| {
        let series = line.strip_prefix(name).filter(|rest| rest.starts_with(['{', ' ']));
        series.is_some_and(|rest| labels.iter().all(|label| rest.contains(label)))
    });
    lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum::<f64>() as u64
}
