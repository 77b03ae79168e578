"""The part `kill`: a worker gets SIGKILL while the 22 queries run. A query may fail with 40001, but gives no wrong answer."""

import itertools
import random
import threading
import time

import psycopg
from harness import Failed, since, wait_until
from scaling.team import FALLBACKS, TASKS, Team, said
from tpch.texts import NUMBERS

from .answers import WORKERS, Stage

LOST = "40001"


def is_whole(team: Team) -> bool:
    """Whether a query runs on all nodes. The list of nodes cannot tell: for a while it has the killed process, too."""
    before = [team.metrics(node) for node in range(len(team.nodes))]
    team.run("SELECT sum(l_quantity) FROM lineitem")
    have_tasks = all(since(before[node], team.metrics(node), TASKS) for node in WORKERS)
    return have_tasks and not since(before[0], team.metrics(0), FALLBACKS)


def undisturbed_seconds(stage: Stage) -> float:
    began = time.monotonic()
    for query in NUMBERS:
        if problem := stage.wrong(query):
            raise Failed(f"Q{query}, before any kill: wrong answer: {problem}")
    return time.monotonic() - began


def failures_around_kill(stage: Stage, worker: int, after_seconds: float, order: list[int]) -> int:
    """Runs all queries, and goes on until one has begun after the kill."""
    child, killed, failures = stage.team.nodes[worker].child, threading.Event(), 0
    assert child, "the worker was started"

    def strike() -> None:
        killed.set()
        child.kill()

    timer = threading.Timer(after_seconds, strike)
    timer.start()
    try:
        for count, query in enumerate(itertools.cycle(order), start=1):
            is_after = killed.is_set()
            try:
                if problem := stage.wrong(query):
                    raise Failed(f"Q{query}: wrong answer: {problem}")
            except psycopg.Error as error:
                if error.sqlstate != LOST or not killed.is_set():
                    raise Failed(f"Q{query}, {'after' if killed.is_set() else 'before'} the kill: {said(error)}") from None
                failures += 1
            if is_after and count >= len(order):
                break
    finally:
        timer.cancel()
        timer.join()
    child.wait()
    return failures


def kill(stage: Stage) -> str:
    team, seed, kills = stage.team, stage.args.seed, stage.args.kills
    dice, fallbacks, failures, unnoticed = random.Random(seed), 0, 0, 0
    team.choose("always", "auto")
    wait_until("all nodes get tasks", lambda: is_whole(team))
    # The first time fills the caches.
    seconds = min(undisturbed_seconds(stage) for _ in range(2))
    for number in range(1, kills + 1):
        worker, after_seconds, order = dice.choice(WORKERS), dice.uniform(0, seconds), dice.sample(NUMBERS, len(NUMBERS))
        before = team.metrics(0)
        try:
            failed = failures_around_kill(stage, worker, after_seconds, order)
        except Failed as error:
            raise Failed(f"seed {seed}, kill {number}, of {team.names[worker]} after {after_seconds:.3f} s: {error}") from None
        fell_back = since(before, team.metrics(0), FALLBACKS, cause="lost_node")
        fallbacks, failures, unnoticed = fallbacks + fell_back, failures + failed, unnoticed + (not fell_back and not failed)
        if ended := [one for node, one in enumerate(team.nodes) if node != worker and not one.runs()]:
            raise Failed(f"seed {seed}, kill {number}: {ended[0].name} has ended too:\n{ended[0].last_words()}")
        team.nodes[worker].start()
        wait_until(f"{team.names[worker]} gets tasks again", lambda: is_whole(team))
    if unnoticed == kills:
        raise Failed(f"seed {seed}: no query has noticed any of {kills} kills")
    outcomes = f"{fallbacks} queries fell back, {failures} failed with {LOST}; {unnoticed} kills went unnoticed"
    return f"{kills} kills with seed {seed}, and no wrong answer: {outcomes}"
