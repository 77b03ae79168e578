//! Known differences from PostgreSQL: those that are intended, and defects that are not fixed yet.

use crate::compare::{Difference, Kind};

/// The intended differences from PostgreSQL, each with its reason; see `docs/guide/coming-from-postgresql.md`.
const WANTED: &[(&str, fn(&Difference, &str) -> bool)] = &[
    ("unique keys are checked at the end of a statement", |difference, sql| {
        difference.kind == Kind::Accepted
            && difference.cause.starts_with("23505")
            && (sql.starts_with("UPDATE") || sql.starts_with("MERGE") || sql.contains(" DO UPDATE "))
    }),
    ("arrays of different kinds of numbers are compared", |difference, _| {
        difference.kind == Kind::Accepted && difference.cause.starts_with("42883 operator does not exist: integer @> smallint")
    }),
    ("of two rows, each with an error of its own, either may be met first", |difference, _| {
        let of_rows = ["23502", "23505", "21000", "22001", "22003"];
        difference.kind == Kind::WrongCode && difference.cause.split(" for ").all(|code| of_rows.contains(&code))
    }),
    ("PostgreSQL 15 takes a column that equals a constant below grouping sets for one above them", |difference, sql| {
        difference.kind == Kind::WrongRows && has_grouping_sets(sql) && (sql.contains("ORDER BY") || sql.contains("DISTINCT"))
    }),
    ("the C library's cube root may be off in its last digit", |difference, sql| {
        difference.kind == Kind::WrongRows
            && sql.contains("cbrt(")
            && ["::text", "::varchar", ") * cbrt("].iter().any(|shows| sql.contains(shows))
    }),
    ("a literal without a type is a text where PostgreSQL asks for one", |difference, _| {
        ["42725", "42804"].iter().any(|code| match difference.kind {
            Kind::Accepted => difference.cause.starts_with(code),
            // What PostgreSQL has refused has met an error of its rows.
            kind => kind == Kind::WrongCode && difference.cause.starts_with('2') && difference.cause.ends_with(code),
        })
    }),
    ("parameters are their values when a statement is planned: equal ones are one key of GROUP BY", |difference, sql| {
        let is_taken =
            difference.kind == Kind::Accepted && difference.cause.starts_with("42803") || difference.cause.ends_with("for 42803");
        is_taken && sql.contains("GROUP BY") && sql.contains("$1")
    }),
    ("PostgreSQL 15 calculates the age of an infinite moment from its bits", |difference, sql| {
        let is_ours = difference.kind == Kind::Refused && difference.cause.starts_with("22008")
            || difference.kind == Kind::WrongCode && difference.cause.starts_with("22008 for")
            || difference.kind == Kind::WrongRows;
        is_ours && sql.contains("age(")
    }),
    ("PostgreSQL 15 has no infinite intervals", |difference, sql| {
        let causes =
            ["22008 cannot subtract infinite timestamps", "22008 interval out of range", "22007 invalid input syntax for type interval"];
        let is_refused = difference.kind == Kind::Accepted && causes.iter().any(|cause| difference.cause.starts_with(cause));
        is_refused && (difference.cause.contains("infinite") || sql.to_lowercase().contains("inf"))
    }),
];

/// Returns the reason for a difference from PostgreSQL, if the difference is intended.
pub(crate) fn reason(difference: &Difference, sql: &str) -> Option<&'static str> {
    WANTED.iter().find(|(_, is_it)| is_it(difference, sql)).map(|(reason, _)| *reason)
}

/// The known defects, each with words that occur in every statement that hits it or in the resulting difference. Such statements are
/// skipped, so that a run finds new defects and the short run passes. Remove a line when its defect is fixed; `QUIRE_RANDOM_GAPS=1` tries
/// all of them.
const GAPS: &[(&str, &[&str])] = &[
    ("an interval has at most 2,562,047 hours beside its days", &["refused: 22008 interval out of range"]),
    ("a timestamp that an interval moves may be before 4713 BC", &["accepted, PostgreSQL refuses: 22008 timestamp out of range"]),
    ("a date as an interval is wrong in its syntax, not in a field", &["another SQLSTATE: 22007 for 22015"]),
    ("LATERAL cannot begin a RIGHT or FULL JOIN", &["not supported: 0A000 Physical plan", "OuterReferenceColumn"]),
    ("nor stand before a FULL JOIN", &["not supported: 0A000 Physical plan does not support undecorrelated", "LATERAL", "FULL JOIN"]),
    ("nor before a RIGHT JOIN", &["not supported: 0A000 Physical plan does not support undecorrelated", "LATERAL", "RIGHT JOIN"]),
    ("nor read past one", &["refused: 42P01 missing FROM-clause", "LATERAL", "RIGHT JOIN"]),
    ("nor past a FULL JOIN", &["refused: 42P01 missing FROM-clause", "LATERAL", "FULL JOIN"]),
    ("signs alone are no interval", &["refused: 22007 invalid input syntax for type interval", "to_char("]),
    ("a subquery that reads the row around it and calls random() runs by itself for each row", &["no answer in time", "random()"]),
    ("likewise with another volatile function", &["no answer in time", "gen_random_uuid()"]),
    ("or with a user's, which is also called for rows that nobody needs", &["no answer in time", "same("]),
    ("so does a LATERAL that no join does and that selects the columns around it", &["no answer in time", "LATERAL"]),
    ("NaN and infinities are no values of a numeric with digits", &["not supported: 0A000 numeric value"]),
];

/// Returns the known defect for which a statement or an error is skipped, if any.
pub(crate) fn gap(text: &str) -> Option<&'static str> {
    GAPS.iter().find(|(_, words)| words.iter().all(|word| text.contains(word))).map(|(reason, _)| *reason)
}

/// A list of known defects, each with the affected types and with words of which an affected statement contains one.
type Defects = &'static [(&'static str, &'static [&'static str], &'static [&'static str])];

/// The known defects that the test `every_type` hits.
const OF_TYPES: Defects = &[("no mode of arrays", &["int4[]", "text[]", "numeric[]", "uuid[]", "mood[]"], &["mode("])];

/// The known defects that the test `awkward_values` hits.
const OF_AWKWARD: Defects = &[("no percentile of arrays", ARRAYS, &["percentile_disc("])];

const ARRAYS: &[&str] = &["int4[]", "text[]", "numeric[]", "float8[]", "interval[]", "mood[]", "jsonb[]", "pair[]"];

/// Returns the known defect for which a statement of the test `every_type` may differ for a type, if any.
pub(crate) fn of_type(ty: &str, form: &str) -> Option<&'static str> {
    among(OF_TYPES, ty, form)
}

/// Returns the known defect for which a statement of the test `awkward_values` may differ for a type, if any.
pub(crate) fn of_awkward(ty: &str, form: &str) -> Option<&'static str> {
    among(OF_AWKWARD, ty, form)
}

fn among(defects: Defects, ty: &str, form: &str) -> Option<&'static str> {
    let found = defects.iter().find(|(_, types, words)| types.contains(&ty) && words.iter().any(|word| form.contains(word)));
    found.map(|(reason, ..)| *reason)
}

fn has_grouping_sets(sql: &str) -> bool {
    ["ROLLUP", "CUBE", "GROUPING"].iter().any(|word| sql.contains(word))
}
