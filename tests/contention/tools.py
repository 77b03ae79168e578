"""pgbench's TPC-B and sysbench's oltp_read_write, unmodified: one process for each node."""

import pathlib
import re
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

from harness import Failed, output, summary

from .load import CLIENTS, DEADLOCK, Load

SYSBENCH_SCRIPT = pathlib.Path(__file__).with_name("read_write.lua")
UNIQUE_VIOLATION = "23505"


def on_all_nodes(load: Load, command: Callable[[str, int], list[str]]) -> list[str]:
    """Runs the command for each node's URL and its share of the clients, all at once."""
    nodes = len(load.urls)
    commands = [command(url, len(range(node, CLIENTS, nodes))) for node, url in enumerate(load.urls)]
    with ThreadPoolExecutor(nodes) as threads:
        return list(threads.map(lambda words: output(*words), commands))


def total(pattern: str, outputs: list[str]) -> int:
    """Adds up the number that each output has at the pattern."""
    found = [re.search(pattern, text) for text in outputs]
    if not all(found):
        raise Failed(f"no {pattern!r} in:\n{''.join(outputs)}")
    return sum(int(match[1]) for match in found if match)


def pgbench(load: Load) -> str:
    output("pgbench", "--initialize", "--quiet", f"--scale={load.scaled(10)}", load.urls[0])
    flags = ["--no-vacuum", "--protocol=prepared", "--max-tries=1", f"--time={load.seconds}"]
    outputs = on_all_nodes(load, lambda url, clients: ["pgbench", *flags, f"--client={clients}", url])
    committed = total(r"actually processed: (\d+)", outputs)
    # All transactions lock their rows in the same order, so there is no deadlock either.
    if (failed := total(r"failed transactions: (\d+)", outputs)) or not committed:
        raise Failed(f"{committed} transactions have committed, and {failed} have failed")
    tables = {"abalance": "accounts", "tbalance": "tellers", "bbalance": "branches"}
    differences = ", ".join(f"sum(delta) - (SELECT sum({column}) FROM pgbench_{table})" for column, table in tables.items())
    load.expect(f"SELECT count(*), {differences} FROM pgbench_history", committed, 0, 0, 0)
    return f"{committed:,} committed, none failed"


def sysbench(load: Load) -> str:
    rows = load.scaled(100_000)

    def command(url: str, threads: int, step: str = "run") -> list[str]:
        at = urlsplit(url)
        server = [f"--pgsql-host={at.hostname}", f"--pgsql-port={at.port}", f"--pgsql-user={at.username}", f"--pgsql-db={at.path[1:]}"]
        size = [f"--table-size={rows}", f"--threads={threads}", f"--time={load.seconds}"]
        return ["sysbench", str(SYSBENCH_SCRIPT), "--db-driver=pgsql", *server, *size, step]

    output(*command(load.urls[0], 1, "prepare"))
    outputs = on_all_nodes(load, command)
    errors = Counter(re.findall(r"^SQLSTATE (\w+)$", "".join(outputs), re.MULTILINE))
    if errors.total() != total(r"ignored errors: +(\d+)", outputs):
        raise Failed(f"sysbench has counted other errors than {errors}:\n{''.join(outputs)}")
    committed = total(r"transactions: +(\d+)", outputs)
    # Two transactions that delete and insert the same key end in a unique violation on PostgreSQL, too.
    if errors.keys() - {DEADLOCK, UNIQUE_VIOLATION} or not committed:
        raise Failed(f"{committed} transactions have committed, and these have failed: {summary(errors)}")
    load.expect("SELECT count(*), count(DISTINCT id), min(id), max(id) FROM sbtest1", rows, rows, 1, rows)
    return summary(errors + Counter(committed=committed))
