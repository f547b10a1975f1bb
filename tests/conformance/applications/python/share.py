"""Share consumers of confluent-kafka that take commands.

tests/src/applications/share/program.rs describes the commands and the answers.
"""

import json
import sys
from typing import Any

from confluent_kafka import (
    AcknowledgeType,
    KafkaException,
    Message,
    ShareConsumer,
    TopicPartition,
)

FETCH_WAIT_MS = 50


def code(error: KafkaException | None) -> int:
    return 0 if error is None else error.args[0].code()


class CommandedConsumer:
    def __init__(self, topic: str, settings: dict[str, str]) -> None:
        self._topic = topic
        self._held: dict[int | None, Message] = {}
        self._results: dict[int, int] = {}
        self._consumer = ShareConsumer({**settings, "fetch.wait.max.ms": FETCH_WAIT_MS})
        self._consumer.set_acknowledgement_commit_callback(self._note_results)
        self._consumer.subscribe([topic])

    def _note_results(self, partitions: dict[TopicPartition, set[int]], error: KafkaException | None) -> None:
        for offsets in partitions.values():
            self._results.update(dict.fromkeys(offsets, code(error)))

    def _poll(self, wait_ms: int) -> list[object]:
        records: list[object] = []
        for message in self._consumer.poll(wait_ms / 1000):
            if message.error():
                raise KafkaException(message.error())
            self._held[message.offset()] = message
            records.append([message.offset(), message.delivery_count(), (message.value() or b"").decode()])
        return records

    def obey(self, command: dict[str, Any]) -> object:
        match command["verb"]:
            case "open":
                pass
            case "poll":
                return self._poll(command["wait_ms"])
            case "acknowledge":
                self._consumer.acknowledge(self._held.pop(command["offset"]), AcknowledgeType(command["type"]))
            case "acknowledge-offset":
                self._consumer.acknowledge_offset(self._topic, 0, command["offset"], AcknowledgeType(command["type"]))
            case "commit-sync":
                return [code(error) for error in self._consumer.commit_sync().values() if error is not None]
            case "commit-async":
                self._consumer.commit_async()
            case "results":
                return self._results
            case "close":
                self._consumer.close()
            case _:
                raise ValueError(f"unknown command: {command}")
        return None


def main() -> None:
    consumers: dict[int, CommandedConsumer] = {}
    for line in sys.stdin:
        command = json.loads(line)
        if command["verb"] == "open":
            consumers[command["consumer"]] = CommandedConsumer(command["topic"], command["settings"])
        print(json.dumps(consumers[command["consumer"]].obey(command)), flush=True)


main()
