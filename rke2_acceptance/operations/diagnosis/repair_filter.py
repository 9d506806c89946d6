"""Decides which steps of a repair may be printed, from their declarations and not their wording."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cache
from typing import TYPE_CHECKING, Final, TypeAlias, cast

from rke2_acceptance.cluster.queries.finding_catalog import list_further_steps, list_repair_steps
from rke2_acceptance.cluster.queries.findings import Diagnose, Fix, Level, as_fix, reword
from rke2_acceptance.cluster.queries.kube.lists import get_nodes, get_pods
from rke2_acceptance.cluster.queries.query import run_query
from rke2_acceptance.cluster.queries.results import ParseError, Unknown
from rke2_acceptance.common.findings.causes import Cause
from rke2_acceptance.common.findings.repairs import END_THE_SPLIT, Effect, Precondition, Premise
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.etcd.clusters import (
    CHECK_THE_CLUSTER,
    MAY_DROP_MEMBER,
    EtcdClusters,
)
from rke2_acceptance.components.etcd.majority import count_quorum
from rke2_acceptance.components.etcd.spare_quorum import query_etcd_state
from rke2_acceptance.components.nodes.killall import REPLACE_KILLALL, describe_killall_danger
from rke2_acceptance.components.nodes.path_lookup import LookupClient
from rke2_acceptance.components.nodes.restore_guard import FOLLOW_THE_RESTORE, RestoreGuards
from rke2_acceptance.operations.diagnosis.premises import measure_premise
from rke2_acceptance.operations.diagnosis.split_etcd import describe_split
from rke2_acceptance.operations.diagnosis.tenants import is_tenant_namespace

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence

    from rke2_acceptance.cluster.inventory.cluster import Node
    from rke2_acceptance.cluster.queries.context import Context
    from rke2_acceptance.cluster.queries.findings import Finding
    from rke2_acceptance.cluster.queries.prefetch import BatchClient
    from rke2_acceptance.cluster.queries.query import Query

_Measurement: TypeAlias = "Callable[[Context, Sequence[Node]], bool]"
_HARMLESS: Final = frozenset({Effect.HARMLESS})
_NEEDS_SPARE_QUORUM: Final = frozenset({Effect.STOPS_NODE, Effect.RUNS_KILLALL})
_ABOUT_CLUSTERS: Final = frozenset({*MAY_DROP_MEMBER, Precondition.OTHER_SERVERS_VOTE})
_NOT_EXAMINED: Final = Unknown("the script was not examined")
_WITHOUT_SPARE_QUORUM: Final = (
    "Repair the other etcd servers first if one is down. If there are only two, or all have this "
    'fault, plan an outage of the API: see "Repairs that are withheld" in docs/health.md.'
)
_STATEMENTS: Final = {
    Precondition.NODE_IS_DOWN: "this node is out of service",
    Precondition.NODE_IS_NOT_READY: "no Ready Node has this name",
    Precondition.ETCD_CAN_SPARE_NODE: "etcd can do without this node",
    Precondition.MEMBER_IS_DOWN: "this server's etcd is down",
    Precondition.PEERS_HAVE_QUORUM: "the other etcd members have quorum",
    Precondition.ETCD_HAS_MAJORITY: "most of the servers vote in one etcd cluster",
    Precondition.CLUSTER_HAS_NODE: "the running cluster has a Node of this name",
    Precondition.OTHER_SERVERS_VOTE: "all other servers vote in one etcd cluster",
    Precondition.NO_RESTORE_IS_OPEN: "no restore is open",
    Precondition.PORTS_ARE_NOT_BLOCKED: "this node reaches the other servers",
    Precondition.INSTALLER_IS_IDLE: "the chart's job has failed and is not running Helm now",
    Precondition.POD_LACKS_NETWORK: "a pod on a Ready node is still waiting for its network",
    Precondition.CNI_POD_IS_REPLACEABLE: "the CNI's pod would come back as it is now",
    Precondition.ADDRESSES_HAVE_LEAKED: "the node has fewer pods than the range has addresses",
}


class Withheld(Fix):
    """The notice that is printed in place of a step that is not safe."""


@dataclass(frozen=True, slots=True)
class Situation:
    """What was measured about the place of a repair.

    Attributes:
        is_restore_open: Whether the log has an open restore, or that node or a server has the
            start guard of one.
        measured: The preconditions that hold. One that is unknown does not.
        endangered_mounts: The mounts with RKE2's data that `rke2-killall.sh` could remove.
        is_about_tenant: Whether the repair is for a workload outside the platform.
        premises: Whether each premise holds. One that is unknown is absent.
        is_etcd_split: Whether the servers form more than one etcd cluster.
    """

    is_restore_open: bool = False
    measured: Collection[Precondition] = ()
    endangered_mounts: Sequence[str] | Unknown = _NOT_EXAMINED
    is_about_tenant: bool = False
    premises: Mapping[Premise, bool] = field(default_factory=dict)
    is_etcd_split: bool = False


def filter_repair(steps: Iterable[Fix], situation: Situation) -> tuple[Fix, ...]:
    """Return the steps that may be printed, and what to do instead of the first that may not.

    A step can depend on those before it, so only harmless ones follow a step that is withheld.
    """
    printed: list[Fix] = []
    replacement: tuple[str, ...] = ()
    for step in _apply_premises(map(as_fix, steps), situation.premises):
        objection = _find_objection(step, situation)
        if not objection and (not replacement or step.effects == _HARMLESS):
            printed.append(step)
        elif not replacement:
            replacement = objection
            printed.extend(Withheld(text, Effect.HARMLESS) for text in replacement)
    return tuple(printed)


def _apply_premises(steps: Iterable[Fix], premises: Mapping[Premise, bool]) -> Iterator[Fix]:
    """Yield the steps that the facts do not contradict, without the conditions that they prove."""
    for step in steps:
        if step.premise is None or step.premise not in premises:
            yield step
        elif premises[step.premise]:
            clause = reword(step, step.removeprefix(step.premise.condition))
            yield reword(step, clause[:1].upper() + clause[1:])


def _find_objection(step: Fix, situation: Situation) -> tuple[str, ...]:
    """Return what to print instead of a step, or nothing if the step is safe."""
    is_left_to_tenant = situation.is_about_tenant and not step.effects
    if situation.is_restore_open and step.effects != _HARMLESS and not is_left_to_tenant:
        return (FOLLOW_THE_RESTORE,)
    # During a bring-up, a corrected setting is applied with a restart.
    is_disruptive = step.effects != _HARMLESS or step.edits is not None
    if situation.is_etcd_split and is_disruptive and not is_left_to_tenant:
        return (END_THE_SPLIT,)
    missing = [required for required in step.requires if required not in situation.measured]
    otherwise = step.otherwise or "Find out why, and then repeat this check."
    can_spare_node = Precondition.ETCD_CAN_SPARE_NODE in situation.measured
    if not missing and step.effects & _NEEDS_SPARE_QUORUM and not can_spare_node:
        missing = [Precondition.ETCD_CAN_SPARE_NODE]
        otherwise = _WITHOUT_SPARE_QUORUM
    if Precondition.ETCD_HAS_MAJORITY in missing:
        # Without a majority, no cluster was asked for its Nodes.
        missing = [item for item in missing if item is not Precondition.CLUSTER_HAS_NODE]
    elif Precondition.CLUSTER_HAS_NODE in missing and Effect.DELETES in step.effects:
        # Only the operator knows whether the Node was deleted, or the cluster was founded anew.
        missing, otherwise = [Precondition.CLUSTER_HAS_NODE], CHECK_THE_CLUSTER
    if missing:
        statements = " and that ".join(_STATEMENTS[required] for required in missing)
        reason = f"it could not be confirmed that {statements}"
        return (
            f"The rest of the repair is disruptive and is not shown, because {reason}. {otherwise}",
        )
    mounts = situation.endangered_mounts
    if Effect.RUNS_KILLALL in step.effects and (danger := describe_killall_danger(mounts)):
        first = "correct that" if isinstance(mounts, Unknown) else REPLACE_KILLALL
        return (
            f"The repair has to end this node's containers, but {danger}.",
            f"Do not run that script. First {first}. Then repeat this check to see the repair.",
        )
    return ()


def filter_findings(
    findings: Iterable[Finding],
    ctx: Context,
    measured: Collection[Precondition] = (),
    *,
    may_send: bool = True,
    may_query_etcd: bool = False,
) -> list[Finding]:
    """Measure the situation of each finding, and return it with the advice that may be printed.

    Args:
        findings: The findings.
        ctx: The context, whose client is a `BatchClient`.
        measured: The preconditions that the caller has measured to hold.
        may_send: Whether to send the requests that are not cached.
        may_query_etcd: Whether to look for a second etcd cluster even without `may_send`.
    """
    findings = list(findings)
    nodes_by_name = {node.name: node for node in ctx.cluster.nodes}
    shows_split = any(finding.shows == Cause.ETCD_SPLIT for finding in findings)

    def create_context(*, is_urgent: bool) -> Context:
        return _create_lookup_context(ctx, may_send=may_send and is_urgent)

    @cache
    def measure(measurement: _Measurement, nodes: tuple[Node, ...], is_urgent: bool) -> bool:
        with suppress(InconclusiveError, ParseError):
            return measurement(create_context(is_urgent=is_urgent), nodes)
        return False

    @cache
    def confirm_clusters(nodes: tuple[Node, ...]) -> set[Precondition]:
        if not ctx.cluster.is_api_only:
            with suppress(InconclusiveError, ParseError):
                return create_context(is_urgent=True).query(EtcdClusters).preconditions(nodes)
        return set()

    @cache
    def look_up(premise: Premise, nodes: tuple[Node, ...], has_failed: bool) -> dict[Premise, bool]:
        if premise is Premise.HELM_CONTROLLER and Precondition.INSTALLER_IS_IDLE in measured:
            return {premise: True}
        with suppress(InconclusiveError, ParseError):
            return measure_premise(create_context(is_urgent=has_failed), premise, nodes)
        return {}

    @cache
    def is_etcd_split(*, is_urgent: bool) -> bool:
        may_ask = may_query_etcd or (may_send and is_urgent)
        return shows_split or _has_several_clusters(_create_lookup_context(ctx, may_send=may_ask))

    def filter_finding(finding: Finding) -> Finding:
        if finding.shows == Cause.ETCD_SPLIT:
            if ctx.has_open_restore or measure(_is_restore_open, (), is_urgent=True):
                return finding.copy_with(fix=(Withheld(FOLLOW_THE_RESTORE, Effect.HARMLESS),))
            return _add_split_advice(finding, ctx)
        # A hint without a label is stored with the steps that only read, but it may be a repair.
        is_labelled = bool(finding.fix) or isinstance(finding.hint, Diagnose)
        unlabelled = () if is_labelled else finding.diagnose
        steps = tuple(map(as_fix, (*unlabelled, *list_repair_steps(finding))))
        names = finding.where.split(", ")
        nodes = tuple(nodes_by_name[name] for name in names if name in nodes_by_name)
        premises: dict[Premise, bool] = {}
        for step in steps:
            if step.premise:
                premises |= look_up(step.premise, nodes, finding.level is Level.FAIL)
        if premises:
            # This comes first, so that nothing is measured for a step that does not apply.
            steps = tuple(_apply_premises(steps, premises))
            finding = finding.copy_with(fix=steps)
        requires = {required for step in steps for required in step.requires}
        if not requires and all(step.effects == _HARMLESS for step in steps):
            is_split = any(step.edits for step in steps) and is_etcd_split(is_urgent=False)
            if not is_split:
                return finding
        effects = {effect for step in steps for effect in step.effects} - _HARMLESS
        # A check that passes gains no round trip for a repair that declares nothing. A whole run
        # has already read every node's unit.
        is_urgent = finding.level is Level.FAIL or bool(effects)
        confirmed = set(measured)
        if effects & _NEEDS_SPARE_QUORUM and measure(_can_spare_each, nodes, is_urgent):
            confirmed.add(Precondition.ETCD_CAN_SPARE_NODE)
        if requires & _ABOUT_CLUSTERS:
            confirmed |= confirm_clusters(nodes)
        # Whoever replaces a node has already chosen to keep the cluster of the other servers.
        has_chosen = Precondition.OTHER_SERVERS_VOTE in requires
        is_split = not has_chosen and is_etcd_split(is_urgent=is_urgent)
        is_tenant = is_tenant_namespace(finding.namespace, ctx.cluster.platform_namespaces)
        is_restore_open = ctx.has_open_restore or measure(_is_restore_open, nodes, is_urgent)
        if not is_restore_open:
            confirmed.add(Precondition.NO_RESTORE_IS_OPEN)
        situation = Situation(
            is_restore_open, confirmed, is_about_tenant=is_tenant, is_etcd_split=is_split
        )
        printed = filter_repair(steps, situation)
        # A repair that only guesses is never shown, so there is nothing to withhold.
        if printed == steps or (list_further_steps(finding) and not is_restore_open):
            return finding
        return finding.copy_with(diagnose=finding.diagnose if is_labelled else (), fix=printed)

    return list(map(filter_finding, findings))


def _create_lookup_context(ctx: Context, *, may_send: bool) -> Context:
    """Return a context whose cached results do not become the evidence of a check."""
    return replace(ctx, client=LookupClient(cast("BatchClient", ctx.client), may_send=may_send))


def _add_split_advice(finding: Finding, ctx: Context) -> Finding:
    """Return the finding that etcd is split with its card, or with a notice if that fails."""
    # The servers have just answered, so they may be contacted even in an early phase.
    lookup = _create_lookup_context(ctx, may_send=True)
    notice = finding.copy_with(fix=(Withheld(END_THE_SPLIT, Effect.HARMLESS),))
    with suppress(InconclusiveError, ParseError):
        return describe_split(notice, lookup)
    return notice


def _has_several_clusters(ctx: Context) -> bool:
    """Return whether the servers form several etcd clusters, which only SSH can show."""
    if ctx.cluster.is_api_only or len(ctx.cluster.etcd_nodes) < 2:
        return False
    with suppress(InconclusiveError, ParseError):
        return len(ctx.query(EtcdClusters).running()) > 1
    return False


def _is_restore_open(ctx: Context, nodes: Sequence[Node]) -> bool:
    """Return whether a server or one of the nodes has a guard, which only SSH can show."""
    if ctx.cluster.is_api_only:
        return False
    return ctx.query(RestoreGuards).is_any_guarded([*ctx.cluster.control_planes, *nodes])


def _can_spare_each(ctx: Context, nodes: Sequence[Node]) -> bool:
    """Return whether etcd keeps its quorum without any one of these nodes.

    A repair that names no node may be carried out on any server.
    """
    servers = [node for node in nodes or ctx.cluster.nodes if node.runs_etcd]
    if ctx.cluster.is_api_only:
        return all(_has_spare_etcd_pods(ctx, server) for server in servers)

    def query_states() -> Query[bool]:
        states = yield [query_etcd_state(ctx, server) for server in servers]
        return all(state.can_spare_node for state in states)

    return run_query(ctx.client, query_states())


def _has_spare_etcd_pods(ctx: Context, server: Node) -> bool:
    """Return whether the API shows a majority of Ready etcd pods on other Ready servers."""
    members = {node.name for node in ctx.cluster.etcd_nodes}
    ready_nodes = {name for name, node in get_nodes(ctx).items() if node.is_ready}
    ready_pods = {str(pod) for pod in get_pods(ctx) if pod.ready}
    peers = (members & ready_nodes) - {server.name}
    votes = sum(f"kube-system/etcd-{name}" in ready_pods for name in peers)
    return len(members) == 1 or votes >= count_quorum(min_voters=len(members))
