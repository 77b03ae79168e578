//! ALTER SCHEMA public OWNER TO: the one object that the role `pg_database_owner` can own.

use std::sync::Arc;

use quire_settings::public_owner;
use quire_syntax::identifiers::fold;
use quire_syntax::statements::access::RoleName;
use quire_types::{CatalogChange, DatabaseChange, RightsTarget};

use crate::SqlError;
use crate::base::builtin::DATABASE_OWNER;
use crate::base::errors::client_error;
use crate::ddl::access::new_owner::transfer_ownership;
use crate::ddl::access::role_access::role_named;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// The first level of the log that tells the database's owner from `pg_database_owner`.
const NAMED_OWNER_LEVEL: u32 = 10;

/// Gives the schema `public` to a role, or back to `pg_database_owner`.
pub(super) async fn change_public_owner(
    cx: &mut StatementContext,
    schema: RightsTarget,
    owner: &RoleName,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    const WHAT: &str = "ALTER SCHEMA";
    let catalog = transaction.catalog().clone();
    let named = !matches!(owner, RoleName::Named(name) if fold(name) == DATABASE_OWNER.1);
    let role = if named { role_named(cx, owner, &catalog)? } else { catalog.owner_of(RightsTarget::Database(catalog.database)) };
    transfer_ownership(cx, WHAT, schema, role, transaction)?;
    let Some(was) = catalog.databases.get(&catalog.database).filter(|was| public_owner::is_named(was) != named).cloned() else {
        return Ok(());
    };
    if Box::pin(cx.engine.client.leader_status()).await.map_err(client_error)?.level < NAMED_OWNER_LEVEL {
        return Ok(());
    }
    let mut now = was.as_ref().clone();
    public_owner::set_named(&mut now, named);
    transaction.change(WHAT, CatalogChange::Database(DatabaseChange { was: Some(was), now: Some(Arc::new(now)) }))
}
