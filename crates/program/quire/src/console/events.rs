//! The events of storage, as this node notices them: it asks the storage nodes for their status, and records what has changed.
//!
//! They are only in this node's memory. Every role that can log in reads them, so they have no addresses and no error texts.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quire_client::NodeStatus;
use quire_kit::{clock, task};
use quire_pg::Server;
use serde::Serialize;
use serde_json::{Value, json};

use crate::console::health;

/// The pause between two looks at storage. Each costs a snapshot, and a request to each storage node.
const PAUSE: Duration = Duration::from_secs(5);
/// The most events that are kept, in some 100 KiB. A further one displaces the oldest.
const EVENTS_MAX: usize = 1000;

/// A sentence that is true of one subject at one look.
#[derive(Serialize)]
struct Fact {
    subject: String,
    text: String,
    is_problem: bool,
}

impl Fact {
    fn normal(subject: &str, text: impl Into<String>) -> Fact {
        Fact { subject: subject.into(), text: text.into(), is_problem: false }
    }

    fn problem(subject: &str, text: impl Into<String>) -> Fact {
        Fact { is_problem: true, ..Fact::normal(subject, text) }
    }
}

#[derive(Serialize)]
struct Event {
    /// When the fact was noticed, in milliseconds since 1970.
    at_ms: u64,
    fact: Fact,
}

/// The changes that this node has noticed, oldest first.
#[derive(Default)]
pub(super) struct EventLog {
    /// The time from which no event is missing, in milliseconds since 1970.
    since_ms: u64,
    /// The last text of each subject. It stays while the subject cannot be seen, as the disk of a node that is down.
    known: HashMap<String, String>,
    events: VecDeque<Event>,
}

impl EventLog {
    /// Returns a log that a task fills until the log is dropped.
    pub(super) fn watching(server: Server) -> Arc<Mutex<EventLog>> {
        let log = Arc::new(Mutex::new(EventLog { since_ms: wall_ms(), ..EventLog::default() }));
        let watched = Arc::downgrade(&log);
        task::spawn("console events", async move {
            while let Some(log) = watched.upgrade() {
                let (is_available, answers) = server.probe_storage(health::DEADLINE).await;
                log.lock().record(facts(is_available, &answers), wall_ms());
                clock::sleep(PAUSE).await;
            }
        });
        log
    }

    pub(super) fn describe(&self) -> Value {
        json!({ "since_ms": self.since_ms, "events": self.events })
    }

    /// Adds an event for each fact that differs from the last one of its subject. A subject's first fact counts only if it is a problem.
    fn record(&mut self, facts: Vec<Fact>, at_ms: u64) {
        for fact in facts {
            let last = self.known.insert(fact.subject.clone(), fact.text.clone());
            if last.map_or(fact.is_problem, |last| last != fact.text) {
                self.events.push_back(Event { at_ms, fact });
            }
        }
        let excess = self.events.len().saturating_sub(EVENTS_MAX);
        for forgotten in self.events.drain(..excess) {
            self.since_ms = forgotten.at_ms;
        }
    }
}

fn wall_ms() -> u64 {
    clock::wall().as_millis() as u64
}

/// Lists what is true of storage, given whether it has confirmed a snapshot, and the status of each storage node that has answered.
fn facts(is_available: bool, answers: &[NodeStatus]) -> Vec<Fact> {
    let mut facts = vec![match health::state_of(is_available, answers) {
        health::AVAILABLE => Fact::normal("storage", "Storage is available."),
        health::NO_QUORUM => Fact::problem("storage", "Storage has no quorum."),
        _ => Fact::problem("storage", "No storage leader answers."),
    }];
    for member in health::members(answers) {
        let name = format!("Storage node {}", member.node_id);
        match answers.iter().find(|answer| answer.node_id == member.node_id) {
            Some(status) => facts.extend(facts_of_node(&name, status)),
            None => facts.push(Fact::problem(&name, format!("{name} does not answer."))),
        }
    }
    // Without a quorum, a node that calls itself the leader may have been replaced.
    if is_available && let Some(leader) = health::leader(answers) {
        facts.extend(facts_of_leader(leader));
    }
    facts
}

fn facts_of_node(name: &str, status: &NodeStatus) -> [Fact; 3] {
    let store = format!("{name}: store");
    let disk = format!("{name}: disk");
    [
        Fact::normal(name, format!("{name} is up, with version {}.", status.version)),
        match status.store_outage {
            Some(_) => Fact::problem(&store, format!("{name} does not reach the object store.")),
            None => Fact::normal(&store, format!("{name} reaches the object store.")),
        },
        match status.is_disk_full {
            true => Fact::problem(&disk, format!("{name} has a full disk.")),
            false => Fact::normal(&disk, format!("{name} has room on its disk.")),
        },
    ]
}

fn facts_of_leader(leader: &NodeStatus) -> [Fact; 6] {
    let members: Vec<String> = leader.members.iter().map(|member| member.node_id.to_string()).collect();
    let mut down: Vec<&str> = leader.down_page_servers.iter().map(|server| server.name.as_str()).collect();
    down.sort_unstable();
    [
        Fact::normal("leader", format!("Storage node {} leads, in term {}.", leader.node_id, leader.term)),
        Fact::normal("members", format!("The storage nodes are now {}.", members.join(", "))),
        Fact::normal("level", format!("The feature level is now {}.", leader.level)),
        match leader.tables_failing_to_seal {
            0 => Fact::normal("seals", "No seal fails."),
            _ => Fact::problem("seals", "Seals fail."),
        },
        match down.is_empty() {
            true => Fact::normal("page servers", "No page server is listed as down."),
            false => Fact::problem("page servers", format!("Page servers that are down: {}.", down.join(", "))),
        },
        match &leader.standby {
            Some(standby) if !standby.problem.is_empty() => Fact::problem("role", "The standby does not follow its primary."),
            Some(_) => Fact::normal("role", "The cluster follows its primary, as a standby."),
            None if leader.is_demoted => Fact::normal("role", "The cluster is demoted, and takes no writes."),
            None => Fact::normal("role", "The cluster is the primary."),
        },
    ]
}

#[cfg(test)]
mod tests {
    use super::{EVENTS_MAX, EventLog, Fact, facts};

    fn listed(log: &EventLog) -> Vec<(u64, &str)> {
        log.events.iter().map(|event| (event.at_ms, event.fact.text.as_str())).collect()
    }

    #[test]
    fn only_changes_and_first_problems_are_events() {
        let mut log = EventLog::default();
        log.record(vec![Fact::normal("node", "up"), Fact::problem("disk", "full")], 1);
        log.record(vec![Fact::problem("node", "down")], 2);
        log.record(vec![Fact::problem("node", "down")], 3);
        log.record(vec![Fact::normal("node", "up"), Fact::problem("disk", "full")], 4);
        assert_eq!(listed(&log), [(1, "full"), (2, "down"), (4, "up")]);
    }

    #[test]
    fn a_full_log_says_from_when_it_is_complete() {
        let mut log = EventLog::default();
        for at_ms in 1..=EVENTS_MAX as u64 + 2 {
            log.record(vec![Fact::problem("node", at_ms.to_string())], at_ms);
        }
        assert_eq!(log.events.len(), EVENTS_MAX);
        assert_eq!(log.since_ms, 2);
    }

    #[test]
    fn storage_that_is_silent_has_no_quorum() {
        let mut log = EventLog::default();
        log.record(facts(false, &[]), 1);
        assert_eq!(listed(&log), [(1, "Storage has no quorum.")]);
    }
}
