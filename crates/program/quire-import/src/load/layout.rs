//! Detects the header and the titles of a delimited file from its first records. The passes over the whole file then require
//! every record to match this layout.

use anyhow::{Context, Result, ensure};

use super::args::LoadArgs;
use super::delimited::{Dialect, Record};
use super::folders::Folder;
use super::footer::FirstColumn;
use super::header;
use super::sample::Sample;
use super::value::COLUMNS_MAX;

pub(super) struct Layout {
    pub(super) dialect: Dialect,
    /// The number of lines to skip: those above the header, or above the first row if there is no header.
    pub(super) skip: u64,
    /// The number of non-blank records in the header. Zero if there is no header.
    pub(super) header_records: usize,
    pub(super) names: Vec<String>,
    /// Whether lines end with a separator. The field after it is a column only if some row has a value there.
    pub(super) has_trailing_separator: bool,
    /// Whether a row may have any number of fields. Those beyond `names` are columns only if some row has a value there.
    pub(super) is_ragged: bool,
    pub(super) first_column: FirstColumn,
}

impl Layout {
    /// Detects the layout of a delimited file from its first records. `table` has the column names if the table exists.
    pub(super) fn detect(
        sample: &Sample,
        args: &LoadArgs,
        table: &[String],
        folders: &[Folder],
        notes: &mut Vec<String>,
    ) -> Result<Layout> {
        let found = header::find(sample, args, table);
        let has_row_names = matches!(found, Ok(Some(0)) | Err(_)) && header::is_one_name_short(sample, args);
        let header = if has_row_names { Some(0) } else { found? };
        let records = &sample.records[header.unwrap_or(0)..];
        let (first, header_records) = (&records[0], header.map_or(0, |_| usize::from(args.header_lines.unwrap_or(1))));
        let (header_lines, rows) = records.split_at_checked(header_records).context("--header-lines goes beyond the header")?;
        if header.is_some_and(|index| index > 0) {
            let title = sample.records[0].excerpt();
            notes.push(format!("line {} is the header; the lines above it are skipped, from {title} on (--skip)", first.line));
        } else if header.is_none() && args.header.is_none() {
            notes.push(format!("line {} is read as a row; if it is the header, give --header yes", first.line));
        }
        let widest = header_lines.iter().max_by_key(|line| line.width()).unwrap_or(first);
        let width = if has_row_names {
            first.width() + 1
        } else if sample.fits(widest) {
            sample.width
        } else {
            widest.width()
        };
        let mut given = if header.is_some() { joined_names(header_lines, width) } else { table.to_vec() };
        if has_row_names {
            given.insert(0, "row_name".into());
            notes.push(format!("the header in line {} is one name short, so the first column is named row_name", first.line));
        }
        if header.is_none() && width < table.len() {
            given.retain(|name| !folders.iter().any(|folder| folder.is_named(name)));
        }
        let name = |index: usize| given.get(index).filter(|name| !name.is_empty()).cloned();
        let has_trailing_separator = sample.ends_empty && name(width - 1).is_none();
        let fields = width - usize::from(has_trailing_separator);
        ensure!(
            header.is_some() || table.is_empty() || fields == given.len(),
            "the file has no header, and {fields} fields for the table's {} columns: add a header",
            table.len()
        );
        let mut names = vec![];
        for index in 0..width {
            let name = name(index).unwrap_or_else(|| name_by_position(index));
            names.push(if names.contains(&name) { format!("{name}_{}", index + 1) } else { name });
        }
        // If only a few rows have spaces after separators, the spaces are part of the values.
        let unpadded = rows.iter().filter(|row| row.paddings().any(|is_padded| !is_padded)).count();
        let is_padded = first.is_padded() && if header.is_some() { unpadded * 2 < rows.len() } else { rows.iter().all(Record::is_padded) };
        let dialect = Dialect { is_padded, ..sample.dialect };
        let is_ragged = args.ragged_rows;
        let first_column = FirstColumn::of(rows, width);
        Ok(Layout { dialect, skip: first.line - 1, header_records, names, has_trailing_separator, is_ragged, first_column })
    }

    /// Returns a name for each field that a row may have.
    pub(super) fn field_names(&self) -> Vec<String> {
        let width = if self.is_ragged { COLUMNS_MAX + 1 } else { self.names.len() };
        self.names.iter().cloned().chain((self.names.len()..width).map(name_by_position)).collect()
    }

    /// Adds the empty last fields that a ragged record leaves out, and removes those that it adds.
    pub(super) fn straighten(&self, record: &mut Record) {
        if self.is_ragged && !record.is_blank() {
            record.resize(record.filled_width().max(self.names.len()));
        }
    }

    pub(super) fn fits(&self, record: &Record) -> bool {
        self.is_ragged || record.width() == self.names.len() || self.has_trailing_separator && record.width() + 1 == self.names.len()
    }
}

fn name_by_position(index: usize) -> String {
    format!("column{}", index + 1)
}

/// Returns the column names of a multi-line header: each column's parts, joined with spaces.
fn joined_names(lines: &[Record], width: usize) -> Vec<String> {
    let mut names = vec![vec![]; width];
    for (index, line) in lines.iter().enumerate() {
        // A spreadsheet writes a merged cell once, above the first of the columns that it spans.
        let mut merged = "";
        for (at, parts) in names.iter_mut().enumerate() {
            let has_part_below = lines[index + 1..].iter().any(|below| !below.field(at).is_empty());
            let part = if line.field(at).is_empty() && has_part_below { merged } else { line.field(at) };
            merged = if has_part_below { part } else { "" };
            if !part.is_empty() && parts.last() != Some(&part) {
                parts.push(part);
            }
        }
    }
    names.into_iter().map(|parts| parts.join(" ")).collect()
}
