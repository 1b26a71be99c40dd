"""Pins traits, as their callers and implementers see them, and the implementations of traits."""

from collections.abc import Iterator
from dataclasses import replace

from pin_functions import FUTURE, value_pins
from source import Pin
from surface import Item
from syntax import Generics, Syntax, angled, has_hole, identifier, mark

# Programs have no use for `Drop` as a bound, and cannot name the others on stable Rust.
IGNORED_TRAITS = {"Drop", "Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}


def satisfies(generics: Generics, subject: str, bounds: str) -> str:
    if subject.startswith(("dyn ", "[")) or subject == "str" or f"{subject}: ?" in generics.declaration():
        return generics.function(f"a: *const ({subject})", f"*const (impl ?Sized + {bounds})", "a")
    return generics.function(f"a: {subject}", f"impl {bounds}", "a")


def trait_pins(syntax: Syntax, item: Item, path: str, kept: set[Item]) -> Iterator[Pin]:
    caller = replace(syntax, self_type="This")
    generics = caller.generics(item.inner["generics"])
    trait = path + angled(generics.names())
    outer = generics + Generics((f"This: ?Sized + {trait}",))
    members = item.children("items")
    for member in members:
        name, qualified = f"::{member.name}", f"<This as {trait}>::{identifier(member.name)}"
        if member not in kept:
            continue
        if member.kind == "assoc_type":
            own = caller.generics(member.inner["generics"])
            bounds = caller.bounds(member.inner["bounds"]) or "Sized"
            yield Pin(name, satisfies(outer + own, qualified + angled(own.names()), bounds))
            continue
        sized = generics + Generics((f"This: {trait}",))
        called = member.inner.get("sig", {"inputs": [], "output": None})
        by_value = {"generic": "Self"} in [called["output"], *(each for _, each in called["inputs"])]
        yield from value_pins(caller, member, qualified, sized if by_value else outer, name)
    if item.inner["is_dyn_compatible"]:
        types = [member.name for member in members if member.kind == "assoc_type"]
        dynamic = path + angled(generics.names() + [f"{name} = This::{name}" for name in types])
        yield Pin("", (outer if types else generics).function(f"_: &dyn {dynamic}", "", ""))
    supertraits = caller.bounds(item.inner["bounds"])
    if has_hole(supertraits):
        # A sealed trait.
        return
    if supertraits:
        yield Pin("", satisfies(outer, "This", supertraits))
    required = [member for member in members if is_required(member)]
    yield Pin("", implementation(syntax, item, trait, required))
    if provided := [member for member in members if member in kept and member not in required]:
        yield Pin("", implementation(syntax, item, trait, required + provided))


def is_required(member: Item) -> bool:
    return not member.inner[{"function": "has_body", "assoc_const": "value", "assoc_type": "type"}[member.kind]]


def implementation(syntax: Syntax, item: Item, trait: str, members: list[Item]) -> str:
    """Implements the trait for a generic type that is known to have the supertraits and nothing else."""
    parameters, predicates, bodies = ["This"], [], []
    if item.inner["bounds"]:
        predicates.append(f"Self: {syntax.bounds(item.inner['bounds'])}")
    for member in members:
        name, inner = identifier(member.name), member.inner
        if member.kind == "assoc_const":
            bodies.append(f"const {name}: {syntax.type(inner['type'])} = v();")
            continue
        own = syntax.generics(inner["generics"])
        if member.kind == "assoc_type":
            parameters.append(f"Our{name}")
            binder = f"for{angled(own.names())} " if own.parameters else ""
            predicates.append(f"{binder}Our{name}: {syntax.bounds(inner['bounds'])}")
            bodies.append(f"type {name}{own.declaration()} = Our{name}{own.where()};")
            continue
        inputs = ", ".join(f"{'self' if it == 'self' else '_'}: {syntax.type(each)}" for it, each in inner["sig"]["inputs"])
        output = syntax.type(inner["sig"]["output"]) if inner["sig"]["output"] else "()"
        body = "v()"
        if output.startswith("impl "):
            body = "async { v() }" if output.startswith(f"impl {FUTURE}") else "std::iter::empty()"
        qualifier = "async " * inner["header"]["is_async"] + "unsafe " * inner["header"]["is_unsafe"]
        bodies.append(f"{qualifier}fn {name}{own.declaration()}({inputs}) -> {output}{own.where()} {{ {body} }}")
    generics = syntax.generics(item.inner["generics"]) + Generics(tuple(parameters), tuple(predicates))
    ours = "Ours" + angled(parameters)
    head = f"{'unsafe ' * item.inner['is_unsafe']}impl{generics.declaration()} {trait} for {ours}{generics.where()}"
    return f"{{ struct {ours}({', '.join(parameters)}); {head} {{ {' '.join(bodies)} }} }}"


def implemented(syntax: Syntax, block: Item) -> tuple[Generics, str, str] | None:
    """The generics, type and trait of an `impl`, if a program can rely on it."""
    inner = block.inner
    if not inner["trait"] or inner["is_negative"] or inner["trait"]["path"].rpartition("::")[2] in IGNORED_TRAITS:
        return None
    syntax = replace(syntax, crate=block.crate, unnamed=set())
    syntax = replace(syntax, self_type=syntax.type(inner["for"]))
    types = [each for each in block.children("items") if each.kind == "assoc_type" and not each.inner["generics"]["params"]]
    constraints = [f"{each.name} = {syntax.type(each.inner['type'])}" for each in types]
    trait = syntax.path(inner["trait"], [each for each in constraints if not has_hole(each)])
    generics = syntax.generics(inner["generics"])
    if trait == mark("serde::Deserialize") + "<'de>" and generics == Generics(("'de",)) and "'de" not in syntax.self_type:
        generics, trait = Generics(), mark("serde::de::DeserializeOwned")
    if has_hole(f"{syntax.self_type} {trait} {generics.declaration()} {generics.where()}"):
        return None
    if (named := replace(syntax, elided="'any").path(inner["trait"], constraints)).count("'any"):
        generics, trait = generics + Generics(("'any",)), named
    return generics, syntax.self_type, trait
