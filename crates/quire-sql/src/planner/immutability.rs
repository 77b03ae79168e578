//! Whether an expression has the same value whenever and wherever it is computed, as PostgreSQL says of its functions, casts and operators.

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::sync::LazyLock;

use arrow::array::AsArray;
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Value};
use quire_types::SqlType;
use quire_walk::visit_expressions;

use crate::postgres::{fixed_rows, relations};
use crate::syntax::identifiers::fold;
use crate::syntax::type_names::sql_type;
use crate::values;

/// What says when or to whom it is asked, without being a function of `pg_proc`.
const OF_THE_SESSION: [&str; 12] = [
    "current_date",
    "current_time",
    "current_timestamp",
    "localtime",
    "localtimestamp",
    "current_user",
    "current_role",
    "session_user",
    "user",
    "current_catalog",
    "current_schema",
    "current_database",
];

/// Functions that depend on no more than the time, what plans depend on, and the definitions of types; or for which it makes no difference how
/// often they are called.
const OF_SETTINGS_AND_TIME: &str = "age array_to_json array_to_string clock_timestamp concat concat_ws current_date current_time \
    current_timestamp date_part date_trunc format gen_random_uuid json_build_array json_build_object jsonb_build_array jsonb_build_object \
    localtime localtimestamp now quote_literal quote_nullable statement_timestamp to_char to_date to_json to_jsonb to_number to_timestamp \
    transaction_timestamp";

/// Whether an expression is immutable but for these functions, casts and operators.
pub(crate) fn is_of_settings_and_time(expr: &Expr, type_of: &dyn Fn(&Expr) -> Option<SqlType>) -> bool {
    let is_one = |expr: &Expr| match expr {
        Expr::Function(function) => OF_SETTINGS_AND_TIME.split(' ').any(|name| name == name_of(function)),
        _ => true,
    };
    is_immutable_but(expr, type_of, &is_one)
}

fn name_of(function: &Function) -> String {
    function.name.0.last().and_then(|part| part.as_ident()).map(fold).unwrap_or_default()
}

/// Whether an expression is immutable; `type_of` tells the types of its parts, where they are known.
pub(crate) fn is_immutable(expr: &Expr, type_of: &dyn Fn(&Expr) -> Option<SqlType>) -> bool {
    is_immutable_but(expr, type_of, &|_| false)
}

fn is_immutable_but(expr: &Expr, type_of: &dyn Fn(&Expr) -> Option<SqlType>, may_change: &dyn Fn(&Expr) -> bool) -> bool {
    let typed = |expr: &Expr| if is_text(expr) { None } else { type_of(expr) };
    let found = visit_expressions(expr, |expr| {
        let changes = match expr {
            Expr::Function(function) => {
                let name = name_of(function);
                let given = match &function.args {
                    FunctionArguments::List(list) => list.args.iter().map(argument).collect(),
                    _ => vec![],
                };
                OF_THE_SESSION.contains(&name.as_str()) || !function_is_immutable(&name, &given, &typed)
            }
            Expr::Extract { expr, .. } => typed(expr) == Some(SqlType::Timestamptz),
            Expr::Cast { expr, data_type, .. } => match (typed(expr), sql_type(data_type)) {
                (Some(from), Ok(to)) => !cast_is_immutable(from, to),
                // A constant is read once.
                _ => false,
            },
            Expr::BinaryOp { left, op, right } => !operator_is_immutable(op, typed(left), typed(right)),
            _ => false,
        };
        if changes && !may_change(expr) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    found.is_continue()
}

fn is_text(expr: &Expr) -> bool {
    match expr {
        Expr::Value(value) => matches!(value.value, Value::SingleQuotedString(_) | Value::EscapedStringLiteral(_) | Value::Null),
        Expr::Nested(inner) => is_text(inner),
        _ => false,
    }
}

fn argument(argument: &FunctionArg) -> Option<&Expr> {
    match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    }
}

/// Texts of dates and times are written and read by settings of the session; its time zone is between a moment and what clocks show.
fn cast_is_immutable(from: SqlType, to: SqlType) -> bool {
    use SqlType::{Char, Date, Interval, Text, Time, Timestamp, Timestamptz, Varchar};
    let is_text = |ty| matches!(ty, Text | Varchar(_) | Char(_));
    let is_read_by_settings = |ty| matches!(ty, Date | Time | Timestamp | Timestamptz | Interval);
    match (from, to) {
        (from, to) if is_text(from) && is_read_by_settings(to) => false,
        (Date | Timestamp | Timestamptz, to) if is_text(to) => false,
        (Timestamptz, Date | Time | Timestamp) | (Date | Timestamp, Timestamptz) => false,
        _ => true,
    }
}

fn operator_is_immutable(op: &BinaryOperator, left: Option<SqlType>, right: Option<SqlType>) -> bool {
    use SqlType::{Date, Interval, Text, Timestamp, Timestamptz};
    let (Some(left), Some(right)) = (left, right) else { return true };
    match op {
        BinaryOperator::StringConcat => cast_is_immutable(left, Text) && cast_is_immutable(right, Text),
        _ => !matches!((left, right), (Timestamptz, Date | Timestamp | Interval) | (Date | Timestamp | Interval, Timestamptz)),
    }
}

/// Functions of `pg_proc` by name: argument types, and whether they are immutable.
type Functions = HashMap<String, Vec<(Vec<i64>, bool)>>;

fn function_is_immutable(name: &str, given: &[Option<&Expr>], type_of: &dyn Fn(&Expr) -> Option<SqlType>) -> bool {
    static FUNCTIONS: LazyLock<Functions> = LazyLock::new(|| read().unwrap_or_default());
    // The planner has a few that Postgres does not keep as functions (`coalesce`), and looks into what they are given by itself.
    let Some(known) = FUNCTIONS.get(name) else { return true };
    let so_many: Vec<_> = known.iter().filter(|(types, _)| types.len() == given.len()).collect();
    // One with defaults, or with any number of arguments, has another number in the catalog.
    if known.iter().all(|(_, immutable)| *immutable) || so_many.iter().all(|(_, immutable)| *immutable) && !so_many.is_empty() {
        return true;
    }
    // `date(x)` is a cast.
    if let ([Some(value)], Some(to)) = (given, SqlType::parse_name(name))
        && let Some(from) = type_of(value)
    {
        return cast_is_immutable(from, to);
    }
    let types: Vec<Option<i64>> = given.iter().map(|expr| type_of((*expr)?).map(|ty| i64::from(values::oid_of(ty)))).collect();
    let takes = |wanted: &[i64]| wanted.iter().zip(&types).all(|(wanted, given)| given.is_none_or(|given| given == *wanted));
    let mut fitting = so_many.iter().filter(|(wanted, _)| takes(wanted)).peekable();
    fitting.peek().is_some() && fitting.all(|(_, immutable)| *immutable)
}

fn read() -> Option<Functions> {
    let batch = fixed_rows::batch(relations::find("pg_catalog", "pg_proc")?).ok()??;
    let text = |name: &str| cast(batch.column_by_name(name)?, &DataType::Utf8).ok();
    let (names, volatile) = (text("proname")?, text("provolatile")?);
    let (names, volatile) = (names.as_string_opt::<i32>()?, volatile.as_string_opt::<i32>()?);
    let types = batch.column_by_name("proargtypes")?.as_list_opt::<i32>()?;
    let mut functions = Functions::new();
    for row in 0..batch.num_rows() {
        let given = cast(&types.value(row), &DataType::Int64).ok()?;
        let given = given.as_primitive::<Int64Type>().values().to_vec();
        functions.entry(names.value(row).to_string()).or_default().push((given, volatile.value(row) == "i"));
    }
    Some(functions)
}
