"""The three serializers and deserializers of confluent-kafka, with references between schemas.

  registry                            serves a small schema registry, and prints its URL
  write URL FOLDER BOOTSTRAP PREFIX   sends orders to a topic for each format
  read URL BOOTSTRAP PREFIX           prints the orders in those topics as JSON

FOLDER has the sample schemas. A topic's name is the prefix and the format.
"""

import json
import sys
import time
import uuid
from datetime import UTC, datetime
from decimal import Decimal
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    header_schema_id_serializer,
    topic_subject_name_strategy,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import (
    descriptor_pb2,
    descriptor_pool,
    json_format,
    message_factory,
    text_format,
    timestamp_pb2,
)
from google.type import money_pb2

PATIENCE_SECONDS = 60
BY_TOPIC = {"subject.name.strategy": topic_subject_name_strategy}
# The main types of customer.proto and order.proto, so that the test needs no protoc.
PROTO_FILES = [
    """name: "shop/customer.proto" package: "shop" syntax: "proto3"
    message_type { name: "Customer"
      field { name: "name" number: 1 type: TYPE_STRING }
      field { name: "tier" number: 2 type: TYPE_ENUM type_name: ".shop.Tier" } }
    enum_type { name: "Tier" value { name: "BASIC" number: 0 } value { name: "GOLD" number: 1 } }""",
    f"""name: "order.proto" package: "shop" syntax: "proto3"
    dependency: ["{timestamp_pb2.DESCRIPTOR.name}", "{money_pb2.DESCRIPTOR.name}", "shop/customer.proto"]
    message_type {{ name: "Refund" }}
    message_type {{ name: "Order"
      field {{ name: "id" number: 1 type: TYPE_INT64 }}
      field {{ name: "customer" number: 2 type: TYPE_MESSAGE type_name: ".shop.Customer" }}
      field {{ name: "placed" number: 3 type: TYPE_MESSAGE type_name: ".google.protobuf.Timestamp" }}
      field {{ name: "total" number: 4 type: TYPE_MESSAGE type_name: ".google.type.Money" }}
      field {{ name: "items" number: 5 type: TYPE_STRING label: LABEL_REPEATED }} }}""",
]


class Registry(BaseHTTPRequestHandler):
    """Each subject has one version."""

    subjects: dict[str, dict[str, Any]] = {}  # noqa: RUF012

    def do_POST(self) -> None:
        subject = self.segments()[1]
        schema = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        number = len(self.subjects) + 1
        names = {"subject": subject, "version": 1, "id": number, "guid": str(uuid.UUID(int=number))}
        self.answer(self.subjects.setdefault(subject, schema | names))

    def do_GET(self) -> None:
        match self.segments():
            case ["subjects", subject, "versions", _]:
                self.answer(self.subjects.get(subject))
            case ["schemas", "ids" | "guids", name]:
                self.answer(next((it for it in self.subjects.values() if name in (str(it["id"]), it["guid"])), None))
            case _:
                self.answer(None)

    def segments(self) -> list[str]:
        return [unquote(segment) for segment in urlsplit(self.path).path.split("/")[1:]]

    def answer(self, found: dict[str, Any] | None) -> None:
        self.send_response(200 if found else 404)
        self.end_headers()
        self.wfile.write(json.dumps(found or {"error_code": 40401, "message": "not found"}).encode())


def serve() -> None:
    server = HTTPServer(("127.0.0.1", 0), Registry)
    print(f"http://127.0.0.1:{server.server_port}", flush=True)
    server.serve_forever()


def order_class() -> Any:
    pool = descriptor_pool.Default()
    file_class = message_factory.GetMessageClass(descriptor_pb2.DESCRIPTOR.message_types_by_name["FileDescriptorProto"])
    for text in PROTO_FILES:
        file = text_format.Parse(text, file_class())
        for field in (field for message in file.message_type for field in message.field):
            field.label = field.label or field.LABEL_OPTIONAL
        pool.AddSerializedFile(file.SerializeToString())
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))


def with_customer(registry: SchemaRegistryClient, folder: Path, extension: str, kind: str, name: str) -> Schema:
    subject = f"customer-{extension}"
    registry.register_schema(subject, Schema((folder / f"customer.{extension}").read_text(), kind))
    return Schema((folder / f"order.{extension}").read_text(), kind, [SchemaReference(name, subject, 1)])


def write(registry: SchemaRegistryClient, folder: Path, bootstrap: str, prefix: str) -> None:
    avro = with_customer(registry, folder, "avsc", "AVRO", "shop.Customer")
    json_schema = with_customer(registry, folder, "json", "JSON", "customer.json")
    common = {"id": 2**53 + 1, "customer": {"name": "Zoë", "tier": "GOLD"}, "items": ["tea"]}
    placed = datetime(2026, 5, 1, 14, 30, tzinfo=UTC)
    avro_order = common | {"placed": placed, "total": Decimal("-12.50"), "note": "ring", "code": 7}
    order_type = order_class()
    message = order_type(**common, placed=placed, total={"currency_code": "EUR", "units": 12})
    producer = Producer({"bootstrap.servers": bootstrap})
    framings = [BY_TOPIC, BY_TOPIC | {"schema.id.serializer": header_schema_id_serializer}]
    # Not every registry has GUIDs.
    for conf in framings if registry.get_latest_version("customer-avsc").guid else framings[:1]:
        serializers: list[tuple[str, Any, Any]] = [
            ("avro", AvroSerializer(registry, avro, conf=conf), avro_order),
            ("protobuf", ProtobufSerializer(order_type, registry, conf=conf), message),
            ("json", JSONSerializer(json_schema, registry, conf=conf), common),
        ]
        key_serializer = AvroSerializer(registry, '"string"', conf=conf)
        for name, serializer, order in serializers:
            headers: Any = []
            key = key_serializer("order-1", SerializationContext(prefix + name, MessageField.KEY, headers))
            value = serializer(order, SerializationContext(prefix + name, MessageField.VALUE, headers))
            producer.produce(prefix + name, value, key, headers=headers)
    assert producer.flush(PATIENCE_SECONDS) == 0, "the broker has not taken all records"
    print("{}")


def read(registry: SchemaRegistryClient, bootstrap: str, prefix: str) -> None:
    protobuf = ProtobufDeserializer(order_class(), BY_TOPIC, registry)
    deserializers: dict[str, Any] = {
        "avro": AvroDeserializer(registry, conf=BY_TOPIC),
        "protobuf": lambda value, context: json_format.MessageToDict(protobuf(value, context)),
        "json": JSONDeserializer(None, schema_registry_client=registry, conf=BY_TOPIC),
    }
    key_deserializer = AvroDeserializer(registry, conf=BY_TOPIC)
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": prefix, "enable.auto.commit": False})
    partitions = [TopicPartition(prefix + name, 0, OFFSET_BEGINNING) for name in deserializers]
    left = sum(consumer.get_watermark_offsets(partition, PATIENCE_SECONDS)[1] for partition in partitions)
    consumer.assign(partitions)
    found: dict[str, list[Any]] = {name: [] for name in deserializers}
    deadline = time.monotonic() + PATIENCE_SECONDS
    while left and time.monotonic() < deadline:
        if (record := consumer.poll(1)) is None:
            continue
        topic = str(record.topic())
        name = topic.removeprefix(prefix)
        key = key_deserializer(record.key(), SerializationContext(topic, MessageField.KEY, record.headers()))
        value = deserializers[name](record.value(), SerializationContext(topic, MessageField.VALUE, record.headers()))
        found[name].append([key, value])
        left -= 1
    consumer.close()
    print(json.dumps(found, default=str))


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["registry"]:
            serve()
        case ["write", url, folder, bootstrap, prefix]:
            write(SchemaRegistryClient({"url": url}), Path(folder), bootstrap, prefix)
        case ["read", url, bootstrap, prefix]:
            read(SchemaRegistryClient({"url": url}), bootstrap, prefix)
        case _:
            sys.exit(__doc__)
