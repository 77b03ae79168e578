//! CREATE, ALTER, DROP and COMMENT ON EVENT TRIGGER.

use quire_binder::builtins::functions_named;
use quire_error::sqlstate;
use quire_syntax::identifiers::split;
use quire_syntax::statements::event_triggers::{CreateEventTrigger, EventFilter, EventTriggerAction, EventTriggerStatement};
use quire_types::{Catalog, DdlEvent, EventTrigger, FunctionId, FunctionType, RoleId, TriggerEnabled};
use sqlparser::ast::ObjectName;

use crate::SqlError;
use crate::base::oids::new_oid;
use crate::ddl::access::role_access::{denied, role_named};
use crate::dml::response::Response;
use crate::names::resolver::Resolver;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

pub(super) fn change_event_trigger(
    cx: &mut StatementContext,
    statement: &EventTriggerStatement,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let tag = statement.tag();
    let catalog = transaction.catalog().clone();
    let role = cx.cell.identity()?.current;
    transaction.check_writable(tag)?;
    match statement {
        EventTriggerStatement::Create(create) => {
            let path = cx.search_path();
            let trigger = new_trigger(create, role, &cx.resolver(transaction, &path))?;
            transaction.change(tag, trigger.creation())?;
        }
        EventTriggerStatement::Alter { name, action } => {
            let was = owned(name, role, &catalog)?;
            let now = match action {
                EventTriggerAction::Enable(enabled) => EventTrigger { enabled: *enabled, ..was.clone() },
                EventTriggerAction::RenameTo(name) => EventTrigger { name: free_name(name, &catalog)?, ..was.clone() },
                EventTriggerAction::OwnerTo(owner) => given_to(was, role_named(cx, owner, &catalog)?, &catalog)?,
            };
            transaction.change(tag, was.change_to(now))?;
        }
        EventTriggerStatement::Comment { name, text } => {
            let was = owned(name, role, &catalog)?;
            let comment = text.clone().filter(|text| !text.is_empty());
            transaction.change(tag, was.change_to(EventTrigger { comment, ..was.clone() }))?;
        }
        EventTriggerStatement::Drop { names, if_exists } => {
            for (at, name) in names.iter().enumerate() {
                match owned(name, role, &catalog) {
                    Err(error) if *if_exists && error.code == sqlstate::UNDEFINED_OBJECT => {
                        cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("{}, skipping", error.message));
                    }
                    _ if names[..at].contains(name) => {}
                    was => transaction.change(tag, was?.removal())?,
                }
            }
        }
    }
    Ok(Response::Complete(tag.into()))
}

/// Gives a role's event triggers in the current database to the role `to`, or drops them if there is none.
pub(super) fn pass_on(what: &str, from: RoleId, to: Option<RoleId>, transaction: &mut Transaction) -> Result<(), SqlError> {
    let catalog = transaction.catalog().clone();
    for was in catalog.event_triggers_of(catalog.database).filter(|trigger| trigger.owner == from) {
        let change = match to {
            Some(owner) => was.change_to(given_to(was, owner, &catalog)?),
            None => was.removal(),
        };
        transaction.change(what, change)?;
    }
    Ok(())
}

/// Checks a new event trigger in PostgreSQL's order. Programs for hosted servers go on without the trigger after 42501, so that comes
/// first.
fn new_trigger(create: &CreateEventTrigger, role: RoleId, resolver: &Resolver<'_>) -> Result<EventTrigger, SqlError> {
    let catalog = resolver.catalog;
    if !catalog.access.is_superuser(role) {
        return Err(denied(format!("permission denied to create event trigger \"{}\"", create.name))
            .with_hint("Must be superuser to create an event trigger."));
    }
    let event = event_named(&create.event)?;
    let tags = filtered_tags(event, &create.filters)?;
    let name = free_name(&create.name, catalog)?;
    let function = trigger_function(&create.function, resolver)?;
    let enabled = TriggerEnabled::Origin;
    Ok(EventTrigger { id: new_oid(), database: catalog.database, name, owner: role, event, function, tags, enabled, comment: None })
}

fn event_named(name: &str) -> Result<DdlEvent, SqlError> {
    match DdlEvent::from_name(name) {
        Some(event) => Ok(event),
        None if name == "login" => Err(SqlError::unsupported("an event trigger on login")
            .with_hint("The events are ddl_command_start, ddl_command_end, sql_drop and table_rewrite.")),
        None => Err(SqlError::syntax(format!("unrecognized event name \"{name}\""))),
    }
}

/// Returns the command tags that the conditions after WHEN name, in upper case.
fn filtered_tags(event: DdlEvent, filters: &[EventFilter]) -> Result<Vec<String>, SqlError> {
    for (at, filter) in filters.iter().enumerate() {
        if filter.variable != "tag" {
            return Err(SqlError::syntax(format!("unrecognized filter variable \"{}\"", filter.variable)));
        }
        if at > 0 {
            return Err(SqlError::syntax("filter variable \"tag\" specified more than once"));
        }
    }
    let tags = filters.iter().flat_map(|filter| &filter.values);
    tags.map(|tag| quire_events::check_tag(event, tag).map(|()| tag.to_ascii_uppercase())).collect()
}

/// Resolves an event trigger's function, which must take no arguments and return `event_trigger`. No built-in function does.
fn trigger_function(name: &ObjectName, resolver: &Resolver<'_>) -> Result<FunctionId, SqlError> {
    let (schema, bare) = split(name)?;
    let is_builtin = schema.as_deref().is_none_or(|schema| schema == "pg_catalog")
        && functions_named(&bare).iter().any(|builtin| builtin.arguments.is_empty());
    let shown = schema.map_or_else(|| bare.clone(), |schema| format!("{schema}.{bare}"));
    match resolver.functions(name, |function| function.given().next().is_none())?.first() {
        Some(function) if function.returns == FunctionType::EVENT_TRIGGER && function.language == "sql" => Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            format!("function {shown} of an event trigger cannot be written in SQL"),
        )),
        Some(function) if function.returns == FunctionType::EVENT_TRIGGER => Ok(function.id),
        None if !is_builtin => Err(SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("function {shown}() does not exist"))),
        _ => Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, format!("function {shown} must return type event_trigger"))),
    }
}

/// Looks up an event trigger, which a role must own.
fn owned<'c>(name: &str, role: RoleId, catalog: &'c Catalog) -> Result<&'c EventTrigger, SqlError> {
    match catalog.event_trigger_named(name) {
        None => Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("event trigger \"{name}\" does not exist"))),
        Some(found) if catalog.access.has_rights_of(role, found.owner) => Ok(found),
        Some(_) => Err(denied(format!("must be owner of event trigger {name}"))),
    }
}

fn free_name(name: &str, catalog: &Catalog) -> Result<String, SqlError> {
    match catalog.event_trigger_named(name) {
        Some(_) => Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("event trigger \"{name}\" already exists"))),
        None => Ok(name.to_string()),
    }
}

/// Returns an event trigger with a new owner, which must be a superuser.
fn given_to(trigger: &EventTrigger, owner: RoleId, catalog: &Catalog) -> Result<EventTrigger, SqlError> {
    if owner != trigger.owner && !catalog.access.is_superuser(owner) {
        return Err(denied(format!("permission denied to change owner of event trigger \"{}\"", trigger.name))
            .with_hint("The owner of an event trigger must be a superuser."));
    }
    Ok(EventTrigger { owner, ..trigger.clone() })
}
