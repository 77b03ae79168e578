"""What a node takes over time, and whether that is level."""

import contextlib
import os
import pathlib
from dataclasses import dataclass

# Memtables, compactions and sweeps make saw teeth of some minutes, so peaks are compared. They differ by so much.
GROWTH_MAX = 0.05
BLOCK_BYTES = 512
MIB = 1 << 20


def disk_bytes(folder: pathlib.Path) -> int:
    """What the files below a folder take on the disk. Files come and go meanwhile."""
    total = 0
    for parent, _, names in os.walk(folder):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                total += os.stat(os.path.join(parent, name)).st_blocks * BLOCK_BYTES
    return total


@dataclass
class Series:
    """Samples in bytes, at even intervals. A page cache has a `bound`: it is meant to fill up to that."""

    name: str
    samples: list[int]
    bound: int | None = None

    def peaks(self) -> list[int]:
        """Of each third of the time."""
        count = len(self.samples)
        return [max(self.samples[third * count // 3 : (third + 1) * count // 3], default=0) for third in range(3)]

    def verdict(self) -> str:
        _, middle, last = self.peaks()
        if last <= middle * (1 + GROWTH_MAX):
            return "level"
        return "fills" if self.bound is not None and last <= self.bound else "GROWS"

    def line(self) -> str:
        peaks = "".join(f"{peak / MIB:9.1f}" for peak in self.peaks())
        bound = f" (--cache-disk is {self.bound // MIB} MiB)" if self.bound else ""
        return f"{self.name:24}{peaks}  {self.verdict()}{bound}"
