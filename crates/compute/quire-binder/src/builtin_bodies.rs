//! Built-in functions that are written in SQL or PL/pgSQL, as queries of the system catalogs and views.
//!
//! The session runs such a function like a user's, with the caller's privileges. So the function and its view always agree, also in what
//! they hide from a role.
//!
//! An entry of `builtins/bodies.txt` is a header, a colon and the body, which continues on indented lines. The header is a name, which
//! stands for all overloads, or `name(type,type)`. A body that begins with BEGIN or DECLARE is PL/pgSQL, and its OUT arguments have names.
//! The body REPLICATION marks a function of logical replication, which the session computes itself.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use quire_types::{ArgumentDef, ArgumentMode, Catalog, FunctionBody, FunctionDef, FunctionId, FunctionVolatility, SchemaId};

use crate::Type;
use crate::builtins::{self, Signature};
use crate::tree::Function;

/// The language name in the definitions of the functions of logical replication.
pub const REPLICATION: &str = "replication";
/// The id of the first definition. PostgreSQL releases no object with an oid from 9000 to 9999, and users' ids are higher.
const FIRST_ID: u32 = 9000;
const PG_CATALOG: SchemaId = SchemaId(11);
/// The end of the header of a function that has no user schema in its search path, and so prints the names in those with schemas.
const WITHOUT_PATH: &str = " without search path";

/// Returns the definition by which the session runs a built-in function, or `None` if the function has no body.
pub fn builtin_body(signature: &'static Signature) -> Option<&'static Arc<FunctionDef>> {
    static ALL: LazyLock<HashMap<&'static Signature, Arc<FunctionDef>>> = LazyLock::new(|| {
        let mut all = HashMap::new();
        for (header, body) in entries() {
            for signature in overloads(header) {
                let mut def = definition(FunctionId(FIRST_ID + all.len() as u32), signature, &body);
                if header.ends_with(WITHOUT_PATH) {
                    def.settings.push(("search_path".into(), "pg_catalog, pg_temp".into()));
                }
                all.insert(signature, Arc::new(def));
            }
        }
        all
    });
    ALL.get(signature)
}

/// Returns the definition that replaces a called function at execution, if that is a built-in function with a body.
pub(crate) fn body_of(function: &Function) -> Option<&'static Arc<FunctionDef>> {
    if let Function::Builtin(signature) = function { builtin_body(signature) } else { None }
}

/// Returns the header and the body of each entry.
fn entries() -> Vec<(&'static str, String)> {
    let mut entries: Vec<(&'static str, String)> = vec![];
    for line in include_str!("builtins/bodies.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if line.starts_with(' ') {
            let (_, body) = entries.last_mut().expect("the file begins with a header");
            body.push('\n');
            body.push_str(line);
        } else {
            let (header, body) = line.split_once(':').expect("each header ends with a colon");
            entries.push((header, body.to_string()));
        }
    }
    entries
}

/// Returns the signatures that a header stands for.
fn overloads(header: &str) -> Vec<&'static Signature> {
    let header = header.trim_end_matches(WITHOUT_PATH);
    let Some((name, types)) = header.trim_end_matches(')').split_once('(') else {
        return builtins::functions_named(header).iter().collect();
    };
    let types: Vec<Type> = types.split(',').filter_map(builtins::type_named).map(|info| info.ty).collect();
    builtins::function(name, &types).into_iter().collect()
}

fn definition(id: FunctionId, signature: &Signature, body: &str) -> FunctionDef {
    let catalog = Catalog::default();
    let argument = |name: Option<&str>, mode: ArgumentMode, ty: Type| ArgumentDef {
        name: name.map(String::from),
        mode,
        ty: ty.in_declaration(&catalog),
        default: None,
    };
    let given = signature.arguments.iter().map(|ty| argument(None, ArgumentMode::In, *ty));
    let results = signature.columns.iter().map(|&(name, ty)| argument(Some(name), ArgumentMode::Out, ty));
    // The bodies only read, so they need not borrow the caller's transaction.
    let (language, volatility) = match body.split_whitespace().next() {
        Some("BEGIN" | "DECLARE") => ("plpgsql", FunctionVolatility::Stable),
        Some("REPLICATION") => (REPLICATION, FunctionVolatility::Volatile),
        _ => ("sql", FunctionVolatility::Stable),
    };
    FunctionDef {
        arguments: given.chain(results).collect(),
        returns_set: signature.returns_set,
        language: language.into(),
        volatility,
        is_strict: signature.is_strict,
        ..FunctionDef::new(id, PG_CATALOG, signature.name, signature.result.in_declaration(&catalog), FunctionBody::Text(body.into()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn every_entry_names_signatures_that_no_other_names() {
        let mut seen = HashSet::new();
        for (header, _) in entries() {
            let signatures = overloads(header);
            assert!(!signatures.is_empty(), "{header}");
            assert!(signatures.into_iter().all(|signature| seen.insert(signature)), "{header}");
        }
    }
}
