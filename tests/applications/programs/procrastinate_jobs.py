"""`URL migrate` installs procrastinate's schema. `URL CLIENT CLIENTS JOBS` defers JOBS jobs, and works until all clients' jobs are done."""

import asyncio
import contextlib
import logging
import sys

import procrastinate

POLL_SECONDS = 0.5

app = procrastinate.App(connector=procrastinate.PsycopgConnector(conninfo=sys.argv[1], min_size=2, max_size=4))


@app.task(name="record", pass_context=True, retry=procrastinate.RetryStrategy(max_attempts=1))
async def record(context: procrastinate.JobContext, number: int) -> None:
    if number % 5 == 0 and context.job.attempts == 0:
        raise RuntimeError("the first attempt fails on purpose")
    print(f"ran {number}", flush=True)


async def count(what: str) -> int:
    row = await app.connector.execute_query_one_async(f"SELECT count(*) AS n FROM {what}")
    return int(row["n"])


async def work(client: int, clients: int, jobs: int) -> None:
    worker = asyncio.create_task(app.run_worker_async(fetch_job_polling_interval=1, install_signal_handlers=False))

    async def wait_for(rows: int, what: str) -> None:
        while await count(what) < rows:
            if worker.done():
                raise RuntimeError("the worker has ended") from worker.exception()
            await asyncio.sleep(POLL_SECONDS)

    # All workers compete from the first job on.
    await wait_for(clients, "procrastinate_workers")
    numbers = range(client * jobs, (client + 1) * jobs)
    await record.batch_defer_async(*({"number": number} for number in numbers[::2]))
    for number in numbers[1::2]:
        await record.defer_async(number=number)
    await wait_for(clients * jobs, "procrastinate_jobs WHERE status IN ('succeeded', 'failed')")
    worker.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await worker


async def main() -> None:
    async with app.open_async():
        if sys.argv[2] == "migrate":
            await app.schema_manager.apply_schema_async()
        else:
            await work(*map(int, sys.argv[2:]))


logging.basicConfig(level=logging.WARNING)
asyncio.run(main())
