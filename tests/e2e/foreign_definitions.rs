//! Servers and foreign tables: their statements, their privileges, the system catalogs and dumps.

use anyhow::Result;
use quire_tests::{Quire, connect_with, lines, sqlstate, until_lines};
use tempfile::TempDir;
use tokio_postgres::Client;

use crate::pg_dump::{dump, psql};
use crate::undo::point;

const SERVER: &str = "CREATE SERVER sales FOREIGN DATA WRAPPER lake OPTIONS (location 'files')";
const TRIPS: &str = "CREATE FOREIGN TABLE trips () SERVER sales OPTIONS (path 'trips/')";
const SUMS: &str = "SELECT count(*), sum(id) FROM trips";

/// A database with the location `files`, which has three trips, and a superuser's session.
struct Lake {
    client: Client,
    quire: Quire,
    folder: TempDir,
}

async fn with_location(folder: &TempDir) -> Result<Quire> {
    Quire::builder().flag("--lake", format!("files={}", folder.path().display())).start().await
}

async fn lake() -> Result<Lake> {
    let folder = TempDir::new()?;
    let quire = with_location(&folder).await?;
    let client = quire.connect().await?;
    write_trips(&client, "trips", 1).await?;
    Ok(Lake { client, quire, folder })
}

/// Writes three trips with ids from `first` on to a new folder.
async fn write_trips(client: &Client, folder: &str, first: i32) -> Result<()> {
    let rows = format!("SELECT n AS id, 'city ' || n AS \"City\" FROM generate_series({first}, {first} + 2) n");
    Ok(client.batch_execute(&format!("COPY ({rows}) TO 'files/{folder}/' (FORMAT parquet)")).await?)
}

/// Checks that each statement fails with the SQLSTATE that stands before it.
async fn refused(client: &Client, statements: &[&str]) -> Result<()> {
    for statement in statements {
        let (code, sql) = statement.split_at(5);
        assert_eq!(sqlstate(client, sql).await?, code, "{sql}");
    }
    Ok(())
}

#[tokio::test]
async fn definitions_are_checked_against_the_lake() -> Result<()> {
    let lake = lake().await?;
    lake.client.batch_execute(&format!("{SERVER}; {TRIPS}; CREATE TABLE own (id int PRIMARY KEY); CREATE DOMAIN whole int")).await?;
    let statements = [
        "42710 CREATE SERVER sales FOREIGN DATA WRAPPER lake OPTIONS (location 'files')",
        "42704 CREATE SERVER s FOREIGN DATA WRAPPER postgres_fdw",
        "42704 CREATE SERVER s FOREIGN DATA WRAPPER lake OPTIONS (location 'other')",
        "HV002 CREATE SERVER s FOREIGN DATA WRAPPER lake",
        "HV00D ALTER SERVER sales OPTIONS (host 'h')",
        "0A000 CREATE USER MAPPING FOR quire SERVER sales",
        "58P01 CREATE FOREIGN TABLE t (id int) SERVER sales OPTIONS (path 'nothing/')",
        "42703 CREATE FOREIGN TABLE t (town text) SERVER sales OPTIONS (path 'trips/')",
        "0A000 CREATE FOREIGN TABLE t (id int PRIMARY KEY) SERVER sales OPTIONS (path 'trips/')",
        "0A000 CREATE FOREIGN TABLE t (id serial) SERVER sales OPTIONS (path 'trips/')",
        "0A000 CREATE FOREIGN TABLE t (id whole) SERVER sales OPTIONS (path 'trips/')",
        "0A000 ALTER FOREIGN TABLE trips ADD CHECK (id > 0)",
        "0A000 CREATE TABLE child () INHERITS (trips)",
        "42809 ALTER TABLE trips ENABLE ROW LEVEL SECURITY",
        "42809 ALTER FOREIGN TABLE own ADD n int",
        "42809 ALTER TABLE own OPTIONS (path 'trips/')",
        "42809 ALTER TABLE own ADD FOREIGN KEY (id) REFERENCES trips (id)",
        "42809 CREATE INDEX ON trips (id)",
        "42809 DROP TABLE trips",
        "42809 DROP FOREIGN TABLE own",
        "2BP01 DROP SERVER sales",
    ];
    refused(&lake.client, &statements).await?;
    lake.client.batch_execute("CREATE VIEW seen AS SELECT * FROM trips; DROP SERVER sales CASCADE").await?;
    let left = "SELECT to_regclass('trips'), to_regclass('seen'), count(*) FROM pg_foreign_server";
    assert_eq!(lines(&lake.client, left).await?, ["NULL|NULL|0"]);
    Ok(())
}

#[tokio::test]
async fn a_foreign_table_is_only_read() -> Result<()> {
    let lake = lake().await?;
    lake.client.batch_execute(&format!("{SERVER}; {TRIPS}; CREATE VIEW seen AS SELECT * FROM trips; ANALYZE trips")).await?;
    let statements = [
        "0A000 INSERT INTO trips VALUES (4)",
        "0A000 UPDATE seen SET id = 4",
        "0A000 DELETE FROM trips",
        "0A000 MERGE INTO trips USING (SELECT 1) s ON true WHEN MATCHED THEN DELETE",
        "0A000 TRUNCATE trips",
        "0A000 COPY trips FROM 'files/trips/' (FORMAT parquet)",
        "0A000 SELECT * FROM seen FOR UPDATE",
        "0A000 SELECT * FROM trips TABLESAMPLE SYSTEM (10)",
        "42809 COPY trips TO STDOUT",
        "42809 CLUSTER trips",
    ];
    refused(&lake.client, &statements).await?;
    let kinds = "SELECT table_name, table_type, is_insertable_into FROM information_schema.tables WHERE table_schema = 'public' ORDER BY 1";
    assert_eq!(lines(&lake.client, kinds).await?, ["seen|VIEW|NO", "trips|FOREIGN|NO"]);
    assert_eq!(lines(&lake.client, SUMS).await?, ["3|6"]);
    Ok(())
}

#[tokio::test]
async fn altered_columns_read_the_same_files() -> Result<()> {
    let lake = lake().await?;
    let client = &lake.client;
    let altered = "ALTER FOREIGN TABLE trips RENAME city TO town;
        ALTER TABLE trips ALTER id TYPE bigint, ALTER id SET NOT NULL, ADD again int OPTIONS (column_name 'id')";
    client.batch_execute(&format!("{SERVER}; {TRIPS}; {altered}")).await?;
    assert_eq!(lines(client, "SELECT pg_typeof(id), town, again FROM trips WHERE id = 2").await?, ["bigint|city 2|2"]);
    let options = "SELECT attname, attfdwoptions FROM pg_attribute WHERE attrelid = 'trips'::regclass AND attnum > 0 ORDER BY attnum";
    assert_eq!(lines(client, options).await?, ["id|NULL", "town|{column_name=city}", "again|{column_name=id}"]);
    write_trips(client, "later", 11).await?;
    client.batch_execute("ALTER FOREIGN TABLE trips DROP again, OPTIONS (SET path 'later/')").await?;
    assert_eq!(lines(client, SUMS).await?, ["3|36"]);
    assert_eq!(lines(client, "SELECT ftoptions FROM pg_foreign_table").await?, ["{format=parquet,path=later/}"]);
    Ok(())
}

#[tokio::test]
async fn a_view_that_refreshes_itself_sees_new_files() -> Result<()> {
    let lake = lake().await?;
    let view = format!("CREATE MATERIALIZED VIEW sums WITH (refresh_every = '1 s') AS {SUMS}");
    lake.client.batch_execute(&format!("{SERVER}; {TRIPS}; {view}")).await?;
    // The first refresh is always a full one.
    write_trips(&lake.client, "trips/second", 11).await?;
    until_lines(&lake.client, "TABLE sums", &["6|42"]).await?;
    write_trips(&lake.client, "trips/third", 21).await?;
    until_lines(&lake.client, "TABLE sums", &["9|108"]).await
}

#[tokio::test]
async fn a_role_needs_usage_to_choose_files() -> Result<()> {
    let lake = lake().await?;
    let admin = &lake.client;
    admin.batch_execute(&format!("{SERVER}; CREATE ROLE analyst LOGIN; GRANT CREATE ON SCHEMA public TO analyst")).await?;
    let analyst = connect_with(lake.quire.address(), "user=analyst dbname=quire").await?;
    let statements = [
        "42501 CREATE SERVER mine FOREIGN DATA WRAPPER lake OPTIONS (location 'files')",
        "42501 CREATE FOREIGN TABLE trips () SERVER sales OPTIONS (path 'trips/')",
        "42501 IMPORT FOREIGN SCHEMA web FROM SERVER sales INTO public",
        "42501 ALTER SERVER sales RENAME TO mine",
        "42501 COMMENT ON SERVER sales IS 'mine'",
        "42501 DROP SERVER sales",
    ];
    refused(&analyst, &statements).await?;
    let usable = "SELECT has_server_privilege('sales', 'USAGE'), count(*) FROM information_schema.foreign_servers";
    assert_eq!(lines(&analyst, usable).await?, ["f|0"]);
    admin.batch_execute("GRANT USAGE ON FOREIGN SERVER sales TO analyst").await?;
    assert_eq!(lines(&analyst, usable).await?, ["t|1"]);
    analyst.batch_execute(TRIPS).await?;
    admin.batch_execute("REVOKE USAGE ON FOREIGN SERVER sales FROM analyst").await?;
    assert_eq!(lines(&analyst, SUMS).await?, ["3|6"]);
    refused(&analyst, &["42501 ALTER FOREIGN TABLE trips OPTIONS (SET path 'secret/')"]).await?;

    admin.batch_execute("ALTER SERVER sales OWNER TO analyst").await?;
    analyst.batch_execute("ALTER SERVER sales VERSION '2'").await?;
    refused(&analyst, &["42501 ALTER SERVER sales OPTIONS (SET location 'other')"]).await?;
    refused(admin, &["2BP01 DROP ROLE analyst"]).await?;
    admin.batch_execute("DROP OWNED BY analyst; DROP ROLE analyst").await?;
    assert_eq!(lines(admin, "SELECT to_regclass('trips'), count(*) FROM pg_foreign_server").await?, ["NULL|0"]);
    Ok(())
}

#[tokio::test]
async fn a_branch_and_a_rewound_database_have_their_own_servers() -> Result<()> {
    let lake = lake().await?;
    lake.client.batch_execute(&format!("{SERVER}; {TRIPS}")).await?;
    lake.client.batch_execute("CREATE DATABASE branch TEMPLATE quire").await?;
    let branch = lake.quire.connect_in(0, "branch").await?;
    assert_eq!(lines(&branch, SUMS).await?, ["3|6"]);
    let before = point(&branch).await?;
    branch.batch_execute("DROP SERVER sales CASCADE").await?;
    assert_eq!(lines(&lake.client, SUMS).await?, ["3|6"]);
    drop(branch);
    lake.client.batch_execute(&before.replace("AS OF", "REWIND DATABASE branch TO")).await?;
    let branch = lake.quire.connect_in(0, "branch").await?;
    assert_eq!(lines(&branch, SUMS).await?, ["3|6"]);
    lake.client.batch_execute("DROP DATABASE branch (FORCE)").await?;
    assert_eq!(lines(&lake.client, SUMS).await?, ["3|6"]);
    Ok(())
}

#[tokio::test]
async fn a_dump_restores_with_and_without_the_location() -> Result<()> {
    let lake = lake().await?;
    let more =
        "ALTER FOREIGN TABLE trips RENAME city TO town; ALTER SERVER sales VERSION '2'; GRANT USAGE ON FOREIGN SERVER sales TO PUBLIC;
        COMMENT ON SERVER sales IS 'it''s ours'; COMMENT ON FOREIGN TABLE trips IS 'all trips'";
    lake.client.batch_execute(&format!("{SERVER}; {TRIPS}; {more}")).await?;
    let dumped = dump(&lake.quire, "quire")?;
    assert!(!dumped.contains("CREATE FOREIGN DATA WRAPPER") && dumped.contains("it''s ours"), "{dumped}");
    let without = Quire::dev().await?;
    psql(&without, &dumped)?;
    assert_eq!(dump(&without, "quire")?, dumped);

    let with = with_location(&lake.folder).await?;
    psql(&with, &dumped)?;
    assert_eq!(lines(&with.connect().await?, "SELECT town FROM trips WHERE id = 3").await?, ["city 3"]);
    let shown = psql(&with, "\\pset format unaligned\n\\des\n\\det\n\\dE\n\\d trips")?;
    for line in ["sales|quire|lake", "public|trips|sales", "public|trips|foreign table|quire", "(column_name 'city')", "Server: sales"] {
        assert!(shown.contains(line), "{line}: {shown}");
    }
    Ok(())
}
