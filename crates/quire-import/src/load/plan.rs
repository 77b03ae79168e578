//! The first pass: reads all files and decides the table, before anything is sent.

use anyhow::{Context, Result, bail, ensure};

use super::args::{Format, LoadArgs};
use super::columns::{Column, Columns, Target};
use super::inference::Origin;
use super::parquet_file::{self, ParquetFile};
use super::progress::Progress;
use super::source::Source;
use super::text_file::TextFile;
use super::value::{Cell, Row};
use crate::connect::quoted;

pub(super) struct Plan<'a> {
    /// Quoted for SQL.
    pub(super) table: String,
    /// The CREATE TABLE, unless the table exists.
    pub(super) create: Option<String>,
    pub(super) inputs: Vec<Input<'a>>,
    /// Decisions that the user should know of.
    pub(super) notes: Vec<String>,
    targets: Vec<Target>,
}

pub(super) struct Input<'a> {
    pub(super) source: Source,
    /// A Parquet file has none.
    pub(super) text: Option<TextFile<'a>>,
    /// For each column of the file, its index in the table.
    indexes: Vec<usize>,
}

impl<'a> Plan<'a> {
    pub(super) fn new(
        table: String,
        existing: Option<Vec<Column>>,
        sources: Vec<Source>,
        args: &'a LoadArgs,
        progress: &Progress,
    ) -> Result<Self> {
        let mut columns = Columns { table_exists: existing.is_some(), list: existing.unwrap_or_default() };
        ensure!(
            !columns.table_exists || args.primary_key.is_empty() && args.types.is_empty(),
            "the table {table} exists, and --primary-key and --type apply only to a new table"
        );
        // A text file is read for its encoding, and then for its values.
        progress.begin("reading", sources.iter().map(|source| 2 * source.bytes).sum());
        let (mut inputs, mut notes) = (Vec::<Input>::new(), vec![]);
        for source in sources {
            let (name, mut of_file) = (source.name.clone(), vec![]);
            let input = survey(source, &mut columns, args, progress, &mut of_file).with_context(|| name.clone())?;
            let is_like_first = inputs.first().is_none_or(|first| first.text.is_some() == input.text.is_some());
            ensure!(is_like_first, "{name}: Parquet and text files cannot be mixed in one load");
            notes.extend(of_file.iter().map(|note| format!("{name}: {note}")));
            inputs.push(input);
        }
        for (index, column) in columns.list.iter().enumerate() {
            let lacking = inputs.iter().find(|input| !input.indexes.contains(&index));
            notes.extend(lacking.map(|input| format!("{} has no column {:?}, which gets its default", input.source.name, column.name)));
        }
        for (name, sql_type) in &args.types {
            let index = columns.named(name, "--type")?;
            columns.list[index].declared = Some(sql_type.clone());
        }
        let key = args.primary_key.iter().map(|name| columns.named(name, "--primary-key")).collect::<Result<Vec<_>>>()?;
        let targets = columns.decide(args, &mut notes)?;
        let create = (!columns.table_exists).then(|| create_table(&table, &targets, &key));
        Ok(Plan { table, create, inputs, notes, targets })
    }

    pub(super) fn copy_statement(&self, input: &Input) -> String {
        let format = if input.text.is_some() { "text" } else { "parquet" };
        format!("COPY {} ({}) FROM STDIN (FORMAT {format})", self.table, column_list(&self.targets, &input.indexes))
    }

    /// Appends a row as one line of COPY's text format.
    pub(super) fn write_row(&self, input: &Input, row: &Row, out: &mut String) -> Result<()> {
        ensure!(row.cells.len() <= input.indexes.len(), "the file changed during the load");
        for (position, index) in input.indexes.iter().enumerate() {
            let (target, cell) = (&self.targets[*index], row.cells.get(position).unwrap_or(&Cell::Null));
            target.conversion.write(cell, out).with_context(|| format!("line {}, column {:?}", row.line, target.name))?;
            out.push(if position + 1 == input.indexes.len() { '\n' } else { '\t' });
        }
        Ok(())
    }
}

fn survey<'a>(
    source: Source,
    columns: &mut Columns,
    args: &'a LoadArgs,
    progress: &Progress,
    notes: &mut Vec<String>,
) -> Result<Input<'a>> {
    let looks_like_parquet = source.is_parquet()? || source.name.ends_with(".parquet");
    if args.format.map_or(looks_like_parquet, |format| format == Format::Parquet) {
        return Ok(Input { indexes: survey_parquet(&source, columns, args)?, source, text: None });
    }
    let table = if columns.table_exists { columns.names() } else { vec![] };
    let text = TextFile::detect(&source, args, &table, progress, notes)?;
    let implies_decimal_point = args.decimal_mark.is_none() && text.implies_decimal_point();
    let mut indexes = vec![];
    columns.resolve(text.names(), &mut indexes)?;
    let empty_rows = text.read(&source, progress, &mut |row| {
        columns.resolve(row.names, &mut indexes).with_context(|| format!("line {}", row.line))?;
        let origin = Origin { file: &source.name, line: row.line, implies_decimal_point };
        for (cell, index) in row.cells.iter().zip(&indexes) {
            columns.list[*index].profile.observe(cell, &origin);
        }
        Ok(())
    })?;
    ensure!(!indexes.is_empty(), "the file is empty");
    if empty_rows > 0 {
        notes.push(format!("rows without any value are skipped: {empty_rows}"));
    }
    Ok(Input { source, text: Some(text), indexes })
}

fn survey_parquet(source: &Source, columns: &mut Columns, args: &LoadArgs) -> Result<Vec<usize>> {
    if let Some(option) = args.text_option() {
        bail!("{option} does not apply to Parquet");
    }
    let (names, types): (Vec<_>, Vec<_>) = ParquetFile::open(source)?.columns().unzip();
    ensure!(!names.is_empty(), "the file has no columns");
    let mut indexes = vec![];
    columns.resolve(&names, &mut indexes)?;
    for (index, here) in indexes.iter().zip(types) {
        let Column { name, declared, .. } = &mut columns.list[*index];
        let is_given = columns.table_exists || args.types.iter().any(|(given, _)| given.to_lowercase() == name.to_lowercase());
        let Some(here) = here.filter(|_| !is_given) else { continue };
        let before = declared.as_deref().unwrap_or(&here);
        let wider = parquet_file::wider(before, &here);
        *declared =
            Some(wider.with_context(|| format!("column {name:?} is {here} here and {before} in an earlier file: give --type"))?.into());
    }
    Ok(indexes)
}

fn create_table(table: &str, targets: &[Target], key: &[usize]) -> String {
    let mut lines: Vec<String> = targets.iter().map(|target| format!("{} {}", quoted(&target.name), target.sql_type)).collect();
    if !key.is_empty() {
        lines.push(format!("PRIMARY KEY ({})", column_list(targets, key)));
    }
    format!("CREATE TABLE {table} (\n    {}\n)", lines.join(",\n    "))
}

fn column_list(targets: &[Target], indexes: &[usize]) -> String {
    indexes.iter().map(|index| quoted(&targets[*index].name)).collect::<Vec<_>>().join(", ")
}
