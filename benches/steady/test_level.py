import unittest

from steady.level import Series


class Verdicts(unittest.TestCase):
    def test_saw_teeth_after_a_ramp_are_level(self):
        self.assertEqual(Series("", [*range(0, 100, 10), *[60, 80, 100, 70, 90] * 4]).verdict(), "level")

    def test_steady_growth_is_found(self):
        self.assertEqual(Series("", list(range(100, 130))).verdict(), "GROWS")

    def test_a_cache_may_fill_up_to_its_bound_only(self):
        self.assertEqual(Series("", list(range(30)), bound=29).verdict(), "fills")
        self.assertEqual(Series("", list(range(30)), bound=28).verdict(), "GROWS")
