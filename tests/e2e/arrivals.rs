//! Connections that say nothing take nobody's place.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quire_tests::Quire;

use crate::raw::{Raw, fatal, startup};

const PATIENCE: Duration = Duration::from_secs(60);

#[tokio::test]
async fn silent_connections_keep_nobody_out() -> Result<()> {
    let quire = Quire::builder().flag("--max-connections", "3").start().await?;
    let run = async {
        let mut silent = vec![];
        for _ in 0..8 {
            silent.push(Raw::dial(&quire).await?);
        }
        // Superusers have three more places.
        let mut clients = vec![];
        for _ in 0..6 {
            clients.push(quire.connect().await?);
        }
        for client in &clients {
            client.query_one("SELECT 1", &[]).await?;
        }
        let refused = quire.connect().await.err().context("a seventh session")?;
        ensure!(format!("{refused:#}").contains("too many clients"), "{refused:#}");
        // Those that have waited longest made room for others, and were told.
        let answer = silent[0].rest().await?;
        ensure!(fatal(&answer) == "53300", "{}", fatal(&answer));
        // A place is free as soon as its session ends.
        drop(clients);
        while quire.connect().await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    };
    tokio::time::timeout(PATIENCE, run).await.context("it hangs")?
}

#[tokio::test]
async fn the_last_of_a_burst_is_not_taken_for_the_oldest() -> Result<()> {
    let mut quire = Quire::builder().flag("--max-connections", "3").start().await?;
    let run = async {
        // All are accepted at once when the server goes on.
        quire.process().pause()?;
        let mut silent = vec![];
        for _ in 0..8 {
            silent.push(Raw::dial(&quire).await?);
        }
        let mut last = Raw::dial(&quire).await?;
        quire.process().resume()?;
        // Three of nine may wait: the first six make room.
        for connection in &mut silent[..6] {
            let answer = connection.rest().await?;
            ensure!(fatal(&answer) == "53300", "{}", fatal(&answer));
        }
        last.write(&startup(196_608, &["user", "quire", "database", "quire"])).await?;
        ensure!(last.message().await? == (b'R', vec![0; 4]), "the last is let in");
        Ok(())
    };
    tokio::time::timeout(PATIENCE, run).await.context("it hangs")?
}
