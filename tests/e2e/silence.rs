//! Clients that are silent for longer than their settings allow.

use anyhow::{Result, ensure};
use quire_tests::Quire;

use crate::raw::{Raw, fatal, query};

#[tokio::test]
async fn a_silent_session_ends_as_its_settings_say() -> Result<()> {
    let quire = Quire::dev().await?;
    for (sql, code) in [
        ("SET idle_session_timeout = '30ms'", "57P05"),
        ("SET idle_in_transaction_session_timeout = '30ms'; BEGIN", "25P03"),
        ("SET idle_in_transaction_session_timeout = '30ms'; BEGIN; SELECT 1/0", "25P03"),
        ("BEGIN; SET transaction_timeout = '300ms'", "25P04"),
    ] {
        let mut client = Raw::open(&quire).await?;
        // One by one: a block that was begun in a query string of several is one, too.
        for statement in sql.split("; ") {
            client.ask(&query(statement)).await?;
        }
        let told = client.rest().await?;
        ensure!(fatal(&told) == code, "{sql}: {}", fatal(&told));
    }
    Ok(())
}

#[tokio::test]
async fn each_transaction_has_a_timeout_of_its_own() -> Result<()> {
    let quire = Quire::dev().await?;
    let mut client = Raw::open(&quire).await?;
    client.ask(&query("SET transaction_timeout = '2s'")).await?;
    for sql in ["BEGIN", "SELECT pg_sleep(0.8)", "COMMIT AND CHAIN", "SELECT pg_sleep(0.8)", "COMMIT", "SELECT pg_sleep(0.8)"] {
        client.ask(&query(sql)).await?;
    }
    client.write(&query("SELECT pg_sleep(60)")).await?;
    let told = client.rest().await?;
    ensure!(told.windows(5).any(|bytes| bytes == b"25P04"), "{}", String::from_utf8_lossy(&told));
    Ok(())
}
