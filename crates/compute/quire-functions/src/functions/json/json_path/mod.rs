//! `jsonb_path_query` and related functions: SQL/JSON paths over `jsonb` values.

mod conversions;
mod moment;
mod number;
mod object_ids;
pub(super) mod queries;
mod run;

use std::collections::HashMap;

use arrow::array::{Array, ArrayRef, AsArray};
use datafusion::common::Result;
use datafusion::logical_expr::{ScalarUDF, Volatility};
use quire_error::{SqlError, sqlstate};
use quire_values::json::{self, Path, array, kind};

use self::run::{PathError, Patterns, Run};
use crate::functions::base::column_builders::{Row, bools};
use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Function, Kind, ResultType, form};

use Kind::{Bool, Jsonb, Jsonpath, Text};

type Function1 = fn(&Call) -> Result<ArrayRef>;

/// Returns the `jsonb_path_*` functions. The variants with `_tz` may use the session's time zone.
pub(crate) fn udfs() -> Vec<ScalarUDF> {
    let function = |name: &'static str, gives: ResultType, run: Function1| {
        let forms = vec![
            form(&[Jsonb, Jsonpath], gives, run),
            form(&[Jsonb, Jsonpath, Jsonb], gives, run),
            form(&[Jsonb, Jsonpath, Jsonb, Bool], gives, run),
        ];
        Function::of(name, if name.ends_with("_tz") { Volatility::Stable } else { Volatility::Immutable }, forms)
    };
    let (found, texts) = (ResultType::Is(Jsonb), ResultType::List(Text));
    vec![
        function("jsonb_path_exists", ResultType::Is(Bool), exists),
        function("jsonb_path_exists_tz", ResultType::Is(Bool), exists),
        function("jsonb_path_match", ResultType::Is(Bool), matches),
        function("jsonb_path_match_tz", ResultType::Is(Bool), matches),
        function("jsonb_path_query_array", found, query_array),
        function("jsonb_path_query_array_tz", found, query_array),
        function("jsonb_path_query_first", found, query_first),
        function("jsonb_path_query_first_tz", found, query_first),
        function("quire_rows_of_jsonb_path_query", texts, query),
        function("quire_rows_of_jsonb_path_query_tz", texts, query),
    ]
}

/// Returns the kernels of the path operators `@?` and `@@`, which suppress non-fatal errors.
pub(crate) fn operators() -> Vec<ScalarUDF> {
    let operator = |name, run: Function1| Function::udf(name, vec![form(&[Jsonb, Jsonpath], ResultType::Is(Bool), run)]);
    vec![operator("quire_jsonb_path_exists", exists), operator("quire_jsonb_path_match", matches)]
}

/// Evaluates each row's JSON path on its document. A row is NULL if an argument is NULL or a silent call fails.
fn each<R>(call: &Call, of: impl Fn(&Run<'_>) -> std::result::Result<Option<R>, PathError>) -> Vec<Row<R>> {
    let name = call.returns.name();
    let (uses_zone, is_operator) = (name.ends_with("_tz"), name.starts_with("quire_jsonb"));
    let (documents, texts) = (call.text(0), call.text(1));
    let patterns = Patterns::default();
    // Usually all rows have the same path.
    let mut paths: HashMap<&str, Path> = HashMap::new();
    let mut rows = Vec::with_capacity(call.rows);
    for row in 0..call.rows {
        if call.arrays.iter().any(|array| array.is_null(row)) {
            rows.push(Ok(None));
            continue;
        }
        let text = texts.value(row);
        if !paths.contains_key(text) {
            match Path::parse(text) {
                Ok(path) => paths.insert(text, path),
                Err(error) => {
                    rows.push(Err(error));
                    return rows;
                }
            };
        }
        let variables = call.arrays.get(2).map(|array| array.as_string_view().value(row));
        if variables.is_some_and(|variables| kind(variables) != json::Kind::Object) {
            let error = SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "\"vars\" argument is not an object");
            rows.push(Err(error.with_detail("Jsonpath parameters should be encoded as key-value pairs of \"vars\" object.")));
            return rows;
        }
        let is_silent = is_operator || call.arrays.get(3).is_some_and(|array| array.as_boolean().value(row));
        let run = Run {
            path: &paths[text],
            root: documents.value(row),
            variables,
            moments: &[],
            uses_zone,
            time_context: call.time_context,
            patterns: &patterns,
        };
        rows.push(match of(&run) {
            Ok(found) => Ok(found),
            Err(fault) if is_silent && !fault.is_fatal => Ok(None),
            Err(fault) => Err(fault.error),
        });
        if matches!(rows.last(), Some(Err(_))) {
            return rows;
        }
    }
    rows
}

fn exists(call: &Call) -> Result<ArrayRef> {
    bools(each(call, |run| run.any().map(Some)).into_iter())
}

fn matches(call: &Call) -> Result<ArrayRef> {
    let rows = each(call, |run| {
        let found: Vec<_> = run.all()?.into_iter().map(run::Item::into_json).collect();
        match found.iter().map(AsRef::as_ref).collect::<Vec<&str>>().as_slice() {
            ["true"] => Ok(Some(true)),
            ["false"] => Ok(Some(false)),
            ["null"] => Ok(None),
            _ => Err(PathError {
                error: SqlError::new(sqlstate::SINGLETON_SQL_JSON_ITEM_REQUIRED, "single boolean result is expected"),
                is_fatal: false,
            }),
        }
    });
    bools(rows.into_iter())
}

fn query_array(call: &Call) -> Result<ArrayRef> {
    let rows = each(call, |run| {
        let found: Vec<_> = run.all()?.into_iter().map(run::Item::into_json).collect();
        Ok(Some(array(found.iter().map(AsRef::as_ref))))
    });
    call.texts(rows.into_iter())
}

fn query_first(call: &Call) -> Result<ArrayRef> {
    let rows = each(call, |run| Ok(run.all()?.into_iter().next().map(|item| item.into_json().into_owned())));
    call.texts(rows.into_iter())
}

fn query(call: &Call) -> Result<ArrayRef> {
    let rows = each(call, |run| Ok(Some(run.all()?.into_iter().map(|item| Some(item.into_json().into_owned())).collect())));
    call.text_lists(rows.into_iter())
}
