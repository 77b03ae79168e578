//! Bound calls of `read_parquet`, `read_csv` and `read_json`.

use quire_types::RoleId;

use super::{Constant, Expr};
use crate::Type;

/// The files of the lake that a function in FROM reads. They are listed, and the role's rights are checked, whenever the query starts.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Files {
    pub format: FileFormat,
    /// The address, of type `text`. It has one value during a statement.
    pub address: Expr,
    /// The named arguments, each a Boolean or a text.
    pub options: Vec<(&'static str, Constant)>,
    /// The columns under the names by which they are found in the files. An alias may give the relation's columns other names.
    pub columns: Vec<(String, Type)>,
    /// The role that needs the right to read, within a view or policy. `None` means the current role.
    pub role: Option<RoleId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FileFormat {
    Parquet,
    Csv,
    Json,
}

impl FileFormat {
    pub(crate) const ALL: [FileFormat; 3] = [FileFormat::Parquet, FileFormat::Csv, FileFormat::Json];

    /// Returns the name of the function that reads this format.
    pub fn function_name(self) -> &'static str {
        match self {
            FileFormat::Parquet => "read_parquet",
            FileFormat::Csv => "read_csv",
            FileFormat::Json => "read_json",
        }
    }

    /// Whether a statement's text has the name of one of the functions, so that binding it may wait for the lake.
    pub fn is_named_in(sql: &str) -> bool {
        let is_name_at = |start: usize, name: &str| sql.get(start..start + name.len()).is_some_and(|word| word.eq_ignore_ascii_case(name));
        let mut starts = sql.match_indices('_').filter_map(|(at, _)| at.checked_sub("read".len()));
        starts.any(|start| FileFormat::ALL.iter().any(|format| is_name_at(start, format.function_name())))
    }
}

#[cfg(test)]
mod tests {
    use super::FileFormat;

    #[test]
    fn the_functions_are_found_in_a_text() {
        assert!(FileFormat::is_named_in("SELECT a_b FROM t, LATERAL READ_CSV('x')"));
        assert!(FileFormat::is_named_in("read_json"));
        assert!(!FileFormat::is_named_in("SELECT éé_, read_at, _ FROM read_parq"));
    }
}
