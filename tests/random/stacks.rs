//! Sorts, limits, windows, groups, joins and unions above each other, over few columns.
//!
//! A planner spares one step's work by what it knows of the rows of another: their order, their keys, how many are needed. Among the many columns
//! and expressions of `queries`, two steps seldom have a key in common. Here each reads and gives `id`, `a` and `b`, and keeps `id` unique, so
//! that every order can be total.

use std::time::Duration;

use anyhow::{Result, ensure};
use quire_tests::{Quire, Random};

use crate::compare::{Reading, difference};
use crate::findings::shown;
use crate::postgres::Postgres;
use crate::sending::Sent;
use crate::servers::{Engine, Outcome, Servers};
use crate::{Length, ROUND};

/// The table sizes that the test uses in turn. The last exceeds one batch.
const SIZES: [u64; 4] = [12, 60, 300, 9000];

/// Returns the SQL templates for the placeholder `{name}`. In them, `@` stands for the input query.
fn choices(name: &str) -> &'static [&'static str] {
    match name {
        "step" => &["{sorted}", "{sorted}", "{windows}", "{windows}", "{windows}", "{rows}", "{groups}", "{joined}", "{sets}"],
        "sorted" => &["SELECT * FROM @ q ORDER BY {order}{limit}"],
        "windows" => {
            &["SELECT id, a, {window} b FROM @ q", "SELECT id, {window} a, b FROM @ q", "SELECT id, {window} a, {window} b FROM @ q"]
        }
        "rows" => &[
            "SELECT * FROM @ q WHERE {condition}",
            "SELECT * FROM @ q WHERE {condition} {and} {condition}",
            "SELECT -id id, b a, a b FROM @ q",
            "SELECT id, {value} a, {value} b FROM @ q",
            "SELECT id * 2 + g id, a, b FROM @ q, generate_series(0, 1) g",
        ],
        "groups" => &[
            "SELECT min(id) id, a, max(b) b FROM @ q GROUP BY a",
            "SELECT max(id) id, a, b FROM @ q GROUP BY a, b",
            "SELECT min(id) id, count(*)::int a, b FROM @ q GROUP BY b",
            "SELECT id, max(a) a, min(b) b FROM @ q GROUP BY id",
            "SELECT min(id) id, count(DISTINCT b)::int a, max(a) b FROM @ q GROUP BY id % 5",
            "SELECT min(id) id, a, (array_agg(b ORDER BY {order}))[1] b FROM @ q GROUP BY a",
            "SELECT DISTINCT ON (a) * FROM @ q ORDER BY a{direction}, {order}",
            "SELECT DISTINCT * FROM @ q",
            "SELECT 1 id, {extreme}({value}) a, {extreme}({value}) b FROM @ q{where}",
        ],
        "joined" => &[
            "SELECT q.id, {side}.a, {side}.b FROM @ q JOIN {other} o ON {on}",
            "SELECT q.id, {side}.a, {side}.b FROM @ q LEFT JOIN {other} o ON {on}",
            "SELECT o.id, {side}.a, {side}.b FROM @ q RIGHT JOIN {other} o ON {on}",
            "SELECT coalesce(q.id * 2, o.id * 2 + 1) id, {side}.a, {side}.b FROM @ q FULL JOIN {other} o ON {on}",
            "SELECT * FROM @ q WHERE {not}EXISTS (SELECT FROM {other} o WHERE {on})",
            "SELECT * FROM @ q WHERE a {not}IN (SELECT a FROM {other} o WHERE id < 4)",
        ],
        "sets" => &[
            "SELECT id * 2 id, a, b FROM @ q UNION ALL SELECT id * 2 + 1, a, b FROM {other} o",
            "SELECT id * 2 + 1 id, a, b FROM {other} o UNION SELECT id * 2, a, b FROM @ q",
            "SELECT id * 2 id, {constant} a, b FROM @ q UNION ALL SELECT id * 2 + 1, {constant}, b FROM {other} o",
            "SELECT id * 2 id, {value} a, {value} b FROM @ q{where} UNION ALL SELECT id * 2 + 1, {value}, {value} FROM {other} o{where}",
            "SELECT * FROM @ q EXCEPT SELECT * FROM {other} o",
        ],
        "window" => &[
            "({of_peers} OVER ({partition}ORDER BY {key}) % 1000)::int",
            "({of_peers} OVER ({partition}) % 1000)::int",
            "({of_rows} OVER ({partition}ORDER BY {order} {frame}) % 1000)::int",
            "({of_rows} OVER (ORDER BY id{direction} {frame}) % 1000)::int",
            "({of_rows} OVER (ORDER BY id{direction} {frame}) % 1000)::int",
            "(array_agg(id) OVER ({partition}ORDER BY {order} {near}))[1]",
        ],
        "of_peers" => &["rank()", "dense_rank()", "count(*)", "count(b)", "max(b)", "min(a)", "sum(a)"],
        "of_rows" => &["{shifted}", "{shifted}", "row_number()", "ntile(3)", "sum(b)", "count(b)", "max(b)", "{chosen}"],
        "shifted" => &["lag(b)", "lag(b, 4)", "lag(id, -2)", "lead(b)", "lead(id, 3, 0)", "lead(a, -1)"],
        "chosen" => &["first_value(b)", "last_value(id)", "nth_value(id, 2)"],
        "frame" => &["", "{near}"],
        "near" => &[
            "ROWS 2 PRECEDING",
            "ROWS CURRENT ROW",
            "ROWS BETWEEN CURRENT ROW AND 2 FOLLOWING",
            "ROWS BETWEEN 1 PRECEDING AND 3 FOLLOWING",
            "ROWS BETWEEN 3 PRECEDING AND 1 PRECEDING",
            "GROUPS BETWEEN 1 PRECEDING AND 1 FOLLOWING",
        ],
        "partition" => &["", "", "", "PARTITION BY a ", "PARTITION BY b ", "PARTITION BY id % 2 "],
        "order" => &["id{direction}", "id{direction}", "{key}, id{direction}", "{key}, {key}, id{direction}"],
        "key" => &["a{direction}", "b{direction}", "{computed}{direction}"],
        "computed" => &["a + 1", "-b", "b > 0", "a IS NULL", "coalesce(a, b)"],
        "direction" => crate::forms::DIRECTIONS,
        "limit" => &["", " LIMIT 1", " LIMIT 3", " LIMIT 7", " LIMIT 30", " LIMIT 100000", " LIMIT 9 OFFSET 4", " OFFSET 3"],
        "condition" => &["a = 1", "a IS NULL", "b > 0", "b < 3", "a = b", "id % 3 = 0", "id > 5", "id < 30", "a <> 2", "a IN (1, 2)"],
        "value" => &["a", "b", "id", "1", "NULL::int", "-a", "b / 3", "coalesce(a, 0)"],
        "where" => &["", "", " WHERE {condition}", " WHERE false"],
        "extreme" => &["min", "max"],
        "constant" => &["1", "2", "NULL::int"],
        "other" => &["t", "u", "(SELECT * FROM u WHERE a = 1)", "(SELECT * FROM u ORDER BY {order} LIMIT 9)", "(SELECT id, 1 a, b FROM t)"],
        "on" => &["q.id = o.id", "q.id = o.id + 1", "q.id = o.id AND q.a = o.a", "q.id = o.id AND q.b > o.a"],
        "table" => &["t", "u"],
        "side" => &["q", "o"],
        "and" => &["AND", "OR"],
        "not" => &["", "NOT "],
        _ => unreachable!("there is no {{{name}}}"),
    }
}

/// Fills the placeholders of an SQL template with random choices.
fn drawn(form: &str, random: &mut Random) -> String {
    let Some((before, (name, rest))) = form.split_once('{').and_then(|(before, rest)| Some((before, rest.split_once('}')?))) else {
        return form.to_string();
    };
    let choice = *random.pick(choices(name));
    format!("{before}{}{}", drawn(choice, random), drawn(rest, random))
}

/// Nests query templates into one statement, each reading the previous one. The first is a table, and the last a sort.
fn stacked(steps: &[String]) -> String {
    let (table, steps) = steps.split_first().expect("there is a table");
    steps.iter().enumerate().fold(table.clone(), |below, (at, step)| step.replace('@', &if at == 0 { below } else { format!("({below})") }))
}

/// Creates the test tables on both servers. Their rows are inserted in three commits, out of order.
async fn load(servers: &mut Servers, rows: u64) -> Result<()> {
    let tables = "DROP TABLE IF EXISTS t, u; \
        CREATE TABLE t (id int PRIMARY KEY, a int, b int); CREATE TABLE u (id int PRIMARY KEY, a int NOT NULL, b int UNIQUE)";
    servers.on_both(tables).await?;
    for first in 1..=3 {
        let inserts = format!(
            "INSERT INTO t SELECT i, nullif(i * 7 % 5, 3), nullif(i * 11 % 23, 5) - 9 FROM generate_series({first}, {rows}, 3) i; \
             INSERT INTO u SELECT i, i % 4, CASE WHEN i % 5 > 0 THEN {rows} - i END FROM generate_series({first}, {rows}, 6) i"
        );
        servers.on_both(&inserts).await?;
    }
    Ok(())
}

/// Runs nested queries on both servers, and returns both outcomes if PostgreSQL has a result and Quire's differs.
async fn answers(servers: &mut Servers, steps: &[String]) -> Result<Option<(Outcome, Outcome)>> {
    let sent = Sent { sql: stacked(steps), parameters: vec![], simple: true };
    let theirs = servers.theirs(&sent).await;
    if matches!(theirs, Outcome::Late) {
        return Ok(None);
    }
    ensure!(matches!(theirs, Outcome::Answer(_)), "PostgreSQL: {}: {}", shown(&theirs), sent.sql);
    // A plan is kept the second time and used the third, and its operators may be others than the first one's.
    for _ in 0..3 {
        let ours = servers.ours(&sent).await?;
        if difference(&theirs, &ours, Reading { ordered: true, errors: true }).is_some() {
            return Ok(Some((theirs, ours)));
        }
    }
    Ok(None)
}

/// Describes how the servers differ on nested queries, after removing the nesting levels that the difference does not need.
async fn finding(servers: &mut Servers, mut steps: Vec<String>) -> Result<Option<String>> {
    let Some(mut found) = answers(servers, &steps).await? else { return Ok(None) };
    for at in (1..steps.len() - 1).rev() {
        let fewer = [&steps[..at], &steps[at + 1..]].concat();
        if let Some(again) = answers(servers, &fewer).await? {
            (steps, found) = (fewer, again);
        }
    }
    Ok(Some(format!("{};\n-- PostgreSQL: {}\n-- Quire: {}\n", stacked(&steps), shown(&found.0), shown(&found.1))))
}

pub(crate) async fn run(mut length: Length, postgres: &Postgres, engine: Engine) -> Result<()> {
    let quire = Quire::builder().seal_rows(1).seal_age(Duration::from_millis(50)).allow_log("");
    let mut servers = Servers::start(postgres, quire.start().await?, engine).await?;
    let (mut cases, mut found) = (0, 0);
    'rounds: for seed in length.first_seed.. {
        let rows = SIZES[seed as usize % SIZES.len()];
        load(&mut servers, rows).await?;
        for number in 1..=ROUND {
            let mut random = Random::new(seed, number);
            let between = std::iter::repeat_n("{step}", random.between(1, 4) as usize);
            let steps = ["{table}"].into_iter().chain(between).chain(["{sorted}"]).map(|form| drawn(form, &mut random)).collect();
            if let Some(finding) = finding(&mut servers, steps).await? {
                found += 1;
                println!("-- FAMILY=stacks SEED={seed} COUNT={number}, tables of {rows} rows\n{finding}");
            }
            cases += 1;
            if length.is_over(cases) {
                break 'rounds;
            }
        }
    }
    println!("{cases} cases, {found} differ");
    ensure!(found == 0, "answers are wrong");
    Ok(())
}
