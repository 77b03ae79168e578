"""Folders and ZIP archives, and the limits of archives."""

import argparse
import io
import struct
import time
import zipfile
from collections.abc import Mapping

import duckdb
import pandas
from harness import require

from .loader import Loader, orders, run_cases

MARKERS = {"_SUCCESS": b"", "._SUCCESS.crc": b"crc\0\0\0\2\0", ".part-00000.crc": b"crc\0\0\0\2\0", "_committed_1": b"{}"}
# A refusal reads only the archive's directory.
REFUSAL_SECONDS_MAX = 2
# An entry of the directory begins with these bytes, and has the member's unpacked size at that offset.
ENTRY, SIZE_AT = b"PK\1\2", 24


def spark_folder(loader: Loader, members: Mapping[str, bytes], expected: pandas.DataFrame) -> None:
    for name, content in {**members, **MARKERS}.items():
        loader.write(f"t/{name}", content)
    for arguments in (["t"], ["t/"], ["t/*", "--table", "t"]):
        loader.loads(expected, *arguments)


def spark_csv(loader: Loader) -> None:
    members = {f"part-0000{n}-c000.csv": orders()[2 * n : 2 * n + 2].to_csv(index=False).encode() for n in (0, 1)}
    spark_folder(loader, members, pandas.concat(pandas.read_csv(io.BytesIO(content)) for content in members.values()))


def spark_parquet(loader: Loader) -> None:
    members = {f"part-0000{n}-c000.snappy.parquet": orders()[2 * n : 2 * n + 2].to_parquet(index=False) for n in (0, 1)}
    spark_folder(loader, members, pandas.concat(pandas.read_parquet(io.BytesIO(content)) for content in members.values()))


def partitioned(loader: Loader) -> None:
    frame = orders().assign(year=[2023, 2023, 2024, 2024], _region=["New York", "Bonn", "Bonn", "Bonn"])
    frame.to_parquet(loader.folder / "t", partition_cols=["year", "_region"], index=False)
    loader.write("t/_SUCCESS", "")
    expected = duckdb.read_parquet(f"{loader.folder}/t/**/*.parquet", hive_partitioning=True).df()
    loader.write("t/_temporary/0/part-0.parquet", orders().to_parquet())
    loader.loads(expected[list(frame.columns)], "t")


def only_markers(loader: Loader) -> None:
    loader.write("t/_SUCCESS", "")
    loader.refuses(["no file"], "t")


def folders(args: argparse.Namespace) -> str:
    return run_cases(args, spark_csv, spark_parquet, partitioned, only_markers)


def zipped(members: Mapping[str, str | bytes], compression: int = zipfile.ZIP_DEFLATED) -> bytes:
    out = io.BytesIO()
    with zipfile.ZipFile(out, "w", compression) as archive:
        for name, content in members.items():
            archive.writestr(name, content)
    return out.getvalue()


def one_csv(loader: Loader) -> None:
    for compression in (zipfile.ZIP_DEFLATED, zipfile.ZIP_STORED):
        path = loader.write("t.zip", zipped({"t.csv": orders().to_csv(index=False)}, compression))
        loader.loads(pandas.read_csv(path), path)


def folder_zipped_on_a_mac(loader: Loader) -> None:
    members = {f"t/{n}.parquet": orders()[2 * n : 2 * n + 2].to_parquet(index=False) for n in (0, 1)}
    extras = {"t/": b"", "t/.DS_Store": b"\0\0\0\1Bud1", "__MACOSX/t/._0.parquet": b"\0\5\x16\7"}
    loader.loads(orders(), loader.write("t.zip", zipped(members | extras)))


def damaged_member(loader: Loader) -> None:
    archive = zipped({"t.csv": "id,n\n1,1000\n"}, zipfile.ZIP_STORED)
    loader.refuses(["t.zip", "t.csv", "cannot unpack"], loader.write("t.zip", archive.replace(b"1,1000", b"1,9000")))


def archives(args: argparse.Namespace) -> str:
    return run_cases(args, one_csv, folder_zipped_on_a_mac, damaged_member)


def declaring(archive: bytes, unpacked: int) -> bytes:
    """Changes the unpacked size that the directory gives for each member."""
    out, at = bytearray(archive), int.from_bytes(archive[-6:-2], "little")
    while (at := out.find(ENTRY, at)) >= 0:
        struct.pack_into("<I", out, at + SIZE_AT, unpacked)
        at += SIZE_AT + 4
    return bytes(out)


def refused_at_once(loader: Loader, name: str, archive: bytes, limit: str) -> None:
    path, began = loader.write(name, archive), time.monotonic()
    loader.refuses([name, limit], path)
    seconds = time.monotonic() - began
    require(seconds < REFUSAL_SECONDS_MAX, f"the refusal took {seconds:.1f} s")


def too_large(loader: Loader) -> None:
    """Each member stays below the greatest ratio."""
    archive = zipped({f"{n}.csv": b"1\n" * (1 << 21) for n in range(33)}, zipfile.ZIP_STORED)
    refused_at_once(loader, "t.zip", declaring(archive, (1 << 31) - 1), "64 GiB")


def too_many_members(loader: Loader) -> None:
    refused_at_once(loader, "t.zip", zipped({f"{n}.csv": "id\n1\n" for n in range(10_001)}), "10000")


def too_dense(loader: Loader) -> None:
    refused_at_once(loader, "t.zip", zipped({"t.csv": b"1" * (64 << 20)}), "1000 times")


def workbook_with_text(text: bytes) -> dict[str, bytes]:
    book = io.BytesIO()
    orders().to_excel(book, index=False, engine="xlsxwriter")
    with zipfile.ZipFile(book) as archive:
        members = {name: archive.read(name) for name in archive.namelist()}
    members["xl/sharedStrings.xml"] = members["xl/sharedStrings.xml"].replace(b"customer", text)
    return members


def too_dense_workbook(loader: Loader) -> None:
    refused_at_once(loader, "t.xlsx", zipped(workbook_with_text(b"c" * (128 << 20))), "1000 times")


def too_many_texts(loader: Loader) -> None:
    """The member stays below the greatest ratio."""
    book = bytearray(zipped(workbook_with_text(b"c" * (2 << 20)), zipfile.ZIP_STORED))
    entry = book.rfind(ENTRY, 0, book.rfind(b"xl/sharedStrings.xml"))
    struct.pack_into("<I", book, entry + SIZE_AT, (1 << 30) + 1)
    refused_at_once(loader, "t.xlsx", bytes(book), "1 GiB")


def longer_than_declared(loader: Loader) -> None:
    refused_at_once(loader, "t.zip", declaring(zipped({"t.csv": b"id\n" + b"1\n" * (32 << 20)}), 1001), "cannot unpack")


def limits(args: argparse.Namespace) -> str:
    return run_cases(args, too_large, too_many_members, too_dense, too_dense_workbook, too_many_texts, longer_than_declared)
