"""The requests in the log of a server, which has each of them at the level `trace`, with its client id."""

import re

# The client id of requests that are written by hand (`wire.py`).
BY_HAND = "by-hand"

# Settings of a librdkafka that a story uses beside the client that it tells of, so that the log tells them apart.
BESIDE = {"client.id": "beside"}

LOG_FILTER = "info,milepost::requests=trace"
LINE = re.compile(r'TRACE milepost::requests: api=(\w+) version=(\d+) client_id="(.*)"$')


def is_request(line):
    """Whether a line of a server's log is that of a request."""
    return LINE.search(line) is not None
