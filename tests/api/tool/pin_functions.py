"""Pins the signatures of functions and the types of constants."""

from collections.abc import Iterator
from dataclasses import replace

from source import Pin
from surface import Item, Json
from syntax import Generics, Syntax, angled, has_hole, mark

SEND, SYNC, FUTURE = mark("std::marker::Send"), mark("std::marker::Sync"), mark("std::future::Future")


def value_pins(syntax: Syntax, item: Item, path: str, outer: Generics = Generics(), member: str = "") -> Iterator[Pin]:
    if item.kind == "function":
        yield from function_pins(syntax, item.inner, path, outer, member)
        return
    expected = syntax.type(item.inner["type"])
    if item.kind == "static":
        code = f"is::<{expected}>(&raw const {path});"
    else:
        code = f"let _: {expected} = const {{ {path} }};"
    yield Pin(member, outer.function("", "", code) if outer.parameters else code)


def function_pins(syntax: Syntax, function: Json, path: str, outer: Generics, member: str) -> Iterator[Pin]:
    header, own = function["header"], syntax.generics(function["generics"])
    generics = outer + own
    lifetime, inputs, output = signature(syntax, function["sig"])
    written = f"({', '.join(inputs)})" + (f" -> {output}" if output else "")
    if not (generics.parameters or header["is_async"] or header["is_const"] or "impl " in written or has_hole(written)):
        binder = f"for{lifetime.declaration()} " if lifetime.parameters else ""
        yield Pin(member, f"let _: {binder}{'unsafe ' * header['is_unsafe']}fn{written} = {path};")
        return

    # No function pointer has this type, so a function with the same signature forwards its arguments.
    if explicit := angled(name for name in own.names() if not name.startswith("'")):
        path += f"::{explicit}"
    generics += lifetime
    plain = forward(header, path, generics, inputs, output, "")
    if not header["is_async"] and not output.startswith("impl "):
        yield Pin(member, plain)
        return
    # Auto traits leak through an opaque result, and may depend on those of the arguments.
    shared = f"{SEND} + {SYNC}"
    types = [it.partition(":")[0] for it in generics.parameters if not it.startswith(("'", "const "))]
    shared_inputs = signature(replace(syntax, extra_bounds=f" + {shared}"), function["sig"])[1]
    bounded = generics + Generics((), tuple(f"{name}: {shared}" for name in types))
    sendable = forward(header, path, bounded, shared_inputs, output, f" + {SEND}")
    if types or shared_inputs != inputs:
        yield Pin(member, plain)
        plain = ""
    yield Pin(member, sendable, fallback=plain)


def signature(syntax: Syntax, node: Json) -> tuple[Generics, list[str], str]:
    """The parameter and result types for a free function, which must name the lifetime that a method takes from `self`."""
    inputs = [syntax.type(each) for _, each in node["inputs"]]
    output = syntax.type(node["output"]) if node["output"] else ""
    if output and inputs and node["inputs"][0][0] == "self" and "&" in inputs[0]:
        stated = node["inputs"][0][1].get("borrowed_ref", {}).get("lifetime")
        named = replace(syntax, elided=stated or "'this")
        if (borrowed := named.type(node["output"])) != output:
            return Generics(() if stated else ("'this",)), [named.type(node["inputs"][0][1]), *inputs[1:]], borrowed
    return Generics(), inputs, output


def forward(header: Json, path: str, generics: Generics, inputs: list[str], output: str, leaked: str) -> str:
    parameters = ", ".join(f"a{index}: {each}" for index, each in enumerate(inputs) if not has_hole(each))
    arguments = ", ".join(f"v::<{each}>()" if has_hole(each) else f"a{index}" for index, each in enumerate(inputs))
    body = f"unsafe {{ {path}({arguments}) }}" if header["is_unsafe"] else f"{path}({arguments})"
    if has_hole(output):
        # `_` is allowed only in a body, and `impl` only outside one.
        binding = "let _" if "impl " in output else f"let _: {output}"
        body = f"async move {{ {binding} = {body}.await; }}" if header["is_async"] else f"{binding} = {body};"
        output = ""
    if header["is_async"]:
        output = f"impl {FUTURE}<Output = {output or '()'}>"
    return generics.function(parameters, output and output + leaked, body, "const " * header["is_const"])
