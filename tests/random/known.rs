//! Known differences from PostgreSQL: those that are intended, and defects that are not fixed yet.
//!
//! An entry covers as little as it can, so that it hides no other defect. In `queries`, `changes` and `expressions`, it sees a difference
//! that would fail the run only after `reduce` has removed all that the difference does not need; a timeout is not reduced.
//! `known_examples` runs each entry's example, and fails once a server gives another answer: delete the entry when its defect is fixed.

use crate::compare::{Difference, Kind, SCALE};
use crate::servers::Outcome;

/// One known difference.
pub(crate) struct Known {
    pub(crate) reason: &'static str,
    /// The smallest statements that show the difference. Each parameter is the integer 1.
    pub(crate) example: &'static str,
    /// PostgreSQL's answer to the example, as `known_examples` writes it.
    pub(crate) postgres: &'static str,
    /// Quire's answer, or its possible answers with ` or ` between them.
    pub(crate) quire: &'static str,
    pub(crate) covers: fn(&Seen) -> bool,
}

/// A statement on which the servers differ.
pub(crate) struct Seen<'a> {
    pub(crate) sql: &'a str,
    /// The INSERT statements that have filled the tables.
    pub(crate) rows: &'a str,
    /// Whether the statement's literals were sent as parameters.
    pub(crate) has_parameters: bool,
    /// `None` for a difference that only `type_matrix` looks for, such as another type modifier.
    pub(crate) difference: Option<&'a Difference>,
    pub(crate) theirs: &'a Outcome,
    pub(crate) ours: &'a Outcome,
}

impl<'a> Seen<'a> {
    /// Describes a statement whose text says all that an entry needs to know.
    pub(crate) fn new(sql: &'a str, difference: Option<&'a Difference>, theirs: &'a Outcome, ours: &'a Outcome) -> Seen<'a> {
        Seen { sql, rows: "", has_parameters: sql.contains("$1"), difference, theirs, ours }
    }

    /// Returns the reason of the first entry that covers the difference.
    pub(crate) fn find_in(&self, entries: &[Known]) -> Option<&'static str> {
        entries.iter().find(|entry| (entry.covers)(self)).map(|entry| entry.reason)
    }

    /// Whether the difference has this kind, and a cause that begins so.
    fn is(&self, kind: Kind, cause: &str) -> bool {
        self.difference.is_some_and(|difference| difference.kind == kind && difference.cause.starts_with(cause))
    }

    /// Whether the statement contains one of these texts.
    fn has(&self, texts: &[&str]) -> bool {
        texts.iter().any(|text| self.sql.contains(text))
    }

    /// Whether the statement or a row of its tables contains one of these texts.
    fn reads(&self, texts: &[&str]) -> bool {
        self.has(texts) || texts.iter().any(|text| self.rows.contains(text))
    }

    /// Whether both servers fail, Quire with one of the SQLSTATEs `ours` and PostgreSQL with one of `theirs`. A class stands for its codes.
    fn has_codes(&self, ours: &[&str], theirs: &[&str]) -> bool {
        let has_code = |outcome: &Outcome, codes: &[&str]| matches!(outcome, Outcome::Refused(report) if codes.iter().any(|code| report.code.starts_with(code)));
        has_code(self.ours, ours) && has_code(self.theirs, theirs)
    }

    /// Returns the values of PostgreSQL's result, without NULLs.
    fn postgres_values(&self) -> impl Iterator<Item = &String> {
        let rows = if let Outcome::Answer(answer) = self.theirs { answer.rows.as_slice() } else { &[] };
        rows.iter().flatten().flatten()
    }

    /// Whether PostgreSQL fails with a message that begins so.
    fn postgres_says(&self, message: &str) -> bool {
        matches!(self.theirs, Outcome::Refused(report) if report.message.starts_with(message))
    }
}

/// The differences in `queries`, `changes` and `expressions` in which Quire's answer is intended.
pub(crate) const INTENDED: &[Known] = &[
    Known {
        reason: "unique keys are checked at the end of a statement",
        example: "CREATE TABLE t (id int UNIQUE); INSERT INTO t VALUES (1), (2); UPDATE t SET id = id + 1 RETURNING id",
        postgres: "23505",
        quire: "2; 3",
        covers: |seen| seen.is(Kind::Accepted, "23505") && seen.has(&["UPDATE "]),
    },
    Known {
        reason: "arrays of different number types can be compared",
        example: "SELECT ARRAY[1] @> ARRAY[1::smallint]",
        postgres: "42883",
        quire: "t",
        covers: |seen| seen.is(Kind::Accepted, "42883") && seen.postgres_says("operator does not exist: integer[] @> smallint[]"),
    },
    Known {
        reason: "of two rows, each with an error of its own, either may be met first",
        example: "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (1), (NULL)",
        postgres: "23505",
        quire: "23502",
        covers: |seen| {
            let of_rows = ["23502", "23505", "21000", "22001", "22003"];
            seen.is(Kind::WrongCode, "") && seen.has_codes(&of_rows, &of_rows)
        },
    },
    Known {
        reason: "PostgreSQL 15 takes a column that equals a constant below grouping sets for one above them",
        example: "CREATE TABLE t (a int); INSERT INTO t VALUES (1); SELECT a FROM t WHERE a = 1 GROUP BY ROLLUP (a) ORDER BY a DESC",
        postgres: "1; NULL",
        quire: "NULL; 1",
        covers: |seen| {
            seen.is(Kind::WrongRows, "") && seen.has(&["ROLLUP", "CUBE", "GROUPING SETS"]) && seen.has(&["ORDER BY", "DISTINCT"])
        },
    },
    Known {
        reason: "the C library's cube root may be off in its last digit",
        example: "SELECT cbrt(2::float8)::text",
        postgres: "1.2599210498948734",
        quire: "1.2599210498948732",
        covers: |seen| seen.is(Kind::WrongRows, "") && seen.has(&["cbrt("]) && seen.has(&["::text", "::varchar", ") * cbrt("]),
    },
    Known {
        reason: "GROUP BY a unique NOT NULL column allows the table's other columns",
        example: "CREATE TABLE t (a int UNIQUE NOT NULL, b int); SELECT b + $1 FROM t GROUP BY a, b + $2",
        postgres: "42803",
        quire: "SELECT 0",
        // A generated statement leaves a column ungrouped only where its literals become different parameters.
        covers: |seen| {
            let is_taken = seen.is(Kind::Accepted, "42803") || seen.has_codes(&["2"], &["42803"]);
            is_taken && seen.has_parameters && seen.has(&["GROUP BY"])
        },
    },
    Known {
        reason: "PostgreSQL 15 calculates the age of an infinite moment from its bits",
        example: "SELECT age('infinity'::timestamp, 'infinity')",
        postgres: "00:00:00",
        quire: "22008",
        covers: |seen| {
            let is_of_age = seen.is(Kind::WrongRows, "")
                || seen.is(Kind::Refused, "22")
                || seen.is(Kind::NotSupported, "0A000 cannot convert")
                || seen.is(Kind::Accepted, "22008 timestamp out of range")
                || seen.has_codes(&["22008"], &["22"]);
            is_of_age && seen.has(&["age("]) && seen.reads(&["infinity'", "Infinity'"])
        },
    },
    Known {
        reason: "PostgreSQL 15 cannot subtract infinite timestamps",
        example: "SELECT 'infinity'::timestamp - '2000-01-01'",
        postgres: "22008",
        quire: "infinity",
        covers: |seen| {
            let goes_on = seen.is(Kind::Accepted, "") || seen.has_codes(&["22"], &["22008"]);
            goes_on && seen.postgres_says("cannot subtract infinite timestamps")
        },
    },
    Known {
        reason: "PostgreSQL 15 cannot multiply an interval by infinity",
        example: "SELECT interval '1 day' * 'Infinity'::float8",
        postgres: "22008",
        quire: "infinity",
        covers: |seen| seen.is(Kind::Accepted, "22008 interval out of range") && seen.has(&[" * "]) && seen.reads(&["Infinity'"]),
    },
    Known {
        reason: "PostgreSQL 15 cannot read an infinite interval",
        example: "SELECT 'infinity'::interval",
        postgres: "22007",
        quire: "infinity",
        covers: |seen| seen.is(Kind::Accepted, "22007 invalid input syntax for type interval") && seen.reads(&["infinity'", "Infinity'"]),
    },
    Known {
        reason: "PostgreSQL replaces an operator beside a constant NULL with NULL, and so spares the other operand",
        example: "CREATE TABLE t AS SELECT 0 AS a; SELECT CASE WHEN a > 0 THEN 1 WHEN 1 / a < NULL::int - a THEN 2 END FROM t",
        postgres: "NULL",
        quire: "22012",
        // `unevaluated` explains the operands that no guard holds back. A boolean NULL may be the guard itself.
        covers: |seen| {
            let has_null_operand = seen.sql.replace("NULL::bool", "").contains("NULL::");
            seen.is(Kind::Refused, "22") && has_null_operand && seen.has(&["CASE", "coalesce(", " AND ", " OR "]) && seen.has(&[" FROM t"])
        },
    },
    Known {
        reason: "of equal numerics with different scales, either may stand for both",
        example: "SELECT min(n) FROM (VALUES (1.0), (1.00)) t (n)",
        postgres: "1.00",
        quire: "1.0",
        covers: |seen| {
            let mixes_scales = seen.has(&["VALUES", "UNION", "INTERSECT", "EXCEPT", "CASE", "coalesce(", "greatest(", "least("]);
            let chooses = seen.has(&["min(", "DISTINCT", "GROUP BY", "ORDER BY", "INTERSECT", "EXCEPT"])
                || seen.sql.replace("UNION ALL", "").contains("UNION");
            seen.is(Kind::WrongRows, SCALE) && mixes_scales && chooses
        },
    },
];

/// The defects and limits that `queries`, `changes` and `expressions` meet. With `QUIRE_RANDOM_GAPS=1` they are reported like new ones.
pub(crate) const DEFECTS: &[Known] = &[
    Known {
        reason: "an interval has at most 2,562,047 hours beside its days",
        example: "SELECT '99999999999'::interval",
        postgres: "27777777:46:39",
        quire: "22008",
        covers: |seen| {
            let words = seen.postgres_values().flat_map(|value| value.split(' '));
            let mut hours = words.filter_map(|word| word.split_once(':')?.0.parse::<i64>().ok());
            seen.is(Kind::Refused, "22008 interval out of range") && hours.any(|hours| hours.abs() >= 2_562_047)
        },
    },
    Known {
        reason: "a timestamptz that an interval moves may be before 4714 BC",
        example: "SELECT timestamptz '2000-01-01' - interval '3000000 days'",
        postgres: "22008",
        quire: "6215-04-12 00:00:00-05:50:36 BC",
        covers: |seen| seen.is(Kind::Accepted, "22008 timestamp out of range") && seen.has(&[" + ", " - "]),
    },
    Known {
        reason: "a timestamp as an interval is wrong in its syntax, not in a field",
        example: "SELECT '2023-12-31 00:00:00'::interval",
        postgres: "22015",
        quire: "22007",
        covers: |seen| seen.has_codes(&["22007"], &["22015"]) && seen.has(&["::interval"]),
    },
    Known {
        reason: "to_date refuses the highest years that a date can hold",
        example: "SELECT to_date('316533', 'YYYY-MM-DD')",
        postgres: "316533-01-01",
        quire: "22008",
        covers: |seen| {
            let has_long_year = seen.postgres_values().any(|date| date.find('-').is_some_and(|digits| digits >= 6));
            seen.is(Kind::Refused, "22008 date/time field value out of range") && seen.has(&["to_date("]) && has_long_year
        },
    },
    Known {
        reason: "punctuation alone is no interval",
        example: "SELECT '.'::interval",
        postgres: "00:00:00",
        quire: "22007",
        covers: |seen| {
            let Outcome::Refused(report) = seen.ours else { return false };
            let input = report.message.strip_prefix("invalid input syntax for type interval: ");
            seen.is(Kind::Refused, "22007") && input.is_some_and(|input| input.contains('.') && !input.contains(char::is_alphanumeric))
        },
    },
    Known {
        reason: "a correlated subquery with a volatile function runs by itself for each row",
        example: "SELECT count((SELECT random() FROM generate_series(1, 2) b WHERE b < a LIMIT 1)) FROM generate_series(1, 100000) a",
        postgres: "99999",
        quire: "no answer in time",
        covers: |seen| seen.is(Kind::Late, "") && seen.has(&["random()", "gen_random_uuid()", "same("]),
    },
    Known {
        reason: "a LATERAL that no join can replace runs by itself for each row",
        example: "SELECT count(*) FROM generate_series(1, 100000) a, LATERAL (SELECT a, b FROM generate_series(1, 2) b UNION SELECT a, 3 ORDER BY 2 LIMIT 1) l",
        postgres: "100000",
        quire: "no answer in time",
        covers: |seen| seen.is(Kind::Late, "") && seen.has(&["LATERAL"]),
    },
    Known {
        reason: "a numeric(p, s) has no NaN",
        example: "SELECT 'NaN'::numeric(6, 2)",
        postgres: "NaN (modifier 393222)",
        quire: "0A000",
        covers: |seen| {
            let is_nan = matches!(seen.ours, Outcome::Refused(report) if report.message == r#"numeric value "NaN" is not supported"#);
            seen.is(Kind::NotSupported, "") && is_nan && seen.has(&["::numeric("])
        },
    },
];

/// The differences that `every_type`, `awkward_values` and `type_matrix` meet.
pub(crate) const OF_TYPES: &[Known] = &[
    Known {
        reason: "arrays have no mode and no percentile",
        example: "SELECT mode() WITHIN GROUP (ORDER BY ARRAY[1])",
        postgres: "{1}",
        quire: "0A000",
        covers: |seen| {
            seen.is(Kind::NotSupported, "0A000 mode of arrays") || seen.is(Kind::NotSupported, "0A000 percentile_disc of arrays")
        },
    },
    Known {
        reason: "percentile_disc collects arrays into one array, and so fails on NULL, empty or unequal ones before it refuses them",
        example: "SELECT percentile_disc(0.5) WITHIN GROUP (ORDER BY '{}'::int[])",
        postgres: "{}",
        quire: "2202E",
        covers: |seen| {
            let cannot_collect = seen.is(Kind::Refused, "2202E cannot accumulate") || seen.is(Kind::Refused, "22004 cannot accumulate");
            cannot_collect && seen.has(&["percentile_disc("])
        },
    },
    Known {
        reason: "percentile_disc of numeric[] has the type numeric",
        example: "SELECT ARRAY[1.5] = (SELECT percentile_disc(0.5) WITHIN GROUP (ORDER BY ARRAY[1.5]))",
        postgres: "t",
        quire: "42804",
        covers: |seen| {
            seen.is(Kind::Refused, "42804 cannot compare dissimilar column types numeric and numeric") && seen.has(&["percentile_disc("])
        },
    },
    Known {
        reason: "of two equal numerics with different scales, UNION may keep either",
        example: "SELECT 1.0 UNION SELECT 1.00",
        postgres: "1.0",
        quire: "1.0 or 1.00",
        covers: |seen| seen.is(Kind::WrongRows, SCALE) && seen.has(&[" UNION SELECT "]),
    },
    Known {
        reason: "a char(n) loses its blanks in a cast to bytea",
        example: "SELECT CAST(a_char AS bytea) FROM (SELECT 'ab'::char(4) AS a_char) m",
        postgres: "\\x61622020",
        quire: "\\x6162",
        covers: |seen| seen.is(Kind::WrongRows, "") && seen.sql.starts_with("SELECT CAST(a_char AS bytea) FROM"),
    },
    Known {
        reason: "coalesce of a column and NULL loses the column's type modifier",
        example: "CREATE TABLE m AS SELECT 'ab'::varchar(8) AS a_varchar; SELECT coalesce(NULL, a_varchar) FROM m",
        postgres: "ab (modifier 12)",
        quire: "ab",
        covers: |seen| {
            let has_no_modifier =
                matches!(seen.ours, Outcome::Answer(answer) if answer.columns.iter().flatten().all(|column| column.modifier == -1));
            let has_null =
                |column: &&str| seen.has(&[&format!("coalesce(NULL, {column}) FROM"), &format!("coalesce({column}, NULL) FROM")]);
            seen.difference.is_none() && has_no_modifier && ["a_decimal", "a_varchar", "a_char"].iter().any(has_null)
        },
    },
    Known {
        reason: "min and max take boolean, bytea and uuid",
        example: "SELECT min(a_bool) FROM (SELECT true AS a_bool) m",
        postgres: "42883",
        quire: "t",
        covers: |seen| {
            seen.is(Kind::Accepted, "42883")
                && seen.has(&["SELECT min(", "SELECT max("])
                && seen.has(&["(a_bool)", "(a_bytea)", "(a_uuid)"])
        },
    },
    Known {
        reason: "pg_trgm's operator % exists without CREATE EXTENSION",
        example: "SELECT a_text % a_text FROM (SELECT 'ab'::text AS a_text) m",
        postgres: "42883",
        quire: "t",
        covers: |seen| {
            let texts = ["a_text", "a_varchar", "a_char", "NULL", "'1'"];
            let is_of_texts = texts.iter().any(|left| texts.iter().any(|right| seen.has(&[&format!("SELECT {left} % {right} FROM")])));
            is_of_texts && (seen.is(Kind::Accepted, "42883") || seen.is(Kind::Accepted, "42725"))
        },
    },
];
