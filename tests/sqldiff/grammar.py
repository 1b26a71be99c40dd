"""Reads the rules and scenarios from which statements are generated."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

FOLDER = Path(__file__).parent
TOKEN = re.compile(r"(<\[| / |\]>|\$[A-Za-z]\w*(?:\.(?:col|lit|name)\b)?(?:@\+?[a-z_]*)?)")


@dataclass(frozen=True)
class Reference:
    name: str
    aspect: str
    aliases: str | None


@dataclass(frozen=True)
class Choice:
    options: list["Template"]


Template = list[str | Reference | Choice]
Scenario = list[Template]


def parse_template(text: str) -> Template:
    """Parses SQL with `$rule.aspect@aliases` and `<[one / other]>` in it."""
    whole: Template = []
    choices = [Choice([whole])]
    for number, token in enumerate(TOKEN.split(text)):
        current = choices[-1].options[-1]
        if number % 2 == 0 or (token == " / " and len(choices) == 1):
            current.append(token)
        elif token == "<[":
            choices.append(Choice([[]]))
            current.append(choices[-1])
        elif token == " / ":
            choices[-1].options.append([])
        elif token == "]>":
            choices.pop()
        else:
            head, at_sign, aliases = token[1:].partition("@")
            name, _, aspect = head.partition(".")
            current.append(Reference(name, aspect, aliases if at_sign else None))
    if len(choices) != 1:
        raise ValueError(f"a choice is not closed: {text}")
    return whole


def read_sections(folder: str) -> Iterator[tuple[str, list[Scenario]]]:
    """Yields each `[name]` with its paragraphs. An indented line continues the one before it."""
    for path in sorted((FOLDER / folder).glob("*.txt")):
        text = re.sub(r"\n +", " ", re.sub(r"(?m)^#.*\n", "", path.read_text()))
        _, *pieces = re.split(r"(?m)^\[([\w.]+)\]", text)
        for name, body in zip(pieces[::2], pieces[1::2]):
            yield name, [[parse_template(line) for line in block.splitlines()] for block in body.strip().split("\n\n")]


RULES: dict[str, list[Template]] = {name: sum(paragraphs, []) for name, paragraphs in read_sections("rules")}
SCENARIOS = dict(read_sections("scenarios"))
TYPES = [name.removesuffix(".name") for name in RULES if name.endswith(".name")]
