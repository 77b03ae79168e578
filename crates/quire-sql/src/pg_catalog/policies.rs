//! Row-level security as the catalogs show it: `pg_policy`, `pg_policies`, `row_security_active`.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, BooleanArray, ListBuilder, StringBuilder};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use datafusion::common::ScalarValue;
use quire_functions::quoted;
use quire_types::{Catalog, Need, PUBLIC, PolicyCommand, PolicyDef, PolicyExpr, Rights, RightsTarget, RoleId, TableDef, TableId};

use crate::SqlError;
use crate::names::planner_schema::letter;
use crate::names::views_as_now;
use crate::pg_catalog::rows::{Row, oid, oids, text, texts, truth};
use crate::pg_catalog::udf::{argument, wrong_argument};
use crate::pg_catalog::visible_catalog::Seen;
use crate::pg_catalog::{deparse, udf};
use crate::postgres::oids::schema_name;
use crate::syntax::expressions::parse_sql_expression;
use crate::transaction::scope::ScopeCell;

/// A condition as PostgreSQL writes it back, with what things are called now.
fn shown(catalog: &Catalog, table: &TableDef, expr: Option<&PolicyExpr>) -> ScalarValue {
    ScalarValue::Utf8(expr.map(|expr| {
        let Ok(mut condition) = parse_sql_expression(&expr.sql) else { return format!("({})", expr.sql) };
        views_as_now::in_policy(&mut condition, &expr.reads, table, catalog);
        deparse::check(table, &condition.to_string(), false)
    }))
}

fn of_all(catalog: &Catalog, row: impl Fn(&TableDef, &PolicyDef) -> Row) -> Vec<Row> {
    let tables = catalog.tables.values();
    tables.flat_map(|table| table.row_security.policies.iter().map(|policy| row(table, policy)).collect::<Vec<_>>()).collect()
}

/// `pg_policy`.
pub(super) fn policies(catalog: &Catalog) -> Vec<Row> {
    of_all(catalog, |table, policy| {
        Row::from([
            ("oid", oid(policy.id)),
            ("polname", text(&policy.name)),
            ("polrelid", oid(table.id.0)),
            ("polcmd", text(letter(policy.command))),
            ("polpermissive", truth(!policy.restrictive)),
            ("polroles", oids(policy.roles.iter().map(|role| role.0.into()))),
            ("polqual", shown(catalog, table, policy.using.as_ref())),
            ("polwithcheck", shown(catalog, table, policy.check.as_ref())),
        ])
    })
}

/// `pg_policies`.
pub(super) fn listed(seen: &Seen<'_>) -> Vec<Row> {
    let name = |role: &RoleId| if *role == PUBLIC { "public".to_string() } else { seen.catalog.access.name_of(*role) };
    of_all(seen.catalog, |table, policy| {
        let command = match policy.command {
            PolicyCommand::All => "ALL",
            PolicyCommand::Select => "SELECT",
            PolicyCommand::Insert => "INSERT",
            PolicyCommand::Update => "UPDATE",
            PolicyCommand::Delete => "DELETE",
        };
        Row::from([
            ("schemaname", text(schema_name(seen.catalog, table.schema))),
            ("tablename", text(&table.name)),
            ("policyname", text(&policy.name)),
            ("permissive", text(if policy.restrictive { "RESTRICTIVE" } else { "PERMISSIVE" })),
            ("roles", texts(policy.roles.iter().map(name))),
            ("cmd", text(command)),
            ("qual", shown(seen.catalog, table, policy.using.as_ref())),
            ("with_check", shown(seen.catalog, table, policy.check.as_ref())),
        ])
    })
}

/// Names of the roles in lists of oids, in order.
pub(super) fn role_names(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    names(cell, args, str::to_string)
}

/// Likewise, as SQL text has them.
pub(super) fn quoted_role_names(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    names(cell, args, quoted)
}

fn names(cell: &ScopeCell, args: &[ArrayRef], shown: fn(&str) -> String) -> Result<ArrayRef, SqlError> {
    let (lists, catalog) = (udf::list_of(argument(args, 0)?)?, cell.catalog());
    let mut names = ListBuilder::new(StringBuilder::new());
    for list in lists.iter() {
        let ids = list.map(|ids| cast(&ids, &DataType::Int64)).transpose().map_err(wrong_argument)?;
        let ids = ids.iter().flat_map(|ids| ids.as_primitive::<Int64Type>().iter().flatten()).filter_map(|id| u32::try_from(id).ok());
        let mut of_list: Vec<&str> = ids.filter_map(|id| Some(catalog.access.roles.get(&RoleId(id))?.name.as_str())).collect();
        of_list.sort_unstable();
        names.append_value(of_list.into_iter().map(|name| Some(shown(name))));
    }
    Ok(Arc::new(names.finish()))
}

/// `row_security_active`: of a table by its oid or name.
pub(super) fn is_active(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let (scope, path) = (cell.get(), cell.settings().lock().search_path());
    let ids = udf::oids(&Seen::of(&scope, &path), argument(args, 0)?)?;
    let (role, catalog) = (cell.identity()?.current, &scope.catalog);
    let is_active = |id: i64| {
        let id = TableId(u32::try_from(id).ok()?);
        let table = catalog.tables.get(&id)?;
        let need = Need { role, on: RightsTarget::Relation(id), any_of: Rights::ALL_ROWS };
        Some(table.row_security.enabled && !catalog.allows(&need))
    };
    Ok(Arc::new(ids.iter().map(|id| id.map(|id| is_active(id).unwrap_or(false))).collect::<BooleanArray>()))
}
