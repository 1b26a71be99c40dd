"""The stages of `make test` and `make test-all`. `make check` narrows those of `make test`."""

import os
import shlex
from collections.abc import Iterable

from .processes import CARGO, TARGET
from .stages import Stage

QUICK = shlex.quote(str(TARGET / "debug"))
OPTIMISED = shlex.quote(str(TARGET / "release"))
KINDS = ["", "overlay", "downloads", "swarm", "years"]
BROWSERS = "chromium chromium-headless-shell firefox-esr"
NOT_LONG = "--grep-invert=@long|firefox .*@firefox-long"
TOOLS = f"{BROWSERS} iproute2 ethtool nftables openssl postgresql-15 python3-psycopg flake8 mypy shellcheck"


def simulate(kinds: Iterable[str], seeds: str, programs: str = QUICK) -> str:
    """The command for these kinds of simulation. The empty kind is the rotation of store, SQL and pools."""
    # The simulator's own tests run the first seeds.
    command = f"{programs}/rockpool-sim --brief --twice 7 --from 41 --seeds {seeds}"
    return "; ".join(f"{command} --kind {kind}" if kind else command for kind in kinds)


def browse(specs: Iterable[str], programs: str = QUICK) -> str:
    return f'ROCKPOOL_BIN_DIR={programs} ROCKPOOL_TAB_MIB="${{MIB:-}}" npm test --silent -- {shlex.join(specs)}'


TEST_DURATION = "55 minutes the first time, and 30 once everything is built"
TEST = [
    Stage("setup", "installing the compilers and Node.js", "scripts/setup; scripts/node-modules", 2),
    Stage(
        "tools", "installing browsers, PostgreSQL and linters",
        f"scripts/lab {TOOLS} || echo 'Going on: the stages that need them will say so.'", 3, ("setup",), "apt",
    ),
    Stage("prepare", "compiling RocksDB and the pages", "scripts/prepare debug", 7, ("setup",)),
    Stage("build", "compiling the programs and their tests", "scripts/test build", 15, ("prepare",)),
    Stage(
        "format", "rustfmt",
        f"{CARGO} fmt --all --check; {CARGO} fmt --manifest-path peer/desktop/Cargo.toml --check", 1, (), "tools",
    ),
    Stage(
        "lint", "linting TypeScript, Python and shell; testing the test tools",
        "npm run --silent check; scripts/lint-new; scripts/api test; "
        "PYTHONPATH=tests python3 -B -m unittest --buffer runner.self_test",
        15, ("prepare", "tools"), "tools",
    ),
    Stage(
        "clippy", "clippy, which also type-checks the released Rust API",
        f"{CARGO} clippy --locked --workspace --all-targets -- -D warnings", 25, ("setup",), "cargo",
        # It would hold Cargo's lock, and the tests would wait for it.
        after=("prepare", "build"),
    ),
    Stage("api", "rustdoc, and that the Rust API has not grown", "scripts/api check", 5, ("clippy",), "cargo"),
    Stage("doctests", "the documentation's examples", f"{CARGO} test --locked --workspace --doc", 3, ("build",), "cargo"),
    Stage(
        "simulator", "seeded simulations",
        simulate(KINDS, '"${SEEDS:-20}"'), 25, ("build",), "simulator",
    ),
    Stage(
        "unit", "Rust tests, from modules to real processes",
        "scripts/test rust --omit-long", 13, ("build", "tools"), files_in_memory=True,
    ),
    Stage(
        "browsers", "the pages in Chromium and Firefox",
        browse(os.environ.get("ONLY", "").replace(",", " ").split() or [NOT_LONG]), 8, ("build", "tools"), files_in_memory=True,
    ),
    Stage(
        "sqldiff", "generated SQL, compared with PostgreSQL",
        f"scripts/sqldiff --node {QUICK}/rockpool-node --minutes 0.4 --seed 1 --cases 10 --differences 1", 1, ("build", "tools"),
    ),
    Stage(
        "faults", "fault injection on real nodes, which must first detect a lying disk",
        f"{QUICK}/rockpool-storm --minutes 0 --nodes 3 --lying-disk --expect-anomaly; {QUICK}/rockpool-storm --minutes 1",
        2, ("build",),
    ),
]

TEST_ALL = [
    Stage("build", "compiling the optimised programs", "make web build", 30),
    Stage(
        "lto", "compiling the packages' programs while other stages wait",
        f"{CARGO} build --profile lto --locked --workspace --bin rockpool --bin rockpool-node", 0, ("build",), "cargo",
    ),
    *(
        Stage(name, description, command, minutes, ("build",))
        for name, description, command, minutes in [
            # New seeds come first: they are the likeliest to need a fix, which repeats all stages.
            ("campaign", "simulations from new seeds", "make campaign MINUTES=2", 3),
            ("storm", "fault injection on real nodes", "make storm MINUTES=2", 3),
            ("years", "histories of a pool on real processes", "make years MINUTES=3", 5),
            ("kills", "kills during real transfers", "make kills KILLS=50", 4),
            ("sqldiff", "generated SQL from new seeds", "make sqldiff MINUTES=2", 3),
            ("demo", "the demo, on both stores", "make demo PROFILE=release; make demo PROFILE=release STORE=postgres", 3),
            ("upgrade", "a rolling upgrade from the last release, and back", "make upgrade", 15),
            ("store", "the services and stateless nodes on PostgreSQL", "make test-store", 15),
            ("nat", "devices behind every kind of NAT", "make nat", 30),
            ("interop", "other WebRTC stacks", "make interop MIB=32", 8),
            ("clients", "PostgreSQL drivers and ORMs", "make clients", 8),
            ("audit", "advisories about dependencies", "scripts/audit --strict-if-online", 4),
            ("acme", "certificates from an ACME server", "make acme", 2),
            (
                "browsers", "the optimised pages and tab, in the full browsers",
                f"make web; scripts/lab {TOOLS}; ROCKPOOL_ALL_CASES=1 {browse([], OPTIMISED)}", 10,
            ),
            (
                "unit", "all Rust tests with all their cases, on a disk; the end-to-end ones on these programs",
                f"scripts/prepare debug; scripts/test build; ROCKPOOL_BIN_DIR={OPTIMISED} ROCKPOOL_ALL_CASES=1 "
                "scripts/test rust", 30,
            ),
            ("simulator", "more seeds of each kind of simulation", simulate(KINDS, "200", OPTIMISED), 3),
            ("mutants", "planted bugs, which the simulator must find", "make mutants", 20),
            ("desktop", "the desktop app", "make desktop-test", 12),
            ("install", "the README's installation; packages from a new clone", "make install-test ONLY=readme,prebuilt", 4),
        ]
    ),
    Stage("packages", "packages and images on minimal Debian machines", "make dist-test", 10, ("lto",)),
    Stage("home", "setup for each case, and a phone that joins", "make dist-test ONLY=home", 10, ("lto",)),
    Stage("cargo-install", "cargo install --git of both programs", "make install-test ONLY=cargo", 50, after=("packages",)),
]

# The stages of `make test-all` that must run again after a change below these paths. The longest match counts.
# A change anywhere else repeats them all.
USED_ONLY_BY = {
    ".ci/": "",
    **{f"{page}.md": "install packages" for page in ["ARCHITECTURE", "CHANGELOG", "CONTRIBUTING", "README", "SECURITY"]},
    "bench/": "unit",
    "docs/": "install packages",
    "docs/guide/install.md": "install packages home cargo-install",
    "docs/operating/": "install packages store unit",
    "docs/reference/sql": "install packages sqldiff",
    "peer/desktop/": "desktop packages audit",
    "scripts/acme": "acme",
    "scripts/audit": "audit",
    "scripts/fresh": "",
    "scripts/mutants": "mutants",
    "scripts/packaging/": "install packages cargo-install desktop",
    "scripts/release-build": "upgrade",
    "scripts/test-store": "store",
    "scripts/upgrade": "upgrade",
    "sqlnode/tests/": "store unit",
    "tests/api/": "",
    "tests/clients/": "clients unit",
    "tests/compat/": "unit",
    "tests/desktop/": "desktop packages",
    "tests/dist/": "install packages home cargo-install",
    "tests/e2e/": "demo store nat interop clients unit storm kills",
    "tests/e2e/tests/": "store unit",
    "tests/fuzz/": "unit",
    "tests/interop/": "interop",
    "tests/repo/": "unit",
    "tests/runner/": "unit",
    # A stage's own command is always compared.
    "tests/runner/plans.py": "",
    "tests/sim/": "simulator campaign mutants storm unit",
    "tests/sqldiff/": "sqldiff",
    "tests/storm/": "storm unit",
    "tests/web/": "browsers demo",
    "tests/years/": "simulator years mutants unit",
    "tests/web/tone.ogg": "browsers unit",
}
