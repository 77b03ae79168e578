"""Three voters, and page servers that come and go. Each can have a share of the processors."""

import argparse
import contextlib
import os
import pathlib
import shutil
import tempfile
import time
from collections.abc import Iterable, Iterator, Sequence

from harness.servers import STORAGE_NODES, Cluster, Metrics, Process, Unfit, free_ports, page, since
from scaling.quota import Quota, Share, quota
from scaling.team import LOG, Team, team, wait_until
from tpch.memory import REST_SECONDS, REST_SHARE, peaks, processor_seconds

# Of seals, merges and reclustering after a load of some ten million rows.
REST_SECONDS_MAX = 1800.0
# Within this time a compute node learns of a page server.
LEARN_SECONDS = 1.0
RUNNING_JOBS = "quire_storage_running_jobs"
JOBS = "quire_storage_jobs_total"
MIB = 1 << 20


def environment() -> dict[str, str]:
    return {"QUIRE_LOG": os.environ.get("QUIRE_LOG", LOG)}


def seconds_of(processes: Iterable[Process]) -> float:
    """The processor time that they have used together."""
    return sum(processor_seconds(process.pid) for process in processes)


def sent_bytes(before: Metrics, now: Metrics) -> int:
    """The bytes of pages and of filtered rows that voters or page servers have sent."""
    return since(before, now, "quire_storage_page_bytes_total") + since(before, now, "quire_storage_scan_bytes_total")


class PageServer(Process):
    def __init__(self, storage: Cluster, name: str, cache: pathlib.Path, flags: Sequence[str]) -> None:
        port = free_ports(2)
        self.address, self.http = f"127.0.0.1:{port}", f"http://127.0.0.1:{port + 1}"
        command = [storage.quire, "pages", "--storage", storage.storage_addresses, "--object-store", storage.object_store]
        command += ["--listen", self.address, "--http", f"127.0.0.1:{port + 1}", "--node-name", name, "--cache-dir", cache]
        super().__init__(name, storage.logs / f"{name}.log", [*command, *flags], environment())

    def serve(self) -> None:
        self.start()
        self.wait_for(f"{self.http}/readyz")

    def metrics(self) -> Metrics:
        return Metrics.of([page(f"{self.http}/metrics")])


class Storage(Cluster):
    def __init__(self, args: argparse.Namespace, quire: pathlib.Path, work: pathlib.Path) -> None:
        super().__init__(quire, work, args.logs, (work / "objects").as_uri(), environment(), compute_nodes=0)
        self.args = args
        self.servers: list[PageServer] = []
        # By the voter's name; empty if voters have no shares.
        self.quotas: dict[str, Quota] = {}

    def storage_command(self, node: int, flags: Iterable[str]) -> list[str]:
        command = super().storage_command(node, flags)
        return self.quotas[self.storage[node - 1].name].around(command) if self.quotas else command

    @property
    def addresses(self) -> list[str]:
        return [*map(self.storage_address, STORAGE_NODES), *(server.address for server in self.servers)]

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
        end = time.monotonic() + REST_SECONDS_MAX
        while not self.rests():
            if time.monotonic() > end:
                raise Unfit(f"compaction does not rest within {REST_SECONDS_MAX:.0f} s")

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
                server = PageServer(self, name, caches / name, flags)
                if share:
                    quotas.append(stack.enter_context(quota(name, share.widened())))
                    server.command = quotas[-1].around(server.command)
                stack.callback(server.stop)
                server.serve()
                self.servers.append(server)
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
    made = Storage(own, quire or args.quire, args.work / name)
    made.work.mkdir()
    with contextlib.ExitStack() as stack:
        if os.environ.get("KEEP") != "1":
            stack.callback(shutil.rmtree, made.work)
        if share:
            for node, voter in zip(STORAGE_NODES, made.storage, strict=True):
                made.quotas[voter.name] = stack.enter_context(quota(f"{name}-{node}", share.widened()))
        stack.callback(made.stop)
        made.start(*flags)
        yield made
