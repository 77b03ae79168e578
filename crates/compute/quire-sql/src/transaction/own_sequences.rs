//! The per-session state of sequences.

use std::collections::HashMap;

use quire_types::{SequencePosition, TableId};

use crate::transaction::sequence_blocks::Identity;

/// A session's sequence state: the values for `currval` and `lastval`, and the positions of uncommitted sequences.
#[derive(Default)]
pub(crate) struct OwnSequences {
    /// The value that `currval` returns for each sequence.
    pub(super) values: HashMap<Identity, i64>,
    pub(super) last: Option<Identity>,
    /// The positions of the sequences that the transaction has created or altered.
    pub(super) uncommitted: HashMap<TableId, SequencePosition>,
}

/// A saved copy of the values for `currval` and `lastval`, for a session that moves to another node or a statement that runs again.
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

    /// Returns the position of a sequence that the transaction has created or altered and then advanced.
    pub(crate) fn uncommitted(&self, id: TableId) -> Option<SequencePosition> {
        self.uncommitted.get(&id).copied()
    }

    /// Discards a sequence's uncommitted position, because the transaction creates or redefines the sequence.
    pub(crate) fn defined(&mut self, id: TableId) {
        self.uncommitted.remove(&id);
    }

    /// Clears the values for `currval` and `lastval`, for DISCARD SEQUENCES.
    pub(crate) fn discard(&mut self) {
        self.values.clear();
        self.last = None;
    }
}
