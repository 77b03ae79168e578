//! Run-time parameters: which there are, what values they take, and how values are shown.
//!
//! What is accepted has its effect. A parameter of PostgreSQL that says how its planner, its memory or its log is to be, and means nothing here, is
//! accepted for the sake of scripts and tools, and whoever gives it a value of his own is told that it makes no difference.

use quire_functions::encodings::Encoding;
use quire_functions::functions::SERVER_VERSION;

use crate::SqlError;

/// A parameter that exists.
pub struct Parameter {
    /// In small letters.
    pub(crate) name: &'static str,
    pub(crate) default: &'static str,
    /// Told to the client when it changes (ParameterStatus).
    pub(crate) reported: bool,
    pub(crate) kind: Kind,
    /// Whether a value makes a difference. There are some that have none and count as if they had: they are about what does not exist here, and
    /// nobody needs a notice of it.
    pub has_effect: bool,
    /// What it does, in a sentence; for one without effect, what it does in PostgreSQL, as the end of a sentence.
    pub about: &'static str,
}

/// What values a parameter takes.
pub(crate) enum Kind {
    /// Of printable characters, and not long: it comes back in logs and views.
    Name,
    /// The name of a role, which is looked up by each statement.
    Role,
    /// on, off and their spellings.
    Bool,
    /// A whole number between two, in a unit.
    Int(i64, i64, Unit),
    /// A number between two.
    Real(f64, f64),
    /// One of these.
    OneOf(&'static [&'static str]),
    /// A form of dates, an order of their parts, or both.
    DateStyle,
    /// What text the client sends and gets.
    Encoding,
    TimeZone,
    /// An earlier point of the database.
    Point,
    /// Names of schemas.
    Schemas,
    /// Off; this says why not, where it is to be on.
    Off(&'static str),
    /// Cannot be set.
    ReadOnly,
}

/// What a number counts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unit {
    None,
    Kilobytes,
    /// Of eight kilobytes.
    Pages,
    Milliseconds,
    Seconds,
    /// Of milliseconds or seconds, and shown as a bare number.
    Bare(&'static Unit),
}

const ISOLATION_LEVELS: &[&str] = &["serializable", "repeatable read", "read committed", "read uncommitted"];
const MESSAGE_LEVELS: &[&str] = &["debug5", "debug4", "debug3", "debug2", "debug1", "log", "notice", "warning", "error"];
const INT_MAX: i64 = i32::MAX as i64;
const TIMEOUT: Kind = Kind::Int(0, INT_MAX, Unit::Milliseconds);
const COUNT: Kind = Kind::Int(0, INT_MAX, Unit::None);
const COST: Kind = Kind::Real(0.0, f64::MAX);

/// By name.
const PARAMETERS: &[Parameter] = &[
    reported("application_name", "", Kind::Name, "Name of the client program, shown in pg_stat_activity."),
    p("bytea_output", "hex", Kind::OneOf(&["escape", "hex"]), "How bytea values are written as text."),
    p("check_function_bodies", "on", Kind::Bool, "Check the bodies of functions when they are created."),
    reported("client_encoding", "UTF8", Kind::Encoding, "Encoding between client and server; SQL_ASCII passes bytes as they are."),
    p("client_min_messages", "notice", Kind::OneOf(MESSAGE_LEVELS), "Least severe messages sent to the client."),
    inert("constraint_exclusion", "partition", Kind::OneOf(&["partition", "on", "off"]), "skips tables by CHECK constraints"),
    inert("cpu_index_tuple_cost", "0.005", COST, "is the cost of an index entry"),
    inert("cpu_operator_cost", "0.0025", COST, "is the cost of an operator"),
    inert("cpu_tuple_cost", "0.01", COST, "is the cost of a row"),
    inert("cursor_tuple_fraction", "0.1", Kind::Real(0.0, 1.0), "estimates cursors"),
    reported("datestyle", "ISO, MDY", Kind::DateStyle, "How dates are written, and in what order their numbers are read."),
    inert("default_statistics_target", "100", Kind::Int(1, 10_000, Unit::None), "sets statistics' detail"),
    p("default_table_access_method", "heap", Kind::OneOf(&["heap"]), "Has no effect."),
    p("default_tablespace", "", Kind::OneOf(&["", "pg_default"]), "Has no effect."),
    p(
        "default_text_search_config",
        "pg_catalog.english",
        Kind::OneOf(&["pg_catalog.english", "english"]),
        "Always English: name another configuration in the call.",
    ),
    inert("default_toast_compression", "pglz", Kind::OneOf(&["pglz", "lz4"]), "compresses long values"),
    p(
        "deadlock_timeout",
        "1000",
        Kind::Int(1, INT_MAX, Unit::Milliseconds),
        "How long a statement waits for a lock before it looks for a deadlock.",
    ),
    p("default_transaction_deferrable", "off", Kind::Bool, "Whether new transactions are deferrable, which makes no difference here."),
    p("default_transaction_isolation", "read committed", Kind::OneOf(ISOLATION_LEVELS), "Isolation level of new transactions."),
    reported("default_transaction_read_only", "off", Kind::Bool, "Whether new transactions are read-only."),
    p(
        "default_with_oids",
        "off",
        Kind::Off("tables declared WITH OIDS are not supported"),
        "Always off; dumps of PostgreSQL 11 and before set it.",
    ),
    inert("effective_cache_size", "524288", Kind::Int(1, INT_MAX, Unit::Pages), "estimates file caches"),
    inert("effective_io_concurrency", "1", Kind::Int(0, 1000, Unit::None), "limits parallel reads"),
    inert("enable_async_append", "on", Kind::Bool, "reads remote tables in parallel"),
    inert("enable_bitmapscan", "on", Kind::Bool, "allows bitmap scans"),
    inert("enable_gathermerge", "on", Kind::Bool, "merges workers' sorted rows"),
    inert("enable_hashagg", "on", Kind::Bool, "allows grouping by hash"),
    inert("enable_hashjoin", "on", Kind::Bool, "allows hash joins"),
    inert("enable_incremental_sort", "on", Kind::Bool, "allows incremental sorts"),
    inert("enable_indexonlyscan", "on", Kind::Bool, "allows index-only scans"),
    inert("enable_indexscan", "on", Kind::Bool, "allows index scans"),
    inert("enable_material", "on", Kind::Bool, "keeps intermediate results"),
    inert("enable_memoize", "on", Kind::Bool, "caches nested loops"),
    inert("enable_mergejoin", "on", Kind::Bool, "allows merge joins"),
    inert("enable_nestloop", "on", Kind::Bool, "allows nested loops"),
    inert("enable_parallel_append", "on", Kind::Bool, "reads tables in parallel"),
    inert("enable_parallel_hash", "on", Kind::Bool, "builds hash tables in parallel"),
    inert("enable_partition_pruning", "on", Kind::Bool, "skips partitions"),
    inert("enable_partitionwise_aggregate", "off", Kind::Bool, "groups by partition"),
    inert("enable_partitionwise_join", "off", Kind::Bool, "joins by partition"),
    inert("enable_seqscan", "on", Kind::Bool, "allows scans of whole tables"),
    inert("enable_sort", "on", Kind::Bool, "allows sorts"),
    inert("enable_tidscan", "on", Kind::Bool, "allows TID scans"),
    p("escape_string_warning", "on", Kind::Bool, "Has no effect."),
    p(
        "extra_float_digits",
        "1",
        Kind::Int(-15, 3, Unit::None),
        "Digits of floating-point numbers: above 0 all that matter, else 15 (real: 6) plus this number.",
    ),
    inert("from_collapse_limit", "8", Kind::Int(1, INT_MAX, Unit::None), "limits the merging of subqueries"),
    inert("geqo", "on", Kind::Bool, "allows genetic join ordering"),
    inert("geqo_threshold", "12", Kind::Int(2, INT_MAX, Unit::None), "starts genetic join ordering"),
    inert("hash_mem_multiplier", "2", Kind::Real(1.0, 1000.0), "multiplies work_mem for hash tables"),
    p("idle_in_transaction_session_timeout", "0", TIMEOUT, "Idle time in a transaction after which the session ends; 0 is no limit."),
    p("idle_session_timeout", "0", TIMEOUT, "Idle time outside a transaction after which the session ends; 0 is no limit."),
    reported("in_hot_standby", "off", Kind::ReadOnly, "Always off: every compute node reads and writes."),
    reported("integer_datetimes", "on", Kind::ReadOnly, "Always on: times are whole numbers of microseconds."),
    reported(
        "intervalstyle",
        "postgres",
        Kind::OneOf(&["postgres", "postgres_verbose", "sql_standard", "iso_8601"]),
        "How intervals are written.",
    ),
    reported("is_superuser", "on", Kind::ReadOnly, "Whether the session's user is a superuser."),
    inert("jit", "off", Kind::Bool, "compiles queries"),
    inert("jit_above_cost", "100000", Kind::Real(-1.0, f64::MAX), "compiles costly queries"),
    inert("join_collapse_limit", "8", Kind::Int(1, INT_MAX, Unit::None), "limits the reordering of joins"),
    p("lc_messages", "C", Kind::OneOf(&["C", "POSIX", "en_US.UTF-8"]), "Messages are in English."),
    p("lc_monetary", "C", Kind::OneOf(&["C", "POSIX"]), "How amounts of money are written."),
    p("lc_numeric", "C", Kind::OneOf(&["C", "POSIX"]), "How to_char writes numbers."),
    p("lc_time", "C", Kind::OneOf(&["C", "POSIX"]), "In which language to_char writes months and days."),
    p("lock_timeout", "0", TIMEOUT, "Longest wait for one lock, then 55P03; 0 waits without limit."),
    inert("log_min_duration_statement", "-1", Kind::Int(-1, INT_MAX, Unit::Milliseconds), "logs slow statements"),
    inert("log_statement", "none", Kind::OneOf(&["none", "ddl", "mod", "all"]), "logs statements"),
    inert("maintenance_work_mem", "65536", Kind::Int(1024, INT_MAX, Unit::Kilobytes), "is the memory for VACUUM"),
    p("max_identifier_length", "63", Kind::ReadOnly, "Longest name in bytes."),
    p("max_index_keys", "32", Kind::ReadOnly, "Columns of a key that tools ask for at most."),
    inert("max_parallel_maintenance_workers", "2", Kind::Int(0, 1024, Unit::None), "limits VACUUM's workers"),
    inert("max_parallel_workers", "8", Kind::Int(0, 1024, Unit::None), "limits workers"),
    inert("max_parallel_workers_per_gather", "2", Kind::Int(0, 1024, Unit::None), "limits a query's workers"),
    p("max_prepared_transactions", "0", Kind::ReadOnly, "Always 0: PREPARE TRANSACTION is not supported."),
    inert("max_stack_depth", "2048", Kind::Int(100, INT_MAX, Unit::Kilobytes), "limits the nesting of expressions"),
    inert("min_parallel_index_scan_size", "64", Kind::Int(0, 715_827_882, Unit::Pages), "starts parallel index scans"),
    inert("min_parallel_table_scan_size", "1024", Kind::Int(0, 715_827_882, Unit::Pages), "starts parallel table scans"),
    inert("parallel_leader_participation", "on", Kind::Bool, "lets the leader work too"),
    inert("parallel_setup_cost", "1000", COST, "is the cost of starting workers"),
    inert("parallel_tuple_cost", "0.1", COST, "is the cost of a worker's row"),
    p("password_encryption", "scram-sha-256", Kind::OneOf(&["scram-sha-256"]), "How passwords are kept."),
    p(
        "plan_cache_mode",
        "auto",
        Kind::OneOf(&["auto", "force_generic_plan", "force_custom_plan"]),
        "Whether plans are reused; force_custom_plan plans each statement anew.",
    ),
    p("quire.as_of", "", Kind::Point, "Transactions read the database as it was then, and change nothing; empty is now."),
    p("quire.batch_rows", "8192", Kind::Int(1, 8192, Unit::None), "Rows that an operator takes at once."),
    p(
        "quire.direct_grouping",
        "on",
        Kind::Bool,
        "Groups that come one after the other, and few groups of short strings, need no hash table.",
    ),
    p("quire.explain_operators", "off", Kind::Bool, "EXPLAIN shows every operator of the engine, in the place of PostgreSQL's nodes."),
    p("quire.hash_joins", "on", Kind::Bool, "Joins keep one side in memory where it fits; off has them sort both at once."),
    p("quire.join_keys", "on", Kind::Bool, "Scans know which keys the other side of a join has."),
    p("quire.join_reordering", "on", Kind::Bool, "Joins run in the order of least estimated cost."),
    p("quire.magic_sets", "on", Kind::Bool, "Grouped subqueries compute only the keys that the outer query asks for."),
    p("quire.narrow_decimals", "on", Kind::Bool, "Numerics are calculated in 64 bits where they fit."),
    p("quire.ordered_grouping", "on", Kind::Bool, "Rows are grouped as they come if the table is stored in the key's order."),
    p("quire.semi_join_pushdown", "on", Kind::Bool, "IN and EXISTS filter a relation before it is joined."),
    p("quire.shared_subplans", "on", Kind::Bool, "A part that occurs twice in a query is computed once."),
    p("quire.tabulated_conditions", "on", Kind::Bool, "Scans remember the answers of joins' conditions."),
    p("quire.target_partitions", "0", Kind::Int(0, 1024, Unit::None), "Partitions of a query; 0 is the number of processors."),
    inert("quote_all_identifiers", "off", Kind::Bool, "puts all names of definitions in quotes"),
    inert("random_page_cost", "4", COST, "is the cost of a random page"),
    p("role", "none", Kind::Role, "Role whose rights the session has instead of its user's."),
    p("row_security", "on", Kind::Bool, "Off: a statement fails that would not see all rows because of a policy."),
    p(
        "search_path",
        "\"$user\", public",
        Kind::Schemas,
        "Schemas searched for names without one; new objects go into the first that exists.",
    ),
    inert("seq_page_cost", "1", COST, "is the cost of a sequential page"),
    reported("server_encoding", "UTF8", Kind::ReadOnly, "Encoding of stored text."),
    reported("server_version", SERVER_VERSION, Kind::ReadOnly, "PostgreSQL version that Quire reports."),
    p("server_version_num", "150000", Kind::ReadOnly, "The same as one number."),
    reported("session_authorization", "quire", Kind::Role, "The session's user; a superuser may become another."),
    p(
        "session_replication_role",
        "origin",
        Kind::OneOf(&["local", "origin", "replica"]),
        "Which triggers fire; `replica`, for superusers, leaves foreign keys unchecked, too.",
    ),
    reported("standard_conforming_strings", "on", Kind::OneOf(&["on"]), "Always on: a backslash in an ordinary string stands for itself."),
    p("statement_timeout", "0", TIMEOUT, "Time after which a statement is cancelled; 0 is no limit."),
    p("synchronize_seqscans", "on", Kind::Bool, "Has no effect."),
    inert(
        "synchronous_commit",
        "on",
        Kind::OneOf(&["local", "remote_write", "remote_apply", "on", "off"]),
        "sets what a commit waits for (here: always a majority of storage nodes)",
    ),
    p(
        "tcp_keepalives_count",
        "0",
        Kind::Int(0, 127, Unit::None),
        "Unanswered keepalive messages that close the connection; 0 is the system's default.",
    ),
    p(
        "tcp_keepalives_idle",
        "0",
        Kind::Int(0, 32_767, Unit::Bare(&Unit::Seconds)),
        "Silence before a keepalive message; 0 is the system's default.",
    ),
    p(
        "tcp_keepalives_interval",
        "0",
        Kind::Int(0, 32_767, Unit::Bare(&Unit::Seconds)),
        "Time between unanswered keepalive messages; 0 is the system's default.",
    ),
    p(
        "tcp_user_timeout",
        "0",
        Kind::Int(0, INT_MAX, Unit::Bare(&Unit::Milliseconds)),
        "Time without acknowledgement that closes the connection; 0 is the system's default.",
    ),
    inert("temp_buffers", "1024", Kind::Int(100, INT_MAX / 2, Unit::Pages), "is the memory for temporary tables"),
    reported("timezone", "UTC", Kind::TimeZone, "Time zone in which times are read and written."),
    p("transaction_deferrable", "off", Kind::Bool, "Whether the current transaction is deferrable, which makes no difference here."),
    p("transaction_isolation", "read committed", Kind::OneOf(ISOLATION_LEVELS), "Isolation level of the current transaction."),
    p("transaction_read_only", "off", Kind::Bool, "Whether the current transaction is read-only."),
    p("transaction_timeout", "0", Kind::OneOf(&["0"]), "Always 0, no limit; dumps of PostgreSQL 17 set it."),
    inert("vacuum_cost_delay", "0", Kind::Real(0.0, 100.0), "slows VACUUM down"),
    inert("vacuum_freeze_min_age", "50000000", COUNT, "freezes old rows"),
    inert(
        "work_mem",
        "4096",
        Kind::Int(64, INT_MAX, Unit::Kilobytes),
        "is the memory of a sort before it spills (here: --memory-limit, for all queries)",
    ),
    p("xmloption", "content", Kind::OneOf(&["content", "document"]), "Has no effect."),
];

const fn p(name: &'static str, default: &'static str, kind: Kind, about: &'static str) -> Parameter {
    Parameter { name, default, reported: false, kind, has_effect: true, about }
}

const fn reported(name: &'static str, default: &'static str, kind: Kind, about: &'static str) -> Parameter {
    Parameter { reported: true, ..p(name, default, kind, about) }
}

/// One that makes no difference.
const fn inert(name: &'static str, default: &'static str, kind: Kind, about: &'static str) -> Parameter {
    Parameter { has_effect: false, ..p(name, default, kind, about) }
}

pub(crate) fn all() -> &'static [Parameter] {
    PARAMETERS
}

/// By its name, in letters of any size.
pub(crate) fn parameter(name: &str) -> Option<&'static Parameter> {
    let name = name.to_lowercase();
    let name = if name == "time zone" { "timezone" } else { &name };
    PARAMETERS.iter().find(|p| p.name == name)
}

/// 42704.
pub(crate) fn unknown(name: &str) -> SqlError {
    SqlError::new("42704", format!("unrecognized configuration parameter \"{name}\""))
}

impl Parameter {
    /// As the client wants it spelled.
    pub fn shown_name(&self) -> &'static str {
        match self.name {
            "datestyle" => "DateStyle",
            "timezone" => "TimeZone",
            "intervalstyle" => "IntervalStyle",
            other => other,
        }
    }

    /// 22023.
    pub(crate) fn invalid(&self, value: &str) -> SqlError {
        SqlError::new("22023", format!("invalid value for parameter \"{}\": \"{value}\"", self.shown_name()))
    }

    /// Whether it is a list, which SET takes with commas.
    pub(crate) fn is_list(&self) -> bool {
        matches!(self.kind, Kind::Schemas | Kind::DateStyle)
    }

    /// A value as it is kept: numbers in the parameter's unit, words as they are spelled here. 22023 for one that it does not take. Those that
    /// depend on the session (`datestyle`) are read there.
    pub(crate) fn check(&self, value: &str) -> Result<String, SqlError> {
        match &self.kind {
            Kind::DateStyle | Kind::Point => Ok(value.trim().to_string()),
            Kind::Name => Ok(printable(value)),
            Kind::Role => Ok(value.to_string()),
            Kind::ReadOnly => Err(SqlError::new("55P02", format!("parameter \"{}\" cannot be changed", self.name))),
            Kind::Bool => self.switch(value).map(str::to_string),
            Kind::Off(why) => match self.switch(value)? {
                "off" => Ok("off".into()),
                _ => Err(SqlError::new("0A000", *why)),
            },
            Kind::Int(min, max, unit) => self.whole(value, *min, *max, *unit).map(|number| number.to_string()),
            Kind::Real(min, max) => {
                let number: f64 = value.trim().parse().map_err(|_| self.invalid(value))?;
                self.within(number, *min, *max, "")?;
                Ok(number.to_string())
            }
            Kind::OneOf(allowed) => {
                let lower = value.trim().to_lowercase();
                let lower = if lower == "debug" && allowed.contains(&"debug2") { "debug2".to_string() } else { lower };
                if let Some(word) = allowed.iter().copied().find(|word| word.eq_ignore_ascii_case(&lower)) {
                    return Ok(word.into());
                }
                // `on` and `off` among them have the spellings of a switch.
                if let Some(word) = self.switch(&lower).ok().filter(|word| allowed.contains(word)) {
                    return Ok(word.into());
                }
                Err(self.invalid(value).with_hint(format!("Available values: {}.", allowed.join(", "))))
            }
            Kind::Encoding => self.encoding(value),
            Kind::TimeZone => crate::base::time_zone::named(value.trim()).ok_or_else(|| self.invalid(value)),
            Kind::Schemas => match names_in(value) {
                Some(_) => Ok(value.to_string()),
                None => Err(self.invalid(value).with_detail("List syntax is invalid.")),
            },
        }
    }

    /// `on` or `off`, for any of their spellings.
    fn switch(&self, value: &str) -> Result<&'static str, SqlError> {
        match truth(value.trim()) {
            Some(true) => Ok("on"),
            Some(false) => Ok("off"),
            None => Err(SqlError::new("22023", format!("parameter \"{}\" requires a Boolean value", self.name))),
        }
    }

    fn within<T: PartialOrd + std::fmt::Display>(&self, number: T, min: T, max: T, unit: &str) -> Result<(), SqlError> {
        if number >= min && number <= max {
            return Ok(());
        }
        let number = if unit.is_empty() { number.to_string() } else { format!("{number} {unit}") };
        Err(SqlError::new("22023", format!("{number} is outside the valid range for parameter \"{}\" ({min} .. {max})", self.name)))
    }

    fn whole(&self, value: &str, min: i64, max: i64, unit: Unit) -> Result<i64, SqlError> {
        let text = value.trim();
        let digits = text.find(|c: char| !(c.is_ascii_digit() || matches!(c, '.' | '-' | '+'))).unwrap_or(text.len());
        let (number, suffix) = (text[..digits].parse::<f64>(), text[digits..].trim());
        let size = if suffix.is_empty() { Some(1.0) } else { unit.sizes().iter().find(|(name, _)| *name == suffix).map(|(_, size)| *size) };
        let (Ok(number), Some(size)) = (number, size) else {
            let error = self.invalid(value);
            return Err(match unit.valid() {
                Some(valid) if number_is_fine(&text[..digits]) => error.with_hint(format!("Valid units for this parameter are {valid}.")),
                _ => error,
            });
        };
        let number = (number * size).round_ties_even();
        if number.abs() > 1e15 {
            return Err(self.invalid(value).with_hint("Value exceeds integer range."));
        }
        self.within(number as i64, min, max, unit.name()).map(|()| number as i64)
    }

    fn encoding(&self, value: &str) -> Result<String, SqlError> {
        let encoding = Encoding::named(value).ok_or_else(|| self.invalid(value))?;
        encoding.decoder()?;
        Ok(encoding.name().to_string())
    }

    /// A value that was checked, as SHOW prints it: numbers in their largest whole unit.
    pub(crate) fn shown(&self, value: String) -> String {
        let Kind::Int(.., unit) = &self.kind else { return value };
        let Ok(number @ 1..) = value.parse::<i64>() else { return value };
        if matches!(unit, Unit::Bare(_)) {
            return value;
        }
        let whole = |(_, size): &&(&str, f64)| *size >= 1.0 && number as f64 % size == 0.0;
        match unit.sizes().iter().find(whole) {
            Some((name, size)) => format!("{}{name}", number / *size as i64),
            // Pages of eight kilobytes may be no whole number of a larger unit.
            None if *unit == Unit::Pages => format!("{}kB", number * 8),
            None => value,
        }
    }

    pub(crate) fn is_read_only(&self) -> bool {
        matches!(self.kind, Kind::ReadOnly)
    }

    /// What it does, as `pg_settings` says it.
    pub(crate) fn description(&self) -> String {
        if self.has_effect { self.about.to_string() } else { format!("Has no effect; in PostgreSQL it {}.", self.about) }
    }

    /// As SHOW prints it.
    pub fn shown_default(&self) -> String {
        self.shown(self.default.to_string())
    }

    /// What values it takes, for people.
    pub fn values(&self) -> String {
        match &self.kind {
            Kind::Name => "text of up to 63 bytes".into(),
            Kind::Role => "name of a role".into(),
            Kind::Bool => "on, off".into(),
            Kind::Off(_) => "off".into(),
            Kind::Int(min, max, unit) => {
                let range = if *max >= INT_MAX { format!("{min} or more") } else { format!("{min} to {max}") };
                let unit = unit.name();
                if unit.is_empty() { range } else { format!("{range}, in {unit}") }
            }
            Kind::Real(min, max) if *max == f64::MAX => format!("{min} or more"),
            Kind::Real(min, max) => format!("{min} to {max}"),
            Kind::OneOf(words) => {
                let shown = |word: &&str| if word.is_empty() { "''".to_string() } else { word.to_string() };
                words.iter().map(shown).collect::<Vec<_>>().join(", ")
            }
            Kind::DateStyle => "ISO, SQL, Postgres or German; MDY, DMY or YMD; or one of each".into(),
            Kind::Encoding => "a name of PostgreSQL, such as UTF8, LATIN1 or WIN1252".into(),
            Kind::TimeZone => "a time zone's name, or hours east of UTC".into(),
            Kind::Point => "a time, or lsn and a number".into(),
            Kind::Schemas => "names of schemas with commas between them".into(),
            Kind::ReadOnly => "cannot be set".into(),
        }
    }

    /// As `pg_settings` calls it.
    pub(crate) fn vartype(&self) -> &'static str {
        match self.kind {
            Kind::Bool | Kind::Off(_) => "bool",
            Kind::Int(..) => "integer",
            Kind::Real(..) => "real",
            Kind::OneOf(_) => "enum",
            _ => "string",
        }
    }

    pub(crate) fn bounds(&self) -> Option<(String, String)> {
        match &self.kind {
            Kind::Int(min, max, _) => Some((min.to_string(), max.to_string())),
            Kind::Real(min, max) => Some((min.to_string(), max.to_string())),
            _ => None,
        }
    }

    /// What a bare number counts, as `pg_settings` names it.
    pub(crate) fn unit(&self) -> Option<&'static str> {
        match &self.kind {
            Kind::Int(.., unit) => Some(unit.name()).filter(|name| !name.is_empty()),
            _ => None,
        }
    }
}

fn number_is_fine(digits: &str) -> bool {
    digits.parse::<f64>().is_ok()
}

impl Unit {
    fn name(self) -> &'static str {
        match self {
            Unit::None => "",
            Unit::Kilobytes => "kB",
            Unit::Pages => "8kB",
            Unit::Milliseconds => "ms",
            Unit::Seconds => "s",
            Unit::Bare(unit) => unit.name(),
        }
    }

    /// Units that a value may be in, from the largest, and how many of this one they are.
    fn sizes(self) -> &'static [(&'static str, f64)] {
        match self {
            Unit::None => &[],
            Unit::Kilobytes => &[("TB", 1_073_741_824.0), ("GB", 1_048_576.0), ("MB", 1024.0), ("kB", 1.0), ("B", 1.0 / 1024.0)],
            Unit::Pages => &[("TB", 134_217_728.0), ("GB", 131_072.0), ("MB", 128.0), ("kB", 0.125), ("B", 0.125 / 1024.0)],
            Unit::Milliseconds => &[("d", 86_400_000.0), ("h", 3_600_000.0), ("min", 60_000.0), ("s", 1000.0), ("ms", 1.0), ("us", 0.001)],
            Unit::Seconds => &[("d", 86_400.0), ("h", 3600.0), ("min", 60.0), ("s", 1.0), ("ms", 0.001), ("us", 0.000_001)],
            Unit::Bare(unit) => unit.sizes(),
        }
    }

    fn valid(self) -> Option<&'static str> {
        match self {
            Unit::None => None,
            Unit::Kilobytes | Unit::Pages => Some("\"B\", \"kB\", \"MB\", \"GB\", and \"TB\""),
            Unit::Milliseconds | Unit::Seconds => Some("\"us\", \"ms\", \"s\", \"min\", \"h\", and \"d\""),
            Unit::Bare(unit) => unit.valid(),
        }
    }
}

/// A word for true or false, or as much of its beginning as tells it from the others.
pub(crate) fn truth(word: &str) -> Option<bool> {
    let word = word.to_lowercase();
    let begins = |whole: &str, least: usize| word.len() >= least && whole.starts_with(&word);
    if begins("true", 1) || begins("yes", 1) || word == "on" || word == "1" {
        Some(true)
    } else if begins("false", 1) || begins("no", 1) || begins("off", 2) || word == "0" {
        Some(false)
    } else {
        None
    }
}

/// At most 63 bytes, and a question mark for each that is not printable ASCII.
fn printable(value: &str) -> String {
    let bytes = value.bytes().take(63);
    bytes.map(|byte| if (b' '..=b'~').contains(&byte) { char::from(byte) } else { '?' }).collect()
}

/// The names of a list, folded where they have no quotes; `None` when it is no list.
pub(crate) fn names_in(list: &str) -> Option<Vec<String>> {
    let mut names = vec![];
    let mut rest = list.trim();
    if rest.is_empty() {
        return Some(names);
    }
    loop {
        if let Some(quoted) = rest.strip_prefix('"') {
            let mut name = String::new();
            let mut chars = quoted.char_indices().peekable();
            let end = loop {
                match chars.next()? {
                    (_, '"') if chars.next_if(|(_, c)| *c == '"').is_some() => name.push('"'),
                    (at, '"') => break at + 1,
                    (_, c) => name.push(c),
                }
            };
            names.push(name);
            rest = quoted[end..].trim_start();
        } else {
            let end = rest.find(|c: char| c == ',' || c.is_whitespace()).unwrap_or(rest.len());
            if end == 0 {
                return None;
            }
            names.push(rest[..end].to_lowercase());
            rest = rest[end..].trim_start();
        }
        match rest.strip_prefix(',') {
            Some(more) => rest = more.trim_start(),
            None if rest.is_empty() => return Some(names),
            None => return None,
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::{all, names_in, parameter};

    /// What SHOW gives after SET, or the SQLSTATE.
    fn set(name: &str, value: &str) -> String {
        let parameter = parameter(name).unwrap();
        match parameter.check(value) {
            Ok(value) => parameter.shown(value),
            Err(error) => error.code.to_string(),
        }
    }

    #[test]
    fn values_are_read_and_shown_as_postgres_does_it() {
        for (name, value, shown) in [
            ("work_mem", "64MB", "64MB"),
            ("work_mem", "65536", "64MB"),
            ("work_mem", "1.5 GB", "1536MB"),
            ("work_mem", "1", "22023"),
            ("work_mem", "1zb", "22023"),
            ("temp_buffers", "1001", "8008kB"),
            ("effective_cache_size", "4GB", "4GB"),
            ("statement_timeout", "1.5s", "1500ms"),
            ("statement_timeout", "5min", "5min"),
            ("statement_timeout", "0", "0"),
            ("statement_timeout", "-1", "22023"),
            ("statement_timeout", "5sec", "22023"),
            ("tcp_keepalives_idle", "1min", "60"),
            ("jit", "tr", "on"),
            ("jit", "o", "22023"),
            ("extra_float_digits", "-15", "-15"),
            ("extra_float_digits", "4", "22023"),
            ("client_min_messages", "DEBUG", "debug2"),
            ("client_encoding", "utf-8", "UTF8"),
            ("client_encoding", "latin1", "LATIN1"),
            ("client_encoding", "euc_tw", "0A000"),
            ("application_name", "aé", "a??"),
            ("search_path", "a,", "22023"),
            ("server_version", "1", "55P02"),
            ("random_page_cost", "1.1", "1.1"),
        ] {
            assert_eq!(set(name, value), shown, "{name} = {value}");
        }
    }

    #[test]
    fn a_default_is_a_value() {
        for parameter in all() {
            let checked =
                parameter.check(parameter.default).or_else(|e| if e.code == "55P02" { Ok(parameter.default.into()) } else { Err(e) });
            assert_eq!(checked.unwrap(), parameter.default, "{}", parameter.name);
        }
        assert!(all().is_sorted_by_key(|p| p.name));
    }

    #[test]
    fn a_description_is_a_sentence() {
        for parameter in all() {
            let about = parameter.description();
            assert!(about.starts_with(char::is_uppercase) && about.ends_with('.') && !about.contains('\n'), "{}: {about}", parameter.name);
        }
    }

    #[test]
    fn lists_of_names() {
        assert_eq!(names_in("a, \"B c\",\"d\"\"e\" , F").unwrap(), ["a", "B c", "d\"e", "f"]);
        assert_eq!(names_in("").unwrap(), Vec::<String>::new());
        assert_eq!(names_in("\"\"").unwrap(), [""]);
        assert!(names_in("a b").is_none() && names_in(",a").is_none() && names_in("\"a").is_none());
    }
}
