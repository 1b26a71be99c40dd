"""Records a workspace of two small crates, changes it, and expects each break and each new item to be named."""

import copy
import os
import tempfile
import unittest
from pathlib import Path

import check
import probe
import record
from generate import Release
from promises import PAGE, RELEASES, offered_paths, released_paths
from surface import Surface
from workspace import Failure, Workspace

MOVED = "pub struct Moved { pub a: u8 } impl Moved { pub fn get(&self, _: &str) -> &u8 { &self.a } }"
LIBRARY = MOVED + """
pub use rockpool_plan::{Plan, nested::*};
#[doc(hidden)] pub use Moved as Former;
pub enum Colour { Red, Mixed { parts: u8 } }
pub struct Point { pub x: u8 }
#[non_exhaustive] pub struct Open { pub name: String }
pub struct Handle(std::marker::PhantomData<u8>);
#[derive(Clone)] pub struct Wrapper<'a, T = u8>(pub &'a T);
pub const LIMIT: u16 = 1;
pub fn plain(_: u32) {}
pub const fn constant() {}
pub fn generic<T: Clone>(_: T, _: impl Into<u8>) {}
pub async fn sendable() { /* body */ }
pub async fn local(_: std::rc::Rc<u8>) {}
pub trait Required: Send { type Key: Ord; fn key(&self) -> Self::Key; /* required */ }
pub trait Dynamic { fn run(&self) {} /* dynamic */ }
pub trait Derived: Sync {}
pub trait Bounded { type Item: Default; }
pub trait Provided { fn optional(&self) {} }
"""
INTERNAL = """
mod private { pub struct Plan; impl Plan { pub fn cost(_: i8) {} } }
pub use private::Plan;
pub mod nested { pub fn globbed() {} }
pub fn internal(_: i16) {}
"""
BREAKS = {
    "Colour": ("Red,", "Red, Blue,"),
    "Colour::Mixed": ("parts: u8", "parts: u8, more: u8"),
    "Point": ("x: u8", "x: u8, pub y: u8"),
    "Open.name": ("name: String", "name: Box<String>"),
    "Handle": ("PhantomData<u8>", "PhantomData<*const u8>"),
    "Wrapper": ("#[derive(Clone)]", ""),
    "Former": ("Moved as Former", "Point as Former"),
    "Moved::get": ("get(&self, _: &str) -> &u8", "get<'a>(&'a self, _: &'a str) -> &'a u8"),
    "LIMIT": ("u16", "u64"),
    "plain": ("u32", "u64"),
    "constant": ("const fn", "fn"),
    "generic": ("T: Clone", "T: Copy"),
    "sendable": ("/* body */", "local(0.into()).await"),
    "Required": ("/* required */", "fn more(&self);"),
    "Dynamic": ("/* dynamic */", "fn each<T>(&self) {}"),
    "Derived": ("Derived: Sync", "Derived"),
    "Bounded::Item": ("Item: Default", "Item"),
    "Provided": ("optional(&self) {}", "optional(&self);"),
    "Plan::cost": ("i8", "i64"),
    "globbed": ("globbed", "renamed"),
}


class ApiTest(unittest.TestCase):
    root: Path
    workspace: Workspace
    release: Release
    inexpressible: list[str]

    @classmethod
    def write(cls, files: dict[str, str]) -> None:
        for name, text in files.items():
            (cls.root / name).parent.mkdir(parents=True, exist_ok=True)
            (cls.root / name).write_text(text)

    @classmethod
    def setUpClass(cls) -> None:
        scratch = tempfile.TemporaryDirectory()
        cls.addClassCleanup(scratch.cleanup)
        cls.root = Path(scratch.name)
        os.environ["CARGO_TARGET_DIR"] = str(cls.root / "target")
        package = '[package]\nname = "{}"\nedition = "2024"\n[dependencies]\n'
        cls.write({
            "rust-toolchain.toml": (Path(__file__).resolve().parents[3] / "rust-toolchain.toml").read_text(),
            "Cargo.toml": '[workspace]\nresolver = "3"\nmembers = ["api", "plan"]\ndependencies.api.path = "api"\n',
            "api/Cargo.toml": package.format("api") + 'rockpool-plan.path = "../plan"\n',
            "api/src/lib.rs": LIBRARY,
            "plan/Cargo.toml": package.format("rockpool-plan"),
            "plan/src/lib.rs": INTERNAL,
            "tests/api/Cargo.toml": "",
            f"{RELEASES}/lib.rs": "",
        })
        cls.workspace = Workspace(cls.root)
        cls.workspace.output("cargo", "generate-lockfile", "--quiet", "--offline")
        cls.release, cls.inexpressible = record.describe(cls.workspace)
        record.store(cls.root, "first", cls.release)

    def change(self, library: str, internal: str = INTERNAL, offered: str = "") -> None:
        rows = "".join(f"| `api::{path}` | |\n" for path in offered.split())
        page = f"# API\n\n## Offered\n{rows}\n## Internal\n| `api::added` | |\n"
        self.write({"api/src/lib.rs": library, "plan/src/lib.rs": internal, PAGE: page})

    def problems(self) -> set[str]:
        found = check.problems(Surface(self.workspace.document(lint=True)), released_paths(self.root), offered_paths(self.root))
        return {problem.split()[1].removeprefix("api::") for problem in found}

    def breaks(self) -> set[str]:
        found = probe.remove_failing(copy.deepcopy(self.release), self.workspace)
        return {error.partition(": ")[0].removeprefix("api::") for error in found}

    def test_each_kind_of_break_fails_to_compile(self) -> None:
        self.assertEqual(self.inexpressible, [])
        library, internal = LIBRARY, INTERNAL
        for old, new in BREAKS.values():
            library, internal = library.replace(old, new), internal.replace(old, new)
        self.change(library, internal)
        self.assertEqual(self.breaks(), set(BREAKS))

    def test_items_may_move_to_an_internal_crate_which_may_change(self) -> None:
        self.change(LIBRARY.replace(MOVED, "pub use rockpool_plan::Moved;"), INTERNAL.replace("i16", "i32") + MOVED)
        self.assertEqual(self.breaks(), set())
        self.assertEqual(self.problems(), set())

    def test_new_items_are_refused_unless_hidden(self) -> None:
        library = LIBRARY.replace("name: String", "name: String, pub age: u8") + """
            pub fn added() {}
            pub use {Point as Second, internal::Leaked};
            #[doc(hidden)] pub mod internal { pub struct Leaked; pub struct Shared; }
            impl Point { pub fn x() {} #[doc(hidden)] pub fn shared() {} }
            #[doc(hidden)] impl Point { pub fn also_shared() {} }
        """
        self.change(library, INTERNAL.replace("nested {", "nested { pub fn more() {}") + "impl Plan { pub fn rows() {} }")
        self.assertEqual(self.problems(), {"added", "Second", "Leaked", "Open.age", "Point::x", "more", "Plan::rows"})

    def test_offered_items_must_exist_and_be_extensible(self) -> None:
        self.change(LIBRARY + """
            pub enum Closed { A }
            pub struct Literal { pub a: u8 }
            pub mod new {
                pub struct Private(());
                #[non_exhaustive] pub enum Event { A, B { a: u8 }, #[non_exhaustive] C { a: u8 } }
            }
        """, offered="Closed Literal new::Private new::Event Point Absent")
        self.assertEqual(self.problems(), {"Closed", "Literal", "new::Event::B", "Absent"})

    def test_offered_items_must_not_use_internal_types(self) -> None:
        self.change(LIBRARY + "#[doc(hidden)] pub struct Shared; pub fn make(_: Point) -> Shared { Shared }", offered="make")
        self.assertEqual(self.problems(), {"Shared"})

    def test_a_release_with_a_page_promises_only_its_offers(self) -> None:
        self.change(LIBRARY + """
            pub struct Client(());
            impl Client { pub fn at(_: Point) {} #[doc(hidden)] pub fn shared() {} }
            impl Point { pub fn norm() {} }
            #[doc(hidden)] pub fn shared() {}
        """, offered="Client Point::norm")
        release, inexpressible = record.describe(self.workspace)
        self.assertEqual((release.items, inexpressible), (["api::Client ::at", "api::Point ::norm"], []))

    def test_a_broken_link_fails_every_time(self) -> None:
        self.change("/// See [`Nowhere`].\n" + LIBRARY)
        for _ in range(2):
            self.assertRaisesRegex(Failure, "unresolved link to `Nowhere`", self.problems)

    def test_nothing_is_compiled_after_clippy_or_documented_twice(self) -> None:
        def written(pattern: str) -> dict[Path, int]:
            files = {file: file.stat().st_mtime_ns for file in self.root.glob(pattern)}
            self.assertTrue(files)
            return files

        self.change(LIBRARY)
        self.workspace.output("cargo", "clippy", "--quiet", "--workspace", "--all-targets", "--", "-D", "warnings")
        compiled = written("target/debug/deps/*.rmeta")
        self.problems()
        documented = written("target/doc/[a-z]*.json")
        self.problems()
        self.assertEqual((written("target/debug/deps/*.rmeta"), written("target/doc/[a-z]*.json")), (compiled, documented))
