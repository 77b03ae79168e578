"""Targets for the parsers that a SQL session does not reach. Each target starts the processes that it needs.

Input may be refused. A finding is a panic, a process that ends wrongly, or no answer.
"""

import http.client
import http.server
import json
import pathlib
import random
import socket
import struct
import subprocess
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import TypeVar

from harness import Dev, Failed, Node, Proxy, Voter, free_ports, in_thread, psql

from .mutation import mutated
from .samples import TABLES
from .targets import Case, messages
from .wire import ANSWER_SECONDS_MAX, HOST, Connection, Silence, message

N = TypeVar("N", bound=Node)
# Takes the program, an empty directory, and the log that is searched for panics.
Target = Callable[[pathlib.Path, pathlib.Path, pathlib.Path], AbstractContextManager[Case]]

# Tags of DER.
INTEGER, BIT_STRING, OBJECT_ID, UTF8_STRING, UTC_TIME, SEQUENCE, SET = 0x02, 0x03, 0x06, 0x0C, 0x17, 0x30, 0x31
# In PKCS #8. Ed25519 with a fixed key always gives the same signature, so a seed always gives the same case.
PRIVATE_KEY = bytes.fromhex("302e020100300506032b657004220420") + bytes(32)
# A worker that allocates by a number in a call ends here, before the machine's memory does.
WORKER_BYTES_MAX = 3 << 30
SSL_REQUEST = struct.pack("!II", 8, 80877103)
TLS_RECORD_BYTES_MAX = 1 << 14
# The record of the fatal alert decrypt_error.
BAD_SIGNATURE_ALERT = bytes.fromhex("15 0303 0002 02 33")


@contextmanager
def serving(node: N) -> Iterator[N]:
    """Runs a node, which must still run at the end."""
    with node:
        yield node
        node.require_running()


def with_memory_limit(node: Node) -> Node:
    node.command = ["prlimit", f"--data={WORKER_BYTES_MAX}", *node.command]
    return node


def single_node(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path, *flags: object) -> AbstractContextManager[Dev]:
    return serving(Dev(quire, work / "data", log, "--storage-nodes", 1, *flags))


@contextmanager
def strict_node(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path, *flags: object) -> Iterator[Dev]:
    """A node that refuses what PostgreSQL refuses, and logs no statements."""
    dev = Dev(quire, work / "data", log, "--storage-nodes", 1, *flags)
    dev.env.setdefault("QUIRE_LOG", "warn")
    with serving(dev):
        psql(dev.url, "ALTER ROLE quire SET quire.strict_sql = on")
        yield dev


def run_command(command: list[str], cwd: pathlib.Path, env: dict[str, str]) -> subprocess.CompletedProcess[bytes]:
    """Runs a command of the program with no other environment than this."""
    try:
        return subprocess.run(command, cwd=cwd, env=env, capture_output=True, timeout=ANSWER_SECONDS_MAX, check=False)
    except subprocess.TimeoutExpired as error:
        raise Silence from error


def exchange(port: int, data: bytes, asks_for_tls: bool = False) -> bytes:
    """Sends the data over a new connection, and reads until the server closes the connection."""
    answer = b""
    with socket.create_connection((HOST, port), timeout=ANSWER_SECONDS_MAX) as connection:
        try:
            if asks_for_tls:
                connection.sendall(SSL_REQUEST)
                connection.recv(1)
            connection.sendall(data)
            connection.shutdown(socket.SHUT_WR)
            while received := connection.recv(1 << 16):
                answer += received
        except TimeoutError as error:
            raise Silence from error
        except OSError:
            # A server that refuses before it has read everything resets the connection.
            pass
    return answer


def output_of(work: pathlib.Path, program: str | pathlib.Path, arguments: str) -> bytes:
    return subprocess.run([program, *arguments.split()], cwd=work, check=True, capture_output=True).stdout


def der(tag: int, *parts: bytes) -> bytes:
    contents = b"".join(parts)
    length = len(contents).to_bytes(4).lstrip(b"\0")
    return bytes([tag]) + (bytes([len(contents)]) if len(contents) < 0x80 else bytes([0x80 | len(length)]) + length) + contents


def with_length(width: int, data: bytes) -> bytes:
    return len(data).to_bytes(width) + data


def tls_handshake(certificate: bytes) -> bytes:
    """A client's messages of TLS 1.2, which sends the certificate unencrypted. Python's ssl module loads no broken certificate."""
    # The group X25519, uncompressed points, the signature scheme Ed25519, the extended master secret.
    extensions = bytes.fromhex("000a 0004 0002 001d  000b 0002 01 00  000d 0004 0002 0807  0017 0000")
    # No session, ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, no compression.
    client_hello = b"\3\3" + bytes(32) + bytes.fromhex("00  0002 c02b  01 00") + with_length(2, extensions)
    chain = with_length(3, with_length(3, certificate))
    key_exchange = with_length(1, b"\x09" + bytes(31))
    wrong_signature = b"\x08\x07" + with_length(2, bytes(64))
    records = b""
    for kind, body in [(1, client_hello), (11, chain), (16, key_exchange), (15, wrong_signature)]:
        message = bytes([kind]) + with_length(3, body)
        for at in range(0, len(message), TLS_RECORD_BYTES_MAX):
            records += b"\x16\3\3" + with_length(2, message[at : at + TLS_RECORD_BYTES_MAX])
    return records


@contextmanager
def client_certificates(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    """Client certificates of X.509 version 1 on the Postgres port. One key serves the authority, the server and the client."""
    (work / "key.der").write_bytes(PRIVATE_KEY)
    output_of(work, "openssl", "pkey -inform DER -in key.der -out key.pem")
    output_of(work, "openssl", "req -x509 -key key.pem -subj /CN=fuzz -out ca.crt")
    ed25519 = der(SEQUENCE, der(OBJECT_ID, b"\x2b\x65\x70"))
    name = der(SEQUENCE, der(SET, der(SEQUENCE, der(OBJECT_ID, b"\x55\x04\x03"), der(UTF8_STRING, b"fuzz"))))
    validity = der(SEQUENCE, der(UTC_TIME, b"000101000000Z"), der(UTC_TIME, b"491231000000Z"))
    public_key = output_of(work, "openssl", "pkey -in key.pem -pubout -outform DER")
    fields = der(INTEGER, b"\1") + ed25519 + name + validity + name + public_key
    (work / "signed.der").write_bytes(der(SEQUENCE, fields))
    signature = der(BIT_STRING, b"\0", output_of(work, "openssl", "pkeyutl -sign -rawin -inkey key.pem -in signed.der"))
    sample = der(SEQUENCE, der(SEQUENCE, fields), ed25519, signature)

    def run(rng: random.Random) -> tuple[bytes, str | None]:
        # Most changes of the whole certificate break its outer length, and the parser would stop there.
        if rng.random() < 0.5:
            certificate = der(SEQUENCE, der(SEQUENCE, mutated(fields, [sample], rng)), ed25519, signature)
        else:
            certificate = mutated(sample, [sample], rng)
        exchange(dev.port, tls_handshake(certificate), asks_for_tls=True)
        return certificate, None

    tls = ["--tls-cert", work / "ca.crt", "--tls-key", work / "key.pem", "--tls-client-ca", work / "ca.crt"]
    (work / "rules").write_text("hostssl all all all cert\n")
    tls += ["--hba-file", work / "rules"]
    with single_node(quire, work, log, *tls) as dev:
        # The server checks the handshake's signature only after it has accepted the certificate.
        if not (answer := exchange(dev.port, tls_handshake(sample), asks_for_tls=True)).endswith(BAD_SIGNATURE_ALERT):
            raise Failed(f"the unchanged certificate is not accepted: {answer[-20:]!r}")
        yield run


def http2_frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3) + struct.pack("!BBI", kind, flags, stream) + payload


@contextmanager
def unencrypted_calls(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    """HTTP/2 without TLS on the port of a storage node that requires TLS."""
    preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
    # SETTINGS, WINDOW_UPDATE, PING, HEADERS, DATA.
    frames = [
        http2_frame(4, 0, 0, struct.pack("!HI", 4, 1 << 20)),
        http2_frame(8, 0, 0, struct.pack("!I", 1 << 20)),
        http2_frame(6, 0, 0, bytes(8)),
        http2_frame(1, 4, 1, b"\x83\x86\x84"),
        http2_frame(0, 1, 1, bytes(5)),
    ]
    sample = preface + b"".join(frames)
    port = free_ports(2)

    def run(rng: random.Random) -> tuple[bytes, str | None]:
        sent = mutated(sample, frames, rng)
        exchange(port, sent)
        return sent, None

    output_of(work, quire, "admin certs --dir . --cluster fuzz --nodes 1")
    data = ["--data-dir", work / "data", "--object-store", (work / "objects").as_uri()]
    tls = ["--node-ca", work / "ca.crt", "--node-cert", work / "storage-1.crt", "--node-key", work / "storage-1.key"]
    with serving(Voter(quire, 1, {1: port}, log, *data, *tls, port=port)):
        if b"requires a certificate" not in (answer := exchange(port, sample)):
            raise Failed(f"the unchanged call gets no advice: {answer!r}")
        yield run


class RefusingStore(http.server.BaseHTTPRequestHandler):
    """An S3 endpoint that accepts no keys."""

    def do_HEAD(self) -> None:
        self.send_error(403)

    def log_message(self, format: str, *args: object) -> None:
        """Requests are not logged."""


@contextmanager
def credentials_files(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    """The file of S3 keys. A command must refuse the file, or sign a request with its keys and report the store's refusal."""
    sample = (
        b"# keys\n[other]\naws_access_key_id=a\n\n[default]\r\naws_access_key_id = AKIAFUZZ\n"
        b"AWS_SECRET_ACCESS_KEY=c2VjcmV0/+=\naws_session_token = token\n"
    )
    store = http.server.ThreadingHTTPServer((HOST, 0), RefusingStore)
    endpoint, file = f"http://{HOST}:{store.server_port}", work / "credentials"
    # The command inherits no variable, and the mock also stands for the instance metadata service: no request can leave this machine.
    environment = {
        "AWS_SHARED_CREDENTIALS_FILE": str(file),
        "AWS_ENDPOINT": endpoint,
        "AWS_METADATA_ENDPOINT": endpoint,
        "AWS_ALLOW_HTTP": "true",
    }
    command = [str(quire), "admin", "verify", "--from", "s3://fuzz"]

    def verify(text: bytes) -> tuple[int, bytes]:
        file.write_bytes(text)
        done = run_command(command, work, environment)
        with log.open("ab") as out:
            out.write(done.stderr)
        return done.returncode, done.stderr

    def run(rng: random.Random) -> tuple[bytes, str | None]:
        text = mutated(sample, [sample], rng)
        status, errors = verify(text)
        return text, None if status == 1 else f"exit status {status}: {errors.decode(errors='replace')}"

    with in_thread(store):
        if b"403 Forbidden" not in (errors := verify(sample)[1]):
            raise Failed(f"the unchanged file leads to no request: {errors!r}")
        yield run


@contextmanager
def proxied_cluster(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[tuple[Dev, Proxy, int]]:
    """Runs `quire dev` and a proxy. Gives both, and the proxy's peer port."""
    peer_port = free_ports(1)
    with single_node(quire, work, log) as dev, serving(Proxy(quire, dev.storage, log, "--peer-listen", f"{HOST}:{peer_port}")) as proxy:
        yield dev, proxy, peer_port


@contextmanager
def proxied_messages(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    """The cases of the target `messages`, through a proxy."""
    with proxied_cluster(quire, work, log) as (_, proxy, _):
        if errors := Connection(proxy.port, ANSWER_SECONDS_MAX).run(TABLES).errors:
            raise Failed(f"the tables cannot be made: {errors}")
        yield messages(lambda: Connection(proxy.port, ANSWER_SECONDS_MAX))


@contextmanager
def peer_sessions(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    """The beginning of a relayed session on the peer port, without the node's token. No session may be opened."""
    hello = b'H{"token":"","user":"quire","database":"quire","parameters":[["a","b"]],"client":"127.0.0.1:1","secret":[1],"entries":1}'
    state = message(b"x", b"Sidentity\0{}")
    with proxied_cluster(quire, work, log) as (_, _, peer_port):

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            whole = message(b"x", hello) + state
            sent = mutated(whole, [whole], rng) if rng.random() < 0.3 else message(b"x", mutated(hello, [hello], rng)) + state
            return sent, "a session was opened" if exchange(peer_port, sent).startswith(b"x") else None

        if b"the token is not this node's" not in (answer := exchange(peer_port, message(b"x", hello))):
            raise Failed(f"the unchanged beginning is not read: {answer!r}")
        yield run


@contextmanager
def console_calls(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    """The JSON of the console's calls, from a browser that has logged in."""
    calls = {
        "login": b'{"user":"quire","password":"","database":"quire"}',
        "view": b'{"name":"columns","id":"1259"}',
        "cancel": b'{"pid":1}',
        "sql": b'{"sql":"SELECT 1; SHOW timezone"}',
    }
    with proxied_cluster(quire, work, log) as (_, proxy, _):

        def call(name: str, body: bytes, token: str) -> tuple[int, bytes]:
            connection = http.client.HTTPConnection(HOST, proxy.http_port, timeout=ANSWER_SECONDS_MAX)
            try:
                connection.request("POST", f"/console/api/{name}", body, {"Content-Type": "application/json", "Authorization": f"Bearer {token}"})
                answer = connection.getresponse()
                return answer.status, answer.read()
            except TimeoutError as error:
                raise Silence from error
            finally:
                connection.close()

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            token = json.loads(call("login", calls["login"], "")[1])["token"]
            name = rng.choice(list(calls))
            body = mutated(calls[name], list(calls.values()), rng)
            status, answer = call(name, body, token)
            return body, f"{name}: status {status}: {answer!r}" if status >= 500 or b'"XX000"' in answer else None

        yield run


@contextmanager
def iceberg_calls(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    """Paths, tokens and logins of the Iceberg catalog."""
    with proxied_cluster(quire, work, log) as (dev, proxy, _):
        Connection(proxy.port, ANSWER_SECONDS_MAX).run(f"{TABLES} ALTER DATABASE quire SET quire.iceberg = on")

        def call(method: bytes, path: bytes, authorization: bytes, body: bytes) -> bytes:
            head = b"%s /iceberg/%s HTTP/1.0\r\nHost: localhost\r\nAuthorization: %s\r\nContent-Length: %d\r\n\r\n"
            with socket.create_connection((HOST, dev.http_port), timeout=ANSWER_SECONDS_MAX) as connection:
                connection.sendall(head % (method, path, authorization, len(body)) + body)
                return connection.makefile("rb").read()

        login = [b"POST", b"quire/v1/oauth/tokens", b"", b"grant_type=client_credentials&client_id=quire&client_secret=a%20b"]
        token = json.loads(call(*login).partition(b"\r\n\r\n")[2])["access_token"].encode()
        config = [b"GET", b"quire/v1/config?warehouse=quire", b"Basic cXVpcmU6YQ==", b""]
        calls = [login, config, [b"GET", b"quire/v1/namespaces/public/tables/a", b"Bearer " + token, b""]]

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            parts, at = list(rng.choice(calls)), rng.randint(1, 3)
            parts[at] = mutated(parts[at], [other[at] for other in calls], rng).replace(b"\n", b"")[:4000]
            answer = call(*parts)
            return b" ".join(parts), repr(answer) if answer[9:12] in (b"", b"500") else None

        yield run


STANDALONE_TARGETS: dict[str, Target] = {
    "client-certificates": client_certificates,
    "unencrypted-calls": unencrypted_calls,
    "credentials-files": credentials_files,
    "proxied-messages": proxied_messages,
    "peer-sessions": peer_sessions,
    "console-calls": console_calls,
    "iceberg-calls": iceberg_calls,
}
