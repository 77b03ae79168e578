"""A group that sleeps runs its job and drops an expired database in time, also if the proxy restarts meanwhile."""

import time

from elastic.stage import Stage
from harness import Failed, require, row, wait_until

DELAY_SECONDS_MAX = 5.0
# Long enough for the group to fall asleep between two runs.
EVERY_SECONDS = 15
ROUNDS = 2

SETUP = f"""
CREATE EXTENSION pg_cron;
CREATE TABLE woken (due bigint DEFAULT current_setting('cron.due_time')::bigint, at float8 DEFAULT extract(epoch FROM clock_timestamp()));
SELECT cron.schedule('{EVERY_SECONDS} seconds', 'INSERT INTO woken DEFAULT VALUES');
"""
DROPPED_AT = "SELECT extract(epoch FROM time)::float8 FROM quire_history WHERE event = 'drop database' AND datname = %s"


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


def drop_delay(stage: Stage, database: str, restarts_proxy: bool) -> float:
    """Returns the seconds from a new database's expiry to its drop. No client is connected in between."""
    with stage.connect() as connection:
        connection.execute(f"CREATE DATABASE {database}")
        due = int(time.time()) + EVERY_SECONDS
        expires_at = time.strftime("%Y-%m-%d %H:%M:%S+00", time.gmtime(due))
        connection.execute(f"ALTER DATABASE {database} SET quire.expires_at = '{expires_at}'")
    wait_until("the proxy stops the idle node", lambda: not stage.is_awake())
    if restarts_proxy:
        stage.proxy.restart()
    require(time.time() < due, "the group has not slept before the expiry")
    time.sleep(due + DELAY_SECONDS_MAX - time.time())
    with stage.connect() as connection:
        return float(row(connection, DROPPED_AT, database)[0]) - due


def expiry(stage: Stage) -> str:
    with stage.serving(sleep_after="1s"):
        delays = [drop_delay(stage, f"preview_{turn}", restarts_proxy=turn > 0) for turn in range(ROUNDS)]
    text = f"a sleeping group has dropped a database {delays[0]:.2f} s after its expiry, and {delays[1]:.2f} s with a new proxy"
    require(all(0 <= delay < DELAY_SECONDS_MAX for delay in delays), text)
    return text
