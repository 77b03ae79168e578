//! Warns of `QUIRE_…` environment variables that no command reads, since a mistyped setting would leave its default in force.
//!
//! A variable of another command is no mistake: the container image sets the same variables for all roles, and a node that a proxy's wake
//! command starts inherits those of the proxy.

use std::collections::BTreeSet;

use clap::CommandFactory;
use quire_kit::telemetry;

use crate::cli::Cli;

const PREFIX: &str = "QUIRE_";
/// The variables that belong to no flag: the log's filter, a check for tests, and the number of nodes that a wake command is asked for.
const WITHOUT_FLAG: [&str; 3] = ["QUIRE_LOG", "QUIRE_CHECK_PLANS", "QUIRE_NODES"];

/// Logs a warning for each unknown variable, with the most similar known one. Values are left out, because they may be secrets.
pub(crate) fn warn_of_unknown_variables() {
    let names = std::env::vars_os().map(|(name, _)| name.to_string_lossy().into_owned());
    let set: BTreeSet<String> = names.filter(|name| name.starts_with(PREFIX)).collect();
    if set.is_empty() {
        return;
    }
    let mut known: BTreeSet<String> = WITHOUT_FLAG.into_iter().map(str::to_string).collect();
    add_variables(&Cli::command(), &mut known);
    for variable in set.iter().filter(|name| !known.contains(name.as_str()) && !is_service_link(name, &set)) {
        telemetry::init_logging();
        tracing::warn!(variable = variable.as_str(), nearest = nearest(variable, &known), "unknown environment variable is ignored");
    }
}

/// Adds the variables of the flags of a command and of all its subcommands.
fn add_variables(command: &clap::Command, known: &mut BTreeSet<String>) {
    known.extend(command.get_arguments().filter_map(clap::Arg::get_env).map(|name| name.to_string_lossy().into_owned()));
    for subcommand in command.get_subcommands() {
        add_variables(subcommand, known);
    }
}

/// Whether Kubernetes has set this variable for a service. A service `quire-storage` gives every pod of its namespace
/// `QUIRE_STORAGE_SERVICE_HOST`, and others such as `QUIRE_STORAGE_SERVICE_PORT` and `QUIRE_STORAGE_PORT_7101_TCP`.
fn is_service_link(name: &str, set: &BTreeSet<String>) -> bool {
    let services = set.iter().filter_map(|other| other.strip_suffix("_SERVICE_HOST"));
    services.filter_map(|service| name.strip_prefix(service)).any(|rest| rest.starts_with("_SERVICE_") || rest.starts_with("_PORT"))
}

fn nearest<'a>(name: &str, known: &'a BTreeSet<String>) -> &'a str {
    // The common prefix would favour short names.
    let similarity = |other: &str| strsim::jaro_winkler(name.trim_start_matches(PREFIX), other.trim_start_matches(PREFIX));
    known.iter().map(String::as_str).max_by(|a, b| similarity(a).total_cmp(&similarity(b))).expect("some variables are known")
}
