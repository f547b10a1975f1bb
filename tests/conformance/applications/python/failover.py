"""A producer of confluent-kafka that sends a record for each line of its input.

tests/src/cluster/failover/clients.rs describes the arguments and the lines.
"""

import sys
from functools import partial
from threading import Thread

from confluent_kafka import KafkaError, Message, Producer


def report(number: str, error: KafkaError | None, _: Message) -> None:
    print(number if error is None else f"{number} {error}", flush=True)


def send(producer: Producer, topic: str) -> None:
    for line in sys.stdin:
        number, partition = line.split()
        producer.produce(topic, number, partition=int(partition), on_delivery=partial(report, number))


def main(bootstrap: str, topic: str, *settings: str) -> None:
    producer = Producer({"bootstrap.servers": bootstrap, **dict(setting.split("=", 1) for setting in settings)})
    sender = Thread(target=send, args=(producer, topic), daemon=True)
    sender.start()
    while sender.is_alive():
        producer.poll(0.1)


if __name__ == "__main__":
    main(*sys.argv[1:])
