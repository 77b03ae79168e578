//! CREATE, ALTER and DROP TRIGGER, and enabling and disabling triggers.

use std::sync::Arc;

use quire_binder::names::searched;
use quire_binder::stored::Site;
use quire_binder::tree::HiddenColumn;
use quire_binder::tree::as_table;
use quire_error::sqlstate;
use quire_syntax::expressions::parse_sql_expression;
use quire_syntax::identifiers::{fold, not_a, split};
use quire_syntax::statements::triggers::{CreateTrigger, TriggerStatement};
use quire_types::{
    Catalog, CatalogChange, ColumnId, FunctionDef, FunctionId, FunctionType, Rights, RightsTarget, TableDef, TableId, TriggerChange,
    TriggerDef, TriggerEnabled, TriggerEvents, TriggerTiming,
};
use sqlparser::ast::{Ident, ObjectName};

use crate::SqlError;
use crate::base::builtin::{MODDATETIME, PG_CATALOG};
use crate::base::oids::new_oid;
use crate::ddl::tables::expressions::with_column_renamed;
use crate::dml::response::Response;
use crate::lower::environment::SessionEnvironment;
use crate::names::resolver::{Relation, Resolver};
use crate::planner::statement_context::StatementContext;
use crate::postgres::builtin_functions;
use crate::postgres::oids::schema_name;
use crate::transaction::scope::ScopeCell;
use crate::transaction::state::Transaction;

pub(crate) fn change_trigger(
    cx: &mut StatementContext,
    statement: &TriggerStatement,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    match statement {
        TriggerStatement::Create(create) => create_trigger(cx, create, transaction),
        TriggerStatement::Rename { name, table, to } => {
            let was = owned_trigger(cx, name, table, transaction)?;
            let now = TriggerDef { name: fold(to), ..was.as_ref().clone() };
            if transaction.catalog().triggers_on(was.table).any(|other| other.name == now.name) {
                return Err(trigger_exists(&now.name, table));
            }
            put_trigger("ALTER TRIGGER", Some(was), Some(now), transaction)
        }
        TriggerStatement::Drop { name, table, if_exists } => {
            let missing = |error: &SqlError| {
                [sqlstate::UNDEFINED_TABLE, sqlstate::UNDEFINED_OBJECT, sqlstate::INVALID_SCHEMA_NAME].contains(&error.code)
            };
            match owned_trigger(cx, name, table, transaction) {
                Err(error) if *if_exists && missing(&error) => {
                    let message = match error.code {
                        sqlstate::UNDEFINED_OBJECT => {
                            format!("trigger \"{}\" for relation \"{}\" does not exist, skipping", fold(name), split(table)?.1)
                        }
                        _ => format!("{}, skipping", error.message),
                    };
                    cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, message);
                    Ok(Response::Complete("DROP TRIGGER".into()))
                }
                was => put_trigger("DROP TRIGGER", Some(was?), None, transaction),
            }
        }
    }
}

/// Resolves the table or view of a trigger statement, and checks a privilege on it. Returns its id, its name, and whether it is a view.
fn trigger_relation(
    cx: &mut StatementContext,
    name: &ObjectName,
    right: Rights,
    transaction: &mut Transaction,
) -> Result<(TableId, String, bool), SqlError> {
    let path = cx.search_path();
    let resolver = cx.resolver(transaction, &path);
    let (id, name, is_view) = match resolver.find_relation(name)?.ok_or_else(|| resolver.missing(name))? {
        Relation::Table(table) => (table.id, table.name.clone(), false),
        Relation::View(view) => (view.id, view.name.clone(), true),
        Relation::ForeignTable(_) if right == Rights::TRIGGER => return Err(SqlError::unsupported("a trigger on a foreign table")),
        _ => return Err(not_a("a table or view", name)),
    };
    cx.require(RightsTarget::Relation(id), right, transaction)?;
    Ok((id, name, is_view))
}

fn owned_trigger(
    cx: &mut StatementContext,
    name: &Ident,
    table: &ObjectName,
    transaction: &mut Transaction,
) -> Result<Arc<TriggerDef>, SqlError> {
    let (id, table, _) = trigger_relation(cx, table, Rights::OWNERSHIP, transaction)?;
    let name = fold(name);
    let found = transaction.catalog().triggers_on(id).find(|trigger| trigger.name == name).cloned();
    found.ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("trigger \"{name}\" for table \"{table}\" does not exist")))
}

/// Resolves a trigger's function, which must take no arguments and return `trigger`.
fn trigger_function(cx: &StatementContext, name: &ObjectName, transaction: &Transaction) -> Result<FunctionId, SqlError> {
    let path = cx.search_path();
    let resolver = cx.resolver(transaction, &path);
    let found = resolver.functions(name, |function: &FunctionDef| function.given().count() == 0)?.into_iter().next();
    let shown = || split(name).map(|(_, name)| name).unwrap_or_default();
    let (schema, _) = split(name)?;
    match found.filter(|function| !is_hidden_by_builtin(&cx.cell, function, schema.as_deref(), &resolver)) {
        Some(function) if function.returns == FunctionType::TRIGGER => Ok(function.id),
        Some(_) => Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, format!("function {} must return type trigger", shown()))),
        None => {
            let is_there = shown() != MODDATETIME || transaction.catalog().extension(MODDATETIME).is_some();
            let builtin = builtin_functions::trigger_function(&shown()).filter(|_| is_there);
            builtin.ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("function {}() does not exist", shown())))
        }
    }
}

/// Whether the search path finds a built-in trigger function before a user's function of the same name. In an extension's own schema, a
/// function that the current role trusts comes first.
fn is_hidden_by_builtin(cell: &ScopeCell, function: &FunctionDef, schema: Option<&str>, resolver: &Resolver<'_>) -> bool {
    let catalog = resolver.catalog;
    let home = match function.name.as_str() {
        MODDATETIME => catalog.extension(MODDATETIME),
        name => builtin_functions::trigger_function(name).and(Some(PG_CATALOG)),
    };
    let Some(home) = home else { return false };
    if home == function.schema {
        return !cell.trusts(function, catalog);
    }
    let builtins = if home == PG_CATALOG { "pg_catalog".to_string() } else { schema_name(catalog, home) };
    let users = schema_name(catalog, function.schema);
    searched(resolver.search_path, schema).take_while(|name| *name != users).any(|name| name == builtins)
}

fn create_trigger(cx: &mut StatementContext, create: &CreateTrigger, transaction: &mut Transaction) -> Result<Response, SqlError> {
    let (table, table_name, is_view) = trigger_relation(cx, &create.table, Rights::TRIGGER, transaction)?;
    check_kind(create, &table_name, is_view)?;
    check_transition_tables(create, &table_name, is_view)?;
    let function = trigger_function(cx, &create.function, transaction)?;
    if transaction.catalog().functions.get(function).is_some() {
        // EXECUTE is checked only now, not for the roles that fire the trigger later.
        cx.require(RightsTarget::Function(function), Rights::EXECUTE, transaction)?;
    }
    let catalog = transaction.catalog().clone();
    let def = catalog.tables.get(&table);
    let column = |name: &Ident| {
        let name = fold(name);
        let found = def.and_then(|def| def.columns.iter().find(|column| column.name == name)).map(|column| column.id);
        found.ok_or_else(|| {
            SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" of relation \"{table_name}\" does not exist"))
        })
    };
    let columns = create.columns.iter().map(column).collect::<Result<Vec<_>, _>>()?;
    let rows = def.map(|def| def.as_ref().clone()).or_else(|| catalog.views.get(&table).map(|view| as_table(view)));
    let condition = create.condition.as_ref().zip(rows).map(|(sql, rows)| condition_text(&cx.cell, create, &rows, sql)).transpose()?;
    let from = match create.constraint.as_ref().and_then(|(_, from)| from.as_ref()) {
        Some(from) => Some(trigger_relation(cx, from, Rights::TRIGGER, transaction)?.0),
        None => None,
    };
    let name = fold(&create.name);
    let was = catalog.triggers_on(table).find(|trigger| trigger.name == name).cloned();
    if was.is_some() && !create.or_replace {
        return Err(trigger_exists(&name, &create.table));
    }
    let trigger = TriggerDef {
        id: was.as_ref().map_or_else(new_oid, |was| was.id),
        table,
        name,
        function,
        timing: create.timing,
        for_each_row: create.for_each_row,
        events: create.events,
        columns,
        condition,
        arguments: create.arguments.clone(),
        old_table: create.old_table.as_ref().map(fold),
        new_table: create.new_table.as_ref().map(fold),
        constraint: create.constraint.as_ref().map(|(deferrable, _)| (*deferrable, from)),
        enabled: TriggerEnabled::Origin,
    };
    put_trigger("CREATE TRIGGER", was, Some(trigger), transaction)
}

/// Records the creation, change or drop of a trigger. Its table gets a new version, so that statements that change its rows are planned
/// again.
fn put_trigger(
    what: &str,
    was: Option<Arc<TriggerDef>>,
    now: Option<TriggerDef>,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let now = now.map(Arc::new);
    if let Some(table) = now.as_ref().or(was.as_ref()).map(|trigger| trigger.table) {
        transaction.touch(what, table)?;
    }
    transaction.change(what, CatalogChange::Trigger(TriggerChange { was, now }))?;
    Ok(Response::Complete(what.into()))
}

/// Runs ALTER TABLE … ENABLE or DISABLE TRIGGER, for one trigger or for ALL or USER.
pub(crate) fn enable_triggers(
    table: TableId,
    name: &Ident,
    enabled: TriggerEnabled,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let is_all = name.quote_style.is_none() && ["all", "user"].contains(&fold(name).as_str());
    let triggers: Vec<Arc<TriggerDef>> = transaction.catalog().triggers_on(table).cloned().collect();
    let chosen: Vec<_> = triggers.into_iter().filter(|trigger| is_all || trigger.name == fold(name)).collect();
    if chosen.is_empty() && !is_all {
        let table = transaction.catalog().tables.get(&table).map(|table| table.name.clone()).unwrap_or_default();
        return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("trigger \"{}\" for table \"{table}\" does not exist", fold(name))));
    }
    for was in chosen.into_iter().filter(|trigger| trigger.enabled != enabled) {
        // ALTER TABLE gives the table a new version itself.
        let now = Some(Arc::new(TriggerDef { enabled, ..was.as_ref().clone() }));
        transaction.change("ALTER TABLE", CatalogChange::Trigger(TriggerChange { was: Some(was), now }))?;
    }
    Ok(())
}

fn unsupported(message: &str) -> Result<(), SqlError> {
    Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message))
}

fn invalid(message: &str) -> Result<(), SqlError> {
    Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message))
}

/// Checks that a new trigger's timing, level and events are allowed on a table or on a view.
fn check_kind(create: &CreateTrigger, table: &str, is_view: bool) -> Result<(), SqlError> {
    let wrong = |detail: &str| {
        let kind = if is_view { "view" } else { "table" };
        Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{table}\" is a {kind}")).with_detail(detail))
    };
    let is_instead = create.timing == TriggerTiming::InsteadOf;
    if !is_view && is_instead {
        return wrong("Tables cannot have INSTEAD OF triggers.");
    }
    if is_view && !is_instead && create.for_each_row {
        return wrong("Views cannot have row-level BEFORE or AFTER triggers.");
    }
    if is_view && create.events.truncate {
        return wrong("Views cannot have TRUNCATE triggers.");
    }
    if create.events.truncate && create.for_each_row {
        return unsupported("TRUNCATE FOR EACH ROW triggers are not supported");
    }
    match is_instead {
        true if !create.for_each_row => unsupported("INSTEAD OF triggers must be FOR EACH ROW"),
        true if create.condition.is_some() => unsupported("INSTEAD OF triggers cannot have WHEN conditions"),
        true if !create.columns.is_empty() => unsupported("INSTEAD OF triggers cannot have column lists"),
        _ => Ok(()),
    }
}

/// Validates the REFERENCING clause of a new trigger.
fn check_transition_tables(create: &CreateTrigger, table: &str, is_view: bool) -> Result<(), SqlError> {
    let (old, new) = (create.old_table.as_ref().map(fold), create.new_table.as_ref().map(fold));
    if old.is_none() && new.is_none() {
        return Ok(());
    }
    let TriggerEvents { insert, update, delete, truncate } = create.events;
    if is_view {
        let error = SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{table}\" is a view"));
        return Err(error.with_detail("Triggers on views cannot have transition tables."));
    }
    if create.timing != TriggerTiming::After {
        return invalid("transition table name can only be specified for an AFTER trigger");
    }
    if truncate {
        return unsupported("TRUNCATE triggers with transition tables are not supported");
    }
    if [insert, update, delete].iter().filter(|event| **event).count() != 1 {
        return unsupported("transition tables cannot be specified for triggers with more than one event");
    }
    if !create.columns.is_empty() {
        return unsupported("transition tables cannot be specified for triggers with column lists");
    }
    if new.is_some() && delete {
        return invalid("NEW TABLE can only be specified for an INSERT or UPDATE trigger");
    }
    if old.is_some() && insert {
        return invalid("OLD TABLE can only be specified for a DELETE or UPDATE trigger");
    }
    if old == new {
        return invalid("OLD TABLE name and NEW TABLE name cannot be the same");
    }
    Ok(())
}

/// Binds and validates a trigger's WHEN condition, and returns its stored text.
fn condition_text(cell: &ScopeCell, create: &CreateTrigger, table: &TableDef, written: &str) -> Result<String, SqlError> {
    let env = SessionEnvironment::new(cell);
    let mut bound = Site::Trigger(table).bind(&env, &parse_sql_expression(written)?).map_err(SqlError::without_place)?;
    let sql = bound.stored(&env)?;
    bound.expand_hidden_columns();
    let ids = bound.ids();
    if bound.relations.iter().any(|row| HiddenColumn::ALL.iter().any(|hidden| ids.contains(&hidden.id(row.id)))) {
        return Err(SqlError::unsupported("a system column in a trigger's WHEN condition"));
    }
    let mut read = table.columns.iter().zip(&bound.relations[1].columns).filter(|(_, new)| ids.contains(&new.id));
    if let Some((column, _)) = read.find(|(column, _)| column.is_virtual && create.timing == TriggerTiming::Before) {
        let message = "BEFORE trigger's WHEN condition cannot reference NEW generated columns";
        let detail = format!("Column \"{}\" is a generated column.", column.name);
        return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message).with_detail(detail));
    }
    let [old, new] = [0, 1].map(|row: usize| bound.relations[row].columns.iter().any(|column| ids.contains(&column.id)));
    check_rows(create, old, new).map(|()| sql)
}

/// Checks that a trigger has the OLD and NEW rows that its WHEN condition reads.
fn check_rows(create: &CreateTrigger, old: bool, new: bool) -> Result<(), SqlError> {
    if !create.for_each_row && (old || new) {
        return invalid("statement trigger's WHEN condition cannot reference column values");
    }
    if create.events.insert && old {
        return invalid("INSERT trigger's WHEN condition cannot reference OLD values");
    }
    if create.events.delete && new {
        return invalid("DELETE trigger's WHEN condition cannot reference NEW values");
    }
    Ok(())
}

/// Builds the error 42710 for a trigger name that the table already has.
fn trigger_exists(name: &str, table: &ObjectName) -> SqlError {
    let table = split(table).map(|(_, name)| name).unwrap_or_default();
    SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("trigger \"{name}\" for relation \"{table}\" already exists"))
}

/// Updates the WHEN conditions of a table's triggers for a renamed column.
pub(super) fn rename_column(
    cell: &ScopeCell,
    table: &TableDef,
    from: &str,
    to: &str,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let Some(place) = table.column_index(from) else { return Ok(()) };
    let triggers: Vec<_> = transaction.catalog().triggers_on(table.id).cloned().collect();
    for was in triggers {
        let condition = was.condition.as_ref().map(|sql| with_column_renamed(cell, Site::Trigger(table), sql, place, to)).transpose()?;
        if condition != was.condition {
            let now = Some(Arc::new(TriggerDef { condition, ..was.as_ref().clone() }));
            transaction.change("ALTER TABLE", CatalogChange::Trigger(TriggerChange { was: Some(was), now }))?;
        }
    }
    Ok(())
}

/// Returns the triggers of a table that use a column in UPDATE OF or in WHEN.
pub(super) fn triggers_using(
    cell: &ScopeCell,
    table: &TableDef,
    column: ColumnId,
    catalog: &Catalog,
) -> Result<Vec<Arc<TriggerDef>>, SqlError> {
    let (env, mut using) = (SessionEnvironment::new(cell), vec![]);
    for trigger in catalog.triggers_on(table.id) {
        let condition = trigger.condition.as_ref().map(|sql| Site::Trigger(table).read(&env, sql)).transpose()?;
        if trigger.columns.contains(&column) || condition.is_some_and(|condition| condition.columns().contains(&column)) {
            using.push(trigger.clone());
        }
    }
    Ok(using)
}
