//! The repository's own rules, those that neither the compiler nor clippy checks: who may use whom, what is absent where,
//! and that what is named exists.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// Our crates from the lowest floor up: each with its floor and the crates of ours that it may use. `quire-types` is open
/// to all and not listed. `docs/internals/architecture.md` has the same table in words.
const FLOORS: &[(&str, u8, &[&str])] = &[
    ("quire-types", 0, &[]),
    ("quire-kit", 0, &[]),
    ("quire-proto", 1, &[]),
    ("quire-log", 1, &[]),
    ("quire-link", 1, &["quire-kit"]),
    ("quire-segment", 1, &[]),
    ("quire-objects", 1, &["quire-kit"]),
    ("quire-cache", 1, &["quire-kit"]),
    ("quire-bench", 1, &["quire-kit"]),
    ("quire-import", 1, &["quire-kit"]),
    ("quire-vector", 1, &[]),
    ("quire-error", 1, &["quire-kit"]),
    ("quire-walk", 1, &[]),
    ("quire-test-sql", 1, &[]),
    ("quire-iceberg", 2, &["quire-segment"]),
    ("quire-scan", 2, &["quire-kit", "quire-segment", "quire-vector"]),
    ("quire-operators", 2, &["quire-kit", "quire-segment", "quire-vector", "quire-walk", "quire-test-sql"]),
    ("quire-optimizer", 2, &["quire-test-sql", "quire-walk"]),
    ("quire-values", 2, &["quire-error", "quire-kit"]),
    ("quire-client", 2, &["quire-kit", "quire-link", "quire-proto"]),
    (
        "quire-storage",
        2,
        &[
            "quire-kit",
            "quire-link",
            "quire-proto",
            "quire-log",
            "quire-segment",
            "quire-objects",
            "quire-cache",
            "quire-scan",
            "quire-iceberg",
        ],
    ),
    ("quire-plpgsql", 3, &["quire-error", "quire-values"]),
    ("quire-functions", 3, &["quire-error", "quire-kit", "quire-values"]),
    ("quire-syntax", 3, &["quire-error", "quire-kit", "quire-values"]),
    ("quire-binder", 4, &["quire-error", "quire-kit", "quire-syntax"]),
    (
        "quire-distributed",
        4,
        &[
            "quire-error",
            "quire-kit",
            "quire-walk",
            "quire-client",
            "quire-values",
            "quire-functions",
            "quire-optimizer",
            "quire-operators",
        ],
    ),
    (
        "quire-table",
        5,
        &[
            "quire-error",
            "quire-kit",
            "quire-values",
            "quire-functions",
            "quire-binder",
            "quire-walk",
            "quire-client",
            "quire-cache",
            "quire-segment",
            "quire-scan",
            "quire-operators",
            "quire-optimizer",
            "quire-distributed",
        ],
    ),
    ("quire-copy", 6, &["quire-error", "quire-kit", "quire-values", "quire-functions", "quire-table"]),
    (
        "quire-sql",
        7,
        &[
            "quire-binder",
            "quire-error",
            "quire-distributed",
            "quire-kit",
            "quire-link",
            "quire-values",
            "quire-functions",
            "quire-walk",
            "quire-plpgsql",
            "quire-optimizer",
            "quire-operators",
            "quire-scan",
            "quire-client",
            "quire-cache",
            "quire-segment",
            "quire-syntax",
            "quire-copy",
            "quire-table",
        ],
    ),
    ("quire-pg", 8, &["quire-error", "quire-kit", "quire-link", "quire-client", "quire-sql", "quire-values"]),
    (
        "quire",
        9,
        &[
            "quire-kit",
            "quire-link",
            "quire-import",
            "quire-error",
            "quire-bench",
            "quire-cache",
            "quire-objects",
            "quire-client",
            "quire-storage",
            "quire-sql",
            "quire-pg",
        ],
    ),
    ("quire-tests", 10, &["quire-kit"]),
];

/// (crate, what it never reaches, be it through others): only the wire joins the halves.
const NEVER_REACHES: &[(&str, &[&str])] = &[
    ("quire-pg", &["quire-storage", "quire-log", "quire-objects"]),
    ("quire-sql", &["quire-storage", "quire-log", "quire-objects"]),
    ("quire-distributed", &["quire-storage", "quire-log", "quire-objects"]),
    ("quire-client", &["quire-storage", "quire-log", "quire-objects"]),
    ("quire-storage", &["quire-sql", "quire-pg", "quire-client"]),
    ("quire-scan", &["quire-client", "quire-storage", "quire-cache"]),
];

/// (dependency, the crates that may name it).
const NAMED_ONLY_IN: &[(&str, &[&str])] = &[
    (
        "datafusion",
        &["quire-test-sql", "quire-sql", "quire-walk", "quire-functions", "quire-optimizer", "quire-operators", "quire-distributed"],
    ),
    ("sqlparser", &["quire-test-sql", "quire-syntax", "quire-binder", "quire-sql"]),
    ("openraft", &["quire-storage"]),
    ("rocksdb", &["quire-storage"]),
    ("object_store", &["quire-objects", "quire-import"]),
    ("foyer", &["quire-cache", "quire-sql"]),
    ("pgwire", &["quire-pg"]),
    ("parquet", &["quire-segment", "quire-iceberg", "quire-sql", "quire-import"]),
    ("rand", &["quire-kit"]),
    ("tonic", &["quire-proto", "quire-link", "quire-client", "quire-storage", "quire-distributed"]),
    ("prost", &["quire-proto", "quire-client", "quire-storage", "quire-distributed"]),
    ("anyhow", &["quire", "quire-import", "quire-bench", "quire-tests"]),
];

/// Crates that may use DataFusion's smaller crates (expressions, pruning).
const DATAFUSION_PARTS: &[&str] = &["quire-sql", "quire-scan", "quire-segment", "quire-distributed"];

/// What the log's meaning must not depend on: it is the same on every replica, for ever.
const LOG_USES: &[&str] = &["quire-types", "bytes", "thiserror", "roaring"];
const LOG_WORDS: &[&str] = &["async", "await", "f32", "f64", "Instant", "SystemTime", "tokio", "rand", "HashMap::new().iter"];

/// The world is had through `quire-kit`, so that a seed can replay a cluster.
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

/// What a storage group consists of: there a simulation's seed decides everything. `select!` draws whom to ask first unless told not to, and an
/// instant's `elapsed` looks at the machine's clock.
const SIMULATED: &[&str] = &["quire-storage", "quire-objects", "quire-kit"];

/// Where this machine's paths would show.
const PRIVATE_PATHS: &[&str] = &[concat!("/wor", "k/"), concat!("/roo", "t/")];

/// A container's own directories are not this machine's.
const PRIVATE_PATHS_ALLOWED: &[&str] = &["deploy/Dockerfile"];

/// The folders of quire-sql from the lowest up, each with those that it may use beside itself.
const FOLDERS: &[(&str, &[&str])] = &[
    ("base", &[]),
    ("postgres", &["base"]),
    ("names", &["postgres", "base"]),
    ("execution", &["base"]),
    ("table", &["execution", "base"]),
    ("transaction", &["table", "execution", "names", "postgres", "base"]),
    ("lower", &["transaction", "table", "execution", "names", "postgres", "base"]),
    ("planner", &["lower", "transaction", "table", "execution", "names", "postgres", "base"]),
    ("program", &["planner", "lower", "transaction", "table", "execution", "names", "postgres", "base"]),
    ("pg_catalog", &["planner", "lower", "transaction", "table", "execution", "names", "postgres", "base"]),
    ("dml", &["pg_catalog", "program", "planner", "lower", "transaction", "table", "execution", "names", "postgres", "base"]),
    ("ddl", &["dml", "pg_catalog", "program", "planner", "lower", "transaction", "table", "execution", "names", "postgres", "base"]),
    (
        "session",
        &["ddl", "dml", "pg_catalog", "program", "planner", "lower", "transaction", "table", "execution", "names", "postgres", "base"],
    ),
];

/// The modules in quire-functions' `functions`, from the lowest up. Each may use only those before it.
const KERNEL_MODULES: &[&str] = &[
    "base",
    "addresses",
    "binary",
    "geometry",
    "numbers",
    "casts",
    "datetime",
    "comparison",
    "text",
    "arrays",
    "json",
    "rows",
    "ranges",
    "extensions",
    "aggregates",
    "sets",
    "term_conditions",
    "variadic",
];

/// Crates that compile without DataFusion, their tests too.
const WITHOUT_DATAFUSION: &[&str] = &["quire-values", "quire-syntax", "quire-plpgsql"];

/// Files of a crate that may use each other in one circle: whoever reads one of them needs the others.
const CIRCLE_MAX: usize = 10;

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

/// One package of the workspace.
struct Package {
    directory: PathBuf,
    uses: BTreeSet<String>,
}

fn root() -> PathBuf {
    let tests = quire_tests::paths::package();
    tests.parent().unwrap_or(&tests).to_path_buf()
}

fn output(command: &mut Command) -> Result<String> {
    let shown = format!("{command:?}");
    let output = command.output().with_context(|| shown.clone())?;
    ensure!(output.status.success(), "{shown}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// The packages of the workspace; dev and build dependencies count like others.
fn packages() -> Result<BTreeMap<String, Package>> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let json = output(Command::new(cargo).args(["metadata", "--format-version", "1", "--offline", "--no-deps"]).current_dir(root()))?;
    let metadata: serde_json::Value = serde_json::from_str(&json)?;
    let mut packages = BTreeMap::new();
    for package in metadata["packages"].as_array().context("no packages")? {
        let name = package["name"].as_str().context("a package without a name")?;
        let manifest = Path::new(package["manifest_path"].as_str().context("a package without a manifest")?);
        let dependencies = package["dependencies"].as_array().context("a package without dependencies")?;
        let uses = dependencies.iter().filter_map(|d| d["name"].as_str()).map(str::to_string).collect();
        packages
            .insert(name.to_string(), Package { directory: manifest.parent().context("a manifest has a directory")?.to_path_buf(), uses });
    }
    Ok(packages)
}

/// What is in the repository or about to be: (path from the root, text). Binary files are left out.
fn files() -> Result<Vec<(String, String)>> {
    let list = output(Command::new("git").args(["ls-files", "--cached", "--others", "--exclude-standard", "-z"]).current_dir(root()))?;
    let mut files = Vec::new();
    for path in list.split('\0').filter(|p| !p.is_empty()) {
        // deleted in the work tree, or not text
        if let Ok(text) = std::fs::read_to_string(root().join(path)) {
            files.push((path.to_string(), text));
        }
    }
    ensure!(files.len() > 100, "only {} files: is this the repository?", files.len());
    Ok(files)
}

/// Lines with their numbers, line comments cut off.
fn code(text: &str) -> impl Iterator<Item = (usize, &str)> {
    text.lines().enumerate().map(|(i, line)| (i + 1, line.split("//").next().unwrap_or(line)))
}

/// Whether `word` is in `line`, not as a part of a longer word.
fn has_word(line: &str, word: &str) -> bool {
    let inside = |c: Option<char>| c.is_some_and(|c| c.is_alphanumeric() || c == '_');
    line.match_indices(word).any(|(at, _)| !inside(line[..at].chars().next_back()) && !inside(line[at + word.len()..].chars().next()))
}

fn none(breaches: &[String]) -> Result<()> {
    ensure!(breaches.is_empty(), "\n{}", breaches.join("\n"));
    Ok(())
}

#[test]
fn a_crate_uses_only_crates_on_lower_floors() -> Result<()> {
    let packages = packages()?;
    let mut breaches = Vec::new();
    for name in packages.keys() {
        if !FLOORS.iter().any(|(known, ..)| known == name) {
            breaches.push(format!("{name} is on no floor: put it into the table of tests/tidy.rs and docs/internals/architecture.md"));
        }
    }
    for (name, floor, may_use) in FLOORS {
        let package = packages.get(*name).with_context(|| format!("{name} is gone"))?;
        if *name != "quire-tests" && package.directory != root().join("crates").join(name) {
            breaches.push(format!("{name} is not in crates/{name}"));
        }
        for used in may_use.iter() {
            let lower =
                FLOORS.iter().find(|(n, ..)| n == used).is_some_and(|(_, f, _)| f < floor || (*name == "quire-storage" && f == floor));
            if !lower {
                breaches.push(format!("{name} may not be allowed to use {used}, which is on no lower floor"));
            }
        }
        for used in package.uses.iter().filter(|u| packages.contains_key(*u) && *u != "quire-types") {
            if !may_use.contains(&used.as_str()) {
                breaches.push(format!("{name} uses {used}"));
            }
        }
    }
    none(&breaches)
}

#[test]
fn a_folder_of_quire_sql_uses_only_those_below_it() -> Result<()> {
    let inside = "crates/quire-sql/src/";
    let mut breaches = Vec::new();
    for (path, text) in files()?.iter().filter(|(path, _)| path.starts_with(inside) && path.ends_with(".rs")) {
        let Some((folder, _)) = path[inside.len()..].split_once('/') else { continue };
        let Some((_, may_use)) = FOLDERS.iter().find(|(known, _)| *known == folder) else {
            breaches.push(format!("{path} is in no folder that tests/tidy.rs knows"));
            continue;
        };
        for (number, line) in code(text) {
            for (at, word) in line.match_indices("crate::") {
                let used: String = line[at + word.len()..].chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
                let is_folder = FOLDERS.iter().any(|(known, _)| *known == used);
                if is_folder && used != folder && !may_use.contains(&used.as_str()) {
                    breaches.push(format!("{path}:{number}: {folder} uses {used}"));
                }
            }
        }
    }
    none(&breaches)
}

/// A name that `functions` re-exports would hide which module is used, so only `variadic`, which looks up other kernels, may use one.
#[test]
fn a_module_of_kernels_uses_only_those_below_it() -> Result<()> {
    let floor = |module: &str| KERNEL_MODULES.iter().position(|known| *known == module);
    let mut breaches = Vec::new();
    let mut uses = 0;
    for (path, text) in &files()? {
        let Some(module) = path.strip_prefix("crates/quire-functions/src/").and_then(|path| path.strip_suffix(".rs")) else { continue };
        let own: Vec<&str> = module.strip_suffix("/mod").unwrap_or(module).split('/').collect();
        let ["functions", user, ..] = own[..] else { continue };
        let own_floor = floor(user).with_context(|| format!("{path} is in no module that tests/tidy.rs knows"))?;
        let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or(text);
        for named in named_modules(product, &own) {
            let is_below = match &named[..] {
                [top, used, ..] if top == "functions" => floor(used).map_or(user == "variadic", |used| used <= own_floor),
                _ => false,
            };
            uses += 1;
            if !is_below {
                breaches.push(format!("{path}: {user} uses {}", named.join("::")));
            }
        }
    }
    ensure!(uses > 0, "the kernels have moved");
    none(&breaches)
}

/// The modules that a text names below `crate`, `super` or `self`, each as far as it is written: `use crate::a::{b::c, d}` names a::b::c and a::d.
fn named_modules(text: &str, own: &[&str]) -> Vec<Vec<String>> {
    let mut named = vec![];
    let code: String = code(text).map(|(_, line)| format!("{line}\n")).collect();
    for (root, up) in [("crate::", own.len()), ("super::", 1), ("self::", 0)] {
        for (at, _) in code.match_indices(root) {
            let inside = code[..at].chars().next_back().is_some_and(|before| before.is_alphanumeric() || "_:".contains(before));
            if !inside {
                let base = own[..own.len().saturating_sub(up)].iter().map(ToString::to_string).collect();
                named_below(&code[at + root.len()..], base, &mut named);
            }
        }
    }
    named
}

/// Takes a path, or a group of them; gives what comes after it.
fn named_below<'a>(mut text: &'a str, mut base: Vec<String>, named: &mut Vec<Vec<String>>) -> &'a str {
    loop {
        text = text.trim_start();
        if let Some(group) = text.strip_prefix('{') {
            text = group;
            while !text.trim_start().starts_with('}') && !text.is_empty() {
                text = named_below(text, base.clone(), named);
                // ` as other`, and the comma
                text = text.find([',', '}']).map_or("", |end| text[end..].strip_prefix(',').unwrap_or(&text[end..]));
            }
            return text.trim_start().strip_prefix('}').unwrap_or(text);
        }
        let end = text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len());
        if end == 0 {
            named.push(base);
            return text;
        }
        base.push(text[..end].to_string());
        match text[end..].strip_prefix("::") {
            Some(rest) => text = rest,
            None => {
                named.push(base);
                return &text[end..];
            }
        }
    }
}

/// A reader of one file of such a circle is sent to all others.
#[test]
fn few_files_need_each_other() -> Result<()> {
    check_circles("crates/quire-sql/src/")?;
    check_circles("crates/quire-values/src/")?;
    check_circles("crates/quire-functions/src/")
}

fn check_circles(inside: &str) -> Result<()> {
    let files = files()?;
    let mut modules: BTreeMap<Vec<&str>, &str> = BTreeMap::new();
    for (path, text) in &files {
        let module = path.strip_prefix(inside).and_then(|path| path.strip_suffix(".rs"));
        if let Some(module) = module.filter(|module| !module.ends_with("tests") && *module != "lib") {
            // Tests may use what they like.
            let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or(text);
            modules.insert(module.strip_suffix("/mod").unwrap_or(module).split('/').collect(), product);
        }
    }
    let all: Vec<&Vec<&str>> = modules.keys().collect();
    let mut uses: Vec<BTreeSet<usize>> = vec![];
    for (own, text) in &modules {
        let found = named_modules(text, own).into_iter().filter_map(|named| {
            let named: Vec<&str> = named.iter().map(String::as_str).collect();
            (1..=named.len()).rev().find_map(|length| all.binary_search(&&named[..length].to_vec()).ok())
        });
        uses.push(found.collect());
    }
    ensure!(uses.iter().map(BTreeSet::len).sum::<usize>() > 2 * all.len(), "the files name hardly any others");
    let reached = |from: usize| {
        let (mut reached, mut open) = (BTreeSet::new(), vec![from]);
        while let Some(next) = open.pop() {
            open.extend(uses[next].iter().filter(|used| reached.insert(**used)));
        }
        reached
    };
    let reached: Vec<BTreeSet<usize>> = (0..all.len()).map(reached).collect();
    let mut largest = vec![];
    for (file, others) in reached.iter().enumerate() {
        let circle: Vec<String> =
            others.iter().filter(|other| reached[**other].contains(&file)).map(|other| all[*other].join("/")).collect();
        if circle.len() > largest.len() {
            largest = circle;
        }
    }
    ensure!(largest.len() <= CIRCLE_MAX, "{} files need each other: {}", largest.len(), largest.join(", "));
    Ok(())
}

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

/// A package of the workspace, the packages of the workspace that it uses directly or through others, and the libraries that these name.
fn reached_from(packages: &BTreeMap<String, Package>, name: &str) -> BTreeSet<String> {
    let mut reached = BTreeSet::from([name.to_string()]);
    let mut open = vec![name.to_string()];
    while let Some(next) = open.pop() {
        for used in packages.get(&next).into_iter().flat_map(|p| &p.uses) {
            if reached.insert(used.clone()) {
                open.push(used.clone());
            }
        }
    }
    reached
}

#[test]
fn values_and_syntax_compile_without_datafusion() -> Result<()> {
    let packages = packages()?;
    let mut breaches = Vec::new();
    for name in WITHOUT_DATAFUSION {
        ensure!(packages.contains_key(*name), "{name} is gone");
        let reached = reached_from(&packages, name);
        breaches.extend(reached.iter().filter(|used| used.starts_with("datafusion")).map(|used| format!("{name} reaches {used}")));
    }
    none(&breaches)
}

#[test]
fn only_the_wire_joins_the_halves() -> Result<()> {
    let packages = packages()?;
    let mut breaches = Vec::new();
    for (name, never) in NEVER_REACHES {
        let reached = reached_from(&packages, name);
        breaches.extend(never.iter().filter(|n| reached.contains(**n)).map(|n| format!("{name} reaches {n}")));
    }
    none(&breaches)
}

#[test]
fn a_library_is_named_only_where_it_is_at_home() -> Result<()> {
    let mut breaches = Vec::new();
    for (name, package) in packages()? {
        for used in &package.uses {
            let home = NAMED_ONLY_IN.iter().find(|(library, _)| library == used).map(|(_, home)| *home);
            let home = home.or_else(|| used.starts_with("datafusion-").then_some(DATAFUSION_PARTS));
            if home.is_some_and(|home| !home.contains(&name.as_str())) {
                breaches.push(format!("{name} uses {used}"));
            }
        }
    }
    none(&breaches)
}

/// DataFusion re-exports sqlparser, which would let a crate use the parser without naming it in its manifest.
#[test]
fn sqlparser_is_not_reached_through_datafusion() -> Result<()> {
    let mut breaches = Vec::new();
    for (path, text) in files()?.iter().filter(|(path, _)| path.starts_with("crates/") && path.ends_with(".rs")) {
        let is_detour = |line: &str| has_word(line, "datafusion::sql") || line.contains("::sqlparser");
        breaches.extend(code(text).filter(|(_, line)| is_detour(line)).map(|(number, _)| format!("{path}:{number}")));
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
    for (path, text) in files()?.iter().filter(|(path, _)| path.starts_with("crates/quire-log/src/") && !path.contains("/tests")) {
        for (number, line) in code(text) {
            breaches.extend(LOG_WORDS.iter().filter(|w| has_word(line, w)).map(|w| format!("{path}:{number}: {w}")));
        }
    }
    none(&breaches)
}

#[test]
fn protobuf_types_stop_in_client_and_in_the_edges_of_storage() -> Result<()> {
    // Beside the rpc module: Raft's transport and its snapshots, what the state machine and the archive write down, and the wiring of the services.
    let edges = ["rpc/", "rpc.rs", "raft/", "persist", "archive/", "node.rs", "replica.rs", "tests"]
        .map(|edge| format!("crates/quire-storage/src/{edge}"));
    let mut breaches = Vec::new();
    for (path, text) in files()?.iter().filter(|(path, _)| path.starts_with("crates/") && path.ends_with(".rs")) {
        let at_home =
            ["crates/quire-proto/", "crates/quire-client/", "crates/quire-storage/tests/"].iter().any(|home| path.starts_with(home));
        // Plans travel between compute nodes in DataFusion's messages, which two files read and write.
        let has_plans = ["calls.rs", "codec.rs"].iter().any(|file| path.strip_prefix("crates/quire-distributed/src/") == Some(file));
        if !at_home && !edges.iter().any(|edge| path.starts_with(edge)) {
            let named = code(text).filter(|(_, line)| has_word(line, "quire_proto") || has_word(line, "prost") && !has_plans);
            breaches.extend(named.map(|(number, _)| format!("{path}:{number}")));
        }
    }
    none(&breaches)
}

#[test]
fn clock_dice_and_tasks_are_had_from_the_kit_only() -> Result<()> {
    let mut breaches = Vec::new();
    for (path, text) in files()? {
        let product = path.starts_with("crates/") && path.ends_with(".rs") && !path.starts_with("crates/quire-kit/");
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
        if path.ends_with(".rs") && SIMULATED.iter().any(|package| path.starts_with(&format!("crates/{package}/"))) {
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
    let checks: Vec<_> = files()?.into_iter().filter(|(path, _)| path.starts_with("crates/quire-syntax/src/clauses/")).collect();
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

/// Clippy reads a crate when it compiles its tests: `scripts/compile-ours.sh`.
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

#[test]
fn lines_have_no_tabs_before_and_no_blanks_after_them() -> Result<()> {
    let mut breaches = Vec::new();
    for (path, text) in files()? {
        // what psql prints has blanks at the ends of lines: golden files, and e2e/psql.rs, which quotes it
        if path == "tests/e2e/psql.rs" {
            continue;
        }
        let ours =
            (path.starts_with("crates/") && path.contains("/src/")) || (path.starts_with("tests/") && !path.starts_with("tests/golden/"));
        let written = [".rs", ".toml", ".py", ".sh", ".slt", ".proto", ".md"].iter().any(|end| path.ends_with(end));
        if !ours || !written {
            continue;
        }
        for (number, line) in text.lines().enumerate().map(|(i, line)| (i + 1, line)) {
            if line.starts_with('\t') {
                breaches.push(format!("{path}:{number}: begins with a tab"));
            }
            if line.ends_with([' ', '\t']) {
                breaches.push(format!("{path}:{number}: ends with a blank"));
            }
        }
        if !text.is_empty() && !text.ends_with('\n') {
            breaches.push(format!("{path}: the last line has no end"));
        }
    }
    none(&breaches)
}

#[test]
fn a_file_of_a_crate_opens_with_what_it_is() -> Result<()> {
    let is_code = |path: &str| path.starts_with("crates/") && path.ends_with(".rs") && !path.contains("tests");
    let silent = files()?.into_iter().filter(|(path, text)| is_code(path) && !text.starts_with("//!"));
    none(&silent.map(|(path, _)| format!("{path}: no opening comment")).collect::<Vec<_>>())
}

#[test]
fn a_page_that_an_error_names_exists() -> Result<()> {
    let prefix = "docs/operating/";
    let mut breaches = Vec::new();
    let mut named = 0;
    for (path, text) in files()?.iter().filter(|(path, _)| path.starts_with("crates/") || path.starts_with("deploy/")) {
        for (at, _) in text.match_indices(prefix) {
            let rest = &text[at + prefix.len()..];
            let page: String = rest.chars().take_while(|c| c.is_ascii_alphanumeric() || "-_.".contains(*c)).collect();
            let Some(page) = page.find(".md").map(|end| &page[..end + 3]) else { continue };
            named += 1;
            if !root().join(prefix).join(page).is_file() {
                breaches.push(format!("{path} names {prefix}{page}, which does not exist"));
            }
        }
    }
    ensure!(named > 0, "no page is named: has the prefix changed?");
    none(&breaches)
}

#[test]
fn an_error_in_the_log_names_a_page() -> Result<()> {
    let mut breaches = Vec::new();
    for (path, text) in files()?.iter().filter(|(path, _)| path.starts_with("crates/") && path.ends_with(".rs")) {
        for (at, _) in text.match_indices("tracing::error!(") {
            let call = &text[at..text[at..].find(");").map_or(text.len(), |end| at + end)];
            if !call.contains("docs/operating/") {
                breaches.push(format!("{path}:{}: wakes a person and does not say where to read on", text[..at].matches('\n').count() + 1));
            }
        }
    }
    none(&breaches)
}

/// Links of a Markdown text to what is in the repository, with their lines. What stands in blocks of code is none.
fn links(text: &str) -> Vec<(usize, &str)> {
    let mut links = Vec::new();
    let mut is_code = false;
    for (number, line) in text.lines().enumerate() {
        is_code ^= line.starts_with("```");
        let targets = line.split("](").skip(1).filter_map(|rest| rest.split_once(')')).map(|(target, _)| target);
        links.extend(targets.filter(|target| !is_code && !target.contains("://")).map(|target| (number + 1, target)));
    }
    links
}

/// What a heading is called in links.
fn anchor(heading: &str) -> String {
    let heading = heading.trim_start_matches('#').trim().to_lowercase();
    heading.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c)).map(|c| if c == ' ' { '-' } else { c }).collect()
}

#[test]
fn links_in_documents_lead_somewhere() -> Result<()> {
    let mut breaches = Vec::new();
    for (path, text) in files()?.iter().filter(|(path, _)| path.ends_with(".md")) {
        for (number, link) in links(text) {
            let (page, place) = link.split_once('#').unwrap_or((link, ""));
            let page = if page.is_empty() { root().join(path) } else { root().join(path).with_file_name(page) };
            let is_there = match std::fs::read_to_string(&page) {
                Ok(text) => place.is_empty() || text.lines().any(|line| line.starts_with('#') && anchor(line) == place),
                Err(_) => place.is_empty() && page.exists(), // a folder
            };
            if !is_there {
                breaches.push(format!("{path}:{number}: {link}"));
            }
        }
    }
    none(&breaches)
}

#[test]
fn the_readme_begins_with_what_to_type() -> Result<()> {
    let readme = std::fs::read_to_string(root().join("README.md")).context("README.md")?;
    let beginning: String = readme.lines().take(40).collect::<Vec<_>>().join("\n");
    for command in ["make demo", "make test"] {
        ensure!(beginning.contains(command), "the first 40 lines of README.md do not say `{command}`");
    }
    Ok(())
}

#[test]
fn nothing_names_a_path_of_one_machine() -> Result<()> {
    let mut breaches = Vec::new();
    for (path, text) in files()? {
        if PRIVATE_PATHS_ALLOWED.contains(&path.as_str()) {
            continue;
        }
        for (number, line) in text.lines().enumerate() {
            // in the middle of a longer path it is somebody else's
            let own = |p: &&&str| {
                line.match_indices(**p).any(|(at, _)| !line[..at].ends_with(|c: char| c.is_alphanumeric() || "._-}*".contains(c)))
            };
            breaches.extend(PRIVATE_PATHS.iter().filter(own).map(|p| format!("{path}:{}: {p}", number + 1)));
        }
    }
    none(&breaches)
}
