"""Tests that the lab has those details of a stock RKE2 that checks can stumble over."""

import pytest

from rke2_acceptance.lab.components.rolls import operator, persistence
from rke2_acceptance.lab.components.rolls.history import History
from selftests.lab.live_world import POD, live_test
from selftests.lab.world import world_at


@pytest.mark.parametrize(("node", "role"), [("rke-cp01", "server"), ("rke-platform01", "agent")])
@live_test(phase="g")
async def test_a_unit_has_shell_commands_and_an_environment_file(lab, node, role):
    unit = await lab.run_checked(node, f"systemctl cat rke2-{role}")
    for start in ("ExecCondition=/bin/sh -c", "ExecStartPre=/bin/sh -xc", "ExecStopPost=-/bin/sh"):
        assert f"\n{start} " in unit
    path = f"/usr/local/lib/systemd/system/rke2-{role}.env"
    assert await lab.run_checked(node, f"cat {path}") == "HOME=/root\n"


@pytest.mark.parametrize(
    ("port", "numbers"),
    [
        ({"targetPort": "web"}, [8080]),
        ({"targetPort": 81}, [81]),
        ({"targetPort": "missing"}, []),
        ({"targetPort": "web", "protocol": "UDP"}, []),
    ],
)
@live_test(phase="g")
async def test_an_endpoint_slice_has_the_number_of_a_target_port(lab, port, numbers):
    container = {"name": "main", "image": "busybox:1.36", "command": ["sleep", "3600"]}
    container["ports"] = [{"name": "web", "containerPort": 8080}]
    lab.create(POD, "web", {"app": "web"}, containers=[container])
    await lab.wait_for_phase("web", "Running")
    services = "/api/v1/namespaces/default/services"
    lab.create(services, "web", selector={"app": "web"}, ports=[{"port": 80, **port}])

    def list_slices():
        return lab.store.select("EndpointSlice", "default", {"kubernetes.io/service-name": "web"})

    await lab.wait_until(list_slices)
    assert [entry["port"] for entry in list_slices()[0]["ports"]] == numbers


def test_a_snapshot_is_replayed_after_the_reports_were_moved(tmp_path):
    first = world_at("g")
    persistence.start_recording(first, tmp_path / "old")
    assert operator.take_snapshot(first, "moved")
    second = world_at("g")
    persistence.replay_history(second, History((tmp_path / "old").rename(tmp_path / "new")))
    host = second.first_control_plane
    assert any(name.startswith("moved") for name in host.files.list_directory(host.snapshots_dir))


def test_a_static_pod_has_requests_and_a_priority():
    pod = world_at("g").objects.get("Pod", "kube-system", "kube-apiserver-rke-cp01")
    assert pod["spec"]["containers"][0]["resources"]["requests"] == {"cpu": "250m", "memory": "1Gi"}
    assert pod["spec"]["priority"] == 2_000_000_000
    assert pod["status"]["qosClass"] == "Burstable"


@live_test(phase="g")
async def test_two_coredns_pods_never_share_a_node(lab):
    def list_pods():
        return lab.store.select("Pod", "kube-system", {"k8s-app": "kube-dns"})

    patch = {"spec": {"replicas": 7}}
    lab.store.merge("Deployment", "kube-system", "rke2-coredns-rke2-coredns", patch)
    await lab.wait_until(lambda: "6 node(s) didn't match pod anti-affinity" in str(list_pods()))
    assert len({pod["spec"].get("nodeName") for pod in list_pods()}) == 7
    assert {pod["spec"]["priority"] for pod in list_pods()} == {2_000_000_000}
    assert {pod["status"]["qosClass"] for pod in list_pods()} == {"Guaranteed"}


def list_restart_counts(world, node):
    return {
        status["restartCount"]
        for pod in world.objects.select("Pod", node_name=node)
        if pod["status"]["phase"] == "Running"
        for status in pod["status"]["containerStatuses"]
    }


@pytest.mark.thorough
@pytest.mark.parametrize("node", ["rke-cp02", "rke-platform01"])
@live_test(phase="g")
async def test_each_reboot_adds_a_restart_that_the_next_run_sees_too(lab, node, tmp_path):
    persistence.start_recording(lab.world, tmp_path)
    for _ in range(2):
        await operator.reboot_node(lab.world, lab.world.hosts[node])
    next_run = world_at("g")
    persistence.replay_history(next_run, History(tmp_path))
    for world in (lab.world, next_run):
        assert list_restart_counts(world, node) == {2}
        assert list_restart_counts(world, "rke-cp03") == {0}
