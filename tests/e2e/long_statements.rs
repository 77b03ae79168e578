//! Statements with long lists, joins without a key, and a catalog with many tables: they take time in proportion to their length.

use std::fmt::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quire_tests::Quire;
use tokio_postgres::error::SqlState;

/// A statement timeout far above what these statements need, and far below the time of scanning a whole list for each item.
const PATIENCE: &str = "SET statement_timeout = '20s'";

fn list(count: usize, item: impl Fn(usize) -> String) -> String {
    let mut text = String::new();
    for number in 0..count {
        let comma = if number == 0 { "" } else { ", " };
        let _ = write!(text, "{comma}{}", item(number));
    }
    text
}

#[tokio::test]
async fn long_lists_are_read_once() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute(PATIENCE).await?;
    client.batch_execute("CREATE TABLE numbers (a int PRIMARY KEY, b text)").await?;
    let rows = list(20_000, |number| format!("({number}, 'n{number}')"));
    ensure!(client.execute(&format!("INSERT INTO numbers VALUES {rows}"), &[]).await? == 20_000);
    let numbers = list(20_000, |number| (2 * number).to_string());
    let found: i64 = client.query_one(&format!("SELECT count(*) FROM numbers WHERE a IN ({numbers})"), &[]).await?.get(0);
    ensure!(found == 10_000, "{found}");
    let columns = list(1664, |number| format!("a + {number} AS c{number}"));
    ensure!(client.query_one(&format!("SELECT {columns} FROM numbers WHERE a = 1"), &[]).await?.len() == 1664);
    let prepared = list(300, |number| number.to_string()).replace(", ", " AS SELECT a FROM numbers WHERE a = $1; PREPARE p");
    client.batch_execute(&format!("PREPARE p{prepared} AS SELECT a FROM numbers WHERE a = $1")).await?;
    ensure!(client.query_one("SELECT count(*) FROM numbers", &[]).await?.get::<_, i64>(0) == 20_000);
    quire.stop().await
}

/// Each list of constants may be as long as a query text allows. No list may be copied or scanned for every row.
#[tokio::test]
async fn long_lists_of_constants_mean_what_short_ones_do() -> Result<()> {
    let mut quire = Quire::builder().flag("--memory-limit", "512MiB").start().await?;
    let client = quire.connect().await?;
    client.batch_execute(PATIENCE).await?;
    client
        .batch_execute(
            "CREATE TABLE n (a int PRIMARY KEY, t text, x numeric(8,2), c char(8));
             INSERT INTO n SELECT i, 'n' || i, i, 'n' || i FROM generate_series(1, 100000) AS s(i);
             INSERT INTO n VALUES (0, NULL, NULL, NULL)",
        )
        .await?;
    // Every second number, from -2.
    let numbers = list(50_000, |number| (2 * number as i64 - 2).to_string());
    let texts = list(50_000, |number| format!("'n{}'", 2 * number));
    let array = numbers.replace(' ', "");
    for (condition, rows) in [
        (format!("a IN ({numbers})"), 49_999),
        (format!("a NOT IN ({numbers})"), 50_002),
        (format!("a NOT IN ({numbers}, NULL)"), 0),
        (format!("a = ANY ('{{{array}}}')"), 49_999),
        (format!("a = ANY ('{{{array}}}'::bigint[])"), 49_999),
        (format!("a > ANY ('{{{array}}}')"), 100_001),
        (format!("x IN ({numbers})"), 49_998),
        (format!("t IN ({texts})"), 49_999),
        (format!("c IN ({texts})"), 49_999),
        (format!("t NOT IN ({texts})"), 50_001),
        (format!("a IN (VALUES ({}))", numbers.replace(", ", "), (")), 49_999),
    ] {
        let found: i64 = client.query_one(&format!("SELECT count(*) FROM n WHERE {condition}"), &[]).await?.get(0);
        ensure!(found == rows, "{found} and not {rows}: {}", &condition[..40]);
    }
    let rows = list(50_000, |number| format!("({number}, 'v{number}', {}, true)", if number == 3 { "NULL" } else { "date '2025-01-02'" }));
    let values = format!("(VALUES {rows}) AS v (a, b, d)");
    let row =
        client.query_one(&format!("SELECT sum(a)::bigint, max(b), count(d), count(column4), min(d)::text FROM {values}"), &[]).await?;
    let found: (i64, &str, i64, i64, &str) = (row.get(0), row.get(1), row.get(2), row.get(3), row.get(4));
    ensure!(found == (1_249_975_000, "v9999", 49_999, 50_000, "2025-01-02"), "{found:?}");
    let updated = client.execute(&format!("UPDATE n SET t = v.b FROM {values} WHERE n.a = v.a"), &[]).await?;
    ensure!(updated == 50_000, "{updated}");
    ensure!(client.query_one("SELECT t FROM n WHERE a = 49999", &[]).await?.get::<_, &str>(0) == "v49999");
    quire.stop().await
}

#[tokio::test]
async fn lists_that_are_too_long_are_refused_as_in_postgres() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute(PATIENCE).await?;
    let columns = list(40_000, |number| format!("{number} AS c{number}"));
    let arguments = list(101, |number| format!("'{number}'"));
    let fields = list(1601, |number| format!("c{number} int"));
    for (sql, code, message) in [
        (format!("SELECT {columns}"), SqlState::TOO_MANY_COLUMNS, "target lists can have at most 1664 entries"),
        (format!("SELECT concat({arguments})"), SqlState::TOO_MANY_ARGUMENTS, "cannot pass more than 100 arguments to a function"),
        (format!("CREATE TABLE wide ({fields})"), SqlState::TOO_MANY_COLUMNS, "tables can have at most 1600 columns"),
    ] {
        let Err(error) = client.batch_execute(&sql).await else { anyhow::bail!("{message}") };
        let found = error.as_db_error().map(|error| (error.code().clone(), error.message().to_string()));
        ensure!(found == Some((code, message.to_string())), "{found:?}");
    }
    quire.stop().await
}

/// What psql's `\d`, `\d t` and `\dt+` send, and drivers that look for columns and keys.
const CATALOG_QUERIES: [&str; 5] = [
    "SELECT n.nspname, c.relname, c.relkind, pg_catalog.pg_get_userbyid(c.relowner) FROM pg_catalog.pg_class c
       LEFT JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
       WHERE c.relkind IN ('r','p','v','m','S','f','') AND n.nspname <> 'pg_catalog' AND n.nspname !~ '^pg_toast'
         AND n.nspname <> 'information_schema' AND pg_catalog.pg_table_is_visible(c.oid) ORDER BY 1,2",
    "SELECT c.relname, pg_catalog.pg_size_pretty(pg_catalog.pg_table_size(c.oid)), pg_catalog.obj_description(c.oid, 'pg_class')
       FROM pg_catalog.pg_class c WHERE c.relkind = 'r' AND c.relnamespace = 'public'::regnamespace AND pg_catalog.pg_table_is_visible(c.oid) ORDER BY 1",
    "SELECT c.oid::regclass::text, a.attname, pg_catalog.format_type(a.atttypid, a.atttypmod),
         (SELECT pg_catalog.pg_get_expr(d.adbin, d.adrelid, true) FROM pg_catalog.pg_attrdef d WHERE d.adrelid = a.attrelid AND d.adnum = a.attnum)
       FROM pg_catalog.pg_attribute a JOIN pg_catalog.pg_class c ON a.attrelid = c.oid
       WHERE c.relkind = 'r' AND a.attnum > 0 AND NOT a.attisdropped AND c.relname LIKE 't%' ORDER BY 1, a.attnum",
    "SELECT table_name, column_name, data_type, column_default FROM information_schema.columns WHERE table_schema = 'public' ORDER BY 1, 2",
    "SELECT conrelid::regclass::text, conname, pg_catalog.pg_get_constraintdef(oid), pg_catalog.pg_get_indexdef(conindid)
       FROM pg_catalog.pg_constraint WHERE contype IN ('p', 'f') ORDER BY 1, 2",
];

#[tokio::test]
async fn catalogs_of_many_tables_are_read_at_once() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let columns = list(19, |number| format!("c{number} int DEFAULT {number}"));
    let mut tables = String::new();
    for number in 0..100 {
        let refers = if number == 0 { "int".to_string() } else { format!("int REFERENCES t{}", number - 1) };
        write!(tables, "CREATE TABLE t{number} (id int PRIMARY KEY, up {refers}, {columns});")?;
    }
    client.batch_execute(&tables).await?;
    client.batch_execute("SET statement_timeout = '5s'").await?;
    for (sql, rows) in CATALOG_QUERIES.into_iter().zip([100, 100, 2_100, 2_100, 199]) {
        let found = client.query(sql, &[]).await?.len();
        ensure!(found == rows, "{found} rows, not {rows}: {sql}");
    }
    quire.stop().await
}

#[tokio::test]
async fn the_time_to_parse_a_text_counts_for_its_first_statement() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let client = quire.connect().await?;
    // The last statement is only parsed. It would be an error of another kind.
    let rest = format!("INSERT INTO nowhere VALUES {}", list(400_000, |number| format!("({number}, 1)")));
    let mut parsing = Duration::MAX;
    for _ in 0..2 {
        let began = Instant::now();
        ensure!(client.batch_execute(&format!("SELECT 1 / 0; {rest}")).await.is_err());
        parsing = parsing.min(began.elapsed());
    }
    // Enough for the first statement alone.
    let sleep = parsing * 2;
    client.batch_execute(&format!("SET statement_timeout = {}", (sleep + parsing / 4).as_millis())).await?;
    let error = client.batch_execute(&format!("SELECT pg_sleep({}); {rest}", sleep.as_secs_f64())).await.err().context("it is stopped")?;
    ensure!(error.code() == Some(&SqlState::QUERY_CANCELED), "{error:?}");
    quire.stop().await
}

#[tokio::test]
async fn many_volatile_operands_that_are_held_back_are_planned_in_time() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE FUNCTION f(x int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN x; END'").await?;
    client.batch_execute(PATIENCE).await?;
    let joined = |part: fn(usize) -> String, between| (1..=200).map(part).collect::<Vec<_>>().join(between);
    for value in [
        format!("CASE {} END", joined(|at| format!("WHEN f(i) = {at} THEN coalesce(f(i), -i)"), " ")),
        format!("coalesce({}, i)", joined(|_| "f(nullif(i, i))".into(), ", ")),
        format!("CASE WHEN {} THEN i END", joined(|at| format!("coalesce(f(i), -i) = {at}"), " OR ")),
    ] {
        let sum: i64 = client.query_one(&format!("SELECT sum({value}) FROM generate_series(1, 20) AS s(i)"), &[]).await?.get(0);
        ensure!(sum == 210, "{sum} of {}", &value[..40]);
    }
    quire.stop().await
}

/// Without lookups, each of these joins would compare some ten billion pairs, or plan a subquery for each row.
#[tokio::test]
async fn ranges_arrays_and_alternatives_are_looked_up() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client
        .batch_execute("CREATE TABLE t AS SELECT i AS id, i + 1 AS next, ARRAY[i, i + 1] AS ids FROM generate_series(1, 200000) AS s(i)")
        .await?;
    client.batch_execute(PATIENCE).await?;
    for (sql, expected) in [
        ("SELECT count(*) FROM t a JOIN t b ON b.id BETWEEN a.id AND a.next", 399_999),
        ("SELECT count(*) FROM t a LEFT JOIN t b ON b.id::numeric(9) > a.id AND b.id::numeric(9) <= a.next", 200_000),
        ("SELECT count(*) FROM t a JOIN t b ON b.id >= a.id::text::int AND b.id <= a.next::text::int", 399_999),
        ("SELECT count(*) FROM t a JOIN t b ON b.id = a.id::text::int OR b.id = a.next::text::int", 399_999),
        ("SELECT count(*) FROM t a JOIN t b ON b.id = ANY (a.ids)", 399_999),
        ("SELECT count(*) FROM t a WHERE EXISTS (SELECT FROM t b WHERE b.id = a.next OR b.next = a.id + 5)", 199_999),
        ("SELECT count(*) FROM t WHERE (id, next) NOT IN (SELECT next, next + 1 FROM t)", 1),
        ("SELECT count(*) FROM t WHERE id NOT IN (SELECT next FROM t) OR id = 7", 2),
        ("WITH x AS (SELECT array_agg(next) AS ids FROM t) SELECT count(*) FROM t, x WHERE id = ANY (x.ids)", 199_999),
        ("SELECT count(*) FROM t WHERE id = ANY (ARRAY(SELECT next FROM t))", 199_999),
        ("SELECT sum((SELECT count(*) FROM t b WHERE b.id = a.next AND b.next > a.id))::bigint FROM t a WHERE id <= 60000", 60_000),
        ("SELECT sum((SELECT count(*) FROM t b WHERE b.id BETWEEN a.id AND a.next))::bigint FROM t a WHERE id <= 60000", 120_000),
    ] {
        let found: i64 = client.query_one(sql, &[]).await.context(sql)?.get(0);
        ensure!(found == expected, "{sql}: {found}");
    }
    client.batch_execute("DO $$ DECLARE a int[]; BEGIN FOR i IN 1..10000 LOOP a[i] := i; END LOOP; ASSERT a[9999] = 9999; END $$").await?;
    quire.stop().await
}
