"""The judge finds wrong answers, and the bounds of approximate answers are as wide as stated."""

import unittest

import duckdb

from . import dialects
from .cases import Query
from .dialects import Dialect, either
from .judge import Answer, difference


def answer(*cells: object) -> Answer:
    return Answer(["a"], [(cell,) for cell in cells])


class Judge(unittest.TestCase):
    def test_choices_nest(self) -> None:
        text = "a " + either("b " + either("1", "2"), "c")
        self.assertEqual([dialect.render(text) for dialect in Dialect], ["a b 1", "a c"])

    def test_rows_count_with_their_duplicates_and_order_only_if_asked(self) -> None:
        self.assertFalse(difference(Query(""), answer(1, None), answer(None, 1.0)))
        self.assertTrue(difference(Query(""), answer(1, 1, 2), answer(1, 2, 2)))
        self.assertTrue(difference(Query("", is_ordered=True), answer(1, 2), answer(2, 1)))
        self.assertTrue(difference(Query("", is_ordered=True), answer(1), answer(1, 2)))

    def test_an_error_is_right_only_where_it_is_expected(self) -> None:
        refusal = Answer(error="42703: no such column")
        self.assertFalse(difference(Query("", sqlstate="42703"), refusal, refusal))
        self.assertTrue(difference(Query("", sqlstate="42701"), refusal, refusal))
        self.assertTrue(difference(Query("", sqlstate="42703"), answer(), refusal))
        self.assertTrue(difference(Query(""), refusal, refusal))

    def test_an_approximate_answer_lies_within_its_bounds(self) -> None:
        cells = [(5, [4, 6]), (None, [None, None]), (7, [4, 6]), (None, [4, 6]), (0, [None, None])]
        are_wrong = [bool(difference(Query("", is_ordered=True), answer(ours), answer(theirs))) for ours, theirs in cells]
        self.assertEqual(are_wrong, [False, False, True, True, True])

    def test_the_bounds_follow_from_the_exact_answer(self) -> None:
        calls = f"{dialects.approximate_count('i', '')}, {dialects.approximate_quantile('approx_quantile', 'i', 0.5, '')}"
        with duckdb.connect() as db:
            db.execute(dialects.DUCKDB_SETUP)
            sql = Dialect.DUCKDB.render(f"SELECT {calls} FROM generate_series(1, ?) AS g (i)")
            bounds = [db.execute(sql, [rows]).fetchone() for rows in (0, 1, 1000)]
        self.assertEqual(bounds, [([0, 0], [None, None]), ([1, 1], [1, 1]), ([968, 1032], [470, 531])])
