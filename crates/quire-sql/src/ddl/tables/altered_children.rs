//! ALTER TABLE on a table with children: passes actions down, and protects inherited columns and constraints.

use std::collections::BTreeSet;
use std::sync::Arc;

use quire_error::sqlstate;
use quire_syntax::expressions::parse_sql_expression;
use quire_syntax::identifiers::fold;
use quire_syntax::statements::sequence_options::serial_type;
use quire_types::{ConstraintKind, SqlType, TableDef, TableId};
use sqlparser::ast::{
    AlterColumnOperation, AlterTable, AlterTableOperation, ColumnOption, ColumnOptionDef, DataType, Ident, ObjectName, TableConstraint,
};

use crate::SqlError;
use crate::ddl::tables::alter_table::alter_table_from;
use crate::ddl::tables::foreign_key_options::is_all;
use crate::ddl::tables::inherited_constraints::pass_on_constraints;
use crate::ddl::tables::partition_bounds::key_columns;
use crate::names::inherited::constraints_below;
use crate::planner::statement_context::StatementContext;
use crate::transaction::scope::ScopeCell;
use crate::transaction::state::Transaction;

/// Applies the actions of an ALTER TABLE to the table's descendants. `old` is the table's definition before the statement.
pub(crate) async fn alter_children(
    cx: &mut StatementContext,
    old: &Arc<TableDef>,
    operations: &[AlterTableOperation],
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let operations = operations.iter().map(|operation| with_sequence_above(operation, old.id, transaction));
    let mut above = vec![(old.clone(), operations.collect::<Result<Vec<_>, _>>()?)];
    // A table may inherit from another along several paths.
    let mut altered = BTreeSet::new();
    while let Some((table, operations)) = above.pop() {
        for child in &table.inheritance.children {
            let Some(child) = transaction.catalog().tables.get(child).cloned() else { continue };
            let below: Vec<_> = operations.iter().flat_map(|operation| of_child(operation, &table, &child)).collect();
            if below.is_empty() || !altered.insert(child.id) {
                continue;
            }
            let schema = transaction.catalog().schemas.get(&child.schema).map(|schema| schema.name.clone()).unwrap_or_default();
            let name = ObjectName::from([&schema, &child.name].map(|part| Ident::with_quote('"', part)).to_vec());
            let alter = AlterTable { name, operations: below.clone(), only: true, ..without_operations() };
            Box::pin(alter_table_from(cx, alter, &[], true, transaction)).await?;
            cx.cell.set(transaction.scope());
            above.push((child, below));
        }
    }
    pass_on_constraints(cx, old, transaction).await
}

/// Rewrites ADD COLUMN of a `serial` for child tables, so that they take their numbers from the parent's sequence.
fn with_sequence_above(
    operation: &AlterTableOperation,
    table: TableId,
    transaction: &Transaction,
) -> Result<AlterTableOperation, SqlError> {
    let mut operation = operation.clone();
    if let AlterTableOperation::AddColumn { column_def, .. } = &mut operation
        && let Some(ty) = serial_type(&column_def.data_type)
        && let Some(table) = transaction.catalog().tables.get(&table)
        && let Some(default) = table.column_index(&fold(&column_def.name)).and_then(|at| table.columns[at].default.as_ref())
    {
        column_def.data_type = match ty {
            SqlType::Int2 => DataType::SmallInt(None),
            SqlType::Int4 => DataType::Int(None),
            _ => DataType::BigInt(None),
        };
        let options = [ColumnOption::NotNull, ColumnOption::Default(parse_sql_expression(default)?)];
        column_def.options.extend(options.map(|option| ColumnOptionDef { name: None, option }));
    }
    Ok(operation)
}

fn without_operations() -> AlterTable {
    AlterTable {
        name: ObjectName(vec![]),
        if_exists: false,
        only: false,
        operations: vec![],
        location: None,
        on_cluster: None,
        table_type: None,
        end_token: sqlparser::ast::helpers::attached_token::AttachedToken::empty(),
    }
}

/// Translates an ALTER TABLE action for a child table, or returns `None` if it does not apply there. New constraints are passed on
/// separately.
fn of_child(operation: &AlterTableOperation, table: &TableDef, child: &TableDef) -> Option<AlterTableOperation> {
    let below = |name: &Ident| {
        let name = fold(name);
        let ordinal = table.constraints.iter().position(|constraint| constraint.name == name)?;
        let own = &child.constraints[(*constraints_below(table, child).get(ordinal)?)?];
        Some((Ident::with_quote('"', &own.name), own))
    };
    let stays = |name: &Ident| {
        let id = child.columns.iter().find(|column| column.name == fold(name)).map(|column| column.id);
        !child.is_partition() && id.is_some_and(|id| child.inheritance.own_columns.contains(&id))
    };
    Some(match operation {
        AlterTableOperation::RenameColumn { .. } => operation.clone(),
        AlterTableOperation::DisableTrigger { name } | AlterTableOperation::EnableTrigger { name }
            if child.is_partition() && is_all(name) =>
        {
            operation.clone()
        }
        AlterTableOperation::AlterColumn { op: AlterColumnOperation::AddGenerated { .. }, .. } => return None,
        AlterTableOperation::AlterColumn { .. } => operation.clone(),
        AlterTableOperation::AddColumn { column_keyword, column_def, column_position, .. } => {
            let mut column_def = column_def.clone();
            let is_of_column = |option: &ColumnOption| {
                matches!(option, ColumnOption::Null | ColumnOption::NotNull | ColumnOption::Default(_) | ColumnOption::Collation(_))
                    || matches!(option, ColumnOption::Generated { generation_expr: Some(_), .. })
            };
            column_def.options.retain(|option| is_of_column(&option.option));
            AlterTableOperation::AddColumn {
                column_keyword: *column_keyword,
                if_not_exists: true,
                column_def,
                column_position: column_position.clone(),
            }
        }
        AlterTableOperation::DropColumn { has_column_keyword, column_names, drop_behavior, .. } => {
            let column_names: Vec<Ident> = column_names.iter().filter(|name| !stays(name)).cloned().collect();
            if column_names.is_empty() {
                return None;
            }
            let (has_column_keyword, drop_behavior) = (*has_column_keyword, *drop_behavior);
            AlterTableOperation::DropColumn { has_column_keyword, column_names, if_exists: true, drop_behavior }
        }
        AlterTableOperation::DropConstraint { name, drop_behavior, .. } => {
            let (name, own) = below(name)?;
            if !child.is_partition() && child.inheritance.own_checks.contains(&own.name) {
                return None;
            }
            AlterTableOperation::DropConstraint { if_exists: true, name, drop_behavior: *drop_behavior }
        }
        AlterTableOperation::RenameConstraint { old_name, new_name } => {
            let (old_name, own) = below(old_name)?;
            if !matches!(own.kind, ConstraintKind::Check(_)) {
                return None;
            }
            AlterTableOperation::RenameConstraint { old_name, new_name: new_name.clone() }
        }
        AlterTableOperation::ValidateConstraint { name } => AlterTableOperation::ValidateConstraint { name: below(name)?.0 },
        _ => return None,
    })
}

/// Fails with 42P16 if an ALTER TABLE action would change an inherited column or constraint, or a partition key, or would make a table
/// differ from its children.
pub(crate) fn check_inherited(
    cell: &ScopeCell,
    operation: &AlterTableOperation,
    table: &TableDef,
    only: bool,
    transaction: &Transaction,
) -> Result<(), SqlError> {
    let catalog = transaction.catalog();
    let wrong = |message: String| Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
    let is_inherited = |name: &Ident| catalog.parents(table).any(|parent| parent.column_index(&fold(name)).is_some());
    let key = key_columns(cell, table)?;
    let is_key = |name: &Ident| {
        let id = table.columns.iter().find(|column| column.name == fold(name)).map(|column| column.id);
        id.is_some_and(|id| key.contains(&id))
    };
    let part_of_key = |what: &str, name: &Ident| {
        format!("cannot {what} column \"{}\" because it is part of the partition key of relation \"{}\"", fold(name), table.name)
    };
    let is_identity = |said: &ColumnOptionDef| matches!(said.option, ColumnOption::Generated { generation_expr: None, .. });
    let has_children = !table.inheritance.children.is_empty();
    match operation {
        AlterTableOperation::RenameColumn { old_column_name: name, .. } => match is_inherited(name) {
            true => wrong(format!("cannot rename inherited column \"{}\"", fold(name))),
            false if only && has_children => wrong(format!("inherited column \"{}\" must be renamed in child tables too", fold(name))),
            false => Ok(()),
        },
        AlterTableOperation::DropColumn { column_names, .. } => {
            for name in column_names {
                if is_inherited(name) {
                    return wrong(format!("cannot drop inherited column \"{}\"", fold(name)));
                }
                if is_key(name) {
                    return wrong(part_of_key("drop", name));
                }
                if only && has_children && table.is_partitioned() {
                    return wrong("cannot drop column from only the partitioned table when partitions exist".into());
                }
            }
            Ok(())
        }
        AlterTableOperation::AlterColumn { column_name: name, op: AlterColumnOperation::SetDataType { .. } } => {
            if is_inherited(name) {
                return wrong(format!("cannot alter inherited column \"{}\"", fold(name)));
            }
            if is_key(name) {
                return wrong(part_of_key("alter", name));
            }
            match only && has_children {
                true => wrong(format!("type of inherited column \"{}\" must be changed in child tables too", fold(name))),
                false => Ok(()),
            }
        }
        AlterTableOperation::AddColumn { .. } if table.is_partition() => {
            Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, "cannot add column to a partition"))
        }
        AlterTableOperation::AddColumn { column_def, .. } if has_children && column_def.options.iter().any(is_identity) => {
            wrong("cannot recursively add identity column to table that has child tables".into())
        }
        AlterTableOperation::AddColumn { .. } if only && has_children => wrong("column must be added to child tables too".into()),
        AlterTableOperation::AddConstraint { constraint: TableConstraint::Check(_), .. } if only && has_children => {
            wrong("constraint must be added to child tables too".into())
        }
        AlterTableOperation::DropConstraint { name, .. } => {
            let name = fold(name);
            let ordinal = table.constraints.iter().position(|constraint| constraint.name == name);
            let is_below = |parent: &Arc<TableDef>| constraints_below(parent, table).contains(&ordinal);
            match ordinal.is_some() && catalog.parents(table).any(is_below) {
                true => wrong(format!("cannot drop inherited constraint \"{name}\" of relation \"{}\"", table.name)),
                false => Ok(()),
            }
        }
        _ => Ok(()),
    }
}
