//! Decodes manifest lists and manifests from Avro, by the names that the specification gives their fields.
//!
//! The decoders run in a child process, because a file may make the library allocate much. Each returns a sequence of MessagePack records,
//! which the compute node caches as it is and reads with [`records`].

use std::collections::BTreeMap;

use apache_avro::Reader;
use apache_avro::types::Value as Avro;
use bytes::Bytes;
use quire_error::SqlError;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::values::{Literal, unscaled};

/// The maximum size of a block of Avro after decompression. Some writers put a whole manifest into one.
const BLOCK_BYTES_MAX: usize = 256 << 20;
/// The maximum size of a decoded file. A manifest of 8 MiB, at which writers aim, takes about a third of it.
const DECODED_BYTES_MAX: usize = 128 << 20;
/// The maximum number of records in a file, which bounds the time for a file of entries that are all skipped.
const RECORDS_MAX: usize = 1_000_000;
/// The maximum size of a bound that is kept. Only the paths in delete files need long ones.
const BOUND_BYTES_MAX: usize = 2048;
/// The status of an entry that records the removal of a file.
const DELETED: i64 = 2;

/// An entry of a manifest list.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub(super) path: String,
    pub(super) bytes: Option<u64>,
    /// The partition spec of the manifest's files. Without a manifest list, only the manifest itself has it.
    pub(super) spec_id: Option<i32>,
    /// The sequence number of the entries that have none.
    pub(super) sequence: i64,
    /// The number of entries that are not deleted, if the writer has counted them.
    pub(super) live_files: Option<u64>,
    pub(super) is_encrypted: bool,
}

/// What a file in a manifest has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Content {
    #[default]
    Data,
    PositionDeletes,
    EqualityDeletes,
}

/// An entry of a manifest whose file is part of the snapshot.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) content: Content,
    pub(super) path: String,
    /// The file's format, in upper case.
    pub(super) format: String,
    pub(super) bytes: u64,
    pub(super) rows: u64,
    /// The data sequence number, unless it is the manifest's.
    pub(super) sequence: Option<i64>,
    /// The partition spec that the manifest's header names.
    pub(super) spec_id: i32,
    /// A value for each field of the partition spec.
    pub(super) partition: Vec<Literal>,
    /// By field id.
    pub(super) statistics: BTreeMap<i32, Statistics>,
    pub(super) is_encrypted: bool,
    /// The only data file that a delete file applies to.
    pub(super) referenced_file: Option<String>,
    /// Where a deletion vector begins in its Puffin file.
    pub(super) vector_offset: Option<u64>,
    pub(super) vector_bytes: Option<u64>,
}

/// What a manifest knows about one field of one file. The bounds are in Iceberg's binary form.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Statistics {
    pub(super) nulls: Option<u64>,
    pub(super) nans: Option<u64>,
    pub(super) lower: Option<Bytes>,
    pub(super) upper: Option<Bytes>,
}

/// Decodes a manifest list to records of [`Manifest`].
pub(crate) fn decode_manifest_list(avro: &[u8]) -> Result<Vec<u8>, String> {
    transcode(open(avro)?, |record| listed_manifest(record).map(Some))
}

/// Decodes a manifest to records of [`Entry`].
pub(crate) fn decode_manifest(avro: &[u8]) -> Result<Vec<u8>, String> {
    let reader = open(avro)?;
    let spec_id: i32 = match reader.user_metadata().get("partition-spec-id") {
        Some(digits) => String::from_utf8_lossy(digits).parse().map_err(|_| invalid("partition-spec-id"))?,
        None => 0,
    };
    transcode(reader, |record| live_entry(record, spec_id))
}

/// Reads the records that a decoder has returned.
pub(super) fn records<T: DeserializeOwned>(mut decoded: &[u8]) -> impl Iterator<Item = Result<T, SqlError>> {
    std::iter::from_fn(move || {
        if decoded.is_empty() {
            return None;
        }
        let record = rmp_serde::from_read::<_, T>(&mut decoded);
        Some(record.map_err(|error| SqlError::internal(format!("a decoded manifest is malformed: {error}"))))
    })
}

fn open(avro: &[u8]) -> Result<Reader<'static, &[u8]>, String> {
    apache_avro::util::max_allocation_bytes(BLOCK_BYTES_MAX);
    Reader::new(avro).map_err(|error| error.to_string())
}

fn transcode<T: Serialize>(
    reader: Reader<'_, &[u8]>,
    convert: impl Fn(Record<'_>) -> Result<Option<T>, String>,
) -> Result<Vec<u8>, String> {
    let mut decoded: Vec<u8> = vec![];
    for (index, value) in reader.enumerate() {
        let value = value.map_err(|error| error.to_string())?;
        if let Some(record) = convert(Record::of(&value)?)? {
            rmp_serde::encode::write(&mut decoded, &record).map_err(|error| error.to_string())?;
        }
        if index >= RECORDS_MAX || decoded.len() > DECODED_BYTES_MAX {
            return Err(format!("it has more than {RECORDS_MAX} entries, or more than {DECODED_BYTES_MAX} bytes of them"));
        }
    }
    Ok(decoded)
}

fn listed_manifest(record: Record<'_>) -> Result<Manifest, String> {
    // The second names are those of older writers.
    let added = record.count("added_files_count")?.or(record.count("added_data_files_count")?);
    let existing = record.count("existing_files_count")?.or(record.count("existing_data_files_count")?);
    let spec_id = record.required(Record::integer, "partition_spec_id")?;
    Ok(Manifest {
        path: record.required(Record::text, "manifest_path")?,
        bytes: Some(record.required(Record::count, "manifest_length")?),
        spec_id: Some(i32::try_from(spec_id).map_err(|_| invalid("partition_spec_id"))?),
        sequence: record.integer("sequence_number")?.unwrap_or(0),
        live_files: added.zip(existing).map(|(added, existing)| added + existing),
        is_encrypted: record.has_key(),
    })
}

fn live_entry(record: Record<'_>, spec_id: i32) -> Result<Option<Entry>, String> {
    match record.required(Record::integer, "status")? {
        0 | 1 => {}
        DELETED => return Ok(None),
        _ => return Err(invalid("status")),
    }
    let file = record.record("data_file")?;
    let content = match file.integer("content")? {
        None | Some(0) => Content::Data,
        Some(1) => Content::PositionDeletes,
        Some(2) => Content::EqualityDeletes,
        Some(_) => return Err(invalid("content")),
    };
    Ok(Some(Entry {
        content,
        path: file.required(Record::text, "file_path")?,
        format: file.required(Record::text, "file_format")?.to_ascii_uppercase(),
        bytes: file.required(Record::count, "file_size_in_bytes")?,
        rows: file.required(Record::count, "record_count")?,
        sequence: record.integer("sequence_number")?,
        spec_id,
        partition: file.record("partition")?.0.iter().map(|(_, value)| literal(value)).collect::<Result<_, _>>()?,
        statistics: statistics(file)?,
        is_encrypted: file.has_key(),
        referenced_file: file.text("referenced_data_file")?,
        vector_offset: file.count("content_offset")?,
        vector_bytes: file.count("content_size_in_bytes")?,
    }))
}

fn statistics(file: Record<'_>) -> Result<BTreeMap<i32, Statistics>, String> {
    let count = |value: &Avro| integer(value).and_then(|count| u64::try_from(count).ok());
    let bound = |value: &Avro| match value {
        Avro::Bytes(bytes) if bytes.len() <= BOUND_BYTES_MAX => Some(Bytes::copy_from_slice(bytes)),
        _ => None,
    };
    let mut fields: BTreeMap<i32, Statistics> = BTreeMap::new();
    for (id, value) in file.by_field_id("null_value_counts")? {
        fields.entry(id).or_default().nulls = count(value);
    }
    for (id, value) in file.by_field_id("nan_value_counts")? {
        fields.entry(id).or_default().nans = count(value);
    }
    for (id, value) in file.by_field_id("lower_bounds")? {
        fields.entry(id).or_default().lower = bound(value);
    }
    for (id, value) in file.by_field_id("upper_bounds")? {
        fields.entry(id).or_default().upper = bound(value);
    }
    Ok(fields)
}

fn literal(value: &Avro) -> Result<Literal, String> {
    Ok(match without_union(value) {
        Avro::Null => Literal::Null,
        Avro::Boolean(value) => Literal::Bool(*value),
        Avro::Int(value) | Avro::Date(value) => Literal::Int(i64::from(*value)),
        Avro::Long(value) | Avro::TimeMicros(value) | Avro::TimestampMicros(value) | Avro::TimestampNanos(value) => Literal::Int(*value),
        Avro::LocalTimestampMicros(value) | Avro::LocalTimestampNanos(value) => Literal::Int(*value),
        Avro::Float(value) => Literal::float(f64::from(*value)),
        Avro::Double(value) => Literal::float(*value),
        Avro::String(text) => Literal::Text(text.clone()),
        Avro::Bytes(bytes) | Avro::Fixed(_, bytes) => Literal::Bytes(bytes.clone()),
        Avro::Uuid(uuid) => Literal::Bytes(uuid.as_bytes().to_vec()),
        Avro::Decimal(decimal) => {
            let bytes = Vec::<u8>::try_from(decimal).map_err(|error| error.to_string())?;
            Literal::Decimal(unscaled(&bytes).ok_or_else(|| invalid("partition"))?)
        }
        _ => return Err(invalid("partition")),
    })
}

fn invalid(field: &str) -> String {
    format!("the field {field} is missing or invalid")
}

fn without_union(value: &Avro) -> &Avro {
    if let Avro::Union(_, inner) = value { inner.as_ref() } else { value }
}

fn integer(value: &Avro) -> Option<i64> {
    match without_union(value) {
        Avro::Int(value) => Some(i64::from(*value)),
        Avro::Long(value) => Some(*value),
        _ => None,
    }
}

/// The fields of an Avro record. A field that is null counts as absent, and one of the wrong type is an error.
#[derive(Clone, Copy)]
struct Record<'a>(&'a [(String, Avro)]);

impl<'a> Record<'a> {
    fn of(value: &'a Avro) -> Result<Record<'a>, String> {
        if let Avro::Record(fields) = without_union(value) { Ok(Record(fields)) } else { Err("an entry is no record".to_string()) }
    }

    fn field(self, name: &str) -> Option<&'a Avro> {
        let value = without_union(&self.0.iter().find(|field| field.0 == name)?.1);
        if matches!(value, Avro::Null) { None } else { Some(value) }
    }

    fn required<T>(self, read: impl Fn(Record<'a>, &str) -> Result<Option<T>, String>, name: &str) -> Result<T, String> {
        read(self, name)?.ok_or_else(|| invalid(name))
    }

    fn record(self, name: &str) -> Result<Record<'a>, String> {
        Record::of(self.field(name).ok_or_else(|| invalid(name))?)
    }

    fn integer(self, name: &str) -> Result<Option<i64>, String> {
        self.field(name).map(|value| integer(value).ok_or_else(|| invalid(name))).transpose()
    }

    fn count(self, name: &str) -> Result<Option<u64>, String> {
        self.integer(name)?.map(|count| u64::try_from(count).map_err(|_| invalid(name))).transpose()
    }

    fn text(self, name: &str) -> Result<Option<String>, String> {
        self.field(name).map(|value| if let Avro::String(text) = value { Ok(text.clone()) } else { Err(invalid(name)) }).transpose()
    }

    /// Reads a map whose keys are field ids, which Avro has as an array of pairs.
    fn by_field_id(self, name: &str) -> Result<Vec<(i32, &'a Avro)>, String> {
        let Some(value) = self.field(name) else { return Ok(vec![]) };
        let Avro::Array(pairs) = value else { return Err(invalid(name)) };
        let mut found = vec![];
        for pair in pairs {
            let pair = Record::of(pair)?;
            let id = i32::try_from(pair.required(Record::integer, "key")?).map_err(|_| invalid(name))?;
            found.extend(pair.field("value").map(|value| (id, value)));
        }
        Ok(found)
    }

    /// Whether the file has the key of an encryption.
    fn has_key(self) -> bool {
        self.field("key_metadata").is_some_and(|key| !matches!(key, Avro::Bytes(bytes) if bytes.is_empty()))
    }
}
