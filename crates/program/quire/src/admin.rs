//! `quire admin status`: asks each storage node for its state and prints the answers. `demote` and `promote` decide whether the database
//! takes commits.

use std::process::ExitCode;
use std::time::Duration;

use bytesize::ByteSize;
use comfy_table::{Table, presets};
use quire_client::{NodeStatus, PageServerStatus, StandbyStatus, StorageClient};
use quire_types::Lsn;
use serde::Serialize;
use tracing::instrument::WithSubscriber;
use tracing::subscriber::NoSubscriber;

use crate::cli::{Format, Promote, Status, StorageNodes};

const STORE_PAGE: &str = "docs/operating/wrong-store.md";
const OUTAGE_PAGE: &str = "docs/operating/store-down.md";
const DISK_PAGE: &str = "docs/operating/disk-full.md";
const STANDBY_PAGE: &str = "docs/operating/standby.md";

/// One storage node's status, or the error of the request for it.
#[derive(Serialize)]
struct Node {
    address: String,
    /// The node's Raft role: "leader", "follower", "learner", "candidate", "unknown" or "unreachable".
    role: String,
    /// Log entries that the leader has and this node has not applied.
    lag: Option<u64>,
    status: Option<NodeStatus>,
    error: Option<String>,
}

/// Runs `quire admin status`. The exit code is a failure if no node answers or none is the leader.
pub(crate) async fn status(args: Status) -> anyhow::Result<ExitCode> {
    let client = StorageClient::trusting(args.storage.storage, args.storage.node.open()?);
    // A client logs the members and page servers that are new to it, which here are all that the command prints.
    let listed = client.page_servers().with_subscriber(NoSubscriber::default());
    let (answers, page_servers) = futures::future::join(client.status(), listed).await;
    let leader_index =
        answers.iter().filter_map(|(_, a)| a.as_ref().ok()).filter(|s| s.leader == Some(s.node_id)).map(|s| s.last_log_index).max();
    let nodes: Vec<Node> = answers
        .into_iter()
        .map(|(address, answer)| match answer {
            Ok(status) => Node {
                address,
                role: status.members.iter().find(|m| m.node_id == status.node_id).map_or("unknown", |m| m.role.as_str()).to_string(),
                lag: leader_index.map(|last| last.saturating_sub(status.applied_index)),
                status: Some(status),
                error: None,
            },
            Err(error) => Node { address, role: "unreachable".into(), lag: None, status: None, error: Some(error.to_string()) },
        })
        .collect();
    match args.format {
        Format::Json => {
            quire_kit::say!("{}", serde_json::to_string_pretty(&serde_json::json!({ "nodes": nodes, "page_servers": page_servers }))?)
        }
        Format::Table => {
            print(&nodes);
            print_page_servers(&page_servers);
            for alarm in nodes.iter().filter_map(|node| node.status.as_ref()).flat_map(alarms) {
                quire_kit::say!("ALARM: {alarm}");
            }
        }
    }
    Ok(if leader_index.is_some() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs `quire admin demote`.
pub(crate) async fn demote(args: StorageNodes) -> anyhow::Result<ExitCode> {
    let client = StorageClient::trusting(args.storage, args.node.open()?);
    let lsn = client.demote().await?;
    quire_kit::say!("demoted at LSN {lsn}: the archive has every commit");
    Ok(ExitCode::SUCCESS)
}

/// Runs `quire admin promote`.
pub(crate) async fn promote(args: Promote) -> anyhow::Result<ExitCode> {
    let client = StorageClient::trusting(args.storage.storage, args.storage.node.open()?);
    let promotion = client.promote(args.force, args.to_lsn.map(Lsn)).await?;
    if promotion.was_primary {
        quire_kit::say!("the database is already a primary");
    } else {
        quire_kit::say!("promoted at LSN {}", promotion.lsn);
    }
    if !promotion.warning.is_empty() {
        quire_kit::say!("warning: {}", promotion.warning);
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the line that says that the database is a standby or demoted. The leader's answer goes first, since it alone has the lag.
fn read_only_note(nodes: &[Node]) -> Option<String> {
    let leads = |status: &NodeStatus| status.leader == Some(status.node_id);
    let status = nodes.iter().filter_map(|node| node.status.as_ref()).max_by_key(|status| (leads(status), status.applied_index))?;
    if status.is_demoted {
        return Some(format!("demoted: the database takes no commits, see {STANDBY_PAGE}"));
    }
    let StandbyStatus { primary_log, primary_store, primary_lsn, lag_ms, apply_delay_ms, .. } = status.standby.as_ref()?;
    let store = if primary_store.is_empty() { String::new() } else { format!(" in {primary_store}") };
    let lag = match leads(status) {
        true => format!("{:.1} s behind, the primary is at LSN {primary_lsn}", *lag_ms as f64 / 1e3),
        false => "only the leader knows the lag".to_string(),
    };
    let delay = humantime::format_duration(Duration::from_millis(*apply_delay_ms));
    Some(format!("standby of log {primary_log}{store}: {lag}, apply delay {delay}"))
}

/// Returns a message that names the nodes whose older version keeps the log at a lower format level, if there are any.
fn held_back(nodes: &[Node]) -> Option<String> {
    let known = || nodes.iter().filter_map(|node| node.status.as_ref());
    let newest = known().map(|status| status.newest_level).max()?;
    let old: Vec<String> = known().filter(|status| status.newest_level < newest).map(|status| status.node_id.to_string()).collect();
    (!old.is_empty()).then(|| format!("upgrade node {}: until then the log stays below level {newest}", old.join(" and node ")))
}

/// Returns warnings about the object store: a node has another URL than the first node or has not checked its store yet, or the running
/// database was declared gone.
fn store_notes(nodes: &[Node]) -> Vec<String> {
    let known: Vec<&NodeStatus> = nodes.iter().filter_map(|node| node.status.as_ref()).collect();
    let mut notes = vec![];
    for status in &known {
        let (node, url) = (status.node_id, &status.object_store);
        if status.is_store_checked == Some(false) {
            notes.push(format!("node {node} has not found its database in {url} yet, and writes nothing there: see {STORE_PAGE}"));
        } else if *url != known[0].object_store {
            notes.push(format!("node {node} has its objects in {url}"));
        }
    }
    if known.iter().any(|status| status.is_forgotten) {
        notes.push(format!("ALARM: this database was said to be gone for good, and runs: see {STORE_PAGE}"));
    }
    notes
}

/// Returns a line for each fault that a storage node reports. Only the leader's word on seals, replay and page servers counts.
fn alarms(status: &NodeStatus) -> Vec<String> {
    let node = status.node_id;
    let mut alarms = vec![];
    if let Some(outage) = &status.store_outage {
        let seconds = outage.lasted_ms / 1000;
        alarms.push(format!("the object store has not answered node {node} for {seconds} s ({}): see {OUTAGE_PAGE}", outage.reason));
    }
    if status.is_disk_full {
        alarms.push(format!("the disk of node {node} is full: see {DISK_PAGE}"));
    }
    if status.leader == Some(node) {
        if status.tables_failing_to_seal > 0 {
            alarms.push(format!("node {node} cannot seal {} of the tables: its log has the reason", status.tables_failing_to_seal));
        }
        if let Some(standby) = status.standby.as_ref().filter(|standby| !standby.problem.is_empty()) {
            alarms.push(format!("the standby does not follow its primary ({}): see {STANDBY_PAGE}", standby.problem));
        }
        alarms.extend(status.down_page_servers.iter().map(|server| format!("page server {} at {} is down", server.name, server.address)));
    }
    alarms
}

fn print(nodes: &[Node]) {
    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN).set_header([
        "node",
        "address",
        "role",
        "term",
        "applied LSN",
        "lag",
        "tables",
        "segments",
        "to merge",
        "in object store",
        "delta rows",
        "delta",
        "deleted rows",
        "disk free",
    ]);
    for node in nodes {
        let Some(status) = &node.status else {
            table.add_row(["", &node.address, &node.role]);
            continue;
        };
        table.add_row([
            status.node_id.to_string(),
            node.address.clone(),
            node.role.clone(),
            status.term.to_string(),
            status.applied_lsn.to_string(),
            node.lag.map(|l| l.to_string()).unwrap_or_default(),
            status.tables.to_string(),
            status.segments.to_string(),
            status.small_segments.to_string(),
            ByteSize(status.object_bytes).to_string(),
            status.delta_rows.to_string(),
            ByteSize(status.delta_bytes).to_string(),
            status.deleted_rows.to_string(),
            if status.disk_total_bytes > 0 { ByteSize(status.disk_free_bytes).to_string() } else { String::new() },
        ]);
    }
    quire_kit::say!("{table}");
    if let Some(status) = nodes.iter().find_map(|n| n.status.as_ref()) {
        let log = if status.log_id.is_empty() { "not yet named" } else { &status.log_id };
        quire_kit::say!("log {log}, level {}, objects in {}", status.level, status.object_store);
    }
    if let Some(leader) = nodes.iter().filter_map(|node| node.status.as_ref()).find(|status| status.leader == Some(status.node_id)) {
        let behind = leader.archive_lag_ms as f64 / 1e3;
        quire_kit::say!(
            "archived up to LSN {}{}",
            leader.archived_lsn,
            if behind > 0.0 { format!(", {behind:.1} s behind") } else { String::new() }
        );
    }
    for line in read_only_note(nodes).into_iter().chain(store_notes(nodes)) {
        quire_kit::say!("{line}");
    }
    if let Some(held_back) = held_back(nodes) {
        quire_kit::say!("{held_back}");
    }
    for error in nodes.iter().filter_map(|n| n.error.as_ref()) {
        quire_kit::say!("{error}");
    }
}

fn print_page_servers(servers: &[PageServerStatus]) {
    if servers.is_empty() {
        return;
    }
    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN).set_header(["page server", "address", "version", "jobs running", "jobs done"]);
    for server in servers {
        table.add_row([
            &server.name,
            &server.address,
            &server.version,
            &server.running_jobs.to_string(),
            &server.finished_jobs.to_string(),
        ]);
    }
    quire_kit::say!("\n{table}");
}
