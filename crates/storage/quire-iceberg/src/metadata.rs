//! A table's metadata file: its schema and its snapshots.

use std::collections::BTreeMap;
use std::sync::Arc;

use quire_segment::field_ids;
use quire_types::{ColumnDef, LogTime, Lsn, page_checksum};
use serde_json::{Value, json};

use crate::field_ids::{FieldTypes, RETIRED_FIELDS};
use crate::iceberg_type;
use crate::manifests::{Content, Manifest};

/// An Iceberg snapshot of a table. Its LSN is both its id and its sequence number.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// The LSN of the last commit in the snapshot.
    pub lsn: Lsn,
    /// The time at which the snapshot was taken.
    pub at: LogTime,
    /// The URL of the snapshot's manifest list.
    pub list: String,
    schema: Arc<Value>,
    summary: Value,
    /// The value of the property [`RETIRED_FIELDS`] while this snapshot is the current one.
    retired_fields: Option<Arc<str>>,
}

impl Snapshot {
    /// Creates a snapshot from the URL of its manifest list, with a summary of the manifests' files.
    pub fn new(lsn: Lsn, at: LogTime, list: String, schema: Arc<Value>, manifests: &[Manifest]) -> Snapshot {
        let files = |content| manifests.iter().filter(move |manifest| manifest.content == content).flat_map(|manifest| &manifest.files);
        let rows = |content| files(content).map(|file| file.rows).sum::<u64>().to_string();
        let summary = json!({
            "operation": "overwrite",
            "total-records": rows(Content::Data),
            "total-data-files": files(Content::Data).count().to_string(),
            "total-position-deletes": rows(Content::Deletes),
            "total-delete-files": files(Content::Deletes).count().to_string(),
            "total-equality-deletes": "0",
        });
        Snapshot { lsn, at, list, schema, summary, retired_fields: None }
    }

    /// Returns the snapshot with the fields that its table has published before, so that the next leader gives none of them another type.
    pub fn remembering(self, types: &FieldTypes) -> Snapshot {
        Snapshot { retired_fields: types.retired_in(&self.schema).map(Arc::from), ..self }
    }

    /// Returns a snapshot with the same files at a later commit, which did not change the table.
    pub fn repeated(&self, lsn: Lsn, at: LogTime) -> Snapshot {
        Snapshot { lsn, at, ..self.clone() }
    }
}

/// Builds the Iceberg schema of these columns, all optional as in segments. The schema id is a hash of the fields, since readers cache
/// schemas by id.
pub fn schema<'a>(columns: impl Iterator<Item = &'a ColumnDef>) -> Value {
    let fields: Value =
        columns.map(|column| json!({ "id": column.id.0, "name": column.name, "required": false, "type": iceberg_type(column) })).collect();
    json!({ "type": "struct", "schema-id": page_checksum(fields.to_string().as_bytes()) >> 33, "fields": fields })
}

/// Builds the Iceberg metadata JSON of the table below `location`. Each snapshot names its own schema, by which its files are read.
pub fn table_metadata(location: &str, earlier: &[Snapshot], current: &Snapshot) -> String {
    let snapshots = || earlier.iter().chain([current]);
    let schemas: BTreeMap<_, &Value> = snapshots().map(|snapshot| (snapshot.schema["schema-id"].as_u64(), &*snapshot.schema)).collect();
    let snapshot = |Snapshot { lsn, at, list, schema, summary, .. }: &Snapshot| {
        json!({
            "snapshot-id": lsn.0,
            "sequence-number": lsn.0,
            "timestamp-ms": at.0 / 1000,
            "manifest-list": list,
            "summary": summary,
            "schema-id": schema["schema-id"],
        })
    };
    let logged = |snapshot: &Snapshot| json!({ "snapshot-id": snapshot.lsn.0, "timestamp-ms": snapshot.at.0 / 1000 });
    let hash = page_checksum(location.as_bytes());
    // Another engine's clean-up would remove Quire's segments.
    let mut properties = json!({ "gc.enabled": "false" });
    // Before version 1.10, the vectorized reader of Iceberg's Java library fails on delta-encoded integers.
    properties["read.parquet.vectorization.enabled"] = Value::from("false");
    if let Some(retired) = &current.retired_fields {
        properties[RETIRED_FIELDS] = Value::from(&**retired);
    }
    let metadata = json!({
        "format-version": 2,
        "table-uuid": format!("{:08x}-0000-8000-8000-{:012x}", hash >> 32, hash as u32),
        "location": location,
        "last-sequence-number": current.lsn.0,
        "last-updated-ms": current.at.0 / 1000,
        "last-column-id": field_ids::LAST,
        "current-schema-id": current.schema["schema-id"],
        "schemas": schemas.into_values().collect::<Vec<_>>(),
        "default-spec-id": 0,
        "partition-specs": [{ "spec-id": 0, "fields": [] }],
        "last-partition-id": 999,
        "default-sort-order-id": 0,
        "sort-orders": [{ "order-id": 0, "fields": [] }],
        "properties": properties,
        "current-snapshot-id": current.lsn.0,
        "refs": { "main": { "snapshot-id": current.lsn.0, "type": "branch" } },
        "snapshots": snapshots().map(snapshot).collect::<Value>(),
        "snapshot-log": snapshots().map(logged).collect::<Value>(),
        "metadata-log": [],
    });
    metadata.to_string()
}
