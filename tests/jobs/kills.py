"""Each due run starts exactly once while compute nodes and the storage leader are killed."""

import time

from elastic.stage import NODES, Stage
from harness import Connection, Failed, row, wait_until

KILL_EVERY_SECONDS = 3

# A run commits a row at its start, and then lasts long enough for kills to hit some runs.
SETUP = """
CREATE EXTENSION pg_cron;
CREATE TABLE started (job int, due bigint DEFAULT current_setting('cron.due_time')::bigint,
    pid int DEFAULT pg_backend_pid());
"""
COMMAND = "BEGIN; INSERT INTO started (job) VALUES ({job}); COMMIT; SELECT pg_sleep(0.2)"

# For each job: the due times from its first to its last, and the runs that were claimed, that have written their row, and that have not
# succeeded; and the due times that may have been skipped, because they had passed when a run of over a second ended.
COUNTS = """
SELECT jobid, c.due - s.first + 1, d.claimed, s.written, s.different, d.killed, d.outlasted
FROM cron.job j JOIN cron.job_claim c USING (jobid)
JOIN (SELECT job::text AS jobname, min(due) AS first, count(*) AS written, count(DISTINCT due) AS different FROM started GROUP BY job) s
    USING (jobname)
JOIN (SELECT jobid, count(*) AS claimed, count(*) FILTER (WHERE status <> 'succeeded') AS killed,
        coalesce(sum(floor(extract(epoch FROM end_time)) - 1 - coalesce(due, floor(extract(epoch FROM start_time)) - 30))
            FILTER (WHERE end_time - start_time >= '1 s' AND return_message <> 'server restarted'), 0) AS outlasted
    FROM cron.job_run_details LEFT JOIN started ON pid = job_pid GROUP BY 1) d USING (jobid)
"""
OVERLAPS = """
SELECT count(*)
FROM (SELECT start_time, lag(end_time) OVER (PARTITION BY jobid ORDER BY start_time) AS previous FROM cron.job_run_details) d
WHERE start_time < previous
"""


def kill_in_turn(stage: Stage) -> int:
    """Two of the three compute nodes are up at any time. Returns the number of kills."""
    count = max(1, stage.args.seconds // KILL_EVERY_SECONDS)
    for turn in range(count):
        time.sleep(KILL_EVERY_SECONDS)
        stage.computes[node := NODES[turn % len(NODES)]].kill()
        stage.add(node)
        if turn == count // 2:
            (leader := stage.leader()).kill()
            leader.launch()
    return count


def check(connection: Connection, jobs: int) -> str:
    counts = connection.execute(COUNTS).fetchall()
    if len(counts) != jobs:
        raise Failed(f"{len(counts)} of {jobs} jobs have run")
    for jobid, due, claimed, written, different, killed, outlasted in counts:
        if written != different or claimed > due:
            raise Failed(
                f"job {jobid} has started twice: {due} due times, {claimed} claims, {written} rows for {different} due times"
            )
        if claimed + outlasted < due or written < claimed - killed:
            raise Failed(
                f"job {jobid} has missed runs: {due} due times, {claimed} claims, {killed} unfinished, {written} rows"
            )
    if overlaps := row(connection, OVERLAPS)[0]:
        raise Failed(f"{overlaps} runs began before the previous one had ended")
    return f"{sum(count[2] for count in counts)} due runs started once each, of which {sum(count[5] for count in counts)} were killed or still run"


def kills(stage: Stage) -> str:
    jobs = stage.args.jobs
    with stage.serving(*NODES):
        with stage.connect() as connection:
            connection.execute(SETUP)
            for job in range(jobs):
                row(connection, "SELECT cron.schedule(%s, '1 seconds', %s)", str(job), COMMAND.format(job=job))
            wait_until(
                "each job has run", lambda: row(connection, "SELECT count(DISTINCT job) FROM started")[0] == jobs
            )
        count, end = kill_in_turn(stage), int(time.time())
        with stage.connect() as connection:
            wait_until("the jobs catch up", lambda: row(connection, "SELECT min(due) FROM cron.job_claim")[0] >= end)
            try:
                # The jobs go on, so all counts are read from one snapshot.
                with connection.transaction():
                    connection.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
                    return f"{check(connection, jobs)}, by {count} kills of compute nodes and one of the storage leader"
            finally:
                connection.execute("DROP EXTENSION pg_cron")
