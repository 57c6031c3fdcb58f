"""A server in test mode (`milepost test`), and its commands over HTTP."""

import http.client
import json
import subprocess

from harness import batches, wire
from harness.patience import PATIENCE_SECONDS


class Refusal(Exception):
    """The status and the words of a command that the server refused."""


class ControlledServer:
    def __init__(self, binary, *flags, environment=None):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        self.process = subprocess.Popen([binary, "test", "--until-eof", *flags], text=True, env=environment, **pipes)
        ready = dict(word.split("=") for word in self.process.stdout.readline().split()[2:])
        self.bootstrap, self.control = ready["listen"], ready["control"]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.communicate(timeout=PATIENCE_SECONDS)
        assert self.process.returncode == 0

    def connect(self, client_id="by-hand"):
        return wire.Connection(self.bootstrap, client_id=client_id)

    def post(self, path, body):
        connection = http.client.HTTPConnection(self.control.removeprefix("http://"), timeout=2 * PATIENCE_SECONDS)
        connection.request("POST", path, json.dumps(body))
        response = connection.getresponse()
        answer = json.load(response)
        connection.close()
        if response.status != 200:
            raise Refusal(response.status, answer["error"])
        return answer

    def fault(self, name, **fields):
        self.post(f"/faults/{name}", fields)

    def processed(self, *offsets, partition=0, group="g"):
        self.post("/processed", [{"group": group, "topic": "t", "partition": partition, "offset": one} for one in offsets])

    def verdict(self, **question):
        return self.post("/verdict", question)

    def found(self, **question):
        """{kind: ranges of offsets}, for stories with one partition."""
        findings = self.verdict(**question)["findings"]
        return {one["kind"]: one["offsets"] for one in findings if one["kind"] != "no_reports"}

    def create_topic(self, partitions=1):
        """Creates the topic `t`."""
        with self.connect() as connection:
            assert wire.create_topic(connection, "t", partitions) == wire.NO_ERROR

    def produce(self, count, partition=0, keys=None):
        """Writes one batch to the topic `t`."""
        with self.connect() as connection:
            batch = batches.batch([b"value"] * count, keys=keys)
            assert wire.produce(connection, "t", partition, batch)[0] == wire.NO_ERROR
