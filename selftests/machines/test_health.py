"""Tests of the health check for the lab's control planes."""

import json
from subprocess import CompletedProcess

import pytest

from machines import cluster, topology
from machines.container import Container

RESPONSES = {
    "/readyz": "ok",
    **{path.format(name="rke-cp03"): text for path, text in cluster.API_READ_PROBES.items()},
}


@pytest.mark.parametrize("failing_path", [None, *RESPONSES])
def test_its_api_must_read_each_kind_that_gates_read(monkeypatch, failing_path):
    """The API server has an etcd connection for each kind, and each recovers separately."""

    def query(_, path):
        rc = 28 if path == failing_path else 0
        return CompletedProcess([], rc, "" if rc else RESPONSES[path], "")

    members = {"members": [{"name": f"rke-cp0{number}"} for number in (1, 2, 3)]}
    monkeypatch.setattr(cluster, "_query_local_api", query)
    monkeypatch.setattr(cluster, "etcdctl", lambda *_: json.dumps(members))
    problems = cluster.check_control_plane_healthy(Container(topology.CONTROL_PLANES[2]), 3)
    assert bool(problems) is (failing_path is not None)
    assert all(failing_path in line and "rke-cp03" in line for line in problems if failing_path)
