//! Formats physical expressions as PostgreSQL's EXPLAIN does.

use std::sync::{Arc, LazyLock};

use arrow::datatypes::FieldRef;
use datafusion::common::ScalarValue;
use datafusion::physical_expr::expressions::{
    BinaryExpr, CaseExpr, CastExpr, Column, InListExpr, IsNotNullExpr, IsNullExpr, LikeExpr, Literal, NegativeExpr, NotExpr,
};
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr, ScalarFunctionExpr};
use datafusion::physical_expr_common::physical_expr::fmt_sql;
use quire_binder::collations::KEY_FUNCTION;
use quire_functions::functions::{
    ARRAY, ASSIGN, CANONICAL, CAST, CEILING_BOUND, ELEMENT_KEYS, EXACT_BOUND, FLOOR_BOUND, KEY, REPRESENT, TypedCall, WITH_SCALE,
};
use quire_optimizer::enclosed_operands;
use quire_table::row_places::ROW_PLACE;
use quire_types::SqlType;
use quire_values::TimeContext;
use regex::{Captures, Regex};

use crate::planner::plan_node::order_words;

/// The internal functions that implement SQL operators, each with the operator that EXPLAIN shows.
const OPERATORS: [(&str, &str); 21] = [
    ("quire_add", "+"),
    ("quire_subtract", "-"),
    ("quire_multiply", "*"),
    ("quire_divide", "/"),
    ("quire_concatenate", "||"),
    ("quire_array_contains", "@>"),
    ("quire_array_overlaps", "&&"),
    ("quire_json_get", "->"),
    ("quire_json_get_text", "->>"),
    ("quire_json_path", "#>"),
    ("quire_json_path_text", "#>>"),
    ("quire_jsonb_concat", "||"),
    ("quire_jsonb_contains", "@>"),
    ("quire_jsonb_delete", "-"),
    ("quire_jsonb_has", "?"),
    ("quire_jsonb_has_all", "?&"),
    ("quire_jsonb_has_any", "?|"),
    ("quire_jsonb_path_exists", "@?"),
    ("quire_jsonb_path_match", "@@"),
    ("quire_regex_match", "~"),
    ("quire_regex_imatch", "~*"),
];

pub(crate) fn written(expr: &Arc<dyn PhysicalExpr>) -> String {
    let operand = || written(expr.children()[0]);
    if let Some(column) = expr.downcast_ref::<Column>() {
        without_ids(column.name())
    } else if let Some(literal) = expr.downcast_ref::<Literal>() {
        constant(literal.value(), None)
    } else if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
        format!("({} {} {})", written(binary.left()), binary.op().to_string().replace("!=", "<>"), written(binary.right()))
    } else if let Some(call) = expr.downcast_ref::<ScalarFunctionExpr>() {
        match enclosed_operands(call).ok().flatten().as_deref() {
            Some([only]) => written(only),
            Some(operands) => called("coalesce", operands),
            None => over_vectors(call).unwrap_or_else(|| called(call.name(), call.args())),
        }
    } else if let Some(cast) = expr.downcast_ref::<CastExpr>() {
        // Text has several Arrow representations but is one SQL type.
        let ty = SqlType::of_arrow(cast.cast_type()).filter(|ty| *ty != SqlType::Text);
        ty.map_or_else(operand, |ty| format!("({})::{}", operand(), ty.name()))
    } else if let Some(list) = expr.downcast_ref::<InListExpr>() {
        format!("({} {}IN ({}))", written(list.expr()), if list.negated() { "NOT " } else { "" }, listed(list.list()))
    } else if let Some(like) = expr.downcast_ref::<LikeExpr>() {
        let (not, any_case) = (if like.negated() { "!" } else { "" }, if like.case_insensitive() { "*" } else { "" });
        format!("({} {not}~~{any_case} {})", written(like.expr()), written(like.pattern()))
    } else if let Some(case) = expr.downcast_ref::<CaseExpr>() {
        let value = case.expr().map(|value| format!(" {}", written(value))).unwrap_or_default();
        let cases: String =
            case.when_then_expr().iter().map(|(when, then)| format!(" WHEN {} THEN {}", written(when), written(then))).collect();
        format!("CASE{value}{cases}{} END", case.else_expr().map(|other| format!(" ELSE {}", written(other))).unwrap_or_default())
    } else if expr.is::<IsNullExpr>() {
        format!("({} IS NULL)", operand())
    } else if expr.is::<IsNotNullExpr>() {
        format!("({} IS NOT NULL)", operand())
    } else if expr.is::<NotExpr>() {
        format!("(NOT {})", operand())
    } else if expr.is::<NegativeExpr>() {
        format!("(- {})", operand())
    } else {
        without_ids(&fmt_sql(expr.as_ref()).to_string())
    }
}

/// Joins formatted conditions with AND. Returns `None` if there are none.
pub(crate) fn all_of(conditions: impl Iterator<Item = String>) -> Option<String> {
    let mut conditions: Vec<String> = conditions.collect();
    if conditions.len() > 1 { Some(format!("({})", conditions.join(" AND "))) } else { conditions.pop() }
}

/// Formats a sort key for EXPLAIN, with its direction and null ordering where they are not the default.
pub(super) fn sort_key(key: &PhysicalSortExpr) -> String {
    let collated = key.expr.downcast_ref::<ScalarFunctionExpr>().filter(|call| call.name() == KEY_FUNCTION);
    written(collated.map_or(&key.expr, |call| &call.args()[0])) + order_words(key.options.descending, key.options.nulls_first)
}

fn listed(exprs: &[Arc<dyn PhysicalExpr>]) -> String {
    exprs.iter().map(written).collect::<Vec<_>>().join(", ")
}

/// Formats a call that has a vector as an argument. Only the call knows that such a constant is no `bytea`.
fn over_vectors(call: &ScalarFunctionExpr) -> Option<String> {
    let vector = |field: &FieldRef| SqlType::of_field(field).filter(|ty| matches!(ty, SqlType::Vector(..)));
    let types: Vec<Option<SqlType>> = TypedCall::of(call.fun())?.arguments().iter().map(vector).collect();
    if types.iter().all(Option::is_none) || matches!(call.name(), CAST | ASSIGN | CANONICAL | KEY | ARRAY) {
        return None;
    }
    let argument = |(expr, ty): (&Arc<dyn PhysicalExpr>, Option<SqlType>)| {
        expr.downcast_ref::<Literal>().map_or_else(|| written(expr), |literal| constant(literal.value(), ty))
    };
    let arguments: Vec<String> = call.args().iter().zip(types).map(argument).collect();
    Some(format!("{}({})", call.name().trim_start_matches("quire_"), arguments.join(", ")))
}

fn called(name: &str, arguments: &[Arc<dyn PhysicalExpr>]) -> String {
    let text = |expr: &Arc<dyn PhysicalExpr>| Some(expr.downcast_ref::<Literal>()?.value().try_as_str()??.to_string());
    let operator = OPERATORS.iter().find(|(function, _)| *function == name);
    match (name, arguments, operator) {
        (_, [left, right], Some((_, operator))) => format!("({} {operator} {})", written(left), written(right)),
        (ROW_PLACE, ..) => "ctid".into(),
        (ARRAY, ..) => format!("ARRAY[{}]", listed(arguments)),
        (CAST | ASSIGN, [value, ty, ..], _) => format!("({})::{}", written(value), text(ty).unwrap_or_default()),
        ("quire_any" | "quire_all", [operator, value, array], _) => {
            format!(
                "({} {} {} ({}))",
                written(value),
                text(operator).unwrap_or_default(),
                name["quire_".len()..].to_uppercase(),
                written(array)
            )
        }
        // These functions only determine how a value is compared or represented.
        (CANONICAL | KEY | ELEMENT_KEYS | "quire_jsonb_key" | REPRESENT | WITH_SCALE, [value, ..], _)
        | (FLOOR_BOUND | CEILING_BOUND | EXACT_BOUND, [value], _) => written(value),
        _ => format!("{}({})", name.trim_start_matches("quire_"), listed(arguments)),
    }
}

fn constant(value: &ScalarValue, declared: Option<SqlType>) -> String {
    let typed = declared.or_else(|| SqlType::of_arrow(&value.data_type())).and_then(|ty| {
        let array = arrow::compute::cast(&value.to_array().ok()?, &ty.arrow()).ok()?;
        Some((array, ty))
    });
    match typed {
        _ if value.is_null() => "NULL".into(),
        Some((array, ty)) if !value.data_type().is_integer() && ty != SqlType::Bool => {
            let mut text = vec![];
            quire_values::write_text(&array, 0, ty, &mut text);
            let text = String::from_utf8_lossy(&text);
            if value.data_type().is_numeric() {
                text.into_owned()
            } else {
                format!("'{}'::{}", text.replace('\'', "''"), ty.unbounded_name())
            }
        }
        _ => value.to_string(),
    }
}

/// Returns a field name without the `#n` suffixes that make it unique.
pub(super) fn without_ids(name: &str) -> String {
    static ID: LazyLock<Regex> = LazyLock::new(|| Regex::new("#[0-9]+").expect("the pattern is a constant"));
    ID.replace_all(name, "").into_owned()
}

/// Reformats the date and timestamp constants in a line of EXPLAIN in the session's date style and time zone.
pub(super) fn with_local_timestamps(line: &str, time_context: &TimeContext<'_>) -> String {
    const CONSTANT: &str = r"'([^']*)'::((?:(?:tstz|ts|date)(?:multi)?range|date|timestamp with(?:out)? time zone)(?:\[\])?)";
    static PATTERN: LazyLock<Regex> = LazyLock::new(|| Regex::new(CONSTANT).expect("the pattern is a constant"));
    let shown = |found: &Captures<'_>| {
        let ty = SqlType::parse_name(&found[2])?;
        Some(format!(
            "'{}'::{}",
            quire_values::shown_text(&quire_values::parse_text(ty, &found[1], time_context).ok()?, 0, ty, time_context),
            &found[2]
        ))
    };
    PATTERN.replace_all(line, |found: &Captures<'_>| shown(found).unwrap_or_else(|| found[0].to_string())).into_owned()
}
