"""Consumers of confluent-kafka with group.protocol=consumer.

Arguments: the program, the bootstrap address, and the prefix of all names. The result is printed as JSON.
tests/src/applications/consumers.rs creates the topics, describes the two programs, and checks their results.
"""

import json
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, KafkaException, Message

PROGRAM, BOOTSTRAP, PREFIX = sys.argv[1:]
CROWD = 50
MATCHING_RECORDS = 2
DEADLINE = time.monotonic() + 90
# Seconds for which a poll waits.
POLL = 0.002


def new_member(more: dict[str, str]) -> Consumer:
    return Consumer({
        "bootstrap.servers": BOOTSTRAP,
        "group.id": PREFIX + PROGRAM,
        "group.protocol": "consumer",
        "enable.auto.commit": False,
        "auto.offset.reset": "earliest",
        **more,
    })


def arrived(consumer: Consumer) -> Iterator[Message]:
    if time.monotonic() > DEADLINE:
        raise TimeoutError("the consumers have not got their records")
    while (message := consumer.poll(POLL)) is not None:
        if message.error():
            raise KafkaException(message.error())
        yield message


def crowd() -> list[list[int | None]]:
    consumers = [new_member({}) for _ in range(CROWD)]
    for consumer in consumers:
        consumer.subscribe([PREFIX + "crowd"])
    # For each consumer, the first offset that it has read from each partition.
    first_offsets: list[dict[int | None, int | None]] = [{} for _ in consumers]
    settled: set[int] = set()
    while len(settled) < CROWD:
        settled.clear()
        for consumer, begun in zip(consumers, first_offsets, strict=True):
            for message in arrived(consumer):
                begun.setdefault(message.partition(), message.offset())
            owned = [one.partition for one in consumer.assignment()]
            if len(owned) == 1 and owned[0] in begun:
                settled.add(owned[0])
    with ThreadPoolExecutor(CROWD) as threads:
        list(threads.map(Consumer.close, consumers))
    return [list({begun[partition] for begun in first_offsets if partition in begun}) for partition in range(CROWD)]


def pattern() -> list[str]:
    consumer = new_member({"group.instance.id": "static"})
    consumer.subscribe([f"^{PREFIX}match-[0-9]+"])
    values: list[str] = []
    while len(values) < MATCHING_RECORDS:
        values.extend((message.value() or b"").decode() for message in arrived(consumer))
    consumer.commit(asynchronous=False)
    consumer.close()
    return sorted(values)


print(json.dumps({"crowd": crowd, "pattern": pattern}[PROGRAM]()))
