//! Parameters of superusers at a login and in a session that moves, and the limits on spill files.

use anyhow::{Context, Result, ensure};
use quire_tests::{Quire, connect, connect_with, lines, sqlstate, until_lines};
use tokio_postgres::Client;

use crate::peers::named;

const STATE: &str = "SELECT current_setting('session_replication_role'), current_setting('temp_file_limit')";

#[tokio::test]
async fn a_login_takes_parameters_of_superusers_only_from_superusers() -> Result<()> {
    let mut quire = Quire::builder().start().await?;
    let admin = quire.connect().await?;
    admin.batch_execute("CREATE ROLE app LOGIN; ALTER DATABASE quire OWNER TO app").await?;
    for option in ["-csession_replication_role=replica", "--temp-file-limit=1GB", "-clog_connections=on"] {
        let refusal = connect_with(quire.address(), &format!("user=app options={option}")).await.err().context("the login is accepted")?;
        ensure!(format!("{refusal:?}").contains("permission denied to set parameter"), "{refusal:?}");
        connect_with(quire.address(), &format!("options={option}")).await?;
    }
    let app = connect_with(quire.address(), "user=app").await?;
    ensure!(sqlstate(&app, "ALTER DATABASE quire SET session_replication_role = replica").await? == "42501");
    admin.batch_execute("ALTER DATABASE quire SET temp_file_limit = '1GB'; ALTER ROLE app SET session_replication_role = replica").await?;
    ensure!(sqlstate(&app, "ALTER DATABASE quire RESET temp_file_limit").await? == "42501");
    app.batch_execute("ALTER DATABASE quire RESET ALL; ALTER ROLE app RESET ALL").await?;
    let app = connect_with(quire.address(), "user=app").await?;
    ensure!(lines(&app, STATE).await? == ["replica|1GB"]);
    quire.stop().await
}

#[tokio::test]
async fn a_session_that_moves_keeps_what_a_superuser_has_set() -> Result<()> {
    let mut cluster = named(2).proxies(1).start().await?;
    let admin = connect(&cluster.proxy_address(0)).await?;
    let objects = "CREATE ROLE app LOGIN; GRANT pg_read_all_stats TO app; ALTER ROLE app SET temp_file_limit = '1GB';
        CREATE FUNCTION quiet() RETURNS text SECURITY DEFINER LANGUAGE sql AS $$ SELECT set_config('session_replication_role', 'replica', false) $$";
    admin.batch_execute(objects).await?;
    until_lines(&admin, "SELECT count(*) FROM quire_nodes", &["3"]).await?;
    let app = connect_with(&cluster.proxy_address(0), "user=app").await?;
    app.batch_execute("SELECT quiet(); SET pg_trgm.similarity_threshold = 0.9").await?;
    let own_node = "SELECT node FROM quire_sessions WHERE pid = pg_backend_pid()";
    let before = lines(&app, own_node).await?;
    cluster.compute(usize::from(before == ["c2"])).stop().await?;
    ensure!(lines(&app, own_node).await? != before);
    ensure!(lines(&app, &format!("{STATE}, current_setting('pg_trgm.similarity_threshold')")).await? == ["replica|1GB|0.9"]);
    Ok(())
}

const SORT: &str = "SELECT n FROM wide ORDER BY filler OFFSET 49999";
const WINDOW: &str =
    "SELECT count(*) FROM (SELECT filler, lead(filler) OVER () AS next, count(*) OVER () FROM wide) s WHERE next > filler AND count > 0";

/// A session with a table `wide` of 96 MB, which do not compress.
async fn with_wide_table(quire: &Quire) -> Result<Client> {
    let client = quire.connect().await?;
    let filler: Vec<String> = (0..60).map(|part| format!("md5((n + {part} * 50000)::text)")).collect();
    client
        .batch_execute(&format!("CREATE TABLE wide AS SELECT n, concat({}) AS filler FROM generate_series(1, 50000) n", filler.join(", ")))
        .await?;
    client.batch_execute("SET quire.target_partitions = 1; SET quire.batch_rows = 512").await?;
    Ok(client)
}

#[tokio::test]
async fn temp_file_limit_bounds_the_spill_files_of_a_session() -> Result<()> {
    let mut quire = Quire::builder().flag("--memory-limit", "64MiB").start().await?;
    let client = with_wide_table(&quire).await?;
    client.batch_execute("SET temp_file_limit = '10MB'").await?;
    for query in [SORT, WINDOW] {
        let error = client.simple_query(query).await.err().with_context(|| format!("{query} has no limit"))?;
        let error = error.as_db_error().context("the connection has failed")?;
        ensure!(error.code().code() == "53400" && error.message() == "temporary file size exceeds temp_file_limit (10240kB)", "{error}");
    }
    // The files of an ended query no longer count: those of all these sorts together would exceed the limit.
    client.batch_execute("SET temp_file_limit = '250MB'").await?;
    for _ in 0..3 {
        ensure!(lines(&client, SORT).await? == ["40691"]);
    }
    quire.stop().await
}

#[tokio::test]
async fn the_spill_limit_bounds_the_spill_files_of_a_node() -> Result<()> {
    let mut quire = Quire::builder().flag("--memory-limit", "64MiB").flag("--spill-limit", "10MiB").start().await?;
    let client = with_wide_table(&quire).await?;
    for limit in ["-1", "1GB"] {
        client.batch_execute(&format!("SET temp_file_limit = '{limit}'")).await?;
        ensure!(sqlstate(&client, SORT).await? == "53400");
    }
    quire.stop().await
}
