#!/usr/bin/env python3
"""book.py MDBOOK FOLDER: builds the manual as a site, and fails on a broken link or a page that docs/SUMMARY.md lacks.

The pages link to each other as files of the repository do. So mdBook gets a copy with the repository's layout, in which each link to
anything but a page, a picture or a report leads to the repository's web address.
"""

import html.parser
import os
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
import urllib.parse
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
SUMMARY = ROOT / "docs/SUMMARY.md"
REPOSITORY = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["repository"]
# Code comes first, so that what looks like a link inside it stays as it is.
CODE_OR_LINK = re.compile(r"^ *```.*?^ *```|`[^`\n]*`|\]\((?P<path>[^)#:\s]+)(?P<anchor>#[^)]*)?\)", re.DOTALL | re.MULTILINE)
COPIED_SUFFIXES = (".png", ".svg", ".html")


def list_pages() -> list[Path]:
    pages = [(SUMMARY.parent / link["path"]).resolve() for link in CODE_OR_LINK.finditer(SUMMARY.read_text()) if link["path"]]
    if missing := set(SUMMARY.parent.rglob("*.md")) - {SUMMARY, *pages}:
        sys.exit(f"book: docs/SUMMARY.md lacks {', '.join(sorted(str(page.relative_to(ROOT)) for page in missing))}")
    return pages


def copy_page(page: Path, copy: Path, pages: list[Path], source: Path) -> None:
    """Writes `copy`, and copies the pictures and reports that the page links to into `source`."""

    def redirect(link: re.Match[str]) -> str:
        if not link["path"]:
            return link[0]
        target = (page.parent / link["path"]).resolve()
        if not target.exists():
            sys.exit(f"book: {page.relative_to(ROOT)} links to {link['path']}, which does not exist")
        path = target.relative_to(ROOT)
        if target.suffix in COPIED_SUFFIXES:
            (source / path).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(target, source / path)
        elif target not in pages:
            return f"]({REPOSITORY}/{'tree' if target.is_dir() else 'blob'}/main/{path}{link['anchor'] or ''})"
        return f"]({os.path.relpath(source / path, copy.parent)}{link['anchor'] or ''})"

    copy.parent.mkdir(parents=True, exist_ok=True)
    copy.write_text(CODE_OR_LINK.sub(redirect, page.read_text()))


def build_site(mdbook: str, site: Path) -> None:
    pages = list_pages()
    with tempfile.TemporaryDirectory() as book:
        source = Path(book) / "src"
        for page in pages:
            copy_page(page, source / page.relative_to(ROOT), pages, source)
        copy_page(SUMMARY, source / SUMMARY.name, pages, source)
        for name in ("book.toml", "book.css"):
            shutil.copy(SUMMARY.parent / name, book)
        built = subprocess.run([mdbook, "build", book, "--dest-dir", site], capture_output=True, text=True, check=False)
    # A warning is about text that a browser would hide, such as <name> outside code.
    if built.returncode or "WARN" in built.stderr:
        sys.exit(built.stderr)


class WebPage(html.parser.HTMLParser):
    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors = {""}
        self.links: list[str] = []
        self.feed(path.read_text())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.anchors.update(value for name, value in attrs if value and name == "id")
        self.links.extend(value for name, value in attrs if value and name in ("href", "src") and tag != "base")


def find_broken_links(site: Path) -> list[str]:
    pages = {path: WebPage(path) for path in site.rglob("*.html")}
    broken = []
    for path, page in pages.items():
        for link in map(urllib.parse.urlsplit, page.links):
            target = (path.parent / urllib.parse.unquote(link.path)).resolve() if link.path else path
            is_there = urllib.parse.unquote(link.fragment) in pages[target].anchors if target in pages else target.is_file()
            if not link.scheme and not is_there:
                broken.append(f"{path.relative_to(site)}: {link.geturl()}")
    return broken


if __name__ == "__main__":
    folder = Path(sys.argv[2]).resolve()
    build_site(sys.argv[1], folder)
    if links := find_broken_links(folder):
        sys.exit("\n".join(["book: broken links", *links]))
    print(f"book: {folder / 'index.html'}")
