//! The columns that Spark, DuckDB and pandas write only into a file's path, as in `sales/year=2023/country=DE/0.parquet`.

use anyhow::{Context, Result, ensure};
use chrono::NaiveTime;
use quire_files::{NULL_FOLDER, folder_text, raw_partition_keys};

use super::args::LoadArgs;
use super::dates::{DateOrder, Timestamp};
use super::value::{Cell, excerpt};

pub(super) const ADVICE: &str = "give --no-folder-columns to ignore the folders' names";

/// A partition folder in a file's path, named `key=value`.
#[derive(Clone)]
pub(super) struct Folder {
    pub(super) key: String,
    value: Option<String>,
}

/// Returns the `key=value` folders in a path or URL, outermost first.
pub(super) fn of(path: &str, args: &LoadArgs) -> Result<Vec<Folder>> {
    let mut folders: Vec<Folder> = vec![];
    for (key, value) in if args.no_folder_columns { vec![] } else { raw_partition_keys(path) } {
        let (key, value) = (decoded(key)?, decoded(value)?);
        ensure!(!folders.iter().any(|outer| outer.is_named(&key)), "two folders name the column {key:?}: {ADVICE}");
        folders.push(Folder::new(key, Some(value), args));
    }
    Ok(folders)
}

fn decoded(text: &str) -> Result<String> {
    folder_text(text).with_context(|| format!("{} in a folder's name is not percent-encoded text: {ADVICE}", excerpt(text)))
}

impl Folder {
    pub(super) fn new(key: String, value: Option<String>, args: &LoadArgs) -> Folder {
        Folder { key, value: value.filter(|value| value != NULL_FOLDER && !args.null.contains(value)) }
    }

    pub(super) fn is_named(&self, column: &str) -> bool {
        self.key.eq_ignore_ascii_case(column)
    }

    pub(super) fn cell(&self) -> Cell<'_> {
        self.value.as_deref().map_or(Cell::Null, Cell::Field)
    }

    /// Checks that a row's value equals the value in the folder's name. Needed when the file also contains the partition column, as files
    /// from Polars do.
    pub(super) fn check(&self, in_file: &str) -> Result<()> {
        let value = self.value.as_deref().unwrap_or_default();
        ensure!(
            value == in_file || are_equal(value, in_file.trim()),
            "column {:?} is {} here, but {} in the folder's name: {ADVICE}",
            self.key,
            excerpt(in_file),
            excerpt(value)
        );
        Ok(())
    }
}

/// Whether two texts represent the same number, boolean or timestamp.
fn are_equal(a: &str, b: &str) -> bool {
    let number = |text: &str| text.parse::<f64>().ok();
    let boolean = |text: &str| text.to_lowercase().parse::<bool>().ok();
    let instant = |text: &str| {
        let timestamp = Timestamp::parse(text)?;
        Some((timestamp.date(DateOrder::Ymd)?, timestamp.time.unwrap_or(NaiveTime::MIN)))
    };
    a == b
        || number(a).is_some() && number(a) == number(b)
        || boolean(a).is_some() && boolean(a) == boolean(b)
        || instant(a).is_some() && instant(a) == instant(b)
}
