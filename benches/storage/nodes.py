"""Three voters, and page servers that come and go. Each can have a share of the processors."""

import argparse
import contextlib
import os
import pathlib
import shutil
import tempfile
import time
from collections.abc import Iterable, Iterator, Sequence

from harness import QUIET, STORAGE_NODES, UNMETERED, Cluster, Metrics, PageServer, Process, since, wait_until
from scaling.quota import Quota, Share, quota
from scaling.team import Team, team
from tpch.memory import REST_SECONDS, REST_SHARE, peaks, processor_seconds

# Of seals, merges and reclustering after a load of some ten million rows.
REST_SECONDS_MAX = 1800.0
# Within this time a compute node learns of a page server.
LEARN_SECONDS = 1.0
RUNNING_JOBS = "quire_storage_running_jobs"
JOBS = "quire_storage_jobs_total"
MIB = 1 << 20


def seconds_of(processes: Iterable[Process]) -> float:
    """The processor time that they have used together."""
    return sum(processor_seconds(process.pid) for process in processes)


def sent_bytes(before: Metrics, now: Metrics) -> int:
    """The bytes of pages and of filtered rows that voters or page servers have sent."""
    return since(before, now, "quire_storage_page_bytes_total") + since(before, now, "quire_storage_scan_bytes_total")


def page_server(storage: Cluster, name: str, cache: pathlib.Path, flags: Sequence[str]) -> PageServer:
    own = ["--node-name", name, "--cache-dir", cache, *flags]
    server = PageServer(storage.quire, storage.storage_addresses, storage.object_store, storage.logs / f"{name}.log", *own)
    server.env |= QUIET | UNMETERED
    return server


class Storage(Cluster):
    def __init__(self, args: argparse.Namespace, quire: pathlib.Path, work: pathlib.Path, flags: Sequence[str]) -> None:
        super().__init__(quire, work, args.logs, env=QUIET | UNMETERED, compute_nodes=0, storage_flags=flags)
        self.args = args
        self.servers: list[PageServer] = []
        # By the voter's name; empty if voters have no shares.
        self.quotas: dict[str, Quota] = {}

    @property
    def addresses(self) -> list[str]:
        return [node.address for node in (*self.storage, *self.servers)]

    @property
    def pids(self) -> dict[str, int]:
        return super().pids | {server.name: server.pid for server in self.servers}

    def server_metrics(self) -> Metrics:
        return Metrics([sample for server in self.servers for sample in server.metrics().samples])

    def server_peak_mib(self) -> float:
        return max(peaks({server.name: server.pid for server in self.servers}).values()) / MIB

    def rests(self) -> bool:
        """Watches for a while. Each process is judged alone, since the heartbeats of many add up to what looks like work."""
        used, before = {pid: processor_seconds(pid) for pid in self.pids.values()}, self.storage_metrics()
        time.sleep(REST_SECONDS)
        most, now = max(processor_seconds(pid) - then for pid, then in used.items()), self.storage_metrics()
        jobs = since(before, now, "quire_storage_compactions_total") + now.total(RUNNING_JOBS) + self.server_metrics().total(RUNNING_JOBS)
        return not jobs and most < REST_SHARE * REST_SECONDS

    def settle(self) -> None:
        """Waits until all rows are in segments and compaction rests."""
        self.wait_sealed(REST_SECONDS_MAX)
        wait_until("compaction rests", self.rests, REST_SECONDS_MAX)

    @contextlib.contextmanager
    def limited(self, voters: Iterable[Process], share: Share) -> Iterator[None]:
        quotas = [self.quotas[voter.name] for voter in voters]
        for one in quotas:
            one.limit(share)
        yield
        for one in quotas:
            one.limit(share.widened())

    @contextlib.contextmanager
    def page_servers(self, count: int, share: Share | None = None, flags: Sequence[str] = ()) -> Iterator[None]:
        """New processes with empty caches. They start with a wider share, to be ready sooner."""
        with contextlib.ExitStack() as stack:
            caches = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(dir=self.work)))
            stack.callback(self.servers.clear)
            quotas = []
            for name in (f"pages-{number + 1}" for number in range(count)):
                server = page_server(self, name, caches / name, flags)
                if share:
                    quotas.append(stack.enter_context(quota(name, share.widened())))
                    server.command = quotas[-1].around(server.command)
                self.servers.append(stack.enter_context(server))
            if share:
                for one in quotas:
                    one.limit(share)
            yield

    @contextlib.contextmanager
    def computing(self, group: str, count: int = 1, flags: Sequence[str] = ()) -> Iterator[Team]:
        """New compute nodes without a disk cache, which know the page servers that run and no others."""
        with team(self.args, self, group, count, flags=flags) as made:
            listed = "SELECT count(*) FROM quire_nodes WHERE kind = 'pages'"
            wait_until("the page servers are listed", lambda: made.connection.execute(listed).fetchone() == (len(self.servers),))
            if self.servers:
                time.sleep(LEARN_SECONDS)
            yield made


@contextlib.contextmanager
def voters(
    args: argparse.Namespace, name: str, *flags: str, share: Share | None = None, quire: pathlib.Path | None = None
) -> Iterator[Storage]:
    """An empty database. With a share, each voter has a control group, which is wide outside `Storage.limited`."""
    own = argparse.Namespace(**vars(args) | {"logs": args.logs / name})
    own.logs.mkdir(exist_ok=True)
    made = Storage(own, quire or args.quire, args.work / name, flags)
    made.work.mkdir()
    with contextlib.ExitStack() as stack:
        if os.environ.get("KEEP") != "1":
            stack.callback(shutil.rmtree, made.work)
        if share:
            for node, voter in zip(STORAGE_NODES, made.storage, strict=True):
                made.quotas[voter.name] = stack.enter_context(quota(f"{name}-{node}", share.widened()))
                voter.command = made.quotas[voter.name].around(voter.command)
        yield stack.enter_context(made)
