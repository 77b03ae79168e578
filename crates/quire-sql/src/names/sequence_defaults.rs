//! Sequences by their names, and DEFAULTs that take values from them.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, ObjectName, Value};
use quire_types::{Catalog, SequenceDef, TableId};
use quire_walk::visit_expressions_mut;

use crate::SqlError;
use crate::names::resolver::Resolver;
use crate::syntax::ast::{call, number, object_name};
use crate::syntax::identifiers::{fold, missing_relation, not_a};

/// The sequence that a name stands for. 42P01, 42809.
pub(crate) fn sequence_named(name: &str, catalog: &Catalog, path: &[String]) -> Result<Arc<SequenceDef>, SqlError> {
    let resolver = Resolver { catalog, search_path: path };
    let parsed = object_name(name)?;
    if let Some(sequence) = resolver.find_sequence(&parsed)? {
        return Ok(sequence);
    }
    if resolver.find_table(&parsed)?.is_some() || resolver.find_view(&parsed)?.is_some() {
        return Err(not_a_sequence(&parsed));
    }
    Err(missing_relation(&parsed))
}

/// 42809.
pub(crate) fn not_a_sequence(name: &ObjectName) -> SqlError {
    not_a("a sequence", name)
}

/// A DEFAULT that takes the next value of a sequence, as it is kept.
pub(crate) fn sequence_default(sequence: TableId) -> String {
    format!("nextval({sequence})")
}

/// The sequence of a DEFAULT that is just its next value.
pub(crate) fn default_sequence(default: &str) -> Option<TableId> {
    default.strip_prefix("nextval(")?.strip_suffix(')')?.parse().ok().map(TableId)
}

/// The oids of the sequences that a DEFAULT names, and where in its text.
pub(crate) fn named_sequences(default: &str) -> Vec<(std::ops::Range<usize>, TableId)> {
    let found = default.match_indices("nextval(").filter_map(|(at, word)| {
        let start = at + word.len();
        let end = start + default[start..].find(')')?;
        Some((start..end, TableId(default[start..end].parse().ok()?)))
    });
    found.collect()
}

/// The sequences that a DEFAULT takes values from.
pub(crate) fn sequences_of(default: &str) -> Vec<TableId> {
    named_sequences(default).into_iter().map(|(_, id)| id).collect()
}

/// A DEFAULT as it is shown: `nextval('t_a_seq'::regclass)`.
pub(crate) fn shown_default(default: &str, class_name: impl Fn(i64) -> String) -> String {
    let mut shown = default.to_string();
    for (range, id) in named_sequences(default).into_iter().rev() {
        let name = class_name(i64::from(id.0));
        shown.replace_range(range, &format!("'{}'::regclass", name.replace('\'', "''")));
    }
    shown
}

/// Puts oids in the place of names of sequences, so that renaming one changes nothing.
pub(crate) fn resolve_defaults(expr: &mut Expr, resolver: &Resolver<'_>) -> Result<(), SqlError> {
    let mut failed = None;
    let _: std::ops::ControlFlow<()> = visit_expressions_mut(expr, |e| {
        if let Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = e
            && name.0.last().and_then(|p| p.as_ident()).is_some_and(|i| fold(i) == "nextval")
            && let [FunctionArg::Unnamed(FunctionArgExpr::Expr(argument))] = list.args.as_slice()
        {
            match literal_sequence(argument, resolver) {
                Ok(Some(id)) => *e = call("nextval", vec![number(i64::from(id.0))]),
                Ok(None) => {}
                Err(error) => failed = Some(error),
            }
        }
        std::ops::ControlFlow::Continue(())
    });
    failed.map_or(Ok(()), Err)
}

/// The sequence of `'s'` or of `'s'::regclass`, whose name may have become an oid already.
pub(crate) fn literal_sequence(expr: &Expr, resolver: &Resolver<'_>) -> Result<Option<TableId>, SqlError> {
    match expr {
        Expr::Cast { expr, .. } | Expr::Nested(expr) => literal_sequence(expr, resolver),
        Expr::Value(value) => match &value.value {
            Value::SingleQuotedString(text) => sequence_named(text, resolver.catalog, resolver.search_path).map(|s| Some(s.id)),
            Value::Number(digits, _) => Ok(digits.parse().ok().map(TableId)),
            _ => Ok(None),
        },
        _ => Ok(None),
    }
}
