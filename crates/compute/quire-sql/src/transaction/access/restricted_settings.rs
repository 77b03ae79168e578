//! Run-time parameters that not every role may set.
//!
//! A superuser-only parameter is checked where its value enters: here for SET, RESET, `set_config` and function calls, in quire-settings
//! for a login, and in `ddl/stored_settings` for values that ALTER and CREATE store. Code that uses the value checks nothing. Each
//! statement checks the role and the earlier point again, because a membership may be revoked.

use quire_settings::parameter::{Context, Parameter};
use quire_settings::parameters::{parameter, superusers_parameter};
use quire_settings::settings::start::has_effect;
use quire_types::{Access, FunctionDef, RightsTarget};

use crate::SqlError;
use crate::transaction::access::earlier_rights::{history_denied, reads_history};
use crate::transaction::access::identity::Identity;
use crate::transaction::scope::ScopeCell;

const ROLE: &str = "role";
const SESSION_AUTHORIZATION: &str = "session_authorization";
const AS_OF: &str = "quire.as_of";

/// Whether a parameter's values need a privilege check by [`ScopeCell::check_setting`]: `role`, `session_authorization` and `quire.as_of`.
pub(crate) fn is_restricted(name: &str) -> bool {
    parameter(name).is_some_and(|p| [ROLE, SESSION_AUTHORIZATION, AS_OF].contains(&p.name))
}

/// Returns the parameter with this name, if it can be changed within a session but only by a superuser.
pub(crate) fn needs_superuser(name: &str) -> Option<&'static Parameter> {
    superusers_parameter(name).filter(|parameter| parameter.context == Context::Superuser)
}

impl ScopeCell {
    /// Whether the current role may set or reset a superuser-only parameter. If not, fails with 42501 or returns `false` with a warning.
    pub(crate) fn may_set(&self, parameter: &Parameter, access: &Access) -> Result<bool, SqlError> {
        let acting = *self.acting.lock();
        if access.is_superuser(acting.map_or_else(|| self.session_role(access), |acting| Ok(acting.role()))?) {
            return Ok(true);
        }
        self.settings().lock().deny(parameter).map(|()| false)
    }

    /// Applies the SET clauses of a function. As in PostgreSQL, the role that the function runs as needs the privilege to set each
    /// parameter.
    pub(crate) fn set_for_function(&self, function: &FunctionDef) -> Result<(), SqlError> {
        for (name, value) in &function.settings {
            let restricted = needs_superuser(name).filter(|parameter| has_effect(parameter));
            if restricted.map_or(Ok(true), |parameter| self.may_set(parameter, &self.catalog().access))? {
                let catalog = self.catalog();
                let user = self.acting.lock().map(|acting| catalog.access.name_of(acting.role()));
                let mut settings = self.settings().lock();
                settings.set_stored(name, value)?;
                settings.note_author(name, catalog.owner_of(RightsTarget::Function(function.id)), user);
            }
        }
        Ok(())
    }

    /// Fails with 42501 unless the session may set the parameter to this value.
    pub(crate) fn check_setting(&self, name: &str, value: &str, access: &Access) -> Result<(), SqlError> {
        let Some(parameter) = parameter(name) else { return Ok(()) };
        match parameter.name {
            name @ (ROLE | SESSION_AUTHORIZATION) => {
                let mut tried = self.settings().lock().clone();
                tried.set(name, value)?;
                if name == SESSION_AUTHORIZATION {
                    tried.reset(Some(ROLE))?;
                }
                Identity::of(access, self.login(), tried.in_force()).map(drop)
            }
            AS_OF if !value.trim().is_empty() && !reads_history(access, self.session_role(access)?) => Err(history_denied()),
            _ => Ok(()),
        }
    }
}
