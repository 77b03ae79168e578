"""A snapshot is listed as long as its files exist, and a commit writes objects only for the tables that it changed."""

import argparse
import time

import pyarrow
from harness import require, row
from psycopg import sql

from .readers import Readers, difference
from .server import keys, serving
from .tables import rows_of, wait_published

# The first statement makes a segment.
CHANGES = [
    "CREATE TABLE t AS SELECT g AS id, 'v' || g AS name FROM generate_series(1, 17000) g",
    "DELETE FROM t WHERE id % 10 = 0; INSERT INTO t VALUES (0, 'new')",
    "ALTER TABLE t ADD added int DEFAULT 5",
    "ALTER TABLE t DROP name; ALTER TABLE t RENAME id TO key",
    "ALTER TABLE t ALTER added TYPE text, ALTER key TYPE bigint; INSERT INTO t VALUES (-1, 'text')",
]
HISTORY_SECONDS = 12
EXPIRY_SECONDS_MAX = 120
TABLES, TABLES_PER_TRANSACTION = 1000, 100
OBJECTS_MAX = 10
# Quire publishes every 7 s, so this is time for two more rounds.
QUIET_SECONDS = 15


def snapshots(args: argparse.Namespace) -> str:
    expected: dict[int, pyarrow.Table] = {}
    with serving(args) as lake, lake.connect() as quire:
        readers = Readers(lake)
        for change in CHANGES:
            quire.execute(change)
            wait_published(quire)
            table = readers.catalog.load_table("public.t")
            expected[table.metadata.current_snapshot_id] = rows_of(quire, sql.Identifier("t"), table.schema().as_arrow())
            listed = {snapshot.snapshot_id for snapshot in table.snapshots()}
            require(listed >= set(expected), f"listed are {listed}, not all of {set(expected)}, after {change}")
            for snapshot in listed:
                # A commit that leaves the table as it is may list the same rows under a later id.
                rows = expected[max(known for known in expected if known <= snapshot)]
                for reader, found in readers.earlier("t", snapshot):
                    wrong = difference(rows, found)
                    require(not wrong, f"{reader}, snapshot {snapshot} after {change}: {wrong}")
    require(len(expected) == len(CHANGES), f"{len(CHANGES)} changes made the snapshots {list(expected)}")
    return f"{len(expected)} snapshots keep their rows and columns while columns are added, dropped, renamed and given other types"


def readable(readers: Readers, second_row_lsn: int) -> set[str]:
    """Reads all listed snapshots of a table that got its second row at an LSN, and returns their manifest lists."""
    table = readers.catalog.load_table("public.t")
    for snapshot in table.snapshots():
        lsn = snapshot.snapshot_id
        try:
            found = table.scan(snapshot_id=lsn).to_arrow().num_rows
        except FileNotFoundError as error:
            # The snapshot may have expired since the list was read.
            require(not readers.catalog.load_table("public.t").snapshot_by_id(lsn), f"snapshot {lsn} is listed, but: {error}")
        else:
            require(found == (1 if lsn < second_row_lsn else 2), f"snapshot {lsn} has {found} rows")
    return {snapshot.manifest_list for snapshot in table.snapshots()}


def expiry(args: argparse.Namespace) -> str:
    """Reads every listed snapshot of an idle database, until the replaced one has left the list and the bucket."""
    # The history is never shorter than the retention.
    with serving(args, "--history", f"{HISTORY_SECONDS}s", "--retention", f"{HISTORY_SECONDS}s") as lake, lake.connect() as quire:
        readers, published = Readers(lake), []
        for change in ("CREATE TABLE t AS SELECT 1 AS id", "INSERT INTO t VALUES (2)"):
            quire.execute(change)
            wait_published(quire)
            published.append(readers.catalog.load_table("public.t").current_snapshot())
        replaced, current = published
        require(replaced.manifest_list in readable(readers, current.snapshot_id), "the replaced snapshot is not listed")
        began = time.monotonic()
        while True:
            is_stored = replaced.manifest_list.removeprefix("s3://") in keys(lake.s3_address, "iceberg")
            is_listed = replaced.manifest_list in readable(readers, current.snapshot_id)
            seconds = time.monotonic() - began
            if not is_stored and not is_listed:
                break
            require(seconds < EXPIRY_SECONDS_MAX, f"the replaced snapshot is still listed ({is_listed}) or stored ({is_stored})")
            time.sleep(1)
        (location,) = row(quire, "SELECT metadata_location FROM quire_iceberg")
        in_file = [snapshot.manifest_list for snapshot in readers.at(location).snapshots()]
        require(replaced.manifest_list not in in_file, f"{location} lists {in_file}")
    return f"with --history {HISTORY_SECONDS}s, a replaced snapshot had left the list and the bucket after {seconds:.0f} s"


def many_tables(args: argparse.Namespace) -> str:
    # Sealing would give the other tables new files.
    with serving(args, "--seal-age", "1h") as lake, lake.connect() as quire:
        for first in range(0, TABLES, TABLES_PER_TRANSACTION):
            quire.execute("; ".join(f"CREATE TABLE t{n} AS SELECT {n} AS id" for n in range(first, first + TABLES_PER_TRANSACTION)))
        wait_published(quire)
        before = keys(lake.s3_address, "iceberg")
        require(len(before) >= TABLES, f"{TABLES} tables have only {len(before)} objects")
        quire.execute("INSERT INTO t7 VALUES (-1)")
        wait_published(quire)
        time.sleep(QUIET_SECONDS)
        written = keys(lake.s3_address, "iceberg") - before
        said = f"one new row among {TABLES} tables wrote {len(written)} objects"
        require(0 < len(written) <= OBJECTS_MAX, f"{said}: {sorted(written)[: 2 * OBJECTS_MAX]}")
        catalog = Readers(lake).catalog
        # The catalog lists an unchanged table under the same snapshot id as a changed one.
        (lsn,) = row(quire, "SELECT lsn FROM quire_iceberg WHERE tablename = 't7'")
        for name, ids in {"t7": [-1, 7], "t8": [8]}.items():
            found = catalog.load_table(("public", name)).scan(snapshot_id=lsn).to_arrow()["id"].to_pylist()
            require(sorted(found) == ids, f"{name} has {found}")
    return said
