"""In a real browser, a page from another site cannot use the ports of ``pyetcd.testing``."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from pyetcd.client import Client
from pyetcd.testing import Etcd
from tests.browser import Browser, require_chromium
from tests.testing.control_process import ControlProcess

TRY = """(async () => {{
  const form = new URLSearchParams({{path: '{file}'}});
  await fetch('{control}/load', {{method: 'POST', mode: 'no-cors', body: form}}).catch(() => 0);
  await fetch('{control}/reset?', {{method: 'POST', mode: 'no-cors'}}).catch(() => 0);
  await new Promise(done => Object.assign(new Image(), {{src: '{control}/reset', onload: done, onerror: done}}));
  const question = {{method: 'POST', body: '{{"key": "bWluZQ=="}}'}};
  return fetch('{etcd}/v3/kv/range', question).then(answer => answer.text(), () => 'refused');
}})()"""


@pytest.fixture
def browser(tmp_path: Path) -> Iterator[Browser]:
    browser = Browser(require_chromium(), tmp_path / "profile")
    yield browser
    browser.close()


@pytest.mark.all
def test_cross_site_page_cannot_read_files_or_keys(browser: Browser, tmp_path: Path) -> None:
    private = tmp_path / "private.yaml"
    private.write_text("token: my-own")
    ours = ControlProcess()
    try:
        with Etcd() as elsewhere, Client(ours.url) as client:
            client.put("mine", "1")
            browser.open(f"{elsewhere.url}/version")
            script = TRY.format(file=private, control=named(ours.control), etcd=named(ours.url))
            assert browser.run(script) == "refused"
            assert [item.key for item in client.items()] == ["mine"]
    finally:
        ours.process.kill()
        ours.process.communicate()


def named(url: str) -> str:
    """Return the URL with another host name for the same address, so that a browser treats it as another site."""
    return url.replace("127.0.0.1", "localhost")
