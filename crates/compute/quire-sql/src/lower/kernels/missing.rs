//! Functions and operators that have no kernel: their errors, and their page of the manual.

use std::collections::{BTreeMap, BTreeSet};

use quire_binder::builtins::{self, Operator, Signature};
use quire_binder::tree::walk::Node;
use quire_binder::tree::{Call, ExprKind, Function, Query};
use quire_binder::{Result, SqlError, Type};
use quire_types::Catalog;

use super::record::Builtin;
use super::table::{Kernel, spelled};

const INTRODUCTION: &str = "# Missing functions

`make docs` writes this page from the signatures that have no kernel. [Functions](functions.md) has those that work.

These functions and operators of PostgreSQL 15 and its extensions are refused with 0A000. A function whose name begins with `pg_` is
refused only when a row needs its value. Argument types are shown where other overloads work. The functions by which PostgreSQL
implements its own types, indexes, triggers and aggregates are not listed; most of them are missing too.

| Subject | Missing |
|---|---|
";

/// Patterns of the functions that only PostgreSQL itself is meant to call.
const INTERNAL: &str = "*(*cstring*) *send *hash* *cmp* *equalimage *_accum* *_combine *_transfn *_sum *_avg *_any float8_* int8inc_* \
    *_canonical *_subdiff *_validator in_range binary_upgrade_* gin_compare_* spg_* bit varbit *char(*,int4,bool) time*(*,int4) \
    interval(*,int4) numeric(*,int4)";

/// The subjects under which the manual lists missing functions, with their name patterns. The first subject that matches wins.
const SUBJECTS: [(&str, &str); 8] = [
    ("XML", "*xml* *(*xml*)"),
    ("Text search", "ts_* querytree *(tsvector)"),
    ("Large objects", "lo_* loread lowrite"),
    ("Statistics", "pg_stat_*"),
    ("Replication, backup, WAL", "*replication* *logical* *wal* *backup* *lsn* *(*pg_lsn*) pg_promote"),
    ("Transaction ids", "txid_* *xact* *snapshot*"),
    ("Server and catalogs", "pg_* to_reg* brin_* gin_* amvalidate"),
    ("Others", "*"),
];

fn is_missing(signature: &'static Signature) -> bool {
    matches!(Builtin::of(signature).kernel, Kernel::Missing)
}

/// Whether a missing function fails only when a row needs its value. Tools call such `pg_` functions in queries of catalogs that are empty
/// here.
pub(super) fn is_refused_late(signature: &Signature) -> bool {
    signature.name.starts_with("pg_")
}

/// Returns the description of a function and its argument types for a "not supported" error.
pub(super) fn described(signature: &Signature, catalog: &Catalog) -> String {
    format!("the function {}({})", signature.name, type_names(&signature.arguments, catalog).join(", "))
}

pub(super) fn missing_operator(operator: &Operator, catalog: &Catalog) -> SqlError {
    SqlError::unsupported(format!("the operator {} of {}", operator.name, type_names(&operator.operands, catalog).join(" and ")))
}

fn type_names(types: &[Type], catalog: &Catalog) -> Vec<String> {
    types.iter().map(|ty| ty.name(catalog)).collect()
}

/// Fails if a query calls a built-in function or operator that Quire does not implement, without lowering the query.
pub(crate) fn refuse_missing(query: &Query, catalog: &Catalog) -> Result<()> {
    let of_call = |call: &Call| match call.function {
        Function::Builtin(signature) if is_missing(signature) && !is_refused_late(signature) => {
            Some(SqlError::unsupported(described(signature, catalog)))
        }
        _ => None,
    };
    let mut refusal: Option<SqlError> = None;
    query.walk(&mut |node| {
        refusal = refusal.take().or_else(|| match node {
            Node::Aggregate(aggregate) => of_call(&aggregate.call),
            Node::Expr(expr) => match &expr.kind {
                ExprKind::Call(call) => of_call(call),
                ExprKind::Operator(operator, _) if is_missing(operator.function) => Some(missing_operator(operator, catalog)),
                _ => None,
            },
            _ => None,
        });
        refusal.is_none()
    });
    refusal.map_or(Ok(()), Err)
}

/// Generates the page `docs/reference/missing-functions.md`.
pub fn missing_functions() -> String {
    let catalog = Catalog::default();
    let mut subjects: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for signature in builtins::functions().iter().filter(|&signature| is_missing(signature)) {
        let (name, spelled) = (signature.name, spelled(signature));
        let is_among =
            |patterns: &str| patterns.split(' ').any(|pattern| is_match(pattern, if pattern.contains('(') { &spelled } else { name }));
        let types = type_names(&signature.arguments, &catalog);
        let subject = signature.extension.or_else(|| SUBJECTS.iter().find(|(_, patterns)| is_among(patterns)).map(|(subject, _)| *subject));
        let (subject, shown) = match builtins::operators().iter().find(|operator| operator.function == signature) {
            Some(operator) => (Some("Operators"), types.join(&format!(" {} ", operator.name))),
            None if is_among(INTERNAL) || matches!(signature.result, Type::CSTRING | Type::TRIGGER) => continue,
            None if builtins::functions_named(name).iter().all(is_missing) => (subject, name.to_string()),
            None => (subject, format!("{name}({})", types.join(", "))),
        };
        subjects.entry(subject.unwrap_or_default()).or_default().insert(format!("`{shown}`"));
    }
    let rows = subjects.into_iter().map(|(subject, missing)| format!("| {subject} | {} |\n", Vec::from_iter(missing).join(", ")));
    INTRODUCTION.to_string() + &rows.collect::<String>()
}

/// Whether a text matches a pattern in which `*` stands for any text.
fn is_match(pattern: &str, text: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == text };
    text.strip_prefix(start).is_some_and(|text| (0..=text.len()).any(|skipped| is_match(rest, &text[skipped..])))
}
