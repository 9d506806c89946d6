"""Asks `/readyz` many times a second over new connections and tells how each ended.

Runs on the bastion beside a drill, as a second opinion about its outage: one JSON line on stdin
says whom to ask and with which certificates; each request is a line of stdout; it ends with stdin.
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
    """TLS with the certificates that stdin gave; `folder` is for as long as this takes."""
    context = ssl.create_default_context(cadata=settings["ca"])
    pair = folder / "pair.pem"
    pair.touch(mode=0o600)
    pair.write_text(settings["certificate"] + settings["key"])
    context.load_cert_chain(pair)
    return context


def probe_readyz(address: str, port: int, context: ssl.SSLContext) -> bool:
    """Whether `/readyz` is 200 and `ok`, connecting included, within a second."""
    end = time.monotonic() + _PROBE_TIMEOUT_SECONDS
    connection = http.client.HTTPSConnection(
        address, port, timeout=_PROBE_TIMEOUT_SECONDS, context=context
    )
    try:
        connection.request("GET", "/readyz")
        answer = connection.getresponse()
        ready = answer.status == http.client.OK and answer.read() == b"ok"
    except (OSError, http.client.HTTPException):
        return False
    finally:
        connection.close()
    return ready and time.monotonic() <= end


def _probe_and_print(settings: dict[str, Any], context: ssl.SSLContext) -> None:
    at = time.time()
    ready = probe_readyz(settings["address"], settings["port"], context)
    with _stdout_lock:
        sys.stdout.write(json.dumps({"at": at, "ready": ready}) + "\n")
        sys.stdout.flush()


def main() -> None:
    """Ask until stdin ends."""
    told = json.loads(sys.stdin.readline())
    with tempfile.TemporaryDirectory() as folder:
        context = build_ssl_context(told, Path(folder))
    over = threading.Event()

    def wait_for_end() -> None:
        sys.stdin.read()
        over.set()

    threading.Thread(target=wait_for_end, daemon=True).start()
    due = time.monotonic()
    while not over.wait(max(0.0, due - time.monotonic())):
        threading.Thread(target=_probe_and_print, args=(told, context), daemon=True).start()
        due += _PROBE_INTERVAL_SECONDS


if __name__ == "__main__":
    main()
