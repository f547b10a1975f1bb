"""Transactions with confluent-kafka, which uses librdkafka.

Arguments: the bootstrap address, and the prefix of all names. The program prints what it saw as JSON.
tests/src/applications/libraries.rs creates the topics, describes the steps, and checks the result.
"""

import json
import sys

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

BOOTSTRAP, PREFIX = sys.argv[1:]
LETTERS, INPUT, COPY = (PREFIX + name for name in ("letters", "input", "copy"))
PARTITIONS = 2
INPUT_RECORDS = 3
# Seconds for one call.
PATIENCE = 60
# Seconds in which a consumer looks for records that it should not get.
LAST_LOOK = 0.3


def new_producer(name):
    producer = Producer({"bootstrap.servers": BOOTSTRAP, "transactional.id": PREFIX + name})
    producer.init_transactions(PATIENCE)
    return producer


def new_consumer(group, isolation):
    return Consumer({
        "bootstrap.servers": BOOTSTRAP,
        "group.id": PREFIX + group,
        "isolation.level": isolation,
        "enable.auto.commit": False,
        "auto.offset.reset": "earliest",
        "fetch.wait.max.ms": 50,
    })


def flush(producer):
    if producer.flush(PATIENCE):
        raise TimeoutError("a record was not delivered")


def begin_with(producer, letter):
    producer.begin_transaction()
    for partition in range(PARTITIONS):
        producer.produce(LETTERS, letter, partition=partition)
    flush(producer)


def checked(message):
    if message is None:
        raise TimeoutError("no record came")
    if message.error():
        raise KafkaException(message.error())
    return message


def read_letters(isolation, last):
    """Returns the letters of each partition, when all have reached `last`."""
    consumer = new_consumer("readers", isolation)
    consumer.assign([TopicPartition(LETTERS, partition, 0) for partition in range(PARTITIONS)])
    letters = [""] * PARTITIONS
    while True:
        is_complete = all(last in found for found in letters)
        message = consumer.poll(LAST_LOOK if is_complete else PATIENCE)
        if is_complete and message is None:
            consumer.close()
            return letters
        letters[checked(message).partition()] += message.value().decode()


def commit_abort_and_fence(seen):
    old = new_producer("writer")
    for letter, end in (("a", old.commit_transaction), ("b", old.abort_transaction), ("c", old.commit_transaction)):
        begin_with(old, letter)
        end(PATIENCE)
    begin_with(old, "d")
    seen["committed while open"] = read_letters("read_committed", "c")
    seen["uncommitted while open"] = read_letters("read_uncommitted", "d")
    new = new_producer("writer")
    try:
        old.commit_transaction(PATIENCE)
        seen["commit of the old producer"] = "succeeded"
    except KafkaException as failure:
        seen["commit of the old producer"] = failure.args[0].name()
    begin_with(new, "e")
    new.commit_transaction(PATIENCE)
    seen["committed at the end"] = read_letters("read_committed", "e")


def copy_with_offsets(seen):
    producer, consumer = new_producer("copier"), new_consumer("copiers", "read_committed")
    consumer.subscribe([INPUT])
    for result, end in (("abort", producer.abort_transaction), ("commit", producer.commit_transaction)):
        producer.begin_transaction()
        for _ in range(INPUT_RECORDS):
            message = checked(consumer.poll(PATIENCE))
            producer.produce(COPY, message.value(), message.key())
        flush(producer)
        positions = consumer.position(consumer.assignment())
        producer.send_offsets_to_transaction(positions, consumer.consumer_group_metadata(), PATIENCE)
        end(PATIENCE)
        # The library has a negative number of its own for a missing offset.
        offset = max(consumer.committed([TopicPartition(INPUT, 0)], PATIENCE)[0].offset, -1)
        seen[f"offset after the {result}"] = offset
        consumer.seek(TopicPartition(INPUT, 0, max(offset, 0)))
    consumer.close()


def main():
    seen = {}
    commit_abort_and_fence(seen)
    copy_with_offsets(seen)
    print(json.dumps(seen))


main()
