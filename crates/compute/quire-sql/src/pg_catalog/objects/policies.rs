//! Row-level security as the catalogs show it: `pg_policy`, `pg_policies`, `row_security_active`.

use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray};
use datafusion::common::ScalarValue;

use quire_types::{
    Catalog, PUBLIC, PolicyCommand, PolicyDef, PolicyExpr, RequiredPrivilege, Rights, RightsTarget, RoleId, TableDef, TableId,
};

use crate::SqlError;
use crate::lower::shown_expressions::{self, Node};
use crate::pg_catalog::functions::udf;
use crate::pg_catalog::functions::udf::argument;
use crate::pg_catalog::rows::{Row, oid, oids, text, texts, truth};
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::postgres::oids::schema_name;
use crate::transaction::scope::ScopeCell;

/// Formats a policy's condition as PostgreSQL does, with the current names of objects.
fn shown(cell: &ScopeCell, table: &TableDef, expr: Option<&PolicyExpr>) -> ScalarValue {
    ScalarValue::Utf8(expr.map(|expr| shown_expressions::policy(cell, table, expr, false)))
}

fn of_all(catalog: &Catalog, row: impl Fn(&TableDef, &PolicyDef) -> Row) -> Vec<Row> {
    let tables = catalog.tables.values();
    tables.flat_map(|table| table.row_security.policies.iter().map(|policy| row(table, policy)).collect::<Vec<_>>()).collect()
}

/// Returns the rows of `pg_policy`.
pub(crate) fn policies(catalog: &Catalog) -> Vec<Row> {
    of_all(catalog, |table, policy| {
        let place = table.row_security.policies.iter().take_while(|other| other.id != policy.id).count();
        let node =
            |node: Node, expr: &Option<PolicyExpr>| if expr.is_some() { node.of(table.id.0, place) } else { ScalarValue::Utf8(None) };
        Row::from([
            ("oid", oid(policy.id)),
            ("polname", text(&policy.name)),
            ("polrelid", oid(table.id.0)),
            ("polcmd", text(letter(policy.command))),
            ("polpermissive", truth(!policy.restrictive)),
            ("polroles", oids(policy.roles.iter().map(|role| role.0.into()))),
            ("polqual", node(Node::PolicyUsing, &policy.using)),
            ("polwithcheck", node(Node::PolicyCheck, &policy.check)),
        ])
    })
}

/// Returns the rows of `pg_policies`.
pub(crate) fn listed(seen: &VisibleCatalog<'_>) -> Vec<Row> {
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
            ("qual", shown(seen.cell, table, policy.using.as_ref())),
            ("with_check", shown(seen.cell, table, policy.check.as_ref())),
        ])
    })
}

/// Implements `row_security_active`, for a table given by oid or name.
pub(crate) fn is_active(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let (scope, path) = (cell.get(), cell.settings().lock().search_path());
    let ids = udf::oids(&VisibleCatalog::of(cell, &scope, &path), argument(args, 0)?)?;
    let (role, catalog) = (cell.identity()?.current, &scope.catalog);
    let is_active = |id: i64| {
        let id = TableId(u32::try_from(id).ok()?);
        let table = catalog.tables.get(&id)?;
        let need = RequiredPrivilege { role, on: RightsTarget::Relation(id), any_of: Rights::ALL_ROWS };
        Some(table.row_security.enabled && !catalog.allows(&need))
    };
    Ok(Arc::new(ids.iter().map(|id| id.map(|id| is_active(id).unwrap_or(false))).collect::<BooleanArray>()))
}

/// Returns the letter for a policy's command in `pg_policy.polcmd`.
fn letter(command: PolicyCommand) -> char {
    match command {
        PolicyCommand::All => '*',
        PolicyCommand::Select => 'r',
        PolicyCommand::Insert => 'a',
        PolicyCommand::Update => 'w',
        PolicyCommand::Delete => 'd',
    }
}
