"""The S3 server that the tests use: any that has conditional writes would do."""

import pathlib
import sys

from harness.servers import Process

PROGRAM = pathlib.Path(__file__).resolve().parents[1] / "s3/server.py"
SECRETS = {"AWS_ACCESS_KEY_ID": "quire", "AWS_SECRET_ACCESS_KEY": "quirequire", "AWS_REGION": "us-east-1"}


def server(port: int, folder: pathlib.Path, log: pathlib.Path) -> Process:
    """With a bucket called quire."""
    return Process("s3 server", log, [sys.executable, PROGRAM, "--port", port, "--dir", folder, "--bucket", "quire"], SECRETS)


def environment(address: str) -> dict[str, str]:
    """What nodes need that use the server at an address."""
    return SECRETS | {"AWS_ENDPOINT": address, "AWS_ALLOW_HTTP": "true"}
