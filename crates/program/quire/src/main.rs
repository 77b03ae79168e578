//! `quire`: one program for every role.
//!
//! `cli` defines the command line, and `config` adds the environment and the configuration file. Each command has a module: `storage`, `pages`,
//! `compute` and `proxy` run one node each, `serve` runs a storage node and a compute node for production, `dev` runs several nodes in one
//! process, and `demo` runs TPC-H on such a cluster. `admin` and `members` inspect and change a running storage group, `certs` creates
//! certificates, `restore` needs only the object store, and `generate` prints completions and pages of the manual.
//!
//! Runtimes, signals and shutdown are in `life`; the HTTP port is in `http`, `console` and `iceberg_catalog`. The database itself is in the
//! other crates.
#![forbid(unsafe_code)]
// Unlike `println!`, `quire_kit::say` and `note` do not panic on a closed pipe.
#![deny(clippy::print_stdout, clippy::print_stderr)]

use std::process::ExitCode;

use cli::Command;

mod cli;
mod config;
mod environment;

mod admin;
mod allocator;
mod certs;
mod compute;
mod console;
mod demo;
mod dev;
mod generate;
mod iceberg_catalog;
mod members;
mod proxy;
mod restore;
mod serve;
mod storage;

mod container;
mod http;
mod life;
mod open_files;
mod otlp;
mod pages;
mod parquet_child;
mod ports;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    match std::env::args_os().nth(1) {
        Some(first) if first == quire_sql::READ_PARQUET => return parquet_child::read_for_copy(),
        Some(first) if first == quire_sql::READ_LAKE => return parquet_child::read_for_lake(),
        _ => {}
    }
    let cli = match config::read() {
        Ok(cli) => cli,
        Err(config::Failure::Clap(error)) => {
            // A mistyped variable may be the reason that a flag is missing.
            if error.use_stderr() {
                environment::warn_of_unknown_variables();
            }
            error.exit()
        }
        Err(config::Failure::File(error)) => return failed(&error),
    };
    if matches!(
        cli.command,
        Command::Dev(_) | Command::Serve(_) | Command::Storage(_) | Command::Pages(_) | Command::Compute(_) | Command::Proxy(_)
    ) {
        open_files::raise_limit();
        allocator::restart_with_options();
    }
    environment::warn_of_unknown_variables();
    let result = match cli.command {
        Command::Demo(args) => life::run_command(demo::run(args)),
        Command::Dev(args) => dev::run(args),
        Command::Serve(args) => serve::run(args),
        Command::Storage(args) => storage::run(args),
        Command::Pages(args) => pages::run(args),
        Command::Compute(args) => compute::run(args),
        Command::Proxy(args) => proxy::run(args),
        Command::Restore(args) => life::run_command(restore::run(args)),
        Command::Load(args) => life::run_command(quire_import::main_load(args)),
        Command::Migrate(args) => life::run_command(quire_import::main_migrate(args)),
        Command::Tpch(args) => life::run_command(quire_bench::main_tpch(args)),
        Command::Bench(cli::Bench::Commits(args)) => life::run_command(quire_bench::main_commits(args)),
        Command::Admin(cli::Admin::Status(args)) => life::run_command(admin::status(args)),
        Command::Admin(cli::Admin::Members(args)) => life::run_command(members::run(args)),
        Command::Admin(cli::Admin::Demote(args)) => life::run_command(admin::demote(args)),
        Command::Admin(cli::Admin::Promote(args)) => life::run_command(admin::promote(args)),
        Command::Admin(cli::Admin::Verify(args)) => life::run_command(restore::verify(args)),
        Command::Admin(cli::Admin::Forget(args)) => life::run_command(restore::forget(args)),
        Command::Admin(cli::Admin::Certs(args)) => certs::make(&args),
        Command::Generate(what) => generate::run(&what),
    };
    result.unwrap_or_else(|error| failed(&error))
}

fn failed(error: &anyhow::Error) -> ExitCode {
    quire_kit::note!("quire: {error:#}");
    ExitCode::FAILURE
}
