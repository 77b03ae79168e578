//! `to_number`: parses a text by a pattern. Each position of the pattern consumes one character, whether or not the character matches.

use quire_error::{SqlError, sqlstate};
use quire_types::Digits;
use quire_values::exact::{Exact, parse};

use super::number::{Format, Node, SignPlace};

/// The characters that belong to a number, which `to_number` never skips in place of another character.
const DATA: &str = "0123456789.,+-";

/// Computes `to_number`: parses a number from a text by a pattern.
pub(super) fn read(text: &str, pattern: &str) -> Result<Exact, SqlError> {
    let format = Format::parse(pattern)?;
    if format.roman.is_some() {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "\"RN\" not supported for input"));
    }
    if format.scientific {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "\"EEEE\" not supported for input"));
    }
    let mut reader = Reader { format: &format, rest: text, sign: ' ', digits: String::new(), before: 0, after: 0, has_point: false };
    for node in &format.nodes {
        if reader.rest.is_empty() {
            break;
        }
        reader.take(*node);
    }
    reader.number()
}

struct Reader<'a> {
    format: &'a Format,
    rest: &'a str,
    /// The sign of the number that `to_number` is parsing; a blank until one is read.
    sign: char,
    digits: String,
    /// The number of digits read before the decimal point. `after` counts the digits after the point.
    before: usize,
    after: usize,
    has_point: bool,
}

impl Reader<'_> {
    fn next(&self) -> Option<char> {
        self.rest.chars().next()
    }

    fn skip(&mut self) {
        let mut rest = self.rest.chars();
        rest.next();
        self.rest = rest.as_str();
    }

    fn skip_if(&mut self, is_meant: impl Fn(char) -> bool) -> bool {
        let is_next = self.next().is_some_and(is_meant);
        if is_next {
            self.skip();
        }
        is_next
    }

    fn take(&mut self, node: Node) {
        match node {
            Node::Nine | Node::Zero | Node::Point => {
                self.digit(node);
                self.skip();
            }
            // In fill mode (FM), no group separator is consumed.
            Node::Comma => _ = !self.format.fill && self.skip_if(|c| c == ','),
            Node::Currency => self.skip_other(1),
            Node::Ordinal { .. } if self.sign != '-' && !self.format.point => self.skip_other(2),
            Node::Minus => self.sign_here("-"),
            Node::Plus => self.sign_here("+"),
            Node::SignHere => self.sign_here("-+"),
            Node::Text(_) => self.skip(),
            _ => {}
        }
    }

    fn skip_other(&mut self, count: usize) {
        for _ in 0..count {
            self.skip_if(|c| !DATA.contains(c));
        }
    }

    fn sign_here(&mut self, signs: &str) {
        match self.next() {
            Some(sign) if signs.contains(sign) => {
                self.sign = sign;
                self.skip();
            }
            _ => self.skip_other(1),
        }
    }

    /// Reads a digit or the decimal point, without advancing past it. Also reads a sign before the first digit or after the last.
    fn digit(&mut self, node: Node) {
        self.skip_if(|c| c == ' ');
        if self.sign == ' ' && node != Node::Point && self.before + self.after == 0 {
            let is_bracket = self.format.bracket && self.next() == Some('<');
            if is_bracket || self.next() == Some('-') {
                self.sign = '-';
                self.skip();
            } else if self.skip_if(|c| c == '+') {
                self.sign = '+';
            }
        }
        let Some(next) = self.next() else { return };
        let mut is_read = true;
        if next.is_ascii_digit() {
            if self.has_point && self.after == self.format.post {
                return;
            }
            self.digits.push(next);
            *(if self.has_point { &mut self.after } else { &mut self.before }) += 1;
        } else if next == '.' && self.format.point && !self.has_point {
            self.digits.push('.');
            self.has_point = true;
        } else {
            is_read = false;
        }
        if self.sign == ' ' && self.before + self.after > 0 {
            self.sign_behind(next, is_read);
        }
    }

    fn sign_behind(&mut self, next: char, is_read: bool) {
        let has_place = self.format.sign != SignPlace::None;
        if has_place && is_read {
            if let Some(sign @ ('-' | '+')) = self.rest.chars().nth(1) {
                self.sign = sign;
                self.skip();
            }
        } else if !has_place && !is_read && (self.format.plus || self.format.minus) && matches!(next, '-' | '+') {
            self.sign = next;
        }
    }

    fn number(&self) -> Result<Exact, SqlError> {
        let text = format!("{}{}", self.sign, self.digits.strip_suffix('.').unwrap_or(&self.digits));
        let precision = u16::try_from(self.format.pre + self.format.multi + self.after).unwrap_or(u16::MAX);
        let scale = i16::try_from(self.after).unwrap_or(i16::MAX);
        let number = Exact::from(parse(text.as_bytes(), Some(Digits { precision, scale }))?);
        if !self.format.shifts {
            return Ok(number);
        }
        let size = Exact::whole(10).power(&Exact::whole(-(self.format.multi as i64)))?;
        Ok(number.multiply(&size))
    }
}
