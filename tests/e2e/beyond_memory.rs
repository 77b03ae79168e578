//! Tables of several times the memory limit: what runs above a spilling join, wide rows, and what a scan leaves in the cache.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use quire_tests::{Quire, connect_with, lines, program};
use tokio_postgres::Client;

use crate::undo::{each, point};

/// Starts a node that seals rows at once.
async fn start(memory_limit: &str) -> Result<(Quire, Client)> {
    let quire = Quire::builder().flag("--memory-limit", memory_limit).seal_rows(1).start().await?;
    let client = quire.connect().await?;
    client.batch_execute("SET quire.target_partitions = 2; SET quire.explain_operators = on").await?;
    Ok((quire, client))
}

async fn until_sealed(client: &Client, table: &str) -> Result<()> {
    let patience = Instant::now() + Duration::from_secs(60);
    while !lines(client, &format!("EXPLAIN SELECT * FROM {table}")).await?.concat().contains("delta_batches=0") {
        ensure!(Instant::now() < patience, "{table} is not sealed");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

async fn spilled_joins(quire: &mut Quire) -> Result<u64> {
    Ok(program::metric(&quire.process().metrics().await?, "quire_sql_merged_joins_total", &[]))
}

/// Counts the pages that the compute node has read from its disk or from storage.
async fn missed_pages(quire: &mut Quire) -> Result<u64> {
    let metrics = quire.process().metrics().await?;
    let pages = |tier: &str| program::metric(&metrics, "quire_cache_pages_total", &["cache=\"compute\"", tier]);
    Ok(pages("tier=\"disk\"") + pages("tier=\"remote\""))
}

/// The grouping ends a group where the key changes, so the join must keep the order of `f` although it spills.
#[tokio::test]
async fn a_spilling_join_serves_a_grouping_in_key_order_and_a_limit() -> Result<()> {
    let (mut quire, client) = start("32MiB").await?;
    for statement in [
        "CREATE TABLE f (k int, n int, d int, PRIMARY KEY (k, n))",
        "INSERT INTO f SELECT i / 3, i % 3, i * 7 % 20000 FROM generate_series(0, 899999) i",
        "CREATE TABLE d AS SELECT i AS id, repeat(md5(i::text), 60) AS filler FROM generate_series(0, 19999) i",
    ] {
        client.batch_execute(statement).await?;
    }
    until_sealed(&client, "f").await?;
    until_sealed(&client, "d").await?;
    let join = "f JOIN d ON f.d = d.id AND length(filler) > n";
    let grouping = format!("SELECT count(*), min(c), max(c) FROM (SELECT k, count(*) AS c FROM {join} GROUP BY k) q");
    let plan = lines(&client, &format!("EXPLAIN {grouping}")).await?.join("\n");
    ensure!(plan.contains("by=runs, mode=SinglePartitioned") && plan.contains("ordered_by=[k]"), "{plan}");
    let limit = format!("SELECT count(*), bool_and(id = (k * 3 + n) * 7 % 20000) FROM (SELECT k, n, id FROM {join} LIMIT 10000) q");
    for (query, expected) in [(grouping, "300000|3|3"), (limit, "10000|t")] {
        let before = spilled_joins(&mut quire).await?;
        assert_eq!(lines(&client, &query).await?, [expected], "{query}");
        ensure!(spilled_joins(&mut quire).await? > before, "{query} has not spilled");
    }
    quire.stop().await
}

/// Each of the 300,000 groups has three rows that lie far apart, so its states are merged from several spilled runs.
#[tokio::test]
async fn the_aggregates_for_analysts_spill() -> Result<()> {
    let (mut quire, client) = start("64MiB").await?;
    client.batch_execute("CREATE TABLE t AS SELECT i, i::int8 * 7919 % 300000 AS k FROM generate_series(0, 899999) i").await?;
    until_sealed(&client, "t").await?;
    let calls = "min(i) AS low, approx_count_distinct(i / 600000) AS kinds, approx_quantile(i, 0.5) AS mid, arg_max(i::text, i) AS high";
    let is_right = "kinds = 2 AND mid = low + 300000 AND high = (low + 600000)::text";
    let query = format!("SELECT count(*), bool_and({is_right}) FROM (SELECT {calls} FROM t GROUP BY k) q");
    assert_eq!(lines(&client, &query).await?, ["300000|t"]);
    // No metric counts the groupings that spill.
    client.batch_execute("SET temp_file_limit = '1MB'").await?;
    assert_eq!(quire_tests::sqlstate(&client, &query).await?, "53400");
    quire.stop().await
}

/// The few quotes are searched in memory. With all of them, both sides are sorted in files.
#[tokio::test]
async fn an_as_of_join_without_a_key_has_the_same_partners_in_memory_and_beyond() -> Result<()> {
    let (mut quire, client) = start("32MiB").await?;
    let table =
        "CREATE TABLE quotes AS SELECT i * 7919 % 900000 * 10 AS at, i * 7919 % 900000 AS bid FROM generate_series(0::int8, 899999) i";
    client.batch_execute(table).await?;
    until_sealed(&client, "quotes").await?;
    let join = |quotes: i64, comparison: &str, partner: &str| {
        let trades = format!("(SELECT nullif(i, 7) * 5 AS at FROM generate_series(-1::int8, 2 * {quotes}) i) t");
        let quotes = format!("(SELECT * FROM quotes WHERE bid < {quotes}) q MATCH_CONDITION (t.at {comparison} q.at)");
        format!("SELECT count(*) - count(bid), bool_and(bid = {partner}) FROM {trades} ASOF JOIN {quotes}")
    };
    for quotes in [1000, 900_000] {
        for (comparison, partner, expected) in [
            (">=", format!("least(t.at / 10, {quotes} - 1)"), "2|t"),
            (">", "(t.at - 1) / 10".to_string(), "3|t"),
            ("<=", "(t.at + 9) / 10".to_string(), "3|t"),
            ("<", "(t.at + 10) / 10".to_string(), "4|t"),
        ] {
            let query = join(quotes, comparison, &partner);
            assert_eq!(lines(&client, &query).await?, [expected], "{query}");
        }
    }
    let plan = lines(&client, &format!("EXPLAIN {}", join(1000, ">=", "0"))).await?.join("\n");
    ensure!(plan.contains("AsOfSearchExec"), "{plan}");
    client.batch_execute("SET temp_file_limit = '1MB'").await?;
    assert_eq!(quire_tests::sqlstate(&client, &join(900_000, ">=", "0")).await?, "53400");
    quire.stop().await
}

/// Sorts, groups and joins 100 MB of texts of `bytes` bytes each, in batches of the size that the node chooses.
async fn sort_group_and_join(bytes: usize) -> Result<()> {
    let (mut quire, client) = start("64MiB").await?;
    let part_rows = (10 << 20) / bytes;
    client.batch_execute("CREATE TABLE t (id int, v text)").await?;
    // In parts, because a batch of a function's results must fit.
    for part in 0..10 {
        let values = format!("SELECT {part} * {part_rows} + g AS id FROM generate_series(1, {part_rows}) g");
        client.batch_execute(&format!("INSERT INTO t SELECT id, repeat(md5(id::text), {bytes} / 32) FROM ({values}) q")).await?;
    }
    until_sealed(&client, "t").await?;
    let rows = 10 * part_rows;
    for (query, count) in [
        ("SELECT id, v FROM t ORDER BY v OFFSET 1", rows - 1),
        ("SELECT min(id) AS id, v FROM t GROUP BY v", rows),
        ("SELECT b.id, a.v FROM t a JOIN t b ON a.id = b.id AND a.v >= b.v", rows),
    ] {
        let totals = format!("SELECT count(*), sum(length(v)), bool_and(right(v, 32) = md5(id::text)) FROM ({query}) q");
        assert_eq!(lines(&client, &totals).await?, [format!("{count}|{}|t", count * bytes)], "{query}");
    }
    ensure!(spilled_joins(&mut quire).await? > 0, "the join has not spilled");
    quire.stop().await
}

#[tokio::test]
async fn rows_of_two_kilobytes_spill() -> Result<()> {
    sort_group_and_join(2 << 10).await
}

#[tokio::test]
async fn rows_of_a_megabyte_spill() -> Result<()> {
    sort_group_and_join(1 << 20).await
}

/// The large table has 128 MB, which do not compress.
#[tokio::test]
async fn a_large_scan_leaves_the_pages_of_a_small_table_in_memory() -> Result<()> {
    let (mut quire, client) = start("32MiB").await?;
    let columns = "sqrt(g) a, sqrt(g + 0.1::float8) b, ln(g) c, sin(g) d, cos(g) e, cbrt(g) f, atan(g) h, tan(g) i";
    client.batch_execute(&format!("CREATE TABLE large AS SELECT {columns} FROM generate_series(1, 2000000) g")).await?;
    client.batch_execute("CREATE TABLE small (id int PRIMARY KEY, v int); SET quire.pushdown = off").await?;
    client.batch_execute("INSERT INTO small SELECT g, g * 3 FROM generate_series(1, 20000) g").await?;
    until_sealed(&client, "small").await?;
    assert_eq!(lines(&client, "SELECT sum(id + v) FROM small").await?, ["800040000"]);
    assert_eq!(lines(&client, "SELECT v FROM small WHERE id = 7").await?, ["21"]);

    let before_scan = missed_pages(&mut quire).await?;
    assert_eq!(lines(&client, "SELECT count(a + b + c + d + e + f + h + i) FROM large").await?, ["2000000"]);
    let after_scan = missed_pages(&mut quire).await?;
    ensure!(after_scan > before_scan + 100, "the scan has read only {} pages", after_scan - before_scan);
    assert_eq!(lines(&client, "SELECT v FROM small WHERE id = 15000").await?, ["45000"]);
    assert_eq!(missed_pages(&mut quire).await?, after_scan, "the lookup has missed pages");
    quire.stop().await
}

/// The table has 64 MB. Its decoded pages on the node's disk serve each version of it, and none may show another's rows.
#[tokio::test]
async fn large_scans_see_their_own_rows_after_a_branch_and_a_rewind() -> Result<()> {
    let (mut quire, admin) = start("32MiB").await?;
    each(&admin, &["CREATE ROLE dev LOGIN", "CREATE DATABASE shop OWNER dev"]).await?;
    let dev = connect_with(quire.address(), "user=dev dbname=shop").await?;
    dev.batch_execute("CREATE TABLE t AS SELECT 1 AS n, sqrt(g) a, ln(g) b, sin(g) c, cos(g) d FROM generate_series(1, 2000000) g").await?;
    // The second scan reads the pages that the first has decoded.
    let sums = "SELECT sum(n), count(a + b + c + d) FROM t; ".repeat(2);
    assert_eq!(lines(&dev, &sums).await?, ["2000000|2000000"; 2]);
    let before = point(&dev).await?;
    dev.batch_execute("UPDATE t SET n = 2").await?;
    assert_eq!(lines(&dev, &sums).await?, ["4000000|2000000"; 2]);
    drop(dev);

    each(&admin, &["CREATE DATABASE branch TEMPLATE shop", &before.replace("AS OF", "REWIND DATABASE shop TO")]).await?;
    for (database, expected) in [("shop", "2000000|2000000"), ("branch", "4000000|2000000")] {
        let dev = connect_with(quire.address(), &format!("user=dev dbname={database}")).await?;
        assert_eq!(lines(&dev, &sums).await?, [expected; 2], "{database}");
    }
    quire.stop().await
}
