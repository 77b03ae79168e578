//! Settings from the command line, then the environment, then the file given by `--config`, then the defaults.
//!
//! `quire restore` and `quire admin` also take the file of a storage or compute node, and use the settings that concern them.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use anyhow::{Context, bail, ensure};
use clap::{ArgMatches, CommandFactory, FromArgMatches};

use crate::cli::Cli;

/// An error in reading the program's settings.
pub(crate) enum Failure {
    /// The command line is invalid, or asks for help.
    Clap(clap::Error),
    /// The configuration file cannot be read or is invalid.
    File(anyhow::Error),
}

impl From<clap::Error> for Failure {
    fn from(error: clap::Error) -> Failure {
        Failure::Clap(error)
    }
}

/// Parses the settings of this process from the command line, the environment and the configuration file.
pub(crate) fn read() -> Result<Cli, Failure> {
    let args: Vec<OsString> = std::env::args_os().collect();
    let Some(path) = config_path(&args) else { return Ok(Cli::from_arg_matches(&Cli::command().try_get_matches_from(args)?)?) };
    // The file's values become defaults, so the command line and the environment override them.
    let command = with_defaults(Path::new(&path), &args).map_err(Failure::File)?;
    let mut matches: ArgMatches = command.try_get_matches_from(args)?;
    Ok(Cli::from_arg_matches_mut(&mut matches)?)
}

/// Returns the path in `--config` or `QUIRE_CONFIG`. The arguments are searched without clap, because the file decides which other flags
/// are required.
fn config_path(args: &[OsString]) -> Option<OsString> {
    let texts: Vec<&str> = args.iter().map(|a| a.to_str().unwrap_or_default()).collect();
    for (i, text) in texts.iter().enumerate().skip(1) {
        if *text == "--config" {
            return args.get(i + 1).cloned();
        }
        if let Some(path) = text.strip_prefix("--config=") {
            return Some(path.into());
        }
    }
    std::env::var_os("QUIRE_CONFIG")
}

/// Returns the command line's definition, with the configuration file's settings as defaults of the subcommand that is run.
fn with_defaults(path: &Path, args: &[OsString]) -> anyhow::Result<clap::Command> {
    let text = std::fs::read_to_string(path).with_context(|| format!("cannot read the configuration file {}", path.display()))?;
    let file: toml::Table = text.parse().with_context(|| format!("{} is not TOML", path.display()))?;
    let mut command = Cli::command();
    // `quire tpch load` has its settings two levels down; the file is for the innermost command.
    let words: Vec<String> = args.iter().skip(1).filter_map(|a| a.to_str()).map(str::to_string).collect();
    apply(&mut command, &words, &file, false).with_context(|| format!("in {}", path.display()))?;
    Ok(command)
}

fn apply(command: &mut clap::Command, words: &[String], file: &toml::Table, takes_node_files: bool) -> anyhow::Result<()> {
    if let Some((at, name)) = words.iter().enumerate().find(|(_, w)| command.find_subcommand(w.as_str()).is_some()) {
        let (name, rest) = (name.clone(), words[at + 1..].to_vec());
        let inner = command.find_subcommand_mut(&name).context("a subcommand that was just found")?;
        return apply(inner, &rest, file, takes_node_files || matches!(name.as_str(), "admin" | "restore"));
    }
    ensure!(!command.is_subcommand_required_set(), "a configuration file is for one command: say which");
    let (mut of_node, mut own) = (vec![], vec![]);
    let is_of_standby = takes_node_files && file.keys().any(|key| key.replace('_', "-") == "standby-of");
    for (key, value) in file {
        let flag = key.replace('_', "-");
        // A standby's file names its primary's log, while these commands mean a log in the node's own store.
        if is_of_standby && flag == "log-name" {
            continue;
        }
        let value = || setting(value).with_context(|| format!("the setting \"{key}\""));
        if let Some(arg) = find_flag(command, &flag) {
            own.push((arg.get_id().clone(), value()?));
        } else if takes_node_files && let Some(variable) = variable_of_node_flag(&flag) {
            of_node.extend(from_node_setting(command, &variable, value()?));
        } else {
            bail!("unknown setting \"{key}\"");
        }
    }
    // The command's own settings come last, and so they win.
    for (id, value) in of_node.into_iter().chain(own) {
        let with_default = |arg: clap::Arg| arg.default_value(value).required(false);
        let taken = std::mem::replace(command, clap::Command::new("quire"));
        *command = taken.mut_arg(id, with_default);
    }
    Ok(())
}

fn find_flag<'a>(command: &'a clap::Command, flag: &str) -> Option<&'a clap::Arg> {
    command.get_arguments().find(|arg| arg.get_long() == Some(flag))
}

/// Returns the environment variable of a flag of `quire storage`, `quire compute`, `quire proxy`, `quire pages` or `quire serve`.
fn variable_of_node_flag(flag: &str) -> Option<OsString> {
    let quire = Cli::command();
    ["storage", "compute", "proxy", "pages", "serve"]
        .into_iter()
        .find_map(|node| Some(find_flag(quire.find_subcommand(node)?, flag)?.get_env()?.to_owned()))
}

/// Maps a setting from a node's configuration file to the flag of `command` that has the same environment variable, and returns that flag's
/// id and value. So `object-store` fills `--from`; `peers` fills `--storage`, without the node numbers.
fn from_node_setting(command: &clap::Command, variable: &OsStr, value: String) -> Option<(clap::Id, String)> {
    let (variable, value) = if variable == "QUIRE_PEERS" {
        let addresses: Vec<&str> = value.split(',').map(|peer| peer.split_once('=').map_or(peer, |(_, address)| address)).collect();
        (OsStr::new("QUIRE_STORAGE"), addresses.join(","))
    } else {
        (variable, value)
    };
    command.get_arguments().find(|arg| arg.get_env() == Some(variable)).map(|arg| (arg.get_id().clone(), value))
}

/// Formats a TOML value as a command-line argument. Lists are joined with commas.
fn setting(value: &toml::Value) -> anyhow::Result<String> {
    Ok(match value {
        toml::Value::String(text) => text.clone(),
        toml::Value::Integer(_) | toml::Value::Float(_) | toml::Value::Boolean(_) => value.to_string(),
        toml::Value::Array(items) => items.iter().map(setting).collect::<anyhow::Result<Vec<_>>>()?.join(","),
        toml::Value::Datetime(_) | toml::Value::Table(_) => bail!("must be text, a number or a list"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &[&str], file: &str) -> anyhow::Result<Cli> {
        let mut command = Cli::command();
        let words: Vec<String> = words.iter().map(|w| (*w).to_string()).collect();
        apply(&mut command, &words, &file.parse()?, false)?;
        let matches = command.try_get_matches_from(std::iter::once("quire".to_string()).chain(words))?;
        Ok(Cli::from_arg_matches(&matches)?)
    }

    fn compute(words: &[&str], file: &str) -> crate::cli::Compute {
        match parse(words, file).expect("it parses").command {
            crate::cli::Command::Compute(args) => args,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_file_gives_what_the_command_line_leaves_out() {
        let file = "storage = [\"a:1\", \"b:2\"]\ncache-memory = \"1GiB\"\nmax_connections = 7";
        let args = compute(&["compute", "--cache-memory", "2GiB"], file);
        assert_eq!(args.member.storage, ["a:1", "b:2"]);
        assert_eq!(args.memory.cache_memory.map(|size| size.as_u64()), Some(2 << 30), "the command line goes first");
        assert_eq!(args.memory.max_connections, 7);
    }

    #[test]
    fn only_the_commands_of_operators_take_the_file_of_another() {
        let file = "peers = [\"1=a:1\", \"2=b:2\"]\nobject-store = \"file:///nodes\"\nseal-rows = 7";
        let parsed = |words: &[&str], file: &str| format!("{:?}", parse(words, file));
        assert!(parsed(&["admin", "members", "remove", "2"], file).contains(r#"storage: ["a:1", "b:2"]"#));
        assert!(parsed(&["admin", "verify"], file).contains("file:///nodes"));
        assert!(parsed(&["admin", "verify"], &format!("from = \"file:///own\"\n{file}")).contains("file:///own"));
        assert!(parsed(&["admin", "verify"], "object-stor = 1").contains("unknown setting"));
        assert!(parsed(&["compute", "--storage", "a:1"], file).contains("unknown setting"));
    }

    #[test]
    fn the_packaged_file_of_the_proxy_is_valid_with_every_line_that_it_offers() {
        let packaged = include_str!("../../../../deploy/systemd/proxy.toml");
        let lines: Vec<&str> = packaged.lines().filter(|line| !line.starts_with("# ")).map(|line| line.trim_start_matches('#')).collect();
        let crate::cli::Command::Proxy(args) = parse(&["proxy"], &lines.join("\n")).expect("it parses").command else {
            panic!("another command")
        };
        assert!(args.wake_command.is_some_and(|command| command.ends_with("start quire-compute.service")));
    }

    #[test]
    fn the_file_of_quire_serve_names_the_log_store_for_operators_too() {
        let file = "object-store = \"file:///o\"\nlog-store = \"file:///log\"\ndata-dir = \"d\"\nstorage-listen = \"127.0.0.1:7101\"";
        for words in [&["serve"][..], &["restore"], &["admin", "verify"]] {
            let parsed = format!("{:?}", parse(words, file));
            assert!(parsed.contains(r#"log_store: Some("file:///log")"#), "{parsed}");
        }
        assert!(parse(&["serve", "--commit-interval", "1s"], file).is_ok());
        assert!(parse(&["serve", "--commit-interval", "1001ms"], file).is_err());
    }

    #[test]
    fn the_file_of_a_standby_names_its_primarys_log_only_for_the_node() {
        let file = "object-store = \"file:///o\"\ndata-dir = \"d\"\nstandby-of = \"file:///p\"\nlog-name = \"ab\"\napply-delay = \"1h\"";
        let parsed = |words: &[&str]| format!("{:?}", parse(words, file));
        assert!(parsed(&["serve"]).contains(r#"standby_of: Some("file:///p"), log_name: Some("ab"), apply_delay: 3600s"#));
        assert!(parsed(&["admin", "verify"]).contains("log_name: None"));
    }

    #[test]
    fn what_no_flag_is_called_is_refused() {
        let error = parse(&["compute", "--storage", "a:1"], "cache-memroy = 1").expect_err("a slip of the pen");
        assert!(error.to_string().contains("cache-memroy"), "{error}");
        assert!(parse(&["admin"], "storage = \"a:1\"").is_err());
    }
}
