//! Queries that want more memory than there is.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quire_tests::{ALLOCATOR_OPTIONS, Quire, lines, program};
use tokio_postgres::Client;

/// The statements that create the table `pairs`. Its keys are sparse, because a join over dense keys uses a small array.
const FILL: &str = "CREATE TABLE pairs (id bigint, n bigint, m bigint);
    INSERT INTO pairs SELECT i::bigint * 1000, i::bigint, i::bigint * 2 FROM generate_series(1, {rows}) AS s(i)";
/// A self-join whose sides read different columns, so that they share no memory.
const JOIN: &str = "SELECT count(*), sum(a.n + b.m)::bigint FROM pairs a JOIN pairs b ON a.id = b.id";

async fn start(memory_limit: &str) -> Result<Quire> {
    Quire::builder().flag("--memory-limit", memory_limit).start().await
}

async fn filled(quire: &Quire, rows: i64) -> Result<Client> {
    let client = quire.connect().await?;
    client.batch_execute(&FILL.replace("{rows}", &rows.to_string())).await?;
    // Each partition of a sort holds memory of its own, so their number must not depend on the machine.
    client.batch_execute("SET quire.target_partitions = 2").await?;
    Ok(client)
}

async fn spilled_joins(quire: &mut Quire) -> Result<u64> {
    Ok(program::metric(&quire.process().metrics().await?, "quire_sql_merged_joins_total", &[]))
}

/// The hash join's build side takes 40 MB, and its hash tables twice 36 MB.
#[tokio::test]
async fn a_hash_join_that_does_not_fit_spills() -> Result<()> {
    let mut quire = start("64MiB").await?;
    let rows = 2_500_000;
    let client = filled(&quire, rows).await?;
    ensure!(spilled_joins(&mut quire).await? == 0, "it has spilled before it ran");
    let row = client.query_one(JOIN, &[]).await?;
    let (count, sum): (i64, i64) = (row.get(0), row.get(1));
    ensure!((count, sum) == (rows, 3 * rows * (rows + 1) / 2), "{count} rows, sum {sum}");
    ensure!(spilled_joins(&mut quire).await? == 1, "the hash join fitted: this test shows nothing");
    // What the query held is there again: of a part the hash join fits.
    let small = format!("{JOIN} WHERE a.n <= 1000 AND b.n <= 1000");
    let row = client.query_one(small.as_str(), &[]).await?;
    let (count, sum): (i64, i64) = (row.get(0), row.get(1));
    ensure!((count, sum) == (1000, 3 * 1000 * 1001 / 2), "{count} rows, sum {sum}");
    ensure!(spilled_joins(&mut quire).await? == 1, "a small join spills");
    quire.stop().await
}

/// Each join's sides are several times the limit. The first branch of the union has sent its row before the join begins.
#[tokio::test]
async fn joins_of_all_kinds_and_keys_spill() -> Result<()> {
    let mut quire = start("32MiB").await?;
    let client = filled(&quire, 1).await?;
    let table = "CREATE TABLE t AS SELECT g AS id, md5(g::text) AS k, repeat(md5((-g)::text), 3) AS v FROM generate_series(1, 400000) g";
    client.batch_execute(table).await?;
    for (query, expected) in [
        ("SELECT 0 UNION ALL SELECT count(*) FROM t a JOIN t b ON a.k = b.k AND a.v || 'x' > b.v", &["0", "400000"][..]),
        ("SELECT count(concat(a.v, b.v)) FROM t a FULL JOIN t b ON a.id = b.id + 1000", &["401000"]),
        ("SELECT count(v) FROM t WHERE v NOT IN (SELECT nullif(v, '') FROM t WHERE id > 1000)", &["1000"]),
        ("SELECT count(*) FROM (SELECT k, v FROM t EXCEPT SELECT k, v FROM t WHERE id > 7) q", &["7"]),
        ("SELECT count(*) FROM (SELECT a.v FROM t a JOIN t b ON a.k = b.k AND a.v >= b.v GROUP BY 1) q", &["400000"]),
    ] {
        let before = spilled_joins(&mut quire).await?;
        assert_eq!(lines(&client, query).await.context(query)?, expected, "{query}");
        ensure!(spilled_joins(&mut quire).await? > before, "{query} has not spilled");
    }
    quire.stop().await
}

/// Starts a node whose table `t` is several times its memory. `n` has the numbers below a million in a mixed order.
async fn with_many_values() -> Result<(Quire, Client)> {
    let quire = start("32MiB").await?;
    let client = filled(&quire, 1).await?;
    let table =
        "CREATE TABLE t AS SELECT g AS id, (g::bigint * 7919 % 1000000)::int AS n, md5(g::text) AS k FROM generate_series(1, 1000000) g";
    client.batch_execute(table).await?;
    Ok((quire, client))
}

#[tokio::test]
async fn several_distinct_aggregates_spill() -> Result<()> {
    let (mut quire, client) = with_many_values().await?;
    for (query, expected) in [
        ("SELECT count(DISTINCT k), count(DISTINCT n), count(*) FROM t", &["1000000|1000000|1000000"][..]),
        (
            "SELECT id % 2, count(DISTINCT k) FILTER (WHERE id > 10), sum(DISTINCT n), max(id) FROM t GROUP BY 1 ORDER BY 1",
            &["0|499995|249999500000|1000000", "1|499995|250000000000|999999"],
        ),
    ] {
        assert_eq!(lines(&client, query).await.context(query)?, expected, "{query}");
    }
    quire.stop().await
}

#[tokio::test]
async fn percentiles_of_large_groups_spill() -> Result<()> {
    let (mut quire, client) = with_many_values().await?;
    for (query, expected) in [
        ("SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY n), median(n::float8), count(*) FROM t", &["499999.5|499999.5|1000000"][..]),
        ("SELECT percentile_disc(ARRAY[1, NULL, 0.25]) WITHIN GROUP (ORDER BY n DESC) FROM t", &["{0,NULL,750000}"]),
        ("SELECT mode() WITHIN GROUP (ORDER BY n / 3 DESC) FROM t", &["333332"]),
        ("SELECT percentile_disc(0.5) WITHIN GROUP (ORDER BY lpad(n::text, 20, '0')) FROM t", &["00000000000000499999"]),
        (
            "SELECT id % 2, percentile_cont(0.5) WITHIN GROUP (ORDER BY n) FILTER (WHERE n >= 2) FROM t GROUP BY 1 ORDER BY 1",
            &["0|500000", "1|500001"],
        ),
    ] {
        assert_eq!(lines(&client, query).await.context(query)?, expected, "{query}");
    }
    quire.stop().await
}

#[tokio::test]
async fn gathered_values_and_float_keys_spill() -> Result<()> {
    let (mut quire, client) = with_many_values().await?;
    for (group, key, expected) in [
        ("length(string_agg(k, ','))", "n % 100000", "100000|32900000"),
        ("cardinality(array_agg(k))", "n % 100000", "100000|1000000"),
        ("(array_agg(n ORDER BY n DESC))[1] / 100000", "n % 100000", "100000|900000"),
        ("json_array_length(json_agg(k ORDER BY id))", "n % 100000", "100000|1000000"),
        ("length(max(k))", "n::float8", "1000000|32000000"),
    ] {
        let query = format!("SELECT count(*), sum(x) FROM (SELECT {group} AS x FROM t GROUP BY {key}) q");
        assert_eq!(lines(&client, &query).await?, [expected], "{query}");
    }
    quire.stop().await
}

/// A nested loop join buffers one side. If that does not fit, the join would read the side again in parts, but scans would return only
/// their remaining rows. The query must fail instead.
#[tokio::test]
async fn a_nested_loop_that_does_not_fit_fails() -> Result<()> {
    let mut quire = start("16MiB").await?;
    let client = filled(&quire, 1_000_000).await?;
    let join = "SELECT count(*) FROM pairs a JOIN pairs b ON a.id + a.n + a.m < b.id - b.n * 1000000 - b.m";
    // What exchanges rows between partitions panics when it is asked again.
    let of_groups = "WITH g AS (SELECT n % 900000 AS k, max(n) AS n, min(m) AS m FROM pairs GROUP BY 1) \
        SELECT count(*) FROM (SELECT k + 1 AS k, n, m FROM g) a JOIN pairs b ON a.k + a.n + a.m < b.id - b.n * 1000000 - b.m";
    for join in [join, of_groups] {
        let error = client.query_one(join, &[]).await.err().context("16 MiB are enough")?;
        ensure!(error.code().is_some_and(|code| code.code() == "53200"), "{error}");
    }
    let count: i64 = client.query_one("SELECT count(*) FROM pairs", &[]).await?.get(0);
    ensure!(count == 1_000_000, "{count} rows");
    quire.stop().await
}

/// One side of the hash join exceeds the memory limit, and DataFusion's join cannot spill.
#[tokio::test]
async fn a_query_that_does_not_fit_at_all_fails_and_the_session_goes_on() -> Result<()> {
    let mut quire = start("16MiB").await?;
    let rows = 1_000_000;
    let client = filled(&quire, rows).await?;
    client.batch_execute("SET quire.direct_joins = off").await?;
    for _ in 0..2 {
        let error = client.query_one(JOIN, &[]).await.err().context("16 MiB are enough")?;
        ensure!(error.code().is_some_and(|code| code.code() == "53200"), "{error}");
    }
    client.batch_execute("RESET quire.direct_joins").await?;
    let count: i64 = client.query_one(JOIN, &[]).await?.get(0);
    ensure!(count == rows, "{count} rows");
    quire.stop().await
}

/// The rows up to the limit, with their keys, do not fit into memory.
#[tokio::test]
async fn a_sort_with_a_long_limit_spills() -> Result<()> {
    let mut quire = start("64MiB").await?;
    let client = filled(&quire, 2_500_000).await?;
    let row = client.query_one("SELECT id, n, m FROM pairs ORDER BY -m OFFSET 2400000 LIMIT 1", &[]).await?;
    let n: i64 = row.get(1);
    ensure!(n == 100_000, "{n}");
    quire.stop().await
}

/// The sort's partitions merge their spill files at the same time, and their outputs are merged too.
#[tokio::test]
async fn a_sort_of_wide_rows_leaves_room_for_its_last_merge() -> Result<()> {
    let mut quire = start("200MiB").await?;
    let client = filled(&quire, 1).await?;
    client
        .batch_execute("CREATE TABLE wide AS SELECT i AS id, repeat(md5(i::text), 12) AS filler FROM generate_series(1, 300000) AS i")
        .await?;
    for divisor in [1000, 777, 13] {
        let numbered = format!("SELECT filler, row_number() OVER (ORDER BY id % {divisor}, id) AS n FROM wide");
        let row = client.query_one(&format!("SELECT max(n), max(length(filler)) FROM ({numbered}) AS q"), &[]).await?;
        ensure!((row.get::<_, i64>(0), row.get::<_, i32>(1)) == (300_000, 384), "{row:?}");
    }
    quire.stop().await
}

/// The cross join emits the seven words as a batch 3,840 times, and they are in a page of 128 KiB. Each other table is smaller than the
/// cross join before it, so it is the buffered side.
#[tokio::test]
async fn a_page_is_not_counted_for_each_row_of_a_product() -> Result<()> {
    let mut quire = Quire::builder().flag("--memory-limit", "256MiB").seal_rows(1).start().await?;
    let client = filled(&quire, 160).await?;
    let tables = "CREATE TABLE words AS SELECT chr(96 + i) AS word FROM generate_series(1, 7) i;
        CREATE TABLE two AS SELECT i FROM generate_series(1, 2) i;
        CREATE TABLE dozen AS SELECT i FROM generate_series(1, 12) i";
    client.batch_execute(tables).await?;
    client.batch_execute("SET quire.explain_operators = on").await?;
    let sealed = async {
        while !lines(&client, "EXPLAIN SELECT * FROM words").await?.concat().contains("segments=1") {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(Duration::from_secs(60), sealed).await.context("the words are not sealed")??;
    let count = client.query("SELECT word FROM pairs, dozen, two, words ORDER BY 1 LIMIT 100000", &[]).await?.len();
    ensure!(count == 160 * 12 * 2 * 7, "{count} rows");
    quire.stop().await
}

/// Memory that one kind of statement frees does not fit the allocations of the next. When it was retained, it came to more than five times
/// the limit.
#[tokio::test]
async fn freed_memory_does_not_pile_up_above_the_limit() -> Result<()> {
    const LIMIT_MIB: u64 = 256;
    let mut quire = start(&format!("{LIMIT_MIB}MiB")).await?;
    let client = quire.connect().await?;
    client
        .batch_execute(
            "SET quire.target_partitions = 2;
            CREATE TABLE texts AS SELECT md5(i::text) AS t, md5(i::text) || md5((-i)::text) AS u FROM generate_series(1, 1500000) AS i",
        )
        .await?;
    let queries = [
        ("SELECT count(*) FROM (SELECT DISTINCT t FROM texts) AS q", 1_500_000),
        ("SELECT max(n) FROM (SELECT row_number() OVER (ORDER BY t) AS n FROM texts) AS q", 1_500_000),
        ("SELECT count(*) FROM (SELECT u FROM texts UNION SELECT t FROM texts) AS q", 3_000_000),
    ];
    for (query, expected) in queries {
        let count: i64 = client.query_one(query, &[]).await?.get(0);
        ensure!(count == expected, "{query}: {count}");
    }
    // Far less than the time after which the allocator gives back by itself. The storage node is in the same process.
    let patience = Instant::now() + Duration::from_secs(15);
    loop {
        let mib = quire.process().resident_bytes()? >> 20;
        if mib < 2 * LIMIT_MIB + 64 {
            return quire.stop().await;
        }
        ensure!(Instant::now() < patience, "the process has {mib} MiB");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// All other tests give their nodes [`ALLOCATOR_OPTIONS`], which must be the options that a node sets by itself.
#[tokio::test]
async fn a_node_sets_the_options_of_its_allocator() -> Result<()> {
    let silent_storage = std::net::TcpListener::bind("127.0.0.1:0")?;
    let storage = silent_storage.local_addr()?.to_string();
    let any_port = "127.0.0.1:0";
    let mut command =
        program::command(&["compute", "--storage", &storage, "--listen", any_port, "--http", any_port, "--touch-memory", "0"])?;
    let node = command.env_clear().spawn()?;
    let environment = format!("/proc/{}/environ", node.id().context("the node has ended")?);
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let variables = std::fs::read_to_string(&environment)?;
        let mut options: Vec<_> = variables.split('\0').filter_map(|variable| variable.split_once('=')).collect();
        options.sort_unstable();
        if options == ALLOCATOR_OPTIONS {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "the node has set {options:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// The join and the aggregation leave no memory for the batches that partitions exchange. Which batches spill is random, so the query runs
/// three times, or `QUIRE_SPILLS` times.
#[tokio::test]
async fn rows_that_spill_between_partitions_arrive() -> Result<()> {
    let times: usize = std::env::var("QUIRE_SPILLS").map_or(Ok(3), |times| times.parse())?;
    let mut quire = start("128MiB").await?;
    let client = quire.connect().await?;
    let fill = "CREATE TABLE texts AS SELECT md5(i::text) AS t, i::bigint AS n FROM generate_series(1, 1200000) AS i";
    client.batch_execute(&format!("{fill}; SET quire.target_partitions = 2; SET statement_timeout = '60s'")).await?;
    for _ in 0..times {
        let query = "SELECT count(*) FROM (SELECT t, n FROM texts EXCEPT SELECT t, n FROM texts WHERE n % 7 > 3) AS q";
        assert_eq!(lines(&client, query).await?, ["685715"]);
    }
    quire.stop().await
}

/// Rows of about 1,000 bytes, as a query: 1,000 of them are a megabyte.
fn wide_rows(rows: u32) -> String {
    format!("SELECT g AS a, repeat('x', 1000) || g AS b FROM generate_series(1, {rows}) g")
}

async fn runs_out_of_memory(client: &Client, statement: &str) -> Result<()> {
    let error = client.batch_execute(statement).await.err().with_context(|| format!("{statement}: it fits"))?;
    ensure!(error.code().is_some_and(|code| code.code() == "53200"), "{statement}: {error:?}");
    Ok(())
}

/// Each statement would hold several times the limit. With a tenth or less of the rows it succeeds, so the failed one has left nothing behind.
#[tokio::test]
async fn rows_that_a_statement_holds_count_against_the_limit() -> Result<()> {
    let mut quire = start("64MiB").await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE t (a int PRIMARY KEY, b text); CREATE TABLE narrow (a int PRIMARY KEY, b text)").await?;
    client.batch_execute("INSERT INTO narrow SELECT g, 'x' FROM generate_series(1, 100000) g").await?;
    let with_trigger = "CREATE TABLE audited AS SELECT * FROM narrow;
        CREATE FUNCTION noop() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
        CREATE TRIGGER audit AFTER UPDATE ON audited REFERENCING NEW TABLE AS changed FOR EACH STATEMENT EXECUTE FUNCTION noop()";
    client.batch_execute(with_trigger).await?;
    let statements: [fn(u32) -> String; 10] = [
        |rows| format!("UPDATE audited SET b = repeat('x', 1000) || a WHERE a <= {rows}"),
        |rows| format!("CREATE TEMP TABLE scratch AS {}", wide_rows(rows)),
        |rows| format!("INSERT INTO t {} RETURNING a", wide_rows(rows)),
        |rows| format!("INSERT INTO t {} ON CONFLICT DO NOTHING", wide_rows(rows)),
        |rows| format!("INSERT INTO t (a) SELECT generate_series(1, {rows} * 5) ON CONFLICT DO NOTHING"),
        |rows| {
            format!("INSERT INTO narrow SELECT generate_series(1, {rows}) ON CONFLICT (a) DO UPDATE SET b = repeat('x', 1000) || narrow.a")
        },
        |rows| format!("UPDATE narrow SET b = repeat('x', 1000) || a WHERE a <= {rows} RETURNING a"),
        |rows| format!("WITH i AS (INSERT INTO t {} RETURNING *) SELECT count(*), max(length(b)) FROM i", wide_rows(rows)),
        |rows| format!("WITH d AS (DELETE FROM narrow WHERE a <= {rows} RETURNING repeat('x', 1000) || a AS b) SELECT max(b) FROM d"),
        |rows| {
            let varying = format!("SELECT *, random() FROM ({}) q", wide_rows(rows));
            format!("WITH r AS ({varying}), i AS (INSERT INTO t (a) SELECT max(a) FROM r) SELECT count(*) FROM r")
        },
    ];
    for statement in statements {
        runs_out_of_memory(&client, &statement(200_000)).await?;
        let smaller = format!("BEGIN; {}; ROLLBACK", statement(10_000));
        client.batch_execute(&smaller).await.context(smaller)?;
    }
    let left = lines(&client, "SELECT (SELECT count(*) FROM t) || ' ' || count(*) || ' ' || max(b) FROM narrow").await?;
    ensure!(left == ["0 100000 x"], "{left:?}");
    quire.stop().await
}

/// With a twentieth of the rows the same statement succeeds, so the failed one has left neither its table nor its memory behind.
#[tokio::test]
async fn an_event_trigger_that_does_not_fit_fails_its_statement_and_the_session_goes_on() -> Result<()> {
    let mut quire = start("64MiB").await?;
    let client = quire.connect().await?;
    let function = |rows: u32| {
        let insert = format!("INSERT INTO t {} ON CONFLICT DO NOTHING", wide_rows(rows));
        format!("CREATE OR REPLACE FUNCTION fill() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN {insert}; END $$")
    };
    client.batch_execute("CREATE TABLE t (a int PRIMARY KEY, b text)").await?;
    client.batch_execute(&function(200_000)).await?;
    client.batch_execute("CREATE EVENT TRIGGER fill ON ddl_command_end WHEN TAG IN ('CREATE TABLE') EXECUTE FUNCTION fill()").await?;
    let create = "CREATE TABLE made (a int)";
    let left = "SELECT count(*), to_regclass('made') IS NOT NULL FROM t";
    runs_out_of_memory(&client, create).await?;
    assert_eq!(lines(&client, left).await?, ["0|f"]);

    client.batch_execute(&function(10_000)).await?;
    client.batch_execute(create).await?;
    assert_eq!(lines(&quire.connect().await?, left).await?, ["10000|t"]);
    quire.stop().await
}

/// Temporary tables may take 30 MiB here: one table of 20 MB fits, and a second one only when the memory of the first is free.
#[tokio::test]
async fn temporary_tables_give_their_memory_back() -> Result<()> {
    let mut quire = start("64MiB").await?;
    let other = quire.connect().await?;
    let count_rows = "CREATE FUNCTION count_rows() RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT count(b) FROM scratch); END'";
    other.batch_execute(count_rows).await?;
    let create = format!("CREATE TEMP TABLE scratch AS {}", wide_rows(20_000));
    let in_block = format!("BEGIN; {create}");
    let after_savepoint = format!("BEGIN; SAVEPOINT s; {create}");
    let until_commit = format!("BEGIN; CREATE TEMP TABLE scratch ON COMMIT DROP AS {}", wide_rows(20_000));
    let ways = [
        (&create, "DROP TABLE scratch"),
        (&create, "SELECT count_rows(); DROP TABLE scratch"),
        (&create, "TRUNCATE scratch"),
        (&create, "DELETE FROM scratch"),
        (&create, "DELETE FROM scratch WHERE a % 100 > 0"),
        (&create, "UPDATE scratch SET b = 'short'"),
        (&create, "DISCARD TEMP"),
        (&in_block, "ROLLBACK"),
        (&after_savepoint, "ROLLBACK TO s; SELECT 1"),
        (&until_commit, "COMMIT"),
    ];
    for (fill, free) in ways {
        let client = quire.connect().await?;
        client.batch_execute(fill).await.with_context(|| format!("before {free}"))?;
        runs_out_of_memory(&other, &create).await?;
        client.batch_execute(free).await.context(free)?;
        other.batch_execute(&create).await.context(free)?;
        other.batch_execute("DROP TABLE scratch").await?;
    }
    let client = quire.connect().await?;
    client.batch_execute(&create).await?;
    drop(client);
    let patience = Instant::now() + Duration::from_secs(60);
    while let Err(error) = other.batch_execute(&create).await {
        ensure!(Instant::now() < patience, "a session that has ended keeps its memory: {error:?}");
    }
    quire.stop().await
}

#[tokio::test]
async fn full_temporary_tables_leave_room_for_small_statements() -> Result<()> {
    let mut quire = start("64MiB").await?;
    let (client, other) = (quire.connect().await?, quire.connect().await?);
    client.batch_execute("CREATE TEMP TABLE scratch (a int, b text)").await?;
    let fill = format!("INSERT INTO scratch {}", wide_rows(500));
    let mut rows = 0;
    while client.batch_execute(&fill).await.is_ok() {
        rows += 500;
        ensure!(rows < 64_000, "the table is larger than the limit");
    }
    runs_out_of_memory(&client, &fill).await?;
    ensure!(rows > 15_000, "only {rows} rows fit");
    runs_out_of_memory(&client, "ALTER TABLE scratch ADD COLUMN c text DEFAULT 'c', ADD COLUMN d text DEFAULT 'd', ADD COLUMN e text")
        .await?;
    let small = "CREATE TABLE t (a int PRIMARY KEY, b text); CREATE TEMP TABLE own (a int, b text)";
    other.batch_execute(&format!("{small}; INSERT INTO own {}", wide_rows(100))).await?;
    let upsert = "WITH i AS (INSERT INTO t SELECT * FROM own ON CONFLICT DO NOTHING RETURNING a) SELECT count(*) FROM i JOIN own USING (a)";
    ensure!(lines(&other, upsert).await? == ["100"]);
    ensure!(client.execute("DELETE FROM scratch WHERE a % 10 = 0", &[]).await? == rows / 10);
    client.batch_execute("DROP TABLE scratch").await?;
    quire.stop().await
}

/// The value fits into the memory limit, but not together with the copies that a plan makes of a constant.
#[tokio::test]
async fn the_copies_of_a_long_constant_count() -> Result<()> {
    let mut quire = start("64MiB").await?;
    let client = quire.connect().await?;
    runs_out_of_memory(&client, "SELECT length(repeat('x', 40000000))").await?;
    ensure!(lines(&client, "SELECT length(repeat('x', 10000000))").await? == ["10000000"]);
    quire.stop().await
}

/// Each statement makes more than the limit of a few kilobytes. A cast reserves its result, so a whole batch would fail with 53200.
#[tokio::test]
async fn casts_that_enlarge_their_values_run_in_small_batches() -> Result<()> {
    let mut quire = start("64MiB").await?;
    let client = quire.connect().await?;
    let tables = "SET quire.target_partitions = 2; CREATE EXTENSION vector; CREATE TABLE dense (v vector);
        CREATE TABLE sparse AS SELECT g, format('{%s:1}/16000', g)::sparsevec AS s FROM generate_series(1, 2200) g";
    client.batch_execute(tables).await?;
    for (statement, answer) in [
        ("SELECT sum(vector_dims(s::vector)) FROM sparse", "35200000"),
        ("SELECT sum(vector_dims(s::halfvec(16000))) FROM sparse", "35200000"),
        ("SELECT sum(vector_dims(sparsevec_to_vector(s, -1, true))) FROM sparse", "35200000"),
        ("SELECT count(*) FROM sparse WHERE vector_dims(s::vector) > g AND random() < 2", "2200"),
        ("SELECT g FROM sparse ORDER BY vector_dims(s::vector) - g LIMIT 1", "2200"),
        ("SELECT count(*) FROM sparse a JOIN sparse b ON a.g = b.g AND vector_dims(a.s::vector) > b.g", "2200"),
        ("SELECT sum(length(g::bit(50000))) FROM generate_series(1, 2200) g", "110000000"),
    ] {
        assert_eq!(lines(&client, statement).await.context(statement)?, [answer], "{statement}");
    }
    assert_eq!(client.execute("INSERT INTO dense SELECT s FROM sparse WHERE g <= 1100", &[]).await?, 1100);
    // One value cannot be made in parts.
    runs_out_of_memory(&client, "SELECT cardinality(array_agg(s)::vector[]) FROM sparse").await?;
    quire.stop().await
}

/// An exchange gives each small batch a large string buffer, which the build side must not keep.
#[tokio::test]
async fn a_hash_join_fits_in_small_batches_too() -> Result<()> {
    let mut quire = start("256MiB").await?;
    let client = quire.connect().await?;
    let table = "CREATE TABLE texts AS SELECT g::bigint * 1000 AS g, 'a text of some length ' || g AS t FROM generate_series(1, 200000) g";
    client.batch_execute(table).await?;
    client.batch_execute("SET quire.target_partitions = 2; SET quire.batch_rows = 128").await?;
    assert_eq!(lines(&client, "SELECT count(*) FROM texts a JOIN texts b ON a.g = b.g AND a.t >= b.t").await?, ["200000"]);
    ensure!(spilled_joins(&mut quire).await? == 0, "the hash join did not fit");
    quire.stop().await
}

/// Two calls with DISTINCT over different arguments need a set of values for each group.
#[tokio::test]
async fn distinct_arrays_of_a_group_count_only_their_own_bytes() -> Result<()> {
    let mut quire = start("1GiB").await?;
    let client = quire.connect().await?;
    let fill = "CREATE TABLE m AS SELECT g % 30000 AS k, ARRAY[g % 400, g] AS r, g % 7 AS a FROM generate_series(1, 34000) g";
    client.batch_execute(fill).await?;
    for (other, total) in [("sum(a)", 101_998), ("count(DISTINCT a)", 34_000), ("count(DISTINCT ARRAY[a::text])", 34_000)] {
        let groups = format!("SELECT k, count(DISTINCT r) AS c, {other} AS b FROM m GROUP BY k");
        let answer = lines(&client, &format!("SELECT concat_ws(' ', count(*), sum(c), sum(b)) FROM ({groups}) x")).await?;
        ensure!(answer == [format!("30000 34000 {total}")], "{other}: {answer:?}");
    }
    quire.stop().await
}
