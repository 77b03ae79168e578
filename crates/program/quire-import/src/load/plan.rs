//! The first pass: reads all files and decides the table, before anything is sent.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};

use super::args::{Escape, LoadArgs};
use super::columns::{Column, Columns, Target};
use super::delta::Field;
use super::folders::Folder;
use super::parquet_file::ParquetFile;
use super::progress::Progress;
use super::source::{Extent, Source};
use super::survey::survey;
use super::text_file::TextFile;
use super::value::{Cell, Row};
use super::vectors::VectorFormat;
use super::{one_table, parquet_constants, parquet_types, rejects, skipped_rows};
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
    pub(super) targets: Vec<Target>,
    pub(super) given: Given,
}

/// The columns that options name, by their indexes in the table.
pub(super) struct Given {
    pub(super) primary_key: Vec<usize>,
    /// The columns of `--key`.
    pub(super) key: Vec<usize>,
    /// The columns of `--type`, with their types.
    pub(super) types: Vec<(usize, String)>,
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

    pub(super) fn column_set(&self) -> BTreeSet<usize> {
        self.all_indexes().into_iter().collect()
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
            !columns.table_exists || args.loads_again() || args.primary_key.is_empty() && args.types.is_empty(),
            "the table {table} exists, and --primary-key and --type apply only to a new table"
        );
        ensure!(
            columns.table_exists || !args.merge || args.dry_run || !args.key.is_empty() || !args.primary_key.is_empty(),
            "the table {table} does not exist yet: name the key of --merge with --key"
        );
        let logged_types = add_logged_columns(&sources, &mut columns)?;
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
        skipped_rows::check(&inputs, args)?;
        if !columns.table_exists && !args.one_table && !are_of_one_log(&inputs) {
            one_table::check(&inputs, &columns, args)?;
        }
        note_origins(&inputs, &columns, args, &mut notes);
        let given = Given::apply(args, &mut columns)?;
        for (index, column) in columns.list.iter_mut().enumerate().filter(|(_, column)| column.declared.is_none()) {
            let logged = logged_types.iter().find(|(logged, _)| *logged == index).map(|(_, sql_type)| sql_type.clone());
            column.declared = parquet_types::common(column, index, &inputs, &mut notes)?.or(logged);
        }
        let targets = columns.decide(args, &mut notes)?;
        let create = (!columns.table_exists).then(|| create_table(&table, &targets, &given));
        Ok(Plan { table, create, inputs, notes, rejects: args.rejects.as_deref(), targets, given })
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

    pub(super) fn copy_statement(&self, table: &str, input: &Input) -> String {
        let format = if input.text.is_some() { "text" } else { "parquet" };
        format!("COPY {table} ({}) FROM STDIN (FORMAT {format})", column_list(&self.targets, &input.all_indexes()))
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

impl Given {
    /// Finds the columns that the options name, and records what `--type` and `--allow-loss` say about them.
    fn apply(args: &LoadArgs, columns: &mut Columns) -> Result<Given> {
        let mut types = vec![];
        for (name, sql_type) in &args.types {
            let index = columns.named(name, "--type")?;
            if !columns.table_exists {
                columns.list[index].declared = Some(sql_type.clone());
            }
            columns.list[index].allows_loss = true;
            types.push((index, sql_type.clone()));
        }
        for name in &args.allow_loss {
            let index = columns.named(name, "--allow-loss")?;
            columns.list[index].allows_loss = true;
        }
        let primary_key = args.primary_key.iter().map(|name| columns.named(name, "--primary-key")).collect::<Result<Vec<_>>>()?;
        let key = args.key.iter().map(|name| columns.named(name, "--key")).collect::<Result<Vec<_>>>()?;
        Ok(Given { primary_key, key, types })
    }
}

/// Gives a new table the columns that the logs of Delta Lake tables list, in their order. Returns the index and the logged type of each,
/// which holds if no file stores the column.
fn add_logged_columns(sources: &[Source], columns: &mut Columns) -> Result<Vec<(usize, String)>> {
    let mut types = vec![];
    if columns.table_exists {
        return Ok(types);
    }
    let mut schemas: Vec<&Arc<[Field]>> = sources.iter().filter_map(|source| source.part.as_ref()).map(|part| &part.fields).collect();
    schemas.dedup();
    for fields in schemas {
        let names: Vec<String> = fields.iter().map(|field| field.name.clone()).collect();
        let mut indexes = vec![];
        columns.resolve(&names, &mut indexes)?;
        types.extend(indexes.into_iter().zip(fields.iter().map(|field| field.sql_type.clone())));
    }
    Ok(types)
}

/// Whether a log says of all files that they have the same columns, whichever of them a file stores.
fn are_of_one_log(inputs: &[Input]) -> bool {
    let schemas: Vec<_> = inputs.iter().map(|input| input.source.part.as_ref().map(|part| &part.fields)).collect();
    schemas.iter().all(|fields| fields.is_some() && *fields == schemas[0])
}

/// Adds notes on the columns that some file lacks, and on those that come from the files' paths.
fn note_origins(inputs: &[Input], columns: &Columns, args: &LoadArgs, notes: &mut Vec<String>) {
    let fate = if args.merge && columns.table_exists { "keeps its value, or gets its default in a new row" } else { "gets its default" };
    for (index, column) in columns.list.iter().enumerate() {
        let lacking = inputs.iter().find(|input| !input.indexes.contains(&index) && !input.has_folder_for(index));
        notes.extend(lacking.map(|input| format!("{} has no column {:?}, which {fate}", input.source.name, column.name)));
        if inputs.iter().any(|input| input.has_folder_for(index)) {
            notes.push(format!("column {:?} is read from the folders' names (--no-folder-columns)", column.name));
        }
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

/// The key of `--merge` becomes the primary key. Beside another primary key, it becomes UNIQUE and NOT NULL.
fn create_table(table: &str, targets: &[Target], given: &Given) -> String {
    let primary_key = if given.primary_key.is_empty() { &given.key } else { &given.primary_key };
    let unique: &[usize] = if given.key == *primary_key { &[] } else { &given.key };
    let mut lines = vec![];
    for (index, target) in targets.iter().enumerate() {
        let constraint = if unique.contains(&index) { " NOT NULL" } else { "" };
        lines.push(format!("{} {}{constraint}", printable_identifier(&target.name), target.sql_type));
    }
    if !primary_key.is_empty() {
        lines.push(format!("PRIMARY KEY ({})", column_list(targets, primary_key)));
    }
    if !unique.is_empty() {
        lines.push(format!("UNIQUE ({})", column_list(targets, unique)));
    }
    format!("CREATE TABLE {table} (\n    {}\n)", lines.join(",\n    "))
}

fn column_list(targets: &[Target], indexes: &[usize]) -> String {
    indexes.iter().map(|index| printable_identifier(&targets[*index].name)).collect::<Vec<_>>().join(", ")
}
