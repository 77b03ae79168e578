"""Runs the programs of Debian packages from the folder into which `Shelf.debian_tree` has unpacked them."""

import os
import pathlib


def environment(tree: pathlib.Path) -> dict[str, str]:
    libraries = [*tree.glob("usr/lib/*-linux-gnu"), *tree.glob("lib/*-linux-gnu")]
    return {"LD_LIBRARY_PATH": os.pathsep.join(map(str, libraries))}


def ruby_environment(tree: pathlib.Path) -> dict[str, str]:
    def found(*patterns: str) -> str:
        return os.pathsep.join(str(path) for pattern in patterns for path in sorted(tree.glob(pattern)))

    vendor = ("usr/lib/*/ruby/vendor_ruby/[0-9]*", "usr/lib/ruby/vendor_ruby/[0-9]*", "usr/lib/ruby/vendor_ruby")
    libraries = found(*vendor, "usr/lib/ruby/[0-9]*", "usr/lib/*/ruby/[0-9]*")
    gems = found("usr/lib/ruby/gems/*", "usr/lib/*/ruby/gems/*", "usr/share/rubygems-integration/*", "usr/lib/*/rubygems-integration/*")
    return {**environment(tree), "RUBYLIB": libraries, "GEM_PATH": gems, "LANG": "C.UTF-8"}
