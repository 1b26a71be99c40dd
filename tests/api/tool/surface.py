"""Finds every public path in rustdoc's JSON, following re-exports from crate to crate."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from workspace import Failure

Json = Any
FORMAT_VERSION = 57


def untag(value: Json) -> tuple[str, Json]:
    """Splits a serialized Rust enum into its variant and content."""
    if isinstance(value, str):
        return value, None
    [(tag, content)] = value.items()
    return tag, content


class Item:
    def __init__(self, crate: Crate, data: Json) -> None:
        self.crate = crate
        self.name: str = data["name"] or ""
        self.kind, self.inner = untag(data["inner"])
        self.hidden = {"other": "#[doc(hidden)]"} in data["attrs"]
        self.non_exhaustive = "non_exhaustive" in data["attrs"]
        self.place = f"{data['span']['filename']}:{data['span']['begin'][0]}" if data["span"] else crate.name

    def children(self, key: str) -> list[Item]:
        return self.crate.lookup(self.inner.get(key, []))

    def fields(self) -> list[Item]:
        """The public fields of a struct or variant."""
        shape, content = untag(self.inner["kind"])
        if content is None:
            return []
        return self.crate.lookup(content if shape == "tuple" else content["fields"])

    def is_exhaustive(self) -> bool:
        """Whether another crate can list all variants of this enum, or all fields of this struct or variant."""
        if self.non_exhaustive or self.kind not in ("enum", "struct", "variant"):
            return False
        if self.kind == "enum":
            return True
        shape, content = untag(self.inner["kind"])
        return content is None or (None not in content if shape == "tuple" else not content["has_stripped_fields"])

    def inherent_impls(self) -> list[Item]:
        if self.kind == "trait":
            return [block for block in self.crate.dyn_impls if self in block.principal_traits()]
        if self.kind not in ("struct", "enum"):
            return []
        return [block for block in self.children("impls") if block.inner["trait"] is None]

    def principal_traits(self) -> list[Item]:
        return self.crate.lookup(each["trait"]["id"] for each in self.inner["for"]["dyn_trait"]["traits"])

    def members(self, hidden: bool) -> Iterator[tuple[str, Item]]:
        """Fields, variants with their named fields, and associated items, each by its path from this item."""
        found: list[Item] = []
        if self.kind == "struct" or self.kind == "variant" and self.non_exhaustive:
            found = self.fields()
        elif self.kind in ("enum", "trait"):
            found = self.children("variants") + self.children("items")
        for block in self.inherent_impls():
            if hidden or not block.hidden:
                found += block.children("items")
        for member in found:
            if hidden or not member.hidden:
                name = ("." if member.kind == "struct_field" else "::") + member.name
                yield name, member
                yield from ((name + rest, field) for rest, field in member.members(hidden))


class Crate:
    def __init__(self, file: Path) -> None:
        data = json.loads(file.read_bytes())
        if data["format_version"] != FORMAT_VERSION:
            raise Failure(f"rustdoc writes format {data['format_version']}. Adapt tests/api/tool, which reads {FORMAT_VERSION}.")
        self.name = file.stem
        self.paths: dict[int, Json] = {int(key): value for key, value in data["paths"].items()}
        # Most of the index is copies of blanket implementations, one for each type.
        written = (item for item in data["index"].values() if not item["inner"].get("impl", {}).get("blanket_impl"))
        self.items = {item["id"]: Item(self, item) for item in written if item["crate_id"] == 0}
        self.root = self.items[data["root"]]
        self.impls = [item for item in self.items.values() if item.kind == "impl"]
        self.dyn_impls = [block for block in self.impls if not block.inner["trait"] and "dyn_trait" in block.inner["for"]]

    def lookup(self, ids: Iterable[int]) -> list[Item]:
        return [self.items[each] for each in ids if each in self.items]


@dataclass(frozen=True)
class Export:
    path: str
    # For a re-export from a third party, the `use` itself.
    item: Item
    hidden: bool


class Surface:
    def __init__(self, files: Iterable[Path]) -> None:
        self.crates = {file.stem: Crate(file) for file in sorted(files)}
        self.definitions = {
            (summary["kind"], *summary["path"]): crate.items[key]
            for crate in self.crates.values()
            for key, summary in crate.paths.items()
            if key in crate.items
        }

    def resolve(self, crate: Crate, key: int) -> Item | None:
        """The item that an id of `crate` refers to, in whichever of our crates defines it."""
        if key in crate.items or key not in crate.paths:
            return crate.items.get(key)
        return self.definitions.get((crate.paths[key]["kind"], *crate.paths[key]["path"]))

    def exports(self, crates: Iterable[str]) -> dict[Item, list[Export]]:
        """All paths to each item from these crates. The first is the best: not hidden, in the item's own crate, short."""
        found: dict[Item, list[Export]] = {}
        for name in sorted(set(crates) & set(self.crates)):
            for export in self.walk(Export(name, self.crates[name].root, False), ()):
                found.setdefault(export.item, []).append(export)
        for item, paths in found.items():
            paths.sort(key=lambda it: (it.hidden, crate_of(it.path) != item.crate.name, it.path.count("::"), it.path))
        return dict(sorted(found.items(), key=lambda entry: entry[1][0].path))

    def walk(self, export: Export, parents: tuple[Item, ...]) -> Iterator[Export]:
        yield export
        if export.item.kind == "module" and export.item not in parents:
            for child in self.names_in(export.item, ()):
                path = f"{export.path}::{child.path}"
                yield from self.walk(Export(path, child.item, export.hidden or child.hidden), (*parents, export.item))

    def names_in(self, module: Item, importers: tuple[Item, ...]) -> list[Export]:
        named: list[Export] = []
        globbed: list[Export] = []
        for item in module.children("items") + module.children("variants"):
            if item.kind == "use":
                target = self.resolve(item.crate, item.inner["id"])
                if not item.inner["is_glob"]:
                    named.append(Export(item.inner["name"], target or item, item.hidden or (target or item).hidden))
                elif target is None:
                    # Rustdoc drops a private module that has no public item.
                    if item.crate.paths.get(item.inner["id"], {}).get("crate_id") and not item.hidden:
                        raise Failure(f"{item.place}: cannot list {item.inner['source']}::*. Re-export its items by name.")
                elif target not in importers:
                    for each in self.names_in(target, (*importers, module)):
                        globbed.append(Export(each.path, each.item, item.hidden or each.hidden))
            elif item.name and not (item.kind == "module" and item.inner["is_stripped"]):
                named.append(Export(item.name, item, item.hidden))
        # A name shadows a glob's within its namespace.
        visible = {(it.path, it.item.kind in ("function", "constant", "static")): it for it in globbed + named}
        return [export for export in visible.values() if export.path != "_"]


def crate_of(path: str) -> str:
    return path.partition("::")[0]
