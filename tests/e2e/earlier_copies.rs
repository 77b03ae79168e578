//! A clone or a branch of an earlier point shows a role nothing that `quire.as_of` keeps from the role, unless that was the role's own.

use anyhow::Result;
use quire_tests::{Quire, connect_with, lines, sqlstate};
use tokio_postgres::Client;

use crate::undo::{each, point};

/// Returns sessions of a superuser and of the database's owner `dev`, who may read the history.
async fn with_dev(quire: &Quire) -> Result<(Client, Client)> {
    let admin = quire.connect().await?;
    let roles = "CREATE ROLE dev LOGIN CREATEDB; CREATE ROLE other; CREATE ROLE quire_read_history ROLE dev;
        GRANT ALL ON SCHEMA public TO dev, other";
    each(&admin, &[roles, "ALTER DATABASE quire OWNER TO dev"]).await?;
    Ok((admin, connect_with(quire.address(), "user=dev").await?))
}

#[tokio::test]
async fn a_copy_brings_back_only_what_was_the_roles_own() -> Result<()> {
    let quire = Quire::dev().await?;
    let (admin, dev) = with_dev(&quire).await?;
    let cases = [
        ("other", "ALTER TABLE t DROP ssn; ALTER TABLE t OWNER TO dev"),
        ("other", "ALTER TABLE t ALTER ssn TYPE int USING 0; ALTER TABLE t OWNER TO dev"),
        ("dev", "ALTER TABLE t OWNER TO other; DROP TABLE t"),
    ];
    for (owner, since) in cases {
        let table = format!("DROP TABLE IF EXISTS t; CREATE TABLE t AS SELECT 1 AS id, 'secret' AS ssn; ALTER TABLE t OWNER TO {owner}");
        admin.batch_execute(&table).await?;
        let then = point(&admin).await?;
        each(&admin, &since.split("; ").collect::<Vec<_>>()).await?;
        for sql in [format!("CREATE TABLE copy CLONE t {then}"), format!("CREATE DATABASE copy TEMPLATE quire {then}")] {
            assert_eq!(sqlstate(&dev, &sql).await?, "42501", "{since}: {sql}");
        }
        each(&admin, &[&format!("CREATE TABLE copy CLONE t {then}"), "DROP TABLE copy"]).await?;
    }
    dev.batch_execute("CREATE TABLE own AS SELECT 1 AS id, 'mine' AS ssn; CREATE TABLE gone AS SELECT 2 AS id").await?;
    let then = point(&dev).await?;
    each(&dev, &["ALTER TABLE own DROP ssn; DROP TABLE gone", &format!("CREATE DATABASE copy TEMPLATE quire {then}")]).await?;
    each(&dev, &[&format!("CREATE TABLE own_then CLONE own {then}"), &format!("CREATE TABLE gone_then CLONE gone {then}")]).await?;
    assert_eq!(lines(&dev, "SELECT ssn, gone_then.id FROM own_then, gone_then").await?, ["mine|2"]);
    Ok(())
}

#[tokio::test]
async fn a_branch_does_not_apply_another_roles_policy_to_earlier_rows() -> Result<()> {
    let quire = Quire::dev().await?;
    let (admin, dev) = with_dev(&quire).await?;
    let tables = "CREATE TABLE members AS SELECT 'dev' AS name; CREATE TABLE docs AS SELECT 'secret' AS body;
        CREATE FUNCTION is_member() RETURNS bool LANGUAGE sql STABLE AS 'SELECT current_user IN (SELECT name FROM members)';
        ALTER TABLE docs ENABLE ROW LEVEL SECURITY; CREATE POLICY readers ON docs USING (true); GRANT SELECT ON members, docs TO dev";
    admin.batch_execute(tables).await?;
    let branch = format!("CREATE DATABASE past TEMPLATE quire {}", point(&admin).await?);
    admin.batch_execute("DELETE FROM members").await?;
    for condition in ["current_user IN (SELECT name FROM members)", "is_member()"] {
        admin.batch_execute(&format!("ALTER POLICY readers ON docs USING ({condition})")).await?;
        assert_eq!(sqlstate(&dev, &branch).await?, "42501", "{condition}");
        each(&admin, &[&branch, "DROP DATABASE past"]).await?;
    }
    admin.batch_execute("ALTER POLICY readers ON docs USING (body <> 'secret')").await?;
    dev.batch_execute(&branch).await?;
    assert_eq!(lines(&connect_with(quire.address(), "user=dev dbname=past").await?, "SELECT count(*) FROM docs").await?, ["0"]);
    Ok(())
}
