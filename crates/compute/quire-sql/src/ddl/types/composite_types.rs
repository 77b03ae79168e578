//! CREATE TYPE … AS (…), and ALTER TYPE … ATTRIBUTE.

use std::sync::Arc;

use quire_binder::Type;
use quire_binder::tree::{Expr, ExprKind, Step};
use quire_error::sqlstate;
use quire_syntax::identifiers::fold;
use quire_syntax::statements::user_types::{AttributeAction, check_collation};
use quire_types::{AttributeDef, Catalog, CatalogChange, Rights, RightsTarget, SqlType, TypeChange, TypeDef, TypeId, TypeKind};
use sqlparser::ast::{DataType, Ident, UserDefinedTypeCompositeAttributeDef};

use crate::SqlError;
use crate::ddl::access::policies::record_table_version;
use crate::ddl::rewritten_definitions::ExpressionRewrite;
use crate::ddl::tables::column_types::ColumnType;
use crate::ddl::types::type_checks::{check_key_attributes, check_part_type, key_types};
use crate::lower::environment::SessionEnvironment;
use crate::names::dependencies::described;
use crate::names::resolver::Resolver;
use crate::names::user_types::shown;
use crate::planner::statement_context::StatementContext;
use crate::transaction::scope::ScopeCell;
use crate::transaction::state::Transaction;

/// The most attributes that a composite type may have, equal to PostgreSQL's limit for columns.
const ATTRIBUTES_MAX: usize = 1600;

/// Resolves the attributes that CREATE TYPE … AS (…) declares.
pub(crate) fn declared(
    given: &[UserDefinedTypeCompositeAttributeDef],
    resolver: &Resolver<'_>,
    cell: &ScopeCell,
) -> Result<Vec<AttributeDef>, SqlError> {
    let mut attributes: Vec<AttributeDef> = vec![];
    for one in given {
        let name = fold(&one.name);
        if attributes.iter().any(|known| known.name == name) {
            return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, format!("column \"{name}\" specified more than once")));
        }
        one.collation.iter().try_for_each(check_collation)?;
        attributes.push(attribute(name, &one.data_type, resolver, cell)?);
    }
    Ok(attributes)
}

fn attribute(name: String, data_type: &DataType, resolver: &Resolver<'_>, cell: &ScopeCell) -> Result<AttributeDef, SqlError> {
    let ColumnType { ty, domain, .. } = ColumnType::named(data_type, resolver, cell)?;
    check_part_type(&name, ty)?;
    Ok(AttributeDef { ty, domain, name, is_dropped: false })
}

/// Whether an attribute's type is `domain`, or a domain based on it.
fn is_over(catalog: &Catalog, attribute: &AttributeDef, domain: TypeId) -> bool {
    attribute.domain.is_some_and(|id| catalog.types.domains(id).iter().any(|ty| ty.id == domain))
}

/// Whether `ty` is the type `other` or contains it, as an array element, a nested attribute or the bounds of a range.
fn contains_type(catalog: &Catalog, ty: SqlType, other: TypeId) -> bool {
    let Some(id) = ty.of_user() else { return false };
    let attributes = catalog.types.get(id).map_or(&[][..], |ty| ty.attributes());
    let holds_some = |attribute: &AttributeDef| is_over(catalog, attribute, other) || contains_type(catalog, attribute.ty, other);
    let bounds = catalog.types.domain_of_bounds(ty).map(|domain| catalog.types.domains(domain)).unwrap_or_default();
    id == other
        || bounds.iter().any(|domain| domain.id == other)
        || attributes.iter().any(|attribute| !attribute.is_dropped && holds_some(attribute))
}

/// Finds a table column whose values contain the type `id`, and returns it as `table.column` for messages.
pub(super) fn column_with(catalog: &Catalog, id: TypeId) -> Option<String> {
    catalog.tables.values().find_map(|table| {
        let is_within = |domain: TypeId| catalog.types.domains(domain).iter().any(|ty| ty.id == id);
        let column = table
            .columns
            .iter()
            .find(|column| contains_type(catalog, column.ty, id) || Type::element_domain(column, catalog).is_some_and(is_within))?;
        Some(format!("{}.{}", table.name, column.name))
    })
}

/// Returns the composite types that have an attribute of the type `id`, each with that attribute's name.
pub(super) fn attributes_of(catalog: &Catalog, id: TypeId) -> Vec<(Arc<TypeDef>, String)> {
    let of_type = |ty: &Arc<TypeDef>| {
        let users = ty.attributes().iter().filter(|attribute| is_attribute_of(attribute, id));
        users.map(|attribute| (ty.clone(), attribute.name.clone())).collect::<Vec<_>>()
    };
    catalog.types.0.values().flat_map(of_type).collect()
}

/// Whether an attribute is not dropped and has the type `id`.
fn is_attribute_of(attribute: &AttributeDef, id: TypeId) -> bool {
    !attribute.is_dropped && (attribute.ty.of_user() == Some(id) || attribute.domain == Some(id))
}

/// Returns the position of the attribute with the given name, ignoring dropped attributes.
fn place_of(attributes: &[AttributeDef], name: &str) -> Option<usize> {
    attributes.iter().position(|attribute| attribute.name == name && !attribute.is_dropped)
}

pub(super) fn alter_attributes(
    cx: &mut StatementContext,
    was: Arc<TypeDef>,
    changes: &[AttributeAction],
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let TypeKind::Composite(mut attributes) = was.kind.clone() else {
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{}\" is not a composite type", was.name)));
    };
    for change in changes {
        alter_attribute(cx, &was, &mut attributes, change, transaction)?;
    }
    if transaction.catalog().tables.values().any(|table| key_types(table).any(|ty| ty == SqlType::Composite(was.id))) {
        check_key_attributes(&attributes)?;
    }
    let now = Arc::new(TypeDef { kind: TypeKind::Composite(attributes), ..was.as_ref().clone() });
    transaction.change("ALTER TYPE", CatalogChange::Type(TypeChange { was: Some(was), now: Some(now) }))
}

fn alter_attribute(
    cx: &mut StatementContext,
    ty: &TypeDef,
    attributes: &mut Vec<AttributeDef>,
    change: &AttributeAction,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let of_type = &ty.name;
    let missing =
        |name: &str| SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" of relation \"{of_type}\" does not exist"));
    let taken =
        |name: &str| SqlError::new(sqlstate::DUPLICATE_COLUMN, format!("column \"{name}\" of relation \"{of_type}\" already exists"));
    match change {
        AttributeAction::Add { name, ty: data_type } => {
            let added = new_attribute(cx, name, data_type, transaction)?;
            if place_of(attributes, &added.name).is_some() {
                return Err(taken(&added.name));
            }
            check_not_recursive(transaction.catalog(), ty, added.ty)?;
            if attributes.len() == ATTRIBUTES_MAX {
                return Err(SqlError::new(sqlstate::TOO_MANY_COLUMNS, format!("tables can have at most {ATTRIBUTES_MAX} columns")));
            }
            attributes.push(added);
        }
        AttributeAction::Drop { name, if_exists } => {
            let name = fold(name);
            match place_of(attributes, &name) {
                Some(place) => {
                    check_attribute_unused(cx, ty, &name, transaction)?;
                    attributes[place].is_dropped = true;
                }
                None if *if_exists => cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("{}, skipping", missing(&name).message)),
                None => return Err(missing(&name)),
            }
        }
        AttributeAction::SetType { name, ty: data_type } => {
            let place = place_of(attributes, &fold(name)).ok_or_else(|| missing(&fold(name)))?;
            if let Some(column) = column_with(transaction.catalog(), ty.id) {
                return Err(SqlError::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    format!("cannot alter type \"{of_type}\" because column \"{column}\" uses it"),
                ));
            }
            attributes[place] = new_attribute(cx, name, data_type, transaction)?;
            check_not_recursive(transaction.catalog(), ty, attributes[place].ty)?;
        }
        AttributeAction::Rename { name, to } => {
            let (old, new) = (fold(name), fold(to));
            let place = place_of(attributes, &old)
                .ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{old}\" does not exist")))?;
            if place_of(attributes, &new).is_some() {
                return Err(taken(&new));
            }
            let catalog = transaction.catalog().clone();
            let edit = |expr: &mut Expr| field_named(expr, ty.id, &old, &catalog).map(|name| name.clone_from(&new)).is_some();
            let (changes, tables) = ExpressionRewrite { env: &SessionEnvironment::new(&cx.cell), edit: &edit }.all()?;
            changes.into_iter().try_for_each(|change| transaction.change("ALTER TYPE", change))?;
            tables.into_iter().try_for_each(|table| record_table_version("ALTER TYPE", table, transaction))?;
            attributes[place].name = new;
        }
    }
    Ok(())
}

/// Resolves a new attribute of a composite type, and checks that the current role has USAGE on the attribute's type.
fn new_attribute(
    cx: &StatementContext,
    name: &Ident,
    data_type: &DataType,
    transaction: &mut Transaction,
) -> Result<AttributeDef, SqlError> {
    let attribute = attribute(fold(name), data_type, &cx.resolver(transaction, &cx.search_path()), &cx.cell)?;
    if let Some(id) = attribute.domain.or(attribute.ty.of_user()) {
        cx.require(RightsTarget::Type(id), Rights::USAGE, transaction)?;
    }
    Ok(attribute)
}

/// Fails with 2BP01 if a view uses an attribute that is to be dropped, because the view's stored text would become invalid.
fn check_attribute_unused(cx: &mut StatementContext, ty: &TypeDef, attribute: &str, transaction: &Transaction) -> Result<(), SqlError> {
    let (catalog, path) = (transaction.catalog(), cx.search_path());
    let rewriting =
        ExpressionRewrite { env: &SessionEnvironment::new(&cx.cell), edit: &|expr| field_named(expr, ty.id, attribute, catalog).is_some() };
    let Some(view) = catalog.views.values().find_map(|view| rewriting.view(view).transpose()).transpose()? else {
        return Ok(());
    };
    let column = format!("column {attribute} of composite type {}", shown(catalog, &path, ty));
    let error = SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, format!("cannot drop {column} because other objects depend on it"));
    Err(error.with_detail(format!("{} depends on {column}", described(catalog, &path, view.id))))
}

/// Returns the field name in an expression for editing, if the expression selects `attribute` of the composite type `ty`.
fn field_named<'e>(expr: &'e mut Expr, ty: TypeId, attribute: &str, catalog: &Catalog) -> Option<&'e mut String> {
    let (row, step) = match &mut expr.kind {
        ExprKind::Part(row, step) => (row.ty, step),
        ExprKind::WithPart(pair, steps) => (pair[0].ty, steps.first_mut()?),
        _ => return None,
    };
    match step {
        Step::Field(_, name) if row.base(catalog).oid == ty.0 && name == attribute => Some(name),
        _ => None,
    }
}

/// Fails with 42P16 if a new attribute would make a composite type contain itself.
fn check_not_recursive(catalog: &Catalog, ty: &TypeDef, of_attribute: SqlType) -> Result<(), SqlError> {
    match contains_type(catalog, of_attribute, ty.id) {
        true => {
            Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, format!("composite type {} cannot be made a member of itself", ty.name)))
        }
        false => Ok(()),
    }
}
