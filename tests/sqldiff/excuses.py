"""The differences that are tolerated. Each quotes the words with which the SQL reference names it."""

from collections.abc import Callable
from pathlib import Path

from .server import Answer
from .statement import Statement

REFERENCE = Path(__file__).parents[2] / "docs" / "reference"
ROW_VIOLATIONS = {"21000", "23502", "23503", "23505", "23514", "42501", "44000"}
INVALID_TIMES = {"22007", "22008", "22015", "22023"}


def violates_several(statement: Statement, expected: Answer, actual: Answer) -> bool:
    return statement.is_marked("many rows") and {expected.status, actual.status} <= ROW_VIOLATIONS


def runs_any_full_join(_: Statement, expected: Answer, actual: Answer) -> bool:
    return expected.status == "0A000" and expected.error.startswith("FULL JOIN") and not actual.error


def rejects_time_differently(statement: Statement, expected: Answer, actual: Answer) -> bool:
    is_cast = statement.feature == "casts_and_errors" and statement.sql.endswith(("::text::timetz", "::text::interval"))
    return is_cast and {expected.status, actual.status} <= INVALID_TIMES


# An excused statement must leave both servers in the same state, since its case goes on.
EXCUSES: dict[str, Callable[[Statement, Answer, Answer], bool]] = {
    "If several rows violate different constraints": violates_several,
    "Text that is no valid `timetz` or `interval`": rejects_time_differently,
    "`FULL JOIN` takes any condition": runs_any_full_join,
}


def find_excuse(statement: Statement, expected: Answer, actual: Answer) -> str | None:
    return next((quote for quote, applies in EXCUSES.items() if applies(statement, expected, actual)), None)


def undocumented_excuses() -> list[str]:
    text = " ".join(word for page in REFERENCE.glob("sql*.md") for word in page.read_text().split())
    return [quote for quote in EXCUSES if quote not in text]
