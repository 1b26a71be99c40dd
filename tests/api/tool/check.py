"""Finds public items that nobody decided to offer, and offered types that could never grow."""

from collections.abc import Iterator

from generate import Release
from promises import PAGE
from surface import Item, Surface, crate_of, untag

ADVICE = f"""A public item must be kept for ever. If a new one is only for our own crates, make it pub(crate), mark it
#[doc(hidden)], or move it to an internal crate. If it is for users, list it under "Offered" in {PAGE}.
A released exhaustive type cannot grow: docs/internals/api-check.md says what to do instead."""


def problems(surface: Surface, released: set[str], offered: set[str]) -> Iterator[str]:
    promised = released | offered
    unseen = set(offered)
    for item, exports in surface.exports(map(crate_of, promised)).items():
        paths = {export.path for export in exports}
        visible = [export.path for export in exports if not export.hidden]
        unseen -= set(visible)
        for path in visible:
            leads_to_offer = item.kind == "module" and any(each.startswith(path + "::") for each in offered)
            if path not in promised and not leads_to_offer:
                yield f"{item.place}: {path} is public, but neither released nor offered"
        if not visible or not paths & promised:
            continue
        if not paths & released:
            yield from inextensible(visible[0], item)
        for name, member in item.members(hidden=False):
            member_paths = {path + name for path in paths}
            unseen -= member_paths
            if member_paths & released:
                continue
            if (paths | member_paths) & offered:
                yield from inextensible(visible[0] + name, member)
            else:
                yield f"{member.place}: {visible[0]}{name} is public, but neither released nor offered"
    for path in sorted(unseen):
        yield f"{PAGE}: {path} is offered, but is hidden or does not exist"
    for path in sorted(Release(surface, released, offered).unnamed):
        yield f"{PAGE}: {path} is internal, but occurs in the signature of an offered item"


def inextensible(path: str, item: Item) -> Iterator[str]:
    if item.is_exhaustive() and (item.kind != "variant" or untag(item.inner["kind"])[0] == "struct"):
        yield f"{item.place}: {path} is offered, but could never grow. Mark it #[non_exhaustive]"
