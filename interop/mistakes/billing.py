"""The one test for all consumers of `consumers.py` and `writers.py`. It knows nothing of their mistakes, and causes no fault.

    milepost test --each-fault -- python3 -m mistakes.billing faulty-4

With `produce` as its argument it only writes the orders, and with `--alone` it only consumes, until SIGTERM.
"""

import http.client
import json
import os
import signal
import sys
import threading
import time
from contextlib import closing
from typing import Any

from confluent_kafka import Producer

from mistakes.consumers import CONSUMERS, Test
from mistakes.writers import WRITERS

ORDERS = 60
WORK_SECONDS = 0.05
SHORT_TIMES = {"max.poll.interval.ms": 2000, "session.timeout.ms": 2000, "heartbeat.interval.ms": 100, "fetch.wait.max.ms": 50}


def control(path: str, body: dict[str, Any]) -> Any:
    with closing(http.client.HTTPConnection(os.environ["MILEPOST_CONTROL"].removeprefix("http://"))) as connection:
        connection.request("POST", path, json.dumps(body))
        response = connection.getresponse()
        answer = json.load(response)
    assert response.status == 200, answer
    return answer


def work(partition: int, offset: int) -> None:
    time.sleep(WORK_SECONDS)
    control("/processed", {"group": "billing", "topic": "orders", "partition": partition, "offset": offset})


def main(name: str, *flags: str) -> None:
    address = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
    consumers = CONSUMERS | WRITERS
    if "--alone" in flags:
        stop = threading.Event()
        signal.signal(signal.SIGTERM, lambda *_: stop.set())
        consumers[name](Test({**address, **SHORT_TIMES}, work, stop.is_set))
        return
    producer = Producer(address)
    for number in range(ORDERS):
        producer.produce("orders", f"order {number}", key=str(number))
    assert producer.flush() == 0
    if name == "writer-sharing-producer":

        def write_and_work(partition: int, offset: int) -> None:
            producer.produce("invoices", f"invoice {offset}")
            producer.flush()
            work(partition, offset)

        consumers["synchronous"](Test({**address, **SHORT_TIMES}, write_and_work, lambda: control("/verdict", {})["finished"]))
    elif name != "produce":
        consumers[name](Test({**address, **SHORT_TIMES}, work, lambda: control("/verdict", {})["finished"]))


if __name__ == "__main__":
    main(*sys.argv[1:])
