"""What a run cost: processor time, what the proxy has seen, and differences of the nodes' counters."""

import time

from harness import Cluster, Metrics, since
from tpch.memory import REST_SHARE
from tpch.summary import Record

from .store import Store

# After the last row, prefetched pages may still be on their way, and caches may still be written.
SETTLE_SECONDS = 0.1
SETTLE_SECONDS_MAX = 10.0

# The ids of processes, or their processor seconds, by their role.
Roles = dict[str, list[int]]
Seconds = dict[str, float]


def roles(cluster: Cluster) -> Roles:
    return {"compute": [cluster.compute.pid], "storage": [voter.pid for voter in cluster.storage]}


def processor_seconds(pids: Roles) -> Seconds:
    """User and system time, from the clock that clock_getcpuclockid(3) names. /proc counts in ticks, which are longer than a warm query."""
    return {role: sum(time.clock_gettime((~pid << 3) | 2) for pid in of) for role, of in pids.items()}


class Watch:
    """Counts from its making to `cost`. The processes are at rest at both times."""

    def __init__(self, store: Store, pids: Roles) -> None:
        self.store, self.pids = store, pids
        self.settle()
        store.reset()
        self.before, self.store_before = processor_seconds(pids), store.processor_seconds()

    def settle(self) -> tuple[Seconds, Record]:
        """Returns the clocks and the proxy's figures as they were when the rest began, so that the rest itself is not counted."""
        end = time.monotonic() + SETTLE_SECONDS_MAX
        while True:
            spent, seen = processor_seconds(self.pids), self.store.seen()
            time.sleep(SETTLE_SECONDS)
            rests = sum(processor_seconds(self.pids).values()) - sum(spent.values()) < REST_SHARE * SETTLE_SECONDS
            if rests and not seen["in_flight"] and self.store.seen()["requests"] == seen["requests"] or time.monotonic() > end:
                return spent, seen

    def cost(self) -> Record:
        spent, seen = self.settle()
        return {
            "processor_seconds": {role: seconds - self.before[role] for role, seconds in spent.items()},
            "store_processor_seconds": self.store.processor_seconds() - self.store_before,
            # bodies of all responses to GET, also of requests that were given up halfway
            "bytes": seen["get_bytes"],
            "requests": sum(seen["requests"].values()),
            "chain": seen["chain"],
            "stragglers": seen["stragglers"],
            "proxy": seen,
        }


def storage_figures(before: Metrics, now: Metrics, proxy: Record) -> Record:
    """Of all storage nodes together.

    `pages_again`: pages that compute asked for when a storage node had them already. With caches that were empty at first it had them
    because compute had asked before.

    `page_bytes_again`: bytes of pages that were read from the object store more than once, at least. A read also covers gaps between
    pages, and a page in a gap may be read later; so the proxy's `range_bytes_again` is what it is at most.
    """

    def count(name: str, **labels: str) -> int:
        return since(before, now, name, **labels)

    page_bytes = count("quire_cache_remote_bytes_total", cache="storage")
    return {
        "object_bytes": count("quire_objects_bytes_total", direction="in"),
        "hedged_requests": count("quire_objects_hedged_requests_total"),
        "page_bytes": page_bytes,
        "page_bytes_again": max(0, page_bytes - (proxy["range_bytes"] - proxy["range_bytes_again"])),
        "pages_asked": count("quire_storage_pages_total"),
        "pages_failed": count("quire_storage_pages_failed_total"),
        "pages_read": count("quire_cache_pages_total", cache="storage", tier="remote"),
        "pages_again": sum(count("quire_cache_pages_total", cache="storage", tier=tier) for tier in ("disk", "memory")),
    }


def compute_figures(before: Metrics, now: Metrics) -> Record:
    def count(name: str, **labels: str) -> int:
        return since(before, now, name, **labels)

    return {
        "pages_fetched": count("quire_cache_pages_total", cache="compute", tier="remote"),
        "pages_from_disk": count("quire_cache_pages_total", cache="compute", tier="disk"),
        "page_requests": count("quire_client_page_requests_total"),
        "page_retries": count("quire_client_page_retries_total"),
    }
