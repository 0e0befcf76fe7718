"""Endpoints are parsed as etcdctl 3.7.1 parses them."""

import pytest

from pyetcd.grpc_client.endpoints import Endpoint, parse_endpoints


@pytest.mark.parametrize(
    "text, endpoint",
    [
        ("127.0.0.1:2379", Endpoint("127.0.0.1:2379", False)),
        ("http://127.0.0.1:2379", Endpoint("127.0.0.1:2379", False)),
        ("HTTP://127.0.0.1:2379/", Endpoint("127.0.0.1:2379", False)),
        ("https://etcd.example:2379/health?a=b", Endpoint("etcd.example:2379", True)),
        ("HTTPS://etcd.example:2379", Endpoint("etcd.example:2379", True)),
        ("https://etcd.example", Endpoint("etcd.example", True)),
        ("http://me@etcd.example:2379", Endpoint("etcd.example:2379", False)),
        ("[::1]:2379", Endpoint("[::1]:2379", False)),
        ("https://[::1]", Endpoint("[::1]", True)),
        (":2379", Endpoint("localhost:2379", False)),
        ("http://:2379", Endpoint("localhost:2379", False)),
        ("unix:///run/etcd.sock", Endpoint("unix:/run/etcd.sock", False)),
        ("unix://etcd.sock", Endpoint("unix:etcd.sock", False)),
        ("unix:etcd.sock", Endpoint("unix:etcd.sock", False)),
        ("unixs:///run/etcd.example:0", Endpoint("unix:/run/etcd.example:0", True, "etcd.example")),
    ],
)
def test_endpoint_is_parsed_in_the_same_way_as_in_etcdctl(text, endpoint):
    assert parse_endpoints(text) == [endpoint]


@pytest.mark.parametrize("text", ["a:1,b:2", "a:1, b:2", " a:1 ,\tb:2,", ["a:1", " b:2"], ("a:1", "b:2")])
def test_whitespace_around_commas_in_an_endpoint_list_is_ignored(text):
    assert [each.target for each in parse_endpoints(text)] == ["a:1", "b:2"]


def test_endpoint_without_scheme_uses_tls_if_certificates_are_given():
    mixed = "a:1,http://b:2,https://c:3"
    assert [each.secure for each in parse_endpoints(mixed, default_tls=True)] == [True, False, True]
    assert [each.secure for each in parse_endpoints("a:1,http://b:2")] == [False, False]


def test_endpoint_without_scheme_uses_tls_if_another_endpoint_does():
    assert [each.secure for each in parse_endpoints("https://a:1,b:2")] == [True, True]


@pytest.mark.parametrize(
    "text, cause",
    [
        ("", "no endpoint was specified"),
        (" , ", "no endpoint was specified"),
        ("127.0.0.1", "expected HOST:PORT"),
        ("http://127.0.0.1", "expected HOST:PORT"),
        ("http://", "expected HOST:PORT"),
        ("::1:2379", "expected HOST:PORT"),
        ("localhost:http", "a number from 1 to 65535"),
        ("localhost:65536", "a number from 1 to 65535"),
        ("localhost:²", "a number from 1 to 65535"),
        ("ftp://localhost:2379", "not ftp://"),
        ("http:/localhost:2379", "expected HOST:PORT"),
        ("unix://", "expected a socket path"),
    ],
)
def test_error_for_an_invalid_endpoint_names_the_cause(text, cause):
    with pytest.raises(ValueError, match=cause):
        parse_endpoints(text)
