"""Remembers which stages have passed on the working tree's present content."""

import hashlib
import json
import os
from dataclasses import astuple
from pathlib import Path

from .processes import output_of
from .stages import Result


class Progress:
    def __init__(self, file: Path) -> None:
        self._file = file
        self._content = _content_hash()
        try:
            saved = json.loads(file.read_text()).get(self._content, {})
        except (OSError, ValueError):
            saved = {}
        self.results: dict[str, Result] = {name: Result(*fields) for name, fields in saved.items()}

    def has_passed(self, name: str) -> bool:
        return name in self.results and self.results[name].status == "passed"

    def record(self, name: str, result: Result) -> None:
        self.results[name] = result
        # After an edit, the result says nothing about the content that this run began with.
        if _content_hash() != self._content:
            print(f"Files have changed during this run, so the result of {name} is not kept for the next.")
            return
        unfinished = self._file.with_suffix(".new")
        unfinished.write_text(json.dumps({self._content: {name: astuple(it) for name, it in self.results.items()}}))
        unfinished.replace(self._file)


def _content_hash() -> str:
    digest = hashlib.sha256()
    for name in sorted(output_of("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")):
        if Path(name).is_file():
            digest.update(os.fsencode(name) + hashlib.sha256(Path(name).read_bytes()).digest())
    return digest.hexdigest()
