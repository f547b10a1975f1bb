"""Three containers run the commands and variables of a deployment. One of them loses its volume."""

import re
import shlex
import socket
from collections.abc import Callable
from pathlib import Path

import pytest

from containers import Container, Definition
from deployments import COMPOSE, MANIFESTS, compose, kubernetes
from programs import attempt, happens_within, page, run, succeeds, wait_for_node, wait_until

# Three fetch timeouts of the quorum. Two voters elect a leader after one.
ELECTION_SECONDS = 6
RECORDS = [f"record-{number:03}\n" for number in range(300)]


@pytest.mark.parametrize(("read", "file"), [(compose, COMPOSE), (kubernetes, MANIFESTS)], ids=["compose", "kubernetes"])
def test_a_node_with_an_emptied_volume_does_not_vote(
    create: Callable[[Definition], Container], read: Callable[[], list[Definition]], file: Path
) -> None:
    nodes = [create(definition) for definition in read()]
    emptied, intact, lagging = nodes
    format_words = found_cluster(nodes, file)
    write(intact, "before")
    for node in nodes:
        serves_the_host(node)

    # Only two nodes know the second topic. With a vote from the emptied one, the third would lead and drop it.
    assert may_stop(lagging)
    assert lagging.stop() == 0
    write(intact, "after")
    emptied.stop("KILL")
    intact.stop("KILL")
    emptied.empty_volume()
    start(emptied)
    start(lagging)
    wait_until("the lagging node ran", lambda: metric(lagging, "quorum_epoch"))
    assert not happens_within(ELECTION_SECONDS, lambda: metric(lagging, 'quorum_state{state="leader"}'))
    assert page(lagging.address, "/ready") is None
    assert lagging.is_alive()
    waits_for_format(emptied)
    assert emptied.stop() == 0
    start(emptied)

    start(intact)
    wait_for_node(intact.address)
    wait_for_node(lagging.address)
    has_all_records(intact)
    waits_for_format(emptied)

    # The replacement of controlplane/pollux/docs/repair.md. Then the node is needed, as a voter and as a leader.
    assert format_words[-1] in attempt(*intact.pollux, "cluster", "health").stdout
    run(*emptied.pollux, *format_words)
    wait_for_node(emptied.address)
    wait_until("all replicas were in sync", lambda: succeeds(*intact.pollux, "cluster", "health"))
    assert intact.stop() == 0
    has_all_records(emptied)
    write(emptied, "replaced")


def found_cluster(nodes: list[Container], file: Path) -> list[str]:
    """Formats the nodes with the command in the comment of the file, and returns its arguments."""
    for node in nodes:
        node.start()
        waits_for_format(node)
    cluster_id = run(*nodes[0].pollux, "random-uuid").strip()
    (command,) = re.findall(r" pollux (format .*); done", file.read_text())
    words = shlex.split(command.replace("$ID", cluster_id))
    for node in nodes:
        run(*node.pollux, *words)
    # No name resolves until all nodes run.
    wait_until("all nodes ran", lambda: all(metric(node, "quorum_leader") == -1 for node in nodes))
    for node in nodes:
        node.publish_name()
    wait_until("all nodes were ready", lambda: all(node.is_ready() for node in nodes))
    assert "formatted already" in attempt(*nodes[0].pollux, *words).stderr
    return words


def start(node: Container) -> None:
    node.start()
    node.publish_name()


def may_stop(node: Container) -> bool:
    hook = node.definition.pre_stop
    return hook is None or succeeds(*node.inside, *hook)


def serves_the_host(node: Container) -> None:
    for outer, inner in node.definition.published_ports.items():
        if inner == 9644:
            assert page("127.0.0.1", "/metrics", outer)
        else:
            assert run("kcat", "-C", "-e", "-b", f"127.0.0.1:{outer}", "-t", "before").count("\n") == len(RECORDS)


def waits_for_format(node: Container) -> None:
    node.waits_for_format()
    for port in re.findall(r":(\d+)", node.definition.variables["KAFKA_LISTENERS"]):
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((node.address, int(port)))


def metric(node: Container, name: str) -> int | None:
    found = re.search(rf"^pollux_{re.escape(name)} (-?\d+)$", page(node.address, "/metrics") or "", re.MULTILINE)
    return int(found[1]) if found else None


def write(node: Container, topic: str) -> None:
    """Fills one partition for each node."""
    run(*node.pollux, "topic", "create", topic, "--partitions", "3")
    for partition in range(3):
        run(*node.pollux, "produce", topic, "--partition", str(partition), stdin="".join(RECORDS[partition::3]))


def has_all_records(node: Container) -> None:
    for topic in ("before", "after"):
        read = run(*node.pollux, "consume", topic, "--from", "start", "--count", str(len(RECORDS)))
        assert sorted(read.splitlines(keepends=True)) == RECORDS
