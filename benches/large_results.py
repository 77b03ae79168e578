"""Many rows to a client, by SELECT and by COPY TO STDOUT, in turn on Quire and on PostgreSQL: TPC-H's lineitem, and two of its integers."""

import argparse
import contextlib
import itertools
import os
import pathlib
import re
import subprocess
import time
from collections.abc import Callable, Iterator
from typing import Any

import harness
import psycopg
from harness import Failed, postgres_programs
from pairs import in_turn
from tpch import schema, servers
from tpch.load import REST_SECONDS_MAX
from tpch.options import timing_options
from tpch.systems import Postgres, Quire, Server

# A little less than lineitem has for each 0.01 of scale.
ROWS_PER_HUNDREDTH = 59_000


def generate(args: argparse.Namespace) -> None:
    scale, folder = (args.rows // ROWS_PER_HUNDREDTH + 1) / 100, args.work / "tpch"
    harness.tool(args.quire, "tpch", "generate", "--scale", scale, "--out", folder)
    with (folder / "lineitem.csv").open("rb") as lines, (args.work / "lineitem.csv").open("wb") as out:
        out.writelines(itertools.islice(lines, 1 + args.rows))


def load(server: Server) -> None:
    with server.unlimited():
        server.connection.execute(schema.create("lineitem", schema.primary_key("lineitem")))
        server.copy("lineitem", "csv")
        server.connection.execute("CREATE TABLE narrow AS SELECT l_orderkey, l_partkey FROM lineitem")
        server.connection.execute("VACUUM ANALYZE")
    server.rest(REST_SECONDS_MAX)


def psql(server: Server, *arguments: str) -> Iterator[bytes]:
    """The lines that it prints."""
    limit = f"SET statement_timeout = '{server.seconds_max:.0f}s'"
    command = [str(postgres_programs("psql") / "psql"), "-XAtq", "-v", "ON_ERROR_STOP=1", "-d", server.url, "-c", limit, *arguments]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, env=os.environ | {"LC_ALL": "C"}) as child:
        assert child.stdout
        yield from child.stdout
    if child.returncode:
        raise Failed(f"{server.title}: psql ended with status {child.returncode}")


def select(server: Server, sql: str) -> float:
    """Until libpq has all rows. psql would go on to format them."""
    started = time.perf_counter()
    result = server.connection.pgconn.exec_(sql.encode())
    seconds = time.perf_counter() - started
    if result.status != psycopg.pq.ExecStatus.TUPLES_OK:
        raise Failed(f"{server.title}: {result.get_error_message()}")
    return seconds


def copy(server: Server, sql: str) -> float:
    """By psql's own clock. Python would take longer over each row than the server."""
    (milliseconds,) = re.findall(rb"Time: ([\d.]+) ms", b"".join(psql(server, "-o", os.devnull, "-c", r"\timing on", "-c", sql)))
    return float(milliseconds) / 1e3


def compared(args: argparse.Namespace, quire: Server, peer: Server, client: Callable[[Server, str], float], sql: str) -> dict[str, Any]:
    """A first run warms the caches, and must give the same lines, in any order."""
    ours, theirs = (sorted(map(hash, psql(server, "-c", sql))) for server in (quire, peer))
    if ours != theirs or len(ours) != args.rows:
        raise Failed(f"{sql}: not the same {args.rows} rows: Quire gives {len(ours)}, PostgreSQL {len(theirs)}")
    return in_turn(sql, peer.title, args.repeats, lambda: client(quire, sql), lambda: client(peer, sql))


def measured(args: argparse.Namespace) -> pathlib.Path:
    generate(args)
    with contextlib.ExitStack() as stack:
        url, pids = servers.start_quire(args, stack)
        quire = Quire(url, args.work, pids, args.timeout)
        # Without its processes, whose memory would be sampled beside the measurement.
        peer = Postgres(servers.start_postgres(args, stack)[0], args.work, {}, args.timeout)
        for server in (quire, peer):
            stack.callback(server.close)
        load(peer)
        peer.connection.execute("CHECKPOINT")
        load(quire)
        cases = []
        for table in ("lineitem", "narrow"):
            cases.append(compared(args, quire, peer, select, f"SELECT * FROM {table}"))
            cases.append(compared(args, quire, peer, copy, f"COPY {table} TO STDOUT"))
        record = {"rows": args.rows, "systems": [quire.record(), peer.record()], "cases": cases}
    return harness.save(harness.conditions("large_results", args) | record, args.out, f"results-{args.rows}")


if __name__ == "__main__":
    parser = harness.parser("results", __doc__)
    harness.option(parser, "rows", 2_000_000, type=int, help="of each table")
    timing_options(parser)
    print(f"report: {harness.conduct('results', parser.parse_args(), measured)}")
