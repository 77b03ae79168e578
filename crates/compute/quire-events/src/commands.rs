//! The rows of `pg_event_trigger_ddl_commands`.
//!
//! PostgreSQL runs some statements as several commands, such as CREATE TABLE with a serial key, and lists each.

use quire_types::{Catalog, ConstraintKind, TableDef, TableId};
use serde_json::{Value, json};

use crate::context::Context;
use crate::descriptions::Describer;
use crate::objects::{Object, differing};
use crate::statements::{Ddl, Effect, New};

impl Ddl {
    /// Returns the statement's commands as JSON objects. `cx` has the catalog before the statement.
    pub fn commands(&self, cx: &Context<'_>, after: &Catalog) -> Vec<Value> {
        let was = Describer { catalog: cx.catalog, system: cx.system };
        let now = Describer { catalog: after, system: cx.system };
        let tag = self.tag.as_str();
        let mut commands: Vec<(&str, Object)> = vec![];
        match &self.effect {
            Effect::Grants(kind) => return vec![json!({ "command_tag": tag, "object_type": kind, "in_extension": false })],
            Effect::Alters(objects) => commands.extend(objects.iter().map(|object| (tag, renamed(object, &was, &now)))),
            Effect::AltersTable(id) => commands = table_commands(tag, *id, cx.catalog, after),
            Effect::Creates(new) => {
                for object in differing(after, cx.catalog).into_iter().filter(|object| is_created(new, object, &was, &now)) {
                    match (new, object) {
                        (New::Table(_), Object::Relation(id)) => commands.extend(table_commands(tag, id, cx.catalog, after)),
                        (New::ForeignTables, object) => commands.push(("CREATE FOREIGN TABLE", object)),
                        (_, object) => commands.push((tag, object)),
                    }
                }
            }
        }
        let row = |tag: &str, object: &Object| {
            let object = now.describe(object)?;
            Some(json!({
                "classid": object.class,
                "objid": object.oid,
                "objsubid": object.column,
                "command_tag": tag,
                "object_type": object.kind,
                "schema_name": object.own_schema(),
                "object_identity": object.identity,
                "in_extension": false,
            }))
        };
        commands.iter().filter_map(|(tag, object)| row(tag, object)).collect()
    }
}

/// Whether an object that may differ between the catalogs is the one that the statement has created.
fn is_created(new: &New, object: &Object, was: &Describer<'_>, now: &Describer<'_>) -> bool {
    let catalog = now.catalog;
    let is_of_kind = match (new, object) {
        (New::View(name), Object::Relation(id)) => return catalog.views.get(id).is_some_and(|view| view.name == *name),
        (New::Trigger(on), Object::Trigger(table, _)) => return *on == Some(*table),
        (New::Function, Object::Function(_)) => return true,
        (New::Table(name), Object::Relation(id)) => catalog.tables.get(id).is_some_and(|table| table.name == *name),
        (New::Sequence, Object::Relation(id)) => catalog.sequences.contains_key(id),
        (New::ForeignTables, Object::Relation(id)) => catalog.tables.get(id).is_some_and(|table| table.is_foreign()),
        (New::Index(on), Object::Index(table, _)) => *on == Some(*table),
        (New::Type(name), Object::Type(id)) => catalog.types.get(*id).is_some_and(|ty| ty.name == *name),
        (New::Extension(name), Object::Extension(own)) => name == own,
        (New::Schema, Object::Schema(_))
        | (New::Policy, Object::Policy(..))
        | (New::Text, Object::Text(_))
        | (New::Server, Object::Server(_))
        | (New::Publication, Object::Publication(_))
        | (New::Members, Object::PublishedTable(..) | Object::PublishedSchema(..)) => true,
        _ => false,
    };
    is_of_kind && !was.has(object)
}

/// Follows a constraint or an index to its new name. It keeps its place among its kind.
fn renamed(object: &Object, was: &Describer<'_>, now: &Describer<'_>) -> Object {
    let in_table = |id: &TableId, name: &str| {
        let ordinal = was.catalog.tables.get(id)?.constraints.iter().position(|constraint| constraint.name == name)?;
        Some(now.catalog.tables.get(id)?.constraints.get(ordinal)?.name.clone())
    };
    let new = || match object {
        Object::Constraint(id, name) => Some(Object::Constraint(*id, in_table(id, name)?)),
        Object::Index(id, name) => Some(Object::Index(*id, in_table(id, name)?)),
        Object::DomainCheck(id, name) => {
            let ordinal = was.catalog.types.get(*id)?.domain()?.checks.iter().position(|(own, _)| own == name)?;
            Some(Object::DomainCheck(*id, now.catalog.types.get(*id)?.domain()?.checks.get(ordinal)?.0.clone()))
        }
        _ => None,
    };
    if now.has(object) { object.clone() } else { new().unwrap_or_else(|| object.clone()) }
}

/// Returns the commands of a CREATE TABLE or ALTER TABLE in PostgreSQL's order.
fn table_commands<'a>(tag: &'a str, id: TableId, before: &Catalog, after: &Catalog) -> Vec<(&'a str, Object)> {
    let Some(table) = after.tables.get(&id) else { return vec![(tag, Object::Relation(id))] };
    let mut sequences: Vec<_> = after.sequences.values().filter(|sequence| sequence.owner.is_some_and(|(owner, _)| owner == id)).collect();
    sequences.sort_by_key(|sequence| sequence.owner);
    let mut commands: Vec<(&str, Object)> = vec![];
    let mut ownerships = vec![];
    for sequence in sequences {
        let object = Object::Relation(sequence.id);
        match before.sequences.get(&sequence.id) {
            None => {
                commands.push(("CREATE SEQUENCE", object.clone()));
                ownerships.push(("ALTER SEQUENCE", object));
            }
            Some(old) if old.epoch != sequence.epoch && old.schema == sequence.schema => commands.push(("ALTER SEQUENCE", object)),
            Some(_) => {}
        }
    }
    commands.push((tag, Object::Relation(id)));
    if !before.tables.contains_key(&id) && !table.is_partition() {
        commands.extend(constraint_commands(table));
    }
    commands.extend(ownerships);
    commands
}

/// Returns the commands that add a new table's indexes and foreign keys.
fn constraint_commands(table: &TableDef) -> Vec<(&'static str, Object)> {
    let mut commands: Vec<_> = table.indexes().map(|(_, name, _)| ("CREATE INDEX", Object::Index(table.id, name.to_string()))).collect();
    if table.constraints.iter().any(|constraint| matches!(constraint.kind, ConstraintKind::ForeignKey { .. })) {
        commands.push(("ALTER TABLE", Object::Relation(table.id)));
    }
    commands
}
