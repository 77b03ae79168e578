//! The names of user-defined functions. Stored SQL has a function's id, followed by the name that it had at the time.

use quire_types::{Catalog, FunctionDef, FunctionId, SchemaId};

use crate::names::user_calls::{AGGREGATE, PREFIX};

/// Replaces the ids of user-defined functions in a text with their current names.
pub(crate) fn named(catalog: &Catalog, path: &[String], text: String) -> String {
    let marker = format!("\"{PREFIX}");
    if !text.contains(&marker) {
        return text;
    }
    let (mut out, mut rest) = (String::new(), text.as_str());
    while let Some(at) = rest.find(&marker) {
        out.push_str(&rest[..at]);
        let after = &rest[at + marker.len()..];
        let Some((id, after)) = after.split_once('"') else { break };
        // The name at the time of storing follows, in quotes.
        let after = after.strip_prefix(".\"").and_then(|name| name.split_once('"')).map_or(after, |(_, after)| after);
        let found = id.strip_suffix(AGGREGATE).unwrap_or(id).parse().ok().and_then(|id| catalog.functions.get(FunctionId(id)));
        out.push_str(&found.map_or_else(|| id.to_string(), |function| shown_name(catalog, path, function)));
        rest = after;
    }
    out.push_str(rest);
    out
}

/// A function's name, with its schema when the search path does not find it.
pub(crate) fn shown_name(catalog: &Catalog, path: &[String], function: &FunctionDef) -> String {
    placed(catalog, path, function.schema, &function.name)
}

/// Returns an object's quoted name, qualified by its schema if that is not in the search path.
pub(crate) fn placed(catalog: &Catalog, path: &[String], schema: SchemaId, name: &str) -> String {
    let name = quire_error::quoted(name);
    let is_found = path.iter().filter_map(|schema| catalog.schema_by_name(schema)).any(|found| found.id == schema);
    match catalog.schemas.get(&schema).filter(|_| !is_found) {
        Some(schema) => format!("{}.{name}", quire_error::quoted(&schema.name)),
        None => name,
    }
}

/// Whether a stored SQL text calls the function.
pub(crate) fn calls(text: &str, function: FunctionId) -> bool {
    [format!("\"{PREFIX}{function}\""), format!("\"{PREFIX}{function}{AGGREGATE}\"")].iter().any(|name| text.contains(name))
}
