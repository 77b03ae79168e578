//! Databases have nothing in common but their roles.

use anyhow::{Context, Result, ensure};
use quire_tests::{Quire, until_lines};
use tokio_postgres::Client;

async fn one(client: &Client, sql: &str) -> Result<String> {
    client.query_one(sql, &[]).await.with_context(|| sql.to_string())?.try_get(0).with_context(|| sql.to_string())
}

async fn refused(client: &Client, sql: &str) -> Result<String> {
    let error = client.batch_execute(sql).await.err().with_context(|| format!("{sql} runs"))?;
    Ok(error.code().context("no code")?.code().to_string())
}

#[tokio::test]
async fn each_has_tables_of_its_own() -> Result<()> {
    let quire = Quire::builder().compute_nodes(2).start().await?;
    let first = quire.connect().await?;
    first.batch_execute("CREATE DATABASE shop").await?;
    first.batch_execute("CREATE TABLE t (a text); INSERT INTO t VALUES ('first')").await?;
    // The other node has not been told of it yet.
    let shop = quire.connect_in(1, "shop").await?;
    ensure!(refused(&shop, "SELECT * FROM t").await? == "42P01");
    shop.batch_execute("CREATE TABLE t (a text); INSERT INTO t VALUES ('shop'); CREATE EXTENSION pgcrypto; CREATE TYPE m AS ENUM ('a')")
        .await?;
    ensure!(one(&shop, "SELECT a FROM t").await? == "shop");
    ensure!(one(&shop, "SELECT a FROM shop.public.t").await? == "shop");
    ensure!(refused(&shop, "SELECT a FROM quire.public.t").await? == "0A000");
    ensure!(
        one(&shop, "SELECT current_database() || ' ' || table_catalog FROM information_schema.tables WHERE table_name = 't'").await?
            == "shop shop"
    );
    ensure!(one(&first, "SELECT a FROM t").await? == "first");
    ensure!(one(&first, "SELECT count(*)::text FROM pg_class WHERE relname = 't'").await? == "1");
    ensure!(refused(&first, "CREATE TABLE u (a m)").await? == "42704");
    // `postgres` is one like others.
    let postgres = quire.connect_in(0, "postgres").await?;
    postgres.batch_execute("CREATE TABLE t (a text); INSERT INTO t VALUES ('postgres')").await?;
    ensure!(one(&quire.connect_in(1, "postgres").await?, "SELECT a FROM t").await? == "postgres");
    ensure!(refused(&quire.connect_in(0, "template1").await?, "CREATE TABLE t (a text)").await? == "25006");
    ensure!(quire.connect_in(0, "nowhere").await.is_err());
    Ok(())
}

#[tokio::test]
async fn its_own_name_may_qualify_names_in_strings_and_bodies() -> Result<()> {
    let quire = Quire::builder().start().await?;
    quire.connect().await?.batch_execute("CREATE DATABASE shop").await?;
    let shop = quire.connect_in(0, "shop").await?;
    shop.batch_execute(
        "CREATE TABLE t (id serial); CREATE TYPE mood AS ENUM ('glad');
         CREATE FUNCTION counted() RETURNS bigint LANGUAGE sql AS 'SELECT count(*) FROM shop.public.t';
         DO $$ BEGIN INSERT INTO shop.public.t DEFAULT VALUES; END $$",
    )
    .await?;
    for (value, expected) in [
        ("'shop.public.t'::regclass", "t"),
        ("to_regclass('shop.public.t')", "t"),
        ("'shop.public.mood'::regtype", "mood"),
        ("nextval('shop.public.t_id_seq') > 1", "true"),
        ("has_table_privilege('shop.public.t', 'SELECT')", "true"),
        ("pg_relation_size('shop.public.t') >= 0", "true"),
        ("pg_get_serial_sequence('shop.public.t', 'id')", "public.t_id_seq"),
        ("pg_input_is_valid('glad', 'shop.public.mood')", "true"),
        ("counted()", "1"),
    ] {
        ensure!(one(&shop, &format!("SELECT ({value})::text")).await? == expected, "{value}");
    }
    ensure!(refused(&shop, "SELECT 'quire.public.t'::regclass").await? == "0A000");
    ensure!(refused(&shop, "DO $$ BEGIN PERFORM FROM quire.public.t; END $$").await? == "0A000");
    Ok(())
}

#[tokio::test]
async fn a_drop_waits_for_a_session_that_is_about_to_end() -> Result<()> {
    let quire = Quire::dev().await?;
    let admin = quire.connect().await?;
    let watcher = quire.connect().await?;
    admin.batch_execute("CREATE DATABASE shop").await?;
    let shop = quire.connect_in(0, "shop").await?;
    let leaving = async {
        let drops = "SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query = 'DROP DATABASE shop'";
        until_lines(&watcher, drops, &["1"]).await?;
        drop(shop);
        anyhow::Ok(())
    };
    let (dropped, left) = tokio::join!(admin.batch_execute("DROP DATABASE shop"), leaving);
    dropped?;
    left
}

#[tokio::test]
async fn a_database_goes_with_all_that_is_in_it() -> Result<()> {
    let mut quire = Quire::builder().compute_nodes(2).start().await?;
    let first = quire.connect().await?;
    first.batch_execute("CREATE DATABASE shop").await?;
    let shop = quire.connect_in(0, "shop").await?;
    shop.batch_execute(
        "CREATE SCHEMA s; CREATE TYPE s.m AS ENUM ('a'); CREATE TABLE s.parent (a serial PRIMARY KEY, m s.m);
         CREATE TABLE child (a int REFERENCES s.parent); CREATE VIEW v AS SELECT * FROM child; CREATE EXTENSION pgcrypto;
         COMMENT ON TABLE child IS 'x'; INSERT INTO s.parent (m) VALUES ('a')",
    )
    .await?;
    ensure!(refused(&first, "DROP DATABASE shop").await? == "55006", "somebody is there");
    let elsewhere = quire.connect_in(1, "shop").await?;
    ensure!(one(&elsewhere, "SELECT m::text FROM s.parent").await? == "a");
    first.batch_execute("DROP DATABASE shop WITH (FORCE)").await?;
    ensure!(refused(&elsewhere, "SELECT * FROM s.parent").await? == "3D000");
    ensure!(quire.connect_in(0, "shop").await.is_err());
    // It can be made anew, and there is nothing in it. So it is after a restart.
    first.batch_execute("CREATE DATABASE shop").await?;
    first.batch_execute("ALTER DATABASE shop SET timezone TO 'Asia/Tokyo'").await?;
    quire.stop().await?;
    quire.restart().await?;
    let shop = quire.connect_in(0, "shop").await?;
    ensure!(one(&shop, "SELECT count(*)::text FROM pg_tables WHERE schemaname NOT IN ('pg_catalog', 'information_schema')").await? == "0");
    ensure!(one(&shop, "SHOW timezone").await? == "Asia/Tokyo");
    Ok(())
}

#[tokio::test]
async fn the_size_of_a_database_is_the_same_from_every_other() -> Result<()> {
    const SIZES: &str = "SELECT concat(pg_database_size(datname), ' ', pg_database_size(oid)) FROM pg_database WHERE datname = 'shop'";
    let quire = Quire::dev().await?;
    let first = quire.connect().await?;
    first.batch_execute("CREATE DATABASE shop").await?;
    let shop = quire.connect_in(0, "shop").await?;
    shop.batch_execute("CREATE TABLE t AS SELECT generate_series(1, 20000) AS a").await?;
    let inside = one(&shop, SIZES).await?;
    assert_ne!(inside, "0 0");
    first.batch_execute("CREATE ROLE app; SET ROLE app").await?;
    assert_eq!(one(&first, SIZES).await?, inside);
    shop.batch_execute("REVOKE CONNECT ON DATABASE shop FROM PUBLIC").await?;
    assert_eq!(one(&first, SIZES).await?, " ");
    shop.batch_execute("GRANT pg_read_all_stats TO app").await?;
    assert_eq!(one(&first, SIZES).await?, inside);
    Ok(())
}

#[tokio::test]
async fn default_privileges_are_those_of_one_database() -> Result<()> {
    const MAY_READ: &str = "SELECT has_table_privilege('app', 't', 'SELECT') || ' ' || count(*) FROM pg_default_acl";
    let mut quire = Quire::dev().await?;
    let first = quire.connect().await?;
    first.batch_execute("CREATE DATABASE shop").await?;
    first.batch_execute("CREATE ROLE app").await?;
    let grant =
        "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO app; ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT USAGE ON SEQUENCES TO app";
    quire.connect_in(0, "shop").await?.batch_execute(grant).await?;
    quire.stop().await?;
    quire.restart().await?;

    let (first, shop) = (quire.connect().await?, quire.connect_in(0, "shop").await?);
    for (client, expected) in [(&first, "false 0"), (&shop, "true 2")] {
        client.batch_execute("CREATE TABLE t (a int)").await?;
        assert_eq!(one(client, MAY_READ).await?, expected);
    }
    first.batch_execute("DROP OWNED BY app").await?;
    assert_eq!(one(&shop, MAY_READ).await?, "true 2");
    // They go with their database, for good.
    first.batch_execute("DROP DATABASE shop WITH (FORCE)").await?;
    quire.stop().await?;
    quire.restart().await?;
    Ok(quire.connect().await?.batch_execute("DROP ROLE app").await?)
}

#[tokio::test]
async fn a_database_keeps_the_locale_c() -> Result<()> {
    const LOCALE: &str = "SELECT concat_ws(' ', datcollate, datctype, current_setting('lc_collate'), current_setting('lc_ctype')) \
        FROM pg_database WHERE datname = current_database()";
    let mut quire = Quire::builder().start().await?;
    let first = quire.connect().await?;
    for sql in [
        "CREATE DATABASE plain LC_COLLATE 'C' LC_CTYPE 'C' TEMPLATE template0",
        "CREATE DATABASE mixed LOCALE 'POSIX' LC_CTYPE 'C.UTF-8' TEMPLATE template0",
        "CREATE DATABASE copied TEMPLATE plain",
        "ALTER DATABASE plain RESET ALL",
    ] {
        first.batch_execute(sql).await?;
    }
    ensure!(one(&first, "SELECT count(*)::text FROM pg_db_role_setting").await? == "0");
    quire.stop().await?;
    quire.restart().await?;
    for (database, locale) in
        [("plain", "C C C C"), ("copied", "C C C C"), ("mixed", "C C.UTF-8 C C.UTF-8"), ("quire", "C.UTF-8 C.UTF-8 C.UTF-8 C.UTF-8")]
    {
        assert_eq!(one(&quire.connect_in(0, database).await?, LOCALE).await?, locale, "{database}");
    }
    Ok(())
}

#[tokio::test]
async fn collations_and_configurations_outlast_a_branch_and_a_restart() -> Result<()> {
    const SCHEMA: &str = r#"CREATE COLLATION nocase (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
        CREATE TEXT SEARCH CONFIGURATION own (COPY = german);
        CREATE TABLE t (a text PRIMARY KEY, b text COLLATE "C", c text COLLATE nocase UNIQUE, config regconfig DEFAULT 'own');
        INSERT INTO t SELECT x, x, x FROM unnest('{Z,ä,b}'::text[]) x"#;
    const ORDERS: &str = "SELECT concat_ws(' ', string_agg(a, '' ORDER BY a), string_agg(b, '' ORDER BY b), count(*) FILTER (WHERE c = 'z'), \
        (SELECT a FROM t WHERE a > 'a' ORDER BY a LIMIT 1), min(to_tsvector(config, 'Häuser')::text)) FROM t";
    let mut quire = Quire::builder().start().await?;
    let first = quire.connect().await?;
    for (name, locale) in [("german", "LOCALE_PROVIDER icu ICU_LOCALE 'de-DE'"), ("swedish", "LOCALE 'sv_SE.UTF-8'")] {
        first.batch_execute(&format!("CREATE DATABASE {name} {locale} TEMPLATE template0")).await?;
        quire.connect_in(0, name).await?.batch_execute(SCHEMA).await?;
    }
    first.batch_execute("CREATE DATABASE branch TEMPLATE german").await?;
    assert_eq!(refused(&first, "CREATE DATABASE other TEMPLATE german ICU_LOCALE 'sv'").await?, "22023");
    first.batch_execute("DROP DATABASE german WITH (FORCE)").await?;
    quire.stop().await?;
    quire.restart().await?;
    for (database, orders) in [("branch", "äbZ Zbä 1 ä 'haus':1"), ("swedish", "bZä Zbä 1 b 'haus':1")] {
        let client = quire.connect_in(0, database).await?;
        assert_eq!(one(&client, ORDERS).await?, orders, "{database}");
        client.batch_execute("DO $$ DECLARE x text COLLATE nocase := 'a'; BEGIN ASSERT x = 'A'; COMMIT; ASSERT 'a' < 'B'; END $$").await?;
        assert_eq!(refused(&client, "INSERT INTO t VALUES ('x', 'x', 'Ä')").await?, "23505");
    }
    Ok(())
}

/// The expected results are PostgreSQL's.
#[tokio::test]
async fn a_databases_collation_orders_partitions_documents_and_rows() -> Result<()> {
    const SCHEMA: &str = r#"CREATE TYPE pair AS (t text, n int);
        CREATE TABLE t (w text, j jsonb, p pair) PARTITION BY RANGE (w);
        CREATE TABLE t_a PARTITION OF t FOR VALUES FROM ('a') TO ('N'); CREATE TABLE t_n PARTITION OF t DEFAULT;
        CREATE INDEX ON t (j);
        INSERT INTO t SELECT w, jsonb_build_object('k', w), ROW(w, 1)::pair FROM unnest('{Z,b,A,a}'::text[]) w;
        CREATE FUNCTION is_early(t text) RETURNS bool LANGUAGE plpgsql AS $$BEGIN RETURN t < 'b'; END$$"#;
    const ANSWERS: [(&str, &str); 12] = [
        ("SELECT string_agg(w, '' ORDER BY w) FROM t_a", "aAb"),
        ("SELECT pg_get_partkeydef('t'::regclass)", "RANGE (w)"),
        ("SELECT string_agg(w, '') FROM (SELECT w FROM t ORDER BY j -> 'k') s", "aAbZ"),
        ("SELECT string_agg(w, '') FROM (SELECT w FROM t ORDER BY j LIMIT 3) s", "aAb"),
        ("SELECT string_agg(w, '' ORDER BY jsonb_build_object(w, 1)) FROM t", "aAbZ"),
        ("SELECT string_agg(w, '' ORDER BY p DESC) FROM t", "ZbAa"),
        ("SELECT string_agg(w, '' ORDER BY ARRAY[p]) FROM t", "aAbZ"),
        (r#"SELECT string_agg(w, '' ORDER BY t) FROM t WHERE j > '{"k": "A"}'"#, "bZ"),
        ("SELECT string_agg(w, '' ORDER BY w) FROM t WHERE p < '(B,0)'::pair AND w >= 'A'", "Ab"),
        ("SELECT jsonb_agg(DISTINCT j -> 'k')::text || max(ARRAY[p])::text FROM t", r#"["a", "A", "b", "Z"]{"(Z,1)"}"#),
        (r#"SELECT greatest('"b"', '"Z"'::jsonb)::text || least('{b}', '{Z}'::text[])::text"#, r#""Z"{b}"#),
        (r#"SELECT concat(is_early('Z'), is_early('Z' COLLATE "C"), is_early('Z'::name::text))"#, "ftt"),
    ];
    let quire = Quire::builder().start().await?;
    quire.connect().await?.batch_execute("CREATE DATABASE german LOCALE_PROVIDER icu ICU_LOCALE 'de-DE' TEMPLATE template0").await?;
    let client = quire.connect_in(0, "german").await?;
    client.batch_execute(SCHEMA).await?;
    for programs in ["on", "off"] {
        client.batch_execute(&format!("SET quire.row_programs = {programs}")).await?;
        for (query, answer) in ANSWERS {
            assert_eq!(one(&client, query).await?, answer, "{query}");
        }
    }
    Ok(())
}
