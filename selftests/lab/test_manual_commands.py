"""Tests of commands that the runbook or an operator runs, but the suite does not."""

import pytest

from selftests.lab.live_world import live_test
from selftests.lab.world import KUBECTL, ask, world_at

CP, OPS, NODE = "rke-cp01", "wetopi-ops01", "rke-platform01"
ON_OPS = "export PATH=$HOME/bin:$PATH KUBECONFIG=~/secrets/rke2-admin-kubeconfig"
READYZ = "https://127.0.0.1:6443/readyz"


@live_test(phase="w")
async def test_the_runbooks_validation_of_the_network(lab):
    async def kubectl(arguments):
        return await lab.run_checked(CP, f"{KUBECTL} {arguments}")

    await kubectl("run web --image=nginx:1.27 --restart=Never")
    assert await kubectl("expose pod web --port 80") == "service/web exposed\n"
    await kubectl("run probe --image=busybox:1.36 --restart=Never -- sleep 60")
    output = await kubectl("wait --for=condition=ready pod --all --timeout=5s")
    assert output == "pod/probe condition met\npod/web condition met\n"
    assert "nginx" in await kubectl("exec probe -- wget -qO- -T 2 http://web")
    assert await kubectl("exec probe -- wget --quiet --spider http://web") == ""
    timed_out = await lab.kubectl(CP, "wait --for=delete pod/web --timeout=50ms")
    assert (timed_out.rc, timed_out.err) == (
        1,
        "error: timed out waiting for the condition on pods/web\n",
    )
    forced = await kubectl("delete pod web --force --grace-period=0")
    assert forced == 'pod "web" force deleted from default namespace\n'
    await kubectl("delete pods --all --timeout=5s")
    assert lab.store.select("Pod", "default") == []
    await kubectl("wait --for=delete pod/web")


def test_a_manifest_is_applied_and_deleted():
    world, manifest = world_at("g"), "{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}"
    verbs = "apply", "delete", "delete", "delete --ignore-not-found"
    results = [ask(world, CP, f"echo '{manifest}' | {KUBECTL} {verb} -f -") for verb in verbs]
    assert [result.rc for result in results] == [0, 0, 1, 0]
    assert results[1].out == 'configmap "a" deleted from default namespace\n'


@pytest.mark.parametrize(
    ("verb", "first", "second", "removal", "field"),
    [
        ("label", "a=b", "a=c", "a-", "{.metadata.labels.a}"),
        ("taint", "a=b:NoSchedule", "a=c:NoSchedule", "a:NoSchedule-", "{.spec.taints}"),
    ],
)
def test_a_label_or_taint_is_replaced_only_with_overwrite(verb, first, second, removal, field):
    world = world_at("g")

    def apply_change(change):
        return ask(world, CP, f"{KUBECTL} {verb} node {NODE} {change}")

    def read_field():
        return ask(world, CP, f"{KUBECTL} get node/{NODE} -o jsonpath='{field}'").out

    assert apply_change(first).out == f"node/{NODE} {verb}ed\n"
    before = read_field()
    assert "--overwrite is false" in apply_change(second).err
    assert apply_change(f"{second} --overwrite").rc == 0
    assert "" != before != read_field()
    assert (apply_change(removal).out, read_field()) == (f"node/{NODE} un{verb}ed\n", "")


@pytest.mark.parametrize(
    ("host", "line", "part"),
    [
        (OPS, "cilium version", "cilium image (running): 1.20.1\n"),
        (OPS, "cilium status --output json", '"errors"'),
        (OPS, "helm list --all --namespace kube-system --output json", '"name":"cilium"'),
        (OPS, "git --version", "git version "),
        (OPS, "kubectl get node/rke-cp01 node/rke-cp02 -o json", '"kind": "List"'),
        (OPS, "kubectl -n kube-system get ds -o name", "daemonset.apps/cilium\n"),
        (CP, f"curl -ski {READYZ}", "HTTP/2 401 \r\n"),
        (CP, f"curl -sk --fail-with-body {READYZ} || echo $?", "}22\n"),
        (CP, "pgrep -lx keepalived", " keepalived\n"),
        (CP, "journalctl -u keepalived -u rke2-server", " Keepalived_vrrp["),
        (CP, "journalctl -u keepalived -p err", "-- No entries --"),
        (CP, "systemctl list-units --type=timer --no-legend | wc -l", "0\n"),
        (CP, "env -0", "USER=ubuntu\0"),
    ],
)
def test_everyday_commands_are_supported(host, line, part):
    result = ask(world_at("g"), host, f"{ON_OPS}; {line}")
    assert (result.rc, result.known) == (0, True)
    assert part in result.out


@live_test()
async def test_a_snapshot_is_deleted(lab):
    name = (await lab.save_snapshot()).rpartition("/")[2]
    await lab.run_checked(CP, f"sudo rke2 etcd-snapshot delete {name}")
    assert name not in await lab.run_checked(CP, "sudo rke2 etcd-snapshot ls --output json")
