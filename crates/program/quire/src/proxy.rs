//! `quire proxy`: a node whose Postgres port relays sessions to compute nodes, and which stops and starts their groups.

use std::process::{ExitCode, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use bytesize::ByteSize;
use futures::FutureExt;
use quire_kit::telemetry;
use quire_pg::{ProxyOptions, Scale, ScalingConfig};

use crate::cli::{ComputeMemory, Proxy};
use crate::compute::{self, Role};
use crate::{allocator, life};

mod kubernetes;

/// The memory limit of the proxy's own SQL engine, which reads only system views.
const MEMORY: ByteSize = ByteSize::mib(256);

/// Runs `quire proxy` until SIGINT or SIGTERM.
pub(crate) fn run(args: Proxy) -> anyhow::Result<ExitCode> {
    telemetry::init_logging();
    allocator::start_purging(MEMORY);
    let role = Role::Proxy(ProxyOptions { wake_timeout: args.wake_timeout, scaling: scaling(&args)? }, args.linger);
    let memory = ComputeMemory {
        cache_memory: None,
        memory_limit: Some(MEMORY),
        spill_limit: MEMORY,
        touch_memory: ByteSize::b(0),
        max_connections: args.max_connections,
        max_large_queries: None,
        usage_history: Duration::ZERO,
    };
    life::ComputeThreads::start()?.run(compute::serve(args.member, role, memory))
}

fn scaling(args: &Proxy) -> anyhow::Result<Option<ScalingConfig>> {
    let sleep_after = Some(args.sleep_after).filter(|after| !after.is_zero());
    ensure!(args.sleep_command.is_none() || args.wake_command.is_some(), "--sleep-command needs --wake-command");
    ensure!(args.groups.is_empty() || args.wake_command.is_some(), "--groups needs --wake-command");
    ensure!(args.deployments.is_empty() || args.wake_command.is_none(), "give either --deployments or --wake-command");
    for (group, _) in &args.max_replicas {
        ensure!(args.deployments.iter().any(|(known, _)| known == group), "--max-replicas names {group}, which --deployments lacks");
    }
    if !args.deployments.is_empty() {
        let (names, max_replicas) = (args.deployments.iter().cloned().collect(), args.max_replicas.iter().cloned().collect());
        let deployments = Arc::new(kubernetes::Deployments::of_pod(names, max_replicas)?);
        let groups = args.deployments.iter().map(|(group, _)| group.clone()).collect();
        let scale = move |group, to| deployments.clone().scale(group, to).map(|done| done.map_err(|error| format!("{error:#}"))).boxed();
        return Ok(Some(ScalingConfig { groups, sleep_after, scale: Arc::new(scale) }));
    }
    let Some(wake) = args.wake_command.clone() else { return Ok(None) };
    let groups = if args.groups.is_empty() { vec![quire_sql::DEFAULT_GROUP.to_string()] } else { args.groups.clone() };
    let (sleep_after, sleep) = (sleep_after.filter(|_| args.sleep_command.is_some()), args.sleep_command.clone().unwrap_or_default());
    let scale = move |group, to| match to {
        Scale::Wake(nodes) => command(wake.clone(), group, nodes).boxed(),
        Scale::Sleep => command(sleep.clone(), group, 0).boxed(),
    };
    Ok(Some(ScalingConfig { groups, sleep_after, scale: Arc::new(scale) }))
}

/// Runs the operator's wake or sleep command in a shell. The shell has its own process group, so that Ctrl-C on the proxy does not stop the
/// nodes that the command starts.
async fn command(command: String, group: String, nodes: usize) -> Result<(), String> {
    let mut shell = tokio::process::Command::new("sh");
    shell.args(["-c", &command]).env("QUIRE_GROUP", group).env("QUIRE_NODES", nodes.to_string()).stdin(Stdio::null()).process_group(0);
    match shell.status().await {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("the command has ended with {status}")),
        Err(error) => Err(format!("the command cannot be started: {error}")),
    }
}
