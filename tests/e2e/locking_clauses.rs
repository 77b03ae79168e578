//! Which rows locking clauses lock, and what they do about rows that a session on another compute node has locked.

use anyhow::{Context, Result, ensure};
use quire_tests::{Cluster, Quire, blocked, lines, program};
use tokio_postgres::Client;

const JOBS: &str = "CREATE TABLE jobs (id int PRIMARY KEY, state text NOT NULL DEFAULT 'new');
    INSERT INTO jobs SELECT generate_series(1, 10)";

async fn two_nodes(setup: &str) -> Result<(Quire, Client, Client)> {
    let quire = Quire::builder().compute_nodes(2).start().await?;
    let (one, two) = (quire.connect_to(0).await?, quire.connect_to(1).await?);
    one.batch_execute(setup).await?;
    Ok((quire, one, two))
}

/// The statement's SQLSTATE.
async fn code(client: &Client, sql: &str) -> String {
    let error = client.batch_execute(sql).await.err();
    error.map_or("00000".to_string(), |error| error.code().map_or_else(|| error.to_string(), |code| code.code().to_string()))
}

/// The ids of the rows of a table that other sessions have locked.
async fn locked_ids(client: &Client, table: &str) -> Result<String> {
    let sql = format!("SELECT id FROM {table} WHERE id NOT IN (SELECT id FROM {table} FOR UPDATE SKIP LOCKED) ORDER BY id");
    Ok(lines(client, &sql).await?.join(" "))
}

#[tokio::test]
async fn the_four_strengths_conflict_as_in_postgresql() -> Result<()> {
    const STRENGTHS: [&str; 4] = ["KEY SHARE", "SHARE", "NO KEY UPDATE", "UPDATE"];
    let (_quire, one, two) = two_nodes(JOBS).await?;
    // The first condition is a lookup by key, and the second needs a plan.
    for (holds, asks) in [("id = 1", "id < 2"), ("id < 2", "id = 1")] {
        for (held_at, held) in STRENGTHS.into_iter().enumerate() {
            one.batch_execute(&format!("BEGIN; SELECT * FROM jobs WHERE {holds} FOR {held}")).await?;
            for (asked_at, asked) in STRENGTHS.into_iter().enumerate() {
                let conflicts = held_at + asked_at >= 3;
                let sql = format!("SELECT id FROM jobs WHERE {asks} FOR {asked}");
                let answer = code(&two, &format!("{sql} NOWAIT")).await;
                ensure!(answer == if conflicts { "55P03" } else { "00000" }, "{sql} beside FOR {held}: {answer}");
                let free = lines(&two, &format!("{sql} SKIP LOCKED")).await?;
                ensure!(free.is_empty() == conflicts, "{sql} SKIP LOCKED beside FOR {held}: {free:?}");
            }
            one.batch_execute("COMMIT").await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_clause_waits_and_gives_the_newest_row() -> Result<()> {
    let (_quire, one, two) = two_nodes(JOBS).await?;
    for (change, sql, expected) in [
        ("UPDATE jobs SET state = 'a' WHERE id = 1", "SELECT state FROM jobs WHERE id = 1 FOR UPDATE", "a"),
        ("UPDATE jobs SET state = 'b' WHERE id = 2", "SELECT id FROM jobs WHERE state = 'new' ORDER BY id LIMIT 1 FOR SHARE", "3"),
        ("DELETE FROM jobs WHERE id = 3", "SELECT count(*) FROM (SELECT FROM jobs FOR KEY SHARE) s", "9"),
    ] {
        one.batch_execute(&format!("BEGIN; {change}")).await?;
        let waiting = blocked(&two, sql, &one).await?;
        one.batch_execute("COMMIT").await?;
        let rows = waiting.rows().await?;
        ensure!(rows == [expected], "{sql}: {rows:?}");
    }
    two.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ").await?;
    one.batch_execute("BEGIN; UPDATE jobs SET state = 'c' WHERE id = 4").await?;
    let waiting = blocked(&two, "SELECT * FROM jobs FOR UPDATE", &one).await?;
    one.batch_execute("COMMIT").await?;
    ensure!(waiting.code().await? == "40001");
    Ok(())
}

#[tokio::test]
async fn a_clause_locks_only_the_rows_that_its_query_reaches() -> Result<()> {
    let setup = format!(
        "{JOBS};
        CREATE VIEW odd AS SELECT id FROM jobs WHERE id % 2 = 1;
        CREATE VIEW last_job AS SELECT id FROM jobs ORDER BY id DESC LIMIT 1 FOR UPDATE;
        CREATE TABLE copied (id int);
        CREATE FUNCTION first_job() RETURNS int LANGUAGE plpgsql AS $$
            DECLARE job int; BEGIN SELECT id INTO job FROM jobs ORDER BY id FOR UPDATE SKIP LOCKED; RETURN job; END $$"
    );
    let (_quire, one, two) = two_nodes(&setup).await?;
    for wait in ["", "SKIP LOCKED"] {
        for (sql, expected) in [
            ("SELECT id FROM jobs ORDER BY id DESC LIMIT 2 FOR UPDATE @", "9 10"),
            ("SELECT state FROM jobs WHERE id > 2 ORDER BY id OFFSET 1 LIMIT 2 FOR KEY SHARE @", "3 4 5"),
            ("SELECT id FROM jobs ORDER BY id LIMIT (SELECT 2) FOR UPDATE @", "1 2"),
            ("SELECT * FROM (SELECT * FROM jobs FOR UPDATE @) s WHERE id = 5", "5"),
            ("SELECT * FROM (SELECT * FROM jobs ORDER BY id LIMIT 3 FOR UPDATE @) s WHERE id = 2", "1 2 3"),
            ("SELECT * FROM (SELECT * FROM jobs) s ORDER BY id LIMIT 1 FOR UPDATE @", "1"),
            ("SELECT * FROM jobs a JOIN jobs b ON b.id = a.id + 5 WHERE a.id < 3 FOR UPDATE OF b @", "6 7"),
            ("SELECT * FROM jobs a JOIN jobs b ON b.id = a.id + 5 ORDER BY a.id LIMIT 1 FOR UPDATE @", "1 6"),
            ("WITH w AS (SELECT * FROM jobs) SELECT * FROM w FOR UPDATE @", ""),
            ("WITH w AS (SELECT id FROM jobs ORDER BY id LIMIT 2 FOR UPDATE @) SELECT * FROM w a JOIN w b USING (id)", "1 2"),
            ("SELECT (SELECT id FROM jobs WHERE id > n ORDER BY id LIMIT 1 FOR UPDATE @) FROM (VALUES (2), (6)) v (n)", "3 7"),
            ("SELECT * FROM (VALUES (2), (6)) v (n) WHERE EXISTS (SELECT 1 FROM jobs WHERE id = n FOR UPDATE @)", "2 6"),
            ("SELECT * FROM generate_series(1, 8) n, LATERAL (SELECT * FROM jobs WHERE id = n + 7 FOR UPDATE @) j", "8 9 10"),
            ("SELECT * FROM odd WHERE id > 1 ORDER BY id LIMIT 2 FOR UPDATE @", "3 5"),
            ("SELECT * FROM last_job", "10"),
            ("INSERT INTO copied SELECT id FROM jobs WHERE id < 3 FOR SHARE @", "1 2"),
            ("DECLARE c CURSOR FOR SELECT * FROM jobs WHERE id > 8 FOR UPDATE @", "9 10"),
            ("SELECT first_job()", "1"),
        ] {
            let sql = sql.replace('@', wait);
            one.batch_execute(&format!("BEGIN; {sql}")).await.with_context(|| sql.clone())?;
            let locked = locked_ids(&two, "jobs").await?;
            ensure!(locked == expected, "{sql}: locks {locked}");
            one.batch_execute("ROLLBACK").await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn skip_locked_gives_the_first_free_rows() -> Result<()> {
    let setup = "CREATE TABLE jobs (id int PRIMARY KEY, state text DEFAULT 'new');
        CREATE TABLE keyless (id int, state text DEFAULT 'new');
        CREATE TABLE parted (id int PRIMARY KEY, state text DEFAULT 'new') PARTITION BY HASH (id);
        CREATE TABLE part0 PARTITION OF parted FOR VALUES WITH (MODULUS 2, REMAINDER 0);
        CREATE TABLE part1 PARTITION OF parted FOR VALUES WITH (MODULUS 2, REMAINDER 1)";
    let (_quire, one, two) = two_nodes(setup).await?;
    for table in ["jobs", "keyless", "parted"] {
        one.batch_execute(&format!("INSERT INTO {table} SELECT generate_series(1, 400)")).await?;
        // More rows are locked than the sort keeps at first.
        one.batch_execute(&format!("BEGIN; SELECT id FROM {table} WHERE id <= 300 AND id <> 7 FOR UPDATE")).await?;
        let next = format!("SELECT id FROM {table} WHERE state = 'new' ORDER BY id LIMIT $1 FOR UPDATE SKIP LOCKED");
        for (take, expected) in [
            (format!("WITH next AS ({next}) UPDATE {table} j SET state = 'a' FROM next WHERE j.id = next.id RETURNING j.id"), [7, 301]),
            (format!("DELETE FROM {table} WHERE id IN ({next}) RETURNING id"), [302, 303]),
            (next.clone(), [304, 305]),
        ] {
            let mut taken: Vec<i32> = two.query(take.as_str(), &[&2_i64]).await?.iter().map(|row| row.get(0)).collect();
            taken.sort_unstable();
            ensure!(taken == expected, "{take}: {taken:?}");
        }
        one.batch_execute("COMMIT").await?;
    }
    Ok(())
}

#[tokio::test]
async fn rows_beyond_the_limit_on_key_locks_conflict_like_the_first() -> Result<()> {
    let setup = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT generate_series(1, 66000), 0";
    let (_quire, one, two) = two_nodes(setup).await?;
    let lock = |id: i32| format!("SELECT FROM t WHERE id = {id} FOR UPDATE NOWAIT");
    two.batch_execute(&format!("BEGIN; {}", lock(66000))).await?;
    // Each of the last rows has a savepoint of its own.
    let migration = "BEGIN; DO $$ BEGIN
        FOR i IN 1..65700 LOOP UPDATE t SET n = 1 WHERE id = i; END LOOP;
        FOR i IN 65701..65800 LOOP BEGIN UPDATE t SET n = 1 WHERE id = i; EXCEPTION WHEN division_by_zero THEN NULL; END; END LOOP;
        END $$; SAVEPOINT s; UPDATE t SET n = 1 WHERE id = 65900";
    one.batch_execute(migration).await?;
    ensure!(code(&one, &lock(66000)).await == "55P03");
    one.batch_execute("ROLLBACK TO s").await?;
    two.batch_execute("ROLLBACK").await?;
    for (id, expected) in [(1, "55P03"), (65700, "55P03"), (65750, "55P03"), (65800, "55P03"), (65900, "00000")] {
        ensure!(code(&two, &lock(id)).await == expected, "row {id}");
    }
    one.batch_execute("COMMIT").await?;
    ensure!(lines(&two, "SELECT sum(n) FROM t").await? == ["65800"]);
    Ok(())
}

/// A loop that updates the rows `from..=to` of the table `t`, each in an exception block of its own.
fn update_in_blocks(from: i32, to: i32) -> String {
    format!(
        "DO $$ BEGIN FOR i IN {from}..{to} LOOP
            BEGIN UPDATE t SET n = 1 WHERE id = i; EXCEPTION WHEN division_by_zero THEN NULL; END;
        END LOOP; END $$"
    )
}

/// Starts two compute nodes, and a transaction on the first that has updated the first 66,000 rows of the table `t` one by one.
async fn with_many_locks() -> Result<(Cluster, Client)> {
    let cluster = Cluster::builder().storage_nodes(1).compute_nodes(2).start().await?;
    let holder = cluster.connect(0).await?;
    holder.batch_execute("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT generate_series(1, 90000), 0").await?;
    holder.batch_execute("BEGIN; DO $$ BEGIN FOR i IN 1..66000 LOOP UPDATE t SET n = 1 WHERE id = i; END LOOP; END $$").await?;
    Ok((cluster, holder))
}

/// Counts the round trips to the leader that the sessions of the first compute node have waited for.
async fn round_trips(cluster: &mut Cluster) -> Result<u64> {
    Ok(program::metric(&cluster.compute(0).metrics().await?, "quire_client_snapshot_callers_sum", &[]))
}

#[tokio::test]
async fn rows_whose_locks_are_folded_cost_no_more_round_trips() -> Result<()> {
    let (mut cluster, holder) = with_many_locks().await?;
    let update = holder.prepare("UPDATE t SET n = 1 WHERE id = $1").await?;
    let before = round_trips(&mut cluster).await?;
    for id in 66001..=66200_i32 {
        holder.execute(&update, &[&id]).await?;
    }
    let after_statements = round_trips(&mut cluster).await?;
    ensure!(after_statements - before < 250, "200 statements take {} round trips", after_statements - before);
    holder.batch_execute(&update_in_blocks(66201, 76200)).await?;
    let of_loop = round_trips(&mut cluster).await? - after_statements;
    ensure!(of_loop < 2000, "a loop over 10,000 rows takes {of_loop} round trips");
    holder.batch_execute("COMMIT").await?;
    ensure!(lines(&holder, "SELECT sum(n) FROM t").await? == ["76200"]);
    Ok(())
}

#[tokio::test]
async fn folded_locks_keep_their_waiters_modes_and_savepoints() -> Result<()> {
    let (cluster, holder) = with_many_locks().await?;
    let early = cluster.connect(1).await?;
    let inserter = cluster.connect(1).await?;
    let other = cluster.connect(1).await?;
    holder.batch_execute("UPDATE t SET n = 1 WHERE id = 89001; DELETE FROM t WHERE id = 89002").await?;
    holder.batch_execute("SELECT FROM t WHERE id = 89003 FOR SHARE").await?;
    let early_pid = lines(&early, "SELECT pg_backend_pid()").await?.concat();
    let early_update = blocked(&early, "UPDATE t SET n = n + 1 WHERE id = 89001 RETURNING n", &holder).await?;
    let insert = blocked(&inserter, "INSERT INTO t VALUES (89002, 7) RETURNING n", &holder).await?;

    // The first fold has rows from both sides of the savepoint.
    holder.batch_execute(&format!("{}; SAVEPOINT s; {}", update_in_blocks(66001, 67000), update_in_blocks(67001, 76000))).await?;
    let lock = |id: i32, strength: &str| format!("SELECT FROM t WHERE id = {id} FOR {strength} NOWAIT");
    for id in [66000, 67000, 67001, 72000, 76000, 89003] {
        ensure!(code(&other, &lock(id, "UPDATE")).await == "55P03", "row {id}");
    }
    holder.batch_execute("ROLLBACK TO s").await?;
    for (id, strength, expected) in [
        (67000, "SHARE", "55P03"),
        (67000, "KEY SHARE", "00000"),
        (67001, "UPDATE", "00000"),
        (72000, "UPDATE", "00000"),
        (76000, "UPDATE", "00000"),
        (89003, "SHARE", "00000"),
        (89003, "UPDATE", "55P03"),
    ] {
        ensure!(code(&other, &lock(id, strength)).await == expected, "row {id} FOR {strength}");
    }

    ensure!(lines(&holder, &format!("SELECT pg_backend_pid() = ANY (pg_blocking_pids({early_pid}))")).await? == ["t"]);
    let late_update = blocked(&other, "UPDATE t SET n = n + 1 WHERE id = 66500 RETURNING n", &holder).await?;
    holder.batch_execute("COMMIT").await?;
    ensure!(early_update.rows().await? == ["2"] && late_update.rows().await? == ["2"] && insert.rows().await? == ["7"]);
    Ok(())
}

#[tokio::test]
async fn a_clause_takes_row_share_on_its_tables() -> Result<()> {
    let (_quire, one, two) = two_nodes(&format!("{JOBS}; CREATE VIEW all_jobs AS SELECT * FROM jobs")).await?;
    one.batch_execute("BEGIN; LOCK TABLE jobs IN SHARE MODE").await?;
    ensure!(lines(&two, "SELECT id FROM all_jobs WHERE id = 1 FOR UPDATE").await? == ["1"]);
    one.batch_execute("LOCK TABLE jobs IN EXCLUSIVE MODE; INSERT INTO jobs VALUES (11)").await?;
    // SKIP LOCKED is about rows only.
    let waiting = blocked(&two, "SELECT id FROM all_jobs WHERE id > 10 FOR UPDATE SKIP LOCKED", &one).await?;
    one.batch_execute("COMMIT").await?;
    ensure!(waiting.rows().await? == ["11"]);
    Ok(())
}
