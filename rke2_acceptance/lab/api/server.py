"""What one control plane's kube-apiserver answers; used by the TLS front and by local tools.

Texts follow a real v1.36.3 with `--anonymous-auth=false` (captures: kube-1.36.3.out).
"""

import json
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from urllib.parse import urlsplit

from rke2_acceptance.lab.api import authorization, lists, paths, writes
from rke2_acceptance.lab.api.objects import RESOURCES, Object, Store
from rke2_acceptance.lab.api.paths import Target
from rke2_acceptance.lab.api.statuses import (
    PLAIN,
    SUCCESS,
    Answer,
    StatusError,
    bad_request,
    document,
    existing,
    failure,
)
from rke2_acceptance.lab.cluster import disruption
from rke2_acceptance.lab.cluster.kubelet import logs
from rke2_acceptance.lab.model import layout
from rke2_acceptance.lab.model.host import Host
from rke2_acceptance.lab.model.pki import Client
from rke2_acceptance.lab.model.world import World
from rke2_acceptance.lab.subjects.health import metrics

_CHECKS = (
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
_ONLY_READYZ = frozenset({"etcd-readiness", "informer-sync", "shutdown"})
_VERSION = {
    "major": "1",
    "minor": "36",
    "gitVersion": layout.RKE2,
    "gitCommit": "0" * 40,
    "gitTreeState": "clean",
    "buildDate": "1970-01-01T00:00:00Z",
    "goVersion": "go1.26",
    "compiler": "gc",
    "platform": "linux/amd64",
}
_NEED_ETCD = frozenset({"etcd", "etcd-readiness"})
TIMED_OUT = (
    "the server was unable to return a response in the time allotted, but may still be "
    "processing requests"
)
UNKNOWN_PATH = "the server could not find the requested resource"


def answer(
    world: World,
    host: Host,
    method: str,
    path: str,
    client: Client | None,
    *,
    body: bytes = b"",
    headers: Iterable[tuple[str, str]] = (),
) -> Answer:
    """Answer a request to that control plane; `client` is whom its certificate names, if any."""
    url = urlsplit(path)
    name = url.path.strip("/")
    if client is None or not client.valid:
        return failure(401, "Unauthorized", "Unauthorized")
    if name in ("readyz", "livez", "healthz"):
        return _health(name, serving=world.etcd_serves(host), verbose="verbose" in url.query)
    if name == "version":
        return document(200, _VERSION)
    scraped = metrics.answer(world, name)
    try:
        if not (scraped or world.etcd_serves(host)):
            return failure(504, "Timeout", TIMED_OUT)
        user = authorization.effective_user(client, headers)
        return (
            authorization.denial(user, method, path)
            or scraped
            or _review(user, method, path, body)
            or _resource(world, host, method, path, body)
        )
    except StatusError as error:
        return error.answer


def _review(user: authorization.User, method: str, path: str, sent: bytes) -> Answer | None:
    is_review = authorization.is_review(method, path)
    return authorization.review(user, path, _parse(sent)) if is_review else None


def _resource(world: World, host: Host, method: str, path: str, sent: bytes) -> Answer:
    target = paths.target(path)
    if target is None or not world.phase.reached(target.resource.since):
        groups = [f"/apis/{each.group}/" for each in RESOURCES if world.phase.reached(each.since)]
        if f"{path}/".startswith(("/api/", *groups)):
            return replace(failure(404, "NotFound", UNKNOWN_PATH, {}), known=bool(target))
        return Answer(404, "404 page not found\n", PLAIN, known=bool(target))
    body, store = _parse(sent), world.objects_of(host)
    # If a DELETE has a body, the real server ignores dryRun in the query.
    dry_run = body.get("dryRun") if method == "DELETE" and sent else target.query.get("dryRun")
    if dry_run and method != "GET":
        if dry_run != ["All"]:
            raise StatusError(422, "Invalid", 'dryRun: Unsupported value: supported values: "All"')
        store = store.scratch_copy()
    if method == "DELETE":  # Its options are in the body, or in the query.
        grace = target.asked("gracePeriodSeconds")
        body.setdefault("gracePeriodSeconds", int(grace) if grace.isdigit() else None)
        body.setdefault("propagationPolicy", target.asked("propagationPolicy"))
    if method == "POST" and not target.name:
        return document(201, writes.add(world, host, target, body, store))
    if found := (_object if target.name else _collection)(world, store, method, target, body):
        return found
    text = "the server does not allow this method on the requested resource"
    return replace(failure(405, "MethodNotAllowed", text, {}), known=False)


def _parse(sent: bytes) -> Object:
    with suppress(ValueError):
        if isinstance(body := json.loads(sent or b"{}"), dict):
            return body
    raise bad_request("the object provided is unrecognized: it is not a JSON object")


def _collection(world: World, store: Store, method: str, at: Target, body: Object) -> Answer | None:
    if method == "DELETE" and at.asked("labelSelector"):
        listed = lists.answer(store, at)
        for each in listed.document["items"]:
            if item := store.current(each | {"kind": at.resource.kind}):
                writes.remove(world, store, item, body)
        return listed
    return lists.answer(store, at) if method == "GET" else None


def _object(world: World, store: Store, method: str, at: Target, body: Object) -> Answer | None:
    whole = at.part in ("", "status")
    if whole and method not in ("GET", "PATCH", "DELETE"):
        return None
    item = existing(store, at.resource.kind, at.namespace, at.name)
    if whole:
        change = {"PATCH": writes.merge, "DELETE": writes.remove}.get(method)
        return document(200, change(world, store, item, body) if change else item)
    match method, item["kind"], at.part:
        case "GET", "Pod", "log":
            return Answer(200, logs.read(world, item, at.asked), "text/plain")
        case "POST", "Pod", "eviction":
            disruption.evict(world, store, item, body.get("deleteOptions") or {})
            return document(201, SUCCESS | {"code": 201})
    return None


def _health(name: str, *, serving: bool, verbose: bool) -> Answer:
    failed = () if serving else _NEED_ETCD
    lines = "".join(
        f"[-]{check} failed: reason withheld\n" if check in failed else f"[+]{check} ok\n"
        for check in _CHECKS
        if name == "readyz" or check not in _ONLY_READYZ
    )
    if failed:
        return Answer(500, f"{lines}{name} check failed\n", PLAIN)
    return Answer(200, f"{lines}{name} check passed\n" if verbose else "ok", PLAIN)
