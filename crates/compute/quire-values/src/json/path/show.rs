//! Formats a `jsonpath` as PostgreSQL prints it.

use std::fmt::{Display, Formatter, Result};

use quire_types::{Arithmetic, Comparison};

use super::{Head, Method, Node, Path, Step};
use crate::json::quoted;

impl Display for Path {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        if self.is_strict {
            f.write_str("strict ")?;
        }
        write(&self.root, true, f)
    }
}

/// Returns the precedence of a node's operator. An operand needs parentheses unless it binds tighter than its parent.
fn priority(node: &Node) -> u8 {
    use Arithmetic as Op;
    match &node.head {
        Head::Or(..) => 0,
        Head::And(..) => 1,
        Head::Comparison(..) | Head::StartsWith(..) => 2,
        Head::Arithmetic(Op::Add | Op::Subtract, ..) => 3,
        Head::Arithmetic(..) => 4,
        Head::Sign(..) => 5,
        _ => 6,
    }
}

fn write(node: &Node, in_parentheses: bool, f: &mut Formatter<'_>) -> Result {
    let binary = |left: &Node, op: &str, right: &Node, f: &mut Formatter<'_>| {
        f.write_str(if in_parentheses { "(" } else { "" })?;
        write(left, priority(left) <= priority(node), f)?;
        write!(f, " {op} ")?;
        write(right, priority(right) <= priority(node), f)?;
        f.write_str(if in_parentheses { ")" } else { "" })
    };
    let wrapped = |before: &str, inner: &Node, after: &str, f: &mut Formatter<'_>| {
        f.write_str(before)?;
        write(inner, false, f)?;
        f.write_str(after)
    };
    match &node.head {
        Head::Root => f.write_str("$")?,
        Head::Current => f.write_str("@")?,
        Head::Last => f.write_str("last")?,
        Head::Constant(value) => {
            let is_number = value.starts_with(|c: char| c == '-' || c.is_ascii_digit());
            if is_number && !node.steps.is_empty() { write!(f, "({value})")? } else { f.write_str(value)? }
        }
        Head::Variable(name) => write!(f, "${}", quoted(name))?,
        Head::Arithmetic(op, left, right) => binary(left, op.symbol(), right, f)?,
        Head::Comparison(op, left, right) => binary(left, symbol(*op), right, f)?,
        Head::And(left, right) => binary(left, "&&", right, f)?,
        Head::Or(left, right) => binary(left, "||", right, f)?,
        Head::StartsWith(left, right) => binary(left, "starts with", right, f)?,
        Head::Sign(sign, operand) => {
            write!(f, "{}{sign}", if in_parentheses { "(" } else { "" })?;
            write(operand, priority(operand) <= priority(node), f)?;
            f.write_str(if in_parentheses { ")" } else { "" })?;
        }
        Head::LikeRegex(value, pattern, flags) => {
            f.write_str(if in_parentheses { "(" } else { "" })?;
            write(value, priority(value) <= priority(node), f)?;
            write!(f, " like_regex {}", quoted(pattern))?;
            if !flags.is_empty() {
                write!(f, " flag \"{flags}\"")?;
            }
            f.write_str(if in_parentheses { ")" } else { "" })?;
        }
        Head::Not(condition) => wrapped("!(", condition, ")", f)?,
        Head::IsUnknown(condition) => wrapped("(", condition, ") is unknown", f)?,
        Head::Exists(path) => wrapped("exists (", path, ")", f)?,
    }
    node.steps.iter().try_for_each(|step| write_step(step, f))
}

fn write_step(step: &Step, f: &mut Formatter<'_>) -> Result {
    const LAST: u32 = u32::MAX;
    match step {
        Step::Key(name) => write!(f, ".{}", quoted(name)),
        Step::AnyKey => f.write_str(".*"),
        Step::AnyItem => f.write_str("[*]"),
        Step::Items(items) => {
            for (at, (from, to)) in items.iter().enumerate() {
                f.write_str(if at == 0 { "[" } else { "," })?;
                write(from, false, f)?;
                if let Some(to) = to {
                    f.write_str(" to ")?;
                    write(to, false, f)?;
                }
            }
            f.write_str("]")
        }
        Step::Depths(0, LAST) => f.write_str(".**"),
        Step::Depths(LAST, LAST) => f.write_str(".**{last}"),
        Step::Depths(from, to) if from == to => write!(f, ".**{{{from}}}"),
        Step::Depths(LAST, to) => write!(f, ".**{{last to {to}}}"),
        Step::Depths(from, LAST) => write!(f, ".**{{{from} to last}}"),
        Step::Depths(from, to) => write!(f, ".**{{{from} to {to}}}"),
        Step::Filter(condition) => {
            f.write_str("?(")?;
            write(condition, false, f)?;
            f.write_str(")")
        }
        Step::Method(method) => write!(f, ".{}()", Method::name(*method)),
        Step::Moment(ty, digits) => write!(f, ".{}({})", ty.method(), digits.map(|digits| digits.to_string()).unwrap_or_default()),
        Step::Decimal(limits) => write!(f, ".decimal({})", limits.iter().map(i64::to_string).collect::<Vec<_>>().join(",")),
        Step::Datetime(None) => f.write_str(".datetime()"),
        Step::Datetime(Some(pattern)) => write!(f, ".datetime({})", quoted(pattern)),
    }
}

fn symbol(op: Comparison) -> &'static str {
    match op {
        Comparison::Equal => "==",
        Comparison::NotEqual => "!=",
        Comparison::Less => "<",
        Comparison::LessOrEqual => "<=",
        Comparison::Greater => ">",
        Comparison::GreaterOrEqual => ">=",
    }
}
