//! `pg_stat_statements`, the statement statistics of all nodes, and `pg_stat_statements_reset`, which clears them.

use std::sync::Arc;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::common::ScalarValue;
use datafusion::prelude::SessionContext;
use quire_error::sqlstate;
use quire_kit::task;
use quire_node::cluster::ClusterRequest;
use quire_node::statement_totals::Total;
use quire_types::RoleId;

use crate::SqlError;
use crate::pg_catalog::functions::udf::{register_function, repeat, wrong_argument};
use crate::pg_catalog::rows::{Row, figure, int, oid, text, truth};
use crate::pg_catalog::server::sees_statements_of;
use crate::postgres::oids::{database_of_oid, database_oid};
use crate::transaction::scope::ScopeCell;

pub(crate) fn register(context: &SessionContext, cell: &Arc<ScopeCell>) {
    // For a role, a database and a shape; 0, or none, stands for all.
    register_function(context, cell, "pg_stat_statements_reset", DataType::Utf8, |cell, args, rows| {
        let identity = cell.identity()?;
        if !cell.catalog().access.is_superuser(identity.current) {
            return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied for function pg_stat_statements_reset"));
        }
        let mut given = [0; 3];
        for (given, arg) in given.iter_mut().zip(args) {
            *given = cast(arg, &DataType::Int64)
                .map_err(wrong_argument)?
                .as_primitive::<Int64Type>()
                .iter()
                .next()
                .flatten()
                .unwrap_or_default();
        }
        let [role, database, shape] = given;
        let database = if database == 0 { None } else { database_of_oid(database) };
        let role = u32::try_from(role).ok().filter(|role| *role != 0).map(RoleId);
        task::wait(cell.ask_all(ClusterRequest::ResetTotals(database, role, Some(shape).filter(|shape| *shape != 0))));
        Ok(repeat(Some(""), rows))
    });
}

/// Returns the rows of `pg_stat_statements`. The query texts of other roles are shown only to roles that may see their statements.
pub(crate) fn rows(cell: &ScopeCell, totals: Vec<Total>) -> Vec<Row> {
    let catalog = cell.catalog();
    let time = |value: f64| ScalarValue::Float64(Some(value));
    let row = |total: Total| {
        let is_seen = sees_statements_of(cell, &catalog, total.role);
        let mut row = Row::from([
            ("userid", oid(total.role.0)),
            ("dbid", oid(database_oid(total.database))),
            ("toplevel", truth(true)),
            ("queryid", ScalarValue::Int64(is_seen.then_some(total.shape_id))),
            ("query", text(if is_seen { &total.text } else { "<insufficient privilege>" })),
            ("calls", figure(total.calls)),
            ("total_exec_time", time(total.sum)),
            ("min_exec_time", time(total.min)),
            ("max_exec_time", time(total.max)),
            ("mean_exec_time", time(total.mean)),
            ("stddev_exec_time", time(total.deviation())),
            ("rows", figure(total.rows)),
            ("shared_blks_hit", figure(total.pages_memory)),
            ("shared_blks_read", figure(total.pages_read)),
        ]);
        // Untracked columns are 0, as in PostgreSQL when it does not track them.
        for name in NOT_TRACKED {
            row.insert(name, int(0));
        }
        row
    };
    totals.into_iter().filter(|total| total.calls > 0).map(row).collect()
}

const NOT_TRACKED: [&str; 29] = [
    "plans",
    "total_plan_time",
    "min_plan_time",
    "max_plan_time",
    "mean_plan_time",
    "stddev_plan_time",
    "shared_blks_dirtied",
    "shared_blks_written",
    "local_blks_hit",
    "local_blks_read",
    "local_blks_dirtied",
    "local_blks_written",
    "temp_blks_read",
    "temp_blks_written",
    "blk_read_time",
    "blk_write_time",
    "temp_blk_read_time",
    "temp_blk_write_time",
    "wal_records",
    "wal_fpi",
    "wal_bytes",
    "jit_functions",
    "jit_generation_time",
    "jit_inlining_count",
    "jit_inlining_time",
    "jit_optimization_count",
    "jit_optimization_time",
    "jit_emission_count",
    "jit_emission_time",
];
