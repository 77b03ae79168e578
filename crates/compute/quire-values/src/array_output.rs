//! Writes the text form of arrays: `{1,NULL,"a b"}`.

use arrow::array::{Array, ArrayRef};
use quire_types::{Figure, SqlType};

use crate::array_shape::Shape;
use crate::{Style, write_styled};

/// Whether a character is white space to PostgreSQL's input functions. Only ASCII characters are.
#[inline]
pub fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t'..='\r')
}

/// Removes leading and trailing ASCII white space.
#[inline]
pub fn trimmed(text: &str) -> &str {
    text.trim_matches(is_blank)
}

/// Appends an array in PostgreSQL's text format. `items` is the array's stored list, and `ty` is the element type.
pub fn write_array(items: &ArrayRef, ty: SqlType, style: Style, out: &mut Vec<u8>) {
    let (shape, items) = Shape::split(items);
    let mut text = Vec::new();
    let delimiter = delimiter(ty);
    write_dimensions(&shape, delimiter, out, |i, out| {
        if items.is_null(i) {
            return out.extend_from_slice(b"NULL");
        }
        text.clear();
        write_styled(&items, i, ty, style, &mut text);
        write_item(&text, delimiter, out);
    });
}

/// Returns the delimiter between array elements of a type: a comma, or a semicolon for `box`, whose values contain commas.
pub(crate) fn delimiter(ty: SqlType) -> u8 {
    if ty == SqlType::Figure(Figure::Box) { b';' } else { b',' }
}

/// Appends the braces and delimiters of an array, and calls `write` with the flat index of each element. Bounds such as `[0:1]=` come first
/// if a lower bound is not 1.
pub(crate) fn write_dimensions(shape: &Shape, delimiter: u8, out: &mut Vec<u8>, mut write: impl FnMut(usize, &mut Vec<u8>)) {
    let dimensions = shape.dimensions();
    if dimensions.iter().any(|dimension| dimension.first != 1) {
        let bounds: String = dimensions.iter().map(|dimension| format!("[{}:{}]", dimension.first, dimension.last())).collect();
        out.extend_from_slice(bounds.as_bytes());
        out.push(b'=');
    }
    let inner = dimensions.last().map_or(0, |dimension| dimension.length as usize);
    let lists = shape.items().checked_div(inner).unwrap_or(1);
    for list in 0..lists {
        // Counts the outer dimensions that open or close at this innermost list.
        let (mut opened, mut closed, mut length) = (0, 0, 1);
        for dimension in dimensions.iter().rev().skip(1) {
            length *= dimension.length as usize;
            opened += usize::from(list % length == 0);
            closed += usize::from((list + 1) % length == 0);
        }
        out.extend(if list > 0 { Some(delimiter) } else { None });
        out.extend(std::iter::repeat_n(b'{', opened));
        write_items(inner, delimiter, out, |i, out| write(list * inner + i, out));
        out.extend(std::iter::repeat_n(b'}', closed));
    }
}

/// Builds an array literal from the texts of its elements. If `are_lists` is set, the elements are subarrays and are not quoted.
pub fn array_literal(items: &[Option<String>], are_lists: bool) -> String {
    let mut out = vec![];
    write_items(items.len(), b',', &mut out, |i, out| match &items[i] {
        Some(list) if are_lists => out.extend_from_slice(list.as_bytes()),
        Some(item) => write_item(item.as_bytes(), b',', out),
        None => out.extend_from_slice(b"NULL"),
    });
    String::from_utf8_lossy(&out).into_owned()
}

fn write_items(count: usize, delimiter: u8, out: &mut Vec<u8>, mut write: impl FnMut(usize, &mut Vec<u8>)) {
    out.push(b'{');
    for i in 0..count {
        if i > 0 {
            out.push(delimiter);
        }
        write(i, out);
    }
    out.push(b'}');
}

/// Appends an array element, in quotes if it is empty, reads as NULL, or contains special characters.
pub(crate) fn write_item(item: &[u8], delimiter: u8, out: &mut Vec<u8>) {
    let special = |b: &u8| matches!(b, b'{' | b'}' | b'"' | b'\\') || *b == delimiter || is_blank(char::from(*b));
    if !item.is_empty() && !item.eq_ignore_ascii_case(b"null") && !item.iter().any(special) {
        return out.extend_from_slice(item);
    }
    out.push(b'"');
    for byte in item {
        if matches!(byte, b'"' | b'\\') {
            out.push(b'\\');
        }
        out.push(*byte);
    }
    out.push(b'"');
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{ArrayRef, StringViewArray};
    use quire_types::SqlType;

    use super::{Style, write_array};

    #[test]
    fn array_elements_are_quoted_where_they_must_be() {
        let items = [Some("a"), None, Some("a b"), Some(""), Some("null"), Some("q\"\\"), Some("\u{b}"), Some("\u{a0}")];
        let items: ArrayRef = Arc::new(StringViewArray::from(items.to_vec()));
        let mut out = vec![];
        write_array(&items, SqlType::Text, Style::default(), &mut out);
        assert_eq!(String::from_utf8_lossy(&out), "{a,NULL,\"a b\",\"\",\"null\",\"q\\\"\\\\\",\"\u{b}\",\u{a0}}");
    }
}
