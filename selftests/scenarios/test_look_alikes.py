"""What looks well and is not, and what looks wrong and is not: each by a whole run."""

import json

import pytest

from rke2_acceptance.applylog.ledger import Ledger
from rke2_acceptance.gates import GATES, get_gate
from selftests.components.texts import addresses, conf, unit
from selftests.passed import RUN, pass_all_before, write
from selftests.scenarios.replay import replay

CP, WORKER, CONF = "rke-cp01", "rke-platform01", conf("rke-cp01")
CHECK = CONF[CONF.index("vrrp_script") : CONF.index("vrrp_instance")]
VARIABLES = "ansible/inventories/prod/%s_vars/%s.yml"
MOUNTS = "/dev/sda1 / ext4 rw 0 0\n/dev/sdb /var/lib/rancher/rke2/server/db%s ext4 rw 0 0\n"
ROTATED = "/var/log/pods/kube-system_etcd-rke-cp01_0/etcd/0.log.20990101-000000.gz"
WARNS = '{"level":"warn","msg":"snap file is corrupt"}'


def says(host, command, *texts, **more):
    """One text after the other, the last one for ever."""
    replies = [{"host": host, "command": command, "stdout": e, "times": 1, **more} for e in texts]
    del replies[-1]["times"]
    return {"replies": replies}


def restarts(host, name, *counts):
    texts = (unit(f"{name}.service", NRestarts=str(each)) for each in counts)
    return says(host, f"NRestarts.* {name}", *texts)


def merged(kind, merge, **which):
    return {"objects": [{"kind": kind, **which, "merge": merge}]}


def image(labels, name):
    pod = {"spec": {"containers": [{"name": "main", "image": name}]}}
    return merged("Pod", pod, namespace="kube-system", labels=labels, on=WORKER)


def fault(name, **parameters):
    return {"faults": [{name: parameters}]}


def configured(text):
    return fault("file-on-host", host=CP, path="/etc/keepalived/keepalived.conf", text=text)


def file(path, content):
    return {"files": [{"path": path, "content": content}]}


HOLDS, BARE = addresses("10.72.0.21/23", "10.72.0.20/23"), addresses("10.72.0.21/23")
AS_VIP = merged(
    "Node", {"status": {"addresses": [{"type": "InternalIP", "address": "10.72.0.20"}]}}, name=CP
)
OLDER = merged("Node", {"status": {"nodeInfo": {"kubeletVersion": "v1.35.1+rke2r1"}}}, name=WORKER)
HALF = merged(
    "DaemonSet", {"status": {"updatedNumberScheduled": 2}}, namespace="kube-system", name="cilium"
)
ASTRAY = "ansible_ssh_common_args: -o ProxyJump=root@192.0.2.9"
DIRECT = "server: https://10.72.0.21:9345"
DIRTY = fault("ops-checkout", how="changed")
JOURNAL = "F6-3.journal"
CASES = {
    "restarts for ever": ("C.3", restarts(CP, "keepalived", 400, 401), "FAIL", "and again"),
    "agent restarts for ever": ("D.1", restarts(WORKER, "rke2-agent", 7, 8), "FAIL", "again"),
    "server restarts for ever": ("D2.nodes", restarts(CP, "rke2-server", 7, 8), "FAIL", "again"),
    "restarted once": ("B.2", restarts(CP, "keepalived", 1), "PASS", ""),
    "VIP flaps": ("C.3", says(CP, "ip -j", HOLDS, BARE, HOLDS), "FAIL", "does not stay"),
    "VIP on a worker": ("C.3", says(WORKER, "ip -j", HOLDS), "FAIL", "a worker, has the VIP"),
    "registered as the VIP": ("C.4", AS_VIP, "FAIL", "InternalIP 10.72.0.20"),
    "still registered as the VIP": ("D2.nodes", AS_VIP, "FAIL", "InternalIP 10.72.0.20"),
    **{
        f"half rolled out, {g}": (g, HALF, "FAIL", "not rolled out")
        for g in ("E.7", "D2.agents", "D2.status")
    },
    "older agent": ("D2.agents", image({"k8s-app": "cilium"}, "x/cilium:v1.19.0"), "FAIL", "pins"),
    "older CSI": ("F2.pods", image({"app": "ceph-csi-rbd"}, "x/cephcsi:v3.9.0"), "FAIL", "pins"),
    "older RKE2": ("D.1", OLDER, "FAIL", "pins v1.36.3+rke2r1"),
    "joined past the VIP": ("D.1", says(WORKER, "sed .*config.yaml", DIRECT), "FAIL", "has server"),
    "preempt_delay": (
        "B.7",
        configured(CONF.replace("BACKUP", "BACKUP\npreempt_delay 300")),
        "FAIL",
        "300",
    ),
    "check below its instance": (
        "B.7",
        configured(CONF.replace(CHECK, "") + CHECK),
        "FAIL",
        "ignoring",
    ),
    "check in an open folder": (
        "B.7",
        fault("file-on-host", host=CP, path="/etc/keepalived", mode="0777"),
        "FAIL",
        "insecure",
    ),
    "nopreempt of a master": (
        "B.7",
        configured(CONF.replace("BACKUP", "MASTER\nnopreempt")),
        "PASS",
        "",
    ),
    "host_vars win": ("0.5", file(VARIABLES % ("host", CP), ASTRAY), "FAIL", "192.0.2.9"),
    "group_vars lose": ("0.5", file(VARIABLES % ("group", "all"), ASTRAY), "PASS", ""),
    "group_vars add": (
        "0.5",
        file(VARIABLES % ("group", "all"), "ansible_port: 2"),
        "FAIL",
        "port",
    ),
    "db is a mount": ("F6-3", says("rke-cp02", "/proc/mounts", MOUNTS % ""), "FAIL", "not begun"),
    "etcd is a mount": ("F6-3", says(CP, "/proc/mounts", MOUNTS % "/etcd"), "FAIL", "not begun"),
    "no VM snapshot any more": (
        "F6-3",
        says("*", "listsnapshot", "`-> current  You are here!\n"),
        "FAIL",
        "not begun",
    ),
    "masking would fail": ("F6-3", says("*", "systemctl mask", "", rc=1), "PASS", ""),
    "damage as a warning": (
        JOURNAL,
        fault("server-writes", text=WARNS, unit="etcd"),
        "FAIL",
        "corrupt",
    ),
    "damage rotated away": (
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
    "a plan of a changed checkout": ("F0.plan", DIRTY, "FAIL", "not committed"),
    "a manifest of a changed checkout": ("G.10", DIRTY, "FAIL", "not committed"),
}


@pytest.mark.parametrize(
    "name",
    [pytest.param(e, marks=pytest.mark.thorough if n % 4 else ()) for n, e in enumerate(CASES)],
)
def test_case(name, tmp_path):
    gate, scenario, verdict, words = CASES[name]
    row, path = get_gate(gate), tmp_path / "scenario.yaml"
    path.write_text(json.dumps({"name": name, **scenario}))
    pass_all_before(tmp_path, row.phase)
    earlier = (each for each in GATES[: GATES.index(row)] if each.phase is row.phase)
    write(Ledger.open(tmp_path, "lab", run=RUN), earlier)
    restore = ["--gate=P1,P2,P3,P4,F6-3", "--authorize=Ana"] if gate.startswith("F6") else []
    run = replay(tmp_path, path, "", f"--gate={gate}", *restore)
    found, summary = next(said for key, said in run.verdicts.items() if key.split("[")[0] == gate)
    assert (found, words in summary, run.unknown) == (verdict, True, []), summary
