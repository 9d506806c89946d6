"""Chromium without a window, driven by its own protocol: what a reader of a page meets."""

from __future__ import annotations

import base64
import itertools
import json
import shutil
import subprocess
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final
from urllib.request import urlopen

from websocket import WebSocketTimeoutException, create_connection

if TYPE_CHECKING:
    from collections.abc import Iterator

_TIMEOUT_SECONDS: Final = 60.0
_CHROMIUM_OPTIONS: Final = (
    "--headless --no-sandbox --disable-gpu --disable-background-networking --no-first-run "
    "--disable-component-update --disable-sync --disable-default-apps --mute-audio "
    "--no-proxy-server --remote-debugging-port=0 --remote-allow-origins=* about:blank"
)
KEY_CODES: Final = {"Tab": 9, "Enter": 13, "Escape": 27, " ": 32, "ArrowDown": 40}


class BrowserError(Exception):
    """The browser is not there, or did not do it."""


def find_chromium() -> str | None:
    """The browser's program; None if there is none."""
    return shutil.which("chromium") or shutil.which("chromium-browser")


class Browser:
    """One tab.

    Attributes:
        requested_urls: every address that was asked for since the tab was opened.
        console_messages: what its console said, refused scripts among it.
    """

    def __init__(self, address: str) -> None:
        self.requested_urls: list[str] = []
        self.console_messages: list[str] = []
        self._message_ids = itertools.count(1)
        self._socket = create_connection(address, timeout=_TIMEOUT_SECONDS, suppress_origin=True)
        for domain in ("Page", "Runtime", "Network", "Log"):
            self.send(f"{domain}.enable")

    def close(self) -> None:
        """Leave the tab."""
        self._socket.close()

    def send(self, method: str, **parameters: Any) -> dict[str, Any]:
        """One command and its answer.

        Raises:
            BrowserError: it was refused, or not answered in time.
        """
        number = next(self._message_ids)
        self._socket.send(json.dumps({"id": number, "method": method, "params": parameters}))
        while True:
            message = self._receive(method)
            if message.get("id") == number:
                if "error" in message:
                    raise BrowserError(f"{method}: {message['error'].get('message')}")
                answer: dict[str, Any] = message["result"]
                return answer

    def _receive(self, waiting_for: str) -> dict[str, Any]:
        try:
            message: dict[str, Any] = json.loads(self._socket.recv())
        except WebSocketTimeoutException:
            raise BrowserError(
                f"{waiting_for}: not answered within {_TIMEOUT_SECONDS:g} s"
            ) from None
        told = message.get("params", {})
        if message.get("method") == "Network.requestWillBeSent":
            self.requested_urls.append(told["request"]["url"])
        elif message.get("method") == "Log.entryAdded":
            self.console_messages.append(told["entry"]["text"])
        elif message.get("method") == "Runtime.consoleAPICalled":
            self.console_messages += [str(each.get("value")) for each in told["args"]]
        return message

    def open(self, page: Path | str) -> None:
        """Go there, and come back when it has loaded."""
        self.send("Page.navigate", url=page if isinstance(page, str) else page.as_uri())
        until = time.monotonic() + _TIMEOUT_SECONDS
        while self.evaluate("document.readyState") != "complete":
            if time.monotonic() > until:
                raise BrowserError(f"{page}: not loaded within {_TIMEOUT_SECONDS:g} s")
            time.sleep(0.01)

    def evaluate(self, expression: str) -> Any:
        """The value of an expression on the page, awaited.

        Raises:
            BrowserError: it threw.
        """
        answer = self.send(
            "Runtime.evaluate", expression=expression, returnByValue=True, awaitPromise=True
        )
        if "exceptionDetails" in answer:
            raise BrowserError(f"{expression}: {answer['exceptionDetails'].get('exception')}")
        return answer["result"].get("value")

    def press(self, key: str, *, shift: bool = False) -> None:
        """Press and release a key of `KEY_CODES`, or type a character."""
        code = KEY_CODES.get(key)
        text = {"Enter": "\r"}.get(key, key) if len(key) == 1 or key == "Enter" else ""
        pressed = {"key": key, "modifiers": 8 if shift else 0}
        if code:
            pressed |= {"windowsVirtualKeyCode": code, "code": "Space" if key == " " else key}
        self.send("Input.dispatchKeyEvent", type="keyDown", text=text, **pressed)
        self.send("Input.dispatchKeyEvent", type="keyUp", **pressed)

    def set_viewport(
        self, width: int, height: int, *, phone: bool = False, dark: bool = False
    ) -> None:
        """Show pages on a screen of that size from now on."""
        self.send(
            "Emulation.setDeviceMetricsOverride",
            width=width,
            height=height,
            deviceScaleFactor=2 if phone else 1,
            mobile=phone,
        )
        scheme = "dark" if dark else "light"
        features = [{"name": "prefers-color-scheme", "value": scheme}]
        self.send("Emulation.setEmulatedMedia", features=features)

    def take_screenshot(self) -> bytes:
        """What the screen shows, as PNG."""
        return base64.b64decode(self.send("Page.captureScreenshot", format="png")["data"])

    def print_to_pdf(self) -> bytes:
        """What a printer would get, as PDF on A4."""
        printed = self.send(
            "Page.printToPDF", printBackground=False, paperWidth=8.27, paperHeight=11.69
        )
        return base64.b64decode(printed["data"])


@contextmanager
def start_browser() -> Iterator[Browser]:
    """A browser with a profile of its own; it ends with the block.

    Raises:
        BrowserError: there is none, or it does not start.
    """
    program = find_chromium()
    if program is None:
        raise BrowserError("chromium is not installed")
    with (
        tempfile.TemporaryDirectory(prefix="rke2-browser-", ignore_cleanup_errors=True) as profile,
        subprocess.Popen(
            [program, *_CHROMIUM_OPTIONS.split(), f"--user-data-dir={profile}"],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        ) as process,
    ):
        try:
            tab = Browser(_wait_for_debugger_url(Path(profile) / "DevToolsActivePort", process))
            try:
                yield tab
            finally:
                tab.close()
        finally:
            process.terminate()
            try:
                process.wait(10)
            except subprocess.TimeoutExpired:
                process.kill()


def _wait_for_debugger_url(port_file: Path, process: subprocess.Popen[bytes]) -> str:
    """The address of the first tab's protocol."""
    until = time.monotonic() + _TIMEOUT_SECONDS
    while time.monotonic() < until and process.poll() is None:
        port = port_file.read_text().partition("\n")[0] if port_file.is_file() else ""
        if port:
            with urlopen(f"http://127.0.0.1:{port}/json/list", timeout=_TIMEOUT_SECONDS) as answer:
                tabs = [each for each in json.load(answer) if each["type"] == "page"]
            if tabs:
                return str(tabs[0]["webSocketDebuggerUrl"])
        time.sleep(0.05)
    raise BrowserError("chromium did not start")
