//! CREATE, ALTER and DROP of types that users define.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_syntax::errors::AtSpan;
use quire_syntax::identifiers::{fold, split};
use quire_syntax::statements::user_types::TypeAction;
use quire_types::{CatalogChange, RangeOver, Rights, RightsTarget, SqlType, TypeChange, TypeDef, TypeId, TypeKind};
use sqlparser::ast::{
    AlterType, AlterTypeAddValue, AlterTypeAddValuePosition, AlterTypeOperation, Ident, ObjectName, UserDefinedTypeRepresentation,
};

use crate::SqlError;
use crate::base::builtin::{TEMP_ALIAS, TEMP_SCHEMA};
use crate::base::oids::new_oid;
use crate::ddl::dropping::dependents::notice_cascade;
use crate::ddl::dropping::object_dependents::drop_users_of;
use crate::ddl::dropping::used_objects::{UsedObject, users_first};
use crate::ddl::types::composite_types::{self, alter_attributes};
use crate::ddl::types::enum_labels::rename_label;
use crate::ddl::types::range_types::{create_range, drop_parts_of_range};
use crate::dml::response::Response;
use crate::names::user_types::{missing_type, shown};
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// The most bytes in an enum label, as in PostgreSQL.
const LABEL_BYTES_MAX: usize = 63;

pub(crate) fn create_type(
    cx: &mut StatementContext,
    name: &ObjectName,
    representation: Option<UserDefinedTypeRepresentation>,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let labels = match representation {
        Some(UserDefinedTypeRepresentation::Enum { labels }) => labels,
        Some(UserDefinedTypeRepresentation::Composite { attributes }) => {
            let attributes = composite_types::declared(&attributes, &cx.resolver(transaction, &cx.search_path()), &cx.cell)?;
            new_type(cx, "CREATE TYPE", name, TypeKind::Composite(attributes), transaction)?;
            return Ok(Response::Complete("CREATE TYPE".into()));
        }
        Some(UserDefinedTypeRepresentation::Range { options }) => {
            create_range(cx, name, &options, transaction)?;
            return Ok(Response::Complete("CREATE TYPE".into()));
        }
        Some(UserDefinedTypeRepresentation::SqlDefinition { .. }) | None => return Err(SqlError::unsupported("a base type")),
    };
    let mut kept: Vec<String> = vec![];
    for label in &labels {
        let label = checked_label(label)?;
        if kept.contains(&label) {
            return Err(SqlError::new(
                sqlstate::UNIQUE_VIOLATION,
                "duplicate key value violates unique constraint \"pg_enum_typid_label_index\"",
            )
            .with_detail(format!("The label \"{label}\" is there twice.")));
        }
        kept.push(label);
    }
    new_type(cx, "CREATE TYPE", name, TypeKind::Enum(kept), transaction)?;
    Ok(Response::Complete("CREATE TYPE".into()))
}

pub(crate) fn new_type(
    cx: &mut StatementContext,
    what: &str,
    name: &ObjectName,
    kind: TypeKind,
    transaction: &mut Transaction,
) -> Result<Arc<TypeDef>, SqlError> {
    let path = cx.search_path();
    let (schema, name) = split(name)?;
    if schema.as_deref() == Some(TEMP_ALIAS) {
        return Err(SqlError::unsupported("a temporary type"));
    }
    let schema = cx.resolver(transaction, &path).target_schema(schema.as_deref())?;
    check_type_name(transaction, schema.id, &name)?;
    // The next id is that of the type's array type.
    let ty = Arc::new(TypeDef { id: TypeId(new_oid() & !1), schema: schema.id, name, kind });
    transaction.change(what, CatalogChange::Type(TypeChange { was: None, now: Some(ty.clone()) }))?;
    Ok(ty)
}

/// Resolves a type, which the current role must own. Fails with 42704 if it does not exist.
pub(crate) fn owned_type(cx: &mut StatementContext, name: &ObjectName, transaction: &mut Transaction) -> Result<Arc<TypeDef>, SqlError> {
    let path = cx.search_path();
    let found = cx.resolver(transaction, &path).find_type(name)?.ok_or_else(|| missing_type(name))?;
    cx.require(RightsTarget::Type(found.id), Rights::OWNERSHIP, transaction)?;
    Ok(found)
}

pub(crate) async fn alter_type(cx: &mut StatementContext, alter: AlterType, transaction: &mut Transaction) -> Result<Response, SqlError> {
    let done = Response::Complete("ALTER TYPE".into());
    let was = owned_type(cx, &alter.name, transaction)?;
    let mut now = was.as_ref().clone();
    match alter.operation {
        AlterTypeOperation::Rename(rename) => return rename_type(was, &rename.new_name, transaction).map(|()| done),
        AlterTypeOperation::AddValue(add) => {
            let label = checked_label(&add.value)?;
            let labels = labels_of(&mut now)?;
            if labels.contains(&label) {
                if add.if_not_exists {
                    cx.notice("NOTICE", sqlstate::DUPLICATE_OBJECT, format!("enum label \"{label}\" already exists, skipping"));
                    return Ok(done);
                }
                return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("enum label \"{label}\" already exists")));
            }
            let at = place_of_new(labels, &add)?;
            labels.insert(at, label);
        }
        AlterTypeOperation::RenameValue(rename) => {
            let (from, to) = (fold(&rename.from), checked_label(&rename.to)?);
            let labels = labels_of(&mut now)?;
            let place = place_of(labels, &from)?;
            if labels.contains(&to) {
                return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("enum label \"{to}\" already exists")));
            }
            labels[place] = to.clone();
            // Composite values store the label inside their text.
            if let Some((composite, _)) = composite_types::attributes_of(transaction.catalog(), was.id).first()
                && let Some(column) = composite_types::column_with(transaction.catalog(), composite.id)
            {
                let what = format!("renaming a value of an enum that composite values have, as in column \"{column}\"");
                return Err(SqlError::unsupported(what));
            }
            let before = transaction.catalog().clone();
            let now = Arc::new(now);
            transaction.change("ALTER TYPE", CatalogChange::Type(TypeChange { was: Some(was.clone()), now: Some(now) }))?;
            cx.cell.set(transaction.scope());
            Box::pin(rename_label(cx, was.id, [from.as_str(), to.as_str()], before, transaction)).await?;
            return Ok(done);
        }
    }
    transaction.change("ALTER TYPE", CatalogChange::Type(TypeChange { was: Some(was), now: Some(Arc::new(now)) }))?;
    Ok(done)
}

pub(super) fn rename_type(was: Arc<TypeDef>, name: &Ident, transaction: &mut Transaction) -> Result<(), SqlError> {
    let now = TypeDef { name: fold(name), ..was.as_ref().clone() };
    check_type_name(transaction, now.schema, &now.name)?;
    transaction.change("ALTER TYPE", CatalogChange::Type(TypeChange { was: Some(was), now: Some(Arc::new(now)) }))
}

/// Moves a type to another schema, for ALTER TYPE … SET SCHEMA.
pub(super) fn move_type(
    cx: &mut StatementContext,
    was: Arc<TypeDef>,
    schema: &Ident,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let path = cx.search_path();
    let schema = cx.resolver(transaction, &path).target_schema(Some(&fold(schema)))?.id;
    if schema == was.schema {
        return Ok(());
    }
    cx.require(RightsTarget::Schema(schema), Rights::CREATE, transaction)?;
    check_type_name(transaction, schema, &was.name)?;
    let now = TypeDef { schema, ..was.as_ref().clone() };
    transaction.change("ALTER TYPE", CatalogChange::Type(TypeChange { was: Some(was), now: Some(Arc::new(now)) }))
}

/// Runs the ALTER TYPE actions that sqlparser does not know: SET SCHEMA and changes of attributes.
pub(crate) fn alter_type_further(
    cx: &mut StatementContext,
    name: &ObjectName,
    action: &TypeAction,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let was = owned_type(cx, name, transaction)?;
    match action {
        TypeAction::SetSchema(schema) => move_type(cx, was, schema, transaction)?,
        TypeAction::Attributes(changes) => alter_attributes(cx, was, changes, transaction)?,
    }
    Ok(Response::Complete("ALTER TYPE".into()))
}

pub(crate) async fn drop_types(
    cx: &mut StatementContext,
    names: &[ObjectName],
    if_exists: bool,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let mut types = vec![];
    for name in names {
        let path = cx.search_path();
        if if_exists && cx.resolver(transaction, &path).find_type(name)?.is_none() {
            cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("type \"{}\" does not exist, skipping", split(name)?.1));
            continue;
        }
        types.push(owned_type(cx, name, transaction)?);
    }
    drop_together(cx, types, cascade, transaction).await?;
    Ok(Response::Complete("DROP TYPE".into()))
}

/// Drops several types, which may depend on each other, in dependency order.
pub(crate) async fn drop_together(
    cx: &mut StatementContext,
    types: Vec<Arc<TypeDef>>,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    for id in users_first(types) {
        // Dropping an earlier type may have dropped this one, or one of its attributes.
        if let Some(ty) = transaction.catalog().types.get(id).cloned() {
            Box::pin(drop_type(cx, &ty, cascade, transaction)).await?;
        }
    }
    Ok(())
}

/// Drops a type. Fails with 2BP01 if other objects depend on it, or with CASCADE drops those objects too.
async fn drop_type(cx: &mut StatementContext, ty: &Arc<TypeDef>, cascade: bool, transaction: &mut Transaction) -> Result<(), SqlError> {
    let path = cx.search_path();
    let what = format!("type {}", shown(transaction.catalog(), &path, ty));
    if let SqlType::Multirange(RangeOver::User { range, .. }) = ty.sql_type()
        && matches!(ty.kind, TypeKind::Multirange(_))
    {
        let range = transaction.catalog().types.get(range).map(|range| format!("type {}", shown(transaction.catalog(), &path, range)));
        let range = range.unwrap_or_default();
        return Err(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, format!("cannot drop {what} because {range} requires it"))
            .with_hint(format!("You can drop {range} instead.")));
    }
    let mut dropped = drop_users_of(cx, UsedObject::Type(ty.id), &what, cascade, transaction).await?;
    if let TypeKind::Range(_) = ty.kind {
        dropped.extend(drop_users_of(cx, UsedObject::Type(ty.id.multirange()), &what, cascade, transaction).await?);
        drop_parts_of_range(ty, transaction)?;
    }
    notice_cascade(cx, &dropped);
    // A domain may have lost a CHECK that called a function over the domain.
    let was = transaction.catalog().types.get(ty.id).cloned();
    was.map_or(Ok(()), |was| transaction.change("DROP TYPE", CatalogChange::Type(TypeChange { was: Some(was), now: None })))
}

/// Fails with 42710 if a type name is taken by another type, or by the row type of a table or view.
pub(super) fn check_type_name(transaction: &Transaction, schema: quire_types::SchemaId, name: &str) -> Result<(), SqlError> {
    let catalog = transaction.catalog();
    if schema == TEMP_SCHEMA {
        return Err(SqlError::unsupported("a temporary type"));
    }
    let is_row = catalog.table_by_name(schema, name).is_some() || catalog.view_by_name(schema, name).is_some();
    match is_row || catalog.types.named(schema, name).is_some() {
        true => Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("type \"{name}\" already exists"))),
        false => Ok(()),
    }
}

/// Returns the text of an enum label. Fails with 42602 if the label is empty or too long.
fn checked_label(label: &Ident) -> Result<String, SqlError> {
    if label.quote_style != Some('\'') {
        return Err(SqlError::syntax(format!("syntax error at or near \"{label}\"")).at_span(label.span));
    }
    if label.value.is_empty() || label.value.len() > LABEL_BYTES_MAX {
        return Err(SqlError::new(sqlstate::INVALID_NAME, format!("invalid enum label \"{}\"", label.value))
            .with_detail(format!("Labels must be {LABEL_BYTES_MAX} bytes or less.")));
    }
    Ok(label.value.clone())
}

fn labels_of(ty: &mut TypeDef) -> Result<&mut Vec<String>, SqlError> {
    match &mut ty.kind {
        TypeKind::Enum(labels) => Ok(labels),
        TypeKind::Domain(_) | TypeKind::Composite(_) | TypeKind::Range(_) | TypeKind::Multirange(_) => {
            Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("{} is not an enum", ty.name)))
        }
    }
}

fn place_of(labels: &[String], label: &str) -> Result<usize, SqlError> {
    let place = labels.iter().position(|known| known == label);
    place.ok_or_else(|| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("\"{label}\" is not an existing enum label")))
}

/// Returns the position of a new enum label: as BEFORE or AFTER specifies, otherwise at the end.
fn place_of_new(labels: &[String], add: &AlterTypeAddValue) -> Result<usize, SqlError> {
    match &add.position {
        None => Ok(labels.len()),
        Some(AlterTypeAddValuePosition::Before(other)) => place_of(labels, &other.value),
        Some(AlterTypeAddValuePosition::After(other)) => Ok(place_of(labels, &other.value)? + 1),
    }
}
