//! `tsquery`: lexemes joined by operators, in text and binary formats.

use quire_error::sqlstate;

use super::lexemes::{Bytes, Words, is_space, quoted};
use super::{WEIGHTS, weight};
use crate::ValueError;

/// The maximum nesting of parentheses and negations in a `tsquery`. PostgreSQL also has a limit.
const LEVELS_MAX: usize = 500;
/// The greatest distance of the phrase operator `<N>`.
pub const DISTANCE_MAX: u16 = 16_384;

/// A lexeme in a `tsquery`, with its prefix and weight restrictions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Word {
    pub text: String,
    /// Whether the word has `:*`, and so matches all lexemes that begin with it.
    pub is_prefix: bool,
    /// A bit mask of the `tsvector` weights (A to D) that a query word matches. 0 means any weight.
    pub weights: u8,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Node {
    Word(Word),
    Not(Box<Node>),
    And(Vec<Node>),
    Or(Vec<Node>),
    /// A phrase: a first operand, and further operands, each with its distance from the previous one.
    Phrase(Box<Node>, Vec<(u16, Node)>),
}

/// A `tsquery`. An empty query matches nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Query(pub Option<Node>);

/// The precedence of `|`, the `tsquery` operator that binds most loosely.
const OR: u8 = 1;
const AND: u8 = 2;
const PHRASE: u8 = 3;
const NOT: u8 = 4;

/// The codes of the `tsquery` operators in the binary format, in order of precedence.
const OPERATORS: [u8; 4] = [3, 2, 4, 1];

/// Joins two `tsquery` nodes with AND or OR, and flattens operands that have the same operator.
fn row(one: Node, other: Node, make: fn(Vec<Node>) -> Node, parts: fn(Node) -> Result<Vec<Node>, Node>) -> Node {
    let of = |node| parts(node).unwrap_or_else(|node| vec![node]);
    let mut all = of(one);
    all.extend(of(other));
    make(all)
}

impl Node {
    pub fn and(self, other: Node) -> Node {
        row(self, other, Node::And, |node| if let Node::And(parts) = node { Ok(parts) } else { Err(node) })
    }

    pub fn or(self, other: Node) -> Node {
        row(self, other, Node::Or, |node| if let Node::Or(parts) = node { Ok(parts) } else { Err(node) })
    }

    /// Builds the phrase `self <distance> other`.
    pub fn followed_by(self, distance: u16, other: Node) -> Node {
        match self {
            Node::Phrase(first, mut rest) => {
                rest.push((distance, other));
                Node::Phrase(first, rest)
            }
            first => Node::Phrase(Box::new(first), vec![(distance, other)]),
        }
    }

    fn priority(&self) -> u8 {
        match self {
            Node::Or(_) => OR,
            Node::And(_) => AND,
            Node::Phrase(..) => PHRASE,
            Node::Not(_) => NOT,
            Node::Word(_) => NOT + 1,
        }
    }

    /// Appends a `tsquery` node as text, in parentheses if it binds more loosely than the precedence `around`.
    fn write(&self, around: u8, out: &mut String) {
        let in_parentheses = self.priority() < around;
        out.push_str(if in_parentheses { "( " } else { "" });
        match self {
            Node::Word(word) => word.write(out),
            Node::Not(inner) => {
                out.push('!');
                inner.write(NOT, out);
            }
            Node::And(parts) | Node::Or(parts) => {
                for (i, part) in parts.iter().enumerate() {
                    out.push_str(if i == 0 {
                        ""
                    } else if let Node::And(_) = self {
                        " & "
                    } else {
                        " | "
                    });
                    part.write(self.priority(), out);
                }
            }
            Node::Phrase(first, rest) => {
                first.write(PHRASE, out);
                for (distance, part) in rest {
                    out.push_str(&if *distance == 1 { " <-> ".to_string() } else { format!(" <{distance}> ") });
                    // The phrase operator is not associative, so a phrase on the right needs parentheses.
                    part.write(NOT, out);
                }
            }
        }
        out.push_str(if in_parentheses { " )" } else { "" });
    }

    /// Counts the words and operators of a query as PostgreSQL does, for which AND, OR and phrase operators are binary.
    pub fn count(&self) -> usize {
        match self {
            Node::Word(_) => 1,
            Node::Not(inner) => 1 + inner.count(),
            Node::And(parts) | Node::Or(parts) => parts.len() - 1 + parts.iter().map(Node::count).sum::<usize>(),
            Node::Phrase(first, rest) => rest.len() + first.count() + rest.iter().map(|(_, part)| part.count()).sum::<usize>(),
        }
    }

    /// Collects all words of a `tsquery`, from left to right.
    pub(crate) fn words<'a>(&'a self, found: &mut Vec<&'a Word>) {
        match self {
            Node::Word(word) => found.push(word),
            Node::Not(inner) => inner.words(found),
            Node::And(parts) | Node::Or(parts) => parts.iter().for_each(|part| part.words(found)),
            Node::Phrase(first, rest) => {
                first.words(found);
                rest.iter().for_each(|(_, part)| part.words(found));
            }
        }
    }

    /// Appends a `tsquery` node in binary format: the operator, then its right operand, then its left.
    fn write_binary(&self, out: &mut Vec<u8>) {
        let operator = |priority: u8, out: &mut Vec<u8>| out.extend_from_slice(&[2, OPERATORS[usize::from(priority) - 1]]);
        match self {
            Node::Word(word) => {
                out.extend_from_slice(&[1, word.weights, u8::from(word.is_prefix)]);
                out.extend_from_slice(word.text.as_bytes());
                out.push(0);
            }
            Node::Not(inner) => {
                operator(NOT, out);
                inner.write_binary(out);
            }
            Node::And(parts) | Node::Or(parts) => {
                for part in parts[1..].iter().rev() {
                    operator(self.priority(), out);
                    part.write_binary(out);
                }
                parts[0].write_binary(out);
            }
            Node::Phrase(first, rest) => {
                for (distance, part) in rest.iter().rev() {
                    operator(PHRASE, out);
                    out.extend_from_slice(&distance.to_be_bytes());
                    part.write_binary(out);
                }
                first.write_binary(out);
            }
        }
    }
}

impl Word {
    pub(super) fn plain(text: &str) -> Word {
        Word { text: text.to_string(), is_prefix: false, weights: 0 }
    }

    fn write(&self, out: &mut String) {
        out.push_str(&quoted(&self.text));
        if self.weights != 0 || self.is_prefix {
            out.push_str(if self.is_prefix { ":*" } else { ":" });
            out.extend((0..4).rev().filter(|weight| self.weights >> weight & 1 == 1).map(|weight| WEIGHTS[weight]));
        }
    }
}

impl Query {
    /// Parses a `tsquery` literal.
    pub fn read(text: &str) -> Result<Query, ValueError> {
        Query::read_with(text, &mut |word| Part::of(Some(Node::Word(word))))
    }

    /// Parses a `tsquery`, and replaces each word with the result of `of`, which may be empty.
    pub(crate) fn read_with(text: &str, of: &mut dyn FnMut(Word) -> Part) -> Result<Query, ValueError> {
        let mut reader = Reader { words: Words { text, rest: text, in_query: true }, level: 0, of };
        if text.trim_start_matches(is_space).is_empty() {
            return Ok(Query(None));
        }
        let whole = reader.operators(OR)?;
        if reader.next_non_blank().is_some() { Err(reader.words.wrong()) } else { Ok(Query(whole.node)) }
    }

    /// Formats the `tsquery` as PostgreSQL prints it.
    pub fn write(&self) -> String {
        let mut out = String::new();
        self.0.iter().for_each(|node| node.write(0, &mut out));
        out
    }

    pub fn write_binary(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&(self.0.as_ref().map_or(0, Node::count) as i32).to_be_bytes());
        self.0.iter().for_each(|node| node.write_binary(out));
    }

    pub(crate) fn read_binary(bytes: &[u8]) -> Result<Query, ValueError> {
        let mut bytes = Bytes(bytes);
        let count = i32::from_be_bytes(bytes.take()?);
        let mut items = vec![];
        for _ in 0..count {
            items.push(Item::read(&mut bytes)?);
        }
        bytes.end()?;
        // In reverse order, each operator finds its operands on the stack, with the right one on top.
        let mut made: Vec<Node> = vec![];
        let malformed = || ValueError::new(sqlstate::INVALID_BINARY_REPRESENTATION, "malformed tsquery: operand not found");
        for item in items.into_iter().rev() {
            let node = match item {
                Item::Word(word) => Node::Word(word),
                Item::Not => Node::Not(Box::new(made.pop().ok_or_else(malformed)?)),
                Item::Between(operator, distance) => {
                    let (right, left) = (made.pop().ok_or_else(malformed)?, made.pop().ok_or_else(malformed)?);
                    match operator {
                        AND => left.and(right),
                        OR => left.or(right),
                        _ => left.followed_by(distance, right),
                    }
                }
            };
            made.push(node);
        }
        let node = made.pop();
        if !made.is_empty() {
            return Err(ValueError::new(sqlstate::INVALID_BINARY_REPRESENTATION, "malformed tsquery: extra nodes"));
        }
        let query = Query(node);
        if query.0.as_ref().is_some_and(|node| node.is_deeper_than(LEVELS_MAX)) { Err(too_deep()) } else { Ok(query) }
    }
}

impl Node {
    fn is_deeper_than(&self, levels: usize) -> bool {
        let Some(below) = levels.checked_sub(1) else { return true };
        match self {
            Node::Word(_) => false,
            Node::Not(inner) => inner.is_deeper_than(below),
            Node::And(parts) | Node::Or(parts) => parts.iter().any(|part| part.is_deeper_than(below)),
            Node::Phrase(first, rest) => first.is_deeper_than(below) || rest.iter().any(|(_, part)| part.is_deeper_than(below)),
        }
    }
}

fn too_deep() -> ValueError {
    ValueError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
}

/// A word or operator in the binary format of a `tsquery`.
enum Item {
    Word(Word),
    Not,
    Between(u8, u16),
}

impl Item {
    fn read(bytes: &mut Bytes) -> Result<Item, ValueError> {
        let [kind, first] = bytes.take()?;
        if kind == 1 {
            let [is_prefix] = bytes.take()?;
            if first > 15 {
                return Err(ValueError::new(sqlstate::INVALID_BINARY_REPRESENTATION, "invalid tsquery: invalid weight bitmap"));
            }
            return Ok(Item::Word(Word { text: bytes.text()?, is_prefix: is_prefix != 0, weights: first }));
        }
        let operator = OPERATORS.iter().position(|known| *known == first).filter(|_| kind == 2);
        match operator.map(|at| at as u8 + 1) {
            Some(NOT) => Ok(Item::Not),
            Some(PHRASE) => match u16::from_be_bytes(bytes.take()?) {
                distance @ ..=DISTANCE_MAX => Ok(Item::Between(PHRASE, distance)),
                _ => Err(ValueError::new(
                    sqlstate::INVALID_BINARY_REPRESENTATION,
                    format!("invalid tsquery: the distance of a phrase is more than {DISTANCE_MAX}"),
                )),
            },
            Some(operator) => Ok(Item::Between(operator, 0)),
            None => Err(ValueError::new(sqlstate::INVALID_BINARY_REPRESENTATION, format!("unrecognized tsquery node type: {kind}"))),
        }
    }
}

/// A part of a `tsquery` after stop words have been removed. The positions of removed words still count towards the distances of
/// neighbouring phrases.
#[derive(Debug, Default)]
pub(crate) struct Part {
    pub(crate) node: Option<Node>,
    before: u16,
    after: u16,
}

impl Part {
    pub(crate) fn of(node: Option<Node>) -> Part {
        Part { node, before: 0, after: 0 }
    }

    /// Builds the phrase `self <distance> other`, and adds the positions of removed stop words to the distance.
    pub(crate) fn followed_by(self, distance: u16, other: Part) -> Part {
        let sum = |of: [u16; 3]| of.into_iter().fold(0, u16::saturating_add).min(DISTANCE_MAX);
        match (self.node, other.node) {
            (Some(left), Some(right)) => {
                let node = left.followed_by(sum([self.after, distance, other.before]), right);
                Part { node: Some(node), before: self.before, after: other.after }
            }
            (Some(left), None) => Part { node: Some(left), before: self.before, after: sum([self.after, distance, other.after]) },
            (None, Some(right)) => Part { node: Some(right), before: sum([self.before, distance, other.before]), after: other.after },
            (None, None) => {
                let all = sum([self.before, distance, other.before]);
                Part { node: None, before: all, after: all }
            }
        }
    }

    fn joined(self, other: Part, join: fn(Node, Node) -> Node) -> Part {
        match (self.node, other.node) {
            (Some(left), Some(right)) => Part::of(Some(join(left, right))),
            (Some(left), None) => Part { node: Some(left), ..self },
            (None, Some(right)) => Part { node: Some(right), ..other },
            (None, None) => Part { node: None, before: self.before.max(other.before), after: self.after.max(other.after) },
        }
    }
}

struct Reader<'a, 'f> {
    words: Words<'a>,
    level: usize,
    /// The function that normalizes each word of a `tsquery`.
    of: &'f mut dyn FnMut(Word) -> Part,
}

impl Reader<'_, '_> {
    fn next_non_blank(&mut self) -> Option<char> {
        self.words.rest = self.words.rest.trim_start_matches(is_space);
        self.words.rest.chars().next()
    }

    /// Parses `tsquery` operands joined by operators of at least this precedence.
    fn operators(&mut self, priority: u8) -> Result<Part, ValueError> {
        if priority > PHRASE {
            return self.operand();
        }
        let mut left = self.operators(priority + 1)?;
        while let Some(distance) = self.operator(priority)? {
            let right = self.operators(priority + 1)?;
            left = match priority {
                OR => left.joined(right, Node::or),
                AND => left.joined(right, Node::and),
                _ => left.followed_by(distance, right),
            };
        }
        Ok(left)
    }

    /// Consumes the operator of this precedence if it is next, and returns its phrase distance, which is 0 for `&` and `|`.
    fn operator(&mut self, priority: u8) -> Result<Option<u16>, ValueError> {
        let expected = match priority {
            OR => '|',
            AND => '&',
            _ => '<',
        };
        if self.next_non_blank() != Some(expected) {
            return Ok(None);
        }
        self.words.take();
        if priority < PHRASE {
            return Ok(Some(0));
        }
        let (distance, rest) = self.words.rest.split_once('>').ok_or_else(|| self.words.wrong())?;
        let distance = match distance {
            "-" => 1,
            digits if !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit()) => {
                digits.parse().ok().filter(|distance| *distance <= DISTANCE_MAX).ok_or_else(|| {
                    let message = format!("distance in phrase operator must be an integer value between zero and {DISTANCE_MAX} inclusive");
                    ValueError::new(sqlstate::INVALID_PARAMETER_VALUE, message)
                })?
            }
            _ => return Err(self.words.wrong()),
        };
        if rest.is_empty() {
            return Err(self.words.wrong());
        }
        self.words.rest = rest;
        Ok(Some(distance))
    }

    fn operand(&mut self) -> Result<Part, ValueError> {
        match self.next_non_blank() {
            None => Err(ValueError::new(sqlstate::SYNTAX_ERROR, format!("no operand in tsquery: \"{}\"", self.words.text))),
            Some('!') => {
                self.words.take();
                let inner = self.within(Self::operand)?;
                Ok(Part { node: inner.node.map(|inner| Node::Not(Box::new(inner))), ..inner })
            }
            Some('(') => {
                self.words.take();
                let inner = self.within(|reader| reader.operators(OR))?;
                if self.next_non_blank() != Some(')') {
                    return Err(self.words.wrong());
                }
                self.words.take();
                Ok(inner)
            }
            Some(_) => {
                let text = self.words.next()?.ok_or_else(|| self.words.wrong())?;
                let (is_prefix, weights) = self.marks();
                Ok((self.of)(Word { text, is_prefix, weights }))
            }
        }
    }

    fn within<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T, ValueError>) -> Result<T, ValueError> {
        self.level += 1;
        if self.level > LEVELS_MAX {
            return Err(too_deep());
        }
        let read = read(self)?;
        self.level -= 1;
        Ok(read)
    }

    /// Parses the optional `:*AB` after a query word. Returns the prefix flag and the mask of weights.
    fn marks(&mut self) -> (bool, u8) {
        let (mut is_prefix, mut weights) = (false, 0);
        let Some(mut rest) = self.words.rest.strip_prefix(':') else { return (false, 0) };
        while let Some(c) = rest.chars().next() {
            match (c, weight(c)) {
                ('*', _) => is_prefix = true,
                (_, Some(weight)) => weights |= 1 << weight,
                _ => break,
            }
            rest = &rest[1..];
        }
        self.words.rest = rest;
        (is_prefix, weights)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_have_one_spelling() {
        let check = |text: &str, expected: &str| {
            let query = Query::read(text).expect(text);
            assert_eq!(query.write(), expected, "{text}");
            assert_eq!(Query::read(expected).as_ref(), Ok(&query));
            let mut bytes = vec![];
            query.write_binary(&mut bytes);
            assert_eq!(Query::read_binary(&bytes), Ok(query));
        };
        check("a|b&c", "'a' | 'b' & 'c'");
        check("(a|b)&c", "( 'a' | 'b' ) & 'c'");
        check("!(a&b) & !!c", "!( 'a' & 'b' ) & !!'c'");
        check("a & (b & c)", "'a' & 'b' & 'c'");
        check("a <-> (b <-> c)", "'a' <-> ( 'b' <-> 'c' )");
        check("(a <-> b)<2>c", "'a' <-> 'b' <2> 'c'");
        check("a <2> (b <-> c) <-> d", "'a' <2> ( 'b' <-> 'c' ) <-> 'd'");
        check("(a|b)<->!c", "( 'a' | 'b' ) <-> !'c'");
        check("'it''s' & x:bA* & y:", "'it''s' & 'x':*AB & 'y'");
        check("a'b & c\\&d", "'a''b' & 'c&d'");
        check("", "");
    }

    #[test]
    fn binary_queries_that_have_no_text_are_refused() {
        for bytes in [&b"\0\0\0\x01\x01\0\0\0"[..], b"\0\0\0\x03\x02\x04\x5b\0\x01\0\0a\0\x01\0\0b\0"] {
            assert_eq!(Query::read_binary(bytes).map_err(|error| error.code), Err("22P03"), "{bytes:?}");
        }
    }

    #[test]
    fn others_are_refused() {
        let check = |text: &str, expected: &str| {
            assert_eq!(Query::read(text).map_err(|error| error.message), Err(format!("{expected} in tsquery: \"{text}\"")), "{text}");
        };
        for text in ["a b", "& a", "(a", "a)", "a:x", "a<-1>b", "a<b", "''", "()", "a !b", "a | | b", "a:*B:", ":a", "'a", "'a'b", "a<>b"] {
            check(text, "syntax error");
        }
        for text in ["a &", "!", "(", "a & ("] {
            check(text, "no operand");
        }
        assert_eq!(Query::read(&"!".repeat(100_000)).map_err(|error| error.code), Err("54001"));
    }
}
