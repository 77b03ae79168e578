//! The parameters of PostgreSQL's extensions and procedural languages. Their names have a dot, as those of a client's own parameters do.

/// The prefixes of the parameters of the extensions of PostgreSQL 15 to 18, and of pgvector. The parameters that Quire implements are in
/// the table of [`super::parameters`].
const PREFIXES: &[&str] = &[
    "auth_delay.",
    "auto_explain.",
    "basebackup_to_shell.",
    "basic_archive.",
    "hnsw.",
    "isn.weak",
    "ivfflat.",
    "passwordcheck.",
    "pg_prewarm.",
    "pg_stat_statements.",
    "pg_trgm.",
    "pgcrypto.builtin_crypto_enabled",
    "plperl.",
    "plpgsql.",
    "pltcl.",
    "pltclu.",
    "postgres_fdw.",
    "sepgsql.",
];

/// Whether a parameter's name belongs to one of PostgreSQL's extensions, ignoring case.
pub(crate) fn is_of_extension(name: &str) -> bool {
    PREFIXES.iter().any(|prefix| name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix)))
}

/// The thresholds of pg_trgm: the parameter of each, and the operators that read it.
const THRESHOLDS: [(&str, [&str; 2]); 3] = [
    ("pg_trgm.similarity_threshold", ["%", "%"]),
    ("pg_trgm.word_similarity_threshold", ["<%", "%>"]),
    ("pg_trgm.strict_word_similarity_threshold", ["<<%", "%>>"]),
];

/// The values of pg_trgm's thresholds. They are stored as bits, because they are part of the key of a cached plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TrigramThresholds([u64; THRESHOLDS.len()]);

impl TrigramThresholds {
    pub(crate) fn new(value_of: impl Fn(&str) -> f64) -> TrigramThresholds {
        TrigramThresholds(THRESHOLDS.map(|(name, _)| value_of(name).to_bits()))
    }

    /// Returns the least similarity for which a pg_trgm operator is true, or `None` for an operator without a threshold.
    pub fn of_operator(self, operator: &str) -> Option<f64> {
        THRESHOLDS.iter().position(|(_, operators)| operators.contains(&operator)).map(|at| f64::from_bits(self.0[at]))
    }
}
