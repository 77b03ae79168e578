"""TPC-H in pieces that become a segment each, so that every node has rows of every table at any scale."""

import argparse
import pathlib
import shutil
from collections.abc import Iterator

import harness
from harness import Failed, wait_until
from scaling.team import Team
from tpch import schema

# Two for each node. Storage would merge eight.
PIECES = 6
# Few rows go through the log, and are sealed at this age.
STORAGE_FLAGS = ("--seal-age", "100ms")


def piece_of(path: pathlib.Path, piece: int) -> Iterator[bytes]:
    """Whole lines, without the first, which names the columns."""
    with path.open("rb") as file:
        first = len(file.readline())

        def start(number: int) -> int:
            file.seek(first - 1 + (path.stat().st_size - first) * number // PIECES)
            file.readline()
            return file.tell()

        end = start(piece + 1)
        for offset in range(start(piece), end, schema.READ_BYTES):
            yield file.read(min(schema.READ_BYTES, end - offset))


def load(args: argparse.Namespace, team: Team) -> None:
    csv, connection = args.work / "csv", team.connection
    harness.tool(args.quire, "tpch", "generate", "--scale", f"{args.scale:g}", "--out", csv)
    for table in schema.TABLES:
        connection.execute(schema.create(table, schema.primary_key(table)))
    for piece in range(PIECES):
        for table in schema.TABLES:
            with connection.cursor() as cursor, cursor.copy(f"COPY {table} FROM STDIN (FORMAT csv)") as copy:
                for data in piece_of(csv / f"{table}.csv", piece):
                    copy.write(data)
        wait_until("all rows are sealed", lambda: not team.run("SELECT 1 FROM quire_tables WHERE unsealed_rows > 0")[1])
    shutil.rmtree(csv)
    for table in schema.TABLES:
        connection.execute(f"ANALYZE {table}")
    if few := team.run(f"SELECT tablename FROM quire_tables WHERE segments < {len(team.nodes)}")[1]:
        raise Failed(f"fewer segments than nodes: {', '.join(name for (name,) in few)}")
