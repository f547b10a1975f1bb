"""One window of a load with confluent-kafka: keyed records at a fixed rate, and consumers that each read all of them.

tests/src/cluster/shapes.rs describes the arguments and the lines.
"""

import os
import sys
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import Manager
from threading import Barrier
from time import monotonic_ns, sleep

from confluent_kafka import OFFSET_END, Consumer, KafkaError, Producer, TopicPartition

VALUE_BYTES = 1024
STAMP_BYTES = 8
PATIENCE = 120


def read(bootstrap: str, topic: str, partitions: int, records: int, at_end: Barrier) -> list[int]:
    """Returns the nanoseconds from the planned send to the delivery of each record."""
    settings = {"group.id": "shapes", "enable.auto.commit": False, "enable.partition.eof": True}
    consumer = Consumer({"bootstrap.servers": bootstrap, **settings})
    behind = set(range(partitions))
    consumer.assign([TopicPartition(topic, index, OFFSET_END) for index in behind])
    delays: list[int] = []
    while len(delays) < records:
        message = consumer.poll(PATIENCE)
        if message is None:
            raise TimeoutError(f"a consumer got only {len(delays)} of {records} records")
        error = message.error()
        if error is None:
            delays.append(monotonic_ns() - int.from_bytes((message.value() or b"")[:STAMP_BYTES], "big"))
        elif error.code() == KafkaError._PARTITION_EOF and behind:
            behind -= {message.partition()}
            if not behind:
                at_end.wait(PATIENCE)
    return delays


def write(producer: Producer, topic: str, rate: int, records: int) -> None:
    filler = os.urandom(VALUE_BYTES - STAMP_BYTES)
    start = monotonic_ns()
    for number in range(records):
        due = start + number * 10**9 // rate
        if due > monotonic_ns():
            sleep(max(0, due - monotonic_ns()) / 1e9)
        producer.produce(topic, due.to_bytes(STAMP_BYTES, "big") + filler, str(number).encode())
        producer.poll(0)
    if producer.flush(PATIENCE) > 0:
        raise TimeoutError("some records were not acknowledged")


def main(bootstrap: str, topic: str, *numbers: str) -> None:
    partitions, rate, linger_ms, consumers, seconds = map(int, numbers)
    records = rate * seconds
    with Manager() as manager, ProcessPoolExecutor(consumers) as pool:
        at_end = manager.Barrier(consumers + 1)
        readers = [pool.submit(read, bootstrap, topic, partitions, records, at_end) for _ in range(consumers)]
        producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "linger.ms": linger_ms})
        producer.list_topics(topic, PATIENCE)
        at_end.wait(PATIENCE)
        sleep(1)
        print("ready", flush=True)
        sys.stdin.readline()
        write(producer, topic, rate, records)
        # The first second includes the producer's connections and its id.
        delays = sorted(delay for reader in readers for delay in reader.result()[rate:])
    print(*(delays[len(delays) * percent // 100] / 1e6 for percent in (50, 99)), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
