//! Who writes the runs of indexes into segments, and that they stay right while rows and definitions change.

use anyhow::{Result, ensure};
use quire_tests::program::metric;
use quire_tests::{Cluster, Quire, S3, lines, sqlstate, until_lines};
use tokio_postgres::Client;

const TABLE: &str = "CREATE EXTENSION pg_trgm;
    CREATE TABLE t (id int PRIMARY KEY, n int, name text, tags int[]);";
const LOAD: &str = "INSERT INTO t SELECT g, g % 5000, 'Name' || g, ARRAY[g % 7, g + 10] FROM generate_series(1, 17000) g;";
const INDEXES: &str = "CREATE INDEX ON t (n DESC);
    CREATE INDEX ON t (lower(name)) WHERE n > 0;
    CREATE INDEX ON t USING gin (tags);
    CREATE INDEX ON t USING gin (name gin_trgm_ops);";
const UNINDEXED: &str = "SELECT quire_unindexed_rows('t')";

async fn finds(client: &Client, condition: &str, ids: &[&str]) -> Result<()> {
    let found = lines(client, &format!("SELECT id FROM t WHERE {condition} ORDER BY id + 0")).await?;
    ensure!(found == ids, "{condition} finds {found:?}");
    Ok(())
}

async fn each_index_finds_its_rows(client: &Client) -> Result<()> {
    finds(client, "n = 2345", &["2345", "7345", "12345"]).await?;
    for condition in ["lower(name) = 'name12345' AND n > 0", "tags @> '{12355}'", "name ILIKE '%ME12345%'"] {
        finds(client, condition, &["12345"]).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_load_writes_all_runs_and_compaction_carries_them_over() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute(&[TABLE, INDEXES, LOAD].concat()).await?;
    ensure!(lines(&client, UNINDEXED).await? == ["0"]);
    each_index_finds_its_rows(&client).await?;
    let sizes = "SELECT count(*) FROM pg_index WHERE indrelid = 't'::regclass AND pg_relation_size(indexrelid) > 0
        HAVING sum(pg_relation_size(indexrelid)) = pg_indexes_size('t') AND pg_table_size('t') + pg_indexes_size('t') = pg_total_relation_size('t')";
    ensure!(lines(&client, sizes).await? == ["4"]);
    let bytes = lines(&client, "SELECT pg_database_size('quire')").await?.concat();
    client.batch_execute("DELETE FROM t WHERE id % 2 = 0").await?;
    until_lines(&client, &format!("SELECT (pg_database_size('quire') < {bytes})::int"), &["1"]).await?;
    ensure!(lines(&client, UNINDEXED).await? == ["0"]);
    ensure!(metric(&quire.process().metrics().await?, "quire_storage_compactions_total", &["kind=\"index\""]) == 0);
    each_index_finds_its_rows(&client).await
}

#[tokio::test]
async fn older_segments_get_their_runs_in_the_background() -> Result<()> {
    let quire = Quire::builder().compute_nodes(2).start().await?;
    let (client, other) = (quire.connect().await?, quire.connect_to(1).await?);
    client.batch_execute(&[TABLE, LOAD].concat()).await?;
    client.batch_execute(&["BEGIN;", INDEXES].concat()).await?;
    ensure!(lines(&client, UNINDEXED).await? == ["17000"]);
    each_index_finds_its_rows(&client).await?;
    client.batch_execute("COMMIT").await?;
    until_lines(&other, UNINDEXED, &["0"]).await?;
    client.batch_execute("ALTER TABLE t ADD kind int DEFAULT 3; CREATE INDEX ON t (kind, name)").await?;
    until_lines(&other, UNINDEXED, &["0"]).await?;
    finds(&other, "kind = 3 AND name = 'Name77'", &["77"]).await?;
    each_index_finds_its_rows(&other).await
}

#[tokio::test]
async fn a_clone_gets_the_runs_of_its_own_indexes() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute(&[TABLE, LOAD, "ALTER TABLE t RENAME TO original"].concat()).await?;
    client.batch_execute("CREATE TABLE t CLONE original").await?;
    client.batch_execute("CREATE INDEX ON t (n)").await?;
    until_lines(&client, UNINDEXED, &["0"]).await?;
    finds(&client, "n = 2345", &["2345", "7345", "12345"]).await
}

#[tokio::test]
async fn an_index_over_a_function_outlives_its_session_and_follows_the_definition() -> Result<()> {
    let define = |added: i32| {
        format!("CREATE OR REPLACE FUNCTION f(a int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN same(a) + {added}; END';")
    };
    let quire = Quire::dev().await?;
    let first = quire.connect().await?;
    first.batch_execute("CREATE FUNCTION same(a int) RETURNS int IMMUTABLE RETURN a").await?;
    first.batch_execute(&[TABLE, &define(1), "CREATE UNIQUE INDEX ON t (f(n)) WHERE id < 100;", LOAD].concat()).await?;
    drop(first);
    let client = quire.connect().await?;
    until_lines(&client, "SELECT count(*) FROM pg_stat_activity", &["1"]).await?;
    finds(&client, "f(n) = 50 AND id < 100", &["49"]).await?;
    client.batch_execute(&define(1000)).await?;
    until_lines(&client, UNINDEXED, &["0"]).await?;
    finds(&client, "f(n) = 1050 AND id < 100", &["50"]).await?;
    ensure!(sqlstate(&client, "INSERT INTO t VALUES (0, 50)").await? == "23505");
    Ok(())
}

#[tokio::test]
async fn a_session_in_another_zone_stores_the_usual_runs_and_searches_its_own() -> Result<()> {
    let quire = Quire::dev().await?;
    let (client, in_utc) = (quire.connect().await?, quire.connect().await?);
    client
        .batch_execute(
            "SET TimeZone = 'Asia/Tokyo';
            CREATE FUNCTION day(timestamptz) RETURNS date IMMUTABLE LANGUAGE sql AS 'SELECT $1::date';
            CREATE TABLE t (id int, z timestamptz); CREATE INDEX by_day ON t (day(z));
            INSERT INTO t SELECT g, '2025-01-01 20:00+00'::timestamptz + g * interval '24 hours' FROM generate_series(1, 17000) g",
        )
        .await?;
    for (session, id) in [(&client, "8"), (&in_utc, "9")] {
        ensure!(lines(session, UNINDEXED).await? == ["0"]);
        finds(session, "day(z) = '2025-01-10'", &[id]).await?;
        for programs in ["off", "on"] {
            session.batch_execute(&format!("SET quire.row_programs = {programs}")).await?;
            let plan = lines(session, "EXPLAIN SELECT id FROM t WHERE day(z) = '2025-01-10'").await?.concat();
            ensure!(plan.contains("by_day"), "{plan}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_row_whose_key_fails_is_found_in_stored_runs_also_after_compaction() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client
        .batch_execute(
            "CREATE TABLE t (id int, v text);
            INSERT INTO t SELECT g, CASE g WHEN 77 THEN 'none' ELSE g::text END FROM generate_series(1, 17000) g;
            CREATE INDEX ON t ((v::int)); CREATE INDEX ON t USING gin ((ARRAY[v::int]))",
        )
        .await?;
    until_lines(&client, UNINDEXED, &["0"]).await?;
    let bytes = lines(&client, "SELECT pg_database_size('quire')").await?.concat();
    client.batch_execute("DELETE FROM t WHERE id % 2 = 0").await?;
    until_lines(&client, &format!("SELECT (pg_database_size('quire') < {bytes})::int"), &["1"]).await?;
    for condition in ["v::int = 5", "v::int IS NULL", "ARRAY[v::int] @> ARRAY[5]"] {
        ensure!(sqlstate(&client, &format!("DELETE FROM t WHERE {condition}")).await? == "22P02", "{condition}");
    }
    client.batch_execute("DELETE FROM t WHERE id = 77").await?;
    finds(&client, "v::int = 5", &["5"]).await
}

#[tokio::test]
async fn no_other_role_chooses_the_functions_that_an_index_calls() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client
        .batch_execute(
            "CREATE FUNCTION folded(v varchar) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN lower(v); END';
            CREATE TABLE t (id int, name varchar); CREATE UNIQUE INDEX ON t (folded(name));
            CREATE ROLE guest; GRANT INSERT ON t TO guest; CREATE SCHEMA own AUTHORIZATION guest;
            SET ROLE guest; SET search_path = own, public;
            CREATE FUNCTION own.lower(varchar) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RAISE ''runs as %'', current_user; END'",
        )
        .await?;
    client.batch_execute("INSERT INTO t VALUES (1, 'Ann')").await?;
    ensure!(sqlstate(&client, "INSERT INTO t VALUES (2, 'ANN')").await? == "23505");
    Ok(())
}

#[tokio::test]
async fn an_index_over_an_attribute_does_not_take_the_run_of_an_earlier_one_of_that_name() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TYPE pair AS (x int, y int); CREATE TABLE t (id int, p pair); CREATE INDEX i ON t (((p).x))").await?;
    client.batch_execute("INSERT INTO t SELECT g, ROW(g, g + 1)::pair FROM generate_series(1, 17000) g").await?;
    finds(&client, "(p).x = 5", &["5"]).await?;
    client.batch_execute("DROP INDEX i; ALTER TYPE pair DROP ATTRIBUTE x; ALTER TYPE pair RENAME ATTRIBUTE y TO x").await?;
    client.batch_execute("CREATE INDEX i ON t (((p).x))").await?;
    finds(&client, "(p).x = 5", &["4"]).await
}

#[tokio::test]
async fn rows_of_several_segments_are_picked_from_a_directory_and_from_a_bucket() -> Result<()> {
    let s3 = S3::start().await?;
    for builder in [Cluster::builder(), s3.holds(Cluster::builder())] {
        let mut cluster = builder.storage_nodes(1).start().await?;
        let client = cluster.connect(0).await?;
        client.batch_execute("CREATE TABLE t (id int, n int, name text); CREATE INDEX ON t (n)").await?;
        for first in [0, 40_000, 80_000] {
            client
                .batch_execute(&format!("INSERT INTO t SELECT g, g % 20000, md5(g::text) FROM generate_series({first}, {first} + 39999) g"))
                .await?;
        }

        let found = lines(&client, "SELECT id FROM t WHERE n = 7 AND name = md5(id::text) ORDER BY id").await?;
        ensure!(found == ["7", "20007", "40007", "60007", "80007", "100007"], "{found:?}");
        let picks = metric(&cluster.storage(0).metrics().await?, "quire_storage_picks_total", &["outcome=\"found\""]);
        ensure!(picks > 0, "storage has picked no rows");
        cluster.stop().await?;
    }
    Ok(())
}

#[tokio::test]
async fn picked_values_of_each_kind_are_those_that_were_loaded() -> Result<()> {
    let s3 = S3::start().await?;
    for builder in [Cluster::builder(), s3.holds(Cluster::builder())] {
        let mut cluster = builder.storage_nodes(1).compute_flag("--cache-memory", "1MiB").start().await?;
        let client = cluster.connect(0).await?;
        client
            .batch_execute(
                "CREATE VIEW loaded AS SELECT g AS id, g * 7919 % 40000 AS scattered, g + 5 AS near, nullif(g % 7, 3)::int2 AS few,
                    'city number ' || nullif(g % 500, 7) AS city, nullif(g % 3, 0) = 1 AS flag, md5(g::text)::uuid AS token,
                    (g % 9 * -1.5)::numeric(30, 2) AS wide, (-g)::numeric(9, 2) AS narrow, g / 4::float8 AS ratio, ARRAY[g % 4] AS list,
                    g % 5 * interval '1 day' AS span, to_timestamp(g) AS at, jsonb_build_object('n', g % 11) AS document
                 FROM generate_series(1, 40000) g;
                 CREATE TABLE t AS SELECT * FROM loaded WITH NO DATA; CREATE INDEX ON t (scattered); CREATE INDEX ON t (near)",
            )
            .await?;
        client.batch_execute("INSERT INTO t SELECT * FROM loaded").await?;

        for rows in [
            "scattered = 77",
            "scattered BETWEEN 100 AND 140 ORDER BY id",
            "near BETWEEN 2000 AND 2060 ORDER BY near",
            "near < 2090 ORDER BY near DESC LIMIT 50",
        ] {
            let found = lines(&client, &format!("SELECT * FROM t WHERE {rows}")).await?;
            ensure!(
                !found.is_empty() && found == lines(&client, &format!("SELECT * FROM loaded WHERE {rows}")).await?,
                "{rows}: {found:?}"
            );
        }
        let picks = metric(&cluster.storage(0).metrics().await?, "quire_storage_picks_total", &["outcome=\"found\""]);
        ensure!(picks >= 4, "storage has picked rows {picks} times");
        cluster.stop().await?;
    }
    Ok(())
}
