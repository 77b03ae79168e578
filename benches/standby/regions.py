"""A region is an S3 server, and databases on it. Its own nodes reach the server directly, and a standby through the slow proxy."""

import argparse
import shutil

from cold.store import Store
from harness import QUIET, Cluster, output, running, s3, wait_until
from harness.processes import Service

# A command of `quire admin` that takes longer hangs.
ADMIN_SECONDS_MAX = 300.0


class Region(Service):
    def __init__(self, args: argparse.Namespace, name: str) -> None:
        self.quire = args.quire
        self.work = args.work / name
        self.logs = args.logs / name
        self.logs.mkdir(exist_ok=True)
        self.store = Store(argparse.Namespace(**vars(args) | {"logs": self.logs}), self.work / "s3")
        self.env = s3.environment(self.store.server.address)

    def start(self) -> None:
        self.store.server.start()
        self.store.proxy.start()

    def stop(self) -> None:
        with running(self.store.server, self.store.proxy):
            pass


class Database(Cluster):
    """Three storage nodes and a compute node, with empty directories and a prefix of their own. With `primary` it is a standby."""

    def __init__(self, region: Region, prefix: str, primary: "Database | None" = None) -> None:
        self.region = region
        self.primary = primary
        (logs := region.logs / prefix).mkdir(exist_ok=True)
        (work := region.work / prefix).mkdir()
        env = region.env | QUIET
        flags: list[str] = []
        if primary:
            env |= {f"PRIMARY_{name}": value for name, value in primary.region.store.env.items()}
            flags = ["--standby-of", primary.object_store]
        super().__init__(region.quire, work, logs, f"s3://quire/{prefix}", env, storage_flags=flags)

    def start(self) -> None:
        # A standby refuses a store that holds no database yet.
        if self.primary:
            self.primary.wait_archived(1)
        super().start()

    def applied_lsn(self) -> int:
        """An LSN of the last seconds."""
        return round(self.storage_metrics().largest("quire_storage_applied_lsn"))

    def wait_archived(self, lsn: int) -> None:
        wait_until(f"the archive has LSN {lsn}", lambda: self.storage_metrics().largest("quire_archive_lsn") >= lsn, pause_seconds=0.2)

    def admin(self, command: str) -> str:
        return output(self.quire, "admin", command, "--storage", self.storage_addresses, timeout=ADMIN_SECONDS_MAX).strip()

    def verify(self) -> None:
        command = [self.quire, "admin", "verify", "--from", self.object_store, "--read-pages"]
        output(*command, env=self.region.env, timeout=ADMIN_SECONDS_MAX)

    def destroy(self) -> None:
        """With the whole region. The bucket goes first, so that no last part of the archive gets out."""
        for process in (self.region.store.server, *self.nodes):
            process.kill()
        shutil.rmtree(self.region.work)
