"""Runs programs, and waits for conditions."""

import os
import re
import stat
import subprocess
import time
from collections.abc import Callable, Generator
from contextlib import contextmanager
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import IO
from urllib.request import ProxyHandler, build_opener

HW_CONFIGS = Path(__file__).resolve().parents[2] / "hw-configs"
DEADLINE_SECONDS = 240
POLL_SECONDS = 0.3
# What a node logs after a panic, or when one of its processes ends unasked.
CRASH = re.compile('panicked|"target":"panic"|a process of the node')

Word = str | Path


def package(pattern: str) -> Path:
    (found,) = Path(os.environ["POLLUX_PACKAGES"]).glob(pattern)
    return found


def attempt(*words: Word, stdin: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run(words, input=stdin, capture_output=True, text=True, timeout=DEADLINE_SECONDS, check=False)


def succeeds(*words: Word) -> bool:
    return attempt(*words).returncode == 0


def run(*words: Word, stdin: str = "") -> str:
    result = attempt(*words, stdin=stdin)
    assert result.returncode == 0, f"{words}: exit code {result.returncode}\n{result.stdout}{result.stderr}"
    return result.stdout


def prepare_root(root: Path) -> None:
    run("mount", "-t", "proc", "proc", root / "proc")
    (root / "dev/null").unlink(missing_ok=True)
    os.mknod(root / "dev/null", stat.S_IFCHR, os.makedev(1, 3))
    (root / "dev/null").chmod(0o666)


@contextmanager
def running(*words: Word, log: IO[bytes] | None = None) -> Generator[subprocess.Popen[bytes]]:
    process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stderr=log)
    try:
        yield process
    finally:
        process.terminate()
        process.wait(DEADLINE_SECONDS)


@contextmanager
def running_node(*words: Word) -> Generator[None]:
    """Yields when the node is ready. The node must not crash, and must stop with exit code 0."""
    with NamedTemporaryFile() as file:
        try:
            with running(*words, log=file.file) as process:
                wait_for_node()
                yield
        finally:
            has_no_crash("the node", Path(file.name).read_text())
    assert process.returncode == 0, f"the node has ended with {process.returncode}"


def has_no_crash(name: str, log: str) -> None:
    print(f"==== {name}\n{log}")
    assert not CRASH.search(log), f"{name} has crashed"


def happens_within(seconds: float, condition: Callable[[], object]) -> bool:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(POLL_SECONDS)
    return True


def wait_until(what: str, condition: Callable[[], object]) -> None:
    assert happens_within(DEADLINE_SECONDS, condition), f"timed out before {what}"


def page(host: str, path: str, port: int = 9644) -> str | None:
    """The body of a successful HTTP response."""
    try:
        with build_opener(ProxyHandler({})).open(f"http://{host}:{port}{path}", timeout=10) as response:
            return response.read().decode()
    except OSError:
        return None


def wait_for_node(host: str = "127.0.0.1") -> None:
    wait_until(f"the node on {host} was ready", lambda: page(host, "/ready"))


def wait_for_restore_point() -> None:
    """Asks the address that the unit of the backup has by default."""
    sample = re.compile("^pollux_backup_point [1-9]", re.MULTILINE)
    wait_until("the backup had a restore point", lambda: sample.search(page("127.0.0.1", "/metrics", 9681) or ""))


def serves_first_record(*pollux: Word) -> None:
    run(*pollux, "topic", "create", "greetings")
    run(*pollux, "produce", "greetings", stdin="hello\n")
    has_first_record(*pollux)


def has_first_record(*pollux: Word) -> None:
    assert run(*pollux, "consume", "greetings", "--from", "start", "--count", "1") == "hello\n"
