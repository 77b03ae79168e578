//! What indexes find, and how EXPLAIN tells of it.

use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use quire_tests::{Quire, lines};
use tokio_postgres::Client;
use tokio_postgres::types::Type;

/// The timeout after which a test counts as hung.
const PATIENCE: Duration = Duration::from_secs(60);
/// The statement that turns off pushdown. Otherwise storage nodes, which have no indexes, would filter the pages that are read for the
/// first time.
const READ_PAGES: &str = "SET quire.pushdown = off";

async fn plan(client: &Client, sql: &str) -> Result<String> {
    Ok(lines(client, sql).await?.join("\n"))
}

/// Sums a counter over all scans in the output of EXPLAIN ANALYZE. The row-at-a-time executor has a scan for each arm of an OR.
fn counted(run: &str, figure: &str) -> Result<u64> {
    let label = format!(" {figure}=");
    ensure!(run.contains(&label), "no {figure}: {run}");
    let mut sum = 0;
    for rest in run.split(&label).skip(1) {
        sum += rest.split([',', '\n']).next().unwrap_or(rest).parse::<u64>()?;
    }
    Ok(sum)
}

#[tokio::test]
async fn a_gin_index_finds_rows_by_what_they_hold() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client
        .batch_execute(
            "CREATE TABLE posts (id int PRIMARY KEY, tags text[], doc jsonb);
             INSERT INTO posts SELECT i, ARRAY['t' || i % 1000, 'all'], jsonb_build_object('k' || i, 1, 'by', jsonb_build_array(i % 500))
                 FROM generate_series(1, 20000) AS s(i);
             CREATE INDEX by_tags ON posts USING gin (tags);
             CREATE INDEX by_doc ON posts USING gin (doc jsonb_path_ops);
             CREATE INDEX by_author ON posts USING gin ((doc -> 'by'))",
        )
        .await?;
    for (condition, index, looked_at) in [
        ("tags @> '{t7,all}'", "by_tags", 20),
        ("tags && ARRAY['t7', 't8']", "by_tags", 40),
        ("'t7' = ANY (tags)", "by_tags", 20),
        ("tags @> '{all}'", "by_tags", 20000),
        ("doc @> '{\"by\": [7]}'", "by_doc", 40),
        ("doc ? 'k7' OR doc ?| '{k8,k9}'", "by_doc", 3),
        ("doc @? '$.by[*] ? (@ == 7)'", "by_doc", 40),
        ("doc @@ '$.by[*] == 7 && exists($.k507)'", "by_doc", 1),
        ("doc -> 'by' @> '7'", "by_author", 40),
    ] {
        let run = plan(&client, &format!("EXPLAIN ANALYZE SELECT id FROM posts WHERE {condition}")).await?;
        ensure!(run.contains(&format!("Index Scan using {index} on")) && counted(&run, "rows_scanned")? == looked_at, "{condition}: {run}");
    }
    let tagged = client.prepare("SELECT count(*) FROM posts WHERE tags @> $1").await?;
    for (tags, count) in [(vec!["t1"], 20), (vec!["t2", "all"], 20), (vec!["none"], 0), (vec![], 20000)] {
        ensure!(client.query_one(&tagged, &[&tags]).await?.get::<_, i64>(0) == count, "{tags:?}");
    }
    Ok(())
}

#[tokio::test]
async fn an_index_finds_the_first_rows_in_its_order() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute(READ_PAGES).await?;
    client.batch_execute("CREATE TABLE scores (id int PRIMARY KEY, points int); CREATE INDEX by_points ON scores (points)").await?;
    for first in [0, 20000, 40000] {
        let fill = format!("INSERT INTO scores SELECT i, i * 7919 % 60000 FROM generate_series({first}, {first} + 19999) AS s(i)");
        client.batch_execute(&fill).await?;
    }
    // Each of three row groups gives the rows that are wanted, and may try once more with four times as many.
    for (order, index, most) in [
        ("ORDER BY points LIMIT 10", "by_points", 150),
        ("ORDER BY points DESC, id LIMIT 10 OFFSET 10", "by_points", 300),
        ("WHERE id % 3 = 0 ORDER BY points LIMIT 10", "by_points", 500),
        ("ORDER BY id DESC LIMIT 10", "scores_pkey", 150),
    ] {
        let run = plan(&client, &format!("EXPLAIN ANALYZE SELECT id FROM scores {order}")).await?;
        ensure!(run.contains(&format!("Index Scan using {index} on")) && counted(&run, "rows_scanned")? <= most, "{order}: {run}");
    }
    Ok(())
}

/// EXPLAIN must report how many rows an index found among 20,000 rows in one row group.
#[tokio::test]
async fn explain_says_which_rows_an_index_found() -> Result<()> {
    let quire = Quire::dev().await?;
    let test = async {
        let client = quire.connect().await?;
        client.batch_execute(READ_PAGES).await?;
        client
            .batch_execute(
                "CREATE TABLE scattered (id int PRIMARY KEY, k int, other int);
                 INSERT INTO scattered SELECT i, i * 7919 % 20000, i % 10 FROM generate_series(1, 20000) AS s(i);
                 CREATE INDEX by_k ON scattered (k)",
            )
            .await?;
        for (condition, index, found) in [
            ("k = 7919", "Index Scan using by_k on", 1),
            ("k IN (7919, 15838) AND other = 2", "Index Scan using by_k on", 2),
            ("k IN (1, 2, 3, 4, 5)", "Index Scan using by_k on", 5),
            ("k = ANY ('{1, 2, 3, 4, 5}')", "Index Scan using by_k on", 5),
            ("k BETWEEN 100 AND 109", "Index Scan using by_k on", 10),
            ("id > 19990", "Index Scan using scattered_pkey on", 10),
            ("k > 100", "Index Scan using by_k on", 0),
            ("other = 2", "Seq Scan on", 0),
        ] {
            let sql = format!("SELECT id FROM scattered WHERE {condition}");
            let planned = plan(&client, &format!("EXPLAIN {sql}")).await?;
            ensure!(planned.contains(index), "{sql}: {planned}");
            let run = plan(&client, &format!("EXPLAIN ANALYZE {sql}")).await?;
            ensure!(counted(&run, "rows_by_index")? == found, "{sql}: {run}");
        }
        let planned = plan(&client, "EXPLAIN SELECT id FROM scattered WHERE other = 2 AND abs(k) = 7919").await?;
        ensure!(!planned.contains("Index Scan"), "{planned}");
        Ok(())
    };
    tokio::time::timeout(PATIENCE, test).await.context("it hangs")?
}

#[tokio::test]
async fn what_an_index_computes_is_looked_up_in_it() -> Result<()> {
    let quire = Quire::dev().await?;
    let test = async {
        let client = quire.connect().await?;
        client
            .batch_execute(
                "CREATE TABLE people (id int PRIMARY KEY, email text, a int, b int);
                 INSERT INTO people SELECT i, 'User' || i || '@x.org', i, i % 7 FROM generate_series(1, 20000) AS s(i);
                 CREATE INDEX by_email ON people (lower(email), id) WHERE b > 3;
                 CREATE INDEX by_sum ON people ((a + b))",
            )
            .await?;
        for (condition, index, found) in [
            ("lower(email) = 'user777@x.org'", "Index Scan using by_email on", 1),
            ("'user777@x.org' = lower(people.email) AND b = 0", "Index Scan using by_email on", 1),
            ("lower(email) IN ('user5@x.org', 'user6@x.org', 'User7@x.org')", "Index Scan using by_email on", 2),
            ("a + b = 100", "Index Scan using by_sum on", 1),
            ("upper(email) = 'USER777@X.ORG'", "Seq Scan on", 0),
        ] {
            let sql = format!("SELECT id FROM people WHERE {condition}");
            let run = plan(&client, &format!("EXPLAIN ANALYZE {sql}")).await?;
            ensure!(run.contains(index) && counted(&run, "rows_by_index")? == found, "{sql}: {run}");
        }
        let by_email = client.prepare("SELECT id FROM people WHERE lower(email) = $1").await?;
        for id in [1, 20000] {
            ensure!(client.query_one(&by_email, &[&format!("user{id}@x.org")]).await?.get::<_, i32>(0) == id);
        }
        Ok(())
    };
    tokio::time::timeout(PATIENCE, test).await.context("it hangs")?
}

#[tokio::test]
async fn parameters_are_looked_up_in_keys_of_many_types() -> Result<()> {
    let quire = Quire::dev().await?;
    let test = async {
        let client = quire.connect().await?;
        client
            .batch_execute(
                "CREATE TABLE keyed (c char(4) UNIQUE, at timestamptz UNIQUE, b bytea UNIQUE, n numeric(6,2) UNIQUE, id int);
                 INSERT INTO keyed VALUES ('a', '1970-01-02 00:00:00+00', '\\x01', 1, 1), ('ab', '2024-01-01 00:00:00+00', '', 1.5, 2)",
            )
            .await?;
        let by = async |condition: &str| client.prepare(&format!("SELECT id FROM keyed WHERE {condition}")).await;
        let (c, at, b) = (by("c = $1").await?, by("at = $1").await?, by("b = $1").await?);
        let n = client.prepare_typed("SELECT id FROM keyed WHERE n = $1", &[Type::INT4]).await?;
        ensure!(client.query_one(&c, &[&"a"]).await?.get::<_, i32>(0) == 1);
        ensure!(client.query_one(&c, &[&"ab  "]).await?.get::<_, i32>(0) == 2);
        ensure!(client.query(&c, &[&"b"]).await?.is_empty());
        ensure!(client.query_one(&at, &[&(UNIX_EPOCH + Duration::from_secs(86_400))]).await?.get::<_, i32>(0) == 1);
        ensure!(client.query(&at, &[&UNIX_EPOCH]).await?.is_empty());
        ensure!(client.query_one(&b, &[&&b"\x01"[..]]).await?.get::<_, i32>(0) == 1);
        ensure!(client.query_one(&b, &[&&b""[..]]).await?.get::<_, i32>(0) == 2);
        ensure!(client.query_one(&n, &[&1]).await?.get::<_, i32>(0) == 1);
        ensure!(client.query(&n, &[&2]).await?.is_empty());
        Ok(())
    };
    tokio::time::timeout(PATIENCE, test).await.context("it hangs")?
}
