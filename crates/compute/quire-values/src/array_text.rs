//! Parses the text form of arrays: `{1,NULL,"a b"}`, `{{1,2},{3,4}}`, `[0:1]={1,2}`.

use quire_error::sqlstate;

use crate::ValueError;
use crate::array_output::{is_blank, trimmed};
use crate::array_shape::{DIMENSIONS_MAX, Dimension, Shape, too_many_dimensions};

/// Parses an array literal, and returns the elements of all its dimensions as one flat list.
pub fn array_items(text: &str) -> Result<Vec<Option<String>>, ValueError> {
    read_array(text, b',').map(|(_, items)| items)
}

/// Parses an array literal into its shape and the texts of its elements.
pub fn read_array(text: &str, delimiter: u8) -> Result<(Shape, Vec<Option<String>>), ValueError> {
    let mut reader = Reader { text, rest: trimmed(text), delimiter: delimiter.into() };
    let bounds = reader.bounds()?;
    let (lengths, items) = reader.contents()?;
    if !reader.rest.is_empty() {
        return Err(reader.malformed("Junk after closing right brace."));
    }
    if bounds.is_empty() {
        let dimensions: Vec<Dimension> = lengths.into_iter().map(|length| Dimension { first: 1, length }).collect();
        return Ok((Shape::new(&dimensions)?, items));
    }
    if !bounds.iter().map(|dimension| dimension.length).eq(lengths) {
        return Err(reader.malformed("Specified array dimensions do not match array contents."));
    }
    Ok((Shape::new(&bounds)?, items))
}

struct Reader<'a> {
    /// The whole array literal, for error messages.
    text: &'a str,
    rest: &'a str,
    /// The character that separates array elements.
    delimiter: char,
}

/// The previous token inside the braces of an array literal.
#[derive(Clone, Copy, PartialEq)]
enum PreviousToken {
    Open,
    Item,
    CommaAfterItem,
    Close,
    CommaAfterClose,
}

/// The array parser's nesting state: the open lists, and the length found for each dimension.
#[derive(Default)]
struct Levels {
    depth: usize,
    counts: [i32; DIMENSIONS_MAX],
    lengths: [Option<i32>; DIMENSIONS_MAX],
    /// The nesting depth of an array literal's elements, once the first has been read.
    deepest: Option<usize>,
}

impl Reader<'_> {
    fn malformed(&self, detail: &str) -> ValueError {
        let error = ValueError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("malformed array literal: \"{}\"", self.text));
        ValueError { detail: Some(detail.to_string()), ..error }
    }

    fn unexpected(&self, c: char) -> ValueError {
        self.malformed(&format!("Unexpected \"{c}\" character."))
    }

    fn ended(&self) -> ValueError {
        self.malformed("Unexpected end of input.")
    }

    fn take(&mut self, expected: char) -> bool {
        match self.rest.strip_prefix(expected) {
            Some(rest) => {
                self.rest = rest;
                true
            }
            None => false,
        }
    }

    /// Parses optional explicit bounds at the start of an array literal, such as `[0:1][3]=`.
    fn bounds(&mut self) -> Result<Vec<Dimension>, ValueError> {
        let mut dimensions = vec![];
        while self.take('[') {
            if dimensions.len() == DIMENSIONS_MAX {
                return Err(too_many_dimensions(DIMENSIONS_MAX + 1));
            }
            let introduced = "\"[\" must introduce explicitly-specified array dimensions.";
            let bound = self.number().ok_or_else(|| self.malformed(introduced))?;
            let (first, last) = match self.take(':') {
                true => (bound, self.number().ok_or_else(|| self.malformed("Missing array dimension value."))?),
                false => (1, bound),
            };
            if !self.take(']') {
                return Err(self.malformed("Missing \"]\" after array dimensions."));
            }
            if last < first {
                return Err(ValueError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "upper bound cannot be less than lower bound"));
            }
            // A length that overflows cannot match the contents anyway.
            let length = i32::try_from(i64::from(last) - i64::from(first) + 1).unwrap_or(i32::MAX);
            dimensions.push(Dimension { first, length });
            self.rest = self.rest.trim_start_matches(is_blank);
        }
        if dimensions.is_empty() {
            let begins = self.rest.starts_with('{');
            return if begins {
                Ok(dimensions)
            } else {
                Err(self.malformed("Array value must start with \"{\" or dimension information."))
            };
        }
        if !self.take('=') {
            return Err(self.malformed("Missing \"=\" after array dimensions."));
        }
        self.rest = self.rest.trim_start_matches(is_blank);
        if self.rest.starts_with('{') { Ok(dimensions) } else { Err(self.malformed("Array contents must start with \"{\".")) }
    }

    /// Parses an array bound, clamped to the range of `i32`. Returns `None` if there are no digits.
    fn number(&mut self) -> Option<i32> {
        let end = self.rest.find(|c: char| !(c.is_ascii_digit() || matches!(c, '-' | '+'))).unwrap_or(self.rest.len());
        let (digits, rest) = self.rest.split_at(end);
        self.rest = rest;
        let number = digits.parse::<i64>().unwrap_or(0).clamp(i32::MIN.into(), i32::MAX.into());
        (!digits.is_empty()).then_some(number as i32)
    }

    /// Parses the braces of an array literal. Returns the length of each dimension, and all elements.
    fn contents(&mut self) -> Result<(Vec<i32>, Vec<Option<String>>), ValueError> {
        let (mut levels, mut items) = (Levels::default(), vec![]);
        self.rest = &self.rest[1..];
        levels.depth = 1;
        let mut last = PreviousToken::Open;
        while levels.depth > 0 {
            quire_kit::cancel::checkpoint();
            self.rest = self.rest.trim_start_matches(is_blank);
            let next = self.rest.chars().next().ok_or_else(|| self.ended())?;
            last = match (next, last) {
                ('{', PreviousToken::Open | PreviousToken::CommaAfterClose) => {
                    levels.open()?;
                    PreviousToken::Open
                }
                ('}', PreviousToken::Item | PreviousToken::Close) => {
                    levels.close().ok_or_else(|| self.uneven())?;
                    PreviousToken::Close
                }
                ('}', PreviousToken::Open) if levels.depth == 1 => {
                    levels.depth = 0;
                    PreviousToken::Close
                }
                (c, PreviousToken::Item) if c == self.delimiter => PreviousToken::CommaAfterItem,
                (c, PreviousToken::Close) if c == self.delimiter => PreviousToken::CommaAfterClose,
                (c, _) if matches!(c, '{' | '}') || c == self.delimiter => return Err(self.unexpected(next)),
                (_, PreviousToken::Open | PreviousToken::CommaAfterItem) => {
                    items.push(self.item()?);
                    levels.add_item().ok_or_else(|| self.uneven())?;
                    PreviousToken::Item
                }
                ('\\', _) => return Err(self.unexpected(next)),
                _ => return Err(self.malformed("Unexpected array element.")),
            };
            if last != PreviousToken::Item {
                self.rest = &self.rest[1..];
            }
        }
        Ok((levels.lengths.into_iter().map_while(|length| length).collect(), items))
    }

    fn uneven(&self) -> ValueError {
        self.malformed("Multidimensional arrays must have sub-arrays with matching dimensions.")
    }

    /// Parses one quoted or unquoted array element. Returns `None` for NULL.
    fn item(&mut self) -> Result<Option<String>, ValueError> {
        if let Some(quoted) = self.rest.strip_prefix('"') {
            let (item, after) = until(quoted, |c| c == '"').ok_or_else(|| self.ended())?;
            self.rest = &after[1..];
            return Ok(Some(item));
        }
        let (mut item, after) = until(self.rest, |c| matches!(c, '{' | '}' | '"') || c == self.delimiter).ok_or_else(|| self.ended())?;
        let written = &self.rest[..self.rest.len() - after.len()];
        self.rest = after;
        match after.chars().next() {
            Some('"') => return Err(self.malformed("Unexpected array element.")),
            Some('{') => return Err(self.unexpected('{')),
            _ => {}
        }
        // A trailing blank is kept if a backslash escapes it.
        let blanks = written.len() - written.trim_end_matches(is_blank).len();
        let backslashes = written[..written.len() - blanks].bytes().rev().take_while(|b| *b == b'\\').count();
        let escaped = usize::from(blanks > 0 && backslashes % 2 == 1);
        item.truncate(item.len() - (blanks - escaped));
        Ok(if written.trim_end_matches(is_blank).eq_ignore_ascii_case("null") { None } else { Some(item) })
    }
}

impl Levels {
    fn open(&mut self) -> Result<(), ValueError> {
        if self.depth == DIMENSIONS_MAX {
            return Err(too_many_dimensions(DIMENSIONS_MAX + 1));
        }
        self.counts[self.depth] = 0;
        self.depth += 1;
        Ok(())
    }

    /// Closes the innermost open list of an array literal. Returns `None` if its length differs from that of the other lists in its
    /// dimension.
    fn close(&mut self) -> Option<()> {
        self.depth -= 1;
        let count = self.counts[self.depth];
        if *self.lengths[self.depth].get_or_insert(count) != count {
            return None;
        }
        if self.depth > 0 {
            self.counts[self.depth - 1] += 1;
        }
        Some(())
    }

    /// Counts an element of an array literal. Returns `None` if earlier elements were at a different nesting depth.
    fn add_item(&mut self) -> Option<()> {
        self.counts[self.depth - 1] += 1;
        (*self.deepest.get_or_insert(self.depth) == self.depth).then_some(())
    }
}

/// Reads up to the first unescaped character for which `ends` is true. Returns the unescaped text, and the rest from that character on.
fn until(text: &str, ends: impl Fn(char) -> bool) -> Option<(String, &str)> {
    let mut item = String::new();
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        match c {
            '\\' => item.push(chars.next()?.1),
            c if ends(c) => return Some((item, &text[at..])),
            c => item.push(c),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::read_array;

    fn read(text: &str) -> String {
        match read_array(text, b',') {
            Ok((shape, items)) => {
                let bounds: String = shape.dimensions().iter().map(|d| format!("[{}:{}]", d.first, d.last())).collect();
                let items: String = items.into_iter().map(|i| i.map_or("NULL".into(), |i| format!("<{i}>"))).collect();
                if shape.is_plain() { items } else { bounds + &items }
            }
            Err(error) => error.detail.unwrap_or(error.message),
        }
    }

    #[test]
    fn array_literals_are_taken_apart_as_in_postgres() {
        for (text, expected) in [
            ("{a, \"b c\" ,null}", "<a><b c>NULL"),
            (" { } ", ""),
            ("{\u{a0}x,\u{2003}y}", "<\u{a0}x><\u{2003}y>"),
            ("{\u{b}x\u{b},\u{c}y}", "<x><y>"),
            ("{\"a\" ,  b c  , d\\ , \"N\\ULL\", NU\\LL, null}", "<a><b c><d ><NULL><NULL>NULL"),
            ("{\"a\"b}", "Unexpected array element."),
            ("{a \"b\"}", "Unexpected array element."),
            ("{a,}", "Unexpected \"}\" character."),
            ("{,a}", "Unexpected \",\" character."),
            ("{}x", "Junk after closing right brace."),
            ("{1}}", "Junk after closing right brace."),
            ("{\"a", "Unexpected end of input."),
            ("{a\\}", "Unexpected end of input."),
            ("a", "Array value must start with \"{\" or dimension information."),
        ] {
            assert_eq!(read(text), expected, "{text:?}");
        }
    }

    #[test]
    fn dimensions_are_as_written() {
        for (text, expected) in [
            ("{{1,2},{3,4}}", "[1:2][1:2]<1><2><3><4>"),
            (" [1:2] [0:0]= { {1} , {2} } ", "[1:2][0:0]<1><2>"),
            ("[3]={1,2,3}", "<1><2><3>"),
            ("[-1:0]={1,2}", "[-1:0]<1><2>"),
            ("{{1,2},{3}}", "Multidimensional arrays must have sub-arrays with matching dimensions."),
            ("{{1},{{2}}}", "Multidimensional arrays must have sub-arrays with matching dimensions."),
            ("{{}}", "Unexpected \"}\" character."),
            ("{{1},{}}", "Unexpected \"}\" character."),
            ("{1,{2}}", "Unexpected \"{\" character."),
            ("{{1},2}", "Unexpected array element."),
            ("{{1}{2}}", "Unexpected \"{\" character."),
            ("{{1},\\2}", "Unexpected \"\\\" character."),
            ("[1:1]={}", "Specified array dimensions do not match array contents."),
            ("[2:1]={1}", "upper bound cannot be less than lower bound"),
            ("[1:2]{1}", "Missing \"=\" after array dimensions."),
            ("[1:2]=1", "Array contents must start with \"{\"."),
            ("[a]={1}", "\"[\" must introduce explicitly-specified array dimensions."),
            ("[1:]={1}", "Missing array dimension value."),
            ("[1:2={1}", "Missing \"]\" after array dimensions."),
            ("{{{{{{{1}}}}}}}", "number of array dimensions (7) exceeds the maximum allowed (6)"),
            ("[2147483647:2147483647]={1}", "array lower bound is too large: 2147483647"),
        ] {
            assert_eq!(read(text), expected, "{text:?}");
        }
    }
}
