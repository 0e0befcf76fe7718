"""Which requests a local port accepts, based on the headers that browsers and other clients send."""

from __future__ import annotations

from email.message import Message

import pytest

from pyetcd.webui.origin_check import AccessCheck

PORT = AccessCheck(["build-7", ".internal"])


def headers(**given: str) -> Message:
    message = Message()
    for name, value in {"Host": "localhost:2380", **given}.items():
        message[name.replace("_", "-")] = value
    return message


@pytest.mark.parametrize(
    "sent",
    [
        {},  # curl
        {"Host": "127.0.0.1:2380"},
        {"Host": "[::1]:2380"},
        {"Host": "[::1]"},
        {"Host": "Build-7"},
        {"Host": "host.docker.internal:2380"},
        {"Sec_Fetch_Mode": "cors"},  # Node.js fetch()
        {"Sec_Fetch_Site": "none"},  # the user typed the address
        {"Origin": "http://localhost:2380", "Sec_Fetch_Site": "same-origin"},
    ],
)
def test_non_browser_and_same_origin_requests_are_accepted(sent: dict[str, str]) -> None:
    assert PORT.rejection(headers(**sent)) is None


@pytest.mark.parametrize(
    "sent",
    [
        {"Origin": "http://other.example"},
        {"Origin": "http://localhost:8000"},
        {"Origin": "null"},  # a local file, a sandboxed frame, or a page that hides its origin
        {"Sec_Fetch_Site": "cross-site"},  # an image or a link
        {"Sec_Fetch_Site": "same-site"},  # a page that is served on another port
        {"Host": "other.example:2380", "Origin": "http://other.example:2380"},  # DNS rebinding
        {"Host": "other.example:2380"},
        {"Host": "internal:2380"},
        {"Host": "127.0.0.1.other.example:2380"},
        {"Host": ""},
    ],
)
def test_cross_site_requests_are_rejected(sent: dict[str, str]) -> None:
    refusal = PORT.rejection(headers(**sent))
    assert refusal is not None and refusal.status == 403


def test_request_without_the_configured_bearer_token_is_rejected() -> None:
    port = AccessCheck(token="secret")
    assert port.rejection(headers(Authorization="Bearer secret")) is None
    for sent in ({}, {"Authorization": "Bearer another"}, {"Authorization": "Bearer secret", "Origin": "http://a.b"}):
        refusal = port.rejection(headers(**sent))
        assert refusal is not None and refusal.status == 403


def test_request_without_a_json_content_type_is_rejected_if_json_is_required() -> None:
    json = "application/json"
    assert PORT.rejection(headers(Content_Type=f"{json}; charset=utf-8"), json) is None
    for sent in ({}, {"Content_Type": "text/plain"}):
        refusal = PORT.rejection(headers(**sent), json)
        assert refusal == (415, "only application/json")
