"""Whole runs on clusters that look healthy but are not, and the other way round."""

import json

import pytest

from rke2_acceptance.procedures.gates import GATES, get_gate
from rke2_acceptance.records.applylog.ledger import Ledger
from selftests.components.texts import addresses, conf, unit
from selftests.passed import RUN, pass_all_before, write
from selftests.scenarios.replay import replay

CP, WORKER, CONF = "rke-cp01", "rke-platform01", conf("rke-cp01")
CHECK = CONF[CONF.index("vrrp_script") : CONF.index("vrrp_instance")]
VARIABLES = "ansible/inventories/prod/%s_vars/%s.yml"
MOUNTS = "/dev/sda1 / ext4 rw 0 0\n/dev/sdb /var/lib/rancher/rke2/server/db%s ext4 rw 0 0\n"
ROTATED = "/var/log/pods/kube-system_etcd-rke-cp01_0/etcd/0.log.20990101-000000.gz"
CORRUPTION_WARNING = '{"level":"warn","msg":"snap file is corrupt"}'


def replies_in_turn(host, command, *texts, **more):
    """Return a scenario in which the command prints each text in turn, repeating the last."""
    replies = [
        {"host": host, "command": command, "stdout": text, "times": 1, **more} for text in texts
    ]
    del replies[-1]["times"]
    return {"replies": replies}


def restarts(host, name, *counts):
    texts = (unit(f"{name}.service", NRestarts=str(count)) for count in counts)
    return replies_in_turn(host, f"NRestarts.* {name}", *texts)


def patch_objects(kind, merge, **which):
    return {"objects": [{"kind": kind, **which, "merge": merge}]}


def image(labels, name):
    pod = {"spec": {"containers": [{"name": "main", "image": name}]}}
    return patch_objects("Pod", pod, namespace="kube-system", labels=labels, on=WORKER)


def fault(name, **parameters):
    return {"faults": [{name: parameters}]}


def keepalived_config(text):
    return fault("file-on-host", host=CP, path="/etc/keepalived/keepalived.conf", text=text)


def file(path, content):
    return {"files": [{"path": path, "content": content}]}


WITH_VIP, WITHOUT_VIP = addresses("10.72.0.21/23", "10.72.0.20/23"), addresses("10.72.0.21/23")
REGISTERED_AS_VIP = patch_objects(
    "Node", {"status": {"addresses": [{"type": "InternalIP", "address": "10.72.0.20"}]}}, name=CP
)
OLDER_KUBELET = patch_objects(
    "Node", {"status": {"nodeInfo": {"kubeletVersion": "v1.35.1+rke2r1"}}}, name=WORKER
)
HALF_ROLLED_OUT = patch_objects(
    "DaemonSet", {"status": {"updatedNumberScheduled": 2}}, namespace="kube-system", name="cilium"
)
WRONG_JUMP_HOST = "ansible_ssh_common_args: -o ProxyJump=root@192.0.2.9"
DIRECT = "server: https://10.72.0.21:9345"
DROP_IN = "/etc/rancher/rke2/config.yaml.d/server.yaml"
DIRTY = fault("ops-checkout", how="changed")
JOURNAL = "F6-3.journal"
CASES = {
    "restarts forever": ("C.3", restarts(CP, "keepalived", 400, 401), "FAIL", "crash-looping"),
    "agent restarts forever": (
        "D.1",
        restarts(WORKER, "rke2-agent", 7, 8),
        "FAIL",
        "crash-looping",
    ),
    "server restarts forever": (
        "D2.nodes",
        restarts(CP, "rke2-server", 7, 8),
        "FAIL",
        "crash-looping",
    ),
    "restarted once": ("B.2", restarts(CP, "keepalived", 1), "PASS", ""),
    "VIP flaps": (
        "C.3",
        replies_in_turn(CP, "ip -j", WITH_VIP, WITHOUT_VIP, WITH_VIP),
        "FAIL",
        "did not last",
    ),
    "VIP on a worker": (
        "C.3",
        replies_in_turn(WORKER, "ip -j", WITH_VIP),
        "FAIL",
        "a worker, has the VIP",
    ),
    "registered as the VIP": ("C.4", REGISTERED_AS_VIP, "FAIL", "InternalIP 10.72.0.20"),
    "still registered as the VIP": ("D2.nodes", REGISTERED_AS_VIP, "FAIL", "InternalIP 10.72.0.20"),
    **{
        f"half rolled out, {gate}": (gate, HALF_ROLLED_OUT, "FAIL", "not rolled out")
        for gate in ("E.7", "D2.agents", "D2.status")
    },
    "older agent": ("D2.agents", image({"k8s-app": "cilium"}, "x/cilium:v1.19.0"), "FAIL", "pins"),
    "older CSI": ("F2.pods", image({"app": "ceph-csi-rbd"}, "x/cephcsi:v3.9.0"), "FAIL", "pins"),
    "older RKE2": ("D.1", OLDER_KUBELET, "FAIL", "pins v1.36.3+rke2r1"),
    "joined without the VIP": (
        "D.1",
        fault("file-on-host", host=WORKER, path=DROP_IN, text=DIRECT),
        "FAIL",
        "has server",
    ),
    "preempt_delay": (
        "B.7",
        keepalived_config(CONF.replace("BACKUP", "BACKUP\npreempt_delay 300")),
        "FAIL",
        "300",
    ),
    "check below its instance": (
        "B.7",
        keepalived_config(CONF.replace(CHECK, "") + CHECK),
        "FAIL",
        "ignoring",
    ),
    "check in a world-writable directory": (
        "B.7",
        fault("file-on-host", host=CP, path="/etc/keepalived", mode="0777"),
        "FAIL",
        "insecure",
    ),
    "nopreempt of a master": (
        "B.7",
        keepalived_config(CONF.replace("BACKUP", "MASTER\nnopreempt")),
        "PASS",
        "",
    ),
    "host_vars win": ("0.5", file(VARIABLES % ("host", CP), WRONG_JUMP_HOST), "FAIL", "192.0.2.9"),
    "group_vars lose": ("0.5", file(VARIABLES % ("group", "all"), WRONG_JUMP_HOST), "PASS", ""),
    "group_vars add": (
        "0.5",
        file(VARIABLES % ("group", "all"), "ansible_port: 2"),
        "FAIL",
        "port",
    ),
    "db is a mount": (
        "F6-3",
        replies_in_turn("rke-cp02", "/proc/mounts", MOUNTS % ""),
        "FAIL",
        "not started",
    ),
    "etcd is a mount": (
        "F6-3",
        replies_in_turn(CP, "/proc/mounts", MOUNTS % "/etcd"),
        "FAIL",
        "not started",
    ),
    "no VM snapshot any more": (
        "F6-3",
        replies_in_turn("*", "listsnapshot", "`-> current  You are here!\n"),
        "FAIL",
        "not started",
    ),
    "masking would fail": ("F6-3", replies_in_turn("*", "systemctl mask", "", rc=1), "PASS", ""),
    "corruption logged as a warning": (
        JOURNAL,
        fault("server-writes", text=CORRUPTION_WARNING, unit="etcd"),
        "FAIL",
        "corrupt",
    ),
    "crash in a rotated log": (
        JOURNAL,
        fault(
            "file-on-host", host=CP, path=ROTATED, text="2099-01-01T00:00:00Z stderr F panic: x\n"
        ),
        "FAIL",
        "a crash",
    ),
    "an API that starts": (
        "D.2",
        fault("api-answers", request="GET /api/v1/nodes", status=429, times=2),
        "PASS",
        "",
    ),
    "a plan of a changed checkout": ("F0.plan", DIRTY, "FAIL", "uncommitted changes"),
    "a manifest of a changed checkout": ("G.10", DIRTY, "FAIL", "uncommitted changes"),
}


@pytest.mark.thorough
@pytest.mark.parametrize("name", CASES)
def test_case(name, tmp_path):
    gate, scenario, verdict, expected_text = CASES[name]
    row, path = get_gate(gate), tmp_path / "scenario.yaml"
    path.write_text(json.dumps({"name": name, **scenario}))
    pass_all_before(tmp_path, row.phase)
    earlier = (other for other in GATES[: GATES.index(row)] if other.phase is row.phase)
    write(Ledger.open(tmp_path, "lab", run=RUN), earlier)
    restore = ["--gate=P1,P2,P3,P4,F6-3", "--authorize=Ana"] if gate.startswith("F6") else []
    # This case passes because the restore never sends the command that would fail.
    unused = (0,) if name == "masking would fail" else ()
    run = replay(tmp_path, path, "", f"--gate={gate}", *restore, unused_replies=unused)
    actual, summary = next(
        outcome for key, outcome in run.verdicts.items() if key.split("[")[0] == gate
    )
    assert (actual, expected_text in summary, run.unknown) == (verdict, True, []), summary
