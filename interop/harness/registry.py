"""A small schema registry on a loopback port, with the part of Confluent's API that serializers use. It checks no schema."""

import base64
import contextlib
import http.server
import json
import pathlib
import ssl
import subprocess
import sys
import threading
import urllib.parse
from collections.abc import Iterator
from typing import Any

from confluent_kafka.schema_registry.confluent import meta_pb2
from confluent_kafka.schema_registry.confluent.type import decimal_pb2
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from google.type import money_pb2

from harness.secured import FIXTURES

Json = dict[str, Any]


def split(subject: str) -> tuple[str, str]:
    """The context and the rest of a subject such as `:.eu:orders-value`."""
    if not subject.startswith(":."):
        return ".", subject
    _, context, rest = subject.split(":", 2)
    return context, rest


def qualified(context: str, subject: str) -> str:
    return subject if context == "." or subject.startswith(":.") else f":{context}:{subject}"


class Registry(http.server.ThreadingHTTPServer):
    """Its schemas, and the requests that it got."""

    def __init__(self, is_encrypted: bool) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        if is_encrypted:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(FIXTURES / "server.pem", FIXTURES / "server-key.pem")
            self.socket = context.wrap_socket(self.socket, server_side=True)
        self.url = f"https://localhost:{self.server_port}" if is_encrypted else f"http://127.0.0.1:{self.server_port}"
        # Each context counts its own ids.
        self.schemas: dict[str, list[Json]] = {".": []}
        self.subjects: dict[str, list[int]] = {}
        # The path and the header `Authorization` of each request.
        self.requests: list[tuple[str, str | None]] = []
        self.required_login: str | None = None
        self.redirect: str | None = None
        # Unlike Confluent's, a strict registry refuses an id that the subject in the request lacks.
        self.is_strict = False
        # Confluent's registry returns a registered descriptor as text. These texts, by file name, stand in for its conversion.
        self.texts: dict[str, str] = {}

    def register(self, subject: str, schema: Json) -> Json:
        schema = {name: schema[name] for name in ("schema", "schemaType", "references") if schema.get(name)}
        if schema.get("schemaType") == "AVRO":
            del schema["schemaType"]
        if schema.get("schemaType") == "PROTOBUF" and self.texts:
            schema["schema"] = self.texts[descriptor_pb2.FileDescriptorProto.FromString(base64.b64decode(schema["schema"])).name]
        schemas = self.schemas.setdefault(split(subject)[0], [])
        if schema not in schemas:
            schemas.append(schema)
        number = schemas.index(schema) + 1
        versions = self.subjects.setdefault(subject, [])
        if number not in versions:
            versions.append(number)
        return self.version(subject, versions.index(number) + 1)

    def version(self, subject: str, version: int) -> Json:
        number = self.subjects[subject][version - 1]
        return {"subject": subject, "version": version, "id": number, **self.schemas[split(subject)[0]][number - 1]}

    def context_of(self, number: int, subject: str) -> str:
        """Confluent's search: the context that the subject names, or the first in which it has the id, or the default one."""
        context, rest = split(subject)
        if not rest:
            return context
        for candidate in self.schemas if context == "." else [context]:
            if number in self.subjects.get(qualified(candidate, rest), []):
                return candidate
        if context != "." or self.is_strict:
            raise LookupError(subject)
        return "."

    def answer(self, path: list[str], body: Json | None, asked_subject: str, context: str = ".") -> Json | list[str]:
        match path:
            case ["contexts"]:
                return list(self.schemas)
            case ["contexts", name, *rest]:
                return self.answer(rest, body, qualified(name.strip(":"), asked_subject), name.strip(":"))
            case ["subjects", subject] | ["subjects", subject, "versions"] if body:
                return self.register(qualified(context, subject), body)
            case ["subjects", subject, "versions", version]:
                return self.version(qualified(context, subject), int(version))
            case ["schemas", "ids", number]:
                return self.schemas[self.context_of(int(number), asked_subject)][int(number) - 1]
            case ["schemas", "ids", number, "subjects"]:
                found = self.context_of(int(number), asked_subject)
                return [subject for subject, numbers in self.subjects.items() if split(subject)[0] == found and int(number) in numbers]
        raise LookupError(path)


class Handler(http.server.BaseHTTPRequestHandler):
    server: Registry

    def do_GET(self) -> None:
        self.respond(None)

    def do_POST(self) -> None:
        self.respond(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))

    def respond(self, body: Json | None) -> None:
        path, login = urllib.parse.urlsplit(self.path).path, self.headers["Authorization"]
        self.server.requests.append((path, login))
        subject = urllib.parse.parse_qs(urllib.parse.urlsplit(self.path).query).get("subject", [""])[0]
        answer: Json | list[str]
        if self.server.redirect:
            status, answer = 307, {}
        elif self.server.required_login not in (None, login):
            status, answer = 401, {"error_code": 401, "message": f"refused {login}"}
        else:
            try:
                status, answer = 200, self.server.answer([urllib.parse.unquote(part) for part in path.split("/")[1:]], body, subject)
            except LookupError:
                status, answer = 404, {"error_code": 40403, "message": "not found"}
        text = json.dumps(answer).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.send_header("Connection", "close")
        if self.server.redirect:
            self.send_header("Location", self.server.redirect + self.path)
        self.end_headers()
        self.wfile.write(text)

    def log_message(self, format: str, *arguments: Any) -> None:
        """`requests` is the log."""


@contextlib.contextmanager
def running(is_encrypted: bool = False) -> Iterator[Registry]:
    with Registry(is_encrypted) as registry:
        threading.Thread(target=registry.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield registry
        finally:
            registry.shutdown()


def compiled(folder: pathlib.Path, files: dict[str, str], *messages: str) -> list[Any]:
    """The classes of these messages, from protoc."""
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    known = descriptor_pb2.FileDescriptorSet()
    for module in (descriptor_pb2, meta_pb2, decimal_pb2, money_pb2):
        module.DESCRIPTOR.CopyToProto(known.file.add())
    (folder / "known").write_bytes(known.SerializeToString())
    flags = ["-I.", "--descriptor_set_in=known", "--descriptor_set_out=all", "--include_imports"]
    subprocess.run([sys.executable, "-m", "grpc_tools.protoc", *flags, *files], cwd=folder, check=True)
    pool = descriptor_pool.DescriptorPool()
    for file in descriptor_pb2.FileDescriptorSet.FromString((folder / "all").read_bytes()).file:
        pool.Add(file)
    return [message_factory.GetMessageClass(pool.FindMessageTypeByName(name)) for name in messages]
