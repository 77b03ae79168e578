//! The clauses of INSERT, UPDATE, DELETE and MERGE.

use quire_error::SqlError;
use sqlparser::ast::{
    Assignment, AssignmentTarget, ConflictTarget, Delete, DoUpdate, FromTable, Insert, Merge, MergeAction, MergeClause, MergeInsertExpr,
    MergeInsertKind, MergeUpdateExpr, MergeUpdateKind, OnConflict, OnConflictAction, OnInsert, OutputClause, SelectItem,
    TableAliasWithoutColumns, TableFactor, TableObject, TableWithJoins, Update, UpdateTableFromKind,
};

use crate::clauses::{queries, refuse, syntax_error};
use crate::marks;

pub(super) fn insert(insert: &Insert) -> Result<(), SqlError> {
    let Insert {
        insert_token: _,
        // Hints are comments to PostgreSQL.
        optimizer_hints: _,
        or,
        ignore,
        into: _,
        table,
        table_alias: None | Some(TableAliasWithoutColumns { explicit: _, alias: _ }),
        columns: _,
        by_name,
        overwrite,
        source: _,
        assignments,
        partitioned,
        after_columns,
        overriding,
        has_table_keyword: _,
        on,
        returning,
        output,
        replace_into,
        priority,
        insert_alias,
        settings,
        format_clause,
        multi_table_insert_type,
        multi_table_into_clauses,
        multi_table_when_clauses,
        multi_table_else_clause,
    } = insert;
    refuse(&[
        (or.is_some(), "OR"),
        (*ignore, "IGNORE"),
        (*by_name, "BY"),
        (*overwrite, "OVERWRITE"),
        (*replace_into, "REPLACE"),
        (!matches!(table, TableObject::TableName(_)), "("),
        (!assignments.is_empty(), "SET"),
        (partitioned.as_deref().is_some_and(|partitions| !marks::is_overriding(partitions)) || !after_columns.is_empty(), "PARTITION"),
        (output.is_some(), "OUTPUT"),
        (insert_alias.is_some(), "AS"),
        (settings.is_some(), "SETTINGS"),
        (format_clause.is_some(), "FORMAT"),
        (multi_table_insert_type.is_some() || !multi_table_into_clauses.is_empty(), "ALL"),
        (!multi_table_when_clauses.is_empty() || multi_table_else_clause.is_some(), "WHEN"),
    ])?;
    // `rewrite::overriding` has marked the clause where it is implemented.
    if overriding.is_some() {
        return Err(SqlError::unsupported("OVERRIDING in this place"));
    }
    priority.map_or(Ok(()), |priority| Err(syntax_error(priority)))?;
    on.iter().try_for_each(on_conflict)?;
    returned(returning.as_deref())
}

fn on_conflict(on: &OnInsert) -> Result<(), SqlError> {
    let OnInsert::OnConflict(OnConflict { conflict_target, action }) = on else { return Err(syntax_error("DUPLICATE")) };
    match conflict_target {
        None => {}
        // `rewrite::conflict_target` has moved the condition among the columns.
        Some(ConflictTarget::Columns { columns: _, predicate }) => refuse(&[(predicate.is_some(), "WHERE")])?,
        Some(ConflictTarget::OnConstraint(name)) => refuse(&[(name.0.len() > 1, ".")])?,
    }
    match action {
        OnConflictAction::DoNothing => Ok(()),
        OnConflictAction::DoUpdate(DoUpdate { assignments, selection: _ }) => assignments.iter().try_for_each(assignment),
    }
}

fn assignment(Assignment { target, value: _ }: &Assignment) -> Result<(), SqlError> {
    match target {
        AssignmentTarget::ColumnName(_) | AssignmentTarget::Tuple(_) => Ok(()),
    }
}

pub(super) fn update(update: &Update) -> Result<(), SqlError> {
    let Update {
        update_token: _,
        optimizer_hints: _,
        table,
        on_cluster,
        assignments,
        from,
        selection: _,
        returning,
        output,
        or,
        order_by,
        limit,
        settings,
    } = update;
    refuse(&[(or.is_some(), "OR"), (output.is_some(), "OUTPUT"), (!order_by.is_empty(), "ORDER"), (limit.is_some(), "LIMIT")])?;
    refuse(&[(on_cluster.is_some(), "ON"), (settings.is_some(), "SETTINGS")])?;
    changed_table(table)?;
    assignments.iter().try_for_each(assignment)?;
    match from {
        None => {}
        Some(UpdateTableFromKind::AfterSet(tables)) => tables.iter().try_for_each(queries::joins)?,
        Some(UpdateTableFromKind::BeforeSet(_)) => return Err(syntax_error("FROM")),
    }
    returned(returning.as_deref())
}

pub(super) fn delete(delete: &Delete) -> Result<(), SqlError> {
    let Delete {
        delete_token: _,
        optimizer_hints: _,
        tables,
        from,
        on_cluster,
        using,
        selection: _,
        returning,
        output,
        order_by,
        limit,
        settings,
    } = delete;
    tables.first().map_or(Ok(()), |table| Err(syntax_error(table)))?;
    let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = from;
    refuse(&[(from.len() > 1, ","), (output.is_some(), "OUTPUT"), (!order_by.is_empty(), "ORDER"), (limit.is_some(), "LIMIT")])?;
    refuse(&[(on_cluster.is_some(), "ON"), (settings.is_some(), "SETTINGS")])?;
    from.iter().try_for_each(changed_table)?;
    using.iter().flatten().try_for_each(queries::joins)?;
    returned(returning.as_deref())
}

pub(super) fn merge(merge: &Merge) -> Result<(), SqlError> {
    let Merge { merge_token: _, optimizer_hints: _, into: _, table, source: _, on: _, clauses, output } = merge;
    target(table)?;
    for MergeClause { when_token: _, clause_kind: _, predicate: _, action } in clauses {
        match action {
            MergeAction::Insert(MergeInsertExpr { insert_token: _, columns: _, kind_token: _, kind, insert_predicate }) => match kind {
                MergeInsertKind::Values(_) => refuse(&[(insert_predicate.is_some(), "WHERE")])?,
                MergeInsertKind::Row | MergeInsertKind::Wildcard => return Err(syntax_error(kind)),
            },
            MergeAction::Update(MergeUpdateExpr { update_token: _, kind, update_predicate, delete_predicate }) => {
                refuse(&[(update_predicate.is_some(), "WHERE"), (delete_predicate.is_some(), "DELETE")])?;
                let MergeUpdateKind::Set(assignments) = kind else { return Err(syntax_error("*")) };
                assignments.iter().try_for_each(assignment)?;
            }
            MergeAction::Delete { delete_token: _ } | MergeAction::DoNothing { do_token: _, nothing_token: _ } => {}
        }
    }
    match output {
        None => Ok(()),
        Some(OutputClause::Returning { returning_token: _, select_items }) => returned(Some(select_items.as_slice())),
        Some(OutputClause::Output { output_token: _, select_items: _, into_table: _ }) => Err(syntax_error("OUTPUT")),
    }
}

fn changed_table(TableWithJoins { relation, joins }: &TableWithJoins) -> Result<(), SqlError> {
    match joins.is_empty() {
        true => target(relation),
        false => Err(syntax_error("JOIN").with_hint("Name the other tables in FROM of UPDATE, or in USING of DELETE.")),
    }
}

/// Checks that the target table of a data-modifying statement has only a name, an alias and ONLY. `queries::table_factor` checks the
/// clauses that no table may have.
fn target(table: &TableFactor) -> Result<(), SqlError> {
    let TableFactor::Table {
        name: _,
        alias,
        args,
        with_hints: _,
        version: _,
        with_ordinality: _,
        partitions: _,
        json_path: _,
        sample,
        index_directives: _,
        inheritance: _,
    } = table
    else {
        return Err(syntax_error("("));
    };
    refuse(&[(args.is_some() || alias.as_ref().is_some_and(|alias| !alias.columns.is_empty()), "("), (sample.is_some(), "TABLESAMPLE")])
}

fn returned(items: Option<&[SelectItem]>) -> Result<(), SqlError> {
    items.unwrap_or_default().iter().try_for_each(queries::select_item)
}
