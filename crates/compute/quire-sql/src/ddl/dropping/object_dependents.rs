//! The definitions that depend on a dropped type, function, text object or extension: RESTRICT and CASCADE.

use std::collections::BTreeSet;
use std::sync::Arc;

use quire_types::{
    Catalog, CatalogChange, ColumnDef, ColumnId, ConstraintDef, EventTrigger, FunctionDef, FunctionId, FunctionType, Generated, IndexKey,
    KeyPart, Lookup, TableDef, TableId, TriggerChange, TriggerDef, TypeChange, TypeDef, TypeId, TypeKind, ViewDef,
};
use sqlparser::ast::Ident;

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::ddl::access::policies::{self, PolicyOf, drop_policies};
use crate::ddl::dropping::dependent_foreign_keys::{drop_foreign_keys, foreign_keys_over};
use crate::ddl::dropping::dependents::{dependent_objects_error, drop_dependent_views, notice_cascade};
use crate::ddl::dropping::drop_column::drop_column;
use crate::ddl::dropping::drop_tables::drop_found_tables;
use crate::ddl::dropping::used_objects::UsedObject;
use crate::ddl::dropping::view_defaults;
use crate::ddl::functions::drop_functions;
use crate::ddl::tables::altered_definition::Alteration;
use crate::ddl::tables::apply_alteration::finish_alteration;
use crate::ddl::tables::expressions::columns_in_texts;
use crate::ddl::types::user_types::drop_together;
use crate::lower::definitions::{columns_read, if_still_valid};
use crate::names::dependencies::{described, read_by_body};
use crate::names::functions::signature;
use crate::names::materialized_views::relation_of;
use crate::names::resolver::Resolver;
use crate::names::user_types::{has_column_of_dropped_rows, shown};
use crate::planner::statement_context::StatementContext;
use crate::transaction::scope::ScopeCell;
use crate::transaction::state::Transaction;
use crate::transaction::temporary_tables::temporary_functions;

const TAG: &str = "DROP";

/// The definitions that depend directly on an object that is being dropped.
struct Dependents {
    /// The tables in which a column, a default, a constraint, an index or the partition key uses the object being dropped.
    tables: Vec<Arc<TableDef>>,
    views: Vec<Arc<ViewDef>>,
    /// The descriptions of the defaults that the remaining views lose.
    defaults: Vec<String>,
    triggers: Vec<Arc<TriggerDef>>,
    event_triggers: Vec<EventTrigger>,
    policies: Vec<PolicyOf>,
    types: Vec<Arc<TypeDef>>,
    /// The types that survive a DROP … CASCADE, each with the names of its attributes or CHECKs that must be dropped.
    parts_of_types: Vec<(Arc<TypeDef>, Vec<String>)>,
    functions: Vec<Arc<FunctionDef>>,
}

impl Dependents {
    /// Finds the definitions that use an object. `going` are functions that the statement drops anyway, and are skipped.
    fn of(catalog: &Catalog, used: UsedObject<'_>, going: &BTreeSet<FunctionId>) -> Dependents {
        let uses_it = |table: &&Arc<TableDef>| {
            table.columns.iter().any(|column| used.is_needed_by_column(column) || used.is_in_default(column))
                || table.constraints.iter().any(|constraint| used.is_in_constraint(table, &constraint.kind))
                || partition_keys(table).any(|key| used.is_in_key(key))
        };
        let fires_with_it = |trigger: &&Arc<TriggerDef>| {
            used == UsedObject::Function(trigger.function) || trigger.condition.as_ref().is_some_and(|sql| used.is_in(sql))
        };
        let calls_it = |trigger: &&EventTrigger| used == UsedObject::Function(trigger.function);
        let policies_of = |table: &Arc<TableDef>| {
            let using = table.row_security.policies.iter().filter(|policy| policy.exprs().any(|expr| used.is_in(&expr.sql)));
            using.map(|policy| (table.id, policy.name.clone())).collect::<Vec<PolicyOf>>()
        };
        let parts_of = |ty: Arc<TypeDef>| {
            let parts = used.parts_of(&ty);
            (!parts.is_empty()).then_some((ty, parts))
        };
        let needs_it = |function: &&Arc<FunctionDef>| !going.contains(&function.id) && used.is_needed_by_function(function);
        let (types, staying): (Vec<_>, Vec<_>) = catalog.types.0.values().cloned().partition(|ty| used.is_needed_by_type(ty));
        // Each DROP of a relation asks for the uses of row types.
        let tables: Vec<&Arc<TableDef>> = match used {
            UsedObject::RowTypes => catalog.tables.candidates([Lookup::NamesComposite]),
            _ => catalog.tables.values().collect(),
        };
        Dependents {
            tables: tables.iter().copied().filter(uses_it).cloned().collect(),
            views: catalog.views.values().filter(|view| used.is_in(&view.sql)).cloned().collect(),
            defaults: view_defaults::described(catalog, &|view, sql| used.is_in(sql) && !used.is_in(&view.sql)),
            triggers: catalog.triggers.values().filter(fires_with_it).cloned().collect(),
            event_triggers: catalog.event_triggers_of(catalog.database).filter(calls_it).cloned().collect(),
            policies: tables.iter().copied().flat_map(policies_of).collect(),
            types,
            parts_of_types: staying.into_iter().filter_map(parts_of).collect(),
            functions: catalog.functions.0.values().filter(needs_it).cloned().collect(),
        }
    }

    fn is_empty(&self) -> bool {
        let Dependents { tables, views, defaults, triggers, event_triggers, policies, types, parts_of_types, functions } = self;
        tables.len() + views.len() + defaults.len() + triggers.len() + policies.len() + types.len() + parts_of_types.len() + functions.len()
            == 0
            && event_triggers.is_empty()
    }

    /// Describes each dependent definition for messages.
    fn described(&self, cell: &ScopeCell, catalog: &Catalog, path: &[String], used: UsedObject<'_>) -> Result<Vec<String>, SqlError> {
        let mut all = vec![];
        for table in &self.tables {
            all.extend(parts_described(cell, table, &described(catalog, path, table.id), used)?);
        }
        all.extend(self.views.iter().map(|view| described(catalog, path, view.id)));
        all.extend(self.defaults.iter().cloned());
        all.extend(self.triggers.iter().map(|trigger| format!("trigger {} on {}", trigger.name, described(catalog, path, trigger.table))));
        all.extend(self.event_triggers.iter().map(|trigger| format!("event trigger {}", trigger.name)));
        all.extend(self.policies.iter().map(|policy| policies::described(catalog, path, policy)));
        all.extend(self.types.iter().map(|ty| format!("type {}", shown(catalog, path, ty))));
        for (ty, parts) in &self.parts_of_types {
            all.extend(parts.iter().map(|name| match ty.kind {
                TypeKind::Domain(_) => format!("constraint {name}"),
                _ => format!("column {name} of composite type {}", shown(catalog, path, ty)),
            }));
        }
        all.extend(self.functions.iter().map(|function| format!("{} {}", function.kind_name(), signature(catalog, path, function))));
        Ok(all)
    }
}

/// Fails if a definition uses a function that belongs to the session. The function goes when the session ends, and nothing would then drop
/// the definition.
pub(crate) fn check_temporary_functions_unused(catalog: &Catalog) -> Result<(), SqlError> {
    if !catalog.schemas.contains_key(&TEMP_SCHEMA) {
        return Ok(());
    }
    let is_used = |function: &Arc<FunctionDef>| !Dependents::of(catalog, UsedObject::Function(function.id), &BTreeSet::new()).is_empty();
    match temporary_functions(catalog).any(is_used) {
        true => Err(SqlError::unsupported("a definition that uses a function over the rows of a temporary table")),
        false => Ok(()),
    }
}

fn partition_keys(table: &TableDef) -> impl Iterator<Item = &IndexKey> {
    table.inheritance.key.iter().flat_map(|key| &key.parts)
}

/// Whether a table cannot exist without an object, because its partition key needs the object or a column that does.
fn drops_whole_table(cell: &ScopeCell, table: &TableDef, used: UsedObject<'_>) -> Result<bool, SqlError> {
    for key in partition_keys(table) {
        let read = match &key.part {
            KeyPart::Column(id) => vec![*id],
            KeyPart::Expression { sql, .. } => if_still_valid(columns_read(cell, table, sql))?.unwrap_or_default(),
        };
        if used.is_in_key(key) || read.iter().filter_map(|id| table.column(*id)).any(|column| used.is_needed_by_column(column)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the columns of a table that must be dropped with an object. Generated columns come before the columns that they read.
fn dependent_columns<'t>(cell: &ScopeCell, table: &'t TableDef, used: UsedObject<'_>) -> Result<Vec<&'t ColumnDef>, SqlError> {
    let (mut generated, mut others) = (vec![], vec![]);
    for column in &table.columns {
        if let Some(Generated::Stored(sql)) = &column.generated {
            let read = if_still_valid(columns_read(cell, table, sql))?.unwrap_or_default();
            let mut sources = read.iter().filter_map(|id| table.column(*id)).chain([column]);
            generated.extend(sources.any(|source| used.is_needed_by_column(source)).then_some(column));
        } else if used.is_needed_by_column(column) {
            others.push(column);
        }
    }
    Ok([generated, others].concat())
}

/// Describes the parts of a table that are dropped with an object. A constraint or index over a dropped column is not listed.
fn parts_described(cell: &ScopeCell, table: &TableDef, name: &str, used: UsedObject<'_>) -> Result<Vec<String>, SqlError> {
    if drops_whole_table(cell, table, used)? {
        return Ok(vec![name.to_string()]);
    }
    let going: Vec<ColumnId> = dependent_columns(cell, table, used)?.iter().map(|column| column.id).collect();
    let mut parts = vec![];
    for column in &table.columns {
        if going.contains(&column.id) {
            parts.push(format!("column {} of {name}", column.name));
        } else if used.is_in_default(column) {
            parts.push(format!("default value for column {} of {name}", column.name));
        }
    }
    for constraint in table.constraints.iter().filter(|constraint| used.is_in_constraint(table, &constraint.kind)) {
        let mut read = if_still_valid(columns_in_texts(cell, table, &constraint.kind))?.unwrap_or_default();
        read.extend(constraint.kind.index_form().into_iter().flat_map(|form| form.columns()));
        if !read.iter().any(|id| going.contains(id)) {
            parts.push(constraint_described(constraint, name));
        }
    }
    Ok(parts)
}

fn constraint_described(constraint: &ConstraintDef, table: &str) -> String {
    if constraint.is_constraint() { format!("constraint {} on {table}", constraint.name) } else { format!("index {}", constraint.name) }
}

/// Drops the attributes of a composite type, or the CHECKs and default of a domain, that use an object.
fn drop_parts_of_type(id: TypeId, used: UsedObject<'_>, transaction: &mut Transaction) -> Result<(), SqlError> {
    let Some(was) = transaction.catalog().types.get(id).cloned() else { return Ok(()) };
    let (mut now, names) = (was.as_ref().clone(), used.parts_of(&was));
    match &mut now.kind {
        TypeKind::Composite(attributes) => {
            attributes.iter_mut().for_each(|attribute| attribute.is_dropped |= names.contains(&attribute.name))
        }
        TypeKind::Domain(domain) => {
            domain.checks.retain(|(name, _)| !names.contains(name));
            domain.default.take_if(|sql| used.is_in(sql));
        }
        TypeKind::Enum(_) | TypeKind::Range(_) | TypeKind::Multirange(_) => {}
    }
    if now == *was {
        return Ok(());
    }
    transaction.change(TAG, CatalogChange::Type(TypeChange { was: Some(was), now: Some(Arc::new(now)) }))
}

/// Drops the objects that depend on a function, and returns their descriptions. Fails with 2BP01 without CASCADE. `going` are functions
/// that the statement drops anyway.
pub(crate) async fn drop_users_of_function(
    cx: &mut StatementContext,
    function: &Arc<FunctionDef>,
    going: &BTreeSet<FunctionId>,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<Vec<String>, SqlError> {
    let what = format!("function {}", signature(transaction.catalog(), &cx.search_path(), function));
    drop_users(cx, UsedObject::Function(function.id), &what, going, cascade, transaction).await
}

/// Drops the objects that depend on an object, and returns their descriptions. Fails with 2BP01 without CASCADE. `what` names the object in
/// messages.
pub(crate) async fn drop_users_of(
    cx: &mut StatementContext,
    used: UsedObject<'_>,
    what: &str,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<Vec<String>, SqlError> {
    Box::pin(drop_users(cx, used, what, &BTreeSet::new(), cascade, transaction)).await
}

async fn drop_users(
    cx: &mut StatementContext,
    used: UsedObject<'_>,
    what: &str,
    going: &BTreeSet<FunctionId>,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<Vec<String>, SqlError> {
    let (path, catalog) = (cx.search_path(), transaction.catalog().clone());
    let dependents = Dependents::of(&catalog, used, going);
    let mut users = dependents.described(&cx.cell, &catalog, &path, used)?;
    if !cascade && !users.is_empty() {
        return Err(dependent_objects_error(what, &users.iter().map(|user| format!("{user} depends on {what}")).collect::<Vec<_>>()));
    }
    dependents.event_triggers.iter().try_for_each(|trigger| transaction.change(TAG, trigger.removal()))?;
    let Dependents { tables, views, triggers, policies, types, parts_of_types, functions, .. } = dependents;
    drop_policies(transaction, TAG, &path, &policies)?;
    for trigger in triggers {
        transaction.change(TAG, CatalogChange::Trigger(TriggerChange { was: Some(trigger), now: None }))?;
    }
    users.extend(drop_views_with_readers(cx, &views, what, transaction)?);
    view_defaults::remove(&|sql| used.is_in(sql), transaction)?;
    // A dropped domain loses its default first: that default may call a function which needs the domain.
    for ty in parts_of_types.iter().map(|(ty, _)| ty).chain(&types) {
        drop_parts_of_type(ty.id, used, transaction)?;
    }
    Box::pin(drop_functions(cx, &functions.iter().map(|function| function.id).collect(), true, transaction)).await?;
    Box::pin(drop_together(cx, types, true, transaction)).await?;
    Box::pin(drop_parts_of_tables(cx, &tables, used, transaction)).await?;
    // Other objects may use the row types of the dropped tables and views.
    if !users.is_empty() {
        Box::pin(drop_users_of_rows(cx, &catalog, true, transaction)).await?;
    }
    Ok(users)
}

/// Drops views, with the views and policies that read them. Returns the descriptions of those readers.
fn drop_views_with_readers(
    cx: &mut StatementContext,
    views: &[Arc<ViewDef>],
    what: &str,
    transaction: &mut Transaction,
) -> Result<Vec<String>, SqlError> {
    let ids: BTreeSet<TableId> = views.iter().flat_map(|view| [view.id, relation_of(view)]).collect();
    let readers = drop_dependent_views(cx, &ids, what, true, transaction)?;
    for id in ids {
        let change = match transaction.catalog().tables.get(&id) {
            Some(rows) => CatalogChange::DropTable { id, version: rows.version },
            None => CatalogChange::DropView(id),
        };
        transaction.change(TAG, change)?;
    }
    Ok(readers)
}

/// Drops the columns, defaults and constraints of tables that use an object, or a whole table if its partition key does. Each step looks
/// the table up again, because an earlier step may have changed or dropped it.
async fn drop_parts_of_tables(
    cx: &mut StatementContext,
    tables: &[Arc<TableDef>],
    used: UsedObject<'_>,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    for table in tables {
        let Some(table) = transaction.catalog().tables.get(&table.id).cloned() else { continue };
        if drops_whole_table(&cx.cell, &table, used)? {
            drop_found_tables(cx, &[table], true, transaction)?;
        } else {
            // The columns of these foreign keys are dropped too, in whatever order the tables come.
            let columns: Vec<ColumnId> = dependent_columns(&cx.cell, &table, used)?.iter().map(|column| column.id).collect();
            drop_foreign_keys(&foreign_keys_over(transaction, &table, &columns), transaction)?;
        }
    }
    for table in tables {
        if let Some(table) = transaction.catalog().tables.get(&table.id).cloned() {
            drop_parts_of_table(cx, &table, used, transaction).await?;
        }
    }
    Ok(())
}

async fn drop_parts_of_table(
    cx: &mut StatementContext,
    table: &Arc<TableDef>,
    used: UsedObject<'_>,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let (path, catalog) = (cx.search_path(), transaction.catalog().clone());
    let resolver = Resolver { catalog: &catalog, search_path: &path };
    let mut alteration = Alteration::new(table.clone(), &resolver, &cx.cell);
    let goes = |constraint: &ConstraintDef| {
        let reads_field = used.is_row_type() && if_still_valid(columns_in_texts(&cx.cell, table, &constraint.kind))?.is_none();
        Ok(reads_field || used.is_in_constraint(table, &constraint.kind))
    };
    let marked: Vec<bool> = table.constraints.iter().map(goes).collect::<Result<_, SqlError>>()?;
    alteration.drop_constraints(&marked);
    let going = dependent_columns(&cx.cell, table, used)?;
    for column in table.columns.iter().filter(|column| used.is_in_default(column) && !going.contains(column)) {
        alteration.set_default(&Ident::with_quote('"', &column.name), None)?;
    }
    for column in going {
        drop_column(cx, &mut alteration, &Ident::with_quote('"', &column.name), false, true, transaction).await?;
    }
    finish_alteration(cx, alteration, transaction).await
}

/// Drops the objects that use the row type of a relation that was in the catalog `before` and has been dropped. Fails with 2BP01 without
/// CASCADE.
pub(crate) async fn drop_users_of_rows(
    cx: &mut StatementContext,
    before: &Catalog,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let (path, now) = (cx.search_path(), transaction.catalog().clone());
    let is_gone = |id: &TableId| before.schema_of(*id).is_some() && !now.tables.contains_key(id) && !now.views.contains_key(id);
    let without_rows = |function: &Arc<FunctionDef>| {
        let relation =
            described(before, &path, function.types().filter_map(FunctionType::relation).chain(read_by_body(function)).find(is_gone)?);
        Some((function.id, format!("{} {}", function.kind_name(), signature(before, &path, function)), relation))
    };
    let left: Vec<(FunctionId, String, String)> = now.functions.0.values().filter_map(without_rows).collect();
    if let (false, Some((_, _, first))) = (cascade, left.first()) {
        let lines: Vec<String> = left.iter().map(|(_, function, relation)| format!("{function} depends on {relation}")).collect();
        return Err(dependent_objects_error(first, &lines));
    }
    drop_functions(cx, &left.iter().map(|(id, ..)| *id).collect(), true, transaction).await?;
    let mut dropped: Vec<String> = left.into_iter().map(|(_, function, _)| function).collect();
    // Few catalogs have a column of a row type or a cast to one, and one search saves a search for each dropped relation.
    if has_column_of_dropped_rows(transaction.catalog())
        || !Dependents::of(transaction.catalog(), UsedObject::RowTypes, &BTreeSet::new()).is_empty()
    {
        let gone: Vec<TableId> = before.tables.keys().chain(before.views.keys()).copied().filter(is_gone).collect();
        for id in gone {
            dropped.extend(
                drop_users_of(cx, UsedObject::Type(TypeId::of_rows(id)), &described(before, &path, id), cascade, transaction).await?,
            );
        }
    }
    notice_cascade(cx, &dropped);
    Ok(())
}
