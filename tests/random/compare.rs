//! Whether two servers gave the same answer.

use quire_tests::pg::{Answer, Column};

use crate::servers::Outcome;
use crate::text::joined;

/// The cause of wrong rows that differ only in the trailing zeros of numerics.
pub(crate) const SCALE: &str = "the scale of a numeric";
/// The lowest oid of a user-defined type. Each server gives such a type an oid of its own.
pub(crate) const FIRST_USER_OID: u32 = 16_384;

/// The kind of a difference between Quire and PostgreSQL, ordered from the most severe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// Quire's process or connection ended.
    Died,
    WrongRows,
    /// Quire returned XX000, from an assertion in Quire or DataFusion.
    Internal,
    /// Quire did not answer in time.
    Late,
    /// The rows are right, a column's type is not.
    WrongType,
    /// Quire returned an error where PostgreSQL returns a result.
    Refused,
    /// Quire returned 0A000, feature not supported, where PostgreSQL returns a result.
    NotSupported,
    /// Quire returned a result where PostgreSQL returns an error.
    Accepted,
    /// Both servers failed, with different SQLSTATEs.
    WrongCode,
    /// The rows are right, a column's name is not.
    WrongName,
}

impl Kind {
    pub(crate) fn label(self) -> &'static str {
        match self {
            Kind::Died => "died",
            Kind::WrongRows => "wrong rows",
            Kind::Internal => "internal error",
            Kind::Late => "no answer in time",
            Kind::WrongType => "wrong type",
            Kind::Refused => "refused",
            Kind::NotSupported => "not supported",
            Kind::Accepted => "accepted, PostgreSQL refuses",
            Kind::WrongCode => "another SQLSTATE",
            Kind::WrongName => "another column name",
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Difference {
    pub(crate) kind: Kind,
    /// The error message without names, which distinguishes differences of the same kind by their cause.
    pub(crate) cause: String,
}

impl Difference {
    /// Whether this difference of a smaller case seems to have the cause of `larger`, judged by their kinds and the beginnings of their
    /// errors. A wrong value must not shrink to a wrong scale, which may be intended.
    pub(crate) fn is_like(&self, larger: &Difference) -> bool {
        self.kind == larger.kind && (self.cause == larger.cause || self.kind == Kind::WrongRows && self.cause != SCALE)
    }

    pub(crate) fn new(kind: Kind, cause: impl Into<String>) -> Difference {
        Difference { kind, cause: cause.into() }
    }
}

/// The rules for comparing two servers' outcomes of a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reading {
    pub(crate) ordered: bool,
    /// Whether errors are compared too. The error of a query over many rows depends on which rows are evaluated, and in which order.
    pub(crate) errors: bool,
}

/// Returns how Quire's outcome differs from PostgreSQL's. `None` if they agree, or if PostgreSQL has no outcome to compare with.
pub(crate) fn difference(theirs: &Outcome, ours: &Outcome, reading: Reading) -> Option<Difference> {
    match (theirs, ours) {
        (Outcome::Late | Outcome::Lost(_), _) => None,
        (_, Outcome::Lost(error)) => Some(Difference::new(Kind::Died, error)),
        // It has not even begun what we are still at.
        (Outcome::Refused(theirs), Outcome::Late) if theirs.code == "0A000" || theirs.code.starts_with("42") => None,
        (_, Outcome::Late) => Some(Difference::new(Kind::Late, "")),
        (Outcome::Answer(_), Outcome::Refused(report)) => {
            let kind = match report.code.as_str() {
                "XX000" => Kind::Internal,
                "0A000" => Kind::NotSupported,
                _ => Kind::Refused,
            };
            Some(Difference::new(kind, format!("{} {}", report.code, without_names(&report.message))))
        }
        (Outcome::Answer(theirs), Outcome::Answer(ours)) => answers(theirs, ours, reading.ordered),
        (Outcome::Refused(_), Outcome::Refused(report)) if report.code == "XX000" => {
            Some(Difference::new(Kind::Internal, without_names(&report.message)))
        }
        // What a statement means does not depend on rows.
        (Outcome::Refused(theirs), Outcome::Answer(_)) if reading.errors || theirs.code.starts_with("42") => {
            Some(Difference::new(Kind::Accepted, format!("{} {}", theirs.code, without_names(&theirs.message))))
        }
        _ if !reading.errors => None,
        (Outcome::Refused(theirs), Outcome::Refused(ours)) => {
            // What we do not have is no wrong code.
            let same = theirs.code == ours.code || ours.code == "0A000";
            (!same).then(|| Difference::new(Kind::WrongCode, format!("{} for {}", ours.code, theirs.code)))
        }
        (Outcome::Refused(_), Outcome::Answer(_)) => None,
    }
}

/// The number of leading words of an error message that identify its cause. The rest depends on the statement.
const CAUSE_WORDS: usize = 10;

/// The beginning of a message without its names and numbers, to see whether another has the same cause.
fn without_names(message: &str) -> String {
    // What is quoted may have quotes itself.
    let quoted = message.find('"').zip(message.rfind('"')).filter(|(from, to)| from < to);
    let unquoted = quoted.map_or(message.to_string(), |(from, to)| format!("{}_{}", &message[..from], &message[to + 1..]));
    let word = |word: &str| {
        let beginning = word.split(['.', '(', '[']).next().unwrap_or_default();
        beginning.chars().map(|c| if c.is_ascii_digit() { '#' } else { c }).collect::<String>()
    };
    joined(unquoted.split_whitespace().take(CAUSE_WORDS).map(word), " ")
}

fn answers(theirs: &Answer, ours: &Answer, ordered: bool) -> Option<Difference> {
    let none = vec![];
    let (their_columns, our_columns) = (theirs.columns.as_ref().unwrap_or(&none), ours.columns.as_ref().unwrap_or(&none));
    if their_columns.len() != our_columns.len() {
        return Some(Difference::new(Kind::WrongRows, "the number of columns"));
    }
    if theirs.rows.len() != ours.rows.len() {
        return Some(Difference::new(Kind::WrongRows, ""));
    }
    if !are_same_rows(&theirs.rows, &ours.rows, their_columns, ordered) {
        let their_values = trim_scales(&theirs.rows, their_columns);
        let our_values = trim_scales(&ours.rows, their_columns);
        let cause = if are_same_rows(&their_values, &our_values, their_columns, ordered) { SCALE } else { "" };
        return Some(Difference::new(Kind::WrongRows, cause));
    }
    if theirs.tag != ours.tag {
        return Some(Difference::new(Kind::WrongRows, "the tag"));
    }
    let mut columns = their_columns.iter().zip(our_columns);
    if let Some((theirs, ours)) = columns.clone().find(|(theirs, ours)| theirs.oid.min(FIRST_USER_OID) != ours.oid.min(FIRST_USER_OID)) {
        return Some(Difference::new(Kind::WrongType, format!("{} for {}", ours.oid, theirs.oid)));
    }
    let (theirs, _) = columns.find(|(theirs, ours)| theirs.name != ours.name)?;
    Some(Difference::new(Kind::WrongName, format!("for {}", theirs.name)))
}

type Row = Vec<Option<String>>;

/// Compares two lists of equally many rows.
fn are_same_rows(theirs: &[Row], ours: &[Row], columns: &[Column], ordered: bool) -> bool {
    let mut theirs: Vec<&Row> = theirs.iter().collect();
    let mut ours: Vec<&Row> = ours.iter().collect();
    if !ordered {
        let key = |row: &&Row| row.iter().zip(columns).map(|(value, column)| sorted_by(value, column)).collect();
        theirs.sort_by_cached_key::<Vec<_>, _>(key);
        ours.sort_by_cached_key::<Vec<_>, _>(key);
    }
    let is_same = |theirs: &Row, ours: &Row| columns.iter().enumerate().all(|(at, column)| same_value(&theirs[at], &ours[at], column));
    theirs.iter().zip(ours).all(|(theirs, ours)| is_same(theirs, ours))
}

/// Returns the rows without the trailing zeros of their numerics' fractions.
fn trim_scales(rows: &[Row], columns: &[Column]) -> Vec<Row> {
    let trim = |value: &Option<String>, column: &Column| match value {
        Some(text) if column.oid == NUMERIC && text.contains('.') => Some(text.trim_end_matches('0').trim_end_matches('.').to_string()),
        _ => value.clone(),
    };
    rows.iter().map(|row| row.iter().zip(columns).map(|(value, column)| trim(value, column)).collect()).collect()
}

const FLOATS: [u32; 2] = [700, 701];
const NUMERIC: u32 = 1700;
const INTERVAL: u32 = 1186;

/// Normalizes an interval's text so that `24:00:00` reads `1 day`, also after months. The two are equal, so either may represent a group,
/// be the minimum, or sort first.
fn one_spelling(value: &str, column: &Column) -> String {
    let (before, time) = value.split_at(value.rfind(' ').map_or(0, |blank| blank + 1));
    match (column.oid, time) {
        (INTERVAL, "24:00:00") => format!("{before}1 day"),
        (INTERVAL, "-24:00:00") => format!("{before}-1 days"),
        _ => value.into(),
    }
}

/// Returns a sort key under which the values that [`same_value`] treats as equal are adjacent.
fn sorted_by(value: &Option<String>, column: &Column) -> Option<String> {
    let value = value.as_ref()?;
    Some(match value.parse::<f64>() {
        Ok(number) if FLOATS.contains(&column.oid) => format!("{:.6e}", number + 0.0),
        _ => one_spelling(value, column),
    })
}

/// Whether two values have the same text. Floats may differ in their last digits, because a sum depends on the order of its terms.
fn same_value(theirs: &Option<String>, ours: &Option<String>, column: &Column) -> bool {
    let (Some(theirs), Some(ours)) = (theirs, ours) else { return theirs == ours };
    if one_spelling(theirs, column) == one_spelling(ours, column) {
        return true;
    }
    match (theirs.parse::<f64>(), ours.parse::<f64>()) {
        (Ok(theirs), Ok(ours)) if FLOATS.contains(&column.oid) => (theirs - ours).abs() <= 1e-9 * theirs.abs().max(ours.abs()).max(1.0),
        _ => false,
    }
}

#[test]
fn numerics_have_the_same_scale_and_digits() {
    let answer = |values: &str| Answer {
        columns: Some(vec![Column { name: "n".into(), oid: NUMERIC, modifier: -1 }]),
        rows: values.split(' ').map(|value| vec![Some(value.into())]).collect(),
        ..Answer::default()
    };
    let table = [
        ("1.50 1.5", "1.5 1.50", None),
        ("1.50", "1.5", Some(SCALE)),
        ("70 0", "0.0 70.000", Some(SCALE)),
        ("70", "7", Some("")),
        ("0.33333333333333333333", "0.3333333333333333", Some("")),
        ("0.66666666666666666667", "0.66666666666666666666", Some("")),
    ];
    for (theirs, ours, cause) in table {
        let expected = cause.map(|cause| Difference::new(Kind::WrongRows, cause));
        assert_eq!(answers(&answer(theirs), &answer(ours), false), expected, "{theirs} and {ours}");
    }
}

#[test]
fn errors_of_one_cause_are_alike() {
    assert_eq!(without_names(r#"column "quire_cast("a")" does not exist"#), without_names(r#"column "b" does not exist"#));
    assert_eq!(without_names("column q1.a does not exist"), without_names("column q2.b does not exist"));
}
