"""A minimal Kubernetes client that sends JSON over TLS with a client certificate."""

from __future__ import annotations

import http.client
import json
import ssl
from typing import TYPE_CHECKING, Any, Final, Protocol

from .paths import TLS

if TYPE_CHECKING:
    from pathlib import Path

_REQUEST_TIMEOUT_SECONDS: Final = 10.0

Json = dict[str, Any]


class ApiError(Exception):
    """The API server returned a status other than 2xx, which is in `status`."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(f"HTTP {status}: {text[:300]}")
        self.status = status


class Api(Protocol):
    """The part of the Kubernetes API that the kubelet and the server need."""

    def request(
        self, method: str, path: str, body: Json | None = None, patch: str = "merge"
    ) -> Json:
        """Send one request and return the decoded response."""
        ...


class ApiClient:
    """A client of one API server. By default it authenticates as `system:apiserver`."""

    def __init__(
        self,
        host: str,
        port: int = 6443,
        *,
        folder: Path = TLS,
        client: str = "client-kube-apiserver",
    ) -> None:
        self._host = host
        self._port = port
        self._ssl_context = ssl.create_default_context(cafile=str(folder / "server-ca.crt"))
        self._ssl_context.load_cert_chain(folder / f"{client}.crt", folder / f"{client}.key")

    def request(
        self, method: str, path: str, body: Json | None = None, patch: str = "merge"
    ) -> Json:
        """Send one request and return the decoded response.

        For PATCH, `patch` is the patch type: "merge", "strategic-merge" or "apply".

        Raises:
            ApiError: The status was not 2xx.
            OSError, http.client.HTTPException: The API server is unreachable.
        """
        status, text = self._send_request(method, path, body, patch)
        if status >= http.client.MULTIPLE_CHOICES:
            raise ApiError(status, text)
        decoded: Json = json.loads(text) if text.startswith("{") else {}
        return decoded

    def is_ready(self) -> bool:
        """Return whether `/readyz` responds with status 200 and exactly `ok`."""
        try:
            return self._send_request("GET", "/readyz", None, "merge") == (http.client.OK, "ok")
        except (OSError, http.client.HTTPException):
            return False

    def _send_request(
        self, method: str, path: str, body: Json | None, patch: str
    ) -> tuple[int, str]:
        """Send one HTTPS request to the API server, and return the status code and the body."""
        connection = http.client.HTTPSConnection(
            self._host, self._port, timeout=_REQUEST_TIMEOUT_SECONDS, context=self._ssl_context
        )
        syntax = "yaml" if patch == "apply" else "json"
        content_type = (
            f"application/{patch}-patch+{syntax}" if method == "PATCH" else "application/json"
        )
        try:
            connection.request(
                method,
                path,
                body=None if body is None else json.dumps(body),
                headers={"Content-Type": content_type, "Accept": "application/json"},
            )
            response = connection.getresponse()
            return response.status, response.read().decode()
        finally:
            connection.close()
