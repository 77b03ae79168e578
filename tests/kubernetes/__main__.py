"""Installs the Helm chart on a cluster of one node, and upgrades, scales, checks and restores it."""

import argparse
import os
import pathlib
import shutil
import sys
import time

import harness
from harness import Failed, Shelf, parts

from . import addons, control, images, steps
from .release import Release

KUBERNETES = "1.34.3"
# scripts/chart.sh has the same Helm.
CONDA = {"kubernetes-helm": "4.2.0", "kubernetes-server": KUBERNETES, "kubernetes-node": KUBERNETES, "kubernetes-client": KUBERNETES, "etcd": "3.4.16"}
# Unpacked, not installed: containerd's package would start a service.
DEBIAN = ["containerd", "runc", "containernetworking-plugins", "busybox-static"]


def arguments() -> argparse.Namespace:
    parser = parts.parser("kubernetes", __doc__)
    parser.add_argument("--before", type=harness.path, help="an older program, which is installed first and upgraded under load")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    return parser.parse_args()


def enter(shelf: Shelf, out: pathlib.Path) -> None:
    """Fetches the tools while there is a network, and starts this program again in the namespaces."""
    if os.geteuid() != 0:
        raise Failed("a kubelet needs root")
    if missing := [tool for tool in ("ip", "iptables", "openssl", "pgbench") if not shutil.which(tool)]:
        raise Failed(f"not installed: {', '.join(missing)} (apt-get install iproute2 iptables openssl postgresql)")
    debian = shelf.debian_files(DEBIAN)
    folders = [*(shelf.conda(*package) for package in CONDA.items()), debian / "usr/bin", debian / "usr/sbin"]
    # Nothing else of the caller's environment: it may name a proxy, another cluster or another database.
    environment = {name: value for name, value in os.environ.items() if name.startswith("PYTHON")}
    environment["PATH"] = os.pathsep.join([*map(str, folders), os.environ["PATH"]])
    environment["HOME"] = str(control.STATE)
    script = pathlib.Path(__file__).with_name("enter.sh")
    folder_flags = [f"--packages={shelf.folder}", f"--out={out}"]
    os.execve(script, [str(script), sys.executable, "-m", "kubernetes", *sys.argv[1:], *folder_flags, "--inside"], environment)


def test(before: pathlib.Path, quire: pathlib.Path, debian: pathlib.Path, out: pathlib.Path) -> None:
    out.mkdir(parents=True, exist_ok=True)
    for earlier in out.glob("pod-*.log"):
        earlier.unlink()
    control.start_control_plane(out)
    control.start_containerd(debian, out)
    images.load(before, quire, debian / "bin/busybox", control.STATE)
    control.start_node(out)
    addons.start(out)
    release = Release(before, quire, out)
    try:
        for step in steps.ALL:
            started = time.monotonic()
            result = step(release)
            print(f"{step.__name__:12} {time.monotonic() - started:4.0f} s  {result}", flush=True)
    finally:
        (out / "objects.log").write_text(control.kubectl("get", "all,pvc,events", "-o", "wide"))


if __name__ == "__main__":
    args = arguments()
    shelf = Shelf(args.packages)
    try:
        if not args.inside:
            enter(shelf, args.out)
        test(args.before or args.quire, args.quire, shelf.debian_files(DEBIAN), args.out)
    except Failed as error:
        sys.exit(f"kubernetes: {error}\nlogs are in {args.out}")
