//! A session's run-time parameters: SET, SHOW, RESET, and what of them is in force.

pub mod definitions;
pub mod start;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use datafusion::config::ConfigNonZeroUsize;
use quire_client::PastPoint;
use quire_error::{Notice, SqlError, sqlstate};
use quire_kit::clock;
use quire_operators::spill_limits::TempFileLimit;
use quire_optimizer::OptimizerOptions;
use quire_scan::Pushdown;
use quire_types::{Access, DatabaseDef, EXPIRY_SETTING, FIRST_ROLE, ICEBERG_SETTING, Isolation, LIMIT_SETTINGS, RoleId};
use quire_values::encodings::Encoding;
use quire_values::{BytesForm, IntervalForm, Style, TimeContext};

use self::definitions::{PathAuthor, SEARCH_PATH, TEMP_ALIAS};
use crate::as_of;
use crate::extension_parameters::{TrigramThresholds, is_of_extension};
use crate::keepalive::Keepalive;
use crate::limits;
use crate::locale::Category;
use crate::named_role::{NamedRole, add_id, split_value};
use crate::options::SessionOptions;
use crate::parameter::{Kind, Parameter, Support, names_in};
use crate::parameters::{PARAMETERS, all, parameter, unknown};
use crate::postgres_version::{POSTGRES_VERSION, PostgresVersion};
use crate::time_zone;
use crate::transaction_modes::Modes;

/// The values of a session's run-time parameters.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// The values that were set. Clones share them, because each transaction block keeps a copy of the settings for a rollback.
    values: Arc<BTreeMap<&'static str, String>>,
    /// The parameter values that the session started with, to which RESET returns.
    begun: Arc<BTreeMap<&'static str, String>>,
    /// The values of custom parameters, whose names have a dot. They are only stored, as in PostgreSQL.
    custom: BTreeMap<String, String>,
    changed: Vec<&'static str>,
    /// The values that SET LOCAL has replaced, to be restored when the transaction ends.
    local: BTreeMap<String, Option<String>>,
    /// Pending notices for the client, such as that a parameter has no effect.
    notices: Vec<Notice>,
    /// The isolation level and other modes of the current transaction, if one is open.
    modes: Option<Modes>,
    user: String,
    /// The id of the role that has logged in.
    login: Option<RoleId>,
    /// The role that runs a security-restricted operation with these settings.
    owner: Option<NamedRole>,
    /// The function or definition that has set the search path; `None` if the session has.
    path_author: Option<PathAuthor>,
    /// Whether the temporary schema is searched last, because its objects belong to another role than the code that runs.
    is_temp_last: bool,
    /// The present name of the current role, if that role has been renamed.
    renamed: Option<NamedRole>,
    /// The roles that were superusers when the session assumed them. Only the parameter `is_superuser` uses this set; no privilege does.
    superusers: BTreeSet<RoleId>,
    /// The operating system's default keep-alive settings for the client's socket.
    keepalive: Keepalive,
    /// The parameter values that describe the session's node and database, and that no statement changes.
    fixed: Option<Arc<[(&'static str, String)]>>,
    /// The bytes in the session's spill files. All copies of the settings share the counter.
    spilled: Arc<AtomicU64>,
    /// Whether the node's last snapshot is of a standby or a demoted database.
    standby_flag: Arc<AtomicBool>,
    /// A cache of the parsed parameter values, computed on first use and cleared when a parameter changes.
    in_force: OnceLock<Arc<EffectiveSettings>>,
}

/// The parsed values of the run-time parameters that every statement reads.
#[derive(Debug)]
pub struct EffectiveSettings {
    pub planning: Arc<PlanSettings>,
    pub distribute: Distribute,
    /// The value of `statement_timeout`, or `None` for no limit.
    pub statement_timeout: Option<Duration>,
    /// The value of `lock_timeout`, or `None` for no limit.
    pub lock_timeout: Option<Duration>,
    pub deadlock_timeout: Duration,
    pub temp_file_limit: Arc<TempFileLimit>,
    /// The value of `idle_session_timeout`, or `None` for no limit.
    pub idle_timeout: Option<Duration>,
    pub idle_in_transaction_timeout: Option<Duration>,
    /// The value of `transaction_timeout`, or `None` for no limit.
    pub transaction_timeout: Option<Duration>,
    /// The isolation level of new transactions.
    pub isolation: Isolation,
    /// Whether new transactions are READ UNCOMMITTED, which runs as READ COMMITTED.
    pub uncommitted: bool,
    pub read_only: bool,
    /// The past time or LSN as of which transactions read the database, if `quire.as_of` is set.
    pub as_of: Option<PastPoint>,
    pub deferrable: bool,
    pub keepalive: Keepalive,
    /// The client's encoding, or `None` if text needs no conversion.
    pub encoding: Option<Arc<Encoding>>,
    /// Whether plans are cached, which they are unless `plan_cache_mode` is `force_custom_plan`.
    pub keeps_plans: bool,
    /// Whether statements on few rows run in a row-at-a-time interpreter instead of DataFusion (`quire.row_programs`).
    pub row_programs: bool,
    /// How wide a search of a vector index makes its bounds (`hnsw.ef_search`).
    pub ef_search: u32,
    /// Whether searches may use vector indexes and `bm25` indexes (`enable_indexscan`).
    pub vector_indexes: bool,
    /// The value of `row_security`. If false, a statement fails where a policy would filter its rows.
    pub row_security: bool,
    /// Whether sequences return values in order across compute nodes (`quire.ordered_sequences`).
    pub ordered_sequences: bool,
    /// Whether `session_replication_role` is `replica`.
    pub is_replica: bool,
    /// The session's user, if SET SESSION AUTHORIZATION has changed it.
    pub session_authorization: Option<NamedRole>,
    /// The role chosen by SET ROLE, if any.
    pub role: Option<NamedRole>,
    /// The role that runs a security-restricted operation.
    pub owner: Option<RoleId>,
    /// The role that `"$user"` in the search path stands for.
    pub user: NamedRole,
}

/// The run-time parameters that plans depend on. Sessions with equal values can share cached plans.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct PlanSettings {
    /// The session's time zone, in the form that Arrow parses.
    pub time_zone: Arc<str>,
    /// The styles of dates, intervals and numbers, in which planning parses and prints constants.
    pub style: Style,
    /// The schemas of the search path in order, with `"$user"` replaced by the role's name.
    pub search_path: Arc<[String]>,
    /// The value of `default_text_search_config`, as it was written.
    pub text_search_config: Arc<str>,
    pub optimizer: OptimizerOptions,
    /// The number of partitions of a query, if `quire.target_partitions` is set.
    pub target_partitions: Option<usize>,
    /// The number of rows that an operator takes at once (`quire.batch_rows`).
    pub batch_rows: Option<ConfigNonZeroUsize>,
    /// Whether joins may be hash joins (`quire.hash_joins`).
    pub hash_joins: bool,
    /// When storage filters rows instead of sending pages (`quire.pushdown`).
    pub pushdown: Pushdown,
    pub trigram_thresholds: TrigramThresholds,
    /// The version that decides the system relations and their columns (`quire.postgres_version`).
    pub postgres_version: PostgresVersion,
}

/// When a query runs on all compute nodes of its group: the values of `quire.distribute`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Distribute {
    Auto,
    Off,
    Always,
}

/// The serialized run-time parameters of a session that moves to another node.
#[derive(Default, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct SettingsState {
    values: BTreeMap<String, String>,
    begun: BTreeMap<String, String>,
    custom: BTreeMap<String, String>,
    /// The ids of the roles that the current values of `session_authorization` and `role` name.
    role_ids: RoleIds,
    begun_role_ids: RoleIds,
    /// Whether the sending node has checked the privilege for each superuser-only parameter. Earlier versions did not.
    is_checked: bool,
    /// The value of `in_hot_standby` on the sending node.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_standby: bool,
}

type RoleIds = [Option<RoleId>; IDENTITY.len()];

/// The name of the parameter that chooses a group of compute nodes.
pub const GROUP: &str = "quire.group";

/// The name of the read-only parameter that shows whether the role in [`IDENTITY`] is a superuser.
pub const IS_SUPERUSER: &str = "is_superuser";

/// The name of the read-only parameter that shows whether the database is a standby or has been demoted.
pub const IN_HOT_STANDBY: &str = "in_hot_standby";

/// The names of the parameters that determine the session's user and role.
pub const IDENTITY: [&str; 2] = ["session_authorization", "role"];

/// A session's run-time parameters, shared with functions such as `current_setting` and `set_config`.
pub type SharedSettings = Arc<parking_lot::Mutex<Settings>>;

impl Settings {
    /// Adds the fixed parameter values that describe a session's socket, node and database.
    pub fn of_session(self, options: &SessionOptions, database: &DatabaseDef) -> Settings {
        let on = if options.offers_tls { "on" } else { "off" };
        let node = [("ssl", on.to_string()), ("max_connections", options.connections_max.to_string()), (GROUP, options.group.clone())];
        let address = |at: &SocketAddr| [("listen_addresses", at.ip().to_canonical().to_string()), ("port", at.port().to_string())];
        let locale = Category::ALL.map(|category| (category.name(), category.of(database).to_string()));
        let iceberg = (ICEBERG_SETTING, if database.is_published() { "on" } else { "off" }.to_string());
        let stored = |name: &'static str| Some((name, limits::shown(name, database.setting(name)?)));
        let limited = LIMIT_SETTINGS.into_iter().chain([EXPIRY_SETTING]).filter_map(stored);
        let fixed = node.into_iter().chain([iceberg]).chain(limited).chain(options.local.iter().flat_map(address)).chain(locale).collect();
        let login = options.login.as_ref().and_then(|login| login.role.as_ref()).map(|role| role.id);
        Settings { keepalive: options.keepalive, fixed: Some(fixed), login, in_force: OnceLock::new(), ..self }
    }

    /// Makes `in_hot_standby` and `transaction_read_only` follow the flag of the node's storage client.
    pub fn with_standby_flag(self, standby_flag: Arc<AtomicBool>) -> Settings {
        Settings { standby_flag, ..self }
    }

    /// Returns the value of `in_hot_standby`.
    pub fn is_standby(&self) -> bool {
        self.standby_flag.load(Ordering::Relaxed)
    }

    /// Checks that a transaction may be declared READ WRITE. Fails with 0A000 on a standby.
    pub fn check_read_write(&self) -> Result<(), SqlError> {
        if self.is_standby() {
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot set transaction read-write mode during recovery"));
        }
        Ok(())
    }

    /// Looks up the ids of the roles that the parameters of [`IDENTITY`] know only by name, and records which roles are superusers.
    pub fn bind_roles(&mut self, access: &Access) {
        for name in IDENTITY {
            for value in Arc::make_mut(&mut self.values).get_mut(name).into_iter().chain(Arc::make_mut(&mut self.begun).get_mut(name)) {
                if let (role, None) = split_value(value)
                    && let Some(role) = access.role_named(role)
                {
                    add_id(value, role.id);
                    self.in_force = OnceLock::new();
                }
            }
        }
        for role in role_ids(&self.values).into_iter().chain(role_ids(&self.begun)).chain([self.login]).flatten() {
            if access.is_superuser(role) {
                self.superusers.insert(role);
            } else {
                self.superusers.remove(&role);
            }
        }
    }

    /// Returns the value of `is_superuser`. As in PostgreSQL, it describes the role of SET ROLE or else the session's user, also within a
    /// SECURITY DEFINER function.
    pub fn is_superuser(&self) -> bool {
        let EffectiveSettings { role, session_authorization, .. } = self.in_force().as_ref();
        let id = role.as_ref().or(session_authorization.as_ref()).map_or(Some(self.login.unwrap_or(FIRST_ROLE.0)), |role| role.id);
        id.is_some_and(|id| id == FIRST_ROLE.0 || self.superusers.contains(&id))
    }

    /// Records the new name of the current role after it has been renamed.
    pub fn note_rename(&mut self, role: NamedRole) {
        (self.renamed, self.in_force) = (Some(role), OnceLock::new());
    }

    /// Returns the release of PostgreSQL that the session presents.
    pub fn postgres_version(&self) -> PostgresVersion {
        self.values.get(POSTGRES_VERSION).and_then(|name| PostgresVersion::named(name)).unwrap_or_default()
    }

    /// Returns the value of a parameter that describes the server and that no statement changes.
    fn fixed(&self, name: &str) -> Option<String> {
        match name {
            "server_version" => Some(self.postgres_version().release().to_string()),
            "server_version_num" => Some(self.postgres_version().number().to_string()),
            _ => self.fixed.as_ref()?.iter().find(|(fixed, _)| *fixed == name).map(|(_, value)| value.clone()),
        }
    }

    /// Returns a parameter's value, with numbers in the parameter's unit. Fails with 42704 for an unknown name.
    pub fn get(&self, name: &str) -> Result<String, SqlError> {
        let Some(parameter) = parameter(name) else {
            return self.custom.get(&name.to_lowercase()).cloned().ok_or_else(|| unknown(name));
        };
        let value = match parameter.name {
            "session_authorization" => Some(self.session_user().name),
            IS_SUPERUSER => Some(if self.is_superuser() { "on" } else { "off" }.to_string()),
            IN_HOT_STANDBY | "transaction_read_only" if self.is_standby() => Some("on".to_string()),
            "role" => self.role().map(|role| role.name),
            "transaction_isolation" | "transaction_read_only" | "transaction_deferrable" => Some(self.mode(parameter.name)),
            name => self.values.get(name).cloned().or_else(|| self.keepalive.value(name)).or_else(|| self.fixed(name)),
        };
        Ok(value.unwrap_or_else(|| parameter.default.to_string()))
    }

    /// Whether the current transaction is read-only.
    pub fn only_reads(&self) -> bool {
        self.in_force().as_of.is_some() || self.modes.as_ref().map_or(self.in_force().read_only, |modes| modes.read_only)
    }

    /// Returns a mode, such as `transaction_isolation`, of the current transaction or of one that would begin now.
    fn mode(&self, name: &str) -> String {
        match &self.modes {
            Some(modes) => modes.get(name),
            None => self.get(&format!("default_{name}")).unwrap_or_default(),
        }
    }

    /// Returns a parameter's value as SHOW prints it: numbers in their largest whole unit.
    pub fn shown(&self, name: &str) -> Result<String, SqlError> {
        let value = self.get(name)?;
        Ok(parameter(name).map_or_else(|| value.clone(), |parameter| parameter.shown(value.clone())))
    }

    /// Returns the parsed values of the parameters that every statement reads. They are cached until a parameter changes.
    pub fn in_force(&self) -> &Arc<EffectiveSettings> {
        self.in_force.get_or_init(|| {
            let planning = PlanSettings {
                time_zone: time_zone::arrow_name(&self.get("timezone").unwrap_or_default()).into(),
                style: self.style(),
                search_path: self.schemas().into(),
                text_search_config: self.get("default_text_search_config").unwrap_or_default().into(),
                optimizer: self.optimizer_options(),
                target_partitions: self.target_partitions(),
                batch_rows: self.get("quire.batch_rows").ok().and_then(|rows| rows.parse().ok()),
                hash_joins: self.get("quire.hash_joins").is_ok_and(|value| value == "on"),
                pushdown: match self.get("quire.pushdown").as_deref() {
                    Ok("off") => Pushdown::Off,
                    Ok("always") => Pushdown::Always,
                    _ => Pushdown::Auto,
                },
                trigram_thresholds: TrigramThresholds::new(|name| {
                    self.get(name).ok().and_then(|value| value.parse().ok()).unwrap_or_default()
                }),
                postgres_version: self.postgres_version(),
            };
            Arc::new(EffectiveSettings {
                distribute: match self.get("quire.distribute").as_deref() {
                    Ok("off") => Distribute::Off,
                    Ok("always") => Distribute::Always,
                    _ => Distribute::Auto,
                },
                planning: Arc::new(planning),
                statement_timeout: self.duration("statement_timeout"),
                lock_timeout: self.duration("lock_timeout"),
                deadlock_timeout: self.duration("deadlock_timeout").unwrap_or_default(),
                temp_file_limit: Arc::new(TempFileLimit {
                    // -1 is no limit.
                    bytes_max: self.get("temp_file_limit").ok().and_then(|kilobytes| Some(kilobytes.parse::<u64>().ok()? * 1024)),
                    used: self.spilled.clone(),
                }),
                idle_timeout: self.duration("idle_session_timeout"),
                idle_in_transaction_timeout: self.duration("idle_in_transaction_session_timeout"),
                transaction_timeout: self.duration("transaction_timeout"),
                isolation: isolation_of(&self.get("default_transaction_isolation").unwrap_or_default()),
                uncommitted: self.get("default_transaction_isolation").is_ok_and(|level| level == "read uncommitted"),
                read_only: self.get("default_transaction_read_only").is_ok_and(|v| v == "on"),
                as_of: as_of::point(&self.get("quire.as_of").unwrap_or_default()),
                deferrable: self.get("default_transaction_deferrable").is_ok_and(|v| v == "on"),
                keepalive: Keepalive::new(|parameter| self.get(parameter).ok()?.parse().ok()),
                encoding: Encoding::named(&self.get("client_encoding").unwrap_or_default()).filter(|e| !e.is_utf8()).map(Arc::new),
                keeps_plans: self.get("plan_cache_mode").is_ok_and(|mode| mode != "force_custom_plan"),
                row_programs: self.get("quire.row_programs").is_ok_and(|value| value == "on"),
                ef_search: self.get("hnsw.ef_search").ok().and_then(|rows| rows.parse().ok()).unwrap_or_default(),
                vector_indexes: self.get("enable_indexscan").is_ok_and(|value| value == "on"),
                row_security: self.get("row_security").is_ok_and(|v| v == "on"),
                is_replica: self.get("session_replication_role").is_ok_and(|value| value == "replica"),
                ordered_sequences: self.get("quire.ordered_sequences").is_ok_and(|value| value == "on"),
                session_authorization: Some(self.session_user())
                    .filter(|user| if user.id.is_some() { user.id != self.login } else { user.name != self.user }),
                role: self.role(),
                owner: self.owner.as_ref().and_then(|owner| owner.id),
                user: self.current_role(),
            })
        })
    }

    fn role(&self) -> Option<NamedRole> {
        self.values.get("role").map(|value| NamedRole::of_value(value)).filter(|role| role.name != "none")
    }

    fn session_user(&self) -> NamedRole {
        let login = || NamedRole { name: self.user.clone(), id: self.login };
        self.values.get("session_authorization").map_or_else(login, |value| NamedRole::of_value(value))
    }

    fn current_role(&self) -> NamedRole {
        let role = self.owner.clone().or_else(|| self.role()).unwrap_or_else(|| self.session_user());
        self.renamed.clone().filter(|renamed| renamed.id == role.id).unwrap_or(role)
    }

    /// Fails with 42501 for a change of the role within a security-restricted operation.
    fn check_unrestricted(&self, parameter: &Parameter) -> Result<(), SqlError> {
        match self.owner.is_some() && IDENTITY.contains(&parameter.name) {
            true => Err(SqlError::new(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                format!("cannot set parameter \"{}\" within security-restricted operation", parameter.name),
            )),
            false => Ok(()),
        }
    }

    /// Returns the styles in which dates, intervals, floats and bytea are parsed and printed.
    fn style(&self) -> Style {
        let value = |name| self.get(name).unwrap_or_default();
        let style = Style::default();
        Style {
            intervals: match value("intervalstyle").as_str() {
                "postgres_verbose" => IntervalForm::PostgresVerbose,
                "sql_standard" => IntervalForm::SqlStandard,
                "iso_8601" => IntervalForm::Iso8601,
                _ => IntervalForm::Postgres,
            },
            extra_float_digits: value("extra_float_digits").parse().unwrap_or(style.extra_float_digits),
            bytes: if value("bytea_output") == "escape" { BytesForm::Escape } else { BytesForm::Hex },
            strict_sql: value("quire.strict_sql") == "on",
            ..style.with_dates(&value("datestyle")).unwrap_or(style)
        }
    }

    /// Schemas of the search path, in order.
    pub fn search_path(&self) -> Arc<[String]> {
        self.in_force().planning.search_path.clone()
    }

    /// Whether `client_min_messages` lets a message of this severity reach the client.
    pub fn is_sent_to_client(&self, severity: &str) -> bool {
        const LEVELS: [&str; 4] = ["log", "notice", "warning", "error"];
        let rank = |level: &str| LEVELS.iter().position(|l| *l == level).unwrap_or(0);
        let least = self.get("client_min_messages").unwrap_or_default();
        // INFO is always told.
        severity == "INFO" || rank(&severity.to_lowercase()) >= rank(&least)
    }

    /// Sets the modes of the transaction that runs statements from now on, or `None` outside a transaction.
    pub fn share_modes(&mut self, modes: Option<Modes>) {
        self.modes = modes;
    }

    pub fn modes(&self) -> Option<&Modes> {
        self.modes.as_ref()
    }

    /// Implements SET LOCAL: sets a parameter until [`Settings::end_local`] is called.
    pub fn set_local(&mut self, name: &str, value: &str) -> Result<(), SqlError> {
        let key = parameter(name).map_or_else(|| name.to_lowercase(), |p| p.name.to_string());
        let before = match parameter(name) {
            Some(parameter) => self.values.get(parameter.name).cloned(),
            None => self.custom.get(&key).cloned(),
        };
        let known = self.local.get(&key).cloned();
        self.set(name, value)?;
        self.local.insert(key, known.unwrap_or(before));
        Ok(())
    }

    /// Implements SET LOCAL name TO DEFAULT.
    pub fn reset_local(&mut self, name: &str) -> Result<(), SqlError> {
        let parameter = parameter(name).ok_or_else(|| unknown(name))?;
        let known = self.local.get(parameter.name).cloned();
        let before = self.values.get(parameter.name).cloned();
        self.reset(Some(name))?;
        self.local.insert(parameter.name.to_string(), known.unwrap_or(before));
        Ok(())
    }

    /// Restores the values that SET LOCAL has replaced, at the end of a transaction. A custom parameter that it created stays, with an
    /// empty value.
    pub fn end_local(&mut self) {
        for (key, before) in std::mem::take(&mut self.local) {
            match parameter(&key) {
                Some(parameter) => self.put(parameter, before),
                None => drop(self.custom.insert(key, before.unwrap_or_default())),
            }
        }
    }

    /// Restores one parameter to its value in `before`, after a function that had its own SET clause for it.
    pub fn restore_parameter(&mut self, name: &str, before: &Settings) {
        let key = parameter(name).map_or_else(|| name.to_lowercase(), |parameter| parameter.name.to_string());
        match (parameter(name), before.custom.get(&key)) {
            (Some(parameter), _) => self.put(parameter, before.values.get(parameter.name).cloned()),
            (None, value) => drop(self.custom.insert(key.clone(), value.cloned().unwrap_or_default())),
        }
        if key == SEARCH_PATH {
            self.set_path_author(before.path_author.clone());
        }
        match before.local.get(&key) {
            Some(was) => drop(self.local.insert(key, was.clone())),
            None => drop(self.local.remove(&key)),
        }
    }

    /// Whether all parameters have the same values in both settings.
    pub fn has_equal_values(&self, other: &Settings) -> bool {
        self.values == other.values && self.custom == other.custom
    }

    pub fn state(&self) -> SettingsState {
        let owned = |values: &BTreeMap<&str, String>| {
            values.iter().map(|(name, value)| (name.to_string(), without_id(name, value).to_string())).collect()
        };
        SettingsState {
            values: owned(&self.values),
            begun: owned(&self.begun),
            custom: self.custom.clone(),
            role_ids: role_ids(&self.values),
            begun_role_ids: role_ids(&self.begun),
            is_checked: true,
            is_standby: self.is_standby(),
        }
    }

    /// Whether the session's run-time parameters still have the values that were saved in `state`.
    pub fn is_in(&self, state: &SettingsState) -> bool {
        let values = self.values.iter().map(|(name, value)| (*name, without_id(name, value)));
        self.custom == state.custom
            && values.eq(state.values.iter().map(|(name, value)| (name.as_str(), value.as_str())))
            && role_ids(&self.values) == state.role_ids
            && self.is_standby() == state.is_standby
    }

    /// Adopts the parameters that the session had on another node. Fails with 42704 for one that this version lacks.
    pub fn adopt(&mut self, state: &SettingsState, is_superuser: bool) -> Result<(), SqlError> {
        let at_login = std::mem::take(&mut self.begun);
        let known = |(name, value): (&String, &String)| Ok((parameter(name).ok_or_else(|| unknown(name))?.name, value.clone()));
        self.values = Arc::new(state.values.iter().map(known).collect::<Result<_, SqlError>>()?);
        self.begun = Arc::new(state.begun.iter().map(known).collect::<Result<_, SqlError>>()?);
        for (values, ids) in [(&mut self.values, state.role_ids), (&mut self.begun, state.begun_role_ids)] {
            for (name, id) in IDENTITY.into_iter().zip(ids) {
                if let Some((value, id)) = Arc::make_mut(values).get_mut(name).zip(id) {
                    add_id(value, id);
                }
            }
        }
        (self.custom, self.notices, self.in_force) = (state.custom.clone(), vec![], OnceLock::new());
        if state.is_checked { Ok(()) } else { self.check_adopted(&at_login, is_superuser) }
    }

    /// Restores all parameters to `before` for a rollback, and queues a ParameterStatus message for each reported value that changes.
    pub fn restore(&mut self, before: Settings) {
        for parameter in PARAMETERS.iter().filter(|parameter| parameter.reported) {
            if self.values.get(parameter.name) != before.values.get(parameter.name) {
                self.note(parameter);
            }
        }
        let (changed, notices) = (std::mem::take(&mut self.changed), std::mem::take(&mut self.notices));
        *self = Settings { changed, notices, ..before };
    }

    /// Sets a parameter. An unknown name with a dot, outside `quire.`, creates a custom parameter. Fails with 42704 for any other unknown
    /// name, 22023 for a bad value, and 55P02 if no session may change the parameter.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), SqlError> {
        let Some(parameter) = parameter(name) else {
            let name = custom_name(name)?;
            if is_of_extension(&name) {
                self.warn_once(sqlstate::WARNING, format!("parameter \"{name}\" has no effect in Quire"));
            }
            self.local.remove(&name);
            self.custom.insert(name, value.to_string());
            return Ok(());
        };
        parameter.check_changeable()?;
        self.check_unrestricted(parameter)?;
        self.assign(parameter, value)
    }

    fn assign(&mut self, parameter: &'static Parameter, value: &str) -> Result<(), SqlError> {
        let mut value = parameter.check(value)?;
        if matches!(parameter.kind, Kind::DateStyle) {
            // The part of the style that the value does not name stays as it is.
            value = self.style().with_dates(&value).ok_or_else(|| parameter.invalid(&value))?.shown_dates();
        }
        if matches!(parameter.kind, Kind::Point) {
            let now = clock::wall().as_micros() as i64;
            let time_context = TimeContext::new(self.in_force().planning.time_zone.to_string(), now).styled(self.style());
            value = as_of::normalized(&value, &time_context).ok_or_else(|| parameter.invalid(&value))?;
        }
        if parameter.name == "transaction_read_only" && value == "off" {
            self.check_read_write()?;
        }
        if parameter.name.starts_with("transaction_") && parameter.name != "transaction_timeout" {
            // The mode belongs to the transaction. Outside a block that ends at once.
            return self.modes.as_mut().map_or(Ok(()), |modes| modes.set_by_function(parameter.name, &value));
        }
        if parameter.support == Support::Ignored && value != parameter.default {
            self.tell_idle(parameter);
        }
        self.local.remove(parameter.name);
        let is_default = parameter.name.starts_with("tcp_") && value == "0";
        self.put(parameter, (!is_default).then_some(value));
        Ok(())
    }

    fn tell_idle(&mut self, parameter: &Parameter) {
        let message = format!("parameter \"{}\" makes no difference in Quire", parameter.shown_name());
        self.queue_notice(Notice { severity: "NOTICE", code: sqlstate::SUCCESSFUL_COMPLETION, message, detail: None, hint: None });
    }

    fn warn_once(&mut self, code: &'static str, message: String) {
        self.queue_notice(Notice { severity: "WARNING", code, message, detail: None, hint: None });
    }

    /// Queues a notice for the client, unless it is already queued: a statement may run again.
    pub fn queue_notice(&mut self, notice: Notice) {
        if self.is_sent_to_client(notice.severity) && self.notices.iter().all(|told| told.message != notice.message) {
            self.notices.push(notice);
        }
    }

    /// Denies a role the change of a parameter with 42501. For an extension's parameter it only warns, as PostgreSQL does before the
    /// extension is loaded, and the caller leaves the parameter unchanged.
    pub fn deny(&mut self, parameter: &Parameter) -> Result<(), SqlError> {
        let message = format!("permission denied to set parameter \"{}\"", parameter.name);
        if !is_of_extension(parameter.name) {
            return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message));
        }
        self.warn_once(sqlstate::INSUFFICIENT_PRIVILEGE, message);
        Ok(())
    }

    /// Queues a warning for the client, unless `client_min_messages` suppresses it.
    pub fn warn(&mut self, message: String) {
        if self.is_sent_to_client("WARNING") {
            self.notices.push(Notice { severity: "WARNING", code: sqlstate::WARNING, message, detail: None, hint: None });
        }
    }

    /// Returns the value that RESET would give a parameter.
    pub fn reset_value(&self, parameter: &Parameter) -> String {
        let begun = self.begun.get(parameter.name).map(|value| without_id(parameter.name, value).to_string());
        begun.or_else(|| self.fixed(parameter.name)).unwrap_or_else(|| parameter.default.to_string())
    }

    /// Implements RESET: restores one parameter, or all for `None`, to the value that the session started with.
    pub fn reset(&mut self, name: Option<&str>) -> Result<(), SqlError> {
        let Some(name) = name else {
            // RESET ALL leaves the session's user and role unchanged.
            let set = self.values.keys().chain(self.begun.keys()).filter(|name| !IDENTITY.contains(name));
            let set: Vec<&'static str> =
                set.copied().filter(|name| parameter(name).is_some_and(|p| p.check_changeable().is_ok())).collect();
            for name in set {
                self.reset(Some(name))?;
            }
            self.custom.values_mut().for_each(String::clear);
            return Ok(());
        };
        match parameter(name) {
            Some(parameter) => {
                parameter.check_changeable()?;
                self.check_unrestricted(parameter)?;
                self.local.remove(parameter.name);
                let value = self.begun.get(parameter.name).cloned();
                self.put(parameter, value);
                Ok(())
            }
            None => match self.custom.get_mut(&name.to_lowercase()) {
                Some(value) => {
                    value.clear();
                    Ok(())
                }
                None => Err(unknown(name)),
            },
        }
    }

    /// Sets a run-time parameter's value, or resets it to its default for `None`.
    fn put(&mut self, parameter: &'static Parameter, value: Option<String>) {
        if self.values.get(parameter.name) == value.as_ref() {
            return;
        }
        match value {
            Some(value) => drop(Arc::make_mut(&mut self.values).insert(parameter.name, value)),
            None => drop(Arc::make_mut(&mut self.values).remove(parameter.name)),
        }
        if parameter.name == SEARCH_PATH {
            self.path_author = None;
        }
        self.in_force = OnceLock::new();
        self.note(parameter);
    }

    fn note(&mut self, parameter: &'static Parameter) {
        if parameter.reported && !self.changed.contains(&parameter.name) {
            self.changed.push(parameter.name);
        }
    }

    /// Returns the names and values for the ParameterStatus messages of a new session.
    pub fn reported(&self) -> Vec<(String, String)> {
        let reported = PARAMETERS.iter().filter(|p| p.reported);
        reported.filter_map(|p| Some((p.shown_name().to_string(), self.get(p.name).ok()?))).collect()
    }

    /// Takes the names and values of the reported parameters that have changed, for ParameterStatus messages.
    pub fn take_changes(&mut self) -> Vec<(String, String)> {
        let changed = std::mem::take(&mut self.changed);
        changed.into_iter().filter_map(|name| Some((display_name(name), self.get(name).ok()?))).collect()
    }

    pub fn take_notices(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.notices)
    }

    /// Returns the custom parameters that users have defined, with their values.
    pub fn custom(&self) -> &BTreeMap<String, String> {
        &self.custom
    }

    /// Returns the name and value of every parameter, for SHOW ALL.
    pub fn all(&self) -> Vec<(String, String)> {
        all().iter().filter_map(|p| Some((p.shown_name().to_string(), self.shown(p.name).ok()?))).collect()
    }

    /// Parses the search path into schema names, with `"$user"` replaced by the current role's name.
    fn schemas(&self) -> Vec<String> {
        let mut path = names_in(&self.get("search_path").unwrap_or_default()).unwrap_or_default();
        let user = self.path_author.as_ref().and_then(|author| author.user.clone()).unwrap_or_else(|| self.current_role().name);
        path.iter_mut().filter(|name| *name == "$user").for_each(|name| name.clone_from(&user));
        path.retain(|name| !name.is_empty());
        if self.is_temp_last && !path.iter().any(|name| name == TEMP_ALIAS) {
            path.push(TEMP_ALIAS.to_string());
        }
        path
    }

    /// Returns the optimizer's options: every rule is on unless its parameter switches it off.
    fn optimizer_options(&self) -> OptimizerOptions {
        let on = |name: &str| self.values.get(name).is_none_or(|value| value == "on");
        let mut options = OptimizerOptions::default();
        options.join_reordering = on("quire.join_reordering");
        options.filtered_builds = on("quire.filtered_builds");
        options.semi_join_pushdown = on("quire.semi_join_pushdown");
        options.magic_sets = on("quire.magic_sets");
        options.shared_subplans = on("quire.shared_subplans");
        options.merged_aggregates = on("quire.merged_aggregates");
        options.narrow_decimals = on("quire.narrow_decimals");
        options.tabulated_conditions = on("quire.tabulated_conditions");
        options.join_keys = on("quire.join_keys");
        options.ordered_grouping = on("quire.ordered_grouping");
        options.direct_grouping = on("quire.direct_grouping");
        options.eager_aggregation = on("quire.eager_aggregation");
        options.hash_grouping = on("quire.hash_grouping");
        options.direct_windows = on("quire.direct_windows");
        options.direct_joins = on("quire.direct_joins");
        options.join_reduction = on("quire.join_reduction");
        options.late_columns = on("quire.late_columns");
        options.searching_joins = on("quire.searching_joins");
        options
    }

    /// Returns `quire.target_partitions`, or `None` for 0, which leaves the choice to the node.
    fn target_partitions(&self) -> Option<usize> {
        let partitions: usize = self.get("quire.target_partitions").ok()?.parse().ok()?;
        (partitions > 0).then_some(partitions)
    }

    /// Returns the value of a timeout parameter, or `None` if it is 0.
    pub fn duration(&self, name: &str) -> Option<Duration> {
        let milliseconds: u64 = self.get(name).ok()?.parse().ok()?;
        (milliseconds > 0).then(|| Duration::from_millis(milliseconds))
    }
}

/// Returns a parameter's value without the role id that is appended internally, as clients and other versions expect it.
fn without_id<'a>(name: &str, value: &'a str) -> &'a str {
    if IDENTITY.contains(&name) { split_value(value).0 } else { value }
}

fn role_ids(values: &BTreeMap<&str, String>) -> RoleIds {
    IDENTITY.map(|name| split_value(values.get(name)?).1)
}

pub(crate) fn isolation_of(name: &str) -> Isolation {
    match name {
        "repeatable read" => Isolation::RepeatableRead,
        "serializable" => Isolation::Serializable,
        _ => Isolation::ReadCommitted,
    }
}

/// Returns a parameter's name in the capitalization that clients expect. Unknown names are returned unchanged.
pub fn display_name(name: &str) -> String {
    parameter(name).map_or_else(|| name.to_string(), |p| p.shown_name().to_string())
}

/// Validates and lowercases the name of a custom parameter: identifiers separated by dots, of which the first is not `quire`.
fn custom_name(name: &str) -> Result<String, SqlError> {
    let lower = name.to_lowercase();
    if !lower.contains('.') || lower.starts_with("quire.") {
        return Err(unknown(name));
    }
    let is_identifier = |part: &str| {
        let starts = part.chars().next().is_some_and(|c| c.is_alphabetic() || c == '_');
        starts && part.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '$'))
    };
    if lower.split('.').all(is_identifier) {
        return Ok(lower);
    }
    Err(SqlError::new(sqlstate::INVALID_NAME, format!("invalid configuration parameter name \"{name}\""))
        .with_detail("Custom parameter names must be two or more simple identifiers separated by dots."))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::Settings;

    #[test]
    fn what_cannot_be_set_says_why() {
        let mut settings = Settings::new("quire", &[]).unwrap();
        assert_eq!(settings.set("no_such_thing", "1").unwrap_err().code, "42704");
        assert_eq!(settings.set("statement_timeout", "soon").unwrap_err().code, "22023");
        assert_eq!(settings.set("server_version", "1").unwrap_err().code, "55P02");
        assert_eq!(settings.set("my.own thing", "1").unwrap_err().code, "42602");
        settings.set("my.own", "x").unwrap();
        assert_eq!(settings.get("my.own").unwrap(), "x");
    }

    #[test]
    fn what_makes_no_difference_is_told_once_and_only_when_it_is_not_as_it_is() {
        let mut settings = Settings::new("quire", &[]).unwrap();
        settings.set("work_mem", "4MB").unwrap();
        assert!(settings.take_notices().is_empty());
        settings.set("work_mem", "64MB").unwrap();
        settings.set("work_mem", "1GB").unwrap();
        assert_eq!(settings.take_notices().len(), 1);
        settings.set("client_min_messages", "warning").unwrap();
        settings.set("work_mem", "64MB").unwrap();
        assert!(settings.take_notices().is_empty());
    }

    #[test]
    fn startup_options_are_settings_and_reset_goes_back_to_them() {
        let options = [("options".to_string(), "-c statement_timeout=5s --search-path=a,\\ b -cmy.own=1".to_string())];
        let mut settings = Settings::new("quire", &options).unwrap();
        assert_eq!(settings.get("statement_timeout").unwrap(), "5000");
        assert_eq!(settings.search_path()[..], ["a", "b"]);
        settings.set("statement_timeout", "0").unwrap();
        settings.reset(None).unwrap();
        assert_eq!(settings.shown("statement_timeout").unwrap(), "5s");
    }

    #[test]
    fn what_is_in_force_follows_every_way_to_change_a_parameter() {
        let mut settings = Settings::new("quire", &[]).unwrap();
        let zone = |settings: &Settings| settings.in_force().planning.time_zone.to_string();
        assert_eq!(zone(&settings), "UTC");
        let before = settings.clone();
        settings.set("timezone", "Europe/Berlin").unwrap();
        assert_eq!(zone(&settings), "Europe/Berlin");
        settings.set_local("timezone", "Asia/Tokyo").unwrap();
        assert_eq!(zone(&settings), "Asia/Tokyo");
        settings.end_local();
        assert_eq!(zone(&settings), "Europe/Berlin");
        settings.reset_local("timezone").unwrap();
        assert_eq!(zone(&settings), "UTC");
        settings.end_local();
        assert_eq!(zone(&settings), "Europe/Berlin");
        settings.restore(before);
        assert_eq!(zone(&settings), "UTC");
        settings.set("timezone", "Europe/Berlin").unwrap();
        settings.reset(None).unwrap();
        assert_eq!(zone(&settings), "UTC");
    }
}
