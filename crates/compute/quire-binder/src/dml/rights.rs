//! The privileges that a change needs on its target, and the conditions of the target's policies.

use quire_types::{ColumnId, PolicyCommand, Rights, RightsTarget, RoleId, TableId};

use crate::tree::{Action, Change, CheckKind, Expr, MergeAction, RowCheck, Source};
use crate::{Binder, Columns, Dependency, Privilege, Result, RowVersion};

impl Binder<'_> {
    /// Records the privileges that a data-modifying statement needs on its target. `role` is the role of the view above the target, if
    /// there is one.
    pub(super) fn require_to_change(&mut self, change: &mut Change, role: Option<RoleId>) {
        let table = change.table();
        for (positions, is_new) in change.assigned_columns() {
            let columns: Vec<ColumnId> = positions.iter().map(|position| table.columns[*position].id).collect();
            if !self.options.expands {
                columns.iter().for_each(|column| self.depend(Dependency::Column(table.id, *column)));
            }
            self.require_on_columns(role, table.id, if is_new { Rights::INSERT } else { Rights::UPDATE }, columns);
        }
        if change.action == Action::Delete || merges_with(change, &MergeAction::Delete) {
            self.require(Privilege { role, ..Privilege::whole(RightsTarget::Relation(table.id), Rights::DELETE) });
        }
        if merges_with(change, &MergeAction::Nothing) {
            self.require_on_columns(role, table.id, Rights::SELECT, vec![]);
        }
    }

    /// Records that a role needs a privilege on each listed column of a table, or on any column if the list is empty.
    pub(super) fn require_on_columns(&mut self, role: Option<RoleId>, table: TableId, any_of: Rights, columns: Vec<ColumnId>) {
        let columns = if columns.is_empty() { Columns::Any } else { Columns::Each(columns) };
        self.require(Privilege { role, on: RightsTarget::Relation(table), any_of, columns });
    }

    /// Adds the row security conditions of the target table to a data-modifying statement. If the statement reads the target's columns, it
    /// may neither find nor write a row that SELECT would hide.
    pub(super) fn add_change_policies(&mut self, change: &mut Change, role: Option<RoleId>, is_read: bool) -> Result<()> {
        use PolicyCommand::{Delete, Insert, Select, Update};
        let lists: Vec<bool> = change.assigned_columns().into_iter().map(|(_, is_new)| is_new).collect();
        let (inserts, updates) = (lists.contains(&true), lists.contains(&false));
        let (is_insert, is_merge) = (matches!(change.action, Action::Insert(..)), matches!(change.action, Action::Merge(_)));
        let Source::Table(table) = &mut change.target.source else { return Ok(()) };
        // An INSERT looks at no row of the table's children.
        table.only |= is_insert;
        let relation = table.def.name.clone();
        // Without a kind of check, the conditions choose the rows that the statement finds.
        let wanted = [
            (is_merge, None, Select),
            (matches!(change.action, Action::Update(_)), None, Update),
            (change.action == Action::Delete, None, Delete),
            (inserts, Some(CheckKind::Inserted), Insert),
            (updates, Some(CheckKind::Updated), Update),
            (updates && is_insert, Some(CheckKind::Conflicting), Update),
            (updates && is_merge, Some(CheckKind::MergeUpdate), Update),
            (merges_with(change, &MergeAction::Delete), Some(CheckKind::MergeDelete), Delete),
        ];
        for (_, kind, command) in wanted.into_iter().filter(|(is_wanted, ..)| *is_wanted) {
            let is_new = matches!(kind, Some(CheckKind::Inserted | CheckKind::Updated));
            let mut conditions =
                self.policy_checks(&change.target, command, if is_new { RowVersion::New } else { RowVersion::Existing }, role)?;
            if conditions.is_empty() {
                return Ok(());
            }
            if is_read && (is_new || !is_merge) {
                conditions.extend(self.policy_checks(&change.target, Select, RowVersion::Existing, role)?);
            }
            if let Some(kind) = kind {
                for (name, condition) in conditions {
                    change.checks.push(RowCheck { kind, relation: relation.clone(), name, condition });
                }
            } else if let Source::Table(table) = &mut change.target.source {
                table.policy = Some(Expr::and(conditions.into_iter().map(|(_, condition)| condition).collect()));
            }
        }
        Ok(())
    }
}

fn merges_with(change: &Change, action: &MergeAction) -> bool {
    matches!(&change.action, Action::Merge(clauses) if clauses.iter().any(|clause| clause.action == *action))
}
