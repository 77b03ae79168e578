//! Bloom filters and searches at storage: whatever the key's type or collation, a key that a table has is found.

use anyhow::{Context, Result, ensure};
use quire_tests::program::metric;
use quire_tests::{Cluster, lines, sqlstate, until_lines};

/// Each key's type, its value for the scattered number `x`, and an equal value in another spelling.
const KEYS: &[(&str, &str, &str)] = &[
    ("uuid", "md5(x::text)::uuid", "upper(md5(x::text))::uuid"),
    ("bigint", "x", "x::numeric"),
    ("int", "x::int", "x"),
    ("numeric", "x / 100.0", "round(x / 100.0, 7)"),
    ("numeric(20, 2)", "x / 100.0", "round(x / 100.0, 7)"),
    ("float8", "x / 4::float8", "x * 0.25"),
    ("text", "'k' || x", "('k' || x)::varchar"),
    ("text", "repeat('long', 255) || x", "repeat('long', 255) || x"),
    ("char(14)", "'k' || x", "('k' || x || '  ')::bpchar"),
    ("text COLLATE \"en-x-icu\"", "'é' || x", "'é' || x"),
    ("text COLLATE any_case", "'Key' || x", "'kEY' || x"),
    ("citext", "'Key' || x", "('kEY' || x)::citext"),
    ("bytea", "int8send(x)", "int8send(x)"),
    ("timestamptz", "to_timestamp(x)", "timestamptz 'epoch' + x * interval '1 s'"),
    ("interval", "x * interval '1 s'", "justify_hours(x * interval '1 s')"),
    ("inet", "'0.0.0.0'::inet + x", "('0.0.0.0/32'::inet + x)"),
    ("numeric[]", "ARRAY[x, 1.0]", "ARRAY[x, 1.00]"),
    ("jsonb", "jsonb_build_object('a', x)", "jsonb_build_object('a', round(x, 1))"),
];
/// The number of rows that a load writes as a segment of its own.
const ROWS: u32 = 17_000;

/// Returns a query of distinct scattered numbers `x`, one for each `g` of a range.
fn numbers(first: u32, last: u32) -> String {
    format!("(SELECT g, g * 1103515245 % 2147483647 AS x FROM generate_series({first}::bigint, {last}) g) numbers")
}

/// Looks up every hundredth of the loaded keys one by one, and as many that were never loaded. Fails at the first wrong answer.
fn lookups(condition: &str) -> String {
    format!(
        "DO $$ DECLARE n bigint; x bigint; BEGIN FOR n, x IN SELECT * FROM {} WHERE g % 200 = 0 LOOP
            PERFORM 1 FROM t WHERE {condition};
            IF FOUND <> (n <= {ROWS}) THEN RAISE 'row % is found: %', n, FOUND; END IF;
        END LOOP; END $$",
        numbers(1, 2 * ROWS).replace("AS x", "AS y")
    )
}

#[tokio::test]
async fn no_key_of_any_type_or_collation_is_taken_for_absent() -> Result<()> {
    // The first compute node keeps filters and indexes in memory. The second has room for neither, and asks storage.
    let mut cluster = Cluster::builder().storage_nodes(1).start().await?;
    cluster.compute(1).set_flag("--cache-memory", "64KiB")?;
    cluster.compute(1).set_flag("--cache-disk", "0")?;
    cluster.compute(1).stop().await?;
    cluster.compute(1).restart().await?;
    let clients = [cluster.connect(0).await?, cluster.connect(1).await?];
    let collation = "CREATE COLLATION any_case (provider = icu, locale = 'und-u-ks-level2', deterministic = false)";
    clients[0].batch_execute(&format!("CREATE EXTENSION citext; {collation}")).await?;
    for (number, (ty, value, equal)) in KEYS.iter().enumerate() {
        let key = ["PRIMARY KEY (k)", "UNIQUE (k)", "PRIMARY KEY (k, id)", "UNIQUE (k, id)"][if number == 0 { 0 } else { number % 4 }];
        let checked = async {
            let load = |rows: &str| format!("INSERT INTO t SELECT g, {value} FROM {rows}");
            clients[0].batch_execute(&format!("CREATE TABLE t (id bigint, k {ty}, {key}); {}", load(&numbers(1, ROWS)))).await?;
            until_lines(&clients[0], "SELECT quire_unindexed_rows('t')", &["0"]).await?;
            for client in &clients {
                client
                    .batch_execute(&lookups(&format!(
                        "k = ({equal})::{}",
                        ty.split([' ', '(']).next().unwrap_or(ty).replace("char", "bpchar")
                    )))
                    .await?;
                let with_one_known = load(&format!("{} WHERE g > {ROWS} OR g = 4321", numbers(1, ROWS + 2000)));
                ensure!(sqlstate(client, &with_one_known).await? == "23505");
            }
            clients[1].batch_execute(&format!("{}; DROP TABLE t", load(&numbers(ROWS + 1, ROWS + 2000)))).await.map_err(anyhow::Error::from)
        };
        checked.await.with_context(|| format!("{ty} with {key}"))?;
    }
    ensure!(metric(&cluster.compute(0).metrics().await?, "quire_cache_filter_bytes", &[]) > 0);
    ensure!(metric(&cluster.storage(0).metrics().await?, "quire_storage_seeks_total", &["outcome=\"found\""]) > 500);
    cluster.stop().await
}

#[tokio::test]
async fn a_lookup_in_a_large_table_takes_one_request_and_a_new_key_none() -> Result<()> {
    let cluster =
        Cluster::builder().storage_nodes(1).compute_nodes(1).compute_flag("--cache-memory", "3MiB").compute_flag("--cache-disk", "0");
    let mut cluster = cluster.start().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute("CREATE TABLE t (id uuid PRIMARY KEY, mail text UNIQUE, n int)").await?;
    let insert = |first: u32, last: u32| {
        format!("INSERT INTO t SELECT md5(g::text)::uuid, md5((-g)::text), g FROM generate_series({first}, {last}) g")
    };
    for first in [0, 40_000, 80_000] {
        client.batch_execute(&insert(first, first + 39_999)).await?;
    }
    client.batch_execute("DELETE FROM t WHERE n = 30000; UPDATE t SET n = -1 WHERE n = 60000").await?;
    let mut requests = async |statements: Vec<(String, Vec<String>)>| {
        let count = |metrics: String| {
            ["seeks", "picks", "pages"].map(|name| metric(&metrics, &format!("quire_storage_{name}_total"), &[])).iter().sum::<u64>()
        };
        let before = count(cluster.storage(0).metrics().await?);
        for (sql, expected) in statements {
            ensure!(lines(&client, &sql).await? == expected, "{sql}");
        }
        Ok(count(cluster.storage(0).metrics().await?) - before)
    };
    let by =
        |condition: String, n: u32| (format!("SELECT n FROM t WHERE {condition} AND mail > '' AND id IS NOT NULL"), vec![n.to_string()]);
    let both = |n: u32| [by(format!("id = md5('{n}')::uuid"), n), by(format!("mail = md5('-{n}')"), n)];
    requests((1..12).flat_map(|n| both(n * 9973)).collect()).await?;
    let lookups = requests((1..=10).flat_map(|n| both(n * 11_003)).collect()).await?;
    ensure!((20..=26).contains(&lookups), "20 lookups took {lookups} requests");
    let inserts = requests((200_000..200_020).map(|n| (insert(n, n), vec![])).collect()).await?;
    ensure!(inserts <= 1, "20 inserts took {inserts} requests");
    let changed = |n: u32| format!("SELECT n FROM t WHERE mail = md5('-{n}')");
    requests(vec![(changed(30_000), vec![]), (changed(60_000), vec!["-1".into()])]).await?;
    cluster.stop().await
}
