"""Starts PostgreSQL as the store of a cluster."""

import glob
import os
import shutil
import signal
import subprocess

from harness.patience import wait_until
from harness.server import free_port

# PostgreSQL refuses to run as root.
NOBODY = 65_534
# Small, because several run side by side.
SETTINGS = ("shared_buffers=16MB", "min_wal_size=2MB", "max_wal_size=16MB", "max_connections=200")


def programs():
    """The folder with the programs of the server, or None. Debian keeps those of each version in a folder of its own."""
    initdb = shutil.which("initdb") or max(glob.glob("/usr/lib/postgresql/*/bin/initdb"), default=None)
    return initdb and os.path.dirname(os.path.realpath(initdb))


class Database:
    """A server with the user `milepost` and the database `postgres`. Every user must be able to enter `folder`."""

    def __init__(self, folder):
        self.folder = os.path.join(folder, "store")
        self.log_path = os.path.join(folder, "store.log")
        self.port = free_port()
        self.process = None
        self.user = NOBODY if os.geteuid() == 0 else None
        os.makedirs(self.folder, exist_ok=True)
        os.chown(self.folder, self.user or -1, -1)
        flags = ("--username=milepost", "--auth=trust", "--no-sync", "--locale=C", "--wal-segsize=1")
        assert self.spawn("initdb", *flags, "-D", self.folder).wait() == 0, f"initdb failed; see {self.log_path}"

    def spawn(self, program, *flags):
        with open(self.log_path, "ab") as log:
            command = [os.path.join(programs(), program), *flags]
            return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, user=self.user, cwd="/")

    def start(self):
        """Waits until the server accepts connections, and starts it whenever it does not run."""
        address = ("-h", "127.0.0.1", "-p", str(self.port))

        def is_ready():
            # After a crash, a new server ends as long as processes of the old one are left.
            if self.process is None or self.process.poll() is not None:
                settings = [f"--{setting}" for setting in SETTINGS]
                self.process = self.spawn("postgres", *address, "-k", "", "-D", self.folder, *settings)
            return self.spawn("pg_isready", *address, "-U", "milepost", "-d", "postgres", "--quiet").wait() == 0

        wait_until(is_ready, "PostgreSQL did not start", pause_seconds=0.2)
        return self

    def end(self):
        """Ends it like a crash."""
        if self.process is not None:
            self.process.send_signal(signal.SIGQUIT)
            self.process.wait()
            self.process = None
