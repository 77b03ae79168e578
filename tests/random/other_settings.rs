//! Statements whose answers depend on TimeZone, DateStyle, IntervalStyle and the text search configuration, in a session that keeps
//! changing these. The same texts come again under other settings, so a plan that was kept for too long gives a wrong answer.

use std::time::Duration;

use anyhow::{Result, ensure};
use quire_tests::{Quire, Random};

use crate::Length;
use crate::postgres::Postgres;
use crate::servers::{Engine, Servers};
use crate::templates::{Grammar, differs};

const GRAMMAR: &str = include_str!("other_settings.sql");
/// The number of statements in a round. Each runs once under each of the round's settings.
const STATEMENTS: usize = 12;
const SETTINGS: usize = 3;

pub(crate) async fn run(mut length: Length, postgres: &Postgres, engine: Engine) -> Result<()> {
    let quire = Quire::builder().seal_rows(1).seal_age(Duration::from_millis(50)).allow_log("");
    let (mut servers, grammar) = (Servers::start(postgres, quire.start().await?, engine).await?, Grammar::of(GRAMMAR));
    let (mut cases, mut found) = (0, 0);
    'rounds: for seed in length.first_seed.. {
        let mut random = Random::new(seed, 0);
        for sql in grammar.choices("setup") {
            servers.on_both(&grammar.fill(sql, &mut random)).await?;
        }
        servers.cut_rows(seed).await?;
        let statements: Vec<String> = (0..STATEMENTS).map(|_| grammar.draw("statement", &mut random)).collect();
        for _ in 0..SETTINGS {
            let settings = grammar.draw("settings", &mut random);
            servers.on_both(&settings).await?;
            for sql in &statements {
                let context = format!("FAMILY=other_settings SEED={seed} COUNT={}\n{settings};", STATEMENTS * SETTINGS);
                found += u64::from(differs(&mut servers, sql, &context).await?);
                cases += 1;
                if length.is_over(cases) {
                    break 'rounds;
                }
            }
        }
    }
    println!("{cases} cases, {found} differ");
    servers.print_distributed().await?;
    ensure!(found == 0, "answers are wrong");
    Ok(())
}
