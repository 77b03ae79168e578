"""The options of benchmarks that time queries."""

import argparse

from harness import option


def tpch_options(made: argparse.ArgumentParser) -> None:
    """Of the measurements that run the 22 queries."""
    option(made, "scale", 1.0, type=float, help="scale factor; 1 is about 1 GB of text")
    timing_options(made)


def timing_options(made: argparse.ArgumentParser) -> None:
    option(made, "repeats", 5, type=int, help="timed runs of each query, after a first one")
    option(made, "timeout", 600.0, type=float, help="seconds after which a query has failed")


def unseen_option(made: argparse.ArgumentParser) -> None:
    option(made, "unseen-repeats", 3, type=int, help="timed runs of each query as a text never seen; 0 leaves that column out")


def queries_option(made: argparse.ArgumentParser, known: range) -> None:
    def numbers(text: str) -> list[int]:
        chosen = {int(word) for word in text.replace(",", " ").split()}
        if not chosen or not chosen.issubset(known):
            raise argparse.ArgumentTypeError(f"there are the queries {known[0]} to {known[-1]}")
        return sorted(chosen)

    option(made, "queries", known, type=numbers, metavar="4,11", help="only these")
