//! What a transaction has seen stays readable for as long as it is open.

use std::time::Duration;

use anyhow::{Result, ensure};
use quire_tests::Cluster;

/// The minimum time for which storage keeps replaced data. It is longer than a compute node needs to report an open snapshot.
const RETENTION: Duration = Duration::from_secs(12);

#[tokio::test]
async fn an_open_transaction_reads_what_others_have_replaced() -> Result<()> {
    let mut cluster = Cluster::builder()
        .storage_flag("--seal-rows", "64")
        .storage_flag("--seal-age", "200ms")
        .storage_flag("--history", "0s")
        .storage_flag("--retention", &format!("{}s", RETENTION.as_secs()))
        .start()
        .await?;
    let (writer, reader) = (cluster.connect(0).await?, cluster.connect(1).await?);
    writer.batch_execute("CREATE TABLE sealed AS SELECT i AS n FROM generate_series(1, 1000) g(i); CREATE TABLE fresh (n int)").await?;
    cluster.sealed().await?;
    writer.batch_execute("INSERT INTO fresh SELECT generate_series(1, 50)").await?;
    reader.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1 FROM pg_class LIMIT 1").await?;
    writer.batch_execute("DECLARE later CURSOR WITH HOLD FOR SELECT n FROM sealed").await?;
    // Nobody has a page of them in a cache: what they need must still be in the object store, and on the nodes' disks.
    writer.batch_execute("TRUNCATE sealed; TRUNCATE fresh").await?;
    tokio::time::sleep(3 * RETENTION).await;
    writer.batch_execute("INSERT INTO fresh VALUES (1); INSERT INTO sealed VALUES (1)").await?;
    let row = reader.query_one("SELECT (SELECT sum(n)::bigint FROM sealed), (SELECT sum(n)::bigint FROM fresh)", &[]).await?;
    ensure!((row.get::<_, i64>(0), row.get::<_, i64>(1)) == (500_500, 1275), "{row:?}");
    reader.batch_execute("COMMIT").await?;
    ensure!(writer.query("FETCH ALL FROM later", &[]).await?.len() == 1000, "a cursor lost its rows");
    cluster.stop().await
}
