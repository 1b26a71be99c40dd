"""Records and checks the public Rust interface. Other options, such as --release, go to cargo."""

import argparse
import gc
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import check
import record
from promises import RELEASES, offered_paths, released_paths
from surface import Surface
from workspace import Failure, Workspace

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]


def run_check(flags: list[str]) -> None:
    surface = Surface(Workspace(ROOT, flags).document(lint=True))
    if found := list(check.problems(surface, released_paths(ROOT), offered_paths(ROOT))):
        raise Failure("\n".join([*found, "", check.ADVICE]))
    print("Rustdoc has no warning, and every public item is released, offered or hidden.")


def run_record(commit: str, tree: Path | None, flags: list[str]) -> None:
    name = Workspace(ROOT).output("git", "rev-parse", "--verify", f"{commit}^{{commit}}")
    print(f"Type-checking and documenting {name[:7]}, which takes some minutes.", flush=True)
    with tempfile.TemporaryDirectory() as scratch:
        tree = tree or Path(scratch) / "tree"
        if not tree.exists():
            record.export(ROOT, name, tree)
        workspace = Workspace(tree, flags)
        if workspace.output("git", "rev-parse", "HEAD") != name or workspace.output("git", "diff", "--name-only", "HEAD"):
            raise Failure(f"{tree} is not an unchanged checkout of {commit}")
        release, inexpressible = record.describe(workspace)
    record.store(ROOT, name[:7], release)
    print(f"{RELEASES}/{name[:7]}: {len(release.pins)} pins for {len(release.items)} paths")
    print(f"{len(release.unnamed)} types in signatures have no promised path", *sorted(release.unnamed), sep="\n  ")
    print(f"{len(inexpressible)} pins could not be expressed", *inexpressible, sep="\n  ")
    if inexpressible:
        raise Failure("The record lacks those. For an unresolved path of another crate, extend tests/api/tool/foreign.py.")


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/api", description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("check", help="run rustdoc's lints, and refuse public items that are neither released nor offered")
    commands.add_parser("test", help="test this tool on small crates")
    recording = commands.add_parser("record", help=f"write a release's interface to {RELEASES}")
    recording.add_argument("commit")
    recording.add_argument("--tree", type=Path, help="keep the checkout and build in this folder, outside the repository")
    options, flags = parser.parse_known_args()
    # The collector would spend most of the run scanning the parsed JSON, which has no cycles.
    gc.disable()
    try:
        if options.command == "check":
            run_check(flags)
        elif options.command == "record":
            run_record(options.commit, options.tree, flags)
        else:
            unittest.main(module=None, argv=[parser.prog, "discover", "-s", str(HERE), *flags])
    except (Failure, subprocess.CalledProcessError) as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
