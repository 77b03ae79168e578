//! ALTER TABLE's actions that the parser does not know, and constraints that take over an index.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_syntax::identifiers::{fold, not_a};
use quire_syntax::statements::alter_table::{ExtendedAlterAction, ExtendedAlterTable, InheritanceChange};
use quire_syntax::statements::exclusions::CreateTableWithExclusions;
use quire_syntax::statements::foreign::no_inheritance;
use quire_syntax::statements::sequence_options::SequenceOptions;
use quire_syntax::storage_parameters;
use quire_syntax::storage_parameters::Owner;
use quire_types::{ColumnDef, ColumnId, ConstraintKind, Deferrable, Generated, IndexForm, TableDef};
use sqlparser::ast::{ConstraintUsingIndex, Ident, Statement};

use crate::SqlError;
use crate::ddl::foreign::altered_options::alter_options;
use crate::ddl::indexes::index_statements::add_exclusion;
use crate::ddl::relation_checks::check_relation_name_free;
use crate::ddl::relations::create_table;
use crate::ddl::sequences::{alter_identity, drop_owned_sequences};
use crate::ddl::tables::alter_table::{alter_table_with, set_schema};
use crate::ddl::tables::altered_children::adopt_bpchar_types;
use crate::ddl::tables::altered_definition::Alteration;
use crate::ddl::tables::apply_alteration::finish_alteration;
use crate::ddl::tables::cluster::mark_clustered;
use crate::ddl::tables::partitions::{add_parent, attach_partition, detach_partition, remove_parent};
use crate::ddl::tables::table_builder::deferrable;
use crate::ddl::views::reset_refresh_interval;
use crate::dml::response::Response;
use crate::dml::write_context::WriteContext;
use crate::names::resolver::{Relation, Resolver};
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

pub(crate) async fn alter_table_further(
    cx: &mut StatementContext,
    alter: &ExtendedAlterTable,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    cx.authorize(&Statement::AlterTable(alter.known.clone()), transaction).await?;
    let path = cx.search_path();
    let found = cx.resolver(transaction, &path).find_relation(&alter.known.name)?;
    if alter.is_foreign && found.is_some_and(|relation| !matches!(relation, Relation::ForeignTable(_))) {
        return Err(not_a("a foreign table", &alter.known.name));
    }
    for action in &alter.further {
        if let ExtendedAlterAction::Reset(names) = action {
            reset_refresh_interval(cx, &alter.known.name, names, transaction)?;
        }
    }
    let done = alter_table_with(cx, alter.known.clone(), &alter.further, transaction).await?;
    Ok(if alter.is_foreign { Response::Complete("ALTER FOREIGN TABLE".into()) } else { done })
}

/// Runs a CREATE TABLE with EXCLUDE constraints: creates the table, then adds the constraints.
pub(crate) async fn create_table_excluding(
    cx: &mut WriteContext,
    table: &CreateTableWithExclusions,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    cx.authorize(&Statement::CreateTable(table.create.clone()), transaction).await?;
    let before = transaction.catalog().clone();
    let done = Box::pin(create_table(cx, table.create.clone(), transaction)).await?;
    let catalog = transaction.catalog().clone();
    let new = catalog.tables.values().find(|table| !before.tables.contains_key(&table.id));
    // With IF NOT EXISTS, no table may have been created.
    if let Some(new) = new {
        cx.cell.set(transaction.scope());
        let path = cx.search_path();
        let resolver = Resolver { catalog: &catalog, search_path: &path };
        let mut alteration = Alteration::new(new.clone(), &resolver, &cx.cell);
        for exclusion in &table.exclusions {
            add_exclusion(&mut alteration.builder, exclusion)?;
        }
        finish_alteration(cx, alteration, transaction).await?;
    }
    Ok(done)
}

pub(crate) fn alter_further(
    cx: &mut StatementContext,
    alteration: &mut Alteration<'_>,
    action: &ExtendedAlterAction,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    match action {
        ExtendedAlterAction::Place(_) => Err(SqlError::unsupported("ALTER TABLE with this action among others")),
        ExtendedAlterAction::Storage { column } => column.as_ref().map_or(Ok(()), |column| alteration.column(column).map(|_| ())),
        // Only `refresh_every` is stored, and `alter_table_further` has reset it.
        ExtendedAlterAction::Reset(_) => Ok(()),
        ExtendedAlterAction::Parameters(given) => storage_parameters::check(Owner::Table, given),
        ExtendedAlterAction::Exclude(exclusion) => add_exclusion(&mut alteration.builder, exclusion),
        ExtendedAlterAction::SetSchema(schema) => set_schema(cx, alteration, schema, transaction),
        ExtendedAlterAction::Options { column, changes } => alter_options(cx, alteration, column.as_ref(), changes, transaction),
        // ADD COLUMN IF NOT EXISTS leaves an existing column as it is.
        ExtendedAlterAction::NewColumnOptions(clause) => match alteration.added.contains(&alteration.column(&clause.column)?.id) {
            true => alter_options(cx, alteration, Some(&clause.column), &clause.changes, transaction),
            false => Ok(()),
        },
        ExtendedAlterAction::ClusterOn(index) => mark_clustered(cx, alteration, index.as_ref().map(fold).as_deref()),
        ExtendedAlterAction::AlterConstraint { name, deferrable, enforced } => alteration.alter_constraint(name, *deferrable, *enforced),
        ExtendedAlterAction::SetExpression { column, expression } => alteration.set_expression(column, expression),
        ExtendedAlterAction::AlterIdentity { column, always, options } => {
            set_identity(cx, alteration, column, *always, options, transaction)
        }
        ExtendedAlterAction::NameIdentity { column, name } => {
            let (column, name) = (alteration.column(column)?.id, fold(name));
            check_relation_name_free(transaction, alteration.def().schema, &name)?;
            alteration.builder.name_sequence(column, name);
            Ok(())
        }
        ExtendedAlterAction::DropIdentity { column, if_exists } => {
            let is_one = |column: &ColumnDef| matches!(column.generated, Some(Generated::Identity { .. }));
            match drop_generation(cx, alteration, column, *if_exists, is_one, "an identity column")? {
                Some(id) => drop_owned_sequences(&[(alteration.old.id, Some(id))], transaction),
                None => Ok(()),
            }
        }
        ExtendedAlterAction::DropExpression { column, if_exists } => {
            alteration.check_not_virtual(column)?;
            let is_one = |column: &ColumnDef| matches!(column.generated, Some(Generated::Stored(_)));
            drop_generation(cx, alteration, column, *if_exists, is_one, "a stored generated column").map(|_| ())
        }
    }
}

/// Runs ATTACH PARTITION, DETACH PARTITION, INHERIT or NO INHERIT. Returns false for any other action.
pub(crate) async fn change_inheritance(
    cx: &mut StatementContext,
    table: &Arc<TableDef>,
    action: &ExtendedAlterAction,
    transaction: &mut Transaction,
) -> Result<bool, SqlError> {
    let ExtendedAlterAction::Place(change) = action else { return Ok(false) };
    let path = cx.search_path();
    match change.as_ref() {
        InheritanceChange::Attach { partition, bound } => {
            let child = cx.resolver(transaction, &path).table_or(partition, |_| no_inheritance())?;
            Box::pin(adopt_bpchar_types(cx, table, &child, transaction)).await?;
            Box::pin(attach_partition(cx, table, partition, bound, transaction)).await?;
        }
        InheritanceChange::Detach { partition, concurrently } => {
            if *concurrently {
                cx.check_not_in_block("ALTER TABLE ... DETACH CONCURRENTLY")?;
            }
            let partition = cx.resolver(transaction, &path).table(partition)?;
            Box::pin(detach_partition(cx, table, &partition, transaction)).await?;
        }
        InheritanceChange::Inherit(name) => {
            let parent = cx.resolver(transaction, &path).table_or(name, |_| no_inheritance())?;
            let child = Box::pin(adopt_bpchar_types(cx, &parent, table, transaction)).await?;
            Box::pin(add_parent(cx, &child, name, transaction)).await?;
        }
        InheritanceChange::NoInherit(parent) => {
            let parent = cx.resolver(transaction, &path).table(parent)?;
            if table.is_partition() {
                return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, "cannot change inheritance of a partition"));
            }
            remove_parent(&parent, table, false, transaction)?;
        }
    }
    Ok(true)
}

fn set_identity(
    cx: &mut StatementContext,
    alteration: &mut Alteration<'_>,
    column: &Ident,
    always: Option<bool>,
    options: &SequenceOptions,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let found = alteration.column(column)?.clone();
    let Some(Generated::Identity { sequence, always: was }) = found.generated else {
        let message = format!("column \"{}\" of relation \"{}\" is not an identity column", found.name, alteration.def().name);
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    };
    alteration.builder.column_mut(found.id)?.generated = Some(Generated::Identity { sequence, always: always.unwrap_or(was) });
    if *options == SequenceOptions::default() {
        return Ok(());
    }
    alter_identity(cx, sequence, options, transaction)
}

/// Turns an identity or generated column into an ordinary column that keeps its values, and returns its id. `is_one` tests whether the
/// column is of the expected kind; if not, IF EXISTS gives `None`.
fn drop_generation(
    cx: &mut StatementContext,
    alteration: &mut Alteration<'_>,
    column: &Ident,
    if_exists: bool,
    is_one: impl Fn(&ColumnDef) -> bool,
    what: &str,
) -> Result<Option<ColumnId>, SqlError> {
    let found = alteration.column(column)?.clone();
    if is_one(&found) {
        alteration.builder.column_mut(found.id)?.generated = None;
        return Ok(Some(found.id));
    }
    let message = format!("column \"{}\" of relation \"{}\" is not {what}", found.name, alteration.def().name);
    if !if_exists {
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("{message}, skipping"));
    Ok(None)
}

/// Runs ADD CONSTRAINT … USING INDEX: turns a unique index into a primary key or unique constraint, under the constraint's name.
pub(crate) fn use_index(
    cx: &mut StatementContext,
    alteration: &mut Alteration<'_>,
    declared: &ConstraintUsingIndex,
    is_primary: bool,
) -> Result<(), SqlError> {
    let index = fold(&declared.index_name);
    let def = alteration.def();
    let Some(position) = def.constraints.iter().position(|c| !c.is_constraint() && c.name == index) else {
        return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("index \"{index}\" does not exist")));
    };
    let refused = |what: &str| {
        SqlError::new(sqlstate::WRONG_OBJECT_TYPE, what)
            .with_detail("Cannot create a primary key or unique constraint using such an index.")
    };
    let columns = match &def.constraints[position].kind {
        ConstraintKind::Index { columns, unique: true, form: None } => columns.clone(),
        // A constraint stores no storage parameters.
        ConstraintKind::Index { columns, unique: true, form: Some(form) }
            if IndexForm { options: vec![], ..form.as_ref().clone() } == IndexForm::over(columns) =>
        {
            columns.clone()
        }
        ConstraintKind::Index { unique: false, .. } => return Err(refused(&format!("\"{index}\" is not a unique index"))),
        _ => return Err(refused(&format!("index \"{index}\" has more than columns in their usual order"))),
    };
    if is_primary && def.primary_key().is_some() {
        return Err(SqlError::new(
            sqlstate::INVALID_TABLE_DEFINITION,
            format!("multiple primary keys for table \"{}\" are not allowed", def.name),
        ));
    }
    let name = declared.name.as_ref().map_or_else(|| index.clone(), fold);
    if name != index {
        let message = format!("ALTER TABLE / ADD CONSTRAINT USING INDEX will rename index \"{index}\" to \"{name}\"");
        cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, message);
    }
    let nullable: Vec<ColumnId> = def.columns.iter().filter(|c| c.nullable && columns.contains(&c.id)).map(|c| c.id).collect();
    let constraint = &mut alteration.builder.def.constraints[position];
    constraint.name = name;
    constraint.deferrable = deferrable(declared.characteristics.as_ref())?;
    // A deferrable index does not identify a row.
    constraint.is_replica_identity &= constraint.deferrable == Deferrable::Not;
    constraint.kind = if is_primary { ConstraintKind::PrimaryKey(columns) } else { ConstraintKind::Unique(columns) };
    nullable.into_iter().filter(|_| is_primary).try_for_each(|id| alteration.forbid_null(id))
}
