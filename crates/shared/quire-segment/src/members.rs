//! The file metadata that describes a segment's shredded JSON columns.

use quire_types::json::{self, Kind, OperatorCoverage, items, kind, plain, quoted};
use quire_types::{ColumnId, SqlType};

use crate::SegmentError;

/// The Parquet metadata key that describes the shredded JSON columns.
pub(crate) const MEMBERS_KEY: &str = "quire.members";
/// The column id of a segment's first shredded JSON column, which stores the values at one JSON path. A table's own column ids start at 1
/// and never come near this.
pub(crate) const FIRST_MEMBER: u32 = 1 << 30;

/// A shredded column: a segment's extra column with the values that its JSON documents have at one path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The shredded column's id, which is valid only within this segment.
    pub column: ColumnId,
    /// The table column that holds the JSON documents.
    pub of: ColumnId,
    /// The keys of the JSON path, the outermost first.
    pub path: Vec<String>,
    /// The JSON type of all values in the shredded column: string, number or boolean.
    pub kind: Kind,
    /// The shredded column's SQL type. Numbers with differing scales are stored as `text`, and their bounds are then numbers as text.
    pub ty: SqlType,
    /// For each row group, which JSON operators the shredded column can answer.
    pub told: Vec<OperatorCoverage>,
}

const KINDS: [Kind; 3] = [Kind::String, Kind::Number, Kind::Bool];
const TOLD: [(char, OperatorCoverage); 4] =
    [('-', OperatorCoverage::Nothing), ('t', OperatorCoverage::Texts), ('v', OperatorCoverage::Values), ('k', OperatorCoverage::Keys)];

/// Serializes the descriptions of shredded columns as a JSON array, for the file's metadata.
pub(crate) fn written(members: &[Member]) -> String {
    let member = |member: &Member| {
        let path: Vec<String> = member.path.iter().map(|key| quoted(key)).collect();
        let told: String = member.told.iter().filter_map(|told| TOLD.iter().find(|(_, of)| of == told)).map(|(sign, _)| sign).collect();
        let Member { column, of, kind, ty, .. } = member;
        let (kind, ty, path) = (kind.name(), quoted(&ty.stored_name()), path.join(", "));
        format!(r#"{{"column": {}, "of": {}, "path": [{path}], "kind": "{kind}", "type": {ty}, "told": "{told}"}}"#, column.0, of.0)
    };
    format!("[{}]", members.iter().map(member).collect::<Vec<_>>().join(", "))
}

/// Parses from the file's metadata the descriptions of the columns that hold values extracted from JSON documents.
pub(crate) fn read(text: &str) -> Result<Vec<Member>, SegmentError> {
    let member = |text: &str| {
        let field = |name: &str| json::members(text).find(|(key, _)| plain(key) == name).map(|(_, value)| value);
        let id = |name| field(name)?.parse().ok().map(ColumnId);
        let text = |name| field(name).filter(|value| kind(value) == Kind::String).map(plain);
        let (name, ty, signs) = (text("kind")?, text("type")?, text("told")?);
        let told = |sign| TOLD.iter().find(|(of, _)| *of == sign).map(|(_, told)| *told);
        Some(Member {
            column: id("column")?,
            of: id("of")?,
            path: items(field("path")?).map(|key| plain(key).into_owned()).collect(),
            kind: KINDS.into_iter().find(|kind| kind.name() == name)?,
            ty: SqlType::parse_stored_name(&ty)?,
            told: signs.chars().map(told).collect::<Option<_>>()?,
        })
    };
    let wrong = || SegmentError::Inconsistent(format!("the file says of members of documents: {text}"));
    items(text).map(|text| member(text).ok_or_else(wrong)).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read() {
        let member = |path: &[&str], kind, ty, told: &[OperatorCoverage]| Member {
            column: ColumnId(FIRST_MEMBER),
            of: ColumnId(3),
            path: path.iter().map(|key| key.to_string()).collect(),
            kind,
            ty,
            told: told.to_vec(),
        };
        let members = vec![
            member(
                &["a", "b \"c\""],
                Kind::String,
                SqlType::Text,
                &[OperatorCoverage::Nothing, OperatorCoverage::Texts, OperatorCoverage::Values, OperatorCoverage::Keys],
            ),
            member(&["é"], Kind::Number, SqlType::Numeric { precision: 18, scale: 2 }, &[]),
            member(&["ok"], Kind::Bool, SqlType::Bool, &[OperatorCoverage::Keys]),
        ];
        assert_eq!(read(&written(&members)).unwrap(), members);
        assert_eq!(read("[]").unwrap(), []);
        for damaged in ["[1]", "[{}]", &written(&members).replace("boolean", "tree")] {
            assert!(read(damaged).is_err(), "{damaged}");
        }
    }
}
