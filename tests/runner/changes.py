"""Chooses the stages of `make check` from the files that have changed."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from . import plans, stages, workspace
from .processes import output_of
from .stages import Stage

# Their tests run whole programs or simulations for minutes. They run when their own code changes, not for a dependency's.
SYSTEM_TESTS = {f"rockpool-{name}" for name in ["sqlnode", "e2e", "releases", "storm", "bench", "fuzz", "sim"]}
# Most tests of this code are those of `rockpool-sqlnode`.
TESTED_BY_THE_NODE = ("sqlnode/server/", "sqlnode/control/metadata/")
# The kinds of simulation that run each crate.
SIMULATIONS = {
    "rockpool-engine": ["store"],
    "rockpool-sqlstore": ["sql"],
    "rockpool-directory": ["pool"],
    "rockpool-peer-core": ["pool", "overlay", "downloads", "swarm"],
    "rockpool-years": ["years"],
}
SEEDS = "6"
BUILD_SETTINGS = ("Cargo.toml", "Cargo.lock", "rust-toolchain.toml", "rustfmt.toml", ".cargo/", "scripts/rocksdb")
PAGES = ("peer/page/", "peer/web/", "proto/pages/", "sqlnode/console/", "tests/web/", "package", "scripts/web", "scripts/tab")
NOT_RUST = ("peer/page/", "peer/web/host/", "sqlnode/console/", "peer/desktop/")


def changed_files(base: str) -> list[str]:
    fork = output_of("git", "merge-base", "HEAD", base).strip()
    listed = output_of("git", "diff", "-z", "--name-only", "--no-renames", fork)
    listed += output_of("git", "ls-files", "-z", "--others", "--exclude-standard")
    return sorted(filter(None, listed.split("\0")))


def plan(files: Sequence[str], crates: list[workspace.Crate]) -> tuple[list[Stage], list[str]]:
    """Returns the stages to run, and what is affected but left to other commands."""

    def changed(*prefixes: str) -> bool:
        return any(file.startswith(prefixes) for file in files)

    edited, libraries = _edited_crates(files, crates)
    affected = edited | workspace.with_dependents(crates, libraries)
    tested = (affected - SYSTEM_TESTS) | edited | {"rockpool-repo"}
    if changed(*TESTED_BY_THE_NODE):
        tested.add("rockpool-sqlnode")
    if changed("peer/examples/bot.rs"):
        affected.add("rockpool-e2e")
    if changed("tests/releases/"):
        tested.add("rockpool-releases")

    # None stands for the command of `make test`.
    commands: dict[str, str | None] = {"unit": f"scripts/test rust --omit-long {' '.join(sorted(tested))}"}
    if affected or changed("peer/desktop/"):
        commands |= {"format": None, "clippy": None}
    if libraries or changed("tests/api/", "scripts/api", "docs/reference/rust-api.md"):
        commands["api"] = None
    simulated = set(SIMULATIONS) if "rockpool-sim" in edited else affected
    if kinds := sorted({kind for crate in simulated for kind in SIMULATIONS.get(crate, [])}):
        commands["simulator"] = plans.simulate(kinds, SEEDS)
    if any(not file.endswith((".rs", ".md", ".toml", ".lock", ".proto")) for file in files):
        commands["lint"] = None
    if changed("tests/sqldiff/", "scripts/sqldiff"):
        commands["sqldiff"] = None
    if pages := [file for file in files if file.startswith(PAGES)]:
        only_specs = all(file.endswith(".spec.ts") and Path(file).exists() for file in pages)
        commands["browsers"] = plans.browse(pages if only_specs else [])
    else:
        # A new tab would recompile both programs, and only the browsers run it.
        commands["prepare"] = (
            "if [ -e .build/debug/tab.sum ]; then ROCKPOOL_PROFILE=debug scripts/rocksdb; else scripts/prepare debug; fi"
        )

    left = sorted(affected - tested)
    if libraries:
        left += [name for name in ("doctests", "browsers", "sqldiff", "faults") if name not in commands]
    if changed("docs/"):
        left.append("the tests that follow the manual")
    if changed("peer/desktop/", "tests/desktop/"):
        left.append("the desktop app")
    chosen = stages.select(plans.TEST, list(commands))
    return [replace(stage, command=commands.get(stage.name) or stage.command, minutes=0) for stage in chosen], left


def _edited_crates(files: Sequence[str], crates: list[workspace.Crate]) -> tuple[set[str], set[str]]:
    """The crates with a changed file, and those whose library has changed."""
    edited: set[str] = set()
    libraries: set[str] = set()
    for file in files:
        if file.startswith(BUILD_SETTINGS):
            libraries.update(crate.name for crate in crates)
        elif not file.startswith(NOT_RUST) and (crate := workspace.owner(crates, Path(file))):
            edited.add(crate.name)
            if not {"tests", "tests.rs", "examples", "benches"} & set(Path(file).relative_to(crate.folder).parts):
                libraries.add(crate.name)
    return edited, libraries
