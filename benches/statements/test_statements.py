import unittest

from statements.cases import CASES, listed
from statements.report import misses

FINE = {"name": "x", "size": 1, "same": True, "PostgreSQL": {"ms": 100.0}, "Quire": {"ms": 200.0, "errors": {}, "select_ms": 5.0}}


class Statements(unittest.TestCase):
    def test_bars(self):
        self.assertEqual(misses(FINE), [])
        ours = {"ms": 301.0, "errors": {"40001": 3}, "select_ms": 101.0, "cancel_ms": None, "time_out_ms": 1001.0}
        found = misses(FINE | {"Quire": ours, "same": False})
        self.assertEqual(
            found,
            [
                "3.0 × PostgreSQL's time",
                "another session waited 101 ms",
                "after its time-out it went on for 1001 ms",
                "3 × 40001",
                "another answer",
            ],
        )

    def test_what_takes_no_time_is_not_slow(self):
        self.assertEqual(misses(FINE | {"PostgreSQL": {"ms": 1.0}, "Quire": {"ms": 20.0, "errors": {}}}), [])

    def test_texts(self):
        self.assertEqual(listed(3, str, " OR "), "0 OR 1 OR 2")
        for case in CASES:
            self.assertTrue(all(case.statements(3)), case.name)
