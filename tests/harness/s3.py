"""The S3 server that the tests use: any that has conditional writes would do."""

import pathlib
import sys

from .processes import HOST, Process, free_ports, output

PROGRAM = pathlib.Path(__file__).resolve().parents[1] / "s3/server.py"
BUCKET = "quire"
SECRETS = {"AWS_ACCESS_KEY_ID": "quire", "AWS_SECRET_ACCESS_KEY": "quirequire", "AWS_REGION": "us-east-1"}


class Server(Process):
    """With a bucket called quire."""

    def __init__(self, folder: pathlib.Path, log: pathlib.Path, *flags: str) -> None:
        # The installation may take longer than a start is allowed to.
        output(sys.executable, PROGRAM, "--install")
        self.port = free_ports(1)
        self.address = f"http://{HOST}:{self.port}"
        command = [sys.executable, PROGRAM, "--port", self.port, "--dir", folder, "--bucket", BUCKET, *flags]
        super().__init__("s3 server", log, command, SECRETS)

    def is_ready(self) -> bool:
        return "running and ready to use" in self.said()


def environment(address: str) -> dict[str, str]:
    """What nodes need that use the server at an address."""
    return SECRETS | {"AWS_ENDPOINT": address, "AWS_ALLOW_HTTP": "true"}
