//! The VALUES of an INSERT in forms that DataFusion plans: it wants one type for each column.

use datafusion::sql::sqlparser::ast::{Expr, Parens, SetExpr, SetOperator, SetQuantifier, UnaryOperator, Value, Values};
use quire_types::SqlType;

use crate::syntax::ast::{call, negated};
use crate::syntax::casts::{cast_parts, typed_cast};
use crate::syntax::expressions::taken;
use crate::syntax::queries;

/// One column of VALUES whose rows do not agree on a type: literals become text where they can, which the column's type reads, and
/// else are cast to it. Rows that agree are left alone; they are assigned as any query's rows are.
pub(crate) fn values_of_column(rows: &mut Values, position: usize, ty: SqlType) {
    if matches!(ty, SqlType::Exact(_)) {
        return digits_of_column(rows, position);
    }
    if matches!(ty.element().unwrap_or(ty), SqlType::Composite(_)) && rows.rows.len() > 1 {
        // The planner takes no list of rows made of their parts, texts and values that are of the type.
        for expr in rows.rows.iter_mut().filter_map(|row| row.get_mut(position)) {
            *expr = typed_cast(std::mem::replace(expr, Expr::Value(Value::Null.into())), ty);
        }
        return;
    }
    let literal = |expr: &Expr| match expr {
        Expr::Value(value) => match &value.value {
            Value::SingleQuotedString(_) | Value::EscapedStringLiteral(_) => Some(Literal::Text),
            Value::Number(..) => Some(Literal::Number),
            Value::Boolean(_) => Some(Literal::Bool),
            Value::Null => Some(Literal::Null),
            _ => None,
        },
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } if matches!(expr.as_ref(), Expr::Value(v) if matches!(v.value, Value::Number(..))) => {
            Some(Literal::Number)
        }
        _ => None,
    };
    let kinds: Vec<Option<Literal>> = rows.rows.iter().filter_map(|row| row.get(position)).map(literal).collect();
    let has = |kind: Literal| kinds.contains(&Some(kind));
    // Numerics are of two kinds to the planner, and a NULL or what is computed may be of the other.
    if kinds.len() > 1 && kinds.contains(&None) {
        match ty {
            SqlType::Numeric { .. } => return digits_of_column(rows, position),
            SqlType::Int2 | SqlType::Int4 | SqlType::Int8 | SqlType::Float4 | SqlType::Float8 => {
                let is_numeric = |expr: &&mut Expr| matches!(cast_parts(expr), Some((_, Some(SqlType::NUMERIC))));
                for expr in rows.rows.iter_mut().filter_map(|row| row.get_mut(position)).filter(is_numeric) {
                    *expr = typed_cast(expr.clone(), ty);
                }
            }
            _ => {}
        }
    }
    if kinds.contains(&None) && has(Literal::Null) {
        // The planner takes no list of which one row says what the type is and another does not.
        let said = rows.rows.iter().find_map(|row| cast_parts(row.get(position)?)?.1);
        let nulls = rows.rows.iter_mut().filter_map(|row| row.get_mut(position)).filter(|expr| literal(expr) == Some(Literal::Null));
        let kept = if ty.is_bits() { SqlType::Bit(None) } else { ty };
        if let Some(ty) = said.or((ty.goes_by_note() || ty == SqlType::Uuid).then_some(kept)) {
            nulls.for_each(|expr| *expr = typed_cast(Expr::Value(Value::Null.into()), ty));
        }
    }
    let is_float = matches!(ty, SqlType::Float4 | SqlType::Float8);
    let mixed = has(Literal::Text) && (has(Literal::Number) || has(Literal::Bool) || kinds.contains(&None));
    if !(mixed || is_float && has(Literal::Number)) {
        return;
    }
    let all_literals = !kinds.contains(&None);
    let exact = !matches!(ty, SqlType::Int2 | SqlType::Int4 | SqlType::Int8);
    for expr in rows.rows.iter_mut().filter_map(|row| row.get_mut(position)) {
        match literal(expr) {
            Some(Literal::Number) if all_literals && ty != SqlType::Bool && (exact || !expr.to_string().contains(['.', 'e', 'E'])) => {
                let text = expr.to_string();
                *expr = Expr::Value(Value::SingleQuotedString(text.strip_prefix('-').map(negated).unwrap_or(text)).into());
            }
            Some(Literal::Bool) if all_literals && ty == SqlType::Bool => {
                *expr = Expr::Value(Value::SingleQuotedString(expr.to_string()).into());
            }
            Some(Literal::Text) if !all_literals && !ty.is_read_as_text() => {
                let text = std::mem::replace(expr, Expr::Value(Value::Null.into()));
                let one = if ty.is_bits() { SqlType::Bit(None) } else { ty };
                *expr = typed_cast(text, ty.element().map_or(one, |item| without_notes(item).array()));
            }
            _ => {}
        }
    }
}

/// A column of VALUES whose rows may differ in type, with each value cast to the table's. The planner would take them to a type that they have
/// in common first: 1 beside 2.50 would be the text `1.00`, and a `bigint` beside a float would lose its last digits.
pub(crate) fn each_by_itself(rows: &mut Values, position: usize, ty: SqlType) {
    use SqlType::{Char, Date, Float4, Float8, Int2, Int4, Int8, Interval, Text, Time, Timestamp, Timestamptz, Varchar};
    let one = match ty {
        // A cast would cut what is too long.
        Text | Varchar(_) | Char(_) => Text,
        Int2 | Int4 | Int8 | Float4 | Float8 | Date | Time | Timestamp | Timestamptz | Interval => ty,
        SqlType::Timetz | SqlType::Inet | SqlType::Cidr => ty,
        _ => return,
    };
    let values = || rows.rows.iter().filter_map(|row| row.get(position)).filter(|value| !is_null(value));
    let Some(first) = values().next() else { return };
    // A cast would take these for numbers, and an assignment does not.
    let has_truth = one != Text && values().any(|value| matches!(value, Expr::Value(value) if matches!(value.value, Value::Boolean(_))));
    if has_truth || values().all(|value| is_of_same_type(first, value)) {
        return;
    }
    for value in rows.rows.iter_mut().filter_map(|row| row.get_mut(position)) {
        if cast_parts(value).is_none_or(|(_, said)| said != Some(one)) {
            *value = typed_cast(taken(value), one);
        }
    }
}

/// Whether that shows in how they are written. Whole numbers count as of one type, which holds them all.
fn is_of_same_type(one: &Expr, other: &Expr) -> bool {
    let is_quoted = |expr: &Expr| matches!(expr, Expr::Value(value) if matches!(value.value, Value::SingleQuotedString(_) | Value::EscapedStringLiteral(_)));
    let said = |expr: &Expr| cast_parts(expr).and_then(|(_, said)| said);
    let is_whole =
        |expr: &Expr| !is_quoted(expr) && said(expr).is_none() && number_text(expr).is_some_and(|digits| digits.parse::<i64>().is_ok());
    one == other
        || is_quoted(one) && is_quoted(other)
        || is_whole(one) && is_whole(other)
        // Numerics are of two kinds to the planner.
        || said(one).is_some_and(|ty| ty != SqlType::NUMERIC && said(other) == Some(ty))
}

/// A column of VALUES that is planned, all of whose rows say the same of their type: defaults, casts and calls note it each in their own way.
pub(crate) fn of_one_type(rows: &mut Values, position: usize, ty: SqlType) {
    let unbounded = |ty: SqlType| match ty {
        SqlType::Numeric { .. } | SqlType::Exact(_) => SqlType::NUMERIC,
        SqlType::Bit(_) | SqlType::Varbit(_) => SqlType::Varbit(None),
        ty if ty.is_read_as_text() => SqlType::Text,
        ty => ty,
    };
    let one = match ty.element() {
        Some(item) if item.is_noted_text() || unbounded(item) != item || matches!(item, SqlType::NUMERIC | SqlType::Oid) => {
            unbounded(item).array()
        }
        None if ty.is_noted_text() || matches!(ty, SqlType::Bytea | SqlType::Oid) => unbounded(ty),
        _ => return,
    };
    let is_written = |expr: &Expr| matches!(expr, Expr::Value(_));
    if rows.rows.len() > 1 && !rows.rows.iter().filter_map(|row| row.get(position)).all(is_written) {
        for expr in rows.rows.iter_mut().filter_map(|row| row.get_mut(position)) {
            if cast_parts(expr).is_none_or(|(_, said)| said != Some(one)) {
                *expr = typed_cast(taken(expr), one);
            }
        }
    }
}

/// A type that has the same values for Arrow, and of which a field says no more: others stand beside it in a list.
fn without_notes(ty: SqlType) -> SqlType {
    match ty {
        SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Uuid | SqlType::Json | SqlType::Citext => SqlType::Text,
        SqlType::Name | SqlType::QuotedChar | SqlType::Figure(_) => SqlType::Text,
        SqlType::Numeric { scale, .. } => SqlType::Numeric { precision: 38, scale },
        // They are read when they come into the column.
        SqlType::Bit(_) | SqlType::Varbit(_) | SqlType::Hstore | SqlType::Tsvector | SqlType::Tsquery => SqlType::Text,
        ty => ty,
    }
}

/// Numbers for a column that keeps the digits that each has: among others the planner would give all of them the digits of the longest.
fn digits_of_column(rows: &mut Values, position: usize) {
    let items = || rows.rows.iter().filter_map(|row| row.get(position));
    if items().count() < 2 && items().all(|item| number_text(item).is_none()) {
        return;
    }
    let is_alone = items().all(|item| number_text(item).is_some() || is_null(item));
    for item in rows.rows.iter_mut().filter_map(|row| row.get_mut(position)) {
        match number_text(item) {
            Some(text) if is_alone => *item = Expr::Value(Value::SingleQuotedString(text).into()),
            _ if !is_null(item) => *item = call("quire_exact", vec![item.clone()]),
            _ => {}
        }
    }
}

fn is_null(item: &Expr) -> bool {
    matches!(item, Expr::Value(value) if value.value == Value::Null)
}

/// A number as it is written: in digits, in quotes, or in quotes and cast, as parameters come.
fn number_text(item: &Expr) -> Option<String> {
    match item {
        Expr::Nested(inner) => number_text(inner),
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => match expr.as_ref() {
            Expr::Value(value) if matches!(value.value, Value::Number(..)) => Some(item.to_string()),
            _ => None,
        },
        Expr::Value(value) => match &value.value {
            Value::Number(digits, _) => Some(digits.replace('_', "")),
            Value::SingleQuotedString(text) => Some(text.clone()),
            _ => None,
        },
        _ => match cast_parts(item)? {
            (Expr::Value(value), Some(SqlType::NUMERIC)) => match &value.value {
                Value::SingleQuotedString(text) => Some(text.clone()),
                _ => None,
            },
            _ => None,
        },
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Literal {
    Text,
    Number,
    Bool,
    Null,
}

/// Rows with subqueries, which a list of constants cannot have: one SELECT for each.
pub(crate) fn rows_as_selects(rows: &Values) -> SetExpr {
    let select = |row: &Parens<Vec<Expr>>| {
        let items = row.iter().enumerate().map(|(i, expr)| queries::item(expr.clone(), format!("column{}", i + 1)));
        *queries::select(items.collect(), vec![], None).body
    };
    let both = |left: SetExpr, right: SetExpr| SetExpr::SetOperation {
        left: Box::new(left),
        op: SetOperator::Union,
        set_quantifier: SetQuantifier::All,
        right: Box::new(right),
    };
    rows.rows.iter().map(select).reduce(both).unwrap_or_else(|| SetExpr::Values(rows.clone()))
}
