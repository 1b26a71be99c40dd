"""Runs Rust tests from one queue, each in a process of its own.

`cargo test` runs one test program after the other, and leaves cores idle at the end of each. With `-p` it also compiles
dependencies again, with other features. cargo-nextest takes minutes to install. Neither lets a test say that it skipped.
"""

import json
import os
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass
from pathlib import Path

from . import processes, workspace
from .processes import CARGO, CORES, TARGET, output_of
from .stages import SKIP, Result

BUILD = [CARGO, "build", "--locked", "--workspace", "--bins", "--tests"]
# Only so that a test that hangs is named, and the run ends.
TIMEOUT_S = 600
OUTPUT_LINES_MAX = 80
# The longest tests start first, by their times in earlier runs.
TIMES = TARGET / "test-times.json"
PROGRAMS = TARGET / "test-programs.json"
LONG = Path("tests/runner/long.txt")


@dataclass(frozen=True)
class Test:
    crate: workspace.Crate
    program: str
    name: str

    def __str__(self) -> str:
        return f"{self.crate.name} {self.name}"


def build() -> None:
    """Compiles the programs and tests, and lists the latter, so that running them needs no lock of Cargo's."""
    os.environ.setdefault("RUSTC_WRAPPER", os.path.abspath("scripts/rustc-for-tests"))
    messages = map(json.loads, output_of(*BUILD, "--message-format=json-render-diagnostics").splitlines())
    built = [it for it in messages if it.get("executable") and it["profile"]["test"]]
    PROGRAMS.write_text(json.dumps({it["executable"]: os.path.relpath(it["manifest_path"]) for it in built}))


def find() -> list[Test]:
    """All the tests that were built."""
    if not PROGRAMS.exists():
        raise SystemExit("The tests are not built. Run: scripts/test build")
    crates = workspace.read_crates()
    tests = []
    for program, manifest in sorted(json.loads(PROGRAMS.read_text()).items()):
        crate = workspace.owner(crates, Path(manifest))
        assert crate is not None, manifest
        lines = output_of(program, "--list", "--format=terse").splitlines()
        tests += [Test(crate, program, line.removesuffix(": test")) for line in lines]
    return tests


def select(tests: Sequence[Test], crate_names: Sequence[str], only: str, omit_long: bool) -> list[Test]:
    """Those of these crates, or of all, whose names contain `only`."""
    if unknown := set(crate_names) - set(known := [crate.name for crate in workspace.read_crates()]):
        raise SystemExit(f"There is no crate {', '.join(unknown)}. The crates are: {', '.join(known)}")
    long_names = read_long_names()
    if gone := long_names - set(map(str, tests)):
        raise SystemExit(f"{LONG} lists tests that do not exist: {', '.join(sorted(gone))}")
    chosen = {str(test) for test in tests if only in test.name and test.crate.name in (crate_names or known)}
    if omit_long and chosen & long_names:
        print(f"NOT CHECKED: {len(chosen & long_names)} long tests, which `make test-all` runs")
        chosen -= long_names
    if not chosen:
        raise SystemExit("No test matches.")
    return [test for test in tests if str(test) in chosen]


def read_long_names() -> set[str]:
    lines = (" ".join(line.partition("#")[0].split()) for line in LONG.read_text(encoding="utf-8-sig").splitlines())
    return set(filter(None, lines))


def use_toolchain_libraries() -> None:
    """The tests of a procedural macro link the standard library dynamically."""
    folders = [output_of("rustc", "--print", "target-libdir").strip(), os.environ.get("LD_LIBRARY_PATH")]
    os.environ["LD_LIBRARY_PATH"] = os.pathsep.join(filter(None, folders))


def run(tests: Sequence[Test]) -> bool:
    """Returns whether no test failed."""
    try:
        times: dict[str, float] = json.loads(TIMES.read_text())
    except (OSError, ValueError):
        times = {}
    results: dict[Test, Result] = {}
    # More than one a core, since many tests wait for other processes.
    with ThreadPoolExecutor(CORES + 2) as pool:
        queue = {pool.submit(run_one, test): test for test in sorted(tests, key=lambda test: -times.get(str(test), 1))}
        for future in as_completed(queue):
            test = queue[future]
            result = results[test] = future.result()
            times[str(test)] = round(result.seconds, 2)
            if result.status != "passed" or result.seconds >= 1:
                print(f"{len(results)}/{len(tests)} {result.seconds:5.1f} s {result.status} {test}")
    TIMES.write_text(json.dumps(times, indent=0))

    failed = [test for test in tests if results[test].status == "FAILED"]
    skipped = [test for test in tests if results[test].status == "skipped"]
    for test in failed + skipped:
        print(f"--- {test}\n{results[test].note}")
    for test in failed:
        print(f"again: make crate CRATE={test.crate.name} ONLY={test.name}")
    print(f"{len(tests) - len(failed) - len(skipped)} passed, {len(failed)} failed, {len(skipped)} skipped")
    return not failed


def run_one(test: Test) -> Result:
    started = time.monotonic()
    env = os.environ | {"CARGO_MANIFEST_DIR": str(test.crate.folder.absolute())}
    with tempfile.TemporaryFile() as file:
        # Without --quiet, the test's first line would continue the harness's own.
        command = [test.program, "--exact", test.name, "--nocapture", "--quiet"]
        status = processes.run(command, file, env, test.crate.folder, TIMEOUT_S)
        file.seek(0)
        output = file.read().decode(errors="replace")
    seconds = time.monotonic() - started
    if status == 0 and "0 failed; 1 ignored" in output:
        return Result("skipped", seconds, "skipped: it is marked as ignored")
    if status != 0 or "ok. 1 passed" not in output:
        ending = f"stopped after {TIMEOUT_S} s" if status is None else f"exit status {status}"
        lines = output.splitlines()
        if len(lines) > OUTPUT_LINES_MAX:
            lines[OUTPUT_LINES_MAX // 2:-OUTPUT_LINES_MAX // 2] = ["[...]"]
        return Result("FAILED", seconds, "\n".join([*lines, ending]))
    if skip := SKIP.search(output):
        return Result("skipped", seconds, skip[1])
    return Result("passed", seconds)
