//! Tests of the parts that do no IO. `make lake` reads whole tables.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;

use apache_avro::types::Value as Avro;
use apache_avro::{Codec, DeflateSettings, Schema, Writer};
use arrow::array::{ArrayRef, Int64Array, StringViewArray};
use bytes::Bytes;
use flate2::write::GzEncoder;
use flate2::{Compression, Crc};
use quire_error::SqlError;
use quire_segment::pack;
use quire_types::{ColumnDef, ColumnId, Datum, ForeignColumn, ForeignSource, ForeignTable, ServerId, SqlType};
use roaring::RoaringTreemap;
use serde_json::{Value, json};

use super::current::choose_metadata;
use super::deletes::{PATH_FIELD, Positions, decode_vector, with_row_group};
use super::manifests::{Content, Entry, Manifest, Statistics, decode_manifest, decode_manifest_list, records};
use super::metadata::{Manifests, Metadata};
use super::schema::{FieldType, field_of};
use super::snapshot::Snapshot;
use super::unchanging_file;
use super::values::{Literal, Side, bound};
use crate::listing::{ColumnBounds, Listing};

const DECIMAL: SqlType = SqlType::Numeric { precision: 9, scale: 2 };

fn field(id: i32, name: &str, ty: Value) -> Value {
    json!({ "id": id, "name": name, "type": ty, "required": false })
}

/// The metadata of a table whose last schema is the current one. Spec 0 has no fields, and spec 1 a bucket and the identity of field 2.
fn table(schemas: &[Value]) -> Value {
    let numbered: Vec<Value> = schemas.iter().enumerate().map(|(id, fields)| json!({ "schema-id": id, "fields": fields })).collect();
    let partitioned = json!([{ "source-id": 1, "transform": "bucket[4]" }, { "source-id": 2, "transform": "identity" }]);
    json!({
        "format-version": 2,
        "schemas": numbered,
        "current-schema-id": schemas.len() - 1,
        "partition-specs": [{ "spec-id": 0, "fields": [] }, { "spec-id": 1, "fields": partitioned }],
        "current-snapshot-id": 7,
        "snapshots": [{ "snapshot-id": 7, "manifest-list": "current" }, { "snapshot-id": 8, "manifest-list": "of a branch" }],
    })
}

fn visits() -> Value {
    table(&[json!([field(1, "id", json!("long")), field(2, "Day", json!("date"))])])
}

fn parsed(table: &Value) -> Result<Metadata, SqlError> {
    Metadata::parse("t", table.to_string().as_bytes())
}

fn column(name: &str, ty: SqlType) -> ColumnDef {
    ColumnDef::new(ColumnId(1), name, ty)
}

fn listing_of(table: &Value, columns: &[ColumnDef], entries: Vec<Entry>) -> Result<Listing, SqlError> {
    let foreign = ForeignTable { server: ServerId(1), source: ForeignSource::Iceberg { path: "t".into() }, columns: BTreeMap::new() };
    let mut snapshot = Snapshot::new(Arc::new(parsed(table)?), &foreign, columns)?;
    snapshot.add_manifest(&Manifest { sequence: 5, ..Manifest::default() }, entries.into_iter().map(Ok))?;
    Ok(snapshot.into_listing()?.0)
}

fn listing(entries: Vec<Entry>) -> Result<Listing, SqlError> {
    listing_of(&visits(), &[column("id", SqlType::Int8), column("day", SqlType::Date)], entries)
}

fn code<T>(result: Result<T, SqlError>) -> &'static str {
    result.err().map_or("", |error| error.code)
}

/// A data file of the partition of this day.
fn data(path: &str, day: i64) -> Entry {
    let partition = vec![Literal::Int(3), Literal::Int(day)];
    Entry { path: path.into(), format: "PARQUET".into(), bytes: 100, rows: 10, spec_id: 1, partition, ..Entry::default() }
}

fn between(lower: &[u8], upper: &[u8]) -> Statistics {
    Statistics { nulls: Some(0), nans: None, lower: Some(Bytes::copy_from_slice(lower)), upper: Some(Bytes::copy_from_slice(upper)) }
}

#[test]
fn the_current_metadata_file_is_chosen() {
    let cases: [(&[&str], Option<&str>, &str); 8] = [
        (&["v10.gz.metadata.json", "v2.metadata.json", "v11.avro"], Some("2"), "v10.gz.metadata.json"),
        (&["00009-a.metadata.json", "00010-b.metadata.json.gz", ".v11.metadata.json.crc"], None, "00010-b.metadata.json.gz"),
        (&["00001-a.metadata.json", "00002-b.metadata.json"], Some("00001-a"), "00001-a.metadata.json"),
        (&["00000000000000000007-a.metadata.json", "00000000000000000007-b.metadata.json"], None, "00000000000000000007-b.metadata.json"),
        (&["00002-a.metadata.json", "00002-b.metadata.json"], None, "55000"),
        (&["00001-a.metadata.json"], Some("00002-b"), "58P01"),
        (&["snap-1.avro"], None, "58P01"),
        (&["v1.metadata.json", "other/v2.metadata.json"], None, "22P04"),
    ];
    for (names, hint, expected) in cases {
        let files: Vec<_> = names.iter().map(|name| unchanging_file(format!("t/metadata/{name}"), 1)).collect();
        let found = match choose_metadata("t", &files, hint) {
            Ok(file) => file.path.trim_start_matches("t/metadata/"),
            Err(error) => error.code,
        };
        assert_eq!(found, expected, "{names:?}");
    }
}

#[test]
fn metadata_of_each_form_is_parsed() {
    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    gzip.write_all(visits().to_string().as_bytes()).expect("memory takes all");
    let metadata = Metadata::parse("t", &gzip.finish().expect("memory takes all")).expect("the metadata is valid");
    assert_eq!(metadata.manifests, Manifests::List("current".into()));
    assert_eq!(metadata.specs, BTreeMap::from([(0, vec![]), (1, vec![None, Some(2)])]));

    let mut first = json!({
        "format-version": 1,
        "schema": { "fields": [field(4, "a", json!("decimal(9, 2)"))] },
        "partition-spec": [{ "source-id": 4, "transform": "identity" }],
        "current-snapshot-id": 1,
        "snapshots": [{ "snapshot-id": 1, "manifests": ["m"] }],
    });
    let metadata = parsed(&first).expect("the metadata is valid");
    assert_eq!(metadata.manifests, Manifests::Paths(vec!["m".into()]));
    assert_eq!(metadata.specs, BTreeMap::from([(0, vec![Some(4)])]));
    assert_eq!(metadata.fields[0].ty, FieldType::Plain(DECIMAL));
    first["current-snapshot-id"] = json!(-1);
    assert_eq!(parsed(&first).expect("the metadata is valid").manifests, Manifests::Paths(vec![]));
}

#[test]
fn metadata_that_cannot_be_read_is_refused() {
    for (member, value, expected) in [
        ("format-version", json!(4), "0A000"),
        ("properties", json!({ "encryption.key-id": "k" }), "0A000"),
        ("properties", json!({ "schema.name-mapping.default": "[" }), "22P04"),
        ("current-snapshot-id", json!(9), "22P04"),
        ("current-schema-id", json!(9), "22P04"),
    ] {
        let mut changed = visits();
        changed[member] = value;
        assert_eq!(code(parsed(&changed)), expected, "{member}");
    }
}

#[test]
fn columns_are_matched_by_id_or_name() {
    let int = |id: i32, name: &str| field(id, name, json!("int"));
    let mut json = table(&[json!([int(1, "old"), int(2, "ab")]), json!([int(1, "New"), int(3, "ab"), int(4, "AB")])]);
    let fields = parsed(&json).expect("the metadata is valid").fields;
    let found = |name: &str, field_id: Option<i32>| {
        let options = ForeignColumn { name: None, field_id };
        field_of(&fields, &column(name, SqlType::Int4), Some(&options)).map(|field| field.id).map_err(|error| error.code)
    };
    assert_eq!([found("new", None), found("AB", None), found("old", Some(1))], [Ok(1), Ok(4), Ok(1)]);
    assert_eq!([found("old", None), found("ab", Some(2)), found("Ab", None)], [Err("42703"), Err("42703"), Err("42702")]);

    assert_eq!(fields[0].file_names, ["New", "old"]);
    assert!(fields[1].file_names.is_empty(), "in an old file, the name is that of a dropped field");
    json["properties"] = json!({ "schema.name-mapping.default": r#"[{"field-id": 3, "names": ["x", "y"]}]"# });
    assert_eq!(parsed(&json).expect("the metadata is valid").fields[1].file_names, ["x", "y"]);
}

#[test]
fn nested_fields_that_names_would_misread_are_refused() {
    let list_of = |members: Value| json!([field(1, "c", json!({ "type": "list", "element": { "type": "struct", "fields": members } }))]);
    let member = |id: i32, name: &str| field(id, name, json!("int"));
    for (later, expected) in [
        (json!([field(3, "a", json!("long")), member(4, "added")]), ""),
        (json!([member(3, "renamed")]), "0A000"),
        (json!([member(4, "a")]), "0A000"),
        (json!([member(3, "a"), { "id": 4, "name": "b", "type": "int", "initial-default": 1 }]), "0A000"),
        (json!([member(3, "a"), field(4, "b", json!("variant"))]), "0A000"),
    ] {
        let json = table(&[list_of(json!([member(3, "a")])), list_of(later.clone())]);
        assert_eq!(code(listing_of(&json, &[column("c", SqlType::Jsonb)], vec![])), expected, "{later}");
    }
}

#[test]
fn an_initial_default_becomes_a_value_of_the_column() {
    for (ty, default, to, expected) in [
        ("decimal(9,2)", json!("-1.50"), DECIMAL, Datum::Decimal(-150)),
        ("timestamptz", json!("1970-01-01T02:00:01+02:00"), SqlType::Timestamptz, Datum::Int(1_000_000)),
        ("binary", json!("00FF"), SqlType::Bytea, Datum::Bytes(vec![0, 255])),
        ("int", json!(7), SqlType::Int8, Datum::Int(7)),
    ] {
        let json = table(&[json!([{ "id": 1, "name": "c", "type": ty, "initial-default": default }])]);
        let listing = listing_of(&json, &[column("c", to)], vec![]).expect("the default converts");
        assert_eq!(listing.columns[0].default, Some(expected));
    }
}

#[test]
fn partition_values_are_printed_as_postgresql_reads_them() {
    for (literal, ty, expected) in [
        (Literal::Decimal(-5), DECIMAL, Some("-0.05")),
        (Literal::Bytes(vec![0xff, 0x6a]), DECIMAL, Some("-1.50")),
        (Literal::Int(-1), SqlType::Date, Some("1969-12-31")),
        (Literal::Int(1_500_000), SqlType::Timestamptz, Some("1970-01-01 00:00:01.5+00")),
        (Literal::float(f64::from(0.1f32)), SqlType::Float4, Some("0.1")),
        (Literal::Bytes((0..16).collect()), SqlType::Uuid, Some("00010203-0405-0607-0809-0a0b0c0d0e0f")),
        (Literal::Int(-1), SqlType::Time, None),
        (Literal::Text("1".into()), SqlType::Int4, None),
    ] {
        assert_eq!(literal.text(&FieldType::Plain(ty), ty).as_deref(), expected, "{literal:?}");
    }
}

#[test]
fn only_sure_bounds_are_used() {
    let upper = |bytes: &[u8], nans: Option<u64>, ty: SqlType, to: SqlType| {
        bound(bytes, Side::Upper, nans, &FieldType::Plain(ty), &column("c", to))
    };
    assert_eq!(upper(&(-7i32).to_le_bytes(), None, SqlType::Int8, SqlType::Int8), Some(Datum::Int(-7)));
    assert_eq!(upper(&70_000i32.to_le_bytes(), None, SqlType::Int4, SqlType::Int2), None);
    assert_eq!(upper(&7i32.to_le_bytes(), None, SqlType::Int4, SqlType::Text), None);
    assert_eq!(upper(&7i32.to_le_bytes(), None, SqlType::Timestamp, SqlType::Timestamp), None);
    assert_eq!(upper(&1.5f32.to_le_bytes(), Some(0), SqlType::Float8, SqlType::Float8), Some(Datum::Float(1.5)));
    assert_eq!(upper(&1.5f64.to_le_bytes(), None, SqlType::Float8, SqlType::Float8), None);
    assert_eq!(upper(&[0xff, 0x6a], None, DECIMAL, DECIMAL), Some(Datum::Decimal(-150)));
    assert_eq!(upper(&[1], None, DECIMAL, SqlType::Numeric { precision: 9, scale: 1 }), None);
    assert_eq!(upper(b"b", None, SqlType::Text, SqlType::Text), Some(Datum::Text("b".into())));
    assert_eq!(upper(&[0xc3], None, SqlType::Text, SqlType::Text), None);
    assert_eq!(upper(b"b", None, SqlType::Text, SqlType::Citext), None);

    let nanoseconds = FieldType::Nanoseconds(SqlType::Timestamp);
    let moment = column("c", SqlType::Timestamp);
    let rounded = [Side::Lower, Side::Upper].map(|side| bound(&(-1500i64).to_le_bytes(), side, None, &nanoseconds, &moment));
    assert_eq!(rounded, [Some(Datum::Int(-2)), Some(Datum::Int(-1))]);
}

#[test]
fn a_file_has_the_constants_of_its_own_spec() {
    let statistics = BTreeMap::from([(1, between(&1i64.to_le_bytes(), &9i64.to_le_bytes())), (2, between(&[9, 0, 0, 0], &[1, 0, 0, 0]))]);
    let unpartitioned = Entry { spec_id: 0, partition: vec![], statistics, ..data("old", 0) };
    let without_day = Entry { partition: vec![Literal::Int(3), Literal::Null], ..data("null", 0) };
    let files = listing(vec![unpartitioned, data("new", 20), without_day]).expect("the files are valid").files;
    let constants: Vec<_> = files.iter().map(|file| file.constants.clone()).collect();
    assert_eq!(constants, [vec![], vec![(1, Some(Datum::Int(20)))], vec![(1, None)]]);
    let of_id = ColumnBounds { column: 0, min: Some(Datum::Int(1)), max: Some(Datum::Int(9)), nulls: Some(0) };
    assert_eq!(files[0].bounds, [of_id, ColumnBounds { column: 1, min: None, max: None, nulls: Some(0) }]);
}

#[test]
fn deletes_apply_by_sequence_partition_and_path() {
    let delete = |path: &str, day: i64| Entry { content: Content::PositionDeletes, ..data(path, day) };
    let bounded = |path: &str, first: &str, last: &str| Entry {
        statistics: BTreeMap::from([(PATH_FIELD, between(first.as_bytes(), last.as_bytes()))]),
        ..delete(path, 1)
    };
    let vector = Entry {
        format: "PUFFIN".into(),
        referenced_file: Some("c".into()),
        vector_offset: Some(4),
        vector_bytes: Some(40),
        ..delete("vector", 1)
    };
    let mut entries = vec![data("a", 1), data("b", 1), data("c", 1), data("d", 2), Entry { sequence: Some(6), ..data("later", 1) }];
    entries.extend([delete("day 1", 1), bounded("only a", "a", "a"), bounded("from b", "b", "z"), vector.clone()]);
    entries.push(Entry { sequence: Some(4), ..delete("earlier", 2) });
    let files = listing(entries.clone()).expect("the files are valid").files;
    let names = |index: usize| files[index].deletes.iter().map(|delete| delete.file.path.clone()).collect::<Vec<_>>().join(", ");
    assert_eq!([0, 1, 2, 3, 4].map(names), ["only a, day 1", "day 1, from b", "vector", "", ""]);
    entries.push(vector);
    assert_eq!(code(listing(entries)), "22P04");
}

#[test]
fn files_that_cannot_be_read_are_refused() {
    let equality = |sequence: i64| Entry { content: Content::EqualityDeletes, sequence: Some(sequence), ..data("e", 1) };
    for (entry, expected) in [
        (equality(6), "0A000"),
        (equality(5), ""),
        (Entry { format: "ORC".into(), ..data("o", 1) }, "0A000"),
        (Entry { content: Content::PositionDeletes, format: "AVRO".into(), ..data("v", 1) }, "0A000"),
        (Entry { is_encrypted: true, ..data("k", 1) }, "0A000"),
        (Entry { spec_id: 2, ..data("s", 1) }, "22P04"),
        (Entry { partition: vec![], ..data("p", 1) }, "22P04"),
    ] {
        assert_eq!(code(listing(vec![data("a", 1), entry.clone()])), expected, "{entry:?}");
    }
}

fn avro_record(fields: Vec<(&str, Avro)>) -> Avro {
    Avro::Record(fields.into_iter().map(|(name, value)| (name.to_string(), value)).collect())
}

fn avro_type(name: &str, fields: &[(&str, Value)]) -> Value {
    let fields: Vec<Value> = fields.iter().map(|(name, ty)| json!({ "name": name, "type": ty })).collect();
    json!({ "type": "record", "name": name, "fields": fields })
}

fn avro_file(ty: &Value, values: Vec<Avro>) -> Vec<u8> {
    let schema = Schema::parse_str(&ty.to_string()).expect("the schema is valid");
    let mut writer = Writer::with_codec(&schema, Vec::new(), Codec::Deflate(DeflateSettings::default())).expect("the schema is valid");
    writer.add_user_metadata("partition-spec-id".to_string(), "1").expect("nothing is written yet");
    writer.extend(values).expect("the values fit");
    writer.into_inner().expect("memory takes all")
}

#[test]
fn a_manifest_list_of_format_1_is_decoded() {
    let ty = avro_type("m", &[("manifest_path", json!("string")), ("manifest_length", json!("long")), ("partition_spec_id", json!("int"))]);
    let listed = avro_record(vec![
        ("manifest_path", Avro::String("m".into())),
        ("manifest_length", Avro::Long(9)),
        ("partition_spec_id", Avro::Int(2)),
    ]);
    let file = avro_file(&ty, vec![listed]);
    let decoded = decode_manifest_list(&file).expect("the list is valid");
    let found: Result<Vec<Manifest>, SqlError> = records(&decoded).collect();
    assert_eq!(found, Ok(vec![Manifest { path: "m".into(), bytes: Some(9), spec_id: Some(2), ..Manifest::default() }]));
    assert!(decode_manifest_list(&file[..file.len() - 1]).is_err());
    assert_eq!(decode_manifest(&file), Err("the field status is missing or invalid".to_string()));
}

#[test]
fn a_manifest_is_decoded_without_its_deleted_entries() {
    let pair = avro_type("pair", &[("key", json!("int")), ("value", json!("bytes"))]);
    let day = json!(["null", { "type": "int", "logicalType": "date" }]);
    let file_type = avro_type(
        "file",
        &[
            ("file_path", json!("string")),
            ("file_format", json!("string")),
            ("partition", avro_type("partition", &[("bucket", json!("int")), ("day", day)])),
            ("record_count", json!("long")),
            ("file_size_in_bytes", json!("long")),
            ("lower_bounds", json!({ "type": "array", "items": pair })),
        ],
    );
    let file = avro_record(vec![
        ("file_path", Avro::String("a".into())),
        ("file_format", Avro::String("parquet".into())),
        ("partition", avro_record(vec![("bucket", Avro::Int(3)), ("day", Avro::Union(1, Box::new(Avro::Date(20))))])),
        ("record_count", Avro::Long(10)),
        ("file_size_in_bytes", Avro::Long(100)),
        ("lower_bounds", Avro::Array(vec![avro_record(vec![("key", Avro::Int(1)), ("value", Avro::Bytes(vec![200]))])])),
    ]);
    let entries = [2, 1].map(|status| avro_record(vec![("status", Avro::Int(status)), ("data_file", file.clone())]));
    let ty = avro_type("entry", &[("status", json!("int")), ("data_file", file_type)]);
    let decoded = decode_manifest(&avro_file(&ty, entries.to_vec())).expect("the manifest is valid");
    let found: Result<Vec<Entry>, SqlError> = records(&decoded).collect();
    let statistics = BTreeMap::from([(1, Statistics { lower: Some(Bytes::from_static(&[200])), ..Statistics::default() })]);
    assert_eq!(found, Ok(vec![Entry { statistics, ..data("a", 20) }]));
}

#[test]
fn a_deletion_vector_is_checked() {
    let positions: RoaringTreemap = [1u64, 70_000, 1 << 33].into_iter().collect();
    let mut checked = vec![0xd1u8, 0xd3, 0x39, 0x64];
    positions.serialize_into(&mut checked).expect("memory takes all");
    let mut crc = Crc::new();
    crc.update(&checked);
    let blob = [(checked.len() as u32).to_be_bytes().to_vec(), checked, crc.sum().to_be_bytes().to_vec()].concat();
    assert_eq!(decode_vector(&blob, 3), Ok(positions));
    assert_eq!(decode_vector(&blob, 2), Err("a deletion vector has 3 positions, and its manifest says 2".to_string()));
    for at in 0..blob.len() {
        let mut flipped = blob.clone();
        flipped[at] ^= 1;
        assert!(decode_vector(&flipped, 3).is_err() && decode_vector(&blob[..at], 3).is_err(), "byte {at}");
    }
}

#[test]
fn position_deletes_are_grouped_by_data_file() {
    let read = |rows: Vec<Option<i64>>| {
        let paths: ArrayRef = Arc::new(StringViewArray::from(vec!["a", "a", "b", "a"]));
        with_row_group(Positions::new(), &[pack(paths)], &[pack(Arc::new(Int64Array::from(rows)))], &unchanging_file("d".into(), 1))
    };
    let positions = read(vec![Some(0), Some(5), Some(2), Some(1)]).expect("the positions are valid");
    assert_eq!(["a", "b"].map(|path| positions[path].iter().collect::<Vec<u64>>()), [vec![0, 1, 5], vec![2]]);
    assert_eq!(code(read(vec![Some(0), Some(-1), Some(2), Some(1)])), "22P04");
    assert_eq!(code(read(vec![Some(0), None, Some(2), Some(1)])), "22P04");
}
