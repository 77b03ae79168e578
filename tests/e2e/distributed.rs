//! One query on several compute nodes, and filters at storage. `make distributed` and `make distributed-sql` compare many more answers.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::{StreamExt, TryStreamExt};
use quire_tests::{Cluster, ClusterBuilder, ShiftedClock, lines, program, sqlstate, until_lines};
use tokio_postgres::Client;

use crate::node_certificates::{certificates, cluster_with};
use crate::peers::{named, pid_of};

const ALWAYS: &str = "SET quire.distribute = always; SET quire.pushdown = always";
const OFF: &str = "SET quire.distribute = off; SET quire.pushdown = off";
/// A query that computes on every node until it is cancelled. It adds unique values, because the planner would group equal ones before the
/// join, and the query would end within a second.
const ENDLESS: &str = "SELECT count(*) FROM t x, t y, t z WHERE x.id + y.id + z.id < 0";

/// Starts three compute nodes, with two tables of three segments each.
async fn three_nodes() -> Result<(Cluster, Client)> {
    with_tables(named(3)).await
}

async fn with_tables(builder: ClusterBuilder) -> Result<(Cluster, Client)> {
    let cluster = builder.storage_flag("--seal-rows", "50").storage_flag("--seal-parts", "3").start().await?;
    let client = cluster.connect(0).await?;
    let tables = "CREATE TABLE t (id int PRIMARY KEY, k int, price numeric(9, 2), note text, at timestamptz);
        INSERT INTO t SELECT i, nullif(i % 97, 0), i / 7.0, 'note ' || i, timestamptz '2026-01-01 00:00Z' + i * interval '17 min'
            FROM generate_series(1, 9000) i;
        CREATE TABLE few (k int, name text);
        INSERT INTO few SELECT i % 120, 'name ' || i % 150 FROM generate_series(1, 180) i";
    client.batch_execute(tables).await?;
    cluster.sealed().await?;
    until_lines(&client, "SELECT count(*) FROM quire_nodes", &["3"]).await?;
    client.batch_execute(ALWAYS).await?;
    Ok((cluster, client))
}

async fn metric(cluster: &mut Cluster, node: usize, name: &str) -> Result<u64> {
    Ok(program::metric(&cluster.compute(node).metrics().await?, name, &[]))
}

/// Waits until the second and third compute nodes have distributed tasks, or have none if `wanted` is false.
async fn until_tasks(cluster: &mut Cluster, wanted: bool, within: Duration) -> Result<()> {
    let began = Instant::now();
    for node in [1, 2] {
        while (metric(cluster, node, "quire_distributed_tasks").await? > 0) != wanted {
            ensure!(began.elapsed() < within, "node {node} has tasks: {}", !wanted);
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
    Ok(())
}

/// Checks that a query returns the same rows when distributed as on one node, and that it really runs tasks on another node.
async fn is_alike(cluster: &mut Cluster, client: &Client, query: &str) -> Result<()> {
    client.batch_execute(OFF).await?;
    let alone = lines(client, query).await?;
    client.batch_execute(ALWAYS).await?;
    let before = metric(cluster, 1, "quire_distributed_tasks_total").await?;
    let together = lines(client, query).await?;
    ensure!(!alone.is_empty() && together == alone, "{query}: {together:?} instead of {alone:?}");
    ensure!(metric(cluster, 1, "quire_distributed_tasks_total").await? > before, "{query} is not distributed");
    ensure!(metric(cluster, 0, "quire_distributed_fallbacks_total").await? == 0, "{query} ran again on one node");
    Ok(())
}

#[tokio::test]
async fn other_nodes_use_the_thresholds_of_the_session() -> Result<()> {
    let (mut cluster, client) = three_nodes().await?;
    let query = "SELECT count(*) FROM t WHERE note % 'note 1234'";
    client.batch_execute("CREATE EXTENSION pg_trgm; SET pg_trgm.similarity_threshold = 1; SET temp_file_limit = '1GB'").await?;
    is_alike(&mut cluster, &client, query).await?;
    ensure!(lines(&client, query).await? == ["1"]);
    Ok(())
}

#[tokio::test]
async fn answers_are_those_of_one_node_with_deltas_deletes_and_own_writes() -> Result<()> {
    let (mut cluster, client) = three_nodes().await?;
    let queries = [
        "SELECT k, count(*), sum(price), min(note) FROM t GROUP BY k ORDER BY k",
        "SELECT id, note FROM t WHERE k = 5 AND note LIKE '%1%' ORDER BY price DESC LIMIT 7",
        "SELECT id FROM t ORDER BY price DESC LIMIT 3",
        "SELECT name, count(*) FROM t JOIN few USING (k) GROUP BY name ORDER BY name",
        "SELECT count(*), count(y.id) FROM t x LEFT JOIN t y ON y.id = x.id + 4000",
        "SELECT * FROM few WHERE EXISTS (SELECT FROM t WHERE t.k = few.k AND t.id > 8950) ORDER BY 1, 2",
        "SELECT * FROM few WHERE NOT EXISTS (SELECT FROM t WHERE t.k = few.k AND t.id > 8950) ORDER BY 1, 2",
        "SELECT count(*) FROM t WHERE price > (SELECT avg(price) FROM t WHERE k < 50)",
        "SELECT to_char(at, 'YYYY-MM-DD'), min(at::text), count(*) FROM t WHERE k < 9 GROUP BY 1 ORDER BY 1",
        "SELECT k, rank() OVER (ORDER BY sum(price), k) FROM t GROUP BY k ORDER BY 2",
        "SELECT count(*) FROM t, (SELECT k FROM t LIMIT 10) some",
        "SELECT k, approx_count_distinct(note), approx_quantile(price, 0.9), arg_min(note, at), arg_max(id, price) FROM t GROUP BY k ORDER BY k",
        "SELECT time_bucket('1 week', at, 'Europe/Berlin'), approx_count_distinct(price) FROM t GROUP BY 1 ORDER BY 1",
        "SELECT 'rows', count(*) FROM t WHERE k > 1 UNION ALL SELECT 'names', count(DISTINCT name) FROM few",
    ];
    let changes = [
        "SET TimeZone = 'Asia/Tokyo'; SET DateStyle = 'German'",
        "DELETE FROM t WHERE id IN (9000, 8999, 102, 5); UPDATE t SET k = 5 WHERE id % 500 = 1; INSERT INTO few VALUES (5, 'new')",
        "BEGIN; DELETE FROM t WHERE id > 8990 OR k = 7; INSERT INTO t VALUES (10000, 5, 5000, 'own 1', '2026-05-05')",
    ];
    for change in changes {
        client.batch_execute(change).await?;
        for query in queries {
            is_alike(&mut cluster, &client, query).await?;
        }
    }
    let before = metric(&mut cluster, 0, "quire_distributed_queries_total").await?;
    client
        .batch_execute("COMMIT; CREATE TABLE copied AS SELECT id FROM t WHERE k = 3; INSERT INTO copied SELECT id FROM t WHERE k = 4")
        .await?;
    ensure!(metric(&mut cluster, 0, "quire_distributed_queries_total").await? == before + 2);
    ensure!(lines(&client, "SELECT count(*) FROM copied").await? == lines(&client, "SELECT count(*) FROM t WHERE k IN (3, 4)").await?);
    cluster.stop().await
}

#[tokio::test]
async fn a_cached_plan_takes_the_constants_and_rows_of_each_run() -> Result<()> {
    let (mut cluster, client) = three_nodes().await?;
    for k in 1..7 {
        client.batch_execute(&format!("DELETE FROM t WHERE id = {k}; INSERT INTO few VALUES ({k}, 'new')")).await?;
        for query in [
            format!("SELECT name, count(*) FROM t JOIN few USING (k) WHERE t.k = {k} GROUP BY name ORDER BY name"),
            format!("SELECT id FROM t WHERE price < (SELECT max(price) FROM t WHERE k = {k}) ORDER BY price DESC LIMIT 2"),
        ] {
            is_alike(&mut cluster, &client, &query).await?;
        }
    }
    ensure!(metric(&mut cluster, 0, "quire_sql_plans_reused_total").await? >= 12);
    cluster.stop().await
}

#[tokio::test]
async fn groups_of_the_clustering_key_need_no_shuffle() -> Result<()> {
    let (mut cluster, client) = three_nodes().await?;
    // The rows of a key lie on both sides of the end of a row group.
    let table = "CREATE TABLE items (basket int, line int, price int, PRIMARY KEY (basket, line));
        INSERT INTO items SELECT i / 3, i % 3, i % 1000 FROM generate_series(0, 799999) i";
    client.batch_execute(table).await?;
    let query = "SELECT count(*), sum(total), sum(lines * lines)
        FROM (SELECT basket, sum(price) total, count(*) lines FROM items GROUP BY basket) baskets";
    let joined = "SELECT t.id, total FROM t JOIN (SELECT basket, sum(price) total FROM items GROUP BY basket) baskets ON basket = t.id
        WHERE t.k = 5 ORDER BY 1";
    let plan = lines(&client, &format!("EXPLAIN {query}")).await?.join("\n");
    ensure!(plan.contains("Nodes: c1, ") && !plan.contains("Shuffle"), "{plan}");
    for change in [
        "INSERT INTO items VALUES (5, 9, 1), (200000, 9, 1); DELETE FROM items WHERE basket = 100000",
        "UPDATE items SET price = 7 WHERE basket % 1000 = 0",
        "BEGIN; INSERT INTO items VALUES (-1, 9, 1), (50000, 9, 1); DELETE FROM items WHERE basket = 150001",
    ] {
        client.batch_execute(change).await?;
        is_alike(&mut cluster, &client, query).await?;
        is_alike(&mut cluster, &client, joined).await?;
    }
    // So many rows become a segment of the transaction's own.
    client.batch_execute("INSERT INTO items SELECT i * 10, 10, 1 FROM generate_series(1, 20000) i").await?;
    let together = lines(&client, query).await?;
    client.batch_execute(&format!("COMMIT; {OFF}")).await?;
    ensure!(lines(&client, query).await? == together);
    cluster.stop().await
}

#[tokio::test]
async fn auto_keeps_a_query_local_that_reads_little_of_a_large_table() -> Result<()> {
    let (mut cluster, client) = three_nodes().await?;
    let table = "RESET quire.distribute; SET quire.target_partitions = 1; CREATE TABLE events (id int, second int, kind int);
        INSERT INTO events SELECT i, i / 10, i % 1000 FROM generate_series(1, 9000000) i; CREATE INDEX ON events (id)";
    client.batch_execute(table).await?;
    for (query, is_distributed) in [
        ("SELECT sum(id) FROM events WHERE kind = 7", true),
        ("SELECT sum(id) FROM events WHERE second BETWEEN 5000 AND 6000", false),
        ("SELECT DISTINCT kind FROM events LIMIT 3", false),
        ("SELECT sum(second) FROM t JOIN events ON events.kind = t.k WHERE t.id = 7", true),
        ("SELECT sum(second) FROM t JOIN events ON events.id = t.k WHERE t.id = 7", false),
    ] {
        let plan = lines(&client, &format!("EXPLAIN {query}")).await?.join("\n");
        ensure!(plan.contains("Nodes: c1, ") == is_distributed, "{query}: {plan}");
    }
    cluster.stop().await
}

#[tokio::test]
async fn a_subquery_that_is_read_twice_has_one_result() -> Result<()> {
    let (mut cluster, client) = three_nodes().await?;
    let query = |addend: &str| {
        format!(
            "WITH totals AS (SELECT k, sum({addend}) total FROM t WHERE k > 0 GROUP BY k)
            SELECT count(*) FROM totals one JOIN totals other USING (k, total)"
        )
    };
    is_alike(&mut cluster, &client, &query("price")).await?;
    let plan = lines(&client, &format!("EXPLAIN {}", query("sqrt(id)"))).await?.join("\n");
    ensure!(plan.contains("Not Distributed: it reads a subquery twice"), "{plan}");
    ensure!(lines(&client, &query("sqrt(id)")).await? == ["96"]);
    cluster.stop().await
}

#[tokio::test]
async fn nodes_with_certificates_work_together() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let path = dir.path().display().to_string();
    certificates(&path, "main").await?;
    let mut cluster = cluster_with(&path).compute_nodes(2).compute_flag("--node-name", "c{node}").start().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute("CREATE TABLE t AS SELECT id FROM generate_series(1, 200000) id").await?;
    until_lines(&client, "SELECT count(*) FROM quire_nodes", &["2"]).await?;
    is_alike(&mut cluster, &client, "SELECT count(*), count(y.id) FROM t x LEFT JOIN t y ON y.id = x.id + 4000").await?;
    cluster.stop().await
}

#[tokio::test]
async fn tasks_end_with_a_time_out_and_with_their_coordinator() -> Result<()> {
    let (mut cluster, client) = three_nodes().await?;
    ensure!(sqlstate(&client, &format!("SET LOCAL statement_timeout = 500; {ENDLESS}")).await? == "57014");
    until_tasks(&mut cluster, false, Duration::from_secs(5)).await?;
    let kill = async {
        until_tasks(&mut cluster, true, Duration::from_secs(30)).await?;
        cluster.compute(0).kill9()
    };
    let (answer, killed) = tokio::join!(client.batch_execute(ENDLESS), kill);
    killed?;
    ensure!(answer.is_err());
    until_tasks(&mut cluster, false, Duration::from_secs(5)).await?;
    cluster.stop().await
}

#[tokio::test]
async fn a_snapshot_is_the_same_on_every_node() -> Result<()> {
    let (mut cluster, client) = three_nodes().await?;
    let query = "SELECT count(*), sum(k) FROM t WHERE k > 0";
    client.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ").await?;
    let before = lines(&client, query).await?;
    let writer = cluster.connect(1).await?;
    writer.batch_execute("UPDATE t SET k = k + 1; DELETE FROM t WHERE id % 2 = 0").await?;
    cluster.sealed().await?;
    is_alike(&mut cluster, &client, query).await?;
    ensure!(lines(&client, query).await? == before && lines(&writer, query).await? != before);
    client.batch_execute("COMMIT").await?;
    cluster.stop().await
}

#[tokio::test]
async fn explain_shows_stages_or_why_there_are_none() -> Result<()> {
    let (mut cluster, client) = three_nodes().await?;
    let plan = async |query: &str| Ok::<_, anyhow::Error>(lines(&client, &format!("EXPLAIN {query}")).await?.join("\n"));
    let ran = plan("(ANALYZE, COSTS OFF, TIMING OFF) SELECT id FROM t WHERE k > 0").await?;
    ensure!(ran.contains("Nodes: c1, ") && ran.contains("Seq Scan on t (actual rows=8908 "), "{ran}");
    ensure!(["c1", "c2", "c3"].iter().all(|node| ran.contains(&format!("Node {node}: rows=29"))), "{ran}");
    for (query, reason) in [
        ("SELECT sum(random() * k) FROM t", "it calls a volatile function"),
        ("SELECT * FROM t FOR UPDATE", "it locks rows"),
        ("SELECT k FROM t GROUP BY k LIMIT 4294967296", "so large a limit"),
        ("SELECT count(*) FROM t, pg_class", "it reads a system catalog"),
    ] {
        let shown = plan(query).await?;
        ensure!(shown.contains(&format!("Not Distributed: {reason}")), "{shown}");
    }
    client.batch_execute("RESET quire.distribute").await?;
    ensure!(plan("VERBOSE SELECT sum(k) FROM t").await?.contains("Not Distributed: it reads too few rows"));
    ensure!(!plan("SELECT sum(k) FROM t").await?.contains("Distributed"));
    cluster.stop().await
}

#[tokio::test]
async fn errors_keep_their_sqlstate_and_a_cancel_ends_all_tasks() -> Result<()> {
    let (mut cluster, client) = three_nodes().await?;
    // One of these rows is on each node.
    for id in [1, 4500, 9000] {
        ensure!(sqlstate(&client, &format!("SELECT sum(1 / (id - {id})) FROM t")).await? == "22012");
    }
    ensure!(sqlstate(&client, "SELECT count(*) FROM t WHERE k = (SELECT k FROM few)").await? == "21000");
    let (watcher, pid) = (cluster.connect(1).await?, pid_of(&client).await?);
    let cancel = async {
        until_tasks(&mut cluster, true, Duration::from_secs(30)).await?;
        Ok(watcher.batch_execute(&format!("SELECT pg_cancel_backend({pid})")).await?)
    };
    ensure!(tokio::try_join!(sqlstate(&client, ENDLESS), cancel)?.0 == "57014");
    until_tasks(&mut cluster, false, Duration::from_secs(5)).await?;
    let before = cluster.compute(2).processor_time()?;
    tokio::time::sleep(Duration::from_secs(1)).await;
    ensure!(cluster.compute(2).processor_time()? - before < Duration::from_millis(300), "a task goes on");
    ensure!(metric(&mut cluster, 0, "quire_distributed_fallbacks_total").await? == 0);
    cluster.stop().await
}

#[tokio::test]
async fn a_node_that_hangs_or_dies_before_the_first_row_costs_only_time() -> Result<()> {
    let (mut cluster, client) = three_nodes().await?;
    let query = "SELECT count(*) FROM t WHERE k > 0";
    is_alike(&mut cluster, &client, query).await?;
    cluster.compute(1).pause()?;
    ensure!(lines(&client, query).await? == ["8908"]);
    cluster.compute(1).kill9()?;
    cluster.compute(2).kill9()?;
    ensure!(lines(&client, query).await? == ["8908"]);
    ensure!(metric(&mut cluster, 0, "quire_distributed_fallbacks_total").await? >= 1);
    cluster.stop().await
}

#[tokio::test]
async fn a_broadcast_beyond_the_memory_limit_costs_only_time() -> Result<()> {
    let (mut cluster, client) = with_tables(named(3).compute_flag("--memory-limit", "128MiB")).await?;
    // The planner expects few bytes of the join's smaller side, which has 160 MB. One node sorts it on disk, in batches that fit.
    client.batch_execute("SET quire.batch_rows = 16").await?;
    let query = "SELECT count(*) FROM t JOIN (SELECT id, repeat(note, 4000) AS long FROM t WHERE id % 2 = 0 OFFSET 0) half USING (id)
        WHERE half.long > t.note";
    ensure!(lines(&client, query).await? == ["4500"]);
    ensure!(program::metric(&cluster.compute(0).metrics().await?, "quire_distributed_fallbacks_total", &["memory"]) == 1);
    cluster.stop().await
}

/// Each node's half of the table is above its memory limit. The join is a full one, so that both sides are shuffled: a broadcast does not
/// spill.
#[tokio::test]
async fn joins_and_groupings_spill_on_each_node() -> Result<()> {
    let mut cluster = named(2).compute_flag("--memory-limit", "32MiB").storage_flag("--seal-parts", "2").start().await?;
    let client = cluster.connect(0).await?;
    let columns = "md5(g::text) AS k, md5((-g)::text) || md5((g + 1)::text) || md5((g * 2)::text) AS v";
    client.batch_execute(&format!("CREATE TABLE t AS SELECT {columns} FROM generate_series(1, 600000) g")).await?;
    until_lines(&client, "SELECT count(*) FROM quire_nodes", &["2"]).await?;
    client.batch_execute("SET quire.target_partitions = 1; SET quire.distribute = always").await?;
    let join = "SELECT count(concat(a.v, b.v)) FROM t a FULL JOIN t b ON a.k = b.k";
    let grouping = "SELECT count(k) FROM (SELECT k FROM t GROUP BY k, v HAVING count(*) = 1) q";
    for query in [join, grouping] {
        let before = metric(&mut cluster, 1, "quire_distributed_tasks_total").await?;
        assert_eq!(lines(&client, query).await?, ["600000"], "{query}");
        ensure!(metric(&mut cluster, 1, "quire_distributed_tasks_total").await? > before, "{query} is not distributed");
    }
    for node in [0, 1] {
        ensure!(metric(&mut cluster, node, "quire_sql_merged_joins_total").await? > 0, "the join has not spilled on node {node}");
    }
    // No metric counts the groupings that spill.
    client.batch_execute("SET temp_file_limit = '2MB'").await?;
    ensure!(sqlstate(&client, grouping).await? == "53400");
    ensure!(metric(&mut cluster, 0, "quire_distributed_fallbacks_total").await? == 0, "a query ran again on one node");
    cluster.stop().await
}

#[tokio::test]
async fn after_the_first_row_a_draining_node_ends_its_task_and_a_dead_one_is_an_error() -> Result<()> {
    let (mut cluster, client) = three_nodes().await?;
    // Far more than the buffers between the nodes hold.
    let query = "SELECT repeat(note, 30), name FROM t, few WHERE few.k + t.k >= 0 AND few.k < 30";
    let expected = lines(&client, &format!("SELECT count(*) FROM ({query}) q")).await?;
    let mut rows = Box::pin(client.query_raw::<_, i32, _>(query, []).await?);
    rows.try_next().await?;
    cluster.compute(1).drain()?;
    let count = rows.try_fold(1, async |count, _| Ok(count + 1)).await?;
    ensure!(expected == [count.to_string()]);
    ensure!(cluster.compute(1).ended().await? == Some(0));

    let mut rows = Box::pin(client.query_raw::<_, i32, _>(query, []).await?);
    rows.try_next().await?;
    cluster.compute(2).kill9()?;
    let error = rows.filter_map(async |row| row.err()).boxed_local().next().await;
    ensure!(error.as_ref().and_then(|error| error.code()).is_some_and(|code| code.code() == "40001"), "{error:?}");
    let detail = error.as_ref().and_then(|error| error.as_db_error()?.detail()).unwrap_or_default();
    let is_debug_text = detail.contains("::") || detail.contains(['{', '"']);
    ensure!(detail.starts_with("The call to the node failed: ") && !is_debug_text, "{detail}");
    cluster.stop().await
}

#[tokio::test]
async fn a_task_waits_longer_than_ten_minutes_for_the_call_for_its_rows() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let clock = ShiftedClock::monotonic(dir.path())?;
    // The nodes have this clock from their first start: in a cluster's first seconds a node may still list a peer that has stopped, and a
    // query would fall back to one node. Requests to storage that are under way at a jump time out.
    let builder = named(3).compute_env("LD_PRELOAD", clock.library()).allow_log("\"level\":\"WARN\"");
    let (mut cluster, _) = with_tables(builder).await?;
    let clients = [cluster.connect(0).await?, cluster.connect(1).await?, cluster.connect(2).await?];
    let client = cluster.connect(0).await?;
    is_alike(&mut cluster, &client, "SELECT count(*) FROM t WHERE k > 0").await?;

    // The tasks of a join's probe side wait for its build side, which grows until it outlasts twelve minutes of jumps.
    let (mut slow_rows, mut seconds) = (8_u32, 0_u64);
    loop {
        let query = format!(
            "SELECT count(*) FROM (SELECT x.k, min(md5(x.note || y.note)) FROM t x, t y WHERE x.id <= {slow_rows} GROUP BY x.k) slow
            JOIN (SELECT note, min(id) AS id FROM t GROUP BY note) waiting ON waiting.id = slow.k WHERE slow.min > ''"
        );
        let tasks_before = metric(&mut cluster, 2, "quire_distributed_tasks_total").await?;
        let run = async { anyhow::Ok((lines(&client, &query).await?, Instant::now())) };
        let jump = async {
            while metric(&mut cluster, 2, "quire_distributed_tasks_total").await? == tasks_before {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            for step in [0, 240, 240, 240] {
                seconds += step;
                clock.set_ahead(Duration::from_secs(seconds))?;
                // The timers that are overdue on a node fire before this one.
                for client in &clients {
                    client.batch_execute("SELECT pg_sleep(0.2)").await?;
                }
            }
            anyhow::Ok(Instant::now())
        };
        let both = tokio::time::timeout(Duration::from_secs(300), async { tokio::try_join!(run, jump) });
        let ((answer, answered_at), jumped_at) = both.await??;
        ensure!(answer == [slow_rows.min(96).to_string()], "{answer:?}");
        ensure!(metric(&mut cluster, 0, "quire_distributed_fallbacks_total").await? == 0);
        if answered_at > jumped_at {
            break;
        }
        ensure!(slow_rows < 9000, "no task has waited");
        slow_rows *= 4;
    }
    cluster.kill9_all()
}

/// Runs a query twice on a new node with so much memory for pages, and no disk. Returns the answer and the bytes that each run has moved.
async fn two_runs(cluster: &mut Cluster, cache_memory: &str, query: &str) -> Result<(Vec<String>, [u64; 2])> {
    restart_with_cache(cluster, cache_memory).await?;
    let client = cluster.connect(1).await?;
    let mut answers = vec![];
    let mut totals = [0; 2];
    for total in &mut totals {
        answers.push(lines(&client, query).await?);
        *total = metric(cluster, 1, "quire_client_page_bytes_total").await? + metric(cluster, 1, "quire_client_scan_bytes_total").await?;
    }
    ensure!(answers[0] == answers[1], "{query}: {answers:?}");
    Ok((answers.swap_remove(0), [totals[0], totals[1] - totals[0]]))
}

async fn restart_with_cache(cluster: &mut Cluster, cache_memory: &str) -> Result<()> {
    cluster.compute(1).stop().await?;
    cluster.compute(1).set_flag("--cache-memory", cache_memory)?;
    cluster.compute(1).set_flag("--cache-disk", "0")?;
    cluster.compute(1).restart().await
}

#[tokio::test]
async fn storage_filters_only_scans_that_the_caches_cannot_keep() -> Result<()> {
    let mut cluster = named(2).start().await?;
    let table = "CREATE TABLE t (id int PRIMARY KEY, k int, note text);
        INSERT INTO t SELECT i, (i::bigint * 7919 % 100003)::int, md5(i::text) FROM generate_series(1, 200000) i";
    cluster.connect(0).await?.batch_execute(table).await?;
    cluster.sealed().await?;
    for query in [
        "SELECT * FROM t WHERE k = 77 ORDER BY id",
        "SELECT * FROM t ORDER BY k DESC, id LIMIT 5",
        // Storage cannot test this one, and is told which rows are left.
        "SELECT * FROM t WHERE k % 50000 = 77 ORDER BY id",
    ] {
        let (rows, [first, second]) = two_runs(&mut cluster, "256MiB", query).await?;
        ensure!(!rows.is_empty() && first > 0 && second == 0, "{query}: {first} and {second} bytes have moved into a large cache");
        let (filtered, moved) = two_runs(&mut cluster, "4MiB", query).await?;
        ensure!(filtered == rows, "{query}: {filtered:?} are not {rows:?}");
        ensure!(moved.iter().all(|bytes| bytes * 4 < first), "{query}: {moved:?} bytes have moved, and the pages have {first}");
    }
    cluster.stop().await
}

#[tokio::test]
async fn slow_storage_loads_pages_before_it_is_asked_for_their_rows() -> Result<()> {
    let mut cluster = named(2).start().await?;
    let table = "CREATE TABLE t (k int, note text, other text);
        INSERT INTO t SELECT i, md5(i::text), md5((-i)::text) FROM generate_series(1, 200000) i";
    cluster.connect(0).await?.batch_execute(table).await?;
    cluster.sealed().await?;
    restart_with_cache(&mut cluster, "4MiB").await?;
    let client = cluster.connect(1).await?;
    client.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT sum(k % 7) FROM t").await?;
    // The node learns from these pages that storage is slow.
    cluster.storage(0).pause()?;
    let resume = async {
        tokio::time::sleep(Duration::from_millis(500)).await;
        cluster.storage(0).resume()
    };
    tokio::try_join!(lines(&client, "SELECT max(other) FROM t"), resume)?;
    let before = metric(&mut cluster, 1, "quire_client_page_bytes_total").await?;
    ensure!(lines(&client, "SELECT count(*) FILTER (WHERE note = md5(k::text)) FROM t WHERE k % 1000 = 77").await? == ["200"]);
    let moved = metric(&mut cluster, 1, "quire_client_page_bytes_total").await? - before;
    ensure!(moved * 2 < before, "the notes have come as pages: {moved} bytes, after {before} for the other text");
    ensure!(program::metric(&cluster.storage(0).metrics().await?, "quire_storage_scans_total", &["warm_up"]) > 0);
    client.batch_execute("COMMIT").await?;
    cluster.stop().await
}

#[tokio::test]
async fn a_side_that_is_not_small_against_the_memory_limit_is_shuffled() -> Result<()> {
    let builder = named(2).compute_flag("--memory-limit", "64MiB");
    let mut cluster = builder.storage_flag("--seal-rows", "50").storage_flag("--seal-parts", "2").start().await?;
    let client = cluster.connect(0).await?;
    let tables = "CREATE TABLE many AS SELECT md5(g::text) AS k, repeat(md5((-g)::text), 3) AS v FROM generate_series(1, 600000) g;
        CREATE TABLE wide AS SELECT md5(g::text) AS k, repeat(md5((-g)::text), 64) AS v FROM generate_series(1, 4000) g;
        CREATE TABLE few AS SELECT md5(g::text) AS k, md5((-g)::text) AS v FROM generate_series(1, 4000) g";
    client.batch_execute(tables).await?;
    cluster.sealed().await?;
    until_lines(&client, "SELECT count(*) FROM quire_nodes", &["2"]).await?;
    client.batch_execute("SET quire.target_partitions = 1; SET quire.distribute = always").await?;
    for (side, is_broadcast, rows) in [("few", true, "4000"), ("wide", false, "4000"), ("many", false, "600000")] {
        let query = format!("SELECT count(*) FILTER (WHERE a.v <= b.v OR b.v <= a.v) FROM {side} a JOIN many b ON a.k = b.k");
        let plan = lines(&client, &format!("EXPLAIN {query}")).await?.join("\n");
        ensure!(plan.contains("Broadcast") == is_broadcast && (is_broadcast || plan.contains("Shuffle")), "{plan}");
        ensure!(lines(&client, &query).await? == [rows], "{query}");
        ensure!(metric(&mut cluster, 0, "quire_distributed_fallbacks_total").await? == 0, "{query} ran again on one node");
    }
    cluster.stop().await
}
