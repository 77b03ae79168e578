//! A compute node that writes alone grants its own locks, and they behave like the leader's.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use quire_tests::{Cluster, blocked, lines, program};
use tokio_postgres::Client;

const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0), (2, 0), (3, 0)";
const FIRST: &str = "UPDATE t SET n = n + 1 WHERE id = 1 RETURNING n";
const SECOND: &str = "UPDATE t SET n = n + 1 WHERE id = 2 RETURNING n";
const BLOCK: &str = "BEGIN; UPDATE t SET n = n + 1 WHERE id = 3; COMMIT";
/// The number of blocks over which requests to the leader are counted.
const BLOCKS: u64 = 20;
/// The timeout for a compute node to get the writer lease and the keys.
const PATIENCE: Duration = Duration::from_secs(60);

/// Starts two compute nodes, and opens two sessions on the first.
async fn start() -> Result<(Cluster, Client, Client)> {
    let cluster = Cluster::builder().storage_nodes(1).compute_nodes(2).start().await?;
    let (one, two) = (cluster.connect(0).await?, cluster.connect(0).await?);
    one.batch_execute(TABLE).await?;
    Ok((cluster, one, two))
}

async fn requests(cluster: &mut Cluster) -> Result<u64> {
    Ok(program::metric(&cluster.compute(0).metrics().await?, "quire_client_snapshot_callers_sum", &[]))
}

/// Writes through the first node until most blocks ask the leader for neither a snapshot nor a lock.
async fn write_alone(cluster: &mut Cluster, client: &Client) -> Result<()> {
    let began = Instant::now();
    loop {
        let before = requests(cluster).await?;
        for _ in 0..BLOCKS {
            client.batch_execute(BLOCK).await?;
        }
        let asked = requests(cluster).await? - before;
        if asked < BLOCKS / 2 {
            return Ok(client.batch_execute(BLOCK).await?);
        }
        ensure!(began.elapsed() < PATIENCE, "{BLOCKS} blocks of a single writer take {asked} requests");
    }
}

/// Returns the statement's SQLSTATE.
async fn code(client: &Client, sql: &str) -> String {
    let error = client.batch_execute(sql).await.err();
    error.map_or("00000".to_string(), |error| error.code().map_or_else(|| error.to_string(), |code| code.code().to_string()))
}

/// Checks that a session finds row 1 locked, and row 2 free.
async fn finds_first_row_locked(client: &Client) -> Result<()> {
    assert_eq!(code(client, "SELECT FROM t WHERE id = 1 FOR UPDATE NOWAIT").await, "55P03");
    assert_eq!(code(client, "SELECT FROM t WHERE id = 2 FOR UPDATE NOWAIT").await, "00000");
    assert_eq!(lines(client, "SELECT id FROM t ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED").await?, ["2"]);
    Ok(())
}

#[tokio::test]
async fn a_single_writers_lock_keeps_out_another_node() -> Result<()> {
    let (mut cluster, holder, _) = start().await?;
    let stranger = cluster.connect(1).await?;
    write_alone(&mut cluster, &holder).await?;
    holder.batch_execute(&format!("BEGIN; {FIRST}")).await?;
    finds_first_row_locked(&stranger).await?;
    holder.batch_execute("COMMIT").await?;

    write_alone(&mut cluster, &holder).await?;
    holder.batch_execute(&format!("BEGIN; {FIRST}")).await?;
    let waiting = blocked(&stranger, FIRST, &holder).await?;
    holder.batch_execute("COMMIT").await?;
    assert_eq!(waiting.rows().await?, ["3"]);
    assert_eq!(lines(&holder, "SELECT n FROM t WHERE id = 1").await?, ["3"]);
    Ok(())
}

#[tokio::test]
async fn a_reader_on_another_node_sees_each_commit_and_leaves_the_writer_its_lease() -> Result<()> {
    let (mut cluster, writer, _) = start().await?;
    let reader = cluster.connect(1).await?;
    let began = Instant::now();
    let mut committed = 0;
    loop {
        let before = requests(&mut cluster).await?;
        for _ in 0..BLOCKS {
            writer.batch_execute(BLOCK).await?;
            committed += 1;
            assert_eq!(lines(&reader, "SELECT n FROM t WHERE id = 3").await?, [committed.to_string()]);
        }
        let asked = requests(&mut cluster).await? - before;
        if asked < BLOCKS / 2 {
            return Ok(());
        }
        ensure!(began.elapsed() < PATIENCE, "beside a reader, {BLOCKS} blocks of a single writer take {asked} requests");
    }
}

#[tokio::test]
async fn a_first_insert_asks_once_and_has_the_definitions_of_another_node() -> Result<()> {
    let (mut cluster, client, _) = start().await?;
    let stranger = cluster.connect(1).await?;
    let tables = "CREATE TABLE child (t int REFERENCES t, note text DEFAULT 'old'); CREATE TABLE plain (n int)";
    client.batch_execute(&format!("{tables}; CREATE ROLE clerk; GRANT ALL ON child, plain TO clerk")).await?;
    client.batch_execute("SET ROLE clerk").await?;
    let (child, plain) = ("INSERT INTO child VALUES (4)", "INSERT INTO plain VALUES (1)");
    let first = async |sql: &str| -> Result<String> {
        client.batch_execute("BEGIN").await?;
        let code = code(&client, sql).await;
        client.batch_execute("COMMIT").await?;
        Ok(code)
    };
    assert_eq!([first(child).await?, first(plain).await?], ["23503", "00000"]);
    stranger.batch_execute("INSERT INTO t VALUES (4, 0)").await?;
    assert_eq!([first(child).await?, first(child).await?], ["00000", "00000"]);

    stranger.batch_execute(FIRST).await?;
    client.batch_execute("BEGIN").await?;
    let before = requests(&mut cluster).await?;
    client.batch_execute(child).await?;
    assert_eq!(requests(&mut cluster).await? - before, 1);
    client.batch_execute("ROLLBACK").await?;

    stranger.batch_execute("ALTER TABLE child ALTER note SET DEFAULT 'new'").await?;
    assert_eq!(first(child).await?, "00000");
    assert_eq!(lines(&stranger, "SELECT note FROM child ORDER BY note").await?, ["new", "old", "old"]);
    for (table, insert) in [("child", child), ("plain", plain)] {
        stranger.batch_execute(&format!("REVOKE INSERT ON {table} FROM clerk")).await?;
        assert_eq!(first(insert).await?, "42501");
        stranger.batch_execute(&format!("GRANT INSERT ON {table} TO clerk")).await?;
        assert_eq!(first(insert).await?, "00000");
    }
    Ok(())
}

#[tokio::test]
async fn a_wait_within_a_single_writer_is_listed_and_can_be_avoided() -> Result<()> {
    let (mut cluster, holder, waiter) = start().await?;
    write_alone(&mut cluster, &holder).await?;
    holder.batch_execute(&format!("BEGIN; {FIRST}")).await?;
    finds_first_row_locked(&waiter).await?;
    let waiting = blocked(&waiter, FIRST, &holder).await?;
    assert_eq!(lines(&holder, "SELECT locktype FROM pg_locks WHERE NOT granted").await?, ["transactionid"]);
    holder.batch_execute("COMMIT").await?;
    assert_eq!(waiting.rows().await?, ["2"]);
    Ok(())
}

#[tokio::test]
async fn a_deadlock_within_a_single_writer_has_one_victim() -> Result<()> {
    let (mut cluster, one, two) = start().await?;
    write_alone(&mut cluster, &one).await?;
    one.batch_execute(&format!("BEGIN; {FIRST}")).await?;
    two.batch_execute(&format!("BEGIN; {SECOND}")).await?;
    let (first, second) = tokio::time::timeout(PATIENCE, futures::future::join(code(&one, SECOND), code(&two, FIRST))).await?;
    let mut codes = [first, second];
    codes.sort();
    assert_eq!(codes, ["00000", "40P01"]);
    one.batch_execute("COMMIT").await?;
    two.batch_execute("COMMIT").await?;
    assert_eq!(lines(&one, "SELECT n FROM t WHERE id < 3").await?, ["1", "1"]);
    Ok(())
}

#[tokio::test]
async fn a_single_writer_commits_after_a_savepoint_has_released_its_keys() -> Result<()> {
    let (mut cluster, client, _) = start().await?;
    write_alone(&mut cluster, &client).await?;
    client.batch_execute("BEGIN; SAVEPOINT s; DELETE FROM t WHERE id = 1; ROLLBACK TO s; COMMIT").await?;
    assert_eq!(lines(&client, "SELECT count(*) FROM t").await?, ["3"]);
    Ok(())
}

#[tokio::test]
async fn another_node_changes_fresh_rows_of_many_partitions() -> Result<()> {
    const PARTITIONS: usize = 20;
    let (cluster, one, _) = start().await?;
    let partition = |n| format!("CREATE TABLE p{n} PARTITION OF p FOR VALUES WITH (MODULUS {PARTITIONS}, REMAINDER {n});");
    one.batch_execute("CREATE TABLE p (id int PRIMARY KEY, n int) PARTITION BY HASH (id)").await?;
    one.batch_execute(&(0..PARTITIONS).map(partition).collect::<String>()).await?;
    let other = cluster.connect(1).await?;
    let listed: Vec<String> = (1..=60).map(|id| format!("({id}, 0)")).collect();
    let upsert = |rows: &str| format!("INSERT INTO p {rows} ON CONFLICT (id) DO UPDATE SET n = p.n + 1");
    let changes = [
        upsert(&format!("VALUES {}", listed.join(", "))),
        upsert("SELECT id, 0 FROM generate_series(1, 5000) AS id GROUP BY id HAVING id <= 60"),
        "UPDATE p SET n = n + 1 FROM generate_series(1, 60) AS changed WHERE id = changed".to_string(),
    ];
    for change in changes {
        // Rows of this size do not come with a snapshot, so the other node must fetch them.
        one.batch_execute("TRUNCATE p; INSERT INTO p SELECT id, id FROM generate_series(1, 4000) AS id").await?;
        other.batch_execute(&change).await?;
        assert_eq!(lines(&one, "SELECT count(*) FROM p WHERE n = id + 1").await?, ["60"], "{change}");
    }
    Ok(())
}
