"""The web console in a browser."""

import json
import os
import pathlib
import urllib.error
import urllib.parse
from typing import Any

from harness.local_cluster import LocalCluster, until
from testkit.browser import Browser

# Null until the page has loaded with the data of its survey.
INSPECT = """document.readyState == 'complete' && !document.body.innerText.includes('not answered yet') ? {
    text: document.body.innerText,
    url: location.href,
    width: document.documentElement.scrollWidth,
    isStyled: getComputedStyle(document.body).display == 'grid',
    injected: document.querySelectorAll('script, main img, [onerror]').length,
} : null"""


class Console:
    """The console of one node."""

    def __init__(self, cluster: LocalCluster, browser: Browser, node: int) -> None:
        self.cluster, self.browser, self.node = cluster, browser, node

    def json(self, path: str) -> Any:
        """Empty while the survey is running, or if it has failed."""
        try:
            page = json.loads(self.cluster.page(self.node, f"/api{path}"))
        except urllib.error.HTTPError as error:
            assert error.code == 503, error
            return {}
        return {} if page.get("survey", {}).get("age_seconds", 0) is None else page

    def until(self, path: str, holds: Any = bool) -> Any:
        return until(f"{path} shows the expected data", lambda: (page := self.json(path)) and holds(page) and page)

    def status(self, path: str) -> int:
        try:
            self.cluster.page(self.node, path)
        except urllib.error.HTTPError as error:
            return error.code
        return 200

    def inspect(self) -> Any:
        return until("the page has loaded", lambda: self.browser.evaluate(INSPECT))

    def look(self, name: str, path: str, *expected: str) -> None:
        """The page has the expected texts, fits a wide and a narrow window, and has no element that a client chose."""

        def shows_expected() -> bool:
            """On a busy machine a survey can time out, and the next one succeeds."""
            self.browser.open(f"http://{self.cluster.admins[self.node]}{path}")
            text = self.inspect()["text"]
            return all(part in text for part in expected)

        until(f"{path} shows {expected}", shows_expected)
        for width, scheme in ((1280, "light"), (400, "dark")):
            self.browser.resize(width, scheme)
            page = self.inspect()
            if folder := os.environ.get("CORELOG_SCREENSHOTS"):
                self.browser.screenshot(pathlib.Path(folder, f"{name}-{width}.png"))
            assert page["isStyled"] and page["width"] <= width and not page["injected"], (width, page)

    def click(self, script: str, url_end: str) -> str:
        """Returns the text of the page to which the script leads."""
        self.browser.evaluate(script)
        return until(f"the URL ends in {url_end}", lambda: (page := self.inspect())["url"].endswith(url_end) and page["text"])
