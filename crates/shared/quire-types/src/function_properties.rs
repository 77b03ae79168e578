//! The properties of built-in functions that planners and executors ask about, in one table.
//!
//! The binder copies a function's properties into each of its signatures. A plan of DataFusion holds kernels in place of signatures, so
//! code that reads a plan looks up the kernel's name. Most kernels have the name of their SQL function; the others begin with `quire_`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use Property::*;

/// A fact about a built-in function that its SQL declaration does not state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Property {
    /// Each call may return another value or has an effect, so a plan must call the function exactly once for each row. DataFusion's
    /// volatility cannot tell this: every function implementation that holds a session is volatile there.
    Varies,
    /// The function never returns the same value twice.
    Unique,
    /// A NULL argument makes the function's result NULL, although its implementation does not declare that to DataFusion.
    Strict,
    /// The function casts its arguments to `text`, so it depends on the same settings as those casts.
    CastsToText,
    /// The aggregate's result is the same for every order of its input, whatever the argument's type.
    IgnoresOrder,

    /// The function fails for certain values of its last argument that queries commonly guard against with an earlier condition, such as a
    /// divisor of zero.
    FailsOnLastArgument,
    /// The function fails for some values of any of its arguments, and queries commonly guard against those values, as with the square root
    /// of a negative number.
    FailsOnAnyArgument,
    /// The function may fail when its last argument is a negative constant.
    FailsOnNegativeLength,
    /// The function fails when its result is out of its type's range.
    MayOverflow,
    /// The function accepts all values, so an index over it can be computed for every row.
    NeverFails,

    /// The function advances or sets a sequence.
    ChangesSequence,
    /// The function returns a value that the session has drawn from a sequence.
    ReadsSequence,
    /// The function changes a run-time parameter.
    ChangesSetting,
    /// The function returns the value of a configuration parameter.
    ReadsSetting,
    /// The function returns schemas of the search path.
    ReadsSearchPath,
    /// The function sleeps, like `pg_sleep`.
    Sleeps,
    /// The function returns the time of the call itself.
    ReadsClock,
    /// The function returns the session's role or a current time as a date or time value.
    ReadsRoleOrTime,
    /// The function sends a notification.
    Notifies,
    /// The function cancels or terminates a session.
    SignalsBackend,
    /// The function exports the transaction's snapshot.
    ExportsSnapshot,
    /// The function takes or releases advisory locks.
    UsesAdvisoryLocks,
    /// The function takes an advisory lock, or tries to.
    TakesAdvisoryLock,

    /// The function may block its thread for a long time, so it must not run in a session's task.
    BlocksThread,
    /// The function reads the catalog or the server's state, except in its immutable overloads.
    AsksServer,
    /// The function is volatile or reads the server's state, but needs no snapshot and leaves no work for the end of a statement.
    SelfContained,
    /// The function's vectorized implementation never waits, and its time is proportional to the size of its arguments. This counts only
    /// where no single-value implementation applies.
    Cheap,
    /// The result of the function's single-value implementation can be much longer than the arguments.
    Grows,
}

/// The properties of built-in functions. Each row has the names of SQL functions or of their internal implementations, separated by blanks,
/// and all their properties. A name is in at most one row.
#[rustfmt::skip]
const TABLE: &[(&str, &[Property])] = &[
    // Sequences
    ("nextval", &[Varies, ChangesSequence, SelfContained]),
    ("setval", &[Varies, ChangesSequence]),
    ("currval lastval", &[Varies, ReadsSequence, SelfContained, Cheap]),
    // Random values. `uuid` is also the name of DataFusion's generator.
    ("random gen_random_bytes uuid_generate_v1 uuid_generate_v1mc", &[Varies, SelfContained]),
    ("array_sample array_shuffle quire_random_between random_normal", &[Varies, SelfContained]),
    ("gen_random_uuid uuid_generate_v4 uuidv4 uuidv7", &[Varies, Unique, SelfContained]),
    ("setseed gen_salt uuid", &[Varies]),
    // The current time
    ("clock_timestamp", &[Varies, ReadsClock, ReadsRoleOrTime, SelfContained]),
    ("timeofday", &[Varies, ReadsClock]),
    ("now current_date statement_timestamp transaction_timestamp", &[ReadsRoleOrTime]),
    ("current_time current_timestamp localtime localtimestamp", &[ReadsRoleOrTime, Cheap]),
    ("pg_sleep", &[Varies, Sleeps, BlocksThread]),
    ("pg_sleep_for pg_sleep_until", &[Sleeps, BlocksThread]),
    // The session and the server
    ("set_config", &[Varies, ChangesSetting]),
    ("set_limit", &[ChangesSetting]),
    ("current_setting", &[ReadsSetting, Cheap]),
    ("current_user session_user", &[ReadsRoleOrTime, Cheap]),
    ("current_database version", &[Cheap]),
    ("current_schema", &[ReadsSearchPath, Cheap]),
    ("current_schemas", &[ReadsSearchPath]),
    ("pg_backend_pid", &[SelfContained, Cheap]),
    ("pg_trigger_depth pg_typeof", &[SelfContained]),
    ("pg_notify pg_logical_emit_message", &[Varies, Notifies]),
    ("pg_cancel_backend", &[Varies, SignalsBackend]),
    ("pg_terminate_backend", &[Varies, SignalsBackend, BlocksThread]),
    ("pg_export_snapshot", &[ExportsSnapshot]),
    ("quire_txn_status", &[BlocksThread]),
    ("pg_prewarm", &[Varies, BlocksThread]),
    ("quire_bm25_weights quire_catalog_xmin quire_row_xmin quire_try_cast quire_xid_age", &[AsksServer]),
    // Advisory locks
    ("pg_advisory_lock pg_advisory_lock_shared pg_advisory_xact_lock pg_advisory_xact_lock_shared \
      pg_try_advisory_lock pg_try_advisory_lock_shared pg_try_advisory_xact_lock pg_try_advisory_xact_lock_shared",
     &[Varies, UsesAdvisoryLocks, TakesAdvisoryLock]),
    ("pg_advisory_unlock pg_advisory_unlock_shared pg_advisory_unlock_all", &[Varies, UsesAdvisoryLocks]),
    // Numbers
    ("quire_add quire_subtract quire_multiply", &[Strict, MayOverflow]),
    ("quire_negative quire_exact_add quire_exact_subtract quire_exact_multiply quire_with_scale", &[Strict]),
    ("quire_divide quire_exact_divide", &[Strict, FailsOnLastArgument]),
    ("mod div quire_exact_modulo quire_interval_divide quire_money_divide", &[FailsOnLastArgument]),
    ("ln log log10 sqrt power pow asin acos gamma lgamma to_number", &[FailsOnAnyArgument]),
    // Text
    ("lower upper btrim ltrim rtrim quire_collation_key quire_uuid_text", &[NeverFails, Cheap]),
    ("left right md5", &[NeverFails]),
    ("substr substring", &[FailsOnLastArgument, FailsOnNegativeLength]),
    ("split_part", &[FailsOnLastArgument]),
    ("chr", &[FailsOnAnyArgument]),
    ("decode", &[FailsOnAnyArgument, Cheap]),
    ("encode hashtext initcap length", &[Cheap]),
    ("format lpad repeat replace rpad", &[Grows]),
    ("anytextcat textanycat quote_literal quote_nullable", &[CastsToText]),
    // Dates and times
    ("age date date_part date_trunc extract make_interval timezone to_char", &[Cheap]),
    ("make_date to_date to_timestamp", &[FailsOnAnyArgument, Cheap]),
    ("make_time make_timestamp make_timestamptz", &[FailsOnAnyArgument]),
    // Arrays and documents
    ("array_position array_remove json_extract_path_text jsonb_extract_path jsonb_extract_path_text jsonb_set", &[Cheap]),
    ("json_array_length jsonb_array_length", &[FailsOnAnyArgument]),
    // Vectors. Most of these kernels fail if the dimensions differ.
    ("quire_cosine_distance quire_hamming_distance quire_inner_product quire_jaccard_distance quire_l1_distance quire_l2_distance \
      quire_l2_squared_distance quire_negative_inner_product quire_spherical_distance quire_subvector quire_vector_add \
      quire_vector_multiply quire_vector_subtract quire_vector_with_modifier", &[FailsOnAnyArgument]),
    ("binary_quantize l2_norm l2_normalize subvector vector_norm", &[Cheap]),
    // Aggregates
    ("count min max bool_and bool_or", &[IgnoresOrder]),
    // Casts, and the keys and bounds of comparisons
    ("quire_assign quire_domain", &[FailsOnAnyArgument]),
    ("quire_cast quire_represent quire_canonical quire_key quire_jsonb_key", &[Strict]),
    ("quire_floor_bound quire_ceiling_bound quire_exact_bound", &[Strict]),
];

/// The name prefixes that PostgreSQL gives to functions that read the catalog or the server's state. Such functions have [`AsksServer`]
/// without being listed.
const SERVER_PREFIXES: [&str; 3] = ["has_", "pg_", "txid_"];

/// The set of the properties that one function has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Properties(u32);

impl Properties {
    /// Looks up the properties of a built-in SQL function or internal function by name. The set is empty for most names.
    pub fn of(name: &str) -> Properties {
        static BY_NAME: LazyLock<BTreeMap<&str, Properties>> = LazyLock::new(|| listed_functions().collect());
        let listed = BY_NAME.get(name).copied().unwrap_or_default();
        if SERVER_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) { listed.with(AsksServer) } else { listed }
    }

    /// Whether the set contains a property.
    pub fn has(self, property: Property) -> bool {
        self.with(property) == self
    }

    /// Whether the set contains at least one of several properties.
    pub fn has_any(self, properties: &[Property]) -> bool {
        properties.iter().any(|property| self.has(*property))
    }

    fn with(self, property: Property) -> Properties {
        Properties(self.0 | (1 << property as u32))
    }
}

/// Iterates over all functions that have listed properties, each with its properties.
pub fn listed_functions() -> impl Iterator<Item = (&'static str, Properties)> {
    TABLE.iter().flat_map(|(names, properties)| {
        let set = properties.iter().copied().fold(Properties::default(), Properties::with);
        names.split(' ').map(move |name| (name, set))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_name_is_listed_twice() {
        let mut seen = BTreeSet::new();
        for (name, _) in listed_functions() {
            assert!(seen.insert(name), "{name}");
        }
    }

    #[test]
    fn a_set_has_exactly_the_properties_of_its_row() {
        for (names, listed) in TABLE {
            let set = Properties::of(names.split(' ').next().expect("a row has a name"));
            for property in TABLE.iter().flat_map(|(_, properties)| *properties).filter(|property| **property != AsksServer) {
                assert_eq!(set.has(*property), listed.contains(property), "{names}: {property:?}");
            }
        }
        assert!(Properties::of("pg_get_expr").has(AsksServer));
        assert_eq!(Properties::of("cbrt"), Properties::default());
    }
}
