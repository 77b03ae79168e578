//! CREATE, ALTER and DROP SEQUENCE, and the dropping of sequences with the tables that own them.

use std::collections::BTreeSet;
use std::sync::Arc;

use quire_error::sqlstate;
use quire_syntax::identifiers::{fold, missing_relation, split};
use quire_syntax::statements::sequence_options::{SequenceAction, SequenceOptions, SequenceStatement};
use quire_types::{
    CatalogChange, ColumnId, Generated, Lookup, Rights, RightsTarget, SchemaId, SequenceDef, SequencePosition, SqlType, TableDef, TableId,
    sequences_of,
};
use sqlparser::ast::{ObjectName, ObjectNamePart};

use crate::SqlError;
use crate::base::builtin::{TEMP_ALIAS, TEMP_SCHEMA};
use crate::ddl::dropping::dependents::{dependent_objects_error, drop_dependent_views, notice_cascade, relations_to_drop};
use crate::ddl::dropping::view_defaults;
use crate::ddl::relation_checks::{check_creates_in, check_relation_name_free};
use crate::dml::response::Response;
use crate::names::resolver::{Relation, Resolver};
use crate::names::sequence_defaults::not_a_sequence;
use crate::names::sequence_definitions;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

pub(crate) fn create_sequence(
    cx: &mut StatementContext,
    statement: &SequenceStatement,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let done = Response::Complete("CREATE SEQUENCE".into());
    let path = cx.search_path();
    let resolver = cx.resolver(transaction, &path);
    let (schema, name) = split(&statement.name)?;
    let schema = match schema.as_deref() {
        None | Some(TEMP_ALIAS) if statement.is_temporary => transaction.temp_schema(cx.options.backend_pid).id,
        Some(TEMP_ALIAS) => transaction.temp_schema(cx.options.backend_pid).id,
        Some(_) if statement.is_temporary => {
            return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, "cannot create temporary relation in non-temporary schema"));
        }
        other => resolver.target_schema(other)?.id,
    };
    check_creates_in(cx, schema)?;
    if transaction.catalog().name_taken(schema, &name) {
        if statement.lenient {
            cx.notice("NOTICE", sqlstate::DUPLICATE_TABLE, format!("relation \"{name}\" already exists, skipping"));
            return Ok(done);
        }
        return Err(SqlError::new(sqlstate::DUPLICATE_TABLE, format!("relation \"{name}\" already exists")));
    }
    match schema {
        TEMP_SCHEMA => cx.require(RightsTarget::Database(transaction.catalog().database), Rights::TEMPORARY, transaction)?,
        schema => cx.require(RightsTarget::Schema(schema), Rights::CREATE, transaction)?,
    }
    let resolver = cx.resolver(transaction, &path);
    let mut sequence = sequence_definitions::create(&statement.options, schema, name, SqlType::Int8)?;
    if let Some(Some(owner)) = &statement.options.owned_by {
        sequence.owner = Some(owner_named(owner, schema, &resolver)?);
    }
    transaction.change("CREATE SEQUENCE", CatalogChange::CreateSequence(sequence))?;
    Ok(done)
}

pub(crate) fn alter_sequence(
    cx: &mut StatementContext,
    statement: &SequenceStatement,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let done = Response::Complete("ALTER SEQUENCE".into());
    let path = cx.search_path();
    let resolver = cx.resolver(transaction, &path);
    let Some(old) = resolver.find_sequence(&statement.name)? else {
        if resolver.find_table(&statement.name)?.is_some() || resolver.find_view(&statement.name)?.is_some() {
            return Err(not_a_sequence(&statement.name));
        }
        if statement.lenient {
            let name = split(&statement.name)?.1;
            cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, format!("relation \"{name}\" does not exist, skipping"));
            return Ok(done);
        }
        return Err(missing_relation(&statement.name));
    };
    cx.require(RightsTarget::Relation(old.id), Rights::OWNERSHIP, transaction)?;
    let resolver = cx.resolver(transaction, &path);
    match &statement.action {
        SequenceAction::Rename(to) => {
            rename_sequence(cx, &old, fold(to), transaction)?;
            return Ok(done);
        }
        SequenceAction::SetSchema(schema) => {
            let schema = resolver.target_schema(Some(&fold(schema)))?.id;
            if old.owner.is_some() {
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot move an owned sequence into another schema"));
            }
            check_relation_name_free(transaction, schema, &old.name)?;
            move_sequence_to(cx, &old, schema, transaction)?;
            return Ok(done);
        }
        SequenceAction::Options => {}
    }
    let mut here = old.as_ref().clone();
    here.position = cx.cell.own_sequences().lock().uncommitted(old.id).unwrap_or(old.position);
    let mut sequence = sequence_definitions::alter(&statement.options, &here)?;
    match &statement.options.owned_by {
        None => {}
        Some(None) => sequence.owner = None,
        Some(Some(owner)) => sequence.owner = Some(owner_named(owner, sequence.schema, &resolver)?),
    }
    replace_sequence(cx, &old, sequence, transaction)?;
    Ok(done)
}

/// Changes the options of an identity column's sequence, for ALTER TABLE.
pub(crate) fn alter_identity(
    cx: &mut StatementContext,
    id: TableId,
    options: &SequenceOptions,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let Some(old) = transaction.catalog().sequences.get(&id).cloned() else {
        return Err(SqlError::internal("the sequence of an identity column is gone"));
    };
    let mut here = old.as_ref().clone();
    here.position = cx.cell.own_sequences().lock().uncommitted(old.id).unwrap_or(old.position);
    let sequence = sequence_definitions::alter(options, &here)?;
    replace_sequence(cx, &old, sequence, transaction)
}

fn replace_sequence(cx: &mut StatementContext, old: &SequenceDef, new: SequenceDef, transaction: &mut Transaction) -> Result<(), SqlError> {
    cx.cell.own_sequences().lock().defined(old.id);
    transaction.redefine_sequence(old, new)
}

/// Restarts the sequences that a table's columns own, for TRUNCATE … RESTART IDENTITY.
pub(crate) fn restart_owned_sequences(cx: &mut StatementContext, table: TableId, transaction: &mut Transaction) -> Result<(), SqlError> {
    let sequences = transaction.catalog().sequences.values();
    let owned: Vec<_> = sequences.filter(|sequence| sequence.owner.is_some_and(|(owner, _)| owner == table)).cloned().collect();
    for old in owned {
        let position = SequencePosition { last: old.start, called: false };
        let sequence = SequenceDef { position, epoch: old.epoch + 1, ..old.as_ref().clone() };
        replace_sequence(cx, &old, sequence, transaction)?;
    }
    Ok(())
}

pub(crate) fn rename_sequence(
    cx: &mut StatementContext,
    old: &Arc<SequenceDef>,
    name: String,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    check_relation_name_free(transaction, old.schema, &name)?;
    let here = cx.cell.own_sequences().lock().uncommitted(old.id).unwrap_or(old.position);
    let sequence = SequenceDef { name, position: here, epoch: old.epoch + 1, ..old.as_ref().clone() };
    replace_sequence(cx, old, sequence, transaction)
}

pub(crate) fn move_sequence_to(
    cx: &mut StatementContext,
    old: &Arc<SequenceDef>,
    schema: SchemaId,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let here = cx.cell.own_sequences().lock().uncommitted(old.id).unwrap_or(old.position);
    let sequence = SequenceDef { schema, position: here, epoch: old.epoch + 1, ..old.as_ref().clone() };
    replace_sequence(cx, old, sequence, transaction)
}

pub(crate) fn drop_sequences(
    cx: &mut StatementContext,
    names: &[ObjectName],
    if_exists: bool,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    let of_kind = |relation| if let Relation::Sequence(sequence) = relation { Ok(sequence) } else { Err(relation) };
    let sequences = relations_to_drop(cx, "sequence", names, if_exists, of_kind, transaction)?;
    let ids: BTreeSet<TableId> = sequences.iter().map(|s| s.id).collect();
    let users = users_of(&ids, transaction);
    for (table, column, sequence, identity) in &users {
        if *identity {
            let what = format!("column {column} of table {}", table.name);
            return Err(SqlError::new(
                sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
                format!("cannot drop sequence {sequence} because {what} requires it"),
            )
            .with_hint(format!("You can drop {what} instead.")));
        }
    }
    let what = match sequences.as_slice() {
        [one] => format!("sequence {}", one.name),
        _ => "desired object(s)".to_string(),
    };
    let of_views = view_users_of(&ids, transaction);
    if !cascade && (!users.is_empty() || !of_views.is_empty()) {
        let lines: Vec<String> = users
            .iter()
            .map(|(table, column, sequence, _)| {
                format!("default value for column {column} of table {} depends on sequence {sequence}", table.name)
            })
            .chain(of_views)
            .collect();

        return Err(dependent_objects_error(&what, &lines));
    }
    let dropped =
        [drop_defaults(&ids, &BTreeSet::new(), transaction)?, drop_dependent_views(cx, &ids, &what, cascade, transaction)?].concat();
    for sequence in sequences {
        transaction.change("DROP SEQUENCE", CatalogChange::DropSequence(sequence.id))?;
    }
    notice_cascade(cx, &dropped);
    Ok(Response::Complete("DROP SEQUENCE".into()))
}

/// Drops the defaults of other tables, and the views, that use a sequence owned by a dropped table. Returns their descriptions. Fails with
/// 2BP01 without CASCADE.
pub(crate) fn drop_foreign_users(
    cx: &mut StatementContext,
    owners: &[(TableId, Option<ColumnId>)],
    what: &str,
    cascade: bool,
    transaction: &mut Transaction,
) -> Result<Vec<String>, SqlError> {
    let gone: BTreeSet<TableId> = owners.iter().map(|(table, _)| *table).collect();
    let candidates = transaction.catalog().sequences.candidates(gone.iter().copied().map(Lookup::Uses));
    let owned = candidates.into_iter().filter(|s| s.owner.is_some_and(|(table, _)| gone.contains(&table)));
    let ids: BTreeSet<TableId> = owned.map(|s| s.id).collect();
    let users: Vec<_> = users_of(&ids, transaction).into_iter().filter(|(table, ..)| !gone.contains(&table.id)).collect();
    let of_views = view_users_of(&ids, transaction);
    if !cascade && (!users.is_empty() || !of_views.is_empty()) {
        let lines: Vec<String> = users
            .iter()
            .map(|(table, column, sequence, _)| {
                format!("default value for column {column} of table {} depends on sequence {sequence}", table.name)
            })
            .chain(of_views)
            .collect();
        return Err(dependent_objects_error(what, &lines));
    }
    Ok([drop_defaults(&ids, &gone, transaction)?, drop_dependent_views(cx, &ids, what, cascade, transaction)?].concat())
}

/// Drops the sequences that the given tables own; for an entry with a column, only that column's sequences.
pub(crate) fn drop_owned_sequences(owners: &[(TableId, Option<ColumnId>)], transaction: &mut Transaction) -> Result<(), SqlError> {
    let owned = |s: &&Arc<SequenceDef>| {
        s.owner.is_some_and(|(table, column)| owners.iter().any(|(t, c)| *t == table && c.is_none_or(|c| c == column)))
    };
    let candidates = transaction.catalog().sequences.candidates(owners.iter().map(|(table, _)| Lookup::Uses(*table)));
    let ids: Vec<TableId> = candidates.into_iter().filter(owned).map(|s| s.id).collect();
    for id in ids {
        transaction.change("DROP TABLE", CatalogChange::DropSequence(id))?;
    }
    Ok(())
}

/// Returns the columns whose values come from any of the sequences, as table, column name, sequence name, and whether it is an identity
/// column.
pub(crate) fn users_of(ids: &BTreeSet<TableId>, transaction: &Transaction) -> Vec<(Arc<TableDef>, String, String, bool)> {
    let catalog = transaction.catalog();
    let name = |id: &TableId| catalog.sequences.get(id).map(|s| s.name.clone()).unwrap_or_default();
    let mut users = vec![];
    for table in catalog.tables_using(ids.iter().copied()) {
        for column in &table.columns {
            if let Some(Generated::Identity { sequence, .. }) = &column.generated
                && ids.contains(sequence)
            {
                users.push((table.clone(), column.name.clone(), name(sequence), true));
            }
            let defaults = column.default.as_deref().map(sequences_of).unwrap_or_default();
            if let Some(sequence) = defaults.iter().find(|id| ids.contains(id)) {
                users.push((table.clone(), column.name.clone(), name(sequence), false));
            }
        }
    }
    users
}

/// Returns a line for the detail of 2BP01 about each default of a view that takes values from one of the sequences.
fn view_users_of(ids: &BTreeSet<TableId>, transaction: &Transaction) -> Vec<String> {
    let (catalog, mut lines) = (transaction.catalog(), vec![]);
    for sequence in ids.iter().filter_map(|id| catalog.sequences.get(id)) {
        let users = view_defaults::described(catalog, &|_, sql| sequences_of(sql).contains(&sequence.id));
        lines.extend(users.iter().map(|user| format!("{user} depends on sequence {}", sequence.name)));
    }
    lines
}

/// Drops the column defaults that use any of the sequences, except in the tables `also_dropped`. Returns their descriptions.
pub(crate) fn drop_defaults(
    ids: &BTreeSet<TableId>,
    also_dropped: &BTreeSet<TableId>,
    transaction: &mut Transaction,
) -> Result<Vec<String>, SqlError> {
    let draws = |sql: &str| sequences_of(sql).iter().any(|id| ids.contains(id));
    let mut dropped = view_defaults::described(transaction.catalog(), &|_, sql| draws(sql));
    view_defaults::remove(&draws, transaction)?;
    let users = transaction.catalog().tables_using(ids.iter().copied());
    let tables: Vec<Arc<TableDef>> = users.into_iter().filter(|t| !also_dropped.contains(&t.id)).cloned().collect();
    for table in tables {
        let mut def = table.as_ref().clone();
        for column in &mut def.columns {
            if column.default.as_deref().is_some_and(draws) {
                column.default = None;
                dropped.push(format!("default value for column {} of table {}", column.name, table.name));
            }
        }
        if def != *table {
            def.version += 1;
            let ordinals: Vec<Option<u32>> = (0..def.constraints.len() as u32).map(Some).collect();
            transaction.redefine("DROP SEQUENCE", def, &ordinals)?;
        }
    }
    Ok(dropped)
}

/// Resolves the `table.column` of a sequence's OWNED BY. The table must be in the sequence's schema.
fn owner_named(owner: &ObjectName, schema: SchemaId, resolver: &Resolver<'_>) -> Result<(TableId, ColumnId), SqlError> {
    let mut table = owner.clone();
    let column = match table.0.pop() {
        Some(ObjectNamePart::Identifier(column)) if !table.0.is_empty() => fold(&column),
        _ => {
            return Err(SqlError::syntax("invalid OWNED BY option").with_hint("Specify OWNED BY table.column or OWNED BY NONE."));
        }
    };
    let table = resolver.table(&table)?;
    if table.schema != schema {
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, "sequence must be in same schema as table it is linked to"));
    }
    let missing =
        || SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{column}\" of relation \"{}\" does not exist", table.name));
    let found = table.columns.iter().find(|c| c.name == column).ok_or_else(missing)?;
    Ok((table.id, found.id))
}
