"""The fixtures that several files use."""

import os
from collections.abc import Callable, Generator
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from containers import BRIDGE, NETWORK, Container, Definition, Image
from programs import package, run

# Booting needs the root that `fresh-root` makes.
collect_ignore = [] if "POLLUX_FRESH_ROOT" in os.environ else ["test_service.py"]


@pytest.fixture(scope="session", autouse=True)
def network() -> None:
    # Outside the namespaces of `run`, the mounts and links of the tests would change the host.
    if os.getppid() != 1 or run("ip", "link", "show", "up"):
        pytest.exit("start these tests with tests/packages/run")
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    commands = f"link set lo up\nlink add {BRIDGE} up address 02:00:00:00:00:01 type bridge\n"
    run("ip", "-batch", "-", stdin=f"{commands}address add {NETWORK}.1/24 dev {BRIDGE}\n")


@pytest.fixture
def folder() -> Generator[Path]:
    with TemporaryDirectory() as path:
        yield Path(path)


@pytest.fixture(scope="session")
def image() -> Generator[Image]:
    with TemporaryDirectory() as path:
        yield Image(package("pollux-*-image-*.tar"), Path(path))


@pytest.fixture
def create(image: Image, folder: Path) -> Generator[Callable[[Definition], Container]]:
    created: list[Container] = []

    def container(definition: Definition) -> Container:
        created.append(Container(image, definition, folder))
        return created[-1]

    yield container
    with ExitStack() as stops:
        for each in created:
            stops.callback(each.stop, "KILL")


@pytest.fixture
def root(folder: Path) -> Generator[Path]:
    """A Debian whose changes stay in memory: the fresh root if there is one, or else this host's."""
    run("mount", "-t", "tmpfs", "-o", "size=2g", "tmpfs", folder)
    for name in ("upper", "work", "root"):
        (folder / name).mkdir()
    layers = f"lowerdir={os.environ.get('POLLUX_FRESH_ROOT', '/')},upperdir={folder}/upper,workdir={folder}/work"
    try:
        run("mount", "-t", "overlay", "-o", layers, "overlay", folder / "root")
        run("cp", package("pollux_*.deb"), folder / "root/pollux.deb")
        yield folder / "root"
    finally:
        run("umount", "--lazy", folder)
