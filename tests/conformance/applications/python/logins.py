"""Writes and reads with librdkafka over secured listeners. tests/src/secured/libraries.rs describes input and output."""

import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

# Seconds for one record, and between two.
PATIENCE = 30
PAUSE = 0.1


def round_trips(job: dict[str, Any]) -> list[str]:
    producer = Producer(job["settings"])
    consumer = Consumer(job["settings"] | {"group.id": job["topic"], "fetch.wait.max.ms": 100})
    consumer.assign([TopicPartition(job["topic"], 0, OFFSET_BEGINNING)])
    read = []
    for value in job["values"]:
        producer.produce(job["topic"], value)
        producer.flush(PATIENCE)
        message = consumer.poll(PATIENCE)
        if message is None or message.error():
            raise RuntimeError(f"{job['topic']}: record {value} did not come back")
        read.append((message.value() or b"").decode())
        time.sleep(PAUSE)
    consumer.close()
    return read


jobs = json.load(sys.stdin)
with ThreadPoolExecutor(len(jobs)) as threads:
    json.dump(list(threads.map(round_trips, jobs)), sys.stdout)
