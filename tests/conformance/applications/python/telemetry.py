"""A producer of confluent-kafka that sends each line of its input. Meanwhile, librdkafka pushes its metrics.

Arguments: the bootstrap address, the topic, and the client id.
"""

import sys

from confluent_kafka import Producer


def main(bootstrap: str, topic: str, client_id: str) -> None:
    producer = Producer({"bootstrap.servers": bootstrap, "client.id": client_id})
    for line in sys.stdin:
        producer.produce(topic, line)
        producer.flush()


if __name__ == "__main__":
    main(*sys.argv[1:])
