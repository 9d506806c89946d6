"""What the gates share: the types of their fixtures, retries, soft checks and assertions.

These helpers call the package's internal modules, so that the gates need not. When you move edited
gates to a new release, take this file from that release.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from dataclasses import replace
from functools import partial, wraps
from itertools import chain, repeat
from typing import TYPE_CHECKING, Any, Final, NoReturn, ParamSpec

from rke2_acceptance.api import (
    CheckFailedError,
    Diagnose,
    assert_eventually,
    check_all,
    explain_failure,
    require_no_findings,
    soft_assertions,
)
from rke2_acceptance.cluster.inventory.pools import is_pool_taint, list_platform_workers
from rke2_acceptance.cluster.queries.assertions import collect_failures
from rke2_acceptance.cluster.queries.findings import NO_HINT, Hint, ProvisionalFinding
from rke2_acceptance.cluster.queries.gate_warnings import record_warnings, require_only_warnings
from rke2_acceptance.cluster.queries.host.units import Units, format_unit_hint
from rke2_acceptance.cluster.queries.polling import (
    after_restart_policy,
    cilium_start_policy,
    csi_start_policy,
    node_join_policy,
    node_ready_policy,
    wait_for,
)
from rke2_acceptance.cluster.queries.query import BoundQueryMethod, Observer
from rke2_acceptance.cluster.queries.subjects import Kind, Subject
from rke2_acceptance.cluster.transport import lazy_kubernetes
from rke2_acceptance.common.findings.attestations import Attestation
from rke2_acceptance.common.messages.text import format_count, join_abbreviated
from rke2_acceptance.components.argocd.argocd import ArgoCd, check_installed_elsewhere
from rke2_acceptance.components.ceph.inventory_keys import require_ceph
from rke2_acceptance.components.cilium.agents import AGENT_LOGS, OPERATOR_LOGS
from rke2_acceptance.components.nodes.readiness import NOT_READY_TAINTS, format_unlisted_node_hint
from rke2_acceptance.components.nodes.settings import require_setting
from rke2_acceptance.components.nodes.units import (
    check_no_crash_loop,
    check_unit_running,
    check_units_stay_up,
)
from rke2_acceptance.components.pods.assertions import convert_pods, describe_pods, get_pod_nodes
from rke2_acceptance.components.pods.crashes import CrashWatch, watch_pods
from rke2_acceptance.components.pods.rollouts import Rollouts, check_rollout_completes_in_time
from rke2_acceptance.components.preconditions import bastion
from rke2_acceptance.components.preconditions.checkouts import allow_untracked_files
from rke2_acceptance.components.secrets.at_rest import get_ceph_secret_ref
from rke2_acceptance.components.vip.vip import (
    Vip,
    check_vip_on_preferred_server,
    check_vip_stable,
    format_vip_locations,
)
from rke2_acceptance.components.workers.agents import (
    check_worker_joined,
    check_worker_joins_through_vip,
    format_label_hint,
    format_taint,
)
from rke2_acceptance.records.applylog.health.results import LEFT_OUT
from rke2_acceptance.records.applylog.state.disruptions import was_disrupted

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from datetime import datetime

    from kubernetes.client import ApiClient, V1Pod, V1Taint
    from testinfra.modules.service import Service

    from rke2_acceptance.api import Ceph, Cluster, Findings, Node, Wait
    from rke2_acceptance.cluster.inventory.parts import Part
    from rke2_acceptance.cluster.queries.host.units import Unit
    from rke2_acceptance.cluster.queries.kube.nodes import RegisteredNode
    from rke2_acceptance.components.nodes.rke2 import Rke2
    from rke2_acceptance.components.preconditions.bastion import BastionState
    from rke2_acceptance.components.secrets.at_rest import SecretRef
    from rke2_acceptance.components.vip.vip import VipStatus
    from rke2_acceptance.session.run import Run

# These are the types of the fixtures that provide a function. `pytest --fixtures` describes them.
Record = Callable[[str, object], None]
Fact = Callable[[str, str], Any]
History = Callable[..., Sequence[Mapping[str, Any]]]
Statement = Callable[..., Attestation]
Blocked = Callable[[str], NoReturn]
Defer = Callable[[str], NoReturn]

P = ParamSpec("P")

client: Final = lazy_kubernetes
"""The same classes as `from kubernetes import client`, each imported when it is first used."""

SHOW_CILIUM_LOGS: Final = Diagnose(f"{AGENT_LOGS}\n{OPERATOR_LOGS}")

# Outside `soft_checks`, nothing would report a collected failure, so it is raised at once.
_SOFTLY: ContextVar[Callable[..., AbstractContextManager[None]]] = ContextVar(
    "softly", default=explain_failure
)


@contextmanager
def soft_checks() -> Iterator[None]:
    """Collect the failures of `softly` and `check_softly`, and raise them together at the end."""
    with soft_assertions() as collect:
        token = _SOFTLY.set(collect)
        try:
            yield
        finally:
            _SOFTLY.reset(token)


def softly(
    where: str = "",
    hint: Hint = NO_HINT,
    *,
    may_be_effect: bool = False,
    subjects: Sequence[Subject] = (),
) -> AbstractContextManager[None]:
    """Let the test continue if the block fails or is inconclusive, and add a place and a hint."""
    return _SOFTLY.get()(where, hint, may_be_effect=may_be_effect, subjects=subjects)


def check_softly(check: Callable[P, Findings | None], *args: P.args, **kwargs: P.kwargs) -> None:
    """Call a `check_…` or `assert_…` function, and let the test continue if it does not pass."""
    with softly():
        require_no_findings(check(*args, **kwargs) or ())


def assert_only_warnings(record: Record, findings: Findings) -> None:
    """Record the warnings among the findings, and assert that there are no other findings."""
    require_only_warnings(record, findings)


def retry(
    repeat_assertions: Callable[[Callable[[], None], Wait, Cluster, str], None],
    *,
    until: str,
    hint: Hint = NO_HINT,
    may_be_effect: bool = False,
    subjects: Sequence[Subject] = (),
    then: Callable[..., None] = lambda: None,
) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """Run the test with `soft_checks`, and repeat it with fresh results until it passes.

    Args:
        repeat_assertions: A helper such as `assert_after_restart`, which sets the timeout.
        until: The awaited condition for messages. It may name a fixture, as in `{node.name}`.
        hint: What the operator should do about a failure that has no hint of its own.
        may_be_effect: Whether another fault can make a bare `assert` of the test fail.
        subjects: What to examine for a failure that names no subject of its own.
        then: Further assertions that run once after the test has passed. They take fixtures too.
    """

    def decorate(test: Callable[..., None]) -> Callable[..., None]:
        test_names = inspect.signature(test).parameters
        then_names = inspect.signature(then).parameters

        @wraps(test)
        def run_test(**fixtures: Any) -> None:
            cached = {name: fixtures[name] for name in test_names}
            fresh = {
                name: _FreshObserver(value) if isinstance(value, Observer) else value
                for name, value in cached.items()
            }
            # Only the first attempt may use the results that the phase has already fetched.
            arguments = chain([cached], repeat(fresh))
            crashes = CrashWatch(fixtures["pods"], partial(_was_disrupted, fixtures["run"]))

            def attempt() -> None:
                with (
                    crashes.attempt(),
                    explain_failure(hint=hint),
                    soft_checks(),
                    softly(may_be_effect=may_be_effect, subjects=subjects),
                ):
                    test(**next(arguments))

            description = until.format(**fixtures)
            repeat_assertions(attempt, fixtures["wait"], fixtures["cluster"], description)
            then(**{name: fixtures[name] for name in then_names})

        # pytest provides the fixtures that the signature names.
        names = dict.fromkeys([*test_names, *then_names, "cluster", "wait", "pods", "run"])
        parameters = [inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY) for name in names]
        vars(run_test)["__signature__"] = inspect.Signature(parameters)
        return run_test

    return decorate


def watch_for_crashes(pods: Iterable[V1Pod]) -> None:
    """Make `@retry` repeat a passing test while one of the pods' containers has just crashed.

    Such a container must keep running for 45 s, and another exit fails the test at once.
    """
    watch_pods(convert_pods(pods))


def _was_disrupted(run: Run, node: str, moment: datetime) -> bool:
    """Return whether a drill in the run's log was affecting the node at that moment."""
    servers = [server.name for server in run.cluster.control_planes]
    return was_disrupted(run.ledger.read().lines, node, moment, servers)


class _FreshQuery(BoundQueryMethod[Any, ..., Any]):
    """A query that is sent on every call."""

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        return self.refresh(*args, **kwargs)


class _FreshObserver:
    """A proxy for a fixture such as `nodes`, whose queries bypass the cache."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer

    def __getattr__(self, name: str) -> Any:
        value = getattr(self._observer, name)
        is_query = isinstance(value, BoundQueryMethod)
        return _FreshQuery(value.definition, value.observer) if is_query else value


@contextmanager
def verify_unit_state(service: Service, unit: Unit, node: Node) -> Iterator[None]:
    """Report systemd's exact state if the block fails, or if the unit only seems to run."""
    with explain_unit_state(unit, node):
        yield
        assert not only_seems_to_run(service, unit), "it only seems to run, expected running"


@contextmanager
def explain_unit_state(unit: Unit, node: Node) -> Iterator[None]:
    """Add systemd's exact state to a failed assertion. This never changes the verdict."""
    try:
        with explain_failure(node.name, format_unit_hint(node.name, unit.name), may_be_effect=True):
            yield
    except CheckFailedError:
        # If the unit is running, the assertion is about something else and keeps its message.
        require_no_findings(check_unit_running(unit, node.name))
        raise


def only_seems_to_run(service: Service, unit: Unit) -> bool:
    """Return whether `is_running` is true of a unit that has exited, is masked or is reloading."""
    return bool(check_unit_running(unit, "") and service.is_running)


def assert_after_election(
    assertions: Callable[[], None], wait: Wait, cluster: Cluster, description: str
) -> None:
    """Repeat failed assertions for as long as keepalived may need to elect the VIP's holder."""
    wait_for(lambda: collect_failures(assertions), wait, cluster.limits, description)


def assert_after_restart(
    assertions: Callable[[], None], wait: Wait, cluster: Cluster, description: str
) -> None:
    """Repeat failed assertions for as long as pods may need to recover from a restart."""
    assert_eventually(assertions, wait, after_restart_policy(cluster.limits), description)


def assert_after_crash(
    assertions: Callable[[], None], wait: Wait, cluster: Cluster, description: str
) -> None:
    """Repeat the assertions only if they pass, but a container has just restarted."""
    findings = collect_failures(assertions)
    if any(isinstance(finding, ProvisionalFinding) for finding in findings):
        assert_after_restart(assertions, wait, cluster, description)
    else:
        require_no_findings(findings)


def assert_after_cilium_starts(
    assertions: Callable[[], None], wait: Wait, cluster: Cluster, description: str
) -> None:
    """Repeat failed assertions for as long as Cilium may need to start."""
    assert_eventually(assertions, wait, cilium_start_policy(cluster.limits), description)


def assert_after_csi_starts(
    assertions: Callable[[], None], wait: Wait, cluster: Cluster, description: str
) -> None:
    """Repeat failed assertions for as long as the CSI driver may need to start."""
    assert_eventually(assertions, wait, csi_start_policy(cluster.limits), description)


def assert_after_join(
    assertions: Callable[[], None], wait: Wait, cluster: Cluster, description: str
) -> None:
    """Repeat failed assertions for as long as a worker may need to register."""
    assert_eventually(assertions, wait, node_join_policy(cluster.limits), description)


def assert_once_node_is_ready(
    assertions: Callable[[], None], wait: Wait, cluster: Cluster, description: str
) -> None:
    """Repeat failed assertions for as long as a node may need to become Ready."""
    assert_eventually(assertions, wait, node_ready_policy(cluster.limits), description)


def assert_no_crash_loop(
    read_unit: BoundQueryMethod[Units, [Node], Unit], node: Node, wait: Wait
) -> None:
    """Assert that systemd does not keep restarting the unit."""
    require_no_findings(check_no_crash_loop(read_unit, node, wait))


def assert_rke2_stays_up(units: Units, wait: Wait, cluster: Cluster) -> None:
    """Assert that systemd does not keep restarting RKE2 on any node."""

    def refresh_unit(name: str) -> Unit:
        return units.rke2.refresh(cluster.node(name))

    states = units.rke2_by_node()
    require_no_findings(check_units_stay_up(states, refresh_unit, wait, cluster.limits))


def describe_vip(status: VipStatus) -> str:
    """Return a sentence with the holder of the VIP, its address and its interface."""
    return f"The VIP is held by {' and '.join(format_vip_locations(status)) or 'no server'}."


def assert_vip_on_preferred_server(status: VipStatus, cluster: Cluster, record: Record) -> None:
    """Record where the VIP is, and assert that only the best server with a ready API has it."""
    record("vip", format_vip_locations(status))
    require_no_findings(check_vip_on_preferred_server(status, cluster))


def assert_vip_stays(vip: Vip, wait: Wait, record: Record) -> None:
    """Watch the VIP, and assert that it does not move and that no worker has it."""
    require_no_findings(check_vip_stable(vip, wait, record))


def assert_registered(registered: RegisteredNode | None, node: Node, cluster: Cluster) -> None:
    """Assert that the worker is registered with the name and the address of the inventory."""
    require_no_findings(check_worker_joined(registered, node, cluster))


def assert_agent_stays_joined(
    rke2: Rke2, units: Units, node: Node, cluster: Cluster, wait: Wait
) -> None:
    """Assert that the agent joins through the VIP, and is not crash-looping."""
    findings = check_all(
        lambda: check_worker_joins_through_vip(
            rke2.config_values(node) or rke2.config_values.refresh(node), node, cluster
        ),
        lambda: check_no_crash_loop(units.rke2, node, wait),
    )
    require_no_findings(findings)


def assert_cilium_rolled_out(rollouts: Rollouts, wait: Wait, cluster: Cluster) -> None:
    """Assert that the rollout of Cilium's DaemonSet completes in time."""
    policy = after_restart_policy(cluster.limits)
    poll = rollouts.cilium.polling()
    require_no_findings(check_rollout_completes_in_time(poll, cluster, wait, policy))


def assert_cilium_rolled_out_after_start(rollouts: Rollouts, wait: Wait, cluster: Cluster) -> None:
    """Assert that the rollout completes within the time that Cilium may need to start."""
    policy = cilium_start_policy(cluster.limits)
    poll = rollouts.cilium.polling()
    require_no_findings(check_rollout_completes_in_time(poll, cluster, wait, policy))


def assert_csi_rolled_out(rollouts: Rollouts, wait: Wait, cluster: Cluster) -> None:
    """Assert that the rollout of the CSI node plugin completes in time."""
    policy = csi_start_policy(cluster.limits)
    poll = rollouts.csi.polling()
    require_no_findings(check_rollout_completes_in_time(poll, cluster, wait, policy))


def about_node(name: str) -> list[Subject]:
    """Return the `subjects` of a failure that this node's events and logs may explain."""
    return [Subject(Kind.NODE, name)]


def about_workload(namespace: str, name: str) -> list[Subject]:
    """Return the `subjects` of a failure that this workload's events and logs may explain."""
    return [Subject(Kind.WORKLOAD, f"{namespace}/{name}")]


def assert_not_installed_elsewhere(argocd: ArgoCd) -> None:
    """Assert that Argo CD was not installed into another namespace than the inventory's."""
    require_no_findings(check_installed_elsewhere(argocd))


def assert_bastion_set_up(setup: BastionState, cluster: Cluster) -> None:
    """Assert that the bastion has its checkout, its tools and a current kubeconfig."""
    require_no_findings(bastion.check_bastion_setup(setup, cluster))


def allow_untracked_after_done(
    setup: BastionState, run: Run
) -> tuple[BastionState, tuple[str, ...]]:
    """After Done, return the setup without its checkout's untracked files, and a warning."""
    if not run.is_after_done:
        return setup, ()
    checkout, warnings = allow_untracked_files(setup.checkout)
    return replace(setup, checkout=checkout), warnings


def record_bastion_warnings(
    record: Record, setup: BastionState, cluster: Cluster, *other_warnings: str
) -> None:
    """Record what is unusual about the bastion's setup, but does no harm."""
    record_warnings(record, [*other_warnings, *bastion.list_bastion_warnings(setup, cluster)])


def summarize_bastion(setup: BastionState) -> dict[str, Any]:
    """Return the bastion's `checkout` and the `versions` of its tools, for the apply log."""
    return bastion.summarize_bastion_setup(setup)


def record_left_out(record: Record, cluster: Cluster, portions: Mapping[str, Part]) -> None:
    """Record those portions of a gate that are not checked because the cluster lacks their part."""
    reasons = {
        portion: f"this cluster has no {part.description}"
        for portion, part in portions.items()
        if not cluster.has(part)
    }
    if reasons:
        record(LEFT_OUT, reasons)


def record_unneeded_tools(record: Record, cluster: Cluster) -> None:
    """Record the bastion's tools that are not checked because no phase uses them."""
    record_left_out(record, cluster, bastion.find_unneeded_tools(cluster))


def get_hosts_json_path(cluster: Cluster) -> str:
    """Return the path of the rendered Ansible inventory on the bastion. It may begin with `~`."""
    return bastion.get_bastion_hosts_json_path(cluster)


def get_ceph_settings(cluster: Cluster) -> tuple[Ceph, SecretRef]:
    """Return the inventory's section `ceph`, and the namespace and name of its Secret."""
    return require_ceph(cluster), get_ceph_secret_ref(cluster)


def get_control_plane_taint(cluster: Cluster) -> str:
    """Return the taint that the inventory expects on servers, as `key=value:effect`."""
    return format_taint(require_setting(cluster.control_plane_taint, "control_plane_taint"))


def has_taint(taints: Iterable[str], expected: str) -> bool:
    """Return whether one of the taints keeps pods away at least as strictly as the expected one."""
    name, strictness = _parse_taint(expected)
    return any(
        other_name == name and other_strictness >= strictness
        for other_name, other_strictness in map(_parse_taint, taints)
    )


def _parse_taint(taint: str) -> tuple[str, int]:
    """Return what identifies a taint of the form `key=value:effect`, and how strict it is."""
    name, _, effect = taint.rpartition(":")
    if name.startswith("node-role.kubernetes.io/"):
        # The key names the role, and the value has no meaning.
        name = name.partition("=")[0]
    return name, {"PreferNoSchedule": 1, "NoSchedule": 2, "NoExecute": 3}.get(effect, 0)


def are_not_ready_taints(taints: Iterable[V1Taint] | None) -> bool:
    """Return whether Kubernetes or Cilium has set all of these because the node is not ready."""
    return all(taint.key in NOT_READY_TAINTS for taint in taints or ())


def list_unexpected_taints(node: Node, taints: Iterable[V1Taint] | None) -> list[V1Taint]:
    """Return an agent's taints, without those that it may have if it has its own `label`."""
    return [taint for taint in taints or () if not is_pool_taint(node, taint.key)]


def format_taints(taints: Iterable[V1Taint] | None) -> list[str]:
    """Return each of a node's taints as `key=value:effect`."""
    return [format_taint(taint) for taint in taints or ()]


def exclude_replaced_pods(pods: Sequence[Any]) -> list[Any]:
    """Leave out a workload's evicted and completed pods, unless it has no other pod.

    Kubernetes replaces such a pod at once, but keeps listing it, often for months.
    """
    unfinished = [pod for pod in pods if pod.status.phase not in {"Succeeded", "Failed"}]
    return unfinished or list(pods)


def record_pod_nodes(record: Record, name: str, pods: Iterable[V1Pod]) -> None:
    """Record the node of each pod under this name."""
    record(name, get_pod_nodes(pods))


def record_pod_states(record: Record, pods: Iterable[V1Pod]) -> None:
    """Record the node and the state of each pod."""
    record("pods", describe_pods(pods))


def assert_only_workers_are_labelled(kube: ApiClient, cluster: Cluster, record: Record) -> None:
    """Assert that each agent has its pool's label, and that only the workers have theirs."""
    pools = {agent.name: agent.label for agent in cluster.workers if agent.label}
    label = cluster.worker_label if pools else require_setting(cluster.worker_label, "worker_label")
    workers = [worker.name for worker in list_platform_workers(cluster)]
    expected = {name: label for name in workers if label} | pools
    listed = {node.name for node in cluster.nodes}
    nodes = client.CoreV1Api(kube).list_node().items
    labels = {node.metadata.name: node.metadata.labels or {} for node in nodes}
    labelled = sorted(
        name for name in labels if label and labels[name].get(label.key) == label.value
    )
    record("labelled", labelled)

    with soft_checks():
        for name in sorted(expected):
            with softly(
                name,
                Diagnose("kubectl get nodes -o wide"),
                may_be_effect=True,
                subjects=about_node(name),
            ):
                assert name in labels, f"{name} is not registered under that name"
        for name in sorted(expected.keys() & labels.keys()):
            own = expected[name]
            value = labels[name].get(own.key)
            with softly(name, format_label_hint(cluster.node(name), own, cluster)):
                assert value == own.value, f"{own.key} is {value!r}, expected {own.value!r}"
        for name, own in sorted(pools.items()):
            is_shared = any(labels.get(worker, {}).get(own.key) == own.value for worker in workers)
            with softly(name, Hint("choose a `label` that only its pool has, or remove `label`")):
                assert not is_shared, f"its `label` {own.key} is also on a platform worker"
                assert own.key != "kubernetes.io/hostname", f"its `label` {own.key} names no pool"
        for name in sorted(set(labelled) - listed):
            with softly(name, format_unlisted_node_hint(name), may_be_effect=True):
                assert name in listed, f"{name} has the worker label, but is not in the inventory"
        for name in sorted(set(labelled) & listed):
            assert label  # Without a worker label, no node has it.
            hint = Hint("find out who labelled it, before workloads are scheduled there")
            with softly(name, hint):
                owners = "workers without a `label`" if name in pools else "workers"
                assert name in workers, f"{label.key} is {label.value!r}, expected only on {owners}"
    observed = [f"The label of another pool is on {join_words(pools)}."] if pools else []
    if label:
        observed.insert(
            0,
            f"The label {label.key}={label.value} is on {len(labelled)} of "
            f"{format_count(len(nodes), 'node')}: {join_words(labelled)}.",
        )
    record("observed", " ".join(observed))


def join_words(items: Iterable[object], if_empty: str = "none") -> str:
    """Join items as `a, b and c`. Of more than five, name four and count the rest."""
    words = [str(item) for item in items]
    return join_abbreviated(words) if words else if_empty


def describe_unit(unit: Unit, node: Node) -> str:
    """Return a sentence with the state of a systemd unit."""
    restarts = format_count(unit.restarts or 0, "automatic restart")
    return f"On {node.name}, {unit.name} is {unit.active} ({unit.sub}), with {restarts}."


def describe_ready_pods(pods: Sequence[V1Pod], name: str) -> str:
    """Return a sentence that says how many of the pods are Ready, and on which nodes."""
    ready = [pod for pod in pods if _is_ready(pod)]
    nodes = join_words(sorted(set(get_pod_nodes(ready).values())), "no node")
    verb = "is" if len(ready) == 1 else "are"
    return f"{len(ready)} of {format_count(len(pods), f'{name} pod')} {verb} Ready, on {nodes}."


def _is_ready(pod: V1Pod) -> bool:
    """Return whether the pod's Ready condition is true."""
    conditions = (pod.status and pod.status.conditions) or []
    return any(condition.type == "Ready" and condition.status == "True" for condition in conditions)


def describe_taints(taints: Mapping[str, Sequence[str]]) -> list[str]:
    """Return a sentence for each group of nodes that have the same taints."""
    groups: dict[tuple[str, ...], list[str]] = {}
    for name, node_taints in taints.items():
        groups.setdefault(tuple(sorted(node_taints)), []).append(name)
    sentences = []
    for shared, names in groups.items():
        verb = "is" if len(names) == 1 else "are"
        state = f"tainted with {join_words(shared)}" if shared else "not tainted"
        sentences.append(f"{join_words(names)} {verb} {state}.")
    return sentences
