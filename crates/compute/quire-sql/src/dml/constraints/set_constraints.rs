//! SET CONSTRAINTS.

use quire_error::sqlstate;
use quire_syntax::identifiers::split;
use quire_types::{Catalog, Deferrable};
use sqlparser::ast::ObjectName;

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::dml::constraints::deferred_constraints::check_deferred;
use crate::dml::response::Response;
use crate::dml::write_context::WriteContext;
use crate::transaction::deferred_checks::Key;
use crate::transaction::state::Transaction;

/// Runs SET CONSTRAINTS. IMMEDIATE also runs the checks that were deferred so far.
pub(crate) async fn set_constraints(
    cx: &mut WriteContext,
    names: Option<&[ObjectName]>,
    deferred: bool,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let keys = match names {
        None => None,
        Some(names) => {
            let path = cx.search_path();
            let mut keys = vec![];
            for name in names {
                keys.extend(constraints_named(transaction.catalog(), &path, name)?);
            }
            Some(keys)
        }
    };
    transaction.deferred.set(keys.as_deref(), deferred);
    if !deferred {
        Box::pin(check_deferred(cx, keys.as_deref(), transaction)).await?;
    }
    Ok(Response::Complete("SET CONSTRAINTS".into()))
}

/// Returns the constraints with the given name in the first schema that has any. Fails if one is not deferrable.
fn constraints_named(catalog: &Catalog, path: &[String], name: &ObjectName) -> Result<Vec<Key>, SqlError> {
    let (schema, name) = split(name)?;
    let schemas = match schema {
        Some(schema) => vec![schema],
        None => catalog.schemas.get(&TEMP_SCHEMA).map(|temp| temp.name.clone()).into_iter().chain(path.iter().cloned()).collect(),
    };
    let not_deferrable = || SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("constraint \"{name}\" is not deferrable"));
    for schema in schemas.iter().filter_map(|schema| catalog.schema_by_name(schema)) {
        let mut found = vec![];
        for table in catalog.tables.values().filter(|table| table.schema == schema.id) {
            let Some(constraint) = table.constraints.iter().find(|c| c.is_constraint() && c.name == name) else { continue };
            if constraint.deferrable == Deferrable::Not {
                return Err(not_deferrable());
            }
            found.push((table.id, name.clone()));
        }
        for trigger in catalog.triggers.values().filter(|trigger| trigger.name == name) {
            let Some((deferrable, _)) = trigger.constraint else { continue };
            if catalog.tables.get(&trigger.table).is_none_or(|table| table.schema != schema.id) {
                continue;
            }
            if deferrable == Deferrable::Not {
                return Err(not_deferrable());
            }
            found.push((trigger.table, name.clone()));
        }
        if !found.is_empty() {
            return Ok(found);
        }
    }
    Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("constraint \"{name}\" does not exist")))
}
