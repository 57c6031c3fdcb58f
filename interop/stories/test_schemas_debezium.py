"""The types of a real Debezium. Confluent's converter is not on Maven Central, so its Python serializer writes the row as Avro."""

import base64
import json
import pathlib
from typing import Any

import pytest
from confluent_kafka import Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from harness.cli import Cli
from harness.database import programs
from harness.patience import PATIENCE_SECONDS
from harness.registry import running
from harness.server import Milepost
from harness.systems.connect import Debezium, Worker
from harness.systems.postgres import postgres

pytestmark = [
    pytest.mark.own_binary,
    pytest.mark.skipif(programs() is None, reason="no PostgreSQL on this machine"),
]

# Each column has its type, and a value that PostgreSQL reads and that milepost shall show.
COLUMNS = {
    "dirección": ("text", "Cádiz"),
    "total": ("numeric", "-123.456"),
    "day": ("date", "2026-01-31"),
    "opens": ("time(3)", "09:00:00.5"),
    "closes": ("time(6)", "17:00:00.000001"),
    "created": ("timestamp(3)", "2026-01-31T12:00:00.5"),
    "changed": ("timestamp(6)", "1969-12-31T23:59:59.999999"),
}


def avro_type(schema: dict[str, Any]) -> object:
    """The type for a schema of Connect, in the layout of Confluent's converter."""
    kind = {"int32": "int", "int64": "long", "struct": "record"}.get(schema["type"], schema["type"])
    avro: dict[str, object] = {"type": kind}
    if "name" in schema:
        avro["connect.name"] = schema["name"]
    if kind == "record":
        avro["name"] = schema["name"]
        avro["fields"] = [{"name": field["field"], "type": avro_type(field)} for field in schema["fields"]]
    return ["null", avro] if schema["optional"] else avro


def test_a_row_of_debezium_appears_as_it_was_inserted(cli: Cli, own_server: Milepost, tmp_path: pathlib.Path) -> None:
    cli.environment["MILEPOST_BOOTSTRAP"] = own_server.bootstrap
    with postgres() as database, Worker(tmp_path, own_server.bootstrap).running() as worker:
        debezium = Debezium(worker, database.start(), "shop")
        columns = [f"add {column} {kind} default '{value}'" for column, (kind, value) in COLUMNS.items()]
        debezium.database.sql(f"alter table records {', '.join(columns)}", database="shop")
        settings = {"topic.prefix": "shop-db", "value.converter": "org.apache.kafka.connect.json.JsonConverter"}
        worker.call("PUT", f"{debezium.path}/config", debezium.config | settings)
        debezium.topic = "shop-db.public.records"
        debezium.resume()
        event = json.loads(debezium.written(1)[0])

    [schema] = [field for field in event["schema"]["fields"] if field["field"] == "after"]
    row = event["payload"]["after"]
    row["total"]["value"] = base64.b64decode(row["total"]["value"])
    with running() as registry:
        serializer = AvroSerializer(SchemaRegistryClient({"url": registry.url}), json.dumps(avro_type(schema | {"optional": False})))
        producer = Producer({"bootstrap.servers": own_server.bootstrap})
        producer.produce("rows", serializer(row, SerializationContext("rows", MessageField.VALUE)))
        assert producer.flush(PATIENCE_SECONDS) == 0
        ran = cli.run("consume", "rows", "--until-end", "--decode", "--schema-registry", registry.url, "--format", "json")

    decoded = ran.json()["value_decoded"]
    assert decoded["type_name"] == "shop-db.public.records.Value"
    assert json.loads(decoded["annotated_json"]) == {"number": 1, **{column: value for column, (_, value) in COLUMNS.items()}}
