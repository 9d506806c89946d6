"""The `kubernetes` package's `ApiClient` for tests: each request passes one door, to the asker."""

from __future__ import annotations

import base64
import io
import json
import re
from contextlib import suppress
from dataclasses import dataclass, replace
from http.client import responses
from typing import TYPE_CHECKING, Any, Final, cast
from urllib.parse import unquote, urlsplit

from kubernetes.client import ApiClient, Configuration
from urllib3 import HTTPResponse

from rke2_acceptance.asking.findings import Finding
from rke2_acceptance.asking.kube.objects import message
from rke2_acceptance.asking.requests import KubeChange, KubeGet, Refusal, Response, Silence
from rke2_acceptance.inventory.verdicts import Undecided
from rke2_acceptance.reach.kube import config

if TYPE_CHECKING:
    from collections.abc import Callable

    from rke2_acceptance.reach.asker import RemoteAsker

# A GET of these subresources runs or reaches something; an object may bear such a name.
_ACTS: Final = re.compile(
    r"/(pods|services|nodes)/[^/]+/(exec|attach|portforward|proxy)(/|$)|/\.\.?(/|$)|//"
)
_NEXT: Final = {
    401: "the bastion's kubeconfig is not accepted: is it this cluster's (gate E.0)?",
    403: "the bastion's kubeconfig may not do that: is it the administrator's (gate E.0)?",
    429: "the API is busy: ask again",
}


class ClusterClient(ApiClient):
    """Asks through the VIP with the bastion's kubeconfig, which is read at the first request.

    Args:
        asker: carries the requests, and keeps them as evidence.
        may_change: whether anything but reading is allowed just now.
        learn: is told the values of Secrets, so that they are redacted.
    """

    def __init__(
        self, asker: RemoteAsker, *, may_change: Callable[[], bool], learn: Callable[[str], object]
    ) -> None:
        super().__init__(Configuration(host=config.server(asker.cluster)))
        self.rest_client.pool_manager = cast("Any", _Door(asker, may_change, learn))

    def __setattr__(self, name: str, value: Any) -> None:
        # `kubernetes.stream` puts its own socket in this place, past the door and the bastion.
        if name == "call_api" and getattr(value, "__self__", None) is not self:
            seen = "refused: kubernetes.stream would bypass the bastion"
            raise Undecided(Finding(seen, look="run kubectl with `host.run` on a control plane"))
        super().__setattr__(name, value)


class _Body(io.BytesIO):
    def isclosed(self) -> bool:
        """As of http.client's answers: urllib3 streams until it is so."""
        return self.closed or self.tell() == len(self.getvalue())


@dataclass(frozen=True, slots=True)
class _Door:
    """Stands where urllib3's pool manager stood."""

    asker: RemoteAsker
    may_change: Callable[[], bool]
    learn: Callable[[str], object]

    def request(
        self,
        method: str,
        url: str,
        *,
        headers: dict[str, str],
        body: str | None = None,
        **_: object,
    ) -> HTTPResponse:
        request = self._permitted(method, url, body, headers.get("Content-Type"))
        answer = self.asker.once(request)
        if isinstance(answer, Refusal | Silence):
            self.asker.note(answer)
            raise self.asker.undecided(request, answer.reason)
        assert isinstance(answer, Response)
        # Whole objects hold environments and annotations: they are no evidence.
        self.asker.note(replace(answer, body=b"") if answer.status < 300 else answer)
        if answer.status in _NEXT or answer.status >= 500:
            seen = f"the Kubernetes API answers {answer.status}"
            rows = f"{method} {request.path}", message(answer)
            look = _NEXT.get(answer.status, "is it ready (gate C.2)?")
            raise self.asker.undecided(request, Finding(seen, rows=rows, look=look))
        if request.secret:
            self._learn_values(answer.body)
        text = urlsplit(url).path.endswith("/log") or not answer.body.lstrip().startswith(b"{")
        return HTTPResponse(
            _Body(answer.body),
            {"Content-Type": "text/plain" if text else "application/json"},
            answer.status,
            reason=responses.get(answer.status),
            preload_content=False,
        )

    def clear(self) -> None:
        """The connections are the run's, and end with it."""

    def _permitted(
        self, method: str, url: str, body: str | None, kind: str | None
    ) -> KubeGet | KubeChange:
        parts = urlsplit(url)
        path = f"{parts.path}?{parts.query}".removesuffix("?")
        watch = re.search(r"\btimeoutSeconds=(\d+)", parts.query)
        limit = self.asker.cluster.limits.kubectl + (int(watch[1]) if watch else 0)
        secret = bool({"secrets", "token"} & set(parts.path.split("/")))
        if method == "GET" and not _ACTS.search(unquote(parts.path)):
            return KubeGet(path, limit, secret)
        if not self.may_change():
            seen, look = f"refused: {method} {path}", "mark the test `drill`, add --authorize=NAME"
            raise Undecided(Finding(seen, right="`kube` only reads", look=look))
        return KubeChange(method, path, limit, body, secret, kind)

    def _learn_values(self, body: bytes) -> None:
        def learn(found: dict[str, Any]) -> dict[str, Any]:
            if isinstance(found.get("data"), dict):
                for value in found["data"].values():
                    self.learn(value)
                    self.learn(base64.b64decode(value).decode(errors="replace"))
            return found

        # A watch is one document a line.
        for document in {body, *body.splitlines()}:
            with suppress(ValueError):
                json.loads(document, object_hook=learn)
