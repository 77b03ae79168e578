//! Which statements are one transaction: those of a query string, and those of a pipeline, with BEGIN, COMMIT and ROLLBACK among them.

use std::fmt::Write;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quire_tests::Quire;

use crate::raw::{Message, Raw, bind, execute, field, parse, query, sync, values};

const STEPS: &str = include_str!("../golden/query_strings.txt");
const PATIENCE: Duration = Duration::from_secs(120);

/// Formats the server's messages in the notation of the tests' expected results.
fn answer(messages: &[Message]) -> Result<String> {
    let mut parts = vec![];
    for (kind, body) in messages {
        parts.push(match kind {
            b'E' => format!("ERROR {}", field(body, b'C')),
            b'N' => format!("{} {}", field(body, b'S'), field(body, b'C')),
            b'C' => String::from_utf8_lossy(body.strip_suffix(b"\0").unwrap_or(body)).into_owned(),
            b'D' => format!("({})", values(body)?.join(", ")),
            b'I' => "empty".into(),
            b'Z' => String::from_utf8_lossy(body).into_owned(),
            _ => continue,
        });
    }
    Ok(parts.join("; "))
}

async fn ask(raw: &mut Raw, bytes: &[u8], syncs: usize) -> Result<String> {
    raw.write(bytes).await?;
    let mut messages = vec![];
    for _ in 0..syncs {
        messages.extend(raw.until(b'Z').await?);
    }
    answer(&messages)
}

async fn step(raw: &mut Raw, text: &str) -> Result<String> {
    let (sign, text) = text.split_at(2);
    if sign == "> " {
        return ask(raw, &query(text), 1).await;
    }
    let statements: Vec<&str> = text.split(" | ").collect();
    let part = |sql: &&str| if *sql == "SYNC" { sync() } else { [parse("", sql), bind("", ""), execute("", 0)].concat() };
    let bytes = [statements.iter().flat_map(part).collect(), sync()].concat();
    ask(raw, &bytes, 1 + statements.iter().filter(|sql| **sql == "SYNC").count()).await
}

#[tokio::test]
async fn strings_and_pipelines_are_the_transactions_that_they_are_in_postgres() -> Result<()> {
    let quire = Quire::dev().await?;
    let run = async {
        let (mut raw, mut other) = (Raw::open(&quire).await?, Raw::open(&quire).await?);
        for sql in [
            "CREATE TABLE m (a int)",
            "CREATE TABLE d (a int PRIMARY KEY, p int REFERENCES d DEFERRABLE INITIALLY DEFERRED)",
            "INSERT INTO d VALUES (0, 0)",
        ] {
            let answer = ask(&mut raw, &query(sql), 1).await?;
            ensure!(answer.ends_with("; I"), "{answer}");
        }
        let mut found = String::new();
        for text in STEPS.lines().filter(|line| line.starts_with("> ") || line.starts_with("| ")) {
            let answer = step(&mut raw, text).await.with_context(|| text.to_string())?;
            writeln!(found, "{text}\n  {answer}")?;
            other.write(&query("SELECT a FROM m ORDER BY a")).await?;
            let rows: Vec<String> =
                other.until(b'Z').await?.iter().filter(|m| m.0 == b'D').map(|m| Ok(values(&m.1)?.join(","))).collect::<Result<_>>()?;
            if !rows.is_empty() {
                writeln!(found, "  m: {}", rows.join(" "))?;
            }
            if answer.ends_with('I') {
                ask(&mut raw, &query("DELETE FROM m"), 1).await?;
            }
        }
        let expected: Vec<&str> = STEPS.lines().filter(|line| !line.starts_with('#')).collect();
        let found: Vec<&str> = found.lines().collect();
        let wrong = expected.iter().zip(&found).position(|(expected, found)| expected != found);
        if let Some(at) = wrong {
            let from = at.saturating_sub(3);
            anyhow::bail!("expected\n{}\nfound\n{}", expected[from..=at].join("\n"), found[from..=at].join("\n"));
        }
        ensure!(expected.len() == found.len());
        Ok(())
    };
    tokio::time::timeout(PATIENCE, run).await.context("it hangs")?
}
