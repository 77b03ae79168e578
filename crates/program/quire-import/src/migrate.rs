//! `quire migrate`: moves a running PostgreSQL or Quire database into Quire, as a plain client of both.
//!
//! The steps are [`preflight`] and [`schema`], [`reconcile`] and [`evolve`], [`copy`], [`follow`] and [`finish`]. Each step commits its
//! progress to the [`state`] in the target together with its work, so a run may end anywhere. After a lost connection or a change of the
//! schema the run begins again from that state, as a new process would.

mod alter;
mod apply;
mod batch;
mod catalog;
mod compare;
mod copy;
mod definition;
mod evolve;
mod finish;
mod follow;
mod history;
mod preflight;
mod reconcile;
mod replication;
mod schema;
mod script;
mod session;
mod source;
mod state;

use std::convert::Infallible;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quire_kit::{Backoff, clock};
use tokio::signal::unix::{SignalKind, signal};

use self::catalog::Tables;
use self::session::{Redefined, Session, is_transient};
use self::source::Source;
use self::state::{Claim, Phase, State};
use crate::connect::Server;
use crate::output::{escaped_error, note, say};

const RETRY_FIRST: Duration = Duration::from_millis(200);
/// The maximum delay between retries, so that a server that is down for hours gets a few attempts a minute.
const RETRY_MAX: Duration = Duration::from_secs(15);

#[derive(Debug, clap::Args)]
pub struct MigrateArgs {
    /// The PostgreSQL or Quire database, as postgres://user@host:5432/database. The password may come from PGPASSWORD or ~/.pgpass
    #[arg(value_name = "FROM_URL")]
    from: SecretUrl,
    /// The Quire database, with a superuser
    #[arg(value_name = "TO_URL")]
    to: SecretUrl,
    /// List what would not work, and change nothing
    #[arg(long, group = "step")]
    check: bool,
    /// Catch up, set the sequences, compare all rows, and drop the slot and the publications. Stop the source's writers first
    #[arg(long, group = "step")]
    finish: bool,
    /// Give up: drop the slot and the publications. What has been copied stays in Quire
    #[arg(long, group = "step")]
    abort: bool,
    /// Go on without the objects that Quire does not support
    #[arg(long, conflicts_with = "abort")]
    skip_unsupported: bool,
    /// Neither copy, follow nor compare the rows of this table, from now on. May be repeated
    #[arg(long, value_name = "SCHEMA.TABLE", conflicts_with = "abort")]
    exclude: Vec<String>,
    /// Replace the rows of this table in Quire with a new copy. May be repeated
    #[arg(long, value_name = "SCHEMA.TABLE", conflicts_with_all = ["check", "abort"])]
    recopy: Vec<String>,
    /// Finish although the source's schema has changed since it was copied
    #[arg(long, requires = "finish", conflicts_with_all = ["check", "abort"])]
    ignore_schema_changes: bool,
    /// The pg_dump that reads the schema. It must be at least as new as the source
    #[arg(long, value_name = "PROGRAM", default_value = "pg_dump")]
    pg_dump: PathBuf,
}

/// An unparsed URL argument that `Debug` hides. It is validated after argument parsing, because clap would print a rejected value with its
/// password.
#[derive(Clone)]
struct SecretUrl(String);

impl std::str::FromStr for SecretUrl {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<SecretUrl, Infallible> {
        Ok(SecretUrl(text.to_string()))
    }
}

impl std::fmt::Debug for SecretUrl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("<URL>")
    }
}

/// Runs `quire migrate`. Without `--check`, `--finish` or `--abort` it follows the source until it is stopped.
pub async fn main_migrate(args: MigrateArgs) -> Result<ExitCode> {
    migrate(args).await.map_err(escaped_error)
}

async fn migrate(args: MigrateArgs) -> Result<ExitCode> {
    let from = Server::parse(&args.from.0).context("FROM_URL")?;
    let to = Server::parse(&args.to.0).context("TO_URL")?;
    let stopped = if args.check || args.finish || args.abort { ExitCode::FAILURE } else { ExitCode::SUCCESS };
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let mut run = Run { args, from, to, slot: None, catalog: None };
    let result = tokio::select! {
        result = run.with_retries() => result.map(|()| ExitCode::SUCCESS),
        _ = interrupt.recv() => Ok(stopped),
        _ = terminate.recv() => Ok(stopped),
    };
    if let Some(slot) = run.slot {
        note!("the migration is not finished: the source keeps WAL for the slot {slot} until you run the command again, or with --abort");
    }
    result
}

struct Run {
    args: MigrateArgs,
    from: Server,
    to: Server,
    /// The name of the migration's replication slot, once this `quire migrate` process is responsible for it. Errors are retried only after
    /// it is set.
    slot: Option<String>,
    /// The version of the source's catalog and its tables, as the latest attempt has read them.
    catalog: Option<(String, Tables)>,
}

impl Run {
    async fn with_retries(&mut self) -> Result<()> {
        let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
        loop {
            let began = clock::now();
            let shutdown = Box::pin(source::shutdown(self.from.clone()));
            let result = tokio::select! {
                biased;
                result = Box::pin(self.attempt()) => result,
                error = shutdown => Err(error),
            };
            let Err(error) = result else { break };
            if self.slot.is_some() && is_transient(&error) {
                note!("{error:#}; trying again");
            } else if error.is::<Redefined>() || Box::pin(self.is_catalog_outdated()).await {
                backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
            } else {
                return Err(error);
            }
            if clock::since(began) > RETRY_MAX {
                backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
            }
            backoff.wait().await;
        }
        self.slot = None;
        Ok(())
    }

    /// Whether the source's catalog has changed during the latest attempt. Its error may then come from DDL that was not yet followed, such
    /// as a new label of an enum. A source that cannot be asked leaves that error standing.
    async fn is_catalog_outdated(&self) -> bool {
        let Some(seen) = &self.catalog else { return false };
        let Ok(source) = Source::open(&self.from).await else { return false };
        catalog::read(&source.session).await.is_ok_and(|(version, tables)| (version, catalog::without_files(tables)) != *seen)
    }

    async fn attempt(&mut self) -> Result<()> {
        self.catalog = None;
        let source = Source::open(&self.from).await?;
        let target = Session::open_target(&self.to).await?;
        let args = &mut self.args;
        if args.check {
            ensure!(!state::exists(&target).await?, "a migration into {} has already begun", self.to);
            return schema::create(&source, &target, args).await;
        }
        state::lock(&target, if args.finish || args.abort { Claim::TakeOver } else { Claim::Follow }).await?;
        if !state::exists(&target).await? {
            ensure!(self.slot.take().is_none(), "the migration has ended meanwhile");
            ensure!(!args.abort, "no migration into {} is under way", self.to);
            schema::create(&source, &target, args).await?;
        }
        let mut state = State::take(target, &source.identity().await?).await?;
        self.slot = Some(state.slot.clone());
        if args.abort || state.phase == Phase::Aborted {
            finish::clean_up(&source, &mut state, Phase::Aborted).await?;
            self.slot = None;
            ensure!(args.abort, "an earlier run has aborted the migration");
            return Ok(());
        }
        if state.phase == Phase::Finished {
            return finish::clean_up(&source, &mut state, Phase::Finished).await;
        }

        let (version, tables) = catalog::read(&source.session).await?;
        self.catalog = Some((version.clone(), catalog::without_files(tables.clone())));
        state.catalog_version = version;
        reconcile::choose(&mut state, &tables, args).await?;
        // A retry must not discard the new copies.
        args.recopy.clear();
        let evolution = Box::pin(reconcile::definitions(&source, &mut state, &tables, args)).await?;
        reconcile::tables(&source, &mut state, &tables).await?;
        reconcile::slot(&source, &mut state).await?;
        copy::pending(&source, &mut state).await?;
        if let Some(mut evolution) = evolution {
            let position = source.position().await?;
            Box::pin(follow::follow(&source, &mut state, Some(position))).await?;
            Box::pin(evolution.complete(&state)).await?;
        }
        if args.finish {
            finish::verify(&source, &mut state, args).await?;
            return finish::clean_up(&source, &mut state, Phase::Finished).await;
        }
        if state.phase == Phase::Copying {
            copy::refresh_views(&source.session, &state.target).await?;
            state.enter(Phase::Following).await?;
        }
        say!("following changes; to switch over, stop the source's writers and run this command with --finish");
        follow::follow(&source, &mut state, None).await?;
        say!("a run with --finish or --abort takes over");
        Ok(())
    }
}
