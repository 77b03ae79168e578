//! Fires event triggers around a statement, and before it rewrites a table. quire-events says what the triggers learn.
//!
//! The triggers run within the statement and its transaction. So an error undoes the statement, and a restart undoes the triggers' work.

use std::sync::Arc;

use quire_client::View;
use quire_error::sqlstate;
use quire_events::{Context, Ddl, Event, RunningDdl, SystemCatalogs, fires, rewrite_reason};
use quire_settings::postgres_version::PostgresVersion;
use quire_syntax::statements::routines::RoutineName;
use quire_syntax::statements::{Command, PgStatement};
use quire_types::{Catalog, ColumnId, DdlEvent, FunctionId, RoleId, TableDef};

use crate::SqlError;
use crate::base::builtin::EXTENSIONS;
use crate::dml::triggers::firing::is_replica_session;
use crate::names::resolver::Resolver;
use crate::pg_catalog::objects::not_nulls;
use crate::planner::function_service::FiredEvent;
use crate::planner::statement_context::StatementContext;
use crate::postgres::oids;
use crate::transaction::state::Transaction;

const SYSTEM_CATALOGS: SystemCatalogs = SystemCatalogs {
    index: oids::index_oid,
    constraint: oids::constraint_oid,
    default: oids::default_oid,
    not_null: oids::not_null_oid,
    not_null_name: |catalog, table, place| {
        not_nulls::of_table(catalog, table).into_iter().find(|own| own.place == place).map(|own| own.name)
    },
    rule: oids::rule_oid,
    domain_check: oids::domain_check_oid,
    composite_class: oids::composite_class_oid,
    extension: |name| EXTENSIONS.iter().position(|known| known.name == name).map_or(0, oids::extension_oid),
};

/// The catalog and the session's state when a statement begins.
struct Beginning {
    view: Arc<View>,
    catalog: Arc<Catalog>,
    path: Arc<[String]>,
    role: RoleId,
    is_version_18: bool,
}

impl Beginning {
    fn of(cx: &StatementContext, transaction: &Transaction) -> Result<Beginning, SqlError> {
        let is_version_18 = cx.settings.lock().postgres_version() == PostgresVersion::V18;
        let role = cx.cell.identity()?.current;
        Ok(Beginning {
            view: transaction.view().clone(),
            catalog: transaction.catalog().clone(),
            path: cx.search_path(),
            role,
            is_version_18,
        })
    }

    fn with_context<T>(&self, look: impl FnOnce(&Context<'_>) -> T) -> T {
        let resolver = Resolver { catalog: &self.catalog, search_path: &self.path };
        // A name that cannot be resolved fails the statement itself.
        let find_routine = |name: &RoutineName| resolver.find_routine(name).ok().flatten().map(|function| function.id);
        look(&Context {
            catalog: &self.catalog,
            path: &self.path,
            role: self.role,
            is_version_18: self.is_version_18,
            system: SYSTEM_CATALOGS,
            find_routine: &find_routine,
        })
    }
}

/// A statement between its events `ddl_command_start` and `ddl_command_end`.
pub(crate) struct StartedDdl {
    ddl: Ddl,
    beginning: Beginning,
    running: Arc<RunningDdl>,
    /// Whether the statement is a part of the running one, and so fires no events of its own.
    is_inner: bool,
    /// Whether the statement's new tables share the segments of another.
    is_clone: bool,
}

/// Whether the session's database has event triggers, enabled or not.
pub(crate) fn has_event_triggers(catalog: &Catalog) -> bool {
    catalog.event_triggers_of(catalog.database).next().is_some()
}

/// Fires `ddl_command_start`. Returns `None` for a statement that has no events.
pub(crate) async fn start_ddl(
    cx: &mut StatementContext,
    command: &Command,
    transaction: &mut Transaction,
) -> Result<Option<StartedDdl>, SqlError> {
    let read = |beginning: Beginning| beginning.with_context(|context| Ddl::of(command, context)).map(|ddl| (ddl, beginning));
    let Some((ddl, beginning)) = read(Beginning::of(cx, transaction)?) else { return Ok(None) };
    if let Some(running) = cx.cell.events.statement() {
        return Ok(Some(StartedDdl { ddl, beginning, running, is_inner: true, is_clone: false }));
    }
    let is_enabled = cx.settings.lock().get("event_triggers")? == "on";
    if !is_enabled {
        return Ok(None);
    }
    fire(cx, Event::new(DdlEvent::CommandStart, &ddl.tag), transaction).await?;
    // The triggers may have changed what the statement's names mean.
    let Some((ddl, beginning)) = read(Beginning::of(cx, transaction)?) else { return Ok(None) };
    let running = cx.cell.events.begin_statement(&ddl.tag);
    let is_clone = matches!(command, Command::Pg(own) if matches!(**own, PgStatement::Clone(_) | PgStatement::Undrop(_)));
    Ok(Some(StartedDdl { ddl, beginning, running, is_inner: false, is_clone }))
}

/// Fires `sql_drop` if the statement has dropped anything, and then `ddl_command_end`.
pub(crate) async fn end_ddl(cx: &mut StatementContext, started: StartedDdl, transaction: &mut Transaction) -> Result<(), SqlError> {
    let StartedDdl { ddl, beginning, running, is_inner, is_clone } = started;
    let after = transaction.catalog().clone();
    let commands = beginning.with_context(|context| ddl.commands(context, &after));
    if is_inner {
        running.collect(commands);
        return Ok(());
    }
    // A restart for these locks must be the statement's own, and not that of a statement in a trigger.
    if transaction.has_redefined() {
        Box::pin(cx.lock_redefined_tables(beginning.view.clone(), transaction)).await?;
    }
    let mut clones = vec![];
    for table in after.tables.values().filter(|table| is_clone && !beginning.catalog.tables.contains_key(&table.id)) {
        clones.push((table.clone(), transaction.write_mark(table.id)));
    }
    let end = Event { commands: running.with_inner(commands), ..Event::new(DdlEvent::CommandEnd, &ddl.tag) };
    if !functions_for(cx, DdlEvent::SqlDrop, &ddl.tag, &after).is_empty() {
        let dropped = beginning.with_context(|context| ddl.dropped(context, &after));
        if !dropped.is_empty() {
            fire(cx, Event { kind: DdlEvent::SqlDrop, dropped, ..end.clone() }, transaction).await?;
        }
    }
    fire(cx, end, transaction).await?;
    // The log takes a write that shares segments without the checks of other writes.
    match clones.iter().find(|(table, mark)| transaction.write_mark(table.id) != *mark) {
        Some((table, _)) => Err(SqlError::unsupported(format!("changing the rows of the clone \"{}\" in an event trigger", table.name))),
        None => Ok(()),
    }
}

/// Fires `table_rewrite` if PostgreSQL rewrites a table for this alteration. `converted` has the columns whose values are computed again,
/// each with whether it has a USING. Fails with 55006 if a trigger alters or drops the table.
pub(crate) async fn announce_rewrite(
    cx: &mut StatementContext,
    old: &TableDef,
    new: &TableDef,
    converted: &[(ColumnId, bool)],
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let Some(running) = cx.cell.events.statement().filter(|running| running.tag == "ALTER TABLE") else { return Ok(()) };
    let time_zone = cx.settings.lock().get("timezone")?;
    let reason = rewrite_reason(old, new, converted, transaction.catalog(), &time_zone);
    if reason == 0 {
        return Ok(());
    }
    let version = |transaction: &Transaction| transaction.catalog().tables.get(&old.id).map(|table| table.version);
    let before = version(transaction);
    fire(cx, Event { rewrite: Some((old.id, reason)), ..Event::new(DdlEvent::TableRewrite, &running.tag) }, transaction).await?;
    if version(transaction) != before {
        let message = format!("cannot ALTER TABLE \"{}\" because it is being used by active queries in this session", old.name);
        return Err(SqlError::new(sqlstate::OBJECT_IN_USE, message));
    }
    Ok(())
}

/// Returns the functions of the triggers that fire at an event, in the order of the triggers' names.
fn functions_for(cx: &StatementContext, event: DdlEvent, tag: &str, catalog: &Catalog) -> Vec<FunctionId> {
    let is_replica = is_replica_session(cx);
    catalog
        .event_triggers_of(catalog.database)
        .filter(|trigger| fires(trigger, event, tag, is_replica))
        .map(|trigger| trigger.function)
        .collect()
}

async fn fire(cx: &mut StatementContext, event: Event, transaction: &mut Transaction) -> Result<(), SqlError> {
    let functions = functions_for(cx, event.kind, &event.tag, transaction.catalog());
    if functions.is_empty() {
        return Ok(());
    }
    let event = cx.cell.events.begin_event(event)?;
    for id in functions {
        // An earlier trigger may have dropped this one with its function.
        let Some(function) = transaction.catalog().functions.get(id).cloned() else { continue };
        cx.call_event_trigger(FiredEvent { function, event: event.clone() }, transaction).await?;
    }
    // What the statement goes on to create belongs to its own role, and not to the owner of a SECURITY DEFINER function.
    transaction.set_role_and_needs(cx.cell.identity()?.current, []);
    cx.cell.set(transaction.scope());
    Ok(())
}
