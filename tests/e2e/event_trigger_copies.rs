//! Branches and rewinds keep event triggers, and let no role but a superuser change which of them fire.

use anyhow::Result;
use quire_tests::{Quire, connect_with, lines, sqlstate};

use crate::undo::{each, point};

const FUNCTION: &str = "CREATE FUNCTION note() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN RETURN; END'";
const TRIGGER: &str = "CREATE EVENT TRIGGER audit ON ddl_command_end EXECUTE FUNCTION note()";

/// Returns the event triggers of a database with their owners, functions and states.
async fn triggers(quire: &Quire, database: &str) -> Result<Vec<String>> {
    let client = connect_with(quire.address(), &format!("user=quire dbname={database}")).await?;
    let query = "SELECT evtname::text, evtowner::regrole::text, proname::text, evtenabled::text
        FROM pg_event_trigger JOIN pg_proc ON pg_proc.oid = evtfoid ORDER BY 1";
    lines(&client, query).await
}

/// Runs a statement as a superuser in the database `shop`, and returns the point after it. The history lists only events of tables.
async fn in_shop(quire: &Quire, sql: &str) -> Result<String> {
    let client = connect_with(quire.address(), "user=quire dbname=shop").await?;
    each(&client, &[sql, "CREATE TABLE IF NOT EXISTS steps (n int)", "INSERT INTO steps VALUES (1)"]).await?;
    point(&client).await
}

#[tokio::test]
async fn only_a_superuser_takes_back_what_happened_to_an_event_trigger() -> Result<()> {
    let quire = Quire::dev().await?;
    let admin = quire.connect().await?;
    each(&admin, &["CREATE ROLE dev LOGIN CREATEDB; CREATE ROLE quire_read_history ROLE dev", "CREATE DATABASE shop OWNER dev"]).await?;
    let dev = connect_with(quire.address(), "user=dev").await?;
    let rewind = |point: &str| point.replace("AS OF", "REWIND DATABASE shop TO");
    let without = in_shop(&quire, FUNCTION).await?;
    let enabled = in_shop(&quire, TRIGGER).await?;

    each(&dev, &[&format!("CREATE DATABASE same TEMPLATE shop {enabled}"), &format!("CREATE DATABASE bare TEMPLATE shop {without}")])
        .await?;
    assert_eq!(triggers(&quire, "same").await?, ["audit|quire|note|O"]);
    assert_eq!(triggers(&quire, "bare").await?.len(), 0);
    let owner = connect_with(quire.address(), "user=dev dbname=same").await?;
    for sql in ["ALTER EVENT TRIGGER audit DISABLE", "DROP EVENT TRIGGER audit", &FUNCTION.replace("CREATE", "CREATE OR REPLACE")] {
        assert_eq!(sqlstate(&owner, sql).await?, "42501", "{sql}");
    }
    assert_eq!(sqlstate(&dev, &rewind(&without)).await?, "42501");

    for since in ["ALTER EVENT TRIGGER audit DISABLE", "DROP EVENT TRIGGER audit"] {
        in_shop(&quire, since).await?;
        for sql in [rewind(&enabled), format!("CREATE DATABASE past TEMPLATE shop {enabled}")] {
            assert_eq!(sqlstate(&dev, &sql).await?, "42501", "{since}: {sql}");
        }
    }
    admin.batch_execute(&rewind(&enabled)).await?;
    assert_eq!(triggers(&quire, "shop").await?, ["audit|quire|note|O"]);
    let restored = in_shop(&quire, "SELECT 1").await?;
    dev.batch_execute(&rewind(&restored)).await?;
    assert_eq!(triggers(&quire, "shop").await?, ["audit|quire|note|O"]);
    dev.batch_execute("DROP DATABASE shop").await?;
    Ok(())
}

#[tokio::test]
async fn an_event_trigger_of_a_dropped_role_comes_back_disabled() -> Result<()> {
    let quire = Quire::dev().await?;
    let admin = quire.connect().await?;
    each(&admin, &["CREATE ROLE gone SUPERUSER", "SET ROLE gone", FUNCTION, TRIGGER, "RESET ROLE", "CREATE TABLE steps (n int)"]).await?;
    let then = point(&admin).await?;
    each(&admin, &["DROP OWNED BY gone", "DROP ROLE gone", &format!("CREATE DATABASE past TEMPLATE quire {then}")]).await?;
    assert_eq!(triggers(&quire, "past").await?, ["audit|quire|note|D"]);
    Ok(())
}
