"""What others do meanwhile, in a process of its own: whoever measures is busy with a large transaction."""

import time
from multiprocessing.connection import Connection

import psycopg


def commit(url: str, pipe: Connection) -> None:
    """Single-row commits, one after the other, until told to stop: how many, and the longest time between two."""
    with psycopg.connect(url, autocommit=True) as session:
        count, longest, last = 0, 0.0, time.perf_counter()
        while not pipe.poll():
            session.execute("INSERT INTO small VALUES (%s)", [count])
            now = time.perf_counter()
            count, longest, last = count + 1, max(longest, now - last), now
        pipe.send((count, longest))
