//! Decides which roles may read an earlier point of the database, and which of its definitions they may use.
//!
//! The current privileges apply, and they were granted on the current definitions. So only a superuser may use a table, column, view or
//! function that has been dropped or redefined since. These rules hold for `quire.as_of`, and for a clone or branch with AS OF. A copy may
//! also restore objects that its creator owned at that point and has not transferred since. A server gives a location,
//! so only a superuser restores one; its owner restores a foreign table only with USAGE on the server.

use quire_client::PastPoint;
use quire_error::sqlstate;
use quire_types::{Access, Catalog, ColumnId, FunctionDef, PUBLIC, RequiredPrivilege, Rights, RightsTarget, RoleId, TableId};

use crate::SqlError;
use crate::transaction::scope::ScopeCell;

/// The role whose members may set `quire.as_of`. It is an ordinary role, which an administrator creates.
const HISTORY_ROLE: &str = "quire_read_history";

/// Whether a role may read the database at any earlier point.
pub(crate) fn reads_history(access: &Access, role: RoleId) -> bool {
    access.is_superuser(role) || access.role_named(HISTORY_ROLE).is_some_and(|history| access.has_rights_of(role, history.id))
}

/// Returns the error 42501 for a role that may not read an earlier point of the database.
pub(crate) fn history_denied() -> SqlError {
    SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied to read an earlier point")
        .with_detail(format!("Only superusers and members of the role \"{HISTORY_ROLE}\" may use \"quire.as_of\"."))
}

impl ScopeCell {
    /// Fails with 42501 unless the session may read the database at `point`, according to the current roles.
    pub(crate) fn check_point(&self, point: PastPoint, access: &Access) -> Result<(), SqlError> {
        let is_allowed = self.is_imported(point) || reads_history(access, self.session_role(access)?);
        if is_allowed { Ok(()) } else { Err(history_denied()) }
    }

    /// Whether a point in the database's history is a snapshot that the session has imported from an open transaction.
    pub(crate) fn is_imported(&self, point: PastPoint) -> bool {
        *self.imported.lock() == Some(point)
    }

    /// Returns the point in the database's history that the statement reads, or `None` if the session's role is a superuser. The owner of a
    /// SECURITY DEFINER function does not count here, because the session has chosen the point.
    pub(crate) fn restricted_point(&self) -> Result<Option<PastPoint>, SqlError> {
        let Some(point) = self.point() else { return Ok(None) };
        let catalog = self.catalog();
        Ok((!catalog.access.is_superuser(self.session_role(&catalog.access)?)).then_some(point))
    }
}

/// Returns the error 42501 for a row security policy that has a subquery or user-defined function and would apply in a time travel query.
/// Such a policy would see other tables as they were, and so admit a role that has been excluded since.
pub(crate) fn querying_policy_denied(table: &str) -> SqlError {
    SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("permission denied for table {table}"))
        .with_detail("A policy with a subquery or a user-defined function cannot be applied at an earlier point.")
}

/// Whether a role owns an object in the catalog `now` or, if the object has been dropped, owned it in `then`.
pub(crate) fn owns(role: RoleId, object: RightsTarget, then: &Catalog, now: &Catalog) -> bool {
    now.access.has_rights_of(role, if now.has_target(object) { now } else { then }.owner_of(object))
}

/// Fails with 42501 if a role's clone or branch of an earlier point would restore an object or column that the role may not use at that
/// point.
pub(crate) fn check_copied(role: RoleId, object: RightsTarget, then: &Catalog, now: &Catalog) -> Result<(), SqlError> {
    match object {
        RightsTarget::Server(..) if !now.has_target(object) && !now.access.is_superuser(role) => Err(redefined(object, then)),
        RightsTarget::Relation(id) if lacks_server_usage(role, id, then, now) => Err(redefined(object, then)),
        _ if owns(role, object, then, now) && now.access.has_rights_of(role, then.owner_of(object)) => Ok(()),
        RightsTarget::Relation(id) => {
            let columns: Vec<_> = then.tables.get(&id).into_iter().flat_map(|table| &table.columns).map(|column| column.id).collect();
            check_relation(id, &columns, then, now)
        }
        RightsTarget::Function(id) => then.functions.get(id).map_or(Ok(()), |function| check_function(function, then, now)),
        _ => Ok(()),
    }
}

/// Whether a foreign table has been dropped or pointed at other files since, and the role could not create it now.
fn lacks_server_usage(role: RoleId, id: TableId, then: &Catalog, now: &Catalog) -> bool {
    let Some(foreign) = then.tables.get(&id).and_then(|table| table.foreign.as_ref()) else { return false };
    let on = RightsTarget::Server(then.database, foreign.server);
    now.tables.get(&id).is_none_or(|table| table.foreign.as_ref() != Some(foreign))
        && !now.allows(&RequiredPrivilege { role, on, any_of: Rights::USAGE })
}

/// Fails with 42501 unless a relation and the given columns have the same definition in the catalogs `then` and `now`.
pub(crate) fn check_relation(id: TableId, columns: &[ColumnId], then: &Catalog, now: &Catalog) -> Result<(), SqlError> {
    let is_same = if let Some(table) = then.tables.get(&id) {
        let ty = |catalog: &Catalog, column: ColumnId| Some(catalog.tables.get(&id)?.column(column)?.ty);
        then.descendants(table).iter().all(|part| now.tables.contains_key(&part.id))
            && now.tables.get(&id).is_some_and(|now| now.foreign == table.foreign)
            && columns.iter().all(|column| ty(then, *column) == ty(now, *column))
    } else if let Some(view) = then.views.get(&id) {
        now.views.get(&id).is_some_and(|now| now.sql == view.sql && now.reads.iter().map(|r| r.id).eq(view.reads.iter().map(|r| r.id)))
    } else {
        now.sequences.contains_key(&id)
    };
    if is_same { Ok(()) } else { Err(redefined(RightsTarget::Relation(id), then)) }
}

/// Fails with 42501 unless a function has the same definition in the catalogs `then` and `now`.
pub(crate) fn check_function(function: &FunctionDef, then: &Catalog, now: &Catalog) -> Result<(), SqlError> {
    let on = RightsTarget::Function(function.id);
    // Built-in trigger functions are in no catalog.
    let is_same = !then.has_target(on) || now.functions.get(function.id).is_some_and(|now| **now == *function);
    if is_same { Ok(()) } else { Err(redefined(on, then)) }
}

pub(crate) fn redefined(on: RightsTarget, then: &Catalog) -> SqlError {
    SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, then.denial(&RequiredPrivilege { role: PUBLIC, on, any_of: Rights::SELECT }))
        .with_detail("Only superusers may use what has been dropped or redefined since the point that is read.")
}
