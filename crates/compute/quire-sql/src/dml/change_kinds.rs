//! What a bound INSERT, UPDATE, DELETE or MERGE does: its operations, and the columns that it sets.

use quire_binder::tree::{Action, Assignments, Change, MergeAction, MergeClause, Source};

use crate::transaction::row_events::Operation;

/// Returns the SET list of an UPDATE or of ON CONFLICT DO UPDATE.
pub(crate) fn assignments(change: &Change) -> Option<&Assignments> {
    match &change.action {
        Action::Update(set) => Some(set),
        Action::Insert(_, Some(conflict)) => conflict.update.as_ref().map(|update| &update.set),
        _ => None,
    }
}

/// Returns the operations of an INSERT and its ON CONFLICT, in the order in which statement triggers fire, and the positions of the
/// assigned columns.
pub(crate) fn conflict_operations(change: &Change) -> (&'static [Operation], &[usize]) {
    match assignments(change) {
        None => (&[Operation::Insert], &[]),
        Some(set) => (&[Operation::Insert, Operation::Update], &set.columns),
    }
}

/// Returns the operations of MERGE clauses, in the order in which statement triggers fire, and the positions of the columns that any clause
/// assigns.
pub(crate) fn merge_operations(clauses: &[MergeClause]) -> (Vec<Operation>, Vec<usize>) {
    let (mut done, mut set) = (vec![], vec![]);
    for clause in clauses {
        match &clause.action {
            MergeAction::Insert(_) => done.push(Operation::Insert),
            MergeAction::Update(assignments) => {
                done.push(Operation::Update);
                set.extend_from_slice(&assignments.columns);
            }
            MergeAction::Delete => done.push(Operation::Delete),
            MergeAction::Nothing => {}
        }
    }
    ([Operation::Insert, Operation::Update, Operation::Delete].into_iter().filter(|operation| done.contains(operation)).collect(), set)
}

/// Returns the operations that a statement may apply to rows, and the positions of the columns that it assigns.
pub(crate) fn operations_of(change: &Change) -> (Vec<Operation>, Vec<usize>) {
    match &change.action {
        Action::Insert(..) => {
            let (operations, set) = conflict_operations(change);
            (operations.to_vec(), set.to_vec())
        }
        Action::Update(set) => (vec![Operation::Update], set.columns.clone()),
        Action::Delete => (vec![Operation::Delete], vec![]),
        Action::Merge(clauses) => merge_operations(clauses),
    }
}

/// Whether a DML statement looks for rows in partitions or children of its target table.
pub(crate) fn has_parts(change: &Change) -> bool {
    matches!(&change.target.source, Source::Table(table) if !table.only && !table.def.has_only_own_rows())
}
