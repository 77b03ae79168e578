//! The commands that need only the object store: `quire restore`, `quire admin verify` and `quire admin forget`.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, ensure};
use bytesize::ByteSize;
use quire_storage::{Heartbeat, RestoreError, RestoreOptions, RestoreSummary, RestoreTarget, VerifyOptions, VerifyReport};
use quire_types::{LogTime, Lsn};

use crate::cli::{Forget, Restore, Verify};

/// Runs `quire restore`: builds a storage node's data directory from the archive in the object store.
pub(crate) async fn run(args: Restore) -> anyhow::Result<ExitCode> {
    let target = match (args.to_lsn, args.to_time) {
        (Some(lsn), _) => RestoreTarget::Lsn(Lsn(lsn)),
        (None, Some(time)) => {
            let since = time.duration_since(UNIX_EPOCH).context("--to-time is before 1970")?;
            RestoreTarget::Time(LogTime(since.as_micros() as u64))
        }
        (None, None) => RestoreTarget::Newest,
    };
    ensure!(!(args.dry_run && args.old_is_gone), "--dry-run changes nothing, so it does not go with --old-is-gone");
    let data_dir = args.data_dir.or_else(|| args.dry_run.then(temporary_dir));
    let data_dir = data_dir.context("say with --data-dir where to restore to, or only try it with --dry-run")?;
    let began = quire_kit::clock::now();
    let options = RestoreOptions {
        object_store: args.archive.from,
        data_dir: data_dir.clone(),
        log: args.archive.log_name,
        target,
        old_is_gone: args.old_is_gone,
        log_store: args.archive.log_store,
    };
    let restored = match args.dry_run {
        true => rehearse(options).await?,
        false => Box::pin(quire_storage::restore(options)).await?,
    };
    quire_kit::say!(
        "{} {} tables with {} rows as of LSN {} ({}) in {:.1} s",
        if args.dry_run { "would have restored" } else { "restored" },
        restored.tables,
        restored.rows,
        restored.lsn,
        shown(restored.at),
        began.elapsed().as_secs_f64(),
    );
    say_last_seen(&restored.parent, restored.heartbeat);
    say_unarchived(restored.unarchived);
    if args.dry_run {
        quire_kit::say!("this was a dry run: nothing was changed");
    } else {
        quire_kit::say!("log {} goes on as {}", restored.parent, restored.log);
        quire_kit::say!("start one storage node on {}, the others on empty directories", data_dir.display());
    }
    Ok(ExitCode::SUCCESS)
}

/// Performs a dry run. A data directory that is not empty is probably that of a running node, from the node's own `QUIRE_DATA_DIR` or
/// configuration file, so the run goes to a temporary directory.
async fn rehearse(options: RestoreOptions) -> Result<RestoreSummary, RestoreError> {
    match Box::pin(quire_storage::rehearse(options.clone())).await {
        Err(RestoreError::NotEmpty(dir)) => {
            quire_kit::note!("quire: {dir} is not empty and is left alone: this dry run uses a temporary directory");
            Box::pin(quire_storage::rehearse(RestoreOptions { data_dir: temporary_dir(), ..options })).await
        }
        result => result,
    }
}

fn temporary_dir() -> PathBuf {
    std::env::temp_dir().join(format!("quire-restore-{:016x}", quire_kit::random::u64()))
}

/// Prints the time and LSN of the database's last heartbeat. They show how stale the archive is; an old last commit alone may mean an idle
/// database.
fn say_last_seen(log: &str, heartbeat: Option<Heartbeat>) {
    if let Some(Heartbeat { at, lsn, .. }) = heartbeat {
        quire_kit::say!("log {log} was last seen running at {}, with LSN {lsn}", shown(at));
    }
}

/// Prints how far the log store goes beyond the archive, which is all that a dry run or a verification has checked.
fn say_unarchived(unarchived: Option<Lsn>) {
    if let Some(lsn) = unarchived {
        quire_kit::say!("the log store has commits up to LSN {lsn} that are not archived yet: a restore adds them to the archive first");
    }
}

/// Runs `quire admin verify`: checks that the object store has all that a restore needs. The exit code is a failure if it finds a problem.
pub(crate) async fn verify(args: Verify) -> anyhow::Result<ExitCode> {
    let options = VerifyOptions {
        object_store: args.archive.from,
        log: args.archive.log_name,
        reads_pages: args.read_pages,
        log_store: args.archive.log_store,
    };
    let verified = Box::pin(quire_storage::verify(options)).await?;
    let VerifyReport { log, first, first_at, last, last_at, tables, rows, segments, bytes, heartbeat, problems, unarchived } = verified;
    quire_kit::say!("log {log}: {tables} tables with {rows} rows in {segments} segments of {}", ByteSize(bytes));
    match first {
        Lsn(0) => quire_kit::say!("a restore leads to any LSN up to {last} ({})", shown(last_at)),
        first => quire_kit::say!("a restore leads to any LSN from {first} ({}) to {last} ({})", shown(first_at), shown(last_at)),
    }
    say_last_seen(&log, heartbeat);
    say_unarchived(unarchived);
    for problem in &problems {
        quire_kit::say!("problem: {problem}");
    }
    Ok(if problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs `quire admin forget`: marks a database as gone for good, so that other databases in its object store remove its objects.
pub(crate) async fn forget(args: Forget) -> anyhow::Result<ExitCode> {
    quire_storage::forget(&args.from, &args.log_name).await?;
    quire_kit::say!(
        "log {} is gone for good: after their --orphan-age the other databases in the store remove what only it needed",
        args.log_name
    );
    Ok(ExitCode::SUCCESS)
}

fn shown(at: LogTime) -> impl std::fmt::Display {
    humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_micros(at.0))
}
