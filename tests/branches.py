"""The parts of `make branches`."""

import argparse
import hashlib
import os
import pathlib
import re
import statistics
import subprocess

import harness
import psycopg
from harness import Connection, Dev, Shelf, milliseconds, output, parts, postgres_programs, require, row

BRANCH_MS_MAX = 200
GROWTH_MAX = 0.01
SLOWDOWN_MAX = 1.2
BRANCHES = 200
# Of each of these branches, beside pgbench's four.
TABLES = 25
ROUNDS = 5
DJANGO_LABELS = ["aggregation", "basic", "bulk_create", "delete", "many_to_many", "transactions", "update"]


def serving(args: argparse.Namespace, name: str = "quire") -> Dev:
    return Dev(args.quire, args.work / name, args.logs / f"{name}.log")


def url(quire: Dev, database: str) -> str:
    return f"postgres://quire@{quire.address}/{database}"


def connect(quire: Dev, database: str = "quire") -> Connection:
    return psycopg.connect(url(quire, database), autocommit=True)


def output_of(program: str, *arguments: object) -> str:
    return output(postgres_programs(program) / program, *arguments)


def dump(quire: Dev, database: str) -> tuple[str, int]:
    """Digests of the definitions in their order, and of all lines in any order: a scan promises none."""
    definitions = re.sub(r"(?m)^\\(un)?restrict .*", "", output_of("pg_dump", "--schema-only", url(quire, database)))
    command = [str(postgres_programs("pg_dump") / "pg_dump"), url(quire, database)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, bufsize=1 << 20) as process:
        lines = sum(hash(line) for line in process.stdout or [] if not line.startswith((b"\\restrict", b"\\unrestrict")))
    require(process.returncode == 0, f"pg_dump of {database} has failed")
    return hashlib.sha256(definitions.encode()).hexdigest(), lines


def bytes_below(folder: pathlib.Path) -> int:
    return sum(file.stat().st_size for file in folder.rglob("*") if file.is_file())


def tpch(args: argparse.Namespace) -> str:
    """A branch is quick, small, equal to its source, and apart from its source."""
    with serving(args) as quire, connect(quire) as source:
        harness.tool(args.quire, "tpch", "load", "--url", quire.url, "--scale", args.scale)
        quire.wait_sealed(600)
        before = bytes_below(args.work / "quire/objects")
        times = [milliseconds(source.execute, f"CREATE DATABASE branch_{n} TEMPLATE quire") for n in range(ROUNDS)]
        print(f"branched in {[round(one) for one in times]} ms; comparing the dumps", flush=True)
        require(dump(quire, "quire") == dump(quire, "branch_0"), "the dumps differ")
        growth = bytes_below(args.work / "quire/objects") / before - 1
        with connect(quire, "branch_0") as branch:
            source.execute("DELETE FROM orders WHERE o_orderkey = 1")
            branch.execute("DELETE FROM orders WHERE o_orderkey = 2")
            left = [row(one, "SELECT array_agg(o_orderkey) FROM orders WHERE o_orderkey < 3") for one in (source, branch)]
        require(left == [([2],), ([1],)], f"source and branch have the orders {left}")
    said = f"{ROUNDS} branches at scale {args.scale:g} took {min(times):.0f} to {max(times):.0f} ms each"
    said += f", and added {growth:.4%} to {before >> 20} MiB; the dumps are equal"
    require(max(times) <= BRANCH_MS_MAX and growth < GROWTH_MAX, said)
    return said


def scripts(args: argparse.Namespace) -> str:
    """A database that scripts have made dumps as its branch does."""
    with serving(args) as quire:
        files = [f"--file={file}" for file in args.sql]
        output_of("psql", "-X", "-v", "ON_ERROR_STOP=1", *files, "-c", "CREATE DATABASE branch TEMPLATE quire", quire.url)
        require(dump(quire, "quire") == dump(quire, "branch"), "the dumps differ")
    return "the dumps are equal"


def costs(quire: Dev, database: str) -> tuple[float, float]:
    """Milliseconds of a transaction of pgbench, and of CREATE TABLE."""
    report = output_of("pgbench", "--no-vacuum", "--time", 4, url(quire, database))
    times = []
    with connect(quire, database) as connection:
        for _ in range(100):
            times.append(milliseconds(connection.execute, "CREATE TABLE made (id serial PRIMARY KEY, name text)"))
            connection.execute("DROP TABLE made")
    return float(re.findall(r"latency average = ([\d.]+)", report)[0]), statistics.median(times)


def many(args: argparse.Namespace) -> str:
    """Two clusters take turns: one without branches, and one with many."""
    with serving(args, "alone") as alone, serving(args, "crowded") as crowded:
        for quire in (alone, crowded):
            output_of("pgbench", "--initialize", quire.url)
            with connect(quire) as connection:
                for n in range(TABLES):
                    connection.execute(f"CREATE TABLE t{n} (id serial PRIMARY KEY); INSERT INTO t{n} DEFAULT VALUES")
        crowded.wait_sealed(600)
        with connect(crowded) as connection:
            times = [milliseconds(connection.execute, f"CREATE DATABASE branch_{n} TEMPLATE quire") for n in range(BRANCHES)]
        rounds = [(*costs(alone, "quire"), *costs(crowded, "branch_7")) for _ in range(ROUNDS)]
    pgbench, create, crowded_pgbench, crowded_create = map(statistics.median, zip(*rounds, strict=True))
    said = f"with {BRANCHES} branches of {TABLES + 4} tables pgbench takes {crowded_pgbench / pgbench:.2f} of"
    said += f" {pgbench:.2f} ms, CREATE TABLE {crowded_create / create:.2f} of {create:.2f} ms"
    said += f", the last branch {times[-1]:.0f} ms"
    require(max(crowded_pgbench / pgbench, crowded_create / create) <= SLOWDOWN_MAX, said)
    return said


def django(args: argparse.Namespace) -> str:
    """Django gives each process of a parallel run a branch of the test database."""
    shelf = Shelf(args.packages)
    python = shelf.python("django", ["django>=5.2,<5.3", "psycopg[binary]"])
    with serving(args) as quire:
        host, port = quire.address.split(":")
        server = {"ENGINE": "django.db.backends.postgresql", "USER": "quire", "HOST": host, "PORT": port}
        databases = {name: server | {"NAME": name} for name in ("default", "other")}
        (args.work / "on_quire.py").write_text(f"from test_sqlite import *\nDATABASES = {databases}\n")
        command = [str(python), "runtests.py", "--settings=on_quire", "--noinput", "--parallel=4", *DJANGO_LABELS]
        folder, env = shelf.sdist(python, "django") / "tests", os.environ | {"PYTHONPATH": str(args.work)}
        ran = subprocess.run(command, cwd=folder, env=env, capture_output=True, text=True, check=False)
    require(ran.returncode == 0 and "Cloning test database" in ran.stderr, ran.stderr[-4000:])
    return f"{re.findall(r'Ran ([0-9]+) tests', ran.stderr)[0]} tests pass in four processes"


if __name__ == "__main__":
    parser = parts.parser("branches", __doc__)
    harness.option(parser, "scale", 1.0, type=float, help="of TPC-H")
    harness.option(parser, "sql", ["tests/golden/released/3242435/make.sql"], nargs="+", help="scripts, such as Pagila's")
    parts.run(parser, tpch, scripts, many, django)
