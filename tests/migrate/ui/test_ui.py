"""The web UI server and the terminal view of a migration that waits for an unreachable source."""

from __future__ import annotations

import http.client
import json
import os
import pty
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families
from pyetcd.migrate.ui.access_token import load_or_create_token

from tests.migrate.migration_process import Mirror
from tests.migrate.workload import until
from tests.servers import command_under_test, free_ports

NOBODY = "127.0.0.1:1"
JSON = "application/json"


class Visitor:
    """An HTTP client of the web UI, with or without the access token."""

    def __init__(self, port: int, key: str = "") -> None:
        self.port = port
        self.known = {"Authorization": f"Bearer {key}"}

    def ask(self, method: str, path: str, body: str = "{}", **headers: str) -> tuple[int, str]:
        """Send a request, and return the status code and the body."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        given = {name.replace("_", "-"): value for name, value in headers.items()}
        connection.request(method, path, body, {**self.known, "Content-Type": JSON, **given})
        answer = connection.getresponse()
        return answer.status, answer.read().decode()

    def listen(self) -> http.client.HTTPResponse:
        """Open a stream of events."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        connection.request("GET", "/events", headers=self.known)
        return connection.getresponse()


def run_waiting_mirror(directory: Path) -> Iterator[Mirror]:
    port = next(free_ports)
    mirror = Mirror([NOBODY], directory, f"--ui=:{port}", "--user=root:secret-word")
    mirror.ui_port = port  # type: ignore[attr-defined]
    mirror.launch()
    assert until(lambda: b"waiting for the source" in mirror.log.read_bytes())
    yield mirror
    mirror.kill()


@pytest.fixture(scope="module")
def waiting(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Mirror]:
    yield from run_waiting_mirror(tmp_path_factory.mktemp("waiting"))


@pytest.fixture
def unshared(tmp_path: Path) -> Iterator[Mirror]:
    """A mirror for one test. The server frees the slot of a closed stream only when a later write fails."""
    yield from run_waiting_mirror(tmp_path)


def visitor_with_token(mirror: Mirror) -> Visitor:
    return Visitor(mirror.ui_port, (mirror.data_dir / "migrate" / "ui-key").read_text().strip())


@pytest.fixture
def owner(waiting: Mirror) -> Visitor:
    return visitor_with_token(waiting)


def test_api_requires_the_access_token(owner: Visitor) -> None:
    stranger = Visitor(owner.port, "wrong")
    assert stranger.ask("GET", "/")[0] == 200
    for method, path in (("GET", "/events"), ("GET", "/plan/auth"), ("POST", "/do/verify")):
        status, text = stranger.ask(method, path)
        assert (status, "access token" in text) == (403, True)
    assert owner.ask("GET", "/plan/auth")[0] == 200


def test_empty_access_token_file_is_regenerated(tmp_path: Path) -> None:
    (tmp_path / "ui-key").touch()
    assert len(key := load_or_create_token(tmp_path)) >= 32
    assert load_or_create_token(tmp_path) == key


@pytest.mark.parametrize(
    "headers",
    [
        {"Host": "evil.example"},
        {"Host": "evil.example:80", "Origin": "http://evil.example:80"},
        {"Origin": "http://evil.example"},
        {"Origin": "null"},
    ],
)
def test_cross_site_requests_are_rejected_even_with_access_token(owner: Visitor, headers: dict[str, str]) -> None:
    assert owner.ask("POST", "/do/verify", **headers)[0] == 403


def test_unknown_or_malformed_actions_are_rejected(owner: Visitor) -> None:
    assert owner.ask("GET", "/do/verify")[0] == 404
    assert owner.ask("POST", "/do/verify", Content_Type="text/plain")[0] == 415
    for path, body in (
        ("/do/stop", "{}"),
        ("/do/cutover", '{"fence": "command", "command": "true"}'),
        ("/do/cutover", '{"fence": "command"}'),
        ("/do/cutover", '{"max_pause": "long"}'),
        ("/do/verify", "[]"),
        ("/do/verify", "{"),
        ("/do/verify", " " * 5000),
    ):
        assert owner.ask("POST", path, body)[0] == 409, (path, body)


def test_failed_action_is_reported_in_the_event_stream(owner: Visitor) -> None:
    assert owner.ask("POST", "/do/cutover")[0] == 200
    with owner.listen() as stream:
        while "error" not in (picture := next_picture(stream))["action"]:
            pass
    blocker = (
        "cannot cut over in the state 'copying'. The mirror must be replicating from the source (state 'following')"
    )
    assert picture["action"]["error"] == blocker
    assert picture["conditions"] == [{"met": False, "text": blocker}]
    assert "waiting for the source" in picture["troubles"][0]["text"]


def next_picture(stream: http.client.HTTPResponse) -> dict[str, dict[str, str]]:
    while (line := stream.readline()) != b"event: picture\n":
        assert line, "the stream has ended"
    found: dict[str, dict[str, str]] = json.loads(stream.readline().removeprefix(b"data: "))
    return found


def test_web_ui_limits_the_number_of_open_event_streams(
    unshared: Mirror,
) -> None:
    """At the limit, the web UI still serves other requests."""
    owner = visitor_with_token(unshared)
    streams: list[http.client.HTTPResponse] = []
    while (stream := owner.listen()).status == 200:
        streams.append(stream)
    assert stream.status == 503 and 1 < len(streams) <= 24
    assert owner.ask("GET", "/metrics")[0] == 200
    for each in streams:
        each.close()
    assert until(lambda: owner.listen().status == 200)


def test_metrics_show_that_the_migration_is_in_the_copying_state_and_count_its_errors(owner: Visitor) -> None:
    text = Visitor(owner.port).ask("GET", "/metrics")[1]
    families = {each.name: each for each in text_string_to_metric_families(text)}
    states = {sample.labels["state"]: sample.value for sample in families["pyetcd_migrate_state"].samples}
    assert [state for state, value in states.items() if value] == ["copying"]
    assert families["pyetcd_migrate_errors"].samples[0].value >= 1


def test_password_is_absent_from_event_stream_and_log(owner: Visitor, waiting: Mirror) -> None:
    with owner.listen() as stream:
        assert "secret-word" not in json.dumps(next_picture(stream))
    assert "secret-word" not in waiting.log.read_text()


@pytest.mark.parametrize(("address", "says"), [("8080", "[HOST]:PORT"), (":99999", "requires"), (":{taken}", "in use")])
def test_invalid_or_busy_ui_address_fails_startup(owner: Visitor, tmp_path: Path, address: str, says: str) -> None:
    mirror = Mirror([NOBODY], tmp_path, f"--ui={address.format(taken=owner.port)}")
    mirror.launch()
    assert mirror.process is not None and mirror.process.wait(60) == 1
    last = mirror.log.read_text().splitlines()[-1]
    assert last.startswith("Error: --ui") and says in last


def watch(waiting: Mirror) -> list[str]:
    return [*command_under_test(), "migrate", "status", "--watch", f"--data-dir={waiting.data_dir}"]


def test_status_view_prints_plain_lines_without_a_terminal(waiting: Mirror) -> None:
    with subprocess.Popen(watch(waiting), stdout=subprocess.PIPE, stderr=subprocess.PIPE) as view:
        assert view.stdout is not None and view.stderr is not None
        said = view.stdout.readline()
        view.send_signal(signal.SIGINT)
        assert (view.wait(60), view.stderr.read()) == (0, b"")
    assert b"copying; waiting for the source" in said


def test_status_view_updates_live_on_a_terminal(waiting: Mirror) -> None:
    ours, theirs = pty.openpty()
    with subprocess.Popen(watch(waiting), stdout=theirs, stderr=subprocess.PIPE) as view:
        seen = b""
        while b"Press Ctrl-C to close" not in seen:
            seen += os.read(ours, 4096)
        view.send_signal(signal.SIGINT)
        assert view.stderr is not None
        assert (view.wait(60), view.stderr.read()) == (0, b"")
    assert b"copying" in seen and NOBODY.encode() in seen
    os.close(ours)
    os.close(theirs)


def test_web_ui_url_is_printed_on_its_own_line_on_a_terminal(tmp_path: Path) -> None:
    mirror = Mirror([NOBODY], tmp_path, f"--ui=:{next(free_ports)}")
    ours, theirs = pty.openpty()
    with subprocess.Popen(mirror.arguments(), stdout=theirs, stderr=subprocess.DEVNULL) as start:
        seen = b""
        while not (b"Web UI of this migration:\r\nhttp://" in seen and seen.endswith(b"\r\n\r\n")):
            seen += os.read(ours, 4096)
        start.send_signal(signal.SIGKILL)
    key = (mirror.data_dir / "migrate" / "ui-key").read_bytes().strip()
    assert seen.strip().split(b"\r\n")[-1].endswith(b"/#" + key)
    os.close(ours)
    os.close(theirs)
