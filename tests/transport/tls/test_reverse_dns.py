"""A wildcard certificate may match any name of the client's address."""

from unittest.mock import MagicMock

import dns.rrset
import pytest

from pyetcd.transport.tls import reverse_dns
from pyetcd.transport.tls.certificate_files import TLSError
from pyetcd.transport.tls.verify_client import check_names


@pytest.mark.parametrize(
    ("hosts", "accepted", "rejected"),
    [
        ("", "*.second.test", "*.third.test"),
        ("127.0.0.9 a\n127.0.0.9 a.third.test # a.second.test", "*.third.test", "*.second.test"),
    ],
    ids=["PTR records", "hosts file"],
)
def test_certificate_that_matches_the_second_record_is_accepted(hosts, accepted, rejected, tmp_path, monkeypatch):
    (tmp_path / "hosts").write_text(hosts)
    records = dns.rrset.from_text("x.", 0, "IN", "PTR", "a.first.test.", "a.second.test.")
    monkeypatch.setattr(reverse_dns, "HOSTS_FILE", tmp_path / "hosts")
    monkeypatch.setattr("socket.gethostbyaddr", lambda _: ("a.first.test", [], []))
    monkeypatch.setattr("dns.resolver.Resolver", lambda: MagicMock(resolve_address=lambda _: records))
    check_names("127.0.0.9", (accepted,))
    with pytest.raises(TLSError, match="does not match any of DNSNames"):
        check_names("127.0.0.9", (rejected,))
