//! The repository's own rules, which neither the compiler nor clippy checks.

mod dependencies;
mod documents;
mod keywords;
mod modules;
mod plain_lines;
mod repository;
mod source;
