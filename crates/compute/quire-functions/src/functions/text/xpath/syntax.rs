//! Parses the expressions of XPath 1.0.

use quire_error::{SqlError, sqlstate};
use xmlparser::XmlCharExt;

use super::tree::BLANKS;
use super::value::number_of;

/// The SQLSTATE of a wrong expression, as in PostgreSQL 18.
pub(super) const INVALID_ARGUMENT_FOR_XQUERY: &str = "10608";
/// The deepest nesting of parentheses, predicates and calls. Only these deepen the recursion, by about a dozen frames each.
const DEPTH_MAX: usize = 200;
/// The length of the longest expression. Its parsed form takes up to a hundred times as much memory.
const BYTES_MAX: usize = 1 << 20;

pub(super) enum Expr<'e> {
    Number(f64),
    Literal(&'e str),
    Variable(&'e str),
    Root,
    /// The context node.
    Here,
    Call(&'e str, Vec<Expr<'e>>),
    /// Operators of one precedence, which apply from left to right. A list keeps a long chain from being a deep tree.
    Chain(Box<Expr<'e>>, Vec<(Operator, Expr<'e>)>),
    Union(Vec<Expr<'e>>),
    /// A node set, the predicates that filter it as a whole, and the steps that lead on from it.
    Path(Box<Expr<'e>>, Vec<Expr<'e>>, Vec<Step<'e>>),
}

impl Expr<'_> {
    /// Whether the expression's form shows that its value is a node set.
    pub(super) fn is_node_set(&self) -> bool {
        matches!(self, Expr::Root | Expr::Here | Expr::Union(_) | Expr::Path(..))
    }

    /// Whether the expression calls `last()` for its own context. A predicate within the expression has another context.
    pub(super) fn needs_size(&self) -> bool {
        match self {
            Expr::Call(name, arguments) => *name == "last" || arguments.iter().any(Expr::needs_size),
            Expr::Chain(first, others) => first.needs_size() || others.iter().any(|(_, operand)| operand.needs_size()),
            Expr::Union(paths) => paths.iter().any(Expr::needs_size),
            Expr::Path(start, ..) => start.needs_size(),
            Expr::Number(_) | Expr::Literal(_) | Expr::Variable(_) | Expr::Root | Expr::Here => false,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operator {
    Or,
    And,
    Equal,
    Unequal,
    Less,
    AtMost,
    Greater,
    AtLeast,
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulo,
}

/// The binary operators by rising precedence. A symbol comes before any shorter one with which it begins.
const LEVELS: [&[(&str, Operator)]; 6] = [
    &[("or", Operator::Or)],
    &[("and", Operator::And)],
    &[("=", Operator::Equal), ("!=", Operator::Unequal)],
    &[("<=", Operator::AtMost), ("<", Operator::Less), (">=", Operator::AtLeast), (">", Operator::Greater)],
    &[("+", Operator::Add), ("-", Operator::Subtract)],
    &[("*", Operator::Multiply), ("div", Operator::Divide), ("mod", Operator::Modulo)],
];

pub(super) struct Step<'e> {
    pub(super) axis: Axis,
    pub(super) test: Test<'e>,
    pub(super) predicates: Vec<Expr<'e>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Axis {
    Ancestor,
    AncestorOrSelf,
    Attribute,
    Child,
    Descendant,
    DescendantOrSelf,
    Following,
    FollowingSibling,
    Parent,
    Preceding,
    PrecedingSibling,
    Itself,
}

#[derive(Clone, Copy)]
pub(super) enum Test<'e> {
    Node,
    Text,
    Comment,
    /// A processing instruction with this target, or with any.
    Instruction(Option<&'e str>),
    /// A prefix, which may be empty, and a local name, which may be `*`.
    Name(&'e str, &'e str),
}

pub(super) fn parse(text: &str) -> Result<Expr<'_>, SqlError> {
    if text.len() > BYTES_MAX {
        return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, format!("XPath expression is longer than {BYTES_MAX} bytes")));
    }
    let mut parser = Parser { rest: text, depth: 0 };
    let expr = parser.expr()?;
    if parser.ahead().is_empty() { Ok(expr) } else { Err(invalid("Invalid expression")) }
}

fn invalid(detail: &str) -> SqlError {
    SqlError::new(INVALID_ARGUMENT_FOR_XQUERY, "invalid XPath expression").with_detail(detail)
}

/// Returns the error for an expression that parses but cannot be evaluated.
pub(super) fn failed(detail: &str) -> SqlError {
    SqlError::new(INVALID_ARGUMENT_FOR_XQUERY, "could not create XPath object").with_detail(detail)
}

/// Returns the length of the name without a colon with which a text begins.
fn name_length(text: &str) -> usize {
    if !text.starts_with(|first: char| first.is_xml_name_start()) {
        return 0;
    }
    text.find(|next: char| next == ':' || !next.is_xml_name()).unwrap_or(text.len())
}

fn any_node<'e>(axis: Axis) -> Step<'e> {
    Step { axis, test: Test::Node, predicates: vec![] }
}

struct Parser<'e> {
    rest: &'e str,
    depth: usize,
}

impl<'e> Parser<'e> {
    /// Skips white space, and returns the text after it.
    fn ahead(&mut self) -> &'e str {
        self.rest = self.rest.trim_start_matches(BLANKS);
        self.rest
    }

    fn advance(&mut self, bytes: usize) -> &'e str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest;
        taken
    }

    fn take(&mut self, symbol: &str) -> bool {
        let is_next = self.ahead().starts_with(symbol);
        if is_next {
            self.advance(symbol.len());
        }
        is_next
    }

    fn close(&mut self) -> Result<(), SqlError> {
        if self.take(")") { Ok(()) } else { Err(invalid("Invalid expression")) }
    }

    fn expr(&mut self) -> Result<Expr<'e>, SqlError> {
        if self.depth == DEPTH_MAX {
            let message = format!("XPath expression is nested more than {DEPTH_MAX} levels deep");
            return Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, message));
        }
        self.depth += 1;
        let expr = self.chain(0)?;
        self.depth -= 1;
        Ok(expr)
    }

    fn chain(&mut self, level: usize) -> Result<Expr<'e>, SqlError> {
        let Some(operators) = LEVELS.get(level) else { return self.signed() };
        let (first, mut others) = (self.chain(level + 1)?, vec![]);
        while let Some(&(_, operator)) = operators.iter().find(|(symbol, _)| self.take(symbol)) {
            others.push((operator, self.chain(level + 1)?));
        }
        Ok(if others.is_empty() { first } else { Expr::Chain(Box::new(first), others) })
    }

    /// Parses a union after any number of minus signs, which become one multiplication.
    fn signed(&mut self) -> Result<Expr<'e>, SqlError> {
        let mut sign: Option<f64> = None;
        while self.take("-") {
            sign = Some(-sign.unwrap_or(1.0));
        }
        let mut paths = vec![self.path()?];
        while self.take("|") {
            paths.push(self.path()?);
        }
        let union = if paths.len() == 1 { paths.remove(0) } else { Expr::Union(paths) };
        Ok(match sign {
            Some(sign) => Expr::Chain(Box::new(union), vec![(Operator::Multiply, Expr::Number(sign))]),
            None => union,
        })
    }

    fn path(&mut self) -> Result<Expr<'e>, SqlError> {
        let (start, predicates, mut steps) = if let Some(primary) = self.primary()? {
            (primary, self.predicates()?, vec![])
        } else if let Some(after) = self.ahead().strip_prefix('/') {
            let next = after.trim_start_matches(BLANKS);
            if !after.starts_with('/') && !next.starts_with(['*', '@', '.']) && name_length(next) == 0 {
                self.advance(1);
                return Ok(Expr::Root);
            }
            (Expr::Root, vec![], vec![])
        } else {
            (Expr::Here, vec![], vec![self.step()?])
        };
        loop {
            if self.take("//") {
                steps.push(any_node(Axis::DescendantOrSelf));
            } else if !self.take("/") {
                break;
            }
            steps.push(self.step()?);
        }
        Ok(if predicates.is_empty() && steps.is_empty() { start } else { Expr::Path(Box::new(start), predicates, steps) })
    }

    /// Parses a constant, a variable, a call or an expression in parentheses, if one comes next.
    fn primary(&mut self) -> Result<Option<Expr<'e>>, SqlError> {
        if self.take("(") {
            let inner = self.expr()?;
            self.close()?;
            return Ok(Some(inner));
        }
        if self.take("$") {
            let name = self.qualified_name();
            return if name.is_empty() { Err(invalid("Expected $ for variable reference")) } else { Ok(Some(Expr::Variable(name))) };
        }
        if let Some(constant) = self.literal()?.map(Expr::Literal).or_else(|| self.number().map(Expr::Number)) {
            return Ok(Some(constant));
        }
        let (before, name) = (self.rest, self.qualified_name());
        if matches!(name, "" | "node" | "text" | "comment" | "processing-instruction") || !self.take("(") {
            self.rest = before;
            return Ok(None);
        }
        let mut arguments = vec![];
        if !self.take(")") {
            arguments.push(self.expr()?);
            while self.take(",") {
                arguments.push(self.expr()?);
            }
            self.close()?;
        }
        Ok(Some(Expr::Call(name, arguments)))
    }

    fn literal(&mut self) -> Result<Option<&'e str>, SqlError> {
        let Some(quote) = self.ahead().chars().next().filter(|first| matches!(first, '"' | '\'')) else { return Ok(None) };
        let text: &'e str = self.rest;
        let (literal, rest) = text[1..].split_once(quote).ok_or_else(|| invalid("Unfinished literal"))?;
        self.rest = rest;
        Ok(Some(literal))
    }

    fn number(&mut self) -> Option<f64> {
        let text = self.ahead();
        let is_digit = |next: char| next.is_ascii_digit();
        if !text.strip_prefix('.').unwrap_or(text).starts_with(is_digit) {
            return None;
        }
        let mut rest = text.trim_start_matches(is_digit);
        rest = rest.strip_prefix('.').unwrap_or(rest).trim_start_matches(is_digit);
        let exponent = rest.strip_prefix(['e', 'E']).map(|after| after.strip_prefix(['+', '-']).unwrap_or(after));
        if let Some(digits) = exponent.filter(|digits| digits.starts_with(is_digit)) {
            rest = digits.trim_start_matches(is_digit);
        }
        Some(number_of(self.advance(text.len() - rest.len())))
    }

    /// Consumes a name with its prefix, if it has one. Returns an empty text if no name comes next.
    fn qualified_name(&mut self) -> &'e str {
        let first = name_length(self.rest);
        let second = self.rest[first..].strip_prefix(':').map_or(0, name_length);
        self.advance(if first > 0 && second > 0 { first + 1 + second } else { first })
    }

    fn step(&mut self) -> Result<Step<'e>, SqlError> {
        if self.take("..") {
            return Ok(any_node(Axis::Parent));
        }
        if self.take(".") {
            return Ok(any_node(Axis::Itself));
        }
        Ok(Step { axis: self.axis()?, test: self.test()?, predicates: self.predicates()? })
    }

    fn axis(&mut self) -> Result<Axis, SqlError> {
        if self.take("@") {
            return Ok(Axis::Attribute);
        }
        let (before, name) = (self.rest, self.qualified_name());
        if !self.take("::") {
            self.rest = before;
            return Ok(Axis::Child);
        }
        Ok(match name {
            "ancestor" => Axis::Ancestor,
            "ancestor-or-self" => Axis::AncestorOrSelf,
            "attribute" => Axis::Attribute,
            "child" => Axis::Child,
            "descendant" => Axis::Descendant,
            "descendant-or-self" => Axis::DescendantOrSelf,
            "following" => Axis::Following,
            "following-sibling" => Axis::FollowingSibling,
            "parent" => Axis::Parent,
            "preceding" => Axis::Preceding,
            "preceding-sibling" => Axis::PrecedingSibling,
            "self" => Axis::Itself,
            "namespace" => return Err(SqlError::unsupported("the namespace axis of XPath")),
            _ => return Err(invalid("Invalid expression")),
        })
    }

    fn test(&mut self) -> Result<Test<'e>, SqlError> {
        if self.take("*") {
            return Ok(Test::Name("", "*"));
        }
        let name = self.qualified_name();
        if name.is_empty() {
            return Err(invalid("Invalid expression"));
        }
        if let Some((prefix, local)) = name.split_once(':') {
            return Ok(Test::Name(prefix, local));
        }
        if self.take(":*") {
            return Ok(Test::Name(name, "*"));
        }
        if !self.take("(") {
            return Ok(Test::Name("", name));
        }
        let test = match name {
            "node" => Test::Node,
            "text" => Test::Text,
            "comment" => Test::Comment,
            "processing-instruction" => Test::Instruction(self.literal()?),
            _ => return Err(invalid("Invalid expression")),
        };
        self.close()?;
        Ok(test)
    }

    fn predicates(&mut self) -> Result<Vec<Expr<'e>>, SqlError> {
        let mut predicates = vec![];
        while self.take("[") {
            predicates.push(self.expr()?);
            if !self.take("]") {
                return Err(invalid("Invalid predicate"));
            }
        }
        Ok(predicates)
    }
}
