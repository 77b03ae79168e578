//! CREATE, ALTER and DROP of collations, text search configurations and text search dictionaries.

use std::sync::Arc;

use quire_binder::text_objects::TextNames;
use quire_error::sqlstate;
use quire_syntax::identifiers::{fold, split};
use quire_syntax::statements::text_objects::{Alteration, TextAction, TextStatement};
use quire_types::text_search::{Template, UNACCENT};
use quire_types::{
    Catalog, CatalogChange, Rights, RightsTarget, RoleId, SchemaId, TableDef, TextObject, TextObjectChange, TextObjectDef, TextObjectKind,
};
use sqlparser::ast::ObjectName;

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::base::oids::new_oid;
use crate::ddl::access::role_access::{check_may_give_to, role_named};
use crate::ddl::dropping::dependents::{dependent_objects_error, notice_cascade};
use crate::ddl::dropping::object_dependents::drop_users_of;
use crate::ddl::dropping::used_objects::UsedObject;
use crate::ddl::text_object_options::{change_mappings, change_options, definition};
use crate::dml::response::Response;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

pub(super) async fn change_text_object(
    cx: &mut StatementContext,
    statement: &TextStatement,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let (kind, tag, catalog, path) = (statement.kind, statement.tag(), transaction.catalog().clone(), cx.search_path());
    let names = TextNames { catalog: &catalog, path: &path };
    transaction.check_writable(&tag)?;
    match &statement.action {
        TextAction::Create { name, if_not_exists, options } => {
            let ((schema, name), oid, owner) = (split(name)?, new_oid(), cx.cell.identity()?.current);
            let (schema, def) = (schema_for_text_object(cx, schema.as_deref(), transaction)?, definition(kind, oid, options, names)?);
            let now = TextObject { oid, database: catalog.database, schema, name, owner, comment: None, def };
            match check_name(&now, &catalog) {
                Err(taken) if *if_not_exists => cx.notice("NOTICE", sqlstate::DUPLICATE_OBJECT, format!("{}, skipping", taken.message)),
                free => free.and_then(|()| transaction.change(&tag, change(None, Some(now))))?,
            }
        }
        TextAction::Alter(name, alteration) => {
            let builtin =
                || SqlError::unsupported(format!("changing a built-in {}", kind.name())).with_hint("Create a copy, and change that.");
            let was = owned_text_object(cx, kind, name, names)?.ok_or_else(builtin)?;
            let now = altered_text_object(cx, was.as_ref().clone(), alteration, names, transaction)?;
            check_name(&now, &catalog)?;
            if now.def != was.def {
                outdate_indexes(&tag, transaction)?;
            }
            transaction.change(&tag, change(Some(was), Some(now)))?;
        }
        TextAction::Drop { names: written, if_exists, cascade } => {
            let oids = dropped_text_objects(cx, kind, written, *if_exists, names)?;
            let dropped = drop_text_objects(cx, &|object| oids.contains(&object.oid), *cascade, transaction).await?;
            notice_cascade(cx, &dropped);
        }
    }
    Ok(Response::Complete(tag))
}

fn schema_for_text_object(cx: &mut StatementContext, name: Option<&str>, transaction: &mut Transaction) -> Result<SchemaId, SqlError> {
    let schema = cx.resolver(transaction, &cx.search_path()).target_schema(name)?.id;
    if schema == TEMP_SCHEMA {
        return Err(SqlError::unsupported("a temporary collation or text search object"));
    }
    cx.require(RightsTarget::Schema(schema), Rights::CREATE, transaction).map(|()| schema)
}

/// Looks up a collation or text search object, which the current role must own. Returns `None` for a built-in object.
fn owned_text_object(
    cx: &StatementContext,
    kind: TextObjectKind,
    name: &ObjectName,
    names: TextNames<'_>,
) -> Result<Option<Arc<TextObject>>, SqlError> {
    match names.catalog.text_object(names.oid(kind, name)?) {
        Some(object) if !names.catalog.access.has_rights_of(cx.cell.identity()?.current, object.owner) => {
            Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("must be owner of {} {}", kind.name(), object.name)))
        }
        found => Ok(found.cloned()),
    }
}

fn altered_text_object(
    cx: &mut StatementContext,
    mut object: TextObject,
    alteration: &Alteration,
    names: TextNames<'_>,
    transaction: &mut Transaction,
) -> Result<TextObject, SqlError> {
    match (alteration, &mut object.def) {
        (Alteration::RenameTo(name), _) => {
            cx.require(RightsTarget::Schema(object.schema), Rights::CREATE, transaction)?;
            object.name = fold(name);
        }
        (Alteration::SetSchema(schema), _) => object.schema = schema_for_text_object(cx, Some(&fold(schema)), transaction)?,
        (Alteration::OwnerTo(role), _) => {
            object.owner = role_named(cx, role, names.catalog)?;
            check_may_give_to(&names.catalog.access, cx.cell.identity()?.current, object.owner)?;
        }
        (Alteration::Comment(text), _) => object.comment = text.clone().filter(|text| !text.is_empty()),
        // A collation has no stored version: indexes are made again when ICU changes.
        (Alteration::RefreshVersion, _) => cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, "version has not changed".to_string()),
        (Alteration::Options(options), TextObjectDef::Dictionary(dictionary)) => change_options(dictionary, options)?,
        (Alteration::Mapping(tokens, change), TextObjectDef::Configuration(mappings)) => {
            change_mappings(mappings, tokens, change, names)?
                .into_iter()
                .for_each(|notice| cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, notice));
        }
        (Alteration::Options(_) | Alteration::Mapping(..), _) => return Err(SqlError::internal("a text object is of another kind")),
    }
    Ok(object)
}

/// Resolves the collations or text search objects that a DROP names to their OIDs.
fn dropped_text_objects(
    cx: &mut StatementContext,
    kind: TextObjectKind,
    written: &[ObjectName],
    if_exists: bool,
    names: TextNames<'_>,
) -> Result<Vec<u32>, SqlError> {
    let mut oids = vec![];
    for name in written {
        let builtin = || {
            SqlError::new(
                sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
                format!("cannot drop {} {name} because it is required by the database system", kind.name()),
            )
        };
        match owned_text_object(cx, kind, name, names) {
            Err(error) if if_exists && matches!(error.code, sqlstate::UNDEFINED_OBJECT | sqlstate::INVALID_SCHEMA_NAME) => cx.notice(
                "NOTICE",
                sqlstate::SUCCESSFUL_COMPLETION,
                format!("{} \"{}\" does not exist, skipping", kind.name(), split(name)?.1),
            ),
            found => oids.push(found?.ok_or_else(builtin)?.oid),
        }
    }
    Ok(oids)
}

/// Drops the collations and text search objects for which `is_dropped` is true, and with CASCADE their dependents. Returns the dependents'
/// descriptions.
pub(super) async fn drop_text_objects(
    cx: &mut StatementContext,
    is_dropped: &(dyn Fn(&TextObject) -> bool + Sync),
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<Vec<String>, SqlError> {
    let (catalog, path, mut dropped) = (transaction.catalog().clone(), cx.search_path(), vec![]);
    let (mut objects, others): (Vec<_>, Vec<_>) = catalog.own_text_objects().cloned().partition(|object| is_dropped(object));
    for user in others {
        let Some(dictionary) = objects.iter().find(|object| user.dictionaries().any(|oid| oid == object.oid)) else { continue };
        let [what, of_user] = [dictionary, &user].map(|object| described(&catalog, &path, object));
        if !cascade {
            return Err(dependent_objects_error(&what, &[format!("{of_user} depends on {what}")]));
        }
        dropped.push(of_user);
        objects.push(user);
    }
    for object in objects {
        let (used, what) = (UsedObject::TextObject(object.oid), described(&catalog, &path, &object));
        dropped.extend(drop_users_of(cx, used, &what, cascade, transaction).await?);
        transaction.change("DROP", change(Some(object), None))?;
    }
    Ok(dropped)
}

/// Drops the objects that need the extension `unaccent`; 2BP01 without CASCADE.
pub(super) async fn drop_users_of_unaccent(
    cx: &mut StatementContext,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<Vec<String>, SqlError> {
    const WHAT: &str = "extension unaccent";
    let (catalog, path) = (transaction.catalog().clone(), cx.search_path());
    let mut users: Vec<String> =
        catalog.own_text_objects().filter(|object| needs_unaccent(object)).map(|object| described(&catalog, &path, object)).collect();
    if !cascade && !users.is_empty() {
        return Err(dependent_objects_error(WHAT, &users.iter().map(|user| format!("{user} depends on {WHAT}")).collect::<Vec<_>>()));
    }
    users.extend(drop_text_objects(cx, &needs_unaccent, true, transaction).await?);
    Ok(users)
}

fn needs_unaccent(object: &TextObject) -> bool {
    matches!(&object.def, TextObjectDef::Dictionary(dictionary) if dictionary.template == Template::Unaccent)
        || object.dictionaries().any(|oid| oid == UNACCENT)
}

pub(super) fn change(was: Option<Arc<TextObject>>, now: Option<TextObject>) -> CatalogChange {
    CatalogChange::TextObject(TextObjectChange { was, now: now.map(Arc::new) })
}

/// Describes a collation or text search object by kind and name, for messages.
pub(super) fn described(catalog: &Catalog, path: &[String], object: &TextObject) -> String {
    format!("{} {}", object.kind().name(), TextNames { catalog, path }.shown(object.kind(), object.oid))
}

/// Transfers a role's collations and text search objects to another owner, for REASSIGN OWNED.
pub(super) fn reassign(from: RoleId, owner: RoleId, transaction: &mut Transaction) -> Result<(), SqlError> {
    let catalog = transaction.catalog().clone();
    for was in catalog.own_text_objects().filter(|object| object.owner == from) {
        transaction.change("REASSIGN OWNED", change(Some(was.clone()), Some(TextObject { owner, ..was.as_ref().clone() })))?;
    }
    Ok(())
}

/// Fails if another object of the same kind has the name. A new text search object gets a unique violation, as from PostgreSQL's catalog
/// index, because installers catch that error.
fn check_name(object: &TextObject, catalog: &Catalog) -> Result<(), SqlError> {
    let kind = object.kind();
    if catalog.text_object_named(kind, object.schema, &object.name).is_none_or(|other| other.oid == object.oid) {
        return Ok(());
    }
    let code = if kind == TextObjectKind::Collation || catalog.text_object(object.oid).is_some() {
        sqlstate::DUPLICATE_OBJECT
    } else {
        sqlstate::UNIQUE_VIOLATION
    };
    Err(SqlError::new(code, format!("{} \"{}\" already exists", kind.name(), object.name)))
}

/// Increments the version of each table with an index that may use a user-defined text search configuration, so that nodes recompute the
/// index's keys.
fn outdate_indexes(tag: &str, transaction: &mut Transaction) -> Result<(), SqlError> {
    let catalog = transaction.catalog().clone();
    for table in catalog.tables.values() {
        let has_column = table.columns.iter().any(|column| matches!(column.ty, quire_types::SqlType::Reg(_)));
        let names_one = |sql: &str| catalog.own_text_objects().any(|object| UsedObject::TextObject(object.oid).is_in(sql));
        if table
            .constraints
            .iter()
            .filter_map(|index| index.kind.index_form())
            .flat_map(|form| form.texts().chain(form.option(quire_types::TEXT_CONFIG)))
            .any(|sql| has_column || names_one(sql))
        {
            let ordinals: Vec<Option<u32>> = (0..table.constraints.len() as u32).map(Some).collect();
            transaction.redefine(tag, TableDef { version: table.version + 1, ..table.as_ref().clone() }, &ordinals)?;
        }
    }
    Ok(())
}
