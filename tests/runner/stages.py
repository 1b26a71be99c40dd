"""Runs stages side by side, each into a log of its own, and says how far they are."""

import os
import re
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from . import processes

PROGRESS_INTERVAL_S = 60
FAILURE_LINES_MAX = 400
FAILURES_NAMED_MAX = 6
MEMORY_FOLDER = "/dev/shm"
MEMORY_FOLDER_BYTES_MIN = 6 << 30
# Our tests' line with a reason, and the counts of Playwright and of our harnesses.
SKIP = re.compile(r"^\s*(skipped: .*|(\d+ passed, \d+ failed, )?[1-9]\d* skipped)$", re.IGNORECASE | re.MULTILINE)
FAILURE = re.compile(r"\s*(\d+\) \[|[Ee]rror\b|Locator: |Received: |again: |seed \d+ FAILED|thread .* panicked)")
COUNT = re.compile(r"(?:^\s*|ok\. |^\w+: )(\d+) passed")

Status = Literal["passed", "FAILED", "skipped", "not run"]


@dataclass(frozen=True)
class Stage:
    name: str
    description: str
    command: str
    # On two cores, with nothing built before the run. Zero if unknown.
    minutes: int
    needs: tuple[str, ...] = ()
    # A lane runs one stage at a time. All but the main one get only the CPU time that it leaves, so their stages must not
    # depend on timeouts.
    lane: str = "main"
    # Stages to wait for if they run at all, whatever their results.
    after: tuple[str, ...] = ()
    # Keeps temporary files in memory where there is room. Syncing them to a disk takes a sixth of the tests' time.
    files_in_memory: bool = False


@dataclass(frozen=True)
class Result:
    status: Status
    seconds: float = 0
    note: str = ""


def select(stages: Sequence[Stage], names: Sequence[str]) -> list[Stage]:
    """The named stages and those that they need, in their order."""
    known = [stage.name for stage in stages]
    for name in names:
        if name not in known:
            raise SystemExit(f"There is no stage '{name}'. The stages are: {', '.join(known)}")
    wanted = set(names)
    for stage in reversed(stages):
        if stage.name in wanted:
            wanted.update(stage.needs)
    return [stage for stage in stages if stage.name in wanted]


def run(stages: Sequence[Stage], logs: Path, on_result: Callable[[str, Result], None] = lambda *_: None) -> dict[str, Result]:
    """Runs every stage whose needs pass. A stage stands after those that it needs."""
    logs.mkdir(parents=True, exist_ok=True)
    started = time.monotonic()
    results: dict[str, Result] = {}
    running: dict[Future[Result], Stage] = {}

    def say(stage: Stage, text: str) -> None:
        print(f"{format_duration(time.monotonic() - started):>7}  {stage.name}: {text}")

    def log_of(stage: Stage) -> Path:
        return logs / f"{stage.name}.log"

    with ThreadPoolExecutor(len(stages) + 1) as pool:
        while len(results) < len(stages):
            for stage in stages:
                lane_is_busy = any(other.lane == stage.lane for other in running.values())
                must_wait = any(other.name in stage.needs + stage.after and other.name not in results for other in stages)
                if stage.name in results or lane_is_busy or must_wait:
                    continue
                if missing := [need for need in stage.needs if results[need].status in ("FAILED", "not run")]:
                    results[stage.name] = Result("not run", note=f"needs {', '.join(missing)}")
                    continue
                say(stage, stage.description + (f" (may take {stage.minutes} min)" if stage.minutes else ""))
                running[pool.submit(_run_stage, stage, log_of(stage))] = stage
            finished, _ = wait(running, PROGRESS_INTERVAL_S, FIRST_COMPLETED)
            if not finished:
                for stage in running.values():
                    say(stage, f"... {_last(_lines(log_of(stage)))}")
            for future in finished:
                stage = running.pop(future)
                result = results[stage.name] = future.result()
                on_result(stage.name, result)
                if result.status == "FAILED":
                    print("\n".join(_lines(log_of(stage))[-FAILURE_LINES_MAX:]))
                say(stage, result.status if result.status == "passed" else f"{result.status}, see {log_of(stage)}")
    return {stage.name: results[stage.name] for stage in stages}


def print_table(results: Mapping[str, Result], seconds: float) -> None:
    width = max(map(len, [*results, "elapsed"]))
    print()
    for name, result in results.items():
        duration = "" if result.status == "not run" else format_duration(result.seconds)
        print(f"{name:<{width}}  {result.status:<7}  {duration:>6}  {result.note}".rstrip())
    print(f"{'elapsed':<{width}}  {'':<7}  {format_duration(seconds):>6}")
    count = [result.status for result in results.values()].count
    print(f"stages: {count('passed')} passed, {count('FAILED')} failed, {count('skipped') + count('not run')} skipped")


def print_failures(results: Mapping[str, Result], logs: Path) -> None:
    """Names what failed once more, since a CI service may show only the end of the output."""
    for name, result in results.items():
        if result.status == "FAILED":
            for line in [line for line in _lines(logs / f"{name}.log") if FAILURE.match(line)][:FAILURES_NAMED_MAX]:
                print(f"{name}: {line.strip()[:300]}")


def format_duration(seconds: float) -> str:
    return f"{int(seconds) // 60}:{int(seconds) % 60:02}"


def _run_stage(stage: Stage, log: Path) -> Result:
    started = time.monotonic()
    priority = [] if stage.lane == "main" else ["nice", "-n", "19"]
    # A nested make must not inherit this one's STAGES, or print the folders that it enters.
    env = {name: value for name, value in os.environ.items() if name not in ("MAKEFLAGS", "MAKELEVEL", "MFLAGS")}
    if stage.files_in_memory and _is_memory_folder_usable():
        env.setdefault("TMPDIR", MEMORY_FOLDER)
    with log.open("wb") as output:
        status = processes.run([*priority, "bash", "-euo", "pipefail", "-c", stage.command], output, env)
    seconds = time.monotonic() - started
    lines = _lines(log)
    passed = sum(int(found[1]) for found in map(COUNT.search, lines) if found)
    omitted = _last([line for line in lines if line.startswith("NOT CHECKED")])
    note = "; ".join(filter(None, [f"{passed} passed" if passed else "", omitted]))
    if status != 0:
        return Result("FAILED", seconds, _last(lines))
    if skips := [line for line in lines if SKIP.match(line)]:
        if processes.IN_CI:
            return Result("FAILED", seconds, f"CI allows no skips: {_last(skips)}")
        return Result("skipped", seconds, _last(skips))
    return Result("passed", seconds, note)


def _is_memory_folder_usable() -> bool:
    if not os.access(MEMORY_FOLDER, os.W_OK):
        return False
    mount = os.statvfs(MEMORY_FOLDER)
    return mount.f_bavail * mount.f_frsize >= MEMORY_FOLDER_BYTES_MIN and not mount.f_flag & os.ST_NOEXEC


def _lines(log: Path) -> list[str]:
    return [line for line in log.read_text(errors="replace").splitlines() if line.strip()]


def _last(lines: Sequence[str]) -> str:
    return lines[-1].strip()[:100] if lines else ""
