//! Run-time parameters that not every role may set. SET and `set_config` refuse them at once.
//!
//! A parameter that has an effect on rights or triggers is checked again where it takes effect, because a value also comes from the startup message and from ALTER ROLE, and a right may
//! be revoked.

use quire_types::Access;

use crate::SqlError;
use crate::base::parameter::Context;
use crate::base::parameters::parameter;
use crate::transaction::earlier_rights::{history_denied, reads_history};
use crate::transaction::identity::Identity;
use crate::transaction::scope::ScopeCell;

const ROLE: &str = "role";
const SESSION_AUTHORIZATION: &str = "session_authorization";
const AS_OF: &str = "quire.as_of";

/// Whether [`ScopeCell::check_setting`] may refuse the parameter.
pub(crate) fn is_restricted(name: &str) -> bool {
    parameter(name).is_some_and(|p| p.context == Context::Superuser || [ROLE, SESSION_AUTHORIZATION, AS_OF].contains(&p.name))
}

impl ScopeCell {
    /// 42501 unless the session may give the parameter this value.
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
            name if parameter.context == Context::Superuser => {
                let acting = *self.acting.lock();
                match access.is_superuser(acting.map_or_else(|| self.session_role(access), Ok)?) {
                    true => Ok(()),
                    false => Err(SqlError::new("42501", format!("permission denied to set parameter \"{name}\""))),
                }
            }
            AS_OF if !value.trim().is_empty() && !reads_history(access, self.session_role(access)?) => Err(history_denied()),
            _ => Ok(()),
        }
    }
}
