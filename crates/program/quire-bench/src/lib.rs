//! Benchmarks that need only a Postgres URL. They use only the wire protocol, so they cannot cheat, and they run against PostgreSQL or any
//! other compatible server too.
//!
//! For TPC-H, [`main_tpch`] dispatches to `generate` (rows as COPY text), `load` (COPY … FROM STDIN), `run` (the 22 queries, checked by
//! `answers`), `report` (one HTML page from JSON files) and `refresh` (RF1 and RF2, with the rows of `sets`). [`main_commits`] measures
//! single-row commits beside the machine's own fsync rate.
//!
//! This crate uses no other crate of Quire than quire-kit, and no function that a user of the server could not call.
#![forbid(unsafe_code)]
// Unlike `println!`, `quire_kit::say` and `note` do not panic on a closed pipe.
#![deny(clippy::print_stdout, clippy::print_stderr)]

mod server;

mod generate;
mod load;
mod progress;
mod schema;
mod sets;

mod answers;
mod moved;
mod queries;
mod run;

mod refresh;

mod machine;
mod record;
mod report;

mod commits;

use std::process::ExitCode;

pub use commits::{CommitsArgs, main_commits};
pub use generate::{GenerateArgs, parse_scale};
pub use load::LoadArgs;
pub use refresh::RefreshArgs;
pub use report::ReportArgs;
pub use run::RunArgs;
pub use server::Target;

/// The arguments of `quire tpch`.
#[derive(Debug, clap::Args)]
pub struct TpchArgs {
    /// The step of the benchmark to run.
    #[command(subcommand)]
    pub command: TpchCommand,
}

/// The subcommands of `quire tpch`.
#[derive(Debug, clap::Subcommand)]
pub enum TpchCommand {
    /// Create the eight tables and load them through COPY … FROM STDIN
    Load(LoadArgs),
    /// Run the 22 queries and check their answers
    Run(RunArgs),
    /// Insert new orders (RF1) and delete old ones (RF2)
    Refresh(RefreshArgs),
    /// Make one HTML page of the measurements of `load` and `run`
    Report(ReportArgs),
    /// Write the data as CSV files, one per table
    Generate(GenerateArgs),
}

/// Runs a subcommand of `quire tpch`. The exit code is a failure if a query fails or its answer is wrong.
pub fn main_tpch(args: TpchArgs) -> futures::future::BoxFuture<'static, anyhow::Result<ExitCode>> {
    // Boxed, so that the future's code is compiled in this crate and not again in the caller's.
    Box::pin(run_tpch(args))
}

async fn run_tpch(args: TpchArgs) -> anyhow::Result<ExitCode> {
    match args.command {
        TpchCommand::Load(args) => load::load(args).await,
        TpchCommand::Run(args) => run::run(args).await,
        TpchCommand::Refresh(args) => refresh::refresh(args).await,
        TpchCommand::Report(args) => report::report(args),
        TpchCommand::Generate(args) => generate::generate_files(args).await,
    }
}
