"""The runner's command line."""

import argparse
import os
import sys
import time
from collections.abc import Mapping
from pathlib import Path

from . import changes, plans, processes, rust_tests, stages, workspace
from .resume import Progress
from .stages import Result

LOGS = processes.TARGET / "test-logs"
STARTED = time.monotonic()


def main() -> bool:
    parser = argparse.ArgumentParser(prog="scripts/test", description="Runs Rockpool's checks; see docs/internals/testing.md.")
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("check", help="what the changes since BASE affect").add_argument("base", nargs="?", default="HEAD")
    for name, text in [("test", "what CI checks"), ("test-all", "the long checks")]:
        commands.add_parser(name, help=text).add_argument("stages", nargs="*", help="only these, and what they need")
    commands.add_parser("build", help="compile the programs and the Rust tests")
    rust = commands.add_parser("rust", help="run the Rust tests that `build` compiled")
    rust.add_argument("crates", nargs="*")
    rust.add_argument("--only", default="", help="a part of the tests' names")
    rust.add_argument("--omit-long", action="store_true", help=f"leave out the tests in {rust_tests.LONG}")
    arguments = parser.parse_args()

    processes.stop_children_on_signals()
    if arguments.command == "build":
        rust_tests.build()
        return True
    if arguments.command == "rust":
        rust_tests.use_toolchain_libraries()
        return rust_tests.run(rust_tests.select(rust_tests.find(), arguments.crates, arguments.only, arguments.omit_long))
    if arguments.command == "check":
        return check(arguments.base)
    names = " ".join(arguments.stages).replace(",", " ").split()
    return test(names) if arguments.command == "test" else test_all(names)


def check(base: str) -> bool:
    files = changes.changed_files(base)
    if not files:
        print(f"Nothing has changed since {base}. `make check BASE=HEAD~1` checks the last commit.")
        return True
    chosen, left = changes.plan(files, workspace.read_crates())
    print(f"Checking what the changes since {base} affect. Logs: {LOGS}")
    results = stages.run(chosen, LOGS)
    if left:
        print(f"\nAlso affected, and left to `make test` or `make test-all`: {', '.join(left)}")
    return report(results, results)


def test(names: list[str]) -> bool:
    if not names:
        if os.environ.get("ONLY"):
            print("ONLY= chooses among the browser tests, and all other stages run in full. STAGES= chooses stages.")
        print(f"On two cores this takes about {plans.TEST_DURATION}. Logs: {LOGS}")
    results = stages.run(stages.select(plans.TEST, names) if names else plans.TEST, LOGS)
    return report(results, results)


def test_all(names: list[str]) -> bool:
    # Every target would take it for its own, and pass with a part of its checks.
    if os.environ.get("ONLY"):
        raise SystemExit("Choose the stages of `make test-all` with STAGES=, not ONLY=.")
    logs = LOGS / "all"
    progress = Progress(logs / "progress.json", plans.TEST_ALL, plans.USED_ONLY_BY)
    chosen = stages.select(plans.TEST_ALL, names or [it.name for it in plans.TEST_ALL if not progress.has_passed(it.name)])
    minutes = sum(stage.minutes for stage in chosen)
    print(f"{len(chosen)} of {len(plans.TEST_ALL)} stages to run, which may take {minutes} minutes on two cores. Logs: {logs}")
    print("Stages that have passed on the same sources run again only if STAGES= names them.")
    results = stages.run(chosen, logs, progress.record)
    return report({stage.name: Result("not run") for stage in plans.TEST_ALL} | progress.results | results, results, logs)


def report(shown: Mapping[str, Result], this_run: Mapping[str, Result], logs: Path = LOGS) -> bool:
    stages.print_table(shown, time.monotonic() - STARTED)
    stages.print_failures(this_run, logs)
    return all(result.status != "FAILED" for result in this_run.values())


sys.exit(0 if main() else 1)
