"""Copies the numbers of OrderedLoad.java with librdkafka, whose transactions share an epoch.

The copier gives up on offsets that are not confirmed soon, aborts, and goes on.
Arguments: the input topic, its partitions, the output topic, and settings as -XNAME=VALUE.
Each byte of the input asks for the progress. At its end, the copier finishes and checks the output.
"""

import json
import os
import select
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable
from typing import NoReturn

from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)

PATIENCE_S = 180
OFFSETS_PATIENCE_S = 1
# librdkafka never sends the offsets, and never returns, if their coordinator has left the metadata.
HANG_TIME_S = 8
# Carries the progress across a restart.
STATE_VARIABLE = "COPIER_STATE"
STEP_S = 0.2
RECORDS_MAX = 5000
NUMBER_BYTES = 8
# One of so many transactions aborts on purpose.
ABORT_INTERVAL = 5


def ends_producer(error: KafkaError) -> bool:
    """After some failed commits, librdkafka itself refuses every abort as a conflict."""
    return error.fatal() or error.name() == "_CONFLICT"


def patiently[T](call: Callable[[float], T]) -> T:
    """Repeats a call that takes a timeout, unless its error ends the transaction or the producer."""
    deadline = time.monotonic() + PATIENCE_S
    while True:
        try:
            return call(5)
        except KafkaException as failure:
            error = failure.args[0]
            print(call, error, file=sys.stderr)
            if ends_producer(error) or error.txn_requires_abort() or time.monotonic() > deadline:
                raise
            time.sleep(STEP_S)


def poll(consumer: Consumer) -> list[Message]:
    return [record for record in consumer.consume(RECORDS_MAX, STEP_S) if record.error() is None]


class Copier:
    def __init__(self, source: str, partitions: int, output: str, settings: dict[str, str]) -> None:
        state = json.loads(os.environ.get(STATE_VARIABLE, "{}"))
        self._possible: list[list[int]] = state.get("possible", [[0] * partitions])
        self.copied = self._possible[0]
        self.counts: Counter[str] = Counter(state.get("counts", {}))
        self._offsets_sent_at: float | None = None
        self._answering = threading.Lock()
        self._source = source
        self._output = output
        self._settings = {**settings, "socket.timeout.ms": "5000", "topic.metadata.refresh.interval.ms": "2000"}
        self._consumer = self._new_consumer(source)
        self._producer = self._new_producer()
        self._return_to_committed(self._possible)

    def answer_questions(self) -> None:
        """Returns at the end of the input. Meanwhile it watches for a call that hangs."""
        while True:
            sent_at = self._offsets_sent_at
            if sent_at is not None and time.monotonic() - sent_at > HANG_TIME_S:
                self._restart("a hanging call")
            if select.select([0], [], [], STEP_S)[0]:
                with self._answering:
                    if not os.read(0, 1):
                        return
                    print(self.copied, flush=True)

    def _restart(self, reason: str) -> NoReturn:
        self._answering.acquire()
        self.counts[f"restarts after {reason}"] += 1
        os.environ[STATE_VARIABLE] = json.dumps({"possible": self._possible, "counts": self.counts})
        # A thread does not inherit the signal that ends this process with its parent.
        os.execvp("setpriv", ["setpriv", "--pdeathsig", "KILL", sys.executable, *sys.argv])

    def _new_consumer(self, topic: str) -> Consumer:
        own = {"group.id": self._output, "enable.auto.commit": "false", "fetch.wait.max.ms": "100"}
        consumer = Consumer({**self._settings, **own})
        consumer.assign([TopicPartition(topic, index, 0) for index in range(len(self.copied))])
        return consumer

    def _new_producer(self) -> Producer:
        own = {"transactional.id": self._output, "transaction.timeout.ms": str(PATIENCE_S * 1000)}
        producer = Producer({**self._settings, **own})
        patiently(producer.init_transactions)
        return producer

    def _positions(self, offsets: list[int]) -> list[TopicPartition]:
        return [TopicPartition(self._source, index, offset) for index, offset in enumerate(offsets)]

    def copy_some(self) -> None:
        records = poll(self._consumer)
        if not records:
            return
        self._possible = [self.copied]
        after = list(self.copied)
        for record in records:
            after[record.partition() or 0] = (record.offset() or 0) + 1
        try:
            if self._try_to_commit(records, after):
                self.counts["commits"] += 1
                self.copied = after
                return
            patiently(self._producer.abort_transaction)
            self.counts["aborts"] += 1
            self._return_to_committed([self.copied])
        except KafkaException as failure:
            # A deposed coordinator of Apache Kafka may refuse a valid request.
            if not ends_producer(failure.args[0]):
                raise
            self._restart(failure.args[0].name())

    def _send_offsets(self, after: list[int]) -> None:
        moved = [one for one in self._positions(after) if one.offset != self.copied[one.partition]]
        group = self._consumer.consumer_group_metadata()
        self._offsets_sent_at = time.monotonic()
        try:
            self._producer.send_offsets_to_transaction(moved, group, OFFSETS_PATIENCE_S)
        finally:
            self._offsets_sent_at = None

    def _try_to_commit(self, records: list[Message], after: list[int]) -> bool:
        self._producer.begin_transaction()
        try:
            for record in records:
                number = (record.value() or b"")[:NUMBER_BYTES]
                self._producer.produce(self._output, number, partition=record.partition() or 0)
            self._send_offsets(after)
            if self.counts.total() % ABORT_INTERVAL == 1:
                self._producer.flush(OFFSETS_PATIENCE_S)
                return False
            self._possible.append(after)
            patiently(self._producer.commit_transaction)
        except KafkaException as failure:
            print(failure, file=sys.stderr)
            self.counts["transactions given up"] += 1
            return False
        return True

    def _return_to_committed(self, possible: list[list[int]]) -> None:
        def committed(timeout: float) -> list[int]:
            found = self._consumer.committed(self._positions(self.copied), timeout)
            for one in found:
                if one.error is not None:
                    raise KafkaException(one.error)
            return [max(one.offset, 0) for one in sorted(found, key=lambda one: one.partition)]

        self.copied = patiently(committed)
        if self.copied not in possible:
            sys.exit(f"the offsets are {self.copied}, and the transactions have committed one of {possible}")
        self._consumer.assign(self._positions(self.copied))

    def finish(self) -> None:
        """Copies the rest of the input. The output must then have each number once and in order."""
        ends = [self._consumer.get_watermark_offsets(one, PATIENCE_S)[1] for one in self._positions(self.copied)]
        while self.copied != ends:
            self.copy_some()
        self._return_to_committed([ends])
        reader = self._new_consumer(self._output)
        read = [0] * len(ends)
        while (records := poll(reader)) or read != ends:
            for record in records:
                index = record.partition() or 0
                number = int.from_bytes(record.value() or b"", "big")
                if number != read[index]:
                    sys.exit(f"{self._output}-{index} has copy {number} at {record.offset()}, not {read[index]}")
                read[index] += 1


def main() -> None:
    source, partitions, output, *options = sys.argv[1:]
    settings = dict(option.removeprefix("-X").split("=", 1) for option in options)
    copier = Copier(source, int(partitions), output, settings)
    questions = threading.Thread(target=copier.answer_questions, daemon=True)
    questions.start()
    while questions.is_alive():
        copier.copy_some()
    copier.finish()
    print(f"librdkafka has copied {sum(copier.copied)} records once and in order: {dict(copier.counts)}", flush=True)


if __name__ == "__main__":
    main()
