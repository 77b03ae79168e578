"""procrastinate, a job queue for Python: four processes defer jobs and work them off."""

import pathlib

from harness import Shelf, expect

from .deployment import CLIENTS, PROGRAMS, Application, Deployment, Scenario, each_client

PACKAGES = ["procrastinate==3.10.0", "psycopg[binary]==3.3.11"]
JOBS_PER_CLIENT = 10


def interpreter(shelf: Shelf) -> pathlib.Path:
    return shelf.python("procrastinate", ["--no-compile", *PACKAGES])


def install(shelf: Shelf) -> Scenario:
    python = interpreter(shelf)

    def scenario(deployment: Deployment) -> None:
        program = [python, PROGRAMS / "procrastinate_jobs.py", deployment.url()]
        deployment.run("migrate", [*program, "migrate"])
        outputs = each_client(lambda client: deployment.run(f"client-{client}", [*program, client, len(CLIENTS), JOBS_PER_CLIENT]))

        jobs = range(len(CLIENTS) * JOBS_PER_CLIENT)
        ran = [int(line.split()[1]) for output in outputs for line in output.splitlines() if line.startswith("ran ")]
        expect("the jobs that ran", sorted(ran), list(jobs))
        # Every fifth job fails at its first attempt.
        rows = deployment.sql("SELECT args ->> 'number', status, attempts FROM procrastinate_jobs ORDER BY (args ->> 'number')::int")
        expect("the jobs", rows, [f"{job}|succeeded|{1 if job % 5 else 2}" for job in jobs])
        events = deployment.sql("SELECT type, count(*) FROM procrastinate_events WHERE type IN ('started', 'succeeded') GROUP BY 1")
        expect("the events that triggers wrote", sorted(events), [f"started|{len(jobs) + len(jobs[::5])}", f"succeeded|{len(jobs)}"])

    return scenario


APPLICATION = Application(install)
