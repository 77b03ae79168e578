//! The session user and the current role.

use std::sync::Arc;

use quire_types::{Access, AccessChange, CatalogChange, FIRST_ROLE, Grant, Need, Rights, RightsTarget, RoleId, TableId};

use crate::SqlError;
use crate::base::settings::InForce;
use crate::transaction::scope::ScopeCell;
use crate::transaction::state::Transaction;

/// Who a session is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    /// Who has logged in, or what SET SESSION AUTHORIZATION made of it.
    pub(crate) session: RoleId,
    /// Likewise, or what SET ROLE made of it: whose rights count.
    pub(crate) current: RoleId,
}

impl Identity {
    /// Looked up and checked by each statement: a name may come into the settings in many ways, and a membership may go at any time.
    pub(crate) fn of(access: &Access, login: Option<RoleId>, set: &InForce) -> Result<Identity, SqlError> {
        let login = login.unwrap_or(FIRST_ROLE.0);
        if !access.roles.contains_key(&login) {
            return Err(SqlError::new("42704", format!("role with OID {login} was concurrently dropped")));
        }
        let named = |name: &str| {
            let role = access.role_named(name).map(|role| role.id);
            role.ok_or_else(|| SqlError::new("22023", format!("role \"{name}\" does not exist")))
        };
        let session = match &set.session_authorization {
            None => login,
            Some(name) => named(name)?,
        };
        if session != login && !access.is_superuser(login) {
            return Err(SqlError::new("42501", "permission denied to set session authorization"));
        }
        let current = match &set.role {
            None => session,
            Some(name) => named(name)?,
        };
        if !access.is_member(session, current) {
            return Err(SqlError::new("42501", format!("permission denied to set role \"{}\"", access.name_of(current))));
        }
        Ok(Identity { session, current })
    }
}

impl ScopeCell {
    /// Who the session is, at the current scope.
    pub(crate) fn identity(&self) -> Result<Identity, SqlError> {
        let set = self.settings().lock().in_force().clone();
        if let Some(current) = *self.acting.lock() {
            let session = self.login().unwrap_or(FIRST_ROLE.0);
            return Ok(Identity { session, current });
        }
        // Most sessions are the first role's, which cannot go.
        if self.login().is_none_or(|login| login == FIRST_ROLE.0) && set.role.is_none() && set.session_authorization.is_none() {
            return Ok(Identity { session: FIRST_ROLE.0, current: FIRST_ROLE.0 });
        }
        Identity::of(&self.catalog().access, self.login(), &set)
    }

    /// The role that SET ROLE has left, also within a SECURITY DEFINER function.
    pub(crate) fn session_role(&self, access: &Access) -> Result<RoleId, SqlError> {
        let set = self.settings().lock().in_force().clone();
        Ok(Identity::of(access, self.login(), &set)?.current)
    }

    /// 42501 unless the session has one of these rights.
    pub(crate) fn check_right(&self, on: RightsTarget, any_of: Rights) -> Result<(), SqlError> {
        let role = self.identity()?.current;
        let (catalog, need) = (self.catalog(), Need { role, on, any_of });
        if role == FIRST_ROLE.0 || catalog.allows(&need) { Ok(()) } else { Err(SqlError::new("42501", catalog.denial(&need))) }
    }
}

impl Transaction {
    /// Whose a view is and who may do what with it, for one that is made anew.
    pub(crate) fn rights_on(&self, id: TableId) -> (RoleId, Vec<(RightsTarget, Arc<[Grant]>)>) {
        let grants = self.catalog().access.grants.of(RightsTarget::Relation(id));
        (self.catalog().owner_of(RightsTarget::Relation(id)), grants.map(|(on, grants)| (*on, grants.clone())).collect())
    }

    /// Says again what [`Transaction::rights_on`] gave.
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
