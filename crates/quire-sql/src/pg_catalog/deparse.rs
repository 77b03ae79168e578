//! Expressions of DEFAULT, CHECK and views as PostgreSQL writes them back: with the types of literals and the casts that it adds.
//!
//! What is not covered here (subqueries, CASE, …) comes back as it was written. Dumps are made of these texts, so none says of a type more
//! than is known: see [`types`].

mod arrays;
pub(crate) mod moments;
mod types;

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, CastKind, DataType, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, UnaryOperator, Value,
};
use datafusion::sql::sqlparser::parser::Parser;
use quire_functions::functions::TYPED_ROW;
use quire_functions::quoted;
use quire_types::{SqlType, TableDef};

use crate::base::result::WireType;
use crate::pg_catalog::deparse::types::{Ty, base, common, is_text, operand_types, result_type, spelled, widens};
use crate::postgres::signatures;
use crate::syntax::dialect::PgDialect;
use crate::syntax::expressions::parse_sql_expression;
use crate::syntax::function_forms::VARIADIC_MARK;
use crate::syntax::identifiers::fold;
use crate::syntax::named_arguments::document_argument;
use crate::syntax::operator_forms::unqualify;
use crate::syntax::type_names;
use crate::syntax::user_calls::called;
use crate::values::Home;

/// What a column reference is: how it is written, and its type.
pub(super) type Columns<'a> = &'a dyn Fn(Option<&str>, &str) -> Option<(String, SqlType)>;

/// A default as `pg_attrdef.adbin` has it. At the top an implicit cast is not shown, but a literal's type is.
pub(super) fn default(sql: &str, ty: SqlType) -> String {
    let none = |_: Option<&str>, _: &str| None;
    let printed = parse_sql_expression(sql).ok().and_then(|expr| Printer { columns: &none, pretty: false }.print(&expr));
    match printed {
        Some(printed) => Printer::typed(&printed, ty).unwrap_or(printed).text,
        None => sql.to_string(),
    }
}

/// `pg_get_expr(…, true)`: expressions that were written back once, with fewer parentheses. They may be over a table's columns.
pub(super) fn pretty(sql: &str, table: Option<&TableDef>) -> String {
    let columns = |_: Option<&str>, name: &str| {
        let column = table?.columns.iter().find(|c| c.name == name)?;
        Some((quoted(name), column.ty))
    };
    let printer = Printer { columns: &columns, pretty: true };
    let parsed = Parser::new(&PgDialect).try_with_sql(sql).and_then(|mut parser| parser.parse_comma_separated(|p| p.parse_expr()));
    let printed = parsed.ok().and_then(|exprs| exprs.iter().map(|expr| printer.print(expr).map(|p| p.text)).collect::<Option<Vec<_>>>());
    printed.map_or_else(|| sql.to_string(), |texts| texts.join(", "))
}

/// A CHECK's expression, or a policy's, over the table's columns.
pub(crate) fn check(table: &TableDef, sql: &str, pretty: bool) -> String {
    let columns = |_: Option<&str>, name: &str| table.columns.iter().find(|c| c.name == name).map(|c| (quoted(name), c.ty));
    match parse_sql_expression(sql).ok().and_then(|expr| Printer { columns: &columns, pretty }.print(&expr)) {
        Some(printed) => printed.text,
        None if pretty => as_written(sql),
        None => format!("({})", as_written(sql)),
    }
}

/// A domain's CHECK.
pub(super) fn domain_check(ty: SqlType, sql: &str, pretty: bool) -> String {
    let value = |_: Option<&str>, name: &str| (name == "value").then(|| ("VALUE".to_string(), ty));
    match parse_sql_expression(sql).ok().and_then(|expr| Printer { columns: &value, pretty }.print(&expr)) {
        Some(printed) => printed.text,
        None if pretty => sql.to_string(),
        None => format!("({sql})"),
    }
}

/// What kind of node an expression is: whether it needs parentheses depends on that and on the node above.
#[derive(Clone, Copy, PartialEq)]
enum Node {
    Simple,
    Sum,
    Product,
    Operator,
    Test,
    And,
    Or,
    Not,
    Cast,
}

#[derive(Clone)]
pub(super) struct Printed {
    pub(super) text: String,
    ty: Ty,
    node: Node,
    /// A constant without its type.
    bare: Option<String>,
}

fn simple(text: impl Into<String>, ty: Ty) -> Printed {
    Printed { text: text.into(), ty, node: Node::Simple, bare: None }
}

/// A literal in quotes without a type, where that is not known: who reads the definition finds out again.
fn untyped(printed: Printed) -> Printed {
    match &printed.bare {
        Some(bare) if printed.ty == Ty::Literal => Printed { text: bare.clone(), ..printed },
        _ => printed,
    }
}

/// `t.*::t`, of the call that `names::whole_rows` makes of it.
fn whole_row(args: &[FunctionArg]) -> Option<Printed> {
    let arg = |at: usize| if let FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) = args.get(at)? { Some(expr) } else { None };
    let (Expr::Value(ty), Expr::CompoundIdentifier(column)) = (arg(0)?, arg(3)?) else { return None };
    let ty = SqlType::parse_name(&ty.value.clone().into_string()?)?;
    Some(simple(format!("{}.*::{}", quoted(&fold(column.first()?)), ty.name()), Ty::Of(ty)))
}

pub(super) struct Printer<'a> {
    pub(super) columns: Columns<'a>,
    pub(super) pretty: bool,
}

fn shown_type(ty: SqlType) -> String {
    match base(ty) {
        // Without a length a character is one long.
        SqlType::Char(_) => "bpchar".into(),
        // Nor is a bit more than one.
        SqlType::Bit(_) => "\"bit\"".into(),
        other => other.name(),
    }
}

/// `timestamp(3) with time zone`
fn with_digits(ty: SqlType, written: &DataType) -> String {
    type_names::second_digits(written).map_or_else(|| ty.name(), |digits| type_names::name_with_digits(ty, digits))
}

fn escaped(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

impl Printer<'_> {
    /// `None` for what is not covered.
    pub(super) fn print(&self, expr: &Expr) -> Option<Printed> {
        Some(match expr {
            Expr::Nested(inner) => self.print(inner)?,
            Expr::Identifier(ident) => self.column(None, &fold(ident))?,
            Expr::CompoundIdentifier(parts) => {
                let [.., table, column] = parts.as_slice() else { return None };
                self.column(Some(&fold(table)), &fold(column))?
            }
            Expr::Value(value) => self.constant(&value.value)?,
            Expr::TypedString(typed) => {
                let ty = type_names::sql_type(&typed.data_type).ok()?;
                self.cast(&self.constant(&typed.value.value)?, &with_digits(ty, &typed.data_type), Ty::Of(ty))
            }
            // What fields and digits make of a value is said only where they are written.
            Expr::Interval(interval) if interval.last_field.is_some() || interval.leading_precision.is_some() => return None,
            Expr::Cast { data_type: DataType::Interval { fields: Some(_), .. }, .. } => return None,
            Expr::Interval(interval) => {
                let mut value = interval.value.to_string();
                if let Some(field) = &interval.leading_field {
                    value = format!("'{} {}'", value.trim_matches('\''), field.to_string().to_lowercase());
                }
                simple(format!("{value}::interval"), Ty::Of(SqlType::Interval))
            }
            Expr::Cast { kind: CastKind::Cast | CastKind::DoubleColon, expr, data_type, .. } => self.explicit_cast(expr, data_type)?,
            Expr::UnaryOp { op: UnaryOperator::Not, expr } => {
                let inner = self.inside(&self.print(expr)?, Node::Not, false);
                self.finished(format!("NOT {inner}"), Ty::Of(SqlType::Bool), Node::Not)
            }
            Expr::UnaryOp { op: UnaryOperator::Minus, expr } => match expr.as_ref() {
                Expr::Value(value) => match &value.value {
                    Value::Number(digits, _) => {
                        let ty = number_type(digits);
                        let text = format!("'-{digits}'::{}", shown_type(ty));
                        Printed { bare: Some(format!("'-{digits}'")), ..simple(text, Ty::Of(ty)) }
                    }
                    _ => return None,
                },
                operand => {
                    let operand = self.print(operand)?;
                    let ty = operand.ty;
                    self.finished(format!("- {}", self.inside(&operand, Node::Operator, false)), ty, Node::Operator)
                }
            },
            Expr::UnaryOp { op: UnaryOperator::Plus, expr } => self.print(expr)?,
            Expr::BinaryOp { left, op, right } => self.binary(left, op, right)?,
            Expr::IsNull(inner) => self.test(inner, "IS NULL")?,
            Expr::IsNotNull(inner) => self.test(inner, "IS NOT NULL")?,
            Expr::IsTrue(inner) => self.test(inner, "IS TRUE")?,
            Expr::IsNotTrue(inner) => self.test(inner, "IS NOT TRUE")?,
            Expr::IsFalse(inner) => self.test(inner, "IS FALSE")?,
            Expr::IsNotFalse(inner) => self.test(inner, "IS NOT FALSE")?,
            Expr::Between { expr, negated, low, high } => {
                let operators = if *negated { ["<", ">"] } else { [">=", "<="] };
                let (value, low, high) = (self.print(expr)?, self.print(low)?, self.print(high)?);
                let both = [self.operator(&value, operators[0], &low)?, self.operator(&value, operators[1], &high)?];
                self.logical(&both, if *negated { Node::Or } else { Node::And })
            }
            Expr::Array(array) if !array.elem.is_empty() => self.array(&array.elem)?,
            Expr::AnyOp { left, compare_op, right, .. } => self.quantified(left, compare_op, right, "ANY")?,
            Expr::AllOp { left, compare_op, right } => self.quantified(left, compare_op, right, "ALL")?,
            Expr::CompoundFieldAccess { root, access_chain } => self.part(root, access_chain)?,
            Expr::InList { expr, list, negated } => self.in_list(&self.print(expr)?, list, *negated)?,
            Expr::Like { negated, expr, pattern, escape_char: None, any: false } => {
                let operator = if *negated { "!~~" } else { "~~" };
                self.operator(&self.print(expr)?, operator, &self.print(pattern)?)?
            }
            Expr::ILike { negated, expr, pattern, escape_char: None, any: false } => {
                let operator = if *negated { "!~~*" } else { "~~*" };
                self.operator(&self.print(expr)?, operator, &self.print(pattern)?)?
            }
            Expr::AtTimeZone { timestamp, time_zone } => {
                let (time, zone) = (self.print(timestamp)?, self.coerced(&self.print(time_zone)?, SqlType::Text));
                let ty = match time.ty {
                    Ty::Of(SqlType::Timestamptz) => Ty::Of(SqlType::Timestamp),
                    Ty::Of(SqlType::Timestamp) => Ty::Of(SqlType::Timestamptz),
                    _ => Ty::Other,
                };
                simple(format!("({} AT TIME ZONE {})", untyped(time).text, zone.text), ty)
            }
            Expr::Extract { field, expr, .. } => {
                let text = format!("EXTRACT({} FROM {})", field.to_string().to_lowercase(), self.print(expr)?.text);
                simple(text, Ty::Of(SqlType::NUMERIC))
            }
            Expr::Substring { expr, substring_from, substring_for, special, shorthand } => {
                let whole = self.coerced(&self.print(expr)?, SqlType::Text);
                let mut text = whole.text;
                let is_call = *special || *shorthand;
                for (word, part) in [("FROM", substring_from), ("FOR", substring_for)] {
                    let Some(part) = part else { continue };
                    text += &if is_call { ", ".to_string() } else { format!(" {word} ") };
                    let part = self.print(part)?;
                    text += &if *shorthand { untyped(part) } else { part }.text;
                }
                let name = if *shorthand { "substr" } else { "\"substring\"" };
                simple(format!("{}({text})", if is_call { name } else { "SUBSTRING" }), whole.ty)
            }
            Expr::Trim { trim_where, trim_what, expr, trim_characters: None } => {
                let side = trim_where.as_ref().map_or_else(|| "BOTH".to_string(), ToString::to_string);
                let what = match trim_what {
                    Some(what) => self.coerced(&self.print(what)?, SqlType::Text).text + " ",
                    None => String::new(),
                };
                let whole = self.coerced(&self.print(expr)?, SqlType::Text);
                simple(format!("TRIM({side} {what}FROM {})", whole.text), whole.ty)
            }
            Expr::Function(function) => self.call(function)?,
            _ => return None,
        })
    }

    fn column(&self, table: Option<&str>, name: &str) -> Option<Printed> {
        match (self.columns)(table, name) {
            Some((text, ty)) => Some(simple(text, Ty::Of(ty))),
            None => word(name),
        }
    }

    fn constant(&self, value: &Value) -> Option<Printed> {
        Some(match value {
            Value::Number(digits, _) => Printed { bare: Some(digits.clone()), ..simple(digits.clone(), Ty::Of(number_type(digits))) },
            Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text) => {
                Printed { bare: Some(escaped(text)), ..simple(format!("{}::text", escaped(text)), Ty::Literal) }
            }
            Value::Boolean(truth) => simple(truth.to_string(), Ty::Of(SqlType::Bool)),
            Value::SingleQuotedByteStringLiteral(bits) => simple(format!("'{bits}'::\"bit\""), Ty::Of(SqlType::Bit(None))),
            Value::Null => Printed { bare: Some("NULL".into()), ..simple("NULL", Ty::Literal) },
            _ => return None,
        })
    }

    /// A quoted literal with the type that it takes.
    fn typed(printed: &Printed, ty: SqlType) -> Option<Printed> {
        let bare = printed.bare.as_ref().filter(|_| printed.ty == Ty::Literal)?;
        if ty == SqlType::Bool {
            let truth = crate::values::parse_text(SqlType::Bool, bare.strip_prefix('\'')?.strip_suffix('\'')?, &Home::unknown()).ok()?;
            let truth = arrow::array::AsArray::as_boolean_opt(&truth)?.value(0);
            return Some(simple(truth.to_string(), Ty::Of(ty)));
        }
        Some(simple(format!("{bare}::{}", shown_type(ty)), Ty::Of(ty)))
    }

    fn cast(&self, inner: &Printed, name: &str, ty: Ty) -> Printed {
        let text = match &inner.bare {
            // A constant of the type itself.
            Some(bare) if inner.ty == Ty::Literal => return Printed { bare: None, ..simple(format!("{bare}::{name}"), ty) },
            _ if !self.pretty => format!("({})::{name}", inner.text),
            _ if matches!(inner.node, Node::Simple | Node::Cast) => format!("{}::{name}", inner.text),
            _ => format!("({})::{name}", inner.text),
        };
        Printed { text, ty, node: Node::Cast, bare: None }
    }

    fn explicit_cast(&self, expr: &Expr, data_type: &DataType) -> Option<Printed> {
        let inner = self.print(expr)?;
        if data_type.to_string().eq_ignore_ascii_case("bpchar") {
            return Some(self.cast(&inner, "bpchar", Ty::Of(SqlType::Char(1))));
        }
        Some(match type_names::sql_type(data_type) {
            Ok(ty) if type_names::second_digits(data_type).is_some() => self.cast(&inner, &with_digits(ty, data_type), Ty::Of(ty)),
            Ok(ty) if inner.ty == Ty::Of(ty) => inner,
            // In quotes a bit string has as many bits as it has; without them it would have one.
            Ok(ty) if ty == SqlType::Bit(None) => self.cast(&inner, "\"bit\"", Ty::Of(ty)),
            Ok(ty) if ty == SqlType::Bit(None).array() => self.cast(&inner, "\"bit\"[]", Ty::Of(ty)),
            Ok(ty) => self.cast(&inner, &ty.name(), Ty::Of(ty)),
            Err(_) => self.cast(&inner, &data_type.to_string().to_lowercase(), Ty::Other),
        })
    }

    /// An operand as its operator or function takes it.
    fn coerced(&self, operand: &Printed, wanted: SqlType) -> Printed {
        if let Some(typed) = Self::typed(operand, wanted) {
            return typed;
        }
        match operand.ty {
            Ty::Of(ty) if base(ty) != base(wanted) && widens(ty, wanted) => self.cast(operand, &shown_type(wanted), Ty::Of(wanted)),
            _ => operand.clone(),
        }
    }

    fn binary(&self, left: &Expr, op: &BinaryOperator, right: &Expr) -> Option<Printed> {
        let node = match op {
            BinaryOperator::And => Node::And,
            BinaryOperator::Or => Node::Or,
            _ => return self.operator(&self.print(left)?, &operator_name(op)?, &self.print(right)?),
        };
        let mut parts = vec![self.print(right)?];
        let mut rest = left;
        loop {
            match rest {
                Expr::Nested(inner) => rest = inner,
                Expr::BinaryOp { left, op: same, right } if same == op => {
                    parts.push(self.print(right)?);
                    rest = left;
                }
                _ => break,
            }
        }
        parts.push(self.print(rest)?);
        parts.reverse();
        Some(self.logical(&parts, node))
    }

    fn logical(&self, parts: &[Printed], node: Node) -> Printed {
        let parts: Vec<String> = parts.iter().map(|p| self.inside(p, node, false)).collect();
        self.finished(parts.join(if node == Node::And { " AND " } else { " OR " }), Ty::Of(SqlType::Bool), node)
    }

    fn operator(&self, left: &Printed, operator: &str, right: &Printed) -> Option<Printed> {
        let node = match operator {
            "+" | "-" => Node::Sum,
            "*" | "/" | "%" => Node::Product,
            _ => Node::Operator,
        };
        let (left_type, right_type) = operand_types(operator, left.ty, right.ty);
        let left = left_type.map_or_else(|| untyped(left.clone()), |ty| self.coerced(left, ty));
        let right = right_type.map_or_else(|| untyped(right.clone()), |ty| self.coerced(right, ty));
        let ty = result_type(operator, left.ty, right.ty);
        let operator = spelled(operator, left.ty, right.ty);
        let text = format!("{} {operator} {}", self.inside(&left, node, true), self.inside(&right, node, false));
        Some(self.finished(text, ty, node))
    }

    fn in_list(&self, value: &Printed, list: &[Expr], negated: bool) -> Option<Printed> {
        let items = list.iter().map(|item| self.print(item)).collect::<Option<Vec<_>>>()?;
        let Ty::Of(ty) = value.ty else { return None };
        if let [item] = items.as_slice() {
            return self.operator(value, if negated { "<>" } else { "=" }, item);
        }
        // An array has items of one type.
        if !items.iter().all(|item| item.ty == Ty::Literal || matches!(item.ty, Ty::Of(given) if widens(given, ty)))
            || ty.element().is_some()
        {
            return None;
        }
        let texts: Vec<String> = items.iter().map(|item| self.coerced(item, ty).text).collect();
        let array = format!("ARRAY[{}]", texts.join(", "));
        let (operator, any) = if negated { ("<>", "ALL") } else { ("=", "ANY") };
        let operator = spelled(operator, value.ty, value.ty);
        let (value, array) = match ty {
            SqlType::Varchar(_) => {
                let array = if self.pretty { format!("{array}::text[]") } else { format!("({array})::text[]") };
                (self.cast(value, "text", Ty::Of(SqlType::Text)), array)
            }
            _ => (value.clone(), array),
        };
        let text = format!("{} {operator} {any} ({array})", self.inside(&value, Node::Operator, true));
        Some(self.finished(text, Ty::Of(SqlType::Bool), Node::Operator))
    }

    fn test(&self, inner: &Expr, test: &str) -> Option<Printed> {
        let inner = self.print(inner)?;
        Some(self.finished(format!("{} {test}", self.inside(&inner, Node::Test, false)), Ty::Of(SqlType::Bool), Node::Test))
    }

    fn call(&self, function: &datafusion::sql::sqlparser::ast::Function) -> Option<Printed> {
        let is_users = called(&function.name).is_some();
        // A user's function keeps its id, in the place of which its name is put.
        let name = if is_users { function.name.to_string() } else { fold(function.name.0.last()?.as_ident()?) };
        if let Some((_, written)) = SESSION_CALLS.iter().find(|(call, _)| call.strip_suffix("()") == Some(name.as_str())) {
            return word(written);
        }
        if function.over.is_some() || function.filter.is_some() || !function.within_group.is_empty() {
            return None;
        }
        let FunctionArguments::List(list) = &function.args else { return word(&name) };
        if list.duplicate_treatment.is_some() || !list.clauses.is_empty() {
            return None;
        }
        if name == TYPED_ROW {
            return whole_row(&list.args);
        }
        let mut args = vec![];
        for arg in &list.args {
            match arg {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => args.push(self.print(expr)?),
                FunctionArg::Unnamed(FunctionArgExpr::Wildcard) => args.push(simple("*", Ty::Other)),
                _ => return None,
            }
        }
        let known: Vec<Option<SqlType>> = args.iter().map(|arg| if let Ty::Of(ty) = arg.ty { Some(ty) } else { None }).collect();
        let taken = |at: usize| document_argument(&name, at).map(WireType::stored).or_else(|| signatures::argument(&name, &known, at));
        for (at, arg) in args.iter_mut().enumerate().filter(|(_, arg)| arg.ty == Ty::Literal) {
            if let Some(ty) = type_of_literal(&name, at, list.args.len()) {
                *arg = self.cast(arg, ty, Ty::Other);
                continue;
            }
            // The last type of a function that takes any number of values is that of their array.
            let is_array = arg.bare.as_ref().is_some_and(|bare| bare.starts_with("'{"));
            *arg = match taken(at).filter(|ty| is_array || ty.element().is_none()) {
                Some(ty) => self.coerced(arg, ty),
                None => untyped(arg.clone()),
            };
        }
        if name == "quire_text_config" {
            return args.pop();
        }
        let shared = common(args.iter().map(|arg| arg.ty));
        let bound = shared.and_then(SqlType::range_over).map(|over| over.element());
        let (ty, wanted) = match name.as_str() {
            "lower" | "upper" if bound.is_some() => (bound.map_or(Ty::Other, Ty::Of), None),
            "lower" | "upper" | "btrim" if shared.is_none_or(|ty| !is_text(ty)) => (Ty::Other, None),
            "lower" | "upper" | "btrim" | "replace" | "left" | "right" => (Ty::Of(SqlType::Text), Some(SqlType::Text)),
            "length" | "char_length" | "strpos" => (Ty::Of(SqlType::Int4), Some(SqlType::Text)),
            "now" => (Ty::Of(SqlType::Timestamptz), None),
            "count" => (Ty::Of(SqlType::Int8), None),
            "coalesce" | "greatest" | "least" | "nullif" => (shared.map_or(Ty::Other, Ty::Of), shared),
            "abs" | "min" | "max" => (shared.map_or(Ty::Other, Ty::Of), None),
            _ => (signatures::result(&name, &known).map_or(Ty::Other, Ty::Of), None),
        };
        let texts = args.iter().map(|arg| wanted.map_or_else(|| arg.text.clone(), |wanted| self.coerced(arg, wanted).text));
        let texts = texts.collect::<Vec<_>>().join(", ");
        let shown =
            if matches!(name.as_str(), "coalesce" | "greatest" | "least" | "nullif" | "row") { name.to_uppercase() } else { quoted(&name) };
        let shown = if is_users { name } else { shown };
        Some(simple(format!("{shown}({texts})"), ty))
    }

    /// A finished operator: without the pretty form it always has its parentheses.
    fn finished(&self, text: String, ty: Ty, node: Node) -> Printed {
        if self.pretty {
            Printed { text, ty, node, bare: None }
        } else {
            Printed { text: format!("({text})"), ty, node: Node::Simple, bare: None }
        }
    }

    /// A part within a node of that kind.
    fn inside(&self, part: &Printed, parent: Node, first: bool) -> String {
        let plain = match (part.node, parent) {
            (Node::Simple | Node::Cast, _) => true,
            (Node::Product, Node::Sum) => true,
            (Node::Sum, Node::Sum) | (Node::Product, Node::Product) => first,
            (Node::And | Node::Not, Node::And | Node::Or) | (Node::Or, Node::Or) => true,
            (Node::Sum | Node::Product | Node::Operator | Node::Test, Node::And | Node::Or | Node::Not) => true,
            _ => false,
        };
        if plain { part.text.clone() } else { format!("({})", part.text) }
    }
}

/// What names are resolved to that stand for a call, and how they were written.
const SESSION_CALLS: [(&str, &str); 2] = [("quire_current_user()", "current_user"), ("quire_session_user()", "session_user")];

/// A text whose names are resolved, as the user wrote it.
pub(super) fn as_written(sql: &str) -> String {
    let sql = crate::syntax::tokens_locking::unmarked(sql).replace(&format!("\"{VARIADIC_MARK}\" =>"), "VARIADIC");
    SESSION_CALLS.iter().fold(sql, |sql, (call, written)| sql.replace(call, &written.to_uppercase()))
}

/// Values that are written without parentheses.
fn word(name: &str) -> Option<Printed> {
    let ty = match name {
        "current_date" => SqlType::Date,
        "current_time" => SqlType::Timetz,
        "localtime" => SqlType::Time,
        "current_timestamp" => SqlType::Timestamptz,
        "localtimestamp" => SqlType::Timestamp,
        "current_user" | "session_user" | "current_role" | "current_catalog" => SqlType::Text,
        _ => return None,
    };
    Some(simple(name.to_uppercase(), Ty::Of(ty)))
}

fn number_type(digits: &str) -> SqlType {
    match digits {
        _ if digits.parse::<i32>().is_ok() => SqlType::Int4,
        _ if digits.parse::<i64>().is_ok() => SqlType::Int8,
        _ => SqlType::NUMERIC,
    }
}

fn operator_name(op: &BinaryOperator) -> Option<String> {
    use BinaryOperator as Op;
    let mut op = op.clone();
    unqualify(&mut op);
    Some(match &op {
        Op::NotEq => "<>".into(),
        Op::Arrow | Op::LongArrow | Op::HashArrow | Op::HashLongArrow | Op::HashMinus => op.to_string(),
        Op::Question | Op::QuestionAnd | Op::QuestionPipe => op.to_string(),
        Op::Eq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq | Op::Plus | Op::Minus | Op::Multiply | Op::Divide | Op::Modulo => op.to_string(),
        Op::AtArrow | Op::ArrowAt | Op::PGOverlap | Op::AndLt | Op::AndGt => op.to_string(),
        Op::Custom(name) => name.clone(),
        Op::StringConcat | Op::PGRegexMatch | Op::PGRegexIMatch | Op::PGRegexNotMatch | Op::PGRegexNotIMatch => op.to_string(),
        Op::PGLikeMatch | Op::PGNotLikeMatch | Op::PGILikeMatch | Op::PGNotILikeMatch => op.to_string(),
        _ => return None,
    })
}

/// The type of a constant in quotes that a function takes there, if it is none that columns have.
fn type_of_literal(function: &str, at: usize, count: usize) -> Option<&'static str> {
    match (function, at) {
        ("quire_text_config", 0) => Some("regconfig"),
        ("to_tsvector" | "to_tsquery" | "plainto_tsquery" | "phraseto_tsquery" | "websearch_to_tsquery", 0) if count > 1 => {
            Some("regconfig")
        }
        ("setweight", 1) => Some("\"char\""),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use quire_types::RangeOver;

    use super::*;

    fn column(_: Option<&str>, name: &str) -> Option<(String, SqlType)> {
        let ty = match name {
            "i" => SqlType::Int4,
            "n" => SqlType::Numeric { precision: 8, scale: 2 },
            "t" => SqlType::Text,
            "v" => SqlType::Varchar(Some(9)),
            "f" => SqlType::Float8,
            "d" => SqlType::Date,
            "b" => SqlType::Bool,
            "r" => SqlType::Range(RangeOver::Date),
            _ => return None,
        };
        Some((name.to_string(), ty))
    }

    /// Both forms are PostgreSQL 15's.
    fn check(sql: &str, plain: &str, pretty: &str) {
        for (is_pretty, expected) in [(false, plain), (true, pretty)] {
            let printer = Printer { columns: &column, pretty: is_pretty };
            let printed = parse_sql_expression(sql).ok().and_then(|expr| printer.print(&expr)).map(|p| p.text);
            assert_eq!(printed.as_deref(), Some(expected), "{sql}");
        }
    }

    #[test]
    fn checks_are_written_with_casts_and_parentheses() {
        check("n >= 0", "(n >= (0)::numeric)", "n >= 0::numeric");
        check("i > 0 AND i < 10", "((i > 0) AND (i < 10))", "i > 0 AND i < 10");
        check("i BETWEEN 1 AND 5", "((i >= 1) AND (i <= 5))", "i >= 1 AND i <= 5");
        check("t <> ''", "(t <> ''::text)", "t <> ''::text");
        check("v <> ''", "((v)::text <> ''::text)", "v::text <> ''::text");
        check("i IN (1, 2)", "(i = ANY (ARRAY[1, 2]))", "i = ANY (ARRAY[1, 2])");
        check("t IN ('a', 'b')", "(t = ANY (ARRAY['a'::text, 'b'::text]))", "t = ANY (ARRAY['a'::text, 'b'::text])");
        check("v IN ('a')", "((v)::text = 'a'::text)", "v::text = 'a'::text");
        check(
            "v NOT IN ('a', 'b')",
            "((v)::text <> ALL ((ARRAY['a'::character varying, 'b'::character varying])::text[]))",
            "v::text <> ALL (ARRAY['a'::character varying, 'b'::character varying]::text[])",
        );
        check("(i + 1) * 2 > 3", "(((i + 1) * 2) > 3)", "((i + 1) * 2) > 3");
        check("i + 1 * 2 > 3", "((i + (1 * 2)) > 3)", "(i + 1 * 2) > 3");
        check("t LIKE 'a%'", "(t ~~ 'a%'::text)", "t ~~ 'a%'::text");
        check("NOT b", "(NOT b)", "NOT b");
        check("b OR (i > 1 AND i < 3)", "(b OR ((i > 1) AND (i < 3)))", "b OR i > 1 AND i < 3");
        check("d > '2020-01-01'", "(d > '2020-01-01'::date)", "d > '2020-01-01'::date");
        check("f > 0", "(f > (0)::double precision)", "f > 0::double precision");
        check("length(v) > 2", "(length((v)::text) > 2)", "length(v::text) > 2");
        check("i = ANY (ARRAY[1, 2])", "(i = ANY (ARRAY[1, 2]))", "i = ANY (ARRAY[1, 2])");
        check(
            "(v)::text <> ALL ((ARRAY['a'::character varying])::text[])",
            "((v)::text <> ALL ((ARRAY['a'::character varying])::text[]))",
            "v::text <> ALL (ARRAY['a'::character varying]::text[])",
        );
        check("extract(year FROM d) > 1", "(EXTRACT(year FROM d) > (1)::numeric)", "EXTRACT(year FROM d) > 1::numeric");
        check("substr(t, 2) || i", "(substr(t, 2) || i)", "substr(t, 2) || i");
        check("i IS NOT NULL", "(i IS NOT NULL)", "i IS NOT NULL");
        check("r && '[2020-01-01,)'", "(r && '[2020-01-01,)'::daterange)", "r && '[2020-01-01,)'::daterange");
        check("lower(r) > '2020-01-01'", "(lower(r) > '2020-01-01'::date)", "lower(r) > '2020-01-01'::date");
        check("i IN (1.5)", "((i)::numeric = 1.5)", "i::numeric = 1.5");
        check("coalesce(i, 1.5) > 0", "(COALESCE((i)::numeric, 1.5) > (0)::numeric)", "COALESCE(i::numeric, 1.5) > 0::numeric");
        check("now() + '1 day' > d", "((now() + '1 day'::interval) > d)", "(now() + '1 day'::interval) > d");
        check("md5(t) = 'a'", "(md5(t) = 'a'::text)", "md5(t) = 'a'::text");
        check("i > -1", "(i > '-1'::integer)", "i > '-1'::integer");
    }

    #[test]
    fn defaults_show_the_type_of_a_literal() {
        for (sql, ty, expected) in [
            ("'x'", SqlType::Text, "'x'::text"),
            ("'abc'", SqlType::Varchar(Some(9)), "'abc'::character varying"),
            ("0", SqlType::Numeric { precision: 8, scale: 2 }, "0"),
            ("-1", SqlType::Int4, "'-1'::integer"),
            ("now()", SqlType::Timestamptz, "now()"),
            ("CURRENT_TIMESTAMP", SqlType::Timestamptz, "CURRENT_TIMESTAMP"),
            ("now()::timestamp(0)", SqlType::Timestamp, "(now())::timestamp(0) without time zone"),
            ("true", SqlType::Bool, "true"),
            ("'f'", SqlType::Bool, "false"),
            ("'2020-01-01'", SqlType::Date, "'2020-01-01'::date"),
            ("'a' || 'b'", SqlType::Text, "('a'::text || 'b'::text)"),
            ("'a'", SqlType::Char(4), "'a'::bpchar"),
        ] {
            assert_eq!(default(sql, ty), expected, "{sql}");
        }
        assert_eq!(pretty("'a'::bpchar", None), "'a'::bpchar");
        assert_eq!(pretty("('a'::text || 'b'::text)", None), "'a'::text || 'b'::text");
    }
}
