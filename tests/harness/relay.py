"""One database address in front of several nodes. Connections go to the nodes in turn, and the nodes' errors are recorded.

Applications and `isolationtester` take one address for all of their sessions. Applications catch, retry
and hide errors, so their logs do not show all that a database refused.
"""

import contextlib
import socket
import socketserver
import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from .processes import HOST

# SSLRequest and GSSENCRequest. The relay declines both, because it reads the messages.
ENCRYPTION_REQUESTS = [code.to_bytes(4, "big") for code in (80877103, 80877104)]
CANCEL_REQUEST = (80877102).to_bytes(4, "big")
READ_BYTES_MAX = 1 << 16


@dataclass(frozen=True)
class DatabaseError:
    sqlstate: str
    message: str
    # The statement that the client sent last. In a pipeline an earlier one may have failed.
    statement: str


class Relay(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = socket.SOMAXCONN

    def __init__(self, node_ports: Sequence[int]) -> None:
        super().__init__((HOST, 0), Connection)
        self.connections = dict.fromkeys(node_ports, 0)
        self.errors: list[DatabaseError] = []
        self.lock = threading.Lock()

    def next_port(self) -> int:
        with self.lock:
            port = min(self.connections, key=self.connections.__getitem__)
            self.connections[port] += 1
            return port


class Connection(socketserver.BaseRequestHandler):
    server: Relay

    def handle(self) -> None:
        self.statement = b""
        self.prepared: dict[bytes, bytes] = {}
        client: socket.socket = self.request
        while (startup := read_startup(client))[4:8] in ENCRYPTION_REQUESTS:
            client.sendall(b"N")
        if startup[4:8] == CANCEL_REQUEST:
            self.cancel(startup)
        elif startup:
            # The client of a node that is down sees its connection end.
            with contextlib.suppress(ConnectionRefusedError):
                self.pass_on(client, startup)

    def cancel(self, request: bytes) -> None:
        """Every node gets the request, since only one of them knows its key."""
        for port in self.server.connections:
            with socket.create_connection((HOST, port)) as node:
                node.sendall(request)
                # The server closes the connection when it has handled the request.
                node.recv(1)

    def pass_on(self, client: socket.socket, startup: bytes) -> None:
        with socket.create_connection((HOST, self.server.next_port())) as node:
            node.sendall(startup)
            answers = threading.Thread(target=forward, args=(node, client, self.from_node), daemon=True)
            answers.start()
            forward(client, node, self.from_client)
            answers.join()

    def from_client(self, kind: bytes, body: bytes) -> None:
        if kind == b"Q":
            self.statement = body[:-1]
        elif kind == b"P":
            name, self.statement, _ = body.split(b"\0", 2)
            self.prepared[name] = self.statement
        elif kind == b"B":
            _, name, _ = body.split(b"\0", 2)
            self.statement = self.prepared.get(name, name)

    def from_node(self, kind: bytes, body: bytes) -> None:
        if kind == b"E":
            fields = {field[:1]: field[1:] for field in body.decode(errors="replace").split("\0")}
            self.server.errors.append(DatabaseError(fields["C"], fields["M"], self.statement.decode(errors="replace")))


def read_startup(client: socket.socket) -> bytes:
    """A client's first message, which has a length but no type. Empty if the client has left."""
    length = client.recv(4, socket.MSG_WAITALL)
    if len(length) < 4:
        return b""
    return length + client.recv(int.from_bytes(length, "big") - 4, socket.MSG_WAITALL)


def forward(source: socket.socket, sink: socket.socket, observe: Callable[[bytes, bytes], None]) -> None:
    """Copies bytes until one side closes, and shows the type and body of each whole message to `observe`."""
    sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    pending = bytearray()
    with contextlib.suppress(ConnectionError):
        while data := source.recv(READ_BYTES_MAX):
            pending += data
            while len(pending) >= 5 and len(pending) >= (end := 1 + int.from_bytes(pending[1:5], "big")):
                observe(bytes(pending[:1]), bytes(pending[5:end]))
                del pending[:end]
            sink.sendall(data)
    # The sink may be closed already.
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_WR)
