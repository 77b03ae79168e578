//! The names that PostgreSQL gives to constraints, indexes and sequences that the user does not name.

/// The most bytes in a generated name, as in PostgreSQL.
const NAME_BYTES_MAX: usize = 63;

/// Returns `table_columns_suffix`, followed by the first number that makes the name unused if it is taken.
pub(crate) fn free_name(table: &str, columns: &str, suffix: &str, taken: impl Fn(&str) -> bool) -> String {
    let mut number = 0;
    loop {
        let suffix = if number == 0 { suffix.to_string() } else { format!("{suffix}{number}") };
        let name = made_name(table, columns, &suffix);
        if !taken(&name) {
            return name;
        }
        number += 1;
    }
}

/// Joins a table name, column names and a suffix into a name within the length limit. As in PostgreSQL, the longer of the first two parts
/// is truncated.
fn made_name(table: &str, columns: &str, suffix: &str) -> String {
    let (mut first, mut second) = (table.len(), columns.len());
    let rest = suffix.len() + if columns.is_empty() { 1 } else { 2 };
    while first + second > NAME_BYTES_MAX.saturating_sub(rest) {
        if first > second { first -= 1 } else { second -= 1 }
    }
    let cut = |name: &str, bytes: usize| -> String {
        let whole = name.char_indices().map(|(at, c)| at + c.len_utf8()).take_while(|end| *end <= bytes).last();
        name[..whole.unwrap_or_default()].to_string()
    };
    match columns.is_empty() {
        true => format!("{}_{suffix}", cut(table, first)),
        false => format!("{}_{}_{suffix}", cut(table, first), cut(columns, second)),
    }
}

#[cfg(test)]
mod tests {
    use super::free_name;

    #[test]
    fn names_that_are_made_are_short_and_free() {
        let check = |table: &str, columns: &str, taken: &[&str], expected: &str| {
            assert_eq!(free_name(table, columns, "idx", |name| taken.contains(&name)), expected);
        };
        let (long, longer) = ("a".repeat(40), "b".repeat(50));
        check("t", "a_b", &[], "t_a_b_idx");
        check("t", "", &[], "t_idx");
        check("t", "a", &["t_a_idx", "t_a_idx1"], "t_a_idx2");
        check(&long, &longer, &[], &format!("{}_{}_idx", &long[..29], &longer[..29]));
        check("t", &longer.repeat(2), &[], &format!("t_{}_idx", &longer.repeat(2)[..57]));
        check(&"é".repeat(40), "", &[], &format!("{}_idx", "é".repeat(29)));
    }
}
