"""A start succeeds although the port is busy for a moment, the limit of open files is low, or the last write is damaged."""

import pathlib
import resource
import shutil

import pytest

from harness import batches, wire

pytestmark = pytest.mark.own_binary


@pytest.mark.skipif(shutil.which("strace") is None, reason="no strace on this machine")
def test_the_server_tries_a_port_in_use_again(new_server, tmp_path):
    # strace fails the first attempts. A real socket would have to be closed at the right moment.
    calls = tmp_path / "calls"
    in_use = ["strace", "-D", "-f", "-e", "trace=bind", "-e", "inject=bind:error=EADDRINUSE:when=1..3", "-o", str(calls)]
    server = new_server(wrapper=in_use).start()
    with server.connect() as connection:
        assert wire.api_versions(connection)[0] == wire.NO_ERROR
    assert calls.read_text().count("EADDRINUSE") == 3


def test_the_server_raises_its_limit_of_open_files(new_server):
    server = new_server(wrapper=["prlimit", "--nofile=256:1024"]).start()
    assert resource.prlimit(server.process.pid, resource.RLIMIT_NOFILE) == (1024, 1024)
    # Linux would stop the event loop each time that it doubles this table.
    assert "FDSize:\t1024\n" in pathlib.Path(f"/proc/{server.process.pid}/status").read_text()


def test_the_log_warns_that_a_damaged_last_write_may_have_been_acknowledged(own_server, name):
    value = b"the last write"
    with own_server.connect() as connection:
        assert wire.create_topic(connection, name) == wire.NO_ERROR
        assert wire.produce(connection, name, 0, batches.batch([value])) == (wire.NO_ERROR, 0)
    own_server.kill()
    [journal] = [file for file in pathlib.Path(own_server.data).glob("journal/*.journal") if value in file.read_bytes()]
    # The server may have written more before the kill, so everything behind the value is lost too.
    content = journal.read_bytes()
    journal.write_bytes(content[: content.index(value)].ljust(len(content), b"\0"))
    own_server.start()
    assert "never acknowledged" not in own_server.whole_log()
    assert "if that write was acknowledged, its data is lost" in own_server.whole_log()
