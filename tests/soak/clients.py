"""The clients, each with one session through the proxy. An error fails the run, unless the session's compute node was just killed."""

import re
import signal
import time
from collections import Counter
from collections.abc import Iterable

import psycopg
from contention.tools import total
from distributed import answers
from elastic.kill import ROLLED_BACK, UNKNOWN
from elastic.stage import Stage
from elastic.traffic import BALANCE
from harness import Connection, Process, require, row, wait_until
from pages import loads
from scaling.team import Team

# A session learns of its node's death at once, or with its next statement.
EXCUSE_SECONDS = 15.0
# A compute node repeats a commit for at most this time (docs/guarantees.md).
DECIDED_SECONDS = 30.0
PLACES = "SELECT application_name FROM pg_stat_activity JOIN quire_sessions s USING (pid) WHERE s.node = %s"
# pgbench prints no SQLSTATE. It goes on after 40001, and ends at 08007.
PGBENCH_ERROR = re.compile(r"(got an error|aborted) in command .*\n")
NODE_LOST = "compute node was lost"


class Excuses:
    """Allows one error to each session that was on a compute node when that was killed."""

    def __init__(self) -> None:
        self.deadlines: dict[str, float] = {}
        self.used: list[str] = []

    def grant(self, clients: Iterable[str]) -> None:
        self.deadlines.update(dict.fromkeys(clients, time.monotonic() + EXCUSE_SECONDS))

    def use(self, client: str, sqlstate: str | None, text: str) -> None:
        require(time.monotonic() < self.deadlines.pop(client, 0), f"{sqlstate}, though its compute node was not just killed: {text}")
        require(sqlstate in (ROLLED_BACK, UNKNOWN), f"{sqlstate} instead of {ROLLED_BACK} or {UNKNOWN}: {text}")
        self.used.append(str(sqlstate))

    def counts(self) -> Counter[str]:
        return Counter(self.used)


class Pgbench:
    """TPC-B with one client, so that an error belongs to one session. It is started again when an error has ended it."""

    def __init__(self, stage: Stage, name: str, excuses: Excuses) -> None:
        flags = ["--no-vacuum", "--protocol=prepared", "--max-tries=1", "--verbose-errors", "--time=8640000"]
        command, log = [stage.bank.programs / "pgbench", *flags, stage.proxy_url], stage.args.logs / "clients" / f"{name}.log"
        # pgbench takes SIGALRM for the end of its time, and reports as usual.
        self.process = Process(name, log, command, {"PGAPPNAME": name}, stop_signal=signal.SIGALRM)
        self.excuses = excuses
        self.errors = self.in_doubt = 0

    def check(self) -> None:
        process = self.process
        # Looks at the process first, so that the log has the error that has ended it.
        has_ended = not process.runs()
        for error in list(PGBENCH_ERROR.finditer(process.log.read_text()))[self.errors :]:
            self.errors += 1
            require(NODE_LOST in error[0], error[0])
            self.excuses.use(process.name, UNKNOWN if error[1] == "aborted" else ROLLED_BACK, error[0])
            if error[1] == "aborted":
                self.in_doubt += 1
                wait_until(f"{process.name} ends after its error", lambda: not process.runs())
                process.start()
                has_ended = False
        require(not has_ended, f"it has ended:\n{process.last_words()}")

    def committed(self) -> int:
        """In all its runs, once it is stopped."""
        text = self.process.log.read_text()
        require(len(PGBENCH_ERROR.findall(text)) == self.errors, f"{self.process.name} says at its end:\n{self.process.last_words()}")
        return total(r"actually processed: (\d+)", text.split("transaction type:")[1:])


class Client:
    """A session that takes steps. After an excused error it calls `recover`, when it is decided whether its statement has committed."""

    def __init__(self, stage: Stage, name: str, excuses: Excuses) -> None:
        self.stage, self.name, self.excuses = stage, name, excuses
        self.connection = self.connect()

    def connect(self) -> Connection:
        connection = self.stage.connect()
        connection.prepare_threshold = None
        connection.execute(f"SET application_name = '{self.name}'")
        return connection

    def work(self) -> None:
        raise NotImplementedError

    def recover(self) -> None:
        """Does nothing for a client that keeps no account of its writes."""

    def step(self) -> None:
        try:
            self.work()
        except psycopg.Error as error:
            self.excuses.use(self.name, error.sqlstate, str(error))
            time.sleep(DECIDED_SECONDS)
            self.recover()

    def stop(self) -> None:
        self.connection.close()


class Analytics(Client):
    """The queries of TPC-H in turn, and pgbench's balances, which agree in every snapshot."""

    def __init__(self, stage: Stage, excuses: Excuses) -> None:
        super().__init__(stage, "analytics", excuses)
        team = Team([])
        team.connection = self.connection
        self.query = loads.analysis(answers.Stage(stage.args, team, answers.local_answers(team, stage.args.scale)))

    def work(self) -> None:
        self.query()
        [difference] = row(self.connection, BALANCE)
        require(difference == 0, f"in one snapshot, the balances of accounts and branches differ by {difference}")


class Loads(Client):
    """Bulk loads into a table that keeps its size, since the oldest rows are deleted."""

    def __init__(self, stage: Stage, excuses: Excuses) -> None:
        super().__init__(stage, "loads", excuses)
        self.churn = loads.Churn(self.connection, stage.args.rows)
        self.before = self.churn.numbers

    def work(self) -> None:
        self.before = self.churn.numbers
        self.churn.step()

    def recover(self) -> None:
        """A step is an INSERT and a DELETE. The table has to be as before both, between them, or after both."""
        before, after = self.before, self.churn.numbers
        found = row(self.connection, "SELECT count(*), coalesce(sum(number), 0) FROM churn")
        states = [one for one in (before, range(before.start, after.stop), after) if (len(one), sum(one)) == found]
        require(states, f"churn has the count and sum {found} after an interrupted step from {before} to {after}")
        self.churn.numbers = states[0]


class Migrations(Client):
    """The life of a table from CREATE to DROP, and changes of the tables that pgbench writes to."""

    def __init__(self, stage: Stage, excuses: Excuses) -> None:
        super().__init__(stage, "DDL", excuses)

    def work(self) -> None:
        execute, rows = self.connection.execute, self.stage.args.rows
        execute("CREATE TABLE draft (id int PRIMARY KEY, n int)")
        with self.connection.cursor().copy("COPY draft FROM STDIN") as copy:
            copy.write("".join(f"{number}\t{number}\n" for number in range(rows)))
        execute("ALTER TABLE draft ADD COLUMN one int DEFAULT 1")
        execute("CREATE INDEX ON draft (n)")
        execute("ALTER TABLE draft ALTER COLUMN n TYPE bigint")
        execute("ALTER TABLE draft RENAME TO final")
        found = row(self.connection, "SELECT sum(one), sum(n) FROM final")
        require(found == (rows, sum(range(rows))), f"the sums of a migrated table of {rows} rows are {found}")
        execute("ALTER TABLE pgbench_tellers ADD CONSTRAINT positive CHECK (tid > 0)")
        execute("CREATE INDEX CONCURRENTLY by_branch ON pgbench_accounts (bid)")
        self.undo()

    def undo(self) -> None:
        self.connection.execute("DROP TABLE IF EXISTS draft, final")
        self.connection.execute("ALTER TABLE pgbench_tellers DROP CONSTRAINT IF EXISTS positive")
        self.connection.execute("DROP INDEX IF EXISTS by_branch")

    def recover(self) -> None:
        # The proxy ends a connection whose node dies during COPY FROM.
        self.connection.close()
        self.connection = self.connect()
        self.undo()
