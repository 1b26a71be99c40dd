"""Remembers each stage's result for as long as its command and the files that it uses stay the same."""

import hashlib
import json
import os
from collections.abc import Mapping, Sequence
from dataclasses import astuple
from pathlib import Path

from .processes import output_of
from .stages import Result, Stage


class Progress:
    def __init__(self, file: Path, stages: Sequence[Stage], used_only_by: Mapping[str, str]) -> None:
        self._file = file
        self._stages = stages
        self._used_only_by = used_only_by
        self._hashes = self._hash_inputs()
        try:
            saved = json.loads(file.read_text())
        except (OSError, ValueError):
            saved = {}
        self.results: dict[str, Result] = {name: Result(*saved[key]) for name, key in self._hashes.items() if key in saved}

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
        digests = {stage.name: hashlib.sha256(f"{stage.name}\0{stage.command}\0".encode()) for stage in self._stages}
        for path in sorted(output_of("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")):
            if not Path(path).is_file():
                continue
            content = os.fsencode(path) + hashlib.sha256(Path(path).read_bytes()).digest()
            prefix = max(filter(path.startswith, self._used_only_by), key=len, default=None)
            for name in digests if prefix is None else self._used_only_by[prefix].split():
                digests[name].update(content)
        return {name: digest.hexdigest() for name, digest in digests.items()}
