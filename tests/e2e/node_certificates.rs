//! Certificates by which nodes know each other, made and used as an operator does.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use quire_tests::program::{self, Ran};
use quire_tests::{Cluster, ClusterBuilder};
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;

const EXPIRES: &str = "quire_node_certificate_expires_seconds";
const DAY: u64 = 86_400;

/// Runs `quire admin certs` to create a cluster's certificates in a directory.
pub(crate) async fn certificates(dir: &str, cluster: &str) -> Result<()> {
    let ran = program::run(&["admin", "certs", "--dir", dir, "--cluster", cluster]).await?;
    ensure!(ran.code == Some(0), "{ran:?}");
    Ok(())
}

/// Runs `quire admin status` with the named client certificate.
async fn status(cluster: &Cluster, dir: &str, name: &str) -> Result<Ran> {
    let addresses = cluster.storage_addresses().join(",");
    let (ca, certificate, key) = (format!("{dir}/ca.crt"), format!("{dir}/{name}.crt"), format!("{dir}/{name}.key"));
    let files = ["--node-ca", &ca, "--node-cert", &certificate, "--node-key", &key];
    program::run(&[&["admin", "status", "--storage", &addresses][..], &files].concat()).await
}

/// Configures a cluster whose nodes use the certificates in a directory.
pub(crate) fn cluster_with(dir: &str) -> ClusterBuilder {
    let mut cluster = Cluster::builder().compute_nodes(1);
    for (flag, file) in [("--node-ca", "ca.crt"), ("--node-cert", "storage-{node}.crt"), ("--node-key", "storage-{node}.key")] {
        cluster = cluster.storage_flag(flag, &format!("{dir}/{file}"));
    }
    for (flag, file) in [("--node-ca", "ca.crt"), ("--node-cert", "compute.crt"), ("--node-key", "compute.key")] {
        cluster = cluster.compute_flag(flag, &format!("{dir}/{file}"));
    }
    cluster
}

pub(crate) fn openssl(dir: &Path, arguments: &[&str]) -> Result<()> {
    let ran = Command::new("openssl").current_dir(dir).args(arguments).output().context("cannot run openssl (apt-get install openssl)")?;
    ensure!(ran.status.success(), "openssl {arguments:?}: {}", String::from_utf8_lossy(&ran.stderr));
    Ok(())
}

/// Makes `name.crt` of the request `name.csr` with `openssl ca`, the one command of OpenSSL 3.0 that takes dates to the second.
pub(crate) fn sign(dir: &Path, name: &str, authority: &str, dates: &[&str]) -> Result<()> {
    let settings = "database=index\nnew_certs_dir=.\nrand_serial=yes\nserial=serial\ndefault_md=sha256\ncopy_extensions=copy\npolicy=any";
    fs::write(dir.join("ca.cnf"), format!("[ca]\ndefault_ca=own\n[own]\n{settings}\n[any]\ncommonName=supplied\n"))?;
    fs::write(dir.join("index"), "")?;
    let files = format!("-cert {authority}.crt -keyfile {authority}.key -in {name}.csr -out {name}.crt");
    openssl(dir, &[&["ca", "-batch", "-notext", "-config", "ca.cnf"], dates, &files.split(' ').collect::<Vec<_>>()].concat())
}

fn now() -> Result<u64> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs())
}

#[tokio::test]
async fn nodes_let_in_who_has_a_certificate_of_their_cluster() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let path = |name: &str| dir.path().join(name).display().to_string();
    let (ours, theirs) = (path("ours"), path("theirs"));
    certificates(&ours, "main").await?;
    certificates(&theirs, "main").await?;
    let mut cluster = cluster_with(&ours).start().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute("CREATE TABLE t (a int); INSERT INTO t SELECT generate_series(1, 50000)").await?;
    let count: i64 = client.query_one("SELECT count(*) FROM t", &[]).await?.get(0);
    ensure!(count == 50_000, "{count}");

    let ran = status(&cluster, &ours, "admin").await?;
    ensure!(ran.code == Some(0), "with the right certificate: {ran:?}");
    let ran = status(&cluster, &theirs, "admin").await?;
    ensure!(ran.code == Some(1), "of another authority: {ran:?}");
    let ran = program::run(&["admin", "status", "--storage", &cluster.storage_addresses().join(",")]).await?;
    ensure!(ran.code == Some(1) && ran.out.matches("requires a certificate: give --node-ca").count() == 3, "with none: {ran:?}");

    // New certificates of the same authority take the old ones' place: first for another cluster, then for this one.
    certificates(&ours, "other").await?;
    let ran = status(&cluster, &ours, "admin").await?;
    ensure!(ran.code == Some(0), "all have become nodes of the other cluster: {ran:?}");
    let count: i64 = client.query_one("SELECT count(*) FROM t WHERE a > 10", &[]).await.context("after the change")?.get(0);
    ensure!(count == 49_990, "{count}");
    cluster.stop().await
}

/// Runs `quire admin certs` in a directory, and names the files that it has made or changed.
async fn changed_by(dir: &Path, flags: &[&str]) -> Result<(Ran, String)> {
    let files = || -> Result<BTreeMap<String, Vec<u8>>> {
        let entries = fs::read_dir(dir)?.collect::<Result<Vec<_>, _>>()?;
        entries.iter().map(|entry| Ok((entry.file_name().display().to_string(), fs::read(entry.path())?))).collect()
    };
    let before = files()?;
    let ran = program::run(&[&["admin", "certs", "--dir", &dir.display().to_string()], flags].concat()).await?;
    let changed: Vec<String> = files()?.into_iter().filter(|(name, text)| before.get(name) != Some(text)).map(|(name, _)| name).collect();
    Ok((ran, changed.join(" ")))
}

#[tokio::test]
async fn adding_and_renewing_replace_no_key_and_no_authority() -> Result<()> {
    let (dir, other) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let (dir, other) = (dir.path(), other.path());
    changed_by(dir, &["--cluster", "shop", "--nodes", "1"]).await?.0.ok()?;
    let (ran, changed) = changed_by(dir, &["--nodes", "4"]).await?;
    ensure!(changed == "storage-4.crt storage-4.key" && ran.out.contains("cluster shop"), "{changed}: {ran:?}");
    let (ran, changed) = changed_by(dir, &["--days", "400"]).await?;
    ensure!(
        changed == "admin.crt compute.crt pages.crt storage-1.crt storage-4.crt" && ran.out.contains("cluster shop"),
        "{changed}: {ran:?}"
    );

    fs::rename(dir.join("ca.key"), other.join("ca.key"))?;
    let (ran, changed) = changed_by(dir, &["--nodes", "5"]).await?;
    ensure!(ran.code == Some(1) && ran.err.contains("no ca.key") && changed.is_empty(), "{changed}: {ran:?}");
    fs::copy(dir.join("admin.key"), dir.join("ca.key"))?;
    let (ran, changed) = changed_by(dir, &["--nodes", "5"]).await?;
    ensure!(ran.code == Some(1) && ran.err.contains("are not one authority") && changed.is_empty(), "{changed}: {ran:?}");

    fs::copy(dir.join("ca.crt"), other.join("ca.crt"))?;
    let (ran, _) = changed_by(other, &["--nodes", "5"]).await?;
    ensure!(ran.out.contains("cluster shop"), "with the authority alone: {ran:?}");
    Ok(())
}

#[tokio::test]
async fn the_expiry_of_a_certificate_shows_in_metric_log_and_readiness() -> Result<()> {
    let temporary = tempfile::tempdir()?;
    let (dir, path) = (temporary.path(), temporary.path().display().to_string());
    changed_by(dir, &["--days", "10"]).await?.0.ok()?;
    let mut cluster = cluster_with(&path).storage_nodes(1).allow_log("certificate of this node").start().await?;
    let ten_days = now()? + 8 * DAY..=now()? + 10 * DAY;
    for (metrics, log) in
        [(cluster.storage(0).metrics().await?, cluster.storage(0).log()?), (cluster.compute(0).metrics().await?, cluster.compute(0).log()?)]
    {
        ensure!(ten_days.contains(&program::metric(&metrics, EXPIRES, &[])), "{metrics}");
        ensure!(log.contains("the certificate of this node expires soon"), "{log}");
    }

    // The compute node gets a certificate for three seconds; another, if it has not read that one in time.
    let request = "req -new -key compute.key -subj /CN=compute -addext subjectAltName=URI:quire://main/compute -out compute.csr";
    openssl(dir, &request.split(' ').collect::<Vec<_>>())?;
    let (compute, deadline) = (cluster.compute(0), Instant::now() + Duration::from_secs(60));
    while !compute.readiness().await?.1.contains("the certificate of this node has expired") {
        ensure!(Instant::now() < deadline, "the node stays ready");
        if ten_days.contains(&program::metric(&compute.metrics().await?, EXPIRES, &[])) {
            let end = Command::new("date").args(["-u", "-d", "3 seconds", "+%y%m%d%H%M%SZ"]).output()?.stdout;
            sign(dir, "compute", "ca", &["-enddate", String::from_utf8(end)?.trim()])?;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    ensure!(compute.log()?.lines().any(|line| line.contains("ERROR") && line.contains("has expired")), "{}", compute.log()?);
    let ran = status(&cluster, &path, "compute").await?;
    ensure!(ran.code == Some(1) && ran.err.contains("the certificate of this node expired at"), "{ran:?}");

    changed_by(dir, &[]).await?.0.ok()?;
    cluster.compute(0).ready().await?;
    ensure!(program::metric(&cluster.compute(0).metrics().await?, EXPIRES, &[]) > now()? + 360 * DAY, "the metric shows no renewal");
    cluster.stop().await
}

#[tokio::test]
async fn a_broken_connection_is_no_certificate_error() -> Result<()> {
    let dir = tempfile::tempdir()?;
    changed_by(dir.path(), &[]).await?.0.ok()?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?.to_string();
    // To close after one byte of the handshake resets the connection, as a dying node does.
    let dying = tokio::spawn(async move { listener.accept().await?.0.read_u8().await });
    let file = |name: &str| dir.path().join(name).display().to_string();
    let files = ["--node-ca", &file("ca.crt"), "--node-cert", &file("admin.crt"), "--node-key", &file("admin.key")];
    let ran = program::run(&[&["admin", "status", "--storage", &address][..], &files].concat()).await?;
    ensure!(ran.code == Some(1) && ran.out.contains("unreachable") && !ran.err.contains("certificate"), "{ran:?}");
    dying.await??;
    Ok(())
}

#[tokio::test]
async fn admin_and_restore_take_the_packaged_files_of_the_nodes() -> Result<()> {
    let temporary = tempfile::tempdir()?;
    let dir = temporary.path().display().to_string();
    certificates(&dir, "main").await?;
    let mut cluster = cluster_with(&dir).storage_nodes(1).start().await?;
    cluster.connect(0).await?.batch_execute("CREATE TABLE t AS SELECT 1 AS a").await?;
    let (address, store) = (cluster.storage_addresses().join(""), format!("file://{}", cluster.object_dir().display()));
    let packaged = |name: &str| -> Result<String> {
        let text = fs::read_to_string(quire_tests::paths::package().join("../deploy/systemd").join(name))?;
        let filled_in = text.lines().map(|line| match line.split(" = ").next() {
            Some("peers") => format!("peers = ['1={address}']"),
            Some("storage") => format!("storage = ['{address}']"),
            Some("object-store") => format!("object-store = '{store}'"),
            _ => line.replace("/etc/quire/storage.", "/etc/quire/storage-1.").replace("/etc/quire", &dir),
        });
        fs::write(temporary.path().join(name), filled_in.collect::<Vec<_>>().join("\n"))?;
        Ok(format!("{dir}/{name}"))
    };
    let (storage, compute) = (packaged("storage.toml")?, packaged("compute.toml")?);
    program::run(&["admin", "status", "--config", &storage]).await?.ok()?;
    program::run(&["admin", "status", "--config", &compute]).await?.ok()?;
    let (certificate, key) = (format!("{dir}/admin.crt"), format!("{dir}/admin.key"));
    program::run(&["admin", "members", "--config", &storage, "--node-cert", &certificate, "--node-key", &key]).await?.ok()?;
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let ran = program::run(&["admin", "verify", "--config", &storage]).await?;
        if ran.code == Some(0) && ran.out.contains("with 1 rows") {
            break;
        }
        ensure!(Instant::now() < deadline && !ran.err.contains("unknown setting"), "{ran:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    cluster.stop().await?;
    let ran = program::run(&["restore", "--config", &storage, "--data-dir", &format!("{dir}/restored")]).await?.ok()?;
    ensure!(ran.out.contains("with 1 rows"), "{ran:?}");
    Ok(())
}
