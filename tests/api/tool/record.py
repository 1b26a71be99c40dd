"""Adds a release to tests/api."""

import shutil
import subprocess
from pathlib import Path

import probe
from generate import Release
from promises import PAGE, RELEASES, offered_paths, released_paths
from surface import Surface
from workspace import Workspace


def export(root: Path, commit: str, tree: Path) -> None:
    subprocess.run(["git", "clone", "--quiet", "--shared", "--no-checkout", root, tree], check=True)
    subprocess.run(["git", "-C", tree, "checkout", "--quiet", "--detach", commit], check=True)


def describe(workspace: Workspace) -> tuple[Release, list[str]]:
    """Returns the pins that hold in a scratch copy of a release, and what could not be expressed."""
    offered = offered_paths(workspace.root) if (workspace.root / PAGE).exists() else None
    release = Release(Surface(workspace.document(lint=False)), released_paths(workspace.root), offered)
    return release, probe.remove_failing(release, workspace)


def store(root: Path, name: str, release: Release) -> None:
    folder = root / RELEASES / name
    shutil.rmtree(folder, ignore_errors=True)
    probe.write(release, folder, shorten=True)
    (folder / "items.txt").write_text("".join(f"{line}\n" for line in sorted(release.items)))
    append_once(root / RELEASES / "lib.rs", f'\n#[rustfmt::skip]\n#[path = "{name}/mod.rs"]\nmod release_{name};\n')
    for dependency in probe.dependencies(release, root):
        append_once(root / "tests/api/Cargo.toml", f"{dependency}.workspace = true\n")


def append_once(file: Path, lines: str) -> None:
    text = file.read_text()
    if f"\n{lines}" not in text:
        file.write_text(text + lines)
