"""pgbench's three scripts and the application, with the clients divided among the nodes."""

import argparse
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

import pgbench as builtin
from harness import output, require
from oltp.common import FOLDER, connect, run_file
from oltp.rates import PGBENCH_SCALE, check_posts

APPLICATION = "application"
LOADS = ("select-only", "simple-update", "tpcb-like", APPLICATION)


class Tables:
    """The tables of the loads on one server. Each run is checked against what the runs before it have left."""

    def __init__(self, args: argparse.Namespace, url: str, loads: Sequence[str]) -> None:
        self.args, self.url = args, url
        self.bank = builtin.bank(url, url, PGBENCH_SCALE)
        self.posts = 0
        self.runs = 0
        if APPLICATION in loads:
            with connect(url) as connection:
                run_file(connection, "application.sql")
                [(self.posts,)] = connection.execute("SELECT count(*) FROM posts").fetchall()

    def run(self, load: str, clients: int, urls: Sequence[str], threads: int) -> tuple[float, int]:
        """The rate and the number of committed transactions. Each URL gets a pgbench of its own, and an equal part of clients and threads."""
        script = ["-f", FOLDER / "application.pgbench"] if load == APPLICATION else ["-b", load]
        own_clients = clients // len(urls)
        options = ["-n", "-M", "prepared", "-c", own_clients, "-j", min(own_clients, max(threads // len(urls), 1)), "-T", self.args.duration]

        def run_on(place: int) -> str:
            # With one seed, all programs would ask for the same rows at the same time.
            seed = f"--random-seed={self.runs * len(urls) + place + 1}"
            return output(builtin.programs() / "pgbench", *options, *script, seed, urls[place])

        with ThreadPoolExecutor(len(urls)) as pool:
            texts = list(pool.map(run_on, range(len(urls))))
        self.runs += 1
        require(not any(builtin.figure(text, "failed") for text in texts), f"{load}: transactions have failed:\n{texts}")
        return sum(builtin.figure(text, "tps") for text in texts), sum(builtin.figure(text, "transactions") for text in texts)

    def check(self, load: str, transactions: int) -> None:
        if load == APPLICATION:
            self.posts += transactions
            check_posts(self.url, self.posts)
        else:
            before, self.bank.sums = self.bank.sums, self.bank.read_sums()
            wrong = builtin.wrong(load, transactions, before, self.bank.sums)
            require(not wrong, f"{self.url}, {load}: wrong balances: {'; '.join(wrong)}")
