"""`supervisor.py SECONDS NICE PROGRAM...` runs a program, and ends all its processes when it ends or its time is over.

This process adopts the orphans below it. So it finds those that have left their process group, and it counts the CPU
time of killed nodes. It starts no new session, because Linux applies a nice value only within one session.
"""

import contextlib
import ctypes
import os
import signal
import sys
import time
from pathlib import Path

# As for the command `timeout`.
LATE = 124
KILLED_BY_SIGNAL = 128
PR_SET_PDEATHSIG = 1
PR_SET_CHILD_SUBREAPER = 36
GRACE_SECONDS = 5
LOOK_SECONDS = 0.05
AWAITED = {signal.SIGCHLD, signal.SIGALRM, signal.SIGINT, signal.SIGTERM}


def descendants() -> dict[int, str]:
    """The names of all processes below this one, by their ids."""
    children: dict[int, dict[int, str]] = {}
    for folder in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            head, _, fields = (folder / "stat").read_text(errors="replace").rpartition(")")
            children.setdefault(int(fields.split()[1]), {})[int(folder.name)] = head.partition("(")[2]
    found: dict[int, str] = {}
    parents = [os.getpid()]
    while parents:
        below = children.pop(parents.pop(), {})
        found |= below
        parents += below
    return found


def reap() -> dict[int, int]:
    """The exit codes of the children that have ended, by their ids."""
    codes = {}
    with contextlib.suppress(ChildProcessError):
        while (ended := os.waitpid(-1, os.WNOHANG))[0]:
            code = os.waitstatus_to_exitcode(ended[1])
            codes[ended[0]] = code if code >= 0 else KILLED_BY_SIGNAL - code
    return codes


def end_descendants() -> None:
    for number in (signal.SIGTERM, signal.SIGKILL):
        end = time.monotonic() + GRACE_SECONDS
        told: set[int] = set()
        while (running := descendants()) and time.monotonic() < end:
            for pid in running.keys() - told:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, number)
            told.update(running)
            time.sleep(LOOK_SECONDS)
            reap()


def wait_for(child: int) -> int:
    while (number := signal.sigwait(AWAITED)) == signal.SIGCHLD:
        if (code := reap().get(child)) is not None:
            return code
    if number != signal.SIGALRM:
        return KILLED_BY_SIGNAL + number
    print(f"\nthese processes ran at the deadline: {', '.join(descendants().values())}", flush=True)
    return LATE


def main(seconds: str, nice: str, *program: str) -> int:
    signal.pthread_sigmask(signal.SIG_BLOCK, AWAITED)
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1)
        ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, int(signal.SIGTERM))
    # Python ignores the first two signals, and a shell ignores the others for a job in the background.
    defaults = [signal.SIGPIPE, signal.SIGXFSZ, signal.SIGINT, signal.SIGQUIT]
    child = os.posix_spawnp("nice", ["nice", "-n", nice, *program], os.environ, setsigmask=[], setsigdef=defaults)
    signal.setitimer(signal.ITIMER_REAL, float(seconds))
    code = wait_for(child)
    end_descendants()
    return code


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
