//! Maintains the links between parent and child tables: CREATE TABLE, DROP TABLE, ATTACH and DETACH PARTITION, INHERIT and NO INHERIT.
//!
//! Parent and child refer to each other. Both get a new version when a link changes, so that statements that change their rows are planned
//! again.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::StreamExt;
use quire_binder::tree::Column;
use quire_error::sqlstate;
use quire_operators::errors::datafusion_error;
use quire_settings::definer::Definition;
use quire_syntax::identifiers::not_a;
use quire_table::partitions::Partitions;
use quire_types::{ConstraintDef, ConstraintKind, Inheritance, PartitionBound, Rights, RightsTarget, TableDef, TableId};
use sqlparser::ast::{ForValues, ObjectName};

use crate::SqlError;
use crate::ddl::tables::altered_definition::Alteration;
use crate::ddl::tables::altered_rows::check_constraint;
use crate::ddl::tables::apply_alteration::finish_alteration;
use crate::ddl::tables::generation::check_same_generation;
use crate::ddl::tables::inheritance::{check_parent, check_permanence};
use crate::ddl::tables::inherited_constraints::{pass_on_constraints, share_spellings};
use crate::ddl::tables::inherited_definitions::{check_not_uninherited, check_same_type};
use crate::ddl::tables::not_null_constraints::{check_inherits_not_null, store_names_of_partition};
use crate::ddl::tables::partition_bounds::bound_of;
use crate::dml::batches::partition_rows::partition_constraints;
use crate::dml::own_queries::{compose, select, stored_rows};
use crate::dml::response::Response;
use crate::names::inherited::{constraints_below, kind_in, referenced_with};
use crate::names::resolver::{Relation, Resolver};
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// An edit of a table's inheritance: its parents, children and partition bound.
type Change<'a> = &'a dyn Fn(&mut Inheritance);

/// Applies an edit to a table's inheritance, and records a new version of the table.
fn edit_inheritance(transaction: &mut Transaction, what: &str, table: TableId, change: Change<'_>) -> Result<(), SqlError> {
    let Some(old) = transaction.catalog().tables.get(&table).cloned() else { return Ok(()) };
    let mut def = TableDef { version: old.version + 1, ..old.as_ref().clone() };
    change(&mut def.inheritance);
    let ordinals: Vec<Option<u32>> = (0..def.constraints.len() as u32).map(Some).collect();
    transaction.redefine(what, def, &ordinals)
}

/// Adds a child to a table. Partitions are kept in the order of their bounds.
pub(crate) fn add_child(transaction: &mut Transaction, what: &str, parent: TableId, child: TableId) -> Result<(), SqlError> {
    edit_inheritance(transaction, what, parent, &|inheritance| inheritance.children.push(child))?;
    let Some(parent) = transaction.catalog().tables.get(&parent).cloned().filter(|parent| parent.is_partitioned()) else { return Ok(()) };
    let ordered = Partitions::of(&parent, transaction.catalog())?.in_order();
    if ordered.len() == parent.inheritance.children.len() && ordered != parent.inheritance.children {
        edit_inheritance(transaction, what, parent.id, &|inheritance| inheritance.children.clone_from(&ordered))?;
    }
    Ok(())
}

/// Removes tables that are about to be dropped from their parents' lists of children.
pub(crate) fn remove_from_parents(transaction: &mut Transaction, what: &str, gone: &BTreeSet<TableId>) -> Result<(), SqlError> {
    let parents = gone.iter().filter_map(|id| transaction.catalog().tables.get(id)).flat_map(|table| table.inheritance.parents.clone());
    let parents: BTreeSet<TableId> = parents.filter(|parent| !gone.contains(parent)).collect();
    parents
        .into_iter()
        .try_for_each(|parent| edit_inheritance(transaction, what, parent, &|one| one.children.retain(|child| !gone.contains(child))))
}

/// Registers a table as a child of its parents, whose columns and constraints it must have already. Checks that no row of a default
/// partition belongs to the new partition.
pub(crate) async fn link_to_parents(
    cx: &mut StatementContext,
    what: &str,
    table: TableId,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let Some(table) = transaction.catalog().tables.get(&table).cloned() else { return Ok(()) };
    for parent in &table.inheritance.parents {
        let default = transaction.catalog().tables.get(parent).and_then(|parent| default_of(parent, transaction));
        add_child(transaction, what, *parent, table.id)?;
        if let Some(default) = default.filter(|default| default.id != table.id) {
            let message = format!("updated partition constraint for default partition \"{}\" would be violated by some row", default.name);
            check_rows_belong(cx, what, &default, &message, transaction).await?;
        }
    }
    cx.cell.set(transaction.scope());
    Ok(())
}

/// Fails with 23514 if a row of a partition is outside the partition's bounds. The commit fails if another transaction writes to the
/// partition meanwhile.
async fn check_rows_belong(
    cx: &mut StatementContext,
    what: &str,
    partition: &Arc<TableDef>,
    message: &str,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    cx.cell.set(transaction.scope());
    for part in transaction.catalog().clone().with_rows(partition) {
        let operation = cx.as_other_owner(Definition::Table(&part), transaction)?;
        let places = partition_constraints(operation.as_deref().unwrap_or(cx), &part, transaction.catalog())?;
        let all = compose(cx, |binder| {
            let rows = stored_rows(binder, &part);
            Ok(select(binder, rows.columns.iter().map(Column::expr).collect(), vec![rows], None))
        })?;
        let planned = query::plan(&cx.context, &cx.cell, all).await?;
        let (_, mut rows) = query::start(&cx.context, &planned).await?;
        while let Some(batch) = rows.next().await {
            let batch = batch.map_err(datafusion_error)?;
            for place in &places {
                if place.fits(&batch)?.true_count() < batch.num_rows() {
                    return Err(SqlError::new(sqlstate::CHECK_VIOLATION, message).on_table(partition));
                }
            }
        }
        transaction.touch(what, part.id)?;
        let version = transaction.catalog().tables.get(&part.id).map_or(part.version, |part| part.version);
        transaction.write(what, part.id, version)?.unwritten = true;
    }
    cx.cell.set(transaction.scope());
    Ok(())
}

/// Runs ALTER TABLE … ATTACH PARTITION.
pub(crate) async fn attach_partition(
    cx: &mut StatementContext,
    parent: &Arc<TableDef>,
    name: &ObjectName,
    bound: &ForValues,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    const WHAT: &str = "ALTER TABLE";
    let path = cx.search_path();
    let child = cx.resolver(transaction, &path).table(name)?;
    cx.require(RightsTarget::Relation(child.id), Rights::OWNERSHIP, transaction)?;
    if !parent.is_partitioned() {
        return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, format!("table \"{}\" is not partitioned", parent.name)));
    }
    if child.is_partition() {
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{}\" is already a partition", child.name)));
    }
    if !child.inheritance.parents.is_empty() {
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, "cannot attach inheritance child as partition"));
    }
    if !child.inheritance.children.is_empty() && !child.is_partitioned() {
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, "cannot attach inheritance parent as partition"));
    }
    if child.id == parent.id || transaction.catalog().descendants(&child).iter().any(|below| below.id == parent.id) {
        return Err(SqlError::new(sqlstate::DUPLICATE_TABLE, "circular inheritance not allowed")
            .with_detail(format!("\"{}\" is already a child of \"{}\".", parent.name, child.name)));
    }
    check_permanence(parent, &child)?;
    if let Some(column) = child.columns.iter().find(|column| parent.column_index(&column.name).is_none()) {
        let message = format!("table \"{}\" contains column \"{}\" not found in parent \"{}\"", child.name, column.name, parent.name);
        return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message)
            .with_detail("The new partition may contain only the columns present in parent."));
    }
    let bound = bound_of(cx, parent, &child.name, bound, transaction.catalog())?;
    match_parent_definition(cx, parent, &child, true, transaction).await?;
    store_names_of_partition(cx, child.id, transaction).await?;
    let above = parent.id;
    edit_inheritance(transaction, WHAT, child.id, &|inheritance| {
        inheritance.parents = vec![above];
        inheritance.bound = Some(bound.clone());
        (inheritance.own_columns, inheritance.own_checks) = (vec![], vec![]);
    })?;
    link_to_parents(cx, WHAT, child.id, transaction).await?;
    let Some(child) = transaction.catalog().tables.get(&child.id).cloned() else { return Ok(()) };
    let message = format!("partition constraint of relation \"{}\" is violated by some row", child.name);
    check_rows_belong(cx, WHAT, &child, &message, transaction).await
}

/// Runs ALTER INDEX … ATTACH PARTITION. A matching index on a partition is attached implicitly, so this only checks that the definitions
/// match.
pub(crate) fn attach_index(
    cx: &mut StatementContext,
    index: &ObjectName,
    partition: &ObjectName,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let path = cx.search_path();
    let find = |name: &ObjectName| match cx.resolver(transaction, &path).find_relation(name)? {
        Some(Relation::Index(table, ordinal)) => Ok((table, ordinal as usize)),
        Some(_) => Err(not_a("an index", name)),
        None => Err(cx.resolver(transaction, &path).missing(name)),
    };
    let ((table, above), (part, below)) = (find(index)?, find(partition)?);
    for table in [&table, &part] {
        cx.require(RightsTarget::Relation(table.id), Rights::OWNERSHIP, transaction)?;
    }
    let (shown, own) = (&table.constraints[above].name, &part.constraints[below].name);
    let refused = |detail: String| {
        let message = format!("cannot attach index \"{own}\" as a partition of index \"{shown}\"");
        Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message).with_detail(detail))
    };
    if !part.inheritance.parents.contains(&table.id) || !part.is_partition() {
        return refused(format!("Index \"{own}\" is not an index on any partition of table \"{}\".", table.name));
    }
    share_spellings(cx, &table, part.id, transaction)?;
    let part = transaction.catalog().tables.get(&part.id).unwrap_or(&part);
    if kind_in(&table.constraints[above].kind, &table, part).as_ref() != Some(&part.constraints[below].kind) {
        return refused("The index definitions do not match.".to_string());
    }
    Ok(Response::Complete("ALTER INDEX".into()))
}

/// Runs ALTER TABLE … INHERIT.
pub(crate) async fn add_parent(
    cx: &mut StatementContext,
    child: &Arc<TableDef>,
    name: &ObjectName,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    const WHAT: &str = "ALTER TABLE";
    let path = cx.search_path();
    let parent = cx.resolver(transaction, &path).table(name)?;
    cx.require(RightsTarget::Relation(parent.id), Rights::OWNERSHIP, transaction)?;
    if child.is_partition() {
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, "cannot change inheritance of a partition"));
    }
    if child.is_partitioned() {
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, "cannot change inheritance of partitioned table"));
    }
    check_parent(&parent)?;
    if child.inheritance.parents.contains(&parent.id) {
        return Err(SqlError::new(
            sqlstate::DUPLICATE_TABLE,
            format!("relation \"{}\" would be inherited from more than once", parent.name),
        ));
    }
    if child.id == parent.id || transaction.catalog().descendants(child).iter().any(|below| below.id == parent.id) {
        return Err(SqlError::new(sqlstate::DUPLICATE_TABLE, "circular inheritance not allowed")
            .with_detail(format!("\"{}\" is already a child of \"{}\".", parent.name, child.name)));
    }
    check_permanence(&parent, child)?;
    match_parent_definition(cx, &parent, child, false, transaction).await?;
    let (columns, checks) = own_of(child);
    let above = parent.id;
    edit_inheritance(transaction, WHAT, child.id, &|inheritance| {
        if inheritance.parents.is_empty() {
            (inheritance.own_columns, inheritance.own_checks) = (columns.clone(), checks.clone());
        }
        inheritance.parents.push(above);
    })?;
    add_child(transaction, WHAT, parent.id, child.id)
}

/// Runs ALTER TABLE … DETACH PARTITION. Fails with 23503 if foreign keys reference the partition's rows.
pub(crate) async fn detach_partition(
    cx: &mut StatementContext,
    parent: &Arc<TableDef>,
    partition: &Arc<TableDef>,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    remove_parent(parent, partition, true, transaction)?;
    cx.cell.set(transaction.scope());
    let catalog = transaction.catalog().clone();
    let above = referenced_with(&catalog, parent);
    let points_above =
        |key: &&ConstraintDef| matches!(&key.kind, ConstraintKind::ForeignKey { references, .. } if above.contains(references));
    for table in catalog.tables.values().filter(|table| !table.is_partitioned()) {
        for key in table.constraints.iter().filter(points_above).filter(|key| !key.not_valid) {
            check_constraint(cx, table, key, transaction).await.map_err(|mut error| {
                if error.code == sqlstate::FOREIGN_KEY_VIOLATION {
                    error.message = format!("removing partition \"{}\" violates foreign key constraint \"{}\"", partition.name, key.name);
                }
                error
            })?;
            transaction.write("ALTER TABLE", table.id, table.version)?.unwritten = true;
        }
    }
    Ok(())
}

/// Removes the link between a child and its parent, for DETACH PARTITION and NO INHERIT.
pub(crate) fn remove_parent(
    parent: &Arc<TableDef>,
    child: &Arc<TableDef>,
    as_partition: bool,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    const WHAT: &str = "ALTER TABLE";
    if !child.inheritance.parents.contains(&parent.id) || child.is_partition() != as_partition {
        let message = match as_partition || parent.is_partitioned() {
            true => format!("relation \"{}\" is not a partition of relation \"{}\"", child.name, parent.name),
            false => format!("relation \"{}\" is not a parent of relation \"{}\"", parent.name, child.name),
        };
        return Err(SqlError::new(sqlstate::UNDEFINED_TABLE, message));
    }
    let (above, below) = (parent.id, child.id);
    edit_inheritance(transaction, WHAT, above, &|inheritance| inheritance.children.retain(|id| *id != below))?;
    edit_inheritance(transaction, WHAT, below, &|inheritance| {
        inheritance.parents.retain(|id| *id != above);
        inheritance.bound = None;
        if inheritance.parents.is_empty() {
            (inheritance.own_columns, inheritance.own_checks) = (vec![], vec![]);
        }
    })?;
    // Detaching only widens what the default partition accepts, so its rows need no check.
    Ok(())
}

/// Checks that a future child has its parent's columns and CHECKs. A future partition also gets the parent's missing indexes and other
/// constraints.
async fn match_parent_definition(
    cx: &mut StatementContext,
    parent: &Arc<TableDef>,
    child: &Arc<TableDef>,
    as_partition: bool,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    for column in &parent.columns {
        let missing = || SqlError::new(sqlstate::DATATYPE_MISMATCH, format!("child table is missing column \"{}\"", column.name));
        let own = child.columns.iter().find(|own| own.name == column.name).ok_or_else(missing)?;
        if check_same_type(own, column).is_err() {
            return Err(SqlError::new(
                sqlstate::DATATYPE_MISMATCH,
                format!("child table \"{}\" has different type for column \"{}\"", child.name, own.name),
            ));
        }
        if own.collation != column.collation && own.collation.iter().chain(&column.collation).any(|own| own.is_linguistic()) {
            return Err(SqlError::new(
                sqlstate::COLLATION_MISMATCH,
                format!("child table \"{}\" has different collation for column \"{}\"", child.name, own.name),
            ));
        }
        check_inherits_not_null(own, column, child)?;
        check_same_generation(own, column, child, as_partition)?;
    }
    share_spellings(cx, parent, child.id, transaction)?;
    let child = &transaction.catalog().tables.get(&child.id).unwrap_or(child).clone();
    let below = constraints_below(parent, child);
    let missing: Vec<_> =
        parent.constraints.iter().zip(&below).filter(|(one, below)| below.is_none() && !one.no_inherit).map(|(one, _)| one).collect();
    if let Some(check) = missing.iter().find(|constraint| matches!(constraint.kind, ConstraintKind::Check(_))) {
        check_not_uninherited(check, child)?;
        return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, format!("child table is missing constraint \"{}\"", check.name)));
    }
    if !as_partition || missing.is_empty() {
        return Ok(());
    }
    let (path, catalog) = (cx.search_path(), transaction.catalog().clone());
    let resolver = Resolver { catalog: &catalog, search_path: &path };
    let mut alteration = Alteration::new(child.clone(), &resolver, &cx.cell);
    for constraint in missing {
        alteration.builder.inherit_constraint(parent, constraint)?;
    }
    Box::pin(finish_alteration(cx, alteration, transaction)).await?;
    Box::pin(pass_on_constraints(cx, child, transaction)).await
}

/// Returns a table's default partition, if it has one.
fn default_of(parent: &TableDef, transaction: &Transaction) -> Option<Arc<TableDef>> {
    let is_default = |child: &&Arc<TableDef>| child.inheritance.bound == Some(PartitionBound::Default);
    transaction.catalog().children(parent).find(is_default).cloned()
}

/// Returns the ids of a table's columns and the names of its CHECKs, which count as its own when it gets its first parent.
pub(crate) fn own_of(table: &TableDef) -> (Vec<quire_types::ColumnId>, Vec<String>) {
    let is_check = |constraint: &&ConstraintDef| matches!(constraint.kind, ConstraintKind::Check(_));
    let checks = table.constraints.iter().filter(is_check).map(|check| check.name.clone()).collect();
    (table.columns.iter().map(|column| column.id).collect(), checks)
}
