"""A queue of jobs, which workers take with SKIP LOCKED."""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from harness import Failed

from .load import CLIENTS, Load

NEXT = "SELECT id FROM jobs WHERE worker IS NULL ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED"


def work(load: Load, worker: int) -> list[int]:
    """The jobs that a worker was handed. Half of the workers use a transaction block, the others a single statement."""
    handed: list[int] = []
    with load.connect(worker) as connection:
        while True:
            if worker % 2 == 0:
                with connection.transaction():
                    if job := connection.execute(NEXT).fetchone():
                        connection.execute("UPDATE jobs SET worker = %s WHERE id = %s", [worker, job[0]])
            else:
                job = connection.execute(f"UPDATE jobs SET worker = %s WHERE id = ({NEXT}) RETURNING id", [worker]).fetchone()
            if job is None:
                return handed
            handed.append(job[0])


def queue(load: Load) -> str:
    jobs = load.scaled(10_000)
    load.execute("CREATE TABLE jobs (id int PRIMARY KEY, worker int)", f"INSERT INTO jobs (id) SELECT generate_series(1, {jobs})")
    with ThreadPoolExecutor(CLIENTS) as threads:
        handed = list(threads.map(lambda worker: work(load, worker), range(CLIENTS)))
    times = Counter(job for of_worker in handed for job in of_worker)
    if wrong := {job: times[job] for job in range(1, jobs + 1) if times[job] != 1}:
        raise Failed(f"{len(wrong)} jobs were not handed out once; (job, times): {list(wrong.items())[:10]}")
    weighted = sum(worker * job for worker, of_worker in enumerate(handed) for job in of_worker)
    load.expect("SELECT count(worker), sum(worker * id) FROM jobs", jobs, weighted)
    return f"{jobs:,} jobs handed out once each; by worker: {[len(of_worker) for of_worker in handed]}"
