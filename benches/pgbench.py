"""pgbench against PostgreSQL and Quire in turn, with a check of the balances after each run: `make bench WHAT=pgbench`.

Exits non-zero when a run does not complete or the balances are wrong, not when Quire is slower than a bar.
"""

import functools
import os
import re
import sys
import tempfile
import time
from typing import Any

import harness
from harness import Dev, Failed, Replicated, machine, output, postgres_programs, psql, require

# pgbench's names of its scripts, and what Quire's best tps must be, as a share of PostgreSQL's best.
BARS = {"tpcb-like": 0.35, "simple-update": 0.5, "select-only": 0.25}
# Tries of one transaction, the first one included: more than any needs that meets other clients only.
TRIES_MAX = 100
# A server that hangs fails the run. Initialisation at scale 10 takes seconds; a run ends when its clients do.
INIT_SECONDS_MAX = 1800
OVERTIME_SECONDS_MAX = 60
FSYNC_SECONDS = 2

# What pgbench prints after a run. Its tps leave failed transactions out, and the time to connect.
FIGURES = {
    "tps": (float, r"tps = ([\d.]+) \(without initial connection time\)"),
    "latency_ms": (float, r"latency average = ([\d.]+) ms"),
    "transactions": (int, r"number of transactions actually processed: (\d+)"),
    "failed": (int, r"number of failed transactions: (\d+)"),
    "retried": (int, r"number of transactions retried: (\d+)"),
    "retries": (int, r"total number of retries: (\d+)"),
}

SUMS = {
    "accounts": "SELECT sum(abalance) FROM pgbench_accounts",
    "tellers": "SELECT sum(tbalance) FROM pgbench_tellers",
    "branches": "SELECT sum(bbalance) FROM pgbench_branches",
    "history": "SELECT coalesce(sum(delta), 0) FROM pgbench_history",
    "rows": "SELECT count(*) FROM pgbench_history",
}


def figure(text: str, name: str) -> Any:
    """Reads one of FIGURES from what pgbench has printed."""
    number, pattern = FIGURES[name]
    if not (found := re.search(pattern, text)):
        raise Failed(f"pgbench does not say its {name}:\n{text}")
    return number(found[1])


class System:
    """One of the two servers, and the sums over its tables after the last run."""

    def __init__(self, name, url):
        self.name, self.url, self.programs = name, url, programs()
        self.version = self.psql("SELECT version()")[0]
        self.sums = None
        self.init_seconds = None

    def call(self, program, *arguments, timeout):
        return output(self.programs / program, *arguments, timeout=timeout)

    def psql(self, *statements):
        """The lines of the answers."""
        return psql(self.url, *statements, timeout=OVERTIME_SECONDS_MAX)

    def read_sums(self):
        return dict(zip(SUMS, map(int, self.psql(*SUMS.values())), strict=True))

    def init(self, scale):
        started = time.perf_counter()
        self.call("pgbench", "-i", "-s", str(scale), self.url, timeout=INIT_SECONDS_MAX)
        self.init_seconds = time.perf_counter() - started
        self.sums = self.read_sums()

    def run(self, script, clients, seconds):
        """One run of pgbench: its figures, and what is wrong with the balances after it."""
        # pgbench's own vacuum before a run also empties the history, which is to be counted: hence -n
        self.psql("VACUUM pgbench_branches", "VACUUM pgbench_tellers")
        # the same seed, so that both systems are asked for the same rows
        options = ["-n", "-b", script, "-M", "prepared", "-c", str(clients), "-T", str(seconds), "--random-seed=1"]
        options += ["-j", str(min(clients, machine()["cpus"])), f"--max-tries={TRIES_MAX}"]
        text = self.call("pgbench", *options, self.url, timeout=seconds + OVERTIME_SECONDS_MAX)
        figures = {name: figure(text, name) for name in FIGURES}
        before, self.sums = self.sums, self.read_sums()
        return figures | {"wrong": wrong(script, figures["transactions"], before, self.sums)}

    def rate(self, script: str, clients: int, seconds: int) -> float:
        """Transactions a second of one run, after which the balances must be right."""
        run = self.run(script, clients, seconds)
        require(not run["wrong"], f"{self.name}, {script}: wrong balances: {'; '.join(run['wrong'])}")
        return run["tps"]


def bank(name: str, url: str, scale: int) -> System:
    """A server with pgbench's tables, which are made now."""
    system = System(name, url)
    system.init(scale)
    return system


def wrong(script, transactions, before, after):
    """What contradicts that each transaction moved one amount in every table it writes, exactly once.

    All sums are 0 at first, so that the changes agree in each run says that the sums do.
    """
    moved = {name: after[name] - before[name] for name in SUMS}
    delta = moved["history"] if script != "select-only" else 0
    # simple-update leaves tellers and branches out
    shared = delta if script == "tpcb-like" else 0
    rows = transactions if script != "select-only" else 0
    expected = {"accounts": delta, "tellers": shared, "branches": shared, "history": delta, "rows": rows}
    return [f"{name}: {moved[name]:+}, not {expected[name]:+}" for name in SUMS if moved[name] != expected[name]]


def fsync_rate(directory):
    """How often a second this machine appends 4 KiB to a file in the directory and has it on the disk."""
    with tempfile.NamedTemporaryFile(dir=directory, prefix="fsync-", buffering=0) as file:
        block, count, started = bytes(4096), 0, time.perf_counter()
        while (elapsed := time.perf_counter() - started) < FSYNC_SECONDS:
            file.write(block)
            os.fdatasync(file.fileno())
            count += 1
    return count / elapsed


def median(runs):
    """The run with the median tps, the lower one of two."""
    return sorted(runs, key=lambda run: run["tps"])[(len(runs) - 1) // 2]


def medians(runs, script):
    """By system and number of clients."""
    groups = {}
    for run in runs:
        if run["script"] == script:
            groups.setdefault(run["system"], {}).setdefault(run["clients"], []).append(run)
    return {system: {clients: median(of) for clients, of in by.items()} for system, by in groups.items()}


def table(runs, scripts):
    heads = ["script", "clients", "PostgreSQL tps", "Quire tps", "ratio"]
    heads += ["failed, PostgreSQL / Quire", "retries", "latency average, ms"]
    lines = [heads, ["---"] + ["---:"] * (len(heads) - 1)]
    for script in scripts:
        by = medians(runs, script)
        for clients, theirs in by.get("PostgreSQL", {}).items():
            # Quire's is missing when it failed
            ours = by.get("Quire", {}).get(clients)
            both = [theirs, ours] if ours else [theirs]
            tps = [f"{run['tps']:.0f}" for run in both]
            tps += [f"{ours['tps'] / theirs['tps']:.2f}"] if ours else ["", ""]
            others = [("failed", "d"), ("retries", "d"), ("latency_ms", ".2f")]
            lines.append([script, str(clients), *tps])
            lines[-1] += [" / ".join(format(run[name], form) for run in both) for name, form in others]
    return "\n".join(f"| {' | '.join(cells)} |" for cells in lines)


def verdicts(runs, scripts):
    """For each script the ratio of the two systems, each at the number of clients at which it is best."""
    out = []
    for script in scripts:
        by = medians(runs, script)
        # the best of fewer client counts would not be comparable
        if len(by) < 2 or by["PostgreSQL"].keys() != by["Quire"].keys():
            continue
        theirs, ours = (max(by[name].values(), key=lambda run: run["tps"]) for name in ("PostgreSQL", "Quire"))
        best = {run["system"]: {"clients": run["clients"], "tps": run["tps"]} for run in (theirs, ours)}
        ratio = ours["tps"] / theirs["tps"]
        out.append({"script": script, "best": best, "ratio": ratio, "bar": BARS[script], "met": ratio >= BARS[script]})
    return out


def measure(args, systems, runs):
    for system in systems:
        system.init(args.scale)
        print(f"{system.name}: pgbench -i -s {args.scale} took {system.init_seconds:.1f} s", file=sys.stderr)
    for number in range(1, args.rounds + 1):
        for script in args.scripts:
            for clients in args.clients:
                # in turn, so that a machine that gets slower or faster does so for both
                for system in systems:
                    run = {"system": system.name, "script": script, "clients": clients, "round": number}
                    run |= system.run(script, clients, args.duration)
                    runs.append(run)
                    balances = "balances agree" if not run["wrong"] else f"BALANCES WRONG: {'; '.join(run['wrong'])}"
                    figures = f"{run['tps']:.0f} tps, {run['failed']} failed, {run['retries']} retries, {balances}"
                    print(f"{script} -c {clients}, {system.name}: {figures}", file=sys.stderr)


def report(args, systems, runs, fsyncs):
    print(f"\n{table(runs, args.scripts)}\n")
    found = verdicts(runs, args.scripts)
    if found:
        print("At the best client count of each:\n")
    for one in found:
        theirs, ours = one["best"]["PostgreSQL"], one["best"]["Quire"]
        tps = f"Quire {ours['tps']:.0f} tps ({ours['clients']}), PostgreSQL {theirs['tps']:.0f} tps ({theirs['clients']})"
        verdict = "met" if one["met"] else "MISSED"
        print(f"- {one['script']}: {tps}, ratio {one['ratio']:.2f}, bar {one['bar']:.2f}: {verdict}")
    writes = [run for run in runs if run["script"] != "select-only"]
    right = sum(not run["wrong"] for run in writes)
    print(f"\nBalances and history agree after {right} of {len(writes)} write runs.")
    about = harness.conditions("pgbench.py", args) | {"name": "pgbench", "fdatasync_per_second": fsyncs, "scale": args.scale}
    about |= {"duration_seconds": args.duration, "rounds": args.rounds, "tries_max": TRIES_MAX}
    about["systems"] = {s.name: {"version": s.version, "init_seconds": s.init_seconds} for s in systems}
    record = about | {"verdicts": found, "runs": runs}
    print(f"measurements: {harness.save(record, args.out, 'pgbench')}")


@functools.cache
def programs():
    """pgbench tries again after a conflict since version 15."""
    found = postgres_programs("psql", "pgbench")
    if "--max-tries" not in output(found / "pgbench", "--help"):
        raise Failed("there is no PostgreSQL 15 or later: apt-get install postgresql-contrib")
    return found


def measured(args):
    """Whether all runs completed and were right."""
    if args.postgres_url and args.quire_url:
        return compared(args, args.postgres_url, args.quire_url)
    # What libpq, and so pgbench, asks both servers for.
    os.environ["PGSSLMODE"] = "require" if args.tls else "disable"
    # PostgreSQL writes no line for each statement unless told to, and here Quire does not either.
    os.environ.setdefault("QUIRE_LOG", "error")
    # Scale 10 stays in memory, and a standby that is slow for a while is not lost.
    theirs = Replicated(args.work, args.logs, {"shared_buffers": "1GB", "wal_keep_size": "2GB"}, bool(args.tls))
    tls = ["--tls-cert", theirs.certificate, "--tls-key", theirs.key] if args.tls else []
    ours = Dev(args.quire, args.work / "quire", args.logs / "server.log", *tls)
    with theirs, ours:
        print("PostgreSQL: ANY 1 of 2 standbys, shared_buffers 1GB; Quire: 3 storage nodes, 1 compute node; other settings: defaults")
        is_right = compared(args, theirs.url, ours.url)
        if not theirs.is_whole():
            raise Failed("PostgreSQL lost a standby meanwhile: its figures are not those of three copies")
    return is_right


def compared(args, postgres_url, quire_url):
    fsyncs = fsync_rate(args.work)
    runs, systems, failure = [], [], None
    try:
        systems += [System("PostgreSQL", postgres_url), System("Quire", quire_url)]
        about = machine()
        print(f"{about['cpu']}, {about['cpus']} cores, {about['memory_bytes'] >> 30} GiB, {fsyncs:.0f} fdatasync/s")
        for system in systems:
            print(f"{system.name}: {system.version}")
        print(f"scale {args.scale}, {args.duration} s a run, median of {args.rounds}, -M prepared", flush=True)
        measure(args, systems, runs)
    except Failed as what:
        failure = what
    if runs:
        report(args, systems, runs, fsyncs)
    if failure:
        print(failure, file=sys.stderr)
    return not failure and not any(run["wrong"] for run in runs)


if __name__ == "__main__":
    parser = harness.parser("pgbench", __doc__, out="reports/pgbench")
    harness.option(parser, "scale", 10, type=int, help="100,000 accounts each")
    harness.option(parser, "duration", 10, type=int, help="seconds of one run")
    harness.option(parser, "rounds", 1, type=int, help="the run with the median tps of so many counts")
    harness.option(parser, "clients", [1, 8, 32], type=int, nargs="+")
    harness.option(parser, "scripts", list(BARS), nargs="+", choices=list(BARS))
    harness.option(parser, "tls", "", metavar="1", help="pgbench talks to both over TLS")
    parser.add_argument("--postgres-url", help="of a server that runs already, with an empty database")
    parser.add_argument("--quire-url", help="likewise")
    sys.exit(0 if harness.conduct("pgbench", parser.parse_args(), measured, is_bound=False) else 1)
