"""Runs the commands of one step, and keeps their output in its log."""

import os
import subprocess
import sys
import time
from dataclasses import dataclass, field
from pathlib import Path

import supervisor
from table import Step

FOLLOW_SECONDS = 0.2
PASSED_LINES = 3
REASON_LINES = 150
LINE_LENGTH_MAX = 400


@dataclass
class Outcome:
    name: str
    # "passed", "FAILED", "LATE" or "not run".
    verdict: str = "passed"
    wall_seconds: float = 0
    cpu_seconds: float = 0
    output: str = ""
    # The end of each command's output.
    digest: list[str] = field(default_factory=list)
    reasons: list[str] = field(default_factory=list)

    @property
    def has_passed(self) -> bool:
        return self.verdict == "passed"


def last_lines(text: str, count: int) -> list[str]:
    return [line[:LINE_LENGTH_MAX] for line in text.splitlines()[-count:]]


class Execution:
    def __init__(self, step: Step, shell: list[str], logs: Path, is_followed: bool) -> None:
        """With `is_followed`, the output also appears while a command runs."""
        self._step = step
        self._shell = shell
        self._log = logs / step.name
        self._is_followed = is_followed
        self._outcome = Outcome(step.name)

    def run(self, is_campaign: bool, environment: dict[str, str]) -> Outcome:
        """A failed command does not stop the later ones. The deadline does."""
        step = self._step
        outcome = self._outcome
        is_campaign = bool(step.campaign) and (is_campaign or not step.ci)
        minutes = step.campaign_minutes if is_campaign else step.minutes
        self._log.write_text("")
        for command in step.campaign if is_campaign else step.ci:
            seconds_left = minutes * 60 - outcome.wall_seconds
            code, output = self._command(command, seconds_left, environment)
            if code == 0:
                continue
            is_late = outcome.wall_seconds >= minutes * 60
            outcome.verdict = "LATE" if is_late else "FAILED"
            why = f"has reached its deadline of {minutes:g} minutes" if is_late else f"has failed with status {code}"
            lines = [*last_lines(output, REASON_LINES), f"the step {step.name} {why} in: {command}"]
            outcome.reasons.append("\n".join(lines))
            if is_late:
                break
        return outcome

    def _command(self, command: str, seconds: float, environment: dict[str, str]) -> tuple[int, str]:
        """Returns the exit code and the output."""
        if seconds <= 0:
            return supervisor.LATE, ""
        began = time.monotonic()
        words = [sys.executable, "-BS", str(supervisor.__file__), str(seconds), str(self._step.nice), *self._shell]
        output = ""
        with self._log.open("a") as writer, self._log.open(errors="replace") as reader:
            print(f"$ {command}", file=writer, flush=True)
            reader.seek(0, os.SEEK_END)
            process = subprocess.Popen(
                [*words, command], stdin=subprocess.DEVNULL, stdout=writer, stderr=writer, env=environment
            )
            while True:
                has_ended, status, usage = os.wait4(process.pid, os.WNOHANG if self._is_followed else 0)
                output += (news := reader.read())
                if self._is_followed:
                    print(news, end="")
                if has_ended:
                    break
                time.sleep(FOLLOW_SECONDS)
        process.returncode = os.waitstatus_to_exitcode(status)
        wall_seconds = time.monotonic() - began
        cpu_seconds = usage.ru_utime + usage.ru_stime
        self._outcome.wall_seconds += wall_seconds
        self._outcome.cpu_seconds += cpu_seconds
        self._outcome.output += output + "\n"
        self._outcome.digest.append(f"$ {command} ({wall_seconds:.0f} s, CPU {cpu_seconds:.0f} s)")
        self._outcome.digest += last_lines(output, PASSED_LINES)
        return process.returncode, output
