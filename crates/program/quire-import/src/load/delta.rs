//! Reads the log of a Delta Lake table: the newest checkpoint, and the commits after it. A table is refused unless its current files, read
//! as plain Parquet, have exactly its rows.

use std::collections::{BTreeMap, HashMap};
use std::io::{BufReader, Read};
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use arrow::json::LineDelimitedWriter;
use parquet::arrow::ProjectionMask;
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde_json::Value;

use super::args::LoadArgs;
use super::folders::Folder;
use super::parquet_file::ParquetFile;
use super::spool::Extent;

/// The version of the protocol from which a table lists the features that its readers need.
const READER_VERSION_MAX: u32 = 3;
/// The features that change nothing for this reader, or that are refused where the table uses them. Writers turn many on by default.
const READER_FEATURES: &[&str] =
    &["columnMapping", "deletionVectors", "timestampNtz", "typeWidening", "v2Checkpoint", "vacuumProtocolCheck", "variantType"];
/// The columns of a checkpoint that are read. Its removed files are in no `add`, and its statistics are large.
const CHECKPOINT_COLUMNS: [&str; 6] = ["add.path", "add.partitionValues", "add.deletionVector", "metaData", "protocol", "sidecar.path"];
/// The digits of the version with which the name of a commit or a checkpoint begins.
const VERSION_DIGITS: usize = 20;

/// The latest version of a table.
pub(super) struct Snapshot {
    pub(super) version: u64,
    fields: Vec<Field>,
    partition_columns: Vec<String>,
    /// The current files, by their paths in the table's folder.
    files: BTreeMap<String, DataFile>,
}

/// A column of the table.
#[derive(Clone, PartialEq)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) sql_type: String,
}

/// What the log adds to one of the table's files.
pub(super) struct Part {
    /// All columns of the table. A file lacks the partition columns, and those that were added after it was written.
    pub(super) fields: Arc<[Field]>,
    partition: Vec<Folder>,
}

/// A line of a commit, or a row of a checkpoint.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Action {
    add: Option<DataFile>,
    remove: Option<DataFile>,
    meta_data: Option<Metadata>,
    protocol: Option<Protocol>,
    sidecar: Option<DataFile>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct DataFile {
    path: String,
    partition_values: Option<HashMap<String, Option<String>>>,
    deletion_vector: Option<DeletionVector>,
}

#[derive(Deserialize)]
struct DeletionVector {
    cardinality: Option<i64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    schema_string: String,
    partition_columns: Option<Vec<String>>,
    configuration: Option<HashMap<String, Option<String>>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Protocol {
    min_reader_version: u32,
    reader_features: Option<Vec<String>>,
}

/// The state of a table while its log is read.
#[derive(Default)]
struct Replay {
    protocol: Option<Protocol>,
    metadata: Option<Metadata>,
    files: BTreeMap<String, DataFile>,
}

impl Snapshot {
    /// Reads a log whose folder has files of these `names`.
    pub(super) fn read(names: &[&str], open: &dyn Fn(&str) -> Result<Extent>) -> Result<Snapshot> {
        let (version, needed) = needed_files(names)?;
        let mut replay = Replay::default();
        for name in needed {
            let file = open(name).with_context(|| format!("cannot read {name} in its log"))?;
            let applied = if name.ends_with(".json") { replay.apply(BufReader::new(file)) } else { replay.apply_checkpoint(file) };
            applied.with_context(|| format!("{name} in its log"))?;
        }
        replay.finish(version)
    }

    pub(super) fn has_file(&self, path: &str) -> bool {
        self.files.contains_key(path)
    }

    /// Returns the current files, by their paths in the table's folder.
    pub(super) fn parts(&self, args: &LoadArgs) -> BTreeMap<&str, Part> {
        let (left_out, keys) = self.partition_columns.split_at(if args.no_folder_columns { self.partition_columns.len() } else { 0 });
        let fields: Arc<[Field]> = self.fields.iter().filter(|field| !left_out.contains(&field.name)).cloned().collect();
        let mut parts = BTreeMap::new();
        for (path, file) in &self.files {
            let partition = keys.iter().map(|key| Folder::new(key.clone(), file.partition_value(key), args)).collect();
            parts.insert(path.as_str(), Part { fields: fields.clone(), partition });
        }
        parts
    }
}

/// Returns the latest version, and the names of the files that make it up, in the order in which they apply.
fn needed_files<'a>(names: &[&'a str]) -> Result<(u64, Vec<&'a str>)> {
    let mut commits: BTreeMap<u64, &str> = BTreeMap::new();
    // A checkpoint is known by its version and by the number of files that it has when it is complete.
    let mut checkpoints: BTreeMap<(u64, usize), Vec<&str>> = BTreeMap::new();
    for name in names.iter().copied() {
        let Some((digits, ending)) = name.split_at_checked(VERSION_DIGITS) else { continue };
        let Ok(version) = digits.parse::<u64>() else { continue };
        let words: Vec<&str> = ending.split('.').collect();
        match words[..] {
            ["", "json"] => {
                commits.insert(version, name);
            }
            ["", "checkpoint", "parquet"] => checkpoints.entry((version, 1)).or_default().push(name),
            ["", "checkpoint", _, count, "parquet"] => checkpoints.entry((version, count.parse().unwrap_or(0))).or_default().push(name),
            _ => {}
        }
    }
    let newest = checkpoints.into_iter().rfind(|((_, count), files)| files.len() == *count);
    let (start, mut needed) = newest.map(|((version, _), files)| (Some(version), files)).unwrap_or_default();
    let latest = commits.keys().next_back().copied().max(start).context("its log has no commit that can be read")?;
    for version in (start.unwrap_or(0)..=latest).filter(|version| Some(*version) != start) {
        let commit = commits.get(&version).copied();
        needed.push(commit.with_context(|| format!("its log lacks commit {version}, and has no later checkpoint that can be read"))?);
    }
    Ok((latest, needed))
}

impl Replay {
    /// Applies the actions of one commit. Their order means nothing, and a file whose deletion vector changes is removed and added.
    fn apply(&mut self, lines: impl Read) -> Result<()> {
        let mut added: Vec<DataFile> = vec![];
        for action in serde_json::Deserializer::from_reader(lines).into_iter::<Action>() {
            let action = action.context("the file is damaged or cut short")?;
            ensure!(action.sidecar.is_none(), "a checkpoint with sidecar files is not read");
            if let Some(removed) = action.remove {
                self.files.remove(&removed.decoded_path());
            }
            added.extend(action.add);
            self.metadata = action.meta_data.or(self.metadata.take());
            self.protocol = action.protocol.or(self.protocol.take());
        }
        self.files.extend(added.into_iter().map(|file| (file.decoded_path(), file)));
        Ok(())
    }

    /// Applies a file of a checkpoint, whose rows have the form of a commit's lines.
    fn apply_checkpoint(&mut self, file: Extent) -> Result<()> {
        let file = ParquetFile::open(file)?;
        for batch in file.batches(ProjectionMask::columns(file.footer.parquet_schema(), CHECKPOINT_COLUMNS))? {
            let mut writer = LineDelimitedWriter::new(Vec::<u8>::new());
            writer.write(&batch?)?;
            writer.finish()?;
            self.apply(writer.into_inner().as_slice())?;
        }
        Ok(())
    }

    fn finish(self, version: u64) -> Result<Snapshot> {
        let protocol = self.protocol.context("its log names no protocol")?;
        ensure!(protocol.min_reader_version <= READER_VERSION_MAX, "it needs a reader of version {}", protocol.min_reader_version);
        for feature in protocol.reader_features.iter().flatten() {
            ensure!(READER_FEATURES.contains(&feature.as_str()), "it needs the reader feature {feature:?}");
        }
        let metadata = self.metadata.context("its log has no schema")?;
        let mapping = metadata.configuration.unwrap_or_default().remove("delta.columnMapping.mode").flatten();
        ensure!(mapping.is_none_or(|mode| mode.eq_ignore_ascii_case("none")), "it uses column mapping, which is not read");
        for (path, file) in &self.files {
            let leaves_folder = path.starts_with('/') || path.contains(":/") || path.split('/').any(|name| name == "..");
            ensure!(!leaves_folder, "its log names {path:?}, and only paths inside its folder are read");
            let has_deleted_rows = file.deletion_vector.as_ref().is_some_and(|vector| vector.cardinality != Some(0));
            ensure!(!has_deleted_rows, "{path:?} has a deletion vector, which is not read");
        }
        let fields = read_schema(&metadata.schema_string)?;
        let partition_columns = metadata.partition_columns.unwrap_or_default();
        let is_binary = |field: &Field| field.sql_type == "bytea" && partition_columns.contains(&field.name);
        ensure!(!fields.iter().any(is_binary), "it is partitioned by a binary column");
        Ok(Snapshot { version, fields, partition_columns, files: self.files })
    }
}

fn read_schema(json: &str) -> Result<Vec<Field>> {
    const DAMAGED: &str = "the schema in its log is damaged";
    let schema: Value = serde_json::from_str(json).context(DAMAGED)?;
    let mut fields = vec![];
    for field in schema["fields"].as_array().context(DAMAGED)? {
        let name = field["name"].as_str().context(DAMAGED)?;
        fields.push(Field { name: name.to_string(), sql_type: sql_type(&field["type"]).with_context(|| format!("column {name:?}"))? });
    }
    Ok(fields)
}

/// Returns the SQL type for a type of the log's schema. The result goes into SQL unquoted, so it has no text from the log.
fn sql_type(delta_type: &Value) -> Result<String> {
    let Some(name) = delta_type.as_str() else {
        if delta_type["elementType"].is_string() {
            return Ok(sql_type(&delta_type["elementType"])? + "[]");
        }
        let members = delta_type["fields"].as_array().into_iter().flatten().map(|field| &field["type"]);
        for inner in ["elementType", "keyType", "valueType"].into_iter().filter_map(|key| delta_type.get(key)).chain(members) {
            sql_type(inner)?;
        }
        return Ok("jsonb".into());
    };
    if let Some((precision, scale)) = name.strip_prefix("decimal(").and_then(|rest| rest.strip_suffix(')')?.split_once(',')) {
        return Ok(format!("numeric({},{})", precision.trim().parse::<u8>()?, scale.trim().parse::<u8>()?));
    }
    let name = match name {
        "string" | "void" => "text",
        "byte" | "short" => "smallint",
        "integer" => "integer",
        "long" => "bigint",
        "float" => "real",
        "double" => "double precision",
        "boolean" => "boolean",
        "binary" => "bytea",
        "date" => "date",
        "timestamp" => "timestamptz",
        "timestamp_ntz" => "timestamp",
        _ => bail!("the type {name:?} is not read"),
    };
    Ok(name.into())
}

impl DataFile {
    fn decoded_path(&self) -> String {
        percent_decode_str(self.path.trim_start_matches("./")).decode_utf8_lossy().into_owned()
    }

    /// An empty text means NULL, whatever the column's type.
    fn partition_value(&self, column: &str) -> Option<String> {
        self.partition_values.as_ref()?.get(column)?.clone().filter(|value| !value.is_empty())
    }
}

impl Part {
    /// Returns the `key=value` folders of the file's path, with the log's values for the partition columns. A path need not have these.
    pub(super) fn folders(&self, mut in_path: Vec<Folder>) -> Vec<Folder> {
        in_path.retain(|folder| !self.partition.iter().any(|logged| logged.is_named(&folder.key)));
        in_path.extend(self.partition.iter().cloned());
        in_path
    }
}
