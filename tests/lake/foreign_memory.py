"""The part `foreign_memory`: files of ten times the memory limit are scanned within it."""

import argparse
import math
import os

import duckdb
import harness
from harness import Cluster, require
from tpch.memory import FamilySampler

from .places import connect, expect_rows

MIB = 1 << 20
LIMIT_MIB = 256
# docs/reference/limits.md lets a process have so much, with the memory that it has freed.
PEAK_MIB_MAX = LIMIT_MIB * 17 // 16 + 128
SCAN_SECONDS_MAX = 600
TIMES = 10
GROUP_ROWS = 1_000_000
ROWS = f"SELECT id, (hash(id) >> 1)::bigint AS a, (hash(id, 1) >> 1)::bigint AS b, md5(id::text) AS label FROM range({2 * GROUP_ROWS}) r (id)"
# Each query has a row of sums over all files.
QUERIES = [
    "SELECT count(*), sum(id), sum(a % 1000), sum(b % 1000), sum(ascii(label)) FROM large",
    "SELECT count(*), sum(id) FROM large WHERE label LIKE '%abc%' AND a < b",
    "SELECT sum(n), sum(total) FROM (SELECT count(*) AS n, sum(a % 7) AS total FROM large GROUP BY substr(label, 1, 3)) groups",
]


def foreign_memory(args: argparse.Namespace) -> str:
    (folder := args.work / "lake").mkdir()
    file = args.work / "large.parquet"
    with duckdb.connect() as duck:
        duck.execute(f"COPY ({ROWS}) TO '{file}' (COMPRESSION uncompressed, ROW_GROUP_SIZE {GROUP_ROWS})")
        duck.execute(f"CREATE VIEW large AS FROM '{file}'")
        answers = {query: duck.execute(query).fetchall()[0] for query in QUERIES}
    # To Quire each link is a file of its own.
    count = math.ceil(TIMES * LIMIT_MIB * MIB / file.stat().st_size)
    for number in range(count):
        os.link(file, folder / f"{number}.parquet")
    small_disk = ["--cache-disk", "256MiB"]
    storage = [*small_disk, *harness.lake_flags(args.work / "lake.toml", {"folder": {"url": str(folder)}})]
    compute = [*small_disk, "--memory-limit", f"{LIMIT_MIB}MiB"]
    with (
        Cluster(args.quire, args.work, args.logs, storage_flags=storage, compute_flags=compute, storage_nodes=1) as cluster,
        connect(cluster.url) as quire,
    ):
        harness.create_server(quire, "folder")
        # No cache holds a run of slices here, so each chunk is fetched for each of its eight slices.
        quire.execute(f"SET statement_timeout = '{SCAN_SECONDS_MAX}s'")
        sampler = FamilySampler(cluster.compute.pid)
        try:
            quire.execute("CREATE FOREIGN TABLE large () SERVER folder OPTIONS (path '*.parquet')")
            for query, sums in answers.items():
                expect_rows(quire, query, tuple(count * total for total in sums))
        finally:
            sampler.stop()
    peak_mib = sampler.peak_bytes / MIB
    said = f"{count * file.stat().st_size / MIB:.0f} MiB of files under a limit of {LIMIT_MIB} MiB: the node and its children had {peak_mib:.0f} MiB"
    require(0 < peak_mib <= PEAK_MIB_MAX, f"{said}, and may have {PEAK_MIB_MAX}")
    return said
