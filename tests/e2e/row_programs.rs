//! Which statements run as row programs, how much they read, and what happens when they turn out large.

use anyhow::{Result, ensure};
use quire_tests::{Quire, program};
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

const TABLES: &str = "CREATE TABLE author (id int PRIMARY KEY, name text UNIQUE);
    CREATE TABLE post (id int PRIMARY KEY, author int, at int NOT NULL, parent int, state text);
    CREATE INDEX by_author ON post (author, at);
    CREATE INDEX by_time ON post (at, id);
    CREATE INDEX by_parent ON post (parent);
    CREATE INDEX drafts ON post (id) WHERE state = 'draft';
    INSERT INTO author SELECT g, 'a' || g FROM generate_series(1, 3000) g;
    INSERT INTO post SELECT g, 1 + g % 3000, g * 7919 % 30000, g / 3, CASE WHEN g % 10000 = 0 THEN 'draft' END FROM generate_series(1, 30000) g";

async fn start() -> Result<(Quire, Client)> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute(TABLES).await?;
    Ok((quire, client))
}

async fn explained(client: &Client, sql: &str) -> Result<String> {
    Ok(client.query(&format!("EXPLAIN {sql}"), &[]).await?.iter().map(|row| row.get(0)).collect::<Vec<&str>>().join("\n"))
}

/// Returns how many statements the row-at-a-time executor has completed, and how many it has abandoned.
async fn programs(quire: &mut Quire) -> Result<[u64; 2]> {
    let metrics = quire.process().metrics().await?;
    Ok(["quire_sql_row_programs_total", "quire_sql_row_programs_abandoned_total"].map(|name| program::metric(&metrics, name, &[])))
}

#[tokio::test]
async fn a_small_statement_reads_only_the_rows_that_it_needs() -> Result<()> {
    let (_quire, client) = start().await?;
    for (sql, rows_max) in [
        ("SELECT * FROM post p JOIN author a ON a.id = p.author WHERE a.name = 'a7' ORDER BY p.id LIMIT 5", 11),
        ("SELECT * FROM post p LEFT JOIN author a ON a.id = p.author WHERE (at, p.id) < (900, 5) ORDER BY at DESC, p.id DESC LIMIT 5", 11),
        ("SELECT * FROM post WHERE at > 900 OR at = 900 AND id > 5 ORDER BY at, id LIMIT 5", 6),
        ("SELECT min(at), max(at) FROM post WHERE author = 7", 10),
        ("SELECT max(at) FROM post", 1),
        ("SELECT count(*) OVER (), rank() OVER (ORDER BY at) FROM post WHERE author = 7 ORDER BY id LIMIT 3", 10),
        ("SELECT * FROM (SELECT *, rank() OVER (PARTITION BY author ORDER BY at) FROM post) p WHERE author = 7 AND rank = 1", 10),
        ("SELECT lead(id) OVER (ORDER BY at), sum(at) OVER (ORDER BY id ROWS UNBOUNDED PRECEDING) FROM post WHERE author = 7", 10),
        ("SELECT parent FROM post WHERE author = 7 EXCEPT SELECT parent FROM post WHERE id = 6", 11),
        ("SELECT (SELECT count(*) FROM unnest(ARRAY[at]) a FULL JOIN unnest(ARRAY[parent]) b ON a = b) FROM post WHERE id = 6", 1),
        ("SELECT * FROM post WHERE id = 5 OR author = 7 OR parent IN (1, 2)", 17),
        ("SELECT * FROM author WHERE name LIKE 'a299%'", 11),
        ("SELECT (SELECT count(*) FROM post WHERE author = a.id) FROM author a ORDER BY id LIMIT 2 OFFSET 100", 122),
        ("SELECT * FROM author a, LATERAL (SELECT * FROM post WHERE author = a.id ORDER BY at DESC LIMIT 2) p WHERE a.id < 4", 9),
        ("SELECT * FROM post p WHERE EXISTS (SELECT FROM author a WHERE a.id = p.author AND a.name = 'a7')", 11),
        ("SELECT * FROM author JOIN (SELECT author AS id, count(*) FROM post GROUP BY 1) n USING (id) WHERE name = 'a7'", 11),
        ("WITH RECURSIVE t AS (SELECT 3000 AS id UNION ALL SELECT p.id FROM post p JOIN t ON p.parent = t.id) TABLE t", 12),
        ("UPDATE post SET at = 0 WHERE id IN (SELECT id FROM post WHERE state = 'draft' ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED)", 4),
    ] {
        let shown = explained(&client, &format!("ANALYZE {sql}")).await?;
        let scans = shown.split("rows_scanned=").skip(1).filter_map(|rest| rest.split(',').next()?.parse::<u64>().ok());
        ensure!(shown.contains("searches=") && scans.sum::<u64>() <= rows_max, "{sql}\n{shown}");
    }
    let shown = explained(&client, "(COSTS off) SELECT at FROM author a LEFT JOIN post ON author = a.id WHERE name = 'a7' LIMIT 3").await?;
    let expected = "\
Limit
  ->  Nested Loop Left Join
        ->  Index Scan using author_name_key on author
              Index Cond: (name = 'a7'::text)
        ->  Index Scan using by_author on post
              Index Cond: (author = id)";
    ensure!(shown == expected, "{shown}");
    Ok(())
}

#[tokio::test]
async fn an_index_serves_the_order_of_a_collation() -> Result<()> {
    const WORDS: &str = r#"CREATE TABLE word (w varchar(20) COLLATE "de-x-icu");
        CREATE INDEX ON word (w);
        INSERT INTO word SELECT 'm' || g FROM generate_series(1, 3000) g;
        INSERT INTO word VALUES ('Äpfel'), ('Zebra'), (NULL)"#;
    const ENDS: &str = "SELECT min(w), max(w) FROM word";
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute(WORDS).await?;
    ensure!(quire_tests::lines(&client, ENDS).await? == ["Äpfel|Zebra"]);
    let shown = explained(&client, ENDS).await?;
    ensure!(shown.matches("using word_w_idx").count() == 2, "{shown}");
    let shown = explained(&client, "SELECT w FROM word WHERE w > 'b' ORDER BY w LIMIT 2").await?;
    ensure!(shown.contains("Index Cond: ((w)::text > 'b'::text)"), "{shown}");
    Ok(())
}

#[tokio::test]
async fn a_program_that_turns_out_large_gives_up_before_any_side_effect() -> Result<()> {
    let (mut quire, client) = start().await?;
    client.batch_execute("CREATE SEQUENCE s").await?;
    let (numbered, mut last) = (client.prepare("SELECT max(nextval('s')) FROM post WHERE id <= $1").await?, 0);
    // After the second failure in a row, one run does not try.
    for (rows, ran, abandoned) in [(10, 1, 0), (30000, 0, 1), (30000, 0, 1), (10, 0, 0), (10, 1, 0)] {
        let before = programs(&mut quire).await?;
        last += i64::from(rows);
        ensure!(client.query_one(&numbered, &[&rows]).await?.get::<_, i64>(0) == last);
        ensure!(programs(&mut quire).await? == [before[0] + ran, before[1] + abandoned], "up to {last}");
    }
    let [before, _] = programs(&mut quire).await?;
    ensure!(client.query("SELECT id FROM post WHERE state = $1", &[&"draft"]).await?.len() == 3);
    ensure!(programs(&mut quire).await?[0] == before + 1, "a parameter proves the predicate of an index");
    Ok(())
}

#[tokio::test]
async fn each_part_of_a_claim_runs_as_a_program() -> Result<()> {
    const CLAIM: &str = "WITH next AS (
            SELECT p.* FROM unnest($1::int[]) a, LATERAL (SELECT * FROM post WHERE author = a ORDER BY at LIMIT 2 FOR UPDATE SKIP LOCKED) p
        ), ranked AS (
            SELECT id, row_number() OVER (PARTITION BY author ORDER BY at) AS place, lag(id) OVER (ORDER BY id) AS before FROM next
        ), claimed AS (
            UPDATE post p SET state = now()::text, parent = before FROM ranked r WHERE p.id = r.id AND place = 1 RETURNING p.id
        ), logged AS (INSERT INTO author SELECT -id FROM claimed)
        SELECT * FROM claimed";
    let (mut quire, client) = start().await?;
    let claim = client.prepare(CLAIM).await?;
    for authors in [Vec::<i32>::new(), vec![7, 8, 9], vec![10]] {
        let [ran, abandoned] = programs(&mut quire).await?;
        ensure!(client.query(&claim, &[&authors]).await?.len() == authors.len());
        // The locking query, the two changes and the main query each have a program.
        ensure!(programs(&mut quire).await? == [ran + 4, abandoned], "{authors:?}");
    }
    Ok(())
}

#[tokio::test]
async fn common_calls_need_no_plan() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let client = quire.connect().await?;
    for sql in [
        "SELECT pg_advisory_lock(1)",
        "DO $$ BEGIN PERFORM pg_advisory_xact_lock(1, 2); END $$",
        "SELECT * FROM generate_series(current_date, current_date + 3, '1 day')",
    ] {
        let [before, _] = programs(&mut quire).await?;
        client.batch_execute(sql).await?;
        ensure!(programs(&mut quire).await?[0] > before, "{sql}");
    }
    Ok(())
}

#[tokio::test]
async fn a_large_statement_stays_a_program_where_datafusion_would_repeat_a_subquery() -> Result<()> {
    let (mut quire, client) = start().await?;
    for sql in [
        "SELECT (SELECT id FROM post b WHERE b.author = a.author AND b.at < a.at ORDER BY at DESC LIMIT 1) FROM post a",
        "SELECT (SELECT id FROM post b WHERE b.at < a.at ORDER BY at DESC LIMIT 1) FROM post a WHERE id > 5",
        "SELECT upper(state), (SELECT max(at) FROM post b WHERE b.at < a.at) FROM post a ORDER BY state",
        "SELECT (SELECT 1 FROM post b WHERE b.author = a.author AND b.id <> a.id LIMIT 1) FROM post a",
        "SELECT l.at FROM post a LEFT JOIN LATERAL (SELECT at FROM post b WHERE b.id > a.id ORDER BY id LIMIT 2) l ON true",
        "SELECT (SELECT min(abs(g - x)) FROM generate_series(1, 20) x) FROM generate_series(1, 20000) g",
        "WITH RECURSIVE t (k) AS (SELECT 0 UNION ALL SELECT (SELECT min(at) FROM post WHERE at > k) FROM t WHERE k IS NOT NULL) TABLE t",
        "WITH RECURSIVE t (n) AS (SELECT 1 UNION SELECT n + 1 FROM t WHERE n < 80000) SELECT count(*) FROM t",
    ] {
        let [ran, abandoned] = programs(&mut quire).await?;
        client.batch_execute(sql).await?;
        ensure!(programs(&mut quire).await? == [ran + 1, abandoned], "{sql}");
    }
    for sql in [
        "SELECT (SELECT max(at) FROM post b WHERE b.author = a.author) FROM post a",
        "SELECT id FROM post a WHERE EXISTS (SELECT FROM post b WHERE b.author = a.author AND b.id <> a.id LIMIT 1)",
        "SELECT random(), (SELECT max(at) FROM post b WHERE b.at < a.at) FROM post a",
        "SELECT (SELECT max(at) FROM post b WHERE b.at < a.at) FROM post a FOR UPDATE",
    ] {
        let shown = explained(&client, sql).await?;
        ensure!(!shown.contains("using by_"), "{sql}\n{shown}");
    }
    Ok(())
}

#[tokio::test]
async fn a_program_with_credit_gives_up_for_memory_and_can_be_cancelled() -> Result<()> {
    const WIDE: &str = "WITH RECURSIVE t (n, s) AS (SELECT 1, '' UNION ALL SELECT n + 1, repeat('x', 10000 + n) FROM t WHERE n < 4000)
        SELECT count(s) FROM t";
    const LONG: &str =
        "SELECT sum((SELECT max(at) FROM post WHERE at < a + b)) FROM generate_series(1, 100000) a, generate_series(1, 5000) b";
    let (mut quire, client) = start().await?;
    let [ran, abandoned] = programs(&mut quire).await?;
    ensure!(quire_tests::lines(&client, WIDE).await? == ["4000"]);
    ensure!(programs(&mut quire).await? == [ran, abandoned + 1]);
    client.batch_execute("SET statement_timeout = 300").await?;
    let error = client.batch_execute(LONG).await.err();
    ensure!(error.as_ref().and_then(tokio_postgres::Error::code) == Some(&SqlState::QUERY_CANCELED), "{error:?}");
    Ok(())
}

#[tokio::test]
async fn tools_list_the_catalogs_by_programs() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TYPE mood AS ENUM ('sad'); CREATE TABLE people (id int DEFAULT 1, moods mood[])").await?;
    for (sql, rows) in [
        (
            "WITH RECURSIVE tree AS (SELECT oid, typelem, typbasetype FROM pg_type WHERE typname = '_mood' UNION ALL
                SELECT t.oid, t.typelem, t.typbasetype FROM pg_type t, tree WHERE t.oid = tree.typelem OR t.oid = tree.typbasetype)
            TABLE tree",
            2,
        ),
        (
            "SELECT attname, pg_get_expr(adbin, adrelid) FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
                JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 LEFT JOIN pg_attrdef ON adrelid = c.oid AND adnum = attnum
            WHERE relkind = 'r' AND nspname NOT LIKE 'pg_%' AND nspname <> 'information_schema'",
            2,
        ),
        ("SELECT table_name FROM information_schema.tables WHERE table_schema = 'public'", 1),
    ] {
        let [ran, abandoned] = programs(&mut quire).await?;
        ensure!(client.query(sql, &[]).await?.len() == rows, "{sql}");
        ensure!(programs(&mut quire).await? == [ran + 1, abandoned], "{sql}");
    }
    Ok(())
}

#[tokio::test]
async fn a_script_of_functions_sees_its_own_and_what_was_committed_before_it() -> Result<()> {
    let quire = Quire::dev().await?;
    let (client, other) = (quire.connect().await?, quire.connect().await?);
    let function = |name: &str, value: &str| format!("CREATE FUNCTION {name}() RETURNS int LANGUAGE sql AS 'SELECT {value} + 1';");
    client.batch_execute(&format!("BEGIN; {} {}", function("one", "0"), function("two", "one()"))).await?;
    other.batch_execute(&function("ten", "9")).await?;
    client.batch_execute(&format!("{} {} COMMIT", function("eleven", "ten()"), function("total", "eleven() + two()"))).await?;
    ensure!(other.query_one("SELECT total()", &[]).await?.get::<_, i32>(0) == 14);
    Ok(())
}
