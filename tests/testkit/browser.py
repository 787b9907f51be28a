"""Drives headless Chromium through the DevTools protocol, over a pipe."""

import base64
import json
import os
import pathlib
import select
import shutil
import signal
import subprocess
from typing import Any

from harness.local_cluster import WAIT_S, until

FLAGS = [
    "--headless",
    "--no-sandbox",  # The sandbox does not start as root.
    "--remote-debugging-pipe",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-dev-shm-usage",
    "--disable-gpu",
    "--hide-scrollbars",
    "--no-first-run",
]


def find_chromium() -> str:
    """Fedora's name is chromium-browser. On Ubuntu, that is a script which fails without the snap."""
    for path in filter(None, map(shutil.which, ("google-chrome", "chromium", "chromium-browser"))):
        if subprocess.run([path, "--version"], capture_output=True).returncode == 0:
            return path
    raise AssertionError("Chromium is missing: run scripts/install-test-peers, or install Google Chrome")


class Browser:
    """One tab. `requests` collects the URLs that pages asked for, and `violations` what the browser blocked or what a script did."""

    def __init__(self, folder: pathlib.Path) -> None:
        chromium = find_chromium()
        # A snap may not write to the test's folder, but it has a /tmp of its own.
        profile = f"/tmp/{folder.name}" if chromium.startswith("/snap/") else folder
        # Chromium reads commands from descriptor 3 and answers on descriptor 4.
        command = ["sh", "-c", 'exec "$@" 3<&0 4>&1 </dev/null >&2', "sh", chromium, *FLAGS, f"--user-data-dir={profile}/chromium"]
        with (folder / "chromium.log").open("w") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, start_new_session=True)
        self.requests: list[str] = []
        self.violations: list[str] = []
        self.unread, self.last_id = b"", 0
        self.session: dict[str, str] = {}

    def __enter__(self) -> Browser:
        target = self.call("Target.createTarget", url="about:blank")["targetId"]
        self.session = {"sessionId": self.call("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]}
        for domain in ("Page", "Network", "Log"):
            self.call(f"{domain}.enable")
        return self

    def __exit__(self, *_: object) -> None:
        os.killpg(self.process.pid, signal.SIGKILL)
        # Returns when the children have closed the pipe too.
        self.process.communicate()

    def receive(self) -> Any:
        while b"\0" not in self.unread:
            assert select.select([self.process.stdout], [], [], WAIT_S)[0], "Chromium does not answer"
            received = os.read(self.process.stdout.fileno(), 1 << 20)
            assert received, "Chromium has exited"
            self.unread += received
        message, self.unread = self.unread.split(b"\0", 1)
        return json.loads(message)

    def call(self, method: str, **parameters: Any) -> Any:
        """Returns None if the call fails, as it does while a page reloads."""
        self.last_id += 1
        self.process.stdin.write(json.dumps({"id": self.last_id, "method": method, "params": parameters, **self.session}).encode() + b"\0")
        self.process.stdin.flush()
        while (message := self.receive()).get("id") != self.last_id:
            event, details = message.get("method"), message.get("params", {})
            if event == "Network.requestWillBeSent":
                self.requests.append(details["request"]["url"])
            elif event == "Page.javascriptDialogOpening" or (event == "Log.entryAdded" and details["entry"]["source"] == "security"):
                self.violations.append(str(details))
        return message.get("result")

    def evaluate(self, expression: str) -> Any:
        result = self.call("Runtime.evaluate", expression=expression, returnByValue=True)
        return result and result["result"].get("value")

    def open(self, url: str) -> None:
        """Returns when the new document has replaced the old one. It may still be loading."""
        until(f"{url} opens", lambda: (result := self.call("Page.navigate", url=url)) and "errorText" not in result)

    def resize(self, width: int, scheme: str) -> None:
        metrics = {"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": False}
        until("the window is resized", lambda: self.call("Emulation.setDeviceMetricsOverride", **metrics) is not None)
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def screenshot(self, path: pathlib.Path) -> None:
        size = self.call("Page.getLayoutMetrics")["cssContentSize"]
        image = self.call("Page.captureScreenshot", captureBeyondViewport=True, clip={**size, "scale": 1})
        path.write_bytes(base64.b64decode(image["data"]))
