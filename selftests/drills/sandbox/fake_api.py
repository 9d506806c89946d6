"""A fake Kubernetes API for sandbox tests, with configurable failures."""

import json
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from rke2_acceptance.cluster.inventory.cluster import Cluster
from rke2_acceptance.cluster.queries.polling import poll_until
from rke2_acceptance.cluster.queries.requests import (
    CommandResult,
    ExecResult,
    HostCommand,
    HttpResponse,
    KubeChange,
    KubeExec,
    KubeGet,
    NoResponse,
    Request,
    format_kube_request,
)
from rke2_acceptance.drills.sandbox.sandbox import Sandbox
from selftests.components.world import AT, wetopi

RUN = "20261130T120000Z-3fa2bc"

ExecReply = tuple[int, str, str]


def as_running(pod):
    """Return the pod with the status that it has when it is running and Ready."""
    spec = pod["spec"] | {"nodeName": pod["spec"].get("nodeName", "rke-platform01")}
    state = {"name": "trial", "ready": True, "state": {"running": {}}}
    return pod | {
        "spec": spec,
        "status": {
            "phase": "Running",
            "startTime": "2026-01-01T00:00:00Z",
            "conditions": [{"type": "Ready", "status": "True"}],
            "containerStatuses": [state],
        },
    }


@dataclass
class FakeApi:
    """A fake Kubernetes API client that stores objects by path and has a fake clock.

    Attributes:
        becomes: Returns the current state of a created pod each time that it is read.
        refuses: Maps a substring of a request line to the HTTP error status for it.
        loses: Substrings of requests that take effect but get no response.
        silent: Substrings of requests that have no effect and get no response.
        lingers: For how many reads a deleted namespace stays Terminating, or None for ever.
        runs: Returns the exit status, stdout and stderr of a command in a pod.
        says: Returns the stdout of a command on the bastion.
        warns: The messages of the warning events on every pod.
        events: Further warning events, as pairs of reason and message.
    """

    objects: dict[str, dict[str, Any]] = field(default_factory=dict)
    becomes: Callable[[dict[str, Any]], dict[str, Any]] = as_running
    refuses: dict[str, int] = field(default_factory=dict)
    loses: tuple[str, ...] = ()
    silent: tuple[str, ...] = ()
    lingers: int | None = 1
    runs: Callable[[tuple[str, ...]], ExecReply] = lambda _: (0, "", "")
    says: Callable[[str], str] = lambda _: ""
    warns: tuple[str, ...] = ()
    events: list[tuple[str, str]] = field(default_factory=list)
    sent: list[Request] = field(default_factory=list)
    log: list[dict[str, Any]] = field(default_factory=list)
    log_breaks: bool = False
    forgotten: int = 0
    now: float = 0.0
    cluster: Cluster = field(default_factory=wetopi)
    _serial: int = 0

    @property
    def lines(self):
        """Return the request lines that the API has received, in order."""
        return [
            format_kube_request(request)
            for request in self.sent
            if not isinstance(request, HostCommand)
        ]

    def trial(self, gate="D2.dns"):
        """Return a sandbox for a gate that uses this API."""

        def log(title, /, **fields):
            if not self.log_breaks:
                self.log.append({"step": title, **fields})
            return not self.log_breaks

        def clear_cache():
            self.forgotten += 1

        return Sandbox(self.cluster, self, RUN, gate, clear_cache, log, self.wait)

    @property
    def wait(self):
        """Return a `poll_until` that advances the fake clock instead of sleeping."""

        def sleep(seconds):
            self.now += seconds

        return partial(poll_until, clock=lambda: self.now, sleep=sleep)

    def states(self, title):
        """Return the states that were logged for a step, in order."""
        return [entry["state"] for entry in self.log if entry["step"] == title]

    def namespace(self, name, **labels):
        """Create a namespace as another user of the cluster would."""
        body = {"kind": "Namespace", "metadata": {"name": name, "labels": labels}}
        return self._put("/api/v1/namespaces", body)

    def send(self, requests):
        return self.refresh(requests)

    def refresh(self, requests):
        return {request: self._answer(request) for request in requests}

    def _answer(self, request):
        self.sent.append(request)
        if isinstance(request, HostCommand):
            return CommandResult(request, 0, self.says(request.command).encode(), b"", AT, 0.1)
        assert isinstance(request, KubeGet | KubeChange | KubeExec)
        line = format_kube_request(request)
        if any(part in line for part in self.silent):
            return NoResponse(request, f"{line}: no answer within 20 s", AT, 20.0)
        status = next((code for part, code in self.refuses.items() if part in line), 0)
        if status:
            refusal = {"kind": "Status", "message": "not today", "code": status}
            return HttpResponse(request, status, json.dumps(refusal).encode(), AT, 0.1)
        result = self._done(request)
        if any(part in line for part in self.loses):
            return NoResponse(request, f"{line}: no answer within 20 s", AT, 20.0)
        return result

    def _done(self, request):
        if isinstance(request, KubeExec):
            rc, stdout, stderr = self.runs(request.argv)
            return ExecResult(request, rc, stdout.encode(), stderr.encode(), AT, 0.1)
        if isinstance(request, KubeGet):
            status, body = self._got(request.path)
        elif request.method == "POST":
            status, body = 201, self._put(request.path, json.loads(request.body or ""))
        else:
            status, body = self._delete(request)
        return HttpResponse(request, status, json.dumps(body).encode(), AT, 0.1)

    def _put(self, path, body):
        self._serial += 1
        name = body["metadata"]["name"]
        metadata = body["metadata"] | {
            "uid": f"uid-{self._serial}",
            "creationTimestamp": "2026-11-30T12:00:00Z",
        }
        namespace = path.partition("/namespaces/")[2].partition("/")[0]
        if namespace:
            metadata["namespace"] = namespace
        else:
            account = f"{path}/{name}/serviceaccounts/default"
            self.objects[account] = {"metadata": {"name": "default", "uid": "uid-account"}}
        self.objects[f"{path}/{name}"] = body | {"metadata": metadata}
        return self.objects[f"{path}/{name}"]

    def _got(self, target):
        path = target.partition("?")[0]
        self._age(path)
        if path.endswith("/events"):
            events = [*(("Failed", message) for message in self.warns), *self.events]
            items = [{"type": "Warning", "reason": r, "message": m} for r, m in events]
            return 200, {"kind": "EventList", "items": items}
        if path == "/api/v1/namespaces":
            namespaces = [o for p, o in self.objects.items() if p.rpartition("/")[0] == path]
            return 200, {"kind": "NamespaceList", "items": namespaces}
        item = self.objects.get(path)
        name = path.rpartition("/")[2]
        if item is None:
            details = {"name": name, "kind": "x"}
            return 404, {"reason": "NotFound", "message": "not found", "details": details}
        return 200, self.becomes(item) if item.get("kind") == "Pod" else item

    def _delete(self, request):
        item = self.objects.get(request.path)
        if item is None:
            return 404, {"reason": "NotFound", "message": "not found"}
        expected_uid = json.loads(request.body or "")["preconditions"]["uid"]
        if item["metadata"]["uid"] != expected_uid:
            return 409, {"reason": "Conflict", "message": "another one"}
        item["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
        return 200, item

    def _age(self, path):
        """Count a read of a terminating namespace, and delete it after `lingers` reads."""
        item = self.objects.get(path, {})
        if "deletionTimestamp" not in item.get("metadata", {}) or self.lingers is None:
            return
        reads = item.setdefault("reads", 0)
        item["reads"] += 1
        if reads >= self.lingers:
            inside = f"/namespaces/{path.rpartition('/')[2]}/"
            gone = [
                object_path
                for object_path in self.objects
                if object_path == path or inside in object_path
            ]
            for object_path in gone:
                del self.objects[object_path]
