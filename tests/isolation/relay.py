"""One port in front of several nodes: `isolationtester` takes one address for all of its sessions."""

import contextlib
import itertools
import socket
import struct
import threading
from collections.abc import Iterator, Sequence

HOST = "127.0.0.1"
# The length and the code that begin a CancelRequest of PostgreSQL's protocol.
CANCEL_HEADER = struct.pack("!ii", 16, 80877102)
CANCEL_KEY_BYTES = 8
CHUNK_BYTES = 65536


def connect(port: int) -> socket.socket:
    node = socket.create_connection((HOST, port))
    node.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return node


def forward(source: socket.socket, target: socket.socket) -> None:
    """Copies bytes until either side closes, then ends the target's input. The tester reports a broken connection."""
    with contextlib.suppress(OSError):
        while chunk := source.recv(CHUNK_BYTES):
            target.sendall(chunk)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_WR)


def serve(client: socket.socket, ports: Sequence[int], turns: Iterator[int]) -> None:
    """A session goes to the next node in turn. A cancel request goes to every node: only one node knows its key."""
    with client:
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        header = client.recv(len(CANCEL_HEADER), socket.MSG_WAITALL)
        if header == CANCEL_HEADER:
            request = header + client.recv(CANCEL_KEY_BYTES, socket.MSG_WAITALL)
            for port in ports:
                with connect(port) as node:
                    node.sendall(request)
                    # The server closes the connection when it has handled the request.
                    node.recv(1)
            return
        with connect(next(turns)) as node:
            node.sendall(header)
            requests = threading.Thread(target=forward, args=(client, node), daemon=True)
            requests.start()
            forward(node, client)
            requests.join()


def accept(listener: socket.socket, ports: Sequence[int]) -> None:
    turns = itertools.cycle(ports)
    # Shutting the listener down ends `accept` with an error.
    with contextlib.suppress(OSError):
        while True:
            client, _ = listener.accept()
            threading.Thread(target=serve, args=(client, ports, turns), daemon=True).start()


@contextlib.contextmanager
def relay(ports: Sequence[int]) -> Iterator[int]:
    """Yields the relay's port. The first connection goes to the first of `ports`, so each run is spread alike."""
    with socket.create_server((HOST, 0)) as listener:
        acceptor = threading.Thread(target=accept, args=(listener, ports), daemon=True)
        acceptor.start()
        try:
            yield listener.getsockname()[1]
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            acceptor.join()
