//! `quire generate`: man pages, shell completions, and the manual's pages of flags, parameters and missing functions, made from the
//! program's own definitions.
//!
//! `make docs` writes the manual's pages, and a test compares them with what is printed here; `make package` packs the rest.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use clap::{Arg, Command, CommandFactory, Subcommand};
use quire_sql::{Session, Support};

use crate::cli::Cli;

#[derive(Debug, Subcommand)]
pub(crate) enum Generate {
    /// Write the man pages, one for each command
    Man {
        /// Where to: a directory that exists
        #[arg(value_name = "DIR")]
        directory: PathBuf,
    },
    /// Print the completions for a shell
    Completions {
        /// For which one
        shell: clap_complete::Shell,
    },
    /// Print docs/reference/command-line.md
    CommandLine,
    /// Print docs/reference/settings.md
    Settings,
    /// Print the manual's page of missing functions
    MissingFunctions,
}

const COMMAND_LINE: &str = "\
# Command line

<!-- Printed by the program: change the help texts in the code, then `make docs`. -->

`quire COMMAND --help` says the same. The command line goes before the environment variable, and that before the TOML file of `--config` (or
`QUIRE_CONFIG`), where flags have no dashes in front. Sizes are written like `512MiB`, times like `60s` or `5m`.
";

const SETTINGS: &str = "\
# Settings of a session

<!-- Printed by the program: change the table of parameters in the code, then `make docs`. -->

`SET name = value` holds for the session, `SET LOCAL` for the transaction; `RESET` takes it back. `SHOW ALL` and `pg_settings` list all. Clients
can also give them when they connect: `options='-c statement_timeout=5s'`. Times and sizes take a unit: `5s`, `64MB`. Other names with a dot,
such as `my.name`, are kept and mean nothing to Quire.

Only a superuser sets or resets `deadlock_timeout`, `plpgsql.variable_conflict`, `session_replication_role` and `temp_file_limit`: by SET, when
connecting, by ALTER ROLE or ALTER DATABASE, or in a function's SET clause. A function with such a clause runs only as a superuser, so
others need it to be SECURITY DEFINER. Other roles get 42501; for `plpgsql.variable_conflict` they get a warning, and the value stays.

Of the parameters of PostgreSQL's extensions, those in the table below have their effect. SET accepts the others, such as `auto_explain.*`,
`pg_stat_statements.*` and `plpgsql.extra_errors`, with a warning that they have none.
";

const OTHER_SETTINGS: &str = "
## Other parameters of PostgreSQL

Every other parameter of PostgreSQL 15 can be read. Most show PostgreSQL's default and say nothing about Quire: `shared_buffers` and
`autovacuum_naptime`, for example. Parameters that announce a feature show what Quire has: `wal_level` is `logical`, `max_wal_senders` and
`max_replication_slots` are 100, and the paths of PostgreSQL's files are empty.

SET fails where it fails in PostgreSQL: with 55P02 for a parameter of the server, with 42501 for a parameter of superusers. A parameter that
tunes PostgreSQL's planner, memory, vacuum, statistics or log is accepted **without effect**, such as `work_mem`, `enable_seqscan` or
`log_statement`. Any value but the default gives a notice that it makes no difference. A commit always waits for a majority of the storage
nodes, whatever `synchronous_commit` says, and `--memory-limit` bounds the memory of all queries.

These parameters take only their default; any other value fails with 0A000:
";

pub(crate) fn run(what: &Generate) -> anyhow::Result<ExitCode> {
    let mut text = vec![];
    match what {
        Generate::Man { directory } => {
            clap_mangen::generate_to(command(), directory)
                .with_context(|| format!("cannot write man pages into {}", directory.display()))?;
        }
        Generate::Completions { shell } => clap_complete::generate(*shell, &mut command(), "quire", &mut text),
        Generate::CommandLine => text.extend(command_line().into_bytes()),
        Generate::MissingFunctions => text.extend(quire_sql::missing_functions().into_bytes()),
        Generate::Settings => text.extend(settings().into_bytes()),
    }
    quire_kit::output::write(String::from_utf8(text)?);
    Ok(ExitCode::SUCCESS)
}

/// Returns the command line's definition without the hidden subcommands, which completions would otherwise offer.
fn command() -> Command {
    let whole = Cli::command();
    Command::new("quire")
        .version(env!("CARGO_PKG_VERSION"))
        .propagate_version(true)
        .about(whole.get_about().cloned().unwrap_or_default())
        .subcommand_required(true)
        .args(whole.get_arguments())
        .subcommands(whole.get_subcommands().filter(|command| !command.is_hide_set()))
}

fn command_line() -> String {
    let mut quire = command().disable_help_subcommand(true);
    quire.build();
    let parts = quire.get_subcommands().map(|command| command_part(command, "quire", "##"));
    COMMAND_LINE.to_string() + &parts.collect::<String>()
}

/// Formats a subcommand, its flags and its own subcommands as Markdown.
fn command_part(command: &Command, parent: &str, level: &str) -> String {
    let name = format!("{parent} {}", command.get_name());
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    // `--config`, `--help` and `--version` are the same everywhere.
    let own = |arg: &&Arg| !arg.is_hide_set() && !arg.is_global_set() && !["help", "version"].contains(&arg.get_id().as_str());
    let flags: Vec<&Arg> = command.get_arguments().filter(own).collect();
    let mut part = format!("\n{level} {name}\n\n{}.\n", cell(&about));
    if flags.iter().any(|flag| flag.get_env().is_some()) {
        let row = |flag: &&Arg| [code(&flag.to_string()), default_of(flag), variable_of(flag), meaning_of(flag)];
        part += &table(["Flag", "Default", "Variable", "Meaning"], flags.iter().map(row));
    } else if !flags.is_empty() {
        let row = |flag: &&Arg| [code(&flag.to_string()), default_of(flag), meaning_of(flag)];
        part += &table(["Flag", "Default", "Meaning"], flags.iter().map(row));
    }
    part + &command.get_subcommands().map(|below| command_part(below, &name, &format!("{level}#"))).collect::<String>()
}

fn default_of(flag: &Arg) -> String {
    let values: Vec<_> = flag.get_default_values().iter().map(|value| value.to_string_lossy()).collect();
    match values[..] {
        _ if flag.is_required_set() => "required".into(),
        [_, ..] if flag.get_action().takes_values() => code(&values.join(",")),
        _ => String::new(),
    }
}

fn variable_of(flag: &Arg) -> String {
    flag.get_env().map(|name| code(&name.to_string_lossy())).unwrap_or_default()
}

fn meaning_of(flag: &Arg) -> String {
    let help = flag.get_long_help().or_else(|| flag.get_help()).map(ToString::to_string).unwrap_or_default();
    let value = |value: &clap::builder::PossibleValue| match value.get_help() {
        Some(help) => format!("{} ({})", code(value.get_name()), cell(&help.to_string())),
        None => code(value.get_name()),
    };
    let values: Vec<String> = flag.get_possible_values().iter().filter(|value| !value.is_hide_set()).map(value).collect();
    if values.is_empty() { cell(&help) } else { format!("{}: {}", cell(&help), values.join(", ")) }
}

fn settings() -> String {
    let (mut postgres, mut own, mut default_only) = (vec![], vec![], vec![]);
    for parameter in Session::known_parameters() {
        let name = parameter.shown_name();
        let part = match parameter.support {
            Support::Implemented if name.starts_with("quire.") => &mut own,
            Support::Implemented => &mut postgres,
            Support::DefaultOnly => {
                default_only.push(code(name));
                continue;
            }
            Support::Ignored => continue,
        };
        part.push([code(name), code(&parameter.shown_default()), cell(&parameter.values()), cell(parameter.about)]);
    }
    let part = |text: &str, rows: Vec<_>| format!("\n{text}\n{}", table(["Name", "Default", "Values", "Meaning"], rows));
    let default_only: Vec<String> = default_only.chunks(4).map(|names| names.join(", ")).collect();
    SETTINGS.to_string()
        + &part("## Parameters of PostgreSQL", postgres)
        + &part(
            "## Parameters of Quire\n\nBesides `quire.as_of`, `quire.ordered_sequences`, `quire.postgres_version`, `quire.strict_sql`, and a database's `quire.expires_at`, `quire.memory_limit`, `quire.size_limit` and `quire.time_limit`, these switch optimizer rules off or size the work, and change no answer.",
            own,
        )
        + OTHER_SETTINGS
        + &default_only.join(",\n")
        + ".\n"
}

fn table<const N: usize>(head: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let row = |cells: &[String]| format!("| {} |\n", cells.join(" | "));
    let rows: String = rows.into_iter().map(|cells| row(&cells)).collect();
    format!("\n{}|{}\n{rows}", row(&head.map(str::to_string)), "---|".repeat(N))
}

/// Escapes text for a cell of a Markdown table.
fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace('<', "\\<").replace('\n', " ")
}

/// Formats text as code in a cell of a Markdown table. Empty text stays empty.
fn code(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!("`{}`", text.replace('|', "\\|")) }
}
