"""Checks that planted differences are detected and shrunk."""

from dataclasses import replace

from .compare import Counts, Pair, Shrinker
from .excuses import undocumented_excuses
from .statement import Fragment, Statement

# Each has a statement, and a part of it that is replaced for Rockpool.
PLANTS = {
    "value": ("SELECT 1.0", "1.0", "1.00"),
    "NULL": ("SELECT ''::text", "''", "NULL"),
    "type": ("SELECT 1::int4 AS a", "int4", "int8"),
    "column name": ("SELECT 1 AS a", "AS a", "AS b"),
    "duplicate": ("VALUES (1), (1), (2)", "(1), (1)", "(1), (2)"),
    "order": ("VALUES (1), (2) ORDER BY 1 /* ordered */", "BY 1", "BY 1 DESC"),
    "SQLSTATE": ("SELECT 1 / 0 /* many rows */", "0", "'x'"),
    "row count": ("CREATE TABLE t AS SELECT 1 WHERE true", "true", "false"),
}


def planted(pair: Pair, old: str, new: str) -> Pair:
    return replace(pair, plant=lambda statement: replace(statement, text=Fragment((statement.sql.replace(old, new),))))


def case_of(*texts: str | Fragment) -> list[Statement]:
    return [Statement("self-check", Fragment((text,))) for text in texts]


def self_check(pair: Pair) -> list[str]:
    """Returns what is wrong with the test itself."""
    faults = [f"the SQL reference does not say: {quote}" for quote in undocumented_excuses()]
    for name, (sql, old, new) in PLANTS.items():
        if planted(pair, old, new).first_difference(case_of(sql), Counts()) is None:
            faults.append(f"a planted difference was not detected: {name}")
    query = Fragment(("SELECT a + ", Fragment(("(2 * 3)",), "0"), " FROM t"))
    pair, create = planted(pair, "41", "42"), "CREATE TABLE t AS SELECT 41 AS a"
    found = pair.first_difference(case_of("SELECT 1", create, "SELECT 2", query, "SELECT 3"), Counts())
    if found is None or [it.sql for it in Shrinker(pair, found, 60).shrink().statements] != [create, "SELECT a + 0 FROM t"]:
        faults.append("a planted difference was not shrunk")
    return faults
