#!/usr/bin/env python3
"""licenses.py <METADATA: prints the licences of all crates that are linked into quire, each text once.

Reads what `cargo metadata --filter-platform TARGET` prints. The texts are those that the crates bring along, also of the C and C++ libraries within
them. A crate that has none gets the text of another crate of its repository, or that of the Apache licence where it allows it.
Otherwise one under the MIT licence gets the copyright line of its source above the terms of that licence.
"""

from __future__ import annotations

import json
import re
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

LICENSE_FILE = re.compile(r"(un)?licen[cs]e|copying|copyright|notice", re.IGNORECASE)
# What lies in these folders of a crate is not linked.
NOT_LINKED = {".github", "assets", "benches", "build-aux", "contrib", "examples", "programs", "test", "tests"}
MIT_TERMS = re.compile(r"Permission is hereby granted, free of charge, to any\s+person.*?DEALINGS\s+IN\s+THE\s+SOFTWARE\.", re.DOTALL)
CODE = {".rs", ".py", ".sh", ".yml", ".yaml", ".c", ".h"}


@dataclass(frozen=True)
class Crate:
    name: str
    version: str
    license: str
    repository: str
    directory: Path

    def __str__(self) -> str:
        return f"{self.name} {self.version}"


def linked(metadata: dict[str, Any], root: str) -> list[Crate]:
    """The crates that `root` is linked with: not those of the workspace, nor what only runs while others are built."""
    packages = {package["id"]: package for package in metadata["packages"]}
    nodes = {node["id"]: node for node in metadata["resolve"]["nodes"]}
    members = set(metadata["workspace_members"])
    seen: set[str] = set()
    open_ids = [member for member in members if packages[member]["name"] == root]
    while open_ids:
        package = packages[open_ids.pop()]
        if package["id"] in seen or any("proc-macro" in target["kind"] for target in package["targets"]):
            continue
        seen.add(package["id"])
        dependencies = nodes[package["id"]]["deps"]
        open_ids += [one["pkg"] for one in dependencies if any(kind["kind"] is None for kind in one["dep_kinds"])]
    found = [crate(packages[identifier]) for identifier in seen - members]
    return sorted(found, key=lambda one: (one.name, one.version))


def crate(package: dict[str, Any]) -> Crate:
    repository = re.sub(r"(\.git|/tree/.*|/)$", "", package["repository"] or "")
    return Crate(package["name"], package["version"], package["license"] or "", repository, Path(package["manifest_path"]).parent)


def texts(of: Crate) -> list[str]:
    """The licences and notices that a crate brings along."""
    found = []
    for path in sorted(of.directory.rglob("*")):
        inner = path.relative_to(of.directory)
        if not LICENSE_FILE.match(path.name) or path.suffix in CODE or NOT_LINKED.intersection(inner.parts[:-1]) or not path.is_file():
            continue
        text = path.read_text(encoding="utf-8", errors="replace").strip()
        # Those that have it leave the choice between it and another: deny.toml lets no others in.
        if not re.match(r"\s*GNU (AFFERO |LESSER )?GENERAL PUBLIC LICENSE", text):
            found.append(text)
    return found


def under_mit(of: Crate, known: list[str]) -> list[str]:
    """Returns the MIT licence with the copyright line of a crate's source. The terms come from one of the known texts."""
    source = of.directory / "src/lib.rs"
    if of.license != "MIT" or not source.is_file():
        return []
    owner = re.search(r"Copyright .*", source.read_text(encoding="utf-8"))
    terms = next(filter(None, (MIT_TERMS.search(text) for text in known)), None)
    return [f"{owner[0]}\n\n{terms[0]}"] if owner and terms else []


def main() -> int:
    metadata = json.load(sys.stdin)
    crates = linked(metadata, "quire")
    apache = (Path(metadata["workspace_root"]) / "LICENSE").read_text(encoding="utf-8").strip()
    by_crate = {one: texts(one) for one in crates}
    by_repository = {one.repository: found for one, found in by_crate.items() if one.repository and found}

    # By its words: many differ only in where lines end.
    users: dict[str, tuple[str, list[str]]] = {}
    for one, own in by_crate.items():
        found = own or by_repository.get(one.repository, []) or ([apache] if "Apache-2.0" in one.license else [])
        found = found or under_mit(one, [text for others in by_crate.values() for text in others])
        if not found:
            print(f"licenses.py: {one} ({one.license}) has no text of its licence", file=sys.stderr)
            return 1
        for text in found:
            names = users.setdefault(" ".join(text.split()), (text, []))[1]
            if str(one) not in names:
                names.append(str(one))

    catalogs = (Path(metadata["workspace_root"]) / "crates/compute/quire-binder/src/builtins/COPYRIGHT").read_text(encoding="utf-8").strip()
    users[catalogs] = (catalogs, ["the rows of PostgreSQL's system catalogs"])

    print("quire is linked with these packages. Below the list are their licences and notices, each text once.\n")
    for one in crates:
        print(f"  {one}: {one.license}")
    for text, names in users.values():
        print(f"\n{'=' * 100}\n{', '.join(names)}\n{'-' * 100}\n\n{text}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
