//! No count that a role can read tells the values of rows that a policy or a barrier view hides from the role.

use anyhow::Result;
use quire_tests::{Quire, connect_with, lines};
use tokio_postgres::Client;

/// Two salaries to probe for. Only a hidden row of another tenant has the first, and no row has the second.
const PAYS: [u32; 2] = [900_300, 900_301];

const SETUP: &str = "
    CREATE ROLE tenant LOGIN;
    CREATE TABLE members AS SELECT 'tenant' AS name, 1 AS team;
    CREATE TABLE plain AS SELECT i AS id, i % 3 AS team, 900000 + i * 100 AS pay FROM generate_series(1, 3000) i;
    CREATE TABLE indexed AS TABLE plain;
    CREATE INDEX ON indexed (pay);
    CREATE TABLE unseen AS TABLE plain;
    CREATE VIEW barrier WITH (security_barrier) AS SELECT u.* FROM unseen u JOIN members m USING (team) WHERE m.name = current_user;
    ALTER TABLE plain ENABLE ROW LEVEL SECURITY;
    ALTER TABLE indexed ENABLE ROW LEVEL SECURITY;
    CREATE POLICY own ON plain USING (team::text = '1');
    CREATE POLICY own ON indexed USING (team IN (SELECT team FROM members WHERE name = current_user));
    GRANT ALL ON plain, indexed, barrier, members TO tenant";

async fn tenant_of(quire: &Quire) -> Result<(Client, Client)> {
    let admin = quire.connect().await?;
    admin.batch_execute(SETUP).await?;
    // A node has statistics of a small table once it has read the table, and from then on the plans stay as they are.
    admin.batch_execute("TABLE members; TABLE plain; TABLE indexed; TABLE unseen").await?;
    Ok((admin, connect_with(quire.address(), "user=tenant").await?))
}

#[tokio::test]
async fn explain_analyze_is_the_same_whether_a_hidden_row_matches_or_not() -> Result<()> {
    let quire = Quire::dev().await?;
    let (admin, tenant) = tenant_of(&quire).await?;
    let statements = [
        "SELECT id FROM plain WHERE pay = $",
        "SELECT id FROM indexed WHERE pay = $",
        "SELECT id FROM barrier WHERE pay = $",
        "SELECT count(*) FROM plain WHERE pay <= $ AND id = 3",
        "UPDATE plain SET id = 0 WHERE pay = $",
        "DELETE FROM indexed WHERE pay = $",
        "WITH gone AS (DELETE FROM plain WHERE pay = $ RETURNING id) TABLE gone",
    ];
    for settings in ["RESET ALL", "SET quire.row_programs = off", "SET quire.explain_operators = on"] {
        tenant.batch_execute(settings).await?;
        for (sql, format) in statements.into_iter().flat_map(|sql| ["TEXT", "JSON"].map(|format| (sql, format))) {
            let mut plans = vec![];
            for pay in PAYS.map(|pay| pay.to_string()) {
                let options = format!("ANALYZE, VERBOSE, BUFFERS, COSTS OFF, TIMING OFF, SUMMARY OFF, FORMAT {format}");
                let plan = lines(&tenant, &format!("EXPLAIN ({options}) {}", sql.replace('$', &pay))).await?;
                plans.push(plan.join("\n").replace(&pay, "$"));
            }
            assert_eq!(plans[0], plans[1], "{settings}: {sql}");
        }
    }
    let statistics = lines(&tenant, "EXPLAIN VERBOSE SELECT pay FROM plain").await?.concat();
    assert!(!statistics.contains("1200000"), "the greatest pay is hidden: {statistics}");

    tenant.batch_execute("RESET ALL").await?;
    let analyzed = "EXPLAIN (ANALYZE, COSTS OFF, TIMING OFF, SUMMARY OFF) SELECT id FROM plain WHERE pay <= 900400";
    assert!(lines(&tenant, analyzed).await?[0].ends_with("(actual rows=2 loops=1)"));
    assert!(lines(&admin, analyzed).await?.concat().contains("Rows Removed by Filter"));
    Ok(())
}

#[tokio::test]
async fn statistics_and_profiles_have_no_counts_of_scans_for_a_role_with_hidden_rows() -> Result<()> {
    let quire = Quire::dev().await?;
    let (admin, tenant) = tenant_of(&quire).await?;
    let slow = "SELECT pg_sleep(0.2), count(*) FROM plain WHERE pay < 900500";
    tenant.batch_execute(&format!("SET quire.row_programs = off; {slow}; SELECT * FROM indexed WHERE pay = 900300")).await?;
    let counts = [
        "SELECT sum(seq_tup_read + coalesce(idx_tup_fetch, 0)) > 0 FROM pg_stat_user_tables",
        "SELECT sum(seq_scan + coalesce(idx_scan, 0)) > 0 FROM pg_stat_user_tables",
        "SELECT sum(tup_returned) > 0 FROM pg_stat_database",
        "SELECT sum(memory_bytes + pages_hit + pages_read) > 0 FROM quire_nodes",
        "SELECT bool_or(plan ~ '\"rows\":[0-9]') FROM quire_profiles WHERE query LIKE '%pg_sleep%'",
    ];
    for sql in counts {
        assert_eq!(lines(&tenant, sql).await?, ["f"], "{sql}");
    }
    admin.batch_execute("GRANT pg_read_all_stats TO tenant").await?;
    for sql in counts.into_iter().filter(|sql| !sql.contains("quire_nodes")) {
        assert_eq!(lines(&tenant, sql).await?, ["t"], "{sql}");
    }
    Ok(())
}
