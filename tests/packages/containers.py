"""Runs the image with runc. A bridge, a hosts file and socat stand in for the network of a container engine."""

import errno
import itertools
import json
import os
import shutil
import subprocess
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from uuid import uuid4

from programs import DEADLINE_SECONDS, Word, attempt, has_no_crash, page, run, running, succeeds, wait_until

BRIDGE = "containers"
NETWORK = "192.0.2"
CPU_PERIOD_MICROSECONDS = 100_000
HOST_NUMBERS = itertools.count(10)
WITHOUT_IO_URING = {
    "defaultAction": "SCMP_ACT_ALLOW",
    "syscalls": [{"names": ["io_uring_setup"], "action": "SCMP_ACT_ERRNO", "errnoRet": errno.EPERM}],
}


@dataclass
class Definition:
    """What a deployment says about one container. The image has the defaults."""

    dns_name: str
    image: str | None = None
    arguments: list[str] | None = None
    variables: dict[str, str] = field(default_factory=dict)
    user: dict[str, int] | None = None
    volume: str = "/var/lib/pollux"
    files: dict[str, Path] = field(default_factory=dict)
    published_ports: dict[int, int] = field(default_factory=dict)
    cpus: int | None = None
    memory_bytes: int | None = None
    # A probe is a command, or a path and a port for HTTP.
    readiness: list[str] | tuple[str, int] = ("/ready", 9644)
    liveness: tuple[str, int] | None = None
    # The command that runs in the container before its SIGTERM.
    pre_stop: list[str] | None = None


class Image:
    """The unpacked image."""

    def __init__(self, archive: Path, folder: Path) -> None:
        run("tar", "-xf", archive, "-C", folder)
        (manifest,) = json.loads((folder / "manifest.json").read_text())
        self.name: str = manifest["RepoTags"][0]
        self.entrypoint: list[str] = json.loads((folder / manifest["Config"]).read_text())["config"]["Entrypoint"]
        self.bundle = folder / "bundle"
        self.root = self.bundle / "rootfs"
        run("umoci", "unpack", "--image", f"{folder}:{self.name.split(':')[1]}", self.bundle)
        (self.root / "etc/hosts").touch()


class Container:
    """Its root is read-only, it has no capabilities and no io_uring, and each start gives it a new address."""

    def __init__(self, image: Image, definition: Definition, parent: Path) -> None:
        assert definition.image in (None, image.name)
        self.definition = definition
        self.address = ""
        self._image = image
        self._id = f"pollux-test-{uuid4()}"
        self._folder = parent / self._id
        self._hosts = parent / "hosts"
        self._process: subprocess.Popen[bytes] | None = None
        self._cleanup = ExitStack()
        self.volume = self._folder / "volume"
        self.inside: list[Word] = ["runc", "exec", self._id]
        self.pollux: list[Word] = [*self.inside, "pollux"]
        if not self._hosts.exists():
            self._hosts.write_text("127.0.0.1 localhost\n")
            self._hosts.chmod(0o644)
        # runc leaves an empty file where it has mounted one. Another container would read that as its configuration.
        shutil.copytree(image.root, self._folder / "root", symlinks=True, copy_function=os.link)
        self.empty_volume()

    def empty_volume(self) -> None:
        """An engine gives a new volume the contents and the mode of the image's folder."""
        shutil.rmtree(self.volume, ignore_errors=True)
        shutil.copytree(f"{self._image.root}{self.definition.volume}", self.volume)

    def start(self) -> None:
        self._connect()
        (self._folder / "config.json").write_text(json.dumps(self._specification()))
        with (self._folder / "log").open("w") as log:
            words = ["runc", "run", "--bundle", self._folder, self._id]
            self._process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def publish_name(self) -> None:
        others = [line for line in self._hosts.read_text().splitlines() if line.split()[1] != self.definition.dns_name]
        self._hosts.write_text("\n".join([*others, f"{self.address} {self.definition.dns_name}\n"]))

    def stop(self, signal: str = "TERM") -> int | None:
        """Signals process 1, and returns its exit code."""
        if self._process is None:
            return None
        attempt("runc", "kill", self._id, signal)
        return self.wait()

    def wait(self) -> int:
        """Returns the exit code of process 1."""
        assert self._process is not None
        code = self._process.wait(DEADLINE_SECONDS)
        self._process = None
        self._cleanup.close()
        has_no_crash(self.definition.dns_name, self.log())
        return code

    def is_ready(self) -> bool:
        probe = self.definition.readiness
        return succeeds(*self.inside, *probe) if isinstance(probe, list) else page(self.address, *probe) is not None

    def is_alive(self) -> bool:
        return self.definition.liveness is None or page(self.address, *self.definition.liveness) is not None

    def waits_for_format(self) -> None:
        wait_until("the node waited", lambda: "is not formatted, so this node waits" in self.log())
        assert self.is_alive()
        assert page(self.address, "/ready") is None
        assert not list(self.volume.iterdir())

    def log(self) -> str:
        return (self._folder / "log").read_text()

    def process_file(self, name: str) -> list[list[str]]:
        """The words of each line of a file in /proc that describes process 1."""
        pid = json.loads(run("runc", "state", self._id))["pid"]
        return [line.split() for line in Path(f"/proc/{pid}/{name}").read_text().splitlines()]

    def _connect(self) -> None:
        number = next(HOST_NUMBERS)
        self.address = f"{NETWORK}.{number}"
        run("ip", "netns", "add", self._id)
        self._cleanup.callback(run, "ip", "netns", "delete", self._id)
        run("ip", *f"link add veth{number} up master {BRIDGE} type veth peer name eth0 netns {self._id}".split())
        inside = f"address add {self.address}/24 dev eth0\nlink set eth0 up\nlink set lo up\n"
        run("ip", "-netns", self._id, "-batch", "-", stdin=inside)
        for outer, inner in self.definition.published_ports.items():
            listener = f"TCP-LISTEN:{outer},bind=127.0.0.1,reuseaddr,fork"
            self._cleanup.enter_context(running("socat", listener, f"TCP:{self.address}:{inner}"))

    def _specification(self) -> dict[str, Any]:
        definition = self.definition
        spec = json.loads((self._image.bundle / "config.json").read_text())
        spec["root"] = {"path": str(self._folder / "root"), "readonly": True}
        spec["hostname"] = definition.dns_name.split(".")[0]
        process = spec["process"]
        process["terminal"] = False
        process["capabilities"] = {}
        process["rlimits"] = [{"type": "RLIMIT_NOFILE", "soft": 1024, "hard": 4096}]
        process["user"] = definition.user or process["user"]
        process["env"] += [f"{name}={value}" for name, value in definition.variables.items()]
        if definition.arguments:
            process["args"] = self._image.entrypoint + definition.arguments
        for inside, outside in {definition.volume: self.volume, "/etc/hosts": self._hosts, **definition.files}.items():
            spec["mounts"].append({"destination": inside, "source": str(outside), "options": ["bind"]})
        linux = spec["linux"]
        linux["seccomp"] = WITHOUT_IO_URING
        next(each for each in linux["namespaces"] if each["type"] == "network")["path"] = f"/run/netns/{self._id}"
        if definition.cpus:
            quota = definition.cpus * CPU_PERIOD_MICROSECONDS
            linux["resources"]["cpu"] = {"quota": quota, "period": CPU_PERIOD_MICROSECONDS}
        if definition.memory_bytes:
            linux["resources"]["memory"] = {"limit": definition.memory_bytes}
        return spec
