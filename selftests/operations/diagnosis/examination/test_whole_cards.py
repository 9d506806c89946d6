"""A card uses all that was fetched, and blames neither a stale status nor its own subject."""

import re

import pytest

from rke2_acceptance.cluster.queries.known_causes import list_causes
from rke2_acceptance.components.argocd.cli import quote_error
from rke2_acceptance.operations.diagnosis.examination.examine import examine_nodes
from rke2_acceptance.operations.diagnosis.examination.reduction import format_quote
from rke2_acceptance.operations.diagnosis.examination.shared_reduction import reduce_kernel_log
from selftests.operations.diagnosis.examination.test_objects import (
    RUNNING,
    SYSTEM,
    VOLUME,
    condition,
    event,
    log,
    pod,
    run_health,  # noqa: F401
    waiting,
)
from selftests.operations.diagnosis.examination.test_recurring import BALANCER, JAMMED, info
from selftests.operations.diagnosis.examination.test_reduction import logrus
from selftests.operations.health.harness import fault, merge
from selftests.operations.rolls.harness import serve_roll

HANG = "\n".join(info(JAMMED, JAMMED))
PREFIXES = "Failed to load target state: " + "failed to run the next step: " * 12
ADVICE = "\n\n" + "Please make sure that everything is in order. " * 8


@pytest.mark.parametrize("shorten", [quote_error, format_quote])
@pytest.mark.parametrize(
    "error",
    [
        "exit status 128: fatal: Unable to create '.git/index.lock': File exists.",
        "Permission denied (publickey). fatal: Could not read from remote repository.",
        "exit status 1: Error: execution error at (a.yaml:3:4): a host is required",
    ],
)
def test_a_long_error_is_cut_around_the_reason(shorten, error):
    assert error in shorten(f"{PREFIXES}rpc error: code = Unknown desc = {error}{ADVICE}")


@pytest.mark.parametrize("shorten", [quote_error, format_quote])
def test_a_secret_is_removed_before_the_cut(shorten):
    secret = "Zq7" * 80
    assert "Zq7" not in shorten(f"{PREFIXES}MASTER_KEY={secret} fatal: no{ADVICE}")


def test_the_kernels_first_line_of_a_failure_is_quoted():
    burst = [f"XFS (rbd0): {text}" for text in ("Unknown features.", "Read only.", "Failed.")]
    mapping = "rbd: rbd0: capacity 1073741824 features 0x1"
    texts = ["XFS (rbd0): An old error.", mapping, *burst, mapping, *burst]
    lines = reduce_kernel_log(texts, ["a"], "/dev/rbd0", is_only_user=True)
    assert [line.quote for line in lines] == [burst[0], burst[-1]]


def test_no_suspect_has_a_repair_that_the_filter_would_not_see():
    verbs = "run|start|restart|stop|reboot|delete|remove|move|set|apply|install|open|allow|check"
    instruction = re.compile(rf"(?i)(^|[.;:] |, (so|then) )({verbs})\b|`(sudo|systemctl|kubectl) ")
    assert instruction.search("the port is taken; stop that program")
    assert not [cause.name for cause in list_causes() if instruction.search(cause.meaning)]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("text", "is_quoted"), [(HANG, True), (f"{HANG}\nError: the lever is stuck", False)]
)
def test_a_pod_that_hangs_has_its_recurring_line_quoted(run_health, text, is_quoted):  # noqa: F811
    probe = event("Pod", "app", "Unhealthy", "Readiness probe failed: statuscode: 500")
    (card,), _ = run_health(pod("app", RUNNING), log("app=app", text), probe, checks=["H17"])
    assert (JAMMED in card) is is_quoted
    assert "suspect: none was found" in card
    assert "fix: " not in card


@pytest.mark.thorough
def test_a_pod_does_not_follow_from_its_own_failure(run_health):  # noqa: F811
    name = "rke2-metrics-server"
    not_ready = condition("Ready", "False", "")
    service = {"spec": {"service": {"namespace": SYSTEM, "name": name}}}
    (card,), _ = run_health(
        merge(
            "Pod",
            {"metadata": {"creationTimestamp": "now-3h"}} | not_ready,
            labels={"app": name},
            namespace=SYSTEM,
        ),
        merge(
            "APIService",
            service | condition("Available", "False", "no endpoints"),
            name="v1beta1.metrics.k8s.io",
        ),
        checks=["H17", "H22"],
    )
    assert "APIService is not Available" in card
    assert "follows from" not in card


OLD_NODE = "agent-2"
BUSY = f'level=error msg="cannot unmount {VOLUME}: the device is busy"'
MULTI_ATTACH = event(
    "Pod", "app", "FailedAttachVolume", f'Multi-Attach error for volume "{VOLUME}"'
)


def attach_elsewhere(mode="ReadWriteOnce"):
    """Return a pod that waits for a volume, and a plugin that cannot release it on another node."""
    claim = {
        "metadata": {"creationTimestamp": "now-3h"},
        "spec": {"volumeName": VOLUME, "accessModes": [mode]},
        "status": {"phase": "Bound"},
    }
    source = {"persistentVolumeName": VOLUME}
    attachment = {
        "metadata": {"creationTimestamp": "now-3h"},
        "spec": {"attacher": "gear.csi.io", "nodeName": OLD_NODE, "source": source},
        "status": {"attached": True},
    }
    return [
        merge("PersistentVolumeClaim", claim, namespace=SYSTEM, name="data"),
        merge("VolumeAttachment", attachment, name="csi-1"),
        pod("app", waiting("ContainerCreating"), claim="data"),
        pod("gear-csi", RUNNING | {"ready": True}, owner="DaemonSet"),
        move_to_old_node("gear-csi"),
        log("app=gear-csi", BUSY),
    ]


def move_to_old_node(name):
    return merge("Pod", {"spec": {"nodeName": OLD_NODE}}, namespace=SYSTEM, name=name)


USER = [pod("old", RUNNING | {"ready": True}, claim="data"), move_to_old_node("old")]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("changes", "state", "is_quoted"),
    [
        ([MULTI_ATTACH], "although no pod uses it there", True),
        ([], "although no pod uses it there", True),
        ([MULTI_ATTACH, *USER], "where pod kube-system/old uses it", True),
        ([MULTI_ATTACH, fault("node-ready", node=OLD_NODE)], "whose kubelet does not", False),
    ],
)
def test_a_multi_attach_card_names_the_other_node(run_health, changes, state, is_quoted):  # noqa: F811
    cards, requests = run_health(*attach_elsewhere(), *changes, checks=["H17"])
    (card,) = [card for card in cards if card.startswith("kube-system/app")]
    assert f"suspect: the volume is still attached to {OLD_NODE}, {state}" in card
    assert ("the device is busy" in card) is is_quoted
    assert any("gear-csi/log" in repr(request) for request in requests) is is_quoted


@pytest.mark.thorough
def test_a_shared_volume_may_be_attached_to_another_node(run_health):  # noqa: F811
    (card,), _ = run_health(*attach_elsewhere("ReadWriteMany"), checks=["H17"])
    assert OLD_NODE not in card


@pytest.mark.thorough
def test_a_node_has_its_recurring_line_quoted_and_the_holder_of_its_port_named(tmp_path):
    taken = logrus("fatal", "listen tcp 127.0.0.1:10010: bind: address already in use")
    with serve_roll(tmp_path, example="load-balancer") as lab:
        lab.apply(
            fault("unit-logs", node="agent-1", journal="\n".join([logrus("error", BALANCER)] * 2)),
            fault("start-fails", node="agent-2", journal=taken),
            fault("port-held", host="agent-2", port=10010, process="nginx"),
        )
        lab.client.clear_cache()
        nodes = map(lab.cluster.node, ("agent-1", "agent-2"))
        hanging, blocked = examine_nodes(lab.cluster, lab.client, nodes)
    assert hanging.logged == (f"journal: {BALANCER}",)
    assert (hanging.suspect, hanging.fix) == ("", ())
    assert "`nginx` (pid 10010) holds TCP port 10010" in blocked.examined
