//! Rewrites of the syntax tree, before planning: casts, literals and forms that the planner takes otherwise than Postgres.
//!
//! What needs the types of operands is not here but in `operators`.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, CastKind, CteAsMaterialized, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments,
    GroupByExpr, Ident, JoinConstraint, JoinOperator, LimitClause, NamedWindowDefinition, NamedWindowExpr, Offset, OffsetRows, Query,
    Select, SelectItem, SetExpr, SetOperator, TableFactor, UnaryOperator, Value, VisitorMut, WindowType, With,
};
use datafusion::sql::sqlparser::tokenizer::Span;
use quire_functions::functions::{CAST, DOMAIN, TERM, written_scale};
use quire_types::SqlType;
use quire_walk::VisitMut;

use crate::SqlError;
use crate::syntax::ast::{call, has_subquery, number};
use crate::syntax::balanced_conditions::balance;
use crate::syntax::casts::{cast_to, integer_literal, type_number, typed_cast};
use crate::syntax::column_names::{self, name_apart, name_derived};
use crate::syntax::expressions::{null, taken, text_literal};
use crate::syntax::identifiers::fold;
use crate::syntax::in_lists::{among_constants, row_beside_rows, rows_among, whether_among};
use crate::syntax::inserted_values::rows_as_selects;
use crate::syntax::sorted_namesakes;
use crate::syntax::type_names::{domain_of, second_digits, sql_type};
use crate::syntax::type_operators::{AVERAGED, CHOSEN, SUMMED, type_items};
use crate::syntax::{
    aggregates, array_forms, bracketed_namesakes, filtered_arguments, function_forms, grouping, interval_fields, lateral_joins,
    lead_defaults, named_windows, names_beside_rows, operator_forms, outer_columns, outer_values, quantified_subqueries, queries,
    quoted_counts, recursive_cte, repeated_aggregates, session_calls, set_returning, shadowed_ctes, subquery_keys, user_calls,
    values_types, window_frames,
};
use crate::values::Home;

/// Digits of a number that the planner takes as numeric.
const DIGITS_MAX: usize = 38;
/// A number that is written with fewer characters fits into them, if it has no exponent.
const SHORT: usize = 30;
/// Functions whose result has their arguments' type: an integer literal among them must be an integer.
const POLYMORPHIC: [&str; 13] =
    ["coalesce", "nullif", "greatest", "least", "sum", "avg", "max", "min", "array_agg", "pg_typeof", "bit_and", "bit_or", "bit_xor"];
/// Likewise functions whose result has the type of the first one; the planner reads the others itself.
const SHIFTING: [&str; 5] = ["lag", "lead", "first_value", "last_value", "nth_value"];

/// Brings a statement or an expression to what the planner knows.
///
/// `typed_values` is off for an INSERT's own rows, whose types are the table's.
pub(crate) fn rewrite(tree: &mut impl VisitMut, typed_values: bool) -> Result<(), SqlError> {
    repeated_aggregates::tell_apart(tree);
    let mut rewriter = Rewriter { typed_values, relations: vec![], ctes: vec![], within: 0, needs_operators: false, calls_users: false };
    if let ControlFlow::Break(error) = tree.visit(&mut rewriter) {
        return Err(error);
    }
    if rewriter.calls_users {
        user_calls::by_id(tree);
    }
    if rewriter.needs_operators {
        array_forms::by_operator(tree);
    }
    Ok(())
}

struct Rewriter {
    typed_values: bool,
    /// What the relations of the selects under way are called, innermost last.
    relations: Vec<Vec<outer_columns::Called>>,
    /// Likewise the WITH queries of the queries under way.
    ctes: Vec<Vec<String>>,
    /// How many expressions and relations with LATERAL are under way: a query within one may read columns outside it.
    within: usize,
    /// Whether there is what only `operators` can plan.
    needs_operators: bool,
    /// Whether there is a call of a function that a user defined.
    calls_users: bool,
}

impl VisitorMut for Rewriter {
    type Break = SqlError;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<SqlError> {
        self.ctes.push(shadowed_ctes::name_apart(query, &self.ctes));
        if self.within > 0 {
            outer_columns::as_computed(query);
        }
        set_returning::sort_by_places(query);
        sorted_namesakes::tell_apart(query);
        with_ties(query);
        if self.within > 0 {
            column_names::name_outer(query);
        }
        outer_values::lift_aggregates(query);
        outer_columns::name_in_order(query, outer_values::is_taken);
        grouping::in_sorted_order(query);
        grouping::name_sorted_items(query);
        // Before their expressions change.
        subquery_keys::name_apart(query);
        bracketed_namesakes::name_apart(query);
        names_beside_rows::tell_apart(query);
        for cte in query.with.iter_mut().flat_map(|with| &mut with.cte_tables) {
            name_derived(&mut cte.query);
            column_names::complete_aliases(&mut cte.alias, &cte.query);
        }
        query.with.iter_mut().for_each(materialized_as_offset);
        query.with.iter_mut().for_each(recursive_cte::separate);
        if let Err(error) = whole_limits(query).and_then(|()| named_windows::complete(query)).and_then(|()| self.body(&mut query.body)) {
            return ControlFlow::Break(error);
        }
        outer_columns::name_in_keys(query, &mut self.relations);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<SqlError> {
        self.ctes.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<SqlError> {
        self.relations.push(outer_columns::relations(select));
        outer_values::refuse_in_where(select).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<SqlError> {
        self.relations.pop();
        for NamedWindowDefinition(_, window) in &mut select.named_window {
            if let NamedWindowExpr::WindowSpec(spec) = window
                && let Err(error) = window_frames::rewrite(spec)
            {
                return ControlFlow::Break(error);
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<SqlError> {
        self.within += usize::from(matches!(factor, TableFactor::Derived { lateral: true, .. }));
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<SqlError> {
        self.within -= usize::from(matches!(factor, TableFactor::Derived { lateral: true, .. }));
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<SqlError> {
        self.within += 1;
        session_calls::rewrite(expr);
        array_forms::type_nulls(expr);
        quoted_counts::unquote(expr);
        filtered_arguments::hold_back(expr);
        if let Err(error) = user_calls::gather(expr) {
            return ControlFlow::Break(error);
        }
        // Before somebody takes the name of a part for a column's.
        function_forms::attributes_as_subscripts(expr);
        if let Expr::Cast { expr: inner, data_type, .. } = expr {
            exact_literal(inner, data_type);
        }
        if let Expr::BinaryOp { op, .. } = expr {
            operator_forms::unqualify(op);
        }
        function_forms::rows_between(expr);
        balance(expr);
        match expr {
            // There a set operation gets its types before anything is planned by them.
            Expr::Subquery(subquery) if matches!(innermost(subquery), SetExpr::SetOperation { .. }) => as_relation(subquery),
            // The planner asks for the expression that IN and ANY compare with.
            Expr::InSubquery { subquery, .. } | Expr::Subquery(subquery) if matches!(innermost(subquery), SetExpr::Values(_)) => {
                as_relation(subquery)
            }
            _ => {}
        }
        match has_a_column(expr).and_then(|()| function_forms::distinct_rows(expr)) {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => ControlFlow::Break(error),
        }
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<SqlError> {
        self.within -= 1;
        // Of a row without ROW the planner takes only columns and constants, and forgets their types.
        if let Expr::Tuple(items) = expr
            && !items.is_empty()
        {
            *expr = call("row", std::mem::take(items));
        }
        outer_columns::name(expr, &self.relations);
        self.calls_users |= matches!(&*expr, Expr::Function(call) if user_calls::called(&call.name).is_some());
        self.needs_operators |= array_forms::needs_operator(expr);
        if let Err(error) = expression(expr, self.relations.len() <= 1) {
            return ControlFlow::Break(error);
        }
        type_items(expr);
        ControlFlow::Continue(())
    }
}

impl Rewriter {
    fn body(&self, body: &mut SetExpr) -> Result<(), SqlError> {
        let typed_values = self.typed_values || self.ctes.len() > 1;
        match body {
            SetExpr::Select(select) => self.select(select),
            SetExpr::Values(values)
                if values.rows.iter().flat_map(|row| row.iter()).any(|item| !matches!(item, Expr::Value(_)) && has_subquery(item))
                    || typed_values && values_types::may_be_mixed(values) =>
            {
                *body = rows_as_selects(values);
                self.body(body)
            }
            SetExpr::Values(values) => {
                values_types::arrays_without_notes(values);
                if typed_values {
                    values_types::agree(values);
                    values.rows.iter_mut().flat_map(|row| row.iter_mut()).for_each(type_number);
                }
                Ok(())
            }
            SetExpr::SetOperation { left, op, right, .. } => {
                if let (SetExpr::Select(select), 1..) = (right.as_mut(), self.within) {
                    column_names::name_outer_in(select, |_| true);
                }
                name_apart(right);
                // INTERSECT and EXCEPT are joins by the columns' names alone.
                if *op != SetOperator::Union {
                    name_apart(left);
                }
                for side in [&mut *left, &mut *right] {
                    if let SetExpr::Select(select) = side.as_mut() {
                        outer_values::lift_aggregates_in(select);
                        subquery_keys::name_apart_in(select);
                        bracketed_namesakes::name_apart_in(select, None);
                    }
                }
                column_names::name_computed(right);
                self.body(left)?;
                self.body(right)
            }
            _ => Ok(()),
        }
    }

    fn select(&self, select: &mut Select) -> Result<(), SqlError> {
        grouping::of_distinct(select);
        grouping::of_groups(select)?;
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item {
                type_number(expr);
            }
        }
        for join in select.from.iter().flat_map(|from| &from.joins) {
            if let JoinOperator::FullOuter(JoinConstraint::Using(_) | JoinConstraint::Natural) = &join.join_operator {
                // The planner would show the left side's key where only the right side has the row.
                return Err(SqlError::unsupported("FULL JOIN with USING").with_hint("Use ON, and coalesce(left.key, right.key)."));
            }
        }
        select.selection.iter_mut().for_each(truth);
        select.selection.iter_mut().for_each(rows_among);
        set_returning::in_select_list(select);
        aggregates::name_items(&mut select.projection);
        for from in &mut select.from {
            relation(&mut from.relation)?;
            from.joins.iter_mut().try_for_each(|join| relation(&mut join.relation))?;
        }
        lateral_joins::with_those_before(select);
        Ok(())
    }
}

/// `FETCH FIRST … WITH TIES` as the limit that `ties` knows.
fn with_ties(query: &mut Query) {
    let Some(fetch) = query.fetch.take() else { return };
    let offset = match query.limit_clause.take() {
        Some(LimitClause::LimitOffset { offset, .. }) => offset.map(|offset| ast::Offset { rows: ast::OffsetRows::None, ..offset }),
        _ => None,
    };
    let count = fetch.quantity.unwrap_or_else(|| crate::syntax::ast::number(1));
    query.limit_clause = Some(LimitClause::LimitOffset { limit: Some(call(TERM, vec![count])), offset, limit_by: vec![] });
}

/// `LIMIT '1'` and `LIMIT 1.5`: the planner takes integers only.
fn whole_limits(query: &mut Query) -> Result<(), SqlError> {
    let Some(LimitClause::LimitOffset { limit, offset, .. }) = &mut query.limit_clause else { return Ok(()) };
    for count in limit.iter_mut().chain(offset.iter_mut().map(|offset| &mut offset.value)) {
        let is_other = match count {
            Expr::Value(value) => match &value.value {
                Value::SingleQuotedString(_) => true,
                Value::Number(digits, _) => digits.contains(['.', 'e', 'E']),
                _ => false,
            },
            _ => false,
        };
        if is_other {
            check_literal(count, SqlType::Int8)?;
            *count = typed_cast(taken(count), SqlType::Int8);
        }
    }
    Ok(())
}

/// `OFFSET 0` for MATERIALIZED, which a plan does not tell: see `planner::fenced_subqueries`.
fn materialized_as_offset(with: &mut With) {
    for cte in with.cte_tables.iter_mut().filter(|cte| cte.materialized == Some(CteAsMaterialized::Materialized)) {
        let reads =
            matches!(*cte.query.body, SetExpr::Select(_)) || !with.recursive && matches!(*cte.query.body, SetExpr::SetOperation { .. });
        if reads && cte.query.limit_clause.is_none() && cte.query.fetch.is_none() {
            let offset = Some(Offset { value: number(0), rows: OffsetRows::None });
            cte.query.limit_clause = Some(LimitClause::LimitOffset { limit: None, offset, limit_by: vec![] });
        }
    }
}

fn relation(factor: &mut TableFactor) -> Result<(), SqlError> {
    if let TableFactor::NestedJoin { table_with_joins, .. } = factor {
        relation(&mut table_with_joins.relation)?;
        return table_with_joins.joins.iter_mut().try_for_each(|join| relation(&mut join.relation));
    }
    if let TableFactor::Derived { subquery, alias, .. } = factor {
        name_derived(subquery);
        alias.iter_mut().for_each(|alias| column_names::complete_aliases(alias, subquery));
    }
    function_forms::check_factor(factor)?;
    set_returning::in_from(factor)
}

/// A number under a cast to float or numeric is read by the type itself, so that no digit is lost on the way.
fn exact_literal(literal: &mut Expr, data_type: &DataType) {
    let Expr::Value(value) = literal else { return };
    let Value::Number(digits, _) = &value.value else { return };
    if matches!(sql_type(data_type), Ok(SqlType::Float4 | SqlType::Float8 | SqlType::Numeric { .. })) {
        *literal = Expr::Value(Value::SingleQuotedString(digits.replace('_', "")).into());
    }
}

/// Whether it is a number as it is written, with signs or without.
fn is_number(expr: &Expr) -> bool {
    match expr {
        Expr::Value(value) => matches!(value.value, Value::Number(..)),
        Expr::Nested(inner) | Expr::UnaryOp { op: UnaryOperator::Plus | UnaryOperator::Minus, expr: inner } => is_number(inner),
        _ => false,
    }
}

/// `-9223372036854775808` is a bigint, though what stands behind the sign is none; and with another sign before it, it is none again.
fn least_integer(expr: &mut Expr) {
    const BEYOND: &str = "9223372036854775808";
    let (mut number, mut is_negative) = (&*expr, false);
    let is_beyond = loop {
        number = match number {
            Expr::Nested(inner) => inner,
            Expr::UnaryOp { op, expr } => {
                is_negative ^= *op == UnaryOperator::Minus;
                expr
            }
            Expr::Value(value) => break matches!(&value.value, Value::Number(digits, _) if digits.trim_end_matches('.') == BEYOND),
            _ => return,
        }
    };
    if !is_beyond {
        return;
    }
    let number = |digits: String| Expr::Value(Value::Number(digits, false).into());
    *expr = match is_negative {
        true => Expr::UnaryOp { op: UnaryOperator::Minus, expr: Box::new(number(BEYOND.into())) },
        false => number(format!("{BEYOND}.")),
    };
}

/// How many arguments of a function have a say in its result's type, if any have.
fn typed_arguments(name: &str) -> Option<usize> {
    let is_among = |names: &[&str]| names.iter().any(|known| name.eq_ignore_ascii_case(known));
    if is_among(&POLYMORPHIC) { Some(usize::MAX) } else { is_among(&SHIFTING).then_some(1) }
}

/// 42601 for `(SELECT FROM t)` where a value is asked for.
fn has_a_column(expr: &Expr) -> Result<(), SqlError> {
    let (subquery, message) = match expr {
        Expr::Subquery(subquery) => (subquery, "subquery must return only one column"),
        Expr::InSubquery { subquery, .. } => (subquery, "subquery has too few columns"),
        _ => return Ok(()),
    };
    let mut body = subquery.body.as_ref();
    loop {
        body = match body {
            SetExpr::Query(query) => &query.body,
            SetExpr::SetOperation { left, .. } => left,
            SetExpr::Select(select) if select.projection.is_empty() => return Err(SqlError::syntax(message)),
            _ => return Ok(()),
        };
    }
}

/// What a query is within all its parentheses.
fn innermost(query: &Query) -> &SetExpr {
    match query.body.as_ref() {
        SetExpr::Query(query) => innermost(query),
        body => body,
    }
}

/// `SELECT * FROM (query)`
fn as_relation(query: &mut Query) {
    let rows = queries::derived(queries::take(query), Ident::with_quote('"', "quire:set"), vec![]);
    *query = *queries::select(vec![queries::all_columns()], vec![rows], None);
}

/// `EXISTS (SELECT * …)` asks for no column: of two with one name the planner's join might read the wrong one.
fn selects_nothing(subquery: &mut Query) {
    let SetExpr::Select(select) = subquery.body.as_mut() else { return };
    let is_grouped = !matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty()) || select.having.is_some();
    let is_plain = |item: &SelectItem| match item {
        SelectItem::Wildcard(_) => !select.from.is_empty(),
        SelectItem::UnnamedExpr(expr) => is_constant(expr),
        _ => false,
    };
    if select.distinct.is_none() && !is_grouped && select.projection.iter().all(is_plain) {
        select.projection = vec![SelectItem::UnnamedExpr(Expr::Value(Value::Number("1".into(), false).into()))];
    }
}

/// Not a column: one that does not exist is an error.
fn is_constant(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) | Expr::Cast { expr: inner, .. } => is_constant(inner),
        expr => matches!(expr, Expr::Value(_)),
    }
}

/// `is_outermost` where it is in no subquery.
fn expression(expr: &mut Expr, is_outermost: bool) -> Result<(), SqlError> {
    match expr {
        Expr::Function(Function { over: Some(WindowType::WindowSpec(spec)), .. }) => window_frames::rewrite(spec)?,
        Expr::BinaryOp { left, op: BinaryOperator::And | BinaryOperator::Or, right } => {
            truth(left);
            truth(right);
        }
        Expr::UnaryOp { op: UnaryOperator::Not, expr: condition } => truth(condition),
        _ => {}
    }
    aggregates::check_clauses(expr)?;
    row_beside_rows(expr);
    clock_with_precision(expr);
    function_forms::rewrite(expr)?;
    user_calls::type_arguments(expr);
    aggregates::rewrite(expr)?;
    lead_defaults::with_default(expr);
    match expr {
        Expr::Cast { kind: CastKind::Cast | CastKind::DoubleColon, expr: inner, data_type, .. } => {
            if let Some(cast) = cast(inner, data_type)? {
                *expr = cast;
            }
        }
        Expr::TypedString(typed) => {
            if let Ok(ty) = sql_type(&typed.data_type) {
                let literal = Expr::Value(typed.value.clone());
                check_literal(&literal, ty)?;
                *expr = with_precision(typed_cast(literal, ty), &typed.data_type);
            }
        }
        Expr::Exists { subquery, .. } => {
            selects_nothing(subquery);
            name_apart(&mut subquery.body);
        }
        Expr::InSubquery { expr: value, subquery, negated } => {
            if let Some(items) = function_forms::row_items(value) {
                *expr = whether_among(items, queries::take(subquery), *negated);
            }
        }
        Expr::InList { .. } => among_constants(expr),
        Expr::Interval(interval) => {
            if let Some(text) = interval_fields::interval_text(interval)? {
                *expr = typed_cast(text_literal(text), SqlType::Interval);
            }
        }
        Expr::Value(value) => match &mut value.value {
            Value::Placeholder(name) if !name.starts_with('$') => {
                return Err(SqlError::syntax(format!("syntax error at or near \"{name}\"")));
            }
            Value::SingleQuotedByteStringLiteral(bits) => {
                *expr = typed_cast(text_literal(std::mem::take(bits)), SqlType::Bit(None));
            }
            // The planner knows integers without a sign, which Postgres does not have.
            Value::Number(digits, _) if digits.parse::<i64>().is_err() && digits.parse::<u64>().is_ok() => digits.push('.'),
            // Text that is cast, as `1e400::numeric` is, has all its digits.
            Value::Number(digits, _) if (digits.len() > SHORT || digits.contains(['e', 'E'])) && written_scale(digits).is_none() => {
                *expr = typed_cast(text_literal(digits.replace('_', "")), SqlType::NUMERIC);
            }
            Value::Number(digits, long) if digits.contains(['e', 'E']) => {
                if let Some(plain) = without_exponent(digits) {
                    value.value = Value::Number(plain, *long);
                }
            }
            _ => {}
        },
        Expr::BinaryOp { left, op, right } => {
            let (negated, insensitive) = match op {
                BinaryOperator::PGLikeMatch => (false, false),
                BinaryOperator::PGNotLikeMatch => (true, false),
                BinaryOperator::PGILikeMatch => (false, true),
                BinaryOperator::PGNotILikeMatch => (true, true),
                _ => return Ok(()),
            };
            let (subject, pattern) = (Box::new(taken(left)), Box::new(taken(right)));
            *expr = match insensitive {
                true => Expr::ILike { negated, any: false, expr: subject, pattern, escape_char: None },
                false => Expr::Like { negated, any: false, expr: subject, pattern, escape_char: None },
            };
        }
        // Comparisons are planned with their operands' types; BETWEEN is not.
        Expr::Between { expr: value, negated, low, high } => {
            let (below, above, both) = match negated {
                true => (BinaryOperator::Lt, BinaryOperator::Gt, BinaryOperator::Or),
                false => (BinaryOperator::GtEq, BinaryOperator::LtEq, BinaryOperator::And),
            };
            let compare = |op: BinaryOperator, bound: &mut Expr| Expr::BinaryOp {
                left: Box::new(Expr::Nested(value.clone())),
                op,
                right: Box::new(Expr::Nested(Box::new(taken(bound)))),
            };
            let (left, right) = (Box::new(compare(below, low)), Box::new(compare(above, high)));
            *expr = Expr::Nested(Box::new(Expr::BinaryOp { left, op: both, right }));
        }
        Expr::Case { conditions, else_result, .. } => {
            conditions.iter_mut().for_each(|when| type_number(&mut when.result));
            if let Some(result) = else_result {
                type_number(result);
            }
            let mut results = conditions.iter().map(|when| &when.result).chain(else_result.as_deref());
            if results.any(|result| !matches!(result, Expr::Value(_))) {
                let op = BinaryOperator::PGCustomBinaryOperator(CHOSEN.map(str::to_string).to_vec());
                *expr = Expr::BinaryOp { left: Box::new(taken(expr)), op, right: Box::new(null()) };
            }
        }
        Expr::UnaryOp { op: UnaryOperator::Minus | UnaryOperator::Plus, expr: operand } if is_number(operand) => {
            least_integer(expr);
        }
        Expr::UnaryOp { op: op @ (UnaryOperator::Minus | UnaryOperator::Plus), expr: operand } => {
            let name = if *op == UnaryOperator::Minus { "quire_negative" } else { "quire_positive" };
            *expr = call(name, vec![taken(operand)]);
        }
        Expr::Array(array) => array.elem.iter_mut().for_each(type_number),
        Expr::Function(call) => {
            if let Some(name) = call.name.0.last().and_then(|p| p.as_ident())
                && let Some(typed) = typed_arguments(&name.value)
                && let FunctionArguments::List(list) = &mut call.args
            {
                for arg in list.args.iter_mut().take(typed) {
                    if let FunctionArg::Unnamed(FunctionArgExpr::Expr(arg)) = arg {
                        type_number(arg);
                        let adding = [("sum", SUMMED), ("avg", AVERAGED)];
                        if let Some((_, operator)) = adding.iter().find(|(known, _)| name.value.eq_ignore_ascii_case(known)) {
                            let op = BinaryOperator::PGCustomBinaryOperator(operator.map(str::to_string).to_vec());
                            *arg = Expr::BinaryOp { left: Box::new(Expr::Nested(Box::new(taken(arg)))), op, right: Box::new(null()) };
                        }
                    }
                }
            }
        }
        Expr::AnyOp { .. } | Expr::AllOp { .. } => quantified_subqueries::rewrite(expr, is_outermost),
        _ => {}
    }
    Ok(())
}

/// Whether a type is `oid[]`.
fn is_oids(data_type: &DataType) -> bool {
    let DataType::Array(ast::ArrayElemTypeDef::SquareBracket(item, _)) = data_type else { return false };
    matches!(item.to_string().as_str(), "oid" | "OID" | "pg_catalog.oid")
}

fn cast(inner: &mut Expr, data_type: &DataType) -> Result<Option<Expr>, SqlError> {
    let ty = match sql_type(data_type) {
        Ok(ty) => ty,
        // The planner takes them for integers of 32 bits with a sign.
        Err(_) if is_oids(data_type) => SqlType::Int8.array(),
        // System types (regconfig, xid, …) have planners of their own.
        Err(error) if error.code == "42704" => return Ok(None),
        Err(error) => return Err(error),
    };
    interval_fields::read_constant(inner, data_type)?;
    check_literal(inner, ty)?;
    // What `type_number` makes.
    let domain = domain_of(data_type);
    if ty == SqlType::Int4 && domain.is_none() && integer_literal(inner).is_some() {
        return Ok(None);
    }
    type_number(inner);
    let cast = call(CAST, vec![taken(inner), text_literal(ty.name())]);
    Ok(Some(match domain {
        Some(id) => call(DOMAIN, vec![cast, text_literal(id.to_string())]),
        None => with_precision(interval_fields::cut(cast, data_type), data_type),
    }))
}

/// Rounds to so many digits of a second.
pub(crate) const PRECISION: &str = "quire_precision";

/// `timestamp(3)`: rounded to so many digits of a second.
fn with_precision(value: Expr, data_type: &DataType) -> Expr {
    let Some(digits) = second_digits(data_type) else { return value };
    let digits = Expr::Value(Value::Number(digits.to_string(), false).into());
    call(PRECISION, vec![value, cast_to(digits, SqlType::Int4)])
}

/// Likewise `current_timestamp(3)` and its kind.
fn clock_with_precision(expr: &mut Expr) {
    const CLOCKS: [&str; 4] = ["current_timestamp", "current_time", "localtimestamp", "localtime"];
    let Expr::Function(clock) = expr else { return };
    let FunctionArguments::List(list) = &clock.args else { return };
    let [FunctionArg::Unnamed(FunctionArgExpr::Expr(digits @ Expr::Value(_)))] = list.args.as_slice() else { return };
    if clock.name.0.last().and_then(|part| part.as_ident()).is_some_and(|name| CLOCKS.contains(&fold(name).as_str())) {
        let digits = cast_to(digits.clone(), SqlType::Int4);
        clock.args = FunctionArguments::None;
        *expr = call(PRECISION, vec![taken(expr), digits]);
    }
}

/// A literal in quotes that is no value of the type is an error where it stands, whether or not it is ever evaluated.
fn check_literal(inner: &Expr, ty: SqlType) -> Result<(), SqlError> {
    let Expr::Value(value) = inner else { return Ok(()) };
    // A parameter's value stands nowhere, and is cast only if it comes to that.
    let (Value::SingleQuotedString(text), false) = (&value.value, value.span == Span::empty()) else { return Ok(()) };
    if matches!(ty, SqlType::Timestamptz | SqlType::Timetz | SqlType::Array(_) | SqlType::Enum(_) | SqlType::Composite(_)) {
        // The session's zone has a say in it, or the catalog.
        return Ok(());
    }
    match crate::values::parse_text(ty, text, &Home::unknown()).map_err(SqlError::from) {
        Err(error) if matches!(error.code, "22P02" | "22007") => Err(error.at_span(value.span)),
        // In what order other dates have their fields is for the session to say.
        Err(error) if error.code == "22008" && text.bytes().take_while(u8::is_ascii_digit).count() == 4 => Err(error.at_span(value.span)),
        _ => Ok(()),
    }
}

/// `WHERE ('true')`: what stands for a condition is read as one.
fn truth(expr: &mut Expr) {
    match expr {
        Expr::Nested(inner) => truth(inner),
        Expr::Value(value) if matches!(value.value, Value::SingleQuotedString(_)) => *expr = typed_cast(taken(expr), SqlType::Bool),
        _ => {}
    }
}

/// 1.5e3 is 1500. `None` when that takes more digits than a numeric has.
fn without_exponent(number: &str) -> Option<String> {
    let (mantissa, exponent) = number.split_once(['e', 'E'])?;
    let exponent: i64 = exponent.parse().ok()?;
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = format!("{whole}{fraction}");
    let point = i64::try_from(whole.len()).ok()? + exponent;
    let length = i64::try_from(digits.len()).ok()?;
    if !(-(DIGITS_MAX as i64)..=DIGITS_MAX as i64).contains(&point) {
        return None;
    }
    let plain = if point <= 0 {
        format!("0.{}{digits}", "0".repeat(point.unsigned_abs() as usize))
    } else if point >= length {
        format!("{digits}{}.", "0".repeat((point - length) as usize))
    } else {
        format!("{}.{}", &digits[..point as usize], &digits[point as usize..])
    };
    (plain.len() <= DIGITS_MAX + 2).then_some(plain)
}
