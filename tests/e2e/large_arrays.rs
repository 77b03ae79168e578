//! What arrays cost the log and a node's memory: their own bytes, no more and no less.

use anyhow::{Result, ensure};
use quire_tests::{Quire, lines, program};

async fn committed_bytes(quire: &mut Quire) -> Result<u64> {
    Ok(program::metric(&quire.process().metrics().await?, "quire_storage_committed_bytes_total", &[]))
}

#[tokio::test]
async fn a_changed_row_takes_only_its_own_texts_into_the_log() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE posts (id int PRIMARY KEY, likes int, tags text[])").await?;
    client.batch_execute("INSERT INTO posts SELECT i, 0, ARRAY[md5(i::text)] FROM generate_series(1, 100000) AS s(i)").await?;
    // So that its pages are in memory.
    client.batch_execute("SELECT count(tags), sum(likes + id) FROM posts").await?;
    for change in ["UPDATE posts SET likes = 1 WHERE id = 5", "UPDATE posts SET tags = tags || tags WHERE id BETWEEN 10 AND 19"] {
        let before = committed_bytes(&mut quire).await?;
        client.batch_execute(change).await?;
        let bytes = committed_bytes(&mut quire).await? - before;
        ensure!((1..4000).contains(&bytes), "{change}: {bytes} bytes");
    }
    let changed = lines(&client, "SELECT count(*) FROM posts WHERE tags[cardinality(tags)] = md5(id::text)").await?;
    ensure!(changed == ["100000"], "{changed:?}");
    quire.stop().await
}

/// A load of few rows with long arrays exceeds the size limit of a commit, and must still succeed.
#[tokio::test]
async fn long_arrays_make_a_big_load() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let load = "CREATE TABLE vectors AS SELECT i, array_fill(i::float8, ARRAY[1000]) AS v FROM generate_series(1, 8000) AS s(i)";
    client.batch_execute(load).await?;
    let loaded = lines(&client, "SELECT count(*), sum(v[1000]) FROM vectors").await?;
    ensure!(loaded == ["8000|32004000"], "{loaded:?}");
    quire.stop().await
}

/// Copying a long array for each result row takes 1.8 GB in total and 1 GB for a whole batch, so it must be done in smaller steps.
#[tokio::test]
async fn a_long_array_is_copied_for_a_few_rows_at_a_time() -> Result<()> {
    let mut quire = Quire::builder().flag("--memory-limit", "256MiB").start().await?;
    let client = quire.connect().await?;
    let long = "(SELECT i % 1 AS k, array_agg(i::bigint ORDER BY i) AS long FROM generate_series(1, 15000) AS s(i) GROUP BY 1) AS a";
    for beside in [
        ", unnest(long) AS x",
        ", unnest(long) AS x WHERE long[x] <> 0",
        ", generate_series(1, 15000) AS x",
        "JOIN generate_series(1, 15000) AS x ON k = x / 20000",
        "LEFT JOIN generate_series(1, 15000) AS x ON k < x",
    ] {
        let sum = lines(&client, &format!("SELECT sum(long[x]) FROM {long} {beside}")).await?;
        ensure!(sum == ["112507500"], "{beside}: {sum:?}");
        let mib = quire.process().most_resident_bytes()? >> 20;
        ensure!(mib < 800, "{beside}: the process has had {mib} MiB");
    }
    quire.stop().await
}
