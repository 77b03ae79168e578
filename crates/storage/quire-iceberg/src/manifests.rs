//! Manifests and manifest lists, in Avro. Names and field ids are those of Iceberg's specification.

use std::sync::Arc;

use apache_avro::types::Value as Avro;
use apache_avro::{Codec, DeflateSettings, Schema, Writer};
use bytes::Bytes;
use quire_types::Lsn;
use serde_json::{Value, json};

use crate::{DataFile, IcebergError};

/// The data sequence number of all files. Position deletes apply to data files of the same number, so neither kind of manifest depends on
/// the other.
const DATA_SEQUENCE: u64 = 1;
const ADDED: i32 = 1;

/// Whether an Iceberg manifest lists data files or delete files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// The manifest lists data files.
    Data = 0,
    /// The manifest lists position delete files.
    Deletes = 1,
}

/// A written Iceberg manifest and the files that it lists.
#[derive(Clone, Debug)]
pub struct Manifest {
    /// The manifest's URL.
    pub path: String,
    /// The data or delete files that the manifest lists.
    pub files: Vec<Arc<DataFile>>,
    pub(crate) content: Content,
    lsn: Lsn,
    bytes: u64,
}

/// Makes the manifest at `path` for the snapshot at `lsn`.
pub fn manifest(
    path: String,
    content: Content,
    files: Vec<Arc<DataFile>>,
    schema: &Value,
    lsn: Lsn,
) -> Result<(Manifest, Bytes), IcebergError> {
    let kind = if content == Content::Data { "data" } else { "deletes" };
    let (schema, schema_id) = (schema.to_string(), schema["schema-id"].to_string());
    let metadata =
        [("schema", schema.as_str()), ("schema-id", &schema_id), ("partition-spec", "[]"), ("partition-spec-id", "0"), ("content", kind)];
    let (entry_type, _) = entry(&DataFile::default(), content, lsn);
    let bytes = write(&entry_type, &metadata, files.iter().map(|file| entry(file, content, lsn).1))?;
    Ok((Manifest { path, files, content, lsn, bytes: bytes.len() as u64 }, bytes))
}

/// Encodes an Iceberg snapshot's manifest list in Avro.
pub fn manifest_list(manifests: &[Manifest]) -> Result<Bytes, IcebergError> {
    let (listed_type, _) = listed(&Manifest { path: String::new(), files: vec![], content: Content::Data, lsn: Lsn(0), bytes: 0 });
    write(&listed_type, &[], manifests.iter().map(|manifest| listed(manifest).1))
}

fn entry(file: &DataFile, content: Content, lsn: Lsn) -> TypedValue {
    let bounds = |side: usize| file.bounds.iter().map(move |(id, bounds)| (*id, Avro::Bytes(bounds[side].clone())));
    let data_file = [
        (134, "content", int(content as i32)),
        (100, "file_path", string(&file.path)),
        (101, "file_format", string("PARQUET")),
        (102, "partition", record("r102", [])),
        (103, "record_count", long(file.rows)),
        (104, "file_size_in_bytes", long(file.bytes)),
        (109, "value_counts", map(119, "long", file.nulls.iter().map(|(id, _)| (*id, long(file.rows).1)))),
        (110, "null_value_counts", map(121, "long", file.nulls.iter().map(|(id, nulls)| (*id, long(*nulls).1)))),
        (125, "lower_bounds", map(126, "bytes", bounds(0))),
        (128, "upper_bounds", map(129, "bytes", bounds(1))),
    ];
    let fields = [
        (0, "status", int(ADDED)),
        (1, "snapshot_id", optional(long(lsn.0))),
        (3, "sequence_number", optional(long(DATA_SEQUENCE))),
        (4, "file_sequence_number", optional(long(lsn.0))),
        (2, "data_file", record("r2", data_file)),
    ];
    record("manifest_entry", fields)
}

fn listed(manifest: &Manifest) -> TypedValue {
    let fields = [
        (500, "manifest_path", string(&manifest.path)),
        (501, "manifest_length", long(manifest.bytes)),
        (502, "partition_spec_id", int(0)),
        (517, "content", int(manifest.content as i32)),
        (515, "sequence_number", long(manifest.lsn.0)),
        (516, "min_sequence_number", long(DATA_SEQUENCE)),
        (503, "added_snapshot_id", long(manifest.lsn.0)),
        (504, "added_files_count", int(manifest.files.len() as i32)),
        (505, "existing_files_count", int(0)),
        (506, "deleted_files_count", int(0)),
        (512, "added_rows_count", long(manifest.files.iter().map(|file| file.rows).sum())),
        (513, "existing_rows_count", long(0)),
        (514, "deleted_rows_count", long(0)),
    ];
    record("manifest_file", fields)
}

fn write(ty: &Value, metadata: &[(&str, &str)], records: impl Iterator<Item = Avro>) -> Result<Bytes, IcebergError> {
    let schema = Schema::parse_str(&ty.to_string())?;
    // Without compression the library names no codec, and PyIceberg needs one.
    let mut writer = Writer::with_codec(&schema, vec![], Codec::Deflate(DeflateSettings::default()))?;
    for (key, value) in metadata.iter().chain(&[("format-version", "2")]) {
        writer.add_user_metadata(key.to_string(), value)?;
    }
    writer.extend(records)?;
    Ok(writer.into_inner()?.into())
}

/// An Avro type with a value of that type, so that one definition of a field gives both its schema and its data.
type TypedValue = (Value, Avro);

fn int(value: i32) -> TypedValue {
    (json!("int"), Avro::Int(value))
}

fn long(value: u64) -> TypedValue {
    (json!("long"), Avro::Long(value as i64))
}

fn string(value: &str) -> TypedValue {
    (json!("string"), Avro::String(value.into()))
}

fn optional((ty, value): TypedValue) -> TypedValue {
    (json!(["null", ty]), Avro::Union(1, Box::new(value)))
}

fn record<const N: usize>(name: &str, fields: [(u32, &str, TypedValue); N]) -> TypedValue {
    let field =
        |(id, name, (ty, value)): (u32, &str, TypedValue)| (json!({ "name": name, "type": ty, "field-id": id }), (name.to_string(), value));
    let (types, values): (Vec<_>, Vec<_>) = fields.into_iter().map(field).unzip();
    (json!({ "type": "record", "name": name, "fields": types }), Avro::Record(values))
}

/// A map from field ids, which Avro has as an array of pairs.
fn map(key_id: u32, value_type: &str, entries: impl Iterator<Item = (u32, Avro)>) -> TypedValue {
    let (pair, _) =
        record(&format!("k{key_id}_v{}", key_id + 1), [(key_id, "key", int(0)), (key_id + 1, "value", (json!(value_type), Avro::Null))]);
    let pairs = entries.map(|(key, value)| Avro::Record(vec![("key".into(), Avro::Int(key as i32)), ("value".into(), value)]));
    optional((json!({ "type": "array", "logicalType": "map", "items": pair }), Avro::Array(pairs.collect())))
}
