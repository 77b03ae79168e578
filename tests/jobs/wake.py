"""A group that sleeps runs its job in time, also if the proxy restarts meanwhile."""

import time

from elastic.stage import Stage
from harness import Failed, row, wait_until

DELAY_SECONDS_MAX = 5.0
# Long enough for the group to fall asleep between two runs.
EVERY_SECONDS = 15
ROUNDS = 2

SETUP = f"""
CREATE EXTENSION pg_cron;
CREATE TABLE woken (due bigint DEFAULT current_setting('cron.due_time')::bigint, at float8 DEFAULT extract(epoch FROM clock_timestamp()));
SELECT cron.schedule('{EVERY_SECONDS} seconds', 'INSERT INTO woken DEFAULT VALUES');
"""


def wake(stage: Stage) -> str:
    due_times = []
    with stage.serving(sleep_after="1s"):
        with stage.connect() as connection:
            connection.execute(SETUP)
        for turn in range(ROUNDS):
            wait_until("the proxy stops the idle node", lambda: not stage.is_awake())
            due_times.append((int(time.time()) // EVERY_SECONDS + 1) * EVERY_SECONDS)
            if turn:
                stage.proxy.restart()
            time.sleep(max(0.0, due_times[-1] + DELAY_SECONDS_MAX - time.time()))
        with stage.connect() as connection:
            delays = [row(connection, "SELECT at - due FROM woken WHERE due = %s", due)[0] for due in due_times]
            connection.execute("DROP EXTENSION pg_cron")
    text = (
        f"a sleeping group has run its job {delays[0]:.2f} s after the due time, and {delays[1]:.2f} s with a new proxy"
    )
    if max(delays) >= DELAY_SECONDS_MAX:
        raise Failed(text)
    return text
