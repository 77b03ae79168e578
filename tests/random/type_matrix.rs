//! The type matrix: each pair of types under operators and the constructs that choose a common type, each type under functions and casts,
//! and each type through two nested queries. Quire has to give PostgreSQL's value and type, or its SQLSTATE, unless `known` lists
//! the difference.

use anyhow::{Result, ensure};
use quire_tests::Quire;

use crate::compare::{FIRST_USER_OID, Reading, difference};
use crate::known::{self, Seen};
use crate::postgres::Postgres;
use crate::sending::Sent;
use crate::servers::{Engine, Outcome, Servers};

/// A short run takes every seventh statement. No list below has a multiple of seven items, so the run meets all items.
const SHORT_STEP: usize = 7;

/// The columns of the test table, each with its name, type and value in the only row.
const COLUMNS: [(&str, &str, &str); 23] = [
    ("a_bool", "boolean", "true"),
    ("a_int2", "smallint", "2"),
    ("a_int4", "integer", "3"),
    ("a_int8", "bigint", "4"),
    ("a_float4", "real", "1.1"),
    ("a_float8", "double precision", "2.25"),
    ("a_decimal", "numeric(10, 2)", "3.50"),
    ("a_numeric", "numeric", "4.125"),
    ("a_text", "text", "ab "),
    ("a_varchar", "varchar(8)", "12"),
    ("a_char", "char(4)", "ab"),
    ("a_bytea", "bytea", "\\x6162"),
    ("a_date", "date", "2024-02-29"),
    ("a_time", "time", "12:34:56"),
    ("a_timestamp", "timestamp", "2024-02-29 01:02:03.5"),
    ("a_timestamptz", "timestamptz", "2024-03-10 07:30:00+00"),
    ("a_interval", "interval", "1 mon 2 days 03:00:00"),
    ("a_uuid", "uuid", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"),
    ("a_jsonb", "jsonb", "{\"ab\": 1.0}"),
    ("a_inet", "inet", "10.0.0.1/24"),
    ("a_ints", "integer[]", "{1,2}"),
    ("a_texts", "text[]", "{ab,c}"),
    ("a_enum", "mood", "ok"),
];

const LITERALS: [&str; 4] = ["NULL", "1", "1.5", "'1'"];

const OPERATORS: [&str; 8] = ["=", "<", "+", "-", "*", "/", "%", "||"];

/// Expression templates over a pair of values, `{a}` and `{b}`.
const PAIRS: [&str; 8] = [
    "CASE WHEN a_bool THEN {a} ELSE {b} END",
    "coalesce({a}, {b})",
    "greatest({a}, {b})",
    "nullif({a}, {b})",
    "ARRAY[{a}, {b}]",
    "{a} FROM m UNION SELECT {b}",
    "{a} IS DISTINCT FROM {b}",
    "{a} IN (SELECT {b} FROM m)",
];

/// Templates of function calls, separated by blanks. A bare name takes the value as its only argument.
const FUNCTIONS: &str = "abs ceil floor round round({a},1) trunc sign sqrt exp ln power({a},2) mod({a},2) length octet_length lower upper \
    btrim left({a},1) substr({a},1) replace({a},'a','b') md5 concat({a},'x') quote_literal format('%s',{a}) to_char({a},'99') \
    date_trunc('day',{a}) date_part('epoch',{a}) isfinite to_json to_jsonb cardinality array_to_string({a},',') unnest pg_typeof \
    count sum avg min max stddev_pop array_agg string_agg({a},',') json_agg bool_and";

/// Queries that pass on the column `v` of the query `{q}`.
const NESTINGS: [&str; 13] = [
    "SELECT v FROM ({q}) q",
    "SELECT DISTINCT v FROM ({q}) q",
    "SELECT v FROM ({q}) q GROUP BY v",
    "SELECT v FROM ({q}) q ORDER BY v LIMIT 1",
    "SELECT coalesce(v, v) AS v FROM ({q}) q",
    "SELECT CASE WHEN v IS NOT NULL THEN v END AS v FROM ({q}) q",
    "SELECT (array_agg(v))[1] AS v FROM ({q}) q",
    "SELECT first_value(v) OVER () AS v FROM ({q}) q",
    "SELECT (SELECT v FROM ({q}) q ORDER BY v LIMIT 1) AS v",
    "SELECT v FROM ({q}) q UNION ALL SELECT NULL WHERE false",
    "WITH q AS ({q}) SELECT a.v FROM q a JOIN q b USING (v)",
    "SELECT w AS v FROM ({q}) q, LATERAL (VALUES (v)) l (w)",
    "SELECT unnest(ARRAY[v]) AS v FROM ({q}) q",
];

fn statements() -> Vec<String> {
    let values: Vec<&str> = COLUMNS.iter().map(|(name, ..)| *name).chain(LITERALS).collect();
    let pairs: Vec<String> = OPERATORS.iter().map(|operator| format!("{{a}} {operator} {{b}}")).chain(PAIRS.map(String::from)).collect();
    let calls = FUNCTIONS.split_whitespace().map(|call| if call.contains('(') { call.to_string() } else { format!("{call}({{a}})") });
    let mut forms: Vec<String> = calls.chain(COLUMNS.iter().map(|(_, ty, _)| format!("CAST({{a}} AS {ty})"))).collect();
    forms.extend(values.iter().flat_map(|b| pairs.iter().map(move |pair| pair.replace("{b}", b))));
    let mut queries: Vec<String> = forms.iter().map(|form| format!("SELECT {form} FROM m")).collect();
    for outer in NESTINGS {
        queries.extend(NESTINGS.map(|inner| outer.replace("{q}", inner).replace("{q}", "SELECT {a} AS v FROM m")));
    }
    queries.iter().flat_map(|query| values.iter().map(|a| query.replace("{a}", a))).collect()
}

/// Formats the compared parts of an outcome: the types with their modifiers and the sorted values, or the SQLSTATE.
fn compared(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Answer(answer) => {
            let types: Vec<_> = answer.columns.iter().flatten().map(|column| (column.oid.min(FIRST_USER_OID), column.modifier)).collect();
            let mut values: Vec<_> = answer.rows.iter().flatten().collect();
            values.sort();
            format!("{types:?} {values:?}")
        }
        Outcome::Refused(report) => report.code.clone(),
        other => format!("{other:?}"),
    }
}

#[derive(Default)]
struct Tally {
    all: u32,
    same: u32,
}

impl Tally {
    fn print_share(&self, what: &str) {
        let share = f64::from(self.same) / f64::from(self.all);
        println!("PostgreSQL {what} {} statements, and Quire agrees on {}: {:.2} %", self.all, self.same, 100.0 * share);
    }
}

pub(crate) async fn run(is_short: bool, postgres: &Postgres, engine: Engine) -> Result<()> {
    let mut servers = Servers::start(postgres, Quire::builder().allow_log("").start().await?, engine).await?;
    servers.on_both("CREATE TYPE mood AS ENUM ('sad', 'ok')").await?;
    servers.on_both(&format!("CREATE TABLE m ({})", COLUMNS.map(|(name, ty, _)| format!("{name} {ty}")).join(", "))).await?;
    servers.on_both(&format!("INSERT INTO m VALUES ({})", COLUMNS.map(|(.., value)| format!("'{value}'")).join(", "))).await?;

    let (mut answers, mut refusals) = (Tally::default(), Tally::default());
    let mut found = 0;
    let sample = engine.take_half(statements().into_iter().step_by(SHORT_STEP));
    for sql in if is_short { sample.collect() } else { statements() } {
        let sent = Sent { sql, simple: true, parameters: vec![] };
        let (theirs, ours) = (servers.theirs(&sent).await, servers.ours(&sent).await?);
        let tally = if matches!(theirs, Outcome::Answer(_)) { &mut answers } else { &mut refusals };
        tally.all += 1;
        if compared(&theirs) == compared(&ours) {
            tally.same += 1;
            continue;
        }
        let differs = difference(&theirs, &ours, Reading { ordered: false, errors: true });
        if Seen::new(&sent.sql, differs.as_ref(), &theirs, &ours).find_in(known::OF_TYPES).is_none() {
            found += 1;
            let message = if let Outcome::Refused(report) = &ours { report.message.as_str() } else { "" };
            println!("{}: PostgreSQL {}, Quire {} {message}", sent.sql, compared(&theirs), compared(&ours));
        }
    }
    answers.print_share("answers");
    refusals.print_share("refuses");
    ensure!(found == 0, "{found} answers differ");
    Ok(())
}
