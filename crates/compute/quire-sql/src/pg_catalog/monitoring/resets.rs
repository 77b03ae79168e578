//! `pg_stat_reset` and its kin, which reset counters for the whole cluster. Only a superuser may call them.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::{DataType, Int64Type};
use datafusion::prelude::SessionContext;
use quire_error::sqlstate;
use quire_kit::task;
use quire_node::statistics::absent_parts::{reset_caches, reset_shared};
use quire_types::counters::Subject;
use quire_types::{Catalog, SqlType};

use crate::SqlError;
use crate::base::errors::client_error;
use crate::pg_catalog::functions::udf::{argument, nothing, read_as, register_function, text_of};
use crate::postgres::oids::index_oid;
use crate::transaction::scope::ScopeCell;

pub(super) fn register(context: &SessionContext, cell: &Arc<ScopeCell>) {
    register_function(context, cell, "pg_stat_reset", DataType::Utf8View, |cell, _, rows| {
        require_superuser(cell, "pg_stat_reset")?;
        reset(cell, vec![Subject::Database(cell.database())])?;
        Ok(voids(rows))
    });
    register_function(context, cell, "pg_stat_reset_single_table_counters", DataType::Utf8View, |cell, args, _| {
        require_superuser(cell, "pg_stat_reset_single_table_counters")?;
        let given = read_as(argument(args, 0)?, SqlType::Int8)?;
        let oids = given.as_primitive::<Int64Type>();
        let catalog = cell.catalog();
        for subject in oids.iter().flatten().filter_map(|oid| relation_of(&catalog, oid)) {
            reset(cell, vec![subject])?;
        }
        Ok(nothing(oids.iter().map(|oid| oid.is_some())))
    });
    register_function(context, cell, "pg_stat_reset_shared", DataType::Utf8View, |cell, args, _| {
        require_superuser(cell, "pg_stat_reset_shared")?;
        let version = cell.settings().lock().postgres_version();
        let given = text_of(argument(args, 0)?)?;
        let targets = given.as_string::<i32>();
        for target in targets {
            reset(cell, reset_shared(target, version)?)?;
        }
        Ok(nothing(targets.iter().map(|target| target.is_some())))
    });
    register_function(context, cell, "pg_stat_reset_slru", DataType::Utf8View, |cell, args, rows| {
        require_superuser(cell, "pg_stat_reset_slru")?;
        let version = cell.settings().lock().postgres_version();
        let given = text_of(argument(args, 0)?)?;
        for name in given.as_string::<i32>() {
            reset(cell, reset_caches(name, version))?;
        }
        Ok(voids(rows))
    });
    // Calls of functions are not tracked, and no subscription exists, so these counters are zero already.
    register_function(context, cell, "pg_stat_reset_single_function_counters", DataType::Utf8View, |cell, _, rows| {
        require_superuser(cell, "pg_stat_reset_single_function_counters").map(|()| voids(rows))
    });
    register_function(context, cell, "pg_stat_reset_subscription_stats", DataType::Utf8View, |cell, _, rows| {
        require_superuser(cell, "pg_stat_reset_subscription_stats").map(|()| voids(rows))
    });
}

fn voids(rows: usize) -> ArrayRef {
    nothing(std::iter::repeat_n(true, rows))
}

pub(super) fn require_superuser(cell: &ScopeCell, function: &str) -> Result<(), SqlError> {
    match cell.catalog().access.is_superuser(cell.identity()?.current) {
        true => Ok(()),
        false => Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("permission denied for function {function}"))),
    }
}

pub(super) fn reset(cell: &ScopeCell, subjects: Vec<Subject>) -> Result<(), SqlError> {
    quire_kit::cancel::check().map_err(|_| SqlError::cancelled())?;
    task::wait(cell.open_sessions().reset_statistics(subjects)).map_err(client_error)
}

/// Returns the table or index with an oid. As in PostgreSQL, an unknown oid is no error.
fn relation_of(catalog: &Catalog, oid: i64) -> Option<Subject> {
    catalog.tables.values().find_map(|table| {
        let index = table.indexes().find(|(ordinal, ..)| index_oid(table, *ordinal as usize) == oid);
        let index = index.map(|(_, name, _)| Subject::Index(catalog.database, table.id, name.to_string()));
        index.or((i64::from(table.id.0) == oid).then_some(Subject::Table(catalog.database, table.id)))
    })
}
