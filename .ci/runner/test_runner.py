"""Runs a copy of .ci/run on tables of fake steps."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path


class Runner(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        shutil.copytree(Path(__file__).parents[1], self.root / ".ci")

    def play(self, table: str, status: int, *words: str, executable: str = "") -> str:
        """Returns the output. The steps leave their marks in the file `trace`."""
        (self.root / ".ci/checks.toml").write_text(table)
        (self.root / "trace").write_text("")
        command = ["bash", str(self.root / ".ci/run"), *words]
        environment = {**os.environ, "POLLUX_BIN": executable}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, status, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def trace(self) -> list[str]:
        return (self.root / "trace").read_text().replace(f"{self.root}/", "").split()

    def test_needs_run_once_and_first(self) -> None:
        table = """
            all.beside = ["a", "b", "build"]
            build = { minutes = 9, executable = "built", ci = ["echo build >>trace"] }
            other = { campaign-minutes = 9, executable = "other", campaign = ["true"] }
            a = { minutes = 9, needs = ["build"], ci = ["echo $POLLUX_BIN >>trace"] }
            b = { minutes = 9, needs = ["build"], ci = ["true"], campaign-minutes = 9, campaign = ["echo b >>trace"] }
        """
        for words, executable, trace in [
            ([], "/bin/sh", ["build", "built"]),
            (["a"], "", ["build", "built"]),
            (["a"], "/bin/sh", ["/bin/sh"]),
            (["other", "a"], "", ["other"]),
            (["b", "--campaign", "--no-needs"], "", ["b"]),
        ]:
            self.play(table, 0, *words, executable=executable)
            self.assertEqual(self.trace(), trace)

    def test_a_failure_hides_no_other_verdict_and_comes_last(self) -> None:
        table = """
            all.in-turn = ["bad", "dependent", "good"]
            bad = { minutes = 9, ci = ["echo the reason; false | cat; echo no >>trace", "echo next >>trace"] }
            dependent = { minutes = 9, needs = ["bad"], ci = ["echo no >>trace"] }
            good = { minutes = 9, ci = ["echo good >>trace; echo second try: pollux: a case"] }
        """
        output = self.play(table, 1)
        self.assertEqual(self.trace(), ["next", "good"])
        self.assertRegex(output, "timeout of Pollux: 1\n    good: a case\n.*Kafka: 0")
        self.assertRegex(output, "the reason\nthe step bad has failed.*\n\n.*\nsteps: 1 passed, 2 failed\n$")

    def test_a_deadline_ends_the_processes_of_its_step_and_no_others(self) -> None:
        table = """
            all.beside = ["hang", "watch"]
            hang = { minutes = 0.1, ci = ["setsid -f sh -c 'echo $$ >trace; exec sleep 300'; sleep 300"] }
            watch = { minutes = 2, ci = ["until [ -s trace ] && ! kill -0 $(<trace); do sleep 0.2; done"] }
        """
        output = self.play(table, 1)
        self.assertIn("the step hang has reached its deadline", output)
        self.assertIn("watch: passed", output)

    def test_all_that_is_missing_is_named_before_any_step(self) -> None:
        table = """
            all.in-turn = ["a", "b", "c"]
            a = { minutes = 9, ci = ["echo a >>trace"] }
            b = { minutes = 9, requires = "fail a tool", ci = ["true"] }
            c = { minutes = 9, requires = "fail another", ci = ["true"] }
        """
        self.assertIn("- a tool (for b)\n- another (for c)", self.play(table, 2))
        self.assertEqual(self.trace(), [])

    def test_a_wrong_table_is_refused(self) -> None:
        for line, complaint in [
            ('a.needs = ["a"]', "cycle"),
            ('a.needs = ["b"]', "no step b"),
            ("a.typo = 1", "typo"),
            ("a.quiet = true", "quiet machine"),
            ('a.campaign = ["true"]', "no deadline"),
            ('b = { minutes = 1, ci = ["true"] }', "does not contain it"),
        ]:
            self.assertIn(complaint, self.play(f'all.beside = ["a"]\na.minutes = 1\na.ci = ["true"]\n{line}', 2))


if __name__ == "__main__":
    unittest.main()
