"""The kube-apiserver of one server: it authorizes requests, and serves objects.

The lab has no roles or bindings, so it behaves like a new cluster: the group system:masters may do
everything, and ordinary users and default service accounts may only discover the API and review
themselves. Kubernetes' own components and other service accounts have roles that the lab does not
model. It answers 501 for them, because a guess could make a check pass.

Messages follow a real v1.36.3 with `--anonymous-auth=false` (captures: kube-1.36.3.out).
"""

import json
import re
from base64 import urlsafe_b64encode
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from urllib.parse import urlsplit
from weakref import WeakKeyDictionary

from rke2_acceptance.lab.api import protocol, writes
from rke2_acceptance.lab.api.discovery import find_discovery_response
from rke2_acceptance.lab.api.objects import (
    RESOURCE_TYPES,
    KubeObject,
    ObjectStore,
    get_object_key,
    with_public_kind,
)
from rke2_acceptance.lab.api.protocol import (
    PLAIN_TEXT_CONTENT_TYPE,
    SUCCESS_STATUS,
    ApiResponse,
    RequestTarget,
    StatusError,
    bad_request_error,
    build_failure_response,
    build_json_response,
    require_existing_object,
)
from rke2_acceptance.lab.api.rules import build_forbidden_response
from rke2_acceptance.lab.api.selectors import list_matching_objects
from rke2_acceptance.lab.cluster import disruption, logs
from rke2_acceptance.lab.components.ceph.storage import CSI_SECRET, create_pending_secret
from rke2_acceptance.lab.components.health import tools
from rke2_acceptance.lab.components.secrets.encryption import can_read_secrets
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.pki import ClientIdentity
from rke2_acceptance.lab.model.world import World

_MAX_CONTINUE_TOKENS = 64
_TOKEN_EXPIRED_MESSAGE = (
    "The provided continue parameter is too old to display a consistent list result. You can start "
    "a new list without the continue parameter, or use the continue token in this response to "
    "retrieve the remainder of the results. Continuing with the provided token results in an "
    "inconsistent list - objects that were created, modified, or deleted between the time the "
    "first chunk was returned and now may show up in the list."
)
# The remaining items of each paginated list by continue token, as of its first page.
_REMAINING_ITEMS_BY_TOKEN: WeakKeyDictionary[
    ObjectStore, dict[str, tuple[int, list[KubeObject]]]
] = WeakKeyDictionary()

_MASTERS, _AUTHENTICATED = "system:masters", "system:authenticated"
_DEFAULT_ACCOUNT = re.compile(r"system:serviceaccount:([^:]+):default")
_PUBLIC_PATH = re.compile(r"/(healthz|livez|readyz|version/?|(api|apis|openapi)(/.*)?)")
_REVIEW_PATH = re.compile(
    r"/apis/(auth(?:oriz|entic)ation\.k8s\.io/v1)/(?:namespaces/[^/]+/)?(\w+reviews)"
)
_REVIEW_KINDS = {
    f"{kind.lower()}s": kind
    for kind in (
        *("SubjectAccessReview", "LocalSubjectAccessReview"),
        *("SelfSubjectAccessReview", "SelfSubjectReview"),
    )
}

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


def _handle_list_request(store: ObjectStore, target: RequestTarget) -> ApiResponse:
    """Return the response with the requested list, or the requested page of it."""
    token, limit = target.get_parameter("continue"), target.get_parameter("limit") or "0"
    selectors = target.get_parameter("labelSelector"), target.get_parameter("fieldSelector")
    remaining_by_token, resource = _REMAINING_ITEMS_BY_TOKEN.setdefault(store, {}), target.resource
    if not limit.isdigit():
        raise bad_request_error(f'strconv.ParseInt: parsing "{limit}": invalid syntax')
    if token and not token.startswith("eyJ2"):  # `{"v` in base64
        message = "continue key is not valid: illegal base64 data at input byte 0"
        raise bad_request_error(f"invalid continue token: {message}")
    if token and token not in remaining_by_token:
        raise StatusError(410, "Expired", _TOKEN_EXPIRED_MESSAGE)
    if token:
        version, items = remaining_by_token[token]
    else:
        version, items = (
            store.version,
            list_matching_objects(store, resource.kind, target.namespace, *selectors),
        )
        if target.get_parameter("watch").lower() in {"true", "1"}:
            # A server may end a watch at any time. This one ends it after the existing objects.
            public = map(with_public_kind, items)
            events = (json.dumps({"type": "ADDED", "object": item}) + "\n" for item in public)
            return ApiResponse(200, "".join(events))
    metadata: KubeObject = {"resourceVersion": str(version)}
    if 0 < (size := int(limit)) < len(items):
        items, remaining = items[:size], items[size:]
        start = "/".join(get_object_key(remaining[0])[1:]) + "\0"
        token_json = json.dumps({"v": "meta.k8s.io/v1", "rv": version, "start": start})
        metadata["continue"] = urlsafe_b64encode(token_json.encode()).decode().rstrip("=")
        remaining_by_token[metadata["continue"]] = version, remaining
        if len(remaining_by_token) > _MAX_CONTINUE_TOKENS:
            del remaining_by_token[next(iter(remaining_by_token))]
        if not any(selectors):
            metadata["remainingItemCount"] = len(remaining)
    head = {"kind": f"{resource.public_kind}List", "apiVersion": resource.group_version}
    # In a list, only custom resources carry their kind and version on the wire.
    listed_items = [
        with_public_kind(item)
        if resource.is_optional
        else {key: value for key, value in item.items() if key not in head}
        for item in items
    ]
    return build_json_response(200, {**head, "metadata": metadata, "items": listed_items})


def expire_continue_tokens(store: ObjectStore) -> None:
    """Invalidate all continue tokens of the store, as an etcd compaction does."""
    _REMAINING_ITEMS_BY_TOKEN.pop(store, None)


@dataclass(frozen=True, slots=True)
class User:
    """The identity that a request is authorized as."""

    name: str
    groups: tuple[str, ...]

    def is_administrator(self) -> bool:
        """Return whether the user may do everything; raise 501 if its roles are not modelled."""
        if _MASTERS in self.groups:
            return True
        built_in = self.name.startswith("system:") and not _DEFAULT_ACCOUNT.fullmatch(self.name)
        known_groups = (_AUTHENTICATED, "system:serviceaccounts")
        if built_in or any(
            group.startswith("system:") and not group.startswith(known_groups)
            for group in self.groups
        ):
            raise not_modelled_error(f"the roles of {self.name}")
        return False


def not_modelled_error(feature: str) -> StatusError:
    """Return the 501 error for a feature of the real API server that the lab lacks."""
    return StatusError(501, "NotImplemented", f"the embedded lab does not model {feature}")


def _get_effective_user(client: ClientIdentity, headers: Iterable[tuple[str, str]]) -> User:
    """Return the impersonated user, or else the administrator that the certificate names."""
    lowercase_headers = [(name.lower(), value) for name, value in headers]
    name = next((value for key, value in lowercase_headers if key == "impersonate-user"), "")
    groups = [value for key, value in lowercase_headers if key == "impersonate-group"]
    if not name:
        if any(key.startswith("impersonate-") and value for key, value in lowercase_headers):
            raise bad_request_error(
                "requested groups, extra fields or a UID without impersonating a user"
            )
        return User(client.user, (_MASTERS, _AUTHENTICATED))
    if not groups and (account := _DEFAULT_ACCOUNT.fullmatch(name)):
        groups = ["system:serviceaccounts", f"system:serviceaccounts:{account[1]}"]
    return User(name, tuple(dict.fromkeys([*groups, _AUTHENTICATED])))


def _find_rbac_denial(user: User, method: str, path: str) -> ApiResponse | None:
    """Return the 403 that RBAC gives to the request, or None if it is allowed."""
    review = _REVIEW_PATH.fullmatch(urlsplit(path).path)
    if user.is_administrator() or (review and review[2].startswith("self")):
        return None
    target = protocol.parse_request_target(path)
    if target is None:
        raise not_modelled_error(f"{method} {path} for {user.name}")
    return build_forbidden_response(target, method, ClientIdentity(user.name, is_valid=True))


def _is_review_request(method: str, path: str) -> bool:
    """Return whether the request creates an access review or a token review."""
    return method == "POST" and bool(_REVIEW_PATH.fullmatch(urlsplit(path).path))


def _handle_review_request(user: User, path: str, body: KubeObject) -> ApiResponse:
    """Return the response to a review request from `user`."""
    match = _REVIEW_PATH.fullmatch(urlsplit(path).path)
    assert match is not None
    if not (kind := _REVIEW_KINDS.get(match[2])):
        raise not_modelled_error(match[2])
    result: KubeObject = {"kind": kind, "apiVersion": match[1], "metadata": {}}
    if kind == "SelfSubjectReview":
        identity = {"username": user.name, "groups": user.groups}
        return build_json_response(201, result | {"status": {"userInfo": identity}})
    spec = body.get("spec") or {}
    if not kind.startswith("Self"):
        user = User(spec.get("user") or "", tuple(spec.get("groups") or ()))
    if not (user.name or user.groups):
        raise _invalid_review_error(
            kind, "spec.user", "at least one of user or group must be specified"
        )
    if ("resourceAttributes" in spec) == ("nonResourceAttributes" in spec):
        message = "exactly one of nonResourceAttributes or resourceAttributes must be specified"
        raise _invalid_review_error(kind, "spec.resourceAttributes", message)
    allowed = user.is_administrator() or (_AUTHENTICATED in user.groups and _is_public(spec))
    return build_json_response(201, result | {"spec": spec, "status": {"allowed": allowed}})


def _is_public(spec: KubeObject) -> bool:
    """Return whether the roles system:discovery and system:basic-user allow what is reviewed."""
    if url := spec.get("nonResourceAttributes"):
        return url.get("verb") == "get" and bool(_PUBLIC_PATH.fullmatch(url.get("path", "")))
    resource = spec.get("resourceAttributes") or {}
    return resource.get("verb") == "create" and (
        f"{resource.get('resource')}.{resource.get('group')}"
        in {
            "selfsubjectaccessreviews.authorization.k8s.io",
            "selfsubjectrulesreviews.authorization.k8s.io",
            "selfsubjectreviews.authentication.k8s.io",
        }
    )


def _invalid_review_error(kind: str, field: str, reason: str) -> StatusError:
    """Return the HTTP 422 error for an access review that has an invalid field."""
    return StatusError(422, "Invalid", f'{kind} "" is invalid: {field}: Invalid value: {reason}')


def handle_api_request(
    world: World,
    host: Host,
    method: str,
    path: str,
    client: ClientIdentity | None,
    *,
    body: bytes = b"",
    headers: Collection[tuple[str, str]] = (),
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
    metrics_response = tools.serve_metrics(world, host, name)
    try:
        if not (metrics_response or world.is_etcd_available(host)):
            return build_failure_response(504, "Timeout", TIMEOUT_MESSAGE)
        user = _get_effective_user(client, headers)
        response = (
            find_discovery_response(world, name)
            or _find_rbac_denial(user, method, path)
            or metrics_response
            or _handle_if_review(user, method, path, body)
            or _handle_resource_request(world, host, method, path, body)
        )
    except StatusError as error:
        return error.response
    return _convert_for_client(response, headers)


def _convert_for_client(response: ApiResponse, headers: Iterable[tuple[str, str]]) -> ApiResponse:
    """Return the response, or only the metadata of its items if the client has asked for that."""
    accept = next((value for name, value in headers if name.lower() == "accept"), "")
    if response.status != 200 or "as=PartialObjectMetadataList" not in accept:
        return response
    document = response.json_body
    version = {"apiVersion": "meta.k8s.io/v1"}
    items = [
        {"kind": "PartialObjectMetadata", **version, "metadata": item["metadata"]}
        for item in document.get("items", ())
    ]
    head = {"kind": "PartialObjectMetadataList", **version}
    return build_json_response(200, document | head | {"items": items or None})


def _handle_if_review(user: User, method: str, path: str, raw_body: bytes) -> ApiResponse | None:
    """Return the response to an access or token review, or None for any other request."""
    is_review = _is_review_request(method, path)
    return _handle_review_request(user, path, _parse_request_body(raw_body)) if is_review else None


def _handle_resource_request(
    world: World, host: Host, method: str, path: str, raw_body: bytes
) -> ApiResponse:
    """Return the response to an API request for a Kubernetes resource, such as a pod."""
    target = protocol.parse_request_target(path)
    if target is None or not target.resource.is_served(world.layout, world.phase, world.objects):
        groups = [
            f"/apis/{resource.group}/"
            for resource in RESOURCE_TYPES
            if resource.is_served(world.layout, world.phase, world.objects)
        ]
        not_found = ApiResponse(404, "404 page not found\n", PLAIN_TEXT_CONTENT_TYPE)
        if f"{path}/".startswith(("/api/", *groups)):
            not_found = build_failure_response(404, "NotFound", UNKNOWN_PATH_MESSAGE, {})
        absent = (f"resource {target.resource.qualify_name()}",) if target else ()
        return replace(not_found, is_modelled=bool(target), absent=absent)
    if method == "PATCH" and raw_body.lstrip().startswith(b"["):
        return replace(not_modelled_error("JSON Patch").response, is_modelled=False)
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
        created = writes.create_object(world, host, target, body, store)
        return build_json_response(201, with_public_kind(created))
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
        response = _handle_list_request(store, target)
        for listed_item in response.json_body["items"]:
            if item := store.get_current(listed_item | {"kind": target.resource.kind}):
                writes.delete_object(world, store, item, body)
        return response
    return _handle_list_request(store, target) if method == "GET" else None


def _handle_object_request(
    world: World, store: ObjectStore, method: str, target: RequestTarget, body: KubeObject
) -> ApiResponse | None:
    """Handle a request for one object or subresource; return None if it is unsupported."""
    is_main_resource = target.subresource in ("", "status")
    if is_main_resource and method not in ("GET", "PATCH", "DELETE"):
        return None
    is_ceph_secret = (target.resource.kind, target.namespace, target.name) == (
        "Secret",
        *CSI_SECRET,
    )
    # A run with a scenario does not have the Secret that the operator created in an earlier run.
    if method == "GET" and is_ceph_secret and not store.peek("Secret", *CSI_SECRET):
        create_pending_secret(world, store, *CSI_SECRET)
    item = require_existing_object(store, target.resource.kind, target.namespace, target.name)
    if is_main_resource:
        change = {"PATCH": writes.patch_object, "DELETE": writes.delete_object}.get(method)
        result = change(world, store, item, body) if change else item
        return build_json_response(200, with_public_kind(result))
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
