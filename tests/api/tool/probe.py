"""Compiles pins in a scratch copy of a workspace, to learn which of them hold there."""

import re
import shutil
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import source
from generate import Release
from surface import crate_of
from workspace import Failure, Workspace

ROOT_MODULE = Path(__file__).resolve().parent.parent / "releases/lib.rs"


def dependencies(release: Release, root: Path) -> list[str]:
    """The workspace's dependencies that the pins name."""
    named = {crate_of(path) for pin in release.pins for path in source.MARKED.findall(pin.code)}
    known = tomllib.loads((root / "Cargo.toml").read_text())["workspace"]["dependencies"]
    return sorted(name for name in known if name.replace("-", "_") in named)


def write(release: Release, folder: Path, shorten: bool) -> dict[tuple[str, int], source.Pin | None]:
    """Writes the release's modules, and returns the pin on each line."""
    folder.mkdir(parents=True, exist_ok=True)
    places = {}
    modules = ""
    for crate, pins in release.pins_by_crate().items():
        name, lines = crate.removeprefix("rockpool_"), source.lines(pins, shorten)
        (folder / f"{name}.rs").write_text("".join(f"{line}\n" for line, _ in lines))
        places.update({(name, number): pin for number, (_, pin) in enumerate(lines, 1)})
        modules += f"mod {name};\n"
    (folder / "mod.rs").write_text(modules)
    return places


@contextmanager
def probe_crate(root: Path, needed: list[str]) -> Iterator[Path]:
    saved = {file: file.read_text() for file in (root / "Cargo.toml", root / "Cargo.lock")}
    crate = root / "api-probe"
    (crate / "src").mkdir(parents=True)
    try:
        manifest = '[package]\nname = "api-probe"\nedition = "2024"\n[dependencies]\n'
        (crate / "Cargo.toml").write_text(manifest + "".join(f"{name}.workspace = true\n" for name in needed))
        (crate / "src/lib.rs").write_text(ROOT_MODULE.read_text().partition("// The releases.")[0] + "mod pins;\n")
        (root / "Cargo.toml").write_text(re.sub(r"(?m)^members = \[", 'members = ["api-probe", ', saved[root / "Cargo.toml"]))
        yield crate / "src/pins"
    finally:
        shutil.rmtree(crate)
        for file, text in saved.items():
            file.write_text(text)


def remove_failing(release: Release, workspace: Workspace) -> list[str]:
    """Weakens or removes pins until the rest compiles. Returns the errors of those that had no fallback."""
    removed = []
    with probe_crate(workspace.root, dependencies(release, workspace.root)) as folder:
        while True:
            places = write(release, folder, shorten=False)
            errors = workspace.errors(folder)
            if not errors:
                break
            for place, message in errors.items():
                pin = places.get(place)
                if pin is None:
                    raise Failure(f"the generated {place[0]}.rs is malformed at line {place[1]}: {message}")
                if pin.fallback is None:
                    removed.append(f"{pin.path}{pin.member}: {message}")
                pin.code, pin.fallback = pin.fallback or "", None
    release.pins = [replace(pin, fallback=None) for pin in release.pins if pin.code]
    return sorted(removed)
