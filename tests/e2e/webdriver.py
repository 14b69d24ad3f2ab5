"""Drives Debian's Firefox and WebKitGTK by the WebDriver protocol. Playwright needs its own builds.

The console is each browser's HTTP proxy. That gives it a host name, and thus no secure context.
"""

from __future__ import annotations

import base64
import http.client
import json
import os
import shutil
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any

import environment
from tests.e2e.browser import SCREENS
from tests.support.process import free_ports
from tests.support.requirements import require_programs
from tests.support.waiting import until


class Driver:
    """Elements are named by XPath, and each search waits for its element."""

    def __init__(self, port: int, capabilities: dict[str, Any]) -> None:
        self._port, self._session = port, "/session"
        made = self.call("", {"capabilities": {"alwaysMatch": capabilities}})
        self._session += f"/{made['sessionId']}"
        self.call("/timeouts", {"implicit": 60_000})
        self.call("/window/rect", {"width": 1280, "height": 900})

    def call(self, path: str, body: object = None) -> Any:
        with closing(http.client.HTTPConnection("127.0.0.1", self._port, timeout=120)) as link:
            method, data = ("GET", None) if body is None else ("POST", json.dumps(body))
            link.request(method, self._session + path, data, {"Content-Type": "application/json"})
            response = link.getresponse()
            value = json.loads(response.read())["value"]
        assert response.status == 200, (path, body, value)
        return value

    def evaluate(self, expression: str) -> Any:
        return self.call("/execute/sync", {"script": f"return {expression}", "args": []})

    def find(self, path: str) -> str:
        (element,) = self.call("/element", {"using": "xpath", "value": path}).values()
        return f"/element/{element}"

    def see(self, text: str) -> None:
        self.find(f'//body[contains(., "{text}")]')

    def click(self, path: str) -> None:
        """WebKit's driver does not reliably scroll to an element below the window."""
        element = self.call("/element", {"using": "xpath", "value": path})
        scroll = "arguments[0].scrollIntoView({ block: 'center', behavior: 'instant' })"
        self.call("/execute/sync", {"script": scroll, "args": [element]})
        self.call(f"{self.find(path)}/click", {})

    def press(self, name: str, within: str = "") -> None:
        named = f'normalize-space()="{name}" or @aria-label="{name}"'
        self.click(f"{within}//*[self::a or self::button][{named}][not(@disabled)]")

    def type(self, path: str, text: str) -> None:
        self.call(f"{self.find(path)}/value", {"text": text})

    def keys(self, *keys: str) -> None:
        """Press keys wherever the focus is."""
        steps = [{"type": kind, "value": key} for key in keys for kind in ("keyDown", "keyUp")]
        self.call("/actions", {"actions": [{"type": "key", "id": "keys", "actions": steps}]})

    def right_click(self, path: str) -> None:
        element = self.call("/element", {"using": "xpath", "value": path})
        move = {"type": "pointerMove", "origin": element, "x": 0, "y": 0}
        steps = [move, *({"type": kind, "button": 2} for kind in ("pointerDown", "pointerUp"))]
        self.call("/actions", {"actions": [{"type": "pointer", "id": "mouse", "actions": steps}]})

    def picture(self, name: str) -> None:
        if SCREENS is not None:
            Path(SCREENS).mkdir(parents=True, exist_ok=True)
            Path(SCREENS, f"{name}.png").write_bytes(base64.b64decode(self.call("/screenshot")))


@contextmanager
def _running(*command: str, **options: Any) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(command, start_new_session=True, **options) as process:
        try:
            yield process
        finally:
            os.killpg(process.pid, signal.SIGTERM)


def _listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def driving(browser: str, console_port: int, home: Path) -> Iterator[Driver]:
    """Start "firefox" or "webkit", with its files in `home`."""
    (port,), proxy = free_ports(1), f"127.0.0.1:{console_port}"
    wanted: dict[str, Any] = {
        "proxy": {"proxyType": "manual", "httpProxy": proxy, "sslProxy": proxy}
    }
    env = {"PATH": os.environ["PATH"], "HOME": str(home), "TMPDIR": str(home), "LANG": "C.UTF-8"}
    with ExitStack() as stack:
        if browser == "firefox":
            require_programs(program := str(environment.GECKODRIVER), "firefox-esr")
            wanted["moz:firefoxOptions"] = {"binary": shutil.which("firefox-esr")}
            env["MOZ_HEADLESS"] = "1"
        else:
            require_programs(program := "WebKitWebDriver", "Xvfb")
            screen = stack.enter_context(
                _running("Xvfb", "-displayfd", "1", stdout=subprocess.PIPE)
            )
            assert screen.stdout is not None
            env["DISPLAY"] = f":{int(screen.stdout.readline())}"
            env["WEBKIT_DISABLE_COMPOSITING_MODE"] = "1"
            binary = max(Path("/usr/lib").glob("*/webkit2gtk-4.*/MiniBrowser"))
            wanted["webkitgtk:browserOptions"] = {"binary": str(binary), "args": ["--automation"]}
        stack.enter_context(_running(program, f"--port={port}", env=env))
        until(lambda: _listens(port))
        yield Driver(port, wanted)
