//! Random statements, put to Quire and to a PostgreSQL of our own, whose answers are compared.
//!
//!     QUIRE_SEED=…             the seed; each difference names the one that repeats it
//!     QUIRE_RANDOM_COUNT=…     how many statements
//!     QUIRE_RANDOM_SECONDS=…   or how long; either counts once with `quire.row_programs` off and once with it on
//!     QUIRE_RANDOM_GAPS=1      the defects that `known` lists fail a run too
//!
//! Without them, a short run of fixed seeds. There are three tests: queries over many rows, sequences that change rows, and expressions
//! over the ends of what types hold, whose errors count too. Three more stand by themselves: `stacks` puts sorts, limits and windows above each
//! other, `every_type` has fixed statements for all types, and `awkward_values` sorts, groups and joins what is hard to compare.
//! `row_programs` needs no PostgreSQL: it compares row programs with DataFusion over indexed tables. `other_settings`, `function_indexes`,
//! `create_index` and `aggregate_order` draw their statements from `templates`. `serializable` runs concurrent transactions, and counts
//! their commits. `vectors` compares with pgvector, which it installs, and is left out of the short run. `grammar` has two fixed lists:
//! keywords as names, and pairs of operators. `known_examples` checks the lists of known differences.
//!
//! A round has its own seed, its own `tables` and some tens of cases over them. `queries`, `changes` and `expressions` make a syntax tree
//! (`tree`), which knows its types, so that PostgreSQL accepts nearly all of it. `case` puts it to both servers, `compare` says how the
//! answers differ, `known` and `unevaluated` which differences are no news. `reduce` makes the tree and the tables smaller for as long as they
//! differ in the same way, and `findings` tells what is left as SQL that can be run by hand.
//!
//! Every family fails if Quire answers a valid statement with an error, other rows or another type, unless `known` lists the difference.

mod aggregate_order;
mod awkward_values;
mod case;
mod changes;
mod compare;
mod edges;
mod every_type;
mod expressions;
mod findings;
mod forms;
mod grammar;
mod indexed_functions;
mod known;
mod known_examples;
mod mend;
mod other_settings;
mod postgres;
mod queries;
mod reduce;
mod row_programs;
mod sending;
mod serializable;
mod servers;
mod shrink;
mod sources;
mod stacks;
mod statements;
mod tables;
mod templates;
mod text;
mod tree;
mod type_matrix;
mod unevaluated;
mod vectors;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quire_tests::{Quire, Random};
use tokio::task::JoinSet;

use crate::case::Case;
use crate::expressions::Maker;
use crate::findings::Findings;
use crate::postgres::Postgres;
use crate::sending::Way;
use crate::servers::{Engine, Servers};
use crate::statements::Statement;
use crate::tables::Table;

/// The number of test cases that share the same tables, because creating tables takes as long as several statements.
const ROUND: u64 = 50;
/// The first seed of a short run with row programs. DataFusion's seeds lie below it. In `awkward_values` a seed chooses one of 38 types, and
/// each engine takes half of them.
const ROW_PROGRAMS_FIRST_SEED: u64 = 58;

fn number(variable: &str) -> Result<Option<u64>> {
    let value = std::env::var(variable).ok().filter(|value| !value.is_empty());
    value.map(|value| value.parse().with_context(|| format!("{variable} is a number"))).transpose()
}

/// Whether a family with a fixed list runs only a part of it. A run with a count or a time runs the whole list.
fn is_sample() -> Result<bool> {
    Ok(number("QUIRE_RANDOM_COUNT")?.or(number("QUIRE_RANDOM_SECONDS")?).is_none())
}

/// The kind of random statements that a test run generates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Family {
    Queries,
    Changes,
    Expressions,
}

#[tokio::test]
async fn queries() -> Result<()> {
    with_each_engine(Postgres::start()?, async |postgres, engine| run(Family::Queries, 350, postgres, engine).await).await
}

#[tokio::test]
async fn changes() -> Result<()> {
    with_each_engine(Postgres::start()?, async |postgres, engine| run(Family::Changes, 50, postgres, engine).await).await
}

#[tokio::test]
async fn expressions() -> Result<()> {
    with_each_engine(Postgres::start()?, async |postgres, engine| run(Family::Expressions, 1500, postgres, engine).await).await
}

#[tokio::test]
async fn every_type() -> Result<()> {
    with_each_engine(Postgres::start()?, async |postgres, engine| every_type::run(is_sample()?, postgres, engine).await).await
}

#[tokio::test]
async fn type_matrix() -> Result<()> {
    with_each_engine(Postgres::start()?, async |postgres, engine| type_matrix::run(is_sample()?, postgres, engine).await).await
}

#[tokio::test]
async fn stacks() -> Result<()> {
    with_each_engine(Postgres::start()?, async |postgres, engine| stacks::run(Length::of_engine(400, engine)?, postgres, engine).await)
        .await
}

#[tokio::test]
async fn awkward_values() -> Result<()> {
    with_each_engine(Postgres::start()?, async |postgres, engine| {
        awkward_values::run(Length::of_engine(380, engine)?, postgres, engine).await
    })
    .await
}

#[tokio::test]
async fn row_programs() -> Result<()> {
    row_programs::run(Length::of(600)?).await
}

#[tokio::test]
async fn other_settings() -> Result<()> {
    with_each_engine(Postgres::start()?, async |postgres, engine| other_settings::run(Length::of(108)?, postgres, engine).await).await
}

#[tokio::test]
async fn function_indexes() -> Result<()> {
    with_each_engine(Postgres::start()?, async |postgres, engine| {
        indexed_functions::against_postgres(Length::of(90)?, postgres, engine).await
    })
    .await
}

#[tokio::test]
async fn create_index() -> Result<()> {
    indexed_functions::before_and_after(Length::of(120)?).await
}

#[tokio::test]
async fn aggregate_order() -> Result<()> {
    aggregate_order::run(Length::of(60)?).await
}

#[tokio::test]
async fn known_examples() -> Result<()> {
    known_examples::run(is_sample()?).await
}

#[tokio::test]
async fn keywords() -> Result<()> {
    grammar::keywords().await
}

#[tokio::test]
async fn operator_pairs() -> Result<()> {
    grammar::operator_pairs().await
}

#[tokio::test]
async fn vectors() -> Result<()> {
    if Length::of(vectors::CASES)?.is_short {
        println!("skipped: pgvector is installed only for `make random-queries FAMILY=vectors`");
        return Ok(());
    }
    let directory = tempfile::Builder::new().prefix("quire-pgvector-").tempdir()?;
    let programs = postgres::install_pgvector(directory.path())?;
    with_each_engine(Postgres::start_from(programs)?, async |postgres, engine| {
        vectors::run(Length::of(vectors::CASES)?, postgres, engine).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn serializable() -> Result<()> {
    serializable::run(Length::of(1000)?).await
}

/// Runs a test with `quire.row_programs` off and then on. Nearly all tables here are small enough for the row-at-a-time executor, so
/// DataFusion would otherwise hardly be tested.
async fn with_each_engine(postgres: Postgres, family: impl AsyncFn(&Postgres, Engine) -> Result<()>) -> Result<()> {
    let planned = family(&postgres, Engine::DataFusion).await.context("with quire.row_programs off");
    planned.and(family(&postgres, Engine::RowPrograms).await)
}

/// The first seed of a test run, and its limit in cases or time.
struct Length {
    first_seed: u64,
    /// Whether this is the short run, which has a fixed seed and reports only what fails it. A long run explores new seeds.
    is_short: bool,
    cases: u64,
    time: JoinSet<()>,
}

impl Length {
    /// Reads the run's seed and length from the environment. The default is a short run of `cases` cases.
    fn of(cases: u64) -> Result<Length> {
        let (seed, given, seconds) = (number("QUIRE_SEED")?, number("QUIRE_RANDOM_COUNT")?, number("QUIRE_RANDOM_SECONDS")?);
        let is_short = seed.or(given).or(seconds).is_none();
        let new = || std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), "a new seed") % 1_000_000_000;
        let first_seed = seed.unwrap_or_else(|| if is_short { 1 } else { new() });
        let mut time = JoinSet::new();
        if let Some(seconds) = seconds {
            time.spawn(tokio::time::sleep(Duration::from_secs(seconds)));
        }
        Ok(Length { first_seed, is_short, cases: given.unwrap_or(if seconds.is_some() { u64::MAX } else { cases }), time })
    }

    /// Like [`Length::of`], but a short run gives each engine seeds of its own, so that it meets twice as many statements in its time.
    fn of_engine(cases: u64, engine: Engine) -> Result<Length> {
        let mut length = Length::of(cases)?;
        if length.is_short && engine == Engine::RowPrograms {
            length.first_seed = ROW_PROGRAMS_FIRST_SEED;
        }
        Ok(length)
    }

    fn is_over(&mut self, cases: u64) -> bool {
        cases >= self.cases || self.time.try_join_next().is_some()
    }
}

async fn run(family: Family, cases: u64, postgres: &Postgres, engine: Engine) -> Result<()> {
    let mut length = Length::of_engine(cases, engine)?;
    // Rows are sealed while the statements go on: the first ones read the delta, the others segments.
    let quire = Quire::builder().seal_rows(1).seal_age(Duration::from_millis(50)).allow_log("");
    let mut servers = Servers::start(postgres, quire.start().await?, engine).await?;
    let mut findings = Findings::new(number("QUIRE_RANDOM_GAPS")?.is_some(), length.is_short);
    for seed in length.first_seed.. {
        let tables = family.tables(seed);
        servers.load(&tables).await?;
        servers.cut_rows(seed).await?;
        for number in 1..=ROUND {
            let repeat = format!("FAMILY={} SEED={seed} COUNT={number}", family.name());
            findings.try_one(&mut servers, &tables, &family.case(seed, number, &tables), &repeat).await?;
            if length.is_over(findings.cases) {
                println!("{}", findings.summary());
                servers.print_distributed().await?;
                ensure!(!findings.are_bad(), "answers are wrong");
                return Ok(());
            }
        }
    }
    Ok(())
}

impl Family {
    /// Returns the name of the test that generates this kind of statement.
    fn name(self) -> &'static str {
        match self {
            Family::Queries => "queries",
            Family::Changes => "changes",
            Family::Expressions => "expressions",
        }
    }

    fn tables(self, seed: u64) -> Vec<Table> {
        let mut random = Random::new(seed, 0);
        match self {
            Family::Queries => tables::tables(&mut random, 6),
            // They are made again for each sequence.
            Family::Changes => tables::tables(&mut random, 3),
            Family::Expressions => tables::edges(&mut random),
        }
    }

    /// Generates the test case for a seed and a case number.
    fn case(self, seed: u64, number: u64, tables: &[Table]) -> Case {
        let mut random = Random::new(seed, number);
        let way = *random.pick(&[Way::Simple, Way::Simple, Way::Simple, Way::Extended, Way::Parameters]);
        let mut maker = Maker::new(random, tables);
        let statements = match self {
            Family::Queries => maker.statements(),
            Family::Changes => maker.sequence(),
            Family::Expressions => vec![Statement::Query(maker.expression())],
        };
        Case { statements, way, errors: self == Family::Expressions }
    }
}
