"""A share of the processors for one process: a control group with a quota, of version 1 or 2."""

import contextlib
import math
import os
import pathlib
from collections.abc import Iterator
from dataclasses import dataclass

from harness import Failed

# The kernel takes no shorter quota or period, and no longer period.
QUOTA_US_MIN = 1000
PERIOD_US_MAX = 1_000_000


@dataclass(frozen=True)
class Share:
    processors: float
    period_ms: float

    @property
    def period_us(self) -> int:
        return round(self.period_ms * 1e3)

    @property
    def quota_us(self) -> int:
        return round(self.processors * self.period_us)

    def is_possible(self) -> bool:
        return self.quota_us >= QUOTA_US_MIN and QUOTA_US_MIN <= self.period_us <= PERIOD_US_MAX

    def widened(self) -> "Share":
        """Nearly the most with which a node counts as many processors, and so makes the same plans."""
        return Share(max(math.floor(self.processors), 1) + 0.9, self.period_ms)


def hierarchy() -> tuple[pathlib.Path, int]:
    """Where groups with a quota can be made, and their version."""
    if os.geteuid() != 0:
        raise Failed("equal shares of the processors need control groups, and so root; ONLY= can choose parts that run without")
    for line in pathlib.Path("/proc/self/mounts").read_text().splitlines():
        _, place, kind, options, *_ = line.split()
        root = pathlib.Path(place)
        if kind == "cgroup" and "cpu" in options.split(","):
            return root, 1
        if kind == "cgroup2" and "cpu" in (root / "cgroup.subtree_control").read_text().split():
            return root, 2
    raise Failed("no hierarchy of control groups hands out the controller cpu; ONLY= can choose parts that run without")


class Quota:
    def __init__(self, path: pathlib.Path, version: int) -> None:
        self.path, self.version = path, version

    def limit(self, share: Share) -> None:
        try:
            if self.version == 2:
                (self.path / "cpu.max").write_text(f"{share.quota_us} {share.period_us}")
            else:
                (self.path / "cpu.cfs_period_us").write_text(str(share.period_us))
                (self.path / "cpu.cfs_quota_us").write_text(str(share.quota_us))
        except OSError as error:
            raise Failed(f"cannot give {self.path} {share.processors:g} processors: {error.strerror}") from None

    def around(self, command: list[str]) -> list[str]:
        """The process joins before exec, because a node counts its processors as it starts."""
        return ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(self.path / "cgroup.procs"), *command]


@contextlib.contextmanager
def quota(name: str, share: Share) -> Iterator[Quota]:
    """Its process has to end first."""
    root, version = hierarchy()
    made = Quota(root / f"quire-scaling-{os.getpid()}-{name}", version)
    try:
        made.path.mkdir()
    except OSError as error:
        raise Failed(f"cannot make a control group in {root}: {error.strerror}; ONLY= can choose parts that run without") from None
    try:
        made.limit(share)
        yield made
    finally:
        made.path.rmdir()
