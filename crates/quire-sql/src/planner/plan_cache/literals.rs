//! Takes the literals out of a statement's conditions, so that queries which differ only in them share a plan.
//!
//! Their kind stays, since DataFusion's choice of types and its reading of a literal depend on it (`'1994-01-01'` is a date beside a date).
//! A literal that occurs twice counts as one where the optimizer makes use of that: in equalities and IN lists, and as a bound of the same
//! expression.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::ControlFlow;

use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr as PlanExpr, Operator, binary_expr};
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, DataType, ExactNumberInfo, Expr, JoinConstraint, Select, Statement, TimezoneInfo, TypedString, UnaryOperator, Value,
    ValueWithSpan, VisitorMut,
};
use quire_types::SqlType;
use quire_walk::VisitMut;

use crate::planner::pg_operators::constant_sum;
use crate::syntax::ast::constraint_mut;
use crate::syntax::interval_fields::interval_text;
use crate::values::{Home, is_relative, parse_text, write_text};

/// What stands in a literal's place begins with this.
const TAKEN: &str = "quire:";
/// Dates that stand for others are of one year, with 28 days in each month.
const STAND_INS_MAX: usize = 12 * 28;

/// What a literal may be replaced by, and the statement is planned alike.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Kind {
    /// Above 0, and of 4 bytes.
    Integer,
    /// A fraction above 0: its zeros in front, and nines for the digits behind them.
    Fraction(String),
    /// In quotes, as all that follow.
    Digits,
    Date,
    Midnight,
    Moment,
    /// As it is written out.
    Uuid,
    Text,
    /// With wildcards, if it should be one.
    Pattern,
}

impl Kind {
    fn of(value: &Value) -> Option<Kind> {
        match value {
            Value::Number(text, _) => Kind::of_number(text),
            Value::SingleQuotedString(text) => Kind::of_text(text),
            _ => None,
        }
    }

    fn of_number(text: &str) -> Option<Kind> {
        let digits = text.bytes().filter(u8::is_ascii_digit).count();
        if digits > 9 || !text.bytes().any(|b| matches!(b, b'1'..=b'9')) {
            return None;
        }
        match text.split_once('.') {
            None => (digits == text.len() && !text.starts_with('0')).then_some(Kind::Integer),
            Some((whole, fraction)) if digits == whole.len() + fraction.len() => {
                let zeros = text.len() - text.trim_start_matches(['0', '.']).len();
                let nines = text[zeros..].chars().map(|c| if c == '.' { '.' } else { '9' });
                Some(Kind::Fraction(text[..zeros].chars().chain(nines).collect()))
            }
            Some(_) => None,
        }
    }

    fn of_text(text: &str) -> Option<Kind> {
        let shape: String = text.chars().map(|c| if c.is_ascii_digit() { '9' } else { c }).collect();
        if shape == "9999-99-99" {
            return Some(Kind::Date);
        }
        let time = shape.strip_prefix("9999-99-99 ").or_else(|| shape.strip_prefix("9999-99-99T"));
        if let Some(fraction) = time.and_then(|time| time.strip_prefix("99:99:99"))
            && (fraction.is_empty() || fraction.starts_with(".9") && fraction.len() <= 7 && fraction[1..].bytes().all(|b| b == b'9'))
        {
            let is_midnight = text[11..].bytes().all(|b| matches!(b, b'0' | b':' | b'.'));
            return Some(if is_midnight { Kind::Midnight } else { Kind::Moment });
        }
        if (1..=9).contains(&shape.len()) && shape.bytes().all(|b| b == b'9') {
            return Some(Kind::Digits);
        }
        let hyphens: Vec<usize> = text.match_indices('-').map(|(at, _)| at).collect();
        if text.len() == 36 && hyphens == [8, 13, 18, 23] && text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f' | b'-')) {
            return Some(Kind::Uuid);
        }
        // Other types read these in their own way, or not as they stand.
        let is_own = text.trim() != text || text.is_empty() || text.contains('\\') || is_relative(text) || text.parse::<f64>().is_ok();
        (!is_own).then(|| if text.contains(['%', '_']) { Kind::Pattern } else { Kind::Text })
    }

    /// Another literal of the kind, for each number another. None of them is likely to be in a statement.
    fn stand_in(&self, number: usize) -> Option<Value> {
        let (month, day) = (1 + number / 28, 1 + number % 28);
        Some(Value::SingleQuotedString(match self {
            Kind::Integer => return Some(Value::Number((20_011 + number).to_string(), false)),
            Kind::Fraction(nines) => {
                // Downwards from the greatest but one.
                let point = nines.find('.')?;
                let digits = nines.replace('.', "");
                let less = digits.parse::<usize>().ok()?.checked_sub(1 + number)?;
                let digits = format!("{less:0width$}", width = digits.len());
                let text = format!("{}.{}", &digits[..point], &digits[point..]);
                return (Kind::of_number(&text)? == *self).then_some(Value::Number(text, false));
            }
            Kind::Digits => (20_011 + number).to_string(),
            Kind::Date => format!("1971-{month:02}-{day:02}"),
            Kind::Midnight => format!("1971-{month:02}-{day:02} 00:00:00"),
            Kind::Moment => format!("1971-{month:02}-{day:02} 01:02:03"),
            Kind::Uuid => format!("6b8f7c1e-5d0a-4c3b-9e2f-{number:012}"),
            Kind::Text => format!("quire literal {number}"),
            Kind::Pattern => format!("quire%literal {number}"),
        }))
        .filter(|_| number < STAND_INS_MAX)
    }
}

/// Takes the literals out of a statement's conditions.
pub(super) fn take(statement: &mut Statement) -> Vec<Value> {
    let mut taken = Taken::default();
    let _: ControlFlow<()> = statement.visit(&mut taken);
    taken.literals
}

/// Puts literals in the places of those that were taken.
pub(super) fn put(statement: &mut Statement, literals: &[Value]) {
    let _: ControlFlow<()> = statement.visit(&mut Put(literals));
}

/// For each literal another of its kind; `None` if one has none.
pub(super) fn stand_ins(literals: &[Value]) -> Option<Vec<Value>> {
    let mut used = literals.to_vec();
    let mut other = |(number, literal): (usize, &Value)| {
        let kind = Kind::of(literal)?;
        // Of fractions with few digits there are few, and no other kind reads as one.
        let from = if matches!(kind, Kind::Fraction(_)) { 0 } else { number };
        let found = (from..).map_while(|number| kind.stand_in(number)).find(|other| !used.contains(other))?;
        used.push(found.clone());
        Some(found)
    };
    literals.iter().enumerate().map(&mut other).collect()
}

struct Put<'a>(&'a [Value]);

impl VisitorMut for Put<'_> {
    type Break = ();

    fn pre_visit_value(&mut self, value: &mut ValueWithSpan) -> ControlFlow<()> {
        if let Value::Placeholder(name) = &value.value
            && let Some((_, number)) = name.strip_prefix(TAKEN).and_then(|name| name.rsplit_once(':'))
            && let Some(literal) = number.parse::<usize>().ok().and_then(|number| self.0.get(number))
        {
            value.value = literal.clone();
        }
        ControlFlow::Continue(())
    }
}

#[derive(Default)]
struct Taken {
    literals: Vec<Value>,
    /// For each of them, what it may be the same literal for: [`ITEM`], or a hash of what it is a bound of.
    uses: Vec<u64>,
}

/// In equalities and lists.
const ITEM: u64 = 0;

impl VisitorMut for Taken {
    type Break = ();

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        select.selection.iter_mut().chain(&mut select.having).for_each(|condition| self.condition(condition));
        for join in select.from.iter_mut().flat_map(|from| &mut from.joins) {
            if let Some(JoinConstraint::On(condition)) = constraint_mut(&mut join.join_operator) {
                self.condition(condition);
            }
        }
        ControlFlow::Continue(())
    }
}

impl Taken {
    /// Subqueries are selects of their own, and what is below a function may be more to it than a value.
    fn condition(&mut self, condition: &mut Expr) {
        use BinaryOperator as Op;
        match condition {
            Expr::Nested(inner) | Expr::UnaryOp { op: UnaryOperator::Not, expr: inner } => self.condition(inner),
            Expr::BinaryOp { left, op: Op::And | Op::Or, right } => {
                self.condition(left);
                self.condition(right);
            }
            // `1 = 1` is left: it is true.
            Expr::BinaryOp { left, op, right }
                if matches!(op, Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq) && (!is_value(left) || !is_value(right)) =>
            {
                let is_item = matches!(op, Op::Eq | Op::NotEq);
                let (of_left, of_right) = if is_item { (ITEM, ITEM) } else { (hash(left), hash(right)) };
                self.operand(left, of_right);
                self.operand(right, of_left);
            }
            Expr::Between { expr, low, high, .. } => {
                let compared = hash(expr);
                self.operand(low, compared);
                self.operand(high, compared);
            }
            Expr::InList { list, .. } => list.iter_mut().for_each(|item| self.operand(item, ITEM)),
            Expr::Like { any: false, expr, pattern, escape_char: None, .. }
            | Expr::ILike { any: false, expr, pattern, escape_char: None, .. } => self.operand(pattern, hash(expr)),
            _ => {}
        }
    }

    fn operand(&mut self, operand: &mut Expr, used: u64) {
        if let Some(sum) = moment(operand) {
            *operand = sum;
        }
        match operand {
            Expr::Nested(inner) => self.operand(inner, used),
            // The one that changes in a sum may be like the one that does not.
            Expr::BinaryOp { left, op: BinaryOperator::Plus | BinaryOperator::Minus, right } if is_number(left) && is_number(right) => {
                self.operand(left, hash(&(used, "left")));
                self.operand(right, hash(&(used, "right")));
            }
            Expr::Value(value) | Expr::TypedString(TypedString { value, .. }) => self.literal(&mut value.value, used),
            Expr::Cast { expr, data_type, .. } if is_plain(data_type) => {
                if let Expr::Value(value) = expr.as_mut() {
                    self.literal(&mut value.value, used);
                }
            }
            _ => {}
        }
    }

    fn literal(&mut self, value: &mut Value, used: u64) {
        let Some(kind) = Kind::of(value) else { return };
        let number = self.literals.iter().zip(&self.uses).position(|(literal, other)| literal == value && *other == used);
        let name = format!("{TAKEN}{kind:?}:{}", number.unwrap_or(self.literals.len()));
        let literal = std::mem::replace(value, Value::Placeholder(name));
        if number.is_none() {
            self.literals.push(literal);
            self.uses.push(used);
        }
    }
}

fn hash(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

fn is_value(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(_))
}

fn is_number(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(ValueWithSpan { value: Value::Number(..), .. }))
}

/// Types that a parameter has, and for which a value's kind says all.
fn is_plain(data_type: &DataType) -> bool {
    matches!(
        data_type,
        DataType::SmallInt(None)
            | DataType::Int(None)
            | DataType::Integer(None)
            | DataType::BigInt(None)
            | DataType::Text
            | DataType::Date
            | DataType::Uuid
            | DataType::Timestamp(None, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone)
            | DataType::Numeric(ExactNumberInfo::None)
    )
}

/// `date '1994-01-01' + interval '1 year'` as the timestamp that it is.
fn moment(expr: &Expr) -> Option<Expr> {
    let Expr::BinaryOp { left, op, right } = expr else { return None };
    let operator = match op {
        BinaryOperator::Plus => Operator::Plus,
        BinaryOperator::Minus => Operator::Minus,
        _ => return None,
    };
    let Expr::Interval(interval) = right.as_ref() else { return None };
    let (Expr::TypedString(TypedString { value, data_type: DataType::Date, .. }), Ok(Some(length))) =
        (left.as_ref(), interval_text(interval))
    else {
        return None;
    };
    let Value::SingleQuotedString(day) = &value.value else { return None };
    if Kind::of_text(day) != Some(Kind::Date) {
        return None;
    }
    let read = |ty, text: &str| {
        let array = parse_text(ty, text, &Home::unknown()).ok()?;
        Some(PlanExpr::Literal(ScalarValue::try_from_array(&array, 0).ok()?, None))
    };
    let sum = binary_expr(read(SqlType::Timestamp, day)?, operator, read(SqlType::Interval, &length)?);
    let PlanExpr::Literal(sum, _) = constant_sum(sum) else { return None };
    let mut text = vec![];
    write_text(&sum.to_array().ok()?, 0, SqlType::Timestamp, &mut text);
    let value = ValueWithSpan { value: Value::SingleQuotedString(String::from_utf8(text).ok()?), span: value.span };
    Some(Expr::TypedString(TypedString { data_type: DataType::Timestamp(None, TimezoneInfo::None), value, uses_odbc_syntax: false }))
}

#[cfg(test)]
mod tests {
    use datafusion::sql::sqlparser::ast::Value;

    use super::{Kind, put, stand_ins, take};
    use crate::syntax::parse;

    fn taken(sql: &str) -> (String, String) {
        let mut statement = parse::parse(sql).expect("a statement").remove(0);
        let literals = take(&mut statement);
        let shown = literals.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
        let shape = statement.to_string();
        put(&mut statement, &literals);
        (shown, if statement.to_string() == sql { shape } else { format!("{statement} is not {sql}") })
    }

    #[test]
    fn statements_are_the_same_but_for_what_they_compare_with() {
        let ask = |a: &str, b: &str| {
            taken(&format!("SELECT a + 1 FROM t WHERE a = {a} AND (b LIKE {b} OR c < (SELECT max(c) FROM u WHERE d > {a}))"))
        };
        let (literals, shape) = ask("7", "'%x%'");
        assert_eq!(literals, "7 '%x%' 7");
        assert_eq!(ask("12", "'y%'").1, shape);
        for (a, b) in [("'7'", "'%x%'"), ("7.0", "'%x%'"), ("7", "'x'"), ("0", "'%x%'"), ("7000000000", "'%x%'"), ("now()", "'%x%'")] {
            assert_ne!(ask(a, b).1, shape, "{a}, {b}");
        }
        assert_eq!(taken("SELECT 1 FROM t WHERE a = 5 AND b = 6").1, taken("SELECT 1 FROM t WHERE a = 6 AND b = 5").1);
        assert_ne!(taken("SELECT 1 FROM t WHERE a = 5 AND b = 6").1, taken("SELECT 1 FROM t WHERE a = 5 AND b = 5").1);
        assert_ne!(taken("SELECT 1 FROM t WHERE a > 5 OR a < 6").1, taken("SELECT 1 FROM t WHERE a > 5 OR a < 5").1);
        let between = |a, b, c| taken(&format!("SELECT 1 FROM t WHERE a BETWEEN {a} AND {a} + 10 AND b = {b} AND c > {c}")).1;
        assert_eq!(between(5, 6, 7), between(10, 10, 10));
        assert_eq!(taken("SELECT 5 FROM t WHERE 1 = 1 AND f(5) AND a - 5 > -5 ORDER BY 1 LIMIT 5").0, "");
    }

    #[test]
    fn a_date_and_an_interval_are_a_moment() {
        let until = |sum: &str| {
            let mut statement = parse::parse(&format!("SELECT 1 FROM t WHERE a < {sum}")).expect("a statement").remove(0);
            take(&mut statement).iter().map(ToString::to_string).collect::<String>()
        };
        assert_eq!(until("date '1994-01-31' + interval '1' month"), "'1994-02-28 00:00:00'");
        assert_eq!(until("date '1998-12-01' - interval '90 days'"), "'1998-09-02 00:00:00'");
        assert_eq!(until("date 'today' - interval '90 days'"), "");
    }

    #[test]
    fn another_literal_of_a_kind_is_of_that_kind() {
        let text = |text: &str| Value::SingleQuotedString(text.into());
        let number = |text: &str| Value::Number(text.into(), false);
        let literals = [
            number("5"),
            number("0.06"),
            number("12.5"),
            number("0.9"),
            text("13"),
            text("1994-01-01"),
            text("1994-01-01 00:00:00"),
            text("1994-01-01 10:00:00"),
            text("1994-01-01T00:00:00.25"),
            text("BUILDING"),
            text("%BRASS"),
            text("0d7f4b2c-9d7f-4f7e-8a64-0f2b6f1f7a11"),
        ];
        let others = stand_ins(&literals).expect("others");
        for (literal, other) in literals.iter().zip(&others) {
            assert_eq!(Kind::of(other), Kind::of(literal), "{literal} and {other}");
            assert_eq!(others.iter().filter(|o| *o == other).count(), 1, "{other}");
        }
        for own in ["", " a", "a ", "now", "TODAY", "inf", "NaN", "1.5", "1e5", "a\\b"] {
            assert_eq!(Kind::of(&text(own)), None, "{own}");
        }
    }
}
