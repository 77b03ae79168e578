//! The copy of a session's state that its proxy keeps, and the limit on its size.
//!
//! A node withholds the entries that would pass the limit, and pins the session until they fit. The proxy checks the limit too, because
//! nodes of earlier versions send every entry.

use std::collections::{BTreeMap, HashMap};

use quire_sql::StateEntry;

/// The size limit of the copy of a session's state that its proxy keeps. A session with more state stays pinned to its node. The limit has
/// room for 2,000 prepared statements as an ORM writes them, and a proxy with 1 GiB holds 200 such sessions.
pub(crate) const STATE_BYTES_MAX: usize = 4 << 20;
/// The memory that a map entry takes in addition to its key and value.
const ENTRY_OVERHEAD_BYTES: usize = 128;
/// The value of `quire_sessions.pinned_by` for a session whose state is over the limit.
pub(crate) const LARGE_STATE: &str = "large session state";

/// Returns the bytes that one entry counts towards the size limit of the session state that a proxy keeps. An empty value means that the
/// entry is absent.
fn entry_bytes(key: &str, value: &[u8]) -> usize {
    if value.is_empty() { 0 } else { key.len() + value.len() + ENTRY_OVERHEAD_BYTES }
}

/// A session's state in the proxy, as its node has reported it.
#[derive(Default)]
pub(crate) struct State {
    entries: BTreeMap<String, Vec<u8>>,
    bytes: usize,
    /// The entries that the session's node has handed over for the move in progress.
    pub(crate) pinned: BTreeMap<String, Vec<u8>>,
}

impl State {
    /// Whether these entries together are within the size limit.
    pub(crate) fn can_hold(entries: &[StateEntry]) -> bool {
        entries.iter().map(|(key, value)| entry_bytes(key, value)).sum::<usize>() <= STATE_BYTES_MAX
    }

    pub(crate) fn entries(&self) -> &BTreeMap<String, Vec<u8>> {
        &self.entries
    }

    pub(crate) fn into_entries(self) -> BTreeMap<String, Vec<u8>> {
        self.entries
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Replaces or removes an entry of the session state. Returns false, and leaves the entry absent, if the new value exceeds the size
    /// limit.
    pub(crate) fn set(&mut self, (key, value): StateEntry) -> bool {
        self.bytes -= self.entries.remove(&key).map_or(0, |old| entry_bytes(&key, &old));
        let bytes = self.bytes + entry_bytes(&key, &value);
        let fits = bytes <= STATE_BYTES_MAX;
        if fits && !value.is_empty() {
            self.bytes = bytes;
            self.entries.insert(key, value);
        }
        fits
    }
}

/// A node's record of which entries of the session's [`State`] its proxy has, and which are withheld because of the size limit.
#[derive(Default)]
pub(crate) struct StateAccount {
    /// The size of each state entry that the proxy has, by key.
    sent: HashMap<String, usize>,
    sent_bytes: usize,
    /// The entries of the session's state that were not sent to its proxy, because the proxy's copy would exceed its size limit.
    withheld: HashMap<String, Vec<u8>>,
    withheld_bytes: usize,
}

impl StateAccount {
    /// Starts tracking which state the proxy holds, and its size, for a session that arrived from the proxy with `state`.
    pub(crate) fn new(state: &[StateEntry]) -> StateAccount {
        let sent: HashMap<_, _> = state.iter().map(|(key, value)| (key.clone(), entry_bytes(key, value))).collect();
        StateAccount { sent_bytes: sent.values().sum(), sent, ..StateAccount::default() }
    }

    /// Whether the proxy lacks a part of the session's state, because that part exceeds the size limit.
    pub(crate) fn withholds(&self) -> bool {
        !self.withheld.is_empty()
    }

    /// Turns changes of the session's state into the entries to send to its proxy. A value that would exceed the size limit is withheld and
    /// sent as empty, so that the proxy drops the older value.
    pub(crate) fn entries_to_send(&mut self, mut changes: Vec<StateEntry>) -> Vec<StateEntry> {
        for (key, value) in &mut changes {
            self.sent_bytes -= self.sent.remove(key.as_str()).unwrap_or(0);
            self.withheld_bytes -= self.withheld.remove(key.as_str()).map_or(0, |old| entry_bytes(key, &old));
            match entry_bytes(key, value) {
                0 => {}
                bytes if self.sent_bytes + bytes <= STATE_BYTES_MAX => self.note_sent(key, bytes),
                bytes => {
                    self.withheld_bytes += bytes;
                    self.withheld.insert(key.clone(), std::mem::take(value));
                }
            }
        }
        if self.withholds() && self.sent_bytes + self.withheld_bytes <= STATE_BYTES_MAX {
            self.withheld_bytes = 0;
            for (key, value) in std::mem::take(&mut self.withheld) {
                self.note_sent(&key, entry_bytes(&key, &value));
                changes.push((key, value));
            }
        }
        changes
    }

    fn note_sent(&mut self, key: &str, bytes: usize) {
        self.sent.insert(key.to_string(), bytes);
        self.sent_bytes += bytes;
    }
}
