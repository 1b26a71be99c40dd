"""Generated statements, as trees whose parts know a simpler replacement."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace


@dataclass(frozen=True)
class Fragment:
    parts: tuple[str | Fragment, ...]
    simplest: str | None = None

    def __str__(self) -> str:
        return "".join(map(str, self.parts))

    def simplifications(self) -> Iterator[Fragment]:
        """Yields copies in which one part is replaced, outer parts first."""
        if self.simplest is not None and len(self.simplest) < len(str(self)):
            yield Fragment((self.simplest,))
        for at, part in enumerate(self.parts):
            if isinstance(part, Fragment):
                for simpler in part.simplifications():
                    yield replace(self, parts=(*self.parts[:at], simpler, *self.parts[at + 1:]))


@dataclass(frozen=True)
class Statement:
    feature: str
    text: Fragment

    @property
    def sql(self) -> str:
        return str(self.text)

    def is_marked(self, mark: str) -> bool:
        return f"/* {mark} */" in self.sql
