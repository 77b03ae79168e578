//! Checks of the optimization levels in Cargo.toml.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::repository::{none, output, root};

/// Returns the optimization levels that differ from the default, by `name` or `name@version`.
fn levels() -> Result<BTreeMap<String, char>> {
    let manifest = std::fs::read_to_string(root().join("Cargo.toml"))?;
    let level = |line: &str| {
        let (package, rest) = line.split_once(" = { opt-level = ")?;
        Some((package.trim_matches('"').to_string(), rest.chars().next()?))
    };
    Ok(manifest.lines().filter_map(level).collect())
}

/// A crate at level 1 would take unoptimized instances of generic functions from such a crate: docs/internals/build.md.
#[test]
fn no_crate_at_level_1_is_above_one_at_level_0() -> Result<()> {
    let levels = levels()?;
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let arguments = ["tree", "--offline", "--workspace", "--edges", "normal,no-proc-macro", "--prefix", "depth"];
    let tree = output(Command::new(cargo).args(arguments).current_dir(root()))?;

    // Each dependency of a package: cargo lists them once, below the package's first line.
    let (mut path, mut edges) = (Vec::new(), BTreeSet::new());
    for line in tree.lines().filter(|line| !line.is_empty()) {
        let (depth, rest) = line.split_at(line.find(|c: char| !c.is_ascii_digit()).context("a line without a package")?);
        let (name, version) = rest.split_once(" v").context("a package without a version")?;
        let package = format!("{name}@{}", version.split(' ').next().unwrap_or(version));
        let level = levels.get(&package).or_else(|| levels.get(name)).copied().unwrap_or('1');
        path.truncate(depth.parse()?);
        edges.extend(path.last().map(|user: &(String, char)| (user.clone(), (package.clone(), level))));
        path.push((package, level));
    }

    let mut breaches = vec![];
    let unoptimized: BTreeSet<_> = edges.iter().map(|(_, used)| used).filter(|(_, level)| *level == '0').collect();
    ensure!(!unoptimized.is_empty(), "no crate has level 0: has the format of Cargo.toml changed?");
    for below in unoptimized {
        let (mut above, mut open) = (BTreeSet::new(), vec![below]);
        while let Some(next) = open.pop() {
            open.extend(edges.iter().filter(|(user, used)| used == next && above.insert(user.clone())).map(|(user, _)| user));
        }
        breaches.extend(above.iter().filter(|(_, level)| *level == '1').map(|(user, _)| format!("{user} is above {}", below.0)));
    }
    none(&breaches)
}
