"""Pins the fields of structs and the variants of enums."""

from collections.abc import Iterator

from source import Pin
from surface import Item, untag
from syntax import Generics, Syntax, identifier


def shape_pins(syntax: Syntax, item: Item, path: str, generics: Generics, kept: set[Item]) -> Iterator[Pin]:
    def pin(member: str, code: str) -> Pin:
        return Pin(member, generics.function(f"_: &{syntax.self_type}", "", code) if generics.parameters else code)

    value = f"v::<{syntax.self_type}>()"
    variants = item.children("variants")
    if item.kind == "enum" and item.is_exhaustive():
        patterns = " | ".join(f"{path}::{variant.name} {{ .. }}" for variant in variants)
        yield pin("", f"match {value} {{ {patterns and patterns + ' => {}'} }};")
    shapes = [(f"::{each.name}", each) for each in variants if each in kept] if item.kind == "enum" else [("", item)]
    for member, shape in shapes:
        if shape.is_exhaustive():
            annotation = f"let _: {syntax.self_type} = " if generics.parameters else ""
            yield pin(member, f"{annotation}{path}{member}{literal(syntax, shape)};")
            continue
        if member:
            yield pin(member, f"if let {path}{member} {{ .. }} = {value} {{}}")
        for field in shape.fields():
            if field in kept:
                pattern = f"{path}{member} {{ {identifier(field.name)}: a, .. }}"
                yield pin(f"{member}.{field.name}", f"if let {pattern} = &{value} {{ is::<{syntax.type(field.inner)}>(a) }}")


def literal(syntax: Syntax, item: Item) -> str:
    shape, content = untag(item.inner["kind"])
    values = {identifier(field.name): f"v::<{syntax.type(field.inner)}>()" for field in item.fields()}
    if content is None:
        return ""
    if shape == "tuple":
        return f"({', '.join(values.values())})"
    return f" {{ {', '.join(f'{name}: {value}' for name, value in values.items())} }}"
