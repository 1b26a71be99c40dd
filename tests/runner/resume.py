"""Remembers each stage's result for as long as its command, its settings and the files that it uses stay the same."""

import hashlib
import json
import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import astuple
from pathlib import Path

from .processes import output_of
from .stages import Result, Stage

# Variables with which a stage checks less, or other programs.
SETTINGS = re.compile(r"BIN|DESKTOP|MIB|NEW|OLD|SEEDS|ROCKPOOL_.*")


class Progress:
    def __init__(self, file: Path, stages: Sequence[Stage], used_only_by: Mapping[str, str]) -> None:
        self._file = file
        self._stages = stages
        self._used_only_by = used_only_by
        self._hashes = self._hash_inputs()
        try:
            saved = json.loads(file.read_text())
            self.results = {name: Result(*saved[key]) for name, key in self._hashes.items() if key in saved}
        except (OSError, TypeError, ValueError):
            self.results = {}

    def has_passed(self, name: str) -> bool:
        return name in self.results and self.results[name].status == "passed"

    def record(self, name: str, result: Result) -> None:
        # After an edit, the result says nothing about the content that this run began with.
        if self._hash_inputs()[name] != self._hashes[name]:
            print(f"Files that {name} uses have changed during this run, so its result is not kept for the next.")
            return
        self.results[name] = result
        unfinished = self._file.with_suffix(".new")
        unfinished.write_text(json.dumps({self._hashes[name]: astuple(it) for name, it in self.results.items()}))
        unfinished.replace(self._file)

    def _hash_inputs(self) -> dict[str, str]:
        settings = [(name, value) for name, value in sorted(os.environ.items()) if SETTINGS.fullmatch(name)]
        digests = {stage.name: hashlib.sha256(repr((stage.name, stage.command, settings)).encode()) for stage in self._stages}
        for path in sorted(output_of("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")):
            if not Path(path).is_file():
                continue
            content = repr((path, os.access(path, os.X_OK))).encode() + hashlib.sha256(Path(path).read_bytes()).digest()
            prefix = max(filter(path.startswith, self._used_only_by), key=len, default=None)
            for name in digests if prefix is None else self._used_only_by[prefix].split():
                digests[name].update(content)
        return {name: digest.hexdigest() for name, digest in digests.items()}
