"""The tables that a follower copies, and four clients that change them meanwhile."""

import contextlib
import itertools
import random
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import psycopg
from harness import POLL_SECONDS, Connection, expect, wait_until

from .deployment import CLIENTS, DATABASE, STEP_SECONDS_MAX, Deployment

# It owns the tables, as on a hosted server, where nobody is a superuser.
OWNER = "shopkeeper"
CUSTOMERS = 100
FIRST_ORDERS = 2000
# Of each client, before and after each step of a follower.
TRANSACTIONS_PER_STEP = 10
# Leaves the processors to the follower.
PAUSE_SECONDS = 0.05
# What a session gets whose server ends or starts: no connection, a lost transaction, or a shutdown.
FAILOVER_ERRORS = "08...|40001|57P0[123]"
TABLES = f"""
CREATE TYPE state AS ENUM ('open', 'paid', 'sent');
CREATE TABLE customers (id int PRIMARY KEY, name text NOT NULL UNIQUE, balance numeric(12, 2) NOT NULL, is_active boolean NOT NULL);
CREATE TABLE orders (
    id bigint PRIMARY KEY, customer_id int NOT NULL REFERENCES customers, state state NOT NULL DEFAULT 'open', note varchar(100),
    details jsonb NOT NULL, placed_at timestamptz NOT NULL DEFAULT date_trunc('second', now()));
CREATE INDEX ON orders (customer_id, placed_at DESC);
INSERT INTO customers SELECT n, 'Zoë ''' || n, n * 1.25, n % 3 = 0 FROM generate_series(1, {CUSTOMERS}) n;
INSERT INTO orders (id, customer_id, note, details)
    SELECT n, n % {CUSTOMERS} + 1, CASE WHEN n % 2 = 0 THEN 'first ' || n END, jsonb_build_object('items', n % 7)
    FROM generate_series(1, {FIRST_ORDERS}) n;
"""
# Each follower reads the same lines from its copy.
CUSTOMER_LINES = "SELECT id, name, (balance * 100)::bigint, is_active::int FROM customers ORDER BY id"
ORDER_LINES = "SELECT id, customer_id, state, note, details ->> 'items', extract(epoch FROM placed_at)::bigint FROM orders ORDER BY id"


def create(deployment: Deployment) -> None:
    deployment.sql(f"CREATE ROLE {OWNER} LOGIN REPLICATION; GRANT CREATE ON DATABASE {DATABASE} TO {OWNER}")
    deployment.sql(f"GRANT CREATE ON SCHEMA public TO {OWNER}")
    deployment.sql(f"SET ROLE {OWNER}; {TABLES}")


def expect_same_lines(what: str, copy: list[str], source: list[str]) -> None:
    """Shows only the first lines that differ."""
    differences = [pair for pair in itertools.zip_longest(copy, source) if pair[0] != pair[1]]
    expect(f"{what}: the lines that differ, of the copy and of the source", differences[:3], [])


class Clients:
    """Each changes rows of its own, so none waits for another."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.commits = [0 for _ in CLIENTS]
        self.is_over = threading.Event()

    def wait_for_commits(self) -> None:
        goals = [count + TRANSACTIONS_PER_STEP for count in self.commits]
        wait_until("each client commits", lambda: all(map(int.__ge__, self.commits, goals)), STEP_SECONDS_MAX)

    def work(self, client: int) -> None:
        # No id is used twice, because a failover leaves the outcome of a commit unknown.
        new_ids = itertools.count(FIRST_ORDERS + 1 + client, len(CLIENTS))
        chance = random.Random(client)
        while not self.is_over.is_set():
            try:
                with psycopg.connect(self.url, autocommit=True) as connection:
                    while not self.is_over.wait(PAUSE_SECONDS):
                        change(connection, client, next(new_ids), chance)
                        self.commits[client] += 1
            except psycopg.Error:
                # The relay records the error, and it fails the run unless the application expects it.
                time.sleep(POLL_SECONDS)


def change(connection: Connection, client: int, new_id: int, chance: random.Random) -> None:
    def own_id(ids: int) -> int:
        return chance.randrange(1 + client, ids, len(CLIENTS))

    customer = own_id(CUSTOMERS)
    with connection.transaction():
        insert = "INSERT INTO orders (id, customer_id, details) VALUES (%s, %s, jsonb_build_object('items', %s))"
        connection.execute(insert, [new_id, customer, chance.randrange(10)])
        connection.execute("UPDATE customers SET balance = balance - 0.99, is_active = NOT is_active WHERE id = %s", [customer])
        connection.execute("UPDATE orders SET state = 'paid', note = %s WHERE id = %s", [f"with {new_id}", own_id(new_id)])
        connection.execute("DELETE FROM orders WHERE id = %s", [own_id(new_id)])


@contextlib.contextmanager
def changing(deployment: Deployment) -> Iterator[Clients]:
    """The clients commit before the block, while it runs, and after it."""
    clients = Clients(deployment.url(user=OWNER))
    with ThreadPoolExecutor(len(CLIENTS)) as threads:
        runs = [threads.submit(clients.work, client) for client in CLIENTS]
        try:
            clients.wait_for_commits()
            yield clients
            clients.wait_for_commits()
        finally:
            clients.is_over.set()
    for run in runs:
        run.result()
