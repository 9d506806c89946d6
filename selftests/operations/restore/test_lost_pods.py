"""`restore before` lists the running pods that are not in the snapshot."""

from copy import deepcopy

import pytest

from rke2_acceptance.lab.components.restore.snapshots import build_snapshot_of
from rke2_acceptance.operations.restore.lost_pods import RunningPod, format_lost_pods
from selftests.operations.restore.harness import AGENT, SECOND, THIRD


def test_pods_with_volumes_come_first_in_a_bounded_list():
    pods = [RunningPod("", f"shop/web-{number}", "one", number == 99) for number in range(100)]
    lines = format_lost_pods(pods)
    assert lines[1] == "shop/web-99 on one, with a volume"
    assert lines[11:] == ["and 90 more"]


@pytest.mark.thorough
def test_a_recreated_pod_is_found_by_the_api_the_runtime_and_the_kubelets_directories(lab):
    def list_rows():
        return [line for label, line in lab.before().rows if label == "pods"]

    objects = deepcopy(lab.world.get_cluster_store(lab.world.etcd[0]).list_all())
    metadata = next(
        item["metadata"]
        for item in objects
        if item["kind"] == "Pod"
        and item["spec"].get("nodeName") == AGENT
        and item["metadata"]["name"].startswith("cilium-")
    )
    uid = metadata["uid"]
    metadata["uid"] = "that-of-an-earlier-pod"
    lab.snapshot.write_bytes(build_snapshot_of(lab.world, objects))
    expected = f"kube-system/{metadata['name']} on {AGENT}"
    summary, pod = list_rows()
    assert "ends 1 running pod " in summary
    assert pod.startswith(expected)

    lab.destroy_data(SECOND, THIRD)
    lab.pass_time()
    volumes = f"/var/lib/kubelet/pods/{uid}/volumes"
    lab.on(AGENT, f"mkdir -p {volumes}/kubernetes.io~projected")
    summary, pod, *_, unlisted = list_rows()
    assert "ends 1 running pod " in summary
    assert pod == expected
    assert f"{SECOND}, {THIRD} cannot be listed" in unlisted

    logs = f"/var/log/pods/kube-system_{metadata['name']}_{uid}"
    lab.on(AGENT, f"mkdir -p {volumes}/kubernetes.io~csi {logs}")
    lab.on(AGENT, "rm /var/lib/rancher/rke2/bin/crictl")
    assert list_rows()[1] == f"{expected}, with a volume"
