//! Constants of dates and times in the text of a definition, shown in the reading session's time zone and DateStyle.

use std::sync::{Arc, LazyLock};

use arrow::array::{ArrayRef, AsArray, StringArray};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use arrow::record_batch::RecordBatch;
use quire_types::SqlType;
use regex::{Captures, Regex};

use crate::transaction::scope::ScopeCell;
use crate::values::{self, Home};

/// The columns of system views that hold definitions, by relation.
const DEFINITIONS: [(&str, &[&str]); 10] = [
    ("pg_views", &["definition"]),
    ("pg_matviews", &["definition"]),
    ("pg_indexes", &["indexdef"]),
    ("pg_policies", &["qual", "with_check"]),
    ("columns", &["column_default", "generation_expression"]),
    ("check_constraints", &["check_clause"]),
    ("domains", &["domain_default"]),
    ("parameters", &["parameter_default"]),
    ("triggers", &["action_condition"]),
    ("views", &["view_definition"]),
];

/// The time zone and styles of a session.
pub(in crate::pg_catalog) fn session_home(cell: &ScopeCell) -> Home<'static> {
    let set = cell.settings().lock().in_force().clone();
    Home::new(set.planning.time_zone.to_string(), 0).styled(set.planning.style)
}

/// A definition with each constant of a date or time type as the session would print its value.
pub(crate) fn with_moments_shown(definition: &str, home: &Home<'_>) -> String {
    // The first two alternatives are such constants. The others skip strings, quoted names and the bodies of functions.
    const CONSTANTS: &str = r#"(?isx)
        '(?<text>[^']*)' :: (?<type> date | timestamptz | timestamp (?:\(\d\))? (?:\ with(?:out)?\ time\ zone)? | (?:tstz|ts|date) (?:multi)? range) \b (?<array>\[\])?
        | \b (?:timestamptz | timestamp\ with\ time\ zone) \ '(?<prefixed>[^']*)'
        | '[^']*' | "[^"]*" | \$function\$.*\$function\$ | \$procedure\$.*\$procedure\$"#;
    static PATTERN: LazyLock<Regex> = LazyLock::new(|| Regex::new(CONSTANTS).expect("the pattern is a constant"));
    let shown = |found: &Captures<'_>| {
        let text = found.name("text").or(found.name("prefixed"))?.as_str();
        let name = found.name("type").map_or("timestamptz".to_string(), |name| name.as_str().to_lowercase());
        let element = match name.strip_prefix("timestamp") {
            Some(rest) if rest == "tz" || rest.ends_with("with time zone") => SqlType::Timestamptz,
            Some(_) => SqlType::Timestamp,
            None => SqlType::parse_name(&name)?,
        };
        let (ty, brackets) = if found.name("array").is_some() { (element.array(), "[]") } else { (element, "") };
        let name = if name == "timestamptz" { element.name() } else { name };
        // A constant that is no value of its type fails where the definition is used, and is shown as it was written.
        let value = values::parse_text(ty, text, home).ok().filter(|_| !values::is_relative(text))?;
        Some(format!("'{}'::{name}{brackets}", values::shown_text(&value, 0, ty, home)))
    };
    PATTERN.replace_all(definition, |found: &Captures<'_>| shown(found).unwrap_or_else(|| found[0].to_string())).into_owned()
}

/// The rows of a system view, which sessions share, with the constants of their definitions as one session sees them.
pub(in crate::pg_catalog) fn in_rows(relation: &str, rows: RecordBatch, cell: &ScopeCell) -> Result<RecordBatch, ArrowError> {
    let Some((_, names)) = DEFINITIONS.iter().find(|(name, _)| *name == relation) else { return Ok(rows) };
    let (schema, home) = (rows.schema(), session_home(cell));
    let shown = |column: &ArrayRef| {
        let texts = cast(column, &DataType::Utf8)?;
        let texts: StringArray = texts.as_string::<i32>().iter().map(|text| Some(with_moments_shown(text?, &home))).collect();
        cast(&texts, column.data_type())
    };
    let columns = schema.fields().iter().zip(rows.columns());
    let columns =
        columns.map(|(field, column)| if names.contains(&field.name().as_str()) { shown(column) } else { Ok(Arc::clone(column)) });
    RecordBatch::try_new(schema.clone(), columns.collect::<Result<_, _>>()?)
}
