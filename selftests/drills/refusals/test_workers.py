"""A worker is drained or rebooted only if it can come back and its pods can move (W-1, W-2)."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from rke2_acceptance.cluster.inventory.cluster import Label
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.commands import UNIT_KUBECTL
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError
from rke2_acceptance.components.workers import reboot_drill
from rke2_acceptance.components.workers.worker_drill import UNSCHEDULABLE_TAINT
from rke2_acceptance.drills.locks import DrillRefusedError, StopRequestedError
from rke2_acceptance.drills.node_return import NODE_OBJECT
from rke2_acceptance.drills.recovery import UndoFailedError
from selftests.components.installed import CONFIG
from selftests.components.joined import LONG_AGO, NODES, WORKERS, at, pod_object
from selftests.components.world import Reply, build_result
from selftests.drills.refusals.cluster import ClusterHosts
from selftests.drills.refusals.harness import (
    BOOT_ID,
    FAILED,
    FIRST_STEP_UNIT,
    NO_RESPONSE,
    RUNNING,
    WAITING,
    other_cluster,
    run,
    runbook_cluster,
    with_limits,
)
from selftests.drills.runbook_drills import build_drain, build_reboot

DRAINED, REBOOTED, THIRD = WORKERS
DRAIN = f"{UNIT_KUBECTL} drain {DRAINED} --ignore-daemonsets --delete-emptydir-data --timeout=0s"
UNCORDON = f"{UNIT_KUBECTL} uncordon {DRAINED}"
WHOLE_DRAIN = ["arm", DRAIN, UNCORDON, "disarm"]
DRAIN_UNIT = ("rke-cp01", FIRST_STEP_UNIT)
REBOOT = "systemctl reboot"
NEW_BOOT_ID = BOOT_ID.replace("1", "9")
ROOT_MOUNT = "/dev/sda1 / ext4 rw 0 0\n"
RESERVED = {"key": "reserved", "effect": "NoSchedule"}


class Workers(ClusterHosts):
    """A cluster whose workers react to a drain and a reboot. The drained one runs `relay-1`."""

    def __post_init__(self):
        super().__post_init__()
        self.nodes = self.kubernetes.nodes
        self.relay = self.kubernetes.pod("relay-1")
        self.relay["metadata"]["ownerReferences"] = [
            {"kind": "ReplicaSet", "name": "relay", "uid": "relay", "controller": True}
        ]
        for number in range(6):
            owner = {"kind": "DaemonSet", "name": "cilium", "uid": "cilium", "controller": True}
            self.kubernetes.pod(f"cilium-{number}")["metadata"]["ownerReferences"] = [owner]
            self.kubernetes.remove(f"cilium-envoy-{number}")
        self.kubernetes.remove("kube-proxy")
        self.set_ready_replicas(1)
        for path in (
            "apps/v1/deployments",
            "apps/v1/statefulsets",
            "policy/v1/poddisruptionbudgets",
        ):
            self.set_list(f"/apis/{path}", [])
        self.say(REBOOTED, "cat /proc/mounts", Reply(ROOT_MOUNT))
        self.effects[DRAIN] = self.drain
        self.effects[UNCORDON] = lambda: self.nodes[DRAINED].update(spec={})
        self.effects[REBOOT] = self.reboot
        self.kubernetes.bodies[CONFIG] = Reply(rc=404)
        self.blocked = ""

    def _answer_command(self, request):
        if "/4240" not in request.command and not request.command.startswith("ping"):
            return super()._answer_command(request)
        lines = [
            f"{ip} {124 if self.blocked in {request.host, NODES[int(ip.split('.')[2])]} else 0}\n"
            for ip in request.command.partition(";")[0].split()[3:]
            if ip.endswith(".118")
        ]
        is_ping = request.command.startswith("ping")
        return build_result(request, Reply("".join(lines), rc=int(is_ping)))

    def set_ready_replicas(self, count):
        replica_set = {
            "metadata": {"namespace": "kube-system", "name": "relay", "uid": "relay"},
            "spec": {"replicas": 1},
            "status": {"readyReplicas": count},
        }
        self.set_list("/apis/apps/v1/replicasets", [replica_set])

    def cordon(self, name):
        taint = {"key": UNSCHEDULABLE_TAINT, "effect": "NoSchedule"}
        self.nodes[name]["spec"] = {"unschedulable": True, "taints": [taint]}

    def drain(self):
        self.cordon(DRAINED)
        self.relay["spec"]["nodeName"] = THIRD

    def reboot(self):
        self.units.clear()
        self.say(REBOOTED, "cat /proc/sys/kernel/random/boot_id", Reply(NEW_BOOT_ID))
        self.report_boot(NEW_BOOT_ID)

    def report_boot(self, boot_id):
        self.nodes[REBOOTED]["status"]["nodeInfo"] = {"bootID": boot_id}

    def build_drill(self, drill_class):
        return drill_class(self.build_context(), lambda _name, _value: None)


@pytest.fixture
def hosts():
    return Workers()


def assert_not_started(hosts, drill, error, message):
    with pytest.raises(error, match=message):
        run(drill)
    assert hosts.changes == []


def test_a_worker_is_drained_under_a_timer_that_keeps_trying_to_uncordon_it(hosts):
    drill = hosts.build_drill(build_drain)
    run(drill)
    assert hosts.changes == WHOLE_DRAIN
    assert hosts.units == {}
    assert drill.undo().command.startswith(UNCORDON)
    assert "Restart=on-failure" in drill.undo().arm_request.command


@pytest.mark.parametrize("cluster", [runbook_cluster(), other_cluster(without=[Part.CILIUM])])
def test_a_worker_is_rebooted(cluster):
    hosts = Workers(cluster)
    run(hosts.build_drill(build_reboot))
    assert hosts.changes == [REBOOT]
    assert any(command.endswith(REBOOT) for command in hosts.commands(REBOOTED))


def test_a_worker_whose_tunnel_is_dead_after_the_reboot_fails_the_drill(hosts):
    hosts.effects["log reboot: done"] = lambda: setattr(hosts, "blocked", REBOOTED)
    with pytest.raises(CheckFailedError, match=f"the tunnel does not reach {REBOOTED}"):
        run(hosts.build_drill(build_reboot))


UNHEALTHY = {
    "the API is down": lambda hosts: hosts.servers.readyz(500, b"[-]etcd failed"),
    "a node is not Ready": lambda hosts: hosts.kubernetes.ready(THIRD, "False"),
    "an agent is stopped": lambda hosts: hosts.kubernetes.unit(THIRD, ActiveState="failed"),
    "a Cilium agent is missing": lambda hosts: hosts.kubernetes.remove("cilium-5"),
    "a node is unknown": lambda hosts: hosts.nodes.update(
        stranger=hosts.nodes[THIRD] | {"metadata": {"name": "stranger", "uid": "stranger"}}
    ),
    "Cilium runs on an unknown node": lambda hosts: hosts.kubernetes.pods.append(
        pod_object("cilium-x", "stranger", {"k8s-app": "cilium"}, "DaemonSet")
    ),
}


@pytest.mark.parametrize("problem", UNHEALTHY)
def test_no_worker_is_disrupted_in_an_unhealthy_cluster(hosts, problem):
    UNHEALTHY[problem](hosts)
    drill = hosts.build_drill(build_reboot)
    assert_not_started(hosts, drill, CheckFailedError, "unhealthy before the drill")


@pytest.mark.parametrize(
    ("drill_class", "name"), [(build_drain, DRAINED), (build_reboot, REBOOTED)]
)
class TestEitherDrill:
    def test_a_worker_that_someone_cordoned_is_left_alone(self, hosts, drill_class, name):
        hosts.cordon(name)
        drill = hosts.build_drill(drill_class)
        assert_not_started(hosts, drill, DrillRefusedError, f"{name} is cordoned")

    def test_a_unit_of_an_earlier_drill_on_the_worker_blocks_it(self, hosts, drill_class, name):
        hosts.units[name, "rke2-undo-old-W-1.timer"] = WAITING
        assert_not_started(hosts, hosts.build_drill(drill_class), DrillRefusedError, "left over")

    def test_a_worker_that_is_not_registered_is_left_alone(self, hosts, drill_class, name):
        del hosts.nodes[name]
        drill = hosts.build_drill(drill_class)
        drill.check_health = tuple
        assert_not_started(hosts, drill, CheckFailedError, "the drill was not started")


@pytest.mark.parametrize(
    ("break_cluster", "error", "message"),
    [
        (lambda hosts: hosts.cordon(THIRD), CheckFailedError, f"{THIRD} is cordoned"),
        (lambda hosts: hosts.kubernetes.ready(THIRD, "False"), CheckFailedError, THIRD),
        (lambda hosts: hosts.kubernetes.taint(DRAINED, RESERVED), CheckFailedError, "reserved"),
        (
            lambda hosts: hosts.relay["metadata"].pop("ownerReferences"),
            CheckFailedError,
            "pods without a controller",
        ),
        (lambda hosts: hosts.set_ready_replicas(0), InconclusiveError, "0 of 1 replicas ready"),
        (
            lambda hosts: hosts.set_list("/apis/apps/v1/replicasets", []),
            InconclusiveError,
            "its replicas cannot be counted",
        ),
        (
            lambda hosts: hosts.kubernetes.bodies.update({"/api/v1/pods": NO_RESPONSE}),
            InconclusiveError,
            "no response",
        ),
    ],
)
def test_a_worker_is_not_drained_unless_its_pods_can_be_recreated(
    hosts, break_cluster, error, message
):
    break_cluster(hosts)
    drill = hosts.build_drill(build_drain)
    drill.check_health = tuple
    assert_not_started(hosts, drill, error, message)


@pytest.mark.parametrize(
    ("tainted", "message"),
    [([REBOOTED, THIRD], "have nowhere to go"), ([DRAINED], "may not fit on other nodes")],
)
def test_on_other_clusters_taints_block_the_drain(tainted, message):
    hosts = Workers(other_cluster())
    for name in tainted:
        hosts.kubernetes.taint(name, RESERVED)
    assert_not_started(hosts, hosts.build_drill(build_drain), DrillRefusedError, message)


def test_on_other_clusters_one_schedulable_node_is_enough_for_the_drain():
    hosts = Workers(other_cluster())
    hosts.kubernetes.taint(REBOOTED, RESERVED)
    run(hosts.build_drill(build_drain))
    assert hosts.changes == WHOLE_DRAIN


def test_an_interrupted_drain_is_stopped_at_once_and_before_the_uncordon():
    hosts = Workers(with_limits(runbook_cluster(), server_stop=600.0, kubectl=600.0))
    drill = hosts.build_drill(build_drain)
    # A wait would give the drain the time to finish.
    drill.context.show_progress = lambda text: "waiting" in text and hosts.units.pop(DRAIN_UNIT)

    def interrupt():
        hosts.units[DRAIN_UNIT] = RUNNING
        hosts.signal = "SIGINT"

    hosts.effects["log start the drain: done"] = interrupt
    with pytest.raises(StopRequestedError):
        run(drill)
    assert hosts.changes == ["arm", DRAIN, "abort the step", UNCORDON, "disarm"]


@pytest.mark.parametrize(
    ("event", "break_cluster", "error", "message"),
    [
        (
            "start the drain",
            lambda hosts: hosts.nodes[DRAINED].update(spec={}),
            InconclusiveError,
            "the fault was not confirmed",
        ),
        (
            "the fault is proved",
            lambda hosts: hosts.units.update({DRAIN_UNIT: RUNNING}),
            CheckFailedError,
            "timed out",
        ),
        (
            "the fault is proved",
            lambda hosts: hosts.units.update({DRAIN_UNIT: FAILED}),
            InconclusiveError,
            "not because of a pod",
        ),
        (
            "drain",
            lambda hosts: hosts.relay["spec"].update(nodeName=DRAINED),
            CheckFailedError,
            "did not leave",
        ),
        ("drain", lambda hosts: hosts.set_ready_replicas(0), CheckFailedError, "0 of 1 replicas"),
        (
            "drain",
            lambda hosts: hosts.nodes[DRAINED].update(spec={}),
            InconclusiveError,
            "someone else uncordoned the node",
        ),
    ],
)
def test_a_drain_that_goes_wrong_does_not_pass_and_is_undone(
    hosts, event, break_cluster, error, message
):
    hosts.effects[f"log {event}: done"] = lambda: break_cluster(hosts)
    with pytest.raises(error, match=message):
        run(hosts.build_drill(build_drain))
    assert UNCORDON in hosts.changes
    assert hosts.units == {}


@pytest.mark.parametrize(
    "break_cluster",
    [lambda hosts: hosts.cordon(DRAINED), lambda hosts: hosts.kubernetes.ready(DRAINED, "False")],
    ids=["cordoned", "not Ready"],
)
def test_the_timer_stays_armed_until_the_drained_worker_is_back(hosts, break_cluster):
    hosts.effects[f"log uncordon {DRAINED}: done"] = lambda: break_cluster(hosts)
    with pytest.raises(UndoFailedError, match=f"could not confirm that {DRAINED} is schedulable"):
        run(hosts.build_drill(build_drain))
    assert hosts.changes == ["arm", DRAIN, UNCORDON, "latch"]


@pytest.mark.parametrize(
    ("break_cluster", "message"),
    [
        (lambda hosts: hosts.kubernetes.unit(REBOOTED, ActiveState="failed"), "rke2-agent"),
        (lambda hosts: hosts.kubernetes.unit(REBOOTED, UnitFileState="disabled"), "not start"),
        (
            lambda hosts: hosts.kubernetes.unit(REBOOTED, UnitFileState="enabled-runtime"),
            "would not start rke2-agent.service after a reboot: it is enabled-runtime",
        ),
        (lambda hosts: hosts.report_boot(NEW_BOOT_ID), "another machine answers"),
        (lambda hosts: hosts.nodes[REBOOTED]["metadata"]["labels"].clear(), "has no label"),
    ],
)
def test_a_worker_is_not_rebooted_unless_it_would_come_back(hosts, break_cluster, message):
    break_cluster(hosts)
    drill = hosts.build_drill(build_reboot)
    drill.check_health = tuple
    assert_not_started(hosts, drill, CheckFailedError, message)


def test_a_worker_needs_no_label_if_the_inventory_has_none():
    hosts = Workers(replace(other_cluster(), worker_label=None))
    hosts.nodes[REBOOTED]["metadata"]["labels"].clear()
    run(hosts.build_drill(build_reboot))
    assert hosts.changes == [REBOOT]


def test_a_reboot_that_never_reached_the_worker_is_inconclusive_and_not_repeated(hosts):
    hosts.intercept(REBOOT, NO_RESPONSE, times=1)
    assert_not_started(hosts, hosts.build_drill(build_reboot), InconclusiveError, "never told")
    assert hosts.events[-1] == "log recovery: done"


def test_a_worker_that_ignores_the_reboot_fails_the_drill(hosts):
    del hosts.effects[REBOOT]
    with pytest.raises(CheckFailedError, match="was not rebooted"):
        run(hosts.build_drill(build_reboot))
    assert hosts.changes == [REBOOT]


NOT_READY_TAINT = {"key": "node.kubernetes.io/not-ready", "effect": "NoExecute"}


@pytest.mark.parametrize(
    ("break_cluster", "message", "recovery"),
    [
        (lambda hosts: hosts.kubernetes.ready(REBOOTED, "False"), "stays so", "failed"),
        (lambda hosts: hosts.kubernetes.taint(REBOOTED, NOT_READY_TAINT), "no NotReady", "failed"),
        (lambda hosts: hosts.kubernetes.remove("cilium-4"), "and its .* Ready", "failed"),
        (
            lambda hosts: hosts.kubernetes.pod("cilium-4")["status"].update(phase="Pending"),
            "waiting until .* has no NotReady",
            "failed",
        ),
        (lambda hosts: hosts.nodes[REBOOTED]["metadata"].update(uid="new"), "new UID", "done"),
    ],
)
@pytest.mark.parametrize("cluster", [runbook_cluster(), other_cluster(without=[Part.CILIUM])])
def test_a_worker_that_does_not_come_back_as_it_was_fails_the_drill(
    cluster, break_cluster, message, recovery
):
    hosts = Workers(cluster)
    hosts.kubernetes.pods.append(pod_object("web", REBOOTED, {}))
    hosts.effects["log reboot: done"] = lambda: break_cluster(hosts)
    with pytest.raises(CheckFailedError, match=message):
        run(hosts.build_drill(build_reboot))
    assert hosts.events[-1] == f"log recovery: {recovery}"


def test_a_reboot_that_the_api_has_not_seen_is_not_confirmed(hosts):
    hosts.effects["log reboot: done"] = lambda: hosts.report_boot(BOOT_ID)
    with pytest.raises(InconclusiveError, match="has reported no new boot"):
        run(hosts.build_drill(build_reboot))


def test_an_interrupted_drill_waits_until_the_reboot_is_over():
    hosts = Workers(with_limits(runbook_cluster(), reboot=600.0))
    drill = hosts.build_drill(build_reboot)
    drill.context.show_progress = lambda text: "under way" in text and hosts.reboot()
    hosts.effects[REBOOT] = lambda: setattr(hosts, "signal", "SIGINT")
    with pytest.raises(StopRequestedError):
        run(drill)
    assert hosts.nodes[REBOOTED]["status"]["nodeInfo"] == {"bootID": NEW_BOOT_ID}


def test_a_reboot_that_was_prevented_is_not_awaited(hosts):
    hosts.flags.add("STOP")
    assert_not_started(hosts, hosts.build_drill(build_reboot), StopRequestedError, "a colleague")
    assert hosts.events[-1] == "log recovery: done"


def test_a_reboot_that_never_reached_the_worker_is_not_awaited(hosts):
    hosts.intercept(REBOOT, NO_RESPONSE)
    drill = hosts.build_drill(build_reboot)
    drill.prepare()
    drill.context.change_all(drill.fault_steps())
    drill.context.wait_until_passes = Mock()
    with pytest.raises(InconclusiveError, match="never told"):
        drill.confirm_fault()
    drill.context.wait_until_passes.assert_not_called()


def test_an_unreachable_worker_may_be_rebooting_and_is_awaited():
    hosts = Workers(with_limits(runbook_cluster(), reboot=600.0))
    hosts.effects["log reboot: done"] = lambda: hosts.intercept("boot_id", NO_RESPONSE, times=3)
    run(hosts.build_drill(build_reboot))
    assert hosts.changes == [REBOOT]


def test_a_worker_that_leaves_the_cluster_after_the_preconditions_is_not_rebooted(hosts):
    drill = hosts.build_drill(build_reboot)

    def remove_node(*_checks):
        del hosts.nodes[REBOOTED]
        hosts.forget()

    drill.require_preconditions = remove_node
    assert_not_started(hosts, drill, InconclusiveError, "is not registered any more")


def test_a_worker_must_stay_ready_for_a_while_after_its_reboot():
    hosts = Workers(with_limits(runbook_cluster(), ready_holds=600.0))
    drill = hosts.build_drill(build_reboot)
    drill.context.wait_and_report = lambda check, *_, **__: drill.context.require(check)
    with pytest.raises(CheckFailedError, match="must stay Ready for 600 s"):
        run(drill)


def test_a_drain_that_exits_without_cordoning_is_explained(hosts):
    hosts.effects[DRAIN] = lambda: hosts.units.update({DRAIN_UNIT: FAILED})
    with pytest.raises(InconclusiveError, match=r"is not cordoned.*kubectl drain exited"):
        run(hosts.build_drill(build_drain))
    assert hosts.changes == WHOLE_DRAIN


@pytest.mark.parametrize(
    ("status", "since", "lasted"),
    [("True", LONG_AGO, 400), ("True", at(-10), 0), ("False", LONG_AGO, 0)],
)
def test_the_time_for_which_a_worker_is_ready_restarts_after_an_interruption(
    monkeypatch, status, since, lasted
):
    clock = Mock(monotonic=lambda: 0.0)
    monkeypatch.setattr(reboot_drill, "time", clock)
    hosts = Workers(with_limits(runbook_cluster(), ready_holds=600.0))
    drill = hosts.build_drill(build_reboot)

    def sample_later(check, _description, *, within, **_):
        clock.monotonic = lambda: 400.0
        hosts.kubernetes.ready(REBOOTED)
        hosts.forget()
        drill.context.require(check)

    drill.context.wait_and_report = sample_later
    hosts.kubernetes.ready(REBOOTED, status, since)
    with pytest.raises(CheckFailedError, match=f"has been Ready for {lasted} s"):
        drill.check_during_fault()


@pytest.mark.parametrize("stays_ready", [True, False])
def test_after_a_late_response_a_new_request_decides_whether_a_worker_is_ready(
    monkeypatch, stays_ready
):
    clock = Mock(monotonic=lambda: 0.0)
    monkeypatch.setattr(reboot_drill, "time", clock)
    hosts = Workers(with_limits(runbook_cluster(), ready_holds=600.0))
    drill = hosts.build_drill(build_reboot)

    def generate_times():
        yield 10.0
        if not stays_ready:
            hosts.kubernetes.ready(REBOOTED, "False")
        yield from (700.0, 701.0, 702.0)

    hosts.kubernetes.ready(REBOOTED)
    drill._start_ready_period()
    clock.monotonic = Mock(side_effect=generate_times())
    findings = drill._check_ready_long_enough()
    assert bool(findings) is not stays_ready
    assert not any("has been Ready for" in finding for finding in findings)


def test_a_worker_that_fails_again_after_the_waits_fails_the_drill(hosts):
    drill = hosts.build_drill(build_reboot)
    drill.prepare()
    assert drill.check_during_fault() == ()
    hosts.kubernetes.ready(REBOOTED, "False")
    drill.context.wait_and_report = Mock()
    assert REBOOTED in drill.check_during_fault()[0]


def test_a_worker_has_not_recovered_while_it_is_not_ready(hosts):
    drill = hosts.build_drill(build_reboot)
    drill.context.baseline = {drill.target: frozenset({NODE_OBJECT})}
    hosts.kubernetes.ready(REBOOTED, "False")
    with pytest.raises(CheckFailedError, match=f"{REBOOTED} is not Ready"):
        drill.wait_for_recovery()


def test_with_another_cni_every_daemonset_must_return_but_no_other_pod():
    hosts = Workers(other_cluster(without=[Part.CILIUM]))
    for name, kind in (("canal", "DaemonSet"), ("web", "ReplicaSet")):
        pod = pod_object(name, REBOOTED, {})
        owner = {"kind": kind, "name": name, "uid": name, "controller": True}
        pod["metadata"]["ownerReferences"] = [owner]
        hosts.kubernetes.pods.append(pod)
    hosts.effects["log reboot: done"] = lambda: hosts.kubernetes.remove(("canal", "web"))
    with pytest.raises(
        CheckFailedError, match="no Ready pod of DaemonSet kube-system/canal"
    ) as end:
        run(hosts.build_drill(build_reboot))
    assert "kube-system/web" not in str(end.value)


@pytest.mark.parametrize("kind", ["Cluster", "StatefulSet"])
class TestPodOfAnOperator:
    @pytest.fixture(autouse=True)
    def _change_owner(self, hosts, kind):
        (owner,) = hosts.relay["metadata"]["ownerReferences"]
        owner.update(apiVersion="example.com/v1", kind=kind, name="db", uid="db")

    def test_it_may_move_to_another_worker(self, hosts):
        run(hosts.build_drill(build_drain))
        assert hosts.changes == WHOLE_DRAIN

    def test_it_must_be_ready_before_the_drain(self, hosts):
        hosts.relay["status"]["containerStatuses"][0]["ready"] = False
        drill = hosts.build_drill(build_drain)
        assert_not_started(hosts, drill, InconclusiveError, "db has 0 of 1 replicas ready")

    def drain_without_replacement(self, hosts):
        def drain():
            hosts.cordon(DRAINED)
            hosts.kubernetes.remove("relay-1")

        hosts.effects[DRAIN] = drain
        run(hosts.build_drill(build_drain))

    def test_it_must_be_replaced(self, hosts, kind):
        with pytest.raises(CheckFailedError, match=f"{kind} kube-system/db has 0 of 1 replicas"):
            self.drain_without_replacement(hosts)

    def test_a_pod_that_runs_only_once_is_not_evicted(self, hosts):
        hosts.relay["spec"]["restartPolicy"] = "Never"
        drill = hosts.build_drill(build_drain)
        assert_not_started(hosts, drill, InconclusiveError, "db may not replace")


@pytest.mark.parametrize("build", [build_drain, build_reboot])
@pytest.mark.parametrize(
    ("node", "changes", "reason"),
    [
        ("rke-platform3", {}, "the inventory has no agent named rke-platform3"),
        ("rke-cp02", {}, "the inventory has no agent named rke-cp02"),
        (2, {}, "the inventory has no agent named 2"),
        (THIRD, {"label": Label("pool", "gpu")}, f"{THIRD} has its own `label`"),
    ],
)
def test_a_test_may_name_only_a_worker_of_the_platform(hosts, build, node, changes, reason):
    nodes = [replace(n, **changes) if n.name == THIRD else n for n in hosts.cluster.nodes]
    context = Mock(cluster=replace(hosts.cluster, nodes=tuple(nodes)))
    with pytest.raises(DrillRefusedError, match=reason) as raised:
        build(context, Mock(), node)
    assert f"set `node=` in the gate's test to one of {DRAINED}" in str(raised.value)
    assert not context.method_calls


def test_a_named_worker_is_not_rebooted_if_the_suite_depends_on_it(hosts):
    cluster = hosts.cluster
    first, *others = cluster.nodes
    behind_third = replace(first, login=replace(first.login, via=THIRD))
    context = Mock(cluster=replace(cluster, nodes=(behind_third, *others)))
    with pytest.raises(DrillRefusedError, match=f"reaches other nodes through {THIRD}"):
        build_reboot(context, Mock(), THIRD)
    assert build_drain(context, Mock(), THIRD).target.name == THIRD


def test_a_named_worker_keeps_the_guards_and_the_undo(hosts):
    drill = build_drain(hosts.build_context(), Mock(), hosts.cluster.node(THIRD))
    assert drill.undo().command.startswith(f"{UNIT_KUBECTL} uncordon {THIRD}")
    assert [node.name for node, _ in drill.list_disruptions()] == [THIRD]
    hosts.cordon(THIRD)
    assert_not_started(hosts, drill, DrillRefusedError, f"{THIRD} is cordoned")
