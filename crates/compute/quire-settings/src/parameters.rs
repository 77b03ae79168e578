//! The run-time parameters that exist: those that Quire implements, and all others of PostgreSQL 15.

use quire_error::{SqlError, sqlstate};

use crate::parameter::{Context, INT_MAX, Kind, Parameter, Support, Unit};
use crate::postgres_parameters;
use crate::postgres_version::{POSTGRES_VERSION, PostgresVersion};

const BYTES: Kind = Kind::Int(0, 1_000_000_000_000_000, Unit::Bytes);
const ISOLATION_LEVELS: &[&str] = &["serializable", "repeatable read", "read committed", "read uncommitted"];
const MESSAGE_LEVELS: &[&str] = &["debug5", "debug4", "debug3", "debug2", "debug1", "log", "notice", "warning", "error"];
const SHARE: Kind = Kind::Real(0.0, 1.0, Unit::None);
const TIMEOUT: Kind = Kind::Int(0, INT_MAX, Unit::Milliseconds);
const VERSIONS: &[&str] = &[PostgresVersion::V15.name(), PostgresVersion::V18.name()];

/// The parameters that Quire implements, or that differ from PostgreSQL's in their default, context or description. Sorted by name.
pub(crate) const PARAMETERS: &[Parameter] = &[
    reported("application_name", "", Kind::Name, "Name of the client program, shown in pg_stat_activity."),
    p("bytea_output", "hex", Kind::OneOf(&["escape", "hex"]), "How bytea values are written as text."),
    p("check_function_bodies", "on", Kind::Bool, "Check the bodies of functions when they are created."),
    reported("client_encoding", "UTF8", Kind::Encoding, "Encoding between client and server; SQL_ASCII passes bytes as they are."),
    p("client_min_messages", "notice", Kind::OneOf(MESSAGE_LEVELS), "Least severe messages sent to the client."),
    reported("datestyle", "ISO, MDY", Kind::DateStyle, "How dates are written, and in what order their numbers are read."),
    for_superusers(
        "deadlock_timeout",
        "1000",
        Kind::Int(1, INT_MAX, Unit::Milliseconds),
        "How long a statement waits for a lock before it looks for a deadlock.",
    ),
    p("default_table_access_method", "heap", Kind::OneOf(&["heap"]), "Has no effect."),
    p("default_tablespace", "", Kind::OneOf(&["", "pg_default"]), "Has no effect."),
    p("default_text_search_config", "pg_catalog.english", Kind::Text, "The configuration of text search where a call names none."),
    p("default_transaction_deferrable", "off", Kind::Bool, "Whether new transactions are deferrable, which makes no difference here."),
    p("default_transaction_isolation", "read committed", Kind::OneOf(ISOLATION_LEVELS), "Isolation level of new transactions."),
    reported("default_transaction_read_only", "off", Kind::Bool, "Whether new transactions are read-only."),
    p(
        "default_with_oids",
        "off",
        Kind::Off("tables declared WITH OIDS are not supported"),
        "Always off; dumps of PostgreSQL 11 and before set it.",
    ),
    p("enable_indexscan", "on", Kind::Bool, "Whether searches use vector indexes; off makes them exact. Other indexes are always used."),
    p("escape_string_warning", "on", Kind::Bool, "Has no effect."),
    for_superusers("event_triggers", "on", Kind::Bool, "Whether event triggers fire; off is the way out of a trigger that fails."),
    p(
        "extra_float_digits",
        "1",
        Kind::Int(-15, 3, Unit::None),
        "Digits of floating-point numbers: above 0 all that matter, else 15 (real: 6) plus this number.",
    ),
    p("hnsw.ef_search", "40", Kind::Int(1, 1000, Unit::None), "Above 40, makes a search of a vector index compare more rows exactly."),
    inert("hnsw.iterative_scan", "off", Kind::OneOf(&["off", "relaxed_order", "strict_order"]), "continues a search that has too few rows"),
    inert("hnsw.max_scan_tuples", "20000", Kind::Int(1, INT_MAX, Unit::None), "limits the rows that a continued search visits"),
    inert("hnsw.scan_mem_multiplier", "1", Kind::Real(1.0, 1000.0, Unit::None), "limits the memory of a continued search"),
    p("idle_in_transaction_session_timeout", "0", TIMEOUT, "Idle time in a transaction after which the session ends; 0 is no limit."),
    p("idle_session_timeout", "0", TIMEOUT, "Idle time outside a transaction after which the session ends; 0 is no limit."),
    reported("in_hot_standby", "off", Kind::ReadOnly, "Whether the database is a standby or has been demoted, and so only reads."),
    reported("integer_datetimes", "on", Kind::ReadOnly, "Always on: times are whole numbers of microseconds."),
    reported(
        "intervalstyle",
        "postgres",
        Kind::OneOf(&["postgres", "postgres_verbose", "sql_standard", "iso_8601"]),
        "How intervals are written.",
    ),
    reported("is_superuser", "on", Kind::ReadOnly, "Whether the role of SET ROLE, or else the session's user, is a superuser."),
    inert("ivfflat.iterative_scan", "off", Kind::OneOf(&["off", "relaxed_order"]), "continues a search that has too few rows"),
    inert("ivfflat.max_probes", "32768", Kind::Int(1, 32_768, Unit::None), "limits the lists that a continued search reads"),
    inert("ivfflat.probes", "1", Kind::Int(1, 32_768, Unit::None), "sets how many lists a search reads"),
    inert("jit", "off", Kind::Bool, "compiles queries"),
    p("lc_collate", "C.UTF-8", Kind::ReadOnly, "The LC_COLLATE of CREATE DATABASE."),
    p("lc_ctype", "C.UTF-8", Kind::ReadOnly, "C if CREATE DATABASE said so; letters and their case are always those of Unicode."),
    p("lc_messages", "C", Kind::OneOf(&["C", "POSIX", "en_US.UTF-8"]), "Messages are in English."),
    p("lc_monetary", "C", Kind::OneOf(&["C", "POSIX"]), "How amounts of money are written."),
    p("lc_numeric", "C", Kind::OneOf(&["C", "POSIX"]), "How to_char writes numbers."),
    p("lc_time", "C", Kind::OneOf(&["C", "POSIX"]), "In which language to_char writes months and days."),
    of_server("listen_addresses", "localhost", Kind::Text, "Address that the client has connected to (--listen)."),
    p("lock_timeout", "0", TIMEOUT, "Longest wait for one lock, then 55P03; 0 waits without limit."),
    inert("log_min_duration_statement", "-1", Kind::Int(-1, INT_MAX, Unit::Milliseconds), "logs slow statements"),
    inert("log_statement", "none", Kind::OneOf(&["none", "ddl", "mod", "all"]), "logs statements"),
    of_server("max_connections", "500", Kind::Int(1, INT_MAX, Unit::None), "Connections of this compute node (--max-connections)."),
    p("max_identifier_length", "63", Kind::ReadOnly, "Longest name in bytes."),
    p("max_index_keys", "32", Kind::ReadOnly, "Columns of a key that tools ask for at most."),
    of_server("max_prepared_transactions", "0", Kind::Int(0, 262_143, Unit::None), "Always 0: PREPARE TRANSACTION is not supported."),
    inert("max_stack_depth", "2048", Kind::Int(100, INT_MAX, Unit::Kilobytes), "limits the nesting of expressions"),
    p("password_encryption", "scram-sha-256", Kind::OneOf(&["scram-sha-256"]), "How passwords are kept."),
    p("pg_trgm.similarity_threshold", "0.3", SHARE, "Least similarity for which the operator `%` is true."),
    p(
        "pg_trgm.strict_word_similarity_threshold",
        "0.5",
        SHARE,
        "Least similarity for which the operators of strict word similarity are true.",
    ),
    p("pg_trgm.word_similarity_threshold", "0.6", SHARE, "Least similarity for which the operators of word similarity are true."),
    p(
        "plan_cache_mode",
        "auto",
        Kind::OneOf(&["auto", "force_generic_plan", "force_custom_plan"]),
        "Whether plans are reused; force_custom_plan plans each statement anew.",
    ),
    p("plpgsql.check_asserts", "on", Kind::Bool, "Whether ASSERT checks its condition."),
    p("plpgsql.print_strict_params", "off", Kind::Bool, "Errors of INTO STRICT show the parameters; read at a function's first call."),
    for_superusers(
        "plpgsql.variable_conflict",
        "error",
        Kind::OneOf(&["error", "use_variable", "use_column"]),
        "What a name means that a variable and a column have; read at a function's first call.",
    ),
    of_server("port", "5433", Kind::Int(1, 65_535, Unit::None), "Port that the client has connected to (--listen)."),
    p("quire.as_of", "", Kind::Point, "Transactions read the database as it was then, and change nothing; empty is now."),
    p("quire.batch_rows", "8192", Kind::Int(1, 8192, Unit::None), "Rows that an operator takes at once."),
    p(
        "quire.direct_grouping",
        "on",
        Kind::Bool,
        "Groups that come one after the other, and groups of dictionary codes or dense integers, need no hash table.",
    ),
    p("quire.direct_joins", "on", Kind::Bool, "Hash joins use Quire's own operator, which can spill."),
    p("quire.direct_windows", "on", Kind::Bool, "Windows, the top rows of each group and sorts use Quire's own operators."),
    p("quire.distribute", "auto", Kind::OneOf(&["auto", "off", "always"]), "When a query runs on all compute nodes of its group."),
    p(
        "quire.eager_aggregation",
        "on",
        Kind::Bool,
        "Rows are grouped below joins, DISTINCT aggregates in two steps, and texts that a primary key determines are fetched later.",
    ),
    p("quire.expires_at", "", Kind::ReadOnly, "When the database is dropped; empty is never. Its owner sets it by ALTER DATABASE."),
    p("quire.explain_operators", "off", Kind::Bool, "EXPLAIN shows every operator of the engine, in the place of PostgreSQL's nodes."),
    p("quire.filtered_builds", "on", Kind::Bool, "Joins keep in memory the side that is smaller after other joins' keys filter it."),
    Parameter {
        context: Context::Backend,
        ..p("quire.group", "", Kind::Name, "The group of compute nodes that serves the session; chosen when it connects.")
    },
    p("quire.hash_grouping", "on", Kind::Bool, "Rows are grouped by Quire's own hash aggregation."),
    p("quire.hash_joins", "on", Kind::Bool, "Joins keep one side in memory where it fits; off has them sort both at once."),
    p("quire.iceberg", "off", Kind::ReadOnly, "The tables are published as Iceberg tables. A superuser sets it by ALTER DATABASE."),
    p("quire.join_keys", "on", Kind::Bool, "Scans know which keys the other side of a join has."),
    p("quire.join_reduction", "on", Kind::Bool, "Outer joins become inner or anti joins, and inner joins semi joins, where they can."),
    p("quire.join_reordering", "on", Kind::Bool, "Joins run in the order of least estimated cost."),
    p("quire.late_columns", "on", Kind::Bool, "Columns that no sort key reads are computed after ORDER BY and LIMIT."),
    p("quire.magic_sets", "on", Kind::Bool, "Grouped subqueries compute only the keys that the outer query asks for."),
    of_database(
        "quire.memory_limit",
        BYTES,
        "Memory of the database's queries on each node; 0 is no limit. A superuser sets it by ALTER DATABASE.",
    ),
    p(
        "quire.merged_aggregates",
        "on",
        Kind::Bool,
        "Subqueries that count and sum the same rows of a table share one scan, and a total over a join is computed from its groups.",
    ),
    p("quire.narrow_decimals", "on", Kind::Bool, "Numerics are calculated in 64 bits where they fit."),
    p("quire.ordered_grouping", "on", Kind::Bool, "Rows are grouped as they come if the table is stored in the key's order."),
    p(
        "quire.ordered_sequences",
        "off",
        Kind::Bool,
        "Sequences with CACHE 1 give values in order across compute nodes, at a commit for each call.",
    ),
    Parameter {
        context: Context::Backend,
        ..p(
            POSTGRES_VERSION,
            PostgresVersion::V15.name(),
            Kind::OneOf(VERSIONS),
            "The PostgreSQL whose version number and catalogs the session shows; chosen when it connects, by default --postgres-version.",
        )
    },
    p("quire.pushdown", "auto", Kind::OneOf(&["auto", "off", "always"]), "When storage filters rows in place of sending their pages."),
    p("quire.row_programs", "on", Kind::Bool, "Statements that touch few rows run as programs over rows, without a plan."),
    p("quire.searching_joins", "on", Kind::Bool, "Joins without an equality search one side for ranges, overlaps and arrays."),
    p("quire.semi_join_pushdown", "on", Kind::Bool, "IN and EXISTS filter a relation before it is joined."),
    p("quire.shared_subplans", "on", Kind::Bool, "A part that occurs twice in a query is computed once."),
    of_database(
        "quire.size_limit",
        BYTES,
        "Size from which the database takes no new rows; 0 is no limit. A superuser sets it by ALTER DATABASE.",
    ),
    p(
        "quire.strict_sql",
        "off",
        Kind::Bool,
        "Refuses what PostgreSQL refuses and Quire otherwise answers, such as a uuid compared with a text.",
    ),
    p("quire.tabulated_conditions", "on", Kind::Bool, "Scans remember the answers of joins' conditions."),
    p("quire.target_partitions", "0", Kind::Int(0, 1024, Unit::None), "Partitions of a query; 0 is the number of processors."),
    of_database("quire.time_limit", TIMEOUT, "Longest statement in the database; 0 is no limit. A superuser sets it by ALTER DATABASE."),
    p("role", "none", Kind::Role, "Role whose rights the session has instead of its user's."),
    p("row_security", "on", Kind::Bool, "Off: a statement fails that would not see all rows because of a policy."),
    p(
        "search_path",
        "\"$user\", public",
        Kind::Schemas,
        "Schemas searched for names without one; new objects go into the first that exists.",
    ),
    reported("server_encoding", "UTF8", Kind::ReadOnly, "Encoding of stored text."),
    reported("server_version", PostgresVersion::V15.release(), Kind::ReadOnly, "PostgreSQL version that Quire reports."),
    p("server_version_num", PostgresVersion::V15.number(), Kind::ReadOnly, "The same as one number."),
    reported("session_authorization", "quire", Kind::Role, "The session's user; a superuser may become another."),
    for_superusers(
        "session_replication_role",
        "origin",
        Kind::OneOf(&["local", "origin", "replica"]),
        "Which triggers fire; `replica`, for superusers, leaves foreign keys unchecked, too.",
    ),
    of_server("ssl", "off", Kind::Bool, "Whether this compute node offers TLS (--tls-cert)."),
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
    for_superusers(
        "temp_file_limit",
        "-1",
        Kind::Int(-1, INT_MAX, Unit::Kilobytes),
        "Size of the session's spill files on one compute node, beyond which a query gets 53400; -1 is no limit.",
    ),
    reported("timezone", "UTC", Kind::TimeZone, "Time zone in which times are read and written."),
    p("transaction_deferrable", "off", Kind::Bool, "Whether the current transaction is deferrable, which makes no difference here."),
    p("transaction_isolation", "read committed", Kind::OneOf(ISOLATION_LEVELS), "Isolation level of the current transaction."),
    p("transaction_read_only", "off", Kind::Bool, "Whether the current transaction is read-only."),
    p("transaction_timeout", "0", TIMEOUT, "Time in one transaction after which the session ends; 0 is no limit."),
    p("wal_sender_timeout", "60000", TIMEOUT, "Silence of a replication client after which its stream ends; 0 is no limit."),
    inert(
        "work_mem",
        "4096",
        Kind::Int(64, INT_MAX, Unit::Kilobytes),
        "is the memory of a sort before it spills (here: --memory-limit, for all queries)",
    ),
    p("xmloption", "content", Kind::OneOf(&["content", "document"]), "Has no effect."),
];

const fn p(name: &'static str, default: &'static str, kind: Kind, about: &'static str) -> Parameter {
    let context = if matches!(kind, Kind::ReadOnly) { Context::Internal } else { Context::User };
    Parameter { name, default, reported: false, kind, context, support: Support::Implemented, about }
}

const fn reported(name: &'static str, default: &'static str, kind: Kind, about: &'static str) -> Parameter {
    Parameter { reported: true, ..p(name, default, kind, about) }
}

const fn for_superusers(name: &'static str, default: &'static str, kind: Kind, about: &'static str) -> Parameter {
    Parameter { context: Context::Superuser, ..p(name, default, kind, about) }
}

/// Defines a parameter that describes the compute node and that no session can set.
const fn of_server(name: &'static str, default: &'static str, kind: Kind, about: &'static str) -> Parameter {
    Parameter { context: Context::Postmaster, ..p(name, default, kind, about) }
}

/// Defines a limit of the database, which only ALTER DATABASE changes.
const fn of_database(name: &'static str, kind: Kind, about: &'static str) -> Parameter {
    Parameter { context: Context::Internal, ..p(name, "0", kind, about) }
}

/// Defines a parameter that every role may set and that has no effect.
const fn inert(name: &'static str, default: &'static str, kind: Kind, about: &'static str) -> Parameter {
    Parameter { support: Support::Ignored, ..p(name, default, kind, about) }
}

/// The parameters that `pg_settings` and SHOW ALL list, sorted by name.
pub fn all() -> Vec<&'static Parameter> {
    let others = postgres_parameters::all().iter().filter(|other| !postgres_parameters::UNLISTED.contains(&other.name));
    let mut all: Vec<&'static Parameter> = PARAMETERS.iter().chain(others).collect();
    // The sort is stable, so Quire's definition of a name comes first and stays.
    all.sort_by_key(|parameter| parameter.name);
    all.dedup_by_key(|parameter| parameter.name);
    all
}

/// Looks up a run-time parameter by its name, ignoring case.
pub fn parameter(name: &str) -> Option<&'static Parameter> {
    let name = name.to_lowercase();
    let name = if name == "time zone" { "timezone" } else { &name };
    PARAMETERS.iter().find(|p| p.name == name).or_else(|| postgres_parameters::find(name))
}

/// Looks up a run-time parameter by its name, and returns it if only superusers may set it.
pub fn superusers_parameter(name: &str) -> Option<&'static Parameter> {
    parameter(name).filter(|parameter| matches!(parameter.context, Context::Superuser | Context::SuperuserBackend))
}

/// Builds the error 42704 for an unknown run-time parameter.
pub(crate) fn unknown(name: &str) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("unrecognized configuration parameter \"{name}\""))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::{PARAMETERS, all, parameter};
    use crate::parameter::names_in;

    /// Sets a parameter, and returns the value that SHOW then prints, or the SQLSTATE of the error.
    fn set(name: &str, value: &str) -> String {
        let parameter = parameter(name).unwrap();
        match parameter.check_changeable().and_then(|()| parameter.check(value)) {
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
            ("hnsw.ef_search", "1000", "1000"),
            ("hnsw.ef_search", "1001", "22023"),
            ("ivfflat.iterative_scan", "strict_order", "22023"),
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
            ("vacuum_cost_delay", "0.01s", "10ms"),
            ("vacuum_cost_delay", "500us", "500us"),
            ("log_parameter_max_length", "2048", "2kB"),
            ("wal_level", "logical", "55P02"),
            ("array_nulls", "true", "on"),
            ("array_nulls", "off", "0A000"),
        ] {
            assert_eq!(set(name, value), shown, "{name} = {value}");
        }
    }

    #[test]
    fn a_default_is_a_value() {
        for parameter in all().into_iter().filter(|parameter| parameter.check_changeable().is_ok()) {
            assert_eq!(parameter.check(parameter.default).unwrap(), parameter.default, "{}", parameter.name);
        }
        assert!(PARAMETERS.is_sorted_by_key(|p| p.name));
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
