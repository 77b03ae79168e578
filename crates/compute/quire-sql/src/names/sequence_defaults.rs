//! Sequences by their names, and DEFAULTs that take values from them.

use std::sync::Arc;

use quire_syntax::identifiers::{missing_relation, not_a, object_name_in};
use quire_types::{Catalog, SequenceDef, TableId};
use sqlparser::ast::ObjectName;

use crate::SqlError;
use crate::names::resolver::Resolver;

/// Finds the sequence that a name in a string stands for. Fails with 42P01 if there is none, and with 42809 for another kind of relation.
pub(crate) fn sequence_named(name: &str, catalog: &Catalog, path: &[String]) -> Result<Arc<SequenceDef>, SqlError> {
    let resolver = Resolver { catalog, search_path: path };
    let parsed = object_name_in(name, catalog)?;
    if let Some(sequence) = resolver.find_sequence(&parsed)? {
        return Ok(sequence);
    }
    if resolver.find_table(&parsed)?.is_some() || resolver.find_view(&parsed)?.is_some() {
        return Err(not_a_sequence(&parsed));
    }
    Err(missing_relation(&parsed))
}

/// Builds the error 42809 for a relation that is not a sequence.
pub(crate) fn not_a_sequence(name: &ObjectName) -> SqlError {
    not_a("a sequence", name)
}

/// Returns the stored text of a DEFAULT that takes the next value of a sequence.
pub(crate) fn sequence_default(sequence: TableId) -> String {
    format!("nextval({sequence})")
}

/// The sequence of a DEFAULT that is just its next value.
pub(crate) fn default_sequence(default: &str) -> Option<TableId> {
    default.strip_prefix("nextval(")?.strip_suffix(')')?.parse().ok().map(TableId)
}
