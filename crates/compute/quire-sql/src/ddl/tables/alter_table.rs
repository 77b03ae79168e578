//! ALTER TABLE: runs each action, and records the result in the catalog.
//!
//! Most actions change only the definition: columns are matched by id, and in older rows a column that was added later reads as the default
//! that it had then. A new constraint is checked against the rows of the snapshot, and the commit asserts that no row was written since.
//! Rows are rewritten only for a type change that changes values, or for a default that differs between rows.

use std::sync::Arc;

use quire_binder::stored::Site;
use quire_error::sqlstate;
use quire_syntax::identifiers::{fold, missing_relation, split};
use quire_syntax::marks;
use quire_syntax::statements::ViewAction;
use quire_syntax::statements::alter_table::ExtendedAlterAction;
use quire_syntax::statements::foreign::check_actions;
use quire_syntax::statements::sequence_options::SequenceOptions;
use quire_types::{ConstraintKind, Generated, Rights, RightsTarget, SqlType, TriggerDef, TriggerEnabled, ViewDef};
use sqlparser::ast::{
    AlterColumnOperation, AlterTable, AlterTableOperation, DropBehavior, Expr, GeneratedAs, Ident, RenameTableNameKind, TableConstraint,
};

use crate::SqlError;
use crate::ddl::access::new_owner::alter_table_owner;
use crate::ddl::access::policies;
use crate::ddl::collation_level::fit_collations_to_level;
use crate::ddl::dropping::dependent_foreign_keys::{drop_foreign_keys, foreign_keys_onto};
use crate::ddl::dropping::dependents::{dependent_objects_error, notice_cascade, policies_using, views_using};
use crate::ddl::dropping::drop_column::drop_column;
use crate::ddl::indexes::index_statements::rename_index;
use crate::ddl::publications::dependents::using_column;
use crate::ddl::relation_checks::check_relation_name_free;
use crate::ddl::sequences::{alter_identity, move_sequence_to, rename_sequence};
use crate::ddl::tables::alter_table_extras::{alter_further, change_inheritance, use_index};
use crate::ddl::tables::altered_children::{alter_children, check_further_inherited, check_inherited};
use crate::ddl::tables::altered_definition::Alteration;
use crate::ddl::tables::altered_rows::fill_added;
use crate::ddl::tables::apply_alteration::finish_alteration;
use crate::ddl::tables::expressions::as_written;
use crate::ddl::tables::foreign_key_options::switch_foreign_keys;
use crate::ddl::tables::not_null_constraints::{as_column_action, fit_not_null_names_to_level, store_names};
use crate::ddl::tables::replica_identity::set_replica_identity;
use crate::ddl::triggers::{self, enable_triggers};
use crate::ddl::views::{alter_plain_view, move_view};
use crate::dml::response::Response;
use crate::lower::environment::SessionEnvironment;
use crate::names::dependencies;
use crate::names::materialized_views::query_of;
use crate::names::resolver::{Relation, Resolver};
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

pub(crate) async fn alter_table(cx: &mut StatementContext, alter: AlterTable, transaction: &mut Transaction) -> Result<Response, SqlError> {
    alter_table_with(cx, alter, &[], transaction).await
}

/// Runs an ALTER TABLE together with `further` actions that sqlparser does not know.
pub(crate) async fn alter_table_with(
    cx: &mut StatementContext,
    alter: AlterTable,
    further: &[ExtendedAlterAction],
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    Box::pin(alter_table_from(cx, alter, further, false, transaction)).await
}

/// Runs the actions of an ALTER TABLE. `from_above` says that they are passed down from a parent, so they may change inherited columns and
/// constraints.
pub(crate) async fn alter_table_from(
    cx: &mut StatementContext,
    alter: AlterTable,
    further: &[ExtendedAlterAction],
    from_above: bool,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let done = Response::Complete("ALTER TABLE".into());
    let path = cx.search_path();
    let catalog = transaction.catalog().clone();
    let resolver = Resolver { catalog: &catalog, search_path: &path };
    let Some(table) = resolver.find_table(&alter.name)? else {
        if alter_other(cx, &alter, further, &resolver, transaction)? {
            return Ok(done);
        }
        if alter.if_exists {
            let name = split(&alter.name)?.1;
            cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("relation \"{name}\" does not exist, skipping"));
            return Ok(done);
        }
        return Err(missing_relation(&alter.name));
    };
    let mut operations = alter.operations;
    if query_of(&catalog, table.id).is_some() && !operations.iter().all(changes_only_name_or_owner) {
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("ALTER action cannot be performed on relation \"{}\"", table.name))
            .with_detail("This operation is not supported for materialized views."));
    }
    if table.is_foreign() {
        check_actions(&table.name, &operations, further)?;
    }
    if !from_above {
        operations = operations.into_iter().map(|operation| as_column_action(cx, operation, &table, &catalog)).collect::<Result<_, _>>()?;
        further.iter().try_for_each(|action| check_further_inherited(action, &table, alter.only, &catalog))?;
        operations.iter().try_for_each(|operation| check_inherited(&cx.cell, operation, &table, alter.only, transaction))?;
    }
    if let [action] = further
        && operations.is_empty()
        && change_inheritance(cx, &table, action, transaction).await?
    {
        return Ok(done);
    }
    let mut alteration = Alteration::new(table.clone(), &resolver, &cx.cell);
    operations.sort_by_key(pass);
    for operation in operations.clone() {
        alter_step(cx, &mut alteration, operation, transaction).await?;
    }
    for action in further {
        alter_further(cx, &mut alteration, action, transaction)?;
    }
    finish_alteration(cx, alteration, transaction).await?;
    if !alter.only && !table.inheritance.children.is_empty() {
        cx.cell.set(transaction.scope());
        alter_children(cx, &table, &operations, further, transaction).await?;
    }
    Ok(done)
}

/// Handles an ALTER TABLE that renames a view, sequence or index, moves a view, or changes the defaults of a view. Returns false if the
/// name is not such a relation.
fn alter_other(
    cx: &mut StatementContext,
    alter: &AlterTable,
    further: &[ExtendedAlterAction],
    resolver: &Resolver<'_>,
    transaction: &mut Transaction,
) -> Result<bool, SqlError> {
    let Some(other) = resolver.find_relation(&alter.name)? else { return Ok(false) };
    if let (Relation::View(view), [], [ExtendedAlterAction::SetSchema(schema)]) = (&other, alter.operations.as_slice(), further) {
        alter_plain_view(cx, "ALTER TABLE", view, &ViewAction::SetSchema(schema.clone()), transaction)?;
        return Ok(true);
    }
    if let (Relation::View(view), []) = (&other, further)
        && let Some(defaults) = alter.operations.iter().map(new_default).collect::<Option<Vec<_>>>()
        && !defaults.is_empty()
    {
        alter_plain_view(cx, "ALTER TABLE", view, &ViewAction::Defaults(defaults), transaction)?;
        return Ok(true);
    }
    let [AlterTableOperation::RenameTable { table_name: RenameTableNameKind::To(to) }] = alter.operations.as_slice() else {
        let message = format!("ALTER action cannot be performed on relation \"{}\"", split(&alter.name)?.1);
        let detail = format!("This operation is not supported for {}.", other.kind().1);
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message).with_detail(detail));
    };
    let name = split(to)?.1;
    match other {
        Relation::Table(_) | Relation::ForeignTable(_) | Relation::MaterializedView(_) => return Ok(false),
        Relation::View(view) => {
            check_relation_name_free(transaction, view.schema, &name)?;
            move_view(transaction, "ALTER TABLE", ViewDef { name, ..view.as_ref().clone() })?;
        }
        Relation::Sequence(sequence) => rename_sequence(cx, &sequence, name, transaction)?,
        Relation::Index(table, ordinal) => rename_index(&table, ordinal, name, transaction)?,
    }
    Ok(true)
}

/// Returns the column and the expression of SET DEFAULT, the column alone for DROP DEFAULT, and `None` for any other action.
fn new_default(operation: &AlterTableOperation) -> Option<(Ident, Option<Expr>)> {
    let AlterTableOperation::AlterColumn { column_name, op } = operation else { return None };
    match op {
        AlterColumnOperation::SetDefault { value } => Some((column_name.clone(), Some(value.clone()))),
        AlterColumnOperation::DropDefault => Some((column_name.clone(), None)),
        _ => None,
    }
}

async fn alter_step(
    cx: &mut StatementContext,
    alteration: &mut Alteration<'_>,
    operation: AlterTableOperation,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    match operation {
        AlterTableOperation::RenameTable { table_name: RenameTableNameKind::To(to) } => {
            let name = split(&to)?.1;
            check_relation_name_free(transaction, alteration.def().schema, &name)?;
            store_names(cx, alteration).await?;
            alteration.builder.def.name = name;
        }
        AlterTableOperation::OwnerTo { new_owner } => alter_table_owner(cx, alteration.old.id, &new_owner, transaction)?,
        AlterTableOperation::RenameColumn { old_column_name, new_column_name } => {
            store_names(cx, alteration).await?;
            alteration.rename_column(&old_column_name, &new_column_name)?;
            triggers::rename_column(&cx.cell, &alteration.old, &fold(&old_column_name), &fold(&new_column_name), transaction)?;
        }
        AlterTableOperation::EnableRowLevelSecurity => alteration.builder.def.row_security.enabled = true,
        AlterTableOperation::DisableRowLevelSecurity => alteration.builder.def.row_security.enabled = false,
        AlterTableOperation::ForceRowLevelSecurity => alteration.builder.def.row_security.forced = true,
        AlterTableOperation::NoForceRowLevelSecurity => alteration.builder.def.row_security.forced = false,
        AlterTableOperation::RenameConstraint { old_name, new_name } => alteration.rename_constraint(&old_name, &new_name)?,
        AlterTableOperation::AddColumn { if_not_exists, column_def, .. } => {
            let name = fold(&column_def.name);
            if if_not_exists && alteration.def().column_index(&name).is_some() {
                let table = &alteration.def().name;
                let message = format!("column \"{name}\" of relation \"{table}\" already exists, skipping");
                cx.notice("NOTICE", sqlstate::DUPLICATE_COLUMN, message);
                return Ok(());
            }
            let id = alteration.add_column(&column_def)?;
            fit_collations_to_level(cx, &mut alteration.builder.def.columns).await?;
            fit_not_null_names_to_level(cx, &mut alteration.builder.def.columns).await?;
            fill_added(cx, alteration, id).await?;
        }
        AlterTableOperation::DropColumn { column_names, if_exists, drop_behavior, .. } => {
            for name in &column_names {
                drop_column(cx, alteration, name, if_exists, is_cascade(drop_behavior), transaction).await?;
            }
        }
        AlterTableOperation::AlterColumn { column_name, op } => {
            alter_column(cx, alteration, &column_name, op, transaction)?;
            // A linguistic collation is the purpose of this action, so the log refuses it instead of it being dropped.
            if alteration.def().collations().all(|collation| !collation.is_linguistic()) {
                fit_collations_to_level(cx, &mut alteration.builder.def.columns).await?;
            }
        }
        AlterTableOperation::AddConstraint { constraint, not_valid } => {
            match &constraint {
                TableConstraint::PrimaryKeyUsingIndex(declared) => use_index(cx, alteration, declared, true)?,
                TableConstraint::UniqueUsingIndex(declared) => use_index(cx, alteration, declared, false)?,
                TableConstraint::Check(check) => match marks::not_null(check) {
                    Some(clause) => alteration.add_not_null(check.name.as_ref().map(fold), clause, not_valid)?,
                    None => alteration.builder.constraint(&constraint, not_valid)?,
                },
                _ => alteration.builder.constraint(&constraint, not_valid)?,
            }
            alteration.note_constraints();
        }
        AlterTableOperation::DropConstraint { if_exists, name, drop_behavior } => {
            drop_constraint(cx, alteration, &name, if_exists, is_cascade(drop_behavior), transaction)?;
        }
        AlterTableOperation::ReplicaIdentity { identity } => set_replica_identity(cx, &mut alteration.builder.def, &identity).await?,
        AlterTableOperation::DisableTrigger { name } => {
            switch_foreign_keys(cx, &mut alteration.builder.def, &name, true, transaction)?;
            enable_triggers(alteration.old.id, &name, TriggerEnabled::Disabled, transaction)?;
        }
        AlterTableOperation::EnableTrigger { name } => {
            switch_foreign_keys(cx, &mut alteration.builder.def, &name, false, transaction)?;
            enable_triggers(alteration.old.id, &name, TriggerEnabled::Origin, transaction)?;
        }
        AlterTableOperation::EnableAlwaysTrigger { name } => {
            enable_triggers(alteration.old.id, &name, TriggerEnabled::Always, transaction)?;
        }
        AlterTableOperation::EnableReplicaTrigger { name } => {
            enable_triggers(alteration.old.id, &name, TriggerEnabled::Replica, transaction)?;
        }
        AlterTableOperation::ValidateConstraint { name } => alteration.validate_constraint(&name)?,
        other => return Err(SqlError::unsupported(format!("ALTER TABLE … {other}"))),
    }
    Ok(())
}

fn alter_column(
    cx: &mut StatementContext,
    alteration: &mut Alteration<'_>,
    column: &Ident,
    operation: AlterColumnOperation,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    match operation {
        AlterColumnOperation::SetNotNull => alteration.set_not_null(column),
        AlterColumnOperation::DropNotNull => alteration.drop_not_null(column),
        AlterColumnOperation::SetDefault { value } => alteration.set_default(column, Some(&value)),
        AlterColumnOperation::DropDefault => alteration.set_default(column, None),
        AlterColumnOperation::GenericOptions { .. } => Err(SqlError::unsupported("ALTER COLUMN … OPTIONS")),
        AlterColumnOperation::SetDataType { data_type, using, .. } => {
            let found = alteration.column(column)?.clone();
            if let Some(view) = views_using(cx, alteration.old.id, found.id, transaction)?.first() {
                let path = cx.search_path();
                let view = dependencies::described(transaction.catalog(), &path, view.id);
                let described = format!("rule _RETURN on {view} depends on column \"{}\"", found.name);
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot alter type of a column used by a view or rule")
                    .with_detail(described));
            }
            if let Some(policy) = policies_using(cx, alteration.old.id, found.id, transaction)?.first() {
                let path = cx.search_path();
                let policy = policies::described(transaction.catalog(), &path, policy);
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot alter type of a column used in a policy definition")
                    .with_detail(format!("{policy} depends on column \"{}\"", found.name)));
            }
            if let Some((_, listed)) = using_column(transaction.catalog(), &cx.search_path(), alteration.old.id, found.id).first() {
                let message = "cannot alter type of a column used by a publication WHERE clause";
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
                    .with_detail(format!("{listed} depends on column \"{}\"", found.name)));
            }
            alteration.set_type(column, &data_type, using)?;
            // PostgreSQL refuses for any trigger that names the column.
            let would_fail = |trigger: &&Arc<TriggerDef>| {
                let rebind = |sql: &str| {
                    let written = as_written(&cx.cell, Site::Trigger(&alteration.old), sql)?;
                    Site::Trigger(alteration.def()).bind(&SessionEnvironment::new(&cx.cell), &written).map(drop)
                };
                trigger.condition.as_deref().is_some_and(|sql| rebind(sql).is_err())
            };
            if let Some(trigger) =
                triggers::triggers_using(&cx.cell, &alteration.old, found.id, transaction.catalog())?.iter().find(would_fail)
            {
                let used = format!("trigger {} on table {} depends on column \"{}\"", trigger.name, alteration.old.name, found.name);
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot alter type of a column used in a trigger definition")
                    .with_detail(used));
            }
            let Some(Generated::Identity { sequence, .. }) = found.generated else { return Ok(()) };
            match alteration.column(column)?.ty {
                ty @ (SqlType::Int2 | SqlType::Int4 | SqlType::Int8) => {
                    alter_identity(cx, sequence, &SequenceOptions::of_type(ty), transaction)
                }
                _ => Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "identity column type must be smallint, integer, or bigint")),
            }
        }
        AlterColumnOperation::AddGenerated { generated_as, sequence_options } => {
            let found = alteration.column(column)?.clone();
            if found.generated.is_some() {
                let message = format!("column \"{}\" of relation \"{}\" is already an identity column", found.name, alteration.def().name);
                return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            }
            if found.default.is_some() {
                let message = format!("column \"{}\" of relation \"{}\" already has a default value", found.name, alteration.def().name);
                return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            }
            if found.nullable {
                let message = format!(
                    "column \"{}\" of relation \"{}\" must be declared NOT NULL before identity can be added",
                    found.name,
                    alteration.def().name
                );
                return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            }
            let options = SequenceOptions::of_ast(&sequence_options.unwrap_or_default())?;
            alteration.builder.identity(found.id, matches!(generated_as, Some(GeneratedAs::Always)), options)
        }
    }
}

pub(super) fn set_schema(
    cx: &mut StatementContext,
    alteration: &mut Alteration<'_>,
    schema: &Ident,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let path = cx.search_path();
    let schema = cx.resolver(transaction, &path).target_schema(Some(&fold(schema)))?;
    let def = &mut alteration.builder.def;
    if schema.id == def.schema {
        return Ok(());
    }
    cx.require(RightsTarget::Schema(schema.id), Rights::CREATE, transaction)?;
    let names = std::iter::once(def.name.as_str()).chain(def.indexes().map(|(_, index, _)| index));
    for name in names {
        if transaction.catalog().name_taken(schema.id, name) {
            let message = format!("relation \"{name}\" already exists in schema \"{}\"", schema.name);
            return Err(SqlError::new(sqlstate::DUPLICATE_TABLE, message));
        }
    }
    def.schema = schema.id;
    if let Some(query) = query_of(transaction.catalog(), def.id).cloned() {
        move_view(transaction, "ALTER TABLE", ViewDef { schema: schema.id, ..query.as_ref().clone() })?;
    }
    let owned: Vec<_> =
        transaction.catalog().sequences.values().filter(|s| s.owner.is_some_and(|(table, _)| table == def.id)).cloned().collect();
    for sequence in owned {
        move_sequence_to(cx, &sequence, schema.id, transaction)?;
    }
    Ok(())
}

fn drop_constraint(
    cx: &mut StatementContext,
    alteration: &mut Alteration<'_>,
    name: &Ident,
    if_exists: bool,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let (table, name) = (alteration.def().name.clone(), fold(name));
    let Some(position) = alteration.def().constraints.iter().position(|c| c.is_constraint() && c.name == name) else {
        let message = format!("constraint \"{name}\" of relation \"{table}\" does not exist");
        if if_exists {
            cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("{message}, skipping"));
            return Ok(());
        }
        return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message));
    };
    if let ConstraintKind::PrimaryKey(columns) | ConstraintKind::Unique(columns) = &alteration.def().constraints[position].kind {
        let another = alteration.def().certain_keys().any(|(ordinal, _, key)| {
            ordinal as usize != position && key.len() == columns.len() && key.iter().all(|id| columns.contains(id))
        });
        let keys = if another { vec![] } else { foreign_keys_onto(transaction, alteration.def(), columns) };
        if !cascade && !keys.is_empty() {
            let lines: Vec<String> =
                keys.iter().map(|(other, key)| format!("constraint {key} on table {} depends on index {name}", other.name)).collect();
            return Err(dependent_objects_error(&format!("constraint {name} on table {table}"), &lines));
        }
        let own = alteration.old.id;
        let (own_keys, keys): (Vec<_>, Vec<_>) = keys.into_iter().partition(|(other, _)| other.id == own);
        let dropped = drop_foreign_keys(&keys, transaction)?;
        notice_cascade(cx, &dropped);
        let marked: Vec<bool> = alteration
            .def()
            .constraints
            .iter()
            .enumerate()
            .map(|(i, c)| i == position || own_keys.iter().any(|(_, k)| *k == c.name))
            .collect();
        alteration.drop_constraints(&marked);
        return Ok(());
    }
    let marked: Vec<bool> = (0..alteration.def().constraints.len()).map(|i| i == position).collect();
    alteration.drop_constraints(&marked);
    Ok(())
}

/// Returns the pass in which an ALTER TABLE action runs. As in PostgreSQL, drops come first and new constraints last.
fn pass(operation: &AlterTableOperation) -> u8 {
    match operation {
        AlterTableOperation::DropColumn { .. }
        | AlterTableOperation::DropConstraint { .. }
        | AlterTableOperation::AlterColumn { op: AlterColumnOperation::DropNotNull | AlterColumnOperation::DropDefault, .. } => 0,
        AlterTableOperation::AlterColumn { op: AlterColumnOperation::SetDataType { .. }, .. } => 1,
        AlterTableOperation::AddColumn { .. } => 2,
        AlterTableOperation::AddConstraint { .. } => 4,
        _ => 3,
    }
}

/// Whether an ALTER TABLE action only changes a name or the owner.
fn changes_only_name_or_owner(operation: &AlterTableOperation) -> bool {
    matches!(
        operation,
        AlterTableOperation::RenameTable { .. } | AlterTableOperation::RenameColumn { .. } | AlterTableOperation::OwnerTo { .. }
    )
}

fn is_cascade(behavior: Option<DropBehavior>) -> bool {
    behavior == Some(DropBehavior::Cascade)
}
