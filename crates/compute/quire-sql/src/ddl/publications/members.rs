//! The tables and schemas that a publication lists, with their column lists and row filters.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use quire_binder::Clause;
use quire_binder::stored::{Definition, Site};
use quire_binder::tree::{Expr, ExprKind, Function, HiddenColumn, Volatility};
use quire_error::sqlstate;
use quire_settings::postgres_version::PostgresVersion;
use quire_syntax::identifiers::split;
use quire_syntax::statements::publications::{MemberTable, Members};
use quire_types::{
    Catalog, Collation, ColumnId, Generated, PublicationDef, PublishedSchema, PublishedTable, Rights, RightsTarget, RowCondition,
    SchemaDef, TableDef, TableId,
};
use sqlparser::ast::{self, ObjectName};

use crate::SqlError;
use crate::base::builtin::{TEMP_ALIAS, TEMP_SCHEMA};
use crate::base::oids::new_oid;
use crate::lower::definitions::compile_stored;
use crate::lower::environment::SessionEnvironment;
use crate::names::resolver::{Relation, Resolver};
use crate::planner::statement_context::StatementContext;
use crate::postgres::oids::schema_name;
use crate::postgres::relations;
use crate::transaction::state::Transaction;

/// Adds tables, which the current role must own, and schemas to a publication.
pub(super) fn add_members(
    cx: &StatementContext,
    publication: &mut PublicationDef,
    members: &Members,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let (catalog, path) = (transaction.catalog().clone(), cx.search_path());
    let resolver = Resolver { catalog: &catalog, search_path: &path };
    let schemas = schemas_named(&members.schemas, &resolver)?;
    let has_schemas = !schemas.is_empty() || !publication.schemas.is_empty();
    let present: HashSet<TableId> = publication.tables.iter().map(|listed| listed.table).collect();
    for (table, member) in tables_named(&members.tables, &resolver)? {
        cx.require(RightsTarget::Relation(table.id), Rights::OWNERSHIP, transaction)?;
        check_clauses(&table, member, publication, has_schemas, &catalog)?;
        let filter = member.filter.as_ref().map(|written| row_filter(cx, &table, written, &catalog)).transpose()?;
        if present.contains(&table.id) {
            return Err(already_member("relation", &table.name, publication));
        }
        let columns = member.columns.as_ref().map(|names| column_list(cx, &table, names)).transpose()?;
        publication.tables.push(PublishedTable { oid: new_oid(), table: table.id, columns, filter });
    }
    if !schemas.is_empty() && publication.tables.iter().any(|listed| listed.columns.is_some()) {
        let detail = "Schemas cannot be added if any tables that specify a column list are already part of the publication.";
        return Err(invalid(format!("cannot add schema to publication \"{}\"", publication.name), detail));
    }
    for schema in schemas {
        if publication.has_schema(schema.id) {
            return Err(already_member("schema", &schema.name, publication));
        }
        publication.schemas.push(PublishedSchema { oid: new_oid(), schema: schema.id });
    }
    Ok(())
}

/// Removes tables and schemas from a publication. Fails with 42704 for one that it does not list.
pub(super) fn drop_members(
    cx: &StatementContext,
    publication: &mut PublicationDef,
    members: &Members,
    catalog: &Catalog,
) -> Result<(), SqlError> {
    let path = cx.search_path();
    let resolver = Resolver { catalog, search_path: &path };
    let mut kept: HashSet<TableId> = publication.tables.iter().map(|listed| listed.table).collect();
    for (table, member) in tables_named(&members.tables, &resolver)? {
        if member.columns.is_some() {
            return Err(SqlError::syntax("column list must not be specified in ALTER PUBLICATION ... DROP"));
        }
        if !kept.remove(&table.id) {
            return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("relation \"{}\" is not part of the publication", table.name)));
        }
        if member.filter.is_some() {
            return Err(SqlError::syntax("cannot use a WHERE clause when removing a table from a publication"));
        }
    }
    publication.tables.retain(|listed| kept.contains(&listed.table));
    for schema in schemas_named(&members.schemas, &resolver)? {
        if !publication.has_schema(schema.id) {
            let message = format!("tables from schema \"{}\" are not part of the publication", schema.name);
            return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message));
        }
        publication.schemas.retain(|listed| listed.schema != schema.id);
    }
    Ok(())
}

fn invalid(message: String, detail: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message).with_detail(detail)
}

fn already_member(kind: &str, name: &str, publication: &PublicationDef) -> SqlError {
    SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("{kind} \"{name}\" is already member of publication \"{}\"", publication.name))
}

/// Resolves the names after TABLES IN SCHEMA to schemas, each once.
fn schemas_named(names: &[Option<String>], resolver: &Resolver<'_>) -> Result<Vec<Arc<SchemaDef>>, SqlError> {
    let mut schemas = vec![];
    for name in names {
        let refused = |name: &str, detail: &str| invalid(format!("cannot add schema \"{name}\" to publication"), detail);
        let schema = match name.as_deref() {
            Some(name @ ("pg_catalog" | "pg_toast" | "information_schema")) => {
                return Err(refused(name, "This operation is not supported for system schemas."));
            }
            Some(name) => resolver.target_schema(Some(name))?,
            None => resolver
                .target_schema(None)
                .map_err(|_| SqlError::new(sqlstate::INVALID_SCHEMA_NAME, "no schema has been selected for CURRENT_SCHEMA"))?,
        };
        if schema.id == TEMP_SCHEMA {
            return Err(refused(TEMP_ALIAS, "Temporary schemas cannot be replicated."));
        }
        if !schemas.contains(&schema) {
            schemas.push(schema);
        }
    }
    Ok(schemas)
}

/// Resolves the tables of a statement, each once, with the item that names it. An item without ONLY also names the tables that inherit from
/// its table. Partitions are not among these, because a publication covers them by their ancestor.
fn tables_named<'m>(members: &'m [MemberTable], resolver: &Resolver<'_>) -> Result<Vec<(Arc<TableDef>, &'m MemberTable)>, SqlError> {
    let mut tables = vec![];
    let mut seen: HashMap<TableId, &MemberTable> = HashMap::new();
    for member in members {
        let named = publishable(&member.name, resolver)?;
        let all = if member.is_only || named.is_partitioned() { vec![named] } else { resolver.catalog.descendants(&named) };
        for table in all {
            if table.schema == TEMP_SCHEMA {
                return Err(unpublishable(&table.name, "temporary tables"));
            }
            let what = match seen.insert(table.id, member) {
                None => {
                    tables.push((table, member));
                    continue;
                }
                Some(first) if first.filter.is_some() || member.filter.is_some() => "WHERE clauses",
                Some(first) if first.columns.is_some() || member.columns.is_some() => "column lists",
                Some(_) => continue,
            };
            return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("conflicting or redundant {what} for table \"{}\"", table.name)));
        }
    }
    Ok(tables)
}

fn unpublishable(name: &str, kinds: &str) -> SqlError {
    invalid(format!("cannot add relation \"{name}\" to publication"), format!("This operation is not supported for {kinds}."))
}

/// Looks up a relation, which must be a user's table.
fn publishable(name: &ObjectName, resolver: &Resolver<'_>) -> Result<Arc<TableDef>, SqlError> {
    let (schema, bare) = split(name)?;
    match resolver.find_relation(name)? {
        Some(Relation::Table(table)) => Ok(table),
        Some(Relation::Index(..)) => Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{bare}\" is an index"))),
        Some(other) => Err(unpublishable(&bare, other.kind().1)),
        None if relations::find(schema.as_deref().unwrap_or("pg_catalog"), &bare).is_some() => Err(unpublishable(&bare, "system tables")),
        None => Err(resolver.missing(name)),
    }
}

/// Fails with 22023 if the publication could not apply a table's row filter or column list.
fn check_clauses(
    table: &TableDef,
    member: &MemberTable,
    publication: &PublicationDef,
    has_schemas: bool,
    catalog: &Catalog,
) -> Result<(), SqlError> {
    let is_sent_in_parts = table.is_partitioned() && !publication.via_root;
    if member.filter.is_some() && is_sent_in_parts {
        let detail = "WHERE clause cannot be used for a partitioned table when publish_via_partition_root is false.";
        return Err(invalid(format!("cannot use publication WHERE clause for relation \"{}\"", table.name), detail));
    }
    if member.columns.is_none() || !has_schemas && !is_sent_in_parts {
        return Ok(());
    }
    let detail = match has_schemas {
        true => "Column lists cannot be specified in publications containing FOR TABLES IN SCHEMA elements.",
        false => "Column lists cannot be specified for partitioned tables when publish_via_partition_root is false.",
    };
    let name = format!("{}.{}", schema_name(catalog, table.schema), table.name);
    Err(invalid(format!("cannot use column list for relation \"{name}\" in publication \"{}\"", publication.name), detail))
}

/// Resolves a column list to ids, in the order of the table's columns.
fn column_list(cx: &StatementContext, table: &TableDef, names: &[String]) -> Result<Vec<ColumnId>, SqlError> {
    let version = cx.cell.settings().lock().postgres_version();
    for (at, name) in names.iter().enumerate() {
        let refused = |kind: &str| {
            SqlError::new(sqlstate::INVALID_COLUMN_REFERENCE, format!("cannot use {kind} column \"{name}\" in publication column list"))
        };
        return Err(match table.columns.iter().find(|column| column.name == *name) {
            None if HiddenColumn::ALL.into_iter().any(|hidden| hidden.name() == Some(name.as_str())) => refused("system"),
            None => SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" of relation \"{}\" does not exist", table.name)),
            Some(column) if column.is_virtual => refused("virtual generated"),
            // A subscriber's first copy of a table leaves out generated columns if the publisher reports an earlier version.
            Some(column) if matches!(column.generated, Some(Generated::Stored(_))) && version != PostgresVersion::V18 => {
                refused("generated")
            }
            Some(_) if names[..at].contains(name) => {
                SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("duplicate column \"{name}\" in publication column list"))
            }
            Some(_) => continue,
        });
    }
    Ok(table.columns.iter().filter(|column| names.contains(&column.name)).map(|column| column.id).collect())
}

/// Binds and validates a row filter.
fn row_filter(cx: &StatementContext, table: &TableDef, written: &ast::Expr, catalog: &Catalog) -> Result<RowCondition, SqlError> {
    let env = SessionEnvironment::new(&cx.cell);
    let bound = Site::Table(table, Clause::Where).bind(&env, written).map_err(|mut error| {
        error.message = error.message.replace("argument of WHERE", "argument of PUBLICATION WHERE");
        error
    })?;
    if let Some(detail) = refusal(&bound, table, catalog) {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "invalid publication WHERE expression").with_detail(detail));
    }
    let sql = bound.stored(&env)?;
    // A filter that Quire cannot compute would stop every stream of the publication.
    let state = cx.context.state_ref();
    let error = compile_stored(&state.read(), &cx.scope_without_calls(), table, &sql, Clause::Check).err();
    error.filter(|error| error.code == sqlstate::FEATURE_NOT_SUPPORTED).map_or(Ok(()), Err)?;
    let read = bound.columns().into_iter().filter_map(|id| table.column(id));
    Ok(RowCondition { sql, columns: read.map(|column| (column.id, column.name.clone())).collect() })
}

/// Returns the reason why an expression cannot be a row filter, if any. A filter is evaluated long after its rows were written, so its
/// result must depend on the row alone, and on no object that a user can change or drop.
fn refusal(bound: &Definition<'_>, table: &TableDef, catalog: &Catalog) -> Option<&'static str> {
    let (expr, columns) = (&bound.expr, bound.columns());
    let is_users = |collation: &Collation| collation.builtin_name().is_none();
    let mut calls_other = |part: &Expr| match &part.kind {
        ExprKind::Call(call) => !matches!(call.function, Function::Builtin(signature) if signature.extension.is_none()),
        ExprKind::Operator(operator, _) => operator.function.extension.is_some(),
        _ => false,
    };
    if expr.has_subquery() {
        Some(
            "Only columns, constants, built-in operators, built-in data types, built-in collations, and immutable built-in functions are \
              allowed.",
        )
    } else if expr.any(&mut |part| !part.ty.is_builtin()) {
        Some("User-defined types are not allowed.")
    } else if bound.ids().iter().any(|id| HiddenColumn::ALL.into_iter().any(|hidden| hidden.id(bound.relations[0].id) == *id)) {
        Some("System columns are not allowed.")
    } else if expr.any(&mut calls_other) || expr.volatility(catalog) != Volatility::Immutable {
        Some("User-defined or built-in mutable functions are not allowed.")
    } else if expr.any(&mut |part| matches!(&part.kind, ExprKind::Collate(_, collation) if is_users(collation)))
        || columns.iter().filter_map(|id| table.column(*id)?.collation.as_ref()).any(is_users)
    {
        Some("User-defined collations are not allowed.")
    } else {
        None
    }
}
