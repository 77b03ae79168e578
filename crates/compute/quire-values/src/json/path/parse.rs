//! A recursive-descent parser for SQL/JSON paths. Operators that bind tighter are parsed further down.

use quire_error::{SqlError, sqlstate};
use quire_types::{Arithmetic, Comparison};

use super::lex::{Lexer, Token};
use super::{Head, Method, MomentType, Node, Path, Step};
use crate::json::{canonical, quoted};

/// The maximum nesting depth of a `jsonpath`. Each level takes about a dozen stack frames.
const DEPTH_MAX: usize = 100;

type ParseResult = Result<Node, SqlError>;

pub(super) fn parse(text: &str) -> Result<Path, SqlError> {
    let mut parser = Parser { lexer: Lexer::new(text), token: Token::End, depth: 0, in_filter: 0, in_subscript: 0 };
    parser.advance()?;
    if parser.token == Token::End {
        return Err(SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("invalid input syntax for type jsonpath: \"{text}\"")));
    }
    let is_strict = parser.takes_word("strict")?;
    if !is_strict {
        parser.takes_word("lax")?;
    }
    let root = parser.any()?;
    if parser.token == Token::End { Ok(Path { is_strict, root }) } else { Err(parser.unexpected()) }
}

struct Parser<'a> {
    lexer: Lexer<'a>,
    token: Token,
    depth: usize,
    /// The number of enclosing `jsonpath` filters. `@` is valid only inside a filter.
    in_filter: usize,
    in_subscript: usize,
}

impl Parser<'_> {
    fn advance(&mut self) -> Result<(), SqlError> {
        self.token = self.lexer.next()?;
        Ok(())
    }

    fn unexpected(&self) -> SqlError {
        self.lexer.error("syntax error")
    }

    fn takes(&mut self, symbol: &str) -> Result<bool, SqlError> {
        let is_there = matches!(&self.token, Token::Symbol(found) if *found == symbol);
        if is_there {
            self.advance()?;
        }
        Ok(is_there)
    }

    fn expect(&mut self, symbol: &str) -> Result<(), SqlError> {
        if self.takes(symbol)? { Ok(()) } else { Err(self.unexpected()) }
    }

    /// Whether the current token is the keyword `wanted`, ignoring case.
    fn is_word(&self, wanted: &str) -> bool {
        matches!(&self.token, Token::Word(word) if word.eq_ignore_ascii_case(wanted))
    }

    fn takes_word(&mut self, word: &str) -> Result<bool, SqlError> {
        let is_there = self.is_word(word);
        if is_there {
            self.advance()?;
        }
        Ok(is_there)
    }

    /// Parses a `jsonpath` expression, which may be a value or a predicate.
    fn any(&mut self) -> ParseResult {
        if self.depth == DEPTH_MAX {
            return Err(self.lexer.error("memory exhausted"));
        }
        self.depth += 1;
        let parsed = self.or();
        self.depth -= 1;
        parsed
    }

    fn condition(&mut self) -> ParseResult {
        let node = self.any()?;
        if node.is_condition() { Ok(node) } else { Err(self.unexpected()) }
    }

    fn value(&mut self) -> ParseResult {
        let node = self.any()?;
        if node.is_condition() { Err(self.unexpected()) } else { Ok(node) }
    }

    fn or(&mut self) -> ParseResult {
        let mut left = self.and()?;
        while left.is_condition() && self.takes("||")? {
            let right = self.and()?;
            left = self.joined(Head::Or, left, right)?;
        }
        Ok(left)
    }

    fn and(&mut self) -> ParseResult {
        let mut left = self.comparison()?;
        while left.is_condition() && self.takes("&&")? {
            let right = self.comparison()?;
            left = self.joined(Head::And, left, right)?;
        }
        Ok(left)
    }

    fn joined(&self, of: fn(Box<Node>, Box<Node>) -> Head, left: Node, right: Node) -> ParseResult {
        if right.is_condition() { Ok(plain(of(Box::new(left), Box::new(right)))) } else { Err(self.unexpected()) }
    }

    fn comparison(&mut self) -> ParseResult {
        let left = self.sum()?;
        if left.is_condition() {
            return Ok(left);
        }
        let op = match &self.token {
            Token::Symbol("==") => Comparison::Equal,
            Token::Symbol("!=" | "<>") => Comparison::NotEqual,
            Token::Symbol("<") => Comparison::Less,
            Token::Symbol("<=") => Comparison::LessOrEqual,
            Token::Symbol(">") => Comparison::Greater,
            Token::Symbol(">=") => Comparison::GreaterOrEqual,
            Token::Word(word) if word.eq_ignore_ascii_case("starts") => return self.starts_with(left),
            Token::Word(word) if word.eq_ignore_ascii_case("like_regex") => return self.like_regex(left),
            _ => return Ok(left),
        };
        self.advance()?;
        let right = self.sum()?;
        if right.is_condition() {
            return Err(self.unexpected());
        }
        Ok(plain(Head::Comparison(op, Box::new(left), Box::new(right))))
    }

    fn starts_with(&mut self, left: Node) -> ParseResult {
        self.advance()?;
        if !self.takes_word("with")? {
            return Err(self.unexpected());
        }
        let initial = match &self.token {
            Token::String(text) => Head::Constant(quoted(text)),
            Token::Variable(name) => Head::Variable(name.clone()),
            _ => return Err(self.unexpected()),
        };
        self.advance()?;
        Ok(plain(Head::StartsWith(Box::new(left), Box::new(plain(initial)))))
    }

    fn like_regex(&mut self, left: Node) -> ParseResult {
        self.advance()?;
        let pattern = self.text()?;
        let given = if self.takes_word("flag")? { self.text()? } else { String::new() };
        if let Some(other) = given.chars().find(|flag| !"ismxq".contains(*flag)) {
            let detail = format!("Unrecognized flag character \"{other}\" in LIKE_REGEX predicate.");
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "invalid input syntax for type jsonpath").with_detail(detail));
        }
        let flags: String = "ismxq".chars().filter(|flag| given.contains(*flag)).collect();
        // A stored path must be readable in every session, so `quire.strict_sql` counts only when the path runs.
        crate::regexp::path_pattern(&pattern, &flags, true)?;
        Ok(plain(Head::LikeRegex(Box::new(left), pattern, flags)))
    }

    fn text(&mut self) -> Result<String, SqlError> {
        let Token::String(text) = &self.token else { return Err(self.unexpected()) };
        let text = text.clone();
        self.advance()?;
        Ok(text)
    }

    fn sum(&mut self) -> ParseResult {
        self.operations(&[("+", Arithmetic::Add), ("-", Arithmetic::Subtract)], Parser::product)
    }

    fn product(&mut self) -> ParseResult {
        self.operations(&[("*", Arithmetic::Multiply), ("/", Arithmetic::Divide), ("%", Arithmetic::Modulo)], Parser::signed)
    }

    fn operations(&mut self, ops: &[(&str, Arithmetic)], operand: fn(&mut Self) -> ParseResult) -> ParseResult {
        let mut left = operand(self)?;
        // The stored text has parentheses around each operation, and must parse again within the depth limit.
        for depth in self.depth.. {
            if left.is_condition() {
                break;
            }
            let found = ops.iter().find(|(symbol, _)| matches!(&self.token, Token::Symbol(found) if found == symbol));
            let Some((_, op)) = found else { break };
            if depth + 1 >= DEPTH_MAX {
                return Err(self.lexer.error("memory exhausted"));
            }
            self.advance()?;
            let right = operand(self)?;
            if right.is_condition() {
                return Err(self.unexpected());
            }
            left = plain(Head::Arithmetic(*op, Box::new(left), Box::new(right)));
        }
        Ok(left)
    }

    fn signed(&mut self) -> ParseResult {
        let sign = match self.token {
            Token::Symbol("+") => '+',
            Token::Symbol("-") => '-',
            _ => return self.accessed(),
        };
        if self.depth == DEPTH_MAX {
            return Err(self.lexer.error("memory exhausted"));
        }
        self.advance()?;
        self.depth += 1;
        let operand = self.signed()?;
        self.depth -= 1;
        match &operand.head {
            _ if operand.is_condition() => Err(self.unexpected()),
            // A sign is folded into a number literal.
            Head::Constant(number) if operand.steps.is_empty() && is_number(number) => {
                Ok(plain(Head::Constant(match number.strip_prefix('-') {
                    _ if sign == '+' => number.clone(),
                    Some(positive) => positive.to_string(),
                    None => canonical(&format!("-{number}"))?,
                })))
            }
            _ => Ok(plain(Head::Sign(sign, Box::new(operand)))),
        }
    }

    fn accessed(&mut self) -> ParseResult {
        let is_nested = matches!(self.token, Token::Symbol("("));
        let mut node = if is_nested { self.nested()? } else { self.primary()? };
        // Steps may follow a predicate only if it is in parentheses.
        if node.is_condition() && !is_nested {
            return Ok(node);
        }
        while let Some(step) = self.step()? {
            node.steps.push(step);
        }
        Ok(node)
    }

    fn nested(&mut self) -> ParseResult {
        self.expect("(")?;
        let node = self.any()?;
        self.expect(")")?;
        if node.is_condition() && self.is_word("is") {
            self.advance()?;
            return if self.takes_word("unknown")? { Ok(plain(Head::IsUnknown(Box::new(node)))) } else { Err(self.unexpected()) };
        }
        Ok(node)
    }

    fn primary(&mut self) -> ParseResult {
        let head = match &self.token {
            Token::Symbol("$") => Head::Root,
            Token::Symbol("@") if self.in_filter > 0 => Head::Current,
            Token::Symbol("@") => return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "@ is not allowed in root expressions")),
            Token::Symbol("!") => {
                self.advance()?;
                let operand = if self.is_word("exists") { self.primary()? } else { self.nested()? };
                return if operand.is_condition() { Ok(plain(Head::Not(Box::new(operand)))) } else { Err(self.unexpected()) };
            }
            Token::Variable(name) => Head::Variable(name.clone()),
            Token::String(text) => Head::Constant(quoted(text)),
            Token::Number(number, _) => Head::Constant(constant(number)?),
            Token::Word(word) if matches!(word.as_str(), "true" | "false" | "null") => Head::Constant(word.clone()),
            Token::Word(word) if word.eq_ignore_ascii_case("last") => {
                if self.in_subscript == 0 {
                    return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "LAST is allowed only in array subscripts"));
                }
                Head::Last
            }
            Token::Word(word) if word.eq_ignore_ascii_case("exists") => {
                self.advance()?;
                self.expect("(")?;
                let path = self.value()?;
                self.expect(")")?;
                return Ok(plain(Head::Exists(Box::new(path))));
            }
            _ => return Err(self.unexpected()),
        };
        self.advance()?;
        Ok(plain(head))
    }

    fn step(&mut self) -> Result<Option<Step>, SqlError> {
        if self.takes("?")? {
            self.expect("(")?;
            self.in_filter += 1;
            let condition = self.condition()?;
            self.in_filter -= 1;
            self.expect(")")?;
            return Ok(Some(Step::Filter(Box::new(condition))));
        }
        if self.takes("[")? {
            return self.items().map(Some);
        }
        if self.takes(".")? { self.member().map(Some) } else { Ok(None) }
    }

    fn items(&mut self) -> Result<Step, SqlError> {
        if self.takes("*")? {
            self.expect("]")?;
            return Ok(Step::AnyItem);
        }
        self.in_subscript += 1;
        let mut items = vec![];
        loop {
            let from = self.value()?;
            let to = if self.takes_word("to")? { Some(self.value()?) } else { None };
            items.push((from, to));
            if !self.takes(",")? {
                break;
            }
        }
        self.in_subscript -= 1;
        self.expect("]")?;
        Ok(Step::Items(items))
    }

    fn member(&mut self) -> Result<Step, SqlError> {
        if self.takes("*")? {
            return Ok(Step::AnyKey);
        }
        if self.takes("**")? {
            return self.depths();
        }
        let (name, is_quoted) = match &self.token {
            Token::Word(name) => (name.clone(), false),
            Token::String(name) => (name.clone(), true),
            _ => return Err(self.unexpected()),
        };
        if is_quoted || !self.lexer.is_before('(') {
            self.advance()?;
            return Ok(Step::Key(name));
        }
        let is_called = |method: &&Method| name.eq_ignore_ascii_case(method.name());
        let method = Method::ALL.iter().find(is_called).copied();
        let moment = MomentType::ALL.into_iter().find(|ty| name.eq_ignore_ascii_case(ty.method()));
        let is_decimal = name.eq_ignore_ascii_case("decimal");
        self.advance()?;
        if method.is_none() && moment.is_none() && !is_decimal && !name.eq_ignore_ascii_case("datetime") {
            return Err(self.unexpected());
        }
        self.expect("(")?;
        let step = match (method, &self.token) {
            (Some(method), _) => Step::Method(method),
            (None, Token::Number(..)) if let Some(ty) = moment.filter(|ty| *ty != MomentType::Date) => {
                Step::Moment(ty, Some(self.method_argument()?))
            }
            (None, _) if let Some(ty) = moment => Step::Moment(ty, None),
            (None, _) if is_decimal => Step::Decimal(self.decimal_limits()?),
            (None, Token::String(_)) => Step::Datetime(Some(self.text()?)),
            (None, _) => Step::Datetime(None),
        };
        self.expect(")")?;
        Ok(step)
    }

    /// Parses the precision and the scale of `.decimal()`, both of which are optional and may have a sign.
    fn decimal_limits(&mut self) -> Result<Vec<i64>, SqlError> {
        let mut limits = vec![];
        let mut has_more = self.token != Token::Symbol(")");
        while has_more {
            let is_negative = !self.takes("+")? && self.takes("-")?;
            let number = self.method_argument()?;
            limits.push(if is_negative { -number } else { number });
            has_more = self.takes(",")?;
        }
        if limits.len() > 2 {
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "invalid input syntax for type jsonpath")
                .with_detail(".decimal() can only have an optional precision[,scale]."));
        }
        Ok(limits)
    }

    fn method_argument(&mut self) -> Result<i64, SqlError> {
        let Token::Number(number, true) = &self.token else { return Err(self.unexpected()) };
        let number = number.parse::<i64>().map_err(|_| {
            SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, format!("value \"{number}\" is out of range for type bigint"))
        })?;
        self.advance()?;
        Ok(number)
    }

    fn depths(&mut self) -> Result<Step, SqlError> {
        if !self.takes("{")? {
            return Ok(Step::Depths(0, u32::MAX));
        }
        let from = self.depth()?;
        let to = if self.takes_word("to")? { self.depth()? } else { from };
        self.expect("}")?;
        Ok(Step::Depths(from, to))
    }

    fn depth(&mut self) -> Result<u32, SqlError> {
        let depth = match &self.token {
            Token::Number(number, true) => number.parse().map_err(|_| {
                SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, format!("value \"{number}\" is out of range for type integer"))
            })?,
            Token::Word(word) if word.eq_ignore_ascii_case("last") => u32::MAX,
            _ => return Err(self.unexpected()),
        };
        self.advance()?;
        Ok(depth)
    }
}

fn plain(head: Head) -> Node {
    Node { head, steps: vec![] }
}

fn is_number(constant: &str) -> bool {
    constant.starts_with(|c: char| c == '-' || c.is_ascii_digit())
}

/// Normalizes a `jsonpath` number literal, which may begin or end with its decimal point, to `jsonb` form.
fn constant(number: &str) -> Result<String, SqlError> {
    let (mantissa, exponent) = number.split_at(number.find(['e', 'E']).unwrap_or(number.len()));
    let whole = if mantissa.starts_with('.') { "0" } else { "" };
    canonical(&format!("{whole}{}{exponent}", mantissa.strip_suffix('.').unwrap_or(mantissa)))
}
