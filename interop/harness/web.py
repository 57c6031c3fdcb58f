"""Uses the page of `milepost ui` with plain HTTP, without a browser."""

import contextlib
import http.client
import urllib.parse

from harness.cli import Cli
from harness.patience import PATIENCE_SECONDS


class Web:
    """A running page. It ends with its command line."""

    def __init__(self, cli: Cli, *flags: str) -> None:
        running = cli.start("ui", "--listen", "127.0.0.1:0", *flags)
        line = running.line()
        assert line.startswith("milepost ready ui="), running.rest()
        self.host = urllib.parse.urlsplit(line.split("ui=")[1].split()[0]).netloc

    def get(self, path: str) -> tuple[int, str]:
        return self.request("GET", path, None, {})

    def post(self, path: str, **form: str) -> tuple[int, str]:
        headers = {"Origin": f"http://{self.host}", "Content-Type": "application/x-www-form-urlencoded"}
        return self.request("POST", path, urllib.parse.urlencode(form), headers)

    def request(self, method: str, path: str, body: str | None, headers: dict[str, str]) -> tuple[int, str]:
        with contextlib.closing(http.client.HTTPConnection(self.host, timeout=PATIENCE_SECONDS)) as connection:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            return response.status, response.read().decode()
