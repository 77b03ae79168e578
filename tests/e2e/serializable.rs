//! Which concurrent writes make a SERIALIZABLE transaction fail: those that change the ranges and columns that it has read, and no others.

use anyhow::{Context, Result, ensure};
use quire_tests::{Quire, sqlstate};

const TABLE: &str = "
    DROP TABLE IF EXISTS t; CREATE TABLE t (id int PRIMARY KEY, room int, at date, email text UNIQUE, name text, visits int);
    CREATE INDEX ON t (room, at);
    INSERT INTO t SELECT i, i / 10, date '2030-01-01' + i % 10, 'u' || i, 'n' || i, 0 FROM generate_series(10, 999) i";
const BOOKED: &str = "SELECT count(*) FROM t WHERE room = 5 AND at >= '2030-01-03' AND at < '2030-01-06'";
const NAME: &str = "SELECT name FROM t WHERE email = 'u50'";
const FIRST: &str = "SELECT name FROM t WHERE id > 20 ORDER BY id LIMIT 2";

/// A read, a write of another transaction, and whether the two conflict.
const CASES: &[(&str, &str, bool)] = &[
    (BOOKED, "INSERT INTO t VALUES (1, 5, '2030-01-05')", true),
    (BOOKED, "INSERT INTO t VALUES (1, 5, '2030-01-06'), (2, 6, '2030-01-04'), (3, 5, NULL)", false),
    (BOOKED, "UPDATE t SET room = 5 WHERE id = 73", true),
    (BOOKED, "UPDATE t SET room = 7 WHERE id = 53", true),
    (BOOKED, "UPDATE t SET room = 8 WHERE id = 73", false),
    (BOOKED, "UPDATE t SET visits = 1, room = room", false),
    (BOOKED, "DELETE FROM t WHERE id = 52", true),
    (BOOKED, "DELETE FROM t WHERE id = 51", false),
    (BOOKED, "DELETE FROM t WHERE room > 5", false),
    (BOOKED, "DELETE FROM t WHERE room > 4", true),
    (BOOKED, "SAVEPOINT s; DELETE FROM t WHERE id = 52; ROLLBACK TO s; DELETE FROM t WHERE id = 51", false),
    (NAME, "UPDATE t SET name = '' WHERE id = 50", true),
    (NAME, "UPDATE t SET name = '' WHERE id = 51", false),
    (NAME, "UPDATE t SET visits = 1 WHERE id = 50", false),
    (NAME, "UPDATE t SET email = NULL WHERE id = 50", true),
    (NAME, "MERGE INTO t USING (VALUES (50)) v (id) ON t.id = v.id WHEN MATCHED THEN DELETE", true),
    ("SELECT name FROM t WHERE email = 'new'", "UPDATE t SET email = 'new' WHERE id = 60", true),
    ("SELECT name FROM t WHERE id = 50", "UPDATE t SET visits = 1 WHERE id = 50", false),
    ("SELECT ctid FROM t WHERE id = 50", "UPDATE t SET visits = visits WHERE id = 50", true),
    ("SELECT t FROM t WHERE id = 50", "UPDATE t SET visits = 1 WHERE id = 50", true),
    ("SELECT count(*) FROM t", "UPDATE t SET name = ''", false),
    ("SELECT count(*) FROM t", "INSERT INTO t VALUES (1)", true),
    ("SELECT max(visits) FROM t", "UPDATE t SET visits = 1 WHERE id = 50", true),
    ("SELECT id FROM t WHERE visits > 0", "UPDATE t SET visits = 1 WHERE id = 50", true),
    ("SELECT id FROM t WHERE room IS NULL", "INSERT INTO t VALUES (1)", true),
    ("SELECT id FROM t WHERE room IS NULL", "INSERT INTO t VALUES (1, 1)", false),
    ("SELECT name FROM t WHERE room IN (5, 70)", "INSERT INTO t VALUES (1, 6)", false),
    (FIRST, "DELETE FROM t WHERE id = 22", true),
    ("SAVEPOINT s; INSERT INTO t VALUES (1, 1); ROLLBACK TO s; INSERT INTO t VALUES (2)", "INSERT INTO t VALUES (1, 2)", true),
    ("DO $$ BEGIN INSERT INTO t VALUES (1); RAISE 'no'; EXCEPTION WHEN others THEN END $$", "INSERT INTO t VALUES (1)", true),
    ("SAVEPOINT s; SELECT name FROM t WHERE id = 50; ROLLBACK TO s", "DELETE FROM t WHERE id = 50", true),
];
/// The cases in which only a search through an index is exact enough.
const OF_SEARCHES: &[(&str, &str, bool)] = &[
    (FIRST, "DELETE FROM t WHERE id = 23; INSERT INTO t VALUES (1000)", false),
    ("SELECT name FROM t WHERE id = 50; INSERT INTO t VALUES (60) ON CONFLICT DO NOTHING", "INSERT INTO t VALUES (1)", false),
    ("INSERT INTO t VALUES (60) ON CONFLICT DO NOTHING; SELECT name FROM t WHERE room = 1", "DELETE FROM t WHERE id = 12", true),
    ("SELECT b.name FROM t a JOIN t b ON b.id = a.room WHERE a.id = 500", "UPDATE t SET name = '' WHERE id = 51", false),
    ("SELECT b.name FROM t a JOIN t b ON b.id = a.room WHERE a.id = 500", "UPDATE t SET name = '' WHERE id = 50", true),
];

#[tokio::test]
async fn only_writes_of_what_was_read_conflict() -> Result<()> {
    let mut quire = Quire::builder().compute_nodes(2).start().await?;
    let (reader, writer) = (quire.connect_to(0).await?, quire.connect_to(1).await?);
    reader.batch_execute("CREATE TABLE results (n int)").await?;
    for (row_programs, cases) in [(true, CASES), (false, CASES), (true, OF_SEARCHES)] {
        for (read, write, conflicts) in cases {
            let case = || format!("{read} beside {write}, with row programs {row_programs}");
            let begin = format!("BEGIN ISOLATION LEVEL SERIALIZABLE; SET LOCAL quire.row_programs = {row_programs}");
            reader.batch_execute(TABLE).await?;
            reader.batch_execute(&format!("{begin}; {read}; INSERT INTO results VALUES (1)")).await.with_context(case)?;
            // The check of that statement has named the table to the leader, so a writer at READ COMMITTED sends its footprint too.
            writer
                .batch_execute(&format!("BEGIN; SET LOCAL quire.row_programs = {row_programs}; {write}; COMMIT"))
                .await
                .with_context(case)?;
            if *conflicts {
                ensure!(sqlstate(&reader, "COMMIT").await.with_context(case)? == "40001", case());
            } else {
                reader.batch_execute("INSERT INTO results VALUES (2); COMMIT").await.with_context(case)?;
            }
        }
    }
    quire.stop().await
}

#[tokio::test]
async fn the_first_statement_after_a_conflict_fails() -> Result<()> {
    let mut quire = Quire::builder().compute_nodes(2).start().await?;
    let (one, two) = (quire.connect_to(0).await?, quire.connect_to(1).await?);
    one.batch_execute(TABLE).await?;
    for client in [&one, &two] {
        client.batch_execute(&format!("BEGIN ISOLATION LEVEL SERIALIZABLE; {BOOKED}")).await?;
    }
    one.batch_execute("INSERT INTO t VALUES (1, 5, '2030-01-04'); COMMIT").await?;
    ensure!(sqlstate(&two, "INSERT INTO t VALUES (2, 5, '2030-01-04')").await? == "40001");
    two.batch_execute("ROLLBACK").await?;
    quire.stop().await
}
