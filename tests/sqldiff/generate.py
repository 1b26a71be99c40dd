"""Generates a case from a seed: a schema, its rows, and a series of scenarios."""

import random
from collections.abc import Iterator, Sequence

from .grammar import RULES, SCENARIOS, TYPES, Choice, Reference, Template, parse_template
from .statement import Fragment, Statement

TABLES = ["t0", "t1", "t2"]
# Every case has a column of each of these types, and of a few others.
COMMON_TYPES = ["int", "text", "bool", "num", "date", "json", "ints"]
OTHER_TYPES_PER_CASE = 4
SCENARIOS_PER_CASE = 24
# The depth at which an expression is always a column or a literal.
LEAF = 3


class Generator:
    def __init__(self, seed: int, features: Sequence[str]) -> None:
        self.random = random.Random(seed)
        self.types = COMMON_TYPES + self.random.sample([ty for ty in TYPES if ty not in COMMON_TYPES], OTHER_TYPES_PER_CASE)
        # Consecutive seeds take the features in turn, so that a short run has all of them.
        self.features = [features[(seed * SCENARIOS_PER_CASE + at) % len(features)] for at in range(SCENARIOS_PER_CASE)]
        self.random.shuffle(self.features)
        self.variables: dict[str, str] = {}
        self.rows = 0

    def case(self) -> Iterator[Statement]:
        for template in RULES["user_types"]:
            yield Statement("setup", self.expand(template))
        for table in TABLES:
            yield from self.create_table(table)
        for number, feature in enumerate(self.features):
            self.bind_variables(self.random.choice(TABLES), number)
            for template in self.random.choice(SCENARIOS[feature]):
                yield Statement(feature, self.expand(template))
        for table in TABLES:
            yield Statement("setup", Fragment((f"TABLE {table}",)))

    def bind_variables(self, table: str, number: int) -> None:
        first, second = self.random.sample(self.types, 2)
        self.variables = {"t": table, "n": str(number), "T": first, "U": second}

    def create_table(self, table: str) -> Iterator[Statement]:
        self.rows = 0
        fills = ["INSERT INTO $t ($columns) VALUES $row, $row, $row"] * self.random.choice([0, 2, 3, 3, 4, 6])
        later = fills + ["$index"] * self.random.randrange(4) + ["ANALYZE $t"] * self.random.randrange(2)
        self.random.shuffle(later)
        for text in ["$create_table", *later]:
            self.bind_variables(table, 0)
            yield Statement("setup", self.expand(parse_template(text)))

    def expand(self, template: Template, aliases: str = "", depth: int = 0) -> Fragment:
        parts: list[str | Fragment] = []
        for item in template:
            if isinstance(item, Choice):
                chosen = self.expand(self.random.choice(item.options), aliases, depth)
                parts.append(Fragment(chosen.parts, "" if [""] in item.options else None))
            elif isinstance(item, Reference):
                parts.append(self.resolve(item, aliases if item.aliases is None else item.aliases.replace("+", aliases), depth))
            else:
                parts.append(item)
        return Fragment(tuple(parts))

    def rule(self, name: str, aliases: str = "", depth: int = 0) -> Fragment:
        return self.expand(self.random.choice(RULES[name]), aliases, depth)

    def resolve(self, reference: Reference, aliases: str, depth: int) -> str | Fragment:
        name = self.random.choice(self.types) if reference.name == "any" else self.variables.get(reference.name, reference.name)
        match name, reference.aspect:
            case _, "name":
                return self.rule(f"{name}.name")
            case _, "lit":
                return self.literal(name)
            case _, "col":
                return self.column(name, aliases or "_")
            case "columns", _:
                return ", ".join(["id", *(f"c_{ty}" for ty in self.types)])
            case "definitions", _:
                return ", ".join(f"c_{ty} {self.rule(f'{ty}.name')}" for ty in self.random.sample(self.types, len(self.types)))
            case "row", _:
                self.rows += 1
                return self.expand(parse_template(f"({self.rows}, {', '.join(f'${ty}' for ty in self.types)})"), "", LEAF)
        if name in TYPES:
            return Fragment((self.expression(name, aliases, depth),), "true" if name == "bool" else self.literal(name))
        return name if reference.name in self.variables else self.rule(name, aliases, depth)

    def literal(self, ty: str) -> str:
        return f"{self.rule(f'{ty}.lit')}::{self.rule(f'{ty}.name')}"

    def column(self, ty: str, aliases: str) -> str:
        return f"{self.random.choice(aliases)}.c_{ty}".removeprefix("_.")

    def leaf(self, ty: str, aliases: str) -> str:
        if aliases and ty in self.types and self.random.random() < 0.75:
            return self.column(ty, aliases)
        return f"NULL::{self.rule(f'{ty}.name')}" if self.random.random() < 0.12 else self.literal(ty)

    def expression(self, ty: str, aliases: str, depth: int) -> str | Fragment:
        if self.random.random() < (depth + (0 if ty == "bool" else 1)) / LEAF:
            return self.leaf(ty, aliases)
        roll, outer = self.random.random(), self.variables
        # Only queries have aliases, and only they allow subqueries.
        if roll < 0.12 and aliases.isalpha():
            name = "subquery_test" if ty == "bool" else "subquery_value"
        else:
            name = ty if roll > 0.25 and ty in RULES else "conditional"
        self.variables = {**outer, "same": ty, "other": self.random.choice(self.types)}
        expression = self.rule(name, aliases, depth + 1)
        self.variables = outer
        return Fragment(("(", expression, ")"))
