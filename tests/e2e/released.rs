//! What released versions left behind and what programs rely on since: each later version opens their data whole, and keeps their surface.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quire_tests::pg::Session;
use quire_tests::{Quire, paths, program};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// The storage address that the logs of all released data directories record. Only one test may use it.
const STORAGE: &str = "127.0.0.1:27101";
const PATIENCE: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(50);

/// Returns the folder of each released version's test data, oldest first.
fn released() -> Result<Vec<PathBuf>> {
    let directory = paths::package().join("golden").join("released");
    let entries = std::fs::read_dir(&directory)?.collect::<std::io::Result<Vec<_>>>()?;
    let mut versions: Vec<PathBuf> = entries.into_iter().map(|entry| entry.path()).filter(|path| path.is_dir()).collect();
    versions.sort();
    ensure!(!versions.is_empty(), "{} is empty", directory.display());
    Ok(versions)
}

/// Waits until the fixed storage port is free. Another test run on this machine may be using it.
async fn storage_ports_are_free() -> Result<()> {
    let waiting = async {
        while TcpListener::bind(STORAGE).await.is_err() {
            tokio::time::sleep(POLL).await;
        }
    };
    tokio::time::timeout(PATIENCE, waiting).await.with_context(|| format!("{STORAGE} is in use"))
}

/// What psql prints for a file.
fn psql(quire: &Quire, file: &std::path::Path) -> Result<String> {
    let (host, port) = quire.address().rsplit_once(':').context("an address is host:port")?;
    let mut psql = Command::new("psql");
    psql.args(["-X", "-q", "-A", "-t", "-h", host, "-p", port, "-U", "quire", "quire", "-f"]).arg(file);
    let output = psql.output().context("cannot run psql (apt-get install postgresql-client)")?;
    let (out, err) = (String::from_utf8(output.stdout)?, String::from_utf8_lossy(&output.stderr));
    ensure!(output.status.success() && err.is_empty(), "{}: {out}{err}", file.display());
    Ok(out)
}

#[tokio::test]
async fn data_of_every_released_version_opens_whole() -> Result<()> {
    for version in released()? {
        storage_ports_are_free().await?;
        let quire = Quire::builder().storage_nodes(3).flag("--storage-listen", STORAGE).data(&version.join("data.tar.gz"));
        let mut quire = quire.start().await?;
        let answers = |name: &str| {
            let (asked, wanted) = (version.join(format!("{name}.sql")), std::fs::read_to_string(version.join(format!("{name}.out")))?);
            let answered = psql(&quire, &asked)?;
            ensure!(answered == wanted, "{} answers\n{answered}instead of\n{wanted}", asked.display());
            anyhow::Ok(())
        };
        answers("check")?;
        answers("write")?;
        // what this version has made of it meanwhile, it opens too
        quire.stop().await?;
        quire.restart().await?;
        let answered = psql(&quire, &version.join("check.sql"))?;
        ensure!(answered == std::fs::read_to_string(version.join("check.out"))?, "after a restart: {answered}");
        quire.stop().await?;
    }
    Ok(())
}

/// The public names that a version offers, such as flags and metrics, by kind.
#[derive(Default)]
struct Surface(BTreeMap<&'static str, BTreeSet<String>>);

impl Surface {
    fn add(&mut self, kind: &'static str, names: impl IntoIterator<Item = String>) {
        self.0.entry(kind).or_default().extend(names);
    }

    fn has(&self, kind: &str, name: &str) -> bool {
        self.0.get(kind).is_some_and(|names| names.contains(name))
    }
}

/// Returns the words of a text that begin with `prefix`. A word consists of ASCII letters, digits, `_` and `-`.
fn words(text: &str, prefix: &str) -> BTreeSet<String> {
    let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
    text.split(|c| !is_part(c)).filter(|word| word.starts_with(prefix)).map(str::to_string).collect()
}

async fn get(quire: &Quire, route: &str) -> Result<(u16, String)> {
    let mut stream = TcpStream::connect(quire.http()).await?;
    stream.write_all(format!("GET {route} HTTP/1.1\r\nHost: quire\r\nConnection: close\r\n\r\n").as_bytes()).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    let (head, body) = answer.split_once("\r\n\r\n").context("no HTTP answer")?;
    Ok((head.split(' ').nth(1).context("no status")?.parse()?, body.to_string()))
}

/// Collects the flags and environment variables that `quire COMMAND --help` lists for these commands.
async fn flags(surface: &mut Surface, commands: &BTreeSet<String>) -> Result<()> {
    for command in commands {
        let arguments: Vec<&str> = command.split(' ').filter(|word| !word.is_empty()).chain(["--help"]).collect();
        let help = program::run(&arguments).await?.ok()?.out;
        surface.add("flag", words(&help, "--").into_iter().map(|flag| format!("{command} {flag}")));
        surface.add("env", words(&help, "QUIRE_"));
    }
    Ok(())
}

/// Extracts the metric names from the TYPE lines of `/metrics`, which lack the suffixes of a summary's series.
fn metrics(text: &str) -> BTreeSet<String> {
    let names = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next());
    names.map(str::to_string).collect()
}

/// Returns the field names of the statement events in a log.
fn event_fields(log: &str) -> BTreeSet<String> {
    let events = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let mut fields = BTreeSet::new();
    for event in events.filter(|event| event["target"] == "quire::statement") {
        let nested = event["fields"].as_object().into_iter().flatten();
        fields.extend(event.as_object().into_iter().flatten().chain(nested).map(|(name, _)| name.clone()));
    }
    fields
}

#[tokio::test]
async fn what_programs_rely_on_is_still_there() -> Result<()> {
    let mut kept: Vec<(String, String)> = vec![];
    for version in released()? {
        let text = std::fs::read_to_string(version.join("surface.txt"))?;
        kept.extend(text.lines().filter_map(|line| line.split_once(' ')).map(|(kind, name)| (kind.to_string(), name.to_string())));
    }
    let of = |kind: &str| kept.iter().filter(|(k, _)| k == kind).map(|(_, name)| name.clone()).collect::<BTreeSet<_>>();
    let mut surface = Surface::default();
    let commands = of("flag").iter().filter_map(|flag| Some(flag.rsplit_once(' ')?.0.to_string())).collect();
    flags(&mut surface, &commands).await?;

    // Only a group has the metrics of followers.
    let mut quire = Quire::builder().storage_nodes(3).seal_age(Duration::from_millis(200)).start().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE used (id int PRIMARY KEY, name text)").await?;
    client.batch_execute("INSERT INTO used SELECT i, 'name' FROM generate_series(1, 1000) g(i)").await?;
    ensure!(client.batch_execute("SELECT 1 / 0").await.is_err());
    for message in client.simple_query("SHOW ALL").await? {
        if let tokio_postgres::SimpleQueryMessage::Row(row) = message {
            surface.add("setting", row.get(0).map(str::to_string));
        }
    }
    surface.add("function", client.query("SELECT proname::text FROM pg_proc", &[]).await?.iter().map(|row| row.get(0)));
    // Background work counts some metrics for the first time, and a log field shows only if its statement has had to wait.
    let has_all = |surface: &Surface, kind: &str| of(kind).iter().all(|name| surface.has(kind, name));
    let all_counted = async {
        loop {
            if !has_all(&surface, "event") {
                // So many rows become a segment, whose pages the query waits for.
                let load = "INSERT INTO used SELECT i + (SELECT max(id) FROM used), 'name' FROM generate_series(1, 20000) g(i)";
                client.batch_execute(load).await?;
                client.batch_execute("SELECT sum(id) FROM used").await?;
                surface.add("event", event_fields(&quire.process().log()?));
            }
            for route in of("route") {
                let (status, _) = get(&quire, &route).await?;
                surface.add("route", (status == 200).then_some(route));
            }
            surface.add("metric", metrics(&quire.process().metrics().await?));
            if ["event", "route", "metric"].iter().all(|kind| has_all(&surface, kind)) {
                return anyhow::Ok(());
            }
            tokio::time::sleep(POLL).await;
        }
    };
    if let Ok(counted) = tokio::time::timeout(Duration::from_secs(20), all_counted).await {
        counted?;
    }
    let gone: Vec<String> =
        kept.iter().filter(|(kind, name)| !surface.has(kind, name)).map(|(kind, name)| format!("{kind} {name}")).collect();
    ensure!(gone.is_empty(), "programs rely on what is gone:\n{}", gone.join("\n"));
    quire.stop().await
}

/// `pg_proc` also has the names of functions that cannot be called. `calls.sql` has a call of each function that a version could plan.
#[tokio::test]
async fn released_functions_can_still_be_called() -> Result<()> {
    let mut calls = BTreeSet::new();
    for file in released()?.iter().map(|version| version.join("calls.sql")).filter(|file| file.exists()) {
        calls.extend(std::fs::read_to_string(file)?.lines().map(str::to_string));
    }
    ensure!(!calls.is_empty(), "no released version has a calls.sql");
    let mut quire = Quire::dev().await?;
    let mut session = Session::open(quire.address()).await?;
    let mut refused = vec![];
    for call in calls {
        if let Err(error) = session.describe(&call).await {
            refused.push(format!("{call} {error}"));
        }
    }
    ensure!(refused.is_empty(), "programs call what is gone:\n{}", refused.join("\n"));
    quire.stop().await
}
