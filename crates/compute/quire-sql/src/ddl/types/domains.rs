//! CREATE, ALTER and DROP DOMAIN.

use std::sync::Arc;

use quire_binder::stored::Site;
use quire_binder::tree::walk::replacing;
use quire_binder::{Clause, Type};
use quire_error::sqlstate;
use quire_settings::definer::Definition;
use quire_syntax::identifiers::{fold, split};
use quire_syntax::statements::user_types::{CreateDomain, DomainAction};
use quire_types::{
    CatalogChange, ColumnDef, ColumnId, CommentTarget, DomainDef, Rights, RightsTarget, TableDef, TypeChange, TypeDef, TypeKind,
};
use sqlparser::ast::{ColumnOption, Expr, Ident, ObjectName};

use crate::SqlError;
use crate::ddl::collation_level::log_keeps_collations;
use crate::ddl::tables::altered_rows::{columns_of, not, null_tests, rows_where};
use crate::ddl::tables::column_types::ColumnType;
use crate::ddl::tables::expressions::default_text;
use crate::ddl::types::composite_types::column_with;
use crate::ddl::types::user_types::{drop_types, move_type, new_type, owned_type, rename_type};
use crate::dml::response::Response;
use crate::lower::domain_checks::DomainChecks;
use crate::lower::environment::SessionEnvironment;
use crate::names::user_types::domain_default;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

pub(crate) fn not_a_domain(name: &str) -> SqlError {
    SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{name}\" is not a domain"))
}

fn base_of(domain: &DomainDef) -> Type {
    Type::of_declared(domain.ty, domain.over)
}

/// Adds a CHECK to a domain. An unnamed CHECK gets the first unused name of `d_check`, `d_check1`, ….
fn add_check(domain: &str, name: Option<&Ident>, sql: String, checks: &mut Vec<(String, String)>) -> Result<(), SqlError> {
    let is_taken = |name: &str| checks.iter().any(|(other, _)| other == name);
    let mut names = std::iter::once(format!("{domain}_check")).chain((1..).map(|number| format!("{domain}_check{number}")));
    let name = match name {
        Some(name) => fold(name),
        None => names.find(|name| !is_taken(name)).unwrap_or_default(),
    };
    if is_taken(&name) {
        return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("constraint \"{name}\" for domain \"{domain}\" already exists")));
    }
    checks.push((name, sql));
    Ok(())
}

/// The constraints that an ALTER DOMAIN must check against existing values.
#[derive(Default)]
struct NewDomainChecks {
    forbids_null: bool,
    checks: Vec<String>,
    /// Whether the domain had these checks before, so that they run as its owner.
    are_stored: bool,
}

pub(crate) async fn create_domain(
    cx: &mut StatementContext,
    create: &CreateDomain,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let name = split(&create.name)?.1;
    let ColumnType { ty, domain: over, collation, .. } =
        ColumnType::named(&create.column.data_type, &cx.resolver(transaction, &cx.search_path()), &cx.cell)?;
    if let Some(id) = ty.of_user() {
        cx.require(RightsTarget::Type(id), Rights::USAGE, transaction)?;
    }
    let mut domain = DomainDef { ty, over, collation, not_null: false, default: None, checks: vec![] };
    for option in &create.column.options {
        match &option.option {
            ColumnOption::Null => {}
            ColumnOption::Collation(collation) => {
                domain.collation = cx.resolver(transaction, &cx.search_path()).collation(collation, ty)?
            }
            ColumnOption::NotNull => domain.not_null = true,
            ColumnOption::Default(value) => domain.default = default_text(&cx.cell, &name, base_of(&domain), value)?,
            ColumnOption::Check(check) => {
                let condition = domain_condition(cx, &check.expr, &domain)?;
                add_check(&name, option.name.as_ref().or(check.name.as_ref()), condition, &mut domain.checks)?;
            }
            other => return Err(SqlError::syntax(format!("constraint {other} is not possible for domains"))),
        }
    }
    if domain.collation.as_ref().is_some_and(|collation| !collation.is_linguistic()) && !log_keeps_collations(cx).await? {
        domain.collation = None;
    }
    let now = new_type(cx, "CREATE DOMAIN", &create.name, TypeKind::Domain(domain), transaction)?;
    check_domain(cx, &now, transaction)?;
    Ok(Response::Complete("CREATE DOMAIN".into()))
}

/// Binds a domain's CHECK condition and returns its stored text.
fn domain_condition(cx: &StatementContext, condition: &Expr, domain: &DomainDef) -> Result<String, SqlError> {
    let env = SessionEnvironment::new(&cx.cell);
    Site::Domain(base_of(domain)).bind(&env, condition)?.stored(&env)
}

/// Fails with 0A000 if a domain has a CHECK that Quire cannot compute.
fn check_domain(cx: &mut StatementContext, ty: &TypeDef, transaction: &Transaction) -> Result<(), SqlError> {
    cx.cell.set(transaction.scope());
    DomainChecks::of(&cx.context.state(), &cx.scope_without_calls(), Type::new(ty.id.0)).map(|_| ())
}

pub(crate) async fn alter_domain(
    cx: &mut StatementContext,
    name: &ObjectName,
    action: &DomainAction,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let done = Response::Complete("ALTER DOMAIN".into());
    let was = owned_type(cx, name, transaction)?;
    let mut domain = was.domain().cloned().ok_or_else(|| not_a_domain(&was.name))?;
    match action {
        DomainAction::RenameTo(name) => return rename_type(was, name, transaction).map(|()| done),
        DomainAction::SetSchema(schema) => return move_type(cx, was, schema, transaction).map(|()| done),
        _ => {}
    }
    let asked = altered_domain(cx, &was.name, &mut domain, action)?;
    if (asked.forbids_null || !asked.checks.is_empty())
        && let Some(column) = column_with(transaction.catalog(), was.id)
    {
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("cannot alter type \"{}\" because column \"{column}\" uses it", was.name),
        ));
    }
    let default_was = domain_default(&transaction.catalog().types, was.id);
    // The comment on a renamed CHECK moves to the new name.
    let renamed = match action {
        DomainAction::RenameConstraint { name, to } => {
            let comment = transaction.catalog().comments.get(&CommentTarget::DomainCheck(was.id, fold(name)));
            comment.map(|text| (CommentTarget::DomainCheck(was.id, fold(to)), text.clone()))
        }
        _ => None,
    };
    let now = Arc::new(TypeDef { kind: TypeKind::Domain(domain), ..was.as_ref().clone() });
    transaction.change("ALTER DOMAIN", CatalogChange::Type(TypeChange { was: Some(was), now: Some(now.clone()) }))?;
    transaction.restore_comments("ALTER DOMAIN", renamed.into_iter().collect())?;
    check_domain(cx, &now, transaction)?;
    let tables: Vec<Arc<TableDef>> = transaction.catalog().tables.values().cloned().collect();
    for table in tables {
        Box::pin(alter_columns_of_domain(cx, &table, &now, &default_was, &asked, transaction)).await?;
    }
    cx.cell.set(transaction.scope());
    Ok(done)
}

/// Applies an ALTER DOMAIN action to a definition. Returns the constraints to check against existing values.
fn altered_domain(
    cx: &mut StatementContext,
    name: &str,
    domain: &mut DomainDef,
    action: &DomainAction,
) -> Result<NewDomainChecks, SqlError> {
    let mut asked = NewDomainChecks::default();
    let missing =
        |check: &str| SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("constraint \"{check}\" of domain \"{name}\" does not exist"));
    match action {
        DomainAction::RenameTo(_) | DomainAction::SetSchema(_) => {}
        DomainAction::SetNotNull => {
            asked.forbids_null = !domain.not_null;
            domain.not_null = true;
        }
        DomainAction::DropNotNull => domain.not_null = false,
        DomainAction::SetDefault(None) => domain.default = None,
        DomainAction::SetDefault(Some(value)) => domain.default = default_text(&cx.cell, name, base_of(domain), value)?,
        DomainAction::AddCheck { name: check, condition, not_valid } => {
            let condition = domain_condition(cx, condition, domain)?;
            add_check(name, check.as_ref(), condition.clone(), &mut domain.checks)?;
            asked.checks.extend((!not_valid).then_some(condition));
        }
        DomainAction::DropConstraint { name: dropped, if_exists } => {
            let (dropped, count) = (fold(dropped), domain.checks.len());
            domain.checks.retain(|(check, _)| *check != dropped);
            if domain.checks.len() == count {
                let error = missing(&dropped);
                if !if_exists {
                    return Err(error);
                }
                cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("{}, skipping", error.message));
            }
        }
        DomainAction::RenameConstraint { name: old, to } => {
            let old = fold(old);
            domain.checks.iter_mut().find(|(check, _)| *check == old).ok_or_else(|| missing(&old))?.0 = fold(to);
        }
        DomainAction::ValidateConstraint(name) => {
            let name = fold(name);
            let (_, sql) = domain.checks.iter().find(|(check, _)| *check == name).ok_or_else(|| missing(&name))?;
            asked.checks.push(sql.clone());
            asked.are_stored = true;
        }
    }
    Ok(asked)
}

/// Updates a table for an altered domain: checks the values of the domain's columns, updates their defaults, and records a new table
/// version.
async fn alter_columns_of_domain(
    cx: &mut StatementContext,
    table: &TableDef,
    domain: &TypeDef,
    default_was: &Option<String>,
    asked: &NewDomainChecks,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let types = transaction.catalog().types.clone();
    let is_of = |id| types.domains(id).iter().any(|ty| ty.id == domain.id);
    let columns: Vec<ColumnId> = table.columns.iter().filter(|column| column.domain.is_some_and(is_of)).map(|c| c.id).collect();
    if columns.is_empty() {
        return Ok(());
    }
    for column in columns.iter().filter_map(|id| table.column(*id)) {
        let mut operation = if asked.are_stored { cx.as_other_owner(Definition::Domain(domain), transaction)? } else { None };
        let checked = check_values(operation.as_deref_mut().unwrap_or(&mut *cx), table, column, asked).await;
        operation.iter_mut().for_each(|operation| cx.end_restricted(operation));
        checked?;
    }
    // Statements that were planned with the old definition must be planned again.
    let mut def = TableDef { version: table.version + 1, ..table.clone() };
    let catalog = transaction.catalog().clone();
    let takes_default = |column: &ColumnDef| column.default == *default_was && Type::element_domain(column, &catalog).is_none();
    for column in def.columns.iter_mut().filter(|column| columns.contains(&column.id) && takes_default(column)) {
        column.default = column.domain.and_then(|id| domain_default(&types, id));
    }
    let ordinals: Vec<Option<u32>> = (0..def.constraints.len() as u32).map(Some).collect();
    let (id, version) = (def.id, def.version);
    transaction.redefine("ALTER DOMAIN", def, &ordinals)?;
    transaction.write("ALTER DOMAIN", id, version)?.unwritten = true;
    Ok(())
}

/// Checks a column's existing values against a domain's new constraints. Fails with 23502 or 23514.
async fn check_values(cx: &mut StatementContext, table: &TableDef, column: &ColumnDef, asked: &NewDomainChecks) -> Result<(), SqlError> {
    let (id, base, column) = ([column.id], Type::of(column.ty), &column.name);
    let nulls = rows_where(cx, table, &[], &|_, rows| Ok(null_tests(columns_of(table, &id, rows), true).remove(0)))?;
    if asked.forbids_null && cx.first_row(nulls).await?.is_some() {
        return Err(SqlError::new(
            sqlstate::NOT_NULL_VIOLATION,
            format!("column \"{column}\" of table \"{}\" contains null values", table.name),
        ));
    }
    for check in &asked.checks {
        let violating = rows_where(cx, table, &[], &|binder, rows| {
            let own = binder.cast(columns_of(table, &id, rows).remove(0), base)?;
            binder.in_level(|binder| {
                let value = binder.add_columns("", vec![("value".into(), base)]).columns[0].id;
                let mut condition = binder.stored_condition(check, Clause::Check)?;
                condition.walk_mut(&mut replacing(|expr| (expr.as_column() == Some(value)).then(|| own.clone())));
                Ok(not(condition))
            })
        })?;
        if cx.first_row(violating).await?.is_some() {
            let message = format!("column \"{column}\" of table \"{}\" contains values that violate the new constraint", table.name);
            return Err(SqlError::new(sqlstate::CHECK_VIOLATION, message));
        }
    }
    Ok(())
}

pub(crate) async fn drop_domains(
    cx: &mut StatementContext,
    names: &[ObjectName],
    if_exists: bool,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let path = cx.search_path();
    for name in names {
        if let Some(ty) = cx.resolver(transaction, &path).find_type(name)?.filter(|ty| ty.domain().is_none()) {
            return Err(not_a_domain(&ty.name));
        }
    }
    drop_types(cx, names, if_exists, cascade, transaction).await?;
    Ok(Response::Complete("DROP DOMAIN".into()))
}
