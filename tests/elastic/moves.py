"""pgbench and an analytical client, while compute goes from one node to three, each is restarted, and two leave."""

import signal
import time

import pgbench
from contention.tools import total
from harness import Failed, Process

from .stage import NODES, Stage
from .traffic import analysis, repeated, seconds_until_even

CLIENTS = 12
# With the analytical client and the observer.
SESSIONS = CLIENTS + 2
EVEN_SECONDS_MAX = 30.0


def tpcb(stage: Stage) -> Process:
    """Runs until it is stopped: pgbench takes SIGALRM for the end of its time, and reports as usual."""
    flags = ["--no-vacuum", "--protocol=prepared", "--max-tries=1", f"--client={CLIENTS}", "--time=86400"]
    command = [stage.bank.programs / "pgbench", *flags, stage.proxy_url]
    return Process("pgbench", stage.args.logs / "pgbench.log", command, stop_signal=signal.SIGALRM)


def change_nodes(stage: Stage, bench: Process) -> tuple[float, int]:
    """Returns the longest time until sessions were even, and how many analytical queries have run."""
    with (
        stage.connect() as observer,
        stage.connect() as connection,
        repeated("the analytical client", analysis(connection, stage.args.scale)) as analyst,
    ):

        def check() -> None:
            analyst.check()
            # It goes on with its other clients after an error of one.
            if not bench.runs() or "error" in bench.log.read_text():
                raise Failed(f"pgbench says:\n{bench.last_words()}")

        def settle() -> float:
            seconds = seconds_until_even(stage, observer, SESSIONS, check)
            analyst.wait_for_step()
            time.sleep(stage.args.seconds / 5)
            return seconds

        settle()
        stage.add(*NODES[1:])
        times = [settle()]
        for node in NODES:
            stage.remove(node)
            stage.add(node)
            times.append(settle())
        stage.remove(*NODES[1:])
        times.append(settle())
    return max(times), analyst.steps


def moves(stage: Stage) -> str:
    with stage.serving(NODES[0]):
        before, bench = stage.bank.read_sums(), tpcb(stage)
        with bench:
            even_seconds, queries = change_nodes(stage, bench)
            bench.stop()
        after = stage.bank.read_sums()
    said = bench.log.read_text()
    committed = total(r"actually processed: (\d+)", [said])
    if total(r"failed transactions: (\d+)", [said]) or "error" in said or not committed:
        raise Failed(f"pgbench says:\n{said}")
    if wrong := pgbench.wrong("tpcb-like", committed, before, after):
        raise Failed(f"the balances are wrong: {'; '.join(wrong)}")
    text = f"{committed:,} transactions and {queries:,} queries, no error; even after at most {even_seconds:.1f} s"
    if even_seconds > EVEN_SECONDS_MAX and not stage.args.untimed:
        raise Failed(f"{text}; the limit is {EVEN_SECONDS_MAX:.0f} s")
    return text
