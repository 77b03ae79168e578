//! Checks the kind of each statement, and the clauses of the smaller statements.

use quire_error::SqlError;
use sqlparser::ast::{
    AlterPolicy, AlterPolicyOperation, AlterType, AlterTypeAddValue, AlterTypeOperation, AlterTypeRename, AlterTypeRenameValue,
    ContextModifier, CreatePolicy, Declare, DeclareType, DropDomain, DropExtension, DropPolicy, Lock, LockTableTarget, ObjectType, Reset,
    ResetStatement, SchemaName, Set, Statement, Truncate, TruncateTableTarget, UserDefinedTypeCompositeAttributeDef,
    UserDefinedTypeRepresentation,
};

use crate::clauses::{changes, expressions, refuse, syntax_error, tables};

pub(super) fn statement(statement: &Statement) -> Result<(), SqlError> {
    match statement {
        Statement::Query(_) => Ok(()),
        Statement::Insert(insert) => changes::insert(insert),
        Statement::Update(update) => changes::update(update),
        Statement::Delete(delete) => changes::delete(delete),
        Statement::Merge(merge) => changes::merge(merge),
        Statement::Truncate(truncated) => truncate(truncated),

        Statement::CreateTable(create) => tables::create_table(create),
        Statement::AlterTable(alter) => tables::alter_table(alter),
        Statement::CreateIndex(create) => tables::create_index(create),
        Statement::CreateView(create) => tables::create_view(create),
        Statement::CreateSchema { schema_name, or_replace, if_not_exists: _, with, options, default_collate_spec, clone } => refuse(&[
            (*or_replace, "SCHEMA"),
            (is_qualified(schema_name), "."),
            (with.is_some(), "WITH"),
            (options.is_some(), "OPTIONS"),
            (default_collate_spec.is_some(), "DEFAULT"),
            (clone.is_some(), "CLONE"),
        ]),
        Statement::CreateType { name: _, representation } => representation.iter().try_for_each(type_definition),
        Statement::AlterType(AlterType { name: _, operation }) => match operation {
            AlterTypeOperation::Rename(AlterTypeRename { new_name: _ })
            | AlterTypeOperation::AddValue(AlterTypeAddValue { if_not_exists: _, value: _, position: _ })
            | AlterTypeOperation::RenameValue(AlterTypeRenameValue { from: _, to: _ }) => Ok(()),
        },
        Statement::CreatePolicy(CreatePolicy { name: _, table_name: _, policy_type: _, command: _, to: _, using: _, with_check: _ }) => {
            Ok(())
        }
        Statement::AlterPolicy(AlterPolicy { name: _, table_name: _, operation }) => match operation {
            AlterPolicyOperation::Rename { new_name: _ } | AlterPolicyOperation::Apply { to: _, using: _, with_check: _ } => Ok(()),
        },
        Statement::Drop { object_type, if_exists: _, names: _, cascade: _, restrict: _, purge, temporary, table } => refuse(&[
            (*temporary, "TEMPORARY"),
            (*object_type == ObjectType::Stage, "STAGE"),
            (*object_type == ObjectType::Stream, "STREAM"),
            (*object_type == ObjectType::Warehouse, "WAREHOUSE"),
            (*purge, "PURGE"),
            (table.is_some(), "ON"),
        ]),
        // Nothing depends on a policy, so CASCADE and RESTRICT do the same.
        Statement::DropPolicy(DropPolicy { if_exists: _, name: _, table_name: _, drop_behavior: _ })
        | Statement::DropDomain(DropDomain { if_exists: _, name: _, drop_behavior: _ })
        | Statement::DropExtension(DropExtension { names: _, if_exists: _, cascade_or_restrict: _ }) => Ok(()),

        Statement::StartTransaction { modes: _, begin: _, transaction: _, modifier, statements, exception, has_end_keyword } => {
            refuse(&[(!statements.is_empty() || *has_end_keyword, "END"), (exception.is_some(), "EXCEPTION")])?;
            modifier.map_or(Ok(()), |modifier| Err(syntax_error(modifier)))
        }
        Statement::Commit { chain: _, end: _, modifier } => modifier.map_or(Ok(()), |modifier| Err(syntax_error(modifier))),
        Statement::Rollback { chain, savepoint } => refuse(&[(*chain && savepoint.is_some(), "TO")]),
        Statement::Savepoint { name: _ } | Statement::ReleaseSavepoint { name: _ } => Ok(()),
        // The modes that Quire grants never wait, on a table or below it.
        Statement::Lock(Lock { tables, lock_mode: _, nowait: _ }) => {
            tables.iter().try_for_each(|LockTableTarget { name: _, only, has_asterisk }| refuse(&[(*only && *has_asterisk, "*")]))
        }

        Statement::Set(setting) => set(setting),
        Statement::Reset(ResetStatement { reset: Reset::ALL | Reset::ConfigurationParameter(_) })
        | Statement::ShowVariable { variable: _ }
        | Statement::Discard { object_type: _ }
        | Statement::LISTEN { channel: _ }
        | Statement::UNLISTEN { channel: _ }
        | Statement::NOTIFY { channel: _, payload: _ }
        | Statement::Deallocate { name: _, prepare: _ }
        | Statement::Close { cursor: _ } => Ok(()),
        Statement::Prepare { name: _, data_types, statement: _ } => data_types.iter().try_for_each(expressions::data_type),
        Statement::Execute { name, parameters: _, has_parentheses: _, immediate, into, using, output, default } => refuse(&[
            (*immediate, "IMMEDIATE"),
            (name.is_none(), "("),
            (!into.is_empty(), "INTO"),
            (!using.is_empty(), "USING"),
            (*output, "OUTPUT"),
            (*default, "DEFAULT"),
        ]),
        Statement::Declare { stmts, separator: _ } => refuse(&[(stmts.len() > 1, ",")]).and_then(|()| stmts.iter().try_for_each(declare)),
        Statement::Fetch { name: _, direction: _, position: _, into } => refuse(&[(into.is_some(), "INTO")]),
        Statement::Explain { describe_alias: _, analyze: _, verbose: _, query_plan, estimate, statement: _, format: _, options: _ } => {
            refuse(&[(*query_plan, "QUERY"), (*estimate, "ESTIMATE")])
        }

        // PostgreSQL's statements that Quire lacks as a whole. The session refuses them with 0A000 when their turn comes.
        Statement::CreateCollation(_)
        | Statement::AlterCollation(_)
        | Statement::CreateOperator(_)
        | Statement::CreateOperatorClass(_)
        | Statement::CreateOperatorFamily(_)
        | Statement::AlterOperator(_)
        | Statement::AlterOperatorClass(_)
        | Statement::AlterOperatorFamily(_)
        | Statement::DropOperator(_)
        | Statement::DropOperatorClass(_)
        | Statement::DropOperatorFamily(_)
        | Statement::CreateServer(_)
        | Statement::CreateSequence { temporary: _, if_not_exists: _, name: _, sequence_options: _ }
        | Statement::Load { extension_name: _ } => Ok(()),
        // Statements of other databases, and those that `crate::statements` parses when they are in an invalid place, as in `EXPLAIN GRANT
        // …`.
        other => Err(syntax_error(other)),
    }
}

fn truncate(truncate: &Truncate) -> Result<(), SqlError> {
    let Truncate { table_names, partitions, table: _, if_exists, identity: _, cascade: _, on_cluster } = truncate;
    refuse(&[(*if_exists, "EXISTS"), (partitions.is_some(), "PARTITION"), (on_cluster.is_some(), "ON")])?;
    table_names.iter().try_for_each(|TruncateTableTarget { name: _, only, has_asterisk }| refuse(&[(*only && *has_asterisk, "*")]))
}

fn is_qualified(schema: &SchemaName) -> bool {
    match schema {
        SchemaName::Simple(name) | SchemaName::NamedAuthorization(name, _) => name.0.len() > 1,
        SchemaName::UnnamedAuthorization(_) => false,
    }
}

fn type_definition(definition: &UserDefinedTypeRepresentation) -> Result<(), SqlError> {
    match definition {
        UserDefinedTypeRepresentation::Composite { attributes } => attributes
            .iter()
            .try_for_each(|UserDefinedTypeCompositeAttributeDef { name: _, data_type, collation: _ }| expressions::data_type(data_type)),
        UserDefinedTypeRepresentation::Enum { labels: _ }
        | UserDefinedTypeRepresentation::Range { options: _ }
        | UserDefinedTypeRepresentation::SqlDefinition { options: _ } => Ok(()),
    }
}

fn set(set: &Set) -> Result<(), SqlError> {
    match set {
        Set::SingleAssignment { scope, hivevar, variable: _, values: _ } => {
            refuse(&[(*scope == Some(ContextModifier::Global), "GLOBAL"), (*hivevar, ":")])
        }
        Set::SetNames { charset_name: _, collation_name } => refuse(&[(collation_name.is_some(), "COLLATE")]),
        Set::SetTimeZone { local: _, value: _ } | Set::SetNamesDefault {} | Set::SetTransaction { modes: _, snapshot: _, session: _ } => {
            Ok(())
        }
        other => Err(syntax_error(other)),
    }
}

fn declare(declare: &Declare) -> Result<(), SqlError> {
    // Every cursor is INSENSITIVE, as in PostgreSQL.
    let Declare { names, data_type, assignment, declare_type, binary: _, sensitive: _, scroll: _, hold: _, for_query: _ } = declare;
    let is_cursor = *declare_type == Some(DeclareType::Cursor) && data_type.is_none() && assignment.is_none();
    refuse(&[(names.len() > 1, ","), (!is_cursor, "DECLARE")])
}
