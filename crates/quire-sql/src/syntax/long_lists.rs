//! Long lists of constants, as arrays in quotes.
//!
//! Some dozens of passes over a statement lie between its text and its plan, and each costs some hundred nanoseconds for every constant: seconds,
//! where the rest takes none. So a long list goes through them as one constant. `VALUES (1, 'a'), (2, 'b'), …` is read from a function,
//! `x IN (1, 2, …)` is `x = ANY ('{1,2,…}')`.

use std::fmt::Write;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    ArrayElemTypeDef, BinaryOperator, CastKind, DataType, Expr, FunctionArg, FunctionArgExpr, Insert, Query, SetExpr, Statement,
    TableFactor, TypedString, UnaryOperator, Value, Values, VisitorMut,
};
use datafusion::sql::sqlparser::parser::Parser;
use quire_functions::functions::GIVEN_ROWS;
use quire_types::SqlType;
use quire_walk::VisitMut;

use crate::syntax::dialect::PgDialect;
use crate::syntax::type_names::sql_type;

/// Of shorter lists plans are kept, and scans look for their items one by one.
const ITEMS_MIN: usize = 1025;
/// A text that has such a list is longer than this.
pub(crate) const TEXT_BYTES_MIN: usize = 2 * ITEMS_MIN;

/// Puts arrays in the places of a statement's long lists. Definitions are left alone: they are shown as they were written.
pub(crate) fn gather(statement: &mut Statement) {
    let is_run = matches!(
        statement,
        Statement::Query(_)
            | Statement::Insert(_)
            | Statement::Update(_)
            | Statement::Delete(_)
            | Statement::Merge(_)
            | Statement::Prepare { .. }
            | Statement::Explain { .. }
    );
    if is_run {
        let _: ControlFlow<()> = statement.visit(&mut Gatherer { inserted: vec![] });
    }
}

struct Gatherer {
    /// VALUES of the INSERTs under way, put aside: their types are those of the table's columns.
    inserted: Vec<Option<Box<SetExpr>>>,
}

impl VisitorMut for Gatherer {
    type Break = ();

    fn pre_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<()> {
        let body = inserted(statement).filter(|body| matches!(body.as_ref(), SetExpr::Values(_)));
        let nothing = || SetExpr::Values(Values { explicit_row: false, value_keyword: false, rows: vec![] });
        self.inserted.push(body.map(|body| std::mem::replace(body, Box::new(nothing()))));
        ControlFlow::Continue(())
    }

    fn post_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<()> {
        if let (Some(values), Some(body)) = (self.inserted.pop().flatten(), inserted(statement)) {
            *body = values;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        if let SetExpr::Values(values) = query.body.as_ref()
            && let Some(select) = as_relation(values)
        {
            query.body = select;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::InList { expr: value, list, negated } = expr
            && list.len() >= ITEMS_MIN
            && let Some(array) = as_array(list)
        {
            let value = std::mem::replace(value, Box::new(Expr::Value(Value::Null.into())));
            let right = Box::new(array);
            *expr = match negated {
                false => Expr::AnyOp { left: value, compare_op: BinaryOperator::Eq, right, is_some: false },
                true => Expr::AllOp { left: value, compare_op: BinaryOperator::NotEq, right },
            };
        }
        ControlFlow::Continue(())
    }
}

fn inserted(statement: &mut Statement) -> Option<&mut Box<SetExpr>> {
    match statement {
        Statement::Insert(Insert { source: Some(source), .. }) => Some(&mut source.body),
        _ => None,
    }
}

/// A constant, and how it is written in an array.
#[derive(Clone, Copy)]
enum Item<'a> {
    Null,
    Bool(bool),
    /// With a sign before it, or without.
    Number(bool, &'a str),
    Text(&'a str),
}

impl<'a> Item<'a> {
    /// With the type that it is cast to.
    fn of(expr: &'a Expr) -> Option<(Item<'a>, Option<&'a DataType>)> {
        match expr {
            Expr::Nested(inner) => Item::of(inner),
            Expr::Cast { kind: CastKind::Cast | CastKind::DoubleColon, expr, data_type, array: false, format: None } => {
                let (item, cast) = Item::of(expr)?;
                cast.is_none().then_some((item, Some(data_type)))
            }
            Expr::TypedString(TypedString { data_type, value, .. }) => Some((Item::of_value(&value.value)?, Some(data_type))),
            Expr::UnaryOp { op: UnaryOperator::Minus, expr } => match Item::of(expr)? {
                (Item::Number(false, digits), None) => Some((Item::Number(true, digits), None)),
                _ => None,
            },
            Expr::Value(value) => Some((Item::of_value(&value.value)?, None)),
            _ => None,
        }
    }

    fn of_value(value: &'a Value) -> Option<Item<'a>> {
        Some(match value {
            Value::Null => Item::Null,
            Value::Boolean(value) => Item::Bool(*value),
            Value::Number(digits, _) => Item::Number(false, digits),
            Value::SingleQuotedString(text) => Item::Text(text),
            _ => return None,
        })
    }

    /// The type that it has by itself; `None` where it has that of others, or none that is known here.
    fn own_type(self) -> Option<SqlType> {
        match self {
            Item::Bool(_) => Some(SqlType::Bool),
            Item::Number(is_negative, digits) => {
                let whole = digits.parse::<i64>().ok().filter(|_| digits.bytes().all(|byte| byte.is_ascii_digit()))?;
                let whole = if is_negative { -whole } else { whole };
                Some(if i32::try_from(whole).is_ok() { SqlType::Int4 } else { SqlType::Int8 })
            }
            Item::Null | Item::Text(_) => None,
        }
    }

    /// Whether a cast to that type gives what its text is read as.
    fn is_read_as(self, ty: SqlType) -> bool {
        match self {
            Item::Null | Item::Text(_) => true,
            Item::Bool(_) => ty == SqlType::Bool,
            Item::Number(_, digits) => {
                matches!(
                    ty,
                    SqlType::Int2
                        | SqlType::Int4
                        | SqlType::Int8
                        | SqlType::Numeric { .. }
                        | SqlType::Exact(_)
                        | SqlType::Float4
                        | SqlType::Float8
                ) && digits.bytes().all(|byte| byte.is_ascii_digit())
            }
        }
    }

    fn write(self, out: &mut String) {
        let written = match self {
            Item::Null => out.write_str("NULL"),
            Item::Bool(value) => write!(out, "{value}"),
            Item::Number(is_negative, digits) => write!(out, "{}{digits}", if is_negative { "-" } else { "" }),
            Item::Text(text) => {
                out.push('"');
                for c in text.chars() {
                    if matches!(c, '"' | '\\') {
                        out.push('\\');
                    }
                    out.push(c);
                }
                out.write_char('"')
            }
        };
        written.expect("a string takes all that is written to it");
    }
}

/// Items of one type, as an array in quotes. Without a type they are texts that have none yet.
fn gathered<'a>(items: impl Iterator<Item = &'a Expr>) -> Option<(Option<SqlType>, String)> {
    let (mut text, mut cast_to): (String, Option<(&DataType, SqlType)>) = ("{".into(), None);
    let (mut own, mut quoted) = (None, false);
    for expr in items {
        let (item, cast) = Item::of(expr)?;
        match (cast, item) {
            (Some(data_type), _) if cast_to.is_some_and(|(known, _)| known == data_type) => {}
            (Some(data_type), _) => {
                let ty = sql_type(data_type).ok()?;
                if cast_to.is_some_and(|(_, known)| known != ty) || matches!(ty, SqlType::Varchar(Some(_)) | SqlType::Char(_)) {
                    return None;
                }
                cast_to = Some((data_type, ty));
            }
            (None, Item::Null) => {}
            (None, Item::Text(_)) => quoted = true,
            (None, _) => {
                own = match (own, item.own_type()?) {
                    (None | Some(SqlType::Int4), ty @ (SqlType::Int4 | SqlType::Int8)) => Some(ty),
                    (Some(SqlType::Int8), SqlType::Int4 | SqlType::Int8) => Some(SqlType::Int8),
                    (None | Some(SqlType::Bool), SqlType::Bool) => Some(SqlType::Bool),
                    _ => return None,
                };
            }
        }
        if cast_to.is_some_and(|(_, ty)| cast.is_some() && !item.is_read_as(ty)) {
            return None;
        }
        if text.len() > 1 {
            text.push(',');
        }
        item.write(&mut text);
    }
    text.push('}');
    let ty = match (cast_to.map(|(_, ty)| ty), own, quoted) {
        (Some(ty), None, _) => Some(ty),
        (Some(ty @ (SqlType::Int4 | SqlType::Int8)), Some(own), _) if own == ty || own == SqlType::Int4 => Some(ty),
        (None, Some(ty), false) => Some(ty),
        (None, None, true) => None,
        _ => return None,
    };
    Some((ty, text))
}

fn quoted(text: String) -> Expr {
    Expr::Value(Value::SingleQuotedString(text).into())
}

/// A list that something is compared with.
fn as_array(list: &[Expr]) -> Option<Expr> {
    let (ty, text) = gathered(list.iter())?;
    let item = match ty {
        None => return Some(quoted(text)),
        Some(SqlType::Int4) => DataType::Integer(None),
        Some(SqlType::Int8) => DataType::BigInt(None),
        Some(_) => return None,
    };
    let data_type = DataType::Array(ArrayElemTypeDef::SquareBracket(Box::new(item), None));
    Some(Expr::Cast { kind: CastKind::DoubleColon, expr: Box::new(quoted(text)), data_type, array: false, format: None })
}

/// `SELECT column1, column2 FROM quire_values(…)`.
fn as_relation(values: &Values) -> Option<Box<SetExpr>> {
    let width = values.rows.first()?.len();
    if width * values.rows.len() < ITEMS_MIN || width == 0 || values.rows.iter().any(|row| row.len() != width) {
        return None;
    }
    let mut arguments = vec![];
    for column in 0..width {
        let (ty, text) = gathered(values.rows.iter().map(|row| &row[column]))?;
        arguments.extend([quoted(ty.unwrap_or(SqlType::Text).name()), quoted(text)]);
    }
    let names: Vec<String> = (1..=width).map(|column| format!("column{column}")).collect();
    let sql = format!("SELECT {} FROM {GIVEN_ROWS}()", names.join(", "));
    let mut query = Parser::new(&PgDialect).try_with_sql(&sql).and_then(|mut parser| parser.parse_query()).ok()?;
    let SetExpr::Select(select) = query.body.as_mut() else { return None };
    let TableFactor::Table { args: Some(args), .. } = &mut select.from.first_mut()?.relation else { return None };
    args.args = arguments.into_iter().map(|argument| FunctionArg::Unnamed(FunctionArgExpr::Expr(argument))).collect();
    Some(query.body)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::syntax::parse;

    /// The statement with `#` for so many items more, and what becomes of it, without all but its beginning and end.
    fn gathered(sql: &str, item: &str) -> String {
        let more = format!(", {item}").repeat(ITEMS_MIN);
        let shown = parse::parse(&sql.replace('#', &more)).expect("a statement")[0].to_string();
        let in_array = format!(",{}", item.trim_matches(['(', ')']).replace('\'', "\""));
        shown.replace(&more, "#").replace(&in_array.repeat(ITEMS_MIN), "#")
    }

    #[test]
    fn long_lists_are_one_constant() {
        assert_eq!(gathered("SELECT 1 FROM t WHERE a IN (-1, NULL#)", "5"), "SELECT 1 FROM t WHERE a = ANY('{-1,NULL#}'::INTEGER[])");
        assert_eq!(
            gathered("SELECT 1 FROM t WHERE a NOT IN (9000000000#)", "5"),
            "SELECT 1 FROM t WHERE a <> ALL('{9000000000#}'::BIGINT[])"
        );
        assert_eq!(gathered(r"DELETE FROM t WHERE a IN ('a\b'#)", "'c'"), r##"DELETE FROM t WHERE a = ANY('{"a\\b"#}')"##);
        assert_eq!(
            gathered("SELECT * FROM (VALUES (3)#) AS v (x)", "(4)"),
            "SELECT * FROM (SELECT column1 FROM quire_values('integer', '{3#}')) AS v (x)"
        );
        assert_eq!(
            gathered("SELECT * FROM (VALUES (uuid 'a')#) AS v (x)", "('b')"),
            r##"SELECT * FROM (SELECT column1 FROM quire_values('uuid', '{"a"#}')) AS v (x)"##
        );
    }

    #[test]
    fn others_stay() {
        for (sql, item) in [
            ("SELECT 1 FROM t WHERE a IN (b#)", "5"),
            ("SELECT 1 FROM t WHERE a IN (1.5#)", "5"),
            ("SELECT 1 FROM t WHERE a IN ('x'#)", "5"),
            ("INSERT INTO t VALUES (3)#", "(4)"),
            ("VALUES (1.5::INT)#", "(4)"),
            ("CREATE VIEW v AS SELECT 1 FROM t WHERE a IN (1#)", "5"),
        ] {
            assert_eq!(gathered(sql, item), sql, "{item}");
        }
    }
}
