"""What suites and benchmarks share."""

from .options import *  # noqa: F403
