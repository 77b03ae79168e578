//! The sequence functions: `nextval`, `currval`, `setval` and others.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Int64Array, StringArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use datafusion::prelude::SessionContext;
use quire_binder::Type;
use quire_error::{quoted, sqlstate};
use quire_kit::task;
use quire_settings::postgres_version::PostgresVersion;
use quire_syntax::identifiers::{object_name_in, split};
use quire_types::{Rights, RightsTarget, SqlType, TableId};

use crate::SqlError;
use crate::names::resolver::Resolver;
use crate::names::sequence_defaults::sequence_named;
use crate::pg_catalog::functions::udf::{argument, read_as, register_function, text_of};
use crate::pg_catalog::row_cache::{RelationRef, system_relation};
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::postgres::oids::schema_name;
use crate::transaction::scope::ScopeCell;

pub(crate) fn register(context: &SessionContext, cell: &Arc<ScopeCell>) {
    let add = |name, returns, body| register_function(context, cell, name, returns, body);
    add("nextval", DataType::Int64, |cell, args, rows| {
        let ids = to_move(cell, sequences(cell, args)?, "nextval")?;
        // Lowering marks the call of an identity column, which needs no privilege, with a second argument.
        let ids = if args.len() > 1 { ids } else { allowed(cell, ids, Rights::USAGE | Rights::UPDATE)? };
        if let Some(first) = ids.first().copied().flatten()
            && ids.iter().all(|id| *id == Some(first))
        {
            return Ok(Arc::new(Int64Array::from(task::wait(cell.next_values(first, rows))?)));
        }
        each(ids, |id, _| cell.next_value(id))
    });
    add("currval", DataType::Int64, |cell, args, _| {
        each(allowed(cell, sequences(cell, args)?, Rights::USAGE | Rights::SELECT)?, |id, _| cell.current_value(id))
    });
    add("setval", DataType::Int64, |cell, args, _| {
        let values = read_as(argument(args, 1)?, SqlType::Int8)?;
        let values = values.as_primitive::<Int64Type>();
        let are_called = args.get(2).map(|flags| read_as(flags, SqlType::Bool)).transpose()?;
        let are_called = are_called.as_ref().map(|flags| flags.as_boolean());
        let mut out = vec![];
        for (row, id) in allowed(cell, to_move(cell, sequences(cell, args)?, "setval")?, Rights::UPDATE)?.into_iter().enumerate() {
            let Some(id) = id.filter(|_| values.is_valid(row) && are_called.is_none_or(|flags| flags.is_valid(row))) else {
                out.push(None);
                continue;
            };
            cell.set_value(id, values.value(row), are_called.is_none_or(|flags| flags.value(row)))?;
            out.push(Some(values.value(row)));
        }
        Ok(Arc::new(Int64Array::from(out)))
    });
    add("lastval", DataType::Int64, |cell, _, rows| Ok(Arc::new(Int64Array::from(vec![cell.last_value()?; rows]))));
    add("pg_sequence_last_value", DataType::Int64, |cell, args, _| {
        let catalog = cell.get().catalog;
        let version = cell.settings().lock().postgres_version();
        let values = sequences(cell, args)?.into_iter().map(|id| {
            let sequence = id.and_then(|id| catalog.sequences.get(&id));
            match sequence.map_or(Ok(None), |sequence| cell.last_issued_value(sequence)) {
                Err(error) if error.code == sqlstate::INSUFFICIENT_PRIVILEGE && version == PostgresVersion::V18 => Ok(None),
                value => value,
            }
        });
        Ok(Arc::new(values.collect::<Result<Int64Array, SqlError>>()?))
    });
    add("pg_get_serial_sequence", DataType::Utf8, serial_sequence);
}

/// The sequences that the first argument names, by oid or by name.
fn sequences(cell: &ScopeCell, args: &[ArrayRef]) -> Result<Vec<Option<TableId>>, SqlError> {
    let given = argument(args, 0)?;
    if given.data_type().is_integer() {
        let oids = cast(given, &DataType::Int64).map_err(|e| SqlError::internal(e.to_string()))?;
        let oids = oids.as_primitive::<Int64Type>();
        return Ok(oids.iter().map(|oid| oid.and_then(|oid| u32::try_from(oid).ok()).map(TableId)).collect());
    }
    let names = text_of(given)?;
    let (catalog, path) = (cell.get().catalog, cell.settings().lock().search_path());
    let mut ids = vec![];
    for name in names.as_string::<i32>() {
        ids.push(name.map(|name| sequence_named(name, &catalog, &path).map(|s| s.id)).transpose()?);
    }
    Ok(ids)
}

/// Checks that the sequences may be advanced, and returns their ids. Fails with 25006 in a read-only transaction, unless they are
/// temporary.
fn to_move(cell: &ScopeCell, ids: Vec<Option<TableId>>, function: &str) -> Result<Vec<Option<TableId>>, SqlError> {
    ids.chunk_by(PartialEq::eq).filter_map(|same| same[0]).try_for_each(|id| cell.check_movable(id, function))?;
    Ok(ids)
}

/// Checks that the session's role has one of the privileges `any_of` on each sequence, and returns the ids. Fails with 42501 otherwise.
fn allowed(cell: &ScopeCell, ids: Vec<Option<TableId>>, any_of: Rights) -> Result<Vec<Option<TableId>>, SqlError> {
    let mut last = None;
    for id in ids.iter().flatten() {
        if last != Some(id) {
            cell.check_right(RightsTarget::Relation(*id), any_of)?;
            last = Some(id);
        }
    }
    Ok(ids)
}

fn each(ids: Vec<Option<TableId>>, of: impl Fn(TableId, usize) -> Result<i64, SqlError>) -> Result<ArrayRef, SqlError> {
    let values = ids.into_iter().enumerate().map(|(row, id)| id.map(|id| of(id, row)).transpose());
    Ok(Arc::new(Int64Array::from(values.collect::<Result<Vec<_>, _>>()?)))
}

/// Implements `pg_get_serial_sequence(relation, column)`: the name of the sequence that the column owns.
fn serial_sequence(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let (relations, columns) = (text_of(argument(args, 0)?)?, text_of(argument(args, 1)?)?);
    let (scope, path) = (cell.get(), cell.settings().lock().search_path());
    let seen = VisibleCatalog::of(cell, &scope, &path);
    let mut out: Vec<Option<String>> = vec![];
    for (relation, column) in relations.as_string::<i32>().iter().zip(columns.as_string::<i32>()) {
        out.push(match (relation, column) {
            (Some(relation), Some(column)) => owned_sequence(&seen, relation, column)?,
            _ => None,
        });
    }
    Ok(Arc::new(StringArray::from(out)))
}

/// Returns the qualified name of the sequence that a column owns. The relation may be of any kind, but only a table's column can own one.
fn owned_sequence(seen: &VisibleCatalog<'_>, relation: &str, column: &str) -> Result<Option<String>, SqlError> {
    let (catalog, name) = (seen.catalog, object_name_in(relation, seen.catalog)?);
    let oid = seen.class_oid(&name)?.ok_or_else(|| Resolver { catalog, search_path: seen.path }.missing(&name))?;
    let id_in = |table: TableId| catalog.tables.get(&table)?.columns.iter().find(|known| known.name == column).map(|known| known.id);
    let has_column = match seen.known.relation(catalog, oid) {
        Some(RelationRef::Table(table)) if let Some(id) = id_in(table) => {
            let sequence = catalog.sequences.values().find(|sequence| sequence.owner == Some((table, id)));
            return Ok(sequence.map(|sequence| format!("{}.{}", quoted(&schema_name(catalog, sequence.schema)), quoted(&sequence.name))));
        }
        Some(RelationRef::Table(table) | RelationRef::Index(table, _)) => id_in(table).is_some(),
        Some(RelationRef::View(id)) => catalog.views.get(&id).is_some_and(|view| view.columns.iter().any(|(known, _)| known == column)),
        Some(RelationRef::Sequence(_)) => matches!(column, "last_value" | "log_cnt" | "is_called"),
        Some(RelationRef::Composite(id)) => Type::new(id.0).attributes(catalog).into_iter().flatten().any(|(known, _)| known == column),
        None => system_relation(oid).is_some_and(|system| system.columns.iter().any(|known| known.name == column)),
    };
    if has_column {
        return Ok(None);
    }
    Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{column}\" of relation \"{}\" does not exist", split(&name)?.1)))
}
