//! Parses SQL text into syntax trees. Nothing here looks up a name, chooses a type or uses DataFusion.
//!
//! [`parse`] is the entry point. [`tokens`] splits a text into statements. Statements that sqlparser lacks, or reads only in part,
//! are parsed in [`statements`].
//! For all others, `rewrite` changes the tokens into a form that sqlparser accepts, and [`marks`] carry the meaning that this form cannot
//! express. `clauses` then rejects the syntax of other databases, which sqlparser also accepts. `parser` runs sqlparser, within [`work_limit`].
#![forbid(unsafe_code)]

pub mod calls;
mod clauses;
pub mod depth_limit;
pub mod dialect;
mod edits;
pub mod errors;
pub mod expressions;
pub mod identifiers;
pub mod marks;
pub mod option_values;
pub mod outline;
pub mod parse;
mod parser;
pub mod precedence;
pub mod replication;
mod rewrite;
pub mod short_texts;
pub mod source_text;
mod sql_json;
pub mod statements;
pub mod storage_parameters;
pub mod tokens;
pub mod walk;
mod words;
pub mod work_limit;
