//! SQL behaviour. The files beside this one hold statements and the answers that PostgreSQL gives to them.
//!
//! Each file runs three times, each time in an empty database (see `servers`): through the simple protocol, with rows that stay in the log; the same
//! with `quire.row_programs` off (`planned::`); and through
//! the extended protocol, on a server that seals rows into segments as soon as it can. The answers are PostgreSQL 15's:
//! `against_postgres.py` checks that, and writes them for new statements. Where Quire differs on purpose, a record says
//! `onlyif quire` or `skipif quire`, and a comment says why; where it is only not there yet, `known_gaps.txt` says so (see `gaps`). A file goes on after a difference, so that one run shows them all.
//!
//! A row is one line, its values between ` | `. NULL is `NULL`, the empty string `(empty)`, a line break `\n`, and a value that
//! begins or ends with a blank is in double quotes. The letters after `query` are the columns' classes as the wire gives them: I
//! for integers, R for other numbers, B for boolean, T for everything else. Three commands show what rows do not:
//!
//! - `\gdesc SELECT …`: names and types of the result's columns
//! - `\notices CREATE …`: severity, SQLSTATE and text of the notices
//! - `\tag INSERT …`: the command tag
//!
//! Labels beside `quire` and `postgres`: `simple` and `extended`; and `workers` in `make distributed-sql`, which skips the records that
//! show the order in which a table's rows are stored. The test `distributed` always runs a few files in that way.

mod driver;
mod gaps;
mod servers;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, bail, ensure};
use driver::{Class, Driver};
use libtest_mimic::{Arguments, Trial};
use quire_tests::pg::{PgError, Protocol, Session};
use quire_tests::workers;
use servers::{Database, Servers};
use sqllogictest::{QueryExpect, Record, Runner, SortMode, StatementExpect, TestErrorKind, strict_column_validator};

/// The number of .slt files in one test under nextest. Together they take well under a minute.
const GROUP_FILES: usize = 12;

/// A configuration, such as protocol and settings, in which all .slt files are run.
#[derive(Clone, Copy)]
struct Pass {
    name: &'static str,
    protocol: Protocol,
    /// Settings of the start-up message, which RESET keeps.
    settings: &'static [(&'static str, &'static str)],
}

/// The setting with which Quire rejects what PostgreSQL rejects, since the expected errors are PostgreSQL's too.
const STRICT: (&str, &str) = ("quire.strict_sql", "on");

/// The sessions of a file with this comment have `quire.postgres_version = 18`. The SQL of later versions in other files must work at 15.
const AT_18: &str = "# This file reads the catalogs of version 18.";

const SIMPLE: Pass = Pass { name: "simple", protocol: Protocol::Simple, settings: &[STRICT] };
const PLANNED: Pass = Pass { name: "planned", protocol: Protocol::Simple, settings: &[STRICT, ("quire.row_programs", "off")] };
const EXTENDED: Pass = Pass { name: "extended", protocol: Protocol::Extended, settings: &[STRICT] };

/// The name of the test that runs [`DISTRIBUTED_FILES`] on three compute nodes.
const DISTRIBUTED: &str = "distributed";
/// Files with the main kinds of queries: joins, groups, sorts, subqueries and windows.
const DISTRIBUTED_FILES: [&str; 6] =
    ["select_aggregates", "select_grouping_sets", "select_joins", "select_orders", "select_subqueries", "select_windows"];

/// Registers a test for each .slt file and configuration. nextest runs each test in its own process, so there a test is a group of files
/// that share a server.
fn main() -> Result<ExitCode> {
    let files = files()?;
    let group_files = if std::env::var_os("NEXTEST").is_some() { GROUP_FILES } else { 1 };
    let servers = Arc::new(Servers::default());
    let mut trials = vec![];
    for pass in [SIMPLE, PLANNED, EXTENDED] {
        for group in files.chunks(group_files) {
            let name = match group {
                [first, .., last] => format!("{}::{first}..{last}", pass.name),
                one => format!("{}::{}", pass.name, one.concat()),
            };
            let (servers, group) = (servers.clone(), group.to_vec());
            trials.push(Trial::test(name, move || Ok(run_group(&servers, &group, pass).map(drop)?)));
        }
    }
    trials.push(Trial::test(DISTRIBUTED, || Ok(run_distributed()?)));
    Ok(libtest_mimic::run(&Arguments::from_args(), trials).exit_code())
}

/// The names of the .slt files, in order.
fn files() -> Result<Vec<String>> {
    let mut found = vec![];
    for entry in std::fs::read_dir(directory())? {
        let path = entry?.path();
        if path.extension().is_some_and(|e| e == "slt") {
            found.push(path.file_stem().context("a file has a name")?.to_string_lossy().into_owned());
        }
    }
    ensure!(!found.is_empty(), "{} has no .slt file", directory().display());
    found.sort();
    Ok(found)
}

/// Runs [`DISTRIBUTED_FILES`] with two workers. `QUIRE_TEST_WORKERS` holds for a whole process, so without it the test runs in a child.
fn run_distributed() -> Result<()> {
    if workers::count() == 0 {
        let child = Command::new(std::env::current_exe()?).args(["--exact", DISTRIBUTED]).env("QUIRE_TEST_WORKERS", "2").output()?;
        ensure!(child.status.success(), "{}{}", String::from_utf8_lossy(&child.stdout), String::from_utf8_lossy(&child.stderr));
        return Ok(());
    }
    let distributed = run_group(&Servers::default(), &DISTRIBUTED_FILES.map(String::from), PLANNED)?;
    ensure!(distributed > 0, "no query was distributed");
    Ok(())
}

/// Runs every .slt file of a group, and continues after a failure. Returns the number of distributed queries.
fn run_group(servers: &Servers, files: &[String], pass: Pass) -> Result<u64> {
    let mut distributed = 0;
    let mut failures = vec![];
    for name in files {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        // A server that is dropped with an unexpected line in its log panics.
        let outcome = catch_unwind(AssertUnwindSafe(|| runtime.block_on(run(servers, name, pass))));
        match outcome.unwrap_or_else(|_| Err(anyhow!("the test panicked"))) {
            Ok(queries) => distributed += queries,
            Err(error) => failures.push(format!("{name}: {error:#}")),
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(distributed)
}

fn directory() -> PathBuf {
    quire_tests::paths::package().join("slt")
}

/// Runs an .slt file in a database of its own. Returns the number of distributed queries.
async fn run(servers: &Servers, name: &str, pass: Pass) -> Result<u64> {
    let text = std::fs::read_to_string(directory().join(format!("{name}.slt")))?;
    let mut database = servers.database_for(name, &text, pass.protocol).await?;
    let before = database.distributed().await?;
    run_records(&database, name, &text, pass).await?;
    let mut distributed = 0;
    if let Some((before, after)) = before.zip(database.distributed().await?) {
        distributed = after.0 - before.0;
        println!("distributed: {distributed} queries of {name}.slt, of which {} ran again on one node", after.1 - before.1);
    }
    servers.take_back(database).await?;
    Ok(distributed)
}

/// Runs all records of an .slt file, and fails with every difference from the expected results.
async fn run_records(database: &Database, name: &str, text: &str, pass: Pass) -> Result<()> {
    let protocol = pass.protocol;
    let records = sqllogictest::parse_with_name(text, directory().join(format!("{name}.slt")).display().to_string())?;
    let version = text.contains(AT_18).then_some(("quire.postgres_version", "18"));
    let settings: Vec<_> = pass.settings.iter().copied().chain(version).collect();
    let mut runner = Runner::new(|| {
        let settings = settings.clone();
        let (address, database) = (database.address().to_string(), database.name().to_string());
        async move {
            let mut session = Session::open_with(&address, &database, &settings).await?;
            if let Ok(settings) = std::env::var("QUIRE_SLT_SET") {
                session.run(Protocol::Simple, &settings).await?;
            }
            Ok::<_, PgError>(Driver { session, protocol })
        }
    });
    runner.add_label(protocol.label());
    if workers::count() > 0 {
        runner.add_label("workers");
    }
    // To the letter: no folding of blanks.
    runner.with_normalizer(|line| line.clone());
    runner.with_column_validator(strict_column_validator);

    let (mut tried, mut has_read) = (0, false);
    let mut differences = vec![];
    let mut differing: Vec<u32> = vec![];
    for record in records {
        tried += usize::from(matches!(record, Record::Statement { .. } | Record::Query { .. }));
        let is_read = runs_of(&record) > 1;
        if workers::count() > 0 && is_read && !std::mem::replace(&mut has_read, true) {
            workers::wait_for_seals().await;
        }
        has_read &= is_read || !matches!(record, Record::Statement { .. } | Record::Query { .. });
        let record = in_any_order(record);
        let mut outcome = Ok(());
        for _ in 0..runs_of(&record) {
            if outcome.is_ok() {
                outcome = runner.run_async(record.clone()).await.map(drop);
            }
        }
        if let Err(error) = outcome {
            let difference = format!("{}\n{}", error.location(), told(&error.kind()));
            differing.push(error.location().line());
            let lost = difference.contains("connection: ");
            differences.push(difference);
            if lost {
                differences.push("the connection is lost, the rest of the file was not run".into());
                break;
            }
        }
    }
    let (differences, healed) = gaps::compare(&directory(), name, pass.name, &differing, differences)?;
    if !healed.is_empty() {
        bail!("{name}.slt: these records do not differ any more, take them out of known_gaps.txt: {}", healed.join(", "));
    }
    if !differences.is_empty() {
        // Said before the server is dropped: a bad line in its log panics there, and would be all that one sees.
        eprintln!("{}\n", differences.join("\n\n"));
        bail!("{} of {tried} records of {name}.slt differ", differences.len());
    }
    Ok(())
}

/// Makes a query's record ignore row order when several compute nodes are used, unless the query ends with ORDER BY.
fn in_any_order(mut record: Record<Class>) -> Record<Class> {
    if let Record::Query { sql, expected: QueryExpect::Results { sort_mode, results, .. }, .. } = &mut record
        && workers::count() > 0
        && !sql.starts_with('\\')
        && sql.to_lowercase().rsplit_once("order by").is_none_or(|(_, rest)| rest.matches(')').count() > rest.matches('(').count())
    {
        *sort_mode = Some(SortMode::RowSort);
        results.sort();
    }
    record
}

/// Returns how many times to run a record. A read-only query runs three times, because its plan is cached by the second run and reused by
/// the third.
fn runs_of(record: &Record<Class>) -> usize {
    match record {
        Record::Query { expected: QueryExpect::Error(_), .. } | Record::Statement { expected: StatementExpect::Error(_), .. } => 1,
        Record::Query { sql, .. } | Record::Statement { sql, .. } if reads_only(sql) => 3,
        _ => 1,
    }
}

/// Whether a statement can be repeated and is likely to return the same result. A statement that calls a writing function must contain `/*
/// writes */`.
fn reads_only(sql: &str) -> bool {
    const WRITES: [&str; 9] = ["/* writes */", "nextval", "setval", "lastval", "insert ", "update ", "delete ", "merge ", "random"];
    let sql = sql.trim_start().to_lowercase();
    (sql.starts_with("select") || sql.starts_with("with")) && !WRITES.iter().any(|word| sql.contains(word))
}

/// Formats a failed record with its statement and its expected and actual results.
fn told(kind: &TestErrorKind) -> String {
    match kind {
        TestErrorKind::QueryResultMismatch { sql, expected, actual } => format!("{sql}\nexpected:\n{expected}\ngot:\n{actual}"),
        TestErrorKind::QueryResultColumnsMismatch { sql, expected, actual } => {
            format!("{sql}\nexpected columns: {expected}\ngot columns: {actual}")
        }
        other => other.display(false).to_string(),
    }
}
