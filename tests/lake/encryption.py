"""The variables of docs/operating/encryption.md make an S3 server encrypt all that Quire stores, and Quire reads it back."""

import argparse
import base64
import json
import secrets
import shutil

import psycopg
from harness import Failed, require, row, s3, wait_until

from .server import PREFIX, Lake, keys, secured, started
from .tables import compare, wait_published

# Random bytes survive compression, so they can be searched for in the S3 server's files.
SECRET_BYTES = 1 << 12
SEARCHED_BYTES = 32
# The INSERT of this many rows makes a segment at once.
ROWS = 20_000
ARCHIVE_SECONDS_MAX = 60
# SeaweedFS has a key management service for tests, which keeps its keys in memory.
KMS = {"kms": {"default_provider": "local", "providers": {"local": {"type": "local", "enableOnDemandCreate": True}}}}
SSE_S3 = {"AWS_SERVER_SIDE_ENCRYPTION": "AES256"}
SSE_KMS = {"AWS_SERVER_SIDE_ENCRYPTION": "aws:kms", "AWS_SSE_KMS_KEY_ID": "quire-test-key"}


def customer_key() -> dict[str, str]:
    return {"AWS_SERVER_SIDE_ENCRYPTION": "sse-c", "AWS_SSE_CUSTOMER_KEY_BASE64": base64.b64encode(secrets.token_bytes(32)).decode()}


def archive(lake: Lake) -> set[str]:
    return {key for key in keys(lake.s3_address, "quire") if "/changes/" in key}


def fill(lake: Lake, secret: bytes) -> None:
    """Writes the secret into a segment, into the archived log and into Iceberg's file of recent rows."""
    with lake.connect() as quire:
        quire.execute("CREATE TABLE t (id int, secret bytea)")
        quire.execute(f"INSERT INTO t SELECT g, CASE g WHEN 7 THEN '\\x{secret.hex()}'::bytea END FROM generate_series(1, {ROWS}) g")
        archived = archive(lake)
        quire.execute("INSERT INTO t VALUES (0, %s)", [secret])
        wait_published(quire)
    wait_until("the log is archived", lambda: archive(lake) - archived, ARCHIVE_SECONDS_MAX, 0.5)


def read_after_restart(args: argparse.Namespace, lake: Lake) -> object:
    """A start tries conditional puts. Without caches, the query then reads ranges of the segment from the bucket."""
    lake.quire.stop()
    caches = [*args.work.glob("data/*/pages"), *args.work.glob("data/compute*")]
    require(caches, f"no caches among {list(args.work.glob('data/*'))}")
    for cache in caches:
        shutil.rmtree(cache)
    lake.quire.start()
    with lake.connect() as quire:
        return row(quire, "SELECT count(*), array_agg(secret) FILTER (WHERE secret IS NOT NULL) FROM t")


def check_other_key(args: argparse.Namespace, lake: Lake) -> None:
    lake.quire.env |= customer_key()
    try:
        read_after_restart(args, lake)
    except psycopg.errors.IoError as error:
        require("denies access" in str(error), f"another customer key gives {error}")
    else:
        raise Failed("another customer key reads the table")


def is_stored_in_clear(args: argparse.Namespace, name: str, variables: dict[str, str]) -> bool:
    own = argparse.Namespace(**vars(args) | {"work": args.work / name, "logs": args.logs / name})
    own.work.mkdir()
    own.logs.mkdir(exist_ok=True)
    secret = secrets.token_bytes(SECRET_BYTES)
    quire, certificate = secured(own, "--object-store", f"s3://{PREFIX}")
    config = own.work / "s3.json"
    config.write_text(json.dumps(KMS))
    store = s3.Server(own.work / "s3", own.logs / "s3.log", "--config", str(config))
    store.env["WEED_S3_SSE_KEK"] = secrets.token_hex(32)
    with store:
        quire.env |= s3.environment(store.address) | variables
        with started(Lake(quire, certificate, store.address)) as lake:
            fill(lake, secret)
            require(read_after_restart(own, lake) == (ROWS + 1, [secret, secret]), f"{name}: the table has other rows after a restart")
            if "AWS_SSE_CUSTOMER_KEY_BASE64" in variables:
                check_other_key(own, lake)
            else:
                compare(lake)
    middle = secret[SECRET_BYTES // 2 :][:SEARCHED_BYTES]
    return any(middle in file.read_bytes() for file in (own.work / "s3").rglob("*") if file.is_file())


def encryption(args: argparse.Namespace) -> str:
    require(is_stored_in_clear(args, "plain", {}), "the search does not find a value that is stored without encryption")
    for name, variables in {"SSE-S3": SSE_S3, "SSE-KMS": SSE_KMS, "SSE-C": customer_key()}.items():
        require(not is_stored_in_clear(args, name, variables), f"with {name}, a value is in the S3 server's files in clear")
    return "with SSE-S3, SSE-KMS and SSE-C a value is in none of the S3 server's files, and comes back after a restart without caches"
