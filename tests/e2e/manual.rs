//! The manual's examples run as they stand, and give the answers that it shows. [`page`] says how a page marks them.

mod page;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use futures::StreamExt;
use quire_tests::{Quire, paths, program};
use tokio::process::Command;

use page::{Language, Step};

/// The line that a script prints after each step.
const STEP_END: &str = "== end of a step ==";
/// The timeout of a page's script, in seconds. Some pages also install packages.
const TIMEOUT_SECONDS: &str = "240";
/// The number of pages that run at once, each on a server of its own.
const PAGES_AT_ONCE: usize = 3;
/// The ports that a page's shell commands may name.
const PAGE_PORTS: [&str; 6] = ["5433", "5434", "5480", "7101", "7102", "7103"];
/// The folder into which the tour installs DuckDB.
const TOUR_VENV: &str = "./venv";

#[tokio::test]
async fn the_sql_of_the_readme_and_the_guide_runs() -> Result<()> {
    let mut pages = vec![repository().join("README.md"), repository().join("docs/start.md")];
    for entry in std::fs::read_dir(repository().join("docs/guide"))? {
        pages.push(entry?.path());
    }
    let run = async |path: &PathBuf| run_sql(path).await.with_context(|| path.display().to_string());
    let outcomes: Vec<Result<usize>> = futures::stream::iter(&pages).map(run).buffered(PAGES_AT_ONCE).collect().await;
    let failures: Vec<String> = outcomes.iter().filter_map(|outcome| outcome.as_ref().err()).map(|error| format!("{error:#}")).collect();
    ensure!(failures.is_empty(), "{}", failures.join("\n\n"));
    ensure!(matches!(outcomes[..], [Ok(1..), Ok(1..), ..]), "README.md or docs/start.md has no SQL");
    Ok(())
}

#[tokio::test]
async fn the_tour_runs() -> Result<()> {
    run_shell("docs/tour.md").await
}

#[tokio::test]
async fn the_page_of_the_log_store_runs() -> Result<()> {
    run_shell("docs/operating/log-store.md").await
}

#[tokio::test]
async fn the_page_of_the_standby_runs() -> Result<()> {
    run_shell("docs/operating/standby.md").await
}

#[tokio::test]
async fn the_page_of_tenants_runs() -> Result<()> {
    run_shell("docs/guide/tenants.md").await
}

#[tokio::test]
async fn the_page_of_sql_over_http_runs() -> Result<()> {
    run_shell("docs/guide/serverless.md").await
}

/// Runs a page's shell commands as one script, with free ports in place of [`PAGE_PORTS`].
async fn run_shell(path: &str) -> Result<()> {
    let steps = page::parse_steps(&std::fs::read_to_string(repository().join(path))?, &[Language::Shell])?;
    ensure!(steps.iter().any(|step| step.answer.is_some()), "{path} shows no answer");
    // A stopped server keeps its ports reserved against other tests.
    let mut reservation = Quire::builder().compute_nodes(PAGE_PORTS.len().try_into()?).start().await?;
    reservation.kill9()?;
    let ports: Vec<&str> = reservation.addresses().iter().filter_map(|address| address.rsplit(':').next()).collect();
    let venv = format!("'{}'", find_cache()?.join("tour-venv").display());
    let mut script = String::from("set -eu -o pipefail\n");
    for step in &steps {
        script += &replace_ports(&step.commands, &ports).replace(TOUR_VENV, &venv);
        script += &format!("echo '{STEP_END}'\n");
    }
    check_output(&steps, &run_script(&["bash", "script"], &script).await?)
}

/// Runs a page's SQL in one session of psql on a new server with an empty location `lake`, and returns the number of its steps.
async fn run_sql(path: &Path) -> Result<usize> {
    let steps = page::parse_steps(&std::fs::read_to_string(path)?, &[Language::Sql, Language::Psql])?;
    if steps.is_empty() {
        return Ok(0);
    }
    let mut script = String::new();
    for step in &steps {
        let shows_error = step.answer.as_ref().is_some_and(|answer| answer.contains("ERROR:"));
        script += &format!("\\set ON_ERROR_STOP {}\n\\set QUIET {}\n", !shows_error, step.language == Language::Sql);
        script += &format!("{}\\echo {STEP_END}\n", step.commands);
    }
    let lake = tempfile::tempdir()?;
    let quire = Quire::builder().flag("--lake", format!("lake={}", lake.path().display())).start().await?;
    let url = format!("postgres://quire@{}/quire", quire.address());
    check_output(&steps, &run_script(&["psql", &url], &script).await?)?;
    Ok(steps.len())
}

/// Runs a command in an empty folder, and returns all that it prints. The script is its standard input, and the file `script`.
async fn run_script(arguments: &[&str], script: &str) -> Result<String> {
    let folder = tempfile::tempdir()?;
    let file = |name: &str| folder.path().join(name);
    std::fs::write(file("script"), script)?;
    std::os::unix::fs::symlink(program::command(&[])?.as_std().get_program(), file("quire"))?;
    let output = File::create(file("output"))?;
    let mut command = Command::new("timeout");
    command.arg(TIMEOUT_SECONDS).args(arguments).current_dir(folder.path()).process_group(0);
    // The caller's own settings could change an answer, or lead a command to another server.
    for (name, _) in std::env::vars_os() {
        if ["QUIRE_", "PG"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            command.env_remove(name);
        }
    }
    // `make setup-tests` installs Node.js into the cache if the machine has none that is new enough.
    let node = find_cache()?.join("node/bin");
    command.env("PATH", format!("{}:{}:{}", folder.path().display(), node.display(), std::env::var("PATH")?));
    command.env("PSQLRC", "/dev/null").env("LC_ALL", "C.UTF-8");
    let mut child = command.stdin(File::open(file("script"))?).stdout(output.try_clone()?).stderr(output).spawn()?;
    let group = child.id().context("the script has no process id")?;
    child.wait().await?;
    // A script that fails leaves its servers running. Otherwise the group is empty, and `kill` fails.
    Command::new("bash").args(["-c", &format!("kill -KILL -- -{group}")]).stderr(Stdio::null()).status().await?;
    Ok(std::fs::read_to_string(file("output"))?)
}

/// Checks that a script has come to the end of each step, and has printed the answers that the page shows.
fn check_output(steps: &[Step], output: &str) -> Result<()> {
    let mut rest = output;
    for step in steps {
        let stopped = || format!("line {}: the block fails or does not end:\n{}{rest}", step.line, step.commands);
        let (printed, later) = rest.split_once(STEP_END).with_context(stopped)?;
        if let Some(answer) = &step.answer {
            ensure!(page::is_answer(answer, printed), "line {}: the page shows\n{answer}but the answer is\n{printed}", step.line);
        }
        rest = later;
    }
    Ok(())
}

/// Replaces each number that is one of [`PAGE_PORTS`] by the port at the same index.
fn replace_ports(commands: &str, ports: &[&str]) -> String {
    let mut replaced = String::new();
    for piece in commands.split_inclusive(|c: char| !c.is_ascii_digit()) {
        let number = piece.trim_end_matches(|c: char| !c.is_ascii_digit());
        replaced += PAGE_PORTS.iter().position(|port| *port == number).map_or(number, |index| ports[index]);
        replaced += &piece[number.len()..];
    }
    replaced
}

fn repository() -> PathBuf {
    paths::package().join("..")
}

/// Returns Quire's folder in the user's cache.
fn find_cache() -> Result<PathBuf> {
    let cache = match std::env::var_os("XDG_CACHE_HOME") {
        Some(cache) => PathBuf::from(cache),
        None => std::env::home_dir().context("the user has no home directory")?.join(".cache"),
    };
    Ok(cache.join("quire"))
}

#[test]
fn a_wrong_answer_and_an_unfinished_block_are_found() -> Result<()> {
    let steps = page::parse_steps("```sql\nSELECT 1;\n```\n\n```text\n1\n```\n\n```sql\nSELECT 2;\n```\n", &[Language::Sql])?;
    check_output(&steps, &format!("1\n{STEP_END}\n2\n{STEP_END}\n"))?;
    assert!(check_output(&steps, &format!("7\n{STEP_END}\n2\n{STEP_END}\n")).is_err());
    assert!(check_output(&steps, &format!("1\n{STEP_END}\nERROR:  syntax error\n")).is_err());
    Ok(())
}
