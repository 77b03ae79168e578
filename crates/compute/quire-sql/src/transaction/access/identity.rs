//! The session user and the current role.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_settings::definer::{Acting, Caller, Definer, Definition};
use quire_settings::named_role::NamedRole;
use quire_settings::settings::EffectiveSettings;
use quire_settings::settings::definitions::SavedPath;
use quire_types::{
    Access, AccessChange, Catalog, CatalogChange, FIRST_ROLE, FunctionDef, Grant, RequiredPrivilege, Rights, RightsTarget, RoleId, TableId,
};

use crate::SqlError;
use crate::transaction::scope::{RoleAndPath, ScopeCell};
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
        Ok(Identity { current: acting.map_or(own.current, Acting::role), ..own })
    }

    /// Calls `look` with the session's roles and settings. The settings are locked meanwhile.
    pub(crate) fn as_caller<T>(&self, look: impl FnOnce(Caller<'_>) -> T) -> Result<T, SqlError> {
        let current = self.identity()?.current;
        let is_acting = self.acting.lock().is_some();
        let outermost = if is_acting { self.session_role(&self.catalog().access)? } else { current };
        Ok(look(Caller { current, outermost, settings: &self.settings().lock() }))
    }

    /// Returns the role and the settings under which the current statement runs a stored definition.
    pub(crate) fn definer_of(&self, definition: Definition<'_>, catalog: &Catalog) -> Result<Definer, SqlError> {
        self.as_caller(|caller| Definer::for_caller(definition, catalog, caller))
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

    /// Whether a user's function may take the current role's call of a built-in one: its owner has that role's privileges anyway.
    ///
    /// The database's owner sets the search path of sessions, so a role that is no superuser also trusts it. That does not hold for code
    /// that runs as its owner, since any role that may branch the database could then take over that code.
    pub(crate) fn trusts(&self, function: &FunctionDef, catalog: &Catalog) -> bool {
        let Ok(Identity { current, .. }) = self.identity() else { return false };
        let owner = catalog.owner_of(RightsTarget::Function(function.id));
        if catalog.access.has_rights_of(owner, current) {
            return true;
        }
        let is_acting = self.acting.lock().is_some();
        if is_acting || self.is_in_restricted_operation() || catalog.access.is_superuser(current) {
            return false;
        }
        catalog.access.has_rights_of(owner, catalog.owner_of(RightsTarget::Database(catalog.database)))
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
    before: RoleAndPath,
    before_action: Option<RoleAndPath>,
}

impl ActingAs {
    /// Switches the role for SQL that is not stored: the statement's own text, or a script of Quire.
    pub(crate) fn role(cell: &Arc<ScopeCell>, role: RoleId) -> ActingAs {
        ActingAs::begin(cell, Some(Acting::for_script(role)), None)
    }

    /// Switches to the owner of the referencing table and to that table's search path, for the action of a foreign key.
    pub(crate) fn owner_in_action(cell: &Arc<ScopeCell>, definer: &Definer) -> ActingAs {
        let (owner, path) = cell.settings().lock().enter_path(definer);
        let guard = ActingAs::begin(cell, Some(owner), path);
        let mut of_statement = cell.before_action.lock();
        let of_statement = of_statement.get_or_insert_with(|| guard.before.clone());
        if of_statement.path.is_none() {
            of_statement.path.clone_from(&guard.before.path);
        }
        guard
    }

    /// Switches back to the statement's role and search path for AFTER triggers, if a foreign key's action is running as a table's owner.
    pub(crate) fn statement_role(cell: &Arc<ScopeCell>) -> Option<ActingAs> {
        let RoleAndPath { acting, path } = cell.before_action.lock().clone()?;
        let replaced = path.map(|path| cell.settings().lock().swap_path(path));
        Some(ActingAs::begin(cell, acting, replaced))
    }

    /// `path` is the search path that the caller has replaced.
    fn begin(cell: &Arc<ScopeCell>, acting: Option<Acting>, path: Option<SavedPath>) -> ActingAs {
        let before = RoleAndPath { acting: std::mem::replace(&mut *cell.acting.lock(), acting), path };
        ActingAs { cell: cell.clone(), before, before_action: cell.before_action.lock().clone() }
    }
}

impl Drop for ActingAs {
    fn drop(&mut self) {
        *self.cell.acting.lock() = self.before.acting;
        *self.cell.before_action.lock() = self.before_action.take();
        if let Some(path) = self.before.path.take() {
            self.cell.settings().lock().swap_path(path);
        }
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
