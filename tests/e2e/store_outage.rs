//! An outage of the object store hurts only the work that needs the store, and the errors of that work name the store.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use quire_tests::program::metric;
use quire_tests::{Cluster, ClusterBuilder, S3, lines, until_lines};
use tokio_postgres::Client;

const WARN: &str = "\"level\":\"WARN\"";
const LISTED: &str = "SELECT name FROM quire_nodes WHERE kind = 'pages'";
const PATIENCE: Duration = Duration::from_secs(60);
/// Together the clients make more commits than the 8,192 that a delta may have while the object store is up.
const CLIENTS: i32 = 16;
const COMMITS_PER_CLIENT: i32 = 600;

fn small_cluster(s3: &S3) -> ClusterBuilder {
    s3.holds(Cluster::builder().storage_nodes(1).compute_nodes(1)).allow_log(WARN)
}

async fn until(what: &str, mut has_happened: impl AsyncFnMut() -> Result<bool>) -> Result<()> {
    let deadline = Instant::now() + PATIENCE;
    while !has_happened().await? {
        ensure!(Instant::now() < deadline, "this never happened: {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

async fn fails_for_the_store(client: &Client, sql: &str) -> Result<()> {
    let error = client.simple_query(sql).await.err().with_context(|| format!("{sql}: no error"))?;
    let error = error.as_db_error().with_context(|| format!("{sql}: {error}"))?;
    ensure!(error.code().code() == "58030" && error.message().starts_with("the object store is unavailable"), "{sql}: {error}");
    ensure!(error.hint().is_some_and(|hint| hint.starts_with("Check that the object store")), "{sql}: {error}");
    Ok(())
}

async fn insert_one_by_one(cluster: &Cluster, first: i32) -> Result<()> {
    let client = cluster.connect(0).await?;
    let insert = client.prepare("INSERT INTO busy VALUES ($1)").await?;
    for id in first..first + COMMITS_PER_CLIENT {
        client.execute(&insert, &[&id]).await?;
    }
    Ok(())
}

#[tokio::test]
async fn small_commits_are_not_delayed_and_are_sealed_afterwards() -> Result<()> {
    let mut s3 = S3::start().await?;
    let link = s3.link()?;
    let mut cluster = small_cluster(&s3).storage_flag("--seal-age", "1s").start().await?;
    let client = cluster.connect(0).await?;
    link.hold(true);
    client.batch_execute("CREATE TABLE busy (id int PRIMARY KEY)").await?;
    until("the outage is known", async || Ok(metric(&cluster.storage(0).metrics().await?, "quire_objects_down", &[]) == 1)).await?;

    try_join_all((0..CLIENTS).map(|number| insert_one_by_one(&cluster, number * COMMITS_PER_CLIENT))).await?;
    let expected = [format!("{0}|{0}", CLIENTS * COMMITS_PER_CLIENT)];
    ensure!(lines(&client, "SELECT count(*), count(DISTINCT id) FROM busy").await? == expected);
    fails_for_the_store(&client, "SELECT * FROM quire_holds").await?;

    link.hold(false);
    client.batch_execute("UPDATE busy SET id = -1 WHERE id = 0").await?;
    cluster.sealed().await?;
    cluster.archived().await?;
    ensure!(lines(&client, "SELECT count(*), count(DISTINCT id) FROM busy").await? == expected);
    let delayed = metric(&cluster.storage(0).metrics().await?, "quire_storage_delayed_commits_total", &[]);
    ensure!(delayed == 0, "{delayed} commits were delayed");
    cluster.stop().await
}

#[tokio::test]
async fn a_page_server_serves_what_it_has_stored_also_after_a_restart() -> Result<()> {
    const SUM: [&str; 1] = ["803860000"];
    let load = |table| format!("CREATE TABLE {table} AS SELECT g AS n, repeat(md5(g::text), 3) AS note FROM generate_series(1, 40000) g");
    let sum = |table| format!("SELECT sum(n + length(note)) FROM {table}");
    let mut s3 = S3::start().await?;
    let link = s3.link()?;
    let cluster = small_cluster(&s3).page_servers(1).compute_flag("--cache-disk", "0");
    let mut cluster = cluster.start().await?;
    let client = cluster.connect(0).await?;
    until_lines(&client, LISTED, &["pages-1"]).await?;
    client.batch_execute(&load("cold")).await?;
    cluster.page_server(0).stop().await?;
    until_lines(&client, LISTED, &[]).await?;
    std::fs::remove_dir_all(cluster.data_dir(0).with_file_name("pages-1"))?;
    cluster.page_server(0).restart().await?;
    until_lines(&client, LISTED, &["pages-1"]).await?;
    client.batch_execute(&load("fresh")).await?;

    link.hold(true);
    ensure!(lines(&client, &sum("fresh")).await? == SUM);
    cluster.page_server(0).stop().await?;
    until_lines(&client, LISTED, &[]).await?;
    cluster.page_server(0).restart().await?;
    until_lines(&client, LISTED, &["pages-1"]).await?;
    // The compute node would still have the pages that it has prefetched.
    drop(client);
    cluster.compute(0).stop().await?;
    cluster.compute(0).restart().await?;
    let client = cluster.connect(0).await?;
    until_lines(&client, LISTED, &["pages-1"]).await?;
    ensure!(lines(&client, &sum("fresh")).await? == SUM);
    ensure!(metric(&cluster.page_server(0).metrics().await?, "quire_storage_pages_total", &[]) > 0);
    fails_for_the_store(&client, &sum("cold")).await?;

    link.hold(false);
    until("the cold table can be read", async || Ok(lines(&client, &sum("cold")).await.is_ok_and(|rows| rows == SUM))).await?;
    cluster.stop().await
}
