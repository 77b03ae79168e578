//! SET and RESET in ALTER ROLE, ALTER DATABASE and the definition of a function.

use quire_settings::parameters::superusers_parameter;
use quire_settings::settings::Settings;
use quire_settings::settings::start::assignments;
use quire_settings::stored_settings::{Entry, entries, put, remove};
use quire_syntax::statements::access::RoleSetting;
use quire_types::Access;

use crate::SqlError;
use crate::planner::statement_context::StatementContext;

/// When stored settings take effect.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum SettingTime {
    /// The settings apply at each login, with the privileges of the role that stored them.
    AtLogin,
    /// The settings apply at each call of a function, with the privileges of the role that the function runs as.
    AtCall,
}

/// Changes the settings that a role, a database or a function stores. Fails with 42501 for a parameter that the current role may not set.
pub(super) fn change_stored_settings(
    cx: &StatementContext,
    stored: &mut Vec<Entry>,
    change: &RoleSetting,
    applied: SettingTime,
    access: &Access,
) -> Result<(), SqlError> {
    match change {
        RoleSetting::ResetAll if access.is_superuser(cx.cell.identity()?.current) => stored.clear(),
        RoleSetting::ResetAll => {
            let vouched = entries(stored).filter(|(_, is_vouched)| *is_vouched);
            *stored = vouched.flat_map(|(entry, _)| [entry.clone(), entry.clone()]).collect();
        }
        RoleSetting::Reset(name) => {
            if may_change_stored(cx, stored, name, access)? {
                remove(stored, name);
            }
        }
        RoleSetting::Set(name, value) => {
            let entry = (name.clone(), value.clone());
            let restricted = assignments(&entry).iter().find_map(|(name, _)| superusers_parameter(name));
            let may_set = restricted.map_or(Ok(true), |parameter| cx.cell.may_set(parameter, access))?;
            if !may_set || !may_change_stored(cx, stored, name, access)? {
                return Ok(());
            }
            // A value that no session could start with is refused now.
            for notice in Settings::new(&cx.options.user, std::slice::from_ref(&entry))?.take_notices() {
                cx.settings.lock().queue_notice(notice);
            }
            put(stored, entry, restricted.is_some() && applied == SettingTime::AtLogin);
        }
    }
    Ok(())
}

/// Whether the current role may replace or remove the stored setting `name`. An `options` entry counts as the parameters that it sets.
fn may_change_stored(cx: &StatementContext, stored: &[Entry], name: &str, access: &Access) -> Result<bool, SqlError> {
    let mut set = stored.iter().filter(|(other, _)| other.eq_ignore_ascii_case(name)).flat_map(assignments);
    let restricted = superusers_parameter(name).or_else(|| set.find_map(|(name, _)| superusers_parameter(&name)));
    restricted.map_or(Ok(true), |parameter| cx.cell.may_set(parameter, access))
}
