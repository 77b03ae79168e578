//! Reads the values of the options of `wal2json` and `test_decoding`, with these plugins' errors.

use quire_error::{SqlError, sqlstate};

/// An option as the consumer has given it.
#[derive(Clone, Copy)]
pub(super) struct Given<'a> {
    pub(super) name: &'a str,
    pub(super) value: Option<&'a str>,
}

/// A schema and a table of the options `add-tables` and `filter-tables`. `None` is `*`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TablePattern {
    schema: Option<String>,
    table: Option<String>,
}

impl TablePattern {
    pub(super) const ALL: TablePattern = TablePattern { schema: None, table: None };

    pub(super) fn matches(&self, schema: &str, table: &str) -> bool {
        self.schema.as_ref().is_none_or(|own| own == schema) && self.table.as_ref().is_none_or(|own| own == table)
    }
}

impl<'a> Given<'a> {
    /// Reads a Boolean in any of PostgreSQL's spellings. An option without a value is true.
    pub(super) fn flag(self) -> Result<bool, SqlError> {
        let Some(value) = self.value else { return Ok(true) };
        let word = value.to_ascii_lowercase();
        let abbreviates = |whole: &&str| !word.is_empty() && word != "o" && whole.starts_with(&word);
        match (["true", "yes", "on", "1"].iter().any(abbreviates), ["false", "no", "off", "0"].iter().any(abbreviates)) {
            (false, false) => Err(self.unparsed(sqlstate::INVALID_PARAMETER_VALUE, value)),
            (is_true, _) => Ok(is_true),
        }
    }

    /// Reads a list with commas. A backslash protects the next character, and stays in the item.
    pub(super) fn items(self) -> Result<Vec<&'a str>, SqlError> {
        let value = self.value.unwrap_or_default();
        let mut rest = value.trim_ascii_start();
        let mut items = vec![];
        while !rest.is_empty() {
            let end = find_unprotected(rest, &|c| c == ',' || c.is_ascii_whitespace());
            let (item, after) = rest.split_at(end.unwrap_or(rest.len()));
            let after = after.trim_ascii_start();
            rest = after.strip_prefix(',').unwrap_or_default().trim_ascii_start();
            let has_open_backslash = item.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1;
            if item.is_empty() || has_open_backslash || rest.is_empty() && !after.is_empty() {
                return Err(self.unparsed(sqlstate::INVALID_NAME, value));
            }
            items.push(item);
        }
        Ok(items)
    }

    /// Reads a list of names with their schemas, such as `public.*, *.Odd\ name`.
    pub(super) fn tables(self) -> Result<Vec<TablePattern>, SqlError> {
        let part = |text: &str| (text != "*").then(|| unprotected(text));
        let mut patterns = vec![];
        for item in self.items()? {
            let dot = find_unprotected(item, &|c| c == '.');
            let dot = dot.ok_or_else(|| self.unparsed(sqlstate::INVALID_NAME, self.value.unwrap_or_default()))?;
            patterns.push(TablePattern { schema: part(&item[..dot]), table: part(&item[dot + 1..]) });
        }
        Ok(patterns)
    }

    pub(super) fn unparsed(self, code: &'static str, value: &str) -> SqlError {
        SqlError::new(code, format!("could not parse value \"{value}\" for parameter \"{}\"", self.name))
    }

    pub(super) fn unknown(self) -> SqlError {
        let message = format!("option \"{}\" = \"{}\" is unknown", self.name, self.value.unwrap_or("(null)"));
        SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message)
    }
}

/// Returns the offset of the first wanted character that no backslash protects.
fn find_unprotected(text: &str, is_wanted: &dyn Fn(char) -> bool) -> Option<usize> {
    let mut characters = text.char_indices();
    while let Some((at, character)) = characters.next() {
        if character == '\\' {
            characters.next();
        } else if is_wanted(character) {
            return Some(at);
        }
    }
    None
}

/// Removes the backslashes that protect characters.
fn unprotected(text: &str) -> String {
    let mut characters = text.chars();
    std::iter::from_fn(|| characters.next().and_then(|next| if next == '\\' { characters.next() } else { Some(next) })).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(value: &str) -> Given<'_> {
        Given { name: "o", value: Some(value) }
    }

    #[test]
    fn a_flag_is_a_prefix_of_one_word() {
        let flags = ["T", "ye", "on", "1", "of", "n", "0", "o", "", "10"].map(|value| given(value).flag().ok());
        assert_eq!(flags, [Some(true), Some(true), Some(true), Some(true), Some(false), Some(false), Some(false), None, None, None]);
    }

    #[test]
    fn a_list_has_no_empty_item_and_no_blank_within_one() {
        assert_eq!(given(r" a , b\,c,d\\ ").items().ok(), Some(vec!["a", r"b\,c", r"d\\"]));
        assert_eq!(given(" ").items().ok(), Some(vec![]));
        for wrong in ["a,", ",a", "a,,b", "a b", "a\\"] {
            assert_eq!(given(wrong).items().map_err(|error| error.code), Err("42602"), "{wrong}");
        }
    }

    #[test]
    fn a_protected_star_or_dot_is_part_of_a_name() {
        let name = |text: &str| Some(text.to_string());
        let expected = vec![TablePattern { schema: None, table: name("a b.c") }, TablePattern { schema: name("x.y"), table: name("*") }];
        assert_eq!(given(r"*.a\ b.c, x\.y.\*").tables().ok(), Some(expected));
        assert!(given("items").tables().is_err());
    }
}
