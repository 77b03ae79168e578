//! What EXPLAIN tells of a plan, and EXPLAIN ANALYZE of a scan.

use anyhow::{Context, Result, ensure};
use quire_tests::{Cluster, until_lines};
use tokio_postgres::{Client, SimpleQueryMessage};

const FILL: &str = "CREATE TABLE numbers (n bigint, name text);
    INSERT INTO numbers SELECT i::bigint * 7919 % 300007, 'name of ' || i FROM generate_series(1, 300000) AS s(i)";

const BYTES: [&str; 4] = ["bytes_memory", "bytes_disk", "bytes_remote", "bytes_touched"];

async fn lines(client: &Client, sql: &str) -> Result<Vec<String>> {
    let messages = client.simple_query(sql).await?;
    Ok(messages.iter().filter_map(|m| if let SimpleQueryMessage::Row(row) = m { row.get(0).map(str::to_string) } else { None }).collect())
}

/// Returns the value of a named counter of the first scan in the output of EXPLAIN ANALYZE.
fn figure(shown: &str, name: &str) -> Result<u64> {
    let figure = shown.split(&format!(" {name}=")).nth(1).and_then(|rest| rest.split(',').next());
    Ok(figure.with_context(|| format!("no {name}: {shown}"))?.parse()?)
}

#[tokio::test]
async fn a_summary_is_shown_with_a_run_or_when_it_is_asked_for() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).compute_nodes(1).start().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute("CREATE TABLE t (a int)").await?;
    for (options, times) in [
        ("", &[][..]),
        ("(SUMMARY)", &["Planning Time: "]),
        ("(SUMMARY off)", &[]),
        ("ANALYZE", &["Planning Time: ", "Execution Time: "]),
        ("(ANALYZE, SUMMARY false)", &[]),
    ] {
        let shown = lines(&client, &format!("EXPLAIN {options} SELECT * FROM t")).await?;
        let timed: Vec<&String> = shown.iter().filter(|line| line.contains(" Time: ")).collect();
        ensure!(timed.len() == times.len() && timed.iter().zip(times).all(|(line, time)| line.starts_with(time)), "{options}: {shown:?}");
        let written = lines(&client, &format!("EXPLAIN {options} UPDATE t SET a = a + 1")).await?;
        let is_timed = written.iter().any(|line| line.contains("Execution Time: "));
        ensure!(is_timed == (times.len() == 2), "{options}: {written:?}");
    }
    cluster.stop().await
}

#[tokio::test]
async fn a_plan_reads_as_one_of_postgresql() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).compute_nodes(1).start().await?;
    let client = cluster.connect(0).await?;
    let fill = "CREATE TABLE shop (id int PRIMARY KEY, city text); CREATE TABLE sale (shop int, day date, amount int);
        INSERT INTO shop VALUES (1, 'a'), (2, 'b'); INSERT INTO sale SELECT i % 3, '2026-01-02', i FROM generate_series(1, 20000) AS s(i)";
    client.batch_execute(fill).await?;
    let query =
        "SELECT city, sum(amount) AS sold FROM sale JOIN shop ON id = shop WHERE day > '2026-01-01' GROUP BY 1 ORDER BY city DESC LIMIT 1";
    let shown = lines(&client, &format!("EXPLAIN (COSTS off) {query}")).await?.join("\n");
    let expected = "\
Limit
  ->  Sort
        Sort Key: city DESC
        ->  HashAggregate
              Group Key: city
              ->  Hash Join
                    Hash Cond: (shop = id)
                    ->  Seq Scan on sale
                          Filter: (day > '2026-01-01'::date)
                    ->  Hash
                          ->  Seq Scan on shop";
    ensure!(shown == expected, "{shown}");

    let json = lines(&client, &format!("EXPLAIN (ANALYZE, BUFFERS, VERBOSE, FORMAT json) {query}")).await?.join("");
    let json: serde_json::Value = serde_json::from_str(&json)?;
    let (limit, join) = (&json[0]["Plan"], &json[0]["Plan"]["Plans"][0]["Plans"][0]["Plans"][0]);
    ensure!(limit["Actual Rows"] == 1 && limit["Output"] == serde_json::json!(["city", "sum"]), "{json}");
    ensure!(join["Node Type"] == "Hash Join" && join["Join Type"] == "Inner" && join["Actual Rows"] == 13334, "{json}");
    ensure!(limit["Total Cost"].as_f64() > join["Total Cost"].as_f64() && join["Total Cost"].as_f64() > Some(0.0), "{json}");
    let scan = &join["Plans"][0];
    ensure!(scan["Relation Name"] == "sale" && scan["Shared Read Blocks"].as_u64() > Some(0), "{json}");

    client.batch_execute("SET quire.explain_operators = on").await?;
    let shown = lines(&client, &format!("EXPLAIN {query}")).await?.join("\n");
    ensure!(shown.contains("HashJoinExec") && shown.contains("QuireScan: table=sale"), "{shown}");
    cluster.stop().await
}

#[tokio::test]
async fn a_join_shows_the_expressions_of_its_conditions() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).compute_nodes(1).start().await?;
    let client = cluster.connect(0).await?;
    let fill = "CREATE TABLE a AS SELECT i AS x FROM generate_series(1, 20000) AS s(i); CREATE TABLE b AS SELECT x AS y FROM a";
    client.batch_execute(fill).await?;
    for (from, detail) in [
        ("a JOIN b ON x + 1 = y * 2", "Hash Cond: ("),
        ("a WHERE x + 1 IN (SELECT y * 2 FROM b)", "Hash Cond: ("),
        ("a JOIN b ON x + 1 < y * 2", "Join Filter: ("),
    ] {
        let shown = lines(&client, &format!("EXPLAIN SELECT count(*) FROM {from}")).await?;
        ensure!(shown.iter().any(|line| [detail, "(x + 1)", "(y * 2)"].iter().all(|part| line.contains(part))), "{from}: {shown:?}");
    }
    cluster.stop().await
}

/// A query with a window, the sort below it, an aggregation and a hash join.
const RANKED: &str = "SELECT v, rank() OVER (ORDER BY count(*)) FROM many JOIN few USING (k) GROUP BY v";
const RANKED_TABLES: &str = "CREATE TABLE many AS SELECT i % 50 AS k, (i % 7)::text AS v FROM generate_series(1, 20000) AS s(i);
    CREATE TABLE few AS SELECT i AS k FROM generate_series(1, 60) AS s(i)";

/// Returns the type and the executor of each node of a plan that names its executor, from the top down.
async fn list_executors(client: &Client, options: &str, query: &str) -> Result<String> {
    let json = lines(client, &format!("EXPLAIN ({options}, FORMAT json) {query}")).await?.join("");
    let json: serde_json::Value = serde_json::from_str(&json)?;
    let mut open = vec![&json[0]["Plan"]];
    let mut executors = vec![];
    while let Some(node) = open.pop() {
        if let Some(executor) = node["Executor"].as_str() {
            executors.push(format!("{}: {executor}", node["Node Type"].as_str().context("a node has no type")?));
        }
        open.extend(node["Plans"].as_array().into_iter().flatten().rev());
    }
    Ok(executors.join(", "))
}

#[tokio::test]
async fn verbose_says_whose_operators_run() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).compute_nodes(1).start().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute(RANKED_TABLES).await?;
    for (setting, expected) in [
        ("direct_joins = on", "WindowAgg: Quire, Sort: Quire, Aggregate: Quire, Hash Join: Quire"),
        ("direct_joins = off", "WindowAgg: Quire, Sort: Quire, Aggregate: Quire, Hash Join: DataFusion"),
        ("direct_windows = off", "WindowAgg: DataFusion, Sort: DataFusion, Aggregate: Quire, Hash Join: Quire"),
        ("hash_grouping = off", "WindowAgg: Quire, Sort: Quire, Aggregate: DataFusion, Hash Join: Quire"),
    ] {
        client.batch_execute(&format!("RESET ALL; SET quire.{setting}")).await?;
        for options in ["VERBOSE", "ANALYZE, VERBOSE"] {
            let shown = list_executors(&client, options, RANKED).await?;
            ensure!(shown == expected, "{setting}, {options}: {shown}");
        }
    }

    // The setting allows Quire's operator, and the query decides.
    client.batch_execute("RESET ALL").await?;
    for (query, expected) in [
        ("SELECT a.k FROM many a JOIN many b USING (v)", "Hash Join: Quire"),
        ("SELECT v FROM many ORDER BY v LIMIT 10", "Sort: DataFusion"),
        ("SELECT v FROM many ORDER BY v LIMIT 200000", "Sort: Quire"),
        ("SELECT * FROM (SELECT rank() OVER (PARTITION BY k ORDER BY v) AS r FROM many) s WHERE r < 3", "WindowAgg: Quire, Sort: Quire"),
    ] {
        let shown = list_executors(&client, "VERBOSE", query).await?;
        ensure!(shown == expected, "{query}: {shown}");
    }

    let shown = list_executors(&client, "ANALYZE", RANKED).await?;
    ensure!(shown.is_empty(), "without VERBOSE: {shown}");
    let shown = lines(&client, &format!("EXPLAIN VERBOSE {RANKED}")).await?;
    ensure!(shown.iter().filter(|line| line.trim() == "Executor: Quire").count() == 4, "{shown:?}");

    client.batch_execute("SET quire.explain_operators = on; SET quire.direct_joins = off").await?;
    let shown = lines(&client, &format!("EXPLAIN {RANKED}")).await?;
    for (operator, executor) in [("SortExec: ", ", executor=Quire"), ("HashJoinExec: ", ", executor=DataFusion")] {
        ensure!(shown.iter().any(|line| line.contains(operator) && line.contains(executor)), "{shown:?}");
    }
    let shown = list_executors(&client, "COSTS off", RANKED).await?;
    ensure!(shown.contains("SortExec: Quire") && shown.contains("HashJoinExec: DataFusion"), "{shown}");
    cluster.stop().await
}

#[tokio::test]
async fn a_distributed_plan_says_whose_operators_its_tasks_ran() -> Result<()> {
    let mut cluster = crate::peers::named(2).storage_flag("--seal-rows", "50").start().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute(RANKED_TABLES).await?;
    cluster.sealed().await?;
    until_lines(&client, "SELECT count(*) FROM quire_nodes", &["2"]).await?;
    client.batch_execute("SET quire.distribute = always; SET quire.direct_joins = off").await?;
    let shown = lines(&client, &format!("EXPLAIN VERBOSE {RANKED}")).await?.join("\n");
    ensure!(shown.contains("Stage: ") && !shown.contains("Executor"), "before the run: {shown}");
    let shown = list_executors(&client, "ANALYZE, VERBOSE", RANKED).await?;
    ensure!(shown.starts_with("WindowAgg: Quire, Sort: Quire, ") && shown.ends_with("Aggregate: Quire, Hash Join: DataFusion"), "{shown}");
    cluster.stop().await
}

/// Runs EXPLAIN ANALYZE of a scan on the second compute node. Returns which of its byte counters are nonzero, and the whole output.
async fn scanned(cluster: &Cluster) -> Result<(Vec<bool>, String)> {
    let client = cluster.connect(1).await?;
    let shown = lines(&client, "EXPLAIN ANALYZE SELECT sum(n) FROM numbers WHERE n > 1000").await?.join("\n");
    let some = BYTES.iter().map(|name| {
        let figure = shown.split(&format!("{name}=")).nth(1).with_context(|| format!("no {name}: {shown}"))?;
        Ok(!figure.starts_with('0'))
    });
    Ok((some.collect::<Result<_>>()?, shown))
}

#[tokio::test]
async fn explain_analyze_says_where_bytes_came_from() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).start().await?;
    cluster.connect(0).await?.batch_execute(FILL).await?;
    let (cold, shown) = scanned(&cluster).await?;
    ensure!(!cold[1] && cold[2] && cold[3], "cold: {shown}");
    let (warm, shown) = scanned(&cluster).await?;
    ensure!(warm == [true, false, false, true], "warm: {shown}");

    // A clean stop writes the disk cache out.
    cluster.compute(1).stop().await?;
    cluster.compute(1).restart().await?;
    let (again, shown) = scanned(&cluster).await?;
    ensure!(again[1] && again[3], "started again: {shown}");
    cluster.stop().await
}

#[tokio::test]
async fn keys_of_documents_are_read_without_them() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).start().await?;
    let fill = "CREATE TABLE events (data jsonb);
        INSERT INTO events SELECT jsonb_build_object('id', i, 'note', repeat(md5(i::text), 3)) FROM generate_series(1, 140000) i";
    cluster.connect(0).await?.batch_execute(fill).await?;
    let client = cluster.connect(1).await?;
    for condition in ["(data ->> 'id')::int < 1000", "data @> '{\"id\": 1000}'", "data -> 'id' < '1000'"] {
        let shown = lines(&client, &format!("EXPLAIN ANALYZE SELECT count(*) FROM events WHERE {condition}")).await?.join("\n");
        let (all, pruned) = (figure(&shown, "row_groups")?, figure(&shown, "row_groups_pruned")?);
        ensure!(all > 1 && all == pruned + 1, "{condition}: {shown}");
        // The first row group's documents have 8 MB, which do not compress.
        ensure!(figure(&shown, "bytes_remote")? < 1_000_000, "{condition}: {shown}");
    }
    cluster.stop().await
}

#[tokio::test]
async fn a_long_list_reads_the_row_groups_that_have_its_values() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).compute_nodes(1).start().await?;
    let client = cluster.connect(0).await?;
    client
        .batch_execute("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT i FROM generate_series(1, 600000) AS s(i) ORDER BY i")
        .await?;
    client.batch_execute("SET quire.row_programs = off").await?;
    let ids: Vec<String> = (1..=50).chain(599_990..600_040).map(|id| id.to_string()).collect();
    let sql = format!("SELECT count(*) FROM t WHERE id IN ({}, NULL)", ids.join(", "));
    ensure!(lines(&client, &sql).await? == ["61"]);
    let shown = lines(&client, &format!("EXPLAIN ANALYZE {sql}")).await?.join("\n");
    ensure!(figure(&shown, "row_groups")? > 3 && figure(&shown, "row_groups")? == figure(&shown, "row_groups_pruned")? + 2, "{shown}");
    cluster.stop().await
}
