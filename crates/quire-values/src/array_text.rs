//! Reading the text form of arrays: `{1,NULL,"a b"}`, `{{1,2},{3,4}}`, `[0:1]={1,2}`.

use quire_error::sqlstate;

use crate::ValueError;
use crate::array_output::{is_blank, trimmed};
use crate::array_shape::{DIMENSIONS_MAX, Dimension, Shape, too_many_dimensions};

/// The items of an array in text, those of all dimensions.
pub fn array_items(text: &str) -> Result<Vec<Option<String>>, ValueError> {
    read_array(text, b',').map(|(_, items)| items)
}

/// How an array in text is arranged, and its items.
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
    /// All of it, for messages.
    text: &'a str,
    rest: &'a str,
    /// Between items.
    delimiter: char,
}

/// What came before, within braces.
#[derive(Clone, Copy, PartialEq)]
enum Last {
    Open,
    Item,
    CommaAfterItem,
    Close,
    CommaAfterClose,
}

/// The lists that are under way, and how long those of each dimension are.
#[derive(Default)]
struct Levels {
    depth: usize,
    counts: [i32; DIMENSIONS_MAX],
    lengths: [Option<i32>; DIMENSIONS_MAX],
    /// How deep the items are.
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

    /// `[0:1][3]=`, if it begins like that.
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
            // More than an array may have is none of its lengths.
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

    /// A bound; `None` where there are no digits. One that has no room is as near as there is room.
    fn number(&mut self) -> Option<i32> {
        let end = self.rest.find(|c: char| !(c.is_ascii_digit() || matches!(c, '-' | '+'))).unwrap_or(self.rest.len());
        let (digits, rest) = self.rest.split_at(end);
        self.rest = rest;
        let number = digits.parse::<i64>().unwrap_or(0).clamp(i32::MIN.into(), i32::MAX.into());
        (!digits.is_empty()).then_some(number as i32)
    }

    /// The lengths of the dimensions, and all items.
    fn contents(&mut self) -> Result<(Vec<i32>, Vec<Option<String>>), ValueError> {
        let (mut levels, mut items) = (Levels::default(), vec![]);
        self.rest = &self.rest[1..];
        levels.depth = 1;
        let mut last = Last::Open;
        while levels.depth > 0 {
            quire_kit::cancel::checkpoint();
            self.rest = self.rest.trim_start_matches(is_blank);
            let next = self.rest.chars().next().ok_or_else(|| self.ended())?;
            last = match (next, last) {
                ('{', Last::Open | Last::CommaAfterClose) => {
                    levels.open()?;
                    Last::Open
                }
                ('}', Last::Item | Last::Close) => {
                    levels.close().ok_or_else(|| self.uneven())?;
                    Last::Close
                }
                ('}', Last::Open) if levels.depth == 1 => {
                    levels.depth = 0;
                    Last::Close
                }
                (c, Last::Item) if c == self.delimiter => Last::CommaAfterItem,
                (c, Last::Close) if c == self.delimiter => Last::CommaAfterClose,
                (c, _) if matches!(c, '{' | '}') || c == self.delimiter => return Err(self.unexpected(next)),
                (_, Last::Open | Last::CommaAfterItem) => {
                    items.push(self.item()?);
                    levels.add_item().ok_or_else(|| self.uneven())?;
                    Last::Item
                }
                ('\\', _) => return Err(self.unexpected(next)),
                _ => return Err(self.malformed("Unexpected array element.")),
            };
            if last != Last::Item {
                self.rest = &self.rest[1..];
            }
        }
        Ok((levels.lengths.into_iter().map_while(|length| length).collect(), items))
    }

    fn uneven(&self) -> ValueError {
        self.malformed("Multidimensional arrays must have sub-arrays with matching dimensions.")
    }

    /// An item, up to what follows it.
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
        // A blank at the end counts if there is a backslash before it.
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

    /// `None` when the list is longer or shorter than those beside it.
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

    /// `None` when others are in more or fewer lists.
    fn add_item(&mut self) -> Option<()> {
        self.counts[self.depth - 1] += 1;
        (*self.deepest.get_or_insert(self.depth) == self.depth).then_some(())
    }
}

/// What stands before the first character that ends it, without its backslashes, and the rest from there on.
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
