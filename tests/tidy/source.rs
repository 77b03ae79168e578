//! What the crates' source code must not contain.

use anyhow::{Context, Result, ensure};

use crate::repository::{code, files, has_word, none, package_of, packages};

/// The only dependencies that `quire-log` may have, because the log's meaning must be the same on every replica and in every version.
const LOG_USES: &[&str] = &["quire-types", "bytes", "thiserror", "roaring"];

const LOG_WORDS: &[&str] = &["async", "await", "f32", "f64", "Instant", "SystemTime", "tokio", "rand", "HashMap::new().iter"];

/// Direct uses of the environment, such as the clock. Code must go through `quire-kit` instead, so that a seed can replay a cluster.
const WORLD: &[&str] = &[
    "Instant::now",
    "SystemTime::now",
    "tokio::spawn",
    "tokio::task::spawn(",
    "thread::spawn",
    "rand::random",
    "rand::thread_rng",
    "rand::rng(",
];

/// The crates of a storage group, in which a simulation's seed must decide everything. `select!` polls its branches in random order unless
/// told not to, and an instant's `elapsed` reads the machine's clock.
const SIMULATED: &[&str] = &["quire-storage", "quire-client", "quire-objects", "quire-kit"];

/// The ways into DataFusion's own SQL front end, whose rules for names and types are not PostgreSQL's.
const OTHER_FRONT_END: &[&str] = &[
    "SqlToRel",
    "statement_to_plan",
    "create_logical_plan",
    "create_logical_expr",
    "create_logical_expr_from_sql_expr",
    "parse_sql_expr",
    "sql_with_options",
    "ExprPlanner",
    "RelationPlanner",
];

#[test]
fn only_the_binder_resolves_names_and_types() -> Result<()> {
    let mut breaches = vec![];
    for (path, text) in files()? {
        let is_test = path.contains("tests") || path.ends_with("/fixture.rs");
        if !path.starts_with("crates/") || !path.ends_with(".rs") || is_test {
            continue;
        }
        for (number, line) in code(text.split("#[cfg(test)]\nmod tests {").next().unwrap_or(&text)) {
            if OTHER_FRONT_END.iter().any(|word| has_word(line, word)) || line.contains("context.sql(") {
                breaches.push(format!("{path}:{number} uses DataFusion's SQL front end"));
            }
        }
    }
    none(&breaches)
}

#[test]
fn the_log_has_no_clock_no_dice_no_async_and_no_float() -> Result<()> {
    let packages = packages()?;
    let log = packages.get("quire-log").context("quire-log is gone")?;
    // what its tests use decides nothing
    let allowed = |name: &str| LOG_USES.contains(&name) || name == "proptest";
    let mut breaches: Vec<String> = log.uses.iter().filter(|u| !allowed(u)).map(|u| format!("quire-log uses {u}")).collect();
    for (path, text) in files()?.iter().filter(|(path, _)| path.starts_with("crates/storage/quire-log/src/") && !path.contains("/tests")) {
        for (number, line) in code(text) {
            breaches.extend(LOG_WORDS.iter().filter(|w| has_word(line, w)).map(|w| format!("{path}:{number}: {w}")));
        }
    }
    none(&breaches)
}

#[test]
fn clock_dice_and_tasks_are_had_from_the_kit_only() -> Result<()> {
    let mut breaches = Vec::new();
    for (path, text) in files()? {
        let product = path.starts_with("crates/") && path.ends_with(".rs") && !path.starts_with("crates/shared/quire-kit/");
        if product {
            for (number, line) in code(&text) {
                breaches.extend(WORLD.iter().filter(|w| line.contains(**w)).map(|w| format!("{path}:{number}: {w}")));
            }
        }
    }
    none(&breaches)
}

#[test]
fn what_is_simulated_leaves_nothing_to_the_machine() -> Result<()> {
    let mut breaches = Vec::new();
    for (path, text) in files()? {
        if path.ends_with(".rs") && SIMULATED.contains(&package_of(&path)) {
            let lines: Vec<(usize, &str)> = code(&text).collect();
            let draws = lines.windows(2).filter(|pair| pair[0].1.contains("select! {") && pair[1].1.trim() != "biased;");
            breaches.extend(draws.map(|pair| format!("{path}:{}: select! without `biased;`", pair[0].0)));
            let looks = lines.iter().filter(|(_, line)| line.contains(".elapsed()"));
            breaches.extend(looks.map(|(number, _)| format!("{path}:{number}: elapsed() instead of `clock::since`")));
        }
    }
    none(&breaches)
}

/// A rest pattern or an accepting catch-all would let a clause pass that a new version of the parser brings.
#[test]
fn the_check_of_clauses_names_every_field_and_variant() -> Result<()> {
    let mut breaches = Vec::new();
    let checks: Vec<_> = files()?.into_iter().filter(|(path, _)| path.starts_with("crates/compute/quire-syntax/src/clauses/")).collect();
    ensure!(!checks.is_empty(), "the check of clauses has moved");
    for (path, text) in &checks {
        for (number, line) in code(text) {
            let outside_strings: String = line.split('"').step_by(2).collect();
            if outside_strings.contains("..") {
                breaches.push(format!("{path}:{number}: a rest pattern"));
            }
            let is_binding =
                |pattern: &str| pattern.chars().all(|c| c.is_ascii_lowercase() || c == '_') && !["true", "false"].contains(&pattern);
            if let Some((pattern, arm)) = line.trim().split_once(" => ")
                && pattern.split(" | ").any(is_binding)
                && !arm.trim_start_matches("return ").starts_with("Err(")
            {
                breaches.push(format!("{path}:{number}: a catch-all arm that does not refuse"));
            }
        }
    }
    none(&breaches)
}

/// Clippy checks a crate only while compiling its tests (`scripts/compile-ours.sh`), so no code may be excluded from that build.
#[test]
fn no_code_is_left_out_of_a_crates_tests() -> Result<()> {
    let mut breaches = Vec::new();
    for (path, text) in files()?.into_iter().filter(|(path, _)| path.starts_with("crates/")) {
        let hides = |line: &str| line.contains("not(test") || path.ends_with("Cargo.toml") && line.starts_with("test = false");
        breaches
            .extend(code(&text).filter(|(_, line)| hides(line)).map(|(number, _)| format!("{path}:{number}: clippy would not read it")));
    }
    none(&breaches)
}
