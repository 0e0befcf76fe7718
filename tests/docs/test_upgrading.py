"""docs/guides/upgrades.md: a server that is exchanged as the page says has what it had, and says that it is sound."""

from __future__ import annotations

from pathlib import Path

from pyetcd.launch.ports import free_port
from tests.docs.test_operations import run
from tests.docs.test_start import SERVER, STARTED, own_ports
from tests.pages import blocks
from tests.peers import need


def test_the_new_version_goes_on_where_the_old_one_was(tmp_path: Path) -> None:
    need("etcdctl")
    client = f"http://127.0.0.1:{free_port()}"
    text = "".join(["pyetcd --data-dir here.etcd &\netcdctl put greeting hello\n", *blocks("guides/upgrades.md", "sh")])
    text = text.replace("pyetcd --data-dir here.etcd", f"pyetcd --data-dir here.etcd {' '.join(own_ports(client))}")
    said = run(f"export ETCDCTL_ENDPOINTS={client}\n{SERVER.sub(STARTED, text)}etcdctl get greeting\n", tmp_path)
    assert "\nconsistent\n" in said
    assert said.endswith("greeting\nhello\n")
