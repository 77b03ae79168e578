//! The sequence functions: `nextval`, `currval`, `setval` and others.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Int64Array, StringArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use datafusion::prelude::SessionContext;
use quire_error::{quoted, sqlstate};
use quire_kit::task;
use quire_syntax::identifiers::object_name;
use quire_types::{Rights, RightsTarget, SqlType, TableId};

use crate::SqlError;
use crate::names::resolver::Resolver;
use crate::names::sequence_defaults::sequence_named;
use crate::pg_catalog::functions::udf::{argument, read_as, register_function, text_of};
use crate::transaction::scope::ScopeCell;

pub(crate) fn register(context: &SessionContext, cell: &Arc<ScopeCell>) {
    let add = |name, returns, body| register_function(context, cell, name, returns, body);
    add("nextval", DataType::Int64, |cell, args, rows| {
        let ids = allowed(cell, to_move(cell, sequences(cell, args)?, "nextval")?, Rights::USAGE | Rights::UPDATE)?;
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
        let values = sequences(cell, args)?.into_iter().map(|id| {
            let position = cell.sequence_position(catalog.sequences.get(&id?)?);
            position.called.then_some(position.last)
        });
        Ok(Arc::new(values.collect::<Int64Array>()))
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

/// Implements `pg_get_serial_sequence(table, column)`: the name of the sequence that the column owns.
fn serial_sequence(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let (tables, columns) = (text_of(argument(args, 0)?)?, text_of(argument(args, 1)?)?);
    let (catalog, path) = (cell.get().catalog, cell.settings().lock().search_path());
    let resolver = Resolver { catalog: &catalog, search_path: &path };
    let mut out: Vec<Option<String>> = vec![];
    for (table, column) in tables.as_string::<i32>().iter().zip(columns.as_string::<i32>()) {
        let (Some(table), Some(column)) = (table, column) else {
            out.push(None);
            continue;
        };
        let table = resolver.table(&object_name(table)?)?;
        let found = table.columns.iter().find(|c| c.name == column);
        let missing =
            || SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{column}\" of relation \"{}\" does not exist", table.name));
        let column = found.ok_or_else(missing)?;
        let sequence = catalog.sequences.values().find(|s| s.owner == Some((table.id, column.id)));
        out.push(sequence.map(|s| {
            let schema = catalog.schemas.get(&s.schema).map(|s| s.name.clone()).unwrap_or_default();
            format!("{}.{}", quoted(&schema), quoted(&s.name))
        }));
    }
    Ok(Arc::new(StringArray::from(out)))
}
