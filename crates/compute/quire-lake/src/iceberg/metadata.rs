//! Parses a table's metadata, and keeps what a reader of the current snapshot needs.

use std::collections::BTreeMap;
use std::io::Read;

use flate2::read::MultiGzDecoder;
use quire_error::SqlError;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;
use sha2::{Digest, Sha256};

use super::schema::{self, Field};
use super::too_large;
use crate::errors::damaged;

/// The maximum size of metadata, also after decompression. This holds about 50,000 snapshots.
pub(super) const METADATA_BYTES_MAX: u64 = 64 << 20;
/// The maximum size of one schema's JSON, which takes many times more memory as a tree. This holds about 40,000 fields.
const SCHEMA_BYTES_MAX: usize = 4 << 20;
const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b];
/// The estimated memory of a field, a manifest's path or a partition field.
const ITEM_BYTES: usize = 256;

/// The SHA-256 of metadata. With a weaker hash, the writer of one table could make its metadata pass for another table's in the caches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Checksum([u8; 32]);

impl Checksum {
    pub(super) fn of(bytes: &[u8]) -> Checksum {
        Checksum(Sha256::digest(bytes).into())
    }
}

/// The current state of a table.
#[derive(Debug)]
pub(super) struct Metadata {
    /// The file or the catalog's table that the metadata came from, for errors.
    pub(super) name: String,
    pub(super) checksum: Checksum,
    /// The top-level fields of the current schema.
    pub(super) fields: Vec<Field>,
    /// The fields of each partition spec, by its id: the id of the source field for an identity, and `None` for other transforms.
    pub(super) specs: BTreeMap<i32, Vec<Option<i32>>>,
    pub(super) manifests: Manifests,
}

/// Where the current snapshot's manifests are named.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Manifests {
    /// The path of a manifest list.
    List(String),
    /// The manifests' own paths, as format 1 allows. A table without a snapshot has none.
    Paths(Vec<String>),
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct VersionJson {
    format_version: i64,
}

/// The members of the metadata that are read. `schema` and `partition-spec` are format 1's.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct TableJson<'a> {
    #[serde(borrow)]
    schema: Option<&'a RawValue>,
    #[serde(borrow)]
    schemas: Option<Vec<&'a RawValue>>,
    current_schema_id: Option<i64>,
    partition_spec: Option<Vec<PartitionFieldJson>>,
    partition_specs: Option<Vec<SpecJson>>,
    properties: Option<PropertiesJson>,
    current_snapshot_id: Option<i64>,
    snapshots: Option<Vec<SnapshotJson>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct SchemaIdJson {
    schema_id: Option<i64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct SpecJson {
    spec_id: i32,
    fields: Vec<PartitionFieldJson>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct PartitionFieldJson {
    source_id: Option<i32>,
    source_ids: Option<Vec<i32>>,
    transform: String,
}

#[derive(Deserialize)]
struct PropertiesJson {
    #[serde(rename = "schema.name-mapping.default")]
    name_mapping: Option<String>,
    #[serde(rename = "encryption.key-id")]
    key_id: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct MappedFieldJson {
    field_id: Option<i32>,
    names: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct SnapshotJson {
    snapshot_id: i64,
    manifest_list: Option<String>,
    manifests: Option<Vec<String>>,
    key_id: Option<String>,
}

impl Metadata {
    /// Parses JSON, which may be compressed with gzip.
    pub(super) fn parse(name: &str, bytes: &[u8]) -> Result<Metadata, SqlError> {
        let mut inflated = vec![];
        let json = if bytes.starts_with(GZIP_MAGIC) {
            MultiGzDecoder::new(bytes).take(METADATA_BYTES_MAX + 1).read_to_end(&mut inflated).map_err(|error| damaged(name, error))?;
            inflated.as_slice()
        } else {
            bytes
        };
        if json.len() as u64 > METADATA_BYTES_MAX {
            return Err(too_large(format!("Iceberg metadata \"{name}\" has more than {METADATA_BYTES_MAX} bytes")));
        }
        // A later format may give the other members another form.
        let VersionJson { format_version } = serde_json::from_slice(json).map_err(|error| damaged(name, error))?;
        if !(1..=3).contains(&format_version) {
            return Err(SqlError::unsupported(format!("Iceberg format version {format_version} of \"{name}\"")));
        }
        let table: TableJson<'_> = serde_json::from_slice(json).map_err(|error| damaged(name, error))?;
        Ok(Metadata {
            name: name.to_string(),
            checksum: Checksum::of(bytes),
            manifests: table.current_manifests(name)?,
            fields: table.current_fields().map_err(|reason| damaged(name, reason))?,
            specs: table.specs(),
        })
    }

    /// Estimates the size in memory.
    pub(super) fn bytes(&self) -> usize {
        let paths = match &self.manifests {
            Manifests::List(path) => std::slice::from_ref(path),
            Manifests::Paths(paths) => paths.as_slice(),
        };
        let texts = self.fields.iter().flat_map(|field| field.file_names.iter().chain([&field.name]).chain(field.default.as_text()));
        let text_bytes: usize = texts.chain(paths).map(|text| ITEM_BYTES + text.len()).sum();
        text_bytes + self.specs.values().map(|fields| ITEM_BYTES * (1 + fields.len())).sum::<usize>()
    }
}

pub(super) fn encrypted(name: &str) -> SqlError {
    SqlError::unsupported(format!("Iceberg's encryption, which \"{name}\" uses,"))
}

impl TableJson<'_> {
    fn current_manifests(&self, name: &str) -> Result<Manifests, SqlError> {
        if self.properties.as_ref().is_some_and(|properties| properties.key_id.is_some()) {
            return Err(encrypted(name));
        }
        let Some(id) = self.current_snapshot_id.filter(|id| *id != -1) else { return Ok(Manifests::Paths(vec![])) };
        match self.snapshots.iter().flatten().find(|snapshot| snapshot.snapshot_id == id) {
            Some(SnapshotJson { key_id: Some(_), .. }) => Err(encrypted(name)),
            Some(SnapshotJson { manifest_list: Some(path), .. }) => Ok(Manifests::List(path.clone())),
            Some(SnapshotJson { manifests: Some(paths), .. }) => Ok(Manifests::Paths(paths.clone())),
            Some(_) => Err(damaged(name, format!("snapshot {id} names no manifests"))),
            None => Err(damaged(name, format!("the current snapshot {id} is missing"))),
        }
    }

    fn current_fields(&self) -> Result<Vec<Field>, String> {
        let schemas = self.schemas.as_deref().unwrap_or_default();
        let mut current = self.schema;
        for schema in schemas {
            let SchemaIdJson { schema_id } = serde_json::from_str(schema.get()).map_err(|error| error.to_string())?;
            if schema_id.is_some() && schema_id == self.current_schema_id {
                current = Some(*schema);
            }
        }
        let current = schema_tree(current.ok_or("the current schema is missing")?)?;
        let mut fields = schema::current_fields(&current, schemas.iter().map(|schema| schema_tree(schema)))?;
        if let Some(mapping) = self.properties.as_ref().and_then(|properties| properties.name_mapping.as_deref()) {
            let mapped: Vec<MappedFieldJson> = serde_json::from_str(mapping).map_err(|error| format!("invalid name mapping: {error}"))?;
            let mut names: BTreeMap<Option<i32>, Vec<String>> = mapped.into_iter().map(|field| (field.field_id, field.names)).collect();
            for field in &mut fields {
                field.file_names = names.remove(&Some(field.id)).unwrap_or_default();
            }
        }
        Ok(fields)
    }

    fn specs(&self) -> BTreeMap<i32, Vec<Option<i32>>> {
        match &self.partition_specs {
            Some(specs) => specs.iter().map(|spec| (spec.spec_id, identity_sources(&spec.fields))).collect(),
            None => BTreeMap::from([(0, identity_sources(self.partition_spec.as_deref().unwrap_or_default()))]),
        }
    }
}

fn schema_tree(schema: &RawValue) -> Result<Value, String> {
    if schema.get().len() > SCHEMA_BYTES_MAX {
        return Err(format!("a schema has more than {SCHEMA_BYTES_MAX} bytes"));
    }
    serde_json::from_str(schema.get()).map_err(|error| error.to_string())
}

fn identity_sources(fields: &[PartitionFieldJson]) -> Vec<Option<i32>> {
    let source = |field: &PartitionFieldJson| field.source_id.or_else(|| field.source_ids.as_ref()?.first().copied());
    fields.iter().map(|field| if field.transform.eq_ignore_ascii_case("identity") { source(field) } else { None }).collect()
}
