"""Passwords and tokens do not leak into the debug log, the debug endpoints or the data directory."""

from __future__ import annotations

import base64
import json
import re
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

from tests.servers import Server, command_under_test

PASSWORD, WRONG = "the-password", "a-wrong-one"
FLAGS = (
    "--log-level=debug", "--enable-pprof", "--metrics=extensive", "--warning-unary-request-duration=1ns",
    "--warning-apply-duration=1ns",
)  # fmt: skip


def post(server: Server, path: str, token: str = "", **message: Any) -> Any:
    headers = {"Authorization": token} if token else {}
    request = urllib.request.Request(f"http://{server.endpoint}/v3/{path}", json.dumps(message).encode(), headers)
    try:
        with urllib.request.urlopen(request, timeout=60) as answer:
            return json.load(answer)
    except urllib.error.HTTPError as refusal:
        return json.load(refusal)


def page(server: Server, path: str) -> str:
    with urllib.request.urlopen(f"http://{server.endpoint}{path}", timeout=60) as answer:
        text: str = answer.read().decode()
        return text


def test_passwords_and_tokens_do_not_leak(tmp_path: Path) -> None:
    """See CVE-2021-28235 (debug endpoints) and GHSA-528j-9r78-wffx (the WAL)."""
    server = Server(command_under_test(), tmp_path, FLAGS, environment={"GODEBUG": "http2debug=2"})
    server.start()
    try:
        post(server, "auth/user/add", name="root", password=PASSWORD)
        post(server, "auth/user/grant", user="root", role="root")
        post(server, "auth/enable")
        token = post(server, "auth/authenticate", name="root", password=PASSWORD)["token"]
        assert post(server, "auth/authenticate", name="root", password=WRONG)["code"] == 3
        assert post(server, "auth/user/changepw", token, name="root", password=PASSWORD)["header"]
        token = post(server, "auth/authenticate", name="root", password=PASSWORD)["token"]
        assert post(server, "kv/put", token, key="YQ==", value="Yg==")["header"]
        assert post(server, "kv/put", token[:-1] + "x", key="YQ==")["code"] == 16
        paths = ("/metrics", "/health", "/debug/vars", "/debug/pprof/goroutine", "/debug/pprof/heap")
        shown = "".join(page(server, path) for path in paths)
    finally:
        server.stop()
    log = server.log.read_text()
    assert "request stats" in log and "apply request took too long" in log
    secrets = re.compile("|".join((PASSWORD, WRONG, token.partition(".")[0])))
    assert not [line for line in (log + shown).splitlines() if secrets.search(line)]
    kept = b"".join(path.read_bytes() for path in server.data_dir.rglob("*") if path.is_file())
    assert PASSWORD.encode() not in kept and base64.b64encode(PASSWORD.encode()) not in kept
