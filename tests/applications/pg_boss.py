"""pg-boss, a job queue for Node.js: four processes migrate at once, send jobs, work them off and supervise the queue."""

import shutil

from clients import node
from harness import Shelf, expect

from .deployment import CLIENTS, PROGRAMS, Application, Deployment, Scenario, each_client

# scripts/lint-javascript.sh reads the version from this line.
PACKAGE = "pg-boss@12.45.0"
JOBS_PER_CLIENT = 10


def command_of(shelf: Shelf, program: str) -> list[object]:
    # Node.js looks for packages beside the program.
    return ["node", shutil.copy(PROGRAMS / program, node.install(shelf, "pg-boss", [PACKAGE]))]


def install(shelf: Shelf) -> Scenario:
    program = command_of(shelf, "pg_boss_jobs.mjs")

    def scenario(deployment: Deployment) -> None:
        command = [*program, deployment.url()]
        outputs = each_client(lambda client: deployment.run(f"client-{client}", [*command, client, len(CLIENTS), JOBS_PER_CLIENT]))

        jobs = range(len(CLIENTS) * JOBS_PER_CLIENT)
        ran = [int(line.split()[1]) for output in outputs for line in output.splitlines() if line.startswith("ran ")]
        expect("the jobs that ran", sorted(ran), list(jobs))
        # Every fifth job fails at its first attempt.
        rows = deployment.sql("SELECT (output ->> 'number')::int, state, retry_count FROM pgboss.job WHERE name = 'work' ORDER BY 1")
        expect("the jobs", rows, [f"{job}|completed|{0 if job % 5 else 1}" for job in jobs])
        expect("the jobs of a queue that admits one", deployment.sql("SELECT count(*) FROM pgboss.job WHERE name = 'single'"), ["1"])
        expect("the supervisor's count", deployment.sql("SELECT queued_count FROM pgboss.queue WHERE name = 'single'"), ["1"])

    return scenario


# Of the processes that migrate at once, those that lose the race get this error.
APPLICATION = Application(install, handled_errors='42710 type "job_state" already exists')
