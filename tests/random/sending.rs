//! The ways in which a statement reaches a server. Drivers send values beside the text, which then is planned without them.

use crate::statements::Statement;
use crate::tree::{Expr, Type, Visitor};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    Simple,
    Extended,
    /// The statement is sent by the extended protocol, with parameters in place of literals.
    Parameters,
}

/// A statement's SQL text, parameters and protocol, ready to be sent.
#[derive(Clone, Debug)]
pub(crate) struct Sent {
    pub(crate) sql: String,
    /// The statement's parameters, each a type's oid and a value as text.
    pub(crate) parameters: Vec<(u32, Option<String>)>,
    pub(crate) simple: bool,
}

impl Way {
    pub(crate) fn of(self, statement: &Statement) -> Sent {
        let mut taken = Parameters(vec![]);
        let mut statement = statement.clone();
        if self == Way::Parameters {
            statement.walk(&mut taken);
        }
        Sent { sql: statement.to_string(), parameters: taken.0, simple: self == Way::Simple }
    }
}

/// A visitor that replaces a statement's literals with parameters, and collects their values.
struct Parameters(Vec<(u32, Option<String>)>);

impl Visitor for Parameters {
    fn expr(&mut self, expr: &mut Expr) {
        if let Expr::Literal { text, ty } = expr
            && let Some((oid, value)) = parameter(text, *ty)
        {
            self.0.push((oid, value));
            *text = format!("${}", self.0.len());
        }
    }
}

/// Converts a literal to a parameter: its type's oid and its value. Returns `None` for types that drivers seldom send.
fn parameter(text: &str, ty: Type) -> Option<(u32, Option<String>)> {
    let oid = match ty {
        Type::SmallInt => 21,
        Type::Int => 23,
        Type::BigInt => 20,
        Type::Float => 701,
        Type::Text => 25,
        Type::Bool => 16,
        Type::Date => 1082,
        Type::Timestamp => 1114,
        Type::Instant => 1184,
        Type::Numeric | Type::Interval => return None,
    };
    let text = text.split("::").next().unwrap_or(text).trim_start_matches(ty.name()).trim();
    let text = text.trim_start_matches('(').trim_end_matches(')');
    if text == "DEFAULT" {
        return None;
    }
    let quoted = text.strip_prefix('\'').and_then(|text| text.strip_suffix('\''));
    Some((oid, (text != "NULL").then(|| quoted.map_or(text.to_string(), |text| text.replace("''", "'")))))
}
