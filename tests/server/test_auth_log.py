"""Authentication events are logged with etcd's levels, messages and fields."""

import json
from contextlib import closing
from http.client import HTTPConnection
from unittest.mock import MagicMock

from pyetcd.server.auth_log import warn_about_auth_flags
from tests.logs import complete_log, wait_for_log
from tests.servers import UPSTREAM_ETCD, Server, command_under_test

PASSWORD, BAD_TOKEN = "hunter2", "unknowntoken.1"
REQUESTS = [
    ("user/add", {"name": "root", "password": PASSWORD}),
    ("role/add", {"name": "root"}),
    *[("user/grant", {"user": "root", "role": "root"})] * 2,
    ("user/add", {"name": "app", "options": {"no_password": True}}),
    ("role/add", {"name": "reader"}),
    ("role/grant", {"name": "reader", "perm": {"key": "YQ==", "range_end": "Yg=="}}),
    ("role/revoke", {"role": "reader", "key": "YQ==", "range_end": "Yg=="}),
    ("user/grant", {"user": "app", "role": "reader"}),
    ("user/revoke", {"name": "app", "role": "reader"}),
    ("role/delete", {"role": "reader"}),
    ("user/changepw", {"name": "root", "password": PASSWORD}),
    ("enable", {}),
    ("user/list", {}),
    *[("authenticate", {"name": name, "password": PASSWORD + "!"}) for name in ("root", "app", "nobody")],
    ("authenticate", {"name": "root", "password": PASSWORD}),
    ("enable", {}),
    ("user/delete", {"name": "app"}),
    ("user/delete", {"name": "root"}),
    ("role/delete", {"role": "root"}),
    ("user/revoke", {"name": "root", "role": "root"}),
    ("disable", {}),
]


def logged_events(server):
    token = BAD_TOKEN
    with closing(HTTPConnection(server.endpoint, timeout=60)) as connection:
        for path, body in REQUESTS:
            headers = {} if path == "authenticate" else {"Authorization": token}
            connection.request("POST", f"/v3/auth/{path}", json.dumps(body), headers)
            token = json.load(connection.getresponse()).get("token", token)
    wait_for_log(server, "disabled authentication")
    server.kill()
    text = complete_log(server)
    assert not [secret for secret in (PASSWORD, BAD_TOKEN, token) if secret in text]
    lines = [json.loads(line) for line in text.splitlines()]
    return [
        {name: value for name, value in line.items() if name not in ("ts", "caller", "stacktrace")}
        for line in lines
        if "logger" not in line
        and any(word in line["msg"] for word in ("auth", "user", "role", "password", "permission"))
    ]


def test_auth_events_match_etcd_and_are_not_repeated_after_a_crash(tmp_path):
    with Server(UPSTREAM_ETCD, tmp_path / "etcd", ["--bcrypt-cost=4"]) as etcd:
        expected = logged_events(etcd)
    with Server(command_under_test(), tmp_path / "pyetcd", ["--bcrypt-cost=4"]) as server:
        assert logged_events(server) == expected and len(expected) >= len(REQUESTS)
        server.start()
        server.stop()
        assert "added a user" not in server.log_text(server.log_start)


def test_unknown_jwt_option_and_invalid_bcrypt_cost_are_logged():
    log = MagicMock()
    warn_about_auth_flags(MagicMock(auth_token="jwt,sign-method=HS256,tll=5m", bcrypt_cost=99), log)
    log.warn.assert_any_call("unknown JWT options", keys=["tll"])
    assert log.warn.call_args.args[1]["given-cost"] == 99
