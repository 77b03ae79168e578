//! Documents: `json`, `jsonb` and `hstore`.

use datafusion::logical_expr::ScalarUDF;

pub(crate) mod building;
mod constructors;
pub(crate) mod document_parts;
pub(crate) mod hstore;
pub(crate) mod input_texts;
pub(crate) mod json_parts;
pub(crate) mod json_path;
pub(crate) mod json_vectors;
pub(crate) mod jsonb;
mod lookups;
pub(crate) mod path_conditions;
mod strict_aggregates;

pub use building::as_json;
pub use document_parts::{MemberOfDocument, member_of_document, members_contained, part_of_document};
pub use json_path::queries::{DomainCheck, json_paths_within_domains};
pub use path_conditions::path_by_members;

/// Returns the scalar functions of `json`, `jsonb` and `hstore`.
pub(super) fn udfs() -> Vec<ScalarUDF> {
    let mut all = vec![];
    all.extend(json_parts::operators());
    all.extend(jsonb::operators());
    all.extend(json_path::operators());
    all.extend(hstore::udfs());
    all.extend(building::udfs());
    all.extend(constructors::udfs());
    all.extend(strict_aggregates::udfs());
    all.extend(json_path::queries::udfs());
    all.extend(json_parts::udfs());
    all.extend(jsonb::udfs());
    all.extend(json_path::udfs());
    all.extend(json_vectors::udfs());
    all
}
