"""What the parts share: the bucket behind the slow proxy, and `quire serve` on it."""

import argparse
import contextlib
import re
import urllib.parse
from collections.abc import Iterator

from cold.store import Store
from harness import Serve, output, s3

URL = "s3://quire/shop"
BATCHES = "shop/quire/wal/batches/"
# The parts wait for these lines, so the nodes log at INFO whatever the environment says.
OWNS = "this node owns the log"
WAITS = "this node waits as a spare"
LOG_FILTER = {"QUIRE_LOG": "info,quire::statement=off,openraft=error,foyer=error"}


@contextlib.contextmanager
def far_bucket(args: argparse.Namespace) -> Iterator[Store]:
    store = Store(args, args.work / "s3")
    with store.server, store.proxy:
        yield store


def serve(args: argparse.Namespace, store: Store, name: str) -> Serve:
    node = Serve(args.quire, args.work / name, URL, args.logs / f"{name}.log")
    node.env |= store.env | LOG_FILTER
    return node


def list_batches(store: Store) -> list[str]:
    """The keys of the log's batches, oldest first. The requests go to the server itself, and curl signs them."""
    user = f"{s3.SECRETS['AWS_ACCESS_KEY_ID']}:{s3.SECRETS['AWS_SECRET_ACCESS_KEY']}"
    signature = ["--aws-sigv4", f"aws:amz:{s3.SECRETS['AWS_REGION']}:s3", "--user", user, "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
    keys: list[str] = []
    while True:
        # A signature has the parameters in the order of the alphabet, and curl 7 does not sort them.
        query = urllib.parse.urlencode({"list-type": "2", "prefix": BATCHES} | ({"start-after": keys[-1]} if keys else {}))
        listing = output("curl", "-fsS", "--noproxy", "*", *signature, f"{store.server.address}/quire?{query}")
        keys += re.findall(r"<Key>([^<]*)</Key>", listing)
        if "<IsTruncated>true" not in listing:
            return keys


def verdict(is_met: bool) -> str:
    return "met" if is_met else "MISSED"
