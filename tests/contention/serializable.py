"""Three workloads at SERIALIZABLE whose transactions hardly ever depend on each other: they must hardly ever fail."""

import pathlib
import statistics
import tempfile
from dataclasses import dataclass, replace

from harness import Failed

from .load import Load
from .tools import on_all_nodes, total

NODES = 2
FAILED_MAX = 0.01
# Of the rate at REPEATABLE READ.
RATE_MIN = 0.7
# The two levels take turns, so that both meet the same machine.
ROUNDS = 5


@dataclass(frozen=True)
class Workload:
    name: str
    tables: list[str]
    # pgbench's scripts. Each client draws one of them for each transaction.
    scripts: list[str]


WORKLOADS = [
    Workload(
        "booking",
        [
            "CREATE TABLE booking (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, room int, day int)",
            "CREATE INDEX ON booking (room, day)",
        ],
        [
            """\\set room random(1, 1000)
            \\set day random(1, 365)
            BEGIN ISOLATION LEVEL {level};
            SELECT count(*) FROM booking WHERE room = :room AND day BETWEEN :day AND :day + 3;
            INSERT INTO booking (room, day) VALUES (:room, :day);
            COMMIT;"""
        ],
    ),
    Workload(
        "users",
        [
            "CREATE TABLE users (id int PRIMARY KEY, email text UNIQUE, logins int)",
            "INSERT INTO users SELECT i, 'user' || i || '@example.org', 0 FROM generate_series(1, 100000) i",
        ],
        [
            """\\set n random(1, 100000)
            BEGIN ISOLATION LEVEL {level};
            SELECT id FROM users WHERE email = 'user' || :n::int || '@example.org' \\gset
            UPDATE users SET logins = logins + 1 WHERE id = :id;
            COMMIT;"""
        ],
    ),
    Workload(
        "columns",
        [
            "CREATE TABLE shop (id int PRIMARY KEY, tax int, visits int)",
            "INSERT INTO shop SELECT i, 19, 0 FROM generate_series(1, 4) i",
            "CREATE TABLE sale (shop int, tax int)",
        ],
        [
            """\\set shop random(1, 4)
            BEGIN ISOLATION LEVEL {level};
            SELECT tax FROM shop WHERE id = :shop \\gset
            INSERT INTO sale VALUES (:shop, :tax);
            COMMIT;""",
            """\\set shop random(1, 4)
            UPDATE shop SET visits = visits + 1 WHERE id = :shop;""",
        ],
    ),
]


def run(load: Load, workload: Workload, level: str) -> tuple[int, int]:
    """Returns how many transactions at the level have committed, and how many have failed. They are those of the first script."""
    with tempfile.TemporaryDirectory() as folder:
        files = [pathlib.Path(folder, f"{number}.sql") for number in range(len(workload.scripts))]
        for file, script in zip(files, workload.scripts, strict=True):
            file.write_text(script.format(level=level) + "\n")
        flags = ["--no-vacuum", "--protocol=prepared", "--max-tries=1", f"--time={max(1, load.seconds // (2 * ROUNDS))}"]
        flags += [f"--file={file}" for file in files]
        outputs = on_all_nodes(load, lambda url, clients: ["pgbench", *flags, f"--client={clients}", url])
    committed = r"actually processed: (\d+)" if len(files) == 1 else r" - (\d+) transactions \("
    return total(committed, outputs), total(r"failed transactions: (\d+)", outputs)


def serializable(load: Load) -> str:
    load, lines, is_missed = replace(load, urls=load.urls[:NODES]), [], False
    for workload in WORKLOADS:
        load.execute(*workload.tables)
        rounds = [(run(load, workload, "REPEATABLE READ"), run(load, workload, "SERIALIZABLE")) for _ in range(ROUNDS)]
        committed, failed = (sum(counts[at] for _, counts in rounds) for at in range(2))
        share = failed / (committed + failed)
        rate = statistics.median(ours[0] / repeatable[0] for repeatable, ours in rounds)
        lines.append(f"{workload.name}: {committed:,} committed, {share:.2%} failed, {rate:.2f} of the rate at REPEATABLE READ")
        is_missed |= share > FAILED_MAX or rate < RATE_MIN
    if is_missed:
        raise Failed("; ".join(lines))
    return "; ".join(lines)
