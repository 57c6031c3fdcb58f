"""The recorder on a cluster that hides `__consumer_offsets`, and refuses settings of topics."""

import contextlib
import socket
import socketserver
import threading

import pytest

from harness.cli import Cli

# The server knows neither of the new names.
RENAMED = [(b"__consumer_offsets", b"__consumer_offsetz"), (b"segment.bytes", b"segment.bytez")]


def forward(source, sink, renamed):
    with contextlib.suppress(OSError), source.makefile("rb") as frames:
        while length := frames.read(4):
            frame = frames.read(int.from_bytes(length, "big"))
            for old, new in renamed:
                frame = frame.replace(old, new)
            sink.sendall(length + frame)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)


@pytest.fixture
def hosted(new_server, pytestconfig, against_kafka):
    if against_kafka:
        pytest.skip("the imitation needs the settings of our server")

    class Renaming(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection(("127.0.0.1", server.port)) as upstream:
                back = [(new, old) for old, new in RENAMED]
                threading.Thread(target=forward, args=(upstream, self.request, back), daemon=True).start()
                forward(self.request, upstream, RENAMED)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Renaming) as proxy:
        proxy.daemon_threads = True
        proxy.bootstrap = f"127.0.0.1:{proxy.server_address[1]}"
        settings = {"advertised.listeners": f"PLAINTEXT://{proxy.bootstrap}", "milepost.history.enable": "false"}
        server = new_server(settings=settings).start()
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        cli = Cli(pytestconfig.getoption("--cli"), proxy)
        yield cli
        cli.end()
        server.end()
        proxy.shutdown()


def test_the_recorder_polls_and_creates_its_topic(hosted):
    hosted.run("topic", "create", "t", "--partitions", "1").ok()
    hosted.run("produce", "t", stdin="a\nb\nc\n").ok()
    recorder = hosted.start("record", "--recorded", "topic:", "--poll-interval", "0.1")
    hosted.run("group", "create", "g", "1", "--topic", "t", "--yes").ok()
    assert "g start" in recorder.line()
    hosted.run("group", "reset", "g", "3", "--topic", "t", "--yes").ok()
    assert "g reset" in recorder.line()
    hosted.run("group", "undo", "g", "--yes").ok()
    assert hosted.run("consume", "t", "--group", "g", "--until-end").lines() == ["b", "c"]
    said = recorder.stop().err
    assert "so the recorder polls" in said and "without segment.bytes" in said and "max.message.bytes" not in said, said
