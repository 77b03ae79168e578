//! Quire's grammar against PostgreSQL's: each keyword of either parser as a name, and each pair of operators without parentheses.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use quire_tests::Quire;
use quire_tests::pg::{PgError, Protocol, Session};

use crate::postgres::Postgres;

/// A unit test of quire-syntax compares this list with sqlparser's.
const SQLPARSER_KEYWORDS: &str = include_str!("sqlparser_keywords.txt");

const SYNTAX_ERROR: &str = "42601";
/// The error of a statement that an aborted transaction has parsed.
const PARSED: &str = "25P02";

/// Queries with a name at each `@`. Both servers run them, since a misread name may give another answer instead of an error.
const QUERIES: [&str; 6] = [
    "SELECT 7 @",
    "SELECT a @, t.@, (t).@ FROM (SELECT 7 AS a, 8 AS @) t",
    "SELECT DISTINCT @ - 1, abs(@), CASE @ WHEN @ THEN @::text END FROM (SELECT 7 AS @) t (@) WHERE @ IN (@) GROUP BY @",
    "SELECT @.a FROM (SELECT 7 AS a) @ JOIN (SELECT 8) u ON true",
    "WITH @ AS (SELECT 7) SELECT * FROM @",
    "SELECT count(*) OVER (@ ORDER BY 1) WINDOW @ AS ()",
];

/// Statements with a name at each `@`. Both servers only parse them.
const STATEMENTS: [&str; 24] = [
    "SELECT @(1, 2), s.@(1), f(@ => 1)",
    "SELECT 1::@, CAST(1 AS @ ARRAY)",
    "SELECT * FROM @.t, s.@, t @",
    "TABLE @",
    "CREATE TABLE @ (@ int CONSTRAINT @ CHECK (@ > 0) REFERENCES @ (@), PRIMARY KEY (@))",
    "CREATE VIEW @ (@) AS SELECT 1",
    "CREATE INDEX @ ON @ (@)",
    "CREATE FUNCTION @(@ int) RETURNS int LANGUAGE sql AS 'SELECT 1'",
    "ALTER TABLE @ ADD @ int",
    "ALTER TABLE t DROP @, ALTER @ SET DEFAULT 1",
    "ALTER TABLE t RENAME @ TO @",
    "DROP TABLE @",
    "LOCK @",
    "INSERT INTO @ (@) VALUES (1) ON CONFLICT (@) DO UPDATE SET @ = 1 RETURNING @",
    "UPDATE @ SET @ = 1",
    "DELETE FROM t @ USING @ WHERE true",
    "MERGE INTO @ USING @ ON true WHEN MATCHED THEN UPDATE SET @ = 1",
    "COPY @ (@) TO STDOUT",
    "GRANT SELECT (@) ON @ TO r",
    "RELEASE @",
    "DEALLOCATE @",
    "FETCH @",
    "SET @.a = 1",
    "SHOW @",
];

/// Infix and postfix operators: a left operand that fits, the operator, and a right operand that fits.
const OPERATORS: [(&str, &str, &str); 44] = [
    ("true", "OR", "false"),
    ("false", "AND", "true"),
    ("2", "IS NULL", ""),
    ("2", "ISNULL", ""),
    ("2", "NOTNULL", ""),
    ("false", "IS NOT TRUE", ""),
    ("2", "IS DISTINCT FROM", "3"),
    ("false", "IS NOT DISTINCT FROM", "false"),
    ("2", "=", "3"),
    ("false", "<>", "true"),
    ("s", "<", "t"),
    ("2", "= ANY (ARRAY[2])", ""),
    ("s", "~ ANY (ARRAY[s] || t)", ""),
    ("2", "BETWEEN 1 AND", "3"),
    ("true", "NOT BETWEEN 1 = 2 AND", "false"),
    ("2", "IN (2, 3)", ""),
    ("true", "NOT IN (SELECT false)", ""),
    ("s", "LIKE", "t"),
    ("s", "NOT ILIKE s ESCAPE", "t"),
    ("s", "SIMILAR TO", "t"),
    ("s", "||", "t"),
    ("s", "~", "t"),
    ("s", "!~*", "t"),
    ("s", "~~", "t"),
    ("s", "^@", "t"),
    ("s", "OPERATOR(pg_catalog.=)", "t"),
    ("2", "OPERATOR(pg_catalog.*)", "3"),
    ("j", "->>", "t"),
    ("j", "@>", "j"),
    ("j", "?", "t"),
    ("6", "&", "3"),
    ("6", "|", "3"),
    ("6", "#", "3"),
    ("6", "<<", "2"),
    ("2", "+", "3"),
    ("7", "-", "3"),
    ("2", "*", "3"),
    ("7", "%", "4"),
    ("2", "^", "3"),
    ("m", "AT TIME ZONE", "z"),
    ("s", "COLLATE \"C\"", ""),
    ("2", "::text", ""),
    ("(m, m)", "OVERLAPS", "(m, m)"),
    ("(ARRAY[4, 5, 6])", "[1 | 2]", ""),
];

/// Prefix operators, each with an operand that fits.
const PREFIXES: [(&str, &str); 7] =
    [("NOT", "false"), ("NOT", "EXISTS (SELECT 1)"), ("-", "2"), ("+", "2"), ("~", "2"), ("@", "2"), ("|/", "4")];

/// The row with the columns that the operands name.
const OPERANDS: &str =
    "(SELECT 'ab'::text AS s, 'a'::text AS t, '{\"a\": 1}'::jsonb AS j, '2020-01-01'::timestamp AS m, 'UTC'::text AS z) o";

/// The columns' names and types and the rows of a result, or the SQLSTATE and message of an error. The message is without the schemas of operators.
type Outcome = Result<(Vec<(String, u32)>, Vec<Vec<Option<String>>>), (String, String)>;

/// A session on each server, and the differences that they have shown.
struct Comparison {
    ours: Session,
    theirs: Session,
    compared: usize,
    differences: Vec<String>,
    _servers: (Quire, Postgres),
}

impl Comparison {
    async fn start() -> Result<Comparison> {
        let postgres = Postgres::start()?;
        postgres.create_database("quire")?;
        let quire = Quire::builder().start().await?;
        let ours = Session::open_with(quire.address(), "quire", &[("quire.strict_sql", "on")]).await?;
        let theirs = Session::open(&postgres.address).await?;
        Ok(Comparison { ours, theirs, compared: 0, differences: vec![], _servers: (quire, postgres) })
    }

    /// Runs a statement on Quire, and notes it unless the outcome is `expected`. A statement with a syntax error only has to fail.
    async fn expect(&mut self, sql: &str, expected: Outcome) -> Result<()> {
        let found = outcome(&mut self.ours, sql).await?;
        let is_refused = has_code(&expected, SYNTAX_ERROR) && found.is_err();
        self.compared += 1;
        if found != expected && !is_refused {
            self.differences.push(format!("{sql}\n    PostgreSQL: {expected:?}\n    Quire: {found:?}"));
        }
        Ok(())
    }

    fn finish(self, compared_min: usize) -> Result<()> {
        ensure!(
            self.differences.is_empty(),
            "{} of {} statements differ:\n{}",
            self.differences.len(),
            self.compared,
            self.differences.join("\n")
        );
        ensure!(self.compared >= compared_min, "only {} statements were compared", self.compared);
        Ok(())
    }
}

async fn outcome(session: &mut Session, sql: &str) -> Result<Outcome> {
    match session.run(Protocol::Simple, sql).await {
        Ok(answer) => Ok(Ok((answer.columns.into_iter().flatten().map(|column| (column.name, column.oid)).collect(), answer.rows))),
        Err(PgError::Server(report)) => Ok(Err((report.code, report.message.replace("pg_catalog.", "")))),
        Err(lost) => Err(lost.into()),
    }
}

fn has_code(outcome: &Outcome, wanted: &str) -> bool {
    matches!(outcome, Err((code, _)) if code == wanted)
}

/// Checks that Quire takes a keyword as a name wherever PostgreSQL does.
pub(crate) async fn keywords() -> Result<()> {
    let mut both = Comparison::start().await?;
    let listed = both.theirs.run(Protocol::Simple, "SELECT word FROM pg_get_keywords()").await?.rows;
    let words: BTreeSet<String> =
        listed.into_iter().flatten().flatten().chain(SQLPARSER_KEYWORDS.split_whitespace().map(String::from)).collect();
    let with_each_word =
        |places: &[&str]| -> Vec<String> { places.iter().flat_map(|place| words.iter().map(|word| place.replace('@', word))).collect() };
    for sql in with_each_word(&QUERIES) {
        let expected = outcome(&mut both.theirs, &sql).await?;
        if expected.is_ok() {
            both.expect(&sql, expected).await?;
        }
    }
    for session in [&mut both.ours, &mut both.theirs] {
        session.run(Protocol::Simple, "BEGIN").await?;
        ensure!(outcome(session, "SELECT 1 / 0").await?.is_err(), "the transaction is not aborted");
    }
    for sql in with_each_word(&STATEMENTS) {
        let expected = outcome(&mut both.theirs, &sql).await?;
        if has_code(&expected, PARSED) {
            both.expect(&sql, expected).await?;
        }
    }
    both.finish(900 * (QUERIES.len() + STATEMENTS.len()))
}

/// Checks that Quire groups two operators as PostgreSQL does. Where the types do not fit, the error names the operator that comes first.
pub(crate) async fn operator_pairs() -> Result<()> {
    let mut expressions = BTreeSet::new();
    for (left, second, right) in OPERATORS {
        for (first_left, first, first_right) in OPERATORS {
            expressions.insert(format!("{first_left} {first} {first_right} {second} {right}"));
            if !first_right.is_empty() {
                expressions.insert(format!("{first_left} {first} {left} {second} {right}"));
            }
        }
        for (prefix, operand) in PREFIXES {
            expressions.insert(format!("{prefix} {operand} {second} {right}"));
            expressions.insert(format!("{prefix} {left} {second} {right}"));
            if !right.is_empty() {
                expressions.insert(format!("{left} {second} {prefix} {operand}"));
            }
        }
    }
    let mut both = Comparison::start().await?;
    for expression in expressions {
        let sql = format!("SELECT {expression} AS x FROM {OPERANDS}");
        let expected = outcome(&mut both.theirs, &sql).await?;
        both.expect(&sql, expected).await?;
    }
    both.finish(OPERATORS.len() * OPERATORS.len())
}
