"""Uses the wheel as a user's project does."""

import json
import os
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, ConfigResource
from pollux_testkit import Pollux, StartError

pytest_plugins = ["pytester"]


def send(broker):
    producer = Producer({"bootstrap.servers": broker.bootstrap_servers})
    errors = []
    producer.produce("greetings", b"hello", on_delivery=lambda error, _: errors.append(error))
    producer.flush(60)
    assert errors == [None]


def listens(address):
    host, port = address.split(":")
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) == 0


def test_a_record_comes_back(pollux):
    send(pollux)
    options = {"bootstrap.servers": pollux.bootstrap_servers, "group.id": "g", "auto.offset.reset": "earliest"}
    with Consumer(options) as consumer:
        consumer.subscribe(["greetings"])
        assert consumer.poll(60).value() == b"hello"


@pytest.mark.pollux({"auto.create.topics.enable": False, "group.initial.rebalance.delay.ms": 7}, nodes=3)
def test_a_marker_gives_the_options(pollux):
    assert len(pollux.bootstrap_servers.split(",")) == 3
    admin = AdminClient({"bootstrap.servers": pollux.bootstrap_servers})
    [described] = admin.describe_configs([ConfigResource("broker", "2")]).values()
    settings = described.result(60)
    assert settings["auto.create.topics.enable"].value == "false"
    assert settings["group.initial.rebalance.delay.ms"].value == "7"


def test_a_broker_outlives_the_thread_that_started_it():
    with ThreadPoolExecutor() as threads:
        broker = threads.submit(Pollux).result()
    with broker:
        send(broker)
    assert not listens(broker.bootstrap_servers)
    assert "the node has stopped" in broker.log()
    broker.close()


def test_a_broker_ends_with_a_killed_suite(tmp_path):
    program = "import os, pollux_testkit as k; b = k.Pollux(); print(b.bootstrap_servers); os.kill(os.getpid(), 9)"
    variables = {**os.environ, "TMPDIR": str(tmp_path)}
    killed = subprocess.run([sys.executable, "-uc", program], env=variables, capture_output=True, check=False)
    deadline = time.monotonic() + 60
    while listens(killed.stdout.decode()) or any(tmp_path.iterdir()):
        assert time.monotonic() < deadline
        time.sleep(0.01)


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({"settings": {"durabilty": "cache"}}, "did you mean durability"),
        ({"executable": "/no/such/pollux"}, "set POLLUX_BIN"),
        ({"executable": "echo"}, "instead of its address"),
        ({"executable": "false"}, "log is empty, which a full TMPDIR can cause"),
        # This node waits for ever to read its configuration from its own output.
        ({"arguments": ["--config=/dev/stdout"], "timeout": 0.05}, "not ready after 0.05 s"),
    ],
)
def test_a_failed_start_says_why(options, reason):
    with pytest.raises(StartError, match=reason):
        Pollux(**options)


@pytest.mark.parametrize("options", [{"settings": "num.partitions=3"}, {"arguments": "--console"}])
def test_an_option_of_the_wrong_type_gets_an_example(options):
    with pytest.raises(TypeError, match="such as"):
        Pollux(**options)


def test_a_failed_test_or_fixture_shows_the_log(pytester):
    pytester.makepyfile("""
        import pytest
        @pytest.fixture
        def topic(pollux): assert False
        def test_fails(pollux_shared): assert False
        def test_has_no_topic(topic): pass
    """)
    lines = ["*log of pollux setup*", "*starting pollux*", "*log of pollux_shared call*", "*starting pollux*"]
    pytester.runpytest_subprocess().stdout.fnmatch_lines(lines)


def test_the_environment_has_the_command():
    command = [os.path.join(sys.prefix, "bin", "pollux"), "start", "--ephemeral"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as node:
        try:
            assert listens(json.loads(node.stdout.readline())["bootstrap"])
        finally:
            node.terminate()
    assert node.returncode == 0
