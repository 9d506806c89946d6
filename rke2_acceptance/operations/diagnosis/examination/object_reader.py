"""Reads the objects, events and pod logs that explain a failure, within fixed limits.

Everything is a GET request to the API, except a node's journal and the log of a pod whose kubelet
is unreachable. Neither a log nor a list of events is stored as evidence.
"""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from functools import cached_property
from time import sleep
from typing import Final, cast
from urllib.parse import quote, urlencode

from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.events import Event
from rke2_acceptance.cluster.queries.kube.lists import get_objects, get_pods
from rke2_acceptance.cluster.queries.kube.model import decode, decode_page
from rke2_acceptance.cluster.queries.kube.namespaces import PLATFORM_NAMESPACES
from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
from rke2_acceptance.cluster.queries.kube.pod_model import PodObject
from rke2_acceptance.cluster.queries.requests import (
    CommandResult,
    HostCommand,
    HttpResponse,
    KubeGet,
)
from rke2_acceptance.cluster.queries.results import ParseError, require_success
from rke2_acceptance.cluster.queries.secrets import without_traceback
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.argocd.cli import get_argocd_namespace
from rke2_acceptance.components.nodes.journal import parse_pod_log
from rke2_acceptance.operations.diagnosis.examination.log_reader import split_lines
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster
lazy from rke2_acceptance.cluster.queries.context import Context
lazy from rke2_acceptance.cluster.queries.kube.model import Object, Reference
lazy from rke2_acceptance.cluster.queries.kube.pod_model import ContainerStatus
lazy from rke2_acceptance.cluster.queries.kube.pods import PodSummary
lazy from rke2_acceptance.cluster.queries.prefetch import BatchClient
lazy from rke2_acceptance.cluster.queries.requests import Request, Result

MAX_REQUESTS_PER_CHECK: Final = 30
"""One check with many failures must leave some requests for the later checks."""
MAX_REQUESTS: Final = 120
MAX_BYTES: Final = 8 * 1024 * 1024
MAX_LOG_BYTES: Final = 256 * 1024
MAX_SECONDS: Final = 60.0
_REQUEST_SECONDS: Final = 15.0
_MAX_EVENTS: Final = 100
_TAIL_LINES: Final = (500, 20)
"""The API's limit of bytes cuts off the end of a log, so fewer lines are requested if it does."""
_RECENT_SECONDS: Final = 900
_OBJECT_NAME: Final = re.compile(r"[a-z0-9][a-z0-9.-]{0,252}")
_LOG_IS_GONE: Final = (b"unable to retrieve container logs", b"failed to try resolving symlinks")
"""The kubelet sends these in place of a log, with the status 200."""


def is_platform_namespace(cluster: Cluster, namespace: str) -> bool:
    """Return whether the namespace belongs to a known part, or the inventory lists it."""
    if cluster.has(Part.ARGOCD) and namespace == get_argocd_namespace(cluster):
        return True
    patterns = cluster.platform_namespaces or ()
    is_listed = any(fnmatchcase(namespace, pattern) for pattern in patterns)
    return is_listed or namespace in PLATFORM_NAMESPACES


class LogIsGoneError(InconclusiveError):
    """A container or its pod has been removed, together with its log."""

    def __init__(self) -> None:
        super().__init__("the kubelet no longer has it")


@dataclass
class Usage:
    """What has been spent on events and logs."""

    requests: int = 0
    requests_of_check: int = 0
    bytes_read: int = 0
    seconds: float = 0.0

    @property
    def is_exhausted(self) -> bool:
        """Return whether a further request could exceed a limit."""
        return (
            self.requests >= MAX_REQUESTS
            or self.requests_of_check >= MAX_REQUESTS_PER_CHECK
            or self.bytes_read + MAX_LOG_BYTES > MAX_BYTES
            or self.seconds >= MAX_SECONDS
        )


@dataclass(frozen=True, slots=True)
class ContainerLog:
    """The end of a container's log or of a journal, with the command that shows it."""

    text: str = field(repr=False)
    command: str


@dataclass
class ObjectReader:
    """The cluster at one moment. Its lists are those that a health run has read anyway."""

    ctx: Context
    usage: Usage = field(default_factory=Usage)
    _failed_lists: set[type] = field(default_factory=set)
    _unreachable_kubelets: set[str] = field(default_factory=set)
    _shared_logs: dict[tuple[str, str], ContainerLog | InconclusiveError] = field(
        default_factory=dict
    )
    _containers: dict[str, tuple[ContainerStatus, ...]] = field(default_factory=dict)

    @cached_property
    def pods(self) -> dict[str, PodSummary]:
        """Return all pods, by `namespace/name`."""
        with self._list_once(PodObject):
            return {str(pod): pod for pod in get_pods(self.ctx)}

    @cached_property
    def pods_by_workload(self) -> dict[str, list[PodSummary]]:
        """Return the pods of each workload that has any."""
        grouped: dict[str, list[PodSummary]] = {}
        for pod in self.pods.values():
            grouped.setdefault(pod.workload, []).append(pod)
        return grouped

    @cached_property
    def platform_pods(self) -> list[PodSummary]:
        """Return the pods in the platform's namespaces."""
        namespaces = {pod.namespace for pod in self.pods.values()}
        platform = {name for name in namespaces if is_platform_namespace(self.ctx.cluster, name)}
        return [pod for pod in self.pods.values() if pod.namespace in platform]

    @cached_property
    def tenant_namespaces(self) -> frozenset[str]:
        """Return the namespaces that have pods and do not belong to the platform."""
        platform = {pod.namespace for pod in self.platform_pods}
        return frozenset(pod.namespace for pod in self.pods.values()) - platform

    @cached_property
    def nodes(self) -> dict[str, RegisteredNode]:
        """Return the Node objects by name."""
        return {node.name: node for node in self.list_objects(RegisteredNode)}

    def list_objects[ObjectT: Object](self, *kinds: type[ObjectT]) -> list[ObjectT]:
        """Return all objects of these kinds, or raise `InconclusiveError`."""
        items: list[ObjectT] = []
        for kind in kinds:
            with self._list_once(kind):
                items += get_objects(self.ctx, kind)
        return items

    @contextmanager
    def _list_once(self, kind: type) -> Iterator[None]:
        """Refuse a list that has already failed, because its later pages would time out again."""
        if kind in self._failed_lists:
            raise InconclusiveError("the list could not be read")
        self._failed_lists.add(kind)
        yield
        self._failed_lists.remove(kind)

    def find_object[ObjectT: Object](self, name: str, *kinds: type[ObjectT]) -> ObjectT | None:
        """Return the object with this `namespace/name`, if one of these kinds has it."""
        return next((item for item in self.list_objects(*kinds) if str(item) == name), None)

    def read_events(self, kind: str, name: Reference, uid: str = "") -> list[Event]:
        """Return an object's events, newest first, or raise `InconclusiveError`."""
        selector = f"involvedObject.kind={kind},involvedObject.name={name.name}"
        query = urlencode({"fieldSelector": selector, "limit": _MAX_EVENTS})
        # The events of an object without a namespace are in `default`.
        namespace = quote(name.namespace or "default", safe="")
        result = self._get(f"/api/v1/namespaces/{namespace}/events?{query}")
        events = objects.parse_response(result, lambda text: decode_page(text, Event).items)
        # An earlier object can have had the same name.
        own = [event for event in events if not uid or event.involved_object.uid in {"", uid}]
        return sorted(own, key=lambda event: event.occurred_at, reverse=True)

    def read_containers(self, pod: PodSummary) -> tuple[ContainerStatus, ...]:
        """Return the containers whose logs may be read. A summary has only the failing ones."""
        if refusal := self.find_log_refusal(pod):
            raise InconclusiveError(refusal)
        if str(pod) not in self._containers:
            result = self._get(PodObject.path_of(quote(pod.name, ""), quote(pod.namespace, "")))
            item = objects.parse_response(result, lambda text: decode(text, PodObject))
            self._containers[str(pod)] = item.status.container_statuses
        return self._containers[str(pod)]

    def read_job_pods(self, job: Reference) -> list[PodObject]:
        """Return the pods that a Job has now. Only the time of this request counts as usage."""
        query = urlencode({"labelSelector": f"batch.kubernetes.io/job-name={job.name}"})
        path = f"{PodObject.path_in(quote(job.namespace, safe=''))}?{query}"
        request = KubeGet(path, min(self.ctx.limits.kubectl, _REQUEST_SECONDS), secret=True)
        cast("BatchClient", self.ctx.client).discard([request])
        result = self.ctx.client.send([request])[request]
        self.usage.seconds += result.seconds
        return objects.parse_response(result, lambda text: decode_page(text, PodObject).items)

    def pause(self, seconds: float) -> None:
        """Wait, and count the time as usage."""
        sleep(seconds)
        self.usage.seconds += seconds

    def find_log_refusal(self, pod: PodSummary) -> str:
        """Return why the pod's output must not be read, or "" if it may be."""
        if not self.ctx.cluster.read_pod_logs:
            return "`health.read_pod_logs` is false"
        if not is_platform_namespace(self.ctx.cluster, pod.namespace):
            return f"{pod.namespace} is no namespace of the platform"
        return ""

    @without_traceback
    def read_log(
        self, pod: PodSummary, container: ContainerStatus, *, previous: bool
    ) -> ContainerLog:
        """Return the end of a container's log, or raise `InconclusiveError` with the reason."""
        if refusal := self.find_log_refusal(pod):
            raise InconclusiveError(refusal)
        if not all(map(_OBJECT_NAME.fullmatch, (pod.namespace, pod.name, container.name))):
            raise InconclusiveError("its name is not valid")
        if pod.node in self._unreachable_kubelets:
            return self._read_log_on_host(pod, container, previous=previous)
        result = self._request_log(pod, container, previous=previous)
        # The API server passes on the 401 of a kubelet that rejects its certificate.
        if not isinstance(result, HttpResponse) or result.status >= 500 or result.status == 401:
            self._unreachable_kubelets.add(pod.node)
            return self._read_log_on_host(pod, container, previous=previous)
        is_gone = result.status == 400 or result.body.startswith(_LOG_IS_GONE)
        if previous and (is_gone or not result.body):
            # The container may have been restarted since the pods were listed.
            return self.read_log(pod, container, previous=False)
        if is_gone or result.status == 404:
            raise LogIsGoneError
        if result.status != 200:
            raise InconclusiveError(f"the API answered HTTP {result.status}")
        if len(result.body) >= MAX_LOG_BYTES:
            raise InconclusiveError(f"its last lines exceed {MAX_LOG_BYTES // 1024} KiB")
        command = pod.format_logs_command(container, previous=previous)
        return ContainerLog(result.body.decode(errors="replace"), command)

    def read_shared_log(self, pod: PodSummary, container: ContainerStatus) -> ContainerLog:
        """Return a current log that many failures need, and count it against the limits once."""
        key = (str(pod), container.name)
        return self._read_once(key, lambda: self.read_log(pod, container, previous=False))

    @without_traceback
    def read_journal(self, node: str, selection: str, output_format: str) -> ContainerLog:
        """Return the end of a node's journal, or raise `InconclusiveError` with the reason.

        The selection and the format are options of journalctl, and must not come from the cluster.
        """
        if not self._has_login(node):
            raise InconclusiveError("the suite has no SSH access to that node")
        script = f"journalctl {selection} -o {output_format} -q --no-pager"
        command = f"sudo -n sh -c '{script} | tail -c {MAX_LOG_BYTES}'"
        timeout = min(self.ctx.limits.command, _REQUEST_SECONDS)

        def read() -> ContainerLog:
            request = HostCommand(node, command, timeout, secret=True, is_log=True)
            output = require_success(self._send(request))
            if output.cut or (output.stderr_lines and not output.stdout):
                raise InconclusiveError("journalctl failed, or its output was cut off")
            text = "\n".join(split_lines(output.stdout, MAX_LOG_BYTES))
            return ContainerLog(text, f"on {node}: sudo journalctl {selection}")

        return self._read_once((node, selection), read)

    def _read_once(self, key: tuple[str, str], read: Callable[[], ContainerLog]) -> ContainerLog:
        """Return a shared log. A failure is remembered too, so that it cannot use up the limits."""
        if key not in self._shared_logs:
            try:
                self._shared_logs[key] = read()
            except InconclusiveError as error:
                if not self.usage.is_exhausted:
                    self._shared_logs[key] = error
                raise
        log = self._shared_logs[key]
        if isinstance(log, InconclusiveError):
            raise log
        return log

    def _has_login(self, name: str) -> bool:
        """Return whether commands may be sent to the node with this name."""
        cluster = self.ctx.cluster
        hosts = {node.name for node in cluster.nodes if not node.unreachable_reason}
        return name in hosts and not cluster.is_api_only

    def _request_log(
        self, pod: PodSummary, container: ContainerStatus, *, previous: bool
    ) -> Result:
        """Ask the API for the last lines of a container's log."""
        path = f"/api/v1/namespaces/{pod.namespace}/pods/{pod.name}/log"
        options = {"container": container.name, "limitBytes": MAX_LOG_BYTES}
        if previous:
            options["previous"] = "true"
        elif container.ready:
            # A container that works may have logged errors that are long over.
            options["sinceSeconds"] = _RECENT_SECONDS
        for lines in _TAIL_LINES:
            result = self._get(f"{path}?{urlencode(options)}&tailLines={lines}", is_log=True)
            if not isinstance(result, HttpResponse) or len(result.body) < MAX_LOG_BYTES:
                break
        return result

    def _read_log_on_host(
        self, pod: PodSummary, container: ContainerStatus, *, previous: bool
    ) -> ContainerLog:
        """Return the end of the log from its file on the node, or raise `InconclusiveError`."""
        reason = f"the API server cannot reach the kubelet of {pod.node}"
        if not self._has_login(pod.node) or (container.ready and not previous):
            raise InconclusiveError(reason)
        # The directory of a static pod has another UID than its object in the API.
        pattern = f"/var/log/pods/{pod.namespace}_{pod.name}_*/{container.name}/*.log"
        position = 2 if previous and container.state.running else 1
        newest = f'stat -L -c "%Y %n" {pattern} 2>/dev/null | sort -n | tail -n {position}'
        script = (
            f'for path in $({newest} | head -n 1 | cut -d " " -f 2); '
            f'do tail -c {MAX_LOG_BYTES} "$path"; done'
        )
        command = f"sudo -n sh -c '{script}'"
        timeout = self.ctx.limits.command
        result = self._send(HostCommand(pod.node, command, timeout, secret=True, is_log=True))
        try:
            output = require_success(result).stdout
            entries = parse_pod_log(output.decode(errors="replace"))
        except InconclusiveError, ParseError:
            raise InconclusiveError(f"{reason}, and its file there could not be read") from None
        # In a line that was cut, a secret might not be recognized.
        complete = entries[1:] if len(output) >= MAX_LOG_BYTES else entries
        text = "\n".join(entry.text or "" for entry in complete[-_TAIL_LINES[0] :])
        return ContainerLog(text, f"on {pod.node}: sudo sh -c 'tail -n 100 {pattern}'")

    def _get(self, path: str, *, is_log: bool = False) -> Result:
        """Send a GET request whose response is not recorded."""
        timeout = min(self.ctx.limits.kubectl, _REQUEST_SECONDS)
        return self._send(KubeGet(path, timeout, secret=True, is_log=is_log))

    def _send(self, request: Request) -> Result:
        """Send a request and count it, or raise `InconclusiveError` if a limit is reached."""
        usage = self.usage
        if usage.is_exhausted:
            raise InconclusiveError("other failures have used up the examination's limits")
        result = self.ctx.client.send([request])[request]
        usage.requests += 1
        usage.requests_of_check += 1
        usage.seconds += result.seconds
        if isinstance(result, HttpResponse):
            usage.bytes_read += len(result.body)
        elif isinstance(result, CommandResult):
            usage.bytes_read += len(result.stdout)
        return result
