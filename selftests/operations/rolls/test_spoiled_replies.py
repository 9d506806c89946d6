"""No health check and no gate of a roll passes silently without a reply that it needs.

Each one runs on a healthy lab, and then again for each of its requests with the subject missing,
the request forbidden, and the reply empty. It must then fail, be UNKNOWN, warn or say what it left
out. `HARMLESS` lists the exceptions, so a new check or request is tested without being named here.
"""

from copy import deepcopy
from dataclasses import replace
from pprint import pformat

import pytest

from rke2_acceptance.cluster.inventory.health_checks import CHECKS
from rke2_acceptance.operations.health.context import HealthContext
from rke2_acceptance.operations.health.registry import require_health_check
from rke2_acceptance.operations.roll_checks.maintenance import adapt_cluster
from rke2_acceptance.procedures.rolls.events import EventType, RollKind
from rke2_acceptance.session.rolls.procedure import load_procedure
from selftests.operations.rolls.harness import serve_roll
from selftests.spoiled_replies import EMPTY, MISSING, WAYS, replay

NODES = r"^/api/v1/nodes(\?limit=500)?$"
STATIC_PODS = "labelSelector=component"
HARMLESS = [
    # These only locate a subject or refine the advice. The subject has a request of its own.
    ("*", WAYS, r"systemctl cat rke2-"),
    ("H5 H6 H29", WAYS, NODES),
    ("H7 H10", WAYS, r"etcdctl .* (endpoint status|alarm list)"),
    ("H10 H24", WAYS, r"systemctl show .* rke2-server|find /etc/rancher/rke2"),
    ("H16 H18", WAYS, r"^date "),
    ("H24", WAYS, r"^getent passwd"),
    ("H26", WAYS, r"/kube-system/pods$"),
    ("before.snapshot before.snapshot-copy", WAYS, r"process_start_time_seconds"),
    ("H5", EMPTY, r"/server/db/snapshots/\*"),
    ("before.snapshot-copy next.rollback", EMPTY, r"tail -c 32"),
    ("before.configuration next.configuration", EMPTY, r"/etc/hostname"),
    # The Nodes only add a retention prefix that is no longer on disk, and `configuration` of the
    # same step cannot pass without them.
    ("before.snapshot before.snapshot-copy", WAYS, NODES),
    # Only a journal that shows the FAULT state keeps an active keepalived from being a standby.
    ("H24 next.vip", WAYS, r"journalctl -b -u keepalived"),
    # H13 reports one server's unit. H24 reads the units only to count the standbys.
    ("H24", WAYS, r"systemctl show .* keepalived"),
    # Without this reply, every chart counts as installed, so `after` excuses no missing release.
    ("before.baseline", WAYS, r"owner%3Dhelm"),
    # These commands answer with their exit status, or print only what is wrong.
    ("H1", EMPTY, r"if test -e"),
    ("H13", EMPTY, r"--state=failed|crictl .* version"),
    ("H24", EMPTY, r"keepalived -t|check_rke2_api"),
    ("H26", EMPTY, r"/log\?container=cilium-agent"),
    ("H41", EMPTY, r"journalctl -k"),
    ("before.prerequisites next.prerequisites", EMPTY, r"\|\| echo"),
    ("before.target-settings next.target-settings", EMPTY, r"\|\| echo|agent/images"),
    # A healthy cluster need not have any of these objects.
    ("H6", MISSING, r"/etcdsnapshotfiles"),
    ("H19 H32", MISSING, r"/jobs|/cronjobs"),
    ("H20", MISSING, r"/storageclasses|/persistentvolume|/volume"),
    ("H21", MISSING, r"/endpointslices|webhookconfigurations"),
    ("H25", MISSING, r"/ciliumidentities"),
    ("H30", MISSING, r"/statefulsets"),
    ("H33", MISSING, r"quotas|/persistentvolumes|autoscalers|budgets"),
    ("H37", MISSING, r"^/apis/apps/"),
    ("H38", MISSING, r"/services|/endpointslices|networking\.k8s\.io"),
    ("*", MISSING, r"^/apis/upgrade\.cattle\.io/v1/plans"),
    ("before.rancher", MISSING, r"/cattle-system/"),
    ("before.stored-versions", MISSING, r"/customresourcedefinitions/"),
    ("before.budgets next.budgets", MISSING, r"budgets|/pods\?"),
    ("before.release-label next.release-label after.release-label", MISSING, r"labelSelector"),
    ("before.rejoin next.rejoin next.removed", MISSING, r"node-password"),
    ("before.rejoin next.rejoin next.join-token", WAYS, r"stat .*/agent-token$"),
    ("before.baseline next.batch", MISSING, r"^/api"),
    ("before.room", MISSING, r"/pods\?|/persistentvolumes"),
    ("next.addons next.workloads after.workloads", MISSING, r"/statefulsets"),
    ("next.removed next.wiped", MISSING, r"/nodes/NODE$"),
    ("next.test-pods", MISSING, r"/namespaces$"),
    ("next.volumes after.volumes", MISSING, r"/persistentvolumeclaims|/volumes"),
    # H16 and the gates `nodes` report a missing Node, and H17 a missing static pod.
    ("H17 H20 H25 H30 H31 H33", MISSING, NODES),
    ("before.rancher before.access before.room", MISSING, NODES),
    ("before.plans before.plan-selector next.plans after.versions after.labels", MISSING, NODES),
    ("H15 next.nodes next.recheck after.versions after.nodes", MISSING, STATIC_PODS),
    # H19 reports missing charts, and H20, H25 and H30 the missing workloads of add-ons.
    ("H30 before.target-settings", MISSING, r"/helmcharts"),
    ("H15 H25", MISSING, r"/daemonsets|/kube-system/pods"),
]
NOT_REPLAYED = {
    "runs the health checks": "before.health next.health node.health after.health",
    "runs the operator's own checks": "before.checks next.checks after.checks",
    "runs the network test": "before.network node.network after.network",
}
SKIPPED_GATES = {gate for gates in NOT_REPLAYED.values() for gate in gates.split()}
GATES_THAT_SAVE = {"before.baseline", "before.node-states", "before.encryption", "next.node-state"}
STEPS = {step.name: step for step in load_procedure().steps}
GATES = {declared.gate.id: declared for step in STEPS.values() for declared in step.list_gates()}
SERVERS = ["rke-cp01", "rke-cp02", "rke-cp03"]


def list_harmless(name):
    return [(ways, text) for names, ways, text in HARMLESS if {name, "*"} & set(names.split())]


def get_first_kind(declared):
    """Return the kind of roll in which a gate is tested."""
    return next(kind for kind in RollKind if declared.is_part_of(kind))


@pytest.fixture(scope="module")
def healthy_lab(tmp_path_factory):
    with serve_roll(tmp_path_factory.mktemp("lab"), nodes=4) as lab, replay(lab.client) as replies:
        yield lab, replies


def test_the_tables_name_only_checks_and_gates_that_exist():
    names = {name for names, _, _ in HARMLESS for name in names.split()}
    assert names | SKIPPED_GATES <= {"*", *GATES, *(check.id for check in CHECKS)}


@pytest.mark.thorough
@pytest.mark.parametrize("check", [check.id for check in CHECKS])
def test_a_health_check_needs_its_replies(healthy_lab, check):
    lab, replies = healthy_lab

    def run():
        ctx = HealthContext.without_history(lab.cluster, lab.client, check)
        require_health_check(ctx)
        return ctx.facts

    assert replies.list_silent_passes(run, list_harmless(check)) == []


class RollPlayer:
    """Plays a roll, and spoils the replies of each of its kind's gates the first time it runs."""

    def __init__(self, lab, kind):
        self.lab = lab
        self.untested = {
            gate for gate, declared in GATES.items() if get_first_kind(declared) is kind
        } - SKIPPED_GATES
        self.silent_passes = {}

    def play(self, step, name=None):
        """Let the lab's operator act, run the step's gates, and return what they have saved."""
        lab = self.lab
        lab.apply(lambda _world: lab.lab.start_roll_step(step, lab.roll, name))
        saved = {}
        node = lab.cluster.node(name) if name else None
        with replay(lab.client) as replies:
            for _, declared in STEPS[step].expand(lab.roll, lab.cluster, node).tasks:
                gate = declared.gate.id
                if gate in self.untested or gate in GATES_THAT_SAVE:
                    self._run_gate(replies, declared, name, saved)
        return saved

    def _run_gate(self, replies, declared, name, saved):
        gate = declared.gate.id

        def run_on_copies():
            notes = []
            context = self.lab.build_context(gate, name)
            copies = {"saved": deepcopy(saved), "baseline": deepcopy(context.baseline)}
            declared.test(replace(context, note=notes.append, **copies))
            return context.facts | {"notes": notes}

        if gate in self.untested:
            self.untested.remove(gate)
            if passes := replies.list_silent_passes(run_on_copies, list_harmless(gate)):
                self.silent_passes[gate] = passes
        self.lab.client.clear_cache()
        declared.test(replace(self.lab.build_context(gate, name), saved=saved))


@pytest.mark.thorough
@pytest.mark.parametrize("kind", RollKind)
def test_a_gate_of_a_roll_needs_its_replies(tmp_path, monkeypatch, kind):
    # Copies of snapshots are looked for in the home directory.
    monkeypatch.setenv("HOME", str(tmp_path))
    is_upgrade = kind is RollKind.UPGRADE
    with serve_roll(tmp_path, nodes=5 if is_upgrade else 4) as lab:
        names = SERVERS if kind is RollKind.ENCRYPTION_KEY else SERVERS[:1]
        if is_upgrade:
            names = [node.name for node in lab.cluster.nodes]
        lab.create_roll(kind, nodes=names, drains=is_upgrade)
        lab.cluster = adapt_cluster(lab.cluster, kind, lab.roll.nodes)
        lab.client.extend(lab.cluster)
        settings = {"parallel": 2} if is_upgrade else {}
        lab.roll.settings.update(settings)
        player = RollPlayer(lab, kind)
        versions = {node.name: lab.lab.layout.rke2_version for node in lab.cluster.nodes}
        facts = player.play("before") | {"versions": versions}
        lab.record(EventType.OPENED, facts=facts, settings=settings)
        for name in names if is_upgrade else names[:1]:
            lab.record(EventType.RESERVED, name, facts=player.play("next", name))
            lab.record(EventType.NODE_PASSED, name, facts=player.play("node", name))
        if is_upgrade:
            player.play("after")
    assert not player.silent_passes, pformat(player.silent_passes, width=200)
    assert player.untested == set()
