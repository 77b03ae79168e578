//! Oids of the functions and languages that are built in.

use std::collections::HashMap;
use std::sync::LazyLock;

use crate::base::builtin::MODDATETIME;
use crate::postgres::builtin_functions::MODDATETIME_OID;
use crate::postgres::fixed_rows;

/// The I/O functions that `pg_type` names for the types of extensions. Some drivers choose their codecs by these names.
const OF_EXTENSIONS: [&str; 35] = [
    "citextin",
    "citextout",
    "citextrecv",
    "citextsend",
    "hstore_in",
    "hstore_out",
    "hstore_recv",
    "hstore_send",
    "ltree_in",
    "ltree_out",
    "ltree_recv",
    "ltree_send",
    "lquery_in",
    "lquery_out",
    "lquery_recv",
    "lquery_send",
    "ltxtq_in",
    "ltxtq_out",
    "ltxtq_recv",
    "ltxtq_send",
    "vector_in",
    "vector_out",
    "vector_recv",
    "vector_send",
    "vector_typmod_in",
    "halfvec_in",
    "halfvec_out",
    "halfvec_recv",
    "halfvec_send",
    "halfvec_typmod_in",
    "sparsevec_in",
    "sparsevec_out",
    "sparsevec_recv",
    "sparsevec_send",
    "sparsevec_typmod_in",
];
/// The oid of the first I/O function of the extensions' types. The others follow consecutively.
const FIRST_OF_EXTENSIONS: i64 = 13_984;

/// The oid and name of each built-in function, sorted by oid.
static NAMES: LazyLock<Vec<(i64, &str)>> = LazyLock::new(|| {
    fixed_rows::by_oid("pg_proc", "proname")
        .chain((FIRST_OF_EXTENSIONS..).zip(OF_EXTENSIONS))
        .chain([(MODDATETIME_OID.into(), MODDATETIME)])
        .collect()
});

/// Whether an oid is that of an I/O function of the extension `vector`, which follow those of the other extensions.
pub(super) fn is_of_vectors(oid: i64) -> bool {
    (FIRST_OF_EXTENSIONS..).zip(OF_EXTENSIONS).skip_while(|(_, name)| *name != "vector_in").any(|(own, _)| own == oid)
}

/// Returns the lowest oid among the built-in functions with this name.
pub(super) fn function_oid(name: &str) -> Option<i64> {
    functions_named(name).first().copied()
}

/// Returns the oids of all built-in functions with this name, in ascending order.
pub(super) fn functions_named(name: &str) -> &'static [i64] {
    static OIDS: LazyLock<HashMap<&'static str, Vec<i64>>> = LazyLock::new(|| {
        let mut oids: HashMap<&str, Vec<i64>> = HashMap::new();
        NAMES.iter().for_each(|&(oid, name)| oids.entry(name).or_default().push(oid));
        oids
    });
    OIDS.get(name).map_or(&[], Vec::as_slice)
}

pub(super) fn function_by_oid(oid: i64) -> Option<&'static str> {
    NAMES.binary_search_by_key(&oid, |(oid, _)| *oid).ok().map(|at| NAMES[at].1)
}

/// Returns the oid of the function language with this name.
pub(super) fn language_oid(name: &str) -> Option<i64> {
    fixed_rows::by_oid("pg_language", "lanname").find(|(_, known)| *known == name).map(|(oid, _)| oid)
}
