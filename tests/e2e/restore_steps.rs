//! The commands of `docs/operating/backup.md`, taken from its text and run on machines with the Debian package and an S3 server.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quire_tests::{Machine, S3, paths};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, NoTls};

const PATIENCE: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);

/// Returns the blocks of shell commands in one section of docs/operating/backup.md.
fn blocks(heading: &str) -> Result<Vec<String>> {
    let page = std::fs::read_to_string(paths::package().join("../docs/operating/backup.md"))?;
    let (_, rest) = page.split_once(&format!("# {heading}\n")).with_context(|| format!("the page has no heading {heading}"))?;
    let section = rest.split("\n##").next().unwrap_or(rest);
    Ok(section.split("```sh\n").skip(1).filter_map(|block| block.split("```").next()).map(str::to_string).collect())
}

async fn log_in(machine: &Machine, user: &str, password: &str) -> Result<Client, tokio_postgres::Error> {
    let (client, connection) =
        tokio_postgres::connect(&format!("postgres://{user}:{password}@{}/quire", machine.postgres()), NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

async fn ready(machines: &mut [Machine]) -> Result<()> {
    for (machine, number) in machines.iter_mut().zip(1..) {
        machine.unit(&format!("quire-storage@{number}"))?.ready().await?;
    }
    machines[0].unit("quire-compute")?.ready().await
}

async fn archived(machine: &mut Machine) -> Result<()> {
    let archived = async {
        loop {
            let status = machine.run("quire admin status --config /etc/quire/storage.toml --format json").await?.ok()?;
            let status: serde_json::Value = serde_json::from_str(&status.out)?;
            let mut nodes = status["nodes"].as_array().into_iter().flatten();
            if nodes.any(|node| node["role"] == "leader" && node["status"]["archived_lsn"] == node["status"]["applied_lsn"]) {
                return anyhow::Ok(());
            }
            tokio::time::sleep(POLL).await;
        }
    };
    tokio::time::timeout(PATIENCE, archived).await.context("the archive does not go on")?
}

#[tokio::test(flavor = "multi_thread")]
async fn the_manuals_commands_bring_back_every_archived_commit() -> Result<()> {
    let s3 = S3::start().await?;
    let mut machines = Machine::three(&s3).await?;
    for machine in &mut machines {
        machine.allow_log("\"level\":\"WARN\"");
        machine.allow_log("the object store is not its database's");
        machine.run("systemctl start quire-storage@$N").await?.ok()?;
    }
    machines[0].run("systemctl start quire-compute").await?.ok()?;
    ready(&mut machines).await?;
    let client = log_in(&machines[0], "quire", "none").await?;
    client.batch_execute("CREATE TABLE loaded AS SELECT i AS id FROM generate_series(1, 20000) g(i)").await?;
    client.batch_execute("CREATE TABLE orders (id int PRIMARY KEY)").await?;
    for id in 1..=50i32 {
        client.execute("INSERT INTO orders VALUES ($1)", &[&id]).await?;
    }
    client
        .batch_execute("CREATE ROLE clerk LOGIN PASSWORD 'tea'; GRANT SELECT ON orders TO clerk; ALTER ROLE quire PASSWORD 'milk'")
        .await?;
    archived(&mut machines[0]).await?;

    for (heading, expected) in
        [("Is it up to date, and whole?", "2 tables with 20050 rows"), ("Try a restore", "would have restored 2 tables")]
    {
        let ran = machines[0].run(&blocks(heading)?.concat()).await?.ok()?;
        ensure!(ran.out.contains(expected), "{heading}: {ran:?}");
    }

    // The disks are lost. The new ones are mounted, and the units start by themselves.
    for (machine, number) in machines.iter_mut().zip(1..) {
        machine.unit(&format!("quire-storage@{number}"))?.kill9()?;
    }
    for machine in &mut machines {
        machine.run("rm -r /var/lib/quire; mkdir -p /var/lib/quire/storage-$N/lost+found; systemctl start quire-storage@$N").await?.ok()?;
    }
    ensure!(machines[0].unit("quire-storage@1")?.ended().await? == Some(1), "an empty database begins on the old bucket");

    let steps: [String; 5] = blocks("With the packages")?.try_into().ok().context("the manual has other steps than this test")?;
    let [stop, clear, restore, start, restart_compute] = steps;
    for step in [stop, clear] {
        for machine in &mut machines {
            machine.run(&step).await?.ok()?;
        }
    }
    machines[1].run(&restore).await?.ok()?;
    for machine in &mut machines {
        machine.run(&start).await?.ok()?;
    }
    machines[0].run(&restart_compute).await?.ok()?;
    ready(&mut machines).await?;

    for user in ["quire", "clerk"] {
        let refused = log_in(&machines[0], user, "wrong").await.err().context("a wrong password is accepted")?;
        ensure!(refused.code() == Some(&SqlState::INVALID_PASSWORD), "{refused:?}");
    }
    let clerk = log_in(&machines[0], "clerk", "tea").await?;
    let row = clerk.query_one("SELECT count(*), sum(id)::bigint FROM orders", &[]).await?;
    ensure!((row.get::<_, i64>(0), row.get::<_, i64>(1)) == (50, 1275), "{row:?}");
    let denied = clerk.batch_execute("SELECT * FROM loaded").await.err().context("the clerk reads every table")?;
    ensure!(denied.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE), "{denied:?}");
    let owner = log_in(&machines[0], "quire", "milk").await?;
    let sum: i64 = owner.query_one("SELECT sum(id)::bigint FROM loaded", &[]).await?.get(0);
    ensure!(sum == 200_010_000, "{sum}");
    owner.batch_execute("INSERT INTO orders VALUES (51)").await?;
    archived(&mut machines[0]).await?;
    let verified = machines[0].run(&blocks("Is it up to date, and whole?")?.concat()).await?.ok()?;
    ensure!(verified.out.contains("2 tables with 20051 rows"), "{verified:?}");
    for machine in &mut machines {
        machine.stop().await?;
    }
    Ok(())
}
