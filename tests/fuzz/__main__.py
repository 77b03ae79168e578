"""Sends broken input to each parser: `make fuzz`."""

import argparse
import pathlib
import random
import re
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial

import harness
from harness import Failed, parts, psql

from .calls import CALL_TARGETS
from .handover import HANDOVER_TARGETS
from .iceberg import ICEBERG_TARGETS
from .lake_parquet import LAKE_PARQUET_TARGETS
from .load import LOAD_TARGETS
from .locations import LOCATION_TARGETS
from .migrate import MIGRATE_TARGETS
from .nesting import nesting
from .page_servers import PAGE_SERVER_TARGETS
from .replication import replication
from .samples import TABLES
from .sql_http import SQL_HTTP_TARGETS
from .standalone import STANDALONE_TARGETS, strict_node
from .targets import TARGETS, Case
from .text_files import TEXT_FILE_TARGETS
from .traces import TRACE_TARGETS
from .transactions import TRANSACTION_TARGETS
from .vectors import vectors
from .wire import ANSWER_SECONDS_MAX, Closed, Connection, Silence

WITH_OWN_PROCESSES = (
    STANDALONE_TARGETS
    | CALL_TARGETS
    | PAGE_SERVER_TARGETS
    | HANDOVER_TARGETS
    | ICEBERG_TARGETS
    | TRANSACTION_TARGETS
    | LAKE_PARQUET_TARGETS
    | LOAD_TARGETS
    | LOCATION_TARGETS
    | MIGRATE_TARGETS
    | SQL_HTTP_TARGETS
    | TEXT_FILE_TARGETS
    | TRACE_TARGETS
)
WITH_SESSIONS: dict[str, Callable[[Callable[..., Connection]], Case]] = {
    **TARGETS,
    "nesting": nesting,
    "replication": replication,
    "vectors": vectors,
}
NAMES = [*WITH_SESSIONS, *WITH_OWN_PROCESSES]
# Of one kind in one target; the first of them is kept.
SHOWN_MAX = 20


def one(case: Case, seed: int) -> tuple[bytes, str | None]:
    try:
        return case(random.Random(seed))
    except Silence:
        return b"", f"no answer within {ANSWER_SECONDS_MAX:.0f} s"
    except Closed as closed:
        return b"", f"the session has ended: {closed.args}"
    except ConnectionError as error:
        raise Failed(f"at seed {seed}: {error!r}") from error


@contextmanager
def started(name: str, quire: pathlib.Path, log: pathlib.Path) -> Iterator[Callable[[], Case]]:
    """Starts what a target needs. Gives a function that makes the target's case, with a new session if the target has sessions."""
    with harness.folder("fuzz") as work:
        if name in WITH_OWN_PROCESSES:
            log.write_bytes(b"")
            with WITH_OWN_PROCESSES[name](quire, work, log) as case:
                yield lambda: case
        else:
            with strict_node(quire, work, log) as server:
                psql(server.url, TABLES, "CREATE EXTENSION IF NOT EXISTS hstore", "CREATE EXTENSION IF NOT EXISTS ltree")
                connect = partial(Connection, server.port, ANSWER_SECONDS_MAX)
                yield partial(WITH_SESSIONS[name], connect)
                connect().close()


def fuzz(name: str, new_case: Callable[[], Case], args: argparse.Namespace) -> dict[str, str]:
    """Findings by their kind: the text without numbers."""
    case = new_case()
    found: dict[str, str] = {}
    begun, seed = time.monotonic(), args.seed
    while seed - args.seed < args.cases if args.cases else time.monotonic() - begun < args.seconds:
        sent, wrong = one(case, seed)
        if wrong:
            kind = re.sub(r"\d+|'.*'|\".*\"", "…", wrong)[:120]
            if kind not in found and len(found) < SHOWN_MAX:
                found[kind] = f"seed {seed}: {wrong[:600]}\n    {sent[:600]!r}"
                print(f"{name}: {found[kind]}", flush=True)
            # Its session may be in any state.
            case = new_case()
        seed += 1
    print(f"{name}: {seed - args.seed} cases, {len(found)} kinds of findings", flush=True)
    return found


def main(args: argparse.Namespace) -> None:
    found: dict[str, str] = {}
    for name in args.names:
        log = args.out / name / "quire-0.log"
        log.parent.mkdir(exist_ok=True)
        try:
            with started(name, args.quire, log) as new_case:
                found |= {f"{name}: {kind}": text for kind, text in fuzz(name, new_case, args).items()}
        except (Failed, Closed, Silence, ConnectionError) as error:
            found[f"{name}: server"] = f"the server has ended or does not answer: {error!r}"
            print(f"{name}: {found[f'{name}: server']}", flush=True)
        if panics := re.findall(r".*panicked at.*", log.read_text(errors="replace")):
            found[f"{name}: panic"] = panics[0]
            print(f"{name}: {panics[0]}", flush=True)
    (args.out / "findings.txt").write_text("\n".join(found.values()) + "\n")
    sys.exit(bool(found))


if __name__ == "__main__":
    parser = parts.parser("fuzz", __doc__)
    harness.option(parser, "seconds", 400.0, type=float, help="for each target")
    harness.option(parser, "seed", 1, type=int, help="of the first case; the others follow")
    harness.option(parser, "cases", None, type=int, help="for each target, instead of a time")
    parts.add_names(parser, "target", NAMES)
    harness.conduct("fuzz", parser.parse_args(), main, is_bound=False)
