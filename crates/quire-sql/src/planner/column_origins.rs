//! What the planner forgets of result columns on the way: of which table they are, and types. What CASE gives is to it a text where PostgreSQL has a
//! uuid or json, and what `array_agg` makes of names is an array of texts.

use std::sync::Arc;

use datafusion::common::DFSchema;
use datafusion::datasource::DefaultTableSource;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Distinct, Expr, ExprSchemable, Join, JoinType, LogicalPlan};
use quire_functions::functions::{CAST, ENUM_RANGE, LISTED, STACKED};
use quire_types::{FIELD_CATALOG_TYPE, Reg, SqlType, TableDef};

use crate::base::result::WireType;
use crate::names::reg_casts::given_by_name;
use crate::planner::operands::operand_field;
use crate::planner::scalar_subqueries::query_of;
use crate::planner::type_coercion::CHOOSING;
use crate::planner::wire_type::wire_type;
use crate::syntax::normalize::PRECISION;
use crate::table::provider::QuireTable;

/// Functions that give a `name`.
const OF_NAMES: [&str; 4] = ["quire_current_user", "quire_session_user", "current_database", "current_schema"];

/// The type of a column that is a text, or an array of them, if the expression from which it comes says more.
pub(crate) fn wire_type_of(plan: &LogicalPlan, column: usize) -> Option<WireType> {
    let (expr, below) = origin(plan, column)?;
    let input = below.schema().as_ref();
    match uncast(expr) {
        case @ Expr::Case(_) => value_type(case, below).map(WireType::of),
        Expr::AggregateFunction(call) if call.func.name() == "array_agg" => {
            let item = call.params.args.first()?;
            let (_, field) = item.to_field(input).ok()?;
            let ty = if matches!(uncast(item), Expr::Case(_)) { value_type(item, below) } else { SqlType::of_field(&field) };
            match (wire_type(&field), ty) {
                (WireType::Name, _) => Some(WireType::Names),
                // Of arrays it is one of the same items.
                (array @ WireType::Array(_), _) => Some(array),
                (_, Some(ty)) if ty.is_noted_in_arrays() => Some(WireType::Array(ty)),
                (_, Some(SqlType::Varchar(_))) => Some(WireType::Array(SqlType::Varchar(None))),
                _ => None,
            }
        }
        Expr::WindowFunction(call) if ["lag", "lead", "first_value", "last_value", "nth_value"].contains(&call.fun.name()) => {
            value_type(call.params.args.first()?, below).map(without_length).map(WireType::of)
        }
        Expr::ScalarFunction(call) if OF_NAMES.contains(&call.func.name()) => Some(WireType::Name),
        Expr::ScalarFunction(call) if call.func.name() == "current_schemas" => Some(WireType::Names),
        Expr::ScalarFunction(call) if CHOOSING.contains(&call.func.name()) => {
            chosen_type(call.args.iter().collect(), below).or_else(|| row_type(expr, call, input)).map(WireType::of)
        }
        Expr::ScalarFunction(call) if call.func.name() == "nullif" => {
            chosen_type(call.args.iter().take(1).collect(), below).filter(|ty| !matches!(ty, SqlType::Varchar(_))).map(WireType::of)
        }
        function @ Expr::ScalarFunction(call) => {
            noted_array(call, input).map(WireType::Array).or_else(|| row_type(function, call, input).map(WireType::of))
        }
        _ => None,
    }
}

/// Of a column that comes from a UNION of `text` and `varchar`, its type in the first query that has no constant there.
pub(crate) fn text_of_union(plan: &LogicalPlan, column: usize) -> Option<SqlType> {
    match plan {
        LogicalPlan::Union(union) => {
            let is_constant =
                |query: &LogicalPlan| origin(query, column).is_some_and(|(expr, _)| matches!(uncast(expr), Expr::Literal(..)));
            let type_of = |query: &Arc<LogicalPlan>| {
                let computed = || wire_type_of(query, column).map(WireType::stored);
                // A select list has the union's own columns by now.
                let rows = if is_fence(query) { *query.inputs().first()? } else { query.as_ref() };
                let field = match rows {
                    LogicalPlan::Projection(list) => operand_field(uncast(list.expr.get(column)?), list.input.schema()).ok()?,
                    other => other.schema().fields().get(column)?.clone(),
                };
                text_of_union(query, column).or_else(computed).or_else(|| SqlType::of_field(&field))
            };
            let types: Vec<SqlType> = union.inputs.iter().filter(|query| !is_constant(query)).map(type_of).collect::<Option<_>>()?;
            let first = *types.first().filter(|first| matches!(first, SqlType::Text | SqlType::Varchar(_)))?;
            Some(if types.len() == union.inputs.len() && types.iter().all(|ty| *ty == first) { first } else { without_length(first) })
        }
        LogicalPlan::Subquery(lateral) => text_of_union(&lateral.subquery, column),
        LogicalPlan::Projection(list) if let Some(query) = query_of(uncast(list.expr.get(column)?)) => text_of_union(query, 0),
        _ => passed_on(plan, column).and_then(|(input, column)| text_of_union(input, column)),
    }
}

/// What the texts of a column are the names of, if they are a `regclass` or one of its kind to PostgreSQL. The catalogs have functions by
/// their names, and `pg_typeof` and `to_regclass` give names.
pub(crate) fn named_objects(plan: &LogicalPlan, column: usize) -> Option<Reg> {
    let field = plan.schema().fields().get(column).filter(|field| field.data_type().is_string())?;
    if field.metadata().get(FIELD_CATALOG_TYPE).is_some_and(|ty| ty == Reg::Proc.name()) {
        return Some(Reg::Proc);
    }
    let Expr::ScalarFunction(call) = uncast(origin(plan, column)?.0) else { return None };
    given_by_name(call.func.name())
}

/// The composite type of what a call gives, which is that of what `greatest` and `least` choose among.
fn row_type(function: &Expr, call: &ScalarFunction, input: &DFSchema) -> Option<SqlType> {
    let chosen = call.args.iter().filter(|_| matches!(call.func.name(), "greatest" | "least"));
    let of_row =
        |expr: &Expr| SqlType::of_field(operand_field(expr, input).ok()?.as_ref()).filter(|ty| matches!(ty, SqlType::Composite(_)));
    std::iter::once(function).chain(chosen).find_map(of_row)
}

/// The type of an array's items, also where the functions that made it have not noted that.
pub(super) fn item_type(array: &Expr, input: &DFSchema) -> Option<SqlType> {
    let noted = if let Expr::ScalarFunction(call) = array { noted_array(call, input) } else { None };
    noted.or_else(|| SqlType::of_field(operand_field(array, input).ok()?.as_ref())?.element())
}

/// The type of the items, where a call gives an array of texts that are of another type.
fn noted_array(call: &ScalarFunction, input: &DFSchema) -> Option<SqlType> {
    let is_noted = |ty: &SqlType| ty.is_noted_in_arrays();
    match (call.func.name(), call.args.as_slice()) {
        (CAST, [_, Expr::Literal(name, _)]) => SqlType::parse_name(name.try_as_str().flatten()?.strip_suffix("[]")?).filter(is_noted),
        (ENUM_RANGE | "make_array", args) => {
            args.iter().find_map(|arg| SqlType::of_field(operand_field(arg, input).ok()?.as_ref()).filter(is_noted))
        }
        ("array_append" | "array_prepend" | "array_cat" | "array_remove" | "array_replace" | "trim_array", args) => {
            args.iter().find_map(|arg| item_type(arg, input).filter(is_noted))
        }
        (STACKED | LISTED, args) => {
            args.iter().find_map(|arg| if let Expr::ScalarFunction(call) = arg { noted_array(call, input) } else { None })
        }
        _ => None,
    }
}

/// Digits of a second that a column's times have, if its table or a cast says so.
pub(crate) fn second_digits(plan: &LogicalPlan, column: usize) -> Option<u8> {
    if let Some((table, position)) = stored_column(plan, column) {
        return table.columns[position].digits;
    }
    let (expr, _) = origin(plan, column)?;
    let Expr::ScalarFunction(ScalarFunction { func, args }) = expr else { return None };
    if func.name() != PRECISION {
        return None;
    }
    let mut digits = args.get(1)?;
    loop {
        digits = match digits {
            Expr::Literal(value, _) => return value.to_string().parse().ok(),
            Expr::Cast(cast) => &cast.expr,
            Expr::ScalarFunction(cast) => cast.args.first()?,
            _ => return None,
        };
    }
}

/// The table of which a column is, by its oid, and the column's number there from 1.
pub(crate) fn table_column(plan: &LogicalPlan, column: usize) -> Option<(u32, i16)> {
    let (table, position) = stored_column(plan, column)?;
    Some((table.id.0, i16::try_from(position + 1).ok()?))
}

/// The table of which a column is, and the column's place there.
fn stored_column(plan: &LogicalPlan, column: usize) -> Option<(&Arc<TableDef>, usize)> {
    match plan {
        LogicalPlan::TableScan(scan) => {
            let table = scan.source.downcast_ref::<DefaultTableSource>()?.table_provider.downcast_ref::<QuireTable>()?;
            let name = scan.projected_schema.fields().get(column)?.name();
            Some((&table.def, table.def.columns.iter().position(|column| column.name == *name)?))
        }
        _ => passed_on(plan, column).and_then(|(input, column)| stored_column(input, column)),
    }
}

/// What a column was called before the planner numbered it for having the name of another: `id:1` in a subquery, `id_1` in a union.
pub(crate) fn unnumbered_name(plan: &LogicalPlan, column: usize) -> &str {
    let name = plan.schema().field(column).name();
    let below = match plan {
        LogicalPlan::Union(union) => union.inputs.first().map(|first| (first.as_ref(), column)),
        _ => passed_on(plan, column).filter(|(input, at)| {
            let number = name.strip_prefix(input.schema().field(*at).name().as_str());
            number.is_some_and(|number| number.is_empty() || number.strip_prefix(':').is_some_and(|number| number.parse::<u32>().is_ok()))
        }),
    };
    below.map_or(name, |(input, at)| unnumbered_name(input, at))
}

/// The input whose column a node gives as it is, and the column's place there.
fn passed_on(plan: &LogicalPlan, column: usize) -> Option<(&LogicalPlan, usize)> {
    match plan {
        LogicalPlan::Projection(projection) => named_column(projection.expr.get(column)?, &projection.input),
        // Columns of the groups come first.
        LogicalPlan::Aggregate(aggregate) => match aggregate.group_expr.as_slice() {
            [Expr::GroupingSet(_)] => None,
            keys => named_column(keys.get(column)?, &aggregate.input),
        },
        LogicalPlan::Distinct(Distinct::On(distinct)) => named_column(distinct.select_expr.get(column)?, &distinct.input),
        LogicalPlan::Join(join) => side_of(join, column),
        // What window functions give comes behind the columns of their input.
        LogicalPlan::Window(window) => (column < window.input.schema().fields().len()).then_some((&window.input, column)),
        LogicalPlan::Sort(_)
        | LogicalPlan::Limit(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Distinct(_) => Some((plan.inputs().first()?, column)),
        fence if is_fence(fence) => Some((fence.inputs().first()?, column)),
        _ => None,
    }
}

/// Whether a node of our own gives the columns of its input as they are.
fn is_fence(node: &LogicalPlan) -> bool {
    quire_optimizer::is_guard(node) || quire_optimizer::is_once(node) || crate::planner::lock_rows::locks_rows(node)
}

/// The side of a join that a column is of, and its place there.
fn side_of(join: &Join, column: usize) -> Option<(&LogicalPlan, usize)> {
    match (join.join_type, column.checked_sub(join.left.schema().fields().len())) {
        (JoinType::Inner | JoinType::Left | JoinType::Right | JoinType::Full, Some(at)) => Some((&join.right, at)),
        (JoinType::Inner | JoinType::Left | JoinType::Right | JoinType::Full | JoinType::LeftSemi | JoinType::LeftAnti, None) => {
            Some((&join.left, column))
        }
        _ => None,
    }
}

fn named_column<'a>(expr: &Expr, input: &'a LogicalPlan) -> Option<(&'a LogicalPlan, usize)> {
    match plain(expr) {
        Expr::Column(named) => Some((input, input.schema().maybe_index_of_column(named)?)),
        _ => None,
    }
}

/// The expression from which a column comes, and what it is over.
fn origin(plan: &LogicalPlan, column: usize) -> Option<(&Expr, &LogicalPlan)> {
    match plan {
        LogicalPlan::Projection(projection) => match plain(projection.expr.get(column)?) {
            Expr::Column(named) => origin(&projection.input, projection.input.schema().maybe_index_of_column(named)?),
            expr => Some((expr, projection.input.as_ref())),
        },
        LogicalPlan::Aggregate(aggregate) => {
            let keys = aggregate.schema.fields().len() - aggregate.aggr_expr.len();
            let expr = match (column.checked_sub(keys), aggregate.group_expr.as_slice()) {
                (Some(at), _) => aggregate.aggr_expr.get(at)?,
                (None, [Expr::GroupingSet(sets)]) => *sets.distinct_expr().get(column)?,
                (None, keys) => keys.get(column)?,
            };
            match plain(expr) {
                Expr::Column(named) => origin(&aggregate.input, aggregate.input.schema().maybe_index_of_column(named)?),
                expr => Some((expr, aggregate.input.as_ref())),
            }
        }
        LogicalPlan::Window(window) => match column.checked_sub(window.input.schema().fields().len()) {
            Some(at) => Some((plain(window.window_expr.get(at)?), window.input.as_ref())),
            None => origin(&window.input, column),
        },
        LogicalPlan::Join(join) => side_of(join, column).and_then(|(side, column)| origin(side, column)),
        LogicalPlan::Subquery(lateral) => origin(&lateral.subquery, column),
        LogicalPlan::Distinct(Distinct::On(distinct)) => match plain(distinct.select_expr.get(column)?) {
            Expr::Column(named) => origin(&distinct.input, distinct.input.schema().maybe_index_of_column(named)?),
            expr => Some((expr, distinct.input.as_ref())),
        },
        LogicalPlan::Sort(_)
        | LogicalPlan::Limit(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Distinct(_) => origin(plan.inputs().first()?, column),
        fence if is_fence(fence) => origin(fence.inputs().first()?, column),
        _ => None,
    }
}

/// An expression without the names that it is given.
fn plain(expr: &Expr) -> &Expr {
    if let Expr::Alias(alias) = expr { plain(&alias.expr) } else { expr }
}

/// What stands under casts from one form of text to another, which the planner has added.
fn uncast(expr: &Expr) -> &Expr {
    match plain(expr) {
        Expr::Cast(cast) if cast.field.data_type().is_string() => uncast(&cast.expr),
        expr => expr,
    }
}

/// The type of a value. Of those that are chosen among, NULL and constants in quotes take that of the others, and leave it without a length.
fn value_type(expr: &Expr, input: &LogicalPlan) -> Option<SqlType> {
    let expr = uncast(expr);
    let Expr::Case(case) = expr else {
        let said = SqlType::of_field(&expr.to_field(input.schema()).ok()?.1);
        let known = match expr {
            _ if said != Some(SqlType::Text) => None,
            Expr::ScalarFunction(call) if CHOOSING.contains(&call.func.name()) => chosen_type(call.args.iter().collect(), input),
            Expr::Column(column) => wire_type_of(input, input.schema().maybe_index_of_column(column)?).map(WireType::stored),
            _ => None,
        };
        return known.or(said);
    };
    // PostgreSQL looks at ELSE first.
    let results = case.else_expr.iter().chain(case.when_then_expr.iter().map(|(_, result)| result));
    let chosen = chosen_type(results.map(AsRef::as_ref).collect(), input)?;
    Some(if case.else_expr.is_some() { chosen } else { without_length(chosen) })
}

/// The one type of values of which one is chosen; of texts of different types the first one's.
fn chosen_type(values: Vec<&Expr>, input: &LogicalPlan) -> Option<SqlType> {
    let (constants, others): (Vec<_>, Vec<_>) = values.into_iter().partition(|value| matches!(uncast(value), Expr::Literal(..)));
    let types = others.into_iter().map(|value| value_type(value, input)).collect::<Option<Vec<_>>>()?;
    let first = *types.first()?;
    let is_text = |ty: &SqlType| matches!(ty, SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_));
    if types.iter().all(|ty| *ty == first) {
        return Some(if constants.is_empty() { first } else { without_length(first) });
    }
    types.iter().all(is_text).then(|| without_length(first))
}

fn without_length(ty: SqlType) -> SqlType {
    if let SqlType::Varchar(_) = ty { SqlType::Varchar(None) } else { ty }
}
