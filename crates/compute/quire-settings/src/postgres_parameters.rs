//! The parameters of PostgreSQL 15 that Quire does not implement. Applications and tools read them, and set those that tune PostgreSQL.

use std::sync::LazyLock;

use crate::parameter::{Context, Kind, Parameter, Support, Unit};

/// Pairs of a run-time parameter and the value to show instead of PostgreSQL's default, where that default would claim something false
/// about Quire or is not what SHOW prints.
const VALUES: &[(&str, &str)] = &[
    ("archive_command", "(disabled)"),
    ("authentication_timeout", "30"),
    ("data_checksums", "on"),
    ("data_directory_mode", "0700"),
    ("dynamic_library_path", ""),
    ("jit_provider", ""),
    ("krb_server_keyfile", ""),
    ("log_autovacuum_min_duration", "-1"),
    ("log_checkpoints", "off"),
    ("log_file_mode", "0600"),
    ("log_line_prefix", ""),
    ("log_timezone", "UTC"),
    ("max_logical_replication_workers", "0"),
    ("max_replication_slots", "100"),
    ("max_sync_workers_per_subscription", "0"),
    ("max_wal_senders", "100"),
    ("shared_preload_libraries", "pg_stat_statements"),
    ("ssl_cert_file", ""),
    ("ssl_ciphers", ""),
    ("ssl_ecdh_curve", ""),
    ("ssl_key_file", ""),
    ("ssl_library", "rustls"),
    ("stats_fetch_consistency", "none"),
    ("superuser_reserved_connections", "3"),
    ("timezone_abbreviations", "Default"),
    ("unix_socket_directories", ""),
    ("unix_socket_permissions", "0777"),
    ("wal_level", "logical"),
];

/// The PostgreSQL parameters that accept only their default value, because any other asks for a behaviour that Quire does not have.
const DEFAULT_ONLY: &[&str] = &[
    "allow_in_place_tablespaces",
    "allow_system_table_mods",
    "array_nulls",
    "backslash_quote",
    "exit_on_error",
    "gin_fuzzy_search_limit",
    "ignore_checksum_failure",
    "local_preload_libraries",
    "post_auth_delay",
    "restrict_nonsystem_relation_kind",
    "seed",
    "session_preload_libraries",
    "temp_tablespaces",
    "timezone_abbreviations",
    "track_activities",
    "track_counts",
    "transform_null_equals",
    "zero_damaged_pages",
];

/// The parameters that PostgreSQL's `pg_settings` omits, in the format of `postgres_parameters.txt`.
const UNLISTED_ROWS: &str = "seed|user|string|unavailable||||\nssl_renegotiation_limit|user|integer|0||0|0|";

/// Parameters that `pg_settings` and SHOW ALL leave out. pg_dump sets `restrict_nonsystem_relation_kind` if `pg_settings` lists it, and
/// PostgreSQL 15.0, the version that Quire reports, does not list it either.
pub(crate) const UNLISTED: &[&str] = &["restrict_nonsystem_relation_kind", "seed", "ssl_renegotiation_limit"];

/// Returns all parameters of PostgreSQL, sorted by name. The table is parsed at its first use, which most sessions never make.
pub(crate) fn all() -> &'static [Parameter] {
    static ALL: LazyLock<Vec<Parameter>> = LazyLock::new(|| {
        let rows = include_str!("postgres_parameters.txt").lines().filter(|row| !row.starts_with('#')).chain(UNLISTED_ROWS.lines());
        let mut all: Vec<Parameter> = rows.map(|row| parse(row).expect("a test reads every row of the table")).collect();
        all.sort_by_key(|parameter| parameter.name);
        all
    });
    &ALL
}

/// Looks up one of PostgreSQL's parameters by its lower-case name.
pub(crate) fn find(name: &str) -> Option<&'static Parameter> {
    all().binary_search_by_key(&name, |parameter| parameter.name).ok().map(|at| &all()[at])
}

fn parse(row: &'static str) -> Option<Parameter> {
    let [name, context, vartype, default, unit, min, max, words] = <[&str; 8]>::try_from(row.split('|').collect::<Vec<_>>()).ok()?;
    let (context, unit) = (Context::named(context)?, Unit::named(unit)?);
    let kind = match vartype {
        "bool" => Kind::Bool,
        "integer" => Kind::Int(min.parse().ok()?, max.parse().ok()?, unit),
        "real" => Kind::Real(min.parse().ok()?, max.parse().ok()?, unit),
        "enum" => Kind::OneOf(words.split(',').collect::<Vec<_>>().leak()),
        _ => Kind::Text,
    };
    let default = VALUES.iter().find(|(replaced, _)| *replaced == name).map_or(default, |(_, value)| *value);
    let support = if DEFAULT_ONLY.contains(&name) { Support::DefaultOnly } else { Support::Ignored };
    Some(Parameter { name, default, reported: false, kind, context, support, about: "" })
}

#[cfg(test)]
mod tests {
    use super::{DEFAULT_ONLY, UNLISTED, VALUES, find};

    #[test]
    fn exceptions_name_parameters_of_the_table() {
        for name in VALUES.iter().map(|(name, _)| name).chain(DEFAULT_ONLY).chain(UNLISTED) {
            assert!(find(name).is_some(), "{name}");
        }
    }
}
