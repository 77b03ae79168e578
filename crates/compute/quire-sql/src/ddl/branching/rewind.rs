//! REWIND DATABASE: one commit drops a database's contents, and fills the same database with a branch of an earlier point.
//!
//! The database itself does not change, so its owner, grants, settings and comment stay. A dropped database is created again, with the
//! owner, grants, settings and comment that it had at that point, the limits that it had at its drop, and no expiry.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_settings::parameters::superusers_parameter;
use quire_syntax::identifiers::fold;
use quire_types::{
    AccessChange, Catalog, CatalogChange, CommentTarget, DatabaseChange, DatabaseDef, DatabaseId, DatabaseLimits, EXPIRY_SETTING,
    FIRST_ROLE, ICEBERG_SETTING, PUBLIC, Rights, RightsTarget, RoleId, SlotChange, SlotLoss,
};
use sqlparser::ast::Ident;

use crate::SqlError;
use crate::base::oids::new_oid;
use crate::ddl::access::role_access::record_access_change;
use crate::ddl::branching::branches::{branch, earlier_source, now_and_then};
use crate::ddl::branching::event_triggers;
use crate::ddl::branching::rewound_sequences::advance_sequences;
use crate::ddl::database_limits::limits_of;
use crate::ddl::databases::{check_creates_databases, drop_contents, missing, set_owner};
use crate::dml::response::Response;
use crate::planner::statement_context::StatementContext;
use crate::transaction::access::earlier_rights::owns;
use crate::transaction::state::Transaction;

const WHAT: &str = "REWIND DATABASE";

pub(crate) async fn rewind_database(
    cx: &mut StatementContext,
    name: &Ident,
    point: &str,
    transaction: &mut Transaction,
) -> Result<Response, SqlError> {
    transaction.roles_only = false;
    let (name, role) = (fold(name), cx.cell.identity()?.current);
    let present = transaction.catalog().database_named(&name).cloned();
    if let Some(database) = &present {
        cx.require(RightsTarget::Database(database.id), Rights::OWNERSHIP, transaction)?;
    }
    check_creates_databases(role, &transaction.catalog().access, "rewind")?;
    let (now, then) = now_and_then(cx, Some(point)).await?;
    let earlier = match &present {
        Some(database) => then.catalog.databases.get(&database.id).ok_or_else(|| {
            SqlError::new(sqlstate::INVALID_CATALOG_NAME, format!("database \"{name}\" did not exist at LSN {}", then.lsn))
        })?,
        None => {
            let dropped = then.catalog.database_named(&name).filter(|earlier| !now.catalog.databases.contains_key(&earlier.id));
            dropped.ok_or_else(|| missing(&name))?
        }
    };
    if !owns(role, RightsTarget::Database(earlier.id), &then.catalog, &now.catalog) {
        return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("must be owner of database {name}")));
    }
    event_triggers::check_kept(role, earlier.id, &now.catalog, &then.catalog, &now.catalog)?;
    let mut source = earlier_source(cx, earlier.id, role, &then, &now).await?;
    let database = match present {
        Some(database) => {
            // The commit fails, and the statement runs again, if a node reserves values that `now` does not show.
            for sequence in now.catalog.of_database(database.id).sequences.values() {
                transaction
                    .change(WHAT, CatalogChange::MoveSequence { id: sequence.id, from: sequence.position, to: sequence.position })?;
            }
            drop_contents(cx, WHAT, &database, false, transaction).await?;
            // The consumers have changes that the rewind takes back, and no stream can tell them so.
            let loss = SlotLoss { is_removed: false, detail: format!("Database \"{name}\" was rewound to an earlier point.") };
            for slot in now.stream.slots.values().filter(|slot| slot.database == database.id) {
                transaction.stream.slots.push(SlotChange::Lose {
                    name: slot.name.clone(),
                    id: slot.id,
                    if_needs: None,
                    loss: loss.clone(),
                });
            }
            database.id
        }
        None => {
            let limits = Box::pin(limits_of(cx, earlier)).await?;
            create_again(cx, earlier, limits, &then.catalog, role, transaction)?
        }
    };
    advance_sequences(cx, &mut source, &then, &now).await?;
    branch(cx, &source, database, transaction).await?;
    Ok(Response::Complete(WHAT.into()))
}

/// Creates an empty database with the settings, owner, grants and comment that a dropped database had in the catalog `then`. It gets these
/// limits, and no expiry.
fn create_again(
    cx: &mut StatementContext,
    dropped: &DatabaseDef,
    limits: DatabaseLimits,
    then: &Catalog,
    role: RoleId,
    transaction: &mut Transaction,
) -> Result<DatabaseId, SqlError> {
    let roles = transaction.catalog().access.clone();
    let mut database = DatabaseDef { id: DatabaseId(new_oid()), ..dropped.clone() };
    database.set_limits(limits);
    database.set_number(EXPIRY_SETTING, None);
    if !roles.is_superuser(role) {
        // A superuser may have reset such a parameter between the point and the drop.
        let restricted = database.settings.extract_if(.., |(name, _)| name == ICEBERG_SETTING || superusers_parameter(name).is_some());
        for (name, _) in restricted {
            cx.notice("WARNING", sqlstate::WARNING, format!("parameter \"{name}\" is not restored, because only a superuser may set it"));
        }
    }
    let (id, old, on) = (database.id, RightsTarget::Database(dropped.id), RightsTarget::Database(database.id));
    transaction.change(WHAT, CatalogChange::Database(DatabaseChange { was: None, now: Some(Arc::new(database)) }))?;
    let is_role = |role: RoleId| role == PUBLIC || roles.roles.contains_key(&role);
    set_owner(on, Some(then.owner_of(old)).filter(|owner| is_role(*owner)).unwrap_or(FIRST_ROLE.0), transaction)?;
    if let Some(grants) = then.access.grants.get(&old) {
        let now = Some(grants.iter().filter(|grant| is_role(grant.to) && is_role(grant.by)).copied().collect());
        let was = transaction.catalog().access.grants.get(&on).cloned();
        record_access_change(transaction, WHAT, AccessChange::Grants { on, was, now })?;
    }
    if let Some(text) = then.comments.get(&CommentTarget::Database(dropped.id)) {
        transaction.change(WHAT, CatalogChange::SetComment { target: CommentTarget::Database(id), text: Some(text.clone()) })?;
    }
    Ok(id)
}
