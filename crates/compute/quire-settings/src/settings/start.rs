//! The values that a session starts with: those that its database and its role have stored, and those of the startup message.

use std::collections::BTreeMap;
use std::sync::Arc;

use quire_error::{Notice, SqlError, sqlstate};
use quire_types::{Catalog, DatabaseDef, ICEBERG_SETTING, RightsTarget};

use super::Settings;
use crate::extension_parameters::is_of_extension;
use crate::limits;
use crate::locale;
use crate::options::SessionOptions;
use crate::parameter::{Context, Parameter, Support};
use crate::parameters::{PARAMETERS, parameter, superusers_parameter};
use crate::postgres_version::{POSTGRES_VERSION, PostgresVersion};
use crate::stored_settings::{Entry, entries};

impl Settings {
    /// Creates settings from the defaults and the entries of a startup message. The caller checks the privilege to set them.
    pub fn new(user: &str, startup: &[Entry]) -> Result<Settings, SqlError> {
        let mut settings = Settings { user: user.to_string(), ..Settings::default() };
        for (name, value) in startup.iter().flat_map(assignments) {
            settings.set_at_start(&name, &value, Settings::set)?;
        }
        Ok(settings.started())
    }

    /// Creates a session's settings from those of ALTER DATABASE, then ALTER ROLE, then the client's startup message. Fails with 42501 if
    /// the client sets a parameter without the privilege.
    pub fn at_login(options: &SessionOptions, database: Option<&DatabaseDef>, catalog: &Catalog) -> Result<Settings, SqlError> {
        let mut settings = Settings { user: options.user.clone(), ..Settings::default() };
        // The version is among the values so that it moves with the session. The default is left out, because nodes of earlier releases
        // refuse a session that has the parameter.
        if options.postgres_version != PostgresVersion::default() {
            Arc::make_mut(&mut settings.values).insert(POSTGRES_VERSION, options.postgres_version.name().to_string());
        }
        let is_superuser = options.is_superuser();
        if let Some(database) = database {
            let is_superusers = catalog.access.is_superuser(catalog.owner_of(RightsTarget::Database(database.id)));
            let is_for_sessions = |name: &str| name != ICEBERG_SETTING && !limits::is_limit_or_expiry(name);
            let stored: Vec<Entry> = locale::other_settings(database).filter(|(name, _)| is_for_sessions(name)).cloned().collect();
            settings.start_with_stored(&stored, is_superusers)?;
        }
        if let Some(role) = options.login.as_ref().and_then(|login| login.role.as_ref()) {
            settings.start_with_stored(&role.settings, is_superuser)?;
        }
        for (name, value) in options.parameters.iter().flat_map(assignments) {
            match superusers_parameter(&name).filter(|_| !is_superuser) {
                // A session that has moved here has logged in before, and brings the values that it had.
                Some(_) if options.began.is_some() => {}
                Some(parameter) => settings.deny(parameter)?,
                None => settings.set_at_start(&name, &value, Settings::set)?,
            }
        }
        Ok(settings.started())
    }

    /// Creates settings from the defaults and the entries that roles and databases have stored.
    pub fn of_stored(stored: &[Entry]) -> Result<Settings, SqlError> {
        let mut settings = Settings::default();
        settings.start_with_stored(stored, false)?;
        Ok(settings.started())
    }

    /// Creates settings from the entries that a database and a role have stored. An entry that a login would refuse has no effect.
    pub(crate) fn of_login(stored: &[Entry]) -> Settings {
        let mut settings = Settings::default();
        for copies in stored.chunk_by(|one, next| one == next) {
            let mut tried = settings.clone();
            if tried.start_with_stored(copies, false).is_ok() {
                settings = tried;
            }
        }
        settings
    }

    /// Applies stored settings, but skips with a warning the superuser-only ones that no superuser is known to have stored. `is_superusers`
    /// says that the role or the database's owner is a superuser, so no other role can have stored an entry.
    fn start_with_stored(&mut self, stored: &[Entry], is_superusers: bool) -> Result<(), SqlError> {
        for (entry, is_vouched) in entries(stored) {
            for (name, value) in assignments(entry) {
                match superusers_parameter(&name).filter(|parameter| has_effect(parameter) && !is_vouched && !is_superusers) {
                    Some(parameter) => self.queue_notice(unchecked(parameter)),
                    None => self.set_at_start(&name, &value, Settings::set_stored)?,
                }
            }
        }
        Ok(())
    }

    /// Like [`Settings::set`], for a value that a role, a database or a function has stored. Earlier versions stored any value for the
    /// parameter of an extension: an invalid one gives a warning, so that the role still logs in and the function still runs.
    pub fn set_stored(&mut self, name: &str, value: &str) -> Result<(), SqlError> {
        let told = self.notices.len();
        let outcome = self.set(name, value);
        if !is_of_extension(name) {
            return outcome;
        }
        // The statement that stored the value has already warned if the parameter has no effect.
        self.notices.truncate(told);
        if let Err(error) = outcome {
            self.warn_once(error.code, error.message.clone());
        }
        Ok(())
    }

    /// Sets a parameter at connection start: through `set`, or directly if it may be set only at that time.
    fn set_at_start(&mut self, name: &str, value: &str, set: Setter) -> Result<(), SqlError> {
        match parameter(name).filter(|parameter| matches!(parameter.context, Context::Backend | Context::SuperuserBackend)) {
            Some(parameter) => self.assign(parameter, value),
            None => set(self, name, value),
        }
    }

    /// Makes the current parameter values the ones that RESET returns to.
    fn started(mut self) -> Settings {
        self.changed.clear();
        self.begun = self.values.clone();
        self
    }

    /// Corrects the settings of a session that has moved from a node of an earlier version. That node stored extensions' parameters as
    /// custom ones, and did not check all privileges: a role that is no superuser gets the values of a login at this node.
    pub(super) fn check_adopted(&mut self, at_login: &BTreeMap<&'static str, String>, is_superuser: bool) -> Result<(), SqlError> {
        for parameter in PARAMETERS {
            let is_denied = parameter.context == Context::Superuser && !is_superuser;
            // RESET has left an empty text there.
            let custom = self.custom.remove(parameter.name).filter(|value| !value.is_empty());
            if is_denied || is_of_extension(parameter.name) {
                let value = at_login.get(parameter.name);
                let begun = Arc::make_mut(&mut self.begun);
                begun.remove(parameter.name);
                begun.extend(value.map(|value| (parameter.name, value.clone())));
                self.put(parameter, value.cloned());
            }
            if let Some(value) = custom.filter(|_| !is_denied) {
                self.set_stored(parameter.name, &value)?;
            }
        }
        Ok(())
    }
}

type Setter = fn(&mut Settings, &str, &str) -> Result<(), SqlError>;

/// Whether a value of the parameter changes what Quire does.
pub fn has_effect(parameter: &Parameter) -> bool {
    parameter.support == Support::Implemented
}

fn unchecked(parameter: &Parameter) -> Notice {
    Notice {
        severity: "WARNING",
        code: sqlstate::INSUFFICIENT_PRIVILEGE,
        message: format!("the stored value of parameter \"{}\" is ignored", parameter.name),
        detail: Some("An earlier version of Quire has stored it without checking the right to set it.".into()),
        hint: Some("A superuser can store it again, or reset it, with ALTER ROLE or ALTER DATABASE.".into()),
    }
}

/// Returns the parameters that an entry of a startup message sets, with their values.
pub fn assignments((name, value): &Entry) -> Vec<Entry> {
    match name.as_str() {
        "options" => startup_options(value),
        "user" | "database" | "replication" => vec![],
        name if name.starts_with("_pq_.") => vec![],
        _ => vec![(name.clone(), value.clone())],
    }
}

/// Parses `-c name=value` and `--name=value` in the startup packet's `options`. A backslash escapes a space within a value.
fn startup_options(options: &str) -> Vec<(String, String)> {
    let mut words = vec![String::new()];
    let mut chars = options.chars();
    while let Some(c) = chars.next() {
        match c {
            '\\' => words.last_mut().expect("there is always one").extend(chars.next()),
            c if c.is_whitespace() => words.push(String::new()),
            c => words.last_mut().expect("there is always one").push(c),
        }
    }
    let mut words = words.into_iter().filter(|word| !word.is_empty());
    let mut found = vec![];
    while let Some(word) = words.next() {
        let assignment = match word.as_str() {
            "-c" => words.next(),
            word => word.strip_prefix("-c").or_else(|| word.strip_prefix("--")).map(str::to_string),
        };
        if let Some((name, value)) = assignment.as_ref().and_then(|a| a.split_once('=')) {
            found.push((name.replace('-', "_"), value.to_string()));
        }
    }
    found
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use quire_types::{DatabaseId, DatabaseLimits, EXPIRY_SETTING, LIMIT_SETTINGS};

    use super::super::{Settings, SettingsState};
    use super::{Catalog, DatabaseDef, Entry, POSTGRES_VERSION, PostgresVersion, SessionOptions};

    fn entry(name: &str, value: &str) -> Entry {
        (name.to_string(), value.to_string())
    }

    /// Starts a test session with these stored settings. Returns whether its `session_replication_role` is `replica`, and the number of
    /// warnings.
    fn login(stored: &[Entry], is_superusers: bool) -> (bool, usize) {
        let mut settings = Settings::default();
        settings.start_with_stored(stored, is_superusers).unwrap();
        (settings.in_force().is_replica, settings.take_notices().len())
    }

    #[test]
    fn what_an_earlier_version_has_stored_without_a_check_is_ignored() {
        let replica = || entry("Session_Replication_Role", "replica");
        assert_eq!(login(&[replica()], false), (false, 1));
        assert_eq!(login(&[entry("options", "-c session_replication_role=replica")], false), (false, 1));
        assert_eq!(login(&[replica()], true), (true, 0));
        assert_eq!(login(&[replica(), replica()], false), (true, 0));
        assert_eq!(login(&[entry("pg_trgm.similarity_threshold", "7")], false), (false, 1));
    }

    #[test]
    fn a_session_shows_the_limits_of_its_database_and_cannot_change_them() {
        let mut database = DatabaseDef::new(DatabaseId(20_000), "shop");
        database.set_limits(DatabaseLimits { size_bytes: Some(5 << 30), memory_bytes: Some(64 << 20), time_ms: Some(2000) });
        database.set_number(EXPIRY_SETTING, Some(86_400_000_000));
        let options = SessionOptions::default();
        let mut settings = Settings::at_login(&options, Some(&database), &Catalog::initial()).unwrap().of_session(&options, &database);
        assert_eq!(LIMIT_SETTINGS.map(|name| settings.shown(name).unwrap()), ["5GB", "64MB", "2s"]);
        assert_eq!(settings.shown(EXPIRY_SETTING).unwrap(), "1970-01-02 00:00:00+00");
        for name in LIMIT_SETTINGS.into_iter().chain([EXPIRY_SETTING]) {
            assert_eq!(settings.set(name, "0").unwrap_err().code, "55P02", "{name}");
            let options = SessionOptions { parameters: vec![entry("options", &format!("-c {name}=0"))], ..SessionOptions::default() };
            assert_eq!(Settings::at_login(&options, Some(&database), &Catalog::initial()).unwrap_err().code, "55P02", "{name}");
        }
    }

    #[test]
    fn a_session_keeps_its_version_on_a_node_with_another_default() {
        let start = |postgres_version, parameters| {
            let options = SessionOptions { postgres_version, parameters, ..SessionOptions::default() };
            Settings::at_login(&options, None, &Catalog::initial()).unwrap()
        };
        let chosen = start(PostgresVersion::V18, vec![entry("options", "-c quire.postgres_version=15")]);
        assert_eq!(chosen.get("server_version").unwrap(), "15.0");
        for (first, second, number) in
            [(PostgresVersion::V15, PostgresVersion::V18, "150000"), (PostgresVersion::V18, PostgresVersion::V15, "180000")]
        {
            let mut moved = start(second, vec![]);
            moved.adopt(&start(first, vec![]).state(), false).unwrap();
            moved.reset(None).unwrap();
            assert_eq!(moved.set(POSTGRES_VERSION, second.name()).unwrap_err().code, "55P02");
            assert_eq!(moved.get("server_version_num").unwrap(), number);
            assert_eq!(moved.in_force().planning.postgres_version, first);
        }
    }

    #[test]
    fn a_session_from_an_earlier_version_is_checked() {
        let state = r#"{"values": {"session_replication_role": "replica"}, "begun": {"session_replication_role": "replica"},
            "custom": {"pg_trgm.similarity_threshold": "0.9"}}"#;
        let state: SettingsState = serde_json::from_str(state).unwrap();
        for is_superuser in [false, true] {
            let mut settings = Settings::default();
            settings.adopt(&state, is_superuser).unwrap();
            assert_eq!(settings.in_force().is_replica, is_superuser);
            assert_eq!(settings.get("pg_trgm.similarity_threshold").unwrap(), "0.9");
            settings.reset(None).unwrap();
            assert_eq!(settings.in_force().is_replica, is_superuser);
        }
    }
}
