"""Tells the replies of Kubernetes from those of a proxy, a load balancer or Rancher."""

import html
import json
import re
from http import HTTPStatus
from typing import Any, Final

from rke2_acceptance.cluster.transport.errors import to_printable_line
lazy from rke2_acceptance.cluster.transport.kube.http_client import HttpReply

_MAX_ERROR_BYTES: Final = 64 * 1024
_REFUSALS: Final = frozenset({HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN})
_HTML_START: Final = re.compile(rb"\s*<(?:!doctype|html|head|body|\?xml)", re.IGNORECASE)
_HTML_TITLE: Final = re.compile(r"<(?:title|h1)[^<>]*>([^<]+)<", re.IGNORECASE)
_HEALTH_PATH: Final = re.compile(r"/(?:readyz|livez|healthz)(?:/.*)?")
_HEALTH_BODY: Final = re.compile(rb"ok\s*\Z|\[[+-]\]|internal server error: |warn: ")
# Every Go program has metrics, and Rancher's page looks just like that of an API server.
_API_SERVER_METRIC: Final = re.compile(rb"(?m)^(?:# \w+ )?apiserver_request_total\b")
_KUBELET_METRICS_PATH: Final = re.compile(r"/api/v1/nodes/[^/]+/proxy/metrics")
_OBJECT_PATH: Final = re.compile(r"/apis?(?:/.*)?")
_GROUP_PATH: Final = re.compile(r"/apis/.+")
_RELAYED_PATH: Final = re.compile(
    r"/api/v1/(?:namespaces/[^/]+/(?:pods|services)|nodes)/[^/]+/(?:log|proxy(?:/.*)?)"
)
_BACKEND_UNREACHABLE: Final = b"error trying to reach service"
# Rancher answers an expired token with a 403 for this user. In Kubernetes, that name is a group.
_RANCHER_UNAUTHENTICATED: Final = re.compile(rb'User \\*"system:unauthenticated\\*" cannot')
_JSON_OBJECT_START: Final = re.compile(rb"\s*\{")
_OTHER_OBJECT_FORMATS: Final = ("application/yaml", "application/vnd.kubernetes.protobuf")


def has_audit_id(reply: HttpReply) -> bool:
    """Return whether the reply has the header that an API server adds to all its replies."""
    return bool(reply.get_header("Audit-Id"))


def is_from_kubernetes(path: str, reply: HttpReply, *, expects_audit_id: bool) -> bool:
    """Return whether an API server wrote or relayed the reply to a GET of this path.

    A proxy may drop the Audit-Id header, and then only the content tells. `expects_audit_id` says
    that the header has arrived before, so that a reply without it is usually the proxy's own.
    If it never arrives, a proxy's own `404 page not found` looks like a missing API group.
    """
    path = path.partition("?")[0]
    if _is_diagnostic_path(path) and not _could_be_diagnostic_reply(path, reply):
        return False
    if has_audit_id(reply):
        return True
    if expects_audit_id and _needs_audit_id(path, reply):
        return False
    return _has_kubernetes_content(path, reply, expects_audit_id=expects_audit_id)


def _needs_audit_id(path: str, reply: HttpReply) -> bool:
    """Return whether a proxy could easily have written the same, so that only the header tells."""
    if reply.status == HTTPStatus.OK:
        return is_relayed(path) or not _OBJECT_PATH.fullmatch(path)
    return _is_diagnostic_path(path) and reply.status in _REFUSALS


def _has_kubernetes_content(path: str, reply: HttpReply, *, expects_audit_id: bool) -> bool:
    """Return whether a reply without the Audit-Id header looks like one of Kubernetes."""
    content_type = reply.get_header("Content-Type").lower()
    if content_type.startswith("text/html"):
        return False
    if _HEALTH_PATH.fullmatch(path) and reply.status in {200, 500} and not _parse_status(reply):
        return bool(_HEALTH_BODY.match(reply.body))
    if reply.status == HTTPStatus.OK:
        return _is_expected_content(path, reply.body, content_type)
    if _parse_status(reply) is None:
        return not expects_audit_id and _is_plain_text_error(path, reply)
    # Rancher writes a Status of its own if it cannot reach the cluster.
    is_outage = reply.status >= HTTPStatus.INTERNAL_SERVER_ERROR
    return not (is_outage and (expects_audit_id or _is_rancher_outage(path, reply.body)))


def is_not_forwarded(path: str, reply: HttpReply, *, expects_audit_id: bool) -> bool:
    """Return whether a working proxy has answered a health or metrics path in the API's place.

    For its own cluster, Rancher forwards only the paths of the API. It answers `/readyz` with 404,
    and `/metrics` with its own metrics, or with 401 if the user is not an administrator.
    """
    is_outage = reply.status >= 500 or reply.status == HTTPStatus.TOO_MANY_REQUESTS
    if is_outage or not _is_diagnostic_path(path.partition("?")[0]):
        return False
    return not is_from_kubernetes(path, reply, expects_audit_id=expects_audit_id)


def is_login_rejected(path: str, reply: HttpReply) -> bool:
    """Return whether the reply says that the user's own credential is not valid.

    The API server also relays the 401 of a kubelet or an aggregated API that does not accept it.
    """
    if reply.status == HTTPStatus.FORBIDDEN:
        return bool(_RANCHER_UNAUTHENTICATED.search(reply.body[:_MAX_ERROR_BYTES]))
    # Priority and fairness adds this header, after the user has been authenticated.
    is_authenticated = reply.get_header("X-Kubernetes-Pf-Flowschema-Uid")
    if reply.status != HTTPStatus.UNAUTHORIZED or is_authenticated:
        return False
    if not is_relayed(path):
        return True
    status = _parse_status(reply)
    if status is None:
        return not has_audit_id(reply)
    return not status.get("details")


def is_relayed(path: str) -> bool:
    """Return whether the API server passes the request on to a kubelet, a pod or a Service."""
    return bool(_RELAYED_PATH.fullmatch(path.partition("?")[0]))


def summarize_reply(reply: HttpReply) -> str:
    """Return the title of a page, the message of a JSON error, or the first line of a text."""
    text = reply.body[:_MAX_ERROR_BYTES].decode(errors="replace").strip()
    if text.startswith("<"):
        title = _HTML_TITLE.search(text)
        return to_printable_line(html.unescape(title[1]).strip()) if title else ""
    if text.startswith(("{", "[")):
        document = _parse_json_object(reply) or {}
        message = document.get("message") or document.get("Message")
        return to_printable_line(message) if isinstance(message, str) else ""
    return to_printable_line(text.partition("\n")[0])


def _is_diagnostic_path(path: str) -> bool:
    """Return whether the path is that of the API server's own health or metrics."""
    return path == "/metrics" or bool(_HEALTH_PATH.fullmatch(path))


def _could_be_diagnostic_reply(path: str, reply: HttpReply) -> bool:
    """Return whether an API server could answer this way, whichever headers a proxy has added."""
    if reply.status == HTTPStatus.NOT_FOUND:
        return path not in {"/metrics", "/readyz"}
    if reply.status in _REFUSALS:
        return _parse_status(reply) is not None
    if reply.status != HTTPStatus.OK:
        return True
    if path == "/metrics":
        return bool(_API_SERVER_METRIC.search(reply.body))
    return bool(_HEALTH_BODY.match(reply.body))


def _is_expected_content(path: str, body: bytes, content_type: str) -> bool:
    """Return whether Kubernetes could send this body with the status 200."""
    if _KUBELET_METRICS_PATH.fullmatch(path):
        return b"\nkubelet_" in b"\n" + body
    if is_relayed(path):
        # A container may print anything, even HTML.
        return True
    if path.rstrip("/") == "/version":
        return b'"gitVersion"' in body
    if not _OBJECT_PATH.fullmatch(path):
        return not _HTML_START.match(body)
    # A watch during which nothing happens has no content.
    is_empty_watch = not body and content_type.startswith("application/json")
    is_object = bool(_JSON_OBJECT_START.match(body)) and b'"kind"' in body
    return is_object or is_empty_watch or content_type.startswith(_OTHER_OBJECT_FORMATS)


def _is_plain_text_error(path: str, reply: HttpReply) -> bool:
    """Return whether the reply is one of the few errors that Kubernetes sends as plain text."""
    text = reply.body[:_MAX_ERROR_BYTES].strip()
    if reply.status == HTTPStatus.NOT_FOUND:
        # Traefik and Rancher use the same words, but every cluster has the core API.
        is_always_served = re.fullmatch(r"/api(?:/.*)?|/apis/?|/version/?", path)
        return text == b"404 page not found" and not is_always_served
    if reply.status == HTTPStatus.SERVICE_UNAVAILABLE:
        is_unavailable = text == b"service unavailable" or _BACKEND_UNREACHABLE in text.lower()
        return is_unavailable and _has_backend(path) and not _is_rancher_outage(path, text)
    is_throttled = reply.status == HTTPStatus.TOO_MANY_REQUESTS
    return is_throttled and text == b"Too many requests, please try again later."


def _is_rancher_outage(path: str, body: bytes) -> bool:
    """Return whether the error says that the API server itself could not be reached."""
    if b"cluster agent disconnected" in body:
        return True
    return _BACKEND_UNREACHABLE in body.lower() and not _has_backend(path)


def _has_backend(path: str) -> bool:
    """Return whether the API server may need another server to answer, such as metrics-server."""
    return bool(_GROUP_PATH.fullmatch(path)) or is_relayed(path)


def _parse_status(reply: HttpReply) -> dict[str, Any] | None:
    """Return the body if it is a Kubernetes Status, or else None."""
    document = _parse_json_object(reply)
    return document if document and document.get("kind") == "Status" else None


def _parse_json_object(reply: HttpReply) -> dict[str, Any] | None:
    """Return the body if it is a small JSON object, or else None."""
    try:
        document = json.loads(reply.body[:_MAX_ERROR_BYTES])
    except ValueError, RecursionError:
        return None
    return document if isinstance(document, dict) else None
