"""Chooses what a release promises, and collects the pins of each crate."""

from collections.abc import Iterator
from dataclasses import replace

from pin_functions import value_pins
from pin_traits import implemented, satisfies, trait_pins
from pin_types import shape_pins
from source import MARKED, Pin
from surface import Item, Surface, crate_of
from syntax import Generics, Syntax, angled, has_hole, identifier, mark

# The internal crates of the releases that have no Rust API page (decision 62).
INTERNAL_CRATES = {"rockpool_catalog", "rockpool_parser", "rockpool_plan", "rockpool_binder", "rockpool_executor"}


class Release:
    def __init__(self, surface: Surface, released: set[str], offered: set[str] | None) -> None:
        """Without a page `offered` is None, and everything public is promised, even if hidden: that is where aliases are."""
        self.pins: list[Pin] = []
        self.items: list[str] = []
        self.unnamed: set[str] = set()
        promised = released | (offered or set())
        crates = set(surface.crates) - INTERNAL_CRATES if offered is None else set(map(crate_of, promised))
        paths = {
            item: [export.path for export in exports if offered is None or export.path in promised]
            for item, exports in surface.exports(crates).items()
        }
        names = {item: each[0] for item, each in paths.items() if each}
        whole = set()
        for item, name in names.items():
            members = list(item.members(hidden=offered is None))
            if offered is None or offered & set(paths[item]):
                whole.add(name)
            else:
                members = [(suffix, it) for suffix, it in members if any(path + suffix in offered for path in paths[item])]
                if not members:
                    continue
            self.items += [" ".join([name, *sorted({suffix for suffix, _ in members})]), *paths[item][1:]]
            syntax = Syntax(surface, names, self.unnamed, item.crate)
            for path in paths[item]:
                self.pins += [replace(pin, path=path) for pin in item_pins(syntax, item, path, {it for _, it in members})]
        self.pins += implementation_pins(surface, names, whole)
        self.pins.sort(key=lambda pin: pin.path)

    def pins_by_crate(self) -> dict[str, list[Pin]]:
        found: dict[str, list[Pin]] = {}
        for pin in self.pins:
            found.setdefault(crate_of(pin.path), []).append(pin)
        return found


def item_pins(syntax: Syntax, item: Item, path: str, kept: set[Item]) -> Iterator[Pin]:
    here, best = mark("::".join(map(identifier, path.split("::")))), mark(syntax.names[item])
    if item.kind in ("function", "constant", "static"):
        yield from value_pins(syntax, item, here)
        return
    if item.kind not in ("struct", "enum", "type_alias", "trait"):
        yield Pin("", f"use {here} as _;")
        return
    generics = syntax.generics(item.inner["generics"])
    arguments = angled(generics.names())
    if item.kind == "trait":
        if here != best:
            yield Pin("", satisfies(generics + Generics((f"This: {here}{arguments}",)), "This", best + arguments))
            return
        yield from trait_pins(syntax, item, here, kept)
    else:
        yield from default_pins(syntax, item, here, generics)
        if item.kind == "type_alias" or here != best:
            same = syntax.type(item.inner["type"]) if here == best else best + arguments
            if generics.parameters:
                yield Pin("", generics.function(f"a: &{here}{arguments}", "", f"is::<{same}>(a)"))
            else:
                yield Pin("", f"is::<{same}>(v::<&{here}>());")
            return
        yield Pin("", generics.function(f"_: &{here}{arguments}", "", "") if generics.parameters else f"let _: &{here};")
        yield from shape_pins(replace(syntax, self_type=here + arguments), item, here, generics, kept)
    for block in item.inherent_impls():
        owner = replace(syntax, elided="'own").type(block.inner["for"])
        inside = replace(syntax, self_type=f"({owner} + 'static)" if item.kind == "trait" and "'" not in owner else owner)
        outer = inside.generics(block.inner["generics"]) + Generics(("'own",) if "'own" in owner else ())
        prefix = owner if owner == here else f"<{owner}>"
        for member in block.children("items"):
            if member in kept:
                yield from value_pins(inside, member, f"{prefix}::{identifier(member.name)}", outer, f"::{member.name}")


def default_pins(syntax: Syntax, item: Item, path: str, generics: Generics) -> Iterator[Pin]:
    """Pins the defaults of a type's parameters."""
    nodes = [untagged.get("default") for each in item.inner["generics"]["params"] for untagged in each["kind"].values()]
    defaults = [node if isinstance(node, str) else syntax.type(node) for node in nodes if node]
    if defaults and not any(map(has_hole, defaults)):
        rest = Generics(generics.parameters[:-len(defaults)])
        yield Pin("", rest.function(f"a: &{path}{angled(rest.names())}", "", f"is::<{path}{angled(rest.names() + defaults)}>(a)"))


def implementation_pins(surface: Surface, names: dict[Item, str], owners: set[str]) -> list[Pin]:
    """An `impl` may be in any crate. It is filed under the first of `owners` that it mentions."""
    groups: dict[tuple[str, Generics, str, str], set[str]] = {}
    for crate in surface.crates.values():
        for block in crate.impls:
            if found := implemented(Syntax(surface, names, set(), crate), block):
                generics, subject, trait = found
                if owner := next((path for path in MARKED.findall(subject + trait) if path in owners), None):
                    groups.setdefault((owner, generics, subject, trait if " = " in trait else ""), set()).add(trait)
    pins = [
        Pin("", satisfies(generics, subject, " + ".join(sorted(traits))), path=owner)
        for (owner, generics, subject, _), traits in groups.items()
    ]
    return sorted(pins, key=lambda pin: pin.code)
