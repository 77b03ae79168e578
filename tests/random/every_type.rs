//! Ordinary statements over a column of each type, with literals and with parameters that have no type: the random ones know only a few types.

use std::time::Duration;

use anyhow::{Result, ensure};
use quire_tests::Quire;

use crate::compare::{Reading, difference};
use crate::findings::shown;
use crate::known::{self, Seen};
use crate::postgres::Postgres;
use crate::sending::Sent;
use crate::servers::{Engine, Outcome, Servers};

const FORMS: &str = include_str!("every_type.sql");

/// The short run tests each statement with one in this many types.
const SHORT_STRIDE: usize = 5;

const DEFINED: &str =
    "CREATE TYPE mood AS ENUM ('sad', 'ok', 'happy'); CREATE TYPE pair AS (a int, b text); CREATE DOMAIN posint AS int CHECK (VALUE > 0)";

/// The tested types, each with two values, the lesser first.
const TYPES: &[(&str, &str, &str)] = &[
    ("int2", "1", "7"),
    ("int4", "1", "7"),
    ("int8", "1", "7"),
    ("numeric", "1.5", "22.25"),
    ("numeric(8,2)", "1.5", "22.25"),
    ("float4", "1.5", "2.25"),
    ("float8", "1.5", "2.25"),
    ("bool", "f", "t"),
    ("text", "a", "b"),
    ("varchar(5)", "a", "b"),
    ("char(3)", "a", "b"),
    ("bpchar", "a ", "b  "),
    ("bytea", "\\x01", "\\x02"),
    ("date", "2020-01-01", "2021-02-03"),
    ("time", "01:02:03", "04:05:06"),
    ("timetz", "01:02:03+01", "04:05:06+01"),
    ("timestamp", "2020-01-01 01:00", "2021-02-03 02:00"),
    ("timestamptz", "2020-01-01 01:00+00", "2021-02-03 02:00+00"),
    ("interval", "1 day", "2 mons"),
    ("uuid", "00000000-0000-0000-0000-000000000001", "00000000-0000-0000-0000-00000000000a"),
    ("json", "{\"a\":1}", "[2]"),
    ("jsonb", "[2]", "{\"a\":1}"),
    ("inet", "10.0.0.9", "10.0.0.10/8"),
    ("cidr", "9.0.0.0/8", "10.1.0.0/16"),
    ("macaddr", "00:00:00:00:00:01", "00:00:00:00:00:0a"),
    ("int4[]", "{1,2}", "{3}"),
    ("text[]", "{a,b}", "{c}"),
    ("numeric[]", "{1.5}", "{2.25,3}"),
    ("uuid[]", "{00000000-0000-0000-0000-000000000001}", "{00000000-0000-0000-0000-00000000000a}"),
    ("mood", "sad", "happy"),
    ("mood[]", "{sad}", "{happy,sad}"),
    ("pair", "(1,a)", "(2,b)"),
    ("posint", "1", "7"),
    ("int4range", "[1,3)", "[5,9)"),
    ("tstzrange", "[2020-01-01,2020-02-01)", "[2021-01-01,)"),
    ("money", "1.5", "22"),
    ("bit(2)", "01", "10"),
    ("varbit", "01", "101"),
    ("oid", "1", "7"),
    ("tsvector", "a", "b c"),
    ("name", "a", "b"),
];

/// Runs statements for each type on both servers, and compares those that PostgreSQL accepts. A short run takes only a sample.
pub(crate) async fn run(is_short: bool, postgres: &Postgres, engine: Engine) -> Result<()> {
    // The first statements read the delta, the others segments.
    let quire = Quire::builder().seal_rows(1).seal_age(Duration::from_millis(50)).allow_log("");
    let mut servers = Servers::start(postgres, quire.start().await?, engine).await?;
    servers.on_both(DEFINED).await?;
    let forms: Vec<&str> = FORMS.lines().filter(|line| !line.starts_with("--")).collect();
    let (mut compared, mut found) = (0, 0);
    for (at, &(ty, a, b)) in TYPES.iter().enumerate() {
        let table = format!("CREATE TABLE m (id int PRIMARY KEY, v {ty}); INSERT INTO m VALUES (1, '{a}'), (2, '{b}'), (3, NULL)");
        servers.on_both(&table).await?;
        let sample = engine.take_half(forms.iter().copied().skip(at % SHORT_STRIDE).step_by(SHORT_STRIDE));
        for form in if is_short { sample.collect() } else { forms.clone() } {
            for sent in ways(form, (ty, a, b)) {
                let Some((theirs, ours)) = answers(&mut servers, &sent).await? else { continue };
                compared += 1;
                let Some(differs) = difference(&theirs, &ours, Reading { ordered: false, errors: true }) else { continue };
                if Seen::new(&sent.sql, Some(&differs), &theirs, &ours).find_in(known::OF_TYPES).is_none() {
                    found += 1;
                    println!(
                        "-- {}, of {ty}\n{};\n-- PostgreSQL: {}\n-- Quire: {}\n",
                        differs.kind.label(),
                        sent.sql,
                        shown(&theirs),
                        shown(&ours)
                    );
                }
            }
        }
        servers.on_both("DROP TABLE m").await?;
    }
    println!("{compared} statements compared");
    ensure!(compared > forms.len(), "PostgreSQL refuses nearly all");
    ensure!(found == 0, "{found} answers differ");
    Ok(())
}

/// Instantiates an SQL template for a type with literals, and also with parameters if it is a single statement with values.
fn ways(form: &str, (ty, a, b): (&str, &str, &str)) -> Vec<Sent> {
    // As drivers cast: to a length only where that is 1 otherwise.
    let cast = if ty.starts_with("numeric(") || ty.starts_with("varchar(") { ty.split('(').next().unwrap_or(ty) } else { ty };
    let mut form = form.replace(" ;; ", "; ").replace("{T}", ty).replace("{N}", &format!("NULL::{cast}"));
    form = form.replace("{A}", &format!("{{a}}::{cast}")).replace("{B}", &format!("{{b}}::{cast}"));
    let (mut written, mut sql, mut parameters) = (String::new(), String::new(), vec![]);
    let mut rest = form.as_str();
    while let Some((at, value)) = [("{a}", a), ("{b}", b)].iter().filter_map(|(mark, value)| Some((rest.find(mark)?, *value))).min() {
        parameters.push((0, Some(value.to_string())));
        written += &format!("{}'{value}'", &rest[..at]);
        sql += &format!("{}${}", &rest[..at], parameters.len());
        rest = &rest[at + "{a}".len()..];
    }
    let has_parameters = !parameters.is_empty() && !form.contains(';');
    let bound = has_parameters.then(|| Sent { sql: sql + rest, parameters, simple: false });
    [Sent { sql: written + rest, parameters: vec![], simple: true }].into_iter().chain(bound).collect()
}

/// Runs a statement on both servers in a transaction that is rolled back, and returns both outcomes. `None` if PostgreSQL returns no
/// result.
async fn answers(servers: &mut Servers, sent: &Sent) -> Result<Option<(Outcome, Outcome)>> {
    servers.on_both("BEGIN").await?;
    let both = match servers.theirs(sent).await {
        theirs @ Outcome::Answer(_) => Some((theirs, servers.ours(sent).await?)),
        _ => None,
    };
    servers.on_both("ROLLBACK; DEALLOCATE ALL").await?;
    Ok(both)
}
