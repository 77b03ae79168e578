"""Writes the files of a small Iceberg table byte by byte, for what no installed writer makes: deletes, and damage.

The table has the columns `id` and `name`, and no partitions.
"""

import json
import pathlib
import struct
import zlib
from collections.abc import Sequence
from typing import Any

Record = dict[str, Any]

DATA, POSITION_DELETES, EQUALITY_DELETES = range(3)
PATH_FIELD, POSITION_FIELD = 2147483546, 2147483545
SYNC_MARKER = b"sixteen bytes..."
PUFFIN_MAGIC = b"PFA1"
VECTOR_MAGIC = bytes.fromhex("d1d33964")
# The first word of a Roaring bitmap without runs.
ROARING_COOKIE = 12346
SCHEMA = {
    "type": "struct",
    "schema-id": 0,
    "fields": [
        {"id": 1, "name": "id", "type": "long", "required": False},
        {"id": 2, "name": "name", "type": "string", "required": False},
    ],
}


def record_type(name: str, *fields: tuple[int, str, Any]) -> Record:
    return {"type": "record", "name": name, "fields": [{"field-id": n, "name": f, "type": ty} for n, f, ty in fields]}


def map_type(key_id: int, value: str) -> list[Any]:
    pair = record_type(f"k{key_id}_v{key_id + 1}", (key_id, "key", "int"), (key_id + 1, "value", value))
    return ["null", {"type": "array", "logicalType": "map", "items": pair}]


FILE_TYPE = record_type(
    "r2",
    (134, "content", "int"),
    (100, "file_path", "string"),
    (101, "file_format", "string"),
    (102, "partition", record_type("r102")),
    (103, "record_count", "long"),
    (104, "file_size_in_bytes", "long"),
    (110, "null_value_counts", map_type(121, "long")),
    (125, "lower_bounds", map_type(126, "bytes")),
    (128, "upper_bounds", map_type(129, "bytes")),
    (135, "equality_ids", ["null", {"type": "array", "items": "int", "element-id": 136}]),
    (143, "referenced_data_file", ["null", "string"]),
    (144, "content_offset", ["null", "long"]),
    (145, "content_size_in_bytes", ["null", "long"]),
)
ENTRY_TYPE = record_type(
    "manifest_entry",
    (0, "status", "int"),
    (1, "snapshot_id", ["null", "long"]),
    (3, "sequence_number", ["null", "long"]),
    (4, "file_sequence_number", ["null", "long"]),
    (2, "data_file", FILE_TYPE),
)
LISTED_TYPE = record_type(
    "manifest_file",
    (500, "manifest_path", "string"),
    (501, "manifest_length", "long"),
    (502, "partition_spec_id", "int"),
    (517, "content", "int"),
    (515, "sequence_number", "long"),
    (516, "min_sequence_number", "long"),
    (503, "added_snapshot_id", "long"),
    (504, "added_files_count", "int"),
    (505, "existing_files_count", "int"),
    (506, "deleted_files_count", "int"),
    (512, "added_rows_count", "long"),
    (513, "existing_rows_count", "long"),
    (514, "deleted_rows_count", "long"),
)


def zigzag(number: int) -> bytes:
    rest, out = (number << 1) ^ (number >> 63), bytearray()
    while rest >= 0x80:
        out.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes([*out, rest])


def encoded(ty: Any, value: Any) -> bytes:
    """A value in Avro. A field that a record lacks is null or 0."""
    match ty:
        case "int" | "long":
            return zigzag(value or 0)
        case "string":
            return encoded("bytes", value.encode())
        case "bytes":
            return zigzag(len(value)) + value
        case ["null", other]:
            return zigzag(0) if value is None else zigzag(1) + encoded(other, value)
        case {"type": "array", "items": item}:
            return (zigzag(len(value)) if value else b"") + b"".join(encoded(item, one) for one in value) + zigzag(0)
        case _:
            return b"".join(encoded(field["type"], value.get(field["name"])) for field in ty["fields"])


def avro_file(ty: Record, records: Sequence[Record], block: bytes | None = None) -> bytes:
    """`block` replaces the encoded records."""
    header = {"avro.schema": json.dumps(ty), "avro.codec": "deflate", "partition-spec-id": "0"}
    pairs = b"".join(encoded("string", text) for pair in header.items() for text in pair)
    block = b"".join(encoded(ty, record) for record in records) if block is None else block
    body = zigzag(len(records)) + encoded("bytes", zlib.compress(block, wbits=-15)) + SYNC_MARKER
    return b"Obj\x01" + zigzag(len(header)) + pairs + zigzag(0) + SYNC_MARKER + body


def entry(file: pathlib.Path, rows: int, content: int = DATA, sequence: int | None = None, **more: Any) -> Record:
    """A manifest's entry for a file that exists. Without a sequence number, it inherits the manifest's."""
    described = {"content": content, "file_path": f"file://{file}", "file_format": "PARQUET", "partition": {}}
    described |= {"record_count": rows, "file_size_in_bytes": file.stat().st_size, **more}
    return {"status": 1, "sequence_number": sequence, "data_file": described}


def listed(manifest: pathlib.Path, entries: Sequence[Record], sequence: int) -> Record:
    """A manifest list's entry for a manifest that exists."""
    return {
        "manifest_path": f"file://{manifest}",
        "manifest_length": manifest.stat().st_size,
        "content": min(1, entries[0]["data_file"]["content"]),
        "sequence_number": sequence,
        "added_snapshot_id": sequence,
        "added_files_count": len(entries),
    }


def metadata(folder: pathlib.Path, manifest_list: pathlib.Path, sequence: int, format_version: int = 2) -> Record:
    snapshot = {"snapshot-id": sequence, "sequence-number": sequence, "timestamp-ms": 1, "schema-id": 0}
    return {
        "format-version": format_version,
        "table-uuid": "00000000-0000-4000-8000-000000000001",
        "location": f"file://{folder}",
        "last-sequence-number": sequence,
        "last-updated-ms": 1,
        "last-column-id": 2,
        "next-row-id": 0,
        "current-schema-id": 0,
        "schemas": [SCHEMA],
        "default-spec-id": 0,
        "partition-specs": [{"spec-id": 0, "fields": []}],
        "last-partition-id": 999,
        "default-sort-order-id": 0,
        "sort-orders": [{"order-id": 0, "fields": []}],
        "properties": {},
        "current-snapshot-id": sequence,
        "snapshots": [snapshot | {"manifest-list": f"file://{manifest_list}", "summary": {"operation": "overwrite"}}],
    }


def roaring(positions: Sequence[int]) -> bytes:
    """A Roaring bitmap of 64 bits, of at most 4,096 ascending positions below 65,536."""
    header = struct.pack("<QIIIHHI", 1, 0, ROARING_COOKIE, 1, 0, len(positions) - 1, 16)
    return header + struct.pack(f"<{len(positions)}H", *positions)


def vector_entry(puffin: pathlib.Path, bitmap: bytes, rows: int, data_file: str) -> Record:
    """Writes a Puffin file with one deletion vector, and returns its entry."""
    checked = VECTOR_MAGIC + bitmap
    blob = len(checked).to_bytes(4) + checked + zlib.crc32(checked).to_bytes(4)
    offset = len(PUFFIN_MAGIC)
    described = {"type": "deletion-vector-v1", "fields": [POSITION_FIELD], "snapshot-id": -1, "sequence-number": -1}
    properties = {"referenced-data-file": data_file, "cardinality": str(rows)}
    footer = json.dumps({"blobs": [described | {"offset": offset, "length": len(blob), "properties": properties}]})
    ending = footer.encode() + struct.pack("<II", len(footer), 0) + PUFFIN_MAGIC
    puffin.write_bytes(PUFFIN_MAGIC + blob + PUFFIN_MAGIC + ending)
    place = {"referenced_data_file": data_file, "content_offset": offset, "content_size_in_bytes": len(blob)}
    return entry(puffin, rows, POSITION_DELETES, None, file_format="PUFFIN", **place)
