"""Runs a case on both servers, and shrinks one on which they differ."""

import time
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace

from .excuses import find_excuse
from .server import Answer, Server
from .statement import Statement

ROWS_SHOWN_MAX = 6


@dataclass
class Counts:
    """The statements on which both servers agree by feature, and the excused ones by excuse."""

    succeeded: Counter[str] = field(default_factory=Counter)
    with_rows: Counter[str] = field(default_factory=Counter)
    failed: Counter[str] = field(default_factory=Counter)
    excused: Counter[str] = field(default_factory=Counter)

    def __str__(self) -> str:
        columns = [self.succeeded, self.with_rows, self.failed]
        rows = [(name, [column[name] for column in columns]) for name in sorted(self.succeeded + self.failed)]
        lines = [f"{'feature':24}{'succeeded':>12}{'with rows':>12}{'same error':>12}"]
        for name, numbers in [*rows, ("all", [column.total() for column in columns])]:
            lines.append(f"{name:24}" + "".join(f"{number:12,}" for number in numbers))
        return "\n".join(lines + [f"excused {count:,} times: {quote}" for quote, count in self.excused.items()])


@dataclass(frozen=True)
class Difference:
    # The case up to the statement whose answers differ.
    statements: list[Statement]
    expected: Answer
    actual: Answer

    def kind(self) -> tuple[str, ...]:
        return self.statements[-1].feature, *(answer.error and answer.status for answer in (self.expected, self.actual))

    def __str__(self) -> str:
        lines = [f"{statement.sql};" for statement in self.statements]
        for name, own, other in [("PostgreSQL", self.expected, self.actual), ("Rockpool", self.actual, self.expected)]:
            lines.append(f"-- {name}: {own.status} {own.error}")
            if other.error:
                continue
            if own.columns != other.columns:
                lines.append(f"--   columns {own.columns}")
            surplus = list(Counter(own.rows) - Counter(other.rows))
            misplaced = [row for row, there in zip(own.rows, other.rows) if row != there and len(own.rows) == len(other.rows)]
            lines.extend(f"--   {row}" for row in (surplus or misplaced)[:ROWS_SHOWN_MAX])
        return "\n".join(lines)


@dataclass(frozen=True)
class Pair:
    postgres: Server
    rockpool: Server
    # Changes what is sent to Rockpool, for the self-check.
    plant: Callable[[Statement], Statement] = lambda statement: statement

    def first_difference(self, case: Iterable[Statement], counts: Counts) -> Difference | None:
        self.postgres.reset()
        self.rockpool.reset()
        done = []
        for statement in case:
            done.append(statement)
            expected, actual = self.postgres.run(statement), self.rockpool.run(self.plant(statement))
            if expected == actual:
                (counts.failed if expected.error else counts.succeeded)[statement.feature] += 1
                counts.with_rows[statement.feature] += bool(expected.rows)
            elif excuse := find_excuse(statement, expected, actual):
                counts.excused[excuse] += 1
            else:
                return Difference(done, expected, actual)
        return None


class Shrinker:
    """Delta debugging: removes ever smaller runs of statements, and then simplifies the others."""

    def __init__(self, pair: Pair, difference: Difference, seconds: float) -> None:
        self.pair, self.best, self.deadline = pair, difference, time.monotonic() + seconds

    def shrink(self) -> Difference:
        self.remove_statements()
        for at in reversed(range(len(self.best.statements))):
            while at < len(self.best.statements) and self.simplify(at):
                pass
        self.remove_statements()
        return self.best

    def still_differs(self, case: list[Statement]) -> bool:
        found = self.pair.first_difference(case, Counts()) if time.monotonic() < self.deadline else None
        if found is None or found.kind() != self.best.kind():
            return False
        self.best = found
        return True

    def remove_statements(self) -> None:
        length = len(self.best.statements) - 1
        while length > 0:
            for end in range(len(self.best.statements) - 1, 0, -length):
                if end < len(case := self.best.statements):
                    self.still_differs(case[:max(0, end - length)] + case[end:])
            length //= 2

    def simplify(self, at: int) -> bool:
        case = self.best.statements
        simpler = (replace(case[at], text=text) for text in case[at].text.simplifications())
        return any(self.still_differs([*case[:at], statement, *case[at + 1:]]) for statement in simpler)
