"""Records the result of each story by client: the source of the table of clients in docs/compatibility.md.

The file depends neither on times nor on the order of the stories: two full runs with the same results write the same bytes.
"""

import json

from harness.programs import PROGRAMS

# The columns of the table, in their order.
COLUMNS = [
    "whole story",
    "automatic commit",
    "commit with epoch",
    "static member",
    "cooperative",
    "killed member",
    "zombie",
    "reset policies",
    "codecs",
    "admin of topics",
    "admin of groups",
    "TLS and SCRAM",
]

# The names of the clients in docs/compatibility.md. kcat is a command line, so it has no client program.
TITLES = {**{client: program.title for client, program in PROGRAMS.items()}, "kcat": "kcat"}


class Results:
    """A pytest plugin of the process that receives all results."""

    def __init__(self, path):
        self.path = path
        self.stories = {}
        self.versions = dict.fromkeys(TITLES)

    def pytest_runtest_logreport(self, report):
        told = dict(report.user_properties)
        for _, (client, version) in (one for one in report.user_properties if one[0] == "version"):
            self.versions[client] = version
        if "client" not in told or "column" not in told:
            return
        assert told["column"] in COLUMNS, f"no such column: {told['column']}"
        new = {"client": told["client"], "column": told["column"], "story": report.nodeid}
        new |= {"outcome": "passed", "lacks": []}
        entry = self.stories.setdefault(report.nodeid, new)
        # A story reports its set-up, its call and its end separately; the worst result counts.
        worse = {"passed": 0, "skipped": 1, "failed": 2}
        entry["outcome"] = max(entry["outcome"], report.outcome, key=worse.get)
        for _, (need, reason) in (one for one in report.user_properties if one[0] == "lacks"):
            if [need, reason] not in entry["lacks"]:
                entry["lacks"].append([need, reason])

    def pytest_sessionfinish(self):
        clients = [
            {"client": client, "title": TITLES[client], "version": version}
            for client, version in self.versions.items()
        ]
        stories = [self.stories[key] for key in sorted(self.stories)]
        with open(self.path, "w") as out:
            json.dump({"columns": COLUMNS, "clients": clients, "stories": stories}, out, indent=1)
