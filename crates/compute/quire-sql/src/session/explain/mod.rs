//! EXPLAIN: turns a plan into the nodes and formats that PostgreSQL prints.

pub(super) mod expressions;
pub(crate) mod format;
mod join_conditions;
pub(super) mod markup;
pub(super) mod nodes;
pub(super) mod operators;
pub(crate) mod profile;
pub(crate) mod statement;
