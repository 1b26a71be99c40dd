"""Runs cargo on a workspace."""

import json
import os
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

RUSTDOC_FLAGS = "-Z unstable-options --output-format json --document-hidden-items"


class Failure(Exception):
    """An error whose message is all that the user needs."""


class Workspace:
    def __init__(self, root: Path, flags: Sequence[str] = ()) -> None:
        self.root = root.resolve()
        self.flags = list(flags)
        self.cargo = os.environ.get("CARGO", "cargo").split()
        metadata = json.loads(self.output(*self.cargo, "metadata", "--format-version", "1", "--no-deps"))
        self.docs = Path(metadata["target_directory"]) / "doc"
        self.documented: list[str] = []
        # The libraries of the product that a Rust program can link.
        self.libraries: list[str] = []
        for package in metadata["packages"]:
            folder = Path(package["manifest_path"]).relative_to(self.root).parts[0]
            for target in package["targets"]:
                if {"lib", "rlib", "proc-macro", "cdylib"} & set(target["kind"]):
                    self.documented.append(target["name"])
                    if target["kind"] != ["cdylib"] and folder not in ("tests", "bench"):
                        self.libraries.append(target["name"])

    def output(self, *command: str) -> str:
        return subprocess.run(command, cwd=self.root, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()

    def document(self, lint: bool) -> list[Path]:
        """Returns the libraries' rustdoc JSON. `lint` denies warnings, and reuses what `cargo clippy -- -D warnings` built."""
        environment = dict(os.environ, RUSTDOC=str(Path(__file__).resolve().with_name("rustdoc-json")))
        environment["RUSTDOCFLAGS"] = RUSTDOC_FLAGS + (" -D warnings" if lint else " --cap-lints allow")
        if lint:
            sysroot = Path(self.output("rustc", "--print", "sysroot"))
            environment["RUSTC_WORKSPACE_WRAPPER"] = str((sysroot / "bin/clippy-driver").resolve())
            environment["CLIPPY_ARGS"] = "-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__"
        command = [*self.cargo, "doc", "--locked", "--workspace", "--no-deps", "--lib", "--keep-going", *self.flags]
        with self.placeholder_pages():
            run = subprocess.run(command, cwd=self.root, env=environment, stderr=subprocess.PIPE, text=True)
        if run.returncode != 0:
            raise Failure(run.stderr)
        return [self.docs / f"{name}.json" for name in self.libraries]

    @contextmanager
    def placeholder_pages(self) -> Iterator[None]:
        """Cargo skips an unchanged crate only if its index.html exists, so an empty one stands for the JSON during the run."""
        pages = {self.docs / name / "index.html": self.docs / f"{name}.json" for name in self.documented}
        try:
            for page, described in pages.items():
                page.unlink(missing_ok=True)
                if described.exists():
                    page.parent.mkdir(exist_ok=True)
                    page.touch()
                    os.utime(page, ns=(described.stat().st_mtime_ns,) * 2)
            yield
        finally:
            for page in pages:
                page.unlink(missing_ok=True)

    def errors(self, folder: Path) -> dict[tuple[str, int], str]:
        """Type-checks the libraries, and returns the errors in `folder` by file stem and line."""
        command = [*self.cargo, "check", "--workspace", "--lib", "--message-format", "json", *self.flags]
        run = subprocess.run(command, cwd=self.root, capture_output=True, text=True)
        found: dict[tuple[str, int], str] = {}
        rendered = ""
        for line in run.stdout.splitlines():
            message = json.loads(line).get("message")
            if message and message["level"] == "error":
                rendered += message["rendered"]
                for span in message["spans"]:
                    file = self.root / span["file_name"]
                    if span["is_primary"] and file.parent == folder:
                        found.setdefault((file.stem, span["line_start"]), message["message"])
        if run.returncode != 0 and not found:
            raise Failure(rendered + run.stderr)
        return found
