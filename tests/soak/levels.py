"""Whether the memory of nodes is level, though they are killed and start again with little."""

import itertools
import pathlib
from collections import defaultdict

from harness import Process
from steady.level import MIB, Series
from tpch import memory

LEADERS = "storage leaders"


class Levels:
    """Samples the anonymous resident memory of nodes, by node and by role.

    A restarted node grows until it is warm, so its own past is no measure. The measure is the most that any node in its role has had.
    """

    def __init__(self, roles: dict[str, list[Process]]) -> None:
        self.roles = roles
        # A process that has led may keep what it has allocated as the leader, so it stays in that role.
        self.leader_pids: set[int] = set()
        self.by_node: dict[str, list[int]] = defaultdict(list)
        self.by_role: dict[str, list[int]] = {role: [] for role in [LEADERS, *roles]}

    def sample(self) -> None:
        most = dict.fromkeys(self.by_role, 0)
        for role, processes in self.roles.items():
            for process in processes:
                # A node that is down has none.
                resident = memory.fields(process.pid).get("RssAnon", 0)
                self.by_node[process.name].append(resident)
                now = LEADERS if process.pid in self.leader_pids else role
                most[now] = max(most[now], resident)
        for role, resident in most.items():
            self.by_role[role].append(resident)

    def series(self) -> list[Series]:
        """The most that each role has had so far: the last third is then compared with all before it."""
        return [Series(role, list(itertools.accumulate(samples, max))) for role, samples in self.by_role.items()]

    def growing(self) -> list[str]:
        return [one.name for one in self.series() if one.verdict() != "level"]

    def write_samples(self, path: pathlib.Path) -> None:
        """Writes a CSV file with a column of MiB for each node."""
        rows = (",".join(f"{resident / MIB:.1f}" for resident in row) for row in zip(*self.by_node.values(), strict=False))
        path.write_text("\n".join([",".join(self.by_node), *rows, ""]))

    def __str__(self) -> str:
        peaks = {name: Series(name, samples).peaks() for name, samples in self.by_node.items()}
        nodes = [f"{name:24}{''.join(f'{peak / MIB:9.1f}' for peak in thirds)}" for name, thirds in peaks.items()]
        roles = [one.line() for one in self.series()]
        return "\n".join(["each node's peak in each third of the run, in MiB:", *nodes, "each role's peak until then:", *roles])
