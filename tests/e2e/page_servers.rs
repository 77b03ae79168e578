//! Page servers: they take reads, uploads and jobs off the storage nodes, and may come and go at any time.

use anyhow::{Result, ensure};
use quire_tests::program::{self, metric};
use quire_tests::{Cluster, ClusterBuilder, lines, until_lines};
use tokio_postgres::Client;

use crate::node_certificates::{certificates, cluster_with};

const LOAD: &str = "CREATE TABLE t (id uuid PRIMARY KEY, n int, amount numeric, note text);
    INSERT INTO t SELECT md5(g::text)::uuid, g, g, repeat(md5((-g)::text), 3) FROM generate_series(1, 40000) g";
const LISTED: &str = "SELECT name FROM quire_nodes WHERE kind = 'pages' ORDER BY name";

/// Configures one compute node with so small a cache that each query reads from storage.
fn forgetful(cluster: ClusterBuilder) -> ClusterBuilder {
    cluster.compute_nodes(1).compute_flag("--cache-memory", "1MiB").compute_flag("--cache-disk", "0")
}

async fn reads_right(client: &Client, n: u32) -> Result<()> {
    ensure!(lines(client, "SELECT sum(n + length(note)) FROM t").await? == ["803860000"]);
    ensure!(lines(client, &format!("SELECT n FROM t WHERE id = md5('{n}')::uuid AND note > ''")).await? == [n.to_string()]);
    ensure!(lines(client, &format!("SELECT length(note) FROM t WHERE amount = {n}")).await? == ["96"]);
    Ok(())
}

/// Sums a metric over the storage nodes, and over the page servers.
async fn counts(cluster: &mut Cluster, servers: usize, name: &str, labels: &[&str]) -> Result<[u64; 2]> {
    let mut sums = [0; 2];
    for node in 0..cluster.storage_addresses().len() {
        sums[0] += metric(&cluster.storage(node).metrics().await?, name, labels);
    }
    for server in 0..servers {
        sums[1] += metric(&cluster.page_server(server).metrics().await?, name, labels);
    }
    Ok(sums)
}

#[tokio::test]
async fn page_servers_do_the_work_and_storage_nodes_none() -> Result<()> {
    let mut cluster = forgetful(Cluster::builder()).page_servers(2).start().await?;
    let client = cluster.connect(0).await?;
    until_lines(&client, LISTED, &["pages-1", "pages-2"]).await?;
    client.batch_execute(LOAD).await?;
    client.batch_execute("CREATE INDEX ON t (n); CREATE INDEX ON t (lower(note))").await?;
    until_lines(&client, "SELECT quire_unindexed_rows('t')", &["0"]).await?;
    reads_right(&client, 7).await?;
    ensure!(lines(&client, "SELECT n FROM t WHERE lower(note) = repeat(md5('-9'), 3)").await? == ["9"]);
    for name in ["pages_total", "upload_bytes_total", "seeks_total", "jobs_total"] {
        let [storage, servers] = counts(&mut cluster, 2, &format!("quire_storage_{name}"), &[]).await?;
        ensure!(storage == 0 && servers > 0, "{name}: {storage} on storage nodes, {servers} on page servers");
    }
    let status = program::run(&["admin", "status", "--storage", &cluster.storage_addresses().join(",")]).await?;
    ensure!(status.out.contains("| pages-2"), "{}", status.out);
    ensure!(status.err.is_empty(), "the command has logged: {}", status.err);
    cluster.stop().await
}

#[tokio::test]
async fn no_query_fails_when_page_servers_die_hang_or_leave() -> Result<()> {
    let mut cluster = forgetful(Cluster::builder()).storage_nodes(1).page_servers(3).allow_log("has failed a job").start().await?;
    let client = cluster.connect(0).await?;
    until_lines(&client, LISTED, &["pages-1", "pages-2", "pages-3"]).await?;
    client.batch_execute(LOAD).await?;
    cluster.page_server(0).kill9()?;
    cluster.page_server(1).pause()?;
    client.batch_execute("CREATE INDEX ON t (n)").await?;
    reads_right(&client, 1).await?;
    until_lines(&client, "SELECT quire_unindexed_rows('t')", &["0"]).await?;
    cluster.page_server(1).kill9()?;
    cluster.page_server(2).stop().await?;
    reads_right(&client, 2).await?;
    until_lines(&client, LISTED, &[]).await?;
    cluster.page_server(0).start()?;
    until_lines(&client, LISTED, &["pages-1"]).await?;
    reads_right(&client, 3).await?;
    ensure!(counts(&mut cluster, 1, "quire_storage_pages_total", &[]).await?[1] > 0);
    cluster.stop().await
}

#[tokio::test]
async fn a_page_server_with_another_bucket_stops() -> Result<()> {
    let (mut cluster, other) = (Cluster::builder().storage_nodes(1).compute_nodes(0).start().await?, tempfile::tempdir()?);
    let (storage, bucket) = (cluster.storage_addresses().join(","), format!("file://{}", other.path().display()));
    let ran = program::run(&["pages", "--storage", &storage, "--object-store", &bucket, "--listen", "127.0.0.1:0"]).await?;
    ensure!(ran.code == Some(1) && ran.err.contains("does not hold the database of the storage group"), "{}", ran.err);
    cluster.stop().await
}

#[tokio::test]
async fn the_certificate_of_a_page_server_serves_pages_and_nothing_else() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let dir = dir.path().display().to_string();
    certificates(&dir, "main").await?;
    let files =
        [("--node-ca", format!("{dir}/ca.crt")), ("--node-cert", format!("{dir}/pages.crt")), ("--node-key", format!("{dir}/pages.key"))];
    let cluster = forgetful(cluster_with(&dir)).storage_nodes(1).page_servers(1).allow_log("a call was refused");
    let mut cluster = files.iter().fold(cluster, |cluster, (flag, file)| cluster.page_flag(flag, file)).start().await?;
    let client = cluster.connect(0).await?;
    until_lines(&client, LISTED, &["pages-1"]).await?;
    client.batch_execute(&format!("{LOAD}; CREATE INDEX ON t (n)")).await?;
    until_lines(&client, "SELECT quire_unindexed_rows('t')", &["0"]).await?;
    reads_right(&client, 5).await?;
    ensure!(counts(&mut cluster, 1, "quire_storage_jobs_total", &[]).await? == [0, 1]);
    let storage = cluster.storage_addresses().join(",");
    let flags = files.iter().flat_map(|(flag, file)| [*flag, file.as_str()]);
    let status = program::run(&["admin", "status", "--storage", &storage].into_iter().chain(flags).collect::<Vec<_>>()).await?;
    ensure!(status.out.contains("quire://main/pages may not call"), "{}", status.out);
    cluster.stop().await
}
