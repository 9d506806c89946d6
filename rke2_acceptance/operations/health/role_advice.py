"""Refers a repair of RKE2's settings to the Ansible role that writes them in a runbook cluster."""

from collections.abc import Collection

from rke2_acceptance.cluster.inventory.cluster import Cluster, Role
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.findings import Fix, reword
from rke2_acceptance.common.findings.repairs import Edit, Effect
from rke2_acceptance.operations.health.repair_filter import Withheld
from rke2_acceptance.records.applylog.explanations import only_restarts


def refer_to_role(
    steps: tuple[str, ...], cluster: Cluster, nodes: Collection[str], *, is_bring_up: bool
) -> tuple[str, ...]:
    """Return the filtered steps of a repair on these nodes, with the role if they edit settings.

    Applying the role restarts RKE2. That is only advised during a bring-up, because rolls and
    restores decide themselves when a node may restart.
    """
    edits = {step.edits for step in steps if isinstance(step, Fix) and step.edits}
    if not edits or not cluster.has(Part.RUNBOOK_SITE):
        return steps
    roles = {node.role for node in cluster.nodes if node.name in nodes} or set(Role)
    if edits <= {Edit.SERVER_SETTING, Edit.FIXED_SETTING}:
        roles = {Role.CONTROL_PLANE}
    names = sorted("rke2-agent" if role is Role.WORKER else "rke2-server" for role in roles)
    variables = f"the {' or '.join(names)} role's variables"
    if not is_bring_up:
        return (*steps, Fix(f"If you change a setting, also correct {variables}.", Effect.HARMLESS))
    steps = tuple(reword(step, step.replace(getattr(step, "location", ""), "")) for step in steps)
    corrections = (steps[0], *(step for step in steps[1:] if not only_restarts(step)))
    if Edit.FIXED_SETTING in edits:
        note = (
            "Once a cluster has started, this setting cannot be changed by a restart. Correct "
            f"{variables}. If it has started with the wrong value, agree on a rollback with "
            "the lead."
        )
        return (*corrections, Fix(note, Effect.HARMLESS))
    if edits == {Edit.IN_PART} or any(isinstance(step, Withheld) for step in steps):
        note = f"Change no setting of RKE2 by hand. If one is wrong, correct {variables}."
        return (Fix(note, Effect.HARMLESS), *steps)
    advice = f"Correct {variables} and apply it again, to one node at a time:"
    return (Fix(advice, Effect.STOPS_NODE), *corrections)
