//! Hermitage's anomalies (github.com/ept/hermitage), level by level, between two compute nodes.
//!
//! Anomalies happen, and sessions wait and fail, as in PostgreSQL.

use anyhow::{Context, Result};
use quire_tests::Quire;

use crate::schedules;

const LEVELS: [&str; 3] = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];

/// A [schedule](crate::schedules) whose sessions have begun a transaction.
type Case = &'static str;

/// G0, write cycles.
const G0: [Case; 3] = [
    "
1 UPDATE test SET value = 11 WHERE id = 1
2 UPDATE test SET value = 12 WHERE id = 1 <waits for 1>
1 UPDATE test SET value = 21 WHERE id = 2
1 COMMIT
2 <ends>
1 SELECT * FROM test => 1|11 2|21
2 UPDATE test SET value = 22 WHERE id = 2
2 COMMIT
1 SELECT * FROM test => 1|12 2|22
",
    G0_SNAPSHOT,
    G0_SNAPSHOT,
];
const G0_SNAPSHOT: Case = "
1 UPDATE test SET value = 11 WHERE id = 1
2 UPDATE test SET value = 12 WHERE id = 1 <waits for 1>
1 UPDATE test SET value = 21 WHERE id = 2
1 COMMIT
2 <ends> !40001
1 SELECT * FROM test => 1|11 2|21
";

/// G1a, aborted reads.
const G1A: Case = "
1 UPDATE test SET value = 101 WHERE id = 1
2 SELECT * FROM test => 1|10 2|20
1 ROLLBACK
2 SELECT * FROM test => 1|10 2|20
2 COMMIT
";

/// G1b, intermediate reads.
const G1B: [Case; 3] = [
    "
1 UPDATE test SET value = 101 WHERE id = 1
2 SELECT * FROM test => 1|10 2|20
1 UPDATE test SET value = 11 WHERE id = 1
1 COMMIT
2 SELECT * FROM test => 1|11 2|20
2 COMMIT
",
    G1B_SNAPSHOT,
    G1B_SNAPSHOT,
];
const G1B_SNAPSHOT: Case = "
1 UPDATE test SET value = 101 WHERE id = 1
2 SELECT * FROM test => 1|10 2|20
1 UPDATE test SET value = 11 WHERE id = 1
1 COMMIT
2 SELECT * FROM test => 1|10 2|20
2 COMMIT
";

/// G1c, circular information flow. PostgreSQL behaves alike; at SERIALIZABLE the second COMMIT fails.
const G1C: [Case; 3] = [
    G1C_ALLOWED,
    G1C_ALLOWED,
    "
1 UPDATE test SET value = 11 WHERE id = 1
2 UPDATE test SET value = 22 WHERE id = 2
1 SELECT * FROM test WHERE id = 2 => 2|20
2 SELECT * FROM test WHERE id = 1 => 1|10
1 COMMIT
2 COMMIT !40001
",
];
const G1C_ALLOWED: Case = "
1 UPDATE test SET value = 11 WHERE id = 1
2 UPDATE test SET value = 22 WHERE id = 2
1 SELECT * FROM test WHERE id = 2 => 2|20
2 SELECT * FROM test WHERE id = 1 => 1|10
1 COMMIT
2 COMMIT
";

/// OTV, observed transaction vanishes.
const OTV: [Case; 3] = [
    "
1 UPDATE test SET value = 11 WHERE id = 1
1 UPDATE test SET value = 19 WHERE id = 2
2 UPDATE test SET value = 12 WHERE id = 1 <waits for 1>
1 COMMIT
2 <ends>
3 SELECT * FROM test => 1|11 2|19
2 UPDATE test SET value = 18 WHERE id = 2
3 SELECT * FROM test => 1|11 2|19
2 COMMIT
3 SELECT * FROM test => 1|12 2|18
3 COMMIT
",
    OTV_SNAPSHOT,
    OTV_SNAPSHOT,
];
const OTV_SNAPSHOT: Case = "
1 UPDATE test SET value = 11 WHERE id = 1
1 UPDATE test SET value = 19 WHERE id = 2
2 UPDATE test SET value = 12 WHERE id = 1 <waits for 1>
1 COMMIT
3 SELECT * FROM test => 1|11 2|19
2 <ends> !40001
3 SELECT * FROM test => 1|11 2|19
3 COMMIT
";

/// PMP, predicate-many-preceders, of a read.
const PMP: [Case; 3] = [
    "
1 SELECT * FROM test WHERE value = 30 =>
2 INSERT INTO test VALUES (3, 30)
2 COMMIT
1 SELECT * FROM test WHERE value % 3 = 0 => 3|30
1 COMMIT
",
    PMP_SNAPSHOT,
    PMP_SNAPSHOT,
];
const PMP_SNAPSHOT: Case = "
1 SELECT * FROM test WHERE value = 30 =>
2 INSERT INTO test VALUES (3, 30)
2 COMMIT
1 SELECT * FROM test WHERE value % 3 = 0 =>
1 COMMIT
";

/// PMP of a write. At READ COMMITTED the DELETE looks again only at the row that it has waited for, and deletes nothing.
const PMP_WRITE: [Case; 3] = [
    "
1 UPDATE test SET value = value + 10
2 SELECT * FROM test => 1|10 2|20
2 DELETE FROM test WHERE value = 20 <waits for 1>
1 COMMIT
2 <ends>
2 COMMIT
1 SELECT * FROM test => 1|20 2|30
",
    PMP_WRITE_SNAPSHOT,
    PMP_WRITE_SNAPSHOT,
];
const PMP_WRITE_SNAPSHOT: Case = "
1 UPDATE test SET value = value + 10
2 SELECT * FROM test => 1|10 2|20
2 DELETE FROM test WHERE value = 20 <waits for 1>
1 COMMIT
2 <ends> !40001
1 SELECT * FROM test => 1|20 2|30
";

/// P4, lost update. READ COMMITTED allows it.
const P4: [Case; 3] = [
    "
1 SELECT * FROM test WHERE id = 1 => 1|10
2 SELECT * FROM test WHERE id = 1 => 1|10
1 UPDATE test SET value = 11 WHERE id = 1
2 UPDATE test SET value = 11 WHERE id = 1 <waits for 1>
1 COMMIT
2 <ends>
2 COMMIT
",
    P4_SNAPSHOT,
    P4_SNAPSHOT,
];
const P4_SNAPSHOT: Case = "
1 SELECT * FROM test WHERE id = 1 => 1|10
2 SELECT * FROM test WHERE id = 1 => 1|10
1 UPDATE test SET value = 11 WHERE id = 1
2 UPDATE test SET value = 11 WHERE id = 1 <waits for 1>
1 COMMIT
2 <ends> !40001
";

/// G-single, read skew.
const G_SINGLE: [Case; 3] = [
    "
1 SELECT * FROM test WHERE id = 1 => 1|10
2 SELECT * FROM test WHERE id = 1 => 1|10
2 SELECT * FROM test WHERE id = 2 => 2|20
2 UPDATE test SET value = 12 WHERE id = 1
2 UPDATE test SET value = 18 WHERE id = 2
2 COMMIT
1 SELECT * FROM test WHERE id = 2 => 2|18
1 COMMIT
",
    G_SINGLE_SNAPSHOT,
    G_SINGLE_SNAPSHOT,
];
const G_SINGLE_SNAPSHOT: Case = "
1 SELECT * FROM test WHERE id = 1 => 1|10
2 SELECT * FROM test WHERE id = 1 => 1|10
2 SELECT * FROM test WHERE id = 2 => 2|20
2 UPDATE test SET value = 12 WHERE id = 1
2 UPDATE test SET value = 18 WHERE id = 2
2 COMMIT
1 SELECT * FROM test WHERE id = 2 => 2|20
1 COMMIT
";

/// G-single by predicates.
const G_SINGLE_PREDICATES: [Case; 3] = [
    "
1 SELECT * FROM test WHERE value % 5 = 0 => 1|10 2|20
2 UPDATE test SET value = 12 WHERE value = 10
2 COMMIT
1 SELECT * FROM test WHERE value % 3 = 0 => 1|12
1 COMMIT
",
    G_SINGLE_PREDICATES_SNAPSHOT,
    G_SINGLE_PREDICATES_SNAPSHOT,
];
const G_SINGLE_PREDICATES_SNAPSHOT: Case = "
1 SELECT * FROM test WHERE value % 5 = 0 => 1|10 2|20
2 UPDATE test SET value = 12 WHERE value = 10
2 COMMIT
1 SELECT * FROM test WHERE value % 3 = 0 =>
1 COMMIT
";

/// G-single by a write predicate. At READ COMMITTED the DELETE finds nothing, at the higher levels it fails at once.
const G_SINGLE_WRITE: [Case; 3] = [
    "
1 SELECT * FROM test WHERE id = 1 => 1|10
2 SELECT * FROM test => 1|10 2|20
2 UPDATE test SET value = 12 WHERE id = 1
2 UPDATE test SET value = 18 WHERE id = 2
2 COMMIT
1 DELETE FROM test WHERE value = 20
1 COMMIT
2 SELECT * FROM test => 1|12 2|18
",
    G_SINGLE_WRITE_SNAPSHOT,
    G_SINGLE_WRITE_SNAPSHOT,
];
const G_SINGLE_WRITE_SNAPSHOT: Case = "
1 SELECT * FROM test WHERE id = 1 => 1|10
2 SELECT * FROM test => 1|10 2|20
2 UPDATE test SET value = 12 WHERE id = 1
2 UPDATE test SET value = 18 WHERE id = 2
2 COMMIT
1 DELETE FROM test WHERE value = 20 !40001
2 SELECT * FROM test => 1|12 2|18
";

/// G-single (read skew) by a write predicate, where the other transaction rolls back.
const G_SINGLE_WRITE_2: Case = "
1 SELECT * FROM test WHERE id = 1 => 1|10
2 SELECT * FROM test => 1|10 2|20
2 UPDATE test SET value = 12 WHERE id = 1
1 DELETE FROM test WHERE value = 20
2 UPDATE test SET value = 18 WHERE id = 2 <waits for 1>
1 ROLLBACK
2 <ends>
2 COMMIT
1 SELECT * FROM test => 1|12 2|18
";

/// G2-item, write skew. PostgreSQL: prevented at SERIALIZABLE only.
const G2_ITEM: [Case; 3] = [
    G2_ITEM_ALLOWED,
    G2_ITEM_ALLOWED,
    "
1 SELECT * FROM test WHERE id IN (1, 2) => 1|10 2|20
2 SELECT * FROM test WHERE id IN (1, 2) => 1|10 2|20
1 UPDATE test SET value = 11 WHERE id = 1
2 UPDATE test SET value = 21 WHERE id = 2
1 COMMIT
2 COMMIT !40001
",
];
const G2_ITEM_ALLOWED: Case = "
1 SELECT * FROM test WHERE id IN (1, 2) => 1|10 2|20
2 SELECT * FROM test WHERE id IN (1, 2) => 1|10 2|20
1 UPDATE test SET value = 11 WHERE id = 1
2 UPDATE test SET value = 21 WHERE id = 2
1 COMMIT
2 COMMIT
";

/// G2, anti-dependency cycles by predicates.
const G2: [Case; 3] = [
    G2_ALLOWED,
    G2_ALLOWED,
    "
1 SELECT * FROM test WHERE value % 3 = 0 =>
2 SELECT * FROM test WHERE value % 3 = 0 =>
1 INSERT INTO test VALUES (3, 30)
2 INSERT INTO test VALUES (4, 42)
1 COMMIT
2 COMMIT !40001
",
];
const G2_ALLOWED: Case = "
1 SELECT * FROM test WHERE value % 3 = 0 =>
2 SELECT * FROM test WHERE value % 3 = 0 =>
1 INSERT INTO test VALUES (3, 30)
2 INSERT INTO test VALUES (4, 42)
1 COMMIT
2 COMMIT
";

/// G2 (write skew) on absent keys: each transaction finds the other's key missing, and inserts its own.
const G2_ABSENT: [Case; 3] = [
    G2_ABSENT_ALLOWED,
    G2_ABSENT_ALLOWED,
    "
1 SELECT * FROM test WHERE id = 4 =>
2 SELECT * FROM test WHERE id = 3 =>
1 INSERT INTO test VALUES (3, 30)
2 INSERT INTO test VALUES (4, 42)
1 COMMIT
2 COMMIT !40001
",
];
const G2_ABSENT_ALLOWED: Case = "
1 SELECT * FROM test WHERE id = 4 =>
2 SELECT * FROM test WHERE id = 3 =>
1 INSERT INTO test VALUES (3, 30)
2 INSERT INTO test VALUES (4, 42)
1 COMMIT
2 COMMIT
";

/// Fekete's read-only anomaly, G2 with two anti-dependency edges. PostgreSQL behaves alike.
const G2_TWO_EDGES: [Case; 3] = [
    "
1 SELECT * FROM test => 1|10 2|20
2 UPDATE test SET value = value + 5 WHERE id = 2
2 COMMIT
3 SELECT * FROM test => 1|10 2|25
3 COMMIT
1 UPDATE test SET value = 0 WHERE id = 1
1 COMMIT
",
    "
1 SELECT * FROM test => 1|10 2|20
2 UPDATE test SET value = value + 5 WHERE id = 2
2 COMMIT
3 SELECT * FROM test => 1|10 2|25
3 COMMIT
1 UPDATE test SET value = 0 WHERE id = 1
1 COMMIT
",
    "
1 SELECT * FROM test => 1|10 2|20
2 UPDATE test SET value = value + 5 WHERE id = 2
2 COMMIT
3 SELECT * FROM test => 1|10 2|25
3 COMMIT
1 UPDATE test SET value = 0 WHERE id = 1 !40001
",
];

/// Transactions on different rows do not conflict, because SERIALIZABLE checks reads by key where it can.
const OTHER_ROWS: Case = "
1 SELECT * FROM test WHERE id = 1 => 1|10
2 SELECT * FROM test WHERE id = 2 => 2|20
1 UPDATE test SET value = 11 WHERE id = 1
2 UPDATE test SET value = 21 WHERE id = 2
1 COMMIT
2 COMMIT
";

/// A row that one transaction locked without changing it can be locked by the next session, at every isolation level.
const LOCKED: [Case; 3] = [
    "
1 SELECT * FROM test WHERE id = 1 FOR UPDATE => 1|10
2 SELECT * FROM test WHERE id = 1 FOR UPDATE <waits for 1>
1 UPDATE test SET value = 21 WHERE id = 2
1 COMMIT
2 <ends> => 1|10
2 UPDATE test SET value = value + 1 WHERE id = 2
2 COMMIT
1 SELECT * FROM test => 1|10 2|22
",
    LOCKED_SNAPSHOT,
    LOCKED_SNAPSHOT,
];
const LOCKED_SNAPSHOT: Case = "
1 SELECT * FROM test WHERE id = 1 FOR UPDATE => 1|10
2 SELECT * FROM test WHERE id = 1 FOR UPDATE <waits for 1>
1 UPDATE test SET value = 21 WHERE id = 2
1 COMMIT
2 <ends> => 1|10
2 UPDATE test SET value = value + 1 WHERE id = 2 !40001
1 SELECT * FROM test => 1|10 2|21
";

/// Two sessions share a row, and a session that changes the row waits for both.
const SHARED: Case = "
1 SELECT * FROM test WHERE id = 1 FOR SHARE => 1|10
2 SELECT * FROM test WHERE id = 1 FOR SHARE => 1|10
3 UPDATE test SET value = 11 WHERE id = 1 <waits for 1>
1 COMMIT
2 SELECT * FROM test WHERE id = 1 FOR SHARE => 1|10
2 COMMIT
3 <ends>
3 COMMIT
1 SELECT * FROM test => 1|11 2|20
";

/// A session locks a row that another is changing.
const LOCKED_TOO_LATE: [Case; 3] = [
    "
2 UPDATE test SET value = 11 WHERE id = 1
1 SELECT * FROM test WHERE id = 1 FOR SHARE <waits for 2>
2 COMMIT
1 <ends> => 1|11
1 COMMIT
",
    LOCKED_TOO_LATE_SNAPSHOT,
    LOCKED_TOO_LATE_SNAPSHOT,
];
const LOCKED_TOO_LATE_SNAPSHOT: Case = "
2 UPDATE test SET value = 11 WHERE id = 1
1 SELECT * FROM test WHERE id = 1 FOR SHARE <waits for 2>
2 COMMIT
1 <ends> !40001
";

/// Rolling back to a savepoint releases the locks taken since the savepoint.
const LOCK_GIVEN_BACK: Case = "
1 SAVEPOINT s
1 SELECT * FROM test WHERE id = 1 FOR UPDATE => 1|10
1 ROLLBACK TO s
2 UPDATE test SET value = 11 WHERE id = 1
2 COMMIT
1 INSERT INTO test VALUES (3, 30)
1 COMMIT
";

/// Reads still count for conflict detection after a rollback to an earlier savepoint.
const READ_NOT_GIVEN_BACK: Case = "
1 SAVEPOINT s
1 SELECT * FROM test WHERE id = 1 => 1|10
1 ROLLBACK TO s
2 UPDATE test SET value = 11 WHERE id = 1
2 COMMIT
1 INSERT INTO test VALUES (3, 30) !40001
";

async fn run_case(quire: &Quire, level: usize, case: Case) -> Result<()> {
    let sessions = schedules::sessions(quire, 2).await?;
    for sql in
        ["DROP TABLE IF EXISTS test", "CREATE TABLE test (id int PRIMARY KEY, value int)", "INSERT INTO test VALUES (1, 10), (2, 20)"]
    {
        sessions[0].batch_execute(sql).await?;
    }
    for session in &sessions {
        session.batch_execute(&format!("BEGIN ISOLATION LEVEL {}", LEVELS[level])).await?;
    }
    schedules::run(&sessions, case).await.context(LEVELS[level])
}

/// Defines a test for each anomaly case at each of its isolation levels.
macro_rules! cases {
    ($($name:ident: $case:expr;)*) => {
        $(#[tokio::test]
        async fn $name() -> Result<()> {
            let quire = Quire::builder().compute_nodes(2).start().await?;
            let cases: [Case; 3] = $case;
            for (level, case) in cases.into_iter().enumerate() {
                run_case(&quire, level, case).await?;
            }
            Ok(())
        })*
    };
}

cases! {
    g0_write_cycles: G0;
    g1a_aborted_reads: [G1A; 3];
    g1b_intermediate_reads: G1B;
    g1c_circular_information_flow: G1C;
    otv_observed_transaction_vanishes: OTV;
    pmp_predicate_many_preceders: PMP;
    pmp_of_a_write: PMP_WRITE;
    p4_lost_update: P4;
    g_single_read_skew: G_SINGLE;
    g_single_by_predicates: G_SINGLE_PREDICATES;
    g_single_by_a_write: G_SINGLE_WRITE;
    g_single_by_a_write_that_is_taken_back: [G_SINGLE_WRITE_2; 3];
    g2_item_write_skew: G2_ITEM;
    g2_by_predicates: G2;
    g2_by_keys_that_are_not_there: G2_ABSENT;
    g2_with_two_edges: G2_TWO_EDGES;
    other_rows_do_not_conflict: [OTHER_ROWS; 3];
    rows_locked_for_update: LOCKED;
    rows_locked_for_share: [SHARED; 3];
    rows_locked_too_late: LOCKED_TOO_LATE;
    a_savepoint_gives_back_locks_but_not_what_was_read: [LOCK_GIVEN_BACK, LOCK_GIVEN_BACK, READ_NOT_GIVEN_BACK];
}
