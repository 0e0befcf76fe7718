"""Headless Chromium for tests of real pages, driven over its DevTools pipe: no driver, no port, no library.

``PYETCD_CHROMIUM`` names another program.  Without one a test skips; in CI it fails.
``PYETCD_SCREENSHOTS`` names a folder for pictures of every state, to be looked at after a change of a page.
"""

from __future__ import annotations

import base64
import json
import os
import shutil
import subprocess
import time
from pathlib import Path
from typing import Any

from tests.upstream_tools import missing

QUIET = (
    "--headless",
    "--no-sandbox",  # Chromium refuses to run as root without it
    "--disable-gpu",
    "--disable-quic",
    "--disable-dev-shm-usage",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-first-run",
    "--no-proxy-server",
    "--hide-scrollbars",
)
PRESS = """button => {
  if (!button?.checkVisibility() || button.disabled) return false;
  button.scrollIntoView({block: 'center'});
  const place = button.getBoundingClientRect();
  const there = document.elementFromPoint(place.x + place.width / 2, place.y + place.height / 2);
  if (!button.contains(there)) return false;
  button.click();
  return true;
}"""
"""In one piece, because a page that draws itself anew moves its buttons."""
PATIENCE = 60.0  # seconds, however slow the machine is


def need_chromium() -> str:
    """The program; skips, or in CI fails, where there is none."""
    for name in (os.environ.get("PYETCD_CHROMIUM", ""), "chromium", "chromium-browser", "google-chrome"):
        if name and (found := shutil.which(name)):
            return found
    missing("no Chromium: install it (Debian: apt-get install chromium) or set PYETCD_CHROMIUM")


class Browser:
    """One page.  ``profile``: an empty folder for what Chromium keeps."""

    def __init__(self, program: str, profile: Path) -> None:
        theirs_in, self._to = os.pipe()
        self._from, theirs_out = os.pipe()
        command = [program, *QUIET, "--remote-debugging-pipe", f"--user-data-dir={profile}", "about:blank"]
        # Chromium reads descriptor 3 and writes to 4; these may be others here.
        shell = f'exec "$@" 3</proc/self/fd/{theirs_in} 4>/proc/self/fd/{theirs_out}'
        self.process = subprocess.Popen(
            ["sh", "-c", shell, "sh", *command],
            pass_fds=(theirs_in, theirs_out),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )
        os.close(theirs_in)
        os.close(theirs_out)
        self._answers = os.fdopen(self._from, "rb")
        self._rest = b""
        self._number = 0
        self._session = ""
        self.problems: list[str] = []
        target = next(each for each in self.do("Target.getTargets")["targetInfos"] if each["type"] == "page")
        attached = self.do("Target.attachToTarget", targetId=target["targetId"], flatten=True)
        self._session = attached["sessionId"]
        for domain in ("Page", "Runtime", "Log"):
            self.do(f"{domain}.enable")

    def do(self, method: str, **parameters: Any) -> dict[str, Any]:
        """One command of the DevTools protocol and its result."""
        self._number += 1
        message = {"id": self._number, "method": method, "params": parameters}
        if self._session:
            message["sessionId"] = self._session
        os.write(self._to, json.dumps(message).encode() + b"\0")
        while (answer := self._read()).get("id") != self._number:
            self._note(answer)
        assert "error" not in answer, f"{method}: {answer['error']}"
        result: dict[str, Any] = answer["result"]
        return result

    def _read(self) -> dict[str, Any]:
        while b"\0" not in self._rest:
            part = os.read(self._from, 1 << 16)
            assert part, "Chromium has ended"
            self._rest += part
        message, self._rest = self._rest.split(b"\0", 1)
        found: dict[str, Any] = json.loads(message)
        return found

    def _note(self, event: dict[str, Any]) -> None:
        """Errors of scripts and of the page's policy are the test's business."""
        told = event.get("params", {})
        if event.get("method") == "Runtime.exceptionThrown":
            self.problems.append(json.dumps(told["exceptionDetails"]))
        elif event.get("method") == "Log.entryAdded" and told["entry"]["source"] in ("security", "javascript"):
            self.problems.append(told["entry"]["text"])

    def open(self, url: str) -> None:
        self.do("Page.navigate", url=url)
        self.wait("document.readyState === 'complete'")

    def run(self, script: str) -> Any:
        """The value of an expression; a promise is waited for."""
        done = self.do("Runtime.evaluate", expression=script, awaitPromise=True, returnByValue=True)
        assert "exceptionDetails" not in done, done["exceptionDetails"]
        return done["result"].get("value")

    def wait(self, condition: str, seconds: float = PATIENCE) -> None:
        """Until an expression is true."""
        give_up = time.monotonic() + seconds
        while not self.run(f"Boolean({condition})"):
            assert time.monotonic() < give_up, f"never true: {condition}\n{self.text()}"
            time.sleep(0.05)

    def text(self) -> str:
        """What can be read on the page."""
        return str(self.run("document.body.innerText"))

    def click(self, selector: str) -> None:
        """Press what ``selector`` finds, once it can be pressed and nothing lies over it."""
        self.wait(f"({PRESS})(document.querySelector({selector!r}))")

    def look(self, width: int, height: int, dark: bool = False) -> None:
        """Another window, another preference."""
        self.do("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)
        self.wait(f"innerWidth === {width}")  # The page is resized some time after the command has returned.
        scheme = {"name": "prefers-color-scheme", "value": "dark" if dark else "light"}
        self.do("Emulation.setEmulatedMedia", features=[scheme])

    def screenshot(self, path: Path, full: bool = True) -> None:
        """A PNG of the whole page."""
        shot = self.do("Page.captureScreenshot", captureBeyondViewport=full)
        path.write_bytes(base64.b64decode(shot["data"]))

    def pictures(self, name: str, folder: Path) -> None:
        """One on a desk and one on a phone at night; everything has to fit."""
        folder = Path(os.environ.get("PYETCD_SCREENSHOTS", folder))
        for width, dark in ((390, True), (1100, False)):
            self.look(width, 700, dark)
            assert self.run("document.documentElement.scrollWidth") <= width, f"{name} is too wide"
            self.screenshot(folder / f"{name}-{width}.png")

    def close(self) -> None:
        os.close(self._to)  # Chromium ends with its pipe
        try:
            self.process.wait(10)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
        self._answers.close()
