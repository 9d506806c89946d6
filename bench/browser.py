"""Controls headless Chromium through the DevTools protocol."""

import base64
import itertools
import json
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final
from urllib.request import urlopen

from websocket import WebSocketTimeoutException, create_connection

_TIMEOUT_SECONDS: Final = 60.0
_CHROMIUM_OPTIONS: Final = (
    "--headless --no-sandbox --disable-gpu --disable-background-networking --no-first-run "
    "--disable-component-update --disable-sync --disable-default-apps --mute-audio "
    "--no-proxy-server --remote-debugging-port=0 --remote-allow-origins=* about:blank"
)
KEY_CODES: Final = {"Tab": 9, "Enter": 13, "Escape": 27, " ": 32, "ArrowDown": 40}


class BrowserError(Exception):
    """Chromium is not installed, or a command to it failed."""


def find_chromium() -> str | None:
    """Return the path of Chromium, or None if it is not installed."""
    return shutil.which("chromium") or shutil.which("chromium-browser")


class Browser:
    """One browser tab.

    Attributes:
        requested_urls: Every URL that the tab has requested since it was opened.
        console_messages: The messages on its console, including those about blocked scripts.
    """

    def __init__(self, address: str) -> None:
        self.requested_urls: list[str] = []
        self.console_messages: list[str] = []
        self._message_ids = itertools.count(1)
        self._socket = create_connection(address, timeout=_TIMEOUT_SECONDS, suppress_origin=True)
        for domain in ("Page", "Runtime", "Network", "Log"):
            self.send(f"{domain}.enable")

    def close(self) -> None:
        """Close the connection to the tab."""
        self._socket.close()

    def send(self, method: str, **parameters: Any) -> dict[str, Any]:
        """Send a DevTools command, and return its result.

        Raises:
            BrowserError: The command failed or timed out.
        """
        message_id = next(self._message_ids)
        self._socket.send(json.dumps({"id": message_id, "method": method, "params": parameters}))
        while True:
            message = self._receive(method)
            if message.get("id") == message_id:
                if "error" in message:
                    raise BrowserError(f"{method}: {message['error'].get('message')}")
                result: dict[str, Any] = message["result"]
                return result

    def _receive(self, waiting_for: str) -> dict[str, Any]:
        """Return the next DevTools message, and record requested URLs and console output."""
        try:
            message: dict[str, Any] = json.loads(self._socket.recv())
        except WebSocketTimeoutException:
            raise BrowserError(f"{waiting_for}: timed out after {_TIMEOUT_SECONDS:g} s") from None
        parameters = message.get("params", {})
        if message.get("method") == "Network.requestWillBeSent":
            self.requested_urls.append(parameters["request"]["url"])
        elif message.get("method") == "Log.entryAdded":
            self.console_messages.append(parameters["entry"]["text"])
        elif message.get("method") == "Runtime.consoleAPICalled":
            self.console_messages += [str(argument.get("value")) for argument in parameters["args"]]
        return message

    def open(self, page: Path | str) -> None:
        """Navigate to the page, and wait until it has loaded."""
        self.send("Page.navigate", url=page if isinstance(page, str) else page.as_uri())
        deadline = time.monotonic() + _TIMEOUT_SECONDS
        while self.evaluate("document.readyState") != "complete":
            if time.monotonic() > deadline:
                raise BrowserError(f"{page}: loading timed out after {_TIMEOUT_SECONDS:g} s")
            time.sleep(0.01)

    def evaluate(self, expression: str) -> Any:
        """Evaluate a JavaScript expression on the page, and return its awaited value.

        Raises:
            BrowserError: The expression threw an exception.
        """
        result = self.send(
            "Runtime.evaluate", expression=expression, returnByValue=True, awaitPromise=True
        )
        if "exceptionDetails" in result:
            raise BrowserError(f"{expression}: {result['exceptionDetails'].get('exception')}")
        return result["result"].get("value")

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
        """Set the screen size, the device type and the color scheme of the tab."""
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
        """Return a PNG image of the visible part of the page."""
        return base64.b64decode(self.send("Page.captureScreenshot", format="png")["data"])

    def print_to_pdf(self) -> bytes:
        """Return the page printed as an A4 PDF."""
        printed = self.send(
            "Page.printToPDF", printBackground=False, paperWidth=8.27, paperHeight=11.69
        )
        return base64.b64decode(printed["data"])


@contextmanager
def start_browser() -> Iterator[Browser]:
    """Start Chromium with a temporary profile, and stop it when the block exits.

    Raises:
        BrowserError: Chromium is not installed, or did not start.
    """
    executable = find_chromium()
    if executable is None:
        raise BrowserError("chromium is not installed")
    with (
        tempfile.TemporaryDirectory(prefix="rke2-browser-", ignore_cleanup_errors=True) as profile,
        subprocess.Popen(
            [executable, *_CHROMIUM_OPTIONS.split(), f"--user-data-dir={profile}"],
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
    """Wait for Chromium to start, and return the DevTools URL of its first tab."""
    deadline = time.monotonic() + _TIMEOUT_SECONDS
    while time.monotonic() < deadline and process.poll() is None:
        port = port_file.read_text().partition("\n")[0] if port_file.is_file() else ""
        if port:
            with urlopen(
                f"http://127.0.0.1:{port}/json/list", timeout=_TIMEOUT_SECONDS
            ) as response:
                tabs = [target for target in json.load(response) if target["type"] == "page"]
            if tabs:
                return str(tabs[0]["webSocketDebuggerUrl"])
        time.sleep(0.05)
    raise BrowserError("chromium did not start")
