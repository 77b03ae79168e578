//! ALTER TABLE DROP COLUMN, which also drops the objects that depend on the column.

use std::collections::BTreeSet;

use quire_error::sqlstate;
use quire_syntax::identifiers::fold;
use quire_types::{CatalogChange, ColumnId, TableId, TriggerChange};
use sqlparser::ast::Ident;

use crate::SqlError;
use crate::ddl::access::policies::{self, PolicyOf, drop_policies};
use crate::ddl::dropping::dependent_foreign_keys::{drop_foreign_keys, foreign_keys_over};
use crate::ddl::dropping::dependents::{
    dependent_objects_error, drop_dependent_views, functions_using, notice_cascade, policies_using, views_using,
};
use crate::ddl::functions::drop_functions;
use crate::ddl::publications::dependents::{unlist, using_column};
use crate::ddl::sequences::drop_owned_sequences;
use crate::ddl::tables::altered_definition::Alteration;
use crate::ddl::triggers;
use crate::names::dependencies;
use crate::names::materialized_views::relation_of;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

pub(crate) async fn drop_column(
    cx: &mut StatementContext,
    alteration: &mut Alteration<'_>,
    name: &Ident,
    if_exists: bool,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let (table, shown) = (alteration.def().name.clone(), fold(name));
    if if_exists && alteration.def().column_index(&shown).is_none() {
        cx.notice(
            "NOTICE",
            sqlstate::SUCCESSFUL_COMPLETION,
            format!("column \"{shown}\" of relation \"{table}\" does not exist, skipping"),
        );
        return Ok(());
    }
    let column = alteration.column(name)?.clone();
    let what = format!("column {} of table {table}", column.name);
    let views = views_using(cx, alteration.old.id, column.id, transaction)?;
    let keys = foreign_keys_over(transaction, alteration.def(), &[column.id]);
    let mut lines: Vec<String> =
        keys.iter().map(|(other, key)| format!("constraint {key} on table {} depends on {what}", other.name)).collect();
    let path = cx.search_path();
    let described: Vec<String> = views.iter().map(|view| dependencies::described(transaction.catalog(), &path, view.id)).collect();
    lines.extend(described.iter().map(|view| format!("{view} depends on {what}")));
    let policies = policies_using(cx, alteration.old.id, column.id, transaction)?;
    lines.extend(policies.iter().map(|policy| format!("{} depends on {what}", policies::described(transaction.catalog(), &path, policy))));
    let triggers = triggers::triggers_using(&cx.cell, &alteration.old, column.id, transaction.catalog())?;
    lines.extend(triggers.iter().map(|trigger| format!("trigger {} on table {table} depends on {what}", trigger.name)));
    let functions = functions_using(cx, alteration.old.id, column.id, transaction)?;
    lines.extend(functions.values().map(|function| format!("{function} depends on {what}")));
    let publications = using_column(transaction.catalog(), &path, alteration.old.id, column.id);
    lines.extend(publications.iter().map(|(_, listed)| format!("{listed} depends on {what}")));
    if !cascade && !lines.is_empty() {
        return Err(dependent_objects_error(&what, &lines));
    }
    let mut dropped = drop_foreign_keys(&keys, transaction)?;
    let going = functions.keys().copied().collect();
    Box::pin(drop_functions(cx, &going, true, transaction)).await?;
    dropped.extend(functions.into_values());
    for (publication, listed) in publications {
        unlist(publication, alteration.old.id, transaction)?;
        dropped.push(listed);
    }
    for trigger in triggers {
        dropped.push(format!("trigger {} on table {table}", trigger.name));
        transaction.change("ALTER TABLE", CatalogChange::Trigger(TriggerChange { was: Some(trigger), now: None }))?;
    }
    let (own, others): (Vec<PolicyOf>, Vec<PolicyOf>) = policies.into_iter().partition(|(of, _)| *of == alteration.old.id);
    dropped.extend(own.iter().map(|policy| policies::described(transaction.catalog(), &path, policy)));
    alteration.builder.def.row_security.policies.retain(|policy| !own.iter().any(|(_, name)| *name == policy.name));
    dropped.extend(drop_policies(transaction, "ALTER TABLE", &path, &others)?);
    let ids: BTreeSet<TableId> = views.iter().flat_map(|view| [view.id, relation_of(view)]).collect();
    if !ids.is_empty() {
        let further = drop_dependent_views(cx, &ids, &what, true, transaction)?;
        for id in ids {
            let change = match transaction.catalog().tables.get(&id) {
                Some(rows) => CatalogChange::DropTable { id, version: rows.version },
                None => CatalogChange::DropView(id),
            };
            transaction.change("ALTER TABLE", change)?;
        }
        dropped.extend(described.into_iter().chain(further));
    }
    while let Some(generated) = generated_reader(alteration, column.id)?.filter(|_| cascade) {
        Box::pin(drop_column(cx, alteration, &generated, false, true, transaction)).await?;
        dropped.push(format!("column {} of table {table}", generated.value));
    }
    notice_cascade(cx, &dropped);
    alteration.drop_column(column.id)?;
    drop_owned_sequences(&[(alteration.old.id, Some(column.id))], transaction)
}

/// Returns the name of a generated column that reads a column, if there is one.
fn generated_reader(alteration: &Alteration<'_>, column: ColumnId) -> Result<Option<Ident>, SqlError> {
    Ok(alteration.generated_from(column)?.map(|reader| Ident::with_quote('"', &reader.name)))
}
