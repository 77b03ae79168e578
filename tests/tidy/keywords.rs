//! The lists of PostgreSQL's keywords in the crates agree with the tables of quire-sql, which come from PostgreSQL's catalogs.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};

use crate::repository::root;

type Words = BTreeSet<String>;

/// Returns the keywords of a table whose category, as `pg_get_keywords` gives it, is one of these letters.
fn in_catalog(table: &str, categories: &[&str]) -> Result<Words> {
    let text = std::fs::read_to_string(root().join("crates/compute/quire-sql/src/postgres/rows").join(table))?;
    let rows = text.lines().filter_map(|row| row.split('\t').next().zip(row.split('\t').nth(1)));
    Ok(rows.filter(|(_, category)| categories.contains(category)).map(|(word, _)| word.to_string()).collect())
}

/// Returns the words in the values of constants of a source file.
fn in_source(file: &str, constants: &[&str]) -> Result<Words> {
    let text = std::fs::read_to_string(root().join(file))?;
    let mut words = Words::new();
    for constant in constants {
        let (_, rest) = text.split_once(&format!("const {constant}:")).with_context(|| format!("{file} has no {constant}"))?;
        let value = rest.split(['=', ';']).nth(1).context("a constant has a value")?;
        words.extend(value.split(|c: char| !c.is_ascii_lowercase() && c != '_').filter(|word| !word.is_empty()).map(String::from));
    }
    Ok(words)
}

fn same(listed: &Words, expected: &Words) -> Result<()> {
    let differing: Vec<_> = listed.symmetric_difference(expected).collect();
    ensure!(!expected.is_empty() && differing.is_empty(), "only one of the lists has {differing:?}");
    Ok(())
}

#[test]
fn names_are_quoted_by_the_keywords_of_postgres_15() -> Result<()> {
    let names = "crates/compute/quire-error/src/names.rs";
    same(&in_source(names, &["RESERVED", "RESERVED_IN_POSTGRES"])?, &in_catalog("keywords.tsv", &["R", "T"])?)?;
    same(&in_source(names, &["COLUMN_NAMES"])?, &in_catalog("keywords.tsv", &["C"])?)
}

#[test]
fn loaded_files_avoid_the_reserved_words_of_postgres_18() -> Result<()> {
    same(&in_source("crates/program/quire-import/src/load/names.rs", &["RESERVED"])?, &in_catalog("keywords_18.tsv", &["R", "T"])?)
}
