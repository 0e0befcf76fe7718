"""Run the procedure of docs/guides/tls.md, and check the TLS errors that the troubleshooting guide quotes."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from pyetcd.launch.ports import free_port
from tests.doc_pages import blocks, section
from tests.docs.shell import commands, run, run_on_free_ports
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all

PAGE = "guides/tls.md"
OTHERS = """
complaint() {  # Repeat, because a client that writes before it reads the TLS alert sees only a broken pipe.
  for seconds in 1 1 2 2 4 4 8 16; do
    env -u ETCDCTL_CERT -u ETCDCTL_KEY ETCDCTL_COMMAND_TIMEOUT=${seconds}s "$@" etcdctl get greeting 2>&1 |
      grep certificate && return
  done
}
echo == none; complaint env
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=other -keyout other.key -out other.crt 2>/dev/null
echo == authority; complaint env ETCDCTL_CACERT=other.crt
echo == address; complaint env ETCDCTL_ENDPOINTS=https://127.0.0.2:PORT
"""


def test_commands_in_the_tls_guide_let_a_client_with_a_valid_certificate_write_a_key(
    tmp_path: Path,
) -> None:
    """Misconfigured clients get the errors that the troubleshooting guide lists."""
    require_tool("etcdctl")
    port = str(free_port())
    text = commands(PAGE).replace("\\\n", "").replace("2379", port)
    text = text.replace("--client-cert-auth", f"--client-cert-auth --listen-peer-urls=http://127.0.0.1:{free_port()}")
    text = text.replace(
        f"--listen-client-urls https://127.0.0.1:{port}",
        f"--listen-client-urls https://127.0.0.1:{port},https://127.0.0.2:{port}",
    )
    output = run(text + OTHERS.replace("PORT", port), tmp_path)
    stored, none, authority, address = re.split(r"^== .*\n", output, flags=re.MULTILINE)
    assert stored.endswith("OK\n")
    documented_errors = re.findall(r"^\| `(.*?)`", section("guides/troubleshooting.md", "TLS errors"), re.MULTILINE)
    for actual, documented in zip((none, authority, address), documented_errors, strict=True):
        assert all(part in actual for part in documented.split("…")), (documented, actual)


def test_python_client_example_reads_a_key_with_a_certificate_and_a_password(tmp_path: Path) -> None:
    require_tool("etcdctl")
    (example,) = blocks("guides/python-client.md", "py", "Connect")
    script = "export ETCD_LISTEN_PEER_URLS=http://127.0.0.1:2380\n" + commands(PAGE)
    script += commands("guides/authentication.md") + f"python - <<'END'\n{example}END\n"
    # The quotes keep run_on_free_ports from adding --endpoints, which conflicts with the guide's ETCDCTL_ENDPOINTS.
    assert run_on_free_ports(script.replace("etcdctl ", "'etcdctl' "), tmp_path).endswith("OK\nnavy\n")


def test_certificates_of_the_guide_pass_the_strict_checks_of_python_clients(tmp_path):
    run("".join(blocks(PAGE, "sh", "Set up mutual TLS")[:2]), tmp_path)
    assert run("openssl verify -x509_strict -CAfile ca.crt server.crt", tmp_path) == "server.crt: OK\n"
