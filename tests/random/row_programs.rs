//! Compares a statement with `quire.row_programs` on and off, over indexed tables that have segments, delta rows and the transaction's own
//! rows.

use anyhow::{Result, ensure};
use quire_tests::pg::{PgError, Protocol, Session};
use quire_tests::{Quire, Random};

use crate::Length;

const FORMS: &str = include_str!("row_programs.sql");
/// The number of statements that run against the same tables.
const ROUND: u64 = 200;
/// The number of rows at which the server writes a segment. The first two loads of a table reach it, and later changes stay outside
/// segments.
const SEAL_ROWS: u64 = 100;

const TABLES: &str = "DROP TABLE IF EXISTS item, shop, part;
    CREATE TABLE shop (id int PRIMARY KEY, city text);
    INSERT INTO shop SELECT g, (ARRAY['a', 'ab', 'B'])[g % 4] FROM generate_series(1, 7) g;
    CREATE TABLE item (id int PRIMARY KEY, up bigint, shop int, rank smallint, name varchar(9), price numeric(6,2), done bool, tags int[]);
    CREATE TABLE part (LIKE item) PARTITION BY RANGE (shop);
    CREATE TABLE part_low PARTITION OF part FOR VALUES FROM (0) TO (4);
    CREATE TABLE part_rest PARTITION OF part DEFAULT;
    CREATE INDEX ON part (rank)";

const INDEXES: &[&str] = &[
    "(up)",
    "(shop, rank)",
    "(shop, price DESC, id)",
    "(rank NULLS FIRST, id DESC)",
    "(name)",
    "(lower(name), rank)",
    "(price) WHERE NOT done",
    "(done, id)",
    "USING gin (tags)",
];

/// The expressions that generated statements use, in which `#` stands for the relation.
const COLUMNS: &[&str] = &["#.id", "#.shop", "#.rank", "#.name", "lower(#.name)", "#.price"];
const TESTS: &[&str] = &[
    "#.id {operator} {id}",
    "#.id BETWEEN {id} AND {id}",
    "#.id IN ({id}, {id}, {small})",
    "#.up = {id}",
    "#.shop = {small}",
    "#.shop = {small} AND {small} {operator} #.rank",
    "#.shop = ANY (ARRAY[{small}, {small}]) AND #.rank IN ({small}, {small})",
    "#.rank {operator} {small} * 10000",
    "(#.shop, #.rank) {operator} ({small}, {small})",
    "(#.rank, #.id) {operator} ({small}, {id})",
    "(#.rank > 3 OR #.rank = 3 AND #.id > {id})",
    "#.name {operator} {text}",
    "lower(#.name) = {text}",
    "#.name LIKE {text} || '%'",
    "#.price {operator} {small} / 8.0 AND NOT #.done",
    "#.price {operator} {small}",
    "{column #} IS {not} NULL",
    "{not} #.done",
    "#.tags && ARRAY[{small}]",
    "{small} = ANY (#.tags)",
];

pub(crate) async fn run(mut length: Length) -> Result<()> {
    let quire = Quire::builder().seal_rows(SEAL_ROWS).start().await?;
    let mut session = Session::open(quire.address()).await?;
    let forms: Vec<&str> = FORMS.lines().filter(|line| !line.starts_with("--")).collect();
    let (mut cases, mut found) = (0, 0);
    'rounds: for seed in length.first_seed.. {
        load(&mut session, seed).await?;
        for number in 1..=ROUND {
            let mut drawn = Drawn { random: Random::new(seed, number), parameters: vec![] };
            let form = *drawn.random.pick(&forms);
            let sql = drawn.text(form);
            session.run(Protocol::Simple, "SAVEPOINT s; SET quire.row_programs = off").await?;
            let planned = drawn.answer(&mut session, &sql).await?;
            session.run(Protocol::Simple, "ROLLBACK TO s").await?;
            let by_program = drawn.answer(&mut session, &sql).await?;
            session.run(Protocol::Simple, if by_program.is_ok() { "RELEASE s" } else { "ROLLBACK TO s; RELEASE s" }).await?;
            if planned != by_program || planned.is_err() {
                found += 1;
                println!("-- FAMILY=row_programs SEED={seed} COUNT={number}, with {:?}\n{sql};", drawn.parameters);
                println!("-- off: {planned:?}\n-- on: {by_program:?}\n");
            }
            cases += 1;
            if length.is_over(cases) {
                break 'rounds;
            }
        }
        session.run(Protocol::Simple, "COMMIT").await?;
    }
    println!("{cases} cases, {found} differ");
    ensure!(found == 0, "answers differ");
    Ok(())
}

/// Makes the tables, and leaves a transaction open that has changed them.
async fn load(session: &mut Session, seed: u64) -> Result<()> {
    let mut random = Random::new(seed, 0);
    let below = |column: u32, end: u32| format!("(abs(hashtext(g || ' {seed} {column}')::int8) % {end})::int");
    let [shop, rank, name, price, done] = [below(1, 9), below(2, 9), below(3, 7), below(4, 30), below(5, 3)];
    let insert = |ids: &str| {
        format!(
            "INSERT INTO item SELECT g, nullif(g / 3, 0), nullif({shop}, 8), nullif({rank}, 8), (ARRAY['', 'a', 'ab', 'Ab', 'a_c', 'B'])[{name}],
             nullif({price}, 29) / 4.0, nullif({done}, 2) = 1, ARRAY[{rank}, {name}] FROM generate_series({ids}) g"
        )
    };
    let mut statements = vec![TABLES.to_string(), insert("1, 200, 2"), insert("2, 200, 2"), insert("201, 220")];
    for index in INDEXES {
        if random.chance(75) {
            statements.insert(*random.pick(&[1, statements.len()]), format!("CREATE INDEX ON item {index}"));
        }
    }
    let changes =
        ["INSERT INTO part TABLE item", "UPDATE item SET rank = shop WHERE id % 11 = 0", "DELETE FROM item WHERE id % 17 = 0", "BEGIN"];
    for sql in statements.into_iter().chain(changes.map(String::from)).chain([insert("221, 240")]) {
        session.run(Protocol::Simple, &sql).await?;
    }
    Ok(())
}

/// The random generator and the collected parameters for one statement.
struct Drawn {
    random: Random,
    parameters: Vec<(u32, Option<String>)>,
}

impl Drawn {
    /// Fills the placeholders of an SQL template with random choices.
    fn text(&mut self, form: &str) -> String {
        let Some((before, (name, rest))) = form.split_once('{').and_then(|(before, rest)| Some((before, rest.split_once('}')?))) else {
            return form.to_string();
        };
        let (name, relation) = name.split_once(' ').unwrap_or((name, ""));
        let choice = self.choice(name).replace('#', relation);
        format!("{before}{}{}", self.text(&choice), self.text(rest))
    }

    fn choice(&mut self, name: &str) -> String {
        let choices: &[&str] = match name {
            "id" | "small" | "count" | "text" => return self.value(name),
            "test" => TESTS,
            "column" => COLUMNS,
            "order" => &["#.id {direction}", "{column #} {direction}, #.id {direction}", "#.shop, {column #} {direction}, #.id"],
            "direction" => &["", "", "DESC", "DESC", "NULLS FIRST", "DESC NULLS LAST"],
            "operator" => &["<", "<=", ">", ">=", "<>", "=", "="],
            "join" => &["JOIN", "LEFT JOIN", "RIGHT JOIN"],
            "union" => &["UNION", "UNION ALL"],
            "not" => &["", "NOT"],
            _ => unreachable!("there is no {{{name}}}"),
        };
        self.random.pick(choices).to_string()
    }

    /// Generates a random value, as either a literal or a parameter.
    fn value(&mut self, name: &str) -> String {
        let (oid, value) = match name {
            "text" => (25, self.random.pick(&["", "a", "ab", "a_", "a\\_", "b", "B"]).to_string()),
            _ => (23, self.random.between(0, if name == "id" { 250 } else { 8 }).to_string()),
        };
        if self.random.chance(50) {
            return if name == "text" { format!("'{value}'") } else { value };
        }
        self.parameters.push((oid, self.random.chance(95).then_some(value)));
        format!("${}", self.parameters.len())
    }

    /// Runs a statement with its parameters, and returns its rows or its error message.
    async fn answer(&self, session: &mut Session, sql: &str) -> Result<Result<Vec<String>, String>> {
        let answer = match session.run_with(sql, &self.parameters).await {
            Err(PgError::Server(report)) => return Ok(Err(report.message)),
            answer => answer?,
        };
        let line = |row: &Vec<Option<String>>| row.iter().map(|value| value.as_deref().unwrap_or("NULL")).collect::<Vec<_>>().join("|");
        let mut rows: Vec<String> = answer.rows.iter().map(line).collect();
        if sql.rsplit_once("ORDER BY").is_none_or(|(_, rest)| rest.matches(')').count() > rest.matches('(').count()) {
            rows.sort();
        }
        Ok(Ok(rows))
    }
}
