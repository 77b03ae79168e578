"""Container images without a builder or a registry: BusyBox, the program and its libraries, as `docker save` would write them."""

import hashlib
import json
import pathlib
import platform
import re
import shutil
import tarfile
import tempfile

from .commands import run

PAUSE = "test.invalid/pause:1"
# The images before and after the upgrade. Without an older program they are two names of one image.
QUIRE = "test.invalid/quire:1"
QUIRE_NEXT = "test.invalid/quire:2"


def load(before: pathlib.Path, quire: pathlib.Path, busybox: pathlib.Path, scratch: pathlib.Path) -> None:
    """Gives containerd all images."""
    shell = {"/bin/sh": busybox, "/bin/sleep": busybox}
    load_one([PAUSE], shell, ["sleep", "inf"], scratch)
    names = {quire: [QUIRE, QUIRE_NEXT]} if before == quire else {before: [QUIRE], quire: [QUIRE_NEXT]}
    for program, its_names in names.items():
        libraries = {path: pathlib.Path(path) for path in re.findall(r"(/\S+) \(0x", run("ldd", program))}
        load_one(its_names, {**shell, **libraries, "/bin/quire": program}, ["quire"], scratch)


def load_one(names: list[str], files: dict[str, pathlib.Path], entrypoint: list[str], scratch: pathlib.Path) -> None:
    with tempfile.TemporaryDirectory(dir=scratch) as name:
        folder = pathlib.Path(name)
        with tarfile.open(folder / "layer.tar", "w", dereference=True) as layer:
            for inside, outside in files.items():
                layer.add(outside, inside)
        with (folder / "layer.tar").open("rb") as written:
            digest = hashlib.file_digest(written, "sha256").hexdigest()
        config = {
            "os": "linux",
            "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
            "config": {"Entrypoint": entrypoint, "Env": ["PATH=/bin"], "User": "7101:7101"},
            "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
        }
        (folder / "config.json").write_text(json.dumps(config))
        (folder / "manifest.json").write_text(json.dumps([{"Config": "config.json", "RepoTags": names, "Layers": ["layer.tar"]}]))
        archive = pathlib.Path(shutil.make_archive(str(scratch / "image"), "tar", folder))
    run("ctr", "--namespace", "k8s.io", "images", "import", "--no-unpack", archive)
    archive.unlink()
