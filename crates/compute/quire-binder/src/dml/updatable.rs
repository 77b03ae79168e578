//! Changes through views. A view is automatically updatable if each of its rows is one row of one relation.
//!
//! The view's columns are replaced by their expressions over that relation, view after view, down to a table or to a view with an
//! INSTEAD OF trigger.

use std::collections::HashSet;

use quire_error::sqlstate;
use quire_types::{Catalog, ColumnId, PolicyCommand, Rights, RoleId, TableDef, TableId, TriggerTiming, ViewCheck, ViewDef};

use super::assignments::assigned_twice;
use super::hidden_column_in;
use crate::names::role_within;
use crate::tree::walk::{Node, replacing};
use crate::tree::{
    Action, Body, Change, CheckKind, Expr, FromItem, HiddenColumn, Id, MergeAction, Query, Relation, RowCheck, Select, Source, definition,
};
use crate::{Binder, Result, SqlError};

const NOT_ONE: &str = "Views that do not select from a single table or view are not automatically updatable.";

/// The most expression nodes that expanding one updatable view may add to a statement, which fails with 54001 beyond that. Each view in a
/// chain can double the size.
const ADDED_NODES_MAX: usize = 100_000;

/// Returns the single base relation of an updatable view's query, and the base column index of each view column that is not computed. The
/// error is PostgreSQL's reason why the view is not updatable.
pub fn base_relation(query: &Query) -> std::result::Result<(&Relation, Vec<Option<usize>>), &'static str> {
    let select = plain_select(query)?;
    let [FromItem::Relation(base)] = select.from.as_slice() else { return Err(NOT_ONE) };
    match &base.source {
        Source::Table(table) if table.sample.is_some() => return Err("Views containing TABLESAMPLE are not automatically updatable."),
        Source::Table(_) | Source::View(..) => {}
        _ => return Err(NOT_ONE),
    }
    let place = |target: &Expr| {
        let id = target.without_implicit_casts().as_column()?;
        base.columns.iter().position(|column| column.id == id)
    };
    Ok((base, select.targets[..query.columns.len()].iter().map(place).collect()))
}

fn plain_select(query: &Query) -> std::result::Result<&Select, &'static str> {
    let select = match &query.body {
        Body::Select(select) => select,
        Body::SetOperation(_) => return Err("Views containing UNION, INTERSECT, or EXCEPT are not automatically updatable."),
        Body::Values(_) => return Err(NOT_ONE),
    };
    let has_keys = select.grouping.as_ref().is_some_and(|grouping| !grouping.keys.is_empty() || !grouping.sets.is_empty());
    let has_sets = select.targets.iter().any(|target| target.set_call().is_some());
    let objections = [
        (select.distinct.is_some(), "Views containing DISTINCT are not automatically updatable."),
        (has_keys, "Views containing GROUP BY are not automatically updatable."),
        (select.having.is_some(), "Views containing HAVING are not automatically updatable."),
        (!query.with.is_empty(), "Views containing WITH are not automatically updatable."),
        (query.limit.is_some() || query.offset.is_some(), "Views containing LIMIT or OFFSET are not automatically updatable."),
        (select.grouping.is_some(), "Views that return aggregate functions are not automatically updatable."),
        (
            select.windows.iter().any(|window| !window.calls.is_empty()),
            "Views that return window functions are not automatically updatable.",
        ),
        (has_sets, "Views that return set-returning functions are not automatically updatable."),
    ];
    objections.into_iter().find(|(applies, _)| *applies).map_or(Ok(select.as_ref()), |(_, reason)| Err(reason))
}

/// Whether a view has an INSTEAD OF trigger for a command.
pub fn has_instead(view: TableId, command: PolicyCommand, catalog: &Catalog) -> bool {
    catalog.triggers_on(view).filter(|trigger| trigger.timing == TriggerTiming::InsteadOf).any(|trigger| match command {
        PolicyCommand::Insert => trigger.events.insert,
        PolicyCommand::Update => trigger.events.update,
        PolicyCommand::Delete => trigger.events.delete,
        PolicyCommand::All | PolicyCommand::Select => false,
    })
}

/// Whether a table holds the rows of a materialized view.
pub(super) fn is_materialized(table: &TableDef, catalog: &Catalog) -> bool {
    catalog.views.values().any(|view| view.rows_in() == Some(table.id))
}

impl Binder<'_> {
    /// Replaces an updatable view that is a statement's target with its base relation, repeatedly. Returns the role of the innermost view,
    /// whose privileges and policies apply to the table.
    pub(super) fn expand_target(&mut self, change: &mut Change, is_read: bool) -> Result<Option<RoleId>> {
        let (commands, is_insert) = (commands_of(&change.action), matches!(change.action, Action::Insert(..)));
        let writes = commands.iter().any(|command| *command != PolicyCommand::Delete);
        let (mut role, mut cascades) = (None, false);
        while let Source::View(view, rows) = &mut change.target.source {
            let view = view.clone();
            self.view_defaults(&mut change.action, &view)?;
            let Some(command) = commands.iter().copied().find(|command| !has_instead(view.id, *command, self.catalog)) else {
                if !is_insert {
                    *rows = Some(Box::new(self.view_query(&view.0)?));
                }
                if hidden_column_in(&change.filter, &change.target, &[HiddenColumn::RowId]).is_some() {
                    return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "WHERE CURRENT OF on a view is not implemented"));
                }
                break;
            };
            if change.views.iter().any(|(above, _)| *above == view) {
                return Err(SqlError::new(
                    sqlstate::INVALID_OBJECT_DEFINITION,
                    format!("infinite recursion detected in rules for relation \"{}\"", view.name),
                ));
            }
            let query = self.changed_view_query(&view.0)?;
            let select = self.replace_view(change, &view, &query, command)?;
            if commands.iter().any(|command| has_instead(view.id, *command, self.catalog)) {
                return Err(partial_triggers(&view));
            }
            role = Some(role_within(&view, self.env.role()?, self.catalog));
            self.require_to_change(change, role);
            if is_read {
                self.require_on_columns(role, change.table().id, Rights::SELECT, columns_read(select, &change.target));
            }
            let is_checked = (cascades || view.options.check.is_some()) && writes;
            cascades |= view.options.check == Some(ViewCheck::Cascaded);
            if let Some(condition) = select.filter.clone().filter(|_| is_checked) {
                change.checks.insert(0, RowCheck { kind: CheckKind::View, relation: view.name.clone(), name: None, condition });
            }
            change.views.insert(0, (view, select.filter.clone()));
        }
        check_not_foreign(change)?;
        Ok(role)
    }

    /// Makes the base relation of a view the target of a data-modifying statement, and returns the view's SELECT.
    fn replace_view<'q>(&mut self, change: &mut Change, view: &ViewDef, query: &'q Query, command: PolicyCommand) -> Result<&'q Select> {
        let is_merge = matches!(change.action, Action::Merge(_));
        let refused = |reason| not_updatable(view, command, is_merge, reason);
        let (select, (base, places)) = (plain_select(query).map_err(refused)?, base_relation(query).map_err(refused)?);
        if matches!(&base.source, Source::Table(table) if is_materialized(&table.def, self.catalog)) {
            return Err(refused(NOT_ONE));
        }
        if !change.assigned_columns().is_empty() && places.iter().all(Option::is_none) {
            return Err(refused("Views that have no updatable columns are not automatically updatable."));
        }
        for (columns, _) in change.assigned_columns() {
            for at in 0..columns.len() {
                columns[at] = places[columns[at]].ok_or_else(|| computed_column(view, columns[at], command, is_merge))?;
                if columns[..at].contains(&columns[at]) {
                    return Err(assigned_twice(&base.columns[columns[at]].name));
                }
            }
        }
        let mut values = change.target.replaced_by(select.targets.clone());
        values.extend([HiddenColumn::RowId, HiddenColumn::TableOid].map(|column| (column.id(change.target.id), base.hidden(column))));
        if let Some(update) = change.conflict_update() {
            let columns = base.columns.iter().map(|column| (column.name.clone(), column.ty)).collect();
            let excluded = self.new_relation(&update.excluded.name, columns, base.source.clone());
            let of_new_row = base.replaced_by(excluded.columns.iter().map(|column| column.expr()).collect());
            values.extend(update.excluded.replaced_by(select.targets.iter().map(|target| target.with_columns(&of_new_row)).collect()));
            update.excluded = excluded;
        }
        let mut added = 0;
        change.walk_mut(&mut replacing(|expr| {
            let value = values.get(&expr.as_column()?).filter(|_| added <= ADDED_NODES_MAX)?;
            added += value.size() - 1;
            Some(value.clone())
        }));
        if added > ADDED_NODES_MAX {
            let message = format!("statement is too complex: it repeats the expressions of view \"{}\" too often", view.name);
            return Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, message));
        }
        change.target = base.clone();
        if let Source::Table(table) = &mut change.target.source {
            // The change takes its own locks, whatever the view's locking clause says.
            table.lock = None;
        }
        Ok(select)
    }
}

/// Fails with 0A000 if a statement's target is a foreign table, which is read-only.
fn check_not_foreign(change: &Change) -> Result<()> {
    let Source::Table(table) = &change.target.source else { return Ok(()) };
    if !table.def.is_foreign() {
        return Ok(());
    }
    let refused = |what: &str| SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("cannot {what} \"{}\"", table.def.name));
    Err(match &change.action {
        Action::Insert(..) => refused("insert into foreign table"),
        Action::Update(_) => refused("update foreign table"),
        Action::Delete => refused("delete from foreign table"),
        Action::Merge(_) => refused("execute MERGE on relation").with_detail("This operation is not supported for foreign tables."),
    })
}

/// Returns the commands that a statement applies to rows. A MERGE has one for each clause other than DO NOTHING.
fn commands_of(action: &Action) -> Vec<PolicyCommand> {
    let of_merge = |action: &MergeAction| match action {
        MergeAction::Insert(_) => Some(PolicyCommand::Insert),
        MergeAction::Update(_) => Some(PolicyCommand::Update),
        MergeAction::Delete => Some(PolicyCommand::Delete),
        MergeAction::Nothing => None,
    };
    match action {
        Action::Insert(..) => vec![PolicyCommand::Insert],
        Action::Update(_) => vec![PolicyCommand::Update],
        Action::Delete => vec![PolicyCommand::Delete],
        Action::Merge(clauses) => clauses.iter().filter_map(|clause| of_merge(&clause.action)).collect(),
    }
}

/// Returns the columns of its base relation that a view's SELECT reads.
fn columns_read(select: &Select, base: &Relation) -> Vec<ColumnId> {
    let mut read = HashSet::new();
    select.walk(&mut |node| {
        if let Node::Expr(expr) = node {
            read.extend(expr.as_column());
        }
        true
    });
    let is_read = |id: Id| read.contains(&id) || read.contains(&HiddenColumn::WholeRow.id(base.id));
    base.columns.iter().zip(&definition(base).columns).filter(|(column, _)| is_read(column.id)).map(|(_, def)| def.id).collect()
}

fn not_updatable(view: &ViewDef, command: PolicyCommand, is_merge: bool, reason: &str) -> SqlError {
    let (verb, doing, event) = match command {
        PolicyCommand::Insert => ("insert into", "inserting into", "INSERT"),
        PolicyCommand::Delete => ("delete from", "deleting from", "DELETE"),
        _ => ("update", "updating", "UPDATE"),
    };
    let hint = match is_merge {
        true => format!("To enable {doing} the view using MERGE, provide an INSTEAD OF {event} trigger."),
        false => {
            format!("To enable {doing} the view, provide an INSTEAD OF {event} trigger or an unconditional ON {event} DO INSTEAD rule.")
        }
    };
    SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("cannot {verb} view \"{}\"", view.name))
        .with_detail(reason)
        .with_hint(hint)
}

fn partial_triggers(view: &ViewDef) -> SqlError {
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("cannot merge into view \"{}\"", view.name))
        .with_detail("MERGE is not supported for views with INSTEAD OF triggers for some actions but not all.")
        .with_hint(
            "To enable merging into the view, either provide a full set of INSTEAD OF triggers or drop the existing INSTEAD OF triggers.",
        )
}

fn computed_column(view: &ViewDef, column: usize, command: PolicyCommand, is_merge: bool) -> SqlError {
    let verb = match command {
        _ if is_merge => "merge into",
        PolicyCommand::Insert => "insert into",
        _ => "update",
    };
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("cannot {verb} column \"{}\" of view \"{}\"", view.columns[column].0, view.name))
        .with_detail("View columns that are not columns of their base relation are not updatable.")
}
