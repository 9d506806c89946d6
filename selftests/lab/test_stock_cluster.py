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
