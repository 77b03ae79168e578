//! Whether two servers gave the same answer.

use quire_tests::pg::{Answer, Column};

use crate::servers::Outcome;
use crate::text::joined;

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
    /// Quire returned a result where PostgreSQL returns an error.
    Accepted,
    /// Both servers failed, with different SQLSTATEs.
    WrongCode,
    /// The rows are right, a column's name is not.
    WrongName,
    /// Quire returned 0A000, feature not supported.
    NotSupported,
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
            Kind::Accepted => "accepted, PostgreSQL refuses",
            Kind::WrongCode => "another SQLSTATE",
            Kind::WrongName => "another column name",
            Kind::NotSupported => "not supported",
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
    /// Whether two differences seem to have the same cause, judged by their kinds and the beginnings of their errors.
    pub(crate) fn is_like(&self, other: &Difference) -> bool {
        self.kind == other.kind && (self.kind == Kind::WrongRows || self.cause == other.cause)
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
    let (mut their_rows, mut our_rows): (Vec<_>, Vec<_>) = (theirs.rows.iter().collect(), ours.rows.iter().collect());
    if !ordered {
        let key = |row: &&Vec<Option<String>>| row.iter().zip(their_columns).map(|(value, column)| sorted_by(value, column)).collect();
        their_rows.sort_by_cached_key::<Vec<_>, _>(key);
        our_rows.sort_by_cached_key::<Vec<_>, _>(key);
    }
    let same = |(their_row, our_row): (&&Vec<Option<String>>, &&Vec<Option<String>>)| {
        their_row.iter().zip(our_row.iter()).zip(their_columns).all(|((theirs, ours), column)| same_value(theirs, ours, column))
    };
    if !their_rows.iter().zip(&our_rows).all(same) {
        return Some(Difference::new(Kind::WrongRows, ""));
    }
    if theirs.tag != ours.tag {
        return Some(Difference::new(Kind::WrongRows, "the tag"));
    }
    let mut columns = their_columns.iter().zip(our_columns);
    if let Some((theirs, ours)) = columns.clone().find(|(theirs, ours)| theirs.oid != ours.oid) {
        return Some(Difference::new(Kind::WrongType, format!("{} for {}", ours.oid, theirs.oid)));
    }
    let (theirs, _) = columns.find(|(theirs, ours)| theirs.name != ours.name)?;
    Some(Difference::new(Kind::WrongName, format!("for {}", theirs.name)))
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
        Ok(number) if FLOATS.contains(&column.oid) || column.oid == NUMERIC => format!("{:.6e}", number + 0.0),
        _ => one_spelling(value, column),
    })
}

/// Whether two values have the same text, except for the last digits of fractions; see `docs/guide/coming-from-postgresql.md`, "Digits of
/// numerics". Sums of floats depend on the order in which they are added.
fn same_value(theirs: &Option<String>, ours: &Option<String>, column: &Column) -> bool {
    let (Some(theirs), Some(ours)) = (theirs, ours) else { return theirs == ours };
    if one_spelling(theirs, column) == one_spelling(ours, column) {
        return true;
    }
    if column.oid == NUMERIC {
        return same_numeric(theirs, ours);
    }
    match (theirs.parse::<f64>(), ours.parse::<f64>()) {
        (Ok(theirs), Ok(ours)) if FLOATS.contains(&column.oid) => (theirs - ours).abs() <= 1e-9 * theirs.abs().max(ours.abs()).max(1.0),
        _ => false,
    }
}

/// The number of fractional digits that a numeric result always has. If it has more, the last ones may be rounded.
const DIGITS_MIN: u32 = 9;

fn same_numeric(theirs: &str, ours: &str) -> bool {
    let parts = |text: &str| {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        (whole.to_string(), fraction.to_string())
    };
    let ((one, one_fraction), (other, other_fraction)) = (parts(theirs), parts(ours));
    let common = one_fraction.len().min(other_fraction.len());
    let zeros = |fraction: &str| fraction[common..].bytes().all(|b| b == b'0');
    let exact = zeros(&one_fraction) && zeros(&other_fraction);
    let scaled = |whole: &str, fraction: &str| format!("{whole}{}", &fraction[..common]).parse::<i128>();
    match (scaled(&one, &one_fraction), scaled(&other, &other_fraction)) {
        (Ok(one), Ok(other)) => {
            let rounded = 10u128.pow((common as u32).saturating_sub(DIGITS_MIN));
            one == other && exact || common as u32 >= DIGITS_MIN && one.abs_diff(other) <= rounded
        }
        _ => false,
    }
}

#[test]
fn numerics_may_differ_in_their_last_digits_only() {
    let table = [
        ("1.50", "1.5", true),
        ("7", "7.000000000", true),
        ("0.33333333333333333333", "0.3333333333333333", true),
        ("2", "1.5", false),
        ("1.5", "-1.5", false),
        ("0.333", "0.334", false),
    ];
    for (one, other, same) in table {
        assert_eq!(same_numeric(one, other), same, "{one} and {other}");
    }
}

#[test]
fn errors_of_one_cause_are_alike() {
    assert_eq!(without_names(r#"column "quire_cast("a")" does not exist"#), without_names(r#"column "b" does not exist"#));
    assert_eq!(without_names("column q1.a does not exist"), without_names("column q2.b does not exist"));
}
