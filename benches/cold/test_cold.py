import os
import time
import unittest
from typing import Any

from harness import Metrics, since

from . import report
from .join import CLIENTS, Run, compared, medians, query_of
from .moved import processor_seconds, storage_figures
from .outage import slices
from .summary import SUMMED, SUMMED_AGAIN, complete, problems

BEFORE = 'quire_cache_pages_total{cache="storage",tier="remote"} 5\nquire_other 1\n# HELP x\n'
NOW = """
quire_cache_pages_total{cache="storage",tier="remote"} 15
quire_cache_pages_total{cache="storage",tier="disk"} 2
quire_cache_remote_bytes_total{cache="storage"} 700
quire_objects_request_seconds{operation="get",quantile="0.5"} 1.5e-3
"""


class Figures(unittest.TestCase):
    def test_metrics_are_summed_over_nodes_and_labels(self) -> None:
        before, now = Metrics.of([BEFORE, BEFORE]), Metrics.of([NOW, NOW])
        self.assertEqual(since(before, now, "quire_cache_pages_total", tier="remote"), 20)
        self.assertEqual(now.total("quire_cache_pages_total", cache="storage"), 34)
        self.assertEqual(now.largest("quire_objects_request_seconds"), 0.0015)
        self.assertEqual(now.total("absent"), 0)

    def test_pages_and_bytes_that_came_twice(self) -> None:
        proxy = {"range_bytes": 1000, "range_bytes_again": 400}
        found = storage_figures(Metrics.of([BEFORE]), Metrics.of([NOW]), proxy)
        # 700 bytes of pages, and only 600 different bytes have come
        self.assertEqual((found["pages_read"], found["pages_again"], found["page_bytes_again"]), (10, 2, 100))

    def test_the_clock_is_that_of_the_process(self) -> None:
        before = time.process_time()
        found = processor_seconds({"own": [os.getpid()]})["own"]
        self.assertTrue(before <= found <= time.process_time())

    def test_the_last_slice_of_an_outage_is_whole(self) -> None:
        self.assertEqual([slices(seconds) for seconds in (5, 60, 70)], [[5], [30, 30], [10, 30, 30]])


class Join(unittest.TestCase):
    def test_no_two_clients_run_one_query_at_a_time(self) -> None:
        for step in range(22):
            self.assertEqual(len({query_of(client, step) for client in range(CLIENTS)}), CLIENTS)

    def test_a_first_run_is_compared_with_later_ones_of_its_client(self) -> None:
        def runs(steps: int) -> list[Run]:
            """Client 1 is ten times as slow as client 0. The first round takes twice as long as the others, and fetches pages."""
            found = [(client, step, 10**client * (2 if step < 22 else 1)) for step in range(steps) for client in (0, 1)]
            return [Run(client, query_of(client, step), ms, 7.0 + step, step, 3 * (step < 22)) for client, step, ms in found]

        self.assertIsNone(compared(runs(50), repeats=2))
        found = compared(runs(66), repeats=2)
        assert found
        self.assertEqual({one["ms"] / one["warm_ms"] for one in found["queries"]}, {2})
        # the two clients have met all kinds after 17 steps
        self.assertEqual((found["first_session_seconds"], found["pages"]), (7.0, 3 * 17))

    def test_a_slow_beginning_shows_although_each_join_begins_with_another_kind(self) -> None:
        def joined(first: int) -> dict[str, Any]:
            queries = [{"query": n, "ms": 30 if n == first else 10, "warm_ms": 10} for n in range(3)]
            return {"first_query": first, "first_session_seconds": 1, "pages": first, "queries": queries}

        found = medians([joined(first) for first in range(3)])
        self.assertEqual([one["ms"] for one in found["queries"]], [10, 10, 10])
        self.assertEqual((found["very_first"]["ms"], found["pages"]), (30, 2))


def part(*times_ms: float | None, **figures: float) -> dict[str, Any]:
    cost = dict.fromkeys((*SUMMED, *SUMMED_AGAIN), 0) | {"bytes": 20_000_000, "pages_read": 7} | figures
    spent = {"processor_seconds": {"compute": 0.4, "storage": 0.2}}
    queries = [{"query": n, "ms": ms, "answer": "right" if ms else "failed"} | cost | spent for n, ms in enumerate(times_ms, 1)]
    return {"what": "?", "queries": queries}


def record(parts: dict[str, Any]) -> dict[str, Any]:
    machine = {"cpu": "x", "cpus": 2, "processors": 2, "memory_bytes": 1 << 34, "system": "linux"}
    head = {"scale": 1.0, "threads": 2, "at_unix_seconds": 0, "machine": machine, "repeats": 5, "failed": {}}
    queries = [{"query": n, "ms": 100.0, "answer": "right", "processor_seconds": {"compute": 0.075, "storage": 0.025}} for n in (1, 2)]
    link = {"latency_ms": 20, "bytes_per_second": 200e6}
    return complete(head | {"link": link, "warm": {"version": "1", "queries": queries}, "parts": parts})


class Report(unittest.TestCase):
    def check(self, parts: dict[str, Any], expected: dict[str, tuple[float | None, bool]]) -> str:
        whole = record(parts)
        found = {bar["what"]: (bar["value"] and round(bar["value"], 2), bar["met"]) for bar in whole["bars"]}
        self.assertEqual({what: found[what] for what in expected}, expected)
        return report.report(whole)

    def test_the_bars_are_of_sums(self) -> None:
        parts = {"empty": part(150, 450), "peer": part(400, 400), "stragglers": part(150, 750, stragglers=1)}
        parts |= {"chain": part(900, 900, chain=36), "in-turn": part(150, 420)}
        expected = {
            "empty: MB from the store": (40, True),
            "empty: processor time / warm": (6, True),
            "empty: processor time / warm, aim": (6, False),
            "peer: time of Quire / peer": (0.75, True),
            "stragglers: time / empty": (1.5, False),
            "chain: waits in a row": (72, False),
            "in-turn: time / (2 × warm + bytes over one stream)": (0.95, True),
        }
        self.assertIn("| Sum | 600 | 0.800 | 0.400 | 6.0 | 40.0 |", self.check(parts, expected))

    def test_a_query_without_an_answer_misses_them(self) -> None:
        parts = {"empty": part(150, None), "peer": part(400, 400)}
        parts["empty"]["queries"][1]["problem"] = "lost"
        text = self.check(parts, {"empty: MB from the store": (None, False), "peer: time of Quire / peer": (None, False)})
        self.assertIn("(failed)", text)
        self.assertEqual(problems(record(parts)), ["empty, Q2: lost"])

    def test_a_run_that_has_read_nothing_or_met_no_straggler_shows_nothing(self) -> None:
        self.assertFalse(any(bar["met"] for bar in record({"empty": part(150, 150, bytes=0)})["bars"]))
        self.check({"empty": part(150, 150), "stragglers": part(150, 150)}, {"stragglers: time / empty": (None, False)})

    def test_a_join_has_four_ratios(self) -> None:
        queries = [{"query": 1, "ms": ms, "warm_ms": warm, "pages": 0} for ms, warm in ((100, 100), (110, 100), (30, 10))]
        joined = {"what": "?", "queries": queries, "very_first": queries[1], "pages": 0, "first_session_seconds": 2.0}
        expected = {"sum": (1.14, True), "median": (1.1, True), "worst": (3, False), "the node's very first": (1.1, True)}
        self.check({"join": joined}, {f"join: first run / warm, {what}": value for what, value in expected.items()})

    def test_the_end_of_an_outage_has_a_bar_of_its_own(self) -> None:
        during = [{"seconds": 10, "per_second": 1200}, {"seconds": 30, "per_second": 880}]
        found = {"what": "?", "kind": "hang", "before": {"per_second": 1000}, "during": during, "sealed_seconds": 3}
        found |= {"warm_before": [{"ms": 100}], "warm_during": [{"ms": 105}], "cold": {"end": {"seconds": 0.1, "error": "it is\ndown"}}}
        expected = {
            "outage: rate of commits / before": (0.96, True),
            "outage: rate in the last 30 s / before": (0.88, False),
            "outage: time of warm queries / before": (1.05, True),
        }
        self.assertIn("failed with `it is down`", self.check({"outage": found}, expected))
