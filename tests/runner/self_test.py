"""Tests of the runner: above all, that it cannot report a failure or a skip as a pass."""

import contextlib
import io
import subprocess
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from . import changes, plans, processes, rust_tests, stages, workspace
from .resume import Progress
from .stages import Result, Stage

RUST_TESTS = """
#[test] fn passes() {}
#[test] fn fails() { panic!("the reason") }
#[test] fn skips() { eprintln!("skipped: no network") }
#[test] #[cfg_attr(test, ignore)] fn ignored() {}
#[test] fn exits_early() { std::process::exit(0) }
#[test] fn hangs() { loop { std::thread::park() } }
"""


class Runner(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def statuses(self, *plan):
        return [result.status for result in stages.run(plan, self.folder).values()]

    def test_a_failure_stops_only_the_stages_that_need_it(self):
        found = self.statuses(
            Stage("a", "", "false | cat; true", 1),
            Stage("b", "", "true", 1, ("a",), "other"),
            Stage("c", "", "true", 1, ("b",)),
            Stage("d", "", "echo '3 passed, 0 failed, 0 skipped'", 1, after=("a", "absent")),
        )
        self.assertEqual(found, ["FAILED", "not run", "not run", "passed"])

    def test_a_failed_test_is_named_again_at_the_end(self):
        results = stages.run([Stage("a", "", "echo '  1) [firefox] chat'; seq 500; false", 1)], self.folder)
        with contextlib.redirect_stdout(io.StringIO()) as printed:
            stages.print_failures(results, self.folder)
        self.assertEqual(printed.getvalue(), "a: 1) [firefox] chat\n")

    def test_lanes_run_side_by_side(self):
        subprocess.run(["mkfifo", self.folder / "pipe"], check=True)
        reader = Stage("a", "", f"timeout 300 cat {self.folder}/pipe", 1)
        writer = Stage("b", "", f"timeout 300 tee {self.folder}/pipe", 1, lane="other")
        self.assertEqual(self.statuses(reader, writer), ["passed", "passed"])

    def test_a_skip_is_reported_and_fails_in_ci(self):
        for line in ["   Skipped: no browser", "  2 skipped", "5 passed, 0 failed, 1 skipped"]:
            for in_ci, status in [(False, "skipped"), (True, "FAILED")]:
                with mock.patch.object(processes, "IN_CI", in_ci):
                    self.assertEqual(self.statuses(Stage("a", "", f"echo '{line}'; echo 9 passed", 1)), [status])

    def test_each_ending_of_a_rust_test(self):
        program = str(self.folder / "tests")
        subprocess.run(["rustc", "--test", "-o", program, "-"], input=RUST_TESTS, text=True, check=True)
        crate = workspace.Crate("crate", self.folder, frozenset(), frozenset())
        for name, status, note in [
            ("passes", "passed", ""),
            ("fails", "FAILED", "the reason"),
            ("skips", "skipped", "no network"),
            ("ignored", "skipped", "ignored"),
            ("exits_early", "FAILED", "exit status 0"),
            ("hangs", "FAILED", "stopped after"),
        ]:
            with mock.patch.object(rust_tests, "TIMEOUT_S", 0.1 if name == "hangs" else 600):
                result = rust_tests.run_one(rust_tests.Test(crate, program, name))
            self.assertEqual(result.status, status, name)
            self.assertIn(note, result.note)

    def test_long_tests_are_omitted_and_must_exist(self):
        one, other = workspace.read_crates()[:2]
        tests = [rust_tests.Test(crate, "", name) for crate, name in [(one, "a"), (one, "b"), (other, "c"), (other, "d")]]
        self.enterContext(mock.patch.object(rust_tests, "LONG", self.folder / "long.txt"))
        rust_tests.LONG.write_text(f"\ufeff{one.name}\tb # why\r\n\r\n{other.name} c", encoding="utf-8")
        for omit_long, expected in [(False, "ab"), (True, "a")]:
            self.assertEqual([it.name for it in rust_tests.select(tests, [one.name], "", omit_long)], list(expected))
        with self.assertRaisesRegex(SystemExit, f"do not exist: {other.name} c"):
            rust_tests.select(tests[:2], [], "", True)

    def test_progress_holds_only_for_the_same_content(self):
        self.enterContext(contextlib.chdir(self.folder))
        subprocess.run(["git", "init", "--quiet"], check=True)
        plan = [Stage(name, "", "true", 1) for name in "abc"]

        def load():
            return Progress(Path(".git/progress.json"), plan, {"script": "a", "script-b": "b"})

        def passed():
            return "".join(filter(load().has_passed, "abc"))

        for changed, kept in [("source", ""), ("script-a", "b"), ("script-b", "a")]:
            for name, status in zip("abc", ["passed", "passed", "skipped"]):
                load().record(name, Result(status))
            self.assertEqual(passed(), "ab")
            running = load()
            Path(changed).write_text("new")
            running.record("a", Result("passed"))
            self.assertEqual(passed(), kept, changed)
        with mock.patch.dict("os.environ", NEW="other programs"):
            self.assertEqual(passed(), "")
        plan[0] = Stage("a", "", "another command", 1)
        self.assertEqual(passed(), "")

    def test_paths_of_the_long_stages_exist(self):
        for prefix, names in plans.USED_ONLY_BY.items():
            self.assertTrue(list(Path().glob(f"{prefix}*")), prefix)
            self.assertLessEqual(set(names.split()), {stage.name for stage in plans.TEST_ALL})

    def test_check_follows_dependencies(self):
        crates = workspace.read_crates()
        self.assertLessEqual(changes.SYSTEM_TESTS | set(changes.SIMULATIONS), {crate.name for crate in crates})
        for file, included, excluded in [
            ("sqlnode/lang/executor/src/lib.rs", "rockpool-sql rockpool-session sql clippy", "rockpool-types rockpool-peer npm"),
            ("peer/core/src/lib.rs", "rockpool-peer-core rockpool-peer swarm", "rockpool-sql rockpool-e2e"),
            ("sqlnode/server/pgwire/src/lib.rs", "rockpool-sqlnode", "rockpool-sql"),
            ("engine/core/tests/it/main.rs", "rockpool-engine", "rockpool-runtime"),
            ("tests/e2e/tests/it/main.rs", "rockpool-e2e", "rockpool-bench"),
            ("tests/web/talk.spec.ts", "tests/web/talk.spec.ts", "clippy"),
            ("Cargo.lock", "rockpool-types rockpool-sctp rockpool-repo", "npm"),
            ("tests/sim/src/lib.rs", "rockpool-sim store swarm", "rockpool-sql"),
            ("README.md", "rockpool-repo", "clippy npm"),
        ]:
            words = {word.strip(";") for stage in changes.plan([file], crates)[0] for word in stage.command.split()}
            self.assertEqual((set(included.split()) - words, set(excluded.split()) & words), (set(), set()), file)
