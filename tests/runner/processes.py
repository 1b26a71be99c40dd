"""Child processes that end with the runner, together with all that they started."""

import contextlib
import os
import signal
import subprocess
import threading
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from types import FrameType
from typing import IO

CARGO = os.environ.get("CARGO", "cargo")
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", "target")).absolute()
IN_CI = os.environ.get("CI", "") not in ("", "0", "false")
CORES = len(os.sched_getaffinity(0))

_running: set[int] = set()
_starting = threading.RLock()


def run(
    command: Sequence[str], output: IO[bytes], env: Mapping[str, str], folder: Path | None = None, timeout_s: float | None = None
) -> int | None:
    """Returns the command's exit status, or None if it was stopped at the timeout."""
    with _starting:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=env, cwd=folder)
        _running.add(process.pid)
    try:
        return process.wait(timeout_s)
    except subprocess.TimeoutExpired:
        _signal_trees([process.pid], signal.SIGKILL)
        process.wait()
        return None
    finally:
        _running.discard(process.pid)


def output_of(*command: str) -> str:
    """The standard output of a command that must succeed. The command itself reports why it did not."""
    result = subprocess.run(command, stdout=subprocess.PIPE, text=True, errors="surrogateescape")
    if result.returncode != 0:
        raise SystemExit(f"failed: {' '.join(command)}")
    return result.stdout


def stop_children_on_signals() -> None:
    def stop(number: int, _frame: FrameType | None) -> None:
        with _starting:
            # Ctrl-C has reached the children too, and a second signal would interrupt their clean-up.
            deadline = time.monotonic() + 3
            while number == signal.SIGINT and _running and time.monotonic() < deadline:
                time.sleep(0.05)
            _signal_trees(list(_running), signal.SIGTERM)
            os._exit(128 + number)

    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, stop)


def _signal_trees(roots: list[int], number: int) -> None:
    """Children stay in our process group, so that sudo can ask at the terminal. Hence they are found by their parents."""
    children: dict[int, list[int]] = {}
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            parent = int(stat.read_bytes().rpartition(b")")[2].split()[1])
            children.setdefault(parent, []).append(int(stat.parent.name))
    while roots:
        pid = roots.pop()
        roots += children.get(pid, [])
        with contextlib.suppress(OSError):
            os.kill(pid, number)
