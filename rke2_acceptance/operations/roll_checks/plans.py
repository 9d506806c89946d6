"""Checks of system-upgrade-controller's Plans, and of the label by which they select a node."""

import json
import shlex
from collections.abc import Iterator
from typing import Final
from urllib.parse import quote

from rke2_acceptance.cluster.queries.findings import (
    Diagnose,
    Finding,
    Findings,
    Fix,
    PermanentFinding,
)
from rke2_acceptance.cluster.queries.kube import objects
from rke2_acceptance.cluster.queries.kube.custom_resources import DrainOptions, UpgradePlan
from rke2_acceptance.cluster.queries.kube.model import Expression, parse_list
from rke2_acceptance.cluster.queries.kube.nodes import Nodes, parse_node, parse_nodes
from rke2_acceptance.cluster.queries.query import Observer, Query, query
from rke2_acceptance.cluster.queries.requests import HttpResponse, KubeChange
from rke2_acceptance.common.messages.text import count_and_name, sanitize
from rke2_acceptance.operations.roll_checks.baseline import format_taint
from rke2_acceptance.procedures.rolls.events import RollKind
from rke2_acceptance.procedures.rolls.state import RELEASE_LABEL
lazy from rke2_acceptance.cluster.queries.kube.nodes import NodeList, RegisteredNode
lazy from rke2_acceptance.operations.roll_checks.context import RollContext

_TRANSIENT_TAINT_PREFIX: Final = "node.kubernetes.io/"
_RANCHER_PLANS: Final = ("cattle-system/rke2-master-plan", "cattle-system/rke2-worker-plan")


class Plan(UpgradePlan, frozen=True):
    """A Plan, with the rules by which it selects and upgrades nodes."""

    @property
    def upgrades_rke2(self) -> bool:
        """Return whether it upgrades RKE2, and not something else such as the operating system."""
        image = self.spec.upgrade.image if self.spec.upgrade else ""
        is_rke2_version = "+rke2r" in self.spec.version or "-rke2r" in self.spec.version
        return "rke2-upgrade" in image or "update.rke2.io" in self.spec.channel or is_rke2_version

    @property
    def is_owned_by_rancher(self) -> bool:
        """Return whether Rancher has created it to manage the version of an imported cluster."""
        return self.metadata.labels.get("rancher-managed") == "true" or str(self) in _RANCHER_PLANS

    @property
    def done_label(self) -> str:
        """Return the label in which the controller stores the hash that a node has reached."""
        return f"plan.upgrade.cattle.io/{self.name}"

    @property
    def selector(self) -> tuple[Expression, ...]:
        """Return the expressions that a node must all satisfy."""
        return self.spec.node_selector.expressions if self.spec.node_selector else ()

    @property
    def roll_ids(self) -> set[str]:
        """Return the rolls whose label it waits for. Without one, it needs no release."""
        matching = (e for e in self.selector if (e.key, e.operator) == (RELEASE_LABEL, "In"))
        return {value for expression in matching for value in expression.values}

    @property
    def waits_for_window(self) -> bool:
        """Return whether it has a node to upgrade, but is outside its `window`."""
        complete = self.status.find("Complete", "False")
        return complete is not None and complete.reason == "Waiting"

    def covers(self, node: RegisteredNode) -> bool:
        """Return whether it is meant for the node, whatever the node's release label says."""
        labels = node.metadata.labels
        others = (expression for expression in self.selector if expression.key != RELEASE_LABEL)
        return labels.get(self.done_label) != "disabled" and all(e.matches(labels) for e in others)

    def selects(self, node: RegisteredNode, released_in: str | None = None) -> bool:
        """Return whether it selects the node, or would once the node is released in that roll."""
        labels = {**node.metadata.labels, **({RELEASE_LABEL: released_in} if released_in else {})}
        return self.covers(node) and all(e.matches(labels) for e in self.selector)

    def is_done_with(self, node: RegisteredNode) -> bool:
        """Return whether the controller has finished the node with this Plan as it is now."""
        latest = self.status.latest_hash
        return bool(latest) and node.get_label(self.done_label) == latest

    def format_kubectl(self, arguments: str) -> str:
        """Return a kubectl command for the Plan's namespace."""
        return f"kubectl -n {format_word(self.namespace)} {arguments}"

    def format_controller_logs(self) -> str:
        """Return the command that shows what the controller has logged."""
        return self.format_kubectl("logs deployment/system-upgrade-controller --tail=50")

    def describe(self, problem: str, remedy: str, expected: str = "") -> PermanentFinding:
        """Return a finding about this Plan, with the change that it needs."""
        edit = self.format_kubectl(f"edit plans.upgrade.cattle.io {format_word(self.name)}")
        hint = Fix(f"{remedy} (in Git, if the Plan comes from there): {edit}")
        if self.is_owned_by_rancher:
            hint = Fix(
                "Rancher overwrites this Plan, so change the cluster's upgrade settings in "
                "Rancher, or turn off its version management there"
            )
        observed = sanitize(f"Plan {self} {problem}", 400)
        return PermanentFinding(observed, where=str(self), expected=expected, hint=hint)

    def __str__(self) -> str:
        return sanitize(f"{self.namespace}/{self.name}", 200)


class Plans(Observer):
    """Queries of the Plans that upgrade RKE2, and of the nodes that are released to them."""

    @query
    def all_plans(self) -> Query[tuple[Plan, ...]]:
        """Return the Plans of all namespaces. There are none if the controller is not installed."""
        result = yield objects.build_list_request(self.cluster, Plan.path)
        if isinstance(result, HttpResponse) and result.status == 404:
            return ()
        return objects.parse_response(result, parse_plans)

    @query
    def released_nodes(self) -> Query[dict[str, RegisteredNode]]:
        """Return the nodes that have the release label of any roll, by name."""
        request = objects.build_list_request(
            self.cluster, "/api/v1/nodes", label_selector=RELEASE_LABEL
        )
        nodes = objects.parse_response((yield request), parse_nodes).nodes
        return {node.name: node for node in nodes}

    @query
    def set_label(self, name: str, roll_id: str | None) -> Query[None]:
        """Release a node in that roll, or remove its label. Call this with `refresh`."""
        body = json.dumps({"metadata": {"labels": {RELEASE_LABEL: roll_id}}})
        path = f"/api/v1/nodes/{quote(name, safe='<>')}"
        result = yield KubeChange("PATCH", path, self.cluster.limits.kubectl, body)
        objects.parse_response(result, parse_node)


def parse_plans(text: str) -> tuple[Plan, ...]:
    """Parse a list of Plans, and return those that upgrade RKE2."""
    return tuple(plan for plan in parse_list(text, Plan) if plan.upgrades_rke2)


def format_selector(roll_id: str) -> str:
    """Return the entry of `nodeSelector.matchLabels` by which a Plan waits for this roll."""
    return f'{RELEASE_LABEL}: "{roll_id}"'


def format_word(text: str) -> str:
    """Return a name from the cluster as one word of a command that the operator may copy."""
    return shlex.quote(sanitize(text, 253))


def check_plan_settings(roll: RollContext) -> Query[Findings]:
    """Return a finding for each Plan that is invalid or has an unsafe setting."""
    plans, nodes = yield from _read_plans_and_nodes(roll)
    return tuple(finding for plan in plans for finding in _check_settings(roll, plan, nodes))


def check_plans_wait_for_release(roll: RollContext) -> Query[Findings]:
    """Return a finding for each Plan that an edit would start, because it needs no label."""
    plans, nodes = yield from _read_plans_and_nodes(roll)
    # The id of a roll that is not open yet would be of no use, because a failure opens nothing.
    selector = format_selector("none" if roll.is_opening else roll.state.id)
    return tuple(
        plan.describe(
            "would start nodes as soon as its version is edited",
            f"add `{selector}` to its nodeSelector.matchLabels",
            f"expected it to select only nodes with the label {RELEASE_LABEL}",
        )
        for plan in plans
        # Rancher's Plans cannot be made to wait, and `before.rancher` reports them.
        if not plan.is_owned_by_rancher
        if not plan.roll_ids and any(map(plan.covers, nodes.nodes))
    )


def check_no_other_node_can_start(roll: RollContext) -> Query[Findings]:
    """Return a finding for each Plan that has work to do on a node whose turn it is not."""
    plans, nodes = yield from _read_plans_and_nodes(roll)
    findings: list[Finding] = []
    for plan in plans:
        others = (node for node in nodes.nodes if node.name != roll.node.name)
        due = [node.name for node in others if plan.selects(node) and not plan.is_done_with(node)]
        if due and not plan.roll_ids:
            problem = f"can start {due[0]}{' and other nodes' if due[1:] else ''} at any time"
            remedy = f"add `{format_selector(roll.state.id)}` to its nodeSelector.matchLabels"
            findings.append(plan.describe(problem, remedy))
        if roll.state.id in plan.roll_ids:
            findings += _check_settings(roll, plan, nodes)
    return tuple(findings)


def check_plan_is_valid(plan: Plan) -> tuple[Finding, ...]:
    """Return a finding if the controller has rejected the Plan, which then starts no node."""
    for kind in ("Validated", "LatestResolved"):
        if condition := plan.status.find(kind, "False"):
            problem = f"is invalid: {condition.message or condition.reason}"
            return (plan.describe(problem, "correct it"),)
    return ()


def find_drained_nodes(roll: RollContext) -> Query[dict[str, DrainOptions]]:
    """Return how each node of the roll is drained, because of `--drain` or by its Plan."""
    if roll.state.drains:
        return dict.fromkeys(roll.state.nodes, DrainOptions())
    if roll.state.kind is not RollKind.UPGRADE:
        return {}
    plans, nodes = yield from _read_plans_and_nodes(roll)
    return {
        node.name: plan.spec.drain
        for plan in plans
        if plan.spec.drain is not None
        for node in nodes.nodes
        if node.name in roll.state.nodes and plan.covers(node)
    }


def check_one_plan_upgrades_node(roll: RollContext) -> Query[Findings]:
    """Return findings unless releasing the node makes exactly one Plan upgrade it to the target."""
    plans, nodes = yield from _read_plans_and_nodes(roll)
    name, roll_id, target = roll.node.name, roll.state.id, roll.state.target or ""
    selector, listing = format_selector(roll_id), "kubectl get plans.upgrade.cattle.io -A -o yaml"
    if (node := nodes.find_node(name)) is None:
        return (PermanentFinding(f"{name} is not registered", hint=Diagnose("kubectl get nodes")),)
    selecting = [plan for plan in plans if plan.selects(node, roll_id)]
    if not selecting and (meant := next((plan for plan in plans if plan.covers(node)), None)):
        remedy = f"set `version: {target}`, and `{selector}` in its nodeSelector.matchLabels"
        return (meant.describe(f"would not select {name} in this roll", remedy),)
    if len(selecting) != 1:
        observed = f"{len(selecting) or 'no'} Plans for RKE2 would select {name}"
        needs = f"exactly one Plan must cover it, with `version: {target}` and `{selector}`"
        details, hint = [*map(str, selecting), needs], Diagnose(listing)
        return (PermanentFinding(observed, expected="expected one", details=details, hint=hint),)
    return tuple(_check_plan_for_node(selecting[0], node, roll_id, target))


def _check_plan_for_node(
    plan: Plan, node: RegisteredNode, roll_id: str, target: str
) -> Iterator[Finding]:
    """Yield the reasons why the Plan would not upgrade the node that it selects."""
    if roll_id not in plan.roll_ids:
        remedy = f"add `{format_selector(roll_id)}` to its nodeSelector.matchLabels"
        yield plan.describe("does not wait for this roll's label", remedy)
    if plan.spec.concurrency < 1:
        yield plan.describe("has concurrency 0, so it starts no node", "set `concurrency: 1`")
    if plan.spec.version.replace("+", "-") != target.replace("+", "-"):
        problem = f"has the version {plan.spec.version or '(none)'}"
        yield plan.describe(problem, f"set `version: {target}`", f"expected {target}")
    elif invalid := check_plan_is_valid(plan):
        yield from invalid
    elif plan.status.latest_version != target.replace("+", "-") or not plan.status.latest_hash:
        observed = f"system-upgrade-controller has not picked up {target} in Plan {plan}"
        yield Finding(observed, hint=Diagnose(plan.format_controller_logs()))
    elif plan.is_done_with(node):
        yield PermanentFinding(
            f"Plan {plan} counts {node.name} as done, but it runs {sanitize(node.kubelet, 63)}",
            hint=Fix(f"kubectl label node {node.name} {format_word(f'{plan.done_label}-')}"),
        )


def _check_settings(roll: RollContext, plan: Plan, nodes: NodeList) -> Iterator[Finding]:
    """Yield the settings of a Plan that would make an upgrade unsafe or leave it stuck."""
    yield from check_plan_is_valid(plan)
    if plan.spec.channel:
        problem = f"follows the channel {plan.spec.channel}, which can change at any time"
        yield plan.describe(problem, "remove `channel`, and set `version`")
    # A skipped node is never released, so only a Plan that needs no label can start it.
    ignored = roll.state.skipped if plan.roll_ids else ()
    covered = [node for node in nodes.nodes if plan.covers(node) and node.name not in ignored]
    servers = {node.name for node in roll.cluster.control_planes}
    if plan.spec.concurrency > 1 and any(node.name in servers for node in covered):
        problem = f"has concurrency {plan.spec.concurrency} and selects servers"
        yield plan.describe(problem, "set `concurrency: 1`", "expected 1")
    untolerated = {
        format_taint(taint): node.name
        for node in reversed(covered)
        for taint in node.taints
        if taint.effect != "PreferNoSchedule"
        and not taint.key.startswith(_TRANSIENT_TAINT_PREFIX)
        and not any(toleration.tolerates(taint) for toleration in plan.spec.tolerations or ())
    }
    for taint, name in untolerated.items():
        problem = f"does not tolerate the taint {taint} of {name}, so its pod would stay Pending"
        yield plan.describe(problem, "add `tolerations: [{operator: Exists}]`")


def _read_plans_and_nodes(roll: RollContext) -> Query[tuple[tuple[Plan, ...], NodeList]]:
    """Query the Plans and the nodes in one round."""
    results: tuple[tuple[Plan, ...], NodeList] = yield (
        roll.query(Plans).all_plans.subquery(),
        roll.query(Nodes).via_api.subquery(),
    )
    plans = results[0]
    observed = f"The cluster has {count_and_name(map(str, plans), 'Plan')} for RKE2."
    if plans:
        waiting = count_and_name((str(plan) for plan in plans if plan.roll_ids), "Plan")
        observed += f" The release label is required by {waiting}."
    roll.record_observed(observed, "before.plans", "before.plan-selector", "next.plans")
    return results
