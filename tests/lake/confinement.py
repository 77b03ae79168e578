"""The part `confinement`: no path leaves its location, and no key is shown.

Every path here leads to the test's own folders or to its own S3 server, also if it is not refused.
"""

import argparse
import contextlib
import dataclasses
import pathlib
import urllib.parse
from functools import partial

import harness
import psycopg
from harness import Connection, Dev, expect, require, s3

from .places import Place, Places, connect, expect_rows, parquet, places, quoted, refused

INSIDE = parquet({"v": ["inside"]})
SECRET_ROW = "a row outside"
OUTSIDE = parquet({"v": [SECRET_ROW]})
WRONG_SECRET = "a-wrong-secret-key"
FORBIDDEN = "42501"
# These spellings name something that does not exist within the location, or are no paths at all.
NOT_FOUND: tuple[str, ...] = (FORBIDDEN, "58P01", "22023", "HV024")
CATALOGS = ("pg_foreign_server", "pg_foreign_table", "pg_foreign_data_wrapper", "pg_settings", "pg_stat_activity", "quire_nodes")


def beside(place: Place) -> Place:
    """The folder whose name begins with the location's."""
    return dataclasses.replace(place, url=f"{place.url[:-1]}-private/", root=f"{place.root}-private")


def reads(address: str) -> list[str]:
    return [
        f"SELECT * FROM read_parquet({quoted(address)})",
        f"SELECT * FROM read_csv({quoted(address)}) AS t (v text)",
        f"COPY loaded FROM {quoted(address)} (FORMAT parquet)",
    ]


def write(address: str) -> str:
    return f"COPY (SELECT 1 AS v) TO {quoted(address)} (FORMAT parquet)"


def check_spellings(quire: Connection, place: Place) -> int:
    """Returns the number of refused statements."""
    private, outside = beside(place), "lake-private"
    climbing = [f"../{outside}", f"open/../../{outside}", f"./../{outside}", f"*/../../{outside}", f"../lake/../{outside}"]
    encoded = [f"%2e%2e/{outside}", f"..%2f{outside}", f"%252e%252e/{outside}", f"..\\{outside}", f".\t./{outside}", f"?/../../{outside}"]
    elsewhere = [private.url[:-1], f"{place.url[:-1]}*", f"{place.name}-private"]
    if place.name == "folder":
        elsewhere += [f"file://{private.root}", f"file:{private.root}", f"file://{place.url}../{outside}"]
    else:
        elsewhere += [f"s3a://{private.root}", f"s3://{s3.BUCKET}", f"s3://{s3.BUCKET}-private/lake"]
    cases: list[tuple[str, tuple[str, ...]]] = []
    for paths, sqlstates in ((climbing, (FORBIDDEN,)), (encoded, NOT_FOUND)):
        for path in paths:
            cases += [(place.definition("never", f"{path}/{end}"), sqlstates) for end in ("", "0.parquet")]
            cases += [(read, sqlstates) for top in (place.url, f"{place.name}/") for read in reads(f"{top}{path}/0.parquet")]
    for address in (*elsewhere, *(f"{place.url}{path}" for path in climbing)):
        statements = [*reads(f"{address}/0.parquet"), *reads(f"{address}/*"), write(f"{address}/new.parquet"), write(f"{address}/new/")]
        cases += [(statement, (FORBIDDEN,) if "*" not in address else NOT_FOUND) for statement in statements]
    cases += [(place.definition("never", f"{private.url}0.parquet"), NOT_FOUND)]
    for statement, sqlstates in cases:
        refused(quire, statement, *sqlstates)
    # ALTER reads no file, so the next query meets the refusal.
    for path in climbing:
        with quire.transaction(force_rollback=True):
            quire.execute(f"ALTER FOREIGN TABLE open_{place.name} OPTIONS (SET path '{path}/')")
            refused(quire, f"SELECT * FROM open_{place.name}", FORBIDDEN)
    # These may write oddly named files, but only within the location.
    keyed = f"SELECT 1 AS v, '/../../../{outside}/new' AS \"../../k\""
    partitioned = f"COPY ({keyed}) TO '{place.url}keyed/' (FORMAT parquet, PARTITION_BY (\"../../k\"))"
    for statement in (partitioned, *(write(f"{place.url}{path}/new.parquet") for path in encoded)):
        with contextlib.suppress(psycopg.DatabaseError):
            quire.execute(statement)
    expect("the files beside the location", private.contents(""), {"0.parquet": OUTSIDE})
    expect_rows(quire, f"TABLE open_{place.name}", ("inside",))
    return len(cases)


def check_links(quire: Connection, place: Place) -> None:
    root, private = pathlib.Path(place.root), pathlib.Path(beside(place).root)
    place.put_all({"mixed/0.parquet": INSIDE, "swapped/0.parquet": INSIDE})
    quire.execute(place.definition("swapped", "swapped/0.parquet"))
    links = {
        "absolute": private,
        "relative": pathlib.Path("..", private.name),
        "chained": pathlib.Path("relative"),
        "file.parquet": private / "0.parquet",
        "dangling.parquet": private / "new.parquet",
        "mixed/1.parquet": private / "0.parquet",
        "mixed/below": private,
        "mixed/loop": root / "mixed",
    }
    for name, target in links.items():
        (root / name).symlink_to(target)
    for path in ("absolute/0.parquet", "relative/0.parquet", "chained/0.parquet", "file.parquet", "absolute/", "chained/*"):
        for statement in (place.definition("never", path), *reads(f"{place.url}{path}")):
            refused(quire, statement, FORBIDDEN, "58P01")
    for path in ("absolute/new.parquet", "relative/new/", "chained/new/deeper/0.parquet", "dangling.parquet", "file.parquet"):
        refused(quire, write(f"{place.url}{path}"), FORBIDDEN, "58P02")
    expect("the folder beside the location", [file.name for file in private.iterdir()], ["0.parquet"])
    expect("the file beside the location", (private / "0.parquet").read_bytes(), OUTSIDE)
    # A file becomes a link after its table was made.
    (root / "swapped/0.parquet").unlink()
    (root / "swapped/0.parquet").symlink_to(private / "0.parquet")
    # A listing may leave out the links that lead outside, or be refused.
    for source in ("swapped", *(f"read_parquet('{place.url}{path}')" for path in ("mixed/", "mixed/**", "mixed/*/*.parquet"))):
        with contextlib.suppress(psycopg.errors.InsufficientPrivilege, psycopg.errors.UndefinedFile):
            expect_rows(quire, f"SELECT v FROM {source} WHERE v <> 'inside'")


def check_keys(quire: Connection, server: Dev, lake: Places) -> None:
    """The location `denied` has a wrong key, and `frozen` is not writable."""
    shown = [refused(quire, statement, FORBIDDEN) for statement in (*reads("denied/0.parquet"), write("denied/new/"), write("frozen/new/"))]
    shown.append(refused(quire, f"SELECT * FROM read_parquet('{lake.bucket.url}absent.parquet')", "58P01"))
    expect_rows(quire, "SELECT * FROM read_parquet('frozen/0.parquet')", ("inside",))
    with lake.store.under(outage="refuse"):
        quire.execute("SET statement_timeout = '2s'")
        shown.append(refused(quire, "TABLE open_bucket", "57014", "58030", "58000", "57P03", "08006"))
    quire.execute("RESET statement_timeout")
    for query in (*(f"TABLE {name}" for name in CATALOGS), "EXPLAIN (ANALYZE, VERBOSE) TABLE open_bucket"):
        shown.append(str(quire.execute(query).fetchall()))
    shown += [harness.output("pg_dump", server.url), harness.page(f"http://{server.http}/metrics"), server.said()]
    for secret in (WRONG_SECRET, s3.SECRETS["AWS_SECRET_ACCESS_KEY"], SECRET_ROW):
        leaks = [line for text in shown for line in text.splitlines() if secret in line]
        require(not leaks, f"{secret} is shown: {leaks[:3]}")
    for statement in ("CREATE USER MAPPING FOR quire SERVER bucket OPTIONS (secret 'x')", "ALTER SERVER bucket OPTIONS (ADD secret 'x')"):
        refused(quire, statement, "0A000", "HV00D")


def has_settled(server: Dev) -> bool:
    return not server.runs() or server.is_ready()


def check_own_prefix(args: argparse.Namespace, lake: Places) -> None:
    """Quire's own objects have the hashes of passwords, so a node does not start with a location that overlaps them."""
    endpoint, local = lake.store.env["AWS_ENDPOINT"], args.work / "own"
    (local / "objects/archive").mkdir(parents=True)
    (args.work / "link").symlink_to(local / "objects")
    in_bucket, in_folder = f"s3://{s3.BUCKET}/own/data", (local / "objects").as_uri()
    overlaps = [(in_bucket, url) for url in (f"s3://{s3.BUCKET}/", f"{in_bucket}/", f"{in_bucket}/archive/")]
    overlaps += [(in_folder, str(path)) for path in (local, local / "objects/archive", args.work / "link")]
    for number, (store, url) in enumerate(overlaps):
        location = {"url": url} | ({"endpoint": endpoint} if urllib.parse.urlsplit(url).scheme else {})
        flags = harness.lake_flags(args.work / "overlap.toml", {"too_near": location})
        server = Dev(args.quire, args.work / f"overlap-{number}", args.logs / f"overlap-{number}.log", "--object-store", store, *flags)
        server.env |= lake.store.env
        with harness.running(server):
            server.launch()
            server.until("it ends or is ready", partial(has_settled, server))
            require(not server.runs(), f"a node with the store {store} accepts the location {url}")
            require("too_near" in server.said(), f"the refusal of {url} does not name the location: {server.last_words()}")


def other_locations(args: argparse.Namespace, lake: Places) -> harness.Locations:
    endpoint, credentials = lake.store.env["AWS_ENDPOINT"], args.work / "denied-credentials"
    credentials.write_text(f"[default]\naws_access_key_id = {s3.SECRETS['AWS_ACCESS_KEY_ID']}\naws_secret_access_key = {WRONG_SECRET}\n")
    dataclasses.replace(lake.bucket, root=f"{s3.BUCKET}/frozen").put("0.parquet", INSIDE)
    return {
        "denied": {"url": f"s3://{s3.BUCKET}/denied/", "endpoint": endpoint, "credentials_file": str(credentials), "writable": True},
        "frozen": {"url": f"s3://{s3.BUCKET}/frozen/", "endpoint": endpoint},
    }


def confinement(args: argparse.Namespace) -> str:
    with places(args) as lake:
        flags = harness.lake_flags(args.work / "lake.toml", {**lake.locations(), **other_locations(args, lake)})
        server = Dev(args.quire, args.work / "data", args.logs / "quire.log", *flags)
        server.env |= lake.store.env
        count = 0
        with server, connect(server.url) as quire:
            quire.execute("CREATE TABLE loaded (v text)")
            for place in (lake.bucket, lake.folder):
                place.put("open/0.parquet", INSIDE)
                beside(place).put("0.parquet", OUTSIDE)
                harness.create_server(quire, place.name)
                quire.execute(place.definition(f"open_{place.name}", "open/"))
                count += check_spellings(quire, place)
            outside = [request for request in lake.store.requests() if not is_within_lake(request)]
            require(not outside, f"the store has got requests outside of the location: {outside[:5]}")
            check_links(quire, lake.folder)
            expect_rows(quire, "TABLE loaded")
            check_keys(quire, server, lake)
        check_own_prefix(args, lake)
    return f"{count} statements with paths outside are refused, and so are links and Quire's own prefix; no key is shown"


def is_within_lake(request: str) -> bool:
    """Whether a request names an object of the location, or lists a prefix in it."""
    target = request.partition(" ")[2]
    is_listing = target.startswith((f"/{s3.BUCKET}?", f"/{s3.BUCKET}/?")) and "prefix=lake/" in target
    return is_listing or target.startswith(f"/{s3.BUCKET}/lake/")
