"""A rolling replacement remembers the TLS settings of the old members."""

from unittest.mock import Mock

from pyetcd.migrate.methods.replace import tls_settings
from pyetcd.migrate.methods.replace.membership_model import MemberAddress


def test_warning_outlasts_the_old_member_and_ends_when_the_flag_is_added(monkeypatch):
    old = {"listen-client-urls": "https://a:1", "client-crl-file": "crl"}
    monkeypatch.setattr(tls_settings, "read_tls_flags", lambda *_: old)
    pairs = [Mock(stays=False, joins=MemberAddress("new", ("https://b:1",), ("https://b:2",)))]
    settings = {"program": "", "run": "", "flags": []}
    for leaver, flags in ((Mock(client_urls=["https://a:1"]), []), (None, []), (None, ["--client-crl-file=crl"])):
        view = Mock(**{"by_id.return_value": leaver})
        settings = tls_settings.with_tls_settings({**settings, "flags": flags}, view, pairs, Mock())
        found = [each.text.split()[-1] for each in tls_settings.check_tls(settings, pairs)]
        assert found == ([] if flags else ["--client-crl-file=crl"])
