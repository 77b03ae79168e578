//! Sorts, groups, joins and windows over values that are hard to compare, of each type, in small batches: equal ones that are spelled differently,
//! the ends of what a type holds, NULLs within arrays and rows. An operator may compare otherwise between batches than within one.

use std::time::Duration;

use anyhow::{Result, ensure};
use quire_tests::{Quire, Random};

use crate::Length;
use crate::compare::{Reading, difference};
use crate::findings::shown;
use crate::known::{self, Seen};
use crate::postgres::Postgres;
use crate::sending::Sent;
use crate::servers::{Engine, Outcome, Servers};

const FORMS: &str = include_str!("awkward_values.sql");

const DEFINED: &str = "CREATE TYPE mood AS ENUM ('sad', 'ok', 'happy'); CREATE TYPE pair AS (a int, b text)";

/// The number of rows in the test table. They are inserted in three commits.
const ROWS: usize = 90;

/// The number of statements that run against one table.
const ROUND: u64 = 20;

/// Queries that pass the test values on through different constructs. Each must preserve the values' type.
const VIEWS: &[&str] = &[
    "SELECT id, g, CASE WHEN id % 9 > 0 THEN v END AS v FROM kept",
    "SELECT id, g, coalesce(v, lag(v) OVER (ORDER BY id)) AS v FROM kept",
    "SELECT id, g, lead(v) OVER (ORDER BY id) AS v FROM kept",
    "SELECT id, g, first_value(v) OVER (PARTITION BY id / 2 ORDER BY id) AS v FROM kept",
    "SELECT id, g, (SELECT v FROM kept b WHERE b.id = a.id + 1) AS v FROM kept a",
    "SELECT id, g, v FROM kept WHERE g = 0 UNION ALL SELECT id, g, v FROM kept WHERE g > 0",
    "SELECT 91 AS id, 0 AS g, NULL AS v UNION SELECT id, g, v FROM kept",
    "SELECT DISTINCT ON (id) id, g, v FROM kept ORDER BY id",
    "SELECT id, g, v FROM kept GROUP BY id, g, v",
    "SELECT a.id, a.g, b.v FROM kept a LEFT JOIN LATERAL (SELECT v FROM kept WHERE id > a.id ORDER BY id LIMIT 1) b ON true",
    "SELECT id, a.g, v FROM kept a FULL JOIN kept b USING (id, v) WHERE a.g >= 0",
    "WITH RECURSIVE r AS (SELECT id, g, v FROM kept WHERE id < 46 UNION ALL SELECT id + 45, g, v FROM r WHERE id < 46) SELECT * FROM r",
];

/// The tested types, each with its values separated by `|`.
const TYPES: &[(&str, &str)] = &[
    ("int2", "-32768|32767|0|1|-1"),
    ("int8", "-9223372036854775808|9223372036854775807|0|5"),
    ("numeric", "1|1.0|1.00|NaN|-0.5|1e40|0|10|9.99|-1e-20|Infinity|-Infinity"),
    ("numeric(8,2)", "1|-1|0|999999.99|10|9.99"),
    ("float4", "0|-0|NaN|-NaN|inf|-inf|1.5|1e-40"),
    ("float8", "0|-0|NaN|-NaN|inf|-inf|1.5|-1.5"),
    ("bool", "t|f"),
    ("text", "|a|a |A|é|a very long text indeed 1|a very long text indeed 2|z"),
    ("char(3)", "|a|a |a\t|b| a"),
    ("bpchar", "| |a|a |a\t|b| a"),
    ("bytea", "\\x|\\x00|\\x0000|\\xff|\\x7f80"),
    ("date", "infinity|-infinity|2020-01-01|0001-01-01 BC|5874897-12-31"),
    ("time", "00:00|24:00|12:00:00.000001"),
    ("timetz", "12:00+01|11:00+00|23:00-12|00:00+14|12:00+00"),
    ("timestamp", "infinity|-infinity|2020-01-01|1969-12-31 23:59:59.999999"),
    ("timestamptz", "infinity|-infinity|2020-01-01+00|2019-12-31 19:00-05|1800-01-01"),
    ("interval", "1 mon|30 days|720 hours|31 days|-1 day|1 mon -31 days|0|1 day|25 hours"),
    ("uuid", "00000000-0000-0000-0000-000000000001|ffffffff-0000-0000-0000-00000000000a|80000000-0000-0000-0000-00000000000a"),
    ("jsonb", "1|1.0|null|true|\"a\"|[]|[1]|[null]|{}|{\"a\":1}|{\"a\":1.0}|10|9|[1,2]|[3]"),
    ("inet", "10.0.0.9|10.0.0.10/8|10.0.0.10|::1|9.0.0.0/8|10.0.0.0/7"),
    ("macaddr", "00:00:00:00:00:01|ff:00:00:00:00:0a"),
    ("int4[]", "{}|{NULL}|{1}|{1,NULL}|{1,2}|{NULL,1}|{2}|{-1}"),
    ("text[]", "{}|{NULL}|{\"\"}|{a}|{a,NULL}|{a,b}|{ab}"),
    ("numeric[]", "{1}|{1.0}|{NULL}|{10}|{9}|{NaN}|{}|{-1}"),
    ("float8[]", "{0}|{-0}|{NaN}|{-NaN}|{NULL}|{1}|{-inf}"),
    ("interval[]", "{1 mon}|{30 days}|{31 days}|{NULL}|{1000 hours}"),
    ("mood", "sad|ok|happy"),
    ("mood[]", "{sad}|{happy}|{ok,NULL}|{ok,sad}|{NULL}"),
    ("pair", "(1,a)|(1,)|(,a)|(,)|(10,a)|(9,b)|(1,\"\")"),
    ("int4range", "empty|[1,3)|(,3)|[1,)|(,)|[1,2]|[-5,9)|[10,11)"),
    ("numrange", "empty|[1,3)|[1.0,3)|(1,3)|[1,3]|(,3)|[10,11)|[9,11)"),
    ("money", "-1|0|22|3"),
    ("varbit", "|0|00|1|01|10"),
    ("oid", "1|4294967295|2147483648"),
    ("tsvector", "a|b c|a:1||z"),
    ("name", "a|b|B"),
    ("jsonb[]", "{1}|{1.0}|{10}|{9}|{NULL}|{null}|{}|{true}|{9,1}"),
    ("pair[]", "{\"(1,a)\"}|{\"(1,)\"}|{\"(10,a)\"}|{\"(9,b)\"}|{NULL}|{}"),
];

pub(crate) async fn run(mut length: Length, postgres: &Postgres, engine: Engine) -> Result<()> {
    let quire = Quire::builder().seal_rows(1).seal_age(Duration::from_millis(50)).allow_log("");
    let mut servers = Servers::start(postgres, quire.start().await?, engine).await?;
    servers.on_both(DEFINED).await?;
    let forms: Vec<&str> = FORMS.lines().filter(|line| !line.starts_with("--")).collect();
    let (mut cases, mut found) = (0, 0);
    'rounds: for seed in length.first_seed.. {
        let (ty, values) = TYPES[seed as usize % TYPES.len()];
        let values: Vec<String> = values.split('|').map(|value| format!("'{value}'::{ty}")).collect();
        let mut random = Random::new(seed, 0);
        // Then no column has the type: each statement computes its values of texts.
        let is_computed = random.chance(25);
        let view = (!is_computed && random.chance(50)).then(|| *random.pick(VIEWS));
        load(&mut servers, if is_computed { "text" } else { ty }, &values, &mut random).await?;
        if let Some(view) = view {
            servers.on_both(&format!("ALTER TABLE m RENAME TO kept; CREATE VIEW m AS {view}")).await?;
        }
        servers.cut_rows(seed).await?;
        for number in 1..=ROUND {
            let mut random = Random::new(seed, number);
            let form = *random.pick(&forms);
            let written = if is_computed { with_casts(form, ty) } else { form.to_string() };
            let sent = Sent { sql: drawn(&written, &values, &mut random), parameters: vec![], simple: true };
            // Not every type has an order, a `min`, or arrays.
            if let theirs @ Outcome::Answer(_) = servers.theirs(&sent).await {
                let ours = servers.ours(&sent).await?;
                if let Some(differs) = difference(&theirs, &ours, Reading { ordered: true, errors: true })
                    && Seen::new(&sent.sql, Some(&differs), &theirs, &ours).find_in(known::OF_TYPES).is_none()
                {
                    found += 1;
                    println!(
                        "-- FAMILY=awkward_values SEED={seed} COUNT={number}, of {ty}, from {}\n{};",
                        view.unwrap_or("the table"),
                        sent.sql
                    );
                    println!("-- PostgreSQL: {}\n-- Quire: {}\n", shown(&theirs), shown(&ours));
                }
                cases += 1;
            }
            if length.is_over(cases) {
                break 'rounds;
            }
        }
    }
    println!("{cases} cases, {found} differ");
    servers.print_distributed().await?;
    ensure!(found == 0, "answers are wrong");
    Ok(())
}

/// Creates the test table on both servers with random values of one type. Some values repeat in runs that are longer than a batch.
async fn load(servers: &mut Servers, ty: &str, values: &[String], random: &mut Random) -> Result<()> {
    let index = if random.chance(50) { "; CREATE INDEX ON m (v)" } else { "" };
    servers
        .on_both(&format!(
            "DROP TABLE IF EXISTS kept CASCADE; DROP TABLE IF EXISTS m; CREATE TABLE m (id int PRIMARY KEY, g int, v {ty}){index}"
        ))
        .await?;
    let mut rows = vec![];
    while rows.len() < ROWS {
        let value = if random.chance(12) { "NULL" } else { random.pick(values) };
        for _ in 0..*random.pick(&[1, 1, 1, 2, 9]) {
            rows.push(format!("({}, {}, {value})", rows.len() + 1, random.between(0, 2)));
        }
    }
    for rows in rows[..ROWS].chunks(ROWS / 3) {
        servers.on_both(&format!("INSERT INTO m VALUES {}", rows.join(", "))).await?;
    }
    Ok(())
}

/// Replaces each `v` in an SQL template with `v::type`.
fn with_casts(form: &str, ty: &str) -> String {
    let ends_word = |c: char| !c.is_alphanumeric() && c != '_';
    let cast = |piece: &str| match piece.strip_prefix('v') {
        Some(rest) if rest.chars().all(ends_word) => format!("v::{ty}{rest}"),
        _ => piece.to_string(),
    };
    form.split_inclusive(ends_word).map(cast).collect()
}

/// Fills the placeholders of an SQL template with random choices.
fn drawn(form: &str, values: &[String], random: &mut Random) -> String {
    let Some((before, (name, rest))) = form.split_once('{').and_then(|(before, rest)| Some((before, rest.split_once('}')?))) else {
        return form.to_string();
    };
    let choice = match name {
        "value" => random.pick(values).clone(),
        "id" => random.between(1, ROWS as u64).to_string(),
        "count" => random.pick(&[1, 3, 12]).to_string(),
        "direction" => random.pick(crate::forms::DIRECTIONS).to_string(),
        "operator" => random.pick(&["<", "<=", ">", ">=", "<>", "="]).to_string(),
        _ => unreachable!("there is no {{{name}}}"),
    };
    format!("{before}{choice}{}", drawn(rest, values, random))
}
