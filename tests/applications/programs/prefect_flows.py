"""`FLOWS TASKS`: runs a flow FLOWS times. Each of its TASKS tasks takes a slot of the concurrency limit "shared"."""

import sys

from prefect import flow, task
from prefect.concurrency.sync import concurrency


@task
def square(number: int) -> int:
    with concurrency("shared", strict=True):
        return number * number


@flow
def squares(count: int) -> list[int]:
    return [square(number) for number in range(count)]


flows, tasks = map(int, sys.argv[1:])
for _ in range(flows):
    assert squares(tasks) == [number * number for number in range(tasks)]
