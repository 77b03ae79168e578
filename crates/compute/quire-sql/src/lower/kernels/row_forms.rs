//! The built-in functions that row programs compute without an Arrow kernel.
//!
//! A row form covers the usual calls of its function. For a call that it does not cover, the program runs the function's kernel.

use std::cmp::Ordering::{self, Greater, Less};
use std::sync::atomic;

use RowForm::*;
use quire_binder::Result;
use quire_functions::scalar::{MakeForm, function_forms};
use quire_types::SqlType;
use quire_values::TimeContext;

use crate::base::row_value::RowValue;
use crate::lower::shown_expressions;
use crate::postgres::builtin_types;
use crate::transaction::locks::advisory_calls::LockFunction;
use crate::transaction::scope::ScopeCell;
use crate::transaction::session_calls::transaction_number;

/// How a function is computed over single values in a row program, the interpreter that runs small queries without DataFusion.
#[derive(Clone, Copy)]
pub(crate) enum RowForm {
    /// The function is computed by an implementation over single values from quire-functions, which is created for the argument types of a
    /// call.
    Scalar(MakeForm),
    /// A function without arguments whose value comes from the session.
    SessionValue(fn(&ScopeCell) -> Result<RowValue>),
    /// A function that describes an object of the session's catalog.
    Description(fn(&[&RowValue], &ScopeCell) -> Option<String>),
    /// The start of the transaction, cast to the function's type.
    TransactionTime,
    Random,
    CurrentSetting,
    SetConfig,
    TypeOf,
    NextValue,
    /// The weights of a BM25 query, which wait for the statistics of an index.
    TextWeights,
    AdvisoryLock(LockFunction),
    ToJson,
    JsonArray,
    JsonObject,

    /// The set-returning function `generate_series`.
    Series,
    /// A generated series that only a DataFusion plan can compute, because it may be too long for a list.
    PlannedSeries,
    Unnest,

    Count,
    Sum,
    Average,
    /// The aggregate `min` or `max`. A value replaces the current result if it compares to that result with this ordering.
    Extreme(Ordering),
    /// The aggregate `bool_and` or `bool_or`, computed as the least or the greatest boolean.
    BooleanExtreme(Ordering),
    /// The aggregate `min` or `max` under a collation.
    CollatedExtreme(Ordering),
    ArrayAgg,
    StringAgg,
    JsonAgg,
    JsonbAgg,

    RowNumber,
    Rank,
    DenseRank,
    Lag,
    Lead,
}

/// The single-value implementations of built-in functions that need the session, or the compiler for statements that run without
/// DataFusion. Each entry has blank-separated function names.
const ROW_FORMS: &[(&str, RowForm)] = &[
    ("now current_timestamp transaction_timestamp localtimestamp localtime current_date", TransactionTime),
    ("statement_timestamp", SessionValue(|cell| Ok(RowValue::Int(cell.moments.statement())))),
    ("current_user", SessionValue(|cell| Ok(RowValue::text(&cell.catalog().access.name_of(cell.identity()?.current))))),
    ("session_user", SessionValue(|cell| Ok(RowValue::text(&cell.catalog().access.name_of(cell.identity()?.session))))),
    ("current_database", SessionValue(|cell| Ok(RowValue::text(&cell.catalog().database_name(cell.database()))))),
    ("inet_client_addr", SessionValue(client_address)),
    ("pg_backend_pid", SessionValue(|cell| Ok(RowValue::Int(cell.backend_pid().into())))),
    ("pg_trigger_depth", SessionValue(|cell| Ok(RowValue::Int(cell.trigger_depth.load(atomic::Ordering::Relaxed).into())))),
    ("txid_current", SessionValue(|cell| transaction_number(cell).map(RowValue::Int))),
    ("format_type", Description(type_name)),
    ("pg_get_expr", Description(stored_expression)),
    ("random", Random),
    ("current_setting", CurrentSetting),
    ("set_config", SetConfig),
    ("pg_typeof", TypeOf),
    ("nextval", NextValue),
    ("quire_bm25_weights", TextWeights),
    ("to_json to_jsonb row_to_json", ToJson),
    ("json_build_array jsonb_build_array", JsonArray),
    ("json_build_object jsonb_build_object", JsonObject),
    // Sets
    ("generate_series", Series),
    ("range", PlannedSeries),
    ("unnest", Unnest),
    // Aggregates
    ("count", Count),
    ("sum", Sum),
    ("avg", Average),
    ("min", Extreme(Less)),
    ("max", Extreme(Greater)),
    ("bool_and every", BooleanExtreme(Less)),
    ("bool_or", BooleanExtreme(Greater)),
    ("quire_min_by", CollatedExtreme(Less)),
    ("quire_max_by", CollatedExtreme(Greater)),
    ("array_agg", ArrayAgg),
    ("string_agg", StringAgg),
    ("json_agg", JsonAgg),
    ("jsonb_agg", JsonbAgg),
    // Window functions
    ("row_number", RowNumber),
    ("rank", Rank),
    ("dense_rank", DenseRank),
    ("lag", Lag),
    ("lead", Lead),
];

/// Returns the implementation of the function `name` over single values, if it has one besides its Arrow kernel.
pub(super) fn row_form_named(name: &str) -> Option<RowForm> {
    listed_forms().find(|(listed, _)| *listed == name).map(|(_, form)| form).or_else(|| LockFunction::named(name).map(AdvisoryLock))
}

/// Returns each function name that has an implementation over single values, from [`ROW_FORMS`] and from quire-functions, with that
/// implementation.
pub(super) fn listed_forms() -> impl Iterator<Item = (&'static str, RowForm)> {
    let rows = ROW_FORMS.iter().copied().chain(function_forms().map(|(names, make)| (names, Scalar(make))));
    rows.flat_map(|(names, form)| names.split(' ').map(move |name| (name, form)))
}

fn client_address(cell: &ScopeCell) -> Result<RowValue> {
    let Some(client) = cell.own_session().and_then(|session| session.client) else { return Ok(RowValue::Null) };
    RowValue::parse(&client.ip().to_canonical().to_string(), SqlType::Inet, &|| TimeContext::new("UTC", 0))
}

fn type_name(arguments: &[&RowValue], cell: &ScopeCell) -> Option<String> {
    let (oid, modifier) = (arguments[0].as_int()?, arguments[1].as_int().and_then(|modifier| i32::try_from(modifier).ok()));
    let path = cell.settings().lock().search_path();
    Some(builtin_types::format_type(&cell.catalog(), &path, oid, modifier))
}

fn stored_expression(arguments: &[&RowValue], cell: &ScopeCell) -> Option<String> {
    shown_expressions::expression(cell, arguments[0].as_str()?, arguments.get(2).is_some_and(|is_pretty| is_pretty.is_true()))
}
