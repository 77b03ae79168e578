import unittest

from .compare import Candidate, difference, same_rows

# Under OFFSET 1 LIMIT 4: a and b tie across the offset, and d, e and f across the limit.
PLACES = {"a": (0, 1), "b": (0, 1), "c": (2, 2), "d": (3, 5), "e": (3, 5), "f": (3, 5), "g": (6, 6)}


def problem(answer: str) -> str | None:
    candidates = [Candidate((name,), *places) for name, places in PLACES.items()]
    return difference([(name,) for name in answer], [(name,) for name in "bcde"], candidates, set())


class Compare(unittest.TestCase):
    def test_any_of_the_rows_that_tie_may_come_in_any_order(self) -> None:
        for answer in ("bcde", "acde", "bced", "acfd"):
            self.assertIsNone(problem(answer), answer)

    def test_other_answers_are_wrong(self) -> None:
        wrong = {"short": "bcd", "long": "bcdef", "unsorted": "cbde", "twice": "bcdd", "invented": "bcdx", "late": "bcdg", "no offset": "abcd"}
        for why, answer in wrong.items():
            self.assertIsNotNone(problem(answer), why)

    def test_equal_rows_come_as_often_as_they_are_there(self) -> None:
        self.assertIsNone(difference([("a",)] * 2, [("a",), ("b",)], [Candidate(("a",), 1, 3)] * 2, set()))

    def test_only_floats_have_a_tolerance(self) -> None:
        third = [("0.3333333333333333",)]
        self.assertTrue(same_rows([("0.33333333333333333333",)], third, {0}))
        self.assertFalse(same_rows([("0.33333333333333333333",)], third, set()))
        self.assertFalse(same_rows([("0.3333",)], third, {0}))
        self.assertFalse(same_rows([("\\N",)], third, {0}))

    def test_a_missing_column_or_row_is_a_difference(self) -> None:
        self.assertFalse(same_rows([("a",)], [("a", "b")], set()))
        self.assertFalse(same_rows([], [("a",)], set()))
