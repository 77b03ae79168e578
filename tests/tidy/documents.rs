//! Comments, documents and the form of text files.

use anyhow::{Context, Result, ensure};

use crate::repository::{files, has_word, none, root};

/// Path prefixes of a development machine, which committed files must not contain.
const PRIVATE_PATHS: &[&str] = &[concat!("/wor", "k/"), concat!("/roo", "t/")];

/// The files that may contain those path prefixes, because there they are directories of a container.
const PRIVATE_PATHS_ALLOWED: &[&str] = &["deploy/Dockerfile"];

/// Openings that make a doc comment depend on the comment before it, or leave it without a subject.
const DEPENDENT_OPENINGS: &[&str] = &["Likewise", "The same", "Of ", "And ", "As ", "For who"];

/// Words that stand where a comment should name the caller, the client, the session or the transaction.
const VAGUE_SUBJECTS: &[&str] = &["whoever", "somebody"];

#[test]
fn a_doc_comment_can_be_read_alone() -> Result<()> {
    let mut breaches = vec![];
    for (path, text) in files()?.iter().filter(|(path, _)| path.starts_with("crates/") && path.ends_with(".rs")) {
        breaches.extend(
            unclear_doc_comments(text).into_iter().map(|(number, words)| format!("{path}:{number}: \"{words}\": name the subject")),
        );
    }
    none(&breaches)
}

#[test]
fn an_unclear_doc_comment_is_found() {
    let text =
        "/// Of a table.\nfn a() {}\n/// Offsets of rows.\n/// As in PostgreSQL. Somebody waits.\n// Whoever waits.\n    //! Likewise.";
    assert_eq!(unclear_doc_comments(text), [(1, "Of "), (4, "somebody"), (6, "Likewise")]);
}

/// The lines of doc comments that have a dependent opening or a vague subject, each with the words that were found.
fn unclear_doc_comments(text: &str) -> Vec<(usize, &'static str)> {
    let (mut found, mut continues) = (vec![], false);
    for (line, number) in text.lines().map(str::trim_start).zip(1..) {
        let comment = line.strip_prefix("///").or_else(|| line.strip_prefix("//!")).map(str::trim_start);
        if let Some(comment) = comment {
            let openings = DEPENDENT_OPENINGS.iter().filter(|opening| !continues && comment.starts_with(**opening));
            let lowercase = comment.to_lowercase();
            let subjects = VAGUE_SUBJECTS.iter().filter(|word| has_word(&lowercase, word));
            found.extend(openings.chain(subjects).map(|words| (number, *words)));
        }
        continues = comment.is_some();
    }
    found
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

/// Returns the links of a Markdown text into the repository, with their line numbers. Code blocks are skipped.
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

/// Returns the anchor by which links refer to a Markdown heading.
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
    let first_screen: String = readme.lines().take(50).collect::<Vec<_>>().join("\n");
    for (part, text) in [("the drawing", "──► compute"), ("a psql session", "```psql"), ("a link to the tour", "](docs/tour.md)")] {
        ensure!(first_screen.contains(text), "the first 50 lines of README.md lack {part}");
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
