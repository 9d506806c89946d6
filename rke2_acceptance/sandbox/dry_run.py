"""A trial on paper: it makes nothing, and writes down what it would send (`--plan`)."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any, TypeVar, cast

from rke2_acceptance.drills.placeholders import make_placeholder
from rke2_acceptance.queries.kube.namespaces import Namespace
from rke2_acceptance.queries.kube.pod_logs import LogSource
from rke2_acceptance.queries.not_queried import NotQueried
from rke2_acceptance.sandbox.removal import NamespaceAdoption, NamespaceRemover, NamespaceToRemove
from rke2_acceptance.sandbox.sandbox import Sandbox

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from rke2_acceptance.drills.plan import PlanningClient
    from rke2_acceptance.inventory.cluster import Cluster
    from rke2_acceptance.queries.findings import Wait
    from rke2_acceptance.queries.kube.pod import Pod
    from rke2_acceptance.queries.kube.pod_exec import ExecTarget
    from rke2_acceptance.queries.requests import Result
    from rke2_acceptance.sandbox.manifests import Manifest

T = TypeVar("T")


class DryRunSandbox(Sandbox):
    """One gate's trial, on paper: nothing is seen or waited for, and it goes on."""

    def __init__(self, cluster: Cluster, client: PlanningClient, gate: str) -> None:
        self.planner = client
        self._pending_titles: dict[str, str] = {}
        never = cast("Wait", NotQueried())
        super().__init__(
            cluster,
            client,
            make_placeholder("run"),
            gate,
            client.clear_cache,
            self._announce,
            never,
        )

    def poll_last_result(
        self,
        observe: Callable[[], T],
        is_done: Callable[[T], bool],
        *,
        within: float,
        description: str,
    ) -> T:
        """One look, marked as repeated."""
        del is_done
        every = self.cluster.limits.trial_poll
        # What is made of blanks means nothing, failures neither.
        with self.planner.polling(description, within=within, every=every), suppress(Exception):
            return observe()
        return cast("T", NotQueried())

    def wait_until_ready(self, *pods: ExecTarget, within: float) -> None:
        """Also what is asked to explain a pod that is not."""
        super().wait_until_ready(*pods, within=within)
        with self.planner.only_if("one is not Ready by then"):
            for pod in pods:
                self.get_warning_events(pod.pod)

    def create(self, *items: Manifest) -> tuple[str, ...]:
        """Nothing is made; each has a placeholder for its UID."""
        uids = super().create(*items)
        self._pending_titles.clear()
        return uids

    def _read_created_uid(self, _item: Manifest, _result: Result, /) -> str:
        return make_placeholder("uid")

    def value_or_placeholder(self, value: str, placeholder: str) -> str:
        """A word that the plan shows as a placeholder."""
        del value
        return make_placeholder(placeholder)

    def get_log_sources(
        self, pods: Iterable[Pod], earlier_pods: Iterable[Pod]
    ) -> tuple[LogSource, ...]:
        """One for all of them."""
        del pods, earlier_pods
        return (
            LogSource(
                "kube-system",
                make_placeholder("csi-pod"),
                make_placeholder("container"),
                restarted=False,
            ),
        )

    def create_remover(self) -> NamespaceRemover:
        """The run's own removal, of namespaces that go when they are told to."""
        return _DryRunNamespaceRemover(
            self._namespaces, self.clear_cache, self.planner.log, self._plan_wait_for_deletion
        )

    def _plan_wait_for_deletion(self, observe: Callable[[], T], until: object, **wait: Any) -> T:
        del until
        observe()
        with self.planner.polling("it is gone", within=wait["within"], every=wait["every"]):
            return observe()

    def _remove_namespaces(
        self, adoption: NamespaceAdoption | None, remover: NamespaceRemover
    ) -> None:
        super()._remove_namespaces(adoption, remover)
        if adoption:
            with self.planner.only_if(f"there is a new namespace {adoption.prefix}*"):
                self.remove_placeholder_namespace("namespace")

    def remove_placeholder_namespace(self, placeholder: str) -> None:
        """Remove a namespace whose name only a run knows."""
        self.create_remover().remove(
            [NamespaceToRemove(make_placeholder(placeholder), self.run, make_placeholder("uid"))]
        )

    def _announce(self, title: str, /, **fields: Any) -> bool:
        line = fields.get("command")
        if fields.get("state") == "sending" and line is not None:
            told = self._pending_titles.setdefault(line, title)
            self._pending_titles[line] = title if told == title else f"{told}, {title}"
            self.planner.announce_change(self._pending_titles[line], line)
        return True


class _DryRunNamespaceRemover(NamespaceRemover):
    def _get_namespace(self, target: NamespaceToRemove) -> Namespace | None:
        super()._get_namespace(target)
        return (
            None
            if target.name in self._deletion_requested
            else Namespace(target.name, make_placeholder("uid"), ())
        )
