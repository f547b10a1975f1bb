"""The fixtures for pytest, which loads this module by itself."""

from collections.abc import Iterator

import pytest

from pollux_testkit.broker import Pollux

# The running brokers, by the name of their fixture.
# A failure report reads them here, because a test's arguments are incomplete after a failed setup.
_running: dict[str | None, Pollux] = {}


@pytest.fixture
def pollux(request: pytest.FixtureRequest) -> Iterator[Pollux]:
    """A new, empty broker for this test. `@pytest.mark.pollux(...)` takes the arguments of `Pollux`."""
    marker = request.node.get_closest_marker("pollux")
    yield from _provide(request, Pollux(*marker.args, **marker.kwargs) if marker else Pollux())


@pytest.fixture(scope="session")
def pollux_shared(request: pytest.FixtureRequest) -> Iterator[Pollux]:
    """One broker for all tests that ask for it."""
    yield from _provide(request, Pollux())


def _provide(request: pytest.FixtureRequest, broker: Pollux) -> Iterator[Pollux]:
    with broker:
        _running[request.fixturename] = broker
        yield broker
        _running.pop(request.fixturename, None)


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "pollux(settings, nodes=1, arguments=()): the options of the fixture pollux")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> None:
    """Adds the logs of a test's brokers to the output that pytest shows after a failure."""
    if call.when == "teardown" or call.excinfo is None:
        return
    values = {**_running, **getattr(item, "funcargs", {})}
    for name in getattr(item, "fixturenames", ()):
        value = values.get(name)
        if isinstance(value, Pollux):
            item.add_report_section(call.when, f"log of {name}", value.log())
