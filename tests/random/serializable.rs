//! Concurrent random transactions at SERIALIZABLE, run again one by one on PostgreSQL in the order of their commits. Every statement must
//! give the same rows there, or the same error.
//!
//! Each transaction inserts its number into `commits`. The log assigns row ids in the order of LSNs, so `ctid` sorts that table by commit.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quire_tests::{Quire, Random, connect, lines};
use tokio::task::JoinSet;
use tokio_postgres::Client;

use crate::Length;
use crate::postgres::Postgres;

const CLIENTS: u64 = 8;
const TABLES: &str = "
    CREATE TABLE t (id int PRIMARY KEY, k int, s text, n numeric(6, 1), v int, w int, twice int GENERATED ALWAYS AS (2 * w) STORED);
    CREATE INDEX ON t (k); CREATE INDEX ON t (s, k DESC); CREATE INDEX ON t (n) WHERE w > 2; CREATE INDEX ON t (upper(s));
    INSERT INTO t SELECT 2 * i, nullif(i % 100, 7), 's' || i % 40, i / 2.0, i, i % 9 FROM generate_series(0, 149) i;
    CREATE TABLE u (a int, b int, t int, name text UNIQUE, x int, PRIMARY KEY (a, b)); CREATE INDEX ON u (t);
    INSERT INTO u SELECT i / 4, i % 4, 3 * i, 'u' || i, 0 FROM generate_series(0, 99) i;
    CREATE TABLE commits (number bigint)";
/// The statements. Each `{letter}` stands for a random value, the same wherever it occurs in a statement: see [`with_values`].
const STATEMENTS: &[&str] = &[
    "SELECT v FROM t WHERE id = {i}",
    "SELECT twice FROM t WHERE id IN ({i}, {j})",
    "SELECT id, w FROM t WHERE id > {i} AND id < {i} + 6",
    "SELECT count(*) FROM t WHERE k BETWEEN {k} AND {k} + 2",
    "SELECT sum(v) FROM t WHERE k > {k} + 0.5 AND k <= {k}::bigint + 2",
    "SELECT id FROM t WHERE k = {k} OR id = {i}",
    "SELECT id, v FROM t WHERE k IS NULL AND s = 's{s}'",
    "SELECT count(*) FROM t WHERE k IS NULL",
    "SELECT k, v FROM t WHERE s = 's{s}' AND k >= {k}",
    "SELECT id FROM t WHERE upper(s) = 'S{s}'",
    "SELECT id FROM t WHERE s LIKE 's{s}%' AND k < {k}",
    "SELECT id FROM t WHERE n >= {k}.25 AND n < {k} + 3.5 AND w > 2",
    "SELECT k FROM t WHERE k > {k} ORDER BY k LIMIT 2",
    "SELECT k FROM t WHERE k < {k} ORDER BY k DESC LIMIT 1 OFFSET 1",
    "SELECT id FROM t WHERE k >= {k} AND w < 5 ORDER BY k, id LIMIT 1",
    "SELECT k FROM t ORDER BY k DESC LIMIT {l} + 8",
    "SELECT k FROM t WHERE s = 's{s}' ORDER BY k LIMIT 1",
    "SELECT k FROM t WHERE s = 's{s}' ORDER BY k DESC LIMIT 2",
    "SELECT min(id), max(id) FROM t",
    "SELECT EXISTS (SELECT FROM t WHERE k = {k} AND w > 4)",
    "SELECT t::text FROM t WHERE id = {i}",
    "SELECT a, b FROM u WHERE (a, b) > ({a}, {l}) ORDER BY a, b LIMIT 2",
    "SELECT x FROM u WHERE name = 'u{k}'",
    "SELECT u.x, t.v FROM u JOIN t ON t.id = u.t WHERE u.a = {a}",
    "SELECT t.id, u.name FROM t LEFT JOIN u ON u.t = t.id WHERE t.k = {k}",
    "SELECT id FROM t WHERE k = {k} AND NOT EXISTS (SELECT FROM u WHERE u.t = t.id)",
    "SELECT sum(x) FROM u",
    "UPDATE t SET v = (v + 1) % 1000 WHERE id = {i} RETURNING v",
    "UPDATE t SET w = {s} % 9 WHERE k = {k} RETURNING id",
    "UPDATE t SET k = {k} WHERE id = {i} RETURNING id",
    "UPDATE t SET k = nullif({k} % 10, 0) * 10 + {l}, n = {k}.5 WHERE id = {i} RETURNING id",
    "UPDATE t SET s = 's{s}' WHERE id = {i} RETURNING k",
    "UPDATE t SET id = {j} WHERE id = {i} RETURNING v",
    "UPDATE t SET k = NULL WHERE id = {i} AND v % 5 = 0 RETURNING id",
    "UPDATE u SET t = {i}, x = (SELECT count(*) FROM t WHERE k = {k}) WHERE a = {a} AND b = {l} RETURNING x",
    "UPDATE u SET name = 'u{k}' WHERE a = {a} AND b = {l} RETURNING name",
    "INSERT INTO t VALUES ({i}, {k}, 's{s}', {k}, {j}, {l})",
    "INSERT INTO t VALUES ({i}, {k}, 's{s}', {k}.5, 0, {l} + 2) ON CONFLICT DO NOTHING RETURNING id",
    "INSERT INTO t VALUES ({i}, {k}, 's{s}', 0, 0, 0) ON CONFLICT (id) DO UPDATE SET v = t.v + 1 WHERE t.w > 3 RETURNING v",
    "INSERT INTO u VALUES ({a}, {l}, {i}, 'u{k}', 0) ON CONFLICT DO NOTHING RETURNING a",
    "DELETE FROM t WHERE id = {i} RETURNING k",
    "DELETE FROM t WHERE k = {k} RETURNING id",
    "DELETE FROM u WHERE t = {i} RETURNING name",
];
/// The statements of READ COMMITTED transactions. One that finds its row locks the row, and so is serializable too.
const BY_KEY: &[&str] =
    &["UPDATE t SET v = (v + 7) % 1000 WHERE id = {i} RETURNING v", "UPDATE t SET k = {k}, w = {l} + 1 WHERE id = {i} RETURNING v"];

/// A statement's rows in sorted order, or its SQLSTATE.
type Answer = Result<Vec<String>, String>;
type Steps = Vec<(String, Answer)>;

fn with_values(template: &str, random: &mut Random) -> String {
    let limits = [("{i}", 299), ("{j}", 299), ("{k}", 99), ("{s}", 39), ("{a}", 24), ("{l}", 3)];
    limits.into_iter().fold(template.to_string(), |sql, (name, limit)| sql.replace(name, &random.between(0, limit).to_string()))
}

async fn answer(client: &Client, sql: &str) -> Result<Answer> {
    match lines(client, sql).await {
        Ok(mut rows) => {
            rows.sort();
            Ok(Ok(rows))
        }
        Err(error) => match error.downcast_ref().and_then(tokio_postgres::Error::code) {
            Some(state) if ["40001", "40P01", "23505"].contains(&state.code()) => Ok(Err(state.code().to_string())),
            _ => Err(error),
        },
    }
}

/// Runs one transaction, and returns its steps if it has committed.
async fn transact(client: &Client, random: &mut Random, number: u64) -> Result<Option<Steps>> {
    let is_serializable = random.chance(85);
    let level = if is_serializable { "SERIALIZABLE" } else { "READ COMMITTED" };
    client.batch_execute(&format!("BEGIN ISOLATION LEVEL {level}; SET LOCAL quire.row_programs = {}", random.chance(80))).await?;
    let (mut steps, mut is_alive) = (Steps::new(), true);
    for _ in 0..if is_serializable { random.between(1, 4) } else { 1 } {
        let template = *random.pick(if is_serializable { STATEMENTS } else { BY_KEY });
        let sql = with_values(template, random);
        let has_savepoint = is_serializable && random.chance(20);
        let sql = if has_savepoint { format!("SAVEPOINT s; {sql}") } else { sql };
        let found = answer(client, &sql).await?;
        is_alive = found.as_ref().map_or_else(|state| has_savepoint && state == "23505", |rows| is_serializable || !rows.is_empty());
        let undoes = has_savepoint && (found.is_err() || random.chance(50));
        steps.push((sql, found));
        if !is_alive {
            break;
        }
        if undoes {
            steps.push(("ROLLBACK TO s".to_string(), answer(client, "ROLLBACK TO s").await?));
        }
    }
    if is_alive && answer(client, &format!("INSERT INTO commits VALUES ({number}); COMMIT")).await?.is_ok() {
        return Ok(Some(steps));
    }
    client.batch_execute("ROLLBACK").await?;
    Ok(None)
}

#[derive(Default)]
struct Progress {
    begun: AtomicU64,
    committed: AtomicU64,
    is_over: AtomicBool,
}

async fn keep_transacting(client: Client, mut random: Random, progress: Arc<Progress>) -> Result<Vec<(u64, Steps)>> {
    client.batch_execute("SET deadlock_timeout = '20ms'").await?;
    let mut committed = vec![];
    while !progress.is_over.load(Ordering::Relaxed) {
        let number = progress.begun.fetch_add(1, Ordering::Relaxed);
        if let Some(steps) = transact(&client, &mut random, number).await? {
            committed.push((number, steps));
            progress.committed.fetch_add(1, Ordering::Relaxed);
        }
    }
    Ok(committed)
}

pub(crate) async fn run(mut length: Length) -> Result<()> {
    let mut quire = Quire::builder().compute_nodes(2).seal_rows(200).start().await?;
    let observer = quire.connect().await?;
    observer.batch_execute(TABLES).await?;
    let (progress, mut clients) = (Arc::new(Progress::default()), JoinSet::new());
    for number in 0..CLIENTS {
        let client = quire.connect_to(number as usize % 2).await?;
        clients.spawn(keep_transacting(client, Random::new(length.first_seed, number), progress.clone()));
    }
    while !length.is_over(progress.committed.load(Ordering::Relaxed)) {
        clients.try_join_next().transpose()?.transpose()?;
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    progress.is_over.store(true, Ordering::Relaxed);
    let committed = clients.join_all().await.into_iter().collect::<Result<Vec<_>>>()?;
    let mut committed: HashMap<u64, Steps> = committed.into_iter().flatten().collect();
    println!("seed {}: {} of {} transactions have committed", length.first_seed, committed.len(), progress.begun.load(Ordering::Relaxed));

    let postgres = Postgres::start()?;
    postgres.create_database("quire")?;
    let theirs = connect(&postgres.address).await?;
    theirs.batch_execute(TABLES).await?;
    for number in lines(&observer, "SELECT number FROM commits ORDER BY ctid").await? {
        let steps = committed.remove(&number.parse()?).with_context(|| format!("transaction {number} has failed, and its row is there"))?;
        theirs.batch_execute("BEGIN").await?;
        for (sql, ours) in &steps {
            let serial = answer(&theirs, sql).await?;
            ensure!(serial == *ours, "{sql}\ngave {ours:?}, and gives {serial:?} in the order of commits. The transaction: {steps:#?}");
        }
        theirs.batch_execute("COMMIT").await?;
    }
    ensure!(committed.is_empty(), "{} committed transactions have no row", committed.len());
    for sql in ["TABLE t", "TABLE u"] {
        ensure!(answer(&observer, sql).await? == answer(&theirs, sql).await?, "{sql} differs in the end");
    }
    quire.stop().await
}
