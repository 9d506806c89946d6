"""The kube-apiserver of one control-plane node, used by the TLS server and local tools.

Messages follow a real v1.36.3 with `--anonymous-auth=false` (captures: kube-1.36.3.out).
"""

import json
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from urllib.parse import urlsplit

from rke2_acceptance.lab.api import authorization, lists, paths, writes
from rke2_acceptance.lab.api.objects import RESOURCE_TYPES, KubeObject, ObjectStore
from rke2_acceptance.lab.api.paths import RequestTarget
from rke2_acceptance.lab.api.responses import (
    PLAIN_TEXT_CONTENT_TYPE,
    SUCCESS_STATUS,
    ApiResponse,
    StatusError,
    bad_request_error,
    build_failure_response,
    build_json_response,
    require_existing_object,
)
from rke2_acceptance.lab.cluster import disruption
from rke2_acceptance.lab.cluster.kubelet import logs
from rke2_acceptance.lab.components.health import metrics
from rke2_acceptance.lab.components.secrets.key_rotation import can_read_secrets
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.pki import ClientIdentity
from rke2_acceptance.lab.model.world import World

_HEALTH_CHECKS = (
    "ping",
    "log",
    "etcd",
    "etcd-readiness",
    "informer-sync",
    "poststarthook/start-apiserver-admission-initializer",
    "poststarthook/generic-apiserver-start-informers",
    "poststarthook/priority-and-fairness-config-consumer",
    "poststarthook/priority-and-fairness-filter",
    "poststarthook/storage-object-count-tracker-hook",
    "poststarthook/start-apiextensions-informers",
    "poststarthook/start-apiextensions-controllers",
    "poststarthook/crd-informer-synced",
    "poststarthook/start-system-namespaces-controller",
    "poststarthook/peer-endpoint-reconciler-controller",
    "poststarthook/start-cluster-authentication-info-controller",
    "poststarthook/start-kube-apiserver-identity-lease-controller",
    "poststarthook/start-kube-apiserver-identity-lease-garbage-collector",
    "poststarthook/storage-readiness",
    "poststarthook/start-legacy-token-tracking-controller",
    "poststarthook/start-service-ip-repair-controllers",
    "poststarthook/rbac/bootstrap-roles",
    "poststarthook/scheduling/bootstrap-system-priority-classes",
    "poststarthook/priority-and-fairness-config-producer",
    "poststarthook/bootstrap-controller",
    "poststarthook/start-kubernetes-service-cidr-controller",
    "poststarthook/start-kube-aggregator-informers",
    "poststarthook/apiservice-status-local-available-controller",
    "poststarthook/apiservice-status-remote-available-controller",
    "poststarthook/apiservice-registration-controller",
    "poststarthook/apiservice-discovery-controller",
    "poststarthook/kube-apiserver-autoregistration",
    "autoregister-completion",
    "poststarthook/apiservice-openapi-controller",
    "poststarthook/apiservice-openapiv3-controller",
    "shutdown",
)
_READYZ_ONLY_CHECKS = frozenset({"etcd-readiness", "informer-sync", "shutdown"})
_BUILD_INFO = {
    "gitCommit": "0" * 40,
    "gitTreeState": "clean",
    "buildDate": "1970-01-01T00:00:00Z",
    "goVersion": "go1.26",
    "compiler": "gc",
    "platform": "linux/amd64",
}
_ETCD_DEPENDENT_CHECKS = frozenset({"etcd", "etcd-readiness"})
TIMEOUT_MESSAGE = (
    "the server was unable to return a response in the time allotted, but may still be "
    "processing requests"
)
UNKNOWN_KEY_MESSAGE = (
    "Internal error occurred: no matching key was found for the provided AES transformer"
)
UNKNOWN_PATH_MESSAGE = "the server could not find the requested resource"


def handle_api_request(
    world: World,
    host: Host,
    method: str,
    path: str,
    client: ClientIdentity | None,
    *,
    body: bytes = b"",
    headers: Iterable[tuple[str, str]] = (),
) -> ApiResponse:
    """Return the host's response to an API request.

    `client` is the identity in the client certificate, or None if there is no certificate.
    """
    url = urlsplit(path)
    name = url.path.strip("/")
    if client is None or not client.is_valid:
        return build_failure_response(401, "Unauthorized", "Unauthorized")
    if name in ("readyz", "livez", "healthz"):
        return _build_health_response(
            name, etcd_available=world.is_etcd_available(host), verbose="verbose" in url.query
        )
    if name == "version":
        version = host.rke2.api_server
        numbers = dict(zip(("major", "minor"), version.removeprefix("v").split("."), strict=False))
        return build_json_response(200, numbers | {"gitVersion": version} | _BUILD_INFO)
    metrics_response = metrics.serve_metrics(world, host, name)
    try:
        if not (metrics_response or world.is_etcd_available(host)):
            return build_failure_response(504, "Timeout", TIMEOUT_MESSAGE)
        user = authorization.get_effective_user(client, headers)
        return (
            authorization.find_rbac_denial(user, method, path)
            or metrics_response
            or _handle_if_review(user, method, path, body)
            or _handle_resource_request(world, host, method, path, body)
        )
    except StatusError as error:
        return error.response


def _handle_if_review(
    user: authorization.User, method: str, path: str, raw_body: bytes
) -> ApiResponse | None:
    """Return the response to an access or token review, or None for any other request."""
    is_review = authorization.is_review_request(method, path)
    return (
        authorization.handle_review_request(user, path, _parse_request_body(raw_body))
        if is_review
        else None
    )


def _handle_resource_request(
    world: World, host: Host, method: str, path: str, raw_body: bytes
) -> ApiResponse:
    """Return the response to an API request for a Kubernetes resource, such as a pod."""
    target = paths.parse_request_target(path)
    if target is None or not target.resource.is_served(world.layout, world.phase, world.objects):
        groups = [
            f"/apis/{resource.group}/"
            for resource in RESOURCE_TYPES
            if resource.is_served(world.layout, world.phase, world.objects)
        ]
        if f"{path}/".startswith(("/api/", *groups)):
            return replace(
                build_failure_response(404, "NotFound", UNKNOWN_PATH_MESSAGE, {}),
                is_modelled=bool(target),
            )
        return ApiResponse(
            404, "404 page not found\n", PLAIN_TEXT_CONTENT_TYPE, is_modelled=bool(target)
        )
    if target.resource.kind == "Secret" and not can_read_secrets(world, host):
        return build_failure_response(500, "InternalError", UNKNOWN_KEY_MESSAGE)
    body, store = _parse_request_body(raw_body), world.get_host_store(host)
    # If a DELETE has a body, the real server ignores dryRun in the query.
    dry_run = body.get("dryRun") if method == "DELETE" and raw_body else target.query.get("dryRun")
    if dry_run and method != "GET":
        if dry_run != ["All"]:
            raise StatusError(422, "Invalid", 'dryRun: Unsupported value: supported values: "All"')
        store = store.copy_for_dry_run()
    if method == "DELETE":  # Its options are in the body, or in the query.
        grace = target.get_parameter("gracePeriodSeconds")
        body.setdefault("gracePeriodSeconds", int(grace) if grace.isdigit() else None)
        body.setdefault("propagationPolicy", target.get_parameter("propagationPolicy"))
    if method == "POST" and not target.name:
        return build_json_response(201, writes.create_object(world, host, target, body, store))
    if response := (_handle_object_request if target.name else _handle_collection_request)(
        world, store, method, target, body
    ):
        return response
    text = "the server does not allow this method on the requested resource"
    return replace(build_failure_response(405, "MethodNotAllowed", text, {}), is_modelled=False)


def _parse_request_body(raw_body: bytes) -> KubeObject:
    """Parse a request body as a JSON object, or raise an HTTP 400 error."""
    with suppress(ValueError):
        if isinstance(body := json.loads(raw_body or b"{}"), dict):
            return body
    raise bad_request_error("the object provided is unrecognized: it is not a JSON object")


def _handle_collection_request(
    world: World, store: ObjectStore, method: str, target: RequestTarget, body: KubeObject
) -> ApiResponse | None:
    """Handle a GET or DELETE of a collection; return None for an unsupported request."""
    if method == "DELETE" and target.get_parameter("labelSelector"):
        response = lists.handle_list_request(store, target)
        for listed_item in response.json_body["items"]:
            if item := store.get_current(listed_item | {"kind": target.resource.kind}):
                writes.delete_object(world, store, item, body)
        return response
    return lists.handle_list_request(store, target) if method == "GET" else None


def _handle_object_request(
    world: World, store: ObjectStore, method: str, target: RequestTarget, body: KubeObject
) -> ApiResponse | None:
    """Handle a request for one object or subresource; return None if it is unsupported."""
    is_main_resource = target.subresource in ("", "status")
    if is_main_resource and method not in ("GET", "PATCH", "DELETE"):
        return None
    item = require_existing_object(store, target.resource.kind, target.namespace, target.name)
    if is_main_resource:
        change = {"PATCH": writes.patch_object, "DELETE": writes.delete_object}.get(method)
        return build_json_response(200, change(world, store, item, body) if change else item)
    match method, item["kind"], target.subresource:
        case "GET", "Pod", "log":
            return ApiResponse(
                200, logs.read_container_log(world, item, target.get_parameter), "text/plain"
            )
        case "POST", "Pod", "eviction":
            disruption.evict_pod(world, store, item, body.get("deleteOptions") or {})
            return build_json_response(201, SUCCESS_STATUS | {"code": 201})
    return None


def _build_health_response(endpoint: str, *, etcd_available: bool, verbose: bool) -> ApiResponse:
    """Build the API server's response for a health endpoint such as /readyz."""
    failed = () if etcd_available else _ETCD_DEPENDENT_CHECKS
    lines = "".join(
        f"[-]{check} failed: reason withheld\n" if check in failed else f"[+]{check} ok\n"
        for check in _HEALTH_CHECKS
        if endpoint == "readyz" or check not in _READYZ_ONLY_CHECKS
    )
    if failed:
        return ApiResponse(500, f"{lines}{endpoint} check failed\n", PLAIN_TEXT_CONTENT_TYPE)
    return ApiResponse(
        200, f"{lines}{endpoint} check passed\n" if verbose else "ok", PLAIN_TEXT_CONTENT_TYPE
    )
