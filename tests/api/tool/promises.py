"""Reads what has been promised: the recorded releases, and the offers of the Rust API page."""

import re
from pathlib import Path

PAGE = "docs/reference/rust-api.md"
RELEASES = "tests/api/releases"


def released_paths(root: Path) -> set[str]:
    """A line of items.txt has a path, then its members as `::name` or `.field`."""
    found = set()
    for file in (root / RELEASES).glob("*/items.txt"):
        for line in file.read_text().splitlines():
            path, *members = line.split()
            found |= {path, *(path + member for member in members)}
    return found


def offered_paths(root: Path) -> set[str]:
    """The paths in the first column of the tables under the heading "Offered"."""
    section = (root / PAGE).read_text().partition("\n## Offered\n")[2].partition("\n## ")[0]
    return set(re.findall(r"^\| `([\w:.]+)` \|", section, re.MULTILINE))
