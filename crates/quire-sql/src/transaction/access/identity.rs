//! The session user and the current role.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_settings::named_role::NamedRole;
use quire_settings::settings::EffectiveSettings;
use quire_types::{Access, AccessChange, CatalogChange, FIRST_ROLE, Grant, RequiredPrivilege, Rights, RightsTarget, RoleId, TableId};

use crate::SqlError;
use crate::transaction::scope::ScopeCell;
use crate::transaction::state::Transaction;

/// The session user and the current role of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    /// The session user: the role that logged in, or the one chosen by SET SESSION AUTHORIZATION.
    pub(crate) session: RoleId,
    /// The role whose privileges apply: the session user, or the role chosen by SET ROLE.
    pub(crate) current: RoleId,
}

impl Identity {
    /// Resolves and validates the session user and current role from the login and the settings. Each statement does this, because a role
    /// or membership can be dropped at any time.
    pub(crate) fn of(access: &Access, login: Option<RoleId>, set: &EffectiveSettings) -> Result<Identity, SqlError> {
        let login = login.unwrap_or(FIRST_ROLE.0);
        if !access.roles.contains_key(&login) {
            return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("role with OID {login} was concurrently dropped")));
        }
        let named = |NamedRole { name, id }: &NamedRole| {
            let role = id.map_or_else(|| access.role_named(name), |id| access.roles.get(&id)).map(|role| role.id);
            role.ok_or_else(|| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("role \"{name}\" does not exist")))
        };
        let session = match &set.session_authorization {
            None => login,
            Some(name) => named(name)?,
        };
        if session != login && !access.is_superuser(login) {
            return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied to set session authorization"));
        }
        if let Some(current) = set.owner {
            return Ok(Identity { session, current });
        }
        let current = match &set.role {
            None => session,
            Some(name) => named(name)?,
        };
        if !access.may_become(session, current) {
            return Err(SqlError::new(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                format!("permission denied to set role \"{}\"", access.name_of(current)),
            ));
        }
        Ok(Identity { session, current })
    }
}

impl ScopeCell {
    /// Returns the session user and current role, according to the current scope's catalog.
    pub(crate) fn identity(&self) -> Result<Identity, SqlError> {
        let set = self.settings().lock().in_force().clone();
        let (login, acting) = (self.login().unwrap_or(FIRST_ROLE.0), *self.acting.lock());
        // Most sessions belong to the first role, which cannot be dropped.
        let is_first = login == FIRST_ROLE.0 && set.role.is_none() && set.owner.is_none();
        let own = match set.session_authorization.is_none() && (is_first || acting.is_some()) {
            true => Identity { session: login, current: login },
            false => Identity::of(&self.catalog().access, self.login(), &set)?,
        };
        Ok(Identity { current: acting.unwrap_or(own.current), ..own })
    }

    /// Resolves the names just assigned to the settings `role` and `session_authorization` to role ids.
    pub(crate) fn bind_roles(&self, access: &Access) {
        self.settings().lock().bind_roles(access);
    }

    /// Updates `"$user"` in the search path if the current role has been renamed.
    pub(crate) fn follow_rename(&self, access: &Access) {
        let mut settings = self.settings().lock();
        let known = &settings.in_force().user;
        if let Some(role) = known.id.and_then(|id| access.roles.get(&id)).filter(|role| role.name != known.name) {
            settings.note_rename(NamedRole::new(role.id, role.name.clone()));
        }
    }

    /// Whether the statement is a part of a security-restricted operation.
    pub(crate) fn is_in_restricted_operation(&self) -> bool {
        self.settings().lock().in_force().owner.is_some()
    }

    /// Fails with 42501 inside a security-restricted operation. Call this before an action whose effect would outlast the operation.
    pub(crate) fn check_unrestricted(&self, action: &str) -> Result<(), SqlError> {
        match self.is_in_restricted_operation() {
            true => Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("cannot {action} within security-restricted operation"))),
            false => Ok(()),
        }
    }

    /// Returns the session's role after SET ROLE, ignoring SECURITY DEFINER functions. In a security-restricted operation, returns the
    /// owner that the operation runs as.
    pub(crate) fn session_role(&self, access: &Access) -> Result<RoleId, SqlError> {
        let set = self.settings().lock().in_force().clone();
        Ok(Identity::of(access, self.login(), &set)?.current)
    }

    /// Fails with 42501 unless the current role has one of these privileges on the object.
    pub(crate) fn check_right(&self, on: RightsTarget, any_of: Rights) -> Result<(), SqlError> {
        let role = self.identity()?.current;
        let (catalog, need) = (self.catalog(), RequiredPrivilege { role, on, any_of });
        if role == FIRST_ROLE.0 || catalog.allows(&need) {
            Ok(())
        } else {
            Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, catalog.denial(&need)))
        }
    }
}

/// A guard that makes another role the current role until it is dropped.
pub(crate) struct ActingAs {
    cell: Arc<ScopeCell>,
    before: (Option<RoleId>, Option<Option<RoleId>>),
}

impl ActingAs {
    pub(crate) fn role(cell: &Arc<ScopeCell>, role: RoleId) -> ActingAs {
        ActingAs::begin(cell, Some(role))
    }

    /// Switches to the owner of the referencing table, for the action of a foreign key.
    pub(crate) fn owner_in_action(cell: &Arc<ScopeCell>, owner: RoleId) -> ActingAs {
        let acting = ActingAs::role(cell, owner);
        cell.acting_before_action.lock().get_or_insert(acting.before.0);
        acting
    }

    /// Switches back to the statement's role for AFTER triggers, if a foreign key's action is running as a table's owner.
    pub(crate) fn statement_role(cell: &Arc<ScopeCell>) -> Option<ActingAs> {
        let acting = (*cell.acting_before_action.lock())?;
        Some(ActingAs::begin(cell, acting))
    }

    fn begin(cell: &Arc<ScopeCell>, acting: Option<RoleId>) -> ActingAs {
        let before = (std::mem::replace(&mut *cell.acting.lock(), acting), *cell.acting_before_action.lock());
        ActingAs { cell: cell.clone(), before }
    }
}

impl Drop for ActingAs {
    fn drop(&mut self) {
        (*self.cell.acting.lock(), *self.cell.acting_before_action.lock()) = self.before;
    }
}

impl Transaction {
    /// Returns the owner and grants of a view, so that they can be restored after the view is recreated.
    pub(crate) fn rights_on(&self, id: TableId) -> (RoleId, Vec<(RightsTarget, Arc<[Grant]>)>) {
        let grants = self.catalog().access.grants.of(RightsTarget::Relation(id));
        (self.catalog().owner_of(RightsTarget::Relation(id)), grants.map(|(on, grants)| (*on, grants.clone())).collect())
    }

    /// Restores a relation's owner and grants as returned by [`Transaction::rights_on`].
    pub(crate) fn restore_rights(
        &mut self,
        what: &str,
        id: TableId,
        (owner, grants): (RoleId, Vec<(RightsTarget, Arc<[Grant]>)>),
    ) -> Result<(), SqlError> {
        let of = RightsTarget::Relation(id);
        let was = self.catalog().owner_of(of);
        if was != owner {
            self.change(what, CatalogChange::Access(AccessChange::Owner { of, was, now: owner }))?;
        }
        let on_whole = self.catalog().access.grants.contains_key(&of) && !grants.iter().any(|(on, _)| *on == of);
        let all = grants.into_iter().map(|(on, now)| (on, Some(now))).chain(on_whole.then_some((of, None)));
        for (on, now) in all {
            let was = self.catalog().access.grants.get(&on).cloned();
            self.change(what, CatalogChange::Access(AccessChange::Grants { on, was, now }))?;
        }
        Ok(())
    }
}
