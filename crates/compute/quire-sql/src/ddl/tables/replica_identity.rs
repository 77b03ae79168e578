//! ALTER TABLE … REPLICA IDENTITY.
//!
//! Released versions accepted this action without storing it. So where it cannot take effect, it sends a notice and does not fail.

use quire_error::sqlstate;
use quire_syntax::identifiers::fold;
use quire_types::{Deferrable, KeyPart, ReplicaIdentity, TableDef};
use sqlparser::ast;

use crate::SqlError;
use crate::base::errors::client_error;
use crate::planner::statement_context::StatementContext;

/// The feature level of the log from which it stores a table's replica identity.
const LEVEL_MIN: u32 = 10;

pub(super) async fn set_replica_identity(
    cx: &mut StatementContext,
    table: &mut TableDef,
    written: &ast::ReplicaIdentity,
) -> Result<(), SqlError> {
    let (identity, index) = match written {
        ast::ReplicaIdentity::Default => (ReplicaIdentity::Default, None),
        ast::ReplicaIdentity::Nothing => (ReplicaIdentity::Nothing, None),
        ast::ReplicaIdentity::Full => (ReplicaIdentity::Full, None),
        ast::ReplicaIdentity::Index(name) => (ReplicaIdentity::Index, Some(identity_index(table, &fold(name))?)),
    };
    let obstacle = if index.is_some_and(|at| table.constraints[at].deferrable != Deferrable::Not) {
        "a deferrable index does not identify a row"
    } else if identity != ReplicaIdentity::Default && cx.engine.client.level().await.map_err(client_error)? < LEVEL_MIN {
        "some storage nodes have an earlier version of Quire"
    } else {
        table.replica_identity = identity;
        table.constraints.iter_mut().enumerate().for_each(|(at, constraint)| constraint.is_replica_identity = Some(at) == index);
        return Ok(());
    };
    cx.notice(
        "NOTICE",
        sqlstate::SUCCESSFUL_COMPLETION,
        format!("replica identity of table \"{}\" is not changed: {obstacle}", table.name),
    );
    Ok(())
}

/// Checks the index of REPLICA IDENTITY USING INDEX, and returns its ordinal among the table's constraints.
fn identity_index(table: &TableDef, index: &str) -> Result<usize, SqlError> {
    let Some(ordinal) = table.constraints.iter().position(|def| def.name == index && def.kind.index_columns().is_some()) else {
        return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("index \"{index}\" for table \"{}\" does not exist", table.name)));
    };
    let kind = &table.constraints[ordinal].kind;
    if !kind.is_unique() {
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("cannot use non-unique index \"{index}\" as replica identity")));
    }
    if let Some(form) = kind.unique_form() {
        let has_expression = form.keys.iter().any(|key| matches!(key.part, KeyPart::Expression { .. }));
        if has_expression || form.predicate.is_some() {
            let what = if has_expression { "expression" } else { "partial" };
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("cannot use {what} index \"{index}\" as replica identity")));
        }
    }
    match kind.index_columns().unwrap_or_default().iter().filter_map(|id| table.column(*id)).find(|column| column.nullable) {
        Some(column) => {
            let message = format!("index \"{index}\" cannot be used as replica identity because column \"{}\" is nullable", column.name);
            Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message))
        }
        None => Ok(ordinal),
    }
}
