//! Decides whether a table's rows outlast a change of its definition, and fits the rows that the stream has from before that change.

use std::collections::BTreeMap;

use pg_walstream::ColumnInfo;
use serde::{Deserialize, Serialize};

use super::catalog::{Column, Table};

/// The changes of a table's columns since it was copied.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct History {
    /// The numbers of the renamed and dropped columns, by their former names.
    former: BTreeMap<String, i16>,
    /// The values that earlier rows have in the added columns, by column number.
    added: BTreeMap<i16, Option<String>>,
}

/// Where a column's value comes from.
pub(super) enum Origin {
    /// The value is at this index of the row that the source sends.
    Sent(usize),
    Constant(Option<String>),
}

/// Returns the history of a table that has changed from `old` to `new`, or `None` if the table must be copied again.
pub(super) fn continued(old: &Table, new: &Table) -> Option<History> {
    let keys = |table: &Table| table.columns.iter().filter(|column| column.is_key).map(|column| column.number).collect::<Vec<_>>();
    if old.oid != new.oid || old.followed != new.followed || keys(old) != keys(new) {
        return None;
    }
    if let (Some(old), Some(new)) = (&old.storage, &new.storage) {
        // TRUNCATE and VACUUM FULL give a table a new file too, but change no column.
        let is_rewritten = old.file != new.file && old.columns_version != new.columns_version;
        if is_rewritten || old.labels.iter().any(|(oid, label)| new.labels.get(oid).is_some_and(|now| now != label)) {
            return None;
        }
    }
    let mut history = old.history.clone();
    for column in &old.columns {
        let now = new.column(column.number);
        if now.is_some() && !old.keeps_type(column, new) {
            return None;
        }
        if now.is_none_or(|now| now.name != column.name) {
            history.former.insert(column.name.clone(), column.number);
        }
    }
    let added: Vec<&Column> = new.columns.iter().filter(|column| old.column(column.number).is_none()).collect();
    if !added.is_empty() {
        let (before, after) = (old.storage.as_ref()?, new.storage.as_ref()?);
        // A column that has come and gone unseen may have had the name of an added one.
        if !after.is_postgres || before.file != after.file || before.last_column + added.len() != after.last_column {
            return None;
        }
        history.added.extend(added.iter().map(|column| (column.number, after.missing_values.get(&column.name).cloned())));
    }
    let is_reused = |column: &Column| history.former.get(&column.name).is_some_and(|number| *number != column.number);
    if new.columns.iter().any(is_reused) { None } else { Some(history) }
}

/// Returns the origin of each non-generated column of a table, for rows with the columns `sent`. Returns `None` if the table's history does
/// not explain those columns.
pub(super) fn origins(table: &Table, sent: &[ColumnInfo]) -> Option<Vec<Origin>> {
    let number = |name: &str| {
        let present = table.sent().find(|column| column.name == name);
        present.map(|column| column.number).or_else(|| table.history.former.get(name).copied())
    };
    let numbers: Vec<i16> = sent.iter().map(|column| number(&column.name)).collect::<Option<_>>()?;
    if !numbers.is_sorted_by(|a, b| a < b) {
        return None;
    }
    let is_whole_row = sent.iter().all(ColumnInfo::is_key);
    let origin = |column: &Column| match numbers.binary_search(&column.number) {
        Ok(at) => {
            let has_type = (column.type_oid, column.type_modifier) == (sent[at].type_id, sent[at].type_modifier);
            (has_type && (is_whole_row || column.is_key == sent[at].is_key())).then_some(Origin::Sent(at))
        }
        // Columns are added at the end.
        Err(at) if at == numbers.len() => table.history.added.get(&column.number).cloned().map(Origin::Constant),
        Err(_) => None,
    };
    table.sent().map(origin).collect()
}

#[cfg(test)]
mod tests {
    use super::super::catalog::Storage;
    use super::*;

    fn table(file: i64, version: &str, columns: &[(i16, &str)]) -> anyhow::Result<Table> {
        let stored = r#"{"oid": 1, "label": "s.t", "schema": "s", "name": "t", "followed": "All", "columns": []}"#;
        let mut table: Table = serde_json::from_str(stored)?;
        table.columns =
            columns.iter().map(|(number, name)| Column { number: *number, name: name.to_string(), ..Column::default() }).collect();
        let last_column = columns.last().map_or(0, |(number, _)| *number as usize);
        table.storage = Some(Storage { file, columns_version: version.into(), last_column, is_postgres: true, ..Storage::default() });
        Ok(table)
    }

    #[test]
    fn rows_are_kept_only_where_their_values_are_certain() -> anyhow::Result<()> {
        let old = table(1, "x", &[(1, "a"), (2, "b")])?;
        for (change, new, is_kept) in [
            ("TRUNCATE", table(2, "x", &[(1, "a"), (2, "b")])?, true),
            ("a rewrite", table(2, "y", &[(1, "a"), (2, "b")])?, false),
            ("a rename and a new column", table(1, "y", &[(1, "a"), (2, "c"), (3, "d")])?, true),
            ("a reused name", table(1, "y", &[(1, "a"), (3, "b")])?, false),
            ("an unseen column", table(1, "y", &[(1, "a"), (2, "b"), (4, "c")])?, false),
        ] {
            assert_eq!(continued(&old, &new).is_some(), is_kept, "{change}");
        }
        Ok(())
    }
}
