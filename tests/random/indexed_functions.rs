//! Indexes over users' functions that read settings, over casts that fail for some rows, and over plain columns.
//!
//! [`against_postgres`] reads and writes such a table on both servers. [`before_and_after`] needs no PostgreSQL: it checks that CREATE
//! INDEX changes no answer, under settings that change from statement to statement.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quire_tests::pg::{PgError, Protocol, Session};
use quire_tests::{Quire, Random};

use crate::Length;
use crate::postgres::Postgres;
use crate::servers::{Engine, Outcome, Servers};
use crate::templates::{Grammar, differs, simple};

const GRAMMAR: &str = include_str!("indexed_functions.sql");
/// The number of statements that run against one table.
const ROUND: usize = 30;
/// The number of index keys that one round of the test uses.
const KEYS: usize = 3;
const SMALL_ROWS: u64 = 150;
/// The number of rows in a large table, enough for its segment to store its index data.
const LARGE_ROWS: u64 = 4200;
/// One in this many rounds uses a large table.
const LARGE_EVERY: u64 = 6;

/// The random choices for one round of the test, which has its own table and indexes.
struct Round<'a> {
    grammar: &'a Grammar,
    random: Random,
    /// The round's index keys, each with a condition that the index can answer.
    keys: Vec<(&'static str, &'static str)>,
    rows: u64,
}

impl<'a> Round<'a> {
    fn new(grammar: &'a Grammar, seed: u64) -> Round<'a> {
        let mut random = Random::new(seed, 0);
        let mut key = || random.pick(grammar.choices("key")).split_once(" ## ").expect("a key has a condition");
        let keys = (0..KEYS).map(|_| key()).collect();
        Round { grammar, random, keys, rows: if seed.is_multiple_of(LARGE_EVERY) { LARGE_ROWS } else { SMALL_ROWS } }
    }

    /// Expands a grammar rule at random. `KEY` and `TEST` stand for one of the round's index keys and its condition, and `OTHER` for the
    /// condition of any key.
    fn draw(&mut self, rule: &str) -> String {
        let ((key, test), (other_key, other)) = (*self.random.pick(&self.keys), *self.random.pick(&self.keys));
        let choice = self.random.pick(self.grammar.choices(rule)).replace("OTHER", &other.replace("KEY", other_key));
        let choice = choice.replace("TEST", test).replace("KEY", key);
        self.grammar.fill(&choice, &mut self.random)
    }

    /// Returns statements that recreate the table with rows in segments, newer rows and deleted rows. Some rounds have rows for which casts
    /// fail.
    fn table(&mut self) -> Vec<String> {
        let rows = self.grammar.choices("rows")[0];
        let mut insert = |from: u64, to: u64| self.grammar.fill(&format!("{rows} FROM generate_series({from}, {to}) g"), &mut self.random);
        let mut statements = vec![insert(1, self.rows), insert(self.rows + 1, self.rows + 20)];
        statements.insert(0, self.grammar.choices("table").join("; "));
        statements.push(self.draw("spoiling"));
        statements
    }

    /// Returns a CREATE INDEX statement for each of the round's keys.
    fn indexes(&mut self) -> Vec<String> {
        let mut indexes = vec![];
        for (key, _) in self.keys.clone() {
            let rule = if key.starts_with("/* gin */") { "inverted index" } else { "index" };
            let choice = self.random.pick(self.grammar.choices(rule)).replace("KEY", key);
            indexes.push(format!("CREATE INDEX ON fact {}", self.grammar.fill(&choice, &mut self.random)));
        }
        indexes
    }
}

/// Compares queries over indexed expressions with PostgreSQL. PostgreSQL gets only the unique indexes, because its indexes are right only
/// while the settings stay, and reject rows for which an expression fails.
pub(crate) async fn against_postgres(mut length: Length, postgres: &Postgres, engine: Engine) -> Result<()> {
    let quire = Quire::builder().seal_rows(100).seal_age(Duration::from_millis(50)).allow_log("");
    let (mut servers, grammar) = (Servers::start(postgres, quire.start().await?, engine).await?, Grammar::of(GRAMMAR));
    servers.on_both(&grammar.choices("functions").join("; ")).await?;
    let (mut cases, mut found) = (0, 0);
    'rounds: for seed in length.first_seed.. {
        let mut round = Round::new(&grammar, seed);
        let setup = [vec![round.draw("settings")], round.table(), vec![round.draw("unique table")]].concat();
        for sql in &setup {
            servers.on_both(sql).await?;
        }
        let indexes = round.indexes();
        for sql in &indexes {
            ensure!(matches!(servers.ours(&simple(sql)).await?, Outcome::Answer(_)), "Quire refuses {sql}");
        }
        let context = format!("FAMILY=function_indexes SEED={seed} COUNT={ROUND}\n{};\n{};", setup[0], indexes.join(";\n"));
        for _ in 0..ROUND {
            let rule = *round.random.pick(&["query", "query", "query", "change", "unique change", "unique change"]);
            let late = servers.late;
            let is_different = differs(&mut servers, &round.draw(rule), &context).await?;
            let is_late = servers.late > late;
            // Without row programs each call of a function is a planned query, and a large table's calls can take longer than the limit.
            let is_excused = is_late && !servers.is_lost && engine == Engine::DataFusion && round.rows == LARGE_ROWS;
            found += u64::from(is_different && !is_excused);
            cases += 1;
            if length.is_over(cases) {
                break 'rounds;
            }
            // The new session lacks the round's settings, and only PostgreSQL has made the statement's changes.
            if is_late {
                continue 'rounds;
            }
        }
    }
    println!("{cases} cases, {found} differ, {} without an answer in time", servers.late);
    ensure!(found == 0, "answers are wrong");
    Ok(())
}

pub(crate) async fn before_and_after(mut length: Length) -> Result<()> {
    let quire = Quire::builder().seal_rows(100).start().await?;
    let (mut session, grammar) = (Session::open(quire.address()).await?, Grammar::of(GRAMMAR));
    run(&mut session, &grammar.choices("functions").join("; ")).await?;
    let (mut cases, mut found) = (0, 0);
    'rounds: for seed in length.first_seed.. {
        let mut round = Round::new(&grammar, seed);
        for sql in round.table() {
            run(&mut session, &sql).await?;
        }
        let mut statements = vec![];
        for _ in 0..ROUND {
            let rule = *round.random.pick(&["query", "query", "query", "query of two tests", "change"]);
            let prelude = [round.draw("settings"), round.draw("engine"), round.draw("own rows")].join("; ");
            let sql = round.draw(rule);
            statements.push((answer(&mut session, &prelude, &sql).await?, rule, prelude, sql));
        }
        let indexes = round.indexes().join(";\n");
        run(&mut session, &format!("{};\n{indexes}", round.draw("settings"))).await?;
        for (before, rule, prelude, sql) in statements {
            let after = answer(&mut session, &prelude, &sql).await?;
            // An index that serves one test may leave out the row for which the other test fails.
            let is_spared = rule == "query of two tests" && before.is_err();
            if before != after && !is_spared {
                found += 1;
                println!("-- FAMILY=create_index SEED={seed} COUNT={ROUND}\n{indexes};\n{prelude};\n{sql};");
                println!("-- before: {before:?}\n-- after: {after:?}\n");
            }
            cases += 1;
            if length.is_over(cases) {
                break 'rounds;
            }
        }
    }
    println!("{cases} cases, {found} differ");
    ensure!(found == 0, "answers differ");
    Ok(())
}

async fn run(session: &mut Session, sql: &str) -> Result<()> {
    session.run(Protocol::Simple, sql).await.map(drop).with_context(|| sql.to_string())
}

/// The rows or the SQLSTATE of a statement, in a transaction that is rolled back.
async fn answer(session: &mut Session, prelude: &str, sql: &str) -> Result<Result<Vec<Vec<Option<String>>>, String>> {
    run(session, &format!("BEGIN; {prelude}")).await?;
    let answer = match session.run(Protocol::Simple, sql).await {
        Err(PgError::Server(report)) => {
            ensure!(report.code.starts_with("22") || report.code.starts_with("23"), "{sql}: {} {}", report.code, report.message);
            Err(report.code)
        }
        answer => {
            let mut rows = answer?.rows;
            if !sql.contains("ORDER BY") {
                rows.sort();
            }
            Ok(rows)
        }
    };
    run(session, "ROLLBACK").await?;
    Ok(answer)
}
