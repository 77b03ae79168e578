"""A network of our own with nothing in it but loopback.

The suites are other people's programs. Some of their tests connect to addresses on the internet, or to a server where PostgreSQL listens by
default: they must find nothing there, whoever runs them. So servers and tests run here, and nothing runs where this cannot be had.
"""

import ctypes
import fcntl
import os
import pathlib
import socket
import struct

from harness import Failed

CLONE_NEWNS, CLONE_NEWUSER, CLONE_NEWNET = 0x00020000, 0x10000000, 0x40000000
MS_REC, MS_PRIVATE = 0x4000, 0x40000
SIOCGIFFLAGS, SIOCSIFFLAGS, IFF_UP = 0x8913, 0x8914, 1
# Where PostgreSQL's sockets are by default. A network of our own does not hide files.
SOCKETS = pathlib.Path("/run/postgresql")


def hide_our_modules() -> None:
    """Keeps the programs that this process starts from importing a suite or a benchmark in place of a package of the same name."""
    os.environ.pop("PYTHONPATH", None)


def enter() -> None:
    """Takes this process there, and with it all that it starts from now on. There is no way back."""
    user, group = os.geteuid(), os.getegid()
    libc = ctypes.CDLL(None, use_errno=True)

    def call(name: str, *arguments: object) -> None:
        if getattr(libc, name)(*arguments) != 0:
            reason = os.strerror(ctypes.get_errno())
            raise Failed(f"tests of clients run only in a network of their own, and there is none to be had here: {name}: {reason}")

    call("unshare", CLONE_NEWNET | CLONE_NEWNS | (0 if user == 0 else CLONE_NEWUSER))
    if user != 0:
        for name, line in (("setgroups", "deny"), ("uid_map", f"{user} {user} 1"), ("gid_map", f"{group} {group} 1")):
            pathlib.Path("/proc/self", name).write_text(line)
    call("mount", b"none", b"/", None, MS_REC | MS_PRIVATE, None)
    if SOCKETS.exists():
        call("mount", b"none", bytes(SOCKETS), b"tmpfs", 0, None)
    with socket.socket() as any_socket:
        request = struct.pack("16sh14x", b"lo", 0)
        _, flags = struct.unpack("16sh14x", fcntl.ioctl(any_socket, SIOCGIFFLAGS, request))
        fcntl.ioctl(any_socket, SIOCSIFFLAGS, struct.pack("16sh14x", b"lo", flags | IFF_UP))
    check()


def check() -> None:
    """Nothing leads out of here."""
    names = [name for _, name in socket.if_nameindex()]
    routes = pathlib.Path("/proc/self/net/route").read_text().splitlines()[1:]
    if "lo" not in names or any(line.split()[0] != "lo" for line in routes):
        raise Failed(f"the network of the tests has more than loopback: {names}, {routes}")
