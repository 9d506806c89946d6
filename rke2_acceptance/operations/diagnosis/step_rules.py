"""Decides which steps of a repair may be printed, from their declarations and not their wording.

The rules also apply to a warning, and to `Finding(str(error))`. A step for a tenant's namespace
needs no effects to be printed during a restore.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from rke2_acceptance.cluster.queries.findings import Fix, as_fix, reword
from rke2_acceptance.cluster.queries.notices import build_notice
from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.findings.repairs import (
    END_THE_SPLIT,
    NODE_STOPS,
    ONLY_HARMLESS,
    Effect,
    Notice,
    Precondition,
    Premise,
)
from rke2_acceptance.components.etcd.clusters import (
    CHECK_THE_CLUSTER,
)
from rke2_acceptance.components.nodes.killall import REPLACE_KILLALL, describe_killall_danger
from rke2_acceptance.components.nodes.restore_guard import RESTORE_NOTICE

SPLIT_NOTICE: Final = build_notice(Notice.SPLIT_ETCD, END_THE_SPLIT)
_NOT_EXAMINED: Final = Unknown("the script was not examined")
_WITHOUT_SPARE_QUORUM: Final = (
    "Repair the other etcd servers first if one is down, or replace it if it is gone for good. If "
    "there are only two, or all have this fault, plan an outage of the API: see "
    '"Repairs that are withheld" in docs/health.md.'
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
    replacement: tuple[Fix, ...] = ()
    for step in apply_premises(map(as_fix, steps), situation.premises):
        objection = _find_objection(step, situation)
        if not objection and (not replacement or step.effects == ONLY_HARMLESS):
            printed.append(step)
        elif not replacement:
            replacement = objection
            printed.extend(replacement)
    return tuple(printed)


def apply_premises(steps: Iterable[Fix], premises: Mapping[Premise, bool]) -> Iterator[Fix]:
    """Yield the steps that the facts do not contradict, without the conditions that they prove."""
    for step in steps:
        if step.premise is None or step.premise not in premises:
            yield step
        elif premises[step.premise]:
            clause = reword(step, step.removeprefix(step.premise.condition))
            yield reword(step, clause[:1].upper() + clause[1:])


def _find_objection(step: Fix, situation: Situation) -> tuple[Fix, ...]:
    """Return what to print instead of a step, or nothing if the step is safe."""
    if step.notice is Notice.SERVER:
        # A roll prepares the advice of a health check once more.
        return ()
    is_left_to_tenant = situation.is_about_tenant and not step.effects
    if situation.is_restore_open and step.effects != ONLY_HARMLESS and not is_left_to_tenant:
        return (RESTORE_NOTICE,)
    # During a bring-up, a corrected setting is applied with a restart.
    is_disruptive = step.effects != ONLY_HARMLESS or step.edits is not None
    if situation.is_etcd_split and is_disruptive and not is_left_to_tenant:
        return (SPLIT_NOTICE,)
    missing = [required for required in step.requires if required not in situation.measured]
    otherwise = step.otherwise or "Find out why, and then repeat this check."
    can_spare_node = Precondition.ETCD_CAN_SPARE_NODE in situation.measured
    if not missing and step.effects & NODE_STOPS and not can_spare_node:
        missing = [Precondition.ETCD_CAN_SPARE_NODE]
        otherwise = _WITHOUT_SPARE_QUORUM
    if Precondition.ETCD_HAS_MAJORITY in missing:
        # Without a majority, the Nodes were not queried.
        missing = [item for item in missing if item is not Precondition.CLUSTER_HAS_NODE]
    elif Precondition.CLUSTER_HAS_NODE in missing and Effect.DELETES in step.effects:
        # Only the operator knows whether the Node was deleted, or the cluster is a new one.
        missing, otherwise = [Precondition.CLUSTER_HAS_NODE], CHECK_THE_CLUSTER
    if missing:
        statements = " and that ".join(_STATEMENTS[required] for required in missing)
        reason = f"it could not be confirmed that {statements}"
        text = f"The rest of the repair is disruptive and is not shown, because {reason}."
        return (build_notice(Notice.UNCONFIRMED, f"{text} {otherwise}"),)
    mounts = situation.endangered_mounts
    if Effect.RUNS_KILLALL in step.effects and (danger := describe_killall_danger(mounts)):
        first = "correct that" if isinstance(mounts, Unknown) else REPLACE_KILLALL
        texts = (
            f"The repair has to end this node's containers, but {danger}.",
            f"Do not run that script. First {first}. Then repeat this check to see the repair.",
        )
        return tuple(build_notice(Notice.UNCONFIRMED, text) for text in texts)
    return ()
