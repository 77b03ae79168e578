//! Short statements that rewrites could multiply, and functions over one large value. Each ends soon, and no work outlasts a cancel.
//!
//! With `--nocapture` the tests print each statement's processor time and the node's peak memory.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quire_tests::{Quire, lines, sqlstate};
use tokio_postgres::{Client, NoTls};

/// The most CPU time that one statement may use, with room for a slow machine. A statement whose work doubles at each nesting level takes
/// hours.
const PROCESSOR_TIME_MAX: Duration = Duration::from_secs(20);
/// How long a node may go on working after a cancel, with room for a slow machine.
const BUSY_MAX: Duration = Duration::from_secs(3);
const RESIDENT_BYTES_MAX: u64 = 1 << 30;

/// Expression templates to nest 25 times, each with PostgreSQL's sum. `{x}` is the inner expression and `{n}` the nesting depth.
const NESTED: &[(&str, &str)] = &[
    ("coalesce({x}, b + {n})", "4948610"),
    ("CASE WHEN {x} > 1 THEN a ELSE b END", "4958852"),
    ("coalesce({x} + 1, b / ({n} + 1))", "7445762"),
    ("coalesce(nullif(a % 7, {n} % 7), {x} + 1)", "309000"),
    ("CASE WHEN b > {n} - 20 THEN {x} + 1 ELSE b END", "4071036"),
    ("CASE WHEN c{n} % 17 = 0 THEN c{n} ELSE {x} END", "5001649985"),
    ("CASE {x} WHEN 1 THEN b WHEN 2.5 THEN 2 ELSE a + {n} END", "7315381"),
    ("(CASE WHEN {x} > 0 THEN a > {n} WHEN b > 3 THEN b < 9 ELSE a < 2 END)::int", "79768"),
    ("length((CASE WHEN {x} > 3 THEN 1.5 ELSE 2.25 END)::text)", "305000"),
    ("({x} = ANY (ARRAY[1, b, a]))::int", "99000"),
    ("(({x}, b) < (a, {n}))::int", "90847"),
];

/// Expressions that each of 20 chained WITH queries applies to the previous query's column `a`, with PostgreSQL's count and sum of the
/// positive results.
const CHAINED: &[(&str, &str)] = &[
    ("coalesce(a, b + {n})", "98846|4948610"),
    ("CASE WHEN a > {n} THEN a ELSE b END", "96924|4872307"),
    ("(a + a) % 1000", "98000|49168000"),
    ("CASE WHEN b > {n} - 15 THEN a + 1 END", "53306|3727576"),
    ("(a IN (0, 2, 3) OR b = {n})::int", "38462|38462"),
];

/// Queries that each spend at least several seconds in a single function call.
const LONG_CALLS: &[&str] = &[
    "SELECT length(to_tsvector('english', repeat('1.5 (a/b) ', 2400000)))",
    "SELECT length(ts_headline('english', repeat('cat cat dog ', 200000), 'cat & mouse', 'MaxWords=5000'))",
    "SELECT word_similarity('cats', repeat('cats ', 2000000))",
    "SELECT array_agg(n) @> array_agg(n) FROM generate_series(1, 500000) AS s(n)",
    "SELECT jsonb_agg(n) @> jsonb_agg(n) FROM generate_series(1, 200000) AS s(n)",
    "SELECT repeat(string_agg(md5(n::text), ''), 50) ~ '[a-f].{200}x' FROM generate_series(1, 20000) AS s(n)",
    "SELECT repeat(string_agg('a', ''), 1000) LIKE '%a' || repeat('_', 5000) || 'x%' FROM generate_series(1, 20000)",
    "SELECT repeat('a', 2000000) || n LIKE '%a' || repeat('_', 3000 + n) || 'x%' FROM generate_series(1, 2) AS s(n)",
    "SELECT to_jsonb(repeat(string_agg(md5(n::text), ''), 50)) @@ '$ like_regex \"[a-f].{200}x\"' FROM generate_series(1, 20000) AS s(n)",
    "SELECT length(unaccent(repeat('ỳ', 20000000)))",
];

/// Starts a server with a table that is too large for the row-at-a-time executor. Its columns are ordered from `c24` to `c0`.
async fn start() -> Result<(Quire, Client)> {
    let quire = Quire::builder().flag("--memory-limit", "512MiB").start().await?;
    let client = quire.connect().await?;
    let columns: Vec<String> = (0..25).rev().map(|n| format!("i + {n} AS c{n}")).collect();
    let rows =
        format!("SELECT nullif(i % 100, 7) AS a, nullif(i % 13, 5) AS b, {} FROM generate_series(1, 100000) AS s(i)", columns.join(", "));
    client.batch_execute(&format!("CREATE TABLE t AS {rows}; CREATE TABLE few AS SELECT a, b FROM t WHERE c0 <= 3")).await?;
    client.batch_execute("SET statement_timeout = '120s'").await?;
    Ok((quire, client))
}

fn nested(form: &str, levels: usize) -> String {
    (0..levels).fold("a".to_string(), |below, n| form.replace("{n}", &n.to_string()).replace("{x}", &below))
}

/// Builds a chain of WITH queries up to `w20`, each of which applies the expression template `form` to the previous one.
fn chained(form: &str, table: &str) -> String {
    let link = |n: usize| format!("w{} AS (SELECT {} AS a, b FROM w{n})", n + 1, form.replace("{n}", &n.to_string()));
    format!("WITH w0 AS (SELECT a, b FROM {table}), {}", (0..20).map(link).collect::<Vec<_>>().join(", "))
}

/// Runs a statement, and checks the server's CPU time and peak memory against their limits.
async fn bounded<T>(quire: &mut Quire, what: &str, statement: impl Future<Output = Result<T>>) -> Result<T> {
    let before = quire.process().processor_time()?;
    let outcome = statement.await.with_context(|| what.to_string())?;
    let (used, peak) = (quire.process().processor_time()? - before, quire.process().most_resident_bytes()?);
    println!("{:5.2} s {:4} MiB  {what}", used.as_secs_f64(), peak >> 20);
    ensure!(used < PROCESSOR_TIME_MAX && peak < RESIDENT_BYTES_MAX, "{what}: {used:?}, {peak} bytes");
    Ok(outcome)
}

#[tokio::test]
async fn nested_expressions_are_answered() -> Result<()> {
    let (mut quire, client) = start().await?;
    for (form, sum) in NESTED {
        let found = bounded(&mut quire, form, lines(&client, &format!("SELECT sum({}) FROM t", nested(form, 25)))).await?;
        ensure!(found == [*sum], "{form}: {found:?}");
    }
    quire.stop().await
}

#[tokio::test]
async fn chains_of_with_queries_are_answered() -> Result<()> {
    let (mut quire, client) = start().await?;
    for (form, totals) in CHAINED {
        let sql = format!("{} SELECT count(*), sum(a) FROM w20 WHERE a > 0", chained(form, "t"));
        let found = bounded(&mut quire, &format!("WITH {form}"), lines(&client, &sql)).await?;
        ensure!(found == [*totals], "{form}: {found:?}");
        // A sort with a limit makes a filter while it runs.
        let sql = format!("{} SELECT a FROM w20 ORDER BY a LIMIT 3", chained(form, "t"));
        ensure!(bounded(&mut quire, "  with a limit", lines(&client, &sql)).await?.len() == 3, "{form}");
        let sql = format!("EXPLAIN ANALYZE {} SELECT a FROM w20 WHERE a > 0", chained(form, "few"));
        let plan = bounded(&mut quire, "  explained, over three rows", lines(&client, &sql)).await?;
        ensure!(plan.concat().len() < 1 << 20, "{form}");
    }
    quire.stop().await
}

#[tokio::test]
async fn copies_that_cannot_be_avoided_are_refused() -> Result<()> {
    let (mut quire, client) = start().await?;
    client.batch_execute("CREATE VIEW twice0 AS SELECT a FROM t; CREATE VIEW doubled0 AS SELECT a, b FROM t").await?;
    let mut with = "WITH w0 AS (SELECT a FROM t)".to_string();
    for n in 0..25 {
        let next = n + 1;
        with += &format!(", w{next} AS (SELECT a FROM w{n} UNION ALL SELECT a FROM w{n})");
        client.batch_execute(&format!("CREATE VIEW twice{next} AS SELECT a FROM twice{n} UNION ALL SELECT a FROM twice{n}")).await?;
        client.batch_execute(&format!("CREATE VIEW doubled{next} AS SELECT a + a AS a, b FROM doubled{n}")).await?;
    }
    for (what, sql) in [
        ("WITH queries that are read twice", format!("{with} SELECT count(*) FROM w25")),
        ("views that are read twice", "SELECT count(*) FROM twice25".to_string()),
        ("a change through views", "UPDATE doubled25 SET b = 0 WHERE a = 1".to_string()),
        ("a join's condition", format!("SELECT count(*) FROM t JOIN (SELECT 1) AS o ON {} = 1", nested("(({x}, b) < (a, {n}))::int", 25))),
    ] {
        let code = bounded(&mut quire, what, sqlstate(&client, &sql)).await?;
        ensure!(code == "54001", "{what}: {code}");
    }
    quire.stop().await
}

#[tokio::test]
async fn a_text_of_24_megabytes_becomes_a_vector_or_is_refused() -> Result<()> {
    let (mut quire, client) = start().await?;
    let sql = "SELECT length(to_tsvector('english', repeat('quick brown foxes jumps ', 1000000)))";
    ensure!(bounded(&mut quire, "to_tsvector of few words", lines(&client, sql)).await? == ["4"]);
    let sql = "SELECT to_tsvector('english', string_agg(md5(n::text), ' ')) FROM generate_series(1, 730000) AS s(n)";
    ensure!(bounded(&mut quire, "to_tsvector of many words", sqlstate(&client, sql)).await? == "54000");
    quire.stop().await
}

#[tokio::test]
async fn a_cancel_ends_the_work_of_one_long_call() -> Result<()> {
    let (mut quire, client) = start().await?;
    client.batch_execute("CREATE EXTENSION pg_trgm; CREATE EXTENSION unaccent").await?;
    for sql in LONG_CALLS {
        let client = quire.connect().await?;
        let (token, before) = (client.cancel_token(), quire.process().processor_time()?);
        let running = tokio::spawn(async move { sqlstate(&client, sql).await });
        while !running.is_finished() && quire.process().processor_time()? - before < Duration::from_secs(1) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        token.cancel_query(NoTls).await?;
        let busy = busy_time(&mut quire).await.context(*sql)?;
        let code = running.await??;
        println!("idle after {:4.2} s  {sql}", busy.as_secs_f64());
        ensure!(code == "57014", "{sql}: {code}");
    }
    quire.stop().await
}

/// Trying all pairs of these elements would take many minutes.
#[tokio::test]
async fn xpath_tests_and_compares_node_sets_in_one_pass() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let document = "CREATE TABLE doc AS SELECT ('<r>' || string_agg(format('<i a=\"1\">%s</i><j>-%1$s</j>', g), '') || '</r>')::xml AS body
        FROM generate_series(1, 30000) g; SET statement_timeout = '60s'";
    client.batch_execute(document).await?;
    for (path, expected) in [
        ("count(/r/i[following-sibling::i])", "29999"),
        ("count(/r/i[not(preceding::j[. < 0]/text())])", "1"),
        ("count(/r/i[following::i/@a and (following::j | preceding-sibling::j)])", "29999"),
        ("count(/r/i/following-sibling::i[@a = 1][1])", "29999"),
        ("//i = //j or //i <= //j or //j > //i or //@a != //@a", "false"),
    ] {
        let found = bounded(&mut quire, path, lines(&client, &format!("SELECT (xpath('{path}', body))[1] FROM doc"))).await?;
        ensure!(found == [expected], "{path}: {found:?}");
    }
    let exists = "SELECT xpath_exists('//i/following::j', body) FROM doc";
    ensure!(bounded(&mut quire, exists, lines(&client, exists)).await? == ["t"]);
    quire.stop().await
}

/// A table is described by two lookups. An object for which DataFusion starts, or a function is compiled, costs ten times as much or more.
#[tokio::test]
async fn any_object_is_described_about_as_fast_as_a_table() -> Result<()> {
    const TIMES_MAX: u32 = 4;
    // The processor time is counted in ticks of 10 ms.
    const SLACK: Duration = Duration::from_millis(30);
    let mut quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let objects = "CREATE TABLE t (id int DEFAULT 1); CREATE POLICY p ON t USING (true);
        CREATE FUNCTION described(class regclass, id oid, calls int) RETURNS void LANGUAGE plpgsql AS $$ DECLARE a record; BEGIN
            FOR n IN 1..calls LOOP
                ASSERT pg_describe_object(class, id, 0) IS NOT NULL AND (pg_identify_object(class, id, 0)).identity IS NOT NULL;
                a := pg_identify_object_as_address(class, id, 0);
                ASSERT (pg_get_object_address(a.type, a.object_names, a.object_args)).objid = id;
            END LOOP;
        END $$";
    client.batch_execute(objects).await?;
    let mut cost = async |catalog: &str, condition: &str| {
        let oid = lines(&client, &format!("SELECT oid FROM {catalog} WHERE {condition} ORDER BY oid LIMIT 1")).await?.concat();
        // The first call builds the catalog's rows.
        lines(&client, &format!("SELECT described('{catalog}', {oid}, 1)")).await?;
        let before = quire.process().processor_time()?;
        lines(&client, &format!("SELECT described('{catalog}', {oid}, 200)")).await?;
        anyhow::Ok(quire.process().processor_time()? - before)
    };
    let of_table = cost("pg_class", "relname = 't'").await?;
    for catalog in ["pg_proc", "pg_operator", "pg_cast", "pg_attrdef", "pg_policy", "pg_opfamily", "pg_authid", "pg_ts_config"] {
        let used = cost(catalog, "true").await?;
        println!("{catalog}: {used:?}, a table: {of_table:?}");
        ensure!(used < (of_table + SLACK) * TIMES_MAX, "{catalog}: {used:?}, but {of_table:?} for a table");
    }
    quire.stop().await
}

/// The time until the node uses less than a tenth of a processor.
async fn busy_time(quire: &mut Quire) -> Result<Duration> {
    let began = Instant::now();
    loop {
        let (busy, before) = (began.elapsed(), quire.process().processor_time()?);
        tokio::time::sleep(Duration::from_millis(300)).await;
        if quire.process().processor_time()? - before < Duration::from_millis(30) {
            return Ok(busy);
        }
        ensure!(busy < BUSY_MAX, "the node still works {busy:?} after the cancel");
    }
}

/// The plan of a query of the catalogs shows how many rows were built for it.
#[tokio::test]
async fn a_catalog_lookup_builds_no_rows_for_other_tables() -> Result<()> {
    let mut quire = Quire::builder().start().await?;
    let client = quire.connect().await?;
    let table = |name: &str| format!("CREATE TABLE {name} (id serial PRIMARY KEY, note text)");
    client.batch_execute(&table("sought")).await?;
    let queries = [
        ("SELECT attname FROM pg_attribute", true),
        ("SELECT attname FROM pg_attribute WHERE attrelid = 'sought'::regclass", false),
        ("SELECT attname FROM pg_attribute LEFT JOIN pg_attrdef ON adrelid = attrelid WHERE attrelid = to_regclass('sought')", false),
        ("SELECT attname FROM pg_class c JOIN pg_attribute ON attrelid = c.oid WHERE relname = 'sought'", false),
        ("SELECT conname FROM pg_index, pg_constraint WHERE conrelid = indrelid AND indrelid = 'sought'::regclass", false),
    ];
    for (number, (query, grows)) in queries.into_iter().enumerate() {
        let before = lines(&client, &format!("EXPLAIN {query}")).await?;
        client.batch_execute(&table(&format!("other_{number}"))).await?;
        let after = lines(&client, &format!("EXPLAIN {query}")).await?;
        ensure!((before != after) == grows, "{query}: {before:?}, then {after:?}");
    }
    quire.stop().await
}
