"""Uses the page of `milepost ui` with plain HTTP, without a browser."""

import contextlib
import html
import http.client
import re
import urllib.parse

from harness.cli import Cli
from harness.patience import PATIENCE_SECONDS, wait_until


def ready_addresses(line: str) -> tuple[dict[str, str], str]:
    """Returns the addresses in a ready line by their names, and the token of the web UI, which is empty if it needs none."""
    addresses = dict(word.split("=", 1) for word in line.split()[2:])
    addresses["ui"], _, token = addresses["ui"].partition("/?token=")
    return addresses, token


class Web:
    """A running page. It ends with its command line."""

    def __init__(self, cli: Cli, *flags: str) -> None:
        self.running = cli.start("ui", "--listen", "127.0.0.1:0", *flags)
        line = self.running.line()
        assert line.startswith("milepost ready ui="), self.running.rest()
        addresses, self.token = ready_addresses(line)
        self.host = urllib.parse.urlsplit(addresses["ui"]).netloc
        # What tells the page who asks.
        self.identity = {"Authorization": f"Bearer {self.token}"} if self.token else {}

    def get(self, path: str) -> tuple[int, str]:
        return self.request("GET", path, None, {})

    def post(self, path: str, **form: str | list[str]) -> tuple[int, str]:
        headers = {"Origin": f"http://{self.host}", "Content-Type": "application/x-www-form-urlencoded"}
        return self.request("POST", path, urllib.parse.urlencode(form, doseq=True), headers)

    def log_in(self, user: str, password: str) -> None:
        status, _ = self.post("/login", user=user, password=password)
        assert status == 303
        self.identity = {"Cookie": self.headers["Set-Cookie"].split(";")[0]}

    def apply(self, plan: str, **form: str) -> str:
        """Ticks all boxes in the view of a plan, applies it, and returns the view of its result."""
        found = re.search(r'action="(apply[^"]*)"><input type="hidden" name="plan" value="([^"]+)"', plan)
        assert found, plan
        boxes = re.findall(r'name="accept" value="([^"]+)"', plan)
        status, answer = self.post("/" + html.unescape(found[1]), plan=found[2], accept=boxes, **form)
        assert status == 303, answer
        path = "/" + self.headers["Location"]
        wait_until(lambda: "The change is running" not in self.get(path)[1], pause_seconds=0.2)
        return self.get(path)[1]

    def request(self, method: str, path: str, body: str | None, headers: dict[str, str]) -> tuple[int, str]:
        with contextlib.closing(http.client.HTTPConnection(self.host, timeout=PATIENCE_SECONDS)) as connection:
            connection.request(method, path, body, self.identity | headers)
            response = connection.getresponse()
            self.headers = response.headers
            return response.status, response.read().decode()
