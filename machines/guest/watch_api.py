"""Probes `/readyz` many times a second over new connections and prints each result.

It runs on the bastion during a drill to measure the outage independently. One JSON line on stdin
gives the address and certificates. It prints one line for each request, and exits when stdin is
closed.
"""

from __future__ import annotations

import http.client
import json
import ssl
import sys
import tempfile
import threading
import time
from pathlib import Path
from typing import Any, Final

_PROBE_INTERVAL_SECONDS: Final = 0.05
_PROBE_TIMEOUT_SECONDS: Final = 1.0
_stdout_lock = threading.Lock()


def build_ssl_context(settings: dict[str, Any], folder: Path) -> ssl.SSLContext:
    """Return a TLS context with the certificates in `settings`, using `folder` as scratch space."""
    context = ssl.create_default_context(cadata=settings["ca"])
    pair = folder / "pair.pem"
    pair.touch(mode=0o600)
    pair.write_text(settings["certificate"] + settings["key"])
    context.load_cert_chain(pair)
    return context


def probe_readyz(address: str, port: int, context: ssl.SSLContext) -> bool:
    """Return whether `/readyz` responds with 200 and `ok` within a second, connecting included."""
    deadline = time.monotonic() + _PROBE_TIMEOUT_SECONDS
    connection = http.client.HTTPSConnection(
        address, port, timeout=_PROBE_TIMEOUT_SECONDS, context=context
    )
    try:
        connection.request("GET", "/readyz")
        response = connection.getresponse()
        ready = response.status == http.client.OK and response.read() == b"ok"
    except (OSError, http.client.HTTPException):
        return False
    finally:
        connection.close()
    return ready and time.monotonic() <= deadline


def _probe_and_print(settings: dict[str, Any], context: ssl.SSLContext) -> None:
    """Request the API server's `/readyz` once, and print the time and the result as JSON."""
    started = time.time()
    ready = probe_readyz(settings["address"], settings["port"], context)
    with _stdout_lock:
        sys.stdout.write(json.dumps({"at": started, "ready": ready}) + "\n")
        sys.stdout.flush()


def main() -> None:
    """Probe the API until stdin is closed."""
    settings = json.loads(sys.stdin.readline())
    with tempfile.TemporaryDirectory() as directory:
        context = build_ssl_context(settings, Path(directory))
    stopped = threading.Event()

    def wait_for_end() -> None:
        sys.stdin.read()
        stopped.set()

    threading.Thread(target=wait_for_end, daemon=True).start()
    due = time.monotonic()
    while not stopped.wait(max(0.0, due - time.monotonic())):
        threading.Thread(target=_probe_and_print, args=(settings, context), daemon=True).start()
        due += _PROBE_INTERVAL_SECONDS


if __name__ == "__main__":
    main()
