"""Runs nightly.py over a Makefile of its own, and compares its table with the real Makefile."""

import contextlib
import io
import os
import re
import subprocess
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import nightly
from nightly import Suite

MAKEFILE = """
fails: ; @echo the cause; false
hangs: ; @echo $$$$ >pid; exec sleep 600
passes: ; @echo "seed $(SEED), only '$(ONLY)'"
"""
SUITES = (Suite("fails", 1), Suite("hangs", 0.05), Suite("old", 1, "passes FROM={FROM}"), Suite("passes", 1, "passes SEED={SEED}"))


class Nightly(unittest.TestCase):
    def run_suites(self, **variables: str) -> tuple[object, dict[str, str]]:
        """Returns the exit status, and the verdicts in the table."""
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.root / "Makefile").write_text(MAKEFILE)
        self.enterContext(mock.patch.multiple(nightly, ROOT=self.root, REPORTS=self.root, SUITES=SUITES))
        self.enterContext(mock.patch.dict(os.environ, {"PATH": os.environ["PATH"], **variables}, clear=True))
        with contextlib.redirect_stdout(io.StringIO()) as output, self.assertRaises(SystemExit) as end:
            nightly.main()
        return end.exception.code, dict(re.findall(r"^\| ([a-z]+) +\| (.*?) +\|", output.getvalue(), re.MULTILINE))

    def test_a_run_goes_on_after_a_failure_and_ends_a_suite_at_its_limit(self) -> None:
        verdicts = {"fails": "FAILED", "hangs": "FAILED: out of time", "old": "skipped: needs FROM=", "passes": "ok"}
        self.assertEqual(self.run_suites(), (True, verdicts))
        self.assertRaises(ProcessLookupError, os.kill, int((self.root / "pid").read_text()), 0)

    def test_a_suite_gets_the_seed_and_not_the_choice_of_suites(self) -> None:
        self.assertEqual(self.run_suites(ONLY="fails passes", SHARE="2/2", SEED="7"), (False, {"passes": "ok"}))
        self.assertEqual((self.root / "passes.log").read_text(), "seed 7, only ''\n")

    def test_each_suite_is_a_target(self) -> None:
        targets = [(suite.arguments or suite.name).split()[0] for suite in nightly.SUITES]
        rules = subprocess.run(["make", "--print-data-base", "help"], cwd=nightly.ROOT, capture_output=True, text=True, check=True).stdout
        self.assertEqual([target for target in targets if f"\n{target}:" not in rules], [])
