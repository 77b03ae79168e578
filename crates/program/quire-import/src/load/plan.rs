//! The first pass: reads all files and decides the table, before anything is sent.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};

use super::args::{Escape, LoadArgs};
use super::columns::{Column, Columns, Target};
use super::folders::Folder;
use super::parquet_constants;
use super::parquet_file::ParquetFile;
use super::progress::Progress;
use super::rejects;
use super::source::{Extent, Source};
use super::survey::survey;
use super::text_file::TextFile;
use super::value::{Cell, Row};
use super::vectors::VectorFormat;
use crate::output::printable_identifier;

pub(super) struct Plan<'a> {
    /// The target table's name, quoted for SQL.
    pub(super) table: String,
    /// The CREATE TABLE statement, or `None` if the table exists.
    pub(super) create: Option<String>,
    pub(super) inputs: Vec<Input<'a>>,
    /// Notes for the user about the decisions that `quire load` has made for the files and columns.
    pub(super) notes: Vec<String>,
    /// The file in which bad rows are set aside.
    pub(super) rejects: Option<&'a Path>,
    targets: Vec<Target>,
}

pub(super) struct Input<'a> {
    pub(super) source: Source,
    /// How to read the input as a text file. `None` for a Parquet file.
    pub(super) text: Option<TextFile<'a>>,
    /// For each column of the file, its index in the table.
    pub(super) indexes: Vec<usize>,
    /// The partition columns that occur only in the file's path, with their indexes in the table.
    pub(super) folders: Vec<(usize, Folder)>,
}

impl Input<'_> {
    /// Returns the position in the target table of each column that is sent: the file's columns, then those from `key=value` folders in its
    /// path.
    pub(super) fn all_indexes(&self) -> Vec<usize> {
        self.indexes.iter().copied().chain(self.folders.iter().map(|(index, _)| *index)).collect()
    }

    fn has_folder_for(&self, column: usize) -> bool {
        self.folders.iter().any(|(index, _)| *index == column)
    }
}

impl<'a> Plan<'a> {
    pub(super) fn new(
        table: String,
        existing: Option<Vec<Column>>,
        sources: Vec<Source>,
        args: &'a LoadArgs,
        progress: &Progress,
    ) -> Result<Self> {
        if let Some(path) = &args.rejects {
            rejects::check_path(path, &sources)?;
        }
        let mut columns =
            Columns { table_exists: existing.is_some(), has_plain_names: args.plain_names, list: existing.unwrap_or_default() };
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
        check_escapes(&inputs)?;
        for (index, column) in columns.list.iter().enumerate() {
            let lacking = inputs.iter().find(|input| !input.indexes.contains(&index) && !input.has_folder_for(index));
            notes.extend(lacking.map(|input| format!("{} has no column {:?}, which gets its default", input.source.name, column.name)));
            if inputs.iter().any(|input| input.has_folder_for(index)) {
                notes.push(format!("column {:?} is read from the folders' names (--no-folder-columns)", column.name));
            }
        }
        for (name, sql_type) in &args.types {
            let index = columns.named(name, "--type")?;
            columns.list[index].declared = Some(sql_type.clone());
            columns.list[index].allows_loss = true;
        }
        for name in &args.allow_loss {
            let index = columns.named(name, "--allow-loss")?;
            columns.list[index].allows_loss = true;
        }
        let key = args.primary_key.iter().map(|name| columns.named(name, "--primary-key")).collect::<Result<Vec<_>>>()?;
        let targets = columns.decide(args, &mut notes)?;
        let create = (!columns.table_exists).then(|| create_table(&table, &targets, &key));
        Ok(Plan { table, create, inputs, notes, rejects: args.rejects.as_deref(), targets })
    }

    /// Makes the load convert lists of numbers for vector columns. This is right only in a database with the extension `vector`, because a
    /// user's own type may have the name of a vector type.
    pub(super) fn convert_vectors(&mut self) {
        for target in &mut self.targets {
            target.conversion.vectors = VectorFormat::of(&target.sql_type);
        }
    }

    /// Whether some file has values for the table's column of this name.
    pub(super) fn fills(&self, column: &str) -> bool {
        self.inputs.iter().flat_map(Input::all_indexes).any(|index| self.targets[index].name == column)
    }

    pub(super) fn copy_statement(&self, input: &Input) -> String {
        let format = if input.text.is_some() { "text" } else { "parquet" };
        format!("COPY {} ({}) FROM STDIN (FORMAT {format})", self.table, column_list(&self.targets, &input.all_indexes()))
    }

    /// Returns the bytes of a Parquet file as they are sent to COPY: with the table's names, and with the columns from `key=value` folders
    /// in its path appended.
    pub(super) fn parquet(&self, input: &Input) -> Result<Extent> {
        let (stored, mut constants) = (input.source.stored()?, vec![]);
        for (index, folder) in &input.folders {
            let Target { name, conversion, .. } = &self.targets[*index];
            constants.push((name.as_str(), conversion.literal(&folder.cell()).with_context(|| format!("column {name:?}"))?));
        }
        let file = ParquetFile::open(stored)?;
        let names: Vec<&str> = input.indexes.iter().map(|index| self.targets[*index].name.as_str()).collect();
        // COPY finds a column whatever the case of its name.
        let has_names = file.columns().zip(&names).all(|((own, _), name)| own.to_lowercase() == name.to_lowercase());
        if has_names && constants.is_empty() { Ok(file.bytes) } else { parquet_constants::appended(&file, &names, &constants) }
    }

    /// Appends a row as one line of COPY's text format.
    pub(super) fn write_row(&self, input: &Input, row: &Row, out: &mut String) -> Result<()> {
        ensure!(row.cells.len() <= input.indexes.len(), "the file changed during the load");
        let mut write = |index: usize, cell: &Cell| {
            let target = &self.targets[index];
            let written = target.conversion.write(cell, out);
            out.push('\t');
            written.with_context(|| format!("line {}, column {:?}", row.line, target.name))
        };
        for (position, index) in input.indexes.iter().enumerate() {
            write(*index, row.cells.get(position).unwrap_or(&Cell::Null))?;
        }
        for (index, folder) in &input.folders {
            write(*index, &folder.cell())?;
        }
        out.pop();
        out.push('\n');
        Ok(())
    }
}

/// Fails if one file escapes with backslashes, and another has backslashes that were not taken as escapes. The parts of one export are
/// written alike, but only some may prove how.
fn check_escapes(inputs: &[Input]) -> Result<()> {
    let with = |escape: Escape| inputs.iter().find(|input| input.text.as_ref().is_some_and(|text| text.guessed_escape == Some(escape)));
    if let (Some(proven), Some(other)) = (with(Escape::Backslash), with(Escape::Quote)) {
        let (proven, other) = (&proven.source.name, &other.source.name);
        bail!("backslashes are escapes in {proven}, but may be text in {other}: give --escape backslash, or load the files apart");
    }
    Ok(())
}

fn create_table(table: &str, targets: &[Target], key: &[usize]) -> String {
    let mut lines: Vec<String> =
        targets.iter().map(|target| format!("{} {}", printable_identifier(&target.name), target.sql_type)).collect();
    if !key.is_empty() {
        lines.push(format!("PRIMARY KEY ({})", column_list(targets, key)));
    }
    format!("CREATE TABLE {table} (\n    {}\n)", lines.join(",\n    "))
}

fn column_list(targets: &[Target], indexes: &[usize]) -> String {
    indexes.iter().map(|index| printable_identifier(&targets[*index].name)).collect::<Vec<_>>().join(", ")
}
