//! `txid_current()`, snapshots, `xmin` and the stream's xids agree, on every node and after faults.

use anyhow::{Result, ensure};
use quire_tests::{Cluster, lines, sqlstate, until_lines};
use tokio_postgres::Client;

async fn value(client: &Client, sql: &str) -> Result<String> {
    Ok(lines(client, sql).await?.concat())
}

fn seen(id: &str) -> String {
    format!("SELECT txid_visible_in_snapshot({id}, txid_current_snapshot())::text || ' ' || pg_xact_status('{id}')")
}

/// Ids that a database has assigned before it is restored, or before its standby is promoted.
pub(crate) struct EarlierIds {
    open: String,
    aborted: String,
    /// The greatest of the three.
    committed: String,
}

impl EarlierIds {
    /// Takes an id for each outcome. The session `holder` stays in its transaction.
    pub(crate) async fn take(client: &Client, holder: &Client) -> Result<EarlierIds> {
        let open = value(holder, "BEGIN; SELECT pg_current_xact_id()").await?;
        let aborted = value(client, "BEGIN; SELECT pg_current_xact_id(); ROLLBACK").await?;
        let committed = value(client, "SELECT pg_current_xact_id()").await?;
        Ok(EarlierIds { open, aborted, committed })
    }

    /// Checks that the new database knows the outcomes, assigns greater ids, and ends the id that was open.
    pub(crate) async fn check_in_successor(&self, client: &Client) -> Result<()> {
        let later = value(client, "SELECT pg_current_xact_id()").await?;
        ensure!(later.parse::<u64>()? > self.committed.parse::<u64>()?, "{later} follows {}", self.committed);
        let outcome = |id: &str| format!("SELECT pg_visible_in_snapshot('{id}'::xid8, pg_current_snapshot()), pg_xact_status('{id}')");
        assert_eq!(value(client, &outcome(&self.committed)).await?, "t|committed");
        assert_eq!(value(client, &outcome(&later)).await?, "t|committed");
        assert_eq!(value(client, &outcome(&self.aborted)).await?, "t|aborted");
        until_lines(client, &outcome(&self.open), &["t|aborted"]).await
    }
}

#[tokio::test]
async fn a_snapshot_shows_an_id_exactly_when_it_shows_its_rows() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).compute_nodes(2).start().await?;
    let writer = cluster.connect(0).await?;
    let reader = cluster.connect(1).await?;
    writer.batch_execute("CREATE TABLE events (n int, txid bigint DEFAULT txid_current()); CREATE TABLE plain (n int)").await?;
    writer.batch_execute("CREATE PUBLICATION p FOR ALL TABLES; CREATE ROLE nobody").await?;
    writer.batch_execute("SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await?;
    ensure!(value(&writer, "SELECT (txid_current_if_assigned() IS NULL)::text").await? == "true");

    let slow = value(&writer, "BEGIN; SAVEPOINT s; SELECT txid_current(); ROLLBACK TO s").await?;
    ensure!(value(&writer, "INSERT INTO events VALUES (1) RETURNING txid").await? == slow);
    let quick = value(&reader, "INSERT INTO events VALUES (2) RETURNING txid").await?;
    reader.batch_execute("SET ROLE nobody").await?;
    ensure!(value(&reader, &seen(&slow)).await? == "false in progress");
    ensure!(value(&reader, &seen(&quick)).await? == "true committed");
    reader.batch_execute("RESET ROLE").await?;
    // A queue's reader takes only what no open transaction can precede.
    let settled = "SELECT n FROM events WHERE txid < txid_snapshot_xmin(txid_current_snapshot()) ORDER BY txid";
    ensure!(lines(&reader, settled).await?.is_empty());
    let before = value(&reader, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT pg_current_snapshot()").await?;
    writer.batch_execute("COMMIT").await?;
    writer.batch_execute("INSERT INTO plain VALUES (3)").await?;
    ensure!(value(&reader, "SELECT pg_current_snapshot(); COMMIT").await? == before);
    ensure!(lines(&reader, settled).await? == ["1", "2"]);

    let streamed = format!(
        "SELECT xid::text || ' ' || pg_visible_in_snapshot(xid::text::xid8, '{before}')
        FROM pg_logical_slot_peek_binary_changes('s', NULL, NULL, 'proto_version', '1', 'publication_names', 'p') WHERE get_byte(data, 0) = 73"
    );
    let streamed = lines(&reader, &streamed).await?;
    ensure!(streamed.len() == 3 && streamed[2].ends_with(" false"), "{streamed:?}");
    ensure!(streamed[..2] == [format!("{quick} true"), format!("{slow} false")], "{streamed:?}");
    let since = format!("SELECT n FROM plain WHERE xmin::text::bigint >= txid_snapshot_xmax('{before}') AND age(xmin) < 100");
    ensure!(lines(&reader, &since).await? == ["3"]);

    let undone = value(&writer, "BEGIN; SELECT txid_current(); ROLLBACK").await?;
    ensure!(value(&reader, &seen(&undone)).await? == "true aborted");
    for read in ["BEGIN ISOLATION LEVEL SERIALIZABLE, READ ONLY; SELECT txid_current(); COMMIT", "SELECT pg_current_xact_id()"] {
        ensure!(value(&reader, &seen(&value(&writer, read).await?)).await? == "true committed", "{read}");
    }
    ensure!(sqlstate(&reader, "SELECT txid_status(txid_current() + 1000)").await? == "22023");
    cluster.stop().await
}

#[tokio::test]
async fn an_open_id_survives_a_restart_of_storage_and_ends_with_its_node() -> Result<()> {
    let silent = "a compute node is silent and loses its locks";
    let mut cluster = Cluster::builder().storage_nodes(1).compute_nodes(2).allow_log(silent).start().await?;
    let writer = cluster.connect(0).await?;
    let reader = cluster.connect(1).await?;
    writer.batch_execute("CREATE TABLE t (n int)").await?;
    writer.batch_execute("INSERT INTO t VALUES (1)").await?;
    let version = value(&reader, "SELECT xmin FROM t").await?;
    let id = value(&writer, "BEGIN; SELECT txid_current()").await?;
    cluster.storage(0).stop().await?;
    cluster.storage(0).restart().await?;
    ensure!(value(&reader, &seen(&id)).await? == "false in progress");

    cluster.compute(0).pause()?;
    until_lines(&reader, &seen(&id), &["true aborted"]).await?;
    cluster.compute(0).resume()?;
    ensure!(sqlstate(&writer, "INSERT INTO t VALUES (2); COMMIT").await? == "40001");
    cluster.compute(1).stop().await?;
    cluster.compute(1).restart().await?;
    ensure!(lines(&cluster.connect(1).await?, "SELECT xmin FROM t").await? == [version]);
    cluster.stop().await
}
