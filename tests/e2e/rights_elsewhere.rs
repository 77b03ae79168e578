//! Rights that reach beyond one session: other sessions' temporary objects, other databases, and the sessions of another version.

use anyhow::Result;
use quire_tests::{Quire, connect_with, lines, sqlstate, until_lines};

use crate::undo::each;

#[tokio::test]
async fn a_role_is_not_dropped_while_temporary_objects_on_any_node_depend_on_it() -> Result<()> {
    let quire = Quire::builder().compute_nodes(2).start().await?;
    let admin = quire.connect_to(1).await?;
    until_lines(&admin, "SELECT count(*) FROM quire_nodes WHERE kind = 'compute'", &["2"]).await?;
    admin.batch_execute("CREATE ROLE app LOGIN; CREATE ROLE reader; CREATE ROLE tenant").await?;
    let app = connect_with(quire.address(), "user=app").await?;
    app.batch_execute("CREATE TEMP TABLE t (n int); GRANT SELECT ON t TO reader; CREATE POLICY own ON t TO tenant USING (true)").await?;
    let beside = quire.connect_to(0).await?;
    for role in ["app", "reader", "tenant"] {
        assert_eq!(sqlstate(&admin, &format!("DROP ROLE {role}")).await?, "2BP01", "{role}, from another node");
        assert_eq!(sqlstate(&beside, &format!("DROP ROLE {role}")).await?, "2BP01", "{role}, from the same node");
    }
    app.batch_execute("REVOKE SELECT ON t FROM reader").await?;
    admin.batch_execute("DROP ROLE reader").await?;
    app.batch_execute("DISCARD TEMP").await?;
    Ok(admin.batch_execute("DROP ROLE app, tenant").await?)
}

#[tokio::test]
async fn each_database_has_its_own_grants_on_logical_messages() -> Result<()> {
    const MAY_EMIT: &str = "SELECT has_function_privilege('app', 'pg_logical_emit_message(boolean, text, text)', 'EXECUTE')";
    let mut quire = Quire::dev().await?;
    each(&quire.connect().await?, &["CREATE ROLE app", "CREATE DATABASE shop"]).await?;
    let revoke = "REVOKE EXECUTE ON FUNCTION pg_logical_emit_message(boolean, text, text, boolean) FROM PUBLIC";
    quire.connect_in(0, "shop").await?.batch_execute(revoke).await?;
    quire.connect().await?.batch_execute("CREATE DATABASE branch TEMPLATE shop").await?;
    quire.stop().await?;
    quire.restart().await?;
    for (database, may_emit) in [("quire", "t"), ("shop", "f"), ("branch", "f")] {
        assert_eq!(lines(&quire.connect_in(0, database).await?, MAY_EMIT).await?, [may_emit], "{database}");
    }
    Ok(())
}

#[tokio::test]
async fn an_index_is_not_searched_where_its_function_s_body_means_another_function() -> Result<()> {
    let quire = Quire::dev().await?;
    let at_15 = quire.connect().await?;
    let definitions = "CREATE FUNCTION casefold(text) RETURNS text IMMUTABLE LANGUAGE sql RETURN upper($1);
        CREATE FUNCTION folded(t text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN casefold(t); END';
        CREATE TABLE words (word text); CREATE INDEX ON words (folded(word))";
    each(&at_15, &[definitions, "INSERT INTO words SELECT 'Word' || n FROM generate_series(1, 200) n"]).await?;
    let at_18 = connect_with(quire.address(), "user=quire options=-cquire.postgres_version=18").await?;
    assert_eq!(lines(&at_15, "SELECT word FROM words WHERE folded(word) = 'WORD7'").await?, ["Word7"]);
    assert_eq!(lines(&at_18, "SELECT word FROM words WHERE folded(word) = 'word7'").await?, ["Word7"]);
    Ok(())
}

#[tokio::test]
async fn a_database_s_owner_replaces_a_later_function_only_in_the_sessions_of_ordinary_roles() -> Result<()> {
    let quire = Quire::dev().await?;
    each(&quire.connect().await?, &["CREATE ROLE dev LOGIN; CREATE ROLE app LOGIN", "CREATE DATABASE shop OWNER dev"]).await?;
    let admin = quire.connect_in(0, "shop").await?;
    let definer = "CREATE FUNCTION folded(t text) RETURNS text SECURITY DEFINER SET search_path = pg_catalog, public, pg_temp
        LANGUAGE sql AS 'SELECT casefold(t)'";
    each(&admin, &[definer, "ALTER FUNCTION folded OWNER TO app"]).await?;
    let dev = connect_with(quire.address(), "user=dev dbname=shop").await?;
    dev.batch_execute("CREATE FUNCTION casefold(text) RETURNS text LANGUAGE sql RETURN 'own'").await?;
    let app = connect_with(quire.address(), "user=app dbname=shop").await?;
    for (client, answer) in [(&dev, "own|abc"), (&app, "own|abc"), (&admin, "abc|abc")] {
        assert_eq!(lines(client, "SELECT casefold('ABC'), folded('ABC')").await?, [answer]);
    }
    Ok(())
}

#[tokio::test]
async fn only_a_trusted_role_s_collation_hides_a_later_built_in_one() -> Result<()> {
    const IGNORES_CASE: &str = "SELECT 'a' = 'A' COLLATE pg_c_utf8";
    let quire = Quire::dev().await?;
    let admin = quire.connect().await?;
    let planted = "CREATE ROLE app; GRANT CREATE ON SCHEMA public TO app; SET ROLE app;
        CREATE COLLATION pg_c_utf8 (provider = icu, locale = 'und-u-ks-level2', deterministic = false); RESET ROLE";
    admin.batch_execute(planted).await?;
    assert_eq!(lines(&admin, IGNORES_CASE).await?, ["f"]);
    admin.batch_execute("ALTER COLLATION public.pg_c_utf8 OWNER TO quire").await?;
    assert_eq!(lines(&admin, IGNORES_CASE).await?, ["t"]);
    Ok(())
}
