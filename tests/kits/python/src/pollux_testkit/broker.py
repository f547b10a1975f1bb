"""The process of a broker."""

import json
import os
import selectors
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack

BUNDLED_EXECUTABLE = os.path.join(os.path.dirname(__file__), "bin", "pollux")
# Otherwise the first member of each group waits for three seconds.
_TEST_SETTINGS = {"group.initial.rebalance.delay.ms": 0, "group.streams.initial.rebalance.delay.ms": 0}


class StartError(RuntimeError):
    """The broker has not started. The message includes the broker's log."""


class Pollux(AbstractContextManager["Pollux"]):
    """A running broker. It stops at `close`, at the end of a `with` block, or with this process."""

    bootstrap_servers: str
    """The value for `bootstrap.servers` of a client."""

    def __init__(
        self,
        settings: Mapping[str, object] | None = None,
        *,
        nodes: int = 1,
        arguments: Sequence[str] = (),
        executable: str | os.PathLike[str] | None = None,
        timeout: float = 60,
    ) -> None:
        """Starts the broker, and returns when it serves clients.

        `settings` are those of Kafka or Pollux, and `arguments` are those of `pollux start`. `timeout` is in seconds.
        """
        if not isinstance(settings or {}, Mapping):
            raise TypeError(f"settings must be a mapping such as {{'num.partitions': 3}}, not {settings!r}")
        if isinstance(arguments, str):
            raise TypeError(f"arguments must be a list such as {arguments.split()!r}, not a string")
        program = os.fspath(executable or os.environ.get("POLLUX_BIN") or BUNDLED_EXECUTABLE)
        options = [_option(name, value) for name, value in {**_TEST_SETTINGS, **(settings or {})}.items()]
        command = [program, "start", "--ephemeral", f"--nodes={nodes}", *options, *arguments]
        self._last_log: str | None = None
        with ExitStack() as resources:
            self._log = resources.enter_context(tempfile.TemporaryFile())
            try:
                process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=self._log)
            except OSError as error:
                advice = "set POLLUX_BIN to the path of pollux, or unset it to use the executable of this package"
                raise StartError(f"cannot run {program}: {error.strerror}; {advice}") from error
            self._process = resources.enter_context(process)
            resources.callback(process.kill)
            self.bootstrap_servers = self._read_address(program, timeout)
            self._resources = resources.pop_all()

    def log(self) -> str:
        """What the broker has logged so far."""
        if self._last_log is not None:
            return self._last_log
        descriptor = self._log.fileno()
        # The broker shares the position of this file, so a read must not move it.
        return os.pread(descriptor, os.fstat(descriptor).st_size, 0).decode(errors="replace")

    def close(self) -> None:
        """Stops the broker, and waits for its end. The broker limits the time of its own stop."""
        with self._resources:
            self._process.terminate()
            self._process.wait()
            self._last_log = self.log()

    def __exit__(self, *exception: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<Pollux {getattr(self, 'bootstrap_servers', 'not started')}>"

    def _read_address(self, program: str, timeout: float) -> str:
        def failure(fault: str) -> StartError:
            if log := self.log():
                return StartError(f"{program} {fault}. Its log:\n{log}")
            return StartError(f"{program} {fault}. Its log is empty, which a full TMPDIR can cause")

        output = self._process.stdout
        assert output is not None
        with selectors.DefaultSelector() as selector:
            selector.register(output, selectors.EVENT_READ)
            if not selector.select(timeout):
                raise failure(f"was not ready after {timeout} s")
        line = output.readline().decode(errors="replace")
        if not line:
            raise failure("has ended before it was ready")
        try:
            return json.loads(line)["bootstrap"]
        except (ValueError, KeyError, TypeError):
            raise failure(f"has printed {line!r} instead of its address") from None


def _option(name: str, value: object) -> str:
    return f"--set={name}={json.dumps(value) if isinstance(value, bool) else value}"
