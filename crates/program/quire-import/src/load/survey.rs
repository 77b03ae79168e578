//! Reads one file for the first pass: maps its columns to the table's, and feeds their values to the columns' profiles.

use anyhow::{Context, Result, bail, ensure};

use super::args::{Format, LoadArgs};
use super::columns::Columns;
use super::folders::{self, Folder};
use super::inference::{Origin, Position};
use super::parquet_file::ParquetFile;
use super::parquet_values;
use super::plan::Input;
use super::progress::Progress;
use super::source::Source;
use super::text_file::TextFile;
use super::value::{Cell, Row};

pub(super) fn survey<'a>(
    source: Source,
    columns: &mut Columns,
    args: &'a LoadArgs,
    progress: &Progress,
    notes: &mut Vec<String>,
) -> Result<Input<'a>> {
    let mut folders = folders::of(&source.name, args)?;
    if let Some(part) = &source.part {
        folders = part.folders(folders);
    }
    let looks_like_parquet = source.is_parquet()? || source.name.ends_with(".parquet");
    let is_parquet = args.format.map_or(looks_like_parquet, |format| matches!(format, Format::Parquet | Format::Arrow));
    let (text, (names, indexes)) = if is_parquet && !source.is_sheet() {
        (None, survey_parquet(&source, &folders, columns, args)?)
    } else {
        let table = if columns.table_exists { columns.names() } else { vec![] };
        let text = TextFile::detect(&source, args, &table, &folders, progress, notes)?;
        let found = survey_text(&source, &text, &folders, columns, args, progress, notes)?;
        (Some(text), found)
    };
    let mut input = Input { source, text, indexes, folders: vec![] };
    for folder in folders.into_iter().filter(|folder| !names.iter().any(|name| folder.is_named(name))) {
        let index = columns.resolve_one(&folder.key, &[], &input.all_indexes());
        let index = index.map_err(|error| anyhow::anyhow!("a folder names a column, but {error}; {}", folders::ADVICE))?;
        let origin = Origin { file: &input.source.name, position: Position::Folder, implies_decimal_point: args.decimal_mark.is_none() };
        columns.list[index].profile.observe(&folder.cell(), &origin);
        input.folders.push((index, folder));
    }
    Ok(input)
}

/// Reads a text file and adds its values to the statistics from which column types are inferred. Returns the file's column names, and the
/// position of each in the target table.
fn survey_text(
    source: &Source,
    text: &TextFile,
    folders: &[Folder],
    columns: &mut Columns,
    args: &LoadArgs,
    progress: &Progress,
    notes: &mut Vec<String>,
) -> Result<(Vec<String>, Vec<usize>)> {
    let (mut names, mut indexes, earlier_columns) = (text.names().to_vec(), vec![], columns.list.len());
    columns.resolve(&names, &mut indexes)?;
    if !columns.table_exists && earlier_columns > 0 && text.has_guessed_header() && indexes.iter().all(|index| *index >= earlier_columns) {
        bail!("the file has none of the earlier files' columns, so only some files may have a header: load them apart, or give --header");
    }
    let (implies_decimal_point, mut first_line) = (text.implies_decimal_point(), None);
    let mut malformed = 0_u64;
    let mut totals = text.unsettled_totals();
    // The second pass writes the rejects.
    let mut reject = |_: u64, _: &str, error: anyhow::Error| {
        malformed += 1;
        if args.rejects.is_some() { Ok(()) } else { Err(error) }
    };
    let mut observe = |row: Row, _: &str| -> Result<()> {
        columns.resolve(row.names, &mut indexes).with_context(|| format!("line {}", row.line))?;
        let first_line = *first_line.get_or_insert(row.line);
        for folder in folders {
            let Some(at) = row.names.iter().position(|name| folder.is_named(name)) else { continue };
            folder.check(row.cells[at].text()).with_context(|| format!("line {}", row.line))?;
            // The earlier objects of JSON Lines lack this key.
            if at >= names.len() && first_line < row.line {
                folder.check("").with_context(|| format!("line {first_line}"))?;
            }
        }
        names.extend_from_slice(row.names.get(names.len()..).unwrap_or_default());
        if let Some(totals) = &mut totals {
            totals.observe(&row);
        }
        let origin = Origin { file: &source.name, position: Position::Line(row.line), implies_decimal_point };
        for (cell, index) in row.cells.iter().zip(&indexes) {
            columns.list[*index].profile.observe(cell, &origin);
            // With `--decimal-mark`, the user has said that texts are numbers.
            if source.is_sheet() && args.decimal_mark.is_none() {
                columns.list[*index].profile.observe_in_sheet(cell, &origin);
            }
        }
        Ok(())
    };
    notes.extend(text.read(source, progress, &mut observe, &mut reject)?);
    ensure!(!indexes.is_empty(), if malformed > 0 { "the file has only bad rows" } else { "the file is empty" });
    if let Some(totals) = totals {
        notes.extend(totals.finish(false).check()?);
    }
    if args.dry_run && malformed > 0 {
        notes.push(format!("malformed rows that a load would set aside: {malformed}"));
    }
    Ok((names, indexes))
}

/// Reads a Parquet file's column types, and the values that the load could change. Returns the file's column names, and the table index of
/// each.
fn survey_parquet(source: &Source, folders: &[Folder], columns: &mut Columns, args: &LoadArgs) -> Result<(Vec<String>, Vec<usize>)> {
    if let Some(option) = args.text_option().or(args.spelling_option().filter(|_| folders.is_empty())) {
        bail!("{option} does not apply to Parquet");
    }
    let file = ParquetFile::open(source.stored()?)?;
    let (names, mut types): (Vec<_>, Vec<_>) = file.columns().unzip();
    ensure!(!names.is_empty(), "the file has no columns");
    for at in parquet_values::with_long_durations(&file).context("the file is damaged")? {
        types[at] = Some("interval".into());
    }
    let mut indexes = vec![];
    columns.resolve(&names, &mut indexes)?;
    for (at, here) in types.into_iter().enumerate() {
        if let Some(folder) = folders.iter().find(|folder| folder.is_named(&names[at])) {
            parquet_values::read(&file, at, &mut |row, value| folder.check(value).with_context(|| format!("row {row}")))?;
        }
        let (Some(here), column) = (here, &mut columns.list[indexes[at]]) else { continue };
        column.is_in_parquet = true;
        if !columns.table_exists {
            column.observe_parquet_type(&here, &source.name);
        } else if column.declared.as_ref().is_some_and(|declared| parquet_values::may_lose(&here, declared)) {
            parquet_values::read(&file, at, &mut |row, value| {
                let origin = Origin { file: &source.name, position: Position::Row(row), implies_decimal_point: true };
                column.profile.observe(&Cell::Json(value), &origin);
                Ok(())
            })?;
        }
    }
    for at in parquet_values::with_nanoseconds(&file).context("the file is damaged")? {
        columns.list[indexes[at]].nanoseconds_in.get_or_insert_with(|| source.name.clone());
    }
    Ok((names, indexes))
}
