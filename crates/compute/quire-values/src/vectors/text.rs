//! The text forms of vectors: `[1,2.5,3]`, and `{1:1,3:2.5}/5` for a `sparsevec`.

use quire_error::{SqlError, sqlstate};
use quire_types::VectorKind;

use super::{Sparse, check_non_zeros, checked_dimensions, checked_indices, dense, fits, not_finite, out_of_range, stored_dense};
use crate::is_blank;
use crate::numeric::write_float;
use crate::shortest::Shortest;

/// Parses a value of the type, which must have the `declared` number of dimensions, and returns its stored bytes.
pub fn parse(kind: VectorKind, text: &str, declared: Option<u32>) -> Result<Vec<u8>, SqlError> {
    let mut reader = Reader { kind, text, rest: text.as_bytes() };
    if kind == VectorKind::Sparse { reader.sparse(declared) } else { reader.dense(declared) }
}

struct Reader<'a> {
    kind: VectorKind,
    text: &'a str,
    rest: &'a [u8],
}

impl Reader<'_> {
    fn dense(&mut self, declared: Option<u32>) -> Result<Vec<u8>, SqlError> {
        if !self.takes(b'[') {
            return Err(self.malformed().with_detail("Vector contents must start with \"[\"."));
        }
        if self.takes(b']') {
            checked_dimensions(self.kind, 0, None)?;
        }
        let most = self.kind.dimensions_max() as usize;
        // The usual element of an embedding has ten characters or more.
        let mut values = Vec::with_capacity(most.min(self.rest.len() / 8));
        loop {
            values.push(self.element()?);
            if !self.takes(b',') {
                break;
            }
            if values.len() == most {
                checked_dimensions(self.kind, most as i64 + 1, None)?;
            }
        }
        self.require(b']')?;
        self.require_end("Junk after closing right brace.")?;
        checked_dimensions(self.kind, values.len() as i64, declared)?;
        Ok(stored_dense(self.kind, &values))
    }

    fn sparse(&mut self, declared: Option<u32>) -> Result<Vec<u8>, SqlError> {
        check_non_zeros(1 + memchr::memchr_iter(b',', self.rest).count())?;
        if !self.takes(b'{') {
            return Err(self.malformed().with_detail("Vector contents must start with \"{\"."));
        }
        let mut elements: Vec<(i64, f32)> = vec![];
        if !self.takes(b'}') {
            loop {
                let index = self.integer()? - 1;
                self.require(b':')?;
                elements.push((index, self.element()?));
                if !self.takes(b',') {
                    break;
                }
            }
            self.require(b'}')?;
        }
        if !self.takes(b'/') {
            return Err(self.malformed().with_detail("Unexpected end of input."));
        }
        let dimensions = self.integer()?;
        self.require_end("Junk after closing.")?;
        let dimensions = checked_dimensions(self.kind, dimensions, declared)?;
        elements.retain(|(_, value)| *value != 0.0);
        elements.sort_unstable_by_key(|(index, _)| *index);
        let indices = checked_indices(elements.iter().map(|(index, _)| *index), dimensions)?;
        Ok(Sparse { dimensions, indices, values: elements.iter().map(|(_, value)| *value).collect() }.stored())
    }

    #[inline]
    fn element(&mut self) -> Result<f32, SqlError> {
        self.skip_blanks();
        let Ok((value, length @ 1..)) = lexical_core::parse_partial::<f32>(self.rest) else { return Err(self.malformed()) };
        let is_hexadecimal = matches!(self.rest.get(length), Some(b'x' | b'X'));
        let (value, length) = is_hexadecimal.then(|| hexadecimal(self.rest)).flatten().unwrap_or((value, length));
        let (numeral, rest) = self.rest.split_at(length);
        if !fits(self.kind, value) {
            let is_number = numeral.iter().any(u8::is_ascii_digit);
            return Err(if is_number { out_of_range(self.kind, numeral) } else { not_finite(self.kind, value) });
        }
        // A number that is too small becomes zero in a dense vector, and is refused in a sparse one.
        if self.kind == VectorKind::Sparse && value == 0.0 && !is_zero(numeral) {
            return Err(out_of_range(self.kind, numeral));
        }
        self.rest = rest;
        Ok(value)
    }

    /// Reads an integer. One that has more than 32 bits is clamped, since it is too large for any use.
    fn integer(&mut self) -> Result<i64, SqlError> {
        self.skip_blanks();
        let (sign, unsigned) = match self.rest {
            [b'-', rest @ ..] => (-1, rest),
            [b'+', rest @ ..] => (1, rest),
            rest => (1, rest),
        };
        let (digits, rest) = unsigned.split_at(unsigned.iter().take_while(|byte| byte.is_ascii_digit()).count());
        if digits.is_empty() {
            return Err(self.malformed());
        }
        self.rest = rest;
        Ok(sign * digits.iter().fold(0i64, |number, digit| (number * 10 + i64::from(digit - b'0')).min(i64::from(u32::MAX))))
    }

    #[inline]
    fn skip_blanks(&mut self) {
        while let [first, rest @ ..] = self.rest
            && is_blank(char::from(*first))
        {
            self.rest = rest;
        }
    }

    /// Skips white space, and then `wanted` if it comes next.
    #[inline]
    fn takes(&mut self, wanted: u8) -> bool {
        self.skip_blanks();
        let is_next = self.rest.first() == Some(&wanted);
        self.rest = &self.rest[usize::from(is_next)..];
        is_next
    }

    fn require(&mut self, wanted: u8) -> Result<(), SqlError> {
        if self.takes(wanted) { Ok(()) } else { Err(self.malformed()) }
    }

    fn require_end(&mut self, detail: &str) -> Result<(), SqlError> {
        self.skip_blanks();
        if self.rest.is_empty() { Ok(()) } else { Err(self.malformed().with_detail(detail)) }
    }

    #[cold]
    fn malformed(&self) -> SqlError {
        SqlError::new(
            sqlstate::INVALID_TEXT_REPRESENTATION,
            format!("invalid input syntax for type {}: \"{}\"", self.kind.name(), self.text),
        )
    }
}

/// Whether all digits before a numeral's exponent are zeros.
fn is_zero(numeral: &[u8]) -> bool {
    !numeral.iter().take_while(|byte| !matches!(**byte, b'e' | b'E')).any(|byte| matches!(*byte, b'1'..=b'9'))
}

/// Reads a number such as `-0x1.8p3`, which C's `strtof` accepts, from the start of a text. Returns the number and its length.
#[cold]
fn hexadecimal(text: &[u8]) -> Option<(f32, usize)> {
    let (sign, rest) = if let [b'-', rest @ ..] = text { (-1.0, rest) } else { (1.0, text.strip_prefix(b"+").unwrap_or(text)) };
    let [b'0', b'x' | b'X', rest @ ..] = rest else { return None };
    let split = |rest: &'_ [u8]| rest.iter().take_while(|byte| byte.is_ascii_hexdigit()).count();
    let (whole, rest) = rest.split_at(split(rest));
    let (fraction, rest) = rest.strip_prefix(b".").map_or((&[][..], rest), |rest| rest.split_at(split(rest)));
    let digits = whole.iter().chain(fraction).filter_map(|byte| char::from(*byte).to_digit(16));
    let value = digits.map(f64::from).reduce(|value, digit| value * 16.0 + digit)?;
    let power = match rest {
        [b'p' | b'P', power @ ..] => lexical_core::parse_partial::<i32>(power).ok().filter(|(_, length)| *length > 0),
        _ => None,
    };
    let (power, length) = power.map_or((0, 0), |(power, length)| (power, length + 1));
    let value = sign * value * (f64::from(power) - 4.0 * fraction.len() as f64).exp2();
    Some((value as f32, text.len() - rest.len() + length))
}

/// Appends the text of a stored value to a string.
pub fn print(kind: VectorKind, stored: &[u8], out: &mut String) {
    let mut text = vec![];
    write_text(kind, stored, &mut text);
    out.push_str(&String::from_utf8_lossy(&text));
}

/// Appends the text of a stored value. As in pgvector, `extra_float_digits` has no effect on it.
pub(crate) fn write_text(kind: VectorKind, stored: &[u8], out: &mut Vec<u8>) {
    if kind != VectorKind::Sparse {
        out.push(b'[');
        for (at, value) in dense(kind, stored).into_iter().enumerate() {
            if at > 0 {
                out.push(b',');
            }
            write_element(value, out);
        }
        out.push(b']');
        return;
    }
    let sparse = Sparse::read(stored);
    out.push(b'{');
    for (at, (index, value)) in sparse.elements().enumerate() {
        if at > 0 {
            out.push(b',');
        }
        out.extend_from_slice(itoa::Buffer::new().format(index + 1).as_bytes());
        out.push(b':');
        write_element(value, out);
    }
    out.extend_from_slice(b"}/");
    out.extend_from_slice(itoa::Buffer::new().format(sparse.dimensions).as_bytes());
}

/// Appends the shortest text that reads back as the float.
pub(super) fn write_element(value: f32, out: &mut Vec<u8>) {
    // In this range, neither PostgreSQL nor `ryu` writes an exponent.
    if (1e-4..1e6).contains(&value.abs()) || value == 0.0 {
        let mut buffer = ryu::Buffer::new();
        let numeral = buffer.format_finite(value).as_bytes();
        out.extend_from_slice(numeral.strip_suffix(b".0").unwrap_or(numeral));
    } else {
        write_float(value.into(), format_args!("{}", Shortest::Single(value)), 6, out);
    }
}
