//! ALTER TABLE on a table with children: passes actions down, and protects inherited columns and constraints.

use std::collections::BTreeSet;
use std::sync::Arc;

use quire_error::sqlstate;
use quire_syntax::expressions::parse_sql_expression;
use quire_syntax::identifiers::fold;
use quire_syntax::marks;
use quire_syntax::statements::alter_table::ExtendedAlterAction;
use quire_syntax::statements::sequence_options::serial_type;
use quire_types::{Catalog, ConstraintKind, Rights, RightsTarget, SqlType, TableDef, TableId};
use sqlparser::ast::{
    AlterColumnOperation, AlterTable, AlterTableOperation, CheckConstraint, ColumnOption, ColumnOptionDef, DataType, Expr, Ident,
    ObjectName, TableConstraint,
};

use crate::SqlError;
use crate::ddl::tables::alter_table::alter_table_from;
use crate::ddl::tables::foreign_key_options::is_all;
use crate::ddl::tables::inherited_constraints::pass_on_constraints;
use crate::ddl::tables::partition_bounds::key_columns;
use crate::dml::generated_columns::stored_expression;
use crate::names::inherited::{constraint_above, constraints_below};
use crate::planner::statement_context::StatementContext;
use crate::transaction::scope::ScopeCell;
use crate::transaction::state::Transaction;

/// Applies the actions of an ALTER TABLE to the table's descendants. `old` is the table's definition before the statement.
pub(crate) async fn alter_children(
    cx: &mut StatementContext,
    old: &Arc<TableDef>,
    operations: &[AlterTableOperation],
    further: &[ExtendedAlterAction],
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let operations = operations.iter().map(|operation| with_sequence_above(operation, old.id, transaction));
    let mut above = vec![(old.clone(), operations.collect::<Result<Vec<_>, _>>()?, further.to_vec())];
    // A table may inherit from another along several paths.
    let mut altered = BTreeSet::new();
    while let Some((table, operations, further)) = above.pop() {
        for child in &table.inheritance.children {
            let Some(child) = transaction.catalog().tables.get(child).cloned() else { continue };
            let below: Vec<_> = operations.iter().flat_map(|operation| of_child(operation, &table, &child)).collect();
            let further_below: Vec<_> = further.iter().filter_map(|action| further_of_child(action, &table, &child)).collect();
            if below.is_empty() && further_below.is_empty() || !altered.insert(child.id) {
                continue;
            }
            let name = qualified_name(&child, transaction.catalog());
            let alter = AlterTable { name, operations: below.clone(), only: true, ..without_operations() };
            Box::pin(alter_table_from(cx, alter, &further_below, true, transaction)).await?;
            cx.cell.set(transaction.scope());
            above.push((child, below, further_below));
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

/// Converts the columns of a future child between `text` and `bpchar` where the parent has the other type, and returns the child.
/// Releases before 0.5 stored both as `text`, so the same declaration can have given the two tables different types.
pub(crate) async fn adopt_bpchar_types(
    cx: &mut StatementContext,
    parent: &TableDef,
    child: &Arc<TableDef>,
    transaction: &mut Transaction,
) -> Result<Arc<TableDef>, SqlError> {
    let mut operations = vec![];
    for own in child.columns.iter().filter(|own| own.domain.is_none() && own.collation.is_none() && own.generated.is_none()) {
        let Some(column) = parent.columns.iter().find(|column| column.name == own.name) else { continue };
        if own.ty == column.ty || own.ty.bpchar_as_text() != column.ty.bpchar_as_text() {
            continue;
        }
        // A cast would drop trailing blanks, which the output form keeps.
        let column_name = Ident::with_quote('"', &own.name);
        let ty = column.ty.name();
        let using =
            parse_sql_expression(&format!("CAST(CASE WHEN {column_name} IS NOT NULL THEN pg_catalog.concat({column_name}) END AS {ty})"))?;
        let Expr::Cast { data_type, .. } = using.clone() else { unreachable!("the text is a cast") };
        let op = AlterColumnOperation::SetDataType { data_type, using: Some(using), had_set: false };
        operations.push(AlterTableOperation::AlterColumn { column_name, op });
        cx.require(RightsTarget::Relation(child.id), Rights::OWNERSHIP, transaction)?;
        let message = format!("converting column \"{}\" of table \"{}\" to type {ty}, which its parent has", own.name, child.name);
        cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, message);
    }
    if !operations.is_empty() {
        let alter = AlterTable { name: qualified_name(child, transaction.catalog()), operations, only: false, ..without_operations() };
        Box::pin(alter_table_from(cx, alter, &[], false, transaction)).await?;
        cx.cell.set(transaction.scope());
    }
    Ok(transaction.catalog().tables.get(&child.id).unwrap_or(child).clone())
}

fn qualified_name(table: &TableDef, catalog: &Catalog) -> ObjectName {
    let schema = catalog.schemas.get(&table.schema).map(|schema| schema.name.clone()).unwrap_or_default();
    ObjectName::from([&schema, &table.name].map(|part| Ident::with_quote('"', part)).to_vec())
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
    let keeps_not_null = |name: &Ident| table.columns.iter().any(|column| column.name == fold(name) && column.not_null.no_inherit);
    let shares_not_null = |name: &Ident| {
        let own = child.columns.iter().find(|column| column.not_null.name == Some(fold(name)));
        own.is_some_and(|own| table.columns.iter().any(|column| column.name == own.name && column.passes_on_not_null()))
    };
    Some(match operation {
        AlterTableOperation::AlterColumn { column_name, op: AlterColumnOperation::SetNotNull | AlterColumnOperation::DropNotNull }
            if keeps_not_null(column_name) =>
        {
            return None;
        }
        AlterTableOperation::AddConstraint { constraint: TableConstraint::Check(check), not_valid } => {
            let clause = marks::not_null(check).filter(|clause| !clause.no_inherit)?;
            // The child's constraint shows the name of the parent's, unless the child has one of its own already.
            let constraint = TableConstraint::Check(CheckConstraint { name: None, ..check.clone() });
            let column_name = Ident::with_quote('"', clause.column);
            match *not_valid {
                true => AlterTableOperation::AddConstraint { constraint, not_valid: true },
                false => AlterTableOperation::AlterColumn { column_name, op: AlterColumnOperation::SetNotNull },
            }
        }
        AlterTableOperation::RenameConstraint { old_name, .. } if shares_not_null(old_name) && below(old_name).is_none() => {
            operation.clone()
        }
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
            column_def.options.iter_mut().for_each(|option| option.name = None);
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

/// Translates an action that sqlparser does not know for a child table, or returns `None` if it does not apply there.
fn further_of_child(action: &ExtendedAlterAction, table: &TableDef, child: &TableDef) -> Option<ExtendedAlterAction> {
    let is_generated = |name: &Ident| child.column_index(&fold(name)).is_some_and(|at| stored_expression(&child.columns[at]).is_some());
    match action {
        ExtendedAlterAction::SetExpression { .. } => Some(action.clone()),
        ExtendedAlterAction::DropExpression { column, .. } if is_generated(column) => Some(action.clone()),
        ExtendedAlterAction::AlterConstraint { name, deferrable, enforced } if child.is_partition() => {
            let ordinal = table.constraints.iter().position(|constraint| constraint.name == fold(name))?;
            let name = Ident::with_quote('"', &child.constraints[constraints_below(table, child)[ordinal]?].name);
            Some(ExtendedAlterAction::AlterConstraint { name, deferrable: *deferrable, enforced: *enforced })
        }
        _ => None,
    }
}

/// Fails if an action that sqlparser does not know would make a virtual column, or the enforcement of a foreign key, differ between a
/// table and its parent or its children.
pub(crate) fn check_further_inherited(
    action: &ExtendedAlterAction,
    table: &TableDef,
    only: bool,
    catalog: &Catalog,
) -> Result<(), SqlError> {
    let leaves_children = only && !table.inheritance.children.is_empty();
    let is_virtual = |of: &TableDef, name: &Ident| of.columns.iter().any(|column| column.is_virtual && column.name == fold(name));
    match action {
        ExtendedAlterAction::DropExpression { column, .. } if leaves_children && is_virtual(table, column) => {
            Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "ALTER TABLE / DROP EXPRESSION must be applied to child tables too"))
        }
        ExtendedAlterAction::DropExpression { column, .. } if catalog.parents(table).any(|parent| is_virtual(parent.as_ref(), column)) => {
            Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, "cannot drop generation expression from inherited column"))
        }
        ExtendedAlterAction::AlterConstraint { enforced: Some(_), .. } if leaves_children && table.is_partitioned() => {
            Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, "constraint must be altered in child tables too"))
        }
        ExtendedAlterAction::AlterConstraint { name, enforced: Some(_), .. } => {
            let name = fold(name);
            let ordinal = table.constraints.iter().position(|constraint| constraint.name == name);
            let Some((parent, above)) = ordinal.and_then(|ordinal| constraint_above(catalog, table, ordinal)) else { return Ok(()) };
            let message = format!("cannot alter constraint \"{name}\" on relation \"{}\"", table.name);
            let source = format!("constraint \"{}\" of relation \"{}\"", parent.constraints[above].name, parent.name);
            Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_detail(format!("Constraint \"{name}\" is derived from {source}."))
                .with_hint("You may alter the constraint it derives from instead."))
        }
        _ => Ok(()),
    }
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
        AlterTableOperation::AddConstraint { constraint: TableConstraint::Check(check), .. }
            if only
                && has_children
                && !marks::not_null(check).map_or(marks::condition_and_no_inherit(check).1, |clause| clause.no_inherit) =>
        {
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
