//! Materialized views that refresh themselves.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use quire_tests::Cluster;
use tokio_postgres::{Client, Row};

const TABLES: &str = "CREATE TABLE shops (id int PRIMARY KEY, region text);
    CREATE TABLE sales (id int PRIMARY KEY, shop int NOT NULL, amount numeric(10, 2) NOT NULL, tip int);
    INSERT INTO shops SELECT i, nullif('r' || i % 4, 'r0') FROM generate_series(0, 11) g(i);
    INSERT INTO sales SELECT i, i % 12, i * 0.25, nullif(i % 3, 0) FROM generate_series(1, 100) g(i);
    CREATE TABLE visits (id int, at timestamptz NOT NULL, shop bigint, spent numeric) PARTITION BY RANGE (at);
    CREATE TABLE early PARTITION OF visits FOR VALUES FROM (MINVALUE) TO ('2025-01-04');
    CREATE TABLE late (spent numeric, shop bigint, at timestamptz NOT NULL, id int);
    ALTER TABLE visits ATTACH PARTITION late FOR VALUES FROM ('2025-01-04') TO (MAXVALUE);
    INSERT INTO visits SELECT i, timestamptz '2025-01-01' + i * interval '7 h', nullif(i % 14, 3), i FROM generate_series(1, 20) g(i);
    CREATE VIEW named AS SELECT id, concat(region, '/', id) AS name FROM shops";

/// A zone whose days differ from those of UTC.
const ZONE: &str = "SET timezone = 'Asia/Kolkata'";

/// Each view's name, the way that it is expected to take, and its query.
const VIEWS: &[(&str, &str, &str)] = &[
    ("tips", "changes", "SELECT shop, id % 7 AS day, count(*) AS n, count(tip) AS tipped, sum(tip) AS tips FROM sales GROUP BY 1, 2"),
    ("regions", "changes", "SELECT region, count(*), sum(amount * 2) FROM sales JOIN shops ON shops.id = shop GROUP BY region"),
    ("total", "changes", "SELECT count(*), sum(amount) FROM sales WHERE id % 40 = 0 AND tip = 1"),
    ("pairs", "changes", "SELECT a.tip, count(*), sum(b.amount) FROM sales a JOIN sales b ON a.shop = b.shop GROUP BY a.tip"),
    ("largest", "groups", "SELECT region, max(amount), count(DISTINCT tip) FROM sales, shops WHERE shops.id = shop GROUP BY region"),
    ("busy", "changes", "SELECT shop, sum(tip) FROM sales GROUP BY shop HAVING count(*) > 7"),
    ("unsold", "changes", "SELECT shops.id, count(shop) FROM shops LEFT JOIN sales ON shops.id = shop GROUP BY 1"),
    ("means", "changes", "SELECT tip, avg(amount) AS amount, avg(shop) AS shop, round(avg(id::bigint), 2) FROM sales GROUP BY tip"),
    ("sums", "changes", "SELECT shop, sum(tip) AS tips, sum(amount) FILTER (WHERE id % 50 = 1) AS rare FROM sales GROUP BY shop"),
    ("mean", "changes", "SELECT avg(amount), sum(tip) FROM sales WHERE id % 100 = 7 AND tip = 1"),
    ("unnamed", "changes", "SELECT region, count(*) / 9 AS size FROM shops JOIN sales ON shops.id = shop GROUP BY shops.id"),
    ("daily", "changes", "SELECT date_trunc('day', at), count(*), sum(shop) FROM visits GROUP BY 1"),
    ("scales", "changes", "SELECT date_trunc('day', at, 'America/Lima'), sum(spent), avg(spent) FROM visits GROUP BY 1"),
    ("local", "changes", "SELECT at::date, region, avg(spent) FROM visits LEFT JOIN shops ON shops.id = shop GROUP BY 1, 2"),
    ("visited", "changes", "SELECT region, count(*), sum(visits.id) FROM visits RIGHT JOIN shops ON shops.id = shop GROUP BY 1"),
    ("latest", "groups", "SELECT region, max(at) FROM shops LEFT JOIN visits ON shops.id = shop GROUP BY 1"),
    ("twins", "changes", "SELECT region, tip FROM sales JOIN shops ON shops.id = shop"),
    ("spending", "changes", "SELECT spent, ARRAY[shop] AS shops, spent::float8 / 3 AS third FROM visits WHERE id % 3 > 0"),
    ("lonely", "changes", "SELECT shops.id FROM shops LEFT JOIN visits ON shops.id = shop WHERE at IS NULL"),
    (
        "chain",
        "changes",
        "SELECT s.region, v.spent, x.tip FROM shops s LEFT JOIN visits v ON v.shop = s.id AND v.spent > 5 AND s.region <> 'r2'
         LEFT JOIN sales x ON x.shop = v.shop AND x.id % 5 = v.id % 5",
    ),
    ("parents", "changes", "SELECT a.id, b.region FROM shops a LEFT JOIN shops b ON b.id = a.id + 1"),
    ("listed", "full", "SELECT json_agg(name ORDER BY id)::text AS names, current_user::text AS owner FROM named"),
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
    check_since(client, view, query, &now(client).await?).await
}

async fn now(client: &Client) -> Result<String> {
    Ok(client.query_one("SELECT clock_timestamp()::text", &[]).await?.get(0))
}

/// Checks all views after a change. Each must have taken its expected way if `are_ways_expected`.
async fn check_all(client: &Client, change: &str, are_ways_expected: bool) -> Result<()> {
    let changed = now(client).await?;
    for (name, expected, query) in VIEWS {
        let (way, reason) = check_since(client, name, query, &changed).await.with_context(|| format!("after {change}"))?;
        ensure!(!are_ways_expected || way == *expected, "after {change}: {name} took the way {way}: {reason:?}");
    }
    Ok(())
}

async fn check_since(client: &Client, view: &str, query: &str, now: &str) -> Result<(String, Option<String>)> {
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
         UPDATE shops SET region = nullif('r' || {c} % 5, 'r0') WHERE id = {a};
         DELETE FROM shops WHERE id = {c} + 1;
         INSERT INTO shops VALUES ({b} + 1, 'r' || {a} % 3), (({a} + 5) % 13, NULL) ON CONFLICT DO NOTHING;
         INSERT INTO visits SELECT {seed} * 100 + i, timestamptz '2025-01-01' + i * {a} * interval '3 h', nullif(i * {c} % 14, {b}),
             nullif(round(i * 1.2345, (i + {b}) % 4), 1) FROM generate_series(1, 6) g(i);
         UPDATE visits SET at = at + ({b} - 5) * interval '13 h', spent = round(spent, {c} % 3) WHERE id % 4 = {a} % 4;
         DELETE FROM visits WHERE shop = {a} OR id % 5 = {b} % 5"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn views_equal_their_queries_under_random_changes() -> Result<()> {
    let builder = Cluster::builder().compute_nodes(2).storage_flag("--seal-rows", "64").storage_flag("--history", "1h");
    let cluster = builder.start().await?;
    let (client, other) = (cluster.connect(0).await?, cluster.connect(1).await?);
    client.batch_execute(ZONE).await?;
    other.batch_execute(ZONE).await?;
    client.batch_execute(TABLES).await?;
    for (name, _, query) in VIEWS {
        client.batch_execute(&format!("CREATE MATERIALIZED VIEW {name} WITH (refresh_every = '100 ms') AS {query}")).await?;
    }
    client.batch_execute("CREATE UNIQUE INDEX ON tips (shop, day)").await?;
    check_all(&other, "CREATE", false).await?;
    for seed in 1..=12 {
        client.batch_execute(&changes(seed)).await?;
        check_all(&other, &format!("seed {seed}"), true).await?;
    }

    // A refresh keeps its row programs, which must also fit a change of one table alone, and groups with and without a NULL key.
    let filters = ["shop IN (SELECT id FROM shops WHERE region > '')", "true", "tip > 0", "tip IS NULL"];
    let updates = filters.map(|filter| format!("UPDATE sales SET amount = amount + 1 WHERE {filter}"));
    let others = ["DELETE FROM shops WHERE id % 2 = 0", "DELETE FROM visits", "DELETE FROM sales"].map(String::from);
    for change in updates.into_iter().chain(others).chain([changes(13)]) {
        client.batch_execute(&change).await?;
        check_all(&other, &change, true).await?;
    }

    let mut reasons = BTreeSet::new();
    let (name, _, query) = VIEWS[1];
    for (seed, statement) in [(14, "REFRESH MATERIALIZED VIEW regions"), (15, "TRUNCATE sales")] {
        client.batch_execute(&format!("{}; {statement}", changes(seed))).await?;
        let (way, reason) = check(&other, name, query).await?;
        ensure!(way == "full" && reasons.insert(reason), "after {statement}: {way}, {reasons:?}");
    }

    // Each of these makes some views start anew, and they follow changes again afterwards.
    let upsets = [
        "ALTER TABLE visits DETACH PARTITION late",
        "ALTER TABLE visits ATTACH PARTITION late FOR VALUES FROM ('2025-01-04') TO (MAXVALUE)",
        "TRUNCATE early",
        "INSERT INTO visits VALUES (1, '2025-01-02', 1, 'NaN'), (2, '2025-01-05', 2, 'Infinity')",
        "DELETE FROM visits WHERE id <= 2",
    ];
    for upset in upsets {
        client.batch_execute(upset).await?;
        check_all(&other, upset, false).await?;
    }
    client.batch_execute(&changes(16)).await?;
    check_all(&other, "the upsets", true).await?;

    // A full refresh gives the rows new places. So an idle view keeps them, unless it reads the clock.
    let places = "SELECT 'listed', ctid FROM listed UNION ALL SELECT 'timed', ctid FROM timed";
    let before = rows(&client, places).await?;
    check_all(&other, "no change", true).await?;
    let after = rows(&client, places).await?;
    ensure!(after[0] == before[0] && after[1] != before[1], "{before:?}, then {after:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_follows_changes_with_more_keys_than_a_node_keeps() -> Result<()> {
    let cluster = Cluster::builder().compute_nodes(1).storage_flag("--history", "1h").start().await?;
    let client = cluster.connect(0).await?;
    let tables = "CREATE TABLE many AS SELECT i AS id, i % 7 AS n FROM generate_series(1, 260000) g(i);
        CREATE TABLE few AS SELECT i AS id FROM generate_series(-2, 3) g(i)";
    client.batch_execute(tables).await?;
    let views = [
        ("partners", "changes", "SELECT few.id, n FROM few LEFT JOIN many USING (id)"),
        ("large", "groups", "SELECT id, avg(n) FROM many GROUP BY id HAVING sum(n) > 6"),
    ];
    for (name, _, query) in views {
        client.batch_execute(&format!("CREATE MATERIALIZED VIEW {name} WITH (refresh_every = '100 ms') AS {query}")).await?;
        check(&client, name, query).await?;
    }
    for change in ["INSERT INTO many VALUES (0, 9), (0, 9), (1, 8); DELETE FROM many WHERE id = 2", "UPDATE many SET id = -1 WHERE n > 6"] {
        client.batch_execute(change).await?;
        for (name, expected, query) in views {
            let (way, reason) = check(&client, name, query).await?;
            ensure!(way == expected, "after {change}: {name} took the way {way}: {reason:?}");
        }
    }
    Ok(())
}

/// The load has too few rows to make a refresh full by their number, and both views read its long texts.
#[tokio::test(flavor = "multi_thread")]
async fn views_follow_a_change_of_ten_times_the_memory_limit() -> Result<()> {
    let builder = Cluster::builder().storage_nodes(1).compute_nodes(1).storage_flag("--history", "1h");
    let cluster = builder.compute_flag("--memory-limit", "32MiB").start().await?;
    let client = cluster.connect(0).await?;
    // A batch of a function's results must fit.
    client.batch_execute("SET quire.batch_rows = 256; SET quire.target_partitions = 2").await?;
    let tables = "CREATE TABLE shops AS SELECT i AS id, 'r' || i % 4 AS region FROM generate_series(0, 11) g(i);
        CREATE TABLE notes AS SELECT -i AS id, i % 12 AS shop, 'note ' || i AS body FROM generate_series(1, 20) g(i)";
    client.batch_execute(tables).await?;
    let views = [
        ("endings", "SELECT region, right(body, 6) AS ending FROM notes JOIN shops ON shops.id = shop"),
        ("lengths", "SELECT shop, avg(length(body)) FROM notes GROUP BY shop"),
    ];
    for (name, query) in views {
        client.batch_execute(&format!("CREATE MATERIALIZED VIEW {name} WITH (refresh_every = '100 ms') AS {query}")).await?;
        check(&client, name, query).await?;
    }

    client.batch_execute("INSERT INTO notes SELECT i, i % 13, repeat('x', 4096) || i FROM generate_series(1, 82000) g(i)").await?;
    // The queries of the checks must not compete with a refresh for memory.
    let loaded = now(&client).await?;
    for (name, _) in views {
        state(&client, name, &format!("fresh_as_of > '{loaded}'")).await?;
    }
    for (name, query) in views {
        check(&client, name, query).await?;
    }

    client.batch_execute("DELETE FROM notes WHERE id < 0").await?;
    for (name, query) in views {
        let (way, reason) = check(&client, name, query).await?;
        ensure!(way == "changes", "after a small change, {name} took the way {way}: {reason:?}");
    }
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
