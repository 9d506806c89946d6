"""A health failure that is new since `before` keeps the next node from being released."""

import pytest

from rke2_acceptance.cluster.inventory.health_checks import CHECKS
from rke2_acceptance.procedures.rolls.events import EventType, RollKind
from selftests.operations.health.cluster_changes import condition, container, owned_by, put
from selftests.operations.health.harness import delete, fault, merge, reply
from selftests.operations.health.node_changes import df, etcd_status, metrics, write
from selftests.operations.health.test_node_checks import aged, chain, copy
from selftests.operations.rolls.node.steps import (
    AGENT,
    FIRST,
    SECOND,
    THIRD,
    assert_passed,
    assert_stopped,
)

OTHER_AGENT = "rke-platform02"
OOM_KILL = {"terminated": {"reason": "OOMKilled", "exitCode": 137, "finishedAt": "now-1m"}}
WEBHOOK = {"name": "a.example", "clientConfig": {"service": {"namespace": "x", "name": "y"}}}
RAID = "md0 : active raid1 sda1[0]\n      1046528 blocks super 1.2 [2/1] [U_]\n"
STATIC_POD_IS_DOWN = {"status": condition("Ready", "False", "now-10s")}


def change_system_pod(status, **fields):
    """Replace the status of the container of a pod in kube-system."""
    patch = {"status": {"containerStatuses": [status], **fields}}
    labels = {"app.kubernetes.io/name": "rke2-snapshot-controller"}
    return merge("Pod", patch, namespace="kube-system", labels=labels)


# Where health has a grace period, the fault is younger than that.
FAULTS = {
    "H1": fault("certificates-end", node=FIRST),
    "H2": reply(FIRST, "s_client", "notAfter=Jan  1 00:00:00 2020 GMT\n"),
    "H3": chain(20),
    "H4": {},
    "H5": aged(14),
    "H6": copy(taken=30, written=30),
    "H7": fault("etcd-fills", percent=96),
    "H8": etcd_status(leader=0),
    "H9": metrics(fsyncs=(500, 10_000)),
    "H10": fault("etcd-learner", node=THIRD),
    "H11": df(free=1),
    "H12": reply(FIRST, "NTPSynchronized", "no\n"),
    "H13": fault("server-disabled", node=FIRST),
    "H14": change_system_pod(container(lastState=OOM_KILL)),
    "H15": reply(FIRST, "--version", "rke2 version v1.36.3+rke2r2 (a)\n"),
    "H16": put("Node", OTHER_AGENT, status=condition("KernelDeadlock", "True", "now-10s")),
    "H17": merge("Pod", STATIC_POD_IS_DOWN, namespace="kube-system", name=f"kube-proxy-{AGENT}"),
    "H18": delete("Lease", namespace="kube-system", name="kube-scheduler"),
    "H19": put("Job", "kube-system/helm-install-a", status={"startTime": "now-1m"}),
    "H20": put("VolumeAttachment", "a", status={"attachError": {"message": "rbd"}}),
    "H21": put("ValidatingWebhookConfiguration", "policy", webhooks=[WEBHOOK]),
    "H22": put("APIService", "v1.example.com", status=condition("Available", "False", "now-1m")),
    "H24": fault("keepalived-nopreempt", node=FIRST),
    "H25": fault("tunnel-blocked", node=FIRST),
    "H27": put("Application", "argocd/shop", status={"health": {"status": "Degraded"}}),
    "H29": fault("encryption", enabled=False),
    "H30": put("HelmChart", "kube-system/rke2-canal"),
    "H31": fault("pods-crash-loop", label="k8s-app=kube-dns"),
    "H34": fault("api-answers", request=f"{FIRST}/proxy", status=502),
    "H35": reply(THIRD, "6443/readyz", "[-]etcd failed\n500"),
    "H36": put("Namespace", "a", {"deletionTimestamp": "now-2d"}),
    "H37": put(
        "Node", AGENT, status={"addresses": [{"type": "InternalIP", "address": "10.9.9.9"}]}
    ),
    "H40": write("/proc/sys/kernel/pid_max", "640\n"),
    "H41": write("/proc/mdstat", RAID),
}
# The client keeps the kubeconfig that it has read, so the limit has to reach its expiry instead.
LIMITS = {"H4": {"certificate_fail_days": 10_000}}
ONLY_WARNS = "Only a failure stops a roll, and this check has nothing but warnings."
EXCEPTIONS = {
    "H26": ONLY_WARNS,
    "H32": "A user's own activity, such as a CronJob's run, is not damage.",
    "H33": ONLY_WARNS,
    "H38": ONLY_WARNS,
    "H42": ONLY_WARNS,
}
FAILED_RUN = {"startTime": "now-3d", **condition("Failed", "True")}
ACTIVITY = {
    "a CronJob fails": put("Job", "shop/b-1", owned_by("CronJob", "b"), status=FAILED_RUN),
    "the next node is cordoned": fault("node-cordoned", node=SECOND),
    "a later agent has a problem": reply(OTHER_AGENT, "NTPSynchronized", "no\n"),
}


@pytest.fixture
def lab(lab):
    """Provide the lab in the middle of a roll that has restarted the first server."""
    lab.open_roll(RollKind.RESTART)
    lab.record(EventType.RESERVED, FIRST)
    lab.record(EventType.NODE_PASSED, FIRST)
    return lab


def check_health(lab, step="next", name=SECOND, **options):
    return lab.run_step(step, name, gates=[f"{step}.health"], **options)


def test_every_health_check_has_a_fault_or_a_reason_to_have_none():
    assert sorted([*FAULTS, *EXCEPTIONS]) == sorted(check.id for check in CHECKS)


@pytest.mark.thorough
@pytest.mark.parametrize("check", FAULTS)
def test_a_new_failure_stops_the_next_node(lab, check):
    lab.apply(FAULTS[check])
    result = check_health(lab, limits=LIMITS.get(check))
    assert_stopped(result, "next.health")
    codes = next(item for item in CHECKS if item.id == check).codes
    assert any(code in result.failures["next.health"] for code in codes), result.failures


@pytest.mark.thorough
def test_the_activity_of_users_does_not(lab):
    lab.apply(*ACTIVITY.values())
    assert_passed(check_health(lab))


@pytest.mark.thorough
def test_a_check_that_cannot_run_stops_it_although_its_failures_are_accepted(lab):
    lab.apply(reply(FIRST, "NTPSynchronized", rc=1))
    lab.roll.accepted["H12"] = "one clock is off"
    assert check_health(lab).verdicts == {"next.health": "UNKNOWN"}
    lab.roll.accepted[f"H12.unknown={FIRST}"] = "it has no timedatectl"
    assert_passed(check_health(lab))


@pytest.mark.thorough
def test_an_agent_is_checked_before_and_after_its_own_turn(lab):
    lab.apply(reply(AGENT, "NTPSynchronized", "no\n"))
    assert_stopped(check_health(lab, name=AGENT), "next.health", "H12.unsynchronized")
    lab.record(EventType.RESERVED, AGENT)
    assert_stopped(check_health(lab, "node", AGENT), "node.health", "H12.unsynchronized")
    assert_passed(check_health(lab, name=AGENT, resume=True))
    lab.record(EventType.NODE_PASSED, AGENT)
    assert_stopped(check_health(lab, name=OTHER_AGENT), "next.health", "H12.unsynchronized")


@pytest.mark.thorough
def test_what_the_roll_repairs_is_excused_only_until_that_node_has_changed(lab):
    lab.apply(fault("certificates-end", node=SECOND))
    assert_passed(check_health(lab))
    lab.record(EventType.RESERVED, SECOND)
    assert_stopped(check_health(lab, "node"), "node.health", "H1.expiry")


@pytest.mark.thorough
def test_restarts_stop_the_roll_only_while_they_keep_rising(lab):
    def restart(times):
        return change_system_pod(container(restarts=times), startTime="now-1h")

    lab.apply(restart(5))
    result = check_health(lab)
    assert_passed(result)
    lab.record(EventType.RESERVED, SECOND, facts=result.saved)
    lab.record(EventType.NODE_PASSED, SECOND)
    # A count that has not changed since the previous node needs no settling time.
    assert_passed(check_health(lab, name=THIRD, limits={"roll_settle": 3600.0}))

    counts = iter(range(6, 1000))
    prefetch = lab.client.prefetch

    def restart_and_prefetch(requests):
        # Each sample of health begins with an empty batch.
        if not requests:
            lab.apply(restart(next(counts)))
        prefetch(requests)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(lab.client, "prefetch", restart_and_prefetch)
        assert_stopped(check_health(lab, name=THIRD), "next.health", "H17.restarts")
