"""The workspace's crates, and which of them depend on which."""

import json
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from .processes import CARGO, output_of


@dataclass(frozen=True)
class Crate:
    name: str
    # Relative to the repository's root.
    folder: Path
    dependencies: frozenset[str]
    dev_dependencies: frozenset[str]


def read_crates() -> list[Crate]:
    metadata = json.loads(output_of(CARGO, "metadata", "--format-version", "1", "--no-deps"))
    return [
        Crate(
            package["name"],
            Path(package["manifest_path"]).parent.relative_to(metadata["workspace_root"]),
            frozenset(dependency["name"] for dependency in package["dependencies"] if dependency["kind"] != "dev"),
            frozenset(dependency["name"] for dependency in package["dependencies"] if dependency["kind"] == "dev"),
        )
        for package in metadata["packages"]
    ]


def owner(crates: list[Crate], path: Path) -> Crate | None:
    """The innermost crate whose folder holds `path`."""
    around = [crate for crate in crates if path.is_relative_to(crate.folder)]
    return max(around, key=lambda crate: len(crate.folder.parts)) if around else None


def with_dependents(crates: list[Crate], names: Iterable[str]) -> set[str]:
    """The named crates, and all whose code or tests are compiled against one of them."""
    found = set(names)
    while more := {crate.name for crate in crates if crate.dependencies & found} - found:
        found |= more
    return found | {crate.name for crate in crates if crate.dev_dependencies & found}
