//! The net effect of many changes of one table: the rows to delete from the target, and the rows to insert after that.
//!
//! An update is a delete and an insert. In that order no unique key is violated on the way, even if rows have swapped their values.

use std::collections::HashMap;

/// A row's values as text. `None` is NULL.
pub(super) type Row = Vec<Option<String>>;

#[derive(Default)]
pub(super) struct Batch {
    /// Whether all rows of the target table must be deleted before the rest of the batch is applied.
    pub(super) is_truncated: bool,
    /// The identities of the rows to delete from the target. An identity is a row's key, or the whole row in a table without a key.
    pub(super) deleted: Vec<Row>,
    /// The rows to insert, by replica identity. Only a table without a key has several rows with one identity.
    inserted: HashMap<Row, Vec<Row>>,
}

impl Batch {
    pub(super) fn insert(&mut self, identity: Row, row: Row) {
        self.inserted.entry(identity).or_insert_with(|| Vec::with_capacity(1)).push(row);
    }

    /// Records the deletion of a row. Returns the row if this batch had inserted it, or `None` if it must be deleted from the target.
    pub(super) fn delete(&mut self, identity: &Row) -> Option<Row> {
        let row = self.inserted.get_mut(identity).and_then(Vec::pop);
        if row.is_none() {
            self.deleted.push(identity.clone());
        }
        row
    }

    pub(super) fn truncate(&mut self) {
        *self = Batch { is_truncated: true, ..Batch::default() };
    }

    /// Returns the rows to insert, as lines in COPY's text format.
    pub(super) fn into_lines(self) -> impl Iterator<Item = String> {
        self.inserted.into_values().flatten().map(line)
    }
}

fn line(row: Row) -> String {
    let mut line = String::new();
    for value in row {
        for character in value.as_deref().unwrap_or_default().chars() {
            match character {
                '\\' => line.push_str("\\\\"),
                '\t' => line.push_str("\\t"),
                '\n' => line.push_str("\\n"),
                '\r' => line.push_str("\\r"),
                other => line.push(other),
            }
        }
        line.push_str(if value.is_some() { "\t" } else { "\\N\t" });
    }
    line.pop();
    line + "\n"
}

/// Estimates the memory that a row takes, including the allocator's overhead.
pub(super) fn bytes(row: &Row) -> usize {
    const OVERHEAD: usize = 48;
    OVERHEAD + row.iter().map(|value| OVERHEAD + value.as_ref().map_or(0, String::len)).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the net effect of a script of changes: `+1a` inserts the row `1a` with the identity 1, `-1` deletes it, and `!` truncates.
    fn net(changes: &str) -> String {
        let row = |text: &str| vec![Some(text.to_string())];
        let mut batch = Batch::default();
        for change in changes.split(' ') {
            match change.split_at(1) {
                ("+", new) => batch.insert(row(&new[..1]), row(new)),
                ("-", old) => drop(batch.delete(&row(old))),
                _ => batch.truncate(),
            }
        }
        let mut effect: Vec<String> = batch.deleted.iter().map(|identity| format!("-{}", line(identity.clone()).trim())).collect();
        effect.extend(batch.is_truncated.then(|| "!".to_string()));
        effect.extend(batch.into_lines().map(|line| format!("+{}", line.trim())));
        effect.join(" ")
    }

    #[test]
    fn only_the_net_effect_is_left() {
        for (changes, effect) in [
            ("+1a -1", ""),
            ("-1 +1a -1 +1b", "-1 +1b"),
            ("-1 +2a -2 +3a", "-1 +3a"),
            ("+1 +1 +1 -1", "+1 +1"),
            ("+1 -1 -1 -1", "-1 -1"),
            ("-1 +2a ! +1b", "! +1b"),
        ] {
            assert_eq!(net(changes), effect, "{changes}");
        }
    }

    #[test]
    fn a_value_cannot_end_its_field_or_line() {
        assert_eq!(line(vec![Some("\\N\t\r\n\\.".into()), None, Some(String::new())]), "\\\\N\\t\\r\\n\\\\.\t\\N\t\n");
        assert_eq!(line(vec![]), "\n");
    }
}
