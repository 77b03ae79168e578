//! The privileges that DDL and COPY FROM need. The binder finds those of queries and changes.

use quire_binder::{Columns, Privilege, Type};
use quire_error::sqlstate;
use quire_syntax::identifiers::{fold, split};
use quire_syntax::marks::referenced_and_set;
use quire_syntax::statements::PgStatement;
use quire_syntax::statements::copy::CopySubject;
use quire_syntax::statements::foreign::ForeignStatement;
use quire_types::{ConstraintKind, Rights, RightsTarget, SqlType, TableDef, TableId, sequences_of};
use sqlparser::ast::{
    AlterTableOperation, ColumnDef, ColumnOption, CreateTable, CreateTableLikeKind, ForeignKeyConstraint, ObjectName, ObjectType,
    Statement, TableConstraint,
};

use crate::SqlError;
use crate::base::builtin::{TEMP_ALIAS, TEMP_SCHEMA};
use crate::names::resolver::{Relation, Resolver};

fn ownership(relation: TableId) -> Privilege {
    Privilege::whole(RightsTarget::Relation(relation), Rights::OWNERSHIP)
}

/// Returns the privileges that a statement needs apart from its queries. A missing object is reported when the statement runs. COMMENT and
/// statements on sequences check their own privileges, once they know their object.
pub(crate) fn of_statement(statement: &Statement, resolver: &Resolver<'_>) -> Result<Vec<Privilege>, SqlError> {
    let table = |name: &ObjectName| resolver.find_table(name);
    let mut privileges = vec![];
    match statement {
        Statement::Explain { statement, .. } => return of_statement(statement, resolver),
        Statement::Truncate(truncate) => {
            // CASCADE checks the tables that it adds by itself.
            for target in &truncate.table_names {
                privileges.extend(table(&target.name)?.map(|table| Privilege::whole(RightsTarget::Relation(table.id), Rights::TRUNCATE)));
            }
        }
        Statement::CreateTable(create) => privileges = of_create_table(create, resolver)?,
        Statement::CreateView(create) => {
            // A view over a temporary relation is temporary itself, so CREATE VIEW checks its schema once its query is bound.
            privileges.extend(creation(&create.name, create.temporary, resolver).filter(|_| create.materialized || create.temporary));
            privileges.extend(resolver.find_view(&create.name)?.filter(|_| create.or_replace).map(|view| ownership(view.id)));
        }
        Statement::CreateSchema { .. } => {
            privileges.push(Privilege::whole(RightsTarget::Database(resolver.catalog.database), Rights::CREATE))
        }
        Statement::CreateIndex(create) => privileges.extend(table(&create.table_name)?.map(|table| ownership(table.id))),
        Statement::AlterTable(alter) => {
            privileges.extend(owned_relation(&alter.name, resolver)?);
            for operation in &alter.operations {
                match operation {
                    AlterTableOperation::AddConstraint { constraint: TableConstraint::ForeignKey(key), .. } => {
                        privileges.extend(reference(key, resolver)?);
                    }
                    AlterTableOperation::AddColumn { column_def, .. } => privileges.extend(column_references(column_def, resolver)?),
                    AlterTableOperation::RenameTable { .. } => privileges.extend(renaming(&alter.name, resolver)?),
                    _ => {}
                }
            }
        }
        Statement::CreatePolicy(policy) => privileges.extend(owned_relation(&policy.table_name, resolver)?),
        Statement::AlterPolicy(policy) => privileges.extend(owned_relation(&policy.table_name, resolver)?),
        Statement::DropPolicy(policy) => privileges.extend(owned_relation(&policy.table_name, resolver)?),
        Statement::Drop { object_type: ObjectType::Schema, names, .. } => {
            let schemas = names.iter().filter_map(|name| resolver.catalog.schema_by_name(&split(name).ok()?.1));
            privileges.extend(schemas.map(|schema| Privilege::whole(RightsTarget::Schema(schema.id), Rights::OWNERSHIP)));
        }
        Statement::CreateType { name, .. } => privileges.extend(creation(name, false, resolver)),
        // DROP TYPE checks its own privileges.
        Statement::Drop { object_type: ObjectType::Type, .. } => {}
        Statement::Drop { names, .. } => {
            for name in names {
                privileges.extend(owned_relation(name, resolver)?);
            }
        }
        // Other statements only look up names, do nothing yet, or check their own privileges.
        _ => {}
    }
    Ok(privileges)
}

/// Returns the privileges needed by a statement that Quire parses itself. Most such statements check their own.
pub(crate) fn of_pg(statement: &PgStatement, resolver: &Resolver<'_>) -> Result<Vec<Privilege>, SqlError> {
    let mut privileges = vec![];
    match statement {
        PgStatement::Copy(copy) => {
            // The query of COPY TO checks its own privileges.
            if let (true, CopySubject::Table { name, columns }) = (copy.is_from, &copy.what)
                && let Some(table) = resolver.find_table(name)?
            {
                let columns = columns.iter().map(fold).collect::<Vec<_>>();
                privileges.push(listed(&table, &columns, Rights::INSERT));
                privileges.extend(default_sequences(&table, &columns));
            }
            if let (true, CopySubject::Table { name, .. }) = (copy.is_from, &copy.what)
                && let Some(view) = resolver.find_view(name)?
            {
                privileges.push(Privilege::whole(RightsTarget::Relation(view.id), Rights::INSERT));
            }
        }
        PgStatement::CreateDomain(create) => privileges.extend(creation(&create.name, false, resolver)),
        PgStatement::DropIndexes(drop) => {
            for name in &drop.names {
                privileges.extend(owned_relation(name, resolver)?);
            }
        }
        PgStatement::AlterIndex { name, .. } => privileges.extend(owned_relation(name, resolver)?),
        PgStatement::Foreign(statement) => privileges = of_foreign(statement, resolver)?,
        _ => {}
    }
    Ok(privileges)
}

fn of_foreign(statement: &ForeignStatement, resolver: &Resolver<'_>) -> Result<Vec<Privilege>, SqlError> {
    let usage = |name: &str| resolver.catalog.server_named(name).map(|server| Privilege::whole(server.rights_target(), Rights::USAGE));
    let mut privileges = vec![];
    match statement {
        ForeignStatement::CreateTable(create) => {
            match &create.declared {
                Some(declared) => privileges = of_create_table(declared, resolver)?,
                None => privileges.extend(creation(&create.name, false, resolver)),
            }
            privileges.extend(usage(&create.server));
        }
        ForeignStatement::Import(import) => {
            let schema = resolver.target_schema(Some(&import.local_schema)).ok();
            privileges.extend(usage(&import.server));
            privileges.extend(schema.map(|schema| Privilege::whole(RightsTarget::Schema(schema.id), Rights::CREATE)));
        }
        ForeignStatement::DropTables { names, .. } => {
            for name in names {
                privileges.extend(owned_relation(name, resolver)?);
            }
        }
        ForeignStatement::CreateServer(_) | ForeignStatement::AlterServer { .. } | ForeignStatement::DropServers { .. } => {}
    }
    Ok(privileges)
}

fn relation(name: &ObjectName, resolver: &Resolver<'_>) -> Result<Option<RightsTarget>, SqlError> {
    let found = resolver.find_relation(name)?.map(|relation| match relation {
        Relation::Table(table) | Relation::ForeignTable(table) | Relation::MaterializedView(table) | Relation::Index(table, _) => table.id,
        Relation::View(view) => view.id,
        Relation::Sequence(sequence) => sequence.id,
    });
    Ok(found.map(RightsTarget::Relation))
}

/// Returns the privilege of owning the named relation or, for an index, its table.
fn owned_relation(name: &ObjectName, resolver: &Resolver<'_>) -> Result<Option<Privilege>, SqlError> {
    Ok(relation(name, resolver)?.map(|on| Privilege::whole(on, Rights::OWNERSHIP)))
}

/// Returns the privilege needed to create an object with this name: CREATE on its schema, or TEMPORARY on the database.
pub(crate) fn creation(name: &ObjectName, temporary: bool, resolver: &Resolver<'_>) -> Option<Privilege> {
    let (schema, _) = split(name).ok()?;
    let target = resolver.target_schema(schema.as_deref()).ok();
    if temporary || schema.as_deref() == Some(TEMP_ALIAS) || target.as_ref().is_some_and(|schema| schema.id == TEMP_SCHEMA) {
        return Some(Privilege::whole(RightsTarget::Database(resolver.catalog.database), Rights::TEMPORARY));
    }
    Some(Privilege::whole(RightsTarget::Schema(target?.id), Rights::CREATE))
}

/// Returns the privilege needed to give a relation another name: that of creating one in the relation's own schema.
fn renaming(name: &ObjectName, resolver: &Resolver<'_>) -> Result<Option<Privilege>, SqlError> {
    let schema = resolver.find_relation(name)?.map(|relation| match relation {
        Relation::Table(table) | Relation::ForeignTable(table) | Relation::MaterializedView(table) | Relation::Index(table, _) => {
            table.schema
        }
        Relation::View(view) => view.schema,
        Relation::Sequence(sequence) => sequence.schema,
    });
    Ok(schema.map(|schema| match schema == TEMP_SCHEMA {
        true => Privilege::whole(RightsTarget::Database(resolver.catalog.database), Rights::TEMPORARY),
        false => Privilege::whole(RightsTarget::Schema(schema), Rights::CREATE),
    }))
}

fn of_create_table(create: &CreateTable, resolver: &Resolver<'_>) -> Result<Vec<Privilege>, SqlError> {
    let mut privileges: Vec<Privilege> = creation(&create.name, create.temporary, resolver).into_iter().collect();
    if let Some(old) = resolver.replaced_by(create) {
        privileges.extend(owned_relation(&old, resolver)?);
    }
    if let Some(CreateTableLikeKind::Parenthesized(like) | CreateTableLikeKind::Plain(like)) = &create.like {
        privileges.extend(relation(&like.name, resolver)?.map(|on| Privilege::whole(on, Rights::SELECT)));
    }
    for constraint in &create.constraints {
        if let TableConstraint::ForeignKey(key) = constraint {
            privileges.extend(reference(key, resolver)?);
        }
    }
    for column in &create.columns {
        privileges.extend(column_references(column, resolver)?);
    }
    Ok(privileges)
}

fn column_references(column: &ColumnDef, resolver: &Resolver<'_>) -> Result<Vec<Privilege>, SqlError> {
    let mut privileges = vec![];
    let ty = Type::named(&column.data_type, resolver.catalog, resolver.search_path);
    if let Some(id) = ty.ok().and_then(|ty| ty.sql_type(resolver.catalog)).and_then(SqlType::of_user) {
        privileges.push(Privilege::whole(RightsTarget::Type(id), Rights::USAGE));
    }
    for option in &column.options {
        if let ColumnOption::ForeignKey(key) = &option.option {
            privileges.extend(reference(key, resolver)?);
        }
    }
    Ok(privileges)
}

/// Returns the REFERENCES privilege that a foreign key needs on the referenced columns.
fn reference(key: &ForeignKeyConstraint, resolver: &Resolver<'_>) -> Result<Option<Privilege>, SqlError> {
    let Some(table) = resolver.find_table(&key.foreign_table)? else { return Ok(None) };
    let mut columns: Vec<String> = referenced_and_set(key).0.iter().map(fold).collect();
    if columns.is_empty() {
        let primary = table.constraints.iter().find_map(|constraint| match &constraint.kind {
            ConstraintKind::PrimaryKey(columns) => Some(columns),
            _ => None,
        });
        columns = primary.into_iter().flatten().filter_map(|id| Some(table.column(*id)?.name.clone())).collect();
    }
    Ok(Some(listed(&table, &columns, Rights::REFERENCES)))
}

/// Returns a privilege on the listed columns of a table, or on all columns if none is listed.
fn listed(table: &TableDef, columns: &[String], right: Rights) -> Privilege {
    let named = table.columns.iter().filter(|column| columns.is_empty() || columns.contains(&column.name));
    let columns = Columns::Each(named.map(|column| column.id).collect());
    Privilege { role: None, on: RightsTarget::Relation(table.id), any_of: right, columns }
}

/// Returns the privileges needed on the sequences in the defaults of the columns that a statement omits.
fn default_sequences(table: &TableDef, listed: &[String]) -> Vec<Privilege> {
    let left = table.columns.iter().filter(|column| !listed.is_empty() && !listed.contains(&column.name));
    let sequences = left.filter_map(|column| column.default.as_deref()).flat_map(sequences_of);
    sequences.map(|id| Privilege::whole(RightsTarget::Relation(id), Rights::USAGE | Rights::UPDATE)).collect()
}

/// Returns the error 42501 if `name` is a system catalog that only superusers may read.
pub(crate) fn secrets_refusal(name: &str) -> Option<SqlError> {
    let kind = match name {
        "pg_authid" => "table",
        "pg_shadow" => "view",
        _ => return None,
    };
    Some(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("permission denied for {kind} {name}")))
}
