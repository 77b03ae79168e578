//! Ranked text search by a `bm25` index: its scores wherever the rows are stored, and that no filter shortens its results.

use std::ops::RangeInclusive;
use std::pin::pin;

use anyhow::{Result, ensure};
use bytes::Bytes;
use futures::SinkExt;
use quire_tests::{Cluster, Quire, Random, lines, sqlstate, until_lines};
use tokio_postgres::Client;

use crate::peers::named;
use crate::undo::{each, point};

/// A load of so many rows writes a segment with its runs.
const ROWS: u64 = 20_000;
const SEED: u64 = 105;
/// The defaults of an index's options.
const K1: f64 = 1.2;
const B: f64 = 0.75;
/// Scores are added up in 32 bits.
const SCORE_ERROR_MAX: f64 = 1e-4;

const TABLE: &str = "CREATE EXTENSION pg_textsearch; CREATE TABLE doc (id int PRIMARY KEY, tenant int, body text)";
const INDEX: &str = "CREATE INDEX doc_words ON doc USING bm25 (body) WITH (text_config = 'simple')";
const UNINDEXED: &str = "SELECT quire_unindexed_rows('doc')";
/// The plain search. In this and all other queries, `$q` stands for the query's text.
const BEST: &str = "SELECT id, body <@> $q AS score FROM doc ORDER BY score, id LIMIT 10";
/// Each has a word that a third of the rows have, or more. The higher a word's number, the rarer it is.
const QUERIES: [&str; 4] = ["w0", "w1 w40", "w3 w3 w200 w900", "w2 w7 w30 w100 w1500"];

/// Returns the text of a row. It has at most 30 words, so the index keeps its length exactly.
fn body(id: u64) -> String {
    let mut random = Random::new(SEED, id);
    let length = random.between(1, 30);
    let word = |_| {
        let bits = random.between(1, 11);
        format!("w{}", random.between(0, (1 << bits) - 1))
    };
    (0..length).map(word).collect::<Vec<_>>().join(" ")
}

fn asking(query: &str, sql: &str) -> String {
    sql.replace("$q", &format!("'{query}'"))
}

/// Adds rows to `doc`. Each of the 97 tenants gets about 1 % of them.
async fn load(client: &Client, ids: RangeInclusive<u64>) -> Result<()> {
    let rows: Vec<String> = ids.map(|id| format!("{id}\t{}\t{}\n", id % 97, body(id))).collect();
    let mut sink = pin!(client.copy_in::<_, Bytes>("COPY doc FROM STDIN").await?);
    sink.send(Bytes::from(rows.concat())).await?;
    ensure!(sink.as_mut().finish().await? == rows.len() as u64);
    Ok(())
}

/// Starts a server with the table `doc`, its index, and so many rows.
async fn loaded(rows: u64) -> Result<(Quire, Client)> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    each(&client, &[TABLE, INDEX]).await?;
    load(&client, 1..=rows).await?;
    Ok((quire, client))
}

/// Answers a query by scoring every text.
async fn exact(client: &Client, sql: &str) -> Result<Vec<String>> {
    client.batch_execute("SET quire.row_programs = off").await?;
    let rows = lines(client, sql).await?;
    client.batch_execute("RESET quire.row_programs").await?;
    Ok(rows)
}

async fn plan(client: &Client, sql: &str) -> Result<String> {
    Ok(lines(client, &format!("EXPLAIN {}", asking("w1 w40", sql))).await?.join("\n"))
}

/// Checks that a query returns ten rows, which are those of the exact answer.
async fn is_exact(client: &Client, sql: &str) -> Result<()> {
    for query in QUERIES {
        let sql = asking(query, sql);
        let found = lines(client, &sql).await?;
        let right = exact(client, &sql).await?;
        // A compaction between the two changes the statistics, since deleted rows count until then.
        let is_alike = found == right || lines(client, &sql).await? == right;
        ensure!(found.len() == 10 && is_alike, "{sql} gives {found:?}; the exact answer is {right:?}");
    }
    Ok(())
}

/// Checks that a query searches by an index, and has the exact answer.
async fn finds(client: &Client, sql: &str) -> Result<()> {
    let shown = plan(client, sql).await?;
    ensure!(shown.contains("Index Scan using") && shown.contains("Order By:"), "{sql}:\n{shown}");
    is_exact(client, sql).await
}

/// Computes the scores of all texts by the formula, the best first.
fn scores_by_formula(texts: &[Vec<&str>], query: &str) -> Vec<f64> {
    let rows = texts.len() as f64;
    let mean = texts.iter().map(Vec::len).sum::<usize>() as f64 / rows;
    let mut scores = vec![0.0; texts.len()];
    for word in query.split(' ') {
        let rows_with = texts.iter().filter(|text| text.contains(&word)).count() as f64;
        let weight = ((rows - rows_with + 0.5) / (rows_with + 0.5)).ln_1p();
        for (score, text) in scores.iter_mut().zip(texts) {
            let frequency = text.iter().filter(|own| **own == word).count() as f64;
            *score -= weight * frequency * (K1 + 1.0) / (frequency + K1 * (1.0 - B + B * text.len() as f64 / mean));
        }
    }
    scores.sort_by(f64::total_cmp);
    scores
}

/// Checks the best scores against the formula, and so the statistics, which an exact answer shares with a search. The table must not
/// store any deleted row.
async fn follows_the_formula(client: &Client) -> Result<()> {
    let bodies = lines(client, "SELECT body FROM doc").await?;
    let texts: Vec<Vec<&str>> = bodies.iter().map(|body| body.split(' ').collect()).collect();
    for query in QUERIES {
        let found = lines(client, &asking(query, "SELECT body <@> $q FROM doc ORDER BY 1 LIMIT 10")).await?;
        ensure!(found.len() == 10, "{query}: {found:?}");
        for (score, right) in found.iter().zip(scores_by_formula(&texts, query)) {
            ensure!((score.parse::<f64>()? - right).abs() < SCORE_ERROR_MAX, "{query}: {score} instead of {right}");
        }
    }
    is_exact(client, BEST).await
}

/// Checks that a table with the texts of `doc` has its scores.
async fn scores_like_doc(client: &Client, table: &str) -> Result<()> {
    for query in QUERIES {
        let sql = asking(query, BEST);
        assert_eq!(lines(client, &sql.replace("doc", table)).await?, lines(client, &sql).await?, "{query}");
    }
    Ok(())
}

#[tokio::test]
async fn explain_tells_a_search_from_a_scan() -> Result<()> {
    let (_quire, client) = loaded(ROWS).await?;
    let shown = plan(&client, BEST).await?;
    ensure!(shown.contains("Index Scan using doc_words on doc") && shown.contains("Order By:"), "{shown}");
    for sql in ["SELECT id FROM doc ORDER BY body <@> $q DESC LIMIT 10", "SELECT id FROM doc WHERE body <@> $q < -1"] {
        let shown = plan(&client, sql).await?;
        ensure!(!shown.contains("using doc_words"), "{sql}:\n{shown}");
    }
    Ok(())
}

#[tokio::test]
async fn fresh_rows_stored_runs_and_own_rows_count_together() -> Result<()> {
    let (quire, client) = loaded(2_000).await?;
    follows_the_formula(&client).await?;
    load(&client, 2_001..=ROWS).await?;
    ensure!(lines(&client, UNINDEXED).await? == ["0"]);
    follows_the_formula(&client).await?;

    let other = quire.connect().await?;
    client.batch_execute("BEGIN").await?;
    // The first rows become a segment of the transaction, and the others stay in its memory.
    load(&client, ROWS + 1..=2 * ROWS).await?;
    load(&client, 2 * ROWS + 1..=2 * ROWS + 500).await?;
    follows_the_formula(&client).await?;
    follows_the_formula(&other).await?;
    client.batch_execute("ROLLBACK").await?;
    follows_the_formula(&client).await
}

#[tokio::test]
async fn an_old_snapshot_keeps_its_statistics() -> Result<()> {
    let (quire, client) = loaded(2_000).await?;
    let reader = quire.connect().await?;
    reader.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ").await?;
    follows_the_formula(&reader).await?;
    for first in [2_001, 2_101, 2_201] {
        load(&client, first..=first + 99).await?;
        follows_the_formula(&client).await?;
        follows_the_formula(&reader).await?;
    }
    Ok(())
}

#[tokio::test]
async fn small_segments_are_searched_without_stored_runs() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).storage_flag("--seal-rows", "50").start().await?;
    let client = cluster.connect(0).await?;
    each(&client, &[TABLE, INDEX]).await?;
    for first in [1, 1_001, 2_001] {
        load(&client, first..=first + 999).await?;
        cluster.sealed().await?;
        follows_the_formula(&client).await?;
    }
    cluster.stop().await
}

#[tokio::test]
async fn existing_rows_get_their_run_in_the_background_and_keep_it() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute(TABLE).await?;
    load(&client, 1..=ROWS).await?;
    each(&client, &["BEGIN", INDEX]).await?;
    ensure!(lines(&client, UNINDEXED).await? == [ROWS.to_string()]);
    follows_the_formula(&client).await?;
    client.batch_execute("COMMIT").await?;
    until_lines(&client, UNINDEXED, &["0"]).await?;
    drop(client);
    quire.stop().await?;
    quire.restart().await?;
    let client = quire.connect().await?;
    ensure!(lines(&client, UNINDEXED).await? == ["0"]);
    follows_the_formula(&client).await
}

#[tokio::test]
async fn a_compaction_keeps_frequencies_and_lengths_and_forgets_deleted_rows() -> Result<()> {
    let (_quire, client) = loaded(ROWS).await?;
    let bytes = lines(&client, "SELECT pg_database_size('quire')").await?.concat();
    client.batch_execute("DELETE FROM doc WHERE id % 2 = 0").await?;
    finds(&client, BEST).await?;
    until_lines(&client, &format!("SELECT (pg_database_size('quire') < {bytes})::int"), &["1"]).await?;
    ensure!(lines(&client, UNINDEXED).await? == ["0"]);
    follows_the_formula(&client).await?;
    client.batch_execute("UPDATE doc SET body = body || ' w40 w900' WHERE id % 51 = 0").await?;
    finds(&client, BEST).await
}

#[tokio::test]
async fn a_branch_and_a_rewound_database_have_their_own_statistics() -> Result<()> {
    let quire = Quire::dev().await?;
    let admin = quire.connect_in(0, "postgres").await?;
    let client = quire.connect().await?;
    each(&client, &[TABLE, INDEX]).await?;
    load(&client, 1..=ROWS).await?;
    let rewind = point(&client).await?.replace("AS OF", "REWIND DATABASE quire TO");
    let sql = asking("w1 w40", BEST);
    let before = lines(&client, &sql).await?;
    admin.batch_execute("CREATE DATABASE branch TEMPLATE quire").await?;
    load(&client, ROWS + 1..=ROWS + 2_000).await?;
    ensure!(lines(&client, &sql).await? != before);

    let branch = quire.connect_in(0, "branch").await?;
    assert_eq!(lines(&branch, &sql).await?, before);
    load(&branch, 2 * ROWS..=2 * ROWS + 500).await?;
    follows_the_formula(&branch).await?;

    drop(client);
    admin.batch_execute(&rewind).await?;
    let client = quire.connect().await?;
    assert_eq!(lines(&client, &sql).await?, before);
    finds(&client, BEST).await
}

#[tokio::test]
async fn four_partitions_score_like_one_table() -> Result<()> {
    let (_quire, client) = loaded(ROWS).await?;
    client.batch_execute("CREATE TABLE parted (LIKE doc) PARTITION BY HASH (id)").await?;
    for part in 0..4 {
        client.batch_execute(&format!("CREATE TABLE part{part} PARTITION OF parted FOR VALUES WITH (MODULUS 4, REMAINDER {part})")).await?;
    }
    each(&client, &[&INDEX.replace("doc", "parted"), "INSERT INTO parted SELECT * FROM doc"]).await?;
    finds(&client, &BEST.replace("doc", "parted")).await?;
    scores_like_doc(&client, "parted").await
}

#[tokio::test]
async fn no_filter_join_delete_or_policy_shortens_the_result() -> Result<()> {
    let (_quire, client) = loaded(ROWS).await?;
    finds(&client, "SELECT id FROM doc WHERE tenant = 7 ORDER BY body <@> $q, id LIMIT 10").await?;
    let tenants = "CREATE TABLE tenant (id int PRIMARY KEY, is_active bool);
        INSERT INTO tenant SELECT g, g = 7 FROM generate_series(0, 50) g";
    client.batch_execute(tenants).await?;
    finds(&client, "SELECT d.id FROM doc d JOIN tenant t ON t.id = d.tenant WHERE t.is_active ORDER BY d.body <@> $q, d.id LIMIT 10")
        .await?;

    client.batch_execute("BEGIN; DELETE FROM doc WHERE tenant <> 7").await?;
    is_exact(&client, BEST).await?;
    client.batch_execute("ROLLBACK").await?;

    let policy = "CREATE ROLE reader; GRANT SELECT ON doc TO reader;
        ALTER TABLE doc ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON doc USING (tenant = 7)";
    each(&client, &[policy, "SET ROLE reader"]).await?;
    finds(&client, BEST).await?;
    assert_eq!(lines(&client, "SELECT tenant FROM doc ORDER BY body <@> 'w0' LIMIT 10").await?, ["7"; 10]);
    Ok(())
}

#[tokio::test]
async fn pages_of_equal_scores_follow_each_other_whatever_the_limit() -> Result<()> {
    let (_quire, client) = loaded(ROWS).await?;
    for query in QUERIES {
        let page = |clause: &str| asking(query, &format!("SELECT id FROM doc ORDER BY body <@> $q {clause}"));
        let mut paged = vec![];
        for offset in (0..200).step_by(10) {
            paged.extend(lines(&client, &page(&format!("LIMIT 10 OFFSET {offset}"))).await?);
        }
        assert_eq!(paged, lines(&client, &page("LIMIT 200")).await?, "{query}");
    }
    Ok(())
}

#[tokio::test]
async fn a_ranking_window_over_the_same_order_uses_the_index() -> Result<()> {
    let (_quire, client) = loaded(ROWS).await?;
    finds(&client, "SELECT body <@> $q, rank() OVER (ORDER BY body <@> $q) FROM doc ORDER BY body <@> $q LIMIT 10").await
}

#[tokio::test]
async fn a_prepared_statement_keeps_no_statistics() -> Result<()> {
    let (_quire, client) = loaded(ROWS).await?;
    let sql = "SELECT body <@> $q FROM doc ORDER BY 1 LIMIT 1";
    for programs in ["on", "off"] {
        client.batch_execute(&format!("SET quire.row_programs = {programs}")).await?;
        let with_parameter = client.prepare(&sql.replace("$q", "$1")).await?;
        let with_constant = client.prepare(&asking("w900", sql)).await?;
        let mut before = f64::NEG_INFINITY;
        for _ in 0..5 {
            let score: f64 = client.query_one(&with_parameter, &[&"w900"]).await?.try_get(0)?;
            let again: f64 = client.query_one(&with_constant, &[]).await?.try_get(0)?;
            ensure!(score > before && again == score, "{score} and {again} after {before}");
            before = score;
            // The word becomes more common, by a text that is too long to be the best.
            client.batch_execute("INSERT INTO doc SELECT max(id) + 1, 0, 'w900' || repeat(' w0', 29) FROM doc").await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn the_query_may_come_from_a_row() -> Result<()> {
    let (_quire, client) = loaded(ROWS).await?;
    client.batch_execute("CREATE TABLE question (asked text); INSERT INTO question VALUES ('w1 w40'), ('w900'), ('none'), (NULL)").await?;
    let lateral = "SELECT best.* FROM question, LATERAL (SELECT id, body <@> asked AS score FROM doc ORDER BY score, id LIMIT 10) best
        ORDER BY asked, score, id";
    let mut right = lines(&client, &asking("w1 w40", BEST)).await?;
    right.extend(lines(&client, &asking("w900", BEST)).await?);
    assert_eq!(lines(&client, lateral).await?, right);
    assert_eq!(exact(&client, lateral).await?, right);
    Ok(())
}

#[tokio::test]
async fn the_condition_of_a_copy_has_no_score() -> Result<()> {
    let (_quire, client) = loaded(1).await?;
    ensure!(sqlstate(&client, "COPY doc FROM STDIN WHERE body <@> 'w0' < 0").await? == "0A000");
    Ok(())
}

#[tokio::test]
async fn other_nodes_score_with_the_statistics_of_the_whole_table() -> Result<()> {
    let mut cluster = named(2).storage_flag("--seal-rows", "50").storage_flag("--seal-parts", "3").start().await?;
    let client = cluster.connect(0).await?;
    each(&client, &[TABLE, INDEX]).await?;
    load(&client, 1..=9_000).await?;
    cluster.sealed().await?;
    until_lines(&client, "SELECT count(*) FROM quire_nodes", &["2"]).await?;
    for sql in [BEST, "SELECT tenant, min(body <@> $q) FROM doc GROUP BY tenant ORDER BY tenant"] {
        client.batch_execute("SET quire.distribute = off").await?;
        let alone = lines(&client, &asking("w1 w40", sql)).await?;
        client.batch_execute("SET quire.distribute = always; SET quire.row_programs = off").await?;
        assert_eq!(lines(&client, &asking("w1 w40", sql)).await?, alone);
        let shown = plan(&client, sql).await?;
        ensure!(shown.contains("Nodes: ") && !shown.contains("Not Distributed"), "{sql}:\n{shown}");
        client.batch_execute("RESET quire.row_programs").await?;
    }
    cluster.stop().await
}

#[tokio::test]
async fn texts_of_ten_times_the_memory_limit_are_indexed_and_searched() -> Result<()> {
    let quire = Quire::builder().flag("--memory-limit", "32MiB").start().await?;
    let client = quire.connect().await?;
    each(&client, &[TABLE, INDEX, "CREATE TABLE wide (LIKE doc)", &INDEX.replace("doc", "wide")]).await?;
    load(&client, 1..=ROWS).await?;
    // Blanks add no words, so the scores stay those of `doc`.
    let fill = "INSERT INTO wide SELECT id, tenant, rpad(body, 17000) FROM doc";
    each(&client, &["SET quire.batch_rows = 128", fill, "RESET quire.batch_rows"]).await?;
    scores_like_doc(&client, "wide").await
}
