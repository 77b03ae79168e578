"""A database leaves under load: to another Quire by `quire migrate`, and to PostgreSQL by the commands of the manual."""

import argparse

from compatibility.servers import output
from harness import Dev, expect
from migrate.stage import Database

from .stage import GUIDE, blocks, publisher
from .writers import create_and_fill, wait_for_pgbench, whole_tables, writing

OWNED = """
    CREATE ROLE app; CREATE TABLE ticket (id serial PRIMARY KEY, title text); ALTER TABLE ticket OWNER TO app;
    INSERT INTO ticket (title) VALUES ('first'), ('second');
    CREATE MATERIALIZED VIEW titles AS SELECT title FROM ticket
"""
LEFT = "SELECT slot_name FROM pg_replication_slots UNION SELECT pubname FROM pg_publication"


def expect_usable(target: Database) -> None:
    """Checks what the stream does not carry: the owner, the view's rows and the sequence."""
    expect("the owner", target.values("SELECT tableowner FROM pg_tables WHERE tablename = 'ticket'"), ["app"])
    expect("the materialized view", target.values("SELECT title FROM titles ORDER BY 1"), ["first", "second"])
    expect("the sequence goes on", target.values("INSERT INTO ticket (title) VALUES ('third') RETURNING id > 2"), [True])


def migrate(args: argparse.Namespace) -> str:
    with publisher(args) as stage:
        create_and_fill(stage)
        stage.source.run(OWNED)
        quire = stage.cleanup.enter_context(Dev(args.quire, args.work / "target", args.logs / "target.log", "--storage-nodes", 1))
        target = Database(quire.url, "shop")
        command = [args.quire, "migrate", stage.source.url, target.url, "--pg-dump", stage.bin / "pg_dump"]
        with writing(stage) as writers:
            run = stage.start("migrate", *command).says("following changes")
            writers.may_rewrite = True
            for fault in (stage.kill_senders, stage.fail_over, stage.kill_sending_node):
                fault()
                writers.wait_for_round()
        run.until("the end of the faults", run.runs)
        stage.catch_up(target)
        # This comes before --finish, which would copy some tables again.
        count = stage.require_equal(whole_tables(stage), {"the target": target})
        stage.start("finish", *command, "--finish").ends(0, "the migration is finished")
        expect_usable(target)
        expect("what is left", stage.source.values(LEFT), [])
        stage.require_no_errors()
    return f"{count} rows are equal after {writers.committed['rounds']} rounds of changes"


def way_back(args: argparse.Namespace) -> str:
    """The page's first block names the servers. The application writes until the page says to stop it."""
    before, _, after = (GUIDE / "back-to-postgresql.md").read_text().partition("Stop everything that writes")
    with publisher(args) as stage:
        source, target = stage.source, stage.postgres("subscriber", 15)
        output(stage.bin / "pgbench", "-iq", "-I", "tpG", source.url)
        source.run(OWNED)
        source.run("CREATE TABLE visit (page text); INSERT INTO visit VALUES ('home'), ('home'), ('cart')")

        def run(name: str, commands: list[str]) -> None:
            script = f"PATH={stage.bin}:$PATH\ncd {args.work}\n{''.join(commands)}"
            stage.start(name, "bash", "-euxo", "pipefail", "-c", script, env={"FROM": source.url, "TO": target.url}).ends(0)

        load = stage.start("pgbench", stage.bin / "pgbench", "-n", "-c", 2, "-T", 86400, "-R", args.rate, source.url)
        run("copy", blocks(before, "sh")[1:])
        source.run("UPDATE visit SET page = 'start' WHERE page = 'home'")
        load.kill()
        expect(f"{load.last_words()}\npgbench has failed", "error" in load.said(), False)
        wait_for_pgbench(stage)
        run("switch", blocks(after, "sh"))
        count = stage.require_equal(whole_tables(stage), {"PostgreSQL": target})
        expect_usable(target)
        expect("what is left", source.values(LEFT), [])
        stage.require_no_errors()
    return f"{count} rows are equal"
