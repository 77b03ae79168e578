//! What all statements about roles and privileges share: looking up a role, and recording a change of access.

use quire_error::sqlstate;
use quire_syntax::errors::AtSpan;
use quire_syntax::identifiers::fold;
use quire_syntax::statements::access::RoleName;
use quire_types::{Access, AccessChange, Catalog, CatalogChange, PUBLIC, RoleId};

use crate::SqlError;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

pub(crate) fn denied(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message)
}

/// Builds the error 42704 for a role that does not exist.
pub(super) fn no_role(name: &str) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist"))
}

/// Resolves a role name, CURRENT_USER or SESSION_USER to a role. PUBLIC is not accepted.
pub(crate) fn role_named(cx: &StatementContext, name: &RoleName, catalog: &Catalog) -> Result<RoleId, SqlError> {
    let identity = cx.cell.identity()?;
    match name {
        RoleName::Current => Ok(identity.current),
        RoleName::Session => Ok(identity.session),
        RoleName::Public => Err(no_role("public")),
        RoleName::Named(ident) => {
            let name = fold(ident);
            let role = catalog.access.role_named(&name).map(|role| role.id);
            role.ok_or_else(|| no_role(&name).at_span(ident.span))
        }
    }
}

/// Resolves the name of a grantee, which is a role or PUBLIC.
pub(crate) fn grantee(cx: &StatementContext, name: &RoleName, catalog: &Catalog) -> Result<RoleId, SqlError> {
    if matches!(name, RoleName::Public) { Ok(PUBLIC) } else { role_named(cx, name, catalog) }
}

/// Fails with 42501 unless a role may give an object to `owner`, for which it must be able to SET ROLE to that role.
pub(crate) fn check_may_give_to(access: &Access, role: RoleId, owner: RoleId) -> Result<(), SqlError> {
    if access.may_become(role, owner) {
        return Ok(());
    }
    let needed = if access.is_member(role, owner) { "able to SET ROLE" } else { "member of role" };
    Err(denied(format!("must be {needed} \"{}\"", access.name_of(owner))))
}

/// Records a change of roles, owners or grants in the transaction.
pub(crate) fn record_access_change(transaction: &mut Transaction, what: &str, change: AccessChange) -> Result<(), SqlError> {
    transaction.change(what, CatalogChange::Access(change))
}
