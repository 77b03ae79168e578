//! `quire admin members`: shows and changes the members of the storage group.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use comfy_table::{Table, presets};
use quire_client::{CatchingUp, ClientError, MembershipChange, NodeStatus, StorageClient};
use quire_kit::{clock, say};
use quire_link::Trust;
use quire_types::NodeId;
use serde::Serialize;

use crate::cli::{ChangeMembers, Format, Members, StorageNodes};

/// The interval at which the progress of a membership change of the storage nodes is polled.
const ASK_INTERVAL: Duration = Duration::from_millis(200);
/// The interval between two progress messages about new storage nodes.
const SAY_INTERVAL: Duration = Duration::from_secs(2);
/// The longest wait for a new leader after a change of members. An election takes less.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// The time after which a change of members fails if a new storage node does not answer.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// A storage node as `quire admin members` shows it.
#[derive(Debug, Serialize)]
struct Member {
    node_id: NodeId,
    address: String,
    /// The node's role: "leader", "voter", "learner", or "unknown" while the group has no leader.
    role: &'static str,
    /// The number of log entries that this node lacks. Only the leader reports it.
    behind: Option<u64>,
    reachable: bool,
    /// The reason why the node is not reachable.
    error: Option<String>,
}

pub(crate) async fn run(args: Members) -> anyhow::Result<ExitCode> {
    let (wish, storage) = match args.change {
        None => return show(&args.shown.storage, args.shown.format).await,
        Some(ChangeMembers::Add { nodes, reader, storage }) => (MembershipChange { add: nodes, readers: reader, remove: vec![] }, storage),
        Some(ChangeMembers::Remove { nodes, storage }) => (MembershipChange { remove: nodes, ..MembershipChange::default() }, storage),
        Some(ChangeMembers::Replace { old, new, storage }) => {
            (MembershipChange { add: vec![new], readers: false, remove: vec![old] }, storage)
        }
    };
    let client = StorageClient::trusting(storage.storage.clone(), storage.node.open()?);
    change(&client, &wish).await?;
    wait_for_leader(&client).await;
    // The change has succeeded, even if the nodes in --storage no longer answer.
    if let Err(error) = show(&storage, Format::Table).await {
        quire_kit::note!("quire: {error:#}");
    }
    Ok(ExitCode::SUCCESS)
}

/// Waits a few seconds at most until a member of the group is its leader. A leader that was removed hands over only after it has answered.
async fn wait_for_leader(client: &StorageClient) {
    let end = clock::now() + ELECTION_TIMEOUT;
    let leads =
        |status: &NodeStatus| status.leader == Some(status.node_id) && status.members.iter().any(|member| member.node_id == status.node_id);
    while clock::now() < end {
        let answers = client.status().await;
        if answers.iter().filter_map(|(_, answer)| answer.as_ref().ok()).any(leads) {
            return;
        }
        clock::sleep(ASK_INTERVAL).await;
    }
}

/// Requests a change of the storage group's members, and polls and prints its progress until it is complete.
pub(crate) async fn change(client: &StorageClient, wish: &MembershipChange) -> anyhow::Result<()> {
    let mut said = None;
    let mut answered = clock::now();
    loop {
        let waits_for = match client.change_members(wish).await {
            Err(error @ ClientError::Unavailable { .. }) => {
                return Err(error).context("the members may not be as wished for; asked again, it goes on from where it is");
            }
            answer => answer?,
        };
        if waits_for.is_empty() {
            return Ok(());
        }
        let now = clock::now();
        match waits_for.iter().find(|node| !node.is_up) {
            None => answered = now,
            Some(CatchingUp { node, .. }) if now - answered > SILENCE_MAX => {
                bail!("node {node} does not answer. It belongs to the group and does not vote: start it and ask again, or remove it")
            }
            Some(_) => {}
        }
        if said.is_none_or(|said| now - said > SAY_INTERVAL) {
            waits_for.iter().for_each(say_progress);
            said = Some(now);
        }
        clock::sleep(ASK_INTERVAL).await;
    }
}

fn say_progress(new: &CatchingUp) {
    match (new.is_up, new.behind) {
        (false, _) => quire_kit::note!("node {} does not answer yet", new.node),
        (true, None) => quire_kit::note!("node {} is sent the state of the log", new.node),
        (true, Some(entries)) => quire_kit::note!("node {} lacks {entries} entries of the log", new.node),
    }
}

/// Prints the members of the storage group. The exit code is a failure if the group has no leader.
async fn show(storage: &StorageNodes, format: Format) -> anyhow::Result<ExitCode> {
    let trust = storage.node.open()?;
    let answers = StorageClient::trusting(storage.storage.clone(), trust.clone()).status().await;
    let statuses: Vec<&NodeStatus> = answers.iter().filter_map(|(_, answer)| answer.as_ref().ok()).collect();
    let leader = statuses.iter().filter(|status| status.leader == Some(status.node_id)).max_by_key(|status| status.term);
    let Some(knows) = leader.or_else(|| statuses.iter().max_by_key(|status| (status.term, status.applied_index))) else {
        let errors: Vec<String> = answers.iter().filter_map(|(_, answer)| answer.as_ref().err()).map(ToString::to_string).collect();
        bail!("no storage node answers (--storage): {}", errors.join("; "));
    };
    let members = members(knows, &statuses, trust).await;
    match format {
        Format::Json => {
            let shown = serde_json::json!({ "members": members, "is_changing": knows.is_changing });
            say!("{}", serde_json::to_string_pretty(&shown)?);
        }
        Format::Table => print(&members, knows.is_changing),
    }
    Ok(if leader.is_some() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Lists the members in one node's status. Members that have not answered yet are asked at their own address whether they are reachable.
async fn members(knows: &NodeStatus, answered: &[&NodeStatus], trust: Option<Arc<Trust>>) -> Vec<Member> {
    let has_answered = |node: NodeId| answered.iter().any(|status| status.node_id == node);
    let others = knows.members.iter().filter(|member| !has_answered(member.node_id)).map(|member| member.address.clone());
    let others: BTreeMap<_, _> = StorageClient::trusting(others.collect(), trust).status().await.into_iter().collect();
    let member = |member: &quire_client::MemberStatus| {
        let error = match others.get(&member.address) {
            Some(Err(error)) => Some(error.to_string()),
            Some(Ok(status)) if status.node_id != member.node_id => Some(format!("node {} answers there", status.node_id)),
            Some(Ok(_)) | None => None,
        };
        Member {
            node_id: member.node_id,
            address: member.address.clone(),
            role: match member.role.as_str() {
                "leader" => "leader",
                "follower" | "candidate" => "voter",
                "learner" => "learner",
                _ => "unknown",
            },
            behind: member.matched_index.map(|matched| knows.last_log_index.saturating_sub(matched)),
            reachable: error.is_none(),
            error,
        }
    };
    knows.members.iter().map(member).collect()
}

fn print(members: &[Member], is_changing: bool) {
    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN).set_header(["node", "address", "role", "entries behind", "reachable"]);
    for member in members {
        table.add_row([
            member.node_id.to_string(),
            member.address.clone(),
            member.role.to_string(),
            member.behind.map(|entries| entries.to_string()).unwrap_or_default(),
            if member.reachable { "yes" } else { "no" }.to_string(),
        ]);
    }
    say!("{table}");
    if is_changing {
        say!("the voters are being changed");
    }
    let voters = members.iter().filter(|member| ["leader", "voter"].contains(&member.role)).count();
    if voters > 0 && voters.is_multiple_of(2) {
        say!("{voters} nodes vote: with one more, the group would work without {} of them, and now without {}", voters / 2, voters / 2 - 1);
    }
    for error in members.iter().filter_map(|member| member.error.as_ref()) {
        say!("{error}");
    }
}
