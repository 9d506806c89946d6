"""The one measurement before a node goes down, and its evaluation under a caller's policy.

A drill is refused only for a measured obstacle, because missing access is no harm to the cluster.
The gated restore keeps its own gates, because the cluster may be down.

A measurement is graded where it is made, because callers that each choose a level drift apart. A
caller may only excuse a measurement, and `test_every_way.py` states each reason.

A roll asks one question in each gate. A drill asks all of them through `assess`, which the session
gives to the engine in `HealthChecks`. Before a card prints a restart,
`operations/diagnosis/stop_obstacles.py` asks all of a roll's questions but those in `NOT_ASKED`.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from itertools import chain
from typing import Final

from rke2_acceptance.cluster.queries.context import Context
from rke2_acceptance.cluster.queries.findings import (
    NO_HINT,
    Finding,
    Findings,
    Level,
    combine_findings,
)
from rke2_acceptance.cluster.queries.prefetch import RefreshingClient
from rke2_acceptance.cluster.queries.query import (
    DryRunClient,
    Query,
    or_unknown,
    run_query,
)
from rke2_acceptance.cluster.transport.kube.bastion_kubeconfig import KUBECONFIG_INVENTORY_KEY
from rke2_acceptance.common.messages.text import (
    sanitize,
)
from rke2_acceptance.components.nodes.killall import Killall, check_killall_is_safe
from rke2_acceptance.components.nodes.path_lookup import PathLookupClient
from rke2_acceptance.components.nodes.start_rules.each_node import list_findings
from rke2_acceptance.components.nodes.startup import build_startup_request
from rke2_acceptance.drills.health import DisruptionKind
from rke2_acceptance.drills.step import build_display_fields
from rke2_acceptance.operations.disruption import (
    access,
    agents,
    control_plane,
    settings,
    startup,
    volumes,
)
from rke2_acceptance.operations.disruption.acceptances import find_acceptance, offer_acceptance
from rke2_acceptance.operations.disruption.model import Disruption, Question
from rke2_acceptance.operations.disruption.policy import (
    ACCEPTABLE,
    MUST_BE_ANSWERED,
    POLICIES,
    Caller,
    Policy,
    Response,
    applies,
)
lazy from rke2_acceptance.cluster.inventory.cluster import Cluster, Node
lazy from rke2_acceptance.cluster.queries.requests import Client
lazy from rke2_acceptance.drills.read_only_context import ReadOnlyContext

_MAX_NOTE_LENGTH: Final = 600


def _check_killall(ctx: Context, disruption: Disruption) -> Query[Findings]:
    """Return a finding for each node whose `rke2-killall.sh` could delete RKE2's data."""
    read_mounts = ctx.query(Killall).endangered_mounts.subquery
    mounts = yield {node.name: read_mounts(node) for node in disruption.nodes}
    return tuple(
        finding for name in mounts for finding in check_killall_is_safe(name, mounts[name])
    )


_CHECKS: Final[dict[Question, Callable[[Context, Disruption], Query[Findings]]]] = {
    Question.WAY_IN: access.check_way_in,
    Question.KILLALL: _check_killall,
    Question.QUORUM: control_plane.check_quorum_without_node,
    Question.OUTAGE: control_plane.check_no_outage,
    Question.API: control_plane.check_other_api_server,
    Question.VIP: control_plane.check_other_vip_holder,
    Question.DATASTORE: settings.check_datastore,
    Question.CONFIGURATION: settings.check_configuration,
    Question.PREREQUISITES: startup.check_prerequisites,
    Question.REJOIN: startup.check_rejoin,
    Question.SAME_VERSION: startup.check_same_version,
    Question.VOLUMES: volumes.check_longhorn_volumes,
    Question.PORTS: access.check_ports,
    Question.OTHER_AGENTS: agents.check_other_agents,
    Question.LAST_AGENT: agents.check_not_last_agent,
    Question.MOUNTS: volumes.check_mounted_volumes,
}


def measure(
    ctx: Context, disruption: Disruption, question: Question, policy: Policy
) -> Query[Findings]:
    """Answer one question about a disruption, and return the obstacles at the policy's level."""
    if policy[question] is Response.NOT_APPLICABLE:
        return ()
    findings = yield from _CHECKS[question](ctx, disruption)
    if policy[question] is Response.REFUSED:
        return findings
    return tuple(
        finding.copy_with(level=Level.WARN) if finding.level is Level.FAIL else finding
        for finding in map(Finding, findings)
    )


@dataclass(frozen=True, slots=True)
class Assessment:
    """The answers to all questions about a disruption.

    Attributes:
        refusals: The findings that forbid it. They have the level UNKNOWN if a question that must
            be answered could not be measured.
        warnings: The obstacles about which the policy only warns, each with its question.
        notes: The accepted obstacles, and what could not be checked.
    """

    refusals: dict[Question, Findings] = field(default_factory=dict)
    warnings: list[tuple[Question, Finding]] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


def assess(
    cluster: Cluster,
    client: Client,
    disruption: Disruption,
    policy: Policy,
    accepted: Mapping[str, str] | None = None,
) -> Assessment:
    """Ask every question that applies once, without cached results. A roll asks one in each gate.

    Args:
        cluster: The inventory.
        client: Sends the requests.
        disruption: The nodes, and how they will go down.
        policy: The questions to ask, and the response to each obstacle.
        accepted: The reasons that `--accept` gives, or None if nothing can be accepted.
    """
    if isinstance(client, DryRunClient):
        # A real run looks up RKE2's paths on each server that it asks.
        client.send([build_startup_request(cluster, server) for server in cluster.control_planes])
    else:
        client = PathLookupClient(cluster, RefreshingClient(client))
    # The first drills of a new cluster run before its kubeconfig has been copied.
    disruption = replace(
        disruption, has_kubeconfig=KUBECONFIG_INVENTORY_KEY not in cluster.operations
    )
    assessment = Assessment()
    # The findings about the datastore are among those about the configuration too.
    reported: dict[Question, list[Finding]] = {}
    for question, response in policy.items():
        if response is Response.NOT_APPLICABLE or not applies(question, disruption, cluster):
            continue
        ctx = Context(cluster, client, question, datetime.now(UTC), {})
        result = run_query(client, or_unknown(measure(ctx, disruption, question, policy)))
        if isinstance(client, DryRunClient) and question is Question.PREREQUISITES:
            for node in disruption.nodes:
                run_query(client, startup.plan_default_reads(ctx, node))
        needs_answer = response is Response.REFUSED and question in MUST_BE_ANSWERED
        name = question.reported_as
        is_acceptable = accepted is not None and name in ACCEPTABLE
        refusals = []
        earlier = reported.get(name, [])
        found = _locate(list_findings(result), question, disruption)
        reported[name] = [finding for finding in found if finding not in earlier]
        for finding in reported[name]:
            reason = find_acceptance(accepted or {}, [name], finding.nodes)
            if finding.level is Level.UNKNOWN and not needs_answer:
                assessment.notes.append(_format_note(f"not checked ({name})", finding))
            elif finding.level is Level.WARN:
                assessment.warnings.append((name, finding))
            elif is_acceptable and reason:
                assessment.notes.append(_format_note(f"accepted ({name}: {reason})", finding))
            else:
                refusals.append(
                    offer_acceptance(finding, name, "run") if is_acceptable else finding
                )
        if refusals:
            assessment.refusals[question] = tuple(refusals)
    return assessment


def _locate(
    findings: Iterable[Finding], question: Question, disruption: Disruption
) -> Iterable[Finding]:
    """Attribute blocked ports to the node that stops, so that one acceptance covers them all."""
    if question is not Question.PORTS or len(disruption.nodes) != 1:
        return findings
    return [Finding(finding, where=disruption.node.name) for finding in findings]


def _format_note(label: str, finding: Finding) -> str:
    """Return a finding as one line, without its advice."""
    return sanitize(f"{label}: {finding.copy_with(hint=NO_HINT)}", _MAX_NOTE_LENGTH)


def check_for_drill(
    context: ReadOnlyContext, nodes: Sequence[Node], kind: DisruptionKind
) -> Findings:
    """Return the obstacles that refuse a drill, and show and log everything else that was found."""
    disruption = Disruption(nodes, kind, list_hosts_behind=context.list_hosts_behind)
    caller = Caller.COMMAND_DRILL if context.has_custom_drill else Caller.DRILL
    policy = POLICIES[Caller.RESTORE_DRILL if kind is DisruptionKind.RESET else caller]
    assessment = assess(context.cluster, context.client, disruption, policy, context.accepted)
    warnings = [
        _format_note(f"warning ({question})", finding) for question, finding in assessment.warnings
    ]
    for note in dict.fromkeys([*warnings, *assessment.notes]):
        display_fields = build_display_fields(note, "NOTE") if note in warnings else {}
        context.log("check before the disruption", state="done", why=note, **display_fields)
        context.add_note(f"{context.gate}: {note}")
    return combine_findings(chain.from_iterable(assessment.refusals.values()), ())
