//! Searches for the nearest vectors by an index: how many of the right rows they find, and that no filter shortens their results.

use std::error::Error;
use std::pin::pin;

use anyhow::{Context, Result, ensure};
use bytes::{Bytes, BytesMut};
use futures::{SinkExt, TryStreamExt};
use quire_tests::{Cluster, Quire, Random, connect_with, lines, program, sqlstate, until_lines};
use tokio_postgres::Client;
use tokio_postgres::types::{FromSql, IsNull, ToSql, Type, to_sql_checked};

use crate::archive::archived;
use crate::undo;

const ROWS: u64 = 20_000;
const DIMENSIONS: usize = 128;
const CLUSTERS: u64 = 200;
const SEED: u64 = 83;
/// The number of query vectors over which a recall is measured.
const QUERIES: u64 = 20;
/// The least share of the exact answer that searches must find.
const RECALL_MIN: f64 = 0.98;

const INDEX: &str = "CREATE INDEX nearby ON doc USING hnsw (embedding vector_l2_ops)";
const UNINDEXED: &str = "SELECT quire_unindexed_rows('doc')";
/// The plain search. In this and all other queries, `$q` stands for the query vector.
const NEAREST: &str = "SELECT id FROM doc ORDER BY embedding <-> $q LIMIT 10";

/// Returns the vector with this number: the center of its cluster with noise, at a length of its own so that the three distances differ.
/// Its elements are small whole numbers, which a `halfvec` holds exactly. Numbers above `ROWS` are not loaded.
fn point(number: u64) -> Vec<i16> {
    let (mut center, mut own) = (Random::new(SEED, number % CLUSTERS), Random::new(SEED, CLUSTERS + number));
    let (spread, tenths) = (own.between(20, 100), own.between(7, 13) as i16);
    let element = |_| {
        let noise = own.between(0, 2 * spread) as i16 - spread as i16;
        (center.between(0, 200) as i16 - 100 + noise) * tenths / 10
    };
    (0..DIMENSIONS).map(element).collect()
}

fn text(elements: &[i16]) -> String {
    format!("[{}]", elements.iter().map(i16::to_string).collect::<Vec<_>>().join(","))
}

/// Puts the vector with this number in the place of `$q`.
fn at(number: u64, sql: &str) -> String {
    sql.replace("$q", &format!("'{}'", text(&point(number))))
}

async fn copy_in(client: &Client, sql: &str, data: Vec<u8>) -> Result<u64> {
    let mut sink = pin!(client.copy_in::<_, Bytes>(sql).await?);
    sink.send(Bytes::from(data)).await?;
    Ok(sink.as_mut().finish().await?)
}

/// Starts a server with the table `doc`, whose column `embedding` has this type, and loads it after the statements `indexes`.
/// Each of the 97 tenants has about 1 % of the rows, from all clusters.
async fn loaded(column: &str, indexes: &str) -> Result<(Quire, Client)> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE EXTENSION vector").await?;
    client.batch_execute(&format!("CREATE TABLE doc (id int PRIMARY KEY, tenant int, embedding {column}); {indexes}")).await?;
    let rows: Vec<String> = (1..=ROWS).map(|id| format!("{id}\t{}\t{}\n", id % 97, text(&point(id)))).collect();
    ensure!(copy_in(&client, "COPY doc FROM STDIN", rows.concat().into_bytes()).await? == ROWS);
    Ok((quire, client))
}

async fn exact(client: &Client, sql: &str) -> Result<Vec<String>> {
    client.batch_execute("SET quire.row_programs = off").await?;
    let rows = lines(client, sql).await?;
    client.batch_execute("RESET quire.row_programs").await?;
    Ok(rows)
}

async fn plan(client: &Client, sql: &str) -> Result<String> {
    Ok(lines(client, &format!("EXPLAIN {}", at(1, sql))).await?.join("\n"))
}

/// Checks that a query searches by an index, always returns `count` different rows, and finds nearly all of the exact answer.
async fn finds(client: &Client, sql: &str, count: usize) -> Result<()> {
    let shown = plan(client, sql).await?;
    ensure!(shown.contains("Nearest Rows"), "{sql}:\n{shown}");
    let mut hits = 0;
    for number in ROWS + 1..=ROWS + QUERIES {
        let query = at(number, sql);
        let (mut found, right) = (lines(client, &query).await?, exact(client, &query).await?);
        ensure!(found.len() == count && right.len() == count, "{sql} gives {found:?}; the exact answer is {right:?}");
        found.sort();
        found.dedup();
        ensure!(found.len() == count, "{sql} repeats a row");
        hits += found.iter().filter(|row| right.contains(row)).count();
    }
    let recall = hits as f64 / (QUERIES as f64 * count as f64);
    ensure!(recall >= RECALL_MIN, "{sql} has a recall of {recall}");
    Ok(())
}

async fn each_distance_finds_its_rows(kind: &str, method: &str) -> Result<()> {
    let indexes = ["l2", "ip", "cosine"].map(|class| format!("CREATE INDEX ON doc USING {method} (embedding {kind}_{class}_ops);"));
    let (_quire, client) = loaded(&format!("{kind}({DIMENSIONS})"), &indexes.concat()).await?;
    until_lines(&client, UNINDEXED, &["0"]).await?;
    for operator in ["<->", "<#>", "<=>"] {
        finds(&client, &NEAREST.replace("<->", operator), 10).await?;
        let sql = format!("SELECT embedding {operator} $q FROM doc ORDER BY 1 LIMIT 30");
        let distances = lines(&client, &at(ROWS + 1, &sql)).await?.iter().map(|line| line.parse()).collect::<Result<Vec<f64>, _>>()?;
        ensure!(distances.len() == 30 && distances.is_sorted(), "{operator}: {distances:?}");
    }
    Ok(())
}

#[tokio::test]
async fn each_distance_finds_the_nearest_vectors() -> Result<()> {
    each_distance_finds_its_rows("vector", "hnsw").await
}

#[tokio::test]
async fn each_distance_finds_the_nearest_halfvecs() -> Result<()> {
    each_distance_finds_its_rows("halfvec", "ivfflat").await
}

#[tokio::test]
async fn a_filter_never_shortens_the_result() -> Result<()> {
    let (_quire, client) = loaded("vector(128)", INDEX).await?;
    finds(&client, "SELECT id FROM doc WHERE tenant = 7 ORDER BY embedding <-> $q LIMIT 10", 10).await?;
    // All rows that pass this filter are far from the query vector.
    finds(&client, "SELECT id FROM doc WHERE id % 200 = 150 ORDER BY embedding <-> $q LIMIT 10", 10).await?;
    finds(&client, "SELECT id FROM doc WHERE id % 5000 = 1 ORDER BY embedding <-> $q LIMIT 10", 4).await?;
    ensure!(lines(&client, &at(1, "SELECT id FROM doc WHERE tenant % 97 = 97 ORDER BY embedding <-> $q LIMIT 10")).await?.is_empty());
    Ok(())
}

#[tokio::test]
async fn a_policy_never_shortens_the_result() -> Result<()> {
    let (_quire, client) = loaded("vector(128)", INDEX).await?;
    let policy = "CREATE ROLE reader; GRANT SELECT ON doc TO reader;
        ALTER TABLE doc ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON doc USING (tenant = 7)";
    client.batch_execute(policy).await?;
    client.batch_execute("SET ROLE reader").await?;
    finds(&client, NEAREST, 10).await?;
    ensure!(lines(&client, &at(1, "SELECT tenant FROM doc ORDER BY embedding <-> $q LIMIT 10")).await? == ["7"; 10]);
    Ok(())
}

#[tokio::test]
async fn deletes_never_shorten_the_result() -> Result<()> {
    let (_quire, client) = loaded("vector(128)", INDEX).await?;
    // This leaves three rows of the query vector's cluster, of which 401 is the nearest by far.
    client.batch_execute("BEGIN; DELETE FROM doc WHERE id % 200 = 1 AND id > 600").await?;
    for end in ["COMMIT", "DELETE FROM doc WHERE tenant > 9"] {
        let found = lines(&client, &at(ROWS + 1, NEAREST)).await?;
        ensure!(found.len() == 10 && found[0] == "401", "{found:?}");
        let live = format!("SELECT count(*) FROM doc WHERE id IN ({})", found.join(", "));
        ensure!(lines(&client, &live).await? == ["10"], "{found:?}");
        client.batch_execute(end).await?;
    }
    ensure!(lines(&client, &at(1, "SELECT tenant <= 9 FROM doc ORDER BY embedding <-> $q LIMIT 10")).await? == ["t"; 10]);
    Ok(())
}

#[tokio::test]
async fn a_join_that_drops_rows_never_shortens_the_result() -> Result<()> {
    let (_quire, client) = loaded("vector(128)", INDEX).await?;
    let tenants = "CREATE TABLE tenant (id int PRIMARY KEY, is_active bool);
        INSERT INTO tenant SELECT g, g = 7 FROM generate_series(0, 50) g";
    client.batch_execute(tenants).await?;
    let join = "SELECT d.id FROM doc d JOIN tenant t ON t.id = d.tenant WHERE t.is_active ORDER BY d.embedding <-> $q LIMIT 10";
    finds(&client, join, 10).await?;
    let exists = "SELECT id FROM doc WHERE EXISTS (SELECT FROM tenant t WHERE t.id = doc.tenant AND t.is_active)
        ORDER BY embedding <-> $q LIMIT 10";
    finds(&client, exists, 10).await
}

#[tokio::test]
async fn fresh_rows_and_own_rows_are_found() -> Result<()> {
    let (quire, client) = loaded("vector(128)", INDEX).await?;
    let other = quire.connect().await?;
    let first = at(ROWS + 1, "SELECT id FROM doc ORDER BY embedding <-> $q LIMIT 1");
    let before = lines(&other, &first).await?;
    client.batch_execute(&at(ROWS + 1, "BEGIN; INSERT INTO doc VALUES (0, 0, $q)")).await?;
    ensure!(lines(&client, &first).await? == ["0"]);
    ensure!(lines(&other, &first).await? == before);
    client.batch_execute("COMMIT").await?;
    ensure!(lines(&other, &first).await? == ["0"]);

    let moved = "BEGIN; DELETE FROM doc WHERE id = 0; UPDATE doc SET embedding = $q WHERE id = 77";
    client.batch_execute(&at(ROWS + 1, moved)).await?;
    ensure!(lines(&client, &first).await? == ["77"]);
    ensure!(lines(&other, &first).await? == ["0"]);
    client.batch_execute("COMMIT").await?;
    ensure!(lines(&other, &first).await? == ["77"]);
    ensure!(!lines(&other, &at(77, NEAREST)).await?.iter().any(|id| id == "77"), "the row's old version is found");

    client.batch_execute("UPDATE doc SET tenant = tenant + 1 WHERE id % 7 = 0").await?;
    finds(&other, NEAREST, 10).await
}

#[tokio::test]
async fn a_search_may_be_written_in_many_ways() -> Result<()> {
    let (_quire, client) = loaded("vector(128)", INDEX).await?;
    client.batch_execute("CREATE VIEW shown AS SELECT id, embedding AS place FROM doc WHERE tenant <> 3").await?;
    for sql in [
        "SELECT id, embedding <-> $q AS distance FROM doc ORDER BY distance LIMIT 10",
        "SELECT id FROM doc ORDER BY $q <-> embedding LIMIT 10",
        "SELECT id FROM doc ORDER BY embedding <-> $q LIMIT 10 OFFSET 5",
        "SELECT id FROM (SELECT id, embedding <-> $q AS distance FROM doc) d ORDER BY distance LIMIT 10",
        "SELECT id + 1 FROM (SELECT id FROM doc ORDER BY embedding <-> $q LIMIT 10) d",
        "SELECT id FROM shown ORDER BY place <-> $q LIMIT 10",
    ] {
        finds(&client, sql, 10).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_setting_or_a_huge_limit_makes_a_search_exact() -> Result<()> {
    let (_quire, client) = loaded("vector(128)", INDEX).await?;
    let sql = "SELECT id FROM doc ORDER BY embedding <-> $q LIMIT 10";
    ensure!(!plan(&client, &format!("{sql}0000")).await?.contains("Nearest Rows"));
    let all = client.query(&at(1, &sql.replace("10", "$1")), &[&None::<i64>]).await?;
    assert_eq!(all.len() as u64, ROWS);
    let searches = "SELECT idx_scan FROM pg_stat_user_tables WHERE relname = 'doc'";
    let prepared = client.prepare(&at(1, sql)).await?;
    client.query(&prepared, &[]).await?;
    let before = lines(&client, searches).await?;
    client.batch_execute("SET enable_indexscan = off").await?;
    assert_eq!(client.query(&prepared, &[]).await?.len(), 10);
    assert_eq!(lines(&client, searches).await?, before);
    Ok(())
}

#[tokio::test]
async fn a_small_partition_leaves_the_index_to_a_large_one() -> Result<()> {
    let (_quire, client) = loaded("vector(128)", INDEX).await?;
    let setup = "CREATE TABLE parted (id bigint, part int, embedding vector(128)) PARTITION BY LIST (part);
        CREATE TABLE large PARTITION OF parted FOR VALUES IN (1);
        CREATE TABLE small PARTITION OF parted DEFAULT;
        CREATE INDEX ON parted USING hnsw (embedding vector_l2_ops);
        INSERT INTO parted SELECT id, CASE WHEN id < 50 THEN 2 ELSE 1 END, embedding FROM doc";
    client.batch_execute(setup).await?;
    finds(&client, "SELECT id FROM parted WHERE part = 1 ORDER BY embedding <-> $q LIMIT 10", 10).await?;
    // The small partition alone is searched exactly.
    let query = at(ROWS + 1, "SELECT id FROM parted WHERE part = 2 ORDER BY embedding <-> $q LIMIT 10");
    let found = lines(&client, &query).await?;
    ensure!(found.len() == 10 && found == exact(&client, &query).await?, "{found:?}");
    Ok(())
}

/// Returns the sum of a counter over the plan that EXPLAIN ANALYZE shows.
async fn counted(client: &Client, sql: &str, counter: &str) -> Result<u64> {
    let shown = lines(client, &format!("EXPLAIN ANALYZE {}", at(ROWS + 1, sql))).await?.join("\n");
    let marker = format!("{counter}=");
    let counts: Vec<u64> =
        shown.split(&marker).skip(1).filter_map(|rest| rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()).collect();
    ensure!(!counts.is_empty(), "{counter} is missing in\n{shown}");
    Ok(counts.iter().sum())
}

#[tokio::test]
async fn partitions_are_searched_together() -> Result<()> {
    let (_quire, client) = loaded("vector(128)", INDEX).await?;
    let setup = "CREATE TABLE parted (id int, day date, tenant int, embedding vector(128)) PARTITION BY RANGE (day);
        CREATE TABLE early PARTITION OF parted FOR VALUES FROM ('2024-01-01') TO ('2024-02-01');
        CREATE TABLE moved (embedding vector(128), tenant int, day date, id int);
        ALTER TABLE parted ATTACH PARTITION moved FOR VALUES FROM ('2024-02-01') TO ('2024-03-01');
        CREATE TABLE late PARTITION OF parted FOR VALUES FROM ('2024-03-01') TO ('2024-05-01') PARTITION BY HASH (tenant);
        CREATE TABLE even PARTITION OF late FOR VALUES WITH (MODULUS 2, REMAINDER 0);
        CREATE TABLE odd PARTITION OF late FOR VALUES WITH (MODULUS 2, REMAINDER 1);
        CREATE INDEX ON parted USING hnsw (embedding vector_l2_ops);
        INSERT INTO parted SELECT id, date '2024-01-01' + id % 119, tenant, embedding FROM doc";
    client.batch_execute(setup).await?;
    for (condition, searches) in [
        ("true", 4),
        ("day >= '2024-02-01'", 3),
        ("day < '2024-02-01'", 1),
        ("day > '2024-01-20' AND day <= '2024-02-01'", 2),
        ("day IN ('2024-01-05', '2024-02-05')", 2),
        ("tenant = 7", 3),
        ("day = '2024-03-05'", 2),
    ] {
        let sql = format!("SELECT id, tableoid::regclass, day FROM parted WHERE {condition} ORDER BY embedding <-> $q LIMIT 10");
        finds(&client, &sql, 10).await?;
        assert_eq!(counted(&client, &sql, "searches").await?, searches, "{condition}");
    }
    ensure!(lines(&client, &at(1, "SELECT id FROM parted WHERE day > '2030-01-01' ORDER BY embedding <-> $q LIMIT 1")).await?.is_empty());
    Ok(())
}

#[tokio::test]
async fn a_window_that_ranks_by_the_distance_keeps_the_index() -> Result<()> {
    let (_quire, client) = loaded("vector(128)", INDEX).await?;
    for window in ["rank() OVER (ORDER BY embedding <-> $q)", "row_number() OVER (ORDER BY embedding <-> $q, id)"] {
        finds(&client, &format!("SELECT id, {window} FROM doc ORDER BY embedding <-> $q, id LIMIT 5 OFFSET 2"), 5).await?;
    }
    for window in ["count(*) OVER ()", "rank() OVER (ORDER BY id)", "rank() OVER (PARTITION BY tenant ORDER BY embedding <-> $q)"] {
        let shown = plan(&client, &format!("SELECT id, {window} FROM doc ORDER BY embedding <-> $q LIMIT 5")).await?;
        ensure!(!shown.contains("Nearest Rows"), "{window}:\n{shown}");
    }
    Ok(())
}

/// Makes the table `doc` with so many rows in 20 tight clusters, whose rows a code around the mean of all cannot order.
async fn load_near_duplicates(client: &Client, rows: u64) -> Result<()> {
    client.batch_execute("CREATE EXTENSION vector; CREATE TABLE doc (id int PRIMARY KEY, tenant int, embedding vector(128))").await?;
    let line = |id: u64| {
        let mut own = Random::new(SEED + 1, id);
        let elements: Vec<i16> = point(ROWS + 1 + id % QUERIES).iter().map(|center| center + own.between(0, 20) as i16 - 10).collect();
        format!("{id}\t{}\t{}\n", id % 97, text(&elements))
    };
    client.batch_execute(INDEX).await?;
    ensure!(copy_in(client, "COPY doc FROM STDIN", (1..=rows).map(line).collect::<String>().into_bytes()).await? == rows);
    Ok(())
}

async fn near_duplicates(rows: u64) -> Result<(Quire, Client)> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    load_near_duplicates(&client, rows).await?;
    until_lines(&client, UNINDEXED, &["0"]).await?;
    Ok((quire, client))
}

/// Checks that searches among [`ROWS`] near duplicates read lists, and find their rows.
async fn finds_by_lists(client: &Client) -> Result<()> {
    // A cluster has 1,000 rows, all of which a search without lists compares.
    let compared = counted(client, NEAREST, "rows_scanned").await?;
    ensure!(compared < 300, "the search compares {compared} rows");
    finds(client, "SELECT id FROM doc ORDER BY embedding <-> $q, id LIMIT 10", 10).await
}

#[tokio::test]
async fn near_duplicates_are_ordered_and_their_pages_do_not_overlap() -> Result<()> {
    // Only the larger table gets lists.
    for rows in [5_000, ROWS] {
        let (_quire, client) = near_duplicates(rows).await?;
        finds(&client, "SELECT id FROM doc ORDER BY embedding <-> $q, id LIMIT 10", 10).await?;
        finds(&client, "SELECT id FROM doc WHERE tenant = 7 ORDER BY embedding <-> $q, id LIMIT 20", 20).await?;
        let mut paged = vec![];
        for offset in [0, 10, 20, 30] {
            paged.extend(lines(&client, &at(ROWS + 1, &format!("{NEAREST} OFFSET {offset}"))).await?);
        }
        let mut whole = lines(&client, &at(ROWS + 1, &NEAREST.replace("10", "40"))).await?;
        paged.sort();
        whole.sort();
        assert_eq!(paged, whole);
    }
    Ok(())
}

#[tokio::test]
async fn lists_spare_most_exact_distances_also_after_a_rewrite_and_in_a_branch() -> Result<()> {
    let (quire, client) = near_duplicates(ROWS).await?;
    finds_by_lists(&client).await?;
    client.batch_execute("DELETE FROM doc WHERE id % 1000 < 20; ALTER TABLE doc ALTER tenant TYPE bigint").await?;
    until_lines(&client, UNINDEXED, &["0"]).await?;
    client.batch_execute("CREATE DATABASE other TEMPLATE quire").await?;
    finds_by_lists(&client).await?;
    finds_by_lists(&quire.connect_in(0, "other").await?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_and_words_of_one_table_outlast_a_paused_leader_a_rewind_and_a_restore() -> Result<()> {
    const WORDS: &str =
        "CREATE EXTENSION pg_textsearch; CREATE INDEX ON doc USING bm25 (('t' || tenant::text)) WITH (text_config = 'simple')";
    const BEST: &str = "SELECT id, ('t' || tenant::text) <@> 't7 t8' AS score FROM doc ORDER BY score, id LIMIT 10";
    let mut cluster = Cluster::builder().compute_nodes(1).allow_log("\"level\":\"WARN\"").start().await?;
    let admin = connect_with(&cluster.addresses()[0], "dbname=postgres").await?;
    let client = cluster.connect(0).await?;
    let (leader, _) = cluster.leader_and_follower().await?;
    load_near_duplicates(&client, ROWS).await?;
    client.batch_execute(WORDS).await?;
    cluster.storage(leader).pause()?;
    until_lines(&client, UNINDEXED, &["0"]).await?;
    cluster.storage(leader).resume()?;
    finds_by_lists(&client).await.context("after the pause")?;
    let best = lines(&client, BEST).await?;
    ensure!(best.len() == 10, "{best:?}");

    // The history gets an event that is later than the lists.
    client.batch_execute("CREATE TABLE later (id int)").await?;
    let rewind = undo::point(&client).await?.replace("AS OF", "REWIND DATABASE quire TO");
    client.batch_execute("TRUNCATE doc").await?;
    drop(client);
    admin.batch_execute(&rewind).await?;
    let client = cluster.connect(0).await?;
    finds_by_lists(&client).await.context("after the rewind")?;
    assert_eq!(lines(&client, BEST).await?, best);

    archived(&cluster.storage_addresses()).await?;
    cluster.kill9_all()?;
    (0..3).try_for_each(|node| std::fs::remove_dir_all(cluster.data_dir(node)))?;
    std::fs::remove_dir_all(cluster.cache_dir(0))?;
    let from = format!("file://{}", cluster.object_dir().display());
    program::run(&["restore", "--from", &from, "--data-dir", &cluster.data_dir(1).to_string_lossy(), "--old-is-gone"]).await?.ok()?;
    cluster.restart_all().await?;
    let client = cluster.connect(0).await?;
    finds_by_lists(&client).await.context("after the restore")?;
    assert_eq!(lines(&client, BEST).await?, best);
    cluster.stop().await
}

#[tokio::test]
async fn vectors_of_ten_times_the_memory_limit_are_indexed_and_searched() -> Result<()> {
    let quire = Quire::builder().flag("--memory-limit", "32MiB").start().await?;
    let client = quire.connect().await?;
    load_near_duplicates(&client, ROWS).await?;
    // Zeros change no distance.
    let padded = |vector: &str| format!("({vector} || array_fill(0, ARRAY[1872])::vector)::vector(2000)");
    client
        .batch_execute("CREATE TABLE wide (id int, embedding vector(2000)); CREATE INDEX ON wide USING hnsw (embedding vector_l2_ops)")
        .await?;
    let fill = format!("INSERT INTO wide SELECT id, {} FROM doc, generate_series(1, 2)", padded("embedding"));
    undo::each(&client, &["SET quire.batch_rows = 128", &fill, "RESET quire.batch_rows"]).await?;
    until_lines(&client, "SELECT quire_unindexed_rows('wide')", &["0"]).await?;
    let sql = at(ROWS + 1, &format!("SELECT id FROM wide ORDER BY embedding <-> {} LIMIT 10", padded("$q::vector")));
    ensure!(plan(&client, &sql).await?.contains("Nearest Rows"));
    let right = exact(&client, &at(ROWS + 1, NEAREST)).await?;
    let found = lines(&client, &sql).await?;
    ensure!(found.len() == 10 && found.iter().all(|id| right.contains(id)), "{found:?} are not among {right:?}");
    Ok(())
}

#[tokio::test]
async fn a_cross_join_keeps_the_batch_size_that_wide_vectors_need() -> Result<()> {
    let quire = Quire::builder().flag("--memory-limit", "32MiB").start().await?;
    let client = quire.connect().await?;
    load_near_duplicates(&client, ROWS).await?;
    undo::each(&client, &["SET quire.row_programs = off", "SET quire.batch_rows = 32"]).await?;
    let wide = "SELECT count(embedding || array_fill(0, ARRAY[7872])::vector) FROM doc, generate_series(1, 2)";
    assert_eq!(lines(&client, wide).await?, [(2 * ROWS).to_string()]);
    Ok(())
}

#[tokio::test]
async fn the_query_vector_may_come_from_a_row() -> Result<()> {
    let (_quire, client) = loaded("vector(128)", INDEX).await?;
    let lateral = "SELECT d.id, n.id FROM doc d, LATERAL (SELECT id FROM doc ORDER BY embedding <-> d.embedding LIMIT 1) n
        WHERE d.id IN (5, 600, 7000) ORDER BY 1";
    let scalar = "SELECT id FROM doc ORDER BY embedding <-> (SELECT embedding FROM doc WHERE id = 600) LIMIT 1";
    ensure!(lines(&client, lateral).await? == ["5|5", "600|600", "7000|7000"]);
    ensure!(lines(&client, scalar).await? == ["600"]);
    for sql in [lateral, scalar] {
        let shown = plan(&client, sql).await?;
        ensure!(shown.contains("Nearest Rows"), "{shown}");
    }
    Ok(())
}

#[tokio::test]
async fn an_index_over_a_cast_serves_that_cast() -> Result<()> {
    let (_quire, client) = loaded("vector(128)", "CREATE INDEX ON doc USING hnsw ((embedding::halfvec(128)) halfvec_cosine_ops)").await?;
    finds(&client, "SELECT id FROM doc ORDER BY embedding::halfvec(128) <=> $q LIMIT 10", 10).await
}

#[tokio::test]
async fn a_partial_index_serves_the_rows_of_one_length() -> Result<()> {
    let index = "CREATE INDEX ON doc USING hnsw ((embedding::vector(128)) vector_l2_ops) WHERE tenant >= 0";
    let (_quire, client) = loaded("vector", index).await?;
    client.batch_execute("INSERT INTO doc SELECT -g, -1, '[1,2,3]' FROM generate_series(1, 17000) g").await?;
    client.batch_execute("INSERT INTO doc VALUES (0, -1, '[1,2]')").await?;
    finds(&client, "SELECT id FROM doc WHERE tenant >= 0 ORDER BY embedding::vector(128) <-> $q LIMIT 10", 10).await
}

#[tokio::test]
async fn null_and_zero_vectors_come_last() -> Result<()> {
    let (_quire, client) = loaded("vector(128)", "CREATE INDEX ON doc USING hnsw (embedding vector_cosine_ops)").await?;
    let odd = "INSERT INTO doc SELECT -g, -g, CASE WHEN g % 2 = 0 THEN array_fill(0, ARRAY[128])::vector END FROM generate_series";
    // The first rows go into a segment, and the other two stay fresh.
    client.batch_execute(&format!("{odd}(3, 17000) g")).await?;
    client.batch_execute(&format!("{odd}(1, 2) g")).await?;
    finds(&client, "SELECT id FROM doc ORDER BY embedding <=> $q LIMIT 10", 10).await?;
    let few = "SELECT embedding <=> $q FROM doc WHERE tenant BETWEEN -4 AND -1 OR id % 20000 = 7 AND tenant > 0 ORDER BY 1 LIMIT 10";
    let found = lines(&client, &at(1, few)).await?;
    ensure!(found.len() == 5 && found[1..] == ["NaN", "NaN", "NULL", "NULL"], "{found:?}");
    for query in ["NULL", "array_fill(0, ARRAY[128])::vector"] {
        let found = lines(&client, &format!("SELECT id FROM doc ORDER BY embedding <=> {query} LIMIT 10")).await?;
        ensure!(found.len() == 10, "{query}: {found:?}");
    }
    Ok(())
}

#[tokio::test]
async fn equal_vectors_are_all_found() -> Result<()> {
    let (_quire, client) = loaded("vector(128)", INDEX).await?;
    client.batch_execute(&at(ROWS + 1, "INSERT INTO doc SELECT -g, 0, $q::vector FROM generate_series(1, 17000) g")).await?;
    let sql = "SELECT count(DISTINCT id), max(distance) FROM (SELECT id, embedding <-> $q AS distance FROM doc ORDER BY 2 LIMIT 300) d";
    ensure!(lines(&client, &at(ROWS + 1, sql)).await? == ["300|0"]);
    ensure!(lines(&client, &at(77, NEAREST)).await?.first().is_some_and(|id| id == "77"));
    Ok(())
}

#[tokio::test]
async fn a_query_of_other_dimensions_is_an_error() -> Result<()> {
    let (_quire, client) = loaded("vector(128)", INDEX).await?;
    for dimensions in [3, DIMENSIONS - 1, DIMENSIONS + 1] {
        let sql = NEAREST.replace("$q", &format!("'{}'", text(&vec![1; dimensions])));
        ensure!(sqlstate(&client, &sql).await? == "22000", "{dimensions} dimensions");
    }
    Ok(())
}

#[tokio::test]
async fn existing_rows_get_their_codes_in_the_background_and_keep_them() -> Result<()> {
    let (mut quire, client) = loaded("vector(128)", "").await?;
    client.batch_execute(&format!("BEGIN; {INDEX}")).await?;
    ensure!(lines(&client, UNINDEXED).await? == [ROWS.to_string()]);
    ensure!(lines(&client, &at(77, "SELECT id FROM doc ORDER BY embedding <-> $q LIMIT 1")).await? == ["77"]);
    client.batch_execute("COMMIT").await?;
    until_lines(&client, UNINDEXED, &["0"]).await?;
    finds(&client, NEAREST, 10).await?;
    // A code has 23 bytes, a row of a list 80, and a vector 512.
    let size = format!("SELECT pg_relation_size('nearby') / {ROWS} BETWEEN 16 AND 128");
    ensure!(lines(&client, &size).await? == ["t"]);
    drop(client);
    quire.stop().await?;
    quire.restart().await?;
    let client = quire.connect().await?;
    ensure!(lines(&client, UNINDEXED).await? == ["0"]);
    finds(&client, NEAREST, 10).await
}

#[tokio::test]
async fn explain_tells_a_search_from_an_exact_answer() -> Result<()> {
    let (_quire, client) = loaded("vector(128)", INDEX).await?;
    let shown = plan(&client, NEAREST).await?;
    ensure!(["Nearest Rows", "Index Scan using nearby on doc", "Order By:"].iter().all(|part| shown.contains(part)), "{shown}");
    for sql in [
        "SELECT id FROM doc ORDER BY embedding <-> $q",
        "SELECT id FROM doc ORDER BY embedding <-> $q DESC LIMIT 10",
        "SELECT id FROM doc ORDER BY embedding <=> $q LIMIT 10",
        "SELECT id FROM doc ORDER BY embedding <+> $q LIMIT 10",
        "SELECT id FROM doc WHERE id IN (1, 2, 3) ORDER BY embedding <-> $q LIMIT 10",
    ] {
        let shown = plan(&client, sql).await?;
        ensure!(!shown.contains("Nearest Rows"), "{sql}:\n{shown}");
    }
    Ok(())
}

/// A value in its binary form, as a parameter or a result.
#[derive(Debug, PartialEq)]
struct Binary(Vec<u8>);

impl Binary {
    /// Returns the binary form of a `vector`: its dimensions, two unused bytes, and its elements, all big-endian.
    fn of(elements: &[i16]) -> Binary {
        let header = (elements.len() as u16).to_be_bytes().into_iter().chain([0, 0]);
        Binary(header.chain(elements.iter().flat_map(|element| f32::from(*element).to_be_bytes())).collect())
    }
}

impl ToSql for Binary {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Result<IsNull, Box<dyn Error + Sync + Send>> {
        out.extend_from_slice(&self.0);
        Ok(IsNull::No)
    }

    fn accepts(sql_type: &Type) -> bool {
        sql_type.name() == "vector"
    }

    to_sql_checked!();
}

impl<'a> FromSql<'a> for Binary {
    fn from_sql(_: &Type, raw: &'a [u8]) -> Result<Binary, Box<dyn Error + Sync + Send>> {
        Ok(Binary(raw.to_vec()))
    }

    fn accepts(sql_type: &Type) -> bool {
        sql_type.name() == "vector"
    }
}

#[tokio::test]
async fn a_prepared_search_takes_and_returns_binary_vectors() -> Result<()> {
    let (_quire, client) = loaded("vector(128)", INDEX).await?;
    let new = Binary::of(&point(ROWS + 1));
    client.execute("INSERT INTO doc VALUES (20001, 0, $1)", &[&new]).await?;
    let search = client.prepare("SELECT id, embedding FROM doc ORDER BY embedding <-> $1 LIMIT $2").await?;
    for (id, limit) in [(5, 1_i64), (600, 100), (ROWS + 1, 10)] {
        let vector = Binary::of(&point(id));
        let rows = client.query(&search, &[&vector, &limit]).await?;
        ensure!(rows.len() == limit as usize);
        ensure!(rows[0].try_get::<_, i32>(0)? == id as i32 && rows[0].try_get::<_, Binary>(1)? == vector, "row {id}");
    }
    Ok(())
}

#[tokio::test]
async fn binary_copy_carries_vectors_both_ways() -> Result<()> {
    let (_quire, client) = loaded("vector(128)", INDEX).await?;
    let pieces: Vec<Bytes> = client.copy_out("COPY doc TO STDOUT (FORMAT binary)").await?.try_collect().await?;
    let (data, one) = (pieces.iter().flat_map(|piece| piece.iter().copied()).collect::<Vec<u8>>(), Binary::of(&point(1)).0);
    ensure!(data.windows(one.len()).any(|window| window == one.as_slice()));
    client.batch_execute("TRUNCATE doc").await?;
    ensure!(copy_in(&client, "COPY doc FROM STDIN (FORMAT binary)", data).await? == ROWS);
    ensure!(lines(&client, "SELECT embedding FROM doc WHERE id = 77").await? == [text(&point(77))]);
    finds(&client, NEAREST, 10).await
}
