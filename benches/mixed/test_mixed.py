import unittest

from harness import Failed
from tpch.summary import Record

from . import report, writers


class Writers(unittest.TestCase):
    def test_keys_are_the_generators(self) -> None:
        self.assertEqual([writers.order_key(ordinal) for ordinal in (1, 7, 8, 15, 16, 1_500_000)], [1, 7, 32, 39, 64, 6_000_000])

    def test_only_transactions_beside_the_timed_queries_count(self) -> None:
        log = ["0 1 900000 0 99 999999 5", "1 1 1000 0 100 0 5", "0 2 2000 1 110 0 5", "1 2 9000 2 129 500000 5", "0 3 900000 0 130 0 5"]
        done = writers.achieved(list(writers.parsed(log)), 100, 130, orders=400, present=0.5)
        self.assertEqual(done["transactions"], {"change": 1, "place": 1, "cancel": 1})
        self.assertEqual((done["per_second"], done["percent_per_minute"]), (0.1, 1))
        self.assertEqual((done["latency_ms"]["median"], done["latency_ms"]["max"]), (2, 9))

    def test_a_failed_transaction_fails_the_run(self) -> None:
        with self.assertRaises(Failed):
            list(writers.parsed(["0 1 failed 0 100 0 5"]))


def bars(percent_per_minute: float, *problems: str) -> list[tuple[float | None, bool]]:
    def run(*times: float) -> Record:
        return {"queries": [{"query": n, "first_ms": None, "median_ms": ms, "times_ms": [ms]} for n, ms in enumerate(times, 1)]}

    beside = run(90, 22.5) | {"writers": {"percent_per_minute": percent_per_minute}}
    between = run(99, 11) | {"writers": {"percent_per_minute": 1}}
    record = {"at_rest": run(90, 10), "beside_writes": beside, "between_writes": between, "percent": 1, "problems": problems}
    return [(bar["value"] and round(bar["value"], 3), bar["met"]) for bar in report.complete(record)["bars"]]


class Report(unittest.TestCase):
    def test_ratios_and_bars(self) -> None:
        self.assertEqual(bars(1), [(1.125, True), (1.5, False), (1, True), (1.1, True), (1.1, True), (1, True)])

    def test_slow_writers_or_a_wrong_answer_miss_the_bars_of_the_queries(self) -> None:
        self.assertEqual(bars(0.5), [(None, False), (None, False), (0.5, False), (1.1, True), (1.1, True), (1, True)])
        self.assertEqual(bars(1, "Q1 is wrong"), [(None, False), (None, False), (1, True)] * 2)
