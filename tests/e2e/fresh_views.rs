//! Materialized views that refresh themselves.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use quire_tests::Cluster;
use tokio_postgres::{Client, Row};

const TABLES: &str = "CREATE TABLE shops (id int PRIMARY KEY, region text);
    CREATE TABLE sales (id int PRIMARY KEY, shop int NOT NULL, amount numeric(10, 2) NOT NULL, tip int);
    INSERT INTO shops SELECT i, nullif('r' || i % 4, 'r0') FROM generate_series(0, 11) g(i);
    INSERT INTO sales SELECT i, i % 12, i * 0.25, nullif(i % 3, 0) FROM generate_series(1, 100) g(i)";

/// Each view's name, the way that it is expected to take, and its query.
const VIEWS: [(&str, &str, &str); 8] = [
    ("tips", "changes", "SELECT shop, id % 7 AS day, count(*) AS n, count(tip) AS tipped, sum(tip) AS tips FROM sales GROUP BY 1, 2"),
    ("regions", "changes", "SELECT region, count(*), sum(amount * 2) FROM sales JOIN shops ON shops.id = shop GROUP BY region"),
    ("total", "changes", "SELECT count(*), sum(amount) FROM sales WHERE id % 40 = 0 AND tip = 1"),
    ("pairs", "changes", "SELECT a.tip, count(*), sum(b.amount) FROM sales a JOIN sales b ON a.shop = b.shop GROUP BY a.tip"),
    ("largest", "groups", "SELECT region, max(amount), count(DISTINCT tip) FROM sales, shops WHERE shops.id = shop GROUP BY region"),
    ("busy", "groups", "SELECT shop, sum(tip) FROM sales GROUP BY shop HAVING count(*) > 7"),
    ("unsold", "full", "SELECT shops.id, count(shop) FROM shops LEFT JOIN sales ON shops.id = shop GROUP BY 1"),
    ("timed", "full", "SELECT count(*) FROM sales WHERE now() > '2000-01-01'"),
];

/// Waits for a view's row of `quire_materialized_views` to satisfy a condition, and returns its LSN, way, reason and error.
async fn state(client: &Client, view: &str, condition: &str) -> Result<Row> {
    let sql = format!("SELECT lsn, way, reason, last_error FROM quire_materialized_views WHERE matviewname = '{view}'");
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(30) {
        if let Some(row) = client.query_opt(&format!("{sql} AND {condition}"), &[]).await? {
            return Ok(row);
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let error: Option<String> = client.query_one(&sql, &[]).await?.get(3);
    bail!("{view} never has {condition}; its error: {error:?}")
}

async fn rows(client: &Client, query: &str) -> Result<Vec<String>> {
    Ok(client.query(&format!("SELECT q::text FROM ({query}) q ORDER BY 1"), &[]).await?.iter().map(|row| row.get(0)).collect())
}

/// Waits until a view has all commits so far, checks that it equals its query at the LSN that it names, and returns its way and reason.
async fn check(client: &Client, view: &str, query: &str) -> Result<(String, Option<String>)> {
    let now: String = client.query_one("SELECT clock_timestamp()::text", &[]).await?.get(0);
    let fresh = state(client, view, &format!("fresh_as_of > '{now}'")).await?;
    let stored = rows(client, &format!("SELECT * FROM {view}")).await?;
    client.batch_execute(&format!("SET quire.as_of = 'lsn {}'", fresh.get::<_, i64>(0))).await?;
    let expected = rows(client, query).await?;
    client.batch_execute("RESET quire.as_of").await?;
    ensure!(stored == expected, "{view} has {stored:?}, and its query {expected:?}");
    Ok((fresh.get(1), fresh.get(2)))
}

/// Returns statements that insert, update and delete rows which depend only on `seed`.
fn changes(seed: u64) -> String {
    let [a, b, c] = [20, 32, 44].map(|shift| (seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> shift) % 11);
    format!(
        "INSERT INTO sales SELECT {seed} * 100 + i, (i + {a}) % 13, i * 1.5 - {b}, nullif((i + {c}) % 3, 0)
             FROM generate_series(1, 40) g(i);
         UPDATE sales SET shop = (shop + {b}) % 13, tip = nullif(tip + 1, 3) WHERE id % 11 = {a};
         DELETE FROM sales WHERE id % 11 = {c} OR shop = {b};
         UPDATE shops SET region = nullif('r' || {c} % 5, 'r0') WHERE id = {a}"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn views_equal_their_queries_under_random_changes() -> Result<()> {
    let builder = Cluster::builder().compute_nodes(2).storage_flag("--seal-rows", "64").storage_flag("--history", "1h");
    let cluster = builder.start().await?;
    let (client, other) = (cluster.connect(0).await?, cluster.connect(1).await?);
    client.batch_execute(TABLES).await?;
    for (name, _, query) in VIEWS {
        client.batch_execute(&format!("CREATE MATERIALIZED VIEW {name} WITH (refresh_every = '100 ms') AS {query}")).await?;
    }
    client.batch_execute("CREATE UNIQUE INDEX ON tips (shop, day)").await?;
    for (name, _, query) in VIEWS {
        check(&other, name, query).await?;
    }
    for seed in 1..=10 {
        client.batch_execute(&changes(seed)).await?;
        for (name, expected, query) in VIEWS {
            let (way, reason) = check(&other, name, query).await?;
            ensure!(way == expected, "seed {seed}: {name} took the way {way}: {reason:?}");
        }
    }

    // A refresh keeps its row programs, which must also fit a change of one table alone, and groups with and without a NULL key.
    for filter in ["shop IN (SELECT id FROM shops WHERE region > '')", "true", "tip > 0", "tip IS NULL"] {
        client.batch_execute(&format!("UPDATE sales SET amount = amount + 1 WHERE {filter}")).await?;
        for (name, expected, query) in VIEWS {
            let (way, reason) = check(&other, name, query).await?;
            ensure!(way == expected, "where {filter}: {name} took the way {way}: {reason:?}");
        }
    }

    let mut reasons = BTreeSet::new();
    let (name, _, query) = VIEWS[1];
    for (seed, statement) in [(11, "REFRESH MATERIALIZED VIEW regions"), (12, "TRUNCATE sales")] {
        client.batch_execute(&format!("{}; {statement}", changes(seed))).await?;
        let (way, reason) = check(&other, name, query).await?;
        ensure!(way == "full" && reasons.insert(reason), "after {statement}: {way}, {reasons:?}");
    }
    for (name, _, query) in VIEWS {
        check(&other, name, query).await?;
    }

    // An idle view commits nothing, so its rows keep their places.
    let places = "SELECT ctid FROM unsold";
    let before = rows(&client, places).await?;
    check(&other, VIEWS[6].0, VIEWS[6].2).await?;
    ensure!(rows(&client, places).await? == before);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_is_refreshed_with_the_privileges_of_its_owner() -> Result<()> {
    let cluster = Cluster::builder().compute_nodes(1).storage_flag("--history", "1h").start().await?;
    let client = cluster.connect(0).await?;
    let (name, _, query) = VIEWS[0];
    client.batch_execute(TABLES).await?;
    client.batch_execute("CREATE ROLE clerk; CREATE ROLE guest; GRANT SELECT ON sales TO clerk").await?;
    client.batch_execute(&format!("CREATE MATERIALIZED VIEW tips AS {query}; ALTER MATERIALIZED VIEW tips OWNER TO clerk")).await?;
    client.batch_execute("ALTER MATERIALIZED VIEW tips SET (refresh_every = '100 ms')").await?;
    check(&client, name, query).await?;

    let before = rows(&client, "SELECT * FROM tips").await?;
    client.batch_execute("REVOKE SELECT ON sales FROM clerk; DELETE FROM sales WHERE id > 50").await?;
    state(&client, name, "last_error LIKE '42501%'").await?;
    ensure!(rows(&client, "SELECT * FROM tips").await? == before);

    let errors = "SELECT last_error FROM quire_materialized_views";
    client.batch_execute("SET ROLE guest").await?;
    ensure!(rows(&client, errors).await?.is_empty());
    client.batch_execute("RESET ROLE; GRANT SELECT ON tips TO guest; SET ROLE guest").await?;
    ensure!(rows(&client, errors).await? == ["()"], "only the owner sees the error");

    client.batch_execute("RESET ROLE; GRANT SELECT ON sales TO clerk").await?;
    check(&client, name, query).await?;
    client.batch_execute("CREATE POLICY few ON sales USING (id <= 20); ALTER TABLE sales ENABLE ROW LEVEL SECURITY").await?;
    check(&client, name, &query.replace("GROUP BY", "WHERE id <= 20 GROUP BY")).await?;
    Ok(())
}
