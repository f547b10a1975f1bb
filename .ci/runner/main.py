"""Runs steps of .ci/checks.toml, each with what it needs. Without a step, it runs all that CI runs."""

import argparse
import os
import shutil
import signal
import sys
import time
from pathlib import Path

import machine
import report
from schedule import Options, Schedule
from table import WHOLE_RUN, Refusal, Table

CHECKOUT = Path(__file__).resolve().parents[2]
LOGS = CHECKOUT / "target/ci-logs"
SHELL = ["bash", str(CHECKOUT / ".ci/shell")]
REFUSED = 2


def parse_arguments() -> argparse.Namespace:
    epilog = "If POLLUX_BIN names an executable, the named steps test that one, and build no release."
    parser = argparse.ArgumentParser(prog=".ci/run", description=__doc__, epilog=epilog)
    parser.add_argument("steps", nargs="*", metavar="STEP")
    parser.add_argument("--list", action="store_true", help="show the needs, deadlines and commands, and run nothing")
    parser.add_argument("--campaign", action="store_true", help="run the steps at full size, one after the other")
    parser.add_argument("--no-needs", action="store_true", help="install and build nothing before the steps")
    return parser.parse_intermixed_args()


def given_executable() -> str:
    if not (path := os.environ.get("POLLUX_BIN")):
        return ""
    print(f"POLLUX_BIN names {path}, so only the steps executable and pgo build another")
    return os.path.abspath(path)


def run(arguments: argparse.Namespace) -> bool:
    began = time.monotonic()
    table = Table((CHECKOUT / ".ci/checks.toml").read_text())
    if arguments.list:
        print("\n".join(map(report.description, table.leaves(arguments.steps) or table.steps.values())))
        return True
    if arguments.campaign and not any(step.campaign for step in table.leaves(arguments.steps)):
        campaigns = ", ".join(name for name, step in table.steps.items() if step.campaign)
        raise Refusal(f"--campaign needs one of these steps: {campaigns}")
    names = arguments.steps or [WHOLE_RUN]
    executable = "" if WHOLE_RUN in names else given_executable()
    if executable and not shutil.which(executable) and not any(step.executable for step in table.leaves(names)):
        raise Refusal(f"{executable} is no executable: correct POLLUX_BIN, or unset it")
    os.chdir(CHECKOUT)
    schedule = Schedule(table, Options(SHELL, LOGS, arguments.campaign, not arguments.no_needs, executable))
    steps = schedule.with_needs(names)
    if not arguments.no_needs:
        machine.prepare(steps, SHELL)
    if WHOLE_RUN in names and LOGS.exists():
        shutil.rmtree(LOGS)
    LOGS.mkdir(parents=True, exist_ok=True)
    for name in names:
        schedule.run(name)
    outcomes = list(schedule.outcomes.values())
    durations = report.durations(outcomes, time.monotonic() - began)
    with (LOGS / "durations").open("a") as file:
        file.write(durations)
    print(f"{durations}\n{report.conclusion(outcomes)}")
    return all(outcome.has_passed for outcome in outcomes)


if __name__ == "__main__":
    # When this process ends, each supervisor ends the processes of its step.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    try:
        sys.exit(0 if run(parse_arguments()) else 1)
    except Refusal as refusal:
        print(f"error: {refusal}", file=sys.stderr)
        sys.exit(REFUSED)
