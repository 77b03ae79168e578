"""The part `cluster`: what a tenant's sum reads with empty caches, from a clustered table and from one that has only the index."""

import argparse
import pathlib
import time
from collections.abc import Generator, Iterator
from dataclasses import dataclass, field

from harness import Failed, Process
from scaling.parts import SETTLE_SECONDS
from tpch.compare import Row

from . import events
from .figures import Figure, ratio
from .nodes import Storage, voters
from .wire import Wire

ROWS = 20_000_000
SAVING_MIN = 20
WRITES_MAX = 3


@dataclass
class Sums:
    # What the page server has read. Pushdown and indexes spare the compute node most of it, in either table.
    store_bytes: float = 0
    wire_bytes: float = 0
    answers: list[list[Row]] = field(default_factory=list)


def file_bytes(process: Process) -> int:
    """What it has read from files. The cache's metrics lack the blocks of indexes, which come straight from a local object store."""
    counters = dict(line.split(": ") for line in pathlib.Path(f"/proc/{process.pid}/io").read_text().splitlines())
    return int(counters["rchar"])


def cold_sums(storage: Storage, count: int) -> Sums:
    """The mean bytes of so many tenants, each asked on new nodes."""
    sums = Sums()
    for number in range(1, count + 1):
        with storage.page_servers(1), storage.computing("cold") as compute:
            wire, before = Wire(compute.nodes[0], storage), file_bytes(storage.servers[0])
            sums.answers.append(compute.run(events.tenant_sum(events.TENANTS * number // (count + 1)))[1])
            time.sleep(SETTLE_SECONDS)
            sums.store_bytes += (file_bytes(storage.servers[0]) - before) / count
            sums.wire_bytes += wire.received_bytes() / count
    return sums


def table(args: argparse.Namespace, name: str, *statements: str) -> Generator[Figure, None, Sums]:
    with voters(args, f"cluster-{name}", *events.SEAL_SOON) as storage:
        with storage.page_servers(1, flags=["--job-memory", f"{args.job_mib}MiB"]):
            events.load(storage, args.rows or ROWS, events.INDEX, *statements)
            metrics, peak_mib = storage.storage_metrics(), storage.server_peak_mib()
            written = sum(one.total("quire_storage_written_bytes_total", by="compact") for one in (metrics, storage.server_metrics()))
        sums = cold_sums(storage, args.repeats)
    writes = ratio(written, metrics.largest("quire_storage_segment_bytes"))
    yield Figure(f"{name}: segments", metrics.largest("quire_storage_segments"))
    yield Figure(f"{name}: reclustering jobs", metrics.total("quire_storage_compactions_total", kind="recluster"))
    yield Figure(f"{name}: bytes that compaction wrote over the table's", writes, at_most=WRITES_MAX)
    yield Figure(f"{name}: peak MiB of the worker", peak_mib, at_most=args.job_mib)
    yield Figure(f"{name}: a sum's bytes from the object store", sums.store_bytes)
    yield Figure(f"{name}: a sum's bytes to the compute node", sums.wire_bytes)
    return sums


def cluster(args: argparse.Namespace) -> Iterator[Figure]:
    plain = yield from table(args, "plain")
    clustered = yield from table(args, "clustered", "ALTER TABLE events CLUSTER ON by_tenant")
    if plain.answers != clustered.answers:
        raise Failed(f"the answers differ: {plain.answers} and {clustered.answers}")
    yield Figure("bytes from the object store, plain over clustered", ratio(plain.store_bytes, clustered.store_bytes), at_least=SAVING_MIN)
    yield Figure("bytes to the compute node, plain over clustered", ratio(plain.wire_bytes, clustered.wire_bytes))
