//! Queries that want more memory than there is.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quire_tests::{Quire, lines, program};
use tokio_postgres::Client;

/// Keys lie far apart: of dense ones a join makes an array, which is small.
const FILL: &str = "CREATE TABLE pairs (id bigint, n bigint, m bigint);
    INSERT INTO pairs SELECT i::bigint * 1000, i::bigint, i::bigint * 2 FROM generate_series(1, {rows}) AS s(i)";
/// Each side reads another column, so that nothing is shared between them.
const JOIN: &str = "SELECT count(*), sum(a.n + b.m)::bigint FROM pairs a JOIN pairs b ON a.id = b.id";

async fn start(memory_limit: &str) -> Result<Quire> {
    Quire::builder().flag("--memory-limit", memory_limit).start().await
}

async fn filled(quire: &Quire, rows: i64) -> Result<Client> {
    let client = quire.connect().await?;
    client.batch_execute(&FILL.replace("{rows}", &rows.to_string())).await?;
    // Each partition of a sort holds memory of its own, so their number must not depend on the machine.
    client.batch_execute("SET quire.target_partitions = 2").await?;
    Ok(client)
}

async fn run_again(quire: &mut Quire) -> Result<u64> {
    Ok(program::metric(&quire.process().metrics().await?, "quire_sql_merged_joins_total", &[]))
}

/// The side that a hash join keeps takes 40 MB, and its tables twice 36 MB. Joins that sort hold 10 MB for each of four sorts, and spill.
#[tokio::test]
async fn a_hash_join_that_does_not_fit_is_run_again_with_joins_that_sort() -> Result<()> {
    let mut quire = start("64MiB").await?;
    let rows = 2_500_000;
    let client = filled(&quire, rows).await?;
    ensure!(run_again(&mut quire).await? == 0, "it was run again before it ran");
    let row = client.query_one(JOIN, &[]).await?;
    let (count, sum): (i64, i64) = (row.get(0), row.get(1));
    ensure!((count, sum) == (rows, 3 * rows * (rows + 1) / 2), "{count} rows, sum {sum}");
    ensure!(run_again(&mut quire).await? == 1, "the hash join fitted: this test shows nothing");
    // What the query held is there again: of a part the hash join fits.
    let small = format!("{JOIN} WHERE a.n <= 1000 AND b.n <= 1000");
    let row = client.query_one(small.as_str(), &[]).await?;
    let (count, sum): (i64, i64) = (row.get(0), row.get(1));
    ensure!((count, sum) == (1000, 3 * 1000 * 1001 / 2), "{count} rows, sum {sum}");
    ensure!(run_again(&mut quire).await? == 1, "a small join is run again");
    quire.stop().await
}

/// A nested loop keeps one side; when that does not fit it asks for it again in parts, of which scans would give what is left.
#[tokio::test]
async fn a_nested_loop_that_does_not_fit_fails() -> Result<()> {
    let mut quire = start("16MiB").await?;
    let client = filled(&quire, 1_000_000).await?;
    let join = "SELECT count(*) FROM pairs a JOIN pairs b ON a.id + a.n + a.m < b.id - b.n * 1000000 - b.m";
    // What exchanges rows between partitions panics when it is asked again.
    let of_groups = "WITH g AS (SELECT n % 900000 AS k, max(n) AS n, min(m) AS m FROM pairs GROUP BY 1) \
        SELECT count(*) FROM (SELECT k + 1 AS k, n, m FROM g) a JOIN pairs b ON a.k + a.n + a.m < b.id - b.n * 1000000 - b.m";
    for join in [join, of_groups] {
        let error = client.query_one(join, &[]).await.err().context("16 MiB are enough")?;
        ensure!(error.code().is_some_and(|code| code.code() == "53200"), "{error}");
    }
    let count: i64 = client.query_one("SELECT count(*) FROM pairs", &[]).await?.get(0);
    ensure!(count == 1_000_000, "{count} rows");
    quire.stop().await
}

/// One side of the hash join is larger than all memory, and so is what two sorts hold.
#[tokio::test]
async fn a_query_that_does_not_fit_at_all_fails_and_the_session_goes_on() -> Result<()> {
    let mut quire = start("16MiB").await?;
    let rows = 1_000_000;
    let client = filled(&quire, rows).await?;
    for _ in 0..2 {
        let error = client.query_one(JOIN, &[]).await.err().context("16 MiB are enough")?;
        ensure!(error.code().is_some_and(|code| code.code() == "53200"), "{error}");
    }
    ensure!(run_again(&mut quire).await? == 2, "it was not tried with joins that sort");
    let count: i64 = client.query_one("SELECT count(*) FROM pairs", &[]).await?.get(0);
    ensure!(count == rows, "{count} rows");
    quire.stop().await
}

/// The rows up to the limit, with their keys, do not fit into memory.
#[tokio::test]
async fn a_sort_with_a_long_limit_spills() -> Result<()> {
    let mut quire = start("64MiB").await?;
    let client = filled(&quire, 2_500_000).await?;
    let row = client.query_one("SELECT id, n, m FROM pairs ORDER BY -m OFFSET 2400000 LIMIT 1", &[]).await?;
    let n: i64 = row.get(1);
    ensure!(n == 100_000, "{n}");
    quire.stop().await
}

/// The partitions merge their files at the same time, and what they give is merged, too.
#[tokio::test]
async fn a_sort_of_wide_rows_leaves_room_for_its_last_merge() -> Result<()> {
    let mut quire = start("200MiB").await?;
    let client = filled(&quire, 1).await?;
    client
        .batch_execute("CREATE TABLE wide AS SELECT i AS id, repeat(md5(i::text), 12) AS filler FROM generate_series(1, 300000) AS i")
        .await?;
    for divisor in [1000, 777, 13] {
        let numbered = format!("SELECT filler, row_number() OVER (ORDER BY id % {divisor}, id) AS n FROM wide");
        let row = client.query_one(&format!("SELECT max(n), max(length(filler)) FROM ({numbered}) AS q"), &[]).await?;
        ensure!((row.get::<_, i64>(0), row.get::<_, i32>(1)) == (300_000, 384), "{row:?}");
    }
    quire.stop().await
}

/// The product gives the seven words as a batch 3,840 times, and they are in a page of 128 KiB. Each other table is smaller than the
/// product before it, so it is the side that is kept.
#[tokio::test]
async fn a_page_is_not_counted_for_each_row_of_a_product() -> Result<()> {
    let mut quire = Quire::builder().flag("--memory-limit", "256MiB").seal_rows(1).start().await?;
    let client = filled(&quire, 160).await?;
    let tables = "CREATE TABLE words AS SELECT chr(96 + i) AS word FROM generate_series(1, 7) i;
        CREATE TABLE two AS SELECT i FROM generate_series(1, 2) i;
        CREATE TABLE dozen AS SELECT i FROM generate_series(1, 12) i";
    client.batch_execute(tables).await?;
    client.batch_execute("SET quire.explain_operators = on").await?;
    let sealed = async {
        while !lines(&client, "EXPLAIN SELECT * FROM words").await?.concat().contains("segments=1") {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(Duration::from_secs(60), sealed).await.context("the words are not sealed")??;
    let count = client.query("SELECT word FROM pairs, dozen, two, words ORDER BY 1 LIMIT 100000", &[]).await?.len();
    ensure!(count == 160 * 12 * 2 * 7, "{count} rows");
    quire.stop().await
}

/// What one kind of statement frees does not fit what the next one needs: kept, it came to more than five times the limit.
#[tokio::test]
async fn freed_memory_does_not_pile_up_above_the_limit() -> Result<()> {
    const LIMIT_MIB: u64 = 256;
    let mut quire = start(&format!("{LIMIT_MIB}MiB")).await?;
    let client = quire.connect().await?;
    client
        .batch_execute(
            "SET quire.target_partitions = 2;
            CREATE TABLE texts AS SELECT md5(i::text) AS t, md5(i::text) || md5((-i)::text) AS u FROM generate_series(1, 1500000) AS i",
        )
        .await?;
    let queries = [
        ("SELECT count(*) FROM (SELECT DISTINCT t FROM texts) AS q", 1_500_000),
        ("SELECT max(n) FROM (SELECT row_number() OVER (ORDER BY t) AS n FROM texts) AS q", 1_500_000),
        ("SELECT count(*) FROM (SELECT u FROM texts UNION SELECT t FROM texts) AS q", 3_000_000),
    ];
    for (query, expected) in queries {
        let count: i64 = client.query_one(query, &[]).await?.get(0);
        ensure!(count == expected, "{query}: {count}");
    }
    // Far less than the time after which the allocator gives back by itself. The storage node is in the same process.
    let patience = Instant::now() + Duration::from_secs(15);
    loop {
        let mib = quire.process().resident_bytes()? >> 20;
        if mib < 2 * LIMIT_MIB + 64 {
            return quire.stop().await;
        }
        ensure!(Instant::now() < patience, "the process has {mib} MiB");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// The join and the groups leave no room for the batches between partitions. Which of them spill is chance, so it is tried several times.
#[tokio::test]
async fn rows_that_spill_between_partitions_arrive() -> Result<()> {
    let mut quire = start("128MiB").await?;
    let client = quire.connect().await?;
    let fill = "CREATE TABLE texts AS SELECT md5(i::text) AS t, i::bigint AS n FROM generate_series(1, 1200000) AS i";
    client.batch_execute(&format!("{fill}; SET quire.target_partitions = 2; SET statement_timeout = '60s'")).await?;
    for _ in 0..10 {
        match client
            .query_one("SELECT count(*) FROM (SELECT t, n FROM texts EXCEPT SELECT t, n FROM texts WHERE n % 7 > 3) AS q", &[])
            .await
        {
            Ok(row) => ensure!(row.get::<_, i64>(0) == 685_715, "{row:?}"),
            // So little memory may be too little; that is an end as well.
            Err(error) => ensure!(error.code().is_some_and(|code| code.code() == "53200"), "{error:?}"),
        }
    }
    quire.stop().await
}
