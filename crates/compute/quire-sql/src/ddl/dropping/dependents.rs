//! The definitions that depend on a dropped relation or column: RESTRICT and CASCADE.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quire_binder::Dependency;
use quire_binder::stored::{self, Site};
use quire_error::sqlstate;
use quire_syntax::identifiers::split;
use quire_types::{CatalogChange, ColumnId, FunctionId, TableId, ViewDef};
use sqlparser::ast::ObjectName;

use crate::SqlError;
use crate::ddl::access::policies::{PolicyOf, described as described_policy, drop_policies, policies_reading};
use crate::lower::definitions::{bound_body, if_still_valid};
use crate::lower::environment::SessionEnvironment;
use crate::names::dependencies::{dependent_views, described, direct_views, read_by_body};
use crate::names::functions::signature;
use crate::names::materialized_views::owner;
use crate::names::resolver::Relation;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// Drops the views and policies that depend on relations that are being dropped, and returns their descriptions. Without CASCADE, fails
/// with 2BP01 if there are any.
pub(crate) fn drop_dependent_views(
    cx: &mut StatementContext,
    of: &BTreeSet<TableId>,
    what: &str,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<Vec<String>, SqlError> {
    let catalog = transaction.catalog().clone();
    let path = cx.search_path();
    let views = dependent_views(&catalog, of);
    let going: BTreeSet<TableId> = of.iter().copied().chain(views.iter().map(|(view, _)| view.id)).collect();
    let policies = policies_reading(&catalog, &going);
    if views.is_empty() && policies.is_empty() {
        return Ok(vec![]);
    }
    let name = |id: TableId| described(&catalog, &path, id);
    if !cascade {
        let mut lines: Vec<String> = views.iter().map(|(view, on)| format!("{} depends on {}", name(view.id), name(*on))).collect();
        for on in &going {
            let reading = policies_reading(&catalog, &BTreeSet::from([*on]));
            let reading = reading.iter().filter(|policy| policies.contains(policy));
            lines.extend(reading.map(|policy| format!("{} depends on {}", described_policy(&catalog, &path, policy), name(*on))));
        }
        return Err(SqlError::new(
            sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
            format!("cannot drop {what} because other objects depend on it"),
        )
        .with_detail(lines.join("\n"))
        .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
    }
    let mut dropped = drop_policies(transaction, "DROP POLICY", &path, &policies)?;
    for (view, _) in &views {
        dropped.push(name(view.id));
        transaction.change("DROP VIEW", CatalogChange::DropView(view.id))?;
        if let Some(rows) = owner(view).and_then(|table| catalog.tables.get(&table)) {
            transaction.change("DROP VIEW", CatalogChange::DropTable { id: rows.id, version: rows.version })?;
        }
    }
    Ok(dropped)
}

/// Returns the views that use a column.
pub(crate) fn views_using(
    cx: &StatementContext,
    table: TableId,
    column: ColumnId,
    transaction: &Transaction,
) -> Result<Vec<Arc<ViewDef>>, SqlError> {
    let (env, mut using) = (SessionEnvironment::new(&cx.cell).with_catalog(transaction.catalog().clone()), vec![]);
    for view in direct_views(transaction.catalog(), table) {
        let bound = if_still_valid(stored::view(&env, &view))?;
        using.extend(bound.is_some_and(|(_, findings)| findings.dependencies.contains(&Dependency::Column(table, column))).then_some(view));
    }
    Ok(using)
}

/// Returns the policies that use a column.
pub(crate) fn policies_using(
    cx: &StatementContext,
    table: TableId,
    column: ColumnId,
    transaction: &Transaction,
) -> Result<Vec<PolicyOf>, SqlError> {
    let (env, mut using) = (SessionEnvironment::new(&cx.cell).with_catalog(transaction.catalog().clone()), vec![]);
    for own in transaction.catalog().tables.values() {
        let conditions = own.row_security.policies.iter().flat_map(|policy| policy.exprs().map(move |condition| (policy, condition)));
        for (policy, condition) in conditions.filter(|(_, condition)| condition.reads.iter().any(|read| read.id == table)) {
            let Some(bound) = if_still_valid(Site::Policy(own, &condition.reads).read(&env, &condition.sql))? else { continue };
            if bound.dependencies.contains(&Dependency::Column(table, column)) || own.id == table && bound.columns().contains(&column) {
                using.push((own.id, policy.name.clone()));
            }
        }
    }
    using.dedup();
    Ok(using)
}

/// Returns the functions whose bound bodies use a column, each with its description for messages.
pub(crate) fn functions_using(
    cx: &StatementContext,
    table: TableId,
    column: ColumnId,
    transaction: &Transaction,
) -> Result<BTreeMap<FunctionId, String>, SqlError> {
    let (env, mut using) = (SessionEnvironment::new(&cx.cell).with_catalog(transaction.catalog().clone()), BTreeMap::new());
    for function in transaction.catalog().functions.0.values().filter(|function| read_by_body(function).any(|id| id == table)) {
        if if_still_valid(bound_body(&env, function))?
            .is_some_and(|(_, dependencies)| dependencies.contains(&Dependency::Column(table, column)))
        {
            using.insert(function.id, format!("function {}", signature(transaction.catalog(), &cx.search_path(), function)));
        }
    }
    Ok(using)
}

/// Sends the notice that lists the objects dropped by CASCADE.
pub(crate) fn notice_cascade(cx: &mut StatementContext, dropped: &[String]) {
    match dropped {
        [] => {}
        [one] => cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("drop cascades to {one}")),
        several => {
            let lines: Vec<String> = several.iter().map(|d| format!("drop cascades to {d}")).collect();
            cx.notice_with_detail(
                "NOTICE",
                sqlstate::SUCCESSFUL_COMPLETION,
                format!("drop cascades to {} other objects", several.len()),
                lines.join("\n"),
            );
        }
    }
}

/// Builds the error 2BP01 for an object that cannot be dropped. `lines` describe its dependents.
pub(crate) fn dependent_objects_error(what: &str, lines: &[String]) -> SqlError {
    SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, format!("cannot drop {what} because other objects depend on it"))
        .with_detail(lines.join("\n"))
        .with_hint("Use DROP ... CASCADE to drop the dependent objects too.")
}

/// Resolves the relations that a DROP names, without duplicates. Fails with 42P01 for a missing relation unless `if_exists`, and with 42809
/// for a relation of another kind.
pub(crate) fn relations_to_drop<T>(
    cx: &mut StatementContext,
    kind: &str,
    names: &[ObjectName],
    if_exists: bool,
    of_kind: impl Fn(Relation) -> Result<Arc<T>, Relation>,
    transaction: &Transaction,
) -> Result<Vec<Arc<T>>, SqlError> {
    let path = cx.search_path();
    let mut found: Vec<Arc<T>> = vec![];
    for name in names {
        match cx.resolver(transaction, &path).find_relation(name)?.map(&of_kind) {
            Some(Ok(relation)) if found.iter().any(|known| Arc::ptr_eq(known, &relation)) => {}
            Some(Ok(relation)) => found.push(relation),
            Some(Err(other)) => return Err(other.not_dropped_as(&format!("a {kind}"), name)),
            None => {
                let missing = format!("{kind} \"{}\" does not exist", split(name)?.1);
                if !if_exists {
                    return Err(SqlError::new(sqlstate::UNDEFINED_TABLE, missing));
                }
                cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("{missing}, skipping"));
            }
        }
    }
    Ok(found)
}
