"""Take the screenshot of the backup web UI for the README: ``python -m tests.docs.screenshot``."""

from __future__ import annotations

import json
import os
import random
import signal
import subprocess
import tempfile
from contextlib import closing
from pathlib import Path

from pyetcd.launch.etcd_process import PYETCD
from tests.backup.recorded import NOON, Recording, Source
from tests.backup.ui_actions import drag, press
from tests.browser import Browser, require_chromium
from tests.doc_pages import DOCS

SERVICES = ("cart", "checkout", "inventory", "payments", "search", "shipping")
SECONDS = 1200
CHANGED_AT = 700


def setting(service: str, replicas: int, timeout: int) -> tuple[bytes, bytes]:
    value = {"replicas": replicas, "timeout_seconds": timeout, "enabled": True}
    return f"/shop/config/{service}".encode(), json.dumps(value).encode()


def write_archive(archive: Path) -> None:
    """Write an archive with a steady stream of orders and one configuration change."""
    randomness = random.Random(1)
    source = Source()
    source.write([setting(service, 3, 30) for service in SERVICES])
    recording = Recording(source, archive)
    for second in range(1, SECONDS):
        source.now = NOON + 1000 * second
        for order in range(randomness.randrange(2 + second // 200 % 3 * 2)):
            source.write([(f"/shop/orders/{second}-{order}".encode(), b"paid")])
        if second == CHANGED_AT:
            source.write([setting("checkout", 0, 5)])
        recording.hear()
        recording.ask()
        recording.write()


def photograph(url: str, profile: Path) -> None:
    with closing(Browser(require_chromium(), profile)) as browser:
        browser.set_viewport(1100, 750)
        browser.open(url)
        browser.wait("document.getElementById('keys').children.length")
        drag(browser, CHANGED_AT + 5)
        press(browser, "config/")
        press(browser, "checkout")
        browser.click("#as-changes")
        browser.wait("document.querySelector('#value .came')")
        browser.run("window.scrollTo(0, 0)")
        browser.screenshot(DOCS / "images" / "backup-ui.png", full=False)


def main() -> None:
    os.environ["TZ"] = "UTC"
    with tempfile.TemporaryDirectory() as directory:
        write_archive(Path(directory, "etcd-backup"))
        command = [*PYETCD, "backup", "page", "etcd-backup"]
        with subprocess.Popen(command, cwd=directory, stdout=subprocess.PIPE, text=True) as server:
            assert server.stdout is not None
            try:
                photograph(server.stdout.readline().split()[0], Path(directory, "profile"))
            finally:
                server.send_signal(signal.SIGINT)


if __name__ == "__main__":
    main()
