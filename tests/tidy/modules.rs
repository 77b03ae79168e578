//! Which modules of a crate may use each other, and where a type's methods are defined.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::repository::{code, files, none, package_of};

/// The folders of quire-sql from the lowest up, each with those that it may use beside itself.
const FOLDERS: &[(&str, &[&str])] = &[
    ("base", &[]),
    ("postgres", &["base"]),
    ("names", &["postgres", "base"]),
    ("transaction", &["names", "postgres", "base"]),
    ("lower", &["transaction", "names", "postgres", "base"]),
    ("planner", &["lower", "transaction", "names", "postgres", "base"]),
    ("program", &["planner", "lower", "transaction", "names", "postgres", "base"]),
    ("pg_catalog", &["planner", "lower", "transaction", "names", "postgres", "base"]),
    ("dml", &["pg_catalog", "program", "planner", "lower", "transaction", "names", "postgres", "base"]),
    ("ddl", &["dml", "pg_catalog", "program", "planner", "lower", "transaction", "names", "postgres", "base"]),
    ("session", &["ddl", "dml", "pg_catalog", "program", "planner", "lower", "transaction", "names", "postgres", "base"]),
    ("background", &["session", "ddl", "dml", "pg_catalog", "program", "planner", "lower", "transaction", "names", "postgres", "base"]),
];

/// The modules in quire-functions' `functions`, from the lowest up. Each may use only those before it.
const KERNEL_MODULES: &[&str] = &[
    "base",
    "addresses",
    "binary",
    "server_values",
    "geometry",
    "numbers",
    "casts",
    "datetime",
    "uuids",
    "comparison",
    "text",
    "arrays",
    "json",
    "rows",
    "ranges",
    "extensions",
    "vectors",
    "aggregates",
    "sets",
    "term_conditions",
    "variadic",
];

/// The most files that one folder of quire-sql may contain, not counting its subfolders. A longer listing hides the subjects.
const FOLDER_FILES_MAX: usize = 30;

/// The most files of a crate that may form one dependency cycle. A reader of one such file needs all the others.
const CIRCLE_MAX: usize = 10;

#[test]
fn a_folder_of_quire_sql_has_few_files() -> Result<()> {
    let files = files()?;
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for (folder, _) in
        files.iter().filter(|(path, _)| path.starts_with("crates/compute/quire-sql/")).filter_map(|(path, _)| path.rsplit_once('/'))
    {
        *counts.entry(folder).or_default() += 1;
    }
    ensure!(!counts.is_empty(), "quire-sql has moved");
    counts.retain(|_, count| *count > FOLDER_FILES_MAX);
    none(&counts.iter().map(|(folder, count)| format!("{folder} has {count} files: group them by subject")).collect::<Vec<_>>())
}

#[test]
fn a_folder_of_quire_sql_uses_only_those_below_it() -> Result<()> {
    let inside = "crates/compute/quire-sql/src/";
    let mut breaches = Vec::new();
    for (path, text) in files()?.iter().filter(|(path, _)| path.starts_with(inside) && path.ends_with(".rs")) {
        let Some((folder, _)) = path[inside.len()..].split_once('/') else { continue };
        let Some((_, may_use)) = FOLDERS.iter().find(|(known, _)| *known == folder) else {
            breaches.push(format!("{path} is in no folder that tests/tidy/modules.rs knows"));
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
        let Some(module) = path.strip_prefix("crates/compute/quire-functions/src/").and_then(|path| path.strip_suffix(".rs")) else {
            continue;
        };
        let own: Vec<&str> = module.strip_suffix("/mod").unwrap_or(module).split('/').collect();
        let ["functions", user, ..] = own[..] else { continue };
        let own_floor = floor(user).with_context(|| format!("{path} is in no module that tests/tidy/modules.rs knows"))?;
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

/// Parses a `use` path or a group of paths into `named`, and returns the remaining text.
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

/// Dependency cycles between files must stay small, because a reader of one file of a cycle is sent to all the others.
#[test]
fn few_files_need_each_other() -> Result<()> {
    let (mut modules, mut imports) = (0, 0);
    for name in ["sql", "passes", "table", "operators", "values", "functions", "client"] {
        let (its_modules, its_imports) = check_circles(&format!("crates/compute/quire-{name}/src/"))?;
        ensure!(its_imports > its_modules, "the files of quire-{name} name hardly any others");
        (modules, imports) = (modules + its_modules, imports + its_imports);
    }
    ensure!(imports > 3 * modules, "the files name hardly any others");
    Ok(())
}

/// Checks the cycles of imports in a folder. Returns the numbers of its modules and of their imports, which show that imports were found.
fn check_circles(inside: &str) -> Result<(usize, usize)> {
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
    Ok((all.len(), uses.iter().map(BTreeSet::len).sum()))
}

/// The methods of a type that are defined elsewhere are called without an import, so the checks of folders and circles would miss them.
#[test]
fn an_inherent_impl_is_in_the_folder_of_its_type() -> Result<()> {
    let sources: Vec<_> = files()?.into_iter().filter(|(path, _)| path.ends_with(".rs")).collect();
    ensure!(sources.iter().any(|(_, text)| !inherent_impls(text).is_empty()), "no `impl` was found");
    none(&misplaced_impls(&sources))
}

#[test]
fn a_misplaced_impl_is_found() {
    let sources = [
        ("crates/compute/a/src/plan/node.rs", "pub(crate) struct Node<T>(T);\nimpl<T> Node<T> {}"),
        ("crates/compute/a/src/plan/rules/push.rs", "impl Node<u8> {}"),
        ("crates/compute/a/src/planner/run.rs", "impl<F: Fn() -> u8> plan::Node<F>\nwhere\n    F: for<'a> From<&'a u8>,\n{\n}"),
        ("crates/compute/a/src/lib.rs", "impl<T> Display\n    for Node<T> {}\nimpl Node<u16> {}"),
        ("crates/compute/b/src/lib.rs", "enum Node {}\nimpl Node {}"),
    ];
    let breaches = misplaced_impls(&sources.map(|(path, text)| (path.to_string(), text.to_string())));
    let places: Vec<&str> = breaches.iter().filter_map(|breach| breach.split(": ").next()).collect();
    assert_eq!(places, ["crates/compute/a/src/planner/run.rs:1", "crates/compute/a/src/lib.rs:3"]);
}

/// Lists the inherent `impl` blocks that are neither in the folder that defines their type nor below it.
///
/// Types are known by their names within a package. A type that a macro or a build script defines has no folder, and passes.
fn misplaced_impls(sources: &[(String, String)]) -> Vec<String> {
    let mut folders: BTreeMap<(&str, &str), Vec<&Path>> = BTreeMap::new();
    for (path, text) in sources {
        for name in code(text).filter_map(|(_, line)| defined_type(line)) {
            folders.entry((package_of(path), name)).or_default().extend(Path::new(path).parent());
        }
    }
    let mut breaches = vec![];
    for (path, text) in sources {
        for (number, name) in inherent_impls(text) {
            let Some(folders) = folders.get(&(package_of(path), name.as_str())) else { continue };
            if !folders.iter().any(|folder| Path::new(path).starts_with(folder)) {
                breaches.push(format!("{path}:{number}: move `impl {name}` into {}, or write functions", folders[0].display()));
            }
        }
    }
    breaches
}

/// The name of the type or trait whose definition begins in a line.
fn defined_type(line: &str) -> Option<&str> {
    let mut words = line.split_whitespace().skip_while(|word| word.starts_with("pub") || word.ends_with(')'));
    let is_definition = matches!(words.next()?, "struct" | "enum" | "union" | "trait");
    words.next().filter(|_| is_definition)?.split(|c: char| !c.is_alphanumeric() && c != '_').next()
}

/// The line and the type's name of each `impl` block without a trait.
fn inherent_impls(text: &str) -> Vec<(usize, String)> {
    let lines: Vec<&str> = code(text).map(|(_, line)| line.trim()).collect();
    let mut impls = vec![];
    for (at, _) in lines.iter().enumerate().filter(|(_, line)| line.starts_with("impl ") || line.starts_with("impl<")) {
        let length = lines[at..].iter().position(|line| line.contains('{')).map_or(1, |last| last + 1);
        let header = lines[at..at + length].join(" ").replace("->", "");
        let mut depth = 0;
        let is_outside_generics = |c: &char| {
            depth += i32::from(*c == '<') - i32::from(*c == '>');
            depth == 0 && *c != '>'
        };
        let header: String = header.chars().take_while(|c| *c != '{').filter(is_outside_generics).collect();
        let words: Vec<&str> = header.split_whitespace().take_while(|word| *word != "where").filter(|word| *word != "dyn").collect();
        if let ["impl", path] = words[..] {
            impls.extend(path.rsplit("::").next().map(|name| (at + 1, name.to_string())));
        }
    }
    impls
}
