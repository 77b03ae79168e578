//! `pg_stat_statements`, the statement statistics of all nodes, and `pg_stat_statements_reset`, which clears them.

use std::sync::Arc;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::common::ScalarValue;
use datafusion::prelude::SessionContext;
use quire_kit::task;
use quire_node::cluster::ClusterRequest;
use quire_node::statement_totals::Total;
use quire_node::statistics::STATEMENTS;
use quire_types::RoleId;
use quire_types::counters::Subject;

use crate::pg_catalog::functions::udf::{register_function, repeat, wrong_argument};
use crate::pg_catalog::monitoring::resets::{require_superuser, reset};
use crate::pg_catalog::monitoring::usage::zeros;
use crate::pg_catalog::rows::{Row, figure, oid, text, truth};
use crate::pg_catalog::server::{moment, sees_statements_of};
use crate::postgres::oids::{database_of_oid, database_oid};
use crate::transaction::scope::ScopeCell;

pub(crate) fn register(context: &SessionContext, cell: &Arc<ScopeCell>) {
    // For a role, a database and a shape; 0, or none, stands for all.
    register_function(context, cell, "pg_stat_statements_reset", DataType::Utf8, |cell, args, rows| {
        require_superuser(cell, "pg_stat_statements_reset")?;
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
        if given == [0; 3] {
            reset(cell, vec![Subject::Server(STATEMENTS.into())])?;
        }
        Ok(repeat(Some(""), rows))
    });
}

/// Returns the rows of `pg_stat_statements`. The query texts of other roles are shown only to roles that may see their statements.
pub(crate) fn rows(cell: &ScopeCell, totals: Vec<Total>) -> Vec<Row> {
    let catalog = cell.catalog();
    let time = |value: f64| ScalarValue::Float64(Some(value));
    let zeros = zeros("pg_stat_statements");
    let row = |total: Total| {
        let is_seen = sees_statements_of(cell, &catalog, total.role);
        let mut row = zeros.clone();
        row.extend(Row::from([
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
            ("stats_since", moment(total.since)),
            ("minmax_stats_since", moment(total.since)),
        ]));
        row
    };
    totals.into_iter().filter(|total| total.calls > 0).map(row).collect()
}
