"""Runs moto on loopback, with and without TLS. Its arguments are both ports, a certificate and its key.

moto never deletes a record. So a line `STREAM HOURS` on standard input ages a stream, and applies its retention.
"""

import datetime
import logging
import sys
import threading

from moto.kinesis.models import Shard, Stream, kinesis_backends
from moto.moto_server.werkzeug_app import DomainDispatcherApplication, create_backend_app
from werkzeug.serving import make_server


def open_shard(stream: Stream, _partition_key: str, hash_key: str) -> Shard:
    """moto itself would write into a shard that a reshard has closed."""
    return next(one for one in stream.shards.values() if one.is_open and one.starting_hash <= int(hash_key) <= one.ending_hash)


def age(name: str, hours: float) -> None:
    stream = kinesis_backends["123456789012"]["eu-west-1"].streams[name]
    span = datetime.timedelta(hours=hours)
    oldest = datetime.datetime.now(datetime.UTC).replace(tzinfo=None) - datetime.timedelta(hours=stream.retention_period_hours)
    # The time of its creation identifies a stream, so it only changes before the first record.
    if not any(shard.records for shard in stream.shards.values()):
        stream.creation_datetime -= span
    for shard in stream.shards.values():
        for number, record in list(shard.records.items()):
            record.created_at -= span
            if record.created_at < oldest:
                del shard.records[number]


def main() -> None:
    plain, encrypted, certificate, key = sys.argv[1:]
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    Stream.get_shard_for_key = open_shard
    app = DomainDispatcherApplication(create_backend_app)
    for port, tls in ((plain, None), (encrypted, (certificate, key))):
        server = make_server("127.0.0.1", int(port), app, threaded=True, ssl_context=tls)
        threading.Thread(target=server.serve_forever, daemon=True).start()
    print("ready", flush=True)
    for line in sys.stdin:
        name, hours = line.split()
        age(name, float(hours))
        print("aged", flush=True)


if __name__ == "__main__":
    main()
