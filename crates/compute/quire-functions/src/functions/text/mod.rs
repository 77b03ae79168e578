//! Character strings.

use datafusion::logical_expr::ScalarUDF;

pub(crate) mod basic;
mod collations;
mod dictionaries;
mod nested_collations;
pub(crate) mod parse_ident;
pub(crate) mod patterns;
pub(crate) mod regexp;
mod search_parts;
pub(crate) mod strings;
pub(crate) mod text_search;
pub(crate) mod trigram_terms;
pub(crate) mod trigrams;
pub(crate) mod unicode;
mod xml;
mod xpath;

pub use patterns::{like_pattern, similar_pattern};

/// Returns the scalar functions of character strings.
pub(super) fn udfs() -> Vec<ScalarUDF> {
    let mut all = vec![];
    all.extend(regexp::operators());
    all.extend(trigrams::operators());
    all.extend(regexp::udfs());
    all.extend(patterns::udfs());
    all.extend(basic::udfs());
    all.extend(trigrams::udfs());
    all.extend(unicode::udfs());
    all.extend(strings::udfs());
    all.extend(xml::udfs());
    all.extend(xpath::udfs());
    all.extend(text_search::udfs());
    all.extend(search_parts::udfs());
    all.extend(collations::udfs());
    all.extend(dictionaries::udfs());
    all.extend([parse_ident::udf(), patterns::bytes_udf()]);
    all
}
