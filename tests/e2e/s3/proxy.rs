//! Stores that differ from the S3 server of the tests, and credentials that change. A proxy answers some requests itself and passes on the rest.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quire_tests::{Cluster, ClusterBuilder, S3};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

/// A statement that loads enough rows to be uploaded as a segment before the commit.
const LOAD: &str = "CREATE TABLE loaded AS SELECT i FROM generate_series(1, 20000) g(i)";
/// The credentials that the test's proxy returns when it acts as the instance metadata service: the S3 server's keys.
const KEYS_OF_ROLE: &str = r#"{"AccessKeyId":"quire","SecretAccessKey":"quirequire","Token":"","Expiration":"2999-01-01T00:00:00Z"}"#;

/// The status and body that the proxy answers a request with, given the request's line and headers; `None` passes the request on.
type Rule = dyn Fn(&str) -> Option<(&'static str, &'static str)> + Send + Sync;

struct Proxy {
    url: String,
    /// The line and headers of each request that was passed on, and whether the server's answer was a success.
    passed: Arc<Mutex<Vec<(String, bool)>>>,
    serving: JoinHandle<()>,
}

impl Proxy {
    async fn start(s3: &S3, rule: impl Fn(&str) -> Option<(&'static str, &'static str)> + Send + Sync + 'static) -> Result<Proxy> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);
        let (server, rule, passed) = (s3.port(), Arc::new(rule), Arc::new(Mutex::new(vec![])));
        let record = passed.clone();
        let serving = tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(serve(client, server, rule.clone(), record.clone()));
            }
        });
        Ok(Proxy { url, passed, serving })
    }

    /// Configures a small cluster that uses this proxy as both its S3 endpoint and its metadata service.
    fn cluster(&self) -> ClusterBuilder {
        let cluster = Cluster::builder().storage_nodes(1).compute_nodes(1).object_store("s3://quire/proxied");
        cluster.env("AWS_ENDPOINT", &self.url).env("AWS_METADATA_ENDPOINT", &self.url).env("AWS_ALLOW_HTTP", "true")
    }

    fn cluster_with_keys(&self) -> ClusterBuilder {
        self.cluster().env("AWS_ACCESS_KEY_ID", "quire").env("AWS_SECRET_ACCESS_KEY", "quirequire")
    }

    fn has_succeeded(&self, is_wanted: impl Fn(&str) -> bool) -> bool {
        self.passed.lock().unwrap_or_else(PoisonError::into_inner).iter().any(|(head, succeeded)| *succeeded && is_wanted(head))
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

/// Serves one request and closes the connection.
async fn serve(client: TcpStream, server: u16, rule: Arc<Rule>, passed: Arc<Mutex<Vec<(String, bool)>>>) -> Result<()> {
    let (mut client, mut head) = (BufReader::new(client), String::new());
    while client.read_line(&mut head).await? > 2 {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).map_or(Ok(0), str::parse)?;
    let mut body = vec![0; length];
    client.read_exact(&mut body).await?;
    let mut answer = vec![];
    if let Some((status, body)) = rule(&head) {
        answer.extend(format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}", body.len()).bytes());
    } else {
        let mut server = TcpStream::connect(("127.0.0.1", server)).await?;
        server.write_all(&[head.trim_end().as_bytes(), b"\r\nConnection: close\r\n\r\n", &body].concat()).await?;
        server.read_to_end(&mut answer).await?;
        passed.lock().unwrap_or_else(PoisonError::into_inner).push((head, answer.starts_with(b"HTTP/1.1 2")));
    }
    Ok(client.write_all(&answer).await?)
}

fn is_about_segment(method: &str, head: &str) -> bool {
    head.starts_with(&format!("{method} /quire/proxied/segments/"))
}

async fn until(what: &str, mut has_happened: impl AsyncFnMut() -> Result<bool>) -> Result<()> {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !has_happened().await? {
        ensure!(Instant::now() < deadline, "this never happened: {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

#[tokio::test]
async fn a_put_that_conflicts_with_another_request_is_sent_again() -> Result<()> {
    let (s3, puts) = (S3::start().await?, AtomicUsize::new(0));
    let conflict = ("409 Conflict", "<Error><Code>ConditionalRequestConflict</Code></Error>");
    let rule = move |head: &str| (is_about_segment("PUT", head) && puts.fetch_add(1, Ordering::Relaxed) < 2).then_some(conflict);
    let proxy = Proxy::start(&s3, rule).await?;
    let mut cluster = proxy.cluster_with_keys().start().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute(LOAD).await?;
    ensure!(proxy.has_succeeded(|head| is_about_segment("PUT", head)), "no segment was uploaded");
    let sum: i64 = client.query_one("SELECT sum(i)::bigint FROM loaded", &[]).await?.get(0);
    ensure!(sum == 200_010_000, "{sum}");
    cluster.stop().await
}

#[tokio::test]
async fn a_store_without_delete_objects_is_cleaned_and_failed_deletes_are_logged() -> Result<()> {
    const WARNING: &str = "cannot delete an object";
    let (s3, may_delete) = (S3::start().await?, Arc::new(AtomicBool::new(false)));
    let is_allowed = may_delete.clone();
    let rule = move |head: &str| match head.split(' ').next() {
        Some("POST") => Some(("405 Method Not Allowed", "")),
        Some("DELETE") if !is_allowed.load(Ordering::Relaxed) => Some(("403 Forbidden", "")),
        _ => None,
    };
    let proxy = Proxy::start(&s3, rule).await?;
    let cluster = proxy.cluster_with_keys().storage_flag("--history", "0s").storage_flag("--retention", "1s");
    let mut cluster = cluster.allow_log("the object store denies access: DELETE").start().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute(LOAD).await?;
    client.batch_execute("DROP TABLE loaded").await?;
    until(WARNING, async || Ok(cluster.storage(0).log()?.contains(WARNING))).await?;
    may_delete.store(true, Ordering::Relaxed);
    until("the segment is deleted", async || Ok(proxy.has_succeeded(|head| is_about_segment("DELETE", head)))).await?;
    ensure!(!cluster.storage(0).log()?.contains("X-Amz-Signature"), "the log has a signed URL");
    cluster.stop().await
}

#[tokio::test]
async fn empty_keys_leave_the_credentials_to_the_role() -> Result<()> {
    let s3 = S3::start().await?;
    let rule = |head: &str| match head.split(' ').nth(1)? {
        "/latest/api/token" => Some(("200 OK", "token")),
        "/latest/meta-data/iam/security-credentials/" => Some(("200 OK", "role")),
        "/latest/meta-data/iam/security-credentials/role" => Some(("200 OK", KEYS_OF_ROLE)),
        _ => None,
    };
    let proxy = Proxy::start(&s3, rule).await?;
    let mut cluster = proxy.cluster().env("AWS_ACCESS_KEY_ID", "").env("AWS_SECRET_ACCESS_KEY", "").start().await?;
    cluster.connect(0).await?.batch_execute(LOAD).await?;
    ensure!(proxy.has_succeeded(|head| is_about_segment("PUT", head) && head.contains("Credential=quire/")), "no segment was uploaded");
    cluster.stop().await
}

#[tokio::test]
async fn keys_in_a_file_are_rotated_without_a_restart() -> Result<()> {
    const UNUSABLE: &str = "the credentials file is unusable";
    let (s3, dir, new_key_was_used) = (S3::start().await?, tempfile::tempdir()?, Arc::new(AtomicBool::new(false)));
    let seen = new_key_was_used.clone();
    let rule = move |head: &str| {
        seen.fetch_or(head.contains("Credential=rotated/"), Ordering::Relaxed);
        head.contains(" /latest/").then_some(("404 Not Found", ""))
    };
    let proxy = Proxy::start(&s3, rule).await?;
    let file = dir.path().join("credentials");
    let keys = |id: &str| std::fs::write(&file, format!("[default]\naws_access_key_id = {id}\naws_secret_access_key = quirequire\n"));
    keys("quire")?;
    let cluster = proxy.cluster().env("AWS_ACCESS_KEY_ID", "").env("AWS_SECRET_ACCESS_KEY", "");
    let cluster = cluster.env("AWS_SHARED_CREDENTIALS_FILE", file.to_str().context("a path in UTF-8")?);
    // The S3 server knows one key only, and refuses the rotated one.
    let mut cluster = cluster.allow_log(UNUSABLE).allow_log("denies access").start().await?;
    let client = cluster.connect(0).await?;

    // Each commit makes the archive send a request.
    client.batch_execute("CREATE TABLE t (a int)").await?;
    std::fs::write(&file, "[default]\n")?;
    until(UNUSABLE, async || {
        client.batch_execute("INSERT INTO t VALUES (1)").await?;
        Ok(cluster.storage(0).log()?.contains(UNUSABLE))
    })
    .await?;
    client.batch_execute(LOAD).await.context("the old keys stay in force")?;
    keys("rotated")?;
    until("a request has the new key", async || {
        client.batch_execute("INSERT INTO t VALUES (2)").await?;
        Ok(new_key_was_used.load(Ordering::Relaxed))
    })
    .await?;
    cluster.kill9_all()
}
