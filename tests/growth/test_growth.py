"""The verdicts on times, and the templates."""

import unittest

from .judge import Times, Verdict, verdict_of
from .known import KNOWN
from .servers import Outcome
from .statements import SHAPES, draw
from .tables import Tables


def times(small: float, large: float) -> Times:
    return Times(Outcome(small), Outcome(large))


TIMEOUT = Times(Outcome(0.1), Outcome(5, is_timeout=True))
LINEAR = times(0.002, 0.02)
CASES = {
    "the square": (times(0.01, 1), LINEAR, Verdict.CLIFF),
    "the square, below the floor": (times(0.001, 0.1), LINEAR, Verdict.FINE),
    "the square on both": (times(0.01, 1), times(0.002, 0.2), Verdict.FINE),
    "the square, but about as quick": (times(0.005, 0.5), times(0.03, 0.3), Verdict.FINE),
    "a large factor": (times(0.1, 1), LINEAR, Verdict.SLOW),
    "a timeout": (TIMEOUT, LINEAR, Verdict.CLIFF),
    "a timeout on both": (TIMEOUT, TIMEOUT, Verdict.SKIPPED),
    "another answer where both answer": (Times(Outcome(0.1, answer=1), TIMEOUT.large), TIMEOUT, Verdict.WRONG),
    "an error": (Times(Outcome(0.1), Outcome(0.1, error="53200")), LINEAR, Verdict.FAILS),
}


class Growth(unittest.TestCase):
    def test_verdicts(self) -> None:
        for what, (quire, postgres, verdict) in CASES.items():
            self.assertEqual(verdict_of(quire, postgres), verdict, what)

    def test_each_shape_becomes_sql(self) -> None:
        for shape in SHAPES:
            self.assertNotRegex(draw(shape, Tables(1)).text(100), r"[{}]|\$[a-z]| \| ")

    def test_the_known_shapes_exist(self) -> None:
        self.assertLessEqual(KNOWN, SHAPES.keys())
