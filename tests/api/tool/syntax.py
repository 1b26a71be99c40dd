"""Writes rustdoc's types, bounds and generics as Rust. Paths are marked, so that `source` can shorten them."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass, replace

from foreign import public_path
from surface import Crate, Item, Json, Surface, untag

KEYWORDS = set("as async await box do dyn enum final fn for gen impl in let loop match mod move ref static try type use".split())


def mark(path: str) -> str:
    return f"«{path}»"


def identifier(name: str) -> str:
    return f"r#{name}" if name in KEYWORDS else name


def angled(parts: Iterable[str]) -> str:
    text = ", ".join(parts)
    return f"<{text}>" if text else ""


def has_hole(code: str) -> bool:
    """Whether `_` stands for a type that has no public path."""
    return re.search(r"(?<![\w'])_(?!\w)", code) is not None


@dataclass(frozen=True)
class Generics:
    parameters: tuple[str, ...] = ()
    predicates: tuple[str, ...] = ()

    def __add__(self, other: Generics) -> Generics:
        return Generics(self.parameters + other.parameters, self.predicates + other.predicates)

    def declaration(self) -> str:
        return angled(sorted(self.parameters, key=lambda it: not it.startswith("'")))

    def names(self) -> list[str]:
        return [it.removeprefix("const ").partition(":")[0] for it in self.parameters]

    def where(self) -> str:
        return " where " + ", ".join(self.predicates) if self.predicates else ""

    def function(self, inputs: str, output: str, body: str, qualifier: str = "") -> str:
        """A block with a function that has these generics."""
        result = f" -> {output}" if output else ""
        return f"{{ {qualifier}fn f{self.declaration()}({inputs}){result}{self.where()} {{ {body} }} }}"


@dataclass(frozen=True)
class Syntax:
    surface: Surface
    names: dict[Item, str]
    # Collects the types that have no public path.
    unnamed: set[str]
    crate: Crate
    self_type: str = "Self"
    # What an elided lifetime stands for, if that must be said.
    elided: str = ""
    # Added to each `impl Trait`.
    extra_bounds: str = ""
    # The `where` clause being written. Rustdoc omits the trait's arguments in `T::Error`, which a further bound makes ambiguous.
    clause: Json = ()

    def type(self, node: Json) -> str:
        kind, it = untag(node)
        match kind:
            case "resolved_path":
                return self.path(it)
            case "generic":
                return self.self_type if it == "Self" else str(it)
            case "primitive":
                return "!" if it == "never" else str(it)
            case "tuple":
                return f"({', '.join(map(self.type, it))}{',' * (len(it) == 1)})"
            case "slice":
                return f"[{self.type(it)}]"
            case "array":
                return f"[{self.type(it['type'])}; {it['len']}]"
            case "borrowed_ref":
                lifetime = self.lifetime(it["lifetime"] or "'_")
                prefix = "&" if lifetime == "'_" else f"&{lifetime} "
                return prefix + "mut " * bool(it["is_mutable"]) + self.operand(it["type"])
            case "raw_pointer":
                return f"*{'mut' if it['is_mutable'] else 'const'} {self.operand(it['type'])}"
            case "impl_trait":
                return f"impl {self.bounds(it)}{self.extra_bounds}"
            case "dyn_trait":
                traits = [self.binder(each) + self.path(each["trait"]) for each in it["traits"]]
                lifetimes = [self.lifetime(it["lifetime"])] if it["lifetime"] else []
                return "_" if "_" in traits else "dyn " + " + ".join(traits + lifetimes)
            case "function_pointer":
                return self.binder(it) + "fn" + self.call([each for _, each in it["sig"]["inputs"]], it["sig"]["output"])
            case "qualified_path":
                owner = self.type(it["self_type"])
                trait = it["trait"] and self.stated_trait(it["self_type"], it["trait"])
                if trait and (trait["path"] or not owner.isidentifier()):
                    owner = f"<{owner} as {self.path(trait)}>"
                return f"{owner}::{it['name']}{self.arguments(it['args'])}"
        raise ValueError(f"unknown kind of type: {node}")

    def stated_trait(self, owner: Json, trait: Json) -> Json:
        for kind, predicate in map(untag, self.clause):
            if kind == "bound_predicate" and predicate["type"] == owner and not trait["path"]:
                for stated in (bound["trait_bound"]["trait"] for bound in predicate["bounds"] if "trait_bound" in bound):
                    if stated["id"] == trait["id"] and stated["args"] and untag(stated["args"])[1].get("constraints") == []:
                        return stated
        return trait

    def operand(self, node: Json) -> str:
        text = self.type(node)
        return f"({text})" if text.startswith(("dyn ", "impl ")) and " + " in text else text

    def lifetime(self, name: str) -> str:
        return self.elided if name == "'_" and self.elided else name

    def path(self, node: Json, constraints: Iterable[str] = ()) -> str:
        item = self.surface.resolve(self.crate, node["id"])
        definition = self.crate.paths.get(node["id"], {"path": [self.crate.name, node["path"]]})["path"]
        if item and item in self.names:
            return mark(self.names[item]) + self.arguments(node["args"], constraints)
        if definition[0] not in self.surface.crates:
            return mark(public_path(definition)) + self.arguments(node["args"], constraints)
        if item and item.kind == "type_alias" and not item.inner["generics"]["params"]:
            return replace(self, crate=item.crate).type(item.inner["type"])
        self.unnamed.add("::".join(definition))
        return "_"

    def call(self, inputs: list[Json], output: Json) -> str:
        # `Fn(&A) -> &B` elides lifetimes of its own.
        inner = replace(self, elided="")
        return f"({', '.join(map(inner.type, inputs))})" + (f" -> {inner.operand(output)}" if output else "")

    def arguments(self, node: Json, constraints: Iterable[str] = ()) -> str:
        if node is None:
            return angled(constraints)
        kind, it = untag(node)
        if kind == "parenthesized":
            return self.call(it["inputs"], it["output"])
        parts = [self.term(each) for each in it["args"]]
        for each in it["constraints"]:
            relation, value = untag(each["binding"])
            parts.append(each["name"] + (f" = {self.term(value)}" if relation == "equality" else f": {self.bounds(value)}"))
        return angled([*parts, *constraints])

    def term(self, node: Json) -> str:
        kind, it = untag(node)
        if kind == "lifetime":
            return self.lifetime(it)
        return self.type(it) if kind == "type" else str(it["value"] or it["expr"])

    def binder(self, node: Json) -> str:
        return f"for{angled(each['name'] for each in node['generic_params'])} " if node["generic_params"] else ""

    def bounds(self, nodes: list[Json]) -> str:
        parts = []
        for kind, it in map(untag, nodes):
            if kind == "trait_bound":
                parts.append(self.binder(it) + "?" * (it["modifier"] == "maybe") + self.path(it["trait"]))
            elif kind == "outlives":
                parts.append(self.lifetime(it))
            else:
                parts.append(f"use<{', '.join(self.lifetime(untag(each)[1]) for each in it)}>")
        return " + ".join(parts)

    def generics(self, node: Json) -> Generics:
        parameters, predicates = [], []
        for each in node["params"]:
            kind, it = untag(each["kind"])
            if kind == "const":
                parameters.append(f"const {each['name']}: {self.type(it['type'])}")
            elif not it.get("is_synthetic"):
                bounds = " + ".join(it["outlives"]) if kind == "lifetime" else self.bounds(it["bounds"])
                parameters.append(each["name"] + (f": {bounds}" if bounds else ""))
        for kind, it in map(untag, node["where_predicates"]):
            if kind == "bound_predicate":
                subject = replace(self, clause=node["where_predicates"]).type(it["type"])
                predicates.append(f"{self.binder(it)}{subject}: {self.bounds(it['bounds'])}")
            else:
                predicates.append(f"{it['lifetime']}: {' + '.join(it['outlives'])}")
        return Generics(tuple(parameters), tuple(predicates))
