"""One gate's short-lived objects: a namespace of its own, what is put there, and its removal."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, TypeVar

from rke2_acceptance.inventory.ownership import format_run_scoped_name
from rke2_acceptance.inventory.verdicts import InconclusiveError
from rke2_acceptance.queries.findings import Finding, Wait, format_findings
from rke2_acceptance.queries.kube import objects
from rke2_acceptance.queries.kube.events import Events
from rke2_acceptance.queries.kube.namespaces import Namespaces
from rke2_acceptance.queries.kube.pod_exec import ExecTarget
from rke2_acceptance.queries.kube.pod_logs import LogSource, list_log_sources
from rke2_acceptance.queries.kube.pods import Pods
from rke2_acceptance.queries.requests import (
    KUBERNETES,
    Client,
    HttpResponse,
    KubeGet,
    Result,
    format_kube_request,
)
from rke2_acceptance.queries.results import ParseError, excerpt
from rke2_acceptance.sandbox import manifests
from rke2_acceptance.sandbox.manifests import (
    CONTAINER_NAME,
    Manifest,
    PodSpec,
    describe_change_failure,
)
from rke2_acceptance.sandbox.removal import (
    ADOPT_STEP_TITLE,
    NamespaceAdoption,
    NamespaceRemover,
    NamespaceToRemove,
)
from rke2_acceptance.sandbox.scheduling import (
    build_pod_finding,
    is_ready_or_ended,
    is_scheduled_or_ended,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from rke2_acceptance.drills.read_only_context import StepLogger
    from rke2_acceptance.inventory.cluster import Cluster, Label
    from rke2_acceptance.queries.kube.pod import Pod

T = TypeVar("T")


@dataclass
class Sandbox:
    """The objects of one gate; what cannot be made or asked is `InconclusiveError`.

    Whatever is made is recorded before it is sent, lives in the gate's own namespace, and goes
    with it; the session calls `clean_up`, whatever becomes of the gate. `clear_cache` lets what failed be
    tried again, over a new connection.
    """

    cluster: Cluster
    client: Client
    run: str
    gate: str
    clear_cache: Callable[[], None]
    log: StepLogger
    wait: Wait
    _created_namespace: NamespaceToRemove | None = None
    _images: dict[str, str] = field(default_factory=dict)
    _adoptions: list[NamespaceAdoption] = field(default_factory=list)

    @property
    def namespace(self) -> str:
        """The gate's own namespace."""
        return format_run_scoped_name(f"rke2-acceptance-{self.gate.rpartition('.')[2]}", self.run)

    @property
    def _namespaces(self) -> Namespaces:
        return Namespaces(self.cluster, self.client)

    def build_server_pod_spec(self, name: str, image_key: str) -> PodSpec:
        """A pod that runs what that image of the inventory is made for; its name gets the run."""
        if image_key not in self.cluster.images:
            missing = f"`images:` names no `{image_key}` for the pods of {self.gate}"
            raise InconclusiveError(Finding(missing, hint=f"add to {self.cluster.source}"))
        return PodSpec(format_run_scoped_name(name, self.run), self.cluster.images[image_key])

    def build_idle_pod_spec(
        self, name: str, image_key: str, node_selector: Label | None = None
    ) -> PodSpec:
        """A pod that does nothing for as long as it lives, `node_selector` a node with that label."""
        argv = "sleep", str(int(self.cluster.limits.trial_lives))
        return replace(
            self.build_server_pod_spec(name, image_key), argv=argv, node_selector=node_selector
        )

    def start(self, *pods: PodSpec) -> tuple[ExecTarget, ...]:
        """Make the namespace, and these pods in it at once; they are not waited for."""
        # What cannot be asked is not told to make anything: that would have to be looked for
        # until the removal's limit is over, gate after gate.
        self._namespaces.by_name.refresh(self.namespace)
        space = manifests.build_namespace(self.namespace, self.run)
        # Known before it is sent: what is not answered may have been made.
        self._created_namespace = NamespaceToRemove(space.name, self.run, None)
        self._created_namespace = NamespaceToRemove(space.name, self.run, self.create(space)[0])
        self._wait_for_service_account()
        return self.create_pods(*pods)

    def create_pods(self, *pods: PodSpec) -> tuple[ExecTarget, ...]:
        """Make these pods in the namespace that `begin` made, at once; they are not waited for."""
        self._images |= {pod.name: pod.image for pod in pods}
        self.create(
            *(manifests.build_pod(self.namespace, pod, self.run, self.cluster) for pod in pods)
        )
        return tuple(ExecTarget(self.namespace, pod.name, CONTAINER_NAME) for pod in pods)

    def value_or_placeholder(self, value: str, _placeholder: str) -> str:
        """A value that an answer gave; on paper, what stands for it."""
        return value

    def get_log_sources(
        self, pods: Iterable[Pod], earlier_pods: Iterable[Pod]
    ) -> tuple[LogSource, ...]:
        """All containers of these pods; on paper, what stands for them."""
        return list_log_sources(pods, earlier_pods)

    def _wait_for_service_account(self) -> None:
        """Wait for the default service account, without which the API refuses every pod."""
        path = f"/api/v1/namespaces/{self.namespace}/serviceaccounts/default"
        request = KubeGet(path, self.cluster.limits.kubectl)
        account = self.poll_last_result(
            lambda: objects.parse_response_or_none(
                self.client.refresh([request])[request], manifests.parse_uid
            ),
            bool,
            within=self.cluster.limits.trial_settles,
            description=f"{self.namespace} has its default service account",
        )
        if account is None:
            look = "kubectl -n kube-system get pods -l component=kube-controller-manager"
            raise InconclusiveError(
                Finding(f"{self.namespace} got no default service account", hint=look)
            )

    def create(self, *items: Manifest) -> tuple[str, ...]:
        """Make objects, all at once; their UIDs. If one is not made, the others may have been."""
        log = partial(self.log, host=KUBERNETES)
        requests = {item: item.build_create_request(self.cluster.limits.kubectl) for item in items}
        for item, request in requests.items():
            if not log(f"make {item}", state="sending", command=format_kube_request(request)):
                raise InconclusiveError(Finding(f"{item} is not made, the apply log is broken"))
        answers, uids, troubles = self.client.refresh(list(requests.values())), [], []
        for item, request in requests.items():
            try:
                uids.append(self._read_created_uid(item, answers[request]))
                log(f"make {item}", state="done", uid=uids[-1])
            except InconclusiveError as undecided:
                troubles.append(str(undecided))
                state = "failed" if isinstance(answers[request], HttpResponse) else "unknown"
                log(f"make {item}", state=state, why=str(undecided))
        if troubles:
            raise InconclusiveError(format_findings(troubles))
        return tuple(uids)

    def _read_created_uid(self, item: Manifest, result: Result, /) -> str:
        if not isinstance(result, HttpResponse):
            raise InconclusiveError(
                format_findings(
                    [describe_change_failure(result)], f"{item}: nobody knows whether it was made"
                )
            )
        if result.status != HTTPStatus.CREATED:
            raise InconclusiveError(
                Finding(
                    f"the API refuses to make {item}", details=[describe_change_failure(result)]
                )
            )
        try:
            return manifests.parse_uid(result.body.decode("utf-8", errors="replace"))
        except ParseError as why:
            raise InconclusiveError(
                Finding(f"{item} is made, but has no UID", details=[str(why)])
            ) from None

    def poll_last_result(
        self,
        observe: Callable[[], T],
        is_done: Callable[[T], bool],
        *,
        within: float,
        description: str,
    ) -> T:
        """Look again and again until it is `is_done`, or the limit is; what was seen last."""
        seen: list[T] = []

        def look() -> T:
            try:
                seen[:] = [observe()]
            except InconclusiveError:
                self.clear_cache()
                raise
            return seen[0]

        with suppress(AssertionError):
            self.wait(
                look,
                is_done,
                within=within,
                every=self.cluster.limits.trial_poll,
                description=description,
            )
        return seen[0]

    def wait_until_ready(self, *pods: ExecTarget, within: float) -> None:
        """Wait until these pods are Ready; of one that is not, nothing can be asked."""
        states = self._poll_pods(pods, is_ready_or_ended, "Ready", within).items()
        if found := [
            self._explain_not_ready(name, pod) for name, pod in states if not (pod and pod.healthy)
        ]:
            raise InconclusiveError(format_findings(found))

    def wait_until_scheduled(self, *pods: ExecTarget, within: float) -> Mapping[str, Pod | None]:
        """These pods by name once each is on a node, or never will be, or the time is over."""
        return self._poll_pods(pods, is_scheduled_or_ended, "on a node", within)

    def _poll_pods(
        self,
        pods: tuple[ExecTarget, ...],
        is_done: Callable[[Pod | None], bool],
        description: str,
        within: float,
    ) -> Mapping[str, Pod | None]:
        names = [pod.pod for pod in pods]
        observer = Pods(self.cluster, self.client)
        return self.poll_last_result(
            lambda: observer.by_name.refresh(self.namespace, names),
            lambda states: all(is_done(state) for state in states.values()),
            within=within,
            description=f"{' and '.join(names)} {'is' if len(names) == 1 else 'are'} {description}",
        )

    def _explain_not_ready(self, name: str, pod: Pod | None) -> str:
        rows = []
        with suppress(InconclusiveError):
            rows = [f"last warning: {excerpt(each)}" for each in self.get_warning_events(name)[-1:]]
        return build_pod_finding(f"pod {excerpt(name)} is not Ready", pod, self._images[name], rows)

    def get_warning_events(self, pod_name: str) -> tuple[str, ...]:
        """What components have warned of one of its pods."""
        return Events(self.cluster, self.client).warnings.refresh(self.namespace, pod_name)

    def adopt_namespaces(self, tool: str, prefix: str, within: float) -> NamespaceAdoption:
        """Remove, with the rest, the namespaces `prefix*` that a tool makes `within` seconds.

        Those that are there already stay. After `InconclusiveError` the tool must not begin.
        """
        there = self._namespaces.all_namespaces.refresh()
        before = frozenset(each.uid for each in there if each.name.startswith(prefix))
        about = {"tool": tool, "prefix": prefix, "before": sorted(before)}
        if not self.log(ADOPT_STEP_TITLE, state="sending", host=KUBERNETES, within=within, **about):
            raise InconclusiveError(Finding(f"{tool}: not begun, the apply log is broken"))
        self._adoptions.append(NamespaceAdoption(prefix, before))
        return self._adoptions[-1]

    def create_remover(self) -> NamespaceRemover:
        """What removes namespaces, with this trial's log and patience."""
        return NamespaceRemover(self._namespaces, self.clear_cache, self.log, self.wait)

    def clean_up(self) -> None:
        """Remove all of it, and see it gone. To be called with signals held."""
        removal, troubles = self.create_remover(), []
        for tool in (None, *self._adoptions):
            try:
                self._remove_namespaces(tool, removal)
            except InconclusiveError as undecided:
                troubles.append(str(undecided))
        if troubles:
            raise InconclusiveError(format_findings(troubles))
        for each in self._adoptions:
            self.log(ADOPT_STEP_TITLE, state="done", host=KUBERNETES, prefix=each.prefix)

    def _remove_namespaces(
        self, adoption: NamespaceAdoption | None, remover: NamespaceRemover
    ) -> None:
        own = [self._created_namespace] if self._created_namespace else []
        remover.remove(self._list_adopted_namespaces(adoption) if adoption else own)

    def _list_adopted_namespaces(self, adoption: NamespaceAdoption) -> list[NamespaceToRemove]:
        what = f"the API tells which namespaces {adoption.prefix}* there are"
        listed, limit = self._namespaces.all_namespaces.refresh, self.cluster.limits.trial_removal
        return adoption.select_namespaces(
            self.poll_last_result(listed, lambda _: True, within=limit, description=what), self.run
        )
