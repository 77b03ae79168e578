//! COMMENT ON.

use quire_error::sqlstate;
use quire_syntax::identifiers::{fold, not_a, split};
use quire_syntax::statements::CommentObject;
use quire_syntax::statements::access::RoleName;
use quire_types::{CatalogChange, ColumnId, CommentTarget, DEFAULT_SCHEMA, Rights, RightsTarget, RoleId, TypeKind};
use sqlparser::ast::{Ident, ObjectName};

use crate::SqlError;
use crate::ddl::access::role_access::role_named;
use crate::ddl::databases;
use crate::ddl::extensions::comment_on_extension;
use crate::ddl::tables::not_null_constraints::store_name;
use crate::ddl::types::domains::not_a_domain;
use crate::dml::response::Response;
use crate::names::functions::missing_routine;
use crate::names::resolver::{Relation, Resolver};
use crate::names::servers;
use crate::names::user_types::missing_type;
use crate::pg_catalog::objects::not_nulls;
use crate::planner::statement_context::StatementContext;
use crate::postgres::builtin_types;
use crate::transaction::state::Transaction;

pub(crate) fn comment_on(
    cx: &mut StatementContext,
    on: &CommentObject,
    text: Option<&str>,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let done = Response::Complete("COMMENT".into());
    let target = match on {
        CommentObject::Extension(name) => return comment_on_extension(cx, name, text, transaction.catalog()),
        CommentObject::Database(name) => match databases::named(name, transaction.catalog()) {
            Ok(database) => CommentTarget::Database(database.id),
            // A dump may come from a database with another name.
            Err(error) => {
                cx.notice("WARNING", sqlstate::INVALID_CATALOG_NAME, error.into_fields().message);
                return Ok(done);
            }
        },
        CommentObject::Role(name) => CommentTarget::Role(commented_role(cx, name, transaction)?),
        other => {
            let path = cx.search_path();
            target(other, &cx.resolver(transaction, &path))?
        }
    };
    if let Some(owned) = owned(&target) {
        cx.require(owned, Rights::OWNERSHIP, transaction)?;
    }
    if let CommentTarget::Constraint(table, name) = &target {
        store_name(*table, name, transaction)?;
    }
    // An empty comment means no comment.
    let text = text.filter(|text| !text.is_empty());
    let text = match &target {
        // The schema has a built-in comment, which an empty one must hide.
        CommentTarget::Schema(id) if *id == DEFAULT_SCHEMA.0 => Some(text.unwrap_or_default()),
        _ => text,
    };
    transaction.change("COMMENT", CatalogChange::SetComment { target, text: text.map(Into::into) })?;
    Ok(done)
}

/// Resolves the role of COMMENT ON ROLE, and checks that the current role may comment on it.
fn commented_role(cx: &StatementContext, name: &Ident, transaction: &Transaction) -> Result<RoleId, SqlError> {
    let access = &transaction.catalog().access;
    let id = role_named(cx, &RoleName::Named(name.clone()), transaction.catalog())?;
    let current = cx.cell.identity()?.current;
    let makes_roles = access.roles.get(&current).is_some_and(|role| role.creates_roles);
    match (access.is_superuser(current), access.is_superuser(id), makes_roles) {
        (true, ..) | (_, false, true) => Ok(id),
        (_, true, _) => Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, "must be superuser")),
        (_, false, false) => Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, "must have CREATEROLE privilege")),
    }
}

/// Returns the object that a role must own in order to comment on `target`; `None` for a comment on a role.
fn owned(target: &CommentTarget) -> Option<RightsTarget> {
    Some(match target {
        CommentTarget::Role(_) => return None,
        CommentTarget::Database(id) => RightsTarget::Database(*id),
        CommentTarget::Server(database, id) => RightsTarget::Server(*database, *id),
        CommentTarget::Schema(id) => RightsTarget::Schema(*id),
        CommentTarget::Type(id) | CommentTarget::Attribute(id, _) | CommentTarget::DomainCheck(id, _) => RightsTarget::Type(*id),
        CommentTarget::Function(id) => RightsTarget::Function(*id),
        CommentTarget::Relation(id)
        | CommentTarget::Column(id, _)
        | CommentTarget::Constraint(id, _)
        | CommentTarget::Index(id, _)
        | CommentTarget::Policy(id, _)
        | CommentTarget::Trigger(id, _) => RightsTarget::Relation(*id),
    })
}

/// Resolves the object of a COMMENT ON. Fails if it does not exist or is of another kind.
fn target(on: &CommentObject, resolver: &Resolver<'_>) -> Result<CommentTarget, SqlError> {
    let relation =
        |name: &ObjectName| -> Result<Relation, SqlError> { resolver.find_relation(name)?.ok_or_else(|| resolver.missing(name)) };
    Ok(match on {
        CommentObject::Table(name) => match relation(name)? {
            Relation::Table(table) => CommentTarget::Relation(table.id),
            _ => return Err(not_a("a table", name)),
        },
        CommentObject::ForeignTable(name) => match relation(name)? {
            Relation::ForeignTable(table) => CommentTarget::Relation(table.id),
            _ => return Err(not_a("a foreign table", name)),
        },
        CommentObject::Server(name) => CommentTarget::Server(resolver.catalog.database, servers::named(&fold(name), resolver.catalog)?.id),
        CommentObject::MaterializedView(name) => match relation(name)? {
            Relation::MaterializedView(table) => CommentTarget::Relation(table.id),
            _ => return Err(not_a("a materialized view", name)),
        },
        CommentObject::View(name) => match relation(name)? {
            Relation::View(view) => CommentTarget::Relation(view.id),
            _ => return Err(not_a("a view", name)),
        },
        CommentObject::Sequence(name) => match relation(name)? {
            Relation::Sequence(sequence) => CommentTarget::Relation(sequence.id),
            _ => return Err(not_a("a sequence", name)),
        },
        CommentObject::Index(name) => match relation(name)? {
            Relation::Index(table, ordinal) => CommentTarget::Index(table.id, table.constraints[ordinal as usize].name.clone()),
            _ => return Err(not_a("an index", name)),
        },
        CommentObject::Schema(name) => CommentTarget::Schema(resolver.target_schema(Some(&fold(name)))?.id),
        CommentObject::Type(name) => return commented_type(name, resolver),
        CommentObject::Column { relation, column } => return column_of(relation, &fold(column), resolver),
        CommentObject::Constraint { name, table } => return constraint_of(table, &fold(name), resolver),
        CommentObject::DomainConstraint { name, domain } => return check_of(domain, &fold(name), resolver),
        CommentObject::Routine(routine) => {
            let found = resolver.find_routine(routine)?.ok_or_else(|| missing_routine(resolver, routine))?;
            CommentTarget::Function(found.id)
        }
        CommentObject::Trigger { name, table } => return trigger_of(table, &fold(name), resolver),
        CommentObject::Policy { name, table } => return policy_of(table, &fold(name), resolver),
        CommentObject::Database(_) | CommentObject::Role(_) | CommentObject::Extension(_) => {
            return Err(SqlError::internal("it is in no schema"));
        }
    })
}

fn commented_type(name: &ObjectName, resolver: &Resolver<'_>) -> Result<CommentTarget, SqlError> {
    if let Some(ty) = resolver.find_type(name)? {
        return Ok(CommentTarget::Type(ty.id));
    }
    match builtin_types::by_name(&split(name)?.1) {
        Some(_) => Err(SqlError::unsupported("a comment on a type that is built in")),
        None => Err(missing_type(name)),
    }
}

fn column_of(relation: &ObjectName, column: &str, resolver: &Resolver<'_>) -> Result<CommentTarget, SqlError> {
    let shown = split(relation)?.1;
    let missing = || SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{column}\" of relation \"{shown}\" does not exist"));
    let Some(found) = resolver.find_relation(relation)? else {
        let ty = resolver.find_type(relation)?;
        let Some((id, TypeKind::Composite(parts))) = ty.as_ref().map(|ty| (ty.id, &ty.kind)) else {
            return Err(resolver.missing(relation));
        };
        let place = parts.iter().position(|part| part.name == column && !part.is_dropped).ok_or_else(missing)?;
        return Ok(CommentTarget::Attribute(id, place as u32 + 1));
    };
    match found {
        Relation::Table(table) | Relation::ForeignTable(table) | Relation::MaterializedView(table) => {
            let found = table.columns.iter().find(|c| c.name == column).ok_or_else(missing)?;
            Ok(CommentTarget::Column(table.id, found.id))
        }
        Relation::View(view) => {
            let position = view.columns.iter().position(|(name, _)| name == column).ok_or_else(missing)?;
            Ok(CommentTarget::Column(view.id, ColumnId(position as u32 + 1)))
        }
        other => Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("cannot set comment on relation \"{shown}\""))
            .with_detail(format!("This operation is not supported for {}.", other.kind().1))),
    }
}

fn constraint_of(table: &ObjectName, constraint: &str, resolver: &Resolver<'_>) -> Result<CommentTarget, SqlError> {
    let foreign = resolver.find_table(table)?.filter(|table| table.is_foreign());
    let table = foreign.map_or_else(|| resolver.table(table), Ok)?;
    let is_not_null = not_nulls::named(resolver.catalog, &table, constraint).is_some();
    if !is_not_null && !table.constraints.iter().any(|c| c.is_constraint() && c.name == constraint) {
        return Err(SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("constraint \"{constraint}\" for table \"{}\" does not exist", table.name),
        ));
    }
    Ok(CommentTarget::Constraint(table.id, constraint.to_string()))
}

fn check_of(domain: &ObjectName, check: &str, resolver: &Resolver<'_>) -> Result<CommentTarget, SqlError> {
    let ty = resolver.find_type(domain)?.ok_or_else(|| missing_type(domain))?;
    let found = ty.domain().ok_or_else(|| not_a_domain(&ty.name))?;
    if !found.checks.iter().any(|(name, _)| name == check) {
        return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("constraint \"{check}\" for domain {} does not exist", ty.name)));
    }
    Ok(CommentTarget::DomainCheck(ty.id, check.to_string()))
}

fn trigger_of(table: &ObjectName, trigger: &str, resolver: &Resolver<'_>) -> Result<CommentTarget, SqlError> {
    let (id, name) = match resolver.find_relation(table)?.ok_or_else(|| resolver.missing(table))? {
        Relation::Table(table) => (table.id, table.name.clone()),
        Relation::View(view) => (view.id, view.name.clone()),
        _ => return Err(not_a("a table or view", table)),
    };
    let found = resolver.catalog.triggers_on(id).find(|known| known.name == trigger);
    let missing = || SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("trigger \"{trigger}\" for table \"{name}\" does not exist"));
    Ok(CommentTarget::Trigger(id, found.ok_or_else(missing)?.id))
}

fn policy_of(table: &ObjectName, policy: &str, resolver: &Resolver<'_>) -> Result<CommentTarget, SqlError> {
    let table = resolver.table(table)?;
    let found = table.row_security.policies.iter().find(|known| known.name == policy);
    let missing = || SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("policy \"{policy}\" for table \"{}\" does not exist", table.name));
    Ok(CommentTarget::Policy(table.id, found.ok_or_else(missing)?.id))
}
