"""The part `tpch`: all 22 queries are distributed, and give the answers of the local plan."""

import argparse
from dataclasses import dataclass

import psycopg
from harness import Failed, since
from scaling.team import DISTRIBUTED, FALLBACKS, SCAN_BYTES, TASKS, Team, said
from tpch.compare import Row, difference, difference_from_reference, reference
from tpch.texts import NUMBERS, validation_text

WORKERS = (1, 2)


@dataclass
class Stage:
    args: argparse.Namespace
    team: Team
    # With both settings off.
    answers: dict[int, list[Row]]

    def wrong(self, query: int) -> str | None:
        """Runs the query."""
        _, rows = self.team.run(validation_text(query, self.args.scale))
        return difference(query, rows, self.answers[query])


def local_answers(team: Team, scale: float) -> dict[int, list[Row]]:
    """They are the repository's, at the scales that it has."""
    team.choose("off", "off")
    answers = {query: team.run(validation_text(query, scale))[1] for query in NUMBERS}
    for query, rows in answers.items():
        if (lines := reference(query, scale)) is not None and (problem := difference_from_reference(query, rows, lines)):
            raise Failed(f"Q{query} with the local plan: {problem}")
    return answers


def problem_of(stage: Stage, query: int) -> str | None:
    team = stage.team
    before = [team.metrics(node) for node in range(len(team.nodes))]
    try:
        if problem := stage.wrong(query):
            return f"wrong answer: {problem}"
    except psycopg.Error as error:
        if team.connection.closed:
            raise
        return said(error)
    coordinator = team.metrics(0)
    if not since(before[0], coordinator, DISTRIBUTED):
        plan = team.run(f"EXPLAIN {validation_text(query, stage.args.scale)}")[1]
        return next((line.strip() for (line,) in plan if "Not Distributed" in line), "not distributed")
    if since(before[0], coordinator, FALLBACKS):
        return "it has fallen back to the local plan"
    idle = [team.names[node] for node in WORKERS if not since(before[node], team.metrics(node), TASKS)]
    return f"no task on {', '.join(idle)}" if idle else None


def tpch(stage: Stage) -> str:
    team, problems = stage.team, []
    before = [team.metrics(node) for node in range(len(team.nodes))]
    # Without pushdown too: workers then read pages, and a failure shows which setting it comes from.
    for pushdown in ("always", "off"):
        team.choose("always", pushdown)
        problems += [f"Q{query}, pushdown {pushdown}: {problem}" for query in NUMBERS if (problem := problem_of(stage, query))]
    filtered = {name: since(before[node], team.metrics(node), SCAN_BYTES) for node, name in enumerate(team.names)}
    problems += [f"storage has filtered nothing for {name}" for name, count in filtered.items() if not count]
    if problems:
        raise Failed("\n".join(problems))
    shown = ", ".join(f"{count / 1e6:.1f}" for count in filtered.values())
    return f"all 22 queries are distributed and right, with pushdown and without; the nodes got {shown} MB of filtered rows"
