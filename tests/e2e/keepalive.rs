//! `tcp_keepalives_idle` and its kind: what SHOW says, and what the kernel does.

use anyhow::{Context, Result, ensure};
use quire_tests::Quire;
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::raw::{Raw, query};

async fn shown(client: &Client, parameter: &str) -> Result<String> {
    let messages = client.simple_query(&format!("SHOW {parameter}")).await?;
    let row = messages.iter().find_map(|m| if let SimpleQueryMessage::Row(row) = m { row.get(0) } else { None });
    Ok(row.context("SHOW has a row")?.to_string())
}

#[tokio::test]
async fn values_are_in_their_units_and_zero_is_the_systems() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let of_system = shown(&client, "tcp_keepalives_idle").await?;
    ensure!(of_system.parse::<u32>()? > 0, "{of_system}");
    for (set, parameter, expected) in [
        ("SET tcp_keepalives_idle = '2min'", "tcp_keepalives_idle", "120"),
        ("SET tcp_keepalives_idle = 7", "tcp_keepalives_idle", "7"),
        ("SET tcp_keepalives_idle = 0", "tcp_keepalives_idle", &of_system),
        ("SET tcp_keepalives_count = 3", "tcp_keepalives_count", "3"),
        ("SET tcp_user_timeout = '5s'", "tcp_user_timeout", "5000"),
    ] {
        client.batch_execute(set).await?;
        let found = shown(&client, parameter).await?;
        ensure!(found == expected, "{set}: {found}");
    }
    let refused = client.batch_execute("SET tcp_keepalives_idle = -1").await.err().context("a negative time")?;
    ensure!(refused.code().is_some_and(|code| code.code() == "22023"), "{refused}");
    Ok(())
}

/// Returns the seconds until the next TCP keepalive probe on the server's end of a connection.
#[cfg(target_os = "linux")]
async fn asks_after(raw: &Raw) -> Result<u64> {
    let (local, remote) = (format!(":{:04X}", raw.stream.peer_addr()?.port()), format!(":{:04X}", raw.stream.local_addr()?.port()));
    // It is what the connection waits for once all that was sent has arrived.
    for _ in 0..500 {
        for line in std::fs::read_to_string("/proc/net/tcp")?.lines() {
            let fields: Vec<&str> = line.split_whitespace().collect();
            if let [_, from, to, _, _, timer, ..] = fields.as_slice()
                && from.ends_with(&local)
                && to.ends_with(&remote)
                && let Some(hundredths) = timer.strip_prefix("02:")
            {
                return Ok(u64::from_str_radix(hundredths, 16)? / 100);
            }
        }
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    anyhow::bail!("keep-alive is off")
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_kernel_does_as_the_session_says() -> Result<()> {
    let quire = Quire::dev().await?;
    let mut raw = Raw::open(&quire).await?;
    asks_after(&raw).await?;
    for (sql, least, most) in
        [("SET tcp_keepalives_idle = 500", 400, 500), ("BEGIN; SET LOCAL tcp_keepalives_idle = 300", 200, 300), ("ROLLBACK", 400, 500)]
    {
        raw.ask(&query(sql)).await?;
        let seconds = asks_after(&raw).await?;
        ensure!((least..=most).contains(&seconds), "{sql}: {seconds} s");
    }
    Ok(())
}
