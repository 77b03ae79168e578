"""`URL migrate` installs procrastinate's schema. `URL send` defers jobs, and `URL work` runs them, each until SIGTERM.

It prints `sent NUMBER` or `ran NUMBER` for each job, and nothing else unless something goes wrong.
"""

import asyncio
import itertools
import logging
import signal
import sys

import procrastinate

SEND_PAUSE_SECONDS = 0.1
JOB_SECONDS = 0.05
# Longer than any run, so that only a notification makes a worker look for jobs.
POLL_SECONDS = 3600

# Its one warning is that the app is in the main module, which is harmless while producer and workers are this same program.
logging.getLogger("procrastinate.blueprints").setLevel(logging.ERROR)
app = procrastinate.App(connector=procrastinate.PsycopgConnector(conninfo=sys.argv[1], min_size=2, max_size=4))


@app.task(name="record")
async def record(number: int) -> None:
    print(f"ran {number}", flush=True)
    await asyncio.sleep(JOB_SECONDS)


async def send() -> None:
    stopped = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopped.set)
    for number in itertools.count():
        await record.defer_async(number=number)
        print(f"sent {number}", flush=True)
        await asyncio.sleep(SEND_PAUSE_SECONDS)
        if stopped.is_set():
            return


async def work() -> None:
    await app.run_worker_async(concurrency=2, fetch_job_polling_interval=POLL_SECONDS)


async def main() -> None:
    async with app.open_async():
        await {"migrate": app.schema_manager.apply_schema_async, "send": send, "work": work}[sys.argv[2]]()


logging.basicConfig(level=logging.WARNING)
asyncio.run(main())
