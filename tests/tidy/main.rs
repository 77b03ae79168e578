//! The repository's own rules, which neither the compiler nor clippy checks.

mod dependencies;
mod documents;
mod modules;
mod profile;
mod repository;
mod source;
