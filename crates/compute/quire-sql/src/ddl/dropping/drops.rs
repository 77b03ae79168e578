//! DROP of tables, views and schemas, and of what depends on them.

use std::collections::BTreeSet;

use quire_error::sqlstate;
use quire_syntax::identifiers::split;
use quire_types::{CatalogChange, TableId};
use sqlparser::ast::{ObjectName, ObjectType};

use crate::SqlError;
use crate::ddl::dropping::dependent_foreign_keys::drop_references;
use crate::ddl::dropping::dependents::{drop_dependent_views, notice_cascade, relations_to_drop};
use crate::ddl::dropping::drop_tables::drop_tables;
use crate::ddl::dropping::object_dependents::drop_users_of_rows;
use crate::ddl::extensions::drop_extension;
use crate::ddl::functions::drop_functions;
use crate::ddl::materialized_views::drop_materialized_views;
use crate::ddl::sequences::{drop_defaults, drop_sequences};
use crate::ddl::tables::inheritance::inheriting_tables;
use crate::ddl::tables::partitions::remove_from_parents;
use crate::ddl::text_objects::{self, drop_text_objects};
use crate::ddl::types::user_types::{drop_together, drop_types};
use crate::dml::response::Response;
use crate::names::dependencies;
use crate::names::functions::signature;
use crate::names::materialized_views::owner;
use crate::names::resolver::Relation;
use crate::names::user_types::shown;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// Runs DROP TABLE, VIEW, MATERIALIZED VIEW, SCHEMA, TYPE or SEQUENCE.
pub(crate) async fn drop_objects(
    cx: &mut StatementContext,
    kind: ObjectType,
    names: &[ObjectName],
    if_exists: bool,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let before = transaction.catalog().clone();
    let done = match kind {
        ObjectType::Table => drop_tables(cx, names, if_exists, cascade, transaction),
        ObjectType::View => drop_views(cx, names, if_exists, cascade, transaction),
        ObjectType::MaterializedView => drop_materialized_views(cx, names, if_exists, cascade, transaction),
        ObjectType::Schema => drop_schemas(cx, names, if_exists, cascade, transaction).await,
        ObjectType::Type => drop_types(cx, names, if_exists, cascade, transaction).await,
        ObjectType::Sequence => drop_sequences(cx, names, if_exists, cascade, transaction),
        other => Err(SqlError::unsupported(format!("DROP {other}"))),
    }?;
    drop_users_of_rows(cx, &before, cascade, transaction).await?;
    Ok(done)
}

pub(crate) fn drop_views(
    cx: &mut StatementContext,
    names: &[ObjectName],
    if_exists: bool,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let of_kind = |relation| if let Relation::View(view) = relation { Ok(view) } else { Err(relation) };
    let views = relations_to_drop(cx, "view", names, if_exists, of_kind, transaction)?;
    let views: BTreeSet<TableId> = views.iter().map(|view| view.id).collect();
    let path = cx.search_path();
    let what = dependencies::described_all(transaction.catalog(), &path, views.iter().copied());
    let dropped = drop_dependent_views(cx, &views, &what, cascade, transaction)?;
    for view in views {
        transaction.change("DROP VIEW", CatalogChange::DropView(view))?;
    }
    notice_cascade(cx, &dropped);
    Ok(Response::Complete("DROP VIEW".into()))
}

pub(crate) async fn drop_schemas(
    cx: &mut StatementContext,
    names: &[ObjectName],
    if_exists: bool,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let path = cx.search_path();
    let mut dropped = vec![];
    for name in names {
        let (_, name) = split(name)?;
        let Some(schema) = transaction.catalog().schema_by_name(&name).cloned() else {
            if if_exists {
                cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("schema \"{name}\" does not exist, skipping"));
                continue;
            }
            return Err(SqlError::new(sqlstate::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist")));
        };
        let catalog = transaction.catalog().clone();
        let tables: Vec<_> = catalog.tables.values().filter(|t| t.schema == schema.id).cloned().collect();
        let views: Vec<_> = catalog.views.values().filter(|v| v.schema == schema.id).cloned().collect();
        let sequences: Vec<_> = catalog.sequences.values().filter(|s| s.schema == schema.id).cloned().collect();
        let ids: BTreeSet<TableId> =
            tables.iter().map(|t| t.id).chain(views.iter().map(|v| v.id)).chain(sequences.iter().map(|s| s.id)).collect();
        let types: Vec<_> = catalog.types.0.values().filter(|ty| ty.schema == schema.id).cloned().collect();
        // Owned sequences and the queries of materialized views are dropped without being listed.
        let owned = |id: &TableId| {
            let is_query = catalog.views.get(id).is_some_and(|view| owner(view).is_some());
            is_query || catalog.sequences.get(id).is_some_and(|s| s.owner.is_some())
        };
        let relations = ids.iter().filter(|id| !owned(id)).map(|id| dependencies::described(&catalog, &path, *id));
        let functions: Vec<_> = catalog.functions.0.values().filter(|function| function.schema == schema.id).collect();
        let functions_there = functions.iter().map(|function| format!("{} {}", function.kind_name(), signature(&catalog, &path, function)));
        let types_there = types.iter().map(|ty| format!("type {}", shown(&catalog, &path, ty)));
        let extensions = catalog.extensions_in(schema.database).filter(|(_, extension)| extension.schema == schema.id);
        let extensions: Vec<&str> = extensions.map(|(name, _)| name).collect();
        let extensions_there = extensions.iter().map(|name| format!("extension {name}"));
        let of_text = catalog
            .own_text_objects()
            .filter(|object| object.schema == schema.id)
            .map(|object| text_objects::described(&catalog, &path, object));
        let described: Vec<String> = relations.chain(functions_there).chain(of_text).chain(types_there).chain(extensions_there).collect();
        if !cascade && !described.is_empty() {
            let lines: Vec<String> = described.iter().map(|d| format!("{d} depends on schema {name}")).collect();
            return Err(SqlError::new(
                sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
                format!("cannot drop schema {name} because other objects depend on it"),
            )
            .with_detail(lines.join("\n"))
            .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        dropped.extend(described);
        dropped.extend(drop_dependent_views(cx, &ids, &format!("schema {name}"), cascade, transaction)?);
        for table in &tables {
            dropped.extend(drop_references(table, &ids, cascade, transaction)?);
        }
        for view in views {
            transaction.change("DROP SCHEMA", CatalogChange::DropView(view.id))?;
        }
        dropped.extend(drop_defaults(&sequences.iter().map(|s| s.id).collect(), &ids, transaction)?);
        for sequence in sequences {
            transaction.change("DROP SCHEMA", CatalogChange::DropSequence(sequence.id))?;
        }
        let heirs = inheriting_tables(&tables, transaction);
        dropped.extend(heirs.iter().map(|(heir, _)| dependencies::described(&catalog, &path, heir.id)));
        let tables: Vec<_> = tables.into_iter().chain(heirs.into_iter().map(|(heir, _)| heir)).collect();
        remove_from_parents(transaction, "DROP SCHEMA", &tables.iter().map(|table| table.id).collect())?;
        for table in tables {
            let version = transaction.catalog().tables.get(&table.id).map_or(table.version, |t| t.version);
            transaction.change("DROP SCHEMA", CatalogChange::DropTable { id: table.id, version })?;
        }
        let functions = functions.iter().map(|function| function.id).collect();
        Box::pin(drop_functions(cx, &functions, true, transaction)).await?;
        drop_together(cx, types, true, transaction).await?;
        dropped.extend(drop_text_objects(cx, &|object| object.schema == schema.id, true, transaction).await?);
        for name in extensions {
            drop_extension(cx, name, true, transaction).await?;
        }
        transaction.change("DROP SCHEMA", CatalogChange::DropSchema(schema.id))?;
    }
    notice_cascade(cx, &dropped);
    Ok(Response::Complete("DROP SCHEMA".into()))
}
