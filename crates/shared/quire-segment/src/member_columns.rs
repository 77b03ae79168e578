//! Builds a segment's shredded JSON columns while the segment is written.

use arrow::array::{AsArray, RecordBatch};
use parquet::file::metadata::KeyValue;
use quire_types::{ColumnId, SqlType, TableDef};

use crate::members::{FIRST_MEMBER, MEMBERS_KEY, Member, written};
use crate::shred::{ShreddedValues, Shredder};

/// The shredded columns of all of a segment's `jsonb` columns.
pub(crate) struct MemberColumns {
    /// The shredder of each `jsonb` column, with that column's position.
    shredders: Vec<(usize, Shredder)>,
    pub(crate) members: Vec<Member>,
    /// The names of the shredded columns.
    pub(crate) names: Vec<String>,
    /// For each column that is extracted from JSON documents, whether it gets a dictionary.
    pub(crate) repeats: Vec<bool>,
}

impl MemberColumns {
    pub(crate) fn of(table: &TableDef, rows: &RecordBatch) -> MemberColumns {
        let mut all = MemberColumns { shredders: vec![], members: vec![], names: vec![], repeats: vec![] };
        for (at, column) in table.columns.iter().enumerate().filter(|(_, column)| column.ty == SqlType::Jsonb) {
            let Some(documents) = rows.column(at).as_string_view_opt() else { continue };
            let is_taken = |path: &[String]| table.columns.iter().any(|other| other.name == name(&column.name, path));
            let shredder = Shredder::of(documents).without(|wanted| is_taken(&wanted.path));
            for wanted in &shredder.wanted {
                all.names.push(name(&column.name, &wanted.path));
                all.repeats.push(wanted.repeats);
                let id = ColumnId(FIRST_MEMBER + all.members.len() as u32);
                all.members.push(Member {
                    column: id,
                    of: column.id,
                    path: wanted.path.clone(),
                    kind: wanted.kind,
                    ty: wanted.ty,
                    told: vec![],
                });
            }
            all.shredders.push((at, shredder));
        }
        all
    }

    /// Extracts the shredded columns' values for the next row group.
    pub(crate) fn take(&mut self, rows: &RecordBatch) -> Vec<ShreddedValues> {
        let documents = |at: &usize| rows.column(*at).as_string_view();
        let taken: Vec<ShreddedValues> = self.shredders.iter().flat_map(|(at, shredder)| shredder.take(documents(at))).collect();
        for (member, taken) in self.members.iter_mut().zip(&taken) {
            member.told.push(taken.told);
        }
        taken
    }

    /// Returns the file metadata entry that describes the shredded columns, if there are any.
    pub(crate) fn metadata(&self) -> Option<KeyValue> {
        (!self.members.is_empty()).then(|| KeyValue::new(MEMBERS_KEY.to_string(), written(&self.members)))
    }
}

/// Names a shredded column after the SQL expression that yields its values. Other readers of the file see this name.
fn name(column: &str, path: &[String]) -> String {
    let quoted = |key: &String| match key.chars().all(|c| c.is_alphanumeric() || c == '_') {
        true => key.clone(),
        false => format!("\"{key}\""),
    };
    match path {
        [key] => format!("{column} ->> '{}'", key.replace('\'', "''")),
        keys => format!("{column} #>> '{{{}}}'", keys.iter().map(quoted).collect::<Vec<_>>().join(",").replace('\'', "''")),
    }
}
