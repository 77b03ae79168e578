//! Triggers as the catalogs have them: `pg_trigger`, `information_schema.triggers`, `pg_get_triggerdef`.

use std::sync::Arc;

use quire_binder::Type;
use quire_binder::stored::Site;
use quire_error::quoted;
use quire_types::{Catalog, ColumnId, Deferrable, TriggerDef, TriggerTiming};

use crate::lower::shown_expressions;
use crate::names::function_calls::{placed, shown_name};
use crate::pg_catalog::rows::{Row, count, int, numbers, oid, text, truth};
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::postgres::builtin_functions::trigger_function_name;
use crate::postgres::oids::schema_name;

/// Returns the bit mask for a trigger's `pg_trigger.tgtype`.
fn bits(trigger: &TriggerDef) -> i64 {
    let events = trigger.events;
    let parts = [
        (trigger.for_each_row, 1),
        (trigger.timing == TriggerTiming::Before, 2),
        (events.insert, 4),
        (events.delete, 8),
        (events.update, 16),
        (events.truncate, 32),
        (trigger.timing == TriggerTiming::InsteadOf, 64),
    ];
    parts.into_iter().filter(|(is_so, _)| *is_so).map(|(_, bit)| bit).sum()
}

fn column_number(catalog: &Catalog, trigger: &TriggerDef, id: ColumnId) -> Option<usize> {
    catalog.tables.get(&trigger.table)?.columns.iter().position(|column| column.id == id).map(|at| at + 1)
}

/// Returns the rows of `pg_trigger`.
pub(crate) fn rows(catalog: &Catalog) -> Vec<Row> {
    let row = |trigger: &Arc<TriggerDef>| {
        let deferrable = trigger.constraint.map_or(Deferrable::Not, |(deferrable, _)| deferrable);
        let from = trigger.constraint.and_then(|(_, from)| from).map_or(0, |from| from.0);
        let columns = trigger.columns.iter().filter_map(|id| column_number(catalog, trigger, *id)).map(|number| number as i16);
        let mut row = Row::from([
            ("oid", oid(trigger.id)),
            ("tgrelid", oid(trigger.table.0)),
            ("tgparentid", oid(0)),
            ("tgname", text(&trigger.name)),
            ("tgfoid", oid(trigger.function.0)),
            ("tgtype", int(bits(trigger))),
            ("tgenabled", text(trigger.enabled.letter())),
            ("tgisinternal", truth(false)),
            ("tgconstrrelid", oid(from)),
            ("tgconstrindid", oid(0)),
            ("tgconstraint", oid(0)),
            ("tgdeferrable", truth(deferrable != Deferrable::Not)),
            ("tginitdeferred", truth(deferrable == Deferrable::InitiallyDeferred)),
            ("tgnargs", count(trigger.arguments.len())),
            ("tgattr", numbers(columns)),
            ("tgargs", text(trigger.arguments.iter().map(|argument| format!("{argument}\\000")).collect::<String>())),
        ]);
        trigger.condition.iter().for_each(|condition| row.insert("tgqual", text(condition)));
        trigger.old_table.iter().for_each(|name| row.insert("tgoldtable", text(name)));
        trigger.new_table.iter().for_each(|name| row.insert("tgnewtable", text(name)));
        row
    };
    catalog.triggers.values().map(row).collect()
}

fn timing(trigger: &TriggerDef) -> &'static str {
    match trigger.timing {
        TriggerTiming::Before => "BEFORE",
        TriggerTiming::After => "AFTER",
        TriggerTiming::InsteadOf => "INSTEAD OF",
    }
}

fn events(trigger: &TriggerDef) -> Vec<&'static str> {
    let events = trigger.events;
    let all = [(events.insert, "INSERT"), (events.delete, "DELETE"), (events.update, "UPDATE"), (events.truncate, "TRUNCATE")];
    all.into_iter().filter(|(fires, _)| *fires).map(|(_, name)| name).collect()
}

/// Formats a trigger's action, such as `EXECUTE FUNCTION f('a')`.
fn action(seen: &VisibleCatalog<'_>, trigger: &TriggerDef) -> String {
    let name = match seen.catalog.functions.get(trigger.function) {
        Some(function) => shown_name(seen.catalog, seen.path, function),
        None => {
            let name = trigger_function_name(trigger.function).unwrap_or("-");
            // The trigger function of an extension has the extension's name.
            seen.catalog.extension(name).map_or_else(|| name.to_string(), |schema| placed(seen.catalog, seen.path, schema, name))
        }
    };
    let arguments = trigger.arguments.iter().map(|argument| format!("'{}'", argument.replace('\'', "''")));
    format!("EXECUTE FUNCTION {name}({})", arguments.collect::<Vec<_>>().join(", "))
}

/// Implements `pg_get_triggerdef`.
pub(crate) fn definition(seen: &VisibleCatalog<'_>, oid: i64, pretty: bool) -> Option<String> {
    let trigger = seen.catalog.triggers.values().find(|trigger| i64::from(trigger.id) == oid)?;
    let table = seen.catalog.tables.get(&trigger.table).map(|table| (table.schema, &table.name));
    let (schema, name) = table.or_else(|| seen.catalog.views.get(&trigger.table).map(|view| (view.schema, &view.name)))?;
    let table = match pretty {
        true => seen.class_name(trigger.table.0.into()),
        false => format!("{}.{}", quoted(&schema_name(seen.catalog, schema)), quoted(name)),
    };
    let columns = trigger.columns.iter().filter_map(|id| seen.catalog.tables.get(&trigger.table)?.column(*id));
    let columns: Vec<String> = columns.map(|column| quoted(&column.name)).collect();
    let events = events(trigger).into_iter().map(|event| match event {
        "UPDATE" if !columns.is_empty() => format!("UPDATE OF {}", columns.join(", ")),
        event => event.to_string(),
    });
    let kind = if trigger.constraint.is_some() { "CONSTRAINT TRIGGER" } else { "TRIGGER" };
    let mut out =
        format!("CREATE {kind} {} {} {} ON {table} ", quoted(&trigger.name), timing(trigger), events.collect::<Vec<_>>().join(" OR "));
    if let Some((deferrable, from)) = trigger.constraint {
        from.iter().for_each(|from| out.push_str(&format!("FROM {} ", seen.class_name(from.0.into()))));
        out.push_str(match deferrable {
            Deferrable::Not => "NOT DEFERRABLE INITIALLY IMMEDIATE ",
            Deferrable::InitiallyImmediate => "DEFERRABLE INITIALLY IMMEDIATE ",
            Deferrable::InitiallyDeferred => "DEFERRABLE INITIALLY DEFERRED ",
        });
    }
    if trigger.old_table.is_some() || trigger.new_table.is_some() {
        out.push_str("REFERENCING ");
        trigger.old_table.iter().for_each(|name| out.push_str(&format!("OLD TABLE AS {} ", quoted(name))));
        trigger.new_table.iter().for_each(|name| out.push_str(&format!("NEW TABLE AS {} ", quoted(name))));
    }
    out.push_str(if trigger.for_each_row { "FOR EACH ROW " } else { "FOR EACH STATEMENT " });
    out.extend(condition(seen, trigger, pretty).map(|condition| format!("WHEN ({condition}) ")));
    Some(out + &action(seen, trigger))
}

/// Returns the rows of `information_schema.triggers`: one for each event of each trigger.
pub(crate) fn listed(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let database = seen.catalog.own_name();
    let of = |trigger: &Arc<TriggerDef>| {
        let table = seen.catalog.tables.get(&trigger.table).map(|table| (table.schema, &table.name));
        let Some((schema, table)) = table.or_else(|| seen.catalog.views.get(&trigger.table).map(|view| (view.schema, &view.name))) else {
            return vec![];
        };
        let schema = schema_name(seen.catalog, schema);
        let row = |event: &'static str| {
            let mut row = Row::from([
                ("trigger_catalog", text(&database)),
                ("trigger_schema", text(&schema)),
                ("trigger_name", text(&trigger.name)),
                ("event_manipulation", text(event)),
                ("event_object_catalog", text(&database)),
                ("event_object_schema", text(&schema)),
                ("event_object_table", text(table)),
                ("action_order", int(1)),
                ("action_statement", text(action(seen, trigger))),
                ("action_orientation", text(if trigger.for_each_row { "ROW" } else { "STATEMENT" })),
                ("action_timing", text(timing(trigger))),
            ]);
            condition(seen, trigger, false).iter().for_each(|condition| row.insert("action_condition", text(condition)));
            trigger.old_table.iter().for_each(|name| row.insert("action_reference_old_table", text(name)));
            trigger.new_table.iter().for_each(|name| row.insert("action_reference_new_table", text(name)));
            row
        };
        // The standard knows no TRUNCATE.
        events(trigger).into_iter().filter(|event| *event != "TRUNCATE").map(row).collect()
    };
    seen.catalog.triggers.values().flat_map(of).collect()
}

/// Formats a trigger's WHEN condition, if it has one. On a view the condition reads no row.
fn condition(seen: &VisibleCatalog<'_>, trigger: &TriggerDef, pretty: bool) -> Option<String> {
    let site = seen.catalog.tables.get(&trigger.table).map_or(Site::Default("", Type::BOOL), |table| Site::Trigger(table));
    Some(shown_expressions::shown(seen.cell, site, trigger.condition.as_ref()?, pretty))
}
