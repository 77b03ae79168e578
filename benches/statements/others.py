"""What others notice of a statement: a session that only says SELECT 1, and whoever watches /healthz. In a process of its own, so that it
never waits for the one that measures."""

import multiprocessing
from multiprocessing.connection import Connection

import psycopg
from harness import milliseconds, page

# Between two questions: a pause shorter than what would be noticed.
PAUSE_SECONDS = 0.005


def ask(url: str, health: str, pipe: Connection) -> None:
    worst = {"select_ms": 0.0, "health_ms": 0.0}
    with psycopg.connect(url, autocommit=True, prepare_threshold=None) as session:
        questions = {"select_ms": lambda: session.execute("SELECT 1").fetchall(), "health_ms": lambda: page(health, 60)}
        while True:
            for name, question in questions.items():
                worst[name] = max(worst[name], milliseconds(question))
            if pipe.poll(PAUSE_SECONDS):
                if not pipe.recv():
                    return
                pipe.send(worst)
                worst = dict.fromkeys(worst, 0.0)


class Others:
    """Asks all the time; `worst` gives the longest waits since it was called last."""

    def __init__(self, url: str, health: str) -> None:
        self.pipe, theirs = multiprocessing.Pipe()
        self.process = multiprocessing.get_context("spawn").Process(target=ask, args=(url, health, theirs), daemon=True)
        self.process.start()
        theirs.close()
        self.worst()

    def worst(self) -> dict[str, float]:
        self.pipe.send(True)
        return self.pipe.recv()

    def stop(self) -> None:
        self.pipe.send(False)
        self.process.join()
