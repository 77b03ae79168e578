//! Which crate may use which other crates and libraries.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};

use crate::repository::{Package, code, files, has_word, none, packages, root};

/// The folders of `crates/`, each with the other folders whose crates it may use.
const FOLDERS: &[(&str, &[&str])] =
    &[("shared", &[]), ("storage", &["shared"]), ("compute", &["shared"]), ("program", &["compute", "storage", "shared"])];

/// Our crates from the lowest floor up: each with its floor and the crates of ours that it may use. `quire-types` is open
/// to all and not listed. `docs/internals/architecture.md` has the same table in words.
const FLOORS: &[(&str, u8, &[&str])] = &[
    ("quire-types", 0, &[]),
    ("quire-kit", 0, &[]),
    ("quire-proto", 1, &[]),
    ("quire-log", 1, &[]),
    ("quire-link", 1, &["quire-kit"]),
    ("quire-nearest", 0, &[]),
    ("quire-files", 0, &[]),
    ("quire-segment", 1, &["quire-nearest"]),
    ("quire-objects", 1, &["quire-kit"]),
    ("quire-cache", 2, &["quire-kit", "quire-segment"]),
    ("quire-bench", 1, &["quire-kit"]),
    ("quire-import", 1, &["quire-kit", "quire-files"]),
    ("quire-simd", 1, &[]),
    ("quire-error", 1, &["quire-kit"]),
    ("quire-walk", 1, &[]),
    ("quire-test-sql", 1, &[]),
    ("quire-iceberg", 2, &["quire-nearest", "quire-segment"]),
    ("quire-scan", 2, &["quire-kit", "quire-segment", "quire-simd"]),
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
    ("quire-functions", 3, &["quire-error", "quire-kit", "quire-nearest", "quire-values"]),
    ("quire-syntax", 3, &["quire-error", "quire-kit", "quire-values"]),
    ("quire-binder", 4, &["quire-error", "quire-kit", "quire-syntax"]),
    ("quire-events", 5, &["quire-error", "quire-syntax", "quire-binder"]),
    (
        "quire-operators",
        4,
        &[
            "quire-error",
            "quire-kit",
            "quire-values",
            "quire-functions",
            "quire-optimizer",
            "quire-scan",
            "quire-segment",
            "quire-simd",
            "quire-walk",
            "quire-test-sql",
        ],
    ),
    (
        "quire-distributed",
        5,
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
            "quire-nearest",
            "quire-segment",
            "quire-scan",
            "quire-operators",
            "quire-optimizer",
        ],
    ),
    ("quire-copy", 6, &["quire-error", "quire-syntax", "quire-kit", "quire-files", "quire-values", "quire-functions", "quire-operators"]),
    (
        "quire-passes",
        6,
        &["quire-error", "quire-kit", "quire-functions", "quire-walk", "quire-scan", "quire-operators", "quire-optimizer", "quire-table"],
    ),
    (
        "quire-changes",
        6,
        &[
            "quire-error",
            "quire-kit",
            "quire-values",
            "quire-binder",
            "quire-client",
            "quire-cache",
            "quire-segment",
            "quire-operators",
            "quire-table",
        ],
    ),
    (
        "quire-settings",
        6,
        &[
            "quire-error",
            "quire-kit",
            "quire-syntax",
            "quire-values",
            "quire-client",
            "quire-link",
            "quire-scan",
            "quire-optimizer",
            "quire-operators",
            "quire-table",
        ],
    ),
    (
        "quire-node",
        7,
        &[
            "quire-error",
            "quire-kit",
            "quire-syntax",
            "quire-client",
            "quire-operators",
            "quire-distributed",
            "quire-table",
            "quire-settings",
        ],
    ),
    (
        "quire-lake",
        7,
        &[
            "quire-error",
            "quire-syntax",
            "quire-kit",
            "quire-files",
            "quire-values",
            "quire-functions",
            "quire-client",
            "quire-cache",
            "quire-segment",
            "quire-scan",
            "quire-operators",
            "quire-table",
            "quire-copy",
        ],
    ),
    (
        "quire-sql",
        8,
        &[
            "quire-error",
            "quire-kit",
            "quire-syntax",
            "quire-values",
            "quire-functions",
            "quire-binder",
            "quire-walk",
            "quire-plpgsql",
            "quire-client",
            "quire-cache",
            "quire-segment",
            "quire-scan",
            "quire-operators",
            "quire-optimizer",
            "quire-distributed",
            "quire-copy",
            "quire-lake",
            "quire-changes",
            "quire-events",
            "quire-passes",
            "quire-table",
            "quire-node",
            "quire-settings",
            "quire-views",
        ],
    ),
    ("quire-views", 5, &["quire-error", "quire-binder"]),
    ("quire-pg", 9, &["quire-error", "quire-kit", "quire-link", "quire-client", "quire-sql", "quire-values"]),
    (
        "quire",
        10,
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
    ("quire-tests", 11, &["quire-kit"]),
];

/// Crates, each with the crates that it must not depend on even indirectly. Compute and storage are connected only by their network
/// protocol.
const NEVER_REACHES: &[(&str, &[&str])] = &[
    ("quire-pg", &["quire-storage", "quire-log", "quire-objects"]),
    ("quire-sql", &["quire-storage", "quire-log", "quire-objects"]),
    ("quire-distributed", &["quire-storage", "quire-log", "quire-objects"]),
    ("quire-client", &["quire-storage", "quire-log", "quire-objects"]),
    ("quire-storage", &["quire-sql", "quire-pg", "quire-client"]),
    ("quire-scan", &["quire-client", "quire-storage", "quire-cache"]),
];

/// Dependencies, each with the only crates whose manifests may name it.
const NAMED_ONLY_IN: &[(&str, &[&str])] = &[
    (
        "datafusion",
        &[
            "quire-test-sql",
            "quire-sql",
            "quire-passes",
            "quire-walk",
            "quire-functions",
            "quire-optimizer",
            "quire-operators",
            "quire-distributed",
            "quire-table",
            "quire-settings",
            "quire-node",
            "quire-lake",
        ],
    ),
    ("sqlparser", &["quire-test-sql", "quire-events", "quire-syntax", "quire-binder", "quire-sql"]),
    ("openraft", &["quire-storage"]),
    ("rocksdb", &["quire-storage"]),
    ("object_store", &["quire-objects", "quire-import"]),
    ("foyer", &["quire-cache", "quire-sql"]),
    ("pgwire", &["quire-pg"]),
    ("hyper", &["quire-pg"]),
    ("tokio-tungstenite", &["quire-pg"]),
    ("parquet", &["quire-segment", "quire-iceberg", "quire-files", "quire-copy", "quire-lake", "quire-import"]),
    ("rand", &["quire-kit"]),
    ("tonic", &["quire-proto", "quire-link", "quire-client", "quire-storage", "quire-distributed"]),
    ("prost", &["quire-proto", "quire-client", "quire-storage", "quire-distributed"]),
    ("anyhow", &["quire", "quire-import", "quire-bench", "quire-tests"]),
];

/// Crates that may use DataFusion's smaller crates (expressions, pruning).
const DATAFUSION_PARTS: &[&str] = &["quire-sql", "quire-scan", "quire-segment", "quire-distributed"];

/// Crates that compile without DataFusion, their tests too.
const WITHOUT_DATAFUSION: &[&str] = &["quire-values", "quire-syntax", "quire-plpgsql"];

#[test]
fn a_crate_uses_only_crates_on_lower_floors() -> Result<()> {
    let packages = packages()?;
    let mut breaches = Vec::new();
    for name in packages.keys() {
        if !FLOORS.iter().any(|(known, ..)| known == name) {
            breaches.push(format!(
                "{name} is on no floor: put it into the table of tests/tidy/dependencies.rs and docs/internals/architecture.md"
            ));
        }
    }
    for (name, floor, may_use) in FLOORS {
        let package = packages.get(*name).with_context(|| format!("{name} is gone"))?;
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
fn a_crate_uses_only_crates_of_the_folders_that_its_folder_may_use() -> Result<()> {
    let mut packages = packages()?;
    packages.remove("quire-tests");
    let find_folder = |name: &str| {
        let directory = &packages.get(name)?.directory;
        FOLDERS.iter().find(|(folder, _)| *directory == root().join("crates").join(folder).join(name))
    };
    let mut breaches = Vec::new();
    for (name, package) in &packages {
        let (folder, may_use) = find_folder(name).with_context(|| format!("{name} is in none of the folders of crates/"))?;
        for used in &package.uses {
            if find_folder(used).is_some_and(|(other, _)| other != folder && !may_use.contains(other)) {
                breaches.push(format!("{name} of crates/{folder} uses {used}"));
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
fn protobuf_types_stop_in_client_and_in_the_edges_of_storage() -> Result<()> {
    // Beside the rpc module: Raft's transport and its snapshots, what the state machine and the archive write down,
    // a standby's copy of the archive, and the wiring of the services.
    let edges = ["rpc/", "rpc.rs", "raft/", "persist", "archive/", "standby/", "node.rs", "replica.rs", "tests"]
        .map(|edge| format!("crates/storage/quire-storage/src/{edge}"));
    let mut breaches = Vec::new();
    for (path, text) in files()?.iter().filter(|(path, _)| path.starts_with("crates/") && path.ends_with(".rs")) {
        let at_home = ["crates/shared/quire-proto/", "crates/compute/quire-client/", "crates/storage/quire-storage/tests/"]
            .iter()
            .any(|home| path.starts_with(home));
        // Plans travel between compute nodes in DataFusion's messages, which two files read and write.
        let has_plans =
            ["calls.rs", "codec.rs"].iter().any(|file| path.strip_prefix("crates/compute/quire-distributed/src/") == Some(file));
        if !at_home && !edges.iter().any(|edge| path.starts_with(edge)) {
            let named = code(text).filter(|(_, line)| has_word(line, "quire_proto") || has_word(line, "prost") && !has_plans);
            breaches.extend(named.map(|(number, _)| format!("{path}:{number}")));
        }
    }
    none(&breaches)
}
