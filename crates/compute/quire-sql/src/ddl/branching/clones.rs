//! CREATE TABLE … CLONE: copies a table, as it is now or was at an earlier point, with its partitions and the sequences that it owns.

use std::collections::BTreeSet;
use std::sync::Arc;

use quire_client::View;
use quire_error::sqlstate;
use quire_syntax::identifiers::{relation_exists, split};
use quire_syntax::statements::CloneTable;
use quire_types::{
    Catalog, CatalogChange, CommentTarget, ConstraintKind, Inheritance, Rights, RightsTarget, SchemaId, SequenceDef, SqlType, TableDef,
    TypeId, TypeKind,
};
use quire_values::cut_name;

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::ddl::branching::branches::{apply_current_privileges, check_earlier_copy, now_and_then};
use crate::ddl::branching::cloned_rows::clone_rows;
use crate::ddl::branching::renumbering::Renumbering;
use crate::ddl::relation_checks::check_row_type;
use crate::dml::response::Response;
use crate::names::resolver::Resolver;
use crate::names::user_types::row_relation;
use crate::planner::statement_context::StatementContext;
use crate::transaction::access::earlier_rights::owns;
use crate::transaction::state::Transaction;

pub(crate) async fn clone_table(
    cx: &mut StatementContext,
    clone: &CloneTable,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    const WHAT: &str = "CREATE TABLE";
    transaction.check_writable(WHAT)?;
    let (path, (schema, name)) = (cx.search_path(), split(&clone.name)?);
    let resolver = cx.resolver(transaction, &path);
    let (schema, present) = (resolver.target_schema(schema.as_deref())?.id, resolver.find_table(&clone.source)?);
    if schema == TEMP_SCHEMA || present.as_ref().is_some_and(|table| table.schema == TEMP_SCHEMA) {
        return Err(SqlError::unsupported("CLONE with a temporary table").with_hint("Use CREATE TABLE AS."));
    }
    cx.require(RightsTarget::Schema(schema), Rights::CREATE, transaction)?;
    if clone.if_not_exists && transaction.catalog().name_taken(schema, &name) {
        cx.notice("NOTICE", sqlstate::DUPLICATE_TABLE, format!("relation \"{name}\" already exists, skipping"));
        return Ok(Response::Complete(WHAT.into()));
    }
    let (newest, all) = now_and_then(cx, clone.as_of.as_deref()).await?;
    let (then, now) = (all.catalog.of_database(cx.cell.database()), transaction.catalog().clone());
    // The name means the table that has it now, unless that table is newer than the point.
    let source = match present.and_then(|table| then.tables.get(&table.id).cloned()) {
        Some(table) => table,
        None => Resolver { catalog: &then, search_path: &path }.table(&clone.source).map_err(|error| match &clone.as_of {
            Some(_) => error.with_detail(format!("AS OF names LSN {}.", all.lsn)),
            None => error,
        })?,
    };
    if now.schemas.contains_key(&source.schema) {
        cx.require(RightsTarget::Schema(source.schema), Rights::USAGE, transaction)?;
    }
    if source.is_foreign() {
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("cannot clone foreign table \"{}\"", source.name))
            .with_hint("CREATE TABLE AS copies its rows."));
    }
    let tables = if source.is_partitioned() { then.descendants(&source) } else { vec![source] };
    let objects = relocated_tables(cx, &tables, (schema, &name), &then, &now)?;
    if clone.as_of.is_some() {
        check_earlier_copy(cx, &objects.objects().collect::<Vec<_>>(), &then, &newest).await?;
    }
    let ids = Renumbering::of(&objects);
    definitions(&objects, &ids, &then, &now)?.into_iter().try_for_each(|change| transaction.change(WHAT, change))?;
    clone_rows(cx, &source_of(&all, objects), &ids, transaction).await?;
    Ok(Response::Complete(WHAT.into()))
}

/// Builds the definitions to clone: tables from the earlier catalog `then` and their sequences, moved to one schema under unused names,
/// without foreign keys and triggers. The first table gets the given name, and the others are its descendants. Fails with 42501 unless the
/// current role owns the tables.
pub(super) fn relocated_tables(
    cx: &mut StatementContext,
    tables: &[Arc<TableDef>],
    (schema, name): (SchemaId, &str),
    then: &Catalog,
    now: &Catalog,
) -> Result<Catalog, SqlError> {
    let role = cx.cell.identity()?.current;
    if let Some(table) = tables.iter().find(|table| !owns(role, RightsTarget::Relation(table.id), then, now)) {
        return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("must be owner of table {}", table.name)));
    }
    if now.name_taken(schema, name) {
        return Err(relation_exists(name));
    }
    check_row_type(now, schema, name)?;
    let (first, mut taken) = (&tables[0].name, BTreeSet::new());
    let mut renamed = |old: &str| {
        let wanted = old
            .strip_prefix(first)
            .map_or_else(|| if first == name { old.into() } else { format!("{name}_{old}") }, |rest| format!("{name}{rest}"));
        free_name(&wanted, |name| !now.name_taken(schema, name) && taken.insert(name.to_string()))
    };
    let mut objects = Catalog { comments: then.comments.clone(), ..Catalog::default() };
    for old in tables {
        let mut table = TableDef { schema, name: renamed(&old.name), inheritance: inheritance_among(old, tables), ..old.as_ref().clone() };
        table.constraints.retain(|constraint| !matches!(constraint.kind, ConstraintKind::ForeignKey { .. }));
        for index in table.constraints.iter_mut().filter(|constraint| constraint.kind.index_columns().is_some()) {
            let new = renamed(&index.name);
            for target in [CommentTarget::Constraint, CommentTarget::Index] {
                objects.comments.set(target(old.id, new.clone()), then.comments.get(&target(old.id, index.name.clone())).cloned());
            }
            index.name = new;
        }
        objects.tables.insert(old.id, Arc::new(table));
        for sequence in then.sequences.values().filter(|sequence| sequence.owner.is_some_and(|(owner, _)| owner == old.id)) {
            objects.sequences.insert(
                sequence.id,
                Arc::new(SequenceDef {
                    schema,
                    name: renamed(&sequence.name),
                    position: cx.cell.sequence_position(sequence),
                    ..sequence.as_ref().clone()
                }),
            );
        }
    }
    apply_current_privileges(cx, &mut objects, then, now);
    Ok(objects)
}

/// Returns a read view with the rows of `all` and only the definitions in `objects`.
pub(crate) fn source_of(all: &View, objects: Catalog) -> View {
    all.with_catalog(Arc::new(objects))
}

/// Returns the catalog changes that create copies of `objects`. Fails with 55000 if an object that they need has been dropped or changed
/// since.
pub(crate) fn definitions(objects: &Catalog, ids: &Renumbering, then: &Catalog, now: &Catalog) -> Result<Vec<CatalogChange>, SqlError> {
    let changes = ids.definitions(objects);
    let mut columns = objects.tables.values().flat_map(|table| &table.columns);
    let target_of = |id: TypeId| id.relation().map_or(RightsTarget::Type(id), RightsTarget::Relation);
    let changed = || columns.find_map(|column| changed_type(column.ty, column.domain, then, now)).map(target_of);
    let Some(needed) = ids.take_missing(then, now).or_else(changed) else { return Ok(changes) };
    let (kind, name) = then.called(needed);
    Err(SqlError::new(
        sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
        format!("the table needs {kind} {name}, which has been dropped or changed since"),
    )
    .with_hint("CREATE DATABASE ... TEMPLATE ... AS OF brings back a whole database."))
}

/// Returns a user-defined type within a column's type whose values from the earlier catalog `then` may be invalid in the current catalog
/// `now`.
fn changed_type(ty: SqlType, domain: Option<TypeId>, then: &Catalog, now: &Catalog) -> Option<TypeId> {
    if let Some(rows) = row_relation(ty).map(TypeId::of_rows) {
        let old = then.attributes(rows)?;
        if now.attributes(rows).is_none_or(|new| new != old) {
            return Some(rows);
        }
        if let Some(inner) = old.iter().find_map(|part| changed_type(part.ty, part.domain, then, now)) {
            return Some(inner);
        }
    }
    if let Some(bounds) = then.types.domain_of_bounds(ty).and_then(|id| then.types.get(id))
        && let Some(inner) = changed_type(bounds.sql_type(), Some(bounds.id), then, now)
    {
        return Some(inner);
    }
    let id = domain.or(ty.of_user())?;
    match (&then.types.get(id)?.kind, &now.types.get(id)?.kind) {
        (TypeKind::Enum(old), TypeKind::Enum(new)) if old.iter().all(|label| new.contains(label)) => None,
        (TypeKind::Composite(old), TypeKind::Composite(new)) if new.starts_with(old) => {
            old.iter().find_map(|part| changed_type(part.ty, part.domain, then, now))
        }
        (TypeKind::Domain(old), TypeKind::Domain(new)) if (old.not_null, &old.checks) == (new.not_null, &new.checks) => {
            changed_type(old.ty, old.over, then, now)
        }
        (old, new) => (old != new).then_some(id),
    }
}

/// Returns a table's inheritance, restricted to the parents and children that are among `tables`.
fn inheritance_among(table: &TableDef, tables: &[Arc<TableDef>]) -> Inheritance {
    let mut inheritance = table.inheritance.clone();
    [&mut inheritance.parents, &mut inheritance.children]
        .into_iter()
        .for_each(|ids| ids.retain(|id| tables.iter().any(|other| other.id == *id)));
    match inheritance.parents.is_empty() {
        true => Inheritance { children: inheritance.children, key: inheritance.key, ..Inheritance::default() },
        false => inheritance,
    }
}

/// Returns the first name that `take` accepts: `wanted`, or `wanted` with a number appended.
fn free_name(wanted: &str, mut take: impl FnMut(&str) -> bool) -> String {
    let numbered = (1..).map(|number: u64| {
        // The number counts towards the length limit, and goes at the end.
        let number = number.to_string();
        format!("{}{number}", &cut_name(&format!("{number}{wanted}"))[number.len()..])
    });
    std::iter::once(cut_name(wanted).to_string()).chain(numbered).find(|name| take(name)).expect("the numbers do not end")
}
