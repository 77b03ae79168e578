"""Installs the Helm chart on a cluster of one node, and upgrades, scales, checks and restores it."""

import argparse
import os
import pathlib
import shutil
import sys
import time

from clients.servers import Failed
from harness.packages import Shelf

from . import addons, control, images, steps
from .release import Release

KUBERNETES = "1.34.3"
# scripts/chart.sh has the same Helm.
CONDA = {"kubernetes-helm": "4.2.0", "kubernetes-server": KUBERNETES, "kubernetes-node": KUBERNETES, "kubernetes-client": KUBERNETES, "etcd": "3.4.16"}
# Unpacked, not installed: containerd's package would start a service.
DEBIAN = ["containerd", "runc", "containernetworking-plugins", "busybox-static"]


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="kubernetes", description=__doc__)
    path = pathlib.Path
    parser.add_argument("--quire", type=path, required=True, help="the program")
    parser.add_argument("--before", type=path, help="an older program, which is installed first and upgraded under load")
    parser.add_argument("--packages", type=path, required=True, help="where Kubernetes, Helm and containerd are unpacked")
    parser.add_argument("--out", type=path, required=True, help="where logs go")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    return parser.parse_args()


def enter(shelf: Shelf) -> None:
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
    os.execve(script, [str(script), sys.executable, "-m", "kubernetes", *sys.argv[1:], "--inside"], environment)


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


def main() -> int:
    args = arguments()
    shelf = Shelf(args.packages.resolve(), {})
    try:
        if not args.inside:
            enter(shelf)
        test((args.before or args.quire).resolve(), args.quire.resolve(), shelf.debian_files(DEBIAN), args.out.resolve())
    except Failed as error:
        print(f"kubernetes: {error}\nlogs are in {args.out}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
