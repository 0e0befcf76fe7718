"""Object stores that differ from plain S3, each simulated by a small in-memory server."""

from __future__ import annotations

import hashlib
import os
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from pyetcd.backup.errors import BackupError
from pyetcd.backup.storage.bucket import lock as locks
from pyetcd.backup.storage.bucket import objects as objects_module
from pyetcd.backup.storage.bucket.lock import BucketLock
from pyetcd.backup.storage.bucket.objects import BucketClient

URL = "s3://bucket/prefix"


class Store(ThreadingHTTPServer):
    """An S3 server that implements GET and PUT, with one ``quirk``."""

    quirk = ""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Request)
        self.objects: dict[str, bytes] = {}
        self.written_at: dict[str, float] = {}


class _Request(BaseHTTPRequestHandler):
    server: Store

    def do_GET(self) -> None:
        if self.path in self.server.objects:
            self._respond(200, self.server.objects[self.path])
        else:
            self._fail(404, "NoSuchKey", "")

    def do_PUT(self) -> None:
        store, body = self.server, self.rfile.read(int(self.headers["Content-Length"]))
        expected = self._etag().strip('"') if store.quirk == "unquoted ETags" else self._etag()
        if store.quirk == "read-only":
            self._fail(403, "AccessDenied", "The bucket is over its quota &amp; read-only")
        elif store.quirk == "Object Lock" and "x-amz-checksum-sha256" not in self.headers:
            self._fail(400, "InvalidRequest", "Content-MD5 OR x-amz-checksum- HTTP header is required")
        elif store.quirk == "rate limit" and time.monotonic() < store.written_at.get(self.path, 0) + 0.05:
            self._fail(429, "SlowDown", "")
        elif self.headers.get("If-Match", expected) != expected or (
            self.path in store.objects and ("If-None-Match" in self.headers or store.quirk == "no If-Match")
        ):
            self._fail(412, "PreconditionFailed", "")
        else:
            store.objects[self.path], store.written_at[self.path] = body, time.monotonic()
            self._respond(200, b"")

    def _etag(self) -> str:
        return f'"{hashlib.sha256(self.server.objects.get(self.path, b"")).hexdigest()}"'

    def _fail(self, status: int, code: str, message: str) -> None:
        text = f'<?xml version="1.0"?>\n<Error><Code>{code}</Code><Message>{message}</Message><Id>7</Id></Error>'
        self._respond(status, text.encode())

    def _respond(self, status: int, body: bytes) -> None:
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Last-Modified", self.date_time_string())
        self.send_header("ETag", self._etag())
        self.end_headers()
        self.wfile.write(body)


@pytest.fixture
def store(monkeypatch: pytest.MonkeyPatch) -> Iterator[Store]:
    with Store() as server:
        for name in [name for name in os.environ if name.startswith("AWS_") or name.lower().endswith("_proxy")]:
            monkeypatch.delenv(name)
        settings = {"ACCESS_KEY_ID": "dummy", "SECRET_ACCESS_KEY": "dummy", "ALLOW_HTTP": "true"}
        for name, value in {**settings, "ENDPOINT_URL": f"http://127.0.0.1:{server.server_port}"}.items():
            monkeypatch.setenv(f"AWS_{name}", value)
        monkeypatch.setattr(objects_module, "RETRIES", {"max_retries": 0})
        monkeypatch.setattr(objects_module, "WRITE_INTERVAL_SECONDS", 0.06)
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


@pytest.mark.parametrize("quirk", ["", "unquoted ETags", "Object Lock", "rate limit"])
def test_lock_file_in_object_storage_is_acquired_renewed_and_released(
    store: Store, quirk: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    store.quirk = quirk
    monkeypatch.setattr(locks, "LOCK_TTL_SECONDS", 1e-6)
    lock = BucketLock(BucketClient(URL), "first", pytest.fail)
    lock.acquire()
    lock.renew_if_due()
    lock.release()
    BucketLock(BucketClient(URL), "second", pytest.fail).acquire()
    assert b'"second"' in store.objects["/bucket/prefix/lock"]


def test_bucket_lock_cannot_be_acquired_if_the_object_store_rejects_conditional_writes(store: Store) -> None:
    store.quirk = "no If-Match"
    with pytest.raises(BackupError, match="rejects conditional writes"):
        BucketLock(BucketClient(URL), "first", print).acquire()


def test_upload_error_includes_the_message_from_the_object_store(store: Store) -> None:
    store.quirk = "read-only"
    with pytest.raises(OSError, match="AccessDenied: The bucket is over its quota & read-only"):
        BucketClient(URL).put("file", b"")


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("AWS_ENDPOINT_URL", "127.0.0.1:9"),
        ("AWS_ENDPOINT_URL", "http://127.0.0.1:9 "),
        ("AWS_ENDPOINT_URL", "http://127.0.0.1:99999"),
        ("AWS_ACCESS_KEY_ID", "hush\n"),
        ("AWS_REGION", "us-east-1\r"),
    ],
)
def test_error_for_an_invalid_aws_environment_variable_shows_the_name_but_not_the_value(
    store: Store, name: str, value: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(name, value)
    with pytest.raises(BackupError, match=f"the variable {name} is invalid") as refusal:
        BucketClient(URL)
    assert "hush" not in str(refusal.value)
