//! Gives an object to a new owner, after checking that the current role may do so.

use quire_syntax::statements::access::RoleName;
use quire_types::{AccessChange, Catalog, Rights, RightsTarget, RoleId, TableId};
use sqlparser::ast::Owner as SyntaxOwner;

use crate::SqlError;
use crate::ddl::access::role_access::{check_may_give_to, record_access_change, role_named};
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// Runs the OWNER TO action of an ALTER TABLE, which may have other actions too.
pub(crate) fn alter_table_owner(
    cx: &mut StatementContext,
    table: TableId,
    owner: &SyntaxOwner,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    let owner = match owner {
        SyntaxOwner::Ident(ident) => RoleName::Named(ident.clone()),
        SyntaxOwner::CurrentRole | SyntaxOwner::CurrentUser => RoleName::Current,
        SyntaxOwner::SessionUser => RoleName::Session,
    };
    let owner = role_named(cx, &owner, transaction.catalog())?;
    transfer_ownership(cx, "ALTER TABLE", RightsTarget::Relation(table), owner, transaction)
}

/// Changes the owner of an object and of the sequences that it owns. The current role must own the object and be able to become
/// the new owner.
pub(crate) fn transfer_ownership(
    cx: &mut StatementContext,
    what: &str,
    target: RightsTarget,
    owner: RoleId,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    cx.require(target, Rights::OWNERSHIP, transaction)?;
    let current = cx.cell.identity()?.current;
    check_may_give_to(&transaction.catalog().access, current, owner)?;
    for target in with_sequences(target, transaction.catalog()) {
        set_owner(what, target, owner, transaction)?;
    }
    Ok(())
}

/// Returns an object and, for a table, the sequences that its columns own.
fn with_sequences(target: RightsTarget, catalog: &Catalog) -> Vec<RightsTarget> {
    let RightsTarget::Relation(id) = target else { return vec![target] };
    let owned = catalog.sequences.values().filter(|sequence| sequence.owner.is_some_and(|(table, _)| table == id));
    std::iter::once(target).chain(owned.map(|sequence| RightsTarget::Relation(sequence.id))).collect()
}

/// Records an object's new owner without checking privileges, and transfers the old owner's grants to the new owner.
pub(super) fn set_owner(what: &str, of: RightsTarget, now: RoleId, transaction: &mut Transaction) -> Result<(), SqlError> {
    let catalog = transaction.catalog().clone();
    let was = catalog.owner_of(of);
    if was == now {
        return Ok(());
    }
    record_access_change(transaction, what, AccessChange::Owner { of, was, now })?;
    let columns = catalog.access.grants.of(of).filter(|(on, _)| match (on, of) {
        (RightsTarget::Column(id, _), RightsTarget::Relation(of)) => *id == of,
        (on, of) => **on == of,
    });
    for (on, grants) in columns {
        let mut moved = vec![];
        for grant in grants.iter() {
            let of_new = |role| if role == was { now } else { role };
            quire_types::Grant { to: of_new(grant.to), by: of_new(grant.by), ..*grant }.add_to(&mut moved);
        }
        record_access_change(transaction, what, AccessChange::Grants { on: *on, was: Some(grants.clone()), now: Some(moved.into()) })?;
    }
    Ok(())
}
