//! Values, casts, operators, functions and aggregates of the three vector types, and their errors, compared with pgvector.

use std::time::Duration;

use anyhow::{Result, ensure};
use quire_tests::{Quire, Random};

use crate::Length;
use crate::compare::{Reading, difference};
use crate::findings::shown;
use crate::postgres::Postgres;
use crate::servers::{Engine, Outcome, Servers};
use crate::templates::{Grammar, simple};

const GRAMMAR: &str = include_str!("vectors.sql");
/// The number of statements of a run that is given only a seed.
pub(crate) const CASES: u64 = 2000;
/// The number of statements that share a table.
const ROUND: u64 = 200;

pub(crate) async fn run(mut length: Length, postgres: &Postgres, engine: Engine) -> Result<()> {
    let quire = Quire::builder().seal_rows(1).seal_age(Duration::from_millis(50)).allow_log("");
    let (mut servers, grammar) = (Servers::start(postgres, quire.start().await?, engine).await?, Grammar::of(GRAMMAR));
    servers.on_both("CREATE EXTENSION vector").await?;
    let (mut cases, mut found) = (0, 0);
    'rounds: for seed in length.first_seed.. {
        let mut random = Random::new(seed, 0);
        for sql in grammar.choices("setup") {
            servers.on_both(&grammar.fill(sql, &mut random)).await?;
        }
        servers.cut_rows(seed).await?;
        for number in 1..=ROUND {
            let sql = grammar.draw("statement", &mut random).replace('«', "{").replace('»', "}");
            let sent = simple(&sql);
            let (theirs, ours) = (servers.theirs(&sent).await, servers.ours(&sent).await?);
            if differ(&theirs, &ours) {
                found += 1;
                println!("-- FAMILY=vectors SEED={seed} COUNT={number}\n{sql};");
                println!("-- PostgreSQL: {}\n-- Quire: {}\n", shown(&theirs), shown(&ours));
            }
            cases += 1;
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

/// Whether two outcomes differ. Errors about values must also have the same text.
fn differ(theirs: &Outcome, ours: &Outcome) -> bool {
    match (theirs, ours) {
        (Outcome::Refused(theirs), Outcome::Refused(ours)) if !theirs.code.starts_with("42") => {
            theirs.code != ours.code || theirs.message != ours.message
        }
        _ => difference(theirs, ours, Reading { ordered: true, errors: true }).is_some(),
    }
}
