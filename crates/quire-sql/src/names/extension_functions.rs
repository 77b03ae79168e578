//! Functions of extensions. They are always there, and have no schema; to PostgreSQL they are in that of their extension, and dumps name them by it.

use std::sync::LazyLock;

use datafusion::sql::sqlparser::ast::{Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, ObjectName};
use quire_functions::quoted;
use quire_types::{Catalog, SchemaId};
use regex::{Captures, Regex};

use crate::SqlError;
use crate::base::builtin::PG_TRGM;
use crate::names::extension_types::is_found;
use crate::names::function_calls::meant;
use crate::names::resolver::Resolver;
use crate::postgres::oids::schema_name;
use crate::syntax::identifiers::split;

const UNACCENT: &str = "unaccent";

/// By extension.
const OWN: [(&str, &str); 7] = [
    ("citext", "citext"),
    (
        "hstore",
        "akeys avals defined delete each exist hstore hstore_to_array hstore_to_json hstore_to_json_loose hstore_to_jsonb \
         hstore_to_jsonb_loose hstore_to_matrix skeys slice svals",
    ),
    ("pg_stat_statements", "pg_stat_statements pg_stat_statements_reset"),
    (PG_TRGM, "show_trgm similarity strict_word_similarity word_similarity"),
    ("pgcrypto", "crypt digest gen_random_bytes gen_salt hmac"),
    (UNACCENT, UNACCENT),
    (
        "uuid-ossp",
        "uuid_generate_v1 uuid_generate_v1mc uuid_generate_v3 uuid_generate_v4 uuid_generate_v5 uuid_nil uuid_ns_dns uuid_ns_oid \
         uuid_ns_url uuid_ns_x500",
    ),
];

/// Those whose names `pg_catalog` has, too.
const SHARED: [(&str, &str); 2] = [
    (
        "citext",
        "max min regexp_match regexp_matches regexp_replace regexp_split_to_array regexp_split_to_table replace split_part strpos translate",
    ),
    ("pgcrypto", "gen_random_uuid"),
];

/// Where the extension is that brings one of these.
fn place(among: &[(&str, &str)], name: &str, catalog: &Catalog) -> Option<SchemaId> {
    among.iter().find(|(_, names)| names.split(' ').any(|known| known == name)).and_then(|(extension, _)| catalog.extension(extension))
}

/// Whether an extension in that schema brings a function or a view of the name.
pub(crate) fn is_brought(schema: &str, name: &str, catalog: &Catalog) -> bool {
    let place = place(&OWN, name, catalog).or_else(|| place(&SHARED, name, catalog));
    place.is_some_and(|place| catalog.schema_by_name(schema).is_some_and(|schema| schema.id == place))
}

/// `public.digest` is `digest`, unless a user has made such a function.
pub(crate) fn without_schema(name: &mut ObjectName, arguments: &FunctionArguments, resolver: &Resolver<'_>) -> Result<(), SqlError> {
    if name.0.len() == 2
        && let Ok((Some(schema), bare)) = split(name)
        && is_brought(&schema, &bare, resolver.catalog)
        && meant(name, arguments, resolver)?.is_none()
    {
        name.0.remove(0);
    }
    Ok(())
}

/// Likewise of a call. `unaccent('public.unaccent', x)` names the one dictionary that there is.
pub(crate) fn resolve(call: &mut Function, resolver: &Resolver<'_>) -> Result<(), SqlError> {
    without_schema(&mut call.name, &call.args, resolver)?;
    if let FunctionArguments::List(list) = &call.args
        && let [FunctionArg::Unnamed(FunctionArgExpr::Expr(dictionary)), _] = list.args.as_slice()
        && is_dictionary(dictionary)
        && split(&call.name).is_ok_and(|(schema, name)| schema.is_none() && name == UNACCENT)
        && meant(&call.name, &call.args, resolver)?.is_none()
        && let FunctionArguments::List(list) = &mut call.args
    {
        list.args.remove(0);
    }
    Ok(())
}

fn is_dictionary(expr: &Expr) -> bool {
    match expr {
        Expr::Cast { expr, .. } | Expr::Nested(expr) => is_dictionary(expr),
        Expr::Value(value) => value.clone().into_string().is_some_and(|name| name.rsplit('.').next() == Some(UNACCENT)),
        _ => false,
    }
}

/// A definition's text with the schemas of the functions that the search path does not find.
pub(crate) fn with_schemas(catalog: &Catalog, path: &[String], text: String) -> String {
    // What is in quotes or has a schema is passed over.
    const CALLS: &str = r#"(?s)'[^']*'|"[^"]*"|\$(?:function|procedure)\$.*|\.\w+|(\w+)\("#;
    static PATTERN: LazyLock<Regex> = LazyLock::new(|| Regex::new(CALLS).expect("the pattern is a constant"));
    let is_hidden = |place: &SchemaId| !is_found(catalog, path, *place);
    if !OWN.iter().any(|(extension, _)| catalog.extension(extension).as_ref().is_some_and(is_hidden)) {
        return text;
    }
    let named =
        |found: &Captures<'_>| match found.get(1).and_then(|name| place(&OWN, &name.as_str().to_lowercase(), catalog)).filter(is_hidden) {
            Some(place) => format!("{}.{}", quoted(&schema_name(catalog, place)), &found[0]),
            None => found[0].to_string(),
        };
    PATTERN.replace_all(&text, named).into_owned()
}
