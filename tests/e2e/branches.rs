//! A branch shares its source's segments, and is a database of its own in every other way.

use std::time::Duration;

use anyhow::{Context, Result};
use quire_tests::{Cluster, NodeStatus, Quire, connect_with, lines, program, sqlstate};

use crate::compaction::{at_rest, objects};
use crate::undo::{each, point};

/// Statements that create a table with a segment that has deleted rows, and with rows that are not yet in a segment.
pub(super) const ORDERS: &[&str] = &[
    "CREATE TABLE orders (id serial PRIMARY KEY, n int NOT NULL)",
    "INSERT INTO orders SELECT id, 1 FROM generate_series(1, 50000) id; SELECT setval('orders_id_seq', 50000)",
    "UPDATE orders SET n = 2 WHERE id <= 10",
    "DELETE FROM orders WHERE id IN (1, 11)",
];
pub(super) const SUM: &str = "SELECT count(*), sum(n) FROM orders";
pub(super) const WHOLE: [&str; 1] = ["49998|50007"];
const PATIENCE: Duration = Duration::from_secs(90);

#[tokio::test]
async fn writes_to_one_are_not_seen_in_the_other() -> Result<()> {
    let mut quire = Quire::builder().compute_nodes(2).seal_age(Duration::from_secs(3600)).start().await?;
    let (source, writer) = (quire.connect().await?, quire.connect().await?);
    each(&source, ORDERS).await?;
    source.batch_execute("CREATE TABLE named AS SELECT 'orders'::regclass AS relation").await?;
    writer.batch_execute("BEGIN; DELETE FROM orders WHERE id > 100").await?;
    let stored = objects(&quire.data_dir().join("objects"))?;
    source.batch_execute("CREATE DATABASE branch TEMPLATE quire").await?;
    assert!(!stored.is_empty() && stored == objects(&quire.data_dir().join("objects"))?);
    let listed = "SELECT branched_from, tables, shared_bytes > 0 FROM quire_databases WHERE datname = 'branch'";
    assert_eq!(lines(&source, listed).await?, ["quire|2|t"]);
    writer.batch_execute("COMMIT").await?;

    let branch = quire.connect_in(1, "branch").await?;
    assert_eq!(lines(&branch, SUM).await?, WHOLE);
    assert_eq!(lines(&branch, "SELECT relation = 'orders'::regclass FROM named").await?, ["t"]);
    for id in [2, 20_000] {
        assert_eq!(sqlstate(&branch, &format!("INSERT INTO orders VALUES ({id}, 0)")).await?, "23505");
    }
    branch.batch_execute("INSERT INTO orders (n) VALUES (1000); DELETE FROM orders WHERE id < 100").await?;
    quire.kill9()?;
    quire.restart().await?;
    assert_eq!(lines(&quire.connect().await?, SUM).await?, ["98|107"]);
    assert_eq!(lines(&quire.connect_in(0, "branch").await?, SUM).await?, ["49902|50901"]);
    Ok(())
}

#[tokio::test]
async fn columns_added_to_both_keep_their_own_defaults() -> Result<()> {
    let quire = Quire::dev().await?;
    each(&quire.connect().await?, &[ORDERS, &["CREATE DATABASE branch TEMPLATE quire"]].concat()).await?;
    for name in ["quire", "branch"] {
        let client = quire.connect_in(0, name).await?;
        let add = format!(r#"ALTER TABLE orders ADD tag text DEFAULT '{name}', ADD doc jsonb DEFAULT '{{"of": "{name}"}}'"#);
        each(&client, &[&add, "CREATE INDEX ON orders (tag); CREATE INDEX ON orders USING gin (doc)"]).await?;
        for condition in [format!("tag = '{name}'"), format!("doc ->> 'of' = '{name}'"), format!(r#"doc @> '{{"of": "{name}"}}'"#)] {
            assert_eq!(lines(&client, &format!("{SUM} WHERE {condition}")).await?, WHOLE, "{condition}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_branch_of_an_earlier_point_takes_the_place_of_its_source() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let (source, admin) = (quire.connect().await?, quire.connect_in(0, "postgres").await?);
    each(&source, ORDERS).await?;
    let before = point(&source).await?;
    source.batch_execute("TRUNCATE orders").await?;
    drop(source);
    let branch = format!("CREATE DATABASE mended TEMPLATE quire {before}");
    each(&admin, &[&branch, "ALTER DATABASE quire RENAME TO broken", "DROP DATABASE broken"]).await?;
    assert_eq!(sqlstate(&admin, &format!("CREATE DATABASE x TEMPLATE mended {before}")).await?, "3D000");
    // The cluster starts without a database of that name.
    quire.stop().await?;
    quire.restart().await?;
    let admin = quire.connect_in(0, "postgres").await?;
    assert_eq!(lines(&admin, "SELECT event, datname FROM quire_history").await?, ["drop database|broken"]);
    each(&admin, &["ALTER DATABASE mended RENAME TO quire", &format!("CREATE DATABASE undropped TEMPLATE quire {before}")]).await?;
    for name in ["quire", "undropped"] {
        assert_eq!(lines(&quire.connect_in(0, name).await?, SUM).await?, WHOLE);
    }
    Ok(())
}

#[tokio::test]
async fn a_branch_gives_no_rights_that_its_source_does_not() -> Result<()> {
    let quire = Quire::dev().await?;
    let admin = quire.connect().await?;
    admin.batch_execute("CREATE ROLE dev LOGIN CREATEDB; CREATE TABLE secret AS SELECT 1 AS n; GRANT SELECT ON secret TO dev").await?;
    let granted = point(&admin).await?;
    admin.batch_execute("REVOKE SELECT ON secret FROM dev").await?;
    let dev = connect_with(quire.address(), "user=dev").await?;
    let (present, past) = ("CREATE DATABASE present TEMPLATE quire", format!("CREATE DATABASE past TEMPLATE quire {granted}"));
    assert_eq!(sqlstate(&dev, present).await?, "42501");
    each(&admin, &["ALTER DATABASE quire IS_TEMPLATE true", "CREATE ROLE quire_read_history ROLE dev"]).await?;
    dev.batch_execute(present).await?;
    assert_eq!(sqlstate(&dev, &past).await?, "42501");
    admin.batch_execute(&past).await?;
    for name in ["present", "past"] {
        let dev = connect_with(quire.address(), &format!("user=dev dbname={name}")).await?;
        assert_eq!(sqlstate(&dev, "TABLE secret").await?, "42501");
    }
    Ok(())
}

#[tokio::test]
async fn a_dropped_role_s_function_does_not_come_back_with_a_superuser_s_rights() -> Result<()> {
    let quire = Quire::dev().await?;
    let admin = quire.connect().await?;
    let function = "CREATE ROLE gone; CREATE FUNCTION lent() RETURNS int SECURITY DEFINER RETURN 1; ALTER FUNCTION lent OWNER TO gone";
    each(&admin, &[function, "CREATE TABLE t (n int)"]).await?;
    each(&admin, &["DROP OWNED BY gone; DROP ROLE gone", &format!("CREATE DATABASE past TEMPLATE quire {}", point(&admin).await?)]).await?;
    assert_eq!(lines(&quire.connect_in(0, "past").await?, "SELECT prosecdef FROM pg_proc WHERE proname = 'lent'").await?, ["f"]);
    Ok(())
}

async fn until_collected(cluster: &Cluster) -> Result<()> {
    let collected = async {
        while !objects(&cluster.object_dir())?.is_empty() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    };
    tokio::time::timeout(PATIENCE, collected).await.with_context(|| format!("{:?} stay", objects(&cluster.object_dir())))?
}

#[tokio::test]
async fn objects_stay_until_the_last_branch_is_dropped() -> Result<()> {
    let flags = [("--seal-age", "200ms"), ("--retention", "2s"), ("--history", "2s"), ("--orphan-age", "10s")];
    let builder = flags.iter().fold(Cluster::builder().compute_nodes(1), |builder, (flag, value)| builder.storage_flag(flag, value));
    let mut cluster = builder.start().await?;
    let address = cluster.addresses().remove(0);
    let connect = async |database: &str| connect_with(&address, &format!("dbname={database}")).await;
    let branches = ["CREATE DATABASE a TEMPLATE quire", "CREATE DATABASE b TEMPLATE a", "CREATE DATABASE c TEMPLATE b"];
    each(&connect("quire").await?, &[ORDERS, &branches].concat()).await?;
    each(&connect("c").await?, &["DELETE FROM orders WHERE id > 100", "DROP DATABASE quire (FORCE)"]).await?;
    at_rest(&cluster).await?;
    tokio::time::sleep(Duration::from_secs(8)).await;
    cluster.archived().await?;

    cluster.kill9_all()?;
    (0..3).map(|node| cluster.data_dir(node)).chain([cluster.cache_dir(0)]).try_for_each(std::fs::remove_dir_all)?;
    let (from, into) = (format!("file://{}", cluster.object_dir().display()), cluster.data_dir(0).display().to_string());
    program::run(&["restore", "--from", &from, "--data-dir", &into, "--old-is-gone"]).await?.ok()?;
    cluster.restart_all().await?;
    cluster.archived().await?;
    program::run(&["admin", "verify", "--from", &from, "--read-pages"]).await?.ok()?;
    for (name, sum) in [("a", WHOLE), ("b", WHOLE), ("c", ["98|107"])] {
        assert_eq!(lines(&connect(name).await?, SUM).await?, sum);
        connect("postgres").await?.batch_execute(&format!("DROP DATABASE {name} (FORCE)")).await?;
    }
    until_collected(&cluster).await?;
    cluster.stop().await
}

#[tokio::test]
async fn idle_branches_are_still_sealed_and_merged() -> Result<()> {
    let builder = Cluster::builder().compute_nodes(1).storage_flag("--seal-age", "200ms");
    let mut cluster = builder.allow_log("\"level\":\"WARN\"").start().await?;
    let source = cluster.connect(0).await?;
    source.batch_execute("CREATE TABLE notes (n int); INSERT INTO notes VALUES (0)").await?;
    cluster.sealed().await?;
    for number in 0..100 {
        source.batch_execute(&format!("CREATE DATABASE branch_{number} TEMPLATE quire")).await?;
    }
    let address = cluster.addresses().remove(0);
    let insert = "INSERT INTO notes VALUES (1)";
    let merged = connect_with(&address, "dbname=branch_7").await?;
    for _ in 0..8 {
        merged.batch_execute(insert).await?;
        cluster.sealed().await?;
    }
    // The shared segment counts once. Eight of the branch's nine have become one.
    cluster.status_until("merged", |nodes| nodes.iter().all(|node| node.segments <= 3)).await?;

    let orphaned = connect_with(&address, "dbname=branch_42").await?;
    let (leader, _) = cluster.leader_and_follower().await?;
    orphaned.batch_execute(insert).await?;
    cluster.storage(leader).kill9()?;
    for (client, rows) in [(&source, "1"), (&merged, "9"), (&orphaned, "2")] {
        assert_eq!(lines(client, "SELECT count(*) FROM notes").await?, [rows]);
    }
    let has_sealed = |node: &NodeStatus| node.role == "leader" && node.delta_rows == 0;
    cluster.status_until("sealed by the new leader", |nodes| nodes.iter().any(has_sealed)).await?;
    Ok(())
}
