"""Whether a statement's time grows faster on Quire than on PostgreSQL, and whether its answers are the same."""

import enum
from dataclasses import dataclass

from .servers import CLIFF_RATIO_MIN, FACTOR, Outcome, Server, Servers
from .statements import Statement

# What takes less at the larger size is no finding, however it grows: a busy machine delays a statement so long.
FLOOR_SECONDS = 0.15
# Time that grows with the square grows ten times as fast as the rows. Caches and logarithms explain less than this.
GROWTH_MARGIN = 2.5
# What takes so many times as long is shown, however it grows.
SLOW_RATIO_MIN = 20
# A suspect runs so often, and its best times count.
RUNS = 3


class Verdict(enum.Enum):
    FINE = "fine"
    SKIPPED = "too slow for PostgreSQL"
    SLOW = "slow"
    CLIFF = "cliff"
    FAILS = "fails"
    WRONG = "wrong"
    INVALID = "refused by PostgreSQL"


@dataclass(frozen=True)
class Times:
    small: Outcome
    large: Outcome

    @property
    def growth(self) -> float:
        return self.large.seconds / self.small.seconds

    def best(self, other: "Times") -> "Times":
        def better(one: Outcome, two: Outcome) -> Outcome:
            return min(one, two, key=lambda outcome: (not outcome.error, outcome.seconds))

        return Times(better(self.small, other.small), better(self.large, other.large))


@dataclass(frozen=True)
class Trial:
    statement: Statement
    quire: Times
    postgres: Times

    @property
    def verdict(self) -> Verdict:
        return verdict_of(self.quire, self.postgres)


def verdict_of(quire: Times, postgres: Times) -> Verdict:
    if postgres.small.error or postgres.large.error:
        return Verdict.INVALID
    if quire.small.error or quire.large.error:
        return Verdict.FAILS
    for ours, theirs in ((quire.small, postgres.small), (quire.large, postgres.large)):
        if not (ours.is_timeout or theirs.is_timeout) and ours.answer != theirs.answer:
            return Verdict.WRONG
    if postgres.large.is_timeout:
        return Verdict.SKIPPED
    ratio = quire.large.seconds / postgres.large.seconds
    if quire.large.seconds < FLOOR_SECONDS or ratio < CLIFF_RATIO_MIN:
        return Verdict.FINE
    if quire.large.is_timeout or quire.growth > GROWTH_MARGIN * max(postgres.growth, FACTOR):
        return Verdict.CLIFF
    return Verdict.SLOW if ratio >= SLOW_RATIO_MIN else Verdict.FINE


def times(server: Server, statement: Statement, sizes: tuple[int, int], with_large: bool = True) -> Times:
    """The larger size is left out if the smaller shows that it would be in vain."""
    small = server.run(statement.text(sizes[0]), sizes[0], statement.is_change)
    if small.error:
        return Times(small, small)
    if not with_large or small.seconds > server.seconds_max / (FACTOR / 2):
        return Times(small, Outcome(server.seconds_max, is_timeout=True))
    return Times(small, server.run(statement.text(sizes[1]), sizes[1], statement.is_change))


def try_once(servers: Servers, statement: Statement) -> Trial:
    postgres = times(servers.postgres, statement, servers.sizes)
    return Trial(statement, times(servers.quire, statement, servers.sizes, with_large=not postgres.large.is_timeout), postgres)


def judge(servers: Servers, statement: Statement) -> Trial:
    trial = try_once(servers, statement)
    for _ in range(RUNS - 1):
        # A slow first run at the smaller size hides growth, so every statement above the floor is a suspect.
        is_suspect = trial.quire.large.seconds > max(FLOOR_SECONDS, CLIFF_RATIO_MIN * trial.postgres.large.seconds)
        if not is_suspect or trial.verdict not in (Verdict.FINE, Verdict.SLOW, Verdict.CLIFF):
            break
        again = try_once(servers, statement)
        if again.verdict is Verdict.WRONG:
            return again
        trial = Trial(statement, trial.quire.best(again.quire), trial.postgres.best(again.postgres))
        if trial.quire.large.is_timeout:
            break
    return trial


def reduce(servers: Servers, trial: Trial) -> Trial:
    """Takes the simplest alternative of each choice with which the verdict stays."""
    for choice in range(len(trial.statement.picks)):
        simpler = trial.statement.simplified(choice)
        if simpler.template() != trial.statement.template() and (other := judge(servers, simpler)).verdict is trial.verdict:
            trial = other
    return trial
