//! Aggregates without ORDER BY over each source whose order the manual promises, with a table that is too large for a row program.
//!
//! Each source has a column `n` that ascends in the promised order. So the same aggregate with `ORDER BY n` has the right answer, and
//! the family needs no PostgreSQL.

use anyhow::{Context, Result, ensure};
use quire_tests::pg::{Protocol, Session};
use quire_tests::{Quire, Random};

use crate::Length;
use crate::templates::Grammar;

const GRAMMAR: &str = include_str!("aggregate_order.sql");

pub(crate) async fn run(mut length: Length) -> Result<()> {
    let quire = Quire::builder().seal_rows(1000).start().await?;
    let (mut session, grammar) = (Session::open(quire.address()).await?, Grammar::of(GRAMMAR));
    for sql in grammar.choices("setup") {
        rows(&mut session, sql).await?;
    }
    let (mut cases, mut found) = (0, 0);
    for seed in length.first_seed.. {
        let mut random = Random::new(seed, 0);
        let (settings, statement) = (grammar.draw("settings", &mut random), grammar.draw("statement", &mut random));
        rows(&mut session, &settings).await?;
        let (unordered, ordered) = (statement.replace(" ORDER)", ")"), statement.replace(" ORDER)", " ORDER BY n)"));
        let (given, right) = (rows(&mut session, &unordered).await?, rows(&mut session, &ordered).await?);
        if given != right {
            found += 1;
            println!("-- FAMILY=aggregate_order SEED={seed} COUNT=1\n{settings};\n{unordered};");
            println!("-- with ORDER BY n: {:.300}\n-- without: {:.300}\n", format!("{right:?}"), format!("{given:?}"));
        }
        cases += 1;
        if length.is_over(cases) {
            break;
        }
    }
    println!("{cases} cases, {found} differ");
    ensure!(found == 0, "answers differ");
    Ok(())
}

async fn rows(session: &mut Session, sql: &str) -> Result<Vec<Vec<Option<String>>>> {
    Ok(session.run(Protocol::Simple, sql).await.with_context(|| sql.to_string())?.rows)
}
