//! UNDROP TABLE: a clone of the table as it was just before its drop, with its owner, grants, triggers and foreign keys.

use std::sync::Arc;

use quire_client::PastPoint;
use quire_error::sqlstate::class::{INTEGRITY_CONSTRAINT_VIOLATION, SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION};
use quire_error::{quoted, sqlstate};
use quire_syntax::identifiers::split;
use quire_syntax::parse::parse;
use quire_types::{Catalog, ConstraintKind, Event, Lsn, Rights, RightsTarget, TableDef, TableId};
use sqlparser::ast::{ObjectName, Statement};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::ddl::branching::cloned_rows::clone_rows;
use crate::ddl::branching::clones::{definitions, relocated_tables, source_of};
use crate::ddl::branching::renumbering::Renumbering;
use crate::ddl::branching::unattended::{disarm_foreign_key, is_orphan};
use crate::ddl::tables::alter_table::alter_table;
use crate::dml::response::Response;
use crate::names::inherited::constraint_above;
use crate::pg_catalog::objects::constraints::foreign_key_definition;
use crate::planner::statement_context::StatementContext;
use crate::postgres::oids::schema_name;
use crate::transaction::state::Transaction;

const WHAT: &str = "UNDROP TABLE";

pub(crate) async fn undrop_table(
    cx: &mut StatementContext,
    name: &ObjectName,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    transaction.check_writable(WHAT)?;
    let drop = last_drop(cx, name, transaction.view().lsn).await?;
    let all = cx.engine.client.past(PastPoint::Lsn(Lsn(drop.lsn.0 - 1))).await.map_err(client_error)?;
    let (then, now) = (all.catalog.of_database(cx.cell.database()), transaction.catalog().clone());
    let table = then.tables.get(&drop.table).ok_or_else(|| SqlError::internal("a table was not there before its drop"))?;
    if then.views.values().any(|view| view.rows_in() == Some(table.id)) {
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{}\" was a materialized view", table.name)));
    }
    let schema = cx.resolver(transaction, &[]).target_schema(Some(&schema_name(&then, table.schema)))?.id;
    cx.require(RightsTarget::Schema(schema), Rights::CREATE, transaction)?;
    let tables: Vec<_> = then.descendants(table).into_iter().filter(|table| !now.tables.contains_key(&table.id)).collect();
    let mut objects = relocated_tables(cx, &tables, (schema, &table.name), &then, &now)?;
    if let Some(foreign) = &table.foreign {
        let on = RightsTarget::Server(now.database, foreign.server);
        if !now.has_target(on) {
            let message = format!("the table needs server {}, which has been dropped since", then.called(on).1);
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        cx.require(on, Rights::USAGE, transaction)?;
    }
    objects.triggers = then.triggers.only(tables.iter().map(|table| table.id));
    let ids = Renumbering::of(&objects);
    for (key, trigger) in objects.triggers.clone().iter() {
        ids.trigger(trigger);
        if ids.take_missing(&then, &now).is_some() {
            warn(cx, format!("trigger \"{}\" is not restored, because an object that it needs has been dropped", trigger.name));
            objects.triggers.remove(key);
        }
    }
    transaction.copy(WHAT, [definitions(&objects, &ids, &then, &now)?, ids.rights(&objects)].concat())?;
    clone_rows(cx, &source_of(&all, objects), &ids, transaction).await?;
    restore_foreign_keys(cx, &tables, &ids, &then, transaction).await?;
    for parent in then.parents(table) {
        warn(cx, format!("table \"{}\" is not attached to \"{}\" again", table.name, parent.name));
    }
    for view in then.views.values().filter(|view| view.reads.iter().any(|read| read.id == table.id)) {
        let (kind, name) = then.called(RightsTarget::Relation(view.rows_in().unwrap_or(view.id)));
        warn(cx, format!("{kind} \"{name}\" is not restored"));
    }
    Ok(Response::Complete(WHAT.into()))
}

fn warn(cx: &mut StatementContext, message: String) {
    cx.notice("WARNING", sqlstate::WARNING, message);
}

/// Finds the most recent drop of a table with this name, in the first schema of the search path that had such a table.
async fn last_drop(cx: &StatementContext, name: &ObjectName, through: Lsn) -> Result<Event, SqlError> {
    let (schema, name) = split(name)?;
    let drops = cx.engine.client.history(cx.cell.database(), through, Some(&name)).await.map_err(client_error)?.events;
    let in_schema = |schema: &String| drops.iter().rfind(|drop| drop.dropped.as_ref().is_some_and(|dropped| dropped.schema == *schema));
    let found = schema.as_ref().map_or_else(|| cx.search_path().iter().find_map(in_schema), in_schema);
    found.cloned().ok_or_else(|| {
        SqlError::new(sqlstate::UNDEFINED_TABLE, format!("no table \"{name}\" has been dropped within the history"))
            .with_hint("The view quire_history lists the dropped tables.")
    })
}

/// Restores the foreign keys from and to undropped tables. They are added by ALTER TABLE and validated, because the other tables may have
/// changed since.
async fn restore_foreign_keys(
    cx: &mut StatementContext,
    restored: &[Arc<TableDef>],
    ids: &Renumbering,
    then: &Catalog,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let now = transaction.catalog().clone();
    let is_restored = |id: TableId| restored.iter().any(|table| table.id == id);
    // A table that was dropped too may be back under its name.
    let present = |old: &Arc<TableDef>| {
        let by_name = || now.table_by_name(now.schema_by_name(&schema_name(then, old.schema))?.id, &old.name);
        now.tables
            .get(&TableId(ids.get(old.id.0)))
            .map(|table| (table.clone(), table.clone()))
            .or_else(|| Some((by_name()?.clone(), old.clone())))
    };
    let qualified = |table: &TableDef| format!("{}.{}", quoted(&schema_name(&now, table.schema)), quoted(&table.name));
    for old in then.tables.values() {
        for (ordinal, key) in old.constraints.iter().enumerate() {
            let ConstraintKind::ForeignKey { references, .. } = &key.kind else { continue };
            let is_inherited = || old.id != restored[0].id && constraint_above(then, old, ordinal).is_some();
            if !(is_restored(old.id) || is_restored(*references)) || is_inherited() {
                continue;
            }
            let Some(((table, columns), (parent, keys))) = present(old).zip(then.tables.get(references).and_then(present)) else {
                warn(cx, format!("foreign key \"{}\" is not restored, because its other table has been dropped", key.name));
                continue;
            };
            let mut key = key.clone();
            if is_orphan(old.id, then, &now) {
                disarm_foreign_key(cx, &mut key);
            }
            let definition = foreign_key_definition(&columns, &key, &keys, &qualified(&parent));
            let sql = format!("ALTER TABLE {} ADD CONSTRAINT {} {definition}", qualified(&table), quoted(&key.name));
            let mut refusal = try_to_alter(cx, &sql, transaction).await?;
            if refusal.as_ref().is_some_and(|error| error.code == sqlstate::FOREIGN_KEY_VIOLATION) {
                warn(cx, format!("rows violate foreign key \"{}\", so it is NOT VALID", key.name));
                refusal = try_to_alter(cx, &format!("{sql} NOT VALID"), transaction).await?;
            }
            if let Some(error) = refusal {
                warn(cx, format!("foreign key \"{}\" is not restored: {}", key.name, error.message));
            }
        }
    }
    Ok(())
}

/// Runs an ALTER TABLE. If it fails because of rows, definitions or privileges, returns the error and leaves the transaction unchanged.
async fn try_to_alter(cx: &mut StatementContext, sql: &str, transaction: &mut Transaction) -> Result<Option<SqlError>, SqlError> {
    let before = transaction.clone();
    cx.cell.set(transaction.scope());
    let altered = async {
        let statement = parse(sql)?.remove(0);
        cx.authorize(&statement, transaction).await?;
        let Statement::AlterTable(alter) = statement else {
            return Err(SqlError::internal("an ALTER TABLE was read as something else"));
        };
        Box::pin(alter_table(cx, alter, transaction)).await
    };
    match Box::pin(altered).await {
        Err(error) if sqlstate::is_in(error.code, &[INTEGRITY_CONSTRAINT_VIOLATION, SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION]) => {
            *transaction = before;
            Ok(Some(error))
        }
        other => other.map(|_| None),
    }
}
