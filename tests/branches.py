"""The parts of `make branches`."""

import argparse
import hashlib
import os
import pathlib
import re
import statistics
import subprocess
import time

import harness
import psycopg
from harness import (
    QUIET,
    Cluster,
    Connection,
    Dev,
    Node,
    Shelf,
    milliseconds,
    output,
    parts,
    postgres_programs,
    require,
    row,
)
from tpch.memory import fields, processor_seconds

BRANCH_MS_MAX = 200
GROWTH_MAX = 0.01
SLOWDOWN_MAX = 1.2
BRANCHES = 200
# Of each of these branches, beside pgbench's four.
TABLES = 25
ROUNDS = 5
# The part `thousands` compares the times at so few branches with those at --branches.
FEW_BRANCHES = 20
TENANT_TABLES = 20
TENANT_SLOWDOWN_MAX = 2.0
IDLE_MS_PER_SECOND_MAX = 20.0
# Each window holds several rounds of every background loop. Their median leaves out a checkpoint that the branches still owe.
IDLE_WINDOWS = 3
IDLE_WINDOW_SECONDS = 10
DJANGO_LABELS = ["aggregation", "basic", "bulk_create", "delete", "many_to_many", "transactions", "update"]


def serving(args: argparse.Namespace, name: str = "quire") -> Dev:
    return Dev(args.quire, args.work / name, args.logs / f"{name}.log")


def url(quire: Node, database: str, user: str = "quire") -> str:
    return f"postgres://{user}@{quire.address}/{database}"


def connect(quire: Node, database: str = "quire", user: str = "quire") -> Connection:
    return psycopg.connect(url(quire, database, user), autocommit=True)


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


def pgbench_ms(quire: Dev, database: str) -> float:
    report = output_of("pgbench", "--no-vacuum", "--time", 1, url(quire, database))
    return float(re.findall(r"latency average = ([\d.]+)", report)[0])


def create_table_ms(quire: Dev, database: str) -> float:
    times = []
    with connect(quire, database) as connection:
        for _ in range(25):
            times.append(milliseconds(connection.execute, "CREATE TABLE made (id serial PRIMARY KEY, name text)"))
            connection.execute("DROP TABLE made")
    return statistics.median(times)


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
        # The turns are short, because the speed of a shared machine changes within seconds.
        turns = [(cost, *place) for cost in (pgbench_ms, create_table_ms) for place in ((alone, "quire"), (crowded, "branch_7"))]
        rounds = [[cost(quire, database) for cost, quire, database in turns] for _ in range(4 * ROUNDS)]
    pgbench, crowded_pgbench, create, crowded_create = map(statistics.median, zip(*rounds, strict=True))
    said = f"with {BRANCHES} branches of {TABLES + 4} tables pgbench takes {crowded_pgbench / pgbench:.2f} of"
    said += f" {pgbench:.2f} ms, CREATE TABLE {crowded_create / create:.2f} of {create:.2f} ms"
    said += f", the last branch {times[-1]:.0f} ms"
    require(max(crowded_pgbench / pgbench, crowded_create / create) <= SLOWDOWN_MAX, said)
    return said


def create_source(node: Node) -> None:
    """Makes the database `source`, whose tables belong to the ordinary role `tenant`."""
    with connect(node) as admin:
        admin.execute("CREATE ROLE tenant LOGIN")
        admin.execute("CREATE DATABASE source OWNER tenant")
    with connect(node, "source", "tenant") as tenant:
        for n in range(TENANT_TABLES):
            tenant.execute(f"CREATE TABLE t{n} (id serial PRIMARY KEY, name text)")
            tenant.execute(f"INSERT INTO t{n} (name) SELECT md5(n::text) FROM generate_series(1, 100) n")


def branch_source(admin: Connection, name: str) -> None:
    admin.execute(f"CREATE DATABASE {name} TEMPLATE source OWNER tenant")


def log_in(node: Node, database: str) -> None:
    with connect(node, database, "tenant") as tenant:
        tenant.execute("SELECT 1")


def idle_ms_per_second(*nodes: Node) -> list[float]:
    """Returns the processor time of each node in its median window."""
    windows = []
    for _ in range(IDLE_WINDOWS):
        before = [processor_seconds(node.pid) for node in nodes]
        time.sleep(IDLE_WINDOW_SECONDS)
        used = [processor_seconds(node.pid) - then for node, then in zip(nodes, before, strict=True)]
        windows.append([seconds * 1e3 / IDLE_WINDOW_SECONDS for seconds in used])
    for node, times in zip(nodes, zip(*windows, strict=True), strict=True):
        node.require_running()
        shown = ", ".join(f"{one:.0f}" for one in times)
        print(f"{node.name}: idle {shown} ms a second, {fields(node.pid)['VmRSS'] >> 20} MiB", flush=True)
    return [statistics.median(times) for times in zip(*windows, strict=True)]


def tenant_costs(node: Node, count: int) -> dict[str, float]:
    """Returns the median milliseconds of a branch, a login and an insert among so many branches."""
    branches = []
    with connect(node) as admin:
        for _ in range(50):
            branches.append(milliseconds(branch_source, admin, "timed"))
            admin.execute("DROP DATABASE timed")
    logins = [milliseconds(log_in, node, f"branch_{n * count // 200}") for n in range(200)]
    with connect(node, f"branch_{count - 1}", "tenant") as tenant:
        inserts = [milliseconds(tenant.execute, "INSERT INTO t0 (name) VALUES ('new')") for _ in range(500)]
    return {"a branch": statistics.median(branches), "a login": statistics.median(logins), "an insert": statistics.median(inserts)}


def add_and_measure(cluster: Cluster, numbers: range) -> tuple[float, dict[str, float]]:
    """Makes the branches with these numbers. Returns the idle time of storage, and the costs of a tenant."""
    with connect(cluster.compute) as admin:
        for n in numbers:
            branch_source(admin, f"branch_{n}")
    cluster.wait_sealed(600)
    print(f"with {numbers.stop:,} branches", flush=True)
    idle, _compute = idle_ms_per_second(cluster.storage[0], cluster.compute)
    return idle, tenant_costs(cluster.compute, numbers.stop)


def thousands(args: argparse.Namespace) -> str:
    """Idle branches take next to no time from storage, and do not slow a branch, a login or an insert."""
    require(args.branches > FEW_BRANCHES, f"--branches must be more than {FEW_BRANCHES}")
    with Cluster(args.quire, args.work, args.logs, env=QUIET, storage_nodes=1, storage_flags=["--seal-age", "5s"]) as cluster:
        create_source(cluster.compute)
        # A branch copies the rows that are in no segment.
        cluster.wait_sealed(600)
        idle_before, before = add_and_measure(cluster, range(FEW_BRANCHES))
        idle, after = add_and_measure(cluster, range(FEW_BRANCHES, args.branches))
        cluster.compute.stop()
        first_ms = milliseconds(cluster.compute.start) + milliseconds(harness.psql, url(cluster.compute, "branch_0"), "TABLE t0")
    said = f"from {FEW_BRANCHES} to {args.branches:,} branches of {TENANT_TABLES} tables"
    said += f" idle storage goes from {idle_before:.0f} to {idle:.0f} ms a second"
    said += "".join(f", {what} from {before[what]:.2f} to {after[what]:.2f} ms" for what in before)
    said += f"; a compute node that starts answers after {first_ms:.0f} ms"
    require(idle <= IDLE_MS_PER_SECOND_MAX and all(after[what] <= TENANT_SLOWDOWN_MAX * before[what] for what in before), said)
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
    harness.option(parser, "branches", 5000, type=int, help="of the part thousands")
    parts.run(parser, tpch, scripts, many, thousands, django)
