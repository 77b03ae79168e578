//! What the files of `deploy/` and an operator's environment rely on in the program.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use quire_tests::program::{self, Ran};
use quire_tests::{Cluster, Quire, paths};
use serde_json::Value;

const WARNING: &str = "unknown environment variable";

async fn run_with(arguments: &[&str], variables: &[(&str, &str)]) -> Result<Ran> {
    let mut command = program::command(arguments)?;
    program::finish(command.envs(variables.iter().copied()).spawn()?).await
}

/// Returns the unknown variables that a log names, each as `VARIABLE NEAREST`.
fn unknown_variables(log: &str) -> Result<Vec<String>> {
    let mut named = vec![];
    for line in log.lines().filter(|line| line.contains(WARNING)) {
        let event: Value = serde_json::from_str(line)?;
        ensure!(event["level"] == "WARN", "{line}");
        let (variable, nearest) = (event["variable"].as_str().context("no variable")?, event["nearest"].as_str().context("no nearest")?);
        named.push(format!("{variable} {nearest}"));
    }
    Ok(named)
}

#[tokio::test]
async fn a_node_names_each_mistyped_variable_once_and_starts() -> Result<()> {
    let quire = Quire::builder().env("QUIRE_HISTROY", "7d").env("QUIRE_MEMORY_LIMT", "a secret").allow_log(WARNING);
    let mut quire = quire.start().await?;
    quire.connect().await?.batch_execute("CREATE TABLE t (a int)").await?;
    let log = quire.process().log()?;
    ensure!(unknown_variables(&log)? == ["QUIRE_HISTROY QUIRE_HISTORY", "QUIRE_MEMORY_LIMT QUIRE_MEMORY_LIMIT"], "{log}");
    ensure!(!log.contains("a secret"), "{log}");
    quire.stop().await
}

#[tokio::test]
async fn a_mistyped_variable_is_named_beside_the_flag_that_is_missing() -> Result<()> {
    let ran = run_with(&["admin", "verify"], &[("QUIRE_OBJECT_STOR", "file:///nowhere")]).await?;
    ensure!(ran.code == Some(2) && ran.err.contains("--from"), "{ran:?}");
    ensure!(unknown_variables(&ran.err)? == ["QUIRE_OBJECT_STOR QUIRE_OBJECT_STORE"], "{ran:?}");
    Ok(())
}

#[tokio::test]
async fn variables_of_kubernetes_the_wake_command_and_other_roles_get_no_warning() -> Result<()> {
    let variables = [
        ("QUIRE_STORAGE_SERVICE_HOST", "127.0.0.1"),
        ("QUIRE_STORAGE_SERVICE_PORT_GRPC", "7101"),
        ("QUIRE_STORAGE_PORT", "tcp://127.0.0.1:7101"),
        ("QUIRE_STORAGE_PORT_7101_TCP_ADDR", "127.0.0.1"),
        ("QUIRE_GROUP", "etl"),
        ("QUIRE_NODES", "2"),
        ("QUIRE_LOG", "info"),
        ("QUIRE_CACHE_DIR", "cache"),
        // No service is called `quire` here, so a person has set this one.
        ("QUIRE_PORT", "5432"),
    ];
    let ran = run_with(&["generate", "completions", "fish"], &variables).await?.ok()?;
    let named = unknown_variables(&ran.err)?;
    ensure!(named.len() == 1 && named[0].starts_with("QUIRE_PORT "), "{named:?}");
    Ok(())
}

#[tokio::test]
async fn the_chart_knows_the_settings_of_each_role() -> Result<()> {
    let file = "deploy/helm/quire/files/settings.json";
    let text = std::fs::read_to_string(paths::package().join("..").join(file))?;
    let listed: BTreeMap<String, BTreeSet<String>> = serde_json::from_str(&text)?;
    for role in ["storage", "pages", "compute", "proxy", "serve"] {
        let help = program::run(&[role, "--help"]).await?.ok()?.out;
        let variables = help.split_whitespace().filter_map(|word| word.strip_prefix("QUIRE_")?.strip_suffix("=]"));
        let settings: BTreeSet<String> = variables.chain(["LOG"]).map(|name| name.to_lowercase().replace('_', "-")).collect();
        let differing: Vec<&String> = listed.get(role).context("a role is missing")?.symmetric_difference(&settings).collect();
        ensure!(differing.is_empty(), "{file} and `quire {role} --help` differ in {differing:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_with_the_variables_of_a_running_storage_node_leaves_it_alone() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).compute_nodes(1).start().await?;
    let client = cluster.connect(0).await?;
    client.batch_execute("CREATE TABLE t AS SELECT i FROM generate_series(1, 100) g(i)").await?;
    cluster.archived().await?;
    let (data_dir, store) = (cluster.data_dir(0).display().to_string(), format!("file://{}", cluster.object_dir().display()));
    let temporary = tempfile::tempdir()?;
    let temporary_dir = temporary.path().display().to_string();
    let variables = [("QUIRE_DATA_DIR", data_dir.as_str()), ("QUIRE_OBJECT_STORE", store.as_str()), ("TMPDIR", temporary_dir.as_str())];

    let drill = run_with(&["restore", "--dry-run"], &variables).await?.ok()?;
    ensure!(drill.out.contains("would have restored 1 tables with 100 rows") && drill.err.contains("temporary directory"), "{drill:?}");
    ensure!(!drill.err.contains("Stop the storage node") && std::fs::read_dir(temporary.path())?.next().is_none(), "{drill:?}");
    let real = run_with(&["restore"], &variables).await?;
    ensure!(real.code == Some(1) && real.err.contains("is not empty"), "{real:?}");

    client.batch_execute("INSERT INTO t VALUES (0)").await?;
    let rows: i64 = client.query_one("SELECT count(*) FROM t", &[]).await?.get(0);
    ensure!(rows == 101, "{rows}");
    cluster.stop().await
}
