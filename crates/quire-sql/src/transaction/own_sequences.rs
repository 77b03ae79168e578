//! A session's own state of sequences.

use std::collections::HashMap;

use quire_types::{SequencePosition, TableId};

use crate::transaction::sequence_blocks::Identity;

/// What a session remembers of sequences.
#[derive(Default)]
pub(crate) struct OwnSequences {
    /// What `currval` gives.
    pub(super) values: HashMap<Identity, i64>,
    pub(super) last: Option<Identity>,
    /// Where sequences are that the transaction has made or altered.
    pub(super) uncommitted: HashMap<TableId, SequencePosition>,
}

/// What `currval` and `lastval` give, for a session that moves to another node or a statement that runs again.
#[derive(Clone, Default, PartialEq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub(crate) struct SequencesState {
    values: Vec<(Identity, i64)>,
    last: Option<Identity>,
}

impl OwnSequences {
    pub(crate) fn state(&self) -> SequencesState {
        SequencesState { values: self.values.iter().map(|(sequence, value)| (*sequence, *value)).collect(), last: self.last }
    }

    pub(crate) fn adopt(&mut self, state: &SequencesState) {
        (self.values, self.last) = (state.values.iter().copied().collect(), state.last);
    }

    /// Where the transaction has brought a sequence that it made or altered.
    pub(crate) fn uncommitted(&self, id: TableId) -> Option<SequencePosition> {
        self.uncommitted.get(&id).copied()
    }

    /// The transaction defines the sequence (again).
    pub(crate) fn defined(&mut self, id: TableId) {
        self.uncommitted.remove(&id);
    }

    /// DISCARD SEQUENCES.
    pub(crate) fn discard(&mut self) {
        self.values.clear();
        self.last = None;
    }
}
